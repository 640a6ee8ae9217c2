//! What the processes' own reports confirm, and remedies that must fit their cause.

use super::{NOW_MS, check, die, found, healthy};
use crate::{report, with_own_clock};
use ringfort_admin_api::claim::ClaimState;
use ringfort_admin_api::message::{ClusterStatus, GatewayState};
use ringfort_ring::id::NodeId;
use ringfort_wire::message::{DiskFault, Failures, ProcessState, S3Report};

/// A new gateway that serves.
pub(super) fn process(status: &mut ClusterStatus) -> &mut ProcessState {
    let mut gateway = ProcessState {
        name: "g1".to_owned(),
        ..ProcessState::default()
    };
    gateway.report.s3.get_or_insert_default().has_passed = true;
    status.processes.push(gateway);
    status.processes.last_mut().unwrap()
}

pub(super) fn port(status: &mut ClusterStatus) -> &mut S3Report {
    process(status).report.s3.get_or_insert_default()
}

pub(super) fn failures(cause: &str) -> Option<Failures> {
    Some(Failures {
        failed: 3,
        succeeded: 4,
        since_s: 20,
        cause: cause.to_owned(),
    })
}

/// Every node reports, and has no S3 port.
pub(super) fn stop_s3(status: &mut ClusterStatus) {
    for (number, node) in (1..).zip(&mut status.nodes) {
        let (id, name) = (NodeId::from_u128(number), node.name.clone());
        (node.id, node.uptime_s) = (id.to_string(), Some(20));
        let mut process = ProcessState {
            id,
            name,
            ..ProcessState::default()
        };
        process.report.nodes.push(id);
        status.processes.push(process);
    }
}

fn serving(change: fn(&mut ClusterStatus)) -> ClaimState {
    let mut status = healthy();
    stop_s3(&mut status);
    change(&mut status);
    report(&status).claims[0].state
}

#[test]
fn only_a_probe_confirms_that_clients_are_served() {
    use ClaimState::{Broken, Confirmed, Unknown};
    assert_eq!(serving(|it| port(it).has_passed = true), Confirmed);
    assert_eq!(serving(|it| port(it).has_passed = false), Unknown);
    assert_eq!(serving(|it| port(it).reads = failures("")), Broken);
    assert_eq!(serving(|it| process(it).age_s = 17), Broken);
    assert_eq!(serving(|_| {}), Broken);
}

#[test]
fn a_restart_or_a_missing_report_is_no_missing_gateway() {
    let changes: [fn(&mut ClusterStatus); 4] = [
        |it| process(it).report.s3 = None,
        |it| it.nodes.iter_mut().for_each(|it| it.uptime_s = Some(9)),
        |it| it.processes.truncate(2),
        |it| {
            it.gateways.push(GatewayState {
                is_connected: true,
                ..GatewayState::default()
            })
        },
    ];
    assert_eq!(changes.map(serving), [ClaimState::Unknown; 4]);
}

#[test]
fn a_gateway_that_has_stopped_or_was_replaced_is_not_missed() {
    let stopped = |it: &mut ClusterStatus| {
        let gateway = process(it);
        (gateway.age_s, gateway.report.s3) = (99, None);
    };
    check(stopped, &[], &[]);
    let replaced = |it: &mut ClusterStatus| {
        process(it).age_s = 99;
        process(it);
    };
    check(replaced, &[], &[]);
}

#[test]
fn crashes_are_a_problem_until_the_process_stays_up() {
    let after = |ages: &[u64]| found(|it| process(it).report.crashes_s_ago = ages.to_vec()).0;
    assert!(after(&[9, 1]).is_empty());
    assert_eq!(after(&[900, 400, 59]), ["process-crashing g1"]);
    assert_eq!(after(&[900, 400, 60]), ["*process-crashing g1"]);
}

#[test]
fn the_caller_sees_clocks_that_are_all_wrong() {
    let is_wrong = |now_ms| with_own_clock(report(&healthy()), now_ms).has_problems();
    assert_eq!(
        [NOW_MS - 901_000, NOW_MS + 899_000].map(is_wrong),
        [true, false]
    );
}

#[test]
fn no_remedy_replaces_a_disk_that_is_intact_or_may_be_the_last() {
    use DiskFault::*;
    let replaces = |fault, without_quorum| {
        let (_, findings) = found(|it| {
            let disk = &mut it.nodes[0].disks[0];
            (disk.writes_closed, disk.fault) = (Some(String::new()), fault);
            it.partitions.without_quorum = without_quorum;
            if without_quorum > 0 {
                die(it, 2, "down");
            }
        });
        findings
            .iter()
            .any(|it| it.remedy.contains("Mount an empty disk"))
    };
    for fault in [
        Opening,
        Unconfirmed,
        OldCopy,
        Superseded,
        Misplaced,
        ringfort_wire::message::DiskFault::IndexAway,
    ] {
        assert!(!replaces(Some(fault), 0), "{fault:?}");
    }
    for fault in [None, Some(Failed), Some(Unresponsive), Some(NotMounted)] {
        assert!(replaces(fault, 0) && !replaces(fault, 1), "{fault:?}");
    }
}

#[test]
fn a_damaged_index_needs_only_a_restart() {
    for without_quorum in [0, 256] {
        let (_, findings) = found(|it| {
            let disk = &mut it.nodes[0].disks[0];
            disk.writes_closed = Some("the index may be damaged (block 21)".to_owned());
            disk.fault = Some(DiskFault::Failed);
            it.partitions.without_quorum = without_quorum;
        });
        let step = "Keep the disk, and restart";
        assert!(findings.iter().any(|it| it.remedy.starts_with(step)));
        assert!(findings.iter().all(|it| !it.risk.contains("Every request")));
    }
}

#[test]
fn the_first_node_after_a_power_cut_has_one_problem_and_a_minoritys_view() {
    let mut status = healthy();
    die(&mut status, 1, "down");
    die(&mut status, 2, "down");
    status.partitions.without_quorum = 256;
    let disk = &mut status.nodes[0].disks[0];
    (disk.writes_closed, disk.fault) = (Some(String::new()), Some(DiskFault::Unconfirmed));
    let report = report(&status);
    assert_eq!(report.causes().count(), 1, "{report:#?}");
    assert!(report.findings[0].what.contains("a minority, 1 of 3 nodes"));
}

#[test]
fn what_a_recovery_gave_up_does_not_come_back() {
    let (codes, findings) = found(|it| {
        let node = &mut it.nodes[2];
        (node.watch.standing, node.disks[0].standing) = ("out".into(), "out".into());
        node.disks[0].is_given_up = true;
    });
    assert_eq!(codes, ["disk-out 3333aaaa-rest", "node-out n3"]);
    assert!(
        findings
            .iter()
            .all(|it| it.what.contains("a recovery gave it up")
                && it.remedy.starts_with("Add another node"))
    );
}

#[test]
fn a_disk_that_is_out_but_serves_is_brought_back_before_another_is_replaced() {
    let (_, findings) = found(|it| {
        it.nodes[0].disks[0].standing = "out".into();
        it.nodes[1].disks[0].writes_closed = Some("an fsync failed".into());
        it.partitions.degraded = std::mem::take(&mut it.partitions.whole);
    });
    let remedy = |code: &str| &findings.iter().find(|it| it.code == code).unwrap().remedy;
    for remedy in [remedy("disk-out"), remedy("disk-closed")] {
        assert!(
            remedy.contains("`ringfort layout apply --use 1111aaaa`"),
            "{remedy}"
        );
    }
    assert!(remedy("disk-out").contains("Do not empty or replace it"));
}
