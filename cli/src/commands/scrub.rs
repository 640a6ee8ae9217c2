//! `ringfort scrub` and `ringfort verify`: every byte on the disks read back, now. Exit code 1 if something was left
//! undone or is lost, or if `verify` found anything.

use crate::commands::admin_args::AdminArgs;
use crate::commands::order::{Order, Restarts, report_loss};
use crate::commands::output::{Column, bytes, print_columns, print_table, success_if};
use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::Failure;
use clap::Args;
use ringfort_admin_api::message::{
    DiskScrubState, GetScrub, PostScrub, ScrubPassState, ScrubState, StartScrub, StartedPass,
};
use serde::Serialize;
use std::process::ExitCode;
use std::time::Duration;

/// For how long a node may say nothing before it is no longer waited for.
const PATIENCE: Duration = Duration::from_secs(60);

/// What to read.
#[derive(Args)]
pub(crate) struct ScrubArgs {
    /// Only the disks of this node [default: all nodes]
    #[arg(long)]
    pub(crate) node: Option<String>,
    /// Wait until everything is read, and show what was found
    #[arg(long)]
    pub(crate) wait: bool,
    /// At most this many MiB per second on each node [default: 64 for each disk]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub(crate) rate_mib: Option<u64>,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// A pass that has ended.
#[derive(Serialize)]
struct FinishedScrub {
    node: String,
    disk: String,
    #[serde(flatten)]
    pass: ScrubPassState,
}

/// Runs the command.
pub(crate) async fn run(args: &ScrubArgs, is_mending: bool) -> Result<ExitCode, Failure> {
    let client = args.admin.client()?;
    let wanted = StartScrub {
        node: args.node.clone(),
        rate_mib: args.rate_mib,
        is_mending,
    };
    let order = Order::begin();
    let started = client.call(PostScrub { body: wanted }).await?;
    let is_on_all = started.not_on.is_empty();
    if !is_on_all {
        errln!(
            "not started on {}: run the command again when all nodes answer",
            started.not_on.join(", ")
        );
    }
    if !args.wait {
        args.admin.print(started, |started| {
            let rows = started
                .passes
                .into_iter()
                .map(|pass| vec![pass.node, pass.disk, pass.number.to_string()]);
            print_table(&["NODE", "DISK", "PASS"], rows.collect());
            outln!("started; `ringfort status --verbose` shows the progress");
        })?;
        return Ok(success_if(is_on_all));
    }
    let request = || async {
        Ok((
            order.restarts(&client).await?,
            client.call(GetScrub {}).await?,
        ))
    };
    let ended = wait::until(args.admin.json, None, request, |(restarts, state)| {
        assess(&state, &started.passes, &restarts)
    })
    .await?;
    let is_well = ended.iter().all(|it| {
        let left = match is_mending {
            true => it.pass.found.saturating_sub(it.pass.mended),
            false => it.pass.found,
        };
        left == 0 && it.pass.trouble.is_none()
    });
    args.admin.print(ended.as_slice(), print_ended)?;
    let has_loss = report_loss(&client).await?;
    Ok(success_if(is_well && is_on_all && !has_loss))
}

/// The wait is over when all of `passes` have ended.
fn assess(
    state: &ScrubState,
    passes: &[StartedPass],
    restarts: &Restarts,
) -> Verdict<Vec<FinishedScrub>> {
    let (mut ended, mut busy) = (Vec::new(), Vec::new());
    let (mut bytes_done, mut bytes_expected, mut found, mut mended) = (0, 0, 0, 0);
    for started in passes {
        let node = state.nodes.iter().find(|node| node.name == started.node);
        let disk = node.and_then(|node| node.disks.iter().find(|it| it.disk == started.disk));
        let Some(disk) = disk else {
            let why = node.and_then(|node| node.error.clone());
            let why = why.unwrap_or_else(|| "the disk is missing from its answer".to_owned());
            let why = format!("node {}: {why}", started.node);
            return Verdict::Blocked {
                outcome: Err(Failure::failed(format!(
                    "{why}; the scrub continues on the other nodes, and `ringfort status --verbose` shows the progress"
                ))),
                progress: Progress::new(why),
                patience: PATIENCE,
            };
        };
        let DiskScrubState { current, last, .. } = disk;
        // A later scrub of the same disk counts as the result too.
        let last = last.as_ref().filter(|it| it.number >= started.number);
        if let Some(pass) = last {
            ended.push(FinishedScrub {
                node: started.node.clone(),
                disk: started.disk.clone(),
                pass: pass.clone(),
            });
        } else {
            busy.push(started.node.clone());
        }
        if let Some(pass) = last.or(current.as_ref()) {
            bytes_done += pass.bytes.min(pass.bytes_expected);
            bytes_expected += pass.bytes_expected;
            found += pass.found;
            mended += pass.mended;
        }
    }
    if busy.is_empty() {
        return Verdict::Done(ended);
    }
    if let Some(failure) = restarts.failure(&busy) {
        return Verdict::Failed(failure);
    }
    let summary = format!(
        "{} of {} read, {found} damaged, {mended} repaired",
        bytes(bytes_done),
        bytes(bytes_expected)
    );
    Verdict::Waiting(Progress::new(summary).with_left(bytes_expected - bytes_done))
}

fn print_ended(ended: &[FinishedScrub]) {
    let columns: &[Column<FinishedScrub>] = &[
        ("NODE", |it| it.node.clone()),
        ("DISK", |it| it.disk.get(..8).unwrap_or(&it.disk).to_owned()),
        ("READ", |it| bytes(it.pass.bytes)),
        ("RECORDS", |it| it.pass.records.to_string()),
        ("BAD ROWS", |it| it.pass.rotten_rows.to_string()),
        ("BAD CHUNKS", |it| it.pass.rotten_chunks.to_string()),
        ("BAD METADATA", |it| it.pass.rotten_facts.to_string()),
        ("OTHER", |it| it.pass.bad_places.to_string()),
        ("DAMAGED", |it| it.pass.found.to_string()),
        ("REPAIRED", |it| it.pass.mended.to_string()),
    ];
    print_columns(columns, ended);
    for it in ended {
        if let Some(trouble) = &it.pass.trouble {
            outln!("node {}: {trouble}", it.node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_admin_api::message::NodeScrubState;

    fn pass(number: u64) -> ScrubPassState {
        ScrubPassState {
            number,
            bytes: 30,
            bytes_expected: 100,
            found: 2,
            mended: 1,
            ..ScrubPassState::default()
        }
    }

    fn state(current: Option<u64>, last: Option<u64>) -> ScrubState {
        let disk = DiskScrubState {
            disk: "d".to_owned(),
            current: current.map(pass),
            last: last.map(pass),
            next_ms: 0,
        };
        ScrubState {
            nodes: vec![NodeScrubState {
                name: "n".to_owned(),
                error: None,
                disks: vec![disk],
            }],
        }
    }

    #[test]
    fn an_older_pass_of_the_disk_is_not_the_one_waited_for() {
        let passes = [StartedPass {
            node: "n".to_owned(),
            disk: "d".to_owned(),
            number: 5,
        }];
        let verdict = |state: &ScrubState| assess(state, &passes, &Restarts::default());
        let done = |state: &ScrubState| match verdict(state) {
            Verdict::Done(ended) => Some(ended.len()),
            _ => None,
        };
        assert_eq!(done(&state(Some(5), Some(4))), None);
        assert_eq!(done(&state(None, Some(4))), None);
        assert_eq!(done(&state(None, Some(5))), Some(1));
        assert_eq!(done(&state(Some(7), Some(6))), Some(1));
        let silent = ScrubState { nodes: Vec::new() };
        assert!(matches!(verdict(&silent), Verdict::Blocked { .. }));
        let Verdict::Waiting(progress) = verdict(&state(Some(5), None)) else {
            panic!("the pass is under way")
        };
        assert_eq!(progress.left, Some(70));
        assert!(progress.summary.ends_with("2 damaged, 1 repaired"));
    }
}
