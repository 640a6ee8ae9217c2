//! The whole report: one fault is one problem, and claims agree with findings.

use super::{die, healthy};
use crate::{conclude, confirmed, report};
use ringfort_admin_api::claim::{Claim, ClaimKind, ClaimState};
use ringfort_admin_api::health::{Diagnosis, HealthState};
use ringfort_admin_api::message::ClusterStatus;

fn after(change: impl FnOnce(&mut ClusterStatus)) -> Diagnosis {
    let mut status = healthy();
    change(&mut status);
    super::plans::add_plan(&mut status);
    let report = report(&status);
    assert_eq!(
        report.has_problems(),
        report.claims.iter().any(Claim::needs_action)
    );
    assert_eq!(conclude(report.clone()), report);
    report
}

fn problems(report: &Diagnosis) -> Vec<&str> {
    let problems = report.causes().filter(|it| it.is_problem);
    problems.map(|it| it.code.as_str()).collect()
}

fn lack_replicas(status: &mut ClusterStatus) {
    (status.partitions.whole, status.partitions.degraded) = (0, 256);
    status.replication.is_whole = false;
    status.replication.partitions_short = 256;
    status.nodes[0].garbage.as_mut().unwrap().partitions_waiting = 9;
}

fn lack_quorum(status: &mut ClusterStatus) {
    lack_replicas(status);
    status.is_ready = false;
    status.partitions.without_quorum = 256;
}

#[test]
fn a_store_that_has_just_started_is_healthy() {
    let report = after(|status| {
        status.replication.seen_by = None;
        status.replication.is_whole = false;
        status.nodes[0].uptime_s = Some(0);
    });
    assert_eq!(
        (report.state, &*report.headline),
        (HealthState::Healthy, "No problems.")
    );
}

#[test]
fn a_stopped_node_is_one_problem_whatever_its_standing() {
    for (standing, code) in [
        ("in", "node-silent"),
        ("out", "node-out"),
        ("maintenance", "node-in-maintenance"),
    ] {
        let report = after(|status| {
            die(status, 2, "down");
            standing.clone_into(&mut status.nodes[2].watch.standing);
            lack_replicas(status);
        });
        assert_eq!(problems(&report), [code]);
        assert!(report.headline.starts_with("Node n3 is down"));
        assert_eq!(report.state, HealthState::Degraded);
        assert!(report.consequences(&report.findings[0]).count() >= 3);
    }
}

#[test]
fn a_lost_quorum_is_one_problem_that_names_the_nodes() {
    let report = after(|status| {
        die(status, 1, "down");
        die(status, 2, "down");
        lack_quorum(status);
    });
    assert_eq!(problems(&report), ["partitions-without-quorum"]);
    assert_eq!(
        report.headline,
        "Nodes n2, n3 are down, so 256 of 256 partitions have no quorum."
    );
    assert!(
        report.findings[0]
            .remedy
            .contains("--give-up n2 --give-up n3")
    );
    assert_eq!(report.state, HealthState::Critical);
}

#[test]
fn a_dead_disk_is_one_problem_unless_a_node_is_down_too() {
    let close = |status: &mut ClusterStatus| {
        status.nodes[0].disks[0].writes_closed = Some("EIO".to_owned());
    };
    for lack in [lack_replicas, lack_quorum] {
        let report = after(|status| {
            close(status);
            lack(status);
        });
        assert_eq!(problems(&report), ["disk-closed"]);
    }
    let report = after(|status| {
        close(status);
        die(status, 2, "down");
        lack_quorum(status);
    });
    assert_eq!(
        problems(&report),
        ["partitions-without-quorum", "disk-closed"]
    );
    assert!(report.headline.ends_with("There is 1 more problem."));
}

#[test]
fn refused_writes_follow_from_the_full_disk() {
    let report = after(|status| {
        status.nodes[0].disks[0].health.as_mut().unwrap().is_full = true;
        status.partitions.without_room = 256;
    });
    assert_eq!(problems(&report), ["disk-full"]);
    assert_eq!(report.state, HealthState::Critical);
}

#[test]
fn what_may_pass_counts_when_it_is_seen_twice() {
    let look = |missed: &[usize], is_closed: bool| {
        after(|status| {
            for at in missed {
                status.nodes[*at].watch.condition = Some("suspect".to_owned());
            }
            status.nodes[0].disks[0].writes_closed = is_closed.then(String::new);
        })
    };
    let twice = confirmed(&look(&[1], false), look(&[1, 2], true));
    let problems = twice.findings.iter().filter(|it| it.is_problem);
    assert_eq!(
        Vec::from_iter(problems.map(|it| &*it.about)),
        ["1111aaaa-rest", "n2"]
    );
    let once = confirmed(&look(&[1], false), look(&[2], false));
    assert_eq!(once.state, HealthState::Healthy);
    let cluster = once.claims.iter().find(|it| it.kind == ClaimKind::Cluster);
    assert_eq!(cluster.unwrap().state, ClaimState::Unknown);
}

#[test]
fn a_cause_that_is_seen_twice_keeps_its_new_consequences() {
    let first = after(|status| die(status, 2, "up"));
    let second = after(|status| {
        die(status, 2, "suspect");
        lack_replicas(status);
    });
    assert_eq!(confirmed(&first, second.clone()), second);
}

#[test]
fn a_process_is_behind_only_if_it_misses_the_same_layout_twice() {
    let at = |version| after(|status| status.nodes[0].layout_version = Some(version));
    assert!(confirmed(&at(8), at(8)).has_problems());
    assert!(!confirmed(&at(8), at(9)).has_problems());
}

#[test]
fn a_claim_that_needs_action_is_never_reported_as_healthy() {
    let overdue = Claim::unknown(
        ClaimKind::Tier,
        "GLACIER",
        "It was never checked.".to_owned(),
        None,
        true,
    );
    let report = conclude(Diagnosis {
        claims: vec![overdue],
        ..Diagnosis::default()
    });
    assert_eq!(report.headline, "It was never checked.");
    assert_eq!(confirmed(&report, report.clone()), report);
}

#[test]
fn names_in_metrics_are_those_in_json() {
    for &kind in ClaimKind::ALL {
        assert_eq!(serde_json::to_value(kind).unwrap(), kind.name());
    }
    for state in ClaimState::ALL {
        assert_eq!(serde_json::to_value(state).unwrap(), state.name());
    }
    for state in HealthState::ALL {
        assert_eq!(serde_json::to_value(state).unwrap(), state.name());
    }
}
