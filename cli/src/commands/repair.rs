//! `ringfort repair`: every node compares all its data with the other replicas now, and repairs the differences.
//! Exit code 1 if something was left undone, or is lost.

use crate::commands::admin_args::AdminArgs;
use crate::commands::order::{Order, Restarts, report_loss};
use crate::commands::output::success_if;
use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::Failure;
use clap::Args;
use ringfort_admin_api::health::{GetRepair, NodeRepairState, PostRepair, RepairState};
use serde::Serialize;
use std::process::ExitCode;
use std::time::Duration;

/// For how long a node may say nothing, or owe the same chunks, before it is no longer waited for.
const PATIENCE: Duration = Duration::from_secs(60);

/// What to do.
#[derive(Args)]
pub(crate) struct RepairArgs {
    /// Start the comparison and return at once
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// What it came to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
struct RepairReport {
    nodes: usize,
    replicas_compared: u64,
    rows_compared: u64,
    replicas_differing: u64,
    rows_mended: u64,
    chunks_noted: u64,
    chunks_missing: u64,
    /// Replicas and fragments that no disk can supply.
    chunks_lost: u64,
    failed: u64,
    /// Nodes on which steps failed, or chunks are missing.
    failed_on: Vec<String>,
    /// Nodes that did not answer, and compare when they are back.
    away: Vec<String>,
    /// Nodes that answer now, but missed the order. They may lack chunks.
    late: Vec<String>,
}

/// Runs the command.
pub(crate) async fn run(args: RepairArgs) -> Result<ExitCode, Failure> {
    let client = args.admin.client()?;
    let order = Order::begin();
    let started = client.call(PostRepair {}).await?;
    if args.no_wait {
        args.admin.print(&started, |started| {
            let names: Vec<_> = started
                .nodes
                .iter()
                .map(|(name, _)| name.as_str())
                .collect();
            outln!("started on {}", names.join(", "));
        })?;
        return Ok(ExitCode::SUCCESS);
    }
    let request = || async {
        Ok((
            order.restarts(&client).await?,
            client.call(GetRepair {}).await?,
        ))
    };
    let outcome = wait::until(args.admin.json, None, request, |(restarts, state)| {
        assess(look(&state, &started.nodes), &restarts)
    })
    .await?;
    args.admin.print(&outcome, print_outcome)?;
    let has_loss = report_loss(&client).await?;
    let is_complete = outcome.failed + outcome.chunks_missing == 0 && outcome.late.is_empty();
    Ok(success_if(is_complete && !has_loss))
}

fn print_outcome(outcome: &RepairReport) {
    outln!(
        "{} nodes compared {} replicas with {} rows. {} replicas differed: {} rows repaired, {} chunks fetched, {} \
             chunks still missing, {} steps failed",
        outcome.nodes,
        outcome.replicas_compared,
        outcome.rows_compared,
        outcome.replicas_differing,
        outcome.rows_mended,
        outcome
            .chunks_noted
            .saturating_sub(outcome.chunks_missing + outcome.chunks_lost),
        outcome.chunks_missing + outcome.chunks_lost,
        outcome.failed
    );
    if !outcome.away.is_empty() {
        outln!(
            "{} did not answer: their replicas are compared when they are back",
            outcome.away.join(", ")
        );
    }
    if !outcome.late.is_empty() {
        outln!(
            "{} came back too late to take part: run `ringfort repair` again",
            outcome.late.join(", ")
        );
    }
    if !outcome.failed_on.is_empty() {
        outln!(
            "not everything could be repaired on {}: another replica did not answer (`ringfort doctor` names it \
                 if it is still down)",
            outcome.failed_on.join(", ")
        );
    }
}

fn assess(progress: RepairProgress, restarts: &Restarts) -> Verdict<RepairReport> {
    match progress {
        RepairProgress::UnderWay { busy, done, total } => match restarts.failure(&busy) {
            Some(failure) => Verdict::Failed(failure),
            None => {
                let summary = format!("{done} of {total} replicas compared");
                Verdict::Waiting(Progress::new(summary).with_left(total - done))
            }
        },
        RepairProgress::Compared(report) => match report.chunks_missing {
            0 => Verdict::Done(report),
            missing => Verdict::Blocked {
                progress: Progress::new(format!("fetching {missing} chunks")).with_left(missing),
                patience: PATIENCE,
                outcome: Ok(report),
            },
        },
        RepairProgress::Silent(why) => Verdict::Blocked {
            outcome: Err(Failure::failed(format!("{why}; the other nodes continue"))),
            progress: Progress::new(why),
            patience: PATIENCE,
        },
    }
}

/// How far it is.
#[derive(Debug, PartialEq, Eq)]
enum RepairProgress {
    UnderWay {
        /// The nodes that have not finished.
        busy: Vec<String>,
        done: u64,
        total: u64,
    },
    /// All have compared; chunks may be missing yet.
    Compared(RepairReport),
    /// Somebody does not answer.
    Silent(String),
}

fn look(state: &RepairState, started: &[(String, u64)]) -> RepairProgress {
    let mut outcome = RepairReport::default();
    for node in &state.nodes {
        if !started.iter().any(|(name, _)| *name == node.name) {
            match node.error {
                Some(_) => outcome.away.push(node.name.clone()),
                None => outcome.late.push(node.name.clone()),
            }
        }
    }
    let (mut done, mut total, mut busy) = (0, 0, Vec::new());
    for (name, number) in started {
        let node = state.nodes.iter().find(|node| node.name == *name);
        let Some(node) = node.filter(|node| node.error.is_none()) else {
            let why = node.and_then(|node| node.error.clone());
            let why = why.unwrap_or_else(|| "it is missing from the answer".to_owned());
            return RepairProgress::Silent(format!("node {name}: {why}"));
        };
        // A later repair on this node covers the same data, so it counts too.
        if node.last >= *number {
            done += node.compared;
            total += node.compared;
            add(&mut outcome, node);
            continue;
        }
        busy.push(name.clone());
        if node.current.is_some_and(|current| current >= *number) {
            done += node.replicas_done.min(node.replicas_total);
        }
        total += node.replicas_total;
    }
    match busy.is_empty() {
        true => RepairProgress::Compared(outcome),
        false => RepairProgress::UnderWay { busy, done, total },
    }
}

fn add(outcome: &mut RepairReport, node: &NodeRepairState) {
    outcome.nodes += 1;
    outcome.replicas_compared += node.compared;
    outcome.rows_compared += node.rows;
    outcome.replicas_differing += node.differing;
    outcome.rows_mended += node.rows_mended;
    outcome.chunks_noted += node.chunks_noted;
    outcome.chunks_missing += node.missing_chunks;
    outcome.chunks_lost += node.lost_chunks;
    outcome.failed += node.failed;
    if node.failed + node.missing_chunks > 0 {
        outcome.failed_on.push(node.name.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, current: Option<u64>, last: u64) -> NodeRepairState {
        NodeRepairState {
            name: name.to_owned(),
            current,
            last,
            replicas_done: 3,
            replicas_total: 10,
            compared: 10,
            differing: 2,
            rows_mended: 4,
            rows: 100,
            ..NodeRepairState::default()
        }
    }

    #[test]
    fn it_is_done_when_all_have_ended_the_comparison_that_was_ordered() {
        let started = [("n1".to_owned(), 2), ("n2".to_owned(), 5)];
        let of = |nodes: Vec<NodeRepairState>| look(&RepairState { nodes }, &started);
        let under_way = of(vec![node("n1", None, 2), node("n2", Some(5), 4)]);
        assert_eq!(
            under_way,
            RepairProgress::UnderWay {
                busy: vec!["n2".to_owned()],
                done: 13,
                total: 20
            }
        );
        // One that began before the request does not count.
        let before = of(vec![node("n1", Some(1), 0), node("n2", None, 4)]);
        let busy = vec!["n1".to_owned(), "n2".to_owned()];
        assert_eq!(
            before,
            RepairProgress::UnderWay {
                busy,
                done: 0,
                total: 20
            }
        );
        let RepairProgress::Compared(outcome) =
            of(vec![node("n1", Some(3), 2), node("n2", None, 6)])
        else {
            panic!("both have ended it")
        };
        assert_eq!(
            (outcome.nodes, outcome.rows_compared, outcome.rows_mended),
            (2, 200, 8)
        );
        assert!(matches!(
            of(vec![node("n1", None, 2)]),
            RepairProgress::Silent(_)
        ));
        let mut troubled = node("n2", None, 5);
        troubled.failed = 1;
        let mut silent = node("n3", None, 0);
        silent.error = Some("timed out".to_owned());
        let RepairProgress::Compared(outcome) = of(vec![
            node("n1", None, 2),
            troubled,
            silent,
            node("n4", None, 0),
        ]) else {
            panic!("those that were asked have ended it")
        };
        assert_eq!(outcome.late, ["n4"]);
        assert_eq!(
            (outcome.failed_on, outcome.away),
            (vec!["n2".to_owned()], vec!["n3".to_owned()])
        );
    }
}
