//! `ringfort kms usage`: which objects and uploads still need each generation of each key. It prints all counts or none.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{Column, bytes, print_columns, print_json};
use crate::commands::wait::retry_outages;
use crate::failure::Failure;
use clap::Args;
use indicatif::ProgressBar;
use ringfort_admin_api::key_usage::{KeyUsage, KeyUsageRequest, PostKeyUsage};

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
pub(crate) async fn run(args: KeyUsageArgs) -> Result<(), Failure> {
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
        return print_json(&serde_json::json!({ "usage": usage }));
    }
    let columns: &[Column<KeyUsage>] = &[
        ("KEY", |it| match &it.key {
            Some(key) => key.clone(),
            None if it.is_encrypted => "(SSE-C)".to_owned(),
            None => "(unencrypted)".to_owned(),
        }),
        ("GENERATION", |it| match it.generation {
            Some(number) if it.is_current == Some(false) => format!("{number} (old)"),
            Some(number) => number.to_string(),
            None => "-".to_owned(),
        }),
        ("FINGERPRINT", |it| {
            it.fingerprint.as_deref().unwrap_or("-").to_owned()
        }),
        ("BUCKET", |it| it.bucket.clone()),
        ("VERSIONS", |it| it.versions.to_string()),
        ("SIZE", |it| bytes(it.bytes)),
        ("OPEN UPLOADS", |it| it.uploads.to_string()),
    ];
    print_columns(columns, &usage);
    if usage.iter().any(|it| it.is_current == Some(false)) {
        outln!(
            "`ringfort rewrite rewrap` moves versions off old generations; open uploads must be completed first"
        );
    }
    outln!(
        "before you destroy a generation, let running uploads finish, run `ringfort repair` with all nodes up, and count again"
    );
    outln!(
        "not counted: credentials, which `ringfort kms list` shows, and tiered objects in earlier metadata backups"
    );
    Ok(())
}
