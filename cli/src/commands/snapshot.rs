//! `ringfort snapshot`: takes, shows, compares and deletes a bucket's snapshots.

mod diff;
pub(super) mod schedule;
mod show;

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{print_json, printable};
use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_admin_api::client::AdminClient;
use ringfort_admin_api::snapshot::{
    CreateSnapshot, DeleteSnapshot, DeleteSnapshotHold, GetSnapshot, GetSnapshots,
    OlderVersionExpiry, PostSnapshot, PutSnapshotExpiry, SnapshotInfo, SnapshotList,
};
use std::time::Duration;

/// How long `--wait` waits for a disk that is away.
const FINAL_PATIENCE: Duration = Duration::from_mins(10);

const HOW_TO_VERSION: &str = "Enable a bucket's versioning in the console, with an S3 client, or, in the account root, like this:
    $ echo 'buckets: {photos: {versioning: enabled}}' | ringfort apply -";

#[derive(Subcommand)]
pub(crate) enum SnapshotCommand {
    /// Take a snapshot of a versioned bucket; it copies nothing
    #[command(after_help = HOW_TO_VERSION)]
    Create(CreateArgs),
    /// List a bucket's snapshots, with the space that they hold
    List(show::ListArgs),
    /// Show a snapshot, and count the space that it holds
    Show(NamedArgs),
    /// List the keys that differ between a snapshot and another, or the present
    Diff(diff::DiffArgs),
    /// Delete a snapshot; its versions stay until something expires them
    Delete(NamedArgs),
    /// Take snapshots regularly, and keep the newest
    #[command(subcommand)]
    Schedule(schedule::ScheduleCommand),
    /// Add a lifecycle rule that expires the older versions that no snapshot holds
    Expire {
        /// How many days after it was replaced a version expires
        #[arg(long)]
        days: u32,
        #[command(flatten)]
        target: BucketArgs,
    },
    /// End the hold that a recovery has put on a bucket's older versions
    Release(BucketArgs),
}

#[derive(Args)]
pub(crate) struct BucketArgs {
    /// The bucket
    bucket: String,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args)]
pub(crate) struct NamedArgs {
    /// The bucket
    bucket: String,
    /// The snapshot
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args)]
pub(crate) struct CreateArgs {
    /// The bucket
    bucket: String,
    /// Lowercase letters, digits and single hyphens [default: the date and time]
    name: Option<String>,
    /// Wait until the snapshot is final, for up to ten minutes
    #[arg(long)]
    wait: bool,
    /// Also add a rule that expires older versions this many days after they were replaced, unless a snapshot holds them
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..))]
    expire_older_after: Option<u32>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(command: SnapshotCommand) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Create(args) => create(args).await,
        SnapshotCommand::List(args) => show::list(args).await,
        SnapshotCommand::Show(args) => show::one(args).await,
        SnapshotCommand::Diff(args) => diff::run(args).await,
        SnapshotCommand::Delete(args) => delete(args).await,
        SnapshotCommand::Schedule(command) => schedule::run(command).await,
        SnapshotCommand::Expire { days, target } => {
            let list = expire(&target.admin, &target.bucket, days).await?;
            answer(&target.admin, &list, &expiry_in_words(days))
        }
        SnapshotCommand::Release(BucketArgs { bucket, admin }) => {
            let list = admin.call(DeleteSnapshotHold { name: bucket }).await?;
            let words = "no recovery holds the bucket's versions; its snapshots still hold theirs";
            answer(&admin, &list, words)
        }
    }
}

async fn create(args: CreateArgs) -> Result<(), Failure> {
    let (client, bucket) = (args.admin.client()?, &args.bucket);
    let request = PostSnapshot {
        name: bucket.clone(),
        body: CreateSnapshot { name: args.name },
    };
    let mut snapshot = client.call(request).await?;
    if !args.admin.json {
        let (name, alias) = (printable(&snapshot.name), printable(&snapshot.alias));
        outln!("took the snapshot {name}; S3 clients read it as the bucket {alias}");
    }
    // The rule comes second, so that it finds the snapshot's versions held.
    if let Some(days) = args.expire_older_after {
        let added = expire(&args.admin, bucket, days).await;
        added.map_err(|why| {
            Failure::failed(format!(
                "the snapshot exists, but the rule was not added: {why}"
            ))
        })?;
    }
    if args.wait {
        snapshot = wait_until_final(&client, bucket, snapshot, args.admin.json).await?;
    }
    if args.admin.json {
        return print_json(&snapshot);
    }
    outln!("{}", show::finality(&snapshot));
    show::print_completeness(&snapshot);
    match args.expire_older_after {
        Some(days) => outln!("{}", expiry_in_words(days)),
        // The caller may have the right to take snapshots, and none to see the rules.
        None => {
            if let Ok(list) = list_of(&args.admin, bucket).await {
                offer_expiry(bucket, &list);
            }
        }
    }
    Ok(())
}

async fn wait_until_final(
    client: &AdminClient,
    bucket: &str,
    snapshot: SnapshotInfo,
    is_json: bool,
) -> Result<SnapshotInfo, Failure> {
    let name = snapshot.name.clone();
    let request = || {
        client.call(GetSnapshot {
            name: bucket.to_owned(),
            snapshot: name.clone(),
        })
    };
    let assess = |snapshot: SnapshotInfo| match snapshot.is_final {
        true => Verdict::Done(snapshot),
        false => Verdict::Blocked {
            progress: Progress::new("waiting for every disk that holds keys of the bucket"),
            patience: FINAL_PATIENCE,
            outcome: Err(Failure::failed(
                "the snapshot exists, but is not final yet: `ringfort doctor` says whether a node or a disk is away",
            )),
        },
    };
    wait::until(is_json, Some(snapshot), request, assess).await
}

async fn delete(args: NamedArgs) -> Result<(), Failure> {
    let words = format!("deleted the snapshot {}", printable(&args.name));
    let request = DeleteSnapshot {
        name: args.bucket.clone(),
        snapshot: args.name,
    };
    let list = args.admin.call(request).await?;
    answer(&args.admin, &list, &words)?;
    if !args.admin.json {
        offer_expiry(&args.bucket, &list);
    }
    Ok(())
}

async fn list_of(admin: &AdminArgs, bucket: &str) -> Result<SnapshotList, Failure> {
    let name = bucket.to_owned();
    admin.call(GetSnapshots { name }).await
}

async fn expire(admin: &AdminArgs, bucket: &str, days: u32) -> Result<SnapshotList, Failure> {
    let request = PutSnapshotExpiry {
        name: bucket.to_owned(),
        body: OlderVersionExpiry { days },
    };
    admin.call(request).await
}

fn expiry_in_words(days: u32) -> String {
    let unit = if days == 1 { "day" } else { "days" };
    format!(
        "older versions expire {days} {unit} after they were replaced, unless a snapshot holds them"
    )
}

fn offer_expiry(bucket: &str, list: &SnapshotList) {
    if !list.expires_older_versions {
        outln!(
            "older versions pile up, because no rule expires them all: `ringfort snapshot expire {} --days 7` adds one",
            printable(bucket)
        );
    }
}

fn answer(admin: &AdminArgs, list: &SnapshotList, words: &str) -> Result<(), Failure> {
    admin.print(list, |_| outln!("{words}"))
}
