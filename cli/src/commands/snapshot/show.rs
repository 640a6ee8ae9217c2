//! `ringfort snapshot list` and `show`. Counting space reads the list of all versions, so `list` gives up on a large bucket.

use super::{NamedArgs, list_of, schedule};
use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{bytes, moment, print_json, print_table, printable};
use crate::commands::wait::retry_outages;
use crate::failure::Failure;
use clap::Args;
use indicatif::ProgressBar;
use ringfort_admin_api::client::AdminClient;
use ringfort_admin_api::quota::UsageInfo;
use ringfort_admin_api::snapshot::{
    GetSnapshot, GetSnapshotSpace, SnapshotInfo, SnapshotList, SnapshotSpace, SpacePage, SpaceQuery,
};
use serde::Serialize;

#[derive(Args)]
pub(crate) struct ListArgs {
    /// The bucket
    bucket: String,
    /// Count the space however long it takes, instead of for two seconds
    #[arg(long)]
    space: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// A command's JSON.
#[derive(Serialize)]
struct WithSpace<'a, T, S> {
    #[serde(flatten)]
    shown: &'a T,
    /// `None`: it was not counted.
    space: Option<&'a S>,
}

pub(super) async fn list(args: ListArgs) -> Result<(), Failure> {
    let (client, bucket) = (args.admin.client()?, &args.bucket);
    let list = list_of(&args.admin, bucket).await?;
    let space = match args.space {
        true => Ok(count_all(&client, bucket).await?),
        false => client.call(page_after(bucket, None)).await,
    };
    let counted = space.as_ref().ok().filter(|it| it.next.is_none());
    if args.admin.json {
        return print_json(&WithSpace {
            shown: &list,
            space: counted,
        });
    }
    print_list(&list, counted);
    list.snapshots
        .last()
        .into_iter()
        .for_each(print_completeness);
    match &space {
        _ if list.snapshots.is_empty() => {}
        Ok(SpacePage { next: Some(_), .. }) => {
            outln!("counting the space of this bucket takes longer: add --space");
        }
        Ok(space) => outln!("together they hold {}", in_words(space.held)),
        Err(why) => outln!("the space could not be counted: {why}"),
    }
    if list.schedule.is_some() {
        outln!("{}", schedule::in_words(&list));
    }
    if list.has_recovery_hold {
        outln!(
            "a recovery may have lost snapshots, so older versions are held until `ringfort snapshot release {}`",
            printable(bucket)
        );
    }
    Ok(())
}

fn print_list(list: &SnapshotList, space: Option<&SpacePage>) {
    if list.snapshots.is_empty() {
        outln!("the bucket has no snapshots");
        return;
    }
    let row = |snapshot: &SnapshotInfo| {
        let own = space.and_then(|it| space_of(it, snapshot));
        let figure = |of: fn(&SnapshotSpace) -> String| own.map_or_else(|| "?".to_owned(), of);
        vec![
            snapshot.name.clone(),
            moment(snapshot.created_ms),
            if snapshot.is_final {
                "final"
            } else {
                "not final"
            }
            .to_owned(),
            if snapshot.is_scheduled {
                "schedule"
            } else {
                "request"
            }
            .to_owned(),
            figure(|it| it.shown.objects.to_string()),
            figure(|it| bytes(it.shown.bytes)),
            figure(|it| bytes(it.held.bytes)),
            figure(|it| bytes(it.exclusive.bytes)),
            snapshot.alias.clone(),
        ]
    };
    let header = [
        "NAME",
        "TAKEN",
        "STATE",
        "BY",
        "OBJECTS",
        "SIZE",
        "HOLDS",
        "ALONE",
        "S3 BUCKET",
    ];
    print_table(&header, list.snapshots.iter().map(row).collect());
}

pub(super) async fn one(args: NamedArgs) -> Result<(), Failure> {
    let client = args.admin.client()?;
    let request = GetSnapshot {
        name: args.bucket.clone(),
        snapshot: args.name,
    };
    let snapshot = client.call(request).await?;
    if !args.admin.json {
        let by = if snapshot.is_scheduled {
            " by the schedule"
        } else {
            ""
        };
        outln!("name       {}", printable(&snapshot.name));
        outln!("S3 bucket  {}", printable(&snapshot.alias));
        outln!("taken      {}{by}", moment(snapshot.created_ms));
        outln!("state      {}", finality(&snapshot));
        print_completeness(&snapshot);
    }
    let all = count_all(&client, &args.bucket).await?;
    let space = space_of(&all, &snapshot);
    let space = space.ok_or_else(|| Failure::failed("the snapshot was deleted meanwhile"))?;
    if args.admin.json {
        return print_json(&WithSpace {
            shown: &snapshot,
            space: Some(space),
        });
    }
    outln!("shows      {}", in_words(space.shown));
    outln!(
        "holds      {}, replaced or deleted since",
        in_words(space.held)
    );
    outln!(
        "alone      {}, in no other snapshot",
        in_words(space.exclusive)
    );
    Ok(())
}

pub(super) const fn finality(snapshot: &SnapshotInfo) -> &'static str {
    match snapshot.is_final {
        true => "final: it never changes",
        false => {
            "not final yet: it is readable and protected, but a write that was under way may still join it"
        }
    }
}

/// For the snapshot of a bucket that receives replicas.
pub(super) fn print_completeness(snapshot: &SnapshotInfo) {
    let time = (snapshot.complete_before_ms).map_or_else(|| "an unknown time".to_owned(), moment);
    if snapshot.is_of_copy {
        let name = printable(&snapshot.name);
        outln!("{name} is complete up to {time}: later replicas arrive in any order");
    }
}

fn space_of<'a>(all: &'a SpacePage, snapshot: &SnapshotInfo) -> Option<&'a SnapshotSpace> {
    all.snapshots.iter().find(|it| it.name == snapshot.name)
}

fn in_words(usage: UsageInfo) -> String {
    let unit = if usage.objects == 1 {
        "object"
    } else {
        "objects"
    };
    format!("{} in {} {unit}", bytes(usage.bytes), usage.objects)
}

fn page_after(bucket: &str, after: Option<String>) -> GetSnapshotSpace {
    GetSnapshotSpace {
        name: bucket.to_owned(),
        query: SpaceQuery { after },
    }
}

async fn count_all(client: &AdminClient, bucket: &str) -> Result<SpacePage, Failure> {
    let mut total = retry_outages(|| client.call(page_after(bucket, None))).await?;
    // Drawn on standard error, and only if that is a terminal.
    let bar = ProgressBar::new_spinner();
    while let Some(after) = total.next.take() {
        bar.set_message(format!("counting; {} held so far", in_words(total.held)));
        let page = retry_outages(|| client.call(page_after(bucket, Some(after.clone())))).await?;
        total.add(page);
    }
    Ok(total)
}
