//! `ringfort rewrite`: encrypts, compresses or moves existing objects, and rewraps their keys. With `--wait`, exit code 1 if any version was skipped.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{Column, bytes, missing, moment, print_columns, success_if};
use crate::commands::wait::{self, Progress, Verdict, retry_outages};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_admin_api::relocation::{
    PostRelocationPreview, RelocationGroup, RelocationPage, RelocationRequest,
};
use ringfort_admin_api::rewrite::{
    DeleteRewrite, GetRewrites, PostRewrite, RewriteInfo, RewriteKind, RewriteList, RewriteState,
    StartRewrite,
};
use std::collections::BTreeSet;
use std::process::ExitCode;

/// What to do.
#[derive(Subcommand)]
pub(crate) enum RewriteCommand {
    /// Encrypt a bucket's unencrypted objects, in all versions, with its default encryption or else with SSE-S3
    Encrypt {
        /// The bucket
        bucket: String,
        /// Also encrypt SSE-S3 and SSE-KMS objects again, with fresh data keys. They move to the default encryption, unless it is weaker
        #[arg(long)]
        reencrypt: bool,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// After a rotation, wrap the objects' data keys under the current generation. Moves no chunks
    Rewrap {
        /// Only this bucket [default: all buckets]
        bucket: Option<String>,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// After a storage class has changed its code or the cluster has grown, store existing objects as new ones are stored. Needs no encryption key
    Relocate {
        /// Only this bucket [default: all buckets]
        bucket: Option<String>,
        /// Show what would move, and its disk space before and after. Changes nothing
        #[arg(long, conflicts_with = "wait")]
        preview: bool,
        /// Also compress or decompress objects, as their bucket's setting says. For encrypted ones, this needs their keys
        #[arg(long, conflicts_with = "preview")]
        recompress: bool,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// List the latest rewrite of each bucket
    #[command(alias = "status")]
    List(WaitArgs),
    /// Show a bucket's latest rewrite
    Show {
        /// The bucket
        bucket: String,
        #[command(flatten)]
        args: WaitArgs,
    },
    /// Stop a bucket's rewrite, or forget a finished one. What it has rewritten stays so
    Cancel {
        /// The bucket
        bucket: String,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

#[derive(Args)]
pub(crate) struct WaitArgs {
    /// Wait for the end, and fail if any version was skipped. Interrupting this command does not stop the rewrite
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(crate) async fn run(command: RewriteCommand) -> Result<ExitCode, Failure> {
    let (action, bucket, args) = match command {
        RewriteCommand::Encrypt {
            bucket,
            reencrypt,
            args,
        } => {
            let action = if reencrypt {
                RewriteKind::Reencrypt
            } else {
                RewriteKind::Encrypt
            };
            (Some(action), Some(bucket), args)
        }
        RewriteCommand::Rewrap { bucket, args } => (Some(RewriteKind::Rewrap), bucket, args),
        RewriteCommand::Relocate {
            bucket,
            preview,
            recompress,
            args,
        } => {
            if preview {
                preview_relocation(&args.admin, bucket).await?;
                return Ok(ExitCode::SUCCESS);
            }
            let action = if recompress {
                RewriteKind::Recompress
            } else {
                RewriteKind::Relocate
            };
            (Some(action), bucket, args)
        }
        RewriteCommand::List(args) => (None, None, args),
        RewriteCommand::Show { bucket, args } => (None, Some(bucket), args),
        RewriteCommand::Cancel { bucket, admin } => {
            let name = bucket.clone();
            let left = admin.call(DeleteRewrite { name }).await?;
            admin.print(&left, |_| {
                outln!("cancelled the rewrite of {bucket}");
            })?;
            return Ok(ExitCode::SUCCESS);
        }
    };
    let shown = bucket.clone().filter(|_| action.is_none());
    let mut list = match action.map(|action| StartRewrite { action, bucket }) {
        Some(body) => args.admin.call(PostRewrite { body }).await?,
        None => args.admin.call(GetRewrites {}).await?,
    };
    if let Some(bucket) = shown {
        list.rewrites.retain(|it| it.bucket == bucket);
        if list.rewrites.is_empty() {
            return Err(missing("rewrite", &format!("of {bucket}")));
        }
    }
    for warning in &list.warnings {
        errln!("warning: {warning}");
    }
    if args.wait {
        let client = args.admin.client()?;
        let awaited = list.rewrites.iter().map(identity).collect();
        let request = || async { Ok(client.call(GetRewrites {}).await?.rewrites) };
        list.rewrites = wait::until(args.admin.json, Some(list.rewrites), request, |rewrites| {
            assess(rewrites, &awaited)
        })
        .await?;
    }
    args.admin.print(&list, print)?;
    let has_failed = args.wait && list.rewrites.iter().any(|it| it.failed > 0);
    Ok(success_if(!has_failed))
}

async fn preview_relocation(admin: &AdminArgs, bucket: Option<String>) -> Result<(), Failure> {
    let (client, cursor) = (admin.client()?, None);
    let mut request = RelocationRequest { bucket, cursor };
    let ask = |body| client.call(PostRelocationPreview { body });
    let mut total = ask(request.clone()).await?;
    while total.next.is_some() {
        request.cursor = total.next;
        let RelocationPage { groups, next } = retry_outages(|| ask(request.clone())).await?;
        total.next = next;
        groups.into_iter().for_each(|group| total.add(group));
    }
    admin.print(total, |total| {
        if total.groups.is_empty() {
            outln!("nothing to move: every version is stored as its class says");
            return;
        }
        let columns: &[Column<RelocationGroup>] = &[
            ("BUCKET", |it| it.bucket.clone()),
            ("FROM", |it| it.from.clone()),
            ("TO", |it| it.to.clone()),
            ("VERSIONS", |it| it.versions.to_string()),
            ("SIZE", |it| bytes(it.bytes)),
            ("ON DISK", |it| bytes(it.disk_bytes_before)),
            ("AFTERWARDS", |it| bytes(it.disk_bytes_after)),
        ];
        print_columns(columns, &total.groups);
    })
}

fn is_unfinished(rewrite: &RewriteInfo) -> bool {
    matches!(rewrite.state, RewriteState::Waiting | RewriteState::Running)
}

/// Tells a rewrite from a later one of the same bucket.
fn identity(rewrite: &RewriteInfo) -> (String, u64) {
    (rewrite.bucket.clone(), rewrite.started_ms)
}

fn assess(
    mut rewrites: Vec<RewriteInfo>,
    awaited: &BTreeSet<(String, u64)>,
) -> Verdict<Vec<RewriteInfo>> {
    rewrites.retain(|it| awaited.contains(&identity(it)));
    if rewrites.len() < awaited.len() {
        return Verdict::Failed(Failure::failed(
            "a rewrite was cancelled or started again: see `ringfort rewrite list`",
        ));
    }
    let Some(first) = rewrites.iter().find(|it| is_unfinished(it)) else {
        return Verdict::Done(rewrites);
    };
    let summary = format!("{}: {} versions", first.bucket, scanned(first));
    let errors = rewrites
        .iter()
        .filter_map(|it| Some(format!("{}: {}", it.bucket, it.last_error.as_ref()?)));
    Verdict::Waiting(Progress::new(summary).with_errors(errors))
}

fn scanned(rewrite: &RewriteInfo) -> String {
    match rewrite.versions_total {
        Some(total) => format!("{} of {total}", rewrite.scanned),
        None => rewrite.scanned.to_string(),
    }
}

fn print(list: &RewriteList) {
    let columns: &[Column<RewriteInfo>] = &[
        ("BUCKET", |it| it.bucket.clone()),
        ("ACTION", |it| format!("{:?}", it.action).to_lowercase()),
        ("STATE", |it| format!("{:?}", it.state).to_lowercase()),
        ("STARTED", |it| moment(it.started_ms)),
        ("VERSIONS", scanned),
        ("REWRITTEN", |it| {
            format!("{} ({})", it.rewritten, bytes(it.rewritten_bytes))
        }),
        ("FAILED", |it| it.failed.to_string()),
        ("LAST ERROR", |it| {
            it.last_error.as_deref().unwrap_or("-").to_owned()
        }),
    ];
    print_columns(columns, &list.rewrites);
    let retained: u64 = list.rewrites.iter().map(|it| it.retained).sum();
    if retained > 0 {
        outln!(
            "{retained} old bodies were left to garbage collection, because a replica was behind"
        );
    }
    if list.rewrites.iter().any(|it| it.failed > 0) {
        outln!(
            "the gateways' logs name the failed versions: remove the cause, and start the rewrite again"
        );
    }
    if list.rewrites.iter().any(is_unfinished) {
        outln!("gateways do this in the background: `ringfort rewrite list --wait` follows it");
    }
}
