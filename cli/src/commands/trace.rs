//! `ringfort trace`: the requests of all gateways, and where their time goes.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{
    bytes, moment, print_table, print_warnings, printable, printable_json, stream_line,
};
use crate::failure::Failure;
use crate::settings::DurationArg;
use ringfort_admin_api::trace::GetTrace;
use ringfort_wire::environment::Environment;
use ringfort_wire::message::{TracePage, TraceQuery, TracedRequest};
use ringfort_wire::trace::WATCH_TTL;
use std::time::Duration;
use tokio::time::{Instant, sleep};

#[derive(clap::Args)]
pub(crate) struct TraceArgs {
    /// Find a recent slow or failed request by its x-amz-request-id
    id: Option<String>,
    /// Show the recent slow and failed requests instead of live ones
    #[arg(long)]
    recent: bool,
    /// Only this bucket
    #[arg(long)]
    bucket: Option<String>,
    /// Only keys that begin with this
    #[arg(long)]
    key: Option<String>,
    /// Only this account, ACCOUNT/USER, access key or client address
    #[arg(long)]
    caller: Option<String>,
    /// Only this status, such as 503 or 4xx
    #[arg(long)]
    status: Option<String>,
    /// Only requests that take at least this long, such as 500ms
    #[arg(long, value_name = "DURATION")]
    slower_than: Option<DurationArg>,
    /// Sum up requests, bytes and time, and show the 20 that take the most time
    #[arg(long, value_parser = ["bucket", "caller", "key"])]
    by: Option<String>,
    /// Stop after this long [default: never; with --by, 10s]
    #[arg(long = "for", conflicts_with_all = ["id", "recent"])]
    duration: Option<DurationArg>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(args: TraceArgs) -> Result<(), Failure> {
    let is_live = !args.recent && args.id.is_none();
    let usual = Duration::from_secs(if args.by.is_some() { 10 } else { u64::MAX });
    let duration = args.duration.map_or(usual, |it| it.0);
    let query = TraceQuery {
        watch: is_live.then(|| hex::encode(Environment::os().random_id())),
        id: args.id,
        bucket: args.bucket,
        key: args.key,
        caller: args.caller,
        status: args.status,
        slower_than_ms: (args.slower_than).and_then(|it| it.0.as_millis().try_into().ok()),
        by: args.by,
    };
    let (mut all, began) = (TracePage::default(), Instant::now());
    loop {
        let (query, asked) = (query.clone(), Instant::now());
        let page = args.admin.call(GetTrace { query }).await?;
        for name in page.gateways.difference(&all.gateways) {
            errln!("watching {}", printable(name));
        }
        print_warnings(page.warnings.difference(&all.warnings));
        for request in &page.requests {
            let line = match args.admin.json {
                true => printable_json(&serde_json::to_string(request).map_err(Failure::failed)?),
                false => printable(&line(request)).into_owned(),
            };
            if !stream_line(&line)? {
                return Ok(());
            }
        }
        if let dropped @ 1.. = page.dropped {
            errln!("warning: {dropped} requests are left out: use a filter or --by");
        }
        all.merge(page);
        // The gateways need a second to learn of a watch, and another to report.
        if !is_live || began.elapsed().saturating_sub(Duration::from_secs(2)) > duration {
            break;
        }
        sleep(Duration::from_millis(500)).await;
        if asked.elapsed() >= WATCH_TTL {
            errln!("warning: this trace was held up, and has missed requests");
        }
    }
    if query.id.is_some() && all.matched() == 0 {
        let why = "no recent slow or failed request matches: search the audit log for this id";
        return Err(Failure::failed(why));
    } else if query.by.is_some() {
        args.admin.print(all, print_sums)?;
    } else if all.matched() == 0 {
        errln!("no request matched");
    }
    Ok(())
}

fn line(it: &TracedRequest) -> String {
    let (took, size) = (ms(it.totals.took_us()), bytes(it.totals.bytes));
    let at = moment(it.at_ms);
    let mut line = match it.status {
        0 => format!("{at} {} {} running", it.id, it.gateway),
        status => format!("{at} {} {} {status}", it.id, it.gateway),
    };
    line += &format!(" {} {}/{}", it.operation, it.bucket, it.key);
    line += &format!("  {} {}  {size} in {took}: ", it.caller, it.client);
    line += &it.totals.shares();
    if !it.slowest_disk.is_empty() {
        line += &format!("; slowest {} {}", it.slowest_disk, ms(it.slowest_call_us));
    }
    format!("{line}  {} {}", it.code, it.cause).trim().into()
}

fn ms(us: u64) -> String {
    format!("{}.{} ms", us / 1_000, us % 1_000 / 100)
}

fn print_sums(page: TracePage) {
    let mut sums = Vec::from_iter(page.sums);
    sums.sort_by_key(|(_, sum)| sum.took_us());
    let rows = sums.into_iter().rev().take(20).map(|(name, it)| {
        let [requests, errors] = [it.requests, it.errors].map(|count| count.to_string());
        let mean = ms(it.took_us() / it.requests.max(1));
        vec![name, requests, errors, bytes(it.bytes), mean, it.shares()]
    });
    let header = ["NAME", "REQUESTS", "ERRORS", "BYTES", "MEAN", "SPENT ON"];
    print_table(&header, rows.collect());
}
