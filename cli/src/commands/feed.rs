//! `ringfort bucket feed` and `ringfort bucket watch`.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{Column, moment, print_columns, printable, span, stream_line};
use crate::commands::wait;
use crate::failure::Failure;
use crate::settings::DurationArg;
use clap::{Args, Subcommand};
use ringfort_admin_api::client::AdminError;
use ringfort_admin_api::feed::{
    ChangeFeed, EventInfo, EventsQuery, FeedInfo, GetEvents, GetFeed, PostFeedGaps, PutFeed,
    SubscriptionInfo,
};
use ringfort_s3::time::iso8601;
use std::time::Duration;

/// What to do with a feed.
#[derive(Subcommand)]
pub(crate) enum FeedCommand {
    /// Record an event for every change from now on
    Enable(FeedArgs),
    /// Stop recording events, unless a setting of the bucket needs them
    Disable(FeedArgs),
    /// Set how long events are kept
    Retention(RetentionArgs),
    /// Show a feed, and how far its consumers have got
    Show(FeedArgs),
    /// Accept that events were lost, so that `doctor` no longer reports it
    AcceptGaps(FeedArgs),
}

/// Which bucket.
#[derive(Args)]
pub(crate) struct FeedArgs {
    /// The bucket's name
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Which bucket, and how long.
#[derive(Args)]
pub(crate) struct RetentionArgs {
    #[command(flatten)]
    bucket: FeedArgs,
    /// From 1s to 366d. A feed starts with 7d
    retention: DurationArg,
}

/// What to watch.
#[derive(Args)]
pub(crate) struct WatchArgs {
    /// The bucket's name
    name: String,
    /// Where to begin: now, oldest, or the cursor of an event
    #[arg(long, default_value = "now")]
    from: String,
    /// Only keys that begin with this
    #[arg(long)]
    prefix: Option<String>,
    /// Stop after this many events
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs `bucket feed`.
pub(crate) async fn run(command: FeedCommand) -> Result<(), Failure> {
    let change = |is_enabled, retention_s| {
        Some(ChangeFeed {
            is_enabled,
            retention_s,
        })
    };
    let (args, change) = match command {
        FeedCommand::Enable(args) => (args, change(Some(true), None)),
        FeedCommand::Disable(args) => (args, change(Some(false), None)),
        FeedCommand::Retention(args) => {
            (args.bucket, change(None, Some(args.retention.0.as_secs())))
        }
        FeedCommand::Show(args) => (args, None),
        FeedCommand::AcceptGaps(args) => return accept_gaps(args).await,
    };
    let name = args.name.clone();
    let info = match change {
        Some(body) => args.admin.call(PutFeed { name, body }).await?,
        None => args.admin.call(GetFeed { name }).await?,
    };
    args.admin.print(&info, print_feed)
}

async fn accept_gaps(args: FeedArgs) -> Result<(), Failure> {
    let name = args.name;
    let accepted = args.admin.call(PostFeedGaps { name }).await?;
    args.admin.print(&accepted, |accepted| {
        match accepted.subscriptions.join(", ").as_str() {
            "" => outln!("there are no gaps to accept"),
            names => outln!("accepted the gaps of {}", printable(names)),
        }
    })
}

fn print_feed(info: &FeedInfo) {
    let state = match (info.is_on, info.watched_until_ms) {
        (false, _) => "off".to_owned(),
        _ if info.is_enabled => "on".to_owned(),
        (_, Some(until_ms)) if info.subscriptions.is_empty() => {
            format!("on for a watcher, until {}", moment(until_ms))
        }
        _ => "on, because the bucket's settings need it".to_owned(),
    };
    outln!("feed       {state}");
    outln!("retention  {}", span(info.retention_s));
    outln!("batches    {}", info.batches);
    if let Some(time_ms) = info.published_before_ms {
        outln!("published  all changes before {}", moment(time_ms));
    }
    print_subscriptions(&info.subscriptions);
}

/// Prints a table after an empty line, unless there are none.
pub(crate) fn print_subscriptions(subscriptions: &[SubscriptionInfo]) {
    if subscriptions.is_empty() {
        return;
    }
    let columns: &[Column<SubscriptionInfo>] = &[
        ("SUBSCRIPTION", |it| it.name.clone()),
        ("BUCKET", |it| it.bucket.clone()),
        ("HAS ALL BEFORE", |it| match it.delivered_before_ms {
            0 => "unknown".to_owned(),
            time_ms => moment(time_ms),
        }),
        ("LAG", |it| span(it.lag_ms / 1_000)),
        ("GAPS", |it| match it.last_gap_ms {
            Some(last_ms) => format!("{}, last {}", it.gaps, moment(last_ms)),
            None => it.gaps.to_string(),
        }),
        ("ERROR", |it| it.last_error.clone().unwrap_or_default()),
    ];
    outln!("");
    print_columns(columns, subscriptions);
}

/// Runs `bucket watch`. Once it has begun, it waits out outages, and fails rather than skip an event.
pub(crate) async fn watch(args: &WatchArgs) -> Result<(), Failure> {
    let client = args.admin.client()?;
    let events = |from: &str| {
        let name = args.name.clone();
        let query = EventsQuery {
            from: Some(from.to_owned()),
        };
        client.call(GetEvents { name, query })
    };
    let mut page = events(&args.from).await?;
    let mut left = args.count.unwrap_or(u64::MAX);
    errln!("Watching {}. Stop with Ctrl-C.", printable(&args.name));
    loop {
        let prefix = args.prefix.as_deref().unwrap_or_default();
        for event in page.events.iter().filter(|it| it.key.starts_with(prefix)) {
            if !stream_line(&line(event, args.admin.json)?)? {
                return Ok(());
            }
            left -= 1;
            if left == 0 {
                return Ok(());
            }
        }
        let request = || events(&page.cursor);
        let announce = |error: &AdminError| errln!("{error}; trying again");
        page = wait::outlast(Duration::MAX, request, announce).await?;
    }
}

fn line(event: &EventInfo, is_json: bool) -> Result<String, Failure> {
    if is_json {
        return serde_json::to_string(event).map_err(Failure::failed);
    }
    let version = event
        .version_id
        .as_ref()
        .map(|id| format!(" (version {id})"));
    let what = format!("{}{}", event.key, version.unwrap_or_default());
    Ok(format!(
        "{}  {}  {}  {}",
        iso8601(event.time_ms),
        event.name,
        printable(&what),
        event.cursor
    ))
}
