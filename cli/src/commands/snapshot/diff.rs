//! `ringfort snapshot diff`: prints the keys that differ, as the server finds them.

use crate::commands::admin_args::AdminArgs;
use crate::commands::bucket_restore::parse_time;
use crate::commands::output::{printable, stream_line};
use crate::commands::wait::retry_outages;
use crate::failure::Failure;
use clap::Args;
use ringfort_admin_api::snapshot::{DiffQuery, GetBucketDiff, KeyChangeKind, KeyDifference};

#[derive(Args)]
pub(crate) struct DiffArgs {
    /// The bucket
    bucket: String,
    /// The snapshot to start from
    #[arg(required_unless_present = "since")]
    from: Option<String>,
    /// The snapshot to compare it with [default: the present]
    to: Option<String>,
    /// Start from a time instead, with its zone: 2026-03-01T09:30:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "from")]
    since: Option<u64>,
    /// Only keys that begin with this
    #[arg(long)]
    prefix: Option<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: DiffArgs) -> Result<(), Failure> {
    let (client, bucket) = (args.admin.client()?, &args.bucket);
    let mut query = DiffQuery {
        from: args.from,
        from_ms: args.since,
        to: args.to,
        prefix: args.prefix,
        after: None,
    };
    let (mut added, mut changed, mut deleted, mut unchanged) = (0_u64, 0_u64, 0_u64, 0);
    let mut unknown = 0;
    loop {
        let request = || {
            let (name, query) = (bucket.clone(), query.clone());
            client.call(GetBucketDiff { name, query })
        };
        let mut page = retry_outages(request).await?;
        (page.changes).retain(|it| args.admin.json || !page.unknown.contains(&it.key));
        for key in &page.unknown {
            errln!("unknown  {}", printable(key));
        }
        unknown += page.unknown.len();
        for change in &page.changes {
            let (count, word) = match change.kind {
                KeyChangeKind::Added => (&mut added, "added"),
                KeyChangeKind::Changed => (&mut changed, "changed"),
                KeyChangeKind::Deleted => (&mut deleted, "deleted"),
            };
            *count += 1;
            if !stream_line(&line(word, change, args.admin.json)?)? {
                return Ok(());
            }
        }
        unchanged += page.unchanged;
        query.after = page.next;
        if query.after.is_none() {
            break;
        }
    }
    if !args.admin.json {
        errln!("added: {added}; changed: {changed}; deleted: {deleted}; unchanged: {unchanged}");
    }
    let why = "some keys are unknown, because their version of that time may be gone: compare with a snapshot, or with a later time";
    (unknown == 0).then_some(()).ok_or(Failure::failed(why))
}

fn line(word: &str, change: &KeyDifference, is_json: bool) -> Result<String, Failure> {
    match is_json {
        true => serde_json::to_string(change).map_err(Failure::failed),
        false => Ok(format!("{word:<8} {}", printable(&change.key))),
    }
}
