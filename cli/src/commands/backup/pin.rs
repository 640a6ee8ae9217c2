//! `ringfort backup pin` and `unpin`.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{moment, printable, success_if};
use crate::failure::Failure;
use crate::settings::DurationArg;
use ringfort_admin_api::backup_pin::{DeleteBackupPin, PinReport, PinRequest, PostBackupPin};
use std::process::ExitCode;

#[derive(clap::Args)]
pub(crate) struct PinArgs {
    /// When the pin expires, such as 6h: longer than the copy takes, and at most 30d
    #[arg(long = "for", value_name = "DURATION")]
    duration: DurationArg,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn pin(args: &PinArgs) -> Result<ExitCode, Failure> {
    let body = PinRequest {
        for_s: args.duration.0.as_secs(),
    };
    let report = args.admin.call(PostBackupPin { body }).await?;
    let good = format!(
        "Pinned until {}. Copy every --data and --disk folder, then run `ringfort backup unpin`.",
        moment(report.until_ms)
    );
    let bad =
        "These disks are NOT safe to copy. Any others stay pinned until `ringfort backup unpin`.";
    conclude(&args.admin, &report, &good, bad)
}

pub(super) async fn unpin(admin: &AdminArgs) -> Result<ExitCode, Failure> {
    let report = admin.call(DeleteBackupPin {}).await?;
    let good = format!(
        "The pin has held. `ringfort cluster restore --pin {}` returns its copy to that moment.",
        moment(report.at_ms)
    );
    let bad = "A copy of these disks may NOT be whole: pin and copy again.";
    conclude(admin, &report, &good, bad)
}

fn conclude(
    admin: &AdminArgs,
    report: &PinReport,
    good: &str,
    bad: &str,
) -> Result<ExitCode, Failure> {
    let is_good = report.problems.is_empty();
    admin.print(report, |report| {
        for problem in &report.problems {
            outln!("{}", printable(problem));
        }
        outln!("{}", if is_good { good } else { bad });
    })?;
    Ok(success_if(is_good))
}
