//! `ringfort status`: a summary and the problems; with `--verbose`, also nodes, disks and partitions. Exit code 1 if the cluster
//! is not ready, so that a script can wait for it.

use crate::commands::admin_args::AdminArgs;
use crate::commands::doctor;
use crate::commands::layout::moves;
use crate::commands::output::{bytes, moment, print_json, print_table, printable, span};
use crate::commands::wait::{self, Progress, Verdict};
use crate::failure::{FAILED, Failure};
use clap::Args;
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::health::{
    ControlState, Diagnosis, GetOverview, HealthState, REPORT_TIMEOUT,
};
use ringfort_admin_api::layout::LayoutPlan;
use ringfort_admin_api::message::{ClusterStatus, DiskState, GatewayState, GetStatus, NodeState};
use ringfort_doctor::{SECOND_LOOK, confirmed};
use std::process::ExitCode;
use tokio::time::{Instant, timeout_at};

const TOO_SLOW: &str = "the checks take long";

/// Whom to ask.
#[derive(Args)]
pub(crate) struct StatusArgs {
    /// Also show the layout, nodes, disks, scrubs, tiers and remote copies
    #[arg(long, short)]
    verbose: bool,
    /// First wait until the next node may be restarted: everything is replicated and compared. Exit code 1 after 10 minutes without progress
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(crate) async fn run(args: StatusArgs) -> Result<ExitCode, Failure> {
    let client = args.admin.client()?;
    if args.wait {
        let request = || client.call(GetStatus {});
        wait::until(args.admin.json, None, request, judge_restart).await?;
    }
    let (status, report) = match args.admin.json {
        true => (client.call(GetStatus {}).await?, None),
        false => {
            let (status, report) = overview(|| look(&client)).await?;
            (status, Some(report))
        }
    };
    if let Some(report) = report {
        let mut lines = summary(&status, report.as_ref());
        let left = moves::left(&client).await;
        let left = left.ok().as_ref().and_then(still_to_move);
        lines.extend(left.map(|line| format!("moves       {line}")));
        doctor::print_lines(&lines);
        if args.verbose {
            print_details(&status);
        }
        if let Some(report) = report.ok().filter(Diagnosis::has_problems) {
            let mut problems = doctor::problems(&report, false);
            // Move the trailing empty line to the front, to separate the problems from the status above them.
            problems.rotate_right(1);
            doctor::print_lines(&problems);
        }
    } else {
        print_json(&status)?;
    }
    Ok(match status.is_ready {
        true => ExitCode::SUCCESS,
        false => ExitCode::from(FAILED),
    })
}

/// Whether the cluster has recovered from the last restart.
fn judge_restart(status: ClusterStatus) -> Verdict<()> {
    let it = status.replication;
    let left = it.replicas_short + it.missing_chunks + (it.uncompared.len() as u64);
    let progress = Progress::new(&it.sentence).with_left(left);
    match status.is_ready && it.is_whole {
        true => Verdict::Done(()),
        false if it.bytes_per_s > 0 => Verdict::Waiting(progress),
        false => Verdict::Blocked {
            progress,
            patience: std::time::Duration::from_mins(10),
            outcome: Err(Failure::failed(it.sentence)),
        },
    }
}

/// What is left to move, if anything. Between two waves, "0 moving" alone would look like the end.
fn still_to_move(left: &LayoutPlan) -> Option<String> {
    match (left.replicas, left.replicas_without_room) {
        (0, 0) => None,
        (0, waiting) => Some(ringfort_admin_api::layout::no_room(waiting)),
        _ => Some(ringfort_doctor::moves::left_in_words(left)),
    }
}

/// The status, and the report that `doctor` prints or why there is none.
type Look = (ClusterStatus, Result<Diagnosis, String>);

async fn look(client: &AdminClient) -> Result<Look, AdminError> {
    let both = client.call(GetOverview {}).await?;
    Ok((both.status, both.report.ok_or_else(|| TOO_SLOW.to_owned())))
}

/// Looks twice if a problem may pass. The status and the report always come from the same look.
async fn overview<F: Future<Output = Result<Look, AdminError>>>(
    mut look: impl FnMut() -> F,
) -> Result<Look, AdminError> {
    let began = Instant::now();
    let deadline = began + REPORT_TIMEOUT;
    let (status, report) = look().await?;
    if let Ok(first) = &report
        && first.needs_second_look()
        && began.elapsed() * 2 + SECOND_LOOK <= REPORT_TIMEOUT
    {
        tokio::time::sleep(SECOND_LOOK).await;
        // If the second check fails or times out, keep the result of the first.
        if let Ok(Ok((status, Ok(second)))) = timeout_at(deadline, look()).await {
            return Ok((status, Ok(confirmed(first, second))));
        }
    }
    Ok((status, report))
}

fn summary(status: &ClusterStatus, report: Result<&Diagnosis, &String>) -> Vec<String> {
    let replication = &status.replication;
    let health = match report {
        Ok(report) if report.state == HealthState::Healthy => report.headline.clone(),
        Ok(report) => format!(
            "{}: {}",
            report.state.name().to_uppercase(),
            report.headline
        ),
        Err(why) => format!("UNKNOWN: {why}. Run `ringfort doctor`."),
    };
    let state = match status.is_ready {
        true => "ready".to_owned(),
        false => format!("NOT READY: {}", status.reason),
    };
    let up = || status.nodes.iter().filter(|node| node.is_reachable);
    let disks = up().flat_map(|node| &node.disks);
    let mut lines = vec![
        format!(
            "replicated  {}: {}",
            replication.word(),
            replication.sentence
        ),
        format!("health      {health}"),
        format!(
            "state       {state}; {} of {} nodes answer, and their disks hold {}",
            up().count(),
            status.nodes.len(),
            bytes(disks.map(|disk| disk.live_bytes).sum())
        ),
    ];
    if status.cluster_id.is_some() {
        let can_fail = report.ok().and_then(|it| it.can_fail);
        let can_fail = can_fail.unwrap_or_else(|| status.capacity.weakest());
        lines.push(match &status.capacity.shared_hardware {
            Some(shared) => format!("failures    {can_fail}. {shared}"),
            None => format!("failures    {can_fail}"),
        });
    }
    if let Some(at) = status.new_since_ms.map(moment) {
        lines.push(format!(
            "store       NEW: the server found none, and created this one at {at}"
        ));
    }
    for (name, value) in &status.protections {
        lines.push(format!(
            "recorded    --{} {}",
            printable(name),
            printable(value)
        ));
    }
    if let Some(why) = status
        .protections_error
        .as_ref()
        .filter(|_| status.is_ready)
    {
        lines.push(format!("recorded    unknown: {why}"));
    }
    lines
}

fn print_details(status: &ClusterStatus) {
    let (partitions, replication) = (&status.partitions, &status.replication);
    outln!(
        "cluster     {}",
        status.cluster_id.as_deref().unwrap_or("(not formed yet)")
    );
    outln!(
        "layout      version {}, era {}, {} replicas",
        status.layout_version,
        status.era,
        status.replicas
    );
    outln!("features    level {}", status.features.sentence());
    outln!(
        "partitions  {}: {} whole, {} degraded, {} without quorum, {} moving",
        partitions.total,
        partitions.whole,
        partitions.degraded,
        partitions.without_quorum,
        partitions.moving
    );
    super::layout::table::print_capacity(&status.capacity);
    if replication.is_balancing_paused {
        let waiting = replication.paused_moves.unwrap_or(0);
        outln!(
            "moves       PAUSED: {waiting} replicas are waiting (`ringfort layout resume` continues)"
        );
    }
    for bad in &status.bad_disks {
        outln!(
            "bad disk    {} of {} {}",
            short(&bad.disk),
            bad.node,
            bad.why
        );
    }
    for link in &status.bucket_replication {
        outln!("remote copy {}", link.sentence());
    }
    for role in &status.bucket_roles {
        outln!("site role   {}", role.sentence());
    }
    if let Some(why) = &status.bucket_replication_error {
        outln!("remote copy unknown: {why}");
    }
    for tier in &status.tiers {
        outln!("tier        {}", tier.sentence());
        if let Some(why) = &tier.definition_error {
            outln!("            {why}");
        }
    }
    if let Some(why) = &status.tiers_error {
        outln!("tier        unknown: {why}");
    }
    outln!("control set {}", deciding(&status.control));
    outln!("");
    let header = [
        "NODE", "ZONE", "ADDRESS", "STATE", "SINCE", "UPTIME", "RELEASE", "LAYOUT", "CLOCK",
    ];
    print_table(&header, status.nodes.iter().map(node_row).collect());
    print_gateways(&status.gateways);
    super::feed::print_subscriptions(&status.subscriptions_behind);
    outln!("");
    let header = [
        "DISK",
        "NODE",
        "STATE",
        "PARTITIONS",
        "ROWS",
        "CHUNKS",
        "DATA",
        "GARBAGE",
        "FREE",
        "MISSING",
        "FSYNC",
    ];
    let disks = status
        .nodes
        .iter()
        .flat_map(|node| node.disks.iter().map(move |disk| disk_row(node, disk)));
    print_table(&header, disks.collect());
    let scrubs: Vec<_> = status
        .nodes
        .iter()
        .flat_map(|node| {
            node.disks
                .iter()
                .filter_map(move |disk| scrub_row(node, disk))
        })
        .collect();
    if !scrubs.is_empty() {
        outln!("");
        let header = [
            "SCRUB OF", "NODE", "NOW", "LAST", "RECORDS", "READ", "DAMAGED", "REPAIRED", "NEXT",
        ];
        print_table(&header, scrubs);
    }
    outln!("");
    let header = [
        "GARBAGE ON",
        "RUNS",
        "TOMBSTONES",
        "DROPPED",
        "EMPTIED",
        "ORPHANS",
        "CHUNKS",
        "BYTES",
        "WAITING",
        "FAILED",
    ];
    print_table(
        &header,
        status.nodes.iter().filter_map(garbage_row).collect(),
    );
    for disk in status.nodes.iter().flat_map(|node| &node.disks) {
        let last = disk.scrub.as_ref().and_then(|scrub| scrub.last.as_ref());
        if let Some(trouble) = last.and_then(|last| last.trouble.as_ref()) {
            outln!("disk {}: last scrub: {trouble}", short(&disk.id));
        }
        for line in &disk.recovery {
            outln!("disk {}: {line}", short(&disk.id));
        }
    }
}

fn short(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}

fn node_row(node: &NodeState) -> Vec<String> {
    let or_dash = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    vec![
        node.name.clone(),
        or_dash(Some(node.zone.clone()).filter(|zone| !zone.is_empty())),
        node.address.clone(),
        match &node.error {
            None => node.watch.word(node.is_reachable),
            Some(why) => format!(
                "{} ({why})",
                node.watch.word(node.is_reachable).to_uppercase()
            ),
        },
        match node.watch.condition.as_deref() {
            None | Some("up") => "-".to_owned(),
            Some(_) => moment(node.watch.since_ms),
        },
        or_dash(node.uptime_s.map(span)),
        or_dash(node.release.clone()),
        or_dash(node.layout_version.map(|version| version.to_string())),
        or_dash(node.watch.clock_ahead_ms.map(|ms| format!("{ms:+} ms"))),
    ]
}

fn scrub_row(node: &NodeState, disk: &DiskState) -> Option<Vec<String>> {
    let scrub = disk.scrub.as_ref()?;
    let now = match &scrub.current {
        None => "-".to_owned(),
        Some(pass) => {
            let percent = pass.bytes.saturating_mul(100) / pass.bytes_expected.max(1);
            let what = if pass.is_mending {
                "scrubs"
            } else {
                "verifies"
            };
            format!("{what}, {}%", percent.min(100))
        }
    };
    let mut row = vec![short(&disk.id).to_owned(), node.name.clone(), now];
    match &scrub.last {
        None => row.extend(std::iter::repeat_n("-".to_owned(), 5)),
        Some(last) => row.extend([
            moment(last.started_ms),
            last.records.to_string(),
            bytes(last.bytes),
            last.found.to_string(),
            last.mended.to_string(),
        ]),
    }
    row.push(match scrub.next_ms {
        0 => "now".to_owned(),
        next_ms => moment(next_ms),
    });
    Some(row)
}

fn garbage_row(node: &NodeState) -> Option<Vec<String>> {
    let it = node.garbage.as_ref()?;
    Some(vec![
        node.name.clone(),
        it.passes.to_string(),
        it.tombstones.to_string(),
        it.rows_dropped.to_string(),
        it.rows_emptied.to_string(),
        it.orphans.to_string(),
        it.chunks_deleted.to_string(),
        bytes(it.chunk_bytes_deleted),
        it.partitions_waiting.to_string(),
        it.failed.to_string(),
    ])
}

/// Who decides the layout, and whether they answer.
fn deciding(control: &ControlState) -> String {
    let members = control.members.iter().map(|name| {
        if control.answering.contains(name) {
            name.clone()
        } else if control.lost.contains(name) || control.recovering.contains(name) {
            format!("{name} (cannot decide: see `ringfort doctor`)")
        } else {
            format!("{name} (does not answer)")
        }
    });
    members.collect::<Vec<_>>().join(", ")
}

/// What a disk is, in a word or two.
fn disk_state(node: &NodeState, disk: &DiskState) -> String {
    let health = disk.health.as_ref();
    if let Some(why) = &disk.writes_closed {
        format!("NO WRITES ({why})")
    } else if disk.can_return(node) && disk.partitions > 0 {
        "OUT (still serves)".to_owned()
    } else if disk.standing == "out" {
        "OUT".to_owned()
    } else if !node.is_reachable {
        "unknown".to_owned()
    } else if !disk.is_in_layout {
        "not in the layout".to_owned()
    } else if health.is_some_and(|health| health.is_full) {
        "FULL".to_owned()
    } else if health.is_some_and(|health| health.slow_since_ms.is_some()) {
        "SLOW".to_owned()
    } else {
        "serves".to_owned()
    }
}

fn disk_row(node: &NodeState, disk: &DiskState) -> Vec<String> {
    let state = disk_state(node, disk);
    let mut row = vec![
        short(&disk.id).to_owned(),
        node.name.clone(),
        state,
        disk.partitions.to_string(),
    ];
    if node.is_reachable {
        row.extend([
            disk.rows.to_string(),
            disk.chunks.to_string(),
            bytes(disk.live_bytes),
            bytes(disk.garbage_bytes),
            format!("{} of {}", bytes(disk.free_bytes), bytes(disk.total_bytes)),
            disk.missing_chunks.to_string(),
            match disk.health.as_ref().filter(|health| health.syncs > 0) {
                None => "-".to_owned(),
                Some(health) => format!("{} ms", health.sync_median_us.div_ceil(1_000)),
            },
        ]);
    } else {
        row.extend(std::iter::repeat_n("-".to_owned(), 7));
    }
    row
}

fn print_gateways(gateways: &[GatewayState]) {
    if gateways.is_empty() {
        return;
    }
    let rows = gateways.iter().map(|it| {
        let state = if it.is_connected { "connected" } else { "gone" };
        vec![it.id.clone(), it.address.clone(), state.to_owned()]
    });
    outln!("");
    print_table(&["GATEWAY", "CALLS FROM", "STATE"], rows.collect());
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_admin_api::health::ReplicationState;
    use ringfort_admin_api::layout::Evenness;

    /// Three nodes, of which so many answer.
    fn seen(answering: usize) -> Look {
        let mut status = ClusterStatus {
            cluster_id: Some("c".to_owned()),
            nodes: Vec::from_iter((0..3).map(|at| NodeState {
                name: format!("n{at}"),
                is_reachable: at < answering,
                ..NodeState::default()
            })),
            ..ClusterStatus::default()
        };
        status.replication.is_whole = answering == 3;
        let report = ringfort_doctor::report(&status);
        assert!(answering == 3 || report.needs_second_look());
        (status, Ok(report))
    }

    #[tokio::test(start_paused = true)]
    async fn all_lines_come_from_the_same_look() {
        let unfinished = (seen(3).0, Err(TOO_SLOW.to_owned()));
        for (second, is_back) in [(seen(3), true), (unfinished, false)] {
            let mut looks = vec![second, seen(2)];
            let next = || std::future::ready(Ok(looks.pop().unwrap()));
            let (status, report) = overview(next).await.unwrap();
            let text = summary(&status, report.as_ref()).join("\n");
            assert_eq!(text.contains("replicated  YES"), is_back, "{text}");
            assert_eq!(text.contains("3 of 3 nodes answer"), is_back, "{text}");
        }
    }

    #[test]
    fn a_wait_for_a_node_that_stays_down_ends() {
        let Verdict::Blocked { outcome, .. } = judge_restart(seen(2).0) else {
            panic!("the wait has no limit");
        };
        assert!(outcome.is_err());
    }

    #[test]
    fn what_is_left_to_move_is_told_until_nothing_is() {
        let even = Evenness {
            off_weight: 0,
            off_share: 0,
            nodes: 3,
            zones: 1,
            zones_possible: 1,
            incomplete: 0,
        };
        let left = |partitions, replicas| LayoutPlan {
            effect: Default::default(),
            given_up: Default::default(),
            capacity: Default::default(),
            version: 1,
            partitions,
            replicas,
            replicas_least: replicas,
            replicas_moved: 0,
            replicas_without_room: 0,
            replica_bytes: 0,
            bytes: 0,
            busiest_node_bytes: 0,
            node_bytes_per_s: 1,
            seconds: 0,
            before: even,
            after: even,
            disks: Vec::new(),
            warnings: Vec::new(),
        };
        let line = still_to_move(&left(1633, 1700)).unwrap_or_default();
        let told = "1633 partitions still have to move: 1700 replicas";
        assert!(line.starts_with(told), "{line}");
        assert_eq!(still_to_move(&left(0, 0)), None);
    }

    #[test]
    fn a_cluster_that_is_only_uncompared_is_not_called_unreplicated() {
        let verdict = |change: fn(&mut ReplicationState)| {
            let mut replication = ReplicationState {
                seen_by: Some("n1".to_owned()),
                uncompared: vec!["n2".to_owned()],
                ..ReplicationState::default()
            };
            change(&mut replication);
            replication.word()
        };
        assert_eq!(verdict(|_| {}), "BEING COMPARED");
        assert_eq!(verdict(|it| it.is_whole = true), "YES");
        assert_eq!(verdict(|it| it.seen_by = None), "UNKNOWN");
        assert_eq!(verdict(|it| it.partitions_short = 1), "NO");
        assert_eq!(verdict(|it| it.missing_chunks = 1), "NO");
        assert_eq!(verdict(|it| it.hints_waiting = 1), "NO");
        assert_eq!(verdict(|it| it.differing.push("n2".to_owned())), "NO");
    }
}
