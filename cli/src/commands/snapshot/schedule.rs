//! `ringfort snapshot schedule`: takes a bucket's snapshots regularly.

use super::{BucketArgs, answer, list_of, offer_expiry};
use crate::commands::output::{moment, printable, span};
use crate::failure::Failure;
use crate::settings::DurationArg;
use clap::Subcommand;
use ringfort_admin_api::snapshot::{
    DeleteSnapshotSchedule, PutSnapshotSchedule, SnapshotList, SnapshotSchedule,
};

#[derive(Subcommand)]
pub(crate) enum ScheduleCommand {
    /// Set a bucket's schedule; the first snapshot follows within a minute
    Set {
        /// The time between two snapshots, such as 15m, 6h or 1d
        #[arg(long, value_name = "DURATION", value_parser = parse_period)]
        every: u64,
        /// How many of the schedule's own snapshots stay, up to 250
        #[arg(long, value_name = "COUNT")]
        keep: u16,
        #[command(flatten)]
        target: BucketArgs,
    },
    /// Show a bucket's schedule
    Show(BucketArgs),
    /// End a bucket's schedule; its snapshots stay
    Delete(BucketArgs),
}

pub(super) async fn run(command: ScheduleCommand) -> Result<(), Failure> {
    let (target, list) = match command {
        ScheduleCommand::Set {
            every,
            keep,
            target,
        } => {
            let body = SnapshotSchedule {
                every_seconds: every,
                keep,
            };
            body.check().map_err(Failure::usage)?;
            let name = target.bucket.clone();
            let list = target
                .admin
                .call(PutSnapshotSchedule { name, body })
                .await?;
            (target, list)
        }
        ScheduleCommand::Show(target) => {
            let list = list_of(&target.admin, &target.bucket).await?;
            (target, list)
        }
        ScheduleCommand::Delete(target) => {
            let name = target.bucket.clone();
            let list = target.admin.call(DeleteSnapshotSchedule { name }).await?;
            (target, list)
        }
    };
    answer(&target.admin, &list, &in_words(&list))?;
    if list.schedule.is_some() && !target.admin.json {
        offer_expiry(&target.bucket, &list);
    }
    Ok(())
}

pub(super) fn in_words(list: &SnapshotList) -> String {
    let Some(SnapshotSchedule {
        every_seconds,
        keep,
    }) = list.schedule
    else {
        return "the bucket has no schedule".to_owned();
    };
    let next = match (&list.obstacle, list.next_ms) {
        (Some(why), _) => format!("the next cannot be taken: {}", printable(why)),
        (None, Some(next_ms)) => format!("the next is due at {}", moment(next_ms)),
        (None, None) => "the first is due".to_owned(),
    };
    let every = span(every_seconds);
    format!("the schedule takes a snapshot every {every}, and keeps the newest {keep}; {next}")
}

/// A number without a unit is refused: it could be seconds, hours or days.
pub(crate) fn parse_period(text: &str) -> Result<u64, &'static str> {
    let period = text.parse::<DurationArg>().ok().map(|it| it.0);
    let period = period.filter(|it| text.ends_with(char::is_alphabetic) && it.subsec_millis() == 0);
    period
        .map(|it| it.as_secs())
        .ok_or("give 10s to 366d in whole seconds, with a unit: 15m, 6h, 1d")
}
