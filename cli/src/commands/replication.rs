//! `ringfort replication`: sets up, follows and compares the copies of buckets at remotes.

mod failover;
pub(super) mod unsent;

use crate::commands::admin_args::{AdminArgs, strict};
use crate::commands::output::{moment, print_json, printable, success_if};
use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::replication::{
    AddReplication, Arrival, ChangeLinks, CheckCopies, CheckedCopies, CompareRequest,
    DifferenceKind, GetBucketLinks, GetLinks, GetRetryQueue, LinkAction, LinkInfo, LinkList,
    ParkedKeyInfo, PostComparison, PostCopyCheck, PostLinkAction, PostReplicationRule,
    RetryQueueQuery,
};
use serde::Serialize;
use serde_json::json;
use std::cell::Cell;
use std::process::ExitCode;
use std::time::Duration;

/// How long `--wait` bears a failure. One whose cause is gone shows until the link's next attempt.
const PATIENCE: Duration = Duration::from_secs(30);
/// The pause after a check that has not ended the wait. The remote's owner may pay for each.
const CHECK_PAUSE: Duration = Duration::from_secs(1);

const NOTHING_REPLICATED: &str = "nothing is replicated, because no rule is in effect: `ringfort replication create` adds one, and S3's GetBucketReplication shows disabled ones";

/// What to do.
#[derive(Subcommand)]
pub(crate) enum ReplicationCommand {
    /// Replicate a bucket: create the destination, enable versioning on both sides, and add a rule
    Create(Box<AddArgs>),
    /// List the replicated buckets with their destinations
    List(AdminArgs),
    /// Show until when everything has arrived, and the keys that keep failing. Exit code 1 if something fails, is paused or is missing
    Show {
        /// Only this bucket
        bucket: Option<String>,
        /// Wait until everything that was written before this command has arrived, and check the destination. Exit code 1 if nothing is replicated, or after 30 s of failure
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Compare a bucket's versions with its copies. Exit code 1 if a copy lacks something, or has another current version
    Compare {
        #[command(flatten)]
        link: LinkArgs,
        /// Accept what `repair` cannot mend, so that `doctor` no longer reports it
        #[arg(long)]
        accept: bool,
    },
    /// Go on after `unsafe-recover`, which pauses replication
    Resume(LinkArgs),
    /// Send what the destination lacks, and retry failing keys. A lost destination is set up again
    Repair(LinkArgs),
    /// Stop replicating a bucket. The copy stays
    Delete(LinkArgs),
    /// At the second site: make a copy read-only, name the way back, and let the leader hand over to it
    Standby(failover::StandbyArgs),
    /// At the leader: hand over to the other site without losing a write. The same command there switches back
    Failover(failover::FailoverArgs),
    /// At the second site: take over from a leader that is lost, and show up to when the copy is complete
    Promote(failover::SwitchArgs),
    /// Show which site accepts writes. Exit code 1 if a bucket has unsent changes, or two leaders
    Role(failover::RoleArgs),
    /// At a follower: list, save, keep or discard what only it has. Exit code 1 if it only lists something, or fails
    Unsent(unsent::UnsentArgs),
}

#[derive(Args)]
pub(crate) struct LinkArgs {
    /// The bucket
    bucket: String,
    /// Only this destination: REMOTE or REMOTE/BUCKET [default: all]
    #[arg(long)]
    to: Option<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Args)]
pub(crate) struct AddArgs {
    /// The bucket
    bucket: String,
    /// The destination: REMOTE/BUCKET, or REMOTE for a bucket of the same name
    #[arg(long)]
    to: String,
    /// Only keys that begin with this
    #[arg(long)]
    prefix: Option<String>,
    /// Only objects with this tag, as KEY=VALUE; repeatable. Delete markers are then left out
    #[arg(long, value_parser = tag)]
    tag: Vec<(String, String)>,
    /// Leave out the versions that exist already
    #[arg(long)]
    skip_existing: bool,
    /// Leave out delete markers, so that deleted objects stay current at the destination
    #[arg(long)]
    skip_delete_markers: bool,
    /// Also replicate the deletion of versions for good. The remote must be a Ringfort, added with --allow-version-deletes
    #[arg(long)]
    version_deletes: bool,
    /// The storage class of replicas
    #[arg(long)]
    storage_class: Option<String>,
    /// The destination's KMS key for SSE-KMS objects
    #[arg(long)]
    kms_key: Option<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

fn tag(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("write it as KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Runs the command.
pub(crate) async fn run(command: ReplicationCommand) -> Result<ExitCode, Failure> {
    let (args, action) = match command {
        ReplicationCommand::Create(args) => return add(*args).await,
        ReplicationCommand::List(admin) => return list(&admin).await,
        ReplicationCommand::Show {
            bucket,
            wait,
            admin,
        } => return status(&admin, bucket.as_deref(), wait).await,
        ReplicationCommand::Compare { link, accept } => return compare(&link, accept).await,
        ReplicationCommand::Standby(args) => return failover::stand_by(args).await,
        ReplicationCommand::Failover(args) => return failover::fail_over(args).await,
        ReplicationCommand::Promote(args) => return failover::promote(args).await,
        ReplicationCommand::Role(args) => return failover::role(args).await,
        ReplicationCommand::Unsent(args) => return unsent::run(args).await,
        ReplicationCommand::Resume(args) => (args, LinkAction::Resume),
        ReplicationCommand::Repair(args) => (args, LinkAction::Repair),
        ReplicationCommand::Delete(args) => (args, LinkAction::Remove),
    };
    let (bucket, target) = (args.bucket, args.to);
    let body = ChangeLinks {
        action,
        target,
        rule: None,
    };
    let list = args
        .admin
        .call_strict(PostLinkAction { bucket, body })
        .await?;
    if action == LinkAction::Repair && !args.admin.json {
        // The links show their old error until their next run.
        outln!(
            "the destination is set up, and a copy begins: `ringfort replication show --wait` waits for it"
        );
        return Ok(ExitCode::SUCCESS);
    }
    show(&args.admin, &list)
}

async fn add(args: AddArgs) -> Result<ExitCode, Failure> {
    let body = AddReplication {
        target: args.to,
        prefix: args.prefix.unwrap_or_default(),
        tags: args.tag.into_iter().collect(),
        skip_existing: args.skip_existing,
        skip_delete_markers: args.skip_delete_markers,
        version_deletes: args.version_deletes,
        storage_class: args.storage_class,
        kms_key: args.kms_key,
    };
    let bucket = args.bucket;
    let list = args
        .admin
        .call_strict(PostReplicationRule { bucket, body })
        .await?;
    if list.links.is_empty() && !args.admin.json {
        outln!("the rule is stored, and rests until this site is the leader");
        return Ok(ExitCode::SUCCESS);
    }
    show(&args.admin, &list)
}

async fn list(admin: &AdminArgs) -> Result<ExitCode, Failure> {
    let list = links(&admin.client()?, None).await.map_err(strict)?;
    if list.links.is_empty() && !admin.json {
        outln!("{NOTHING_REPLICATED}");
        return Ok(ExitCode::SUCCESS);
    }
    show(admin, &list)
}

fn show(admin: &AdminArgs, list: &LinkList) -> Result<ExitCode, Failure> {
    admin.print(list, |list| match list.links.is_empty() {
        true => outln!("the bucket is no longer replicated"),
        false => list.links.iter().for_each(print_link),
    })?;
    Ok(ExitCode::SUCCESS)
}

fn print_link(link: &LinkInfo) {
    outln!("{}", link.sentence());
    if let Some(error) = link.last_error() {
        outln!("  {}", printable(error));
    }
}

#[derive(Serialize)]
struct LinkReport {
    #[serde(flatten)]
    link: LinkInfo,
    parked: Vec<ParkedKeyInfo>,
}

/// The links of one bucket, or of all.
async fn links(client: &AdminClient, bucket: Option<&str>) -> Result<LinkList, AdminError> {
    match bucket.map(str::to_owned) {
        Some(bucket) => client.call(GetBucketLinks { bucket }).await,
        None => client.call(GetLinks {}).await,
    }
}

async fn status(admin: &AdminArgs, bucket: Option<&str>, wait: bool) -> Result<ExitCode, Failure> {
    let client = admin.client()?;
    let list = links(&client, bucket).await.map_err(strict)?;
    let (links, has_failed) = if !wait || list.links.is_empty() {
        // A script that fails over must not take a missing link for a complete copy.
        let has_failed = wait || list.links.iter().any(LinkInfo::is_blocked);
        (list.links, has_failed)
    } else {
        wait_for_checks(admin, &client, list.links).await?
    };
    let mut reports = Vec::new();
    for link in links {
        let parked = parked_keys(&client, &link).await?;
        reports.push(LinkReport { link, parked });
    }
    let roles = failover::roles(&client, bucket).await?;
    let has_failed = has_failed || failover::needs_operator(&roles);
    if admin.json {
        print_json(&json!({ "links": reports, "roles": roles }))?;
    } else if reports.is_empty() && roles.is_empty() {
        outln!("{NOTHING_REPLICATED}");
    } else {
        failover::print_roles(&roles);
        for LinkReport { link, parked } in &reports {
            print_link(link);
            for it in parked {
                let (key, error) = (printable(&it.key), printable(&it.error));
                outln!("  {key}, since {}: {error}", moment(it.since_ms));
            }
        }
    }
    Ok(success_if(!has_failed))
}

/// Waits for one bucket after the other, up to the first that fails. Returns the links, and whether one has.
async fn wait_for_checks(
    admin: &AdminArgs,
    client: &AdminClient,
    mut links: Vec<LinkInfo>,
) -> Result<(Vec<LinkInfo>, bool), Failure> {
    let mut buckets: Vec<String> = links.iter().map(|it| it.bucket.clone()).collect();
    buckets.dedup();
    for bucket in buckets {
        let (position, was_checked) = (Cell::new(None), Cell::new(false));
        let request = || async {
            if was_checked.take() {
                tokio::time::sleep(CHECK_PAUSE).await;
            }
            let body = CheckCopies {
                position: position.get(),
            };
            let bucket = bucket.clone();
            client.call(PostCopyCheck { bucket, body }).await
        };
        let assess = |copies: CheckedCopies| {
            position.set(Some(copies.position));
            was_checked.set(copies.is_checked);
            match copies.arrival() {
                Arrival::Confirmed => Verdict::Done((copies.links, false)),
                Arrival::Waiting(why) => Verdict::Waiting(Progress::new(why)),
                Arrival::Blocked(why) => Verdict::Blocked {
                    progress: Progress::new(why),
                    patience: PATIENCE,
                    outcome: Ok((copies.links, true)),
                },
            }
        };
        let (checked, has_failed) = wait::until(admin.json, None, request, assess).await?;
        let place = links.iter().position(|it| it.bucket == bucket).unwrap_or(0);
        links.retain(|it| it.bucket != bucket);
        links.splice(place..place, checked);
        if has_failed {
            return Ok((links, true));
        }
    }
    Ok((links, false))
}

/// Empty for an operator who may not see the names of objects.
async fn parked_keys(client: &AdminClient, link: &LinkInfo) -> Result<Vec<ParkedKeyInfo>, Failure> {
    let (mut keys, mut next) = (Vec::new(), (link.parked_keys > 0).then(String::new));
    while let Some(after) = next {
        let bucket = link.bucket.clone();
        let query = RetryQueueQuery {
            target: link.destination(),
            after: Some(after),
        };
        let page = match client.call(GetRetryQueue { bucket, query }).await {
            Err(AdminError::Refused { status: 403, .. }) => break,
            page => page.map_err(strict)?,
        };
        keys.extend(page.keys);
        next = page.next;
    }
    keys.sort_by(|one, other| one.key.cmp(&other.key));
    Ok(keys)
}

async fn compare(args: &LinkArgs, accept: bool) -> Result<ExitCode, Failure> {
    let listed = links(&args.admin.client()?, Some(&args.bucket)).await;
    let mut links = listed.map_err(strict)?.links;
    let named = args.to.as_ref();
    links.retain(|it| named.is_none_or(|to| *to == it.remote || *to == it.destination()));
    if links.is_empty() {
        let why = "the bucket is not replicated there: see `ringfort replication show`";
        return Err(Failure::failed(why));
    }
    let (mut has_faults, mut reports) = (false, Vec::new());
    for link in links {
        let mut request = CompareRequest {
            target: link.destination(),
            after: None,
            accept,
        };
        let mut accepted = Vec::new();
        let (mut keys, mut faults, mut differences) = (0, 0_u64, Vec::new());
        loop {
            let body = request.clone();
            let page = args
                .admin
                .call_strict(PostComparison {
                    bucket: args.bucket.clone(),
                    body,
                })
                .await?;
            for difference in page.differences {
                faults += u64::from(
                    difference.kind.is_fault() && !page.accepted.contains(&difference.key),
                );
                if args.admin.json {
                    differences.push(difference);
                } else {
                    let what = in_words(difference.kind);
                    outln!("{}: {what}", printable(&difference.key));
                }
            }
            for key in page.accepted.iter().filter(|_| !args.admin.json) {
                outln!("{}: accepted", printable(key));
            }
            accepted.extend(page.accepted);
            keys += page.keys;
            request.after = page.next;
            if request.after.is_none() {
                break;
            }
        }
        has_faults |= faults > 0;
        let limits = link.limits().map(|it| format!("; {}", printable(&it)));
        let (bucket, target, limits) = (link.bucket, request.target, limits.unwrap_or_default());
        if !args.admin.json {
            outln!(
                "{bucket} to {target}: {keys} keys compared, {faults} missing or different{limits}"
            );
        }
        reports.push(
            json!({ "bucket": bucket, "target": target, "rules": link.rules, "keys": keys, "differences": differences, "accepted": accepted }),
        );
    }
    if args.admin.json {
        print_json(&json!({ "comparisons": reports }))?;
    }
    Ok(success_if(!has_faults))
}

const fn in_words(kind: DifferenceKind) -> &'static str {
    match kind {
        DifferenceKind::Missing => "MISSING: the destination lacks a version",
        DifferenceKind::Current => "DIFFERENT: another version is current there",
        DifferenceKind::Extra => "note: the destination has more versions",
        DifferenceKind::Order => "note: older versions are in another order",
    }
}
