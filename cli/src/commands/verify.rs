//! `ringfort verify`: reads back the disks, and checks that every version of every object can be read. Exit code 1 if anything
//! is damaged or unreadable, or was not checked.

use crate::commands::output::{bytes, print_json, printable};
use crate::commands::scrub::{self, ScrubArgs};
use crate::commands::wait;
use crate::failure::{FAILED, Failure};
use clap::Args;
use indicatif::ProgressBar;
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::damage::NONCURRENT_WARNING;
use ringfort_admin_api::verify::{PostVerify, VerifyPage, VerifyReport, VerifyRequest};
use serde::Serialize;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

const DEFAULT_RATE_MIB: u64 = 64;
/// For how long a check that has begun may make no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// What to check.
#[derive(Args)]
pub(crate) struct VerifyArgs {
    /// Skip the disks: read every version of every object, and name those that cannot be read
    #[arg(long, conflicts_with = "node")]
    objects: bool,
    /// With --objects: only this bucket [default: all buckets]
    #[arg(long, requires = "objects", conflicts_with = "node")]
    bucket: Option<String>,
    /// With --objects: only check that each chunk exists, and a sample of parity
    #[arg(long, requires = "objects", conflicts_with = "node")]
    quick: bool,
    #[command(flatten)]
    scrub: ScrubArgs,
}

/// The JSON of `--objects`.
#[derive(Serialize)]
struct VerifyOutput<'a> {
    #[serde(flatten)]
    report: &'a VerifyReport,
    /// Whether every bucket was checked to its end.
    is_complete: bool,
}

/// Why the check of the objects ended early.
#[derive(Debug, thiserror::Error)]
enum StopReason {
    #[error(transparent)]
    Admin(#[from] AdminError),
    #[error("a bucket keeps changing its settings; run the command again")]
    Stalled,
}

/// Runs the command.
pub(crate) async fn run(args: VerifyArgs) -> Result<ExitCode, Failure> {
    let is_json = args.scrub.admin.json;
    let mut code = ExitCode::SUCCESS;
    if !args.objects {
        code = scrub::run(&args.scrub, false).await?;
        if !args.scrub.wait || args.scrub.node.is_some() {
            if !is_json {
                outln!("`ringfort verify --objects` checks that every object can be read");
            }
            return Ok(code);
        }
    }
    let request = VerifyRequest {
        bucket: args.bucket,
        // If every disk has just read back intact, a chunk that exists is intact.
        is_quick: args.quick || (!args.objects && code == ExitCode::SUCCESS),
        cursor: None,
    };
    let (client, mut report) = (args.scrub.admin.client()?, VerifyReport::default());
    let ended = check_objects(&client, request, &args.scrub, &mut report).await;
    if is_json && args.objects {
        print_json(&VerifyOutput {
            report: &report,
            is_complete: ended.is_ok() && report.unchecked.is_empty(),
        })?;
    }
    match ended {
        Ok(()) if is_json => {}
        Ok(()) => outln!("{}", summary(&report)),
        Err(why) => return Err(Failure::failed(format!("cannot check all objects: {why}"))),
    }
    Ok(if report.is_clean() {
        code
    } else {
        ExitCode::from(FAILED)
    })
}

/// Checks all pages, and names what it finds at once: the whole check may take days.
async fn check_objects(
    client: &AdminClient,
    mut request: VerifyRequest,
    args: &ScrubArgs,
    report: &mut VerifyReport,
) -> Result<(), StopReason> {
    let bytes_per_ms = (args.rate_mib.unwrap_or(DEFAULT_RATE_MIB) << 20) / 1_000;
    // Drawn on standard error, and only if that is a terminal.
    let bar = ProgressBar::new_spinner();
    loop {
        let began = Instant::now();
        let page = next_page(client, &request).await?;
        for line in findings(&page.report) {
            bar.suspend(|| {
                if args.admin.json {
                    errln!("{}", printable(&line));
                } else {
                    outln!("{}", printable(&line));
                }
            });
        }
        let due = began + Duration::from_millis(page.report.bytes_read / bytes_per_ms);
        report.add(page.report);
        bar.set_message(summary(report));
        if page.next.is_none() {
            return Ok(());
        }
        request.cursor = page.next;
        sleep_until(due).await;
    }
}

/// A check that has begun outlasts a restart of the process that answers.
async fn next_page(
    client: &AdminClient,
    request: &VerifyRequest,
) -> Result<VerifyPage, StopReason> {
    let ask = || {
        let body = request.clone();
        client.call(PostVerify { body })
    };
    if request.cursor.is_none() {
        return Ok(ask().await?);
    }
    let began = Instant::now();
    loop {
        let page = wait::outlast(STALL_TIMEOUT, ask, |_| ()).await?;
        if page.next != request.cursor {
            return Ok(page);
        }
        if began.elapsed() > STALL_TIMEOUT {
            return Err(StopReason::Stalled);
        }
        sleep(RETRY_PAUSE).await;
    }
}

fn findings(report: &VerifyReport) -> impl Iterator<Item = String> {
    let unreadable = report.unreadable.iter().map(|it| {
        format!(
            "cannot read s3://{}/{} (version {}): {}",
            it.bucket, it.key, it.version_id, it.reason
        )
    });
    let wrong_parity = report.wrong_parity.iter().map(|it| {
        format!(
            "s3://{}/{} (version {}) would not survive the loss of a disk: {}. Download it, and upload it again. {NONCURRENT_WARNING}",
            it.bucket, it.key, it.version_id, it.reason
        )
    });
    let unchecked = report.unchecked.iter();
    unreadable
        .chain(wrong_parity)
        .chain(unchecked.map(|it| format!("cannot list s3://{}: {}", it.bucket, it.reason)))
}

fn summary(report: &VerifyReport) -> String {
    let parity = match report.parity_samples {
        0 => String::new(),
        samples => format!(
            "; parity samples decoded: {samples}; versions with wrong parity: {}",
            report.wrong_parity.len()
        ),
    };
    format!(
        "versions checked: {} ({} read); unreadable: {}; buckets that cannot be listed: {}{parity}",
        report.versions,
        bytes(report.bytes_read),
        report.unreadable.len(),
        report.unchecked.len()
    )
}
