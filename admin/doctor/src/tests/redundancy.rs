//! What the nodes know of losses and stalls, and when moves count as done.

use super::{check, die, healthy, node};
use crate::moves::{MoveGoal, MoveVerdict};
use crate::report;
use ringfort_admin_api::change::WantedChange;
use ringfort_admin_api::claim::{ClaimKind, ClaimState};
use ringfort_admin_api::damage::DamageState;
use ringfort_admin_api::layout::LayoutPlan;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::redundancy::RepairProgress;

fn on_all(status: &mut ClusterStatus, change: impl Fn(&mut RepairProgress)) {
    for node in &mut status.nodes {
        let repair = node.repair.get_or_insert_default();
        repair.sweep_every_s = 60;
        change(repair);
    }
}

fn lose_chunk(status: &mut ClusterStatus) {
    status.nodes[1].disks[0]
        .backlog
        .get_or_insert_default()
        .lost_chunks = 1;
    crate::assessment::count_damage(status);
}

fn replace_disk(status: &mut ClusterStatus) {
    let mut old = node(9).disks.remove(0);
    (old.is_absent, old.partitions, old.standing) = (true, 0, "out".to_owned());
    old.writes_closed = Some("the node does not have this disk".to_owned());
    status.nodes[0].disks.push(old);
}

#[test]
fn a_lost_chunk_is_a_problem_until_its_loss_is_accepted() {
    check(lose_chunk, &["chunks-lost"], &["cannot be rebuilt"]);
    for (has_accepted, word) in [(false, "NO"), (true, "YES")] {
        let mut status = healthy();
        status.damage = Some(DamageState {
            has_accepted,
            ..DamageState::default()
        });
        lose_chunk(&mut status);
        assert_eq!(status.replication.word(), word);
    }
}

#[test]
fn an_old_disk_is_needless_only_once_everything_is_confirmed_elsewhere() {
    let gone = |change: fn(&mut ClusterStatus)| {
        let mut status = healthy();
        replace_disk(&mut status);
        change(&mut status);
        super::plans::add_plan(&mut status);
        let mut findings = report(&status).findings.into_iter();
        findings.find(|it| it.code == "disk-gone").unwrap().remedy
    };
    assert!(gone(|_| {}).contains("--remove 9999aaaa"));
    assert!(gone(|it| it.replication.is_whole = false).starts_with("Keep it"));
    assert!(gone(lose_chunk).contains("further folder"));
    let unweighted = gone(|it| {
        let disks = &mut it.nodes[0].disks;
        (
            disks[0].weight_bytes,
            disks[0].partitions,
            disks[1].partitions,
        ) = (0, 0, 5);
    });
    assert!(unweighted.contains("--use 1111aaaa"));
}

#[test]
fn moves_and_repairs_have_stalled_only_if_nothing_advances() {
    let idle = |status: &mut ClusterStatus| on_all(status, |it| it.moves_idle_s = Some(300));
    check(idle, &["moves-stalled"], &["for 5m 0s"]);
    check(
        |status| {
            idle(status);
            status.nodes[2].repair.as_mut().unwrap().moves_idle_s = Some(2);
        },
        &[],
        &[],
    );
    for (idle_s, wanted) in [
        (299, "*chunks-missing 1111aaaa-rest"),
        (300, "repair-stalled 1111aaaa-rest"),
    ] {
        let owe = |status: &mut ClusterStatus| {
            on_all(status, |_| {});
            let backlog = status.nodes[0].disks[0].backlog.get_or_insert_default();
            (backlog.owed_chunks, backlog.idle_s) = (4, idle_s);
        };
        check(owe, &[wanted], &["lacks 4 chunks"]);
    }
}

#[test]
fn a_late_sweep_makes_the_claim_unknown_and_then_overdue() {
    for (unswept_s, wanted) in [
        (100, (ClaimState::Confirmed, false)),
        (300, (ClaimState::Unknown, false)),
        (3_600, (ClaimState::Unknown, true)),
    ] {
        let mut status = healthy();
        on_all(&mut status, |it| it.unswept_s = unswept_s);
        let mut claims = report(&status).claims.into_iter();
        let claim = claims.find(|it| it.kind == ClaimKind::Redundant).unwrap();
        assert_eq!((claim.state, claim.is_overdue), wanted);
    }
}

/// Why the wait for these changes is not over, if nothing is left that can move.
fn why_not(changes: &[WantedChange], change: impl FnOnce(&mut ClusterStatus)) -> String {
    let goal = MoveGoal {
        changes,
        version: 7,
        nodes_out: &[],
    };
    why_not_reached(goal, change)
}

fn why_not_reached(goal: MoveGoal<'_>, change: impl FnOnce(&mut ClusterStatus)) -> String {
    let mut status = healthy();
    change(&mut status);
    super::plans::add_plan(&mut status);
    let plan = LayoutPlan {
        version: 7,
        ..LayoutPlan::default()
    };
    match goal.judge(&plan, &status) {
        MoveVerdict::Done => String::new(),
        MoveVerdict::Moving { summary: why, .. } | MoveVerdict::Blocked { why, .. } => why,
    }
}

#[test]
fn a_drain_is_done_only_when_the_disk_holds_nothing() {
    let drain = [WantedChange::Drain {
        what: "n4".to_owned(),
    }];
    let holding = |partitions, chunks| {
        why_not(&drain, |status| {
            let mut drained = node(4);
            let disk = &mut drained.disks[0];
            (disk.weight_bytes, disk.partitions, disk.chunks) = (0, partitions, chunks);
            status.nodes.push(drained);
        })
    };
    assert!(holding(64, 9).contains("of n4 still has 64 partitions"));
    assert!(holding(0, 9).contains("keeps 0 rows and 9 chunks"));
    assert_eq!(holding(0, 0), "");
    assert!(why_not(&drain, lose_chunk).contains("keep the old disks"));
    assert!(why_not(&drain, |it| it.layout_version = 8).contains("version 8"));
}

#[test]
fn a_wait_outlasts_a_new_disk_that_takes_no_writes_yet() {
    let add = |status: &mut ClusterStatus| {
        let mut new = node(4);
        let disk = &mut new.disks[0];
        (disk.partitions, disk.writes_closed) = (0, Some("unconfirmed".to_owned()));
        status.nodes.push(new);
    };
    let what = "n4".to_owned();
    let why = why_not(&[WantedChange::Use { what }], add);
    assert!(why.ends_with("of n4 takes no partitions: unconfirmed"));
    assert_eq!(why_not(&[WantedChange::Level { to: 4 }], add), "");
}

#[test]
fn a_wait_without_a_change_needs_every_replica() {
    let stop = |status: &mut ClusterStatus| {
        die(status, 2, "down");
        status.partitions.whole = 0;
    };
    assert!(why_not(&[], stop).contains("Node n3 does not answer"));
    assert_eq!(why_not(&[WantedChange::Level { to: 4 }], stop), "");
    let give_up = |status: &mut ClusterStatus| {
        die(status, 2, "down");
        status.nodes[2].watch.standing = "out".to_owned();
    };
    assert!(why_not(&[], give_up).contains("add another node"));
}

#[test]
fn a_wait_asks_for_the_node_that_a_quorum_needs() {
    for standing in ["in", "out"] {
        let why = why_not(&[], |status| {
            die(status, 2, "down");
            status.nodes[2].watch.standing = standing.to_owned();
            status.nodes[0].disks[0].writes_closed = Some("EIO".to_owned());
            status.partitions.moving = 256;
            status.partitions.without_quorum = 256;
        });
        assert!(why.contains("256"), "{why}");
        assert!(why.contains("Start n3 again"), "{why}");
        assert!(!why.contains("--out"), "{why}");
    }
}

#[test]
fn a_wait_outlasts_the_return_of_a_node_that_is_out() {
    let mut status = healthy();
    status.nodes[2].watch.standing = "out".to_owned();
    let plan = LayoutPlan {
        version: 7,
        ..LayoutPlan::default()
    };
    let goal = MoveGoal::ALL_MOVED;
    let MoveVerdict::Blocked { why, patience, .. } = goal.judge(&plan, &status) else {
        panic!("a node that is out has partitions");
    };
    assert!(why.contains("comes back in by itself"), "{why}");
    assert_eq!(patience.as_secs(), 90);
}

#[test]
fn a_wait_fails_if_the_node_that_it_gives_up_comes_back() {
    let changes = &[WantedChange::Out {
        what: "n3".to_owned(),
    }];
    let nodes_out = &[healthy().nodes[2].id.clone()];
    let goal = MoveGoal {
        changes,
        version: 7,
        nodes_out,
    };
    let why = why_not_reached(goal, |it| it.nodes[2].watch.standing = "out".to_owned());
    assert!(why.contains("no other disk can take them"), "{why}");
    assert!(why_not_reached(goal, |_| ()).contains("--drain n3"));
    assert_eq!(
        why_not_reached(goal, |it| it.nodes[2].id.push('2')),
        "",
        "a replacement"
    );
}

const DAY_MS: u64 = 86_400_000;

/// Whether the finding with this code is a problem, if there is one.
fn is_problem(status: &ClusterStatus, code: &str) -> Option<bool> {
    let mut findings = report(status).findings.into_iter();
    findings.find(|it| it.code == code).map(|it| it.is_problem)
}

#[test]
fn a_scrub_that_cannot_end_in_its_period_is_a_note_and_then_a_problem() {
    for (days, uptime_days, percent, wanted) in [
        (7, 7, 60, None),
        (1, 1, 0, None),
        (7, 7, 40, Some(false)),
        (15, 15, 100, Some(false)),
        (29, 29, 90, Some(true)),
        (29, 0, 90, None),
    ] {
        let mut status = healthy();
        status.nodes[0].uptime_s = Some(uptime_days * 86_400);
        let scrub = status.nodes[0].disks[0].scrub.get_or_insert_default();
        let pass = scrub.current.get_or_insert_default();
        (pass.is_mending, pass.started_ms) = (true, status.at_ms - days * DAY_MS);
        (pass.bytes, pass.bytes_expected) = (percent << 30, 100 << 30);
        scrub.next_ms = pass.started_ms + 14 * DAY_MS;
        assert_eq!(is_problem(&status, "scrub-too-slow"), wanted, "day {days}");
    }
}

#[test]
fn a_resting_disk_may_put_off_its_scrub_for_a_week_only() {
    for (days, wanted) in [(6, None), (9, Some(true))] {
        let mut status = healthy();
        let disk = &mut status.nodes[0].disks[0];
        disk.recovery = vec![ringfort_wire::message::DiskNote::Resting.line().to_owned()];
        disk.scrub.get_or_insert_default().next_ms = status.at_ms - days * DAY_MS;
        assert_eq!(is_problem(&status, "scrub-overdue"), wanted);
    }
}
