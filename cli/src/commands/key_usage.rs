//! `ringfort kms usage`: which objects and uploads still need each generation of each key. It prints all counts or none.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{bytes, print_json, print_table};
use crate::commands::wait::retry_outages;
use crate::failure::Failure;
use clap::Args;
use indicatif::ProgressBar;
use ringfort_admin_api::key_usage::{KeyUsage, KeyUsageRequest, PostKeyUsage};
use std::process::ExitCode;

/// What to count.
#[derive(Args)]
pub(crate) struct KeyUsageArgs {
    /// Only this bucket [default: all buckets]
    #[arg(long)]
    bucket: Option<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(crate) async fn run(args: KeyUsageArgs) -> Result<ExitCode, Failure> {
    let client = args.admin.client()?;
    let mut request = KeyUsageRequest {
        bucket: args.bucket,
        cursor: None,
    };
    let ask = |body| client.call(PostKeyUsage { body });
    let mut all = ask(request.clone()).await?;
    // Drawn on standard error, and only if that is a terminal.
    let bar = ProgressBar::new_spinner();
    request.cursor = all.next.take();
    while request.cursor.is_some() {
        let page = retry_outages(|| ask(request.clone())).await?;
        for usage in page.usage {
            bar.inc(usage.versions);
            all.add(usage);
        }
        bar.set_message(format!("{} versions", bar.position()));
        request.cursor = page.next;
    }
    bar.finish_and_clear();
    let mut usage = all.usage;
    usage.sort_by_key(|it| (it.is_encrypted, it.key.clone(), it.generation));
    if args.admin.json {
        print_json(&serde_json::json!({ "usage": usage }))?;
        return Ok(ExitCode::SUCCESS);
    }
    print_table(
        &[
            "KEY",
            "GENERATION",
            "FINGERPRINT",
            "BUCKET",
            "VERSIONS",
            "SIZE",
            "OPEN UPLOADS",
        ],
        usage.iter().map(row).collect(),
    );
    if usage.iter().any(|it| it.is_current == Some(false)) {
        anstream::println!(
            "`ringfort rewrite rewrap` moves versions off old generations; open uploads must be completed first"
        );
    }
    anstream::println!(
        "before you destroy a generation, let running uploads finish, run `ringfort repair` with all nodes up, and count again"
    );
    anstream::println!(
        "not counted: credentials, which `ringfort kms list` shows, and tiered objects in earlier metadata backups"
    );
    Ok(ExitCode::SUCCESS)
}

fn row(usage: &KeyUsage) -> Vec<String> {
    let keyless = if usage.is_encrypted {
        "(SSE-C)"
    } else {
        "(unencrypted)"
    };
    let age = if usage.is_current == Some(false) {
        " (old)"
    } else {
        ""
    };
    vec![
        usage.key.as_deref().unwrap_or(keyless).to_owned(),
        usage
            .generation
            .map_or_else(|| "-".to_owned(), |number| format!("{number}{age}")),
        usage.fingerprint.as_deref().unwrap_or("-").to_owned(),
        usage.bucket.clone(),
        usage.versions.to_string(),
        bytes(usage.bytes),
        usage.uploads.to_string(),
    ]
}
