#![allow(clippy::unwrap_used, reason = "test code")]
//! A healthy cluster of three nodes, and what is found when one thing is wrong with it.

pub(crate) mod evidence;
mod limits;
mod people;
mod plans;
mod redundancy;
mod report;
mod serving;
pub(crate) mod steps;
mod table;

use super::*;
use ringfort_admin_api::health::{
    ControlState, DiskHealthState, FeatureState, NodeWatchState, ReplicationState,
};
use ringfort_admin_api::message::{
    DiskScrubState, DiskState, GarbageState, NodeState, PartitionsStatus, ScrubPassState,
};

const NOW_MS: u64 = 1_700_000_000_000;
const GIB: u64 = 1 << 30;

fn node(number: u8) -> NodeState {
    let scrub = DiskScrubState {
        next_ms: NOW_MS + 1_000,
        last: Some(ScrubPassState {
            is_mending: true,
            ..ScrubPassState::default()
        }),
        ..DiskScrubState::default()
    };
    let disk = DiskState {
        id: format!("{number}{number}{number}{number}aaaa-rest"),
        is_in_layout: true,
        partitions: 256,
        free_bytes: 100 * GIB,
        total_bytes: 200 * GIB,
        scrub: Some(scrub),
        standing: "in".to_owned(),
        weight_bytes: 200 * GIB,
        health: Some(DiskHealthState {
            syncs: 50,
            sync_median_us: 2_000,
            reserve_bytes: GIB,
            ..DiskHealthState::default()
        }),
        ..DiskState::default()
    };
    NodeState {
        id: number.to_string(),
        name: format!("n{number}"),
        address: format!("127.0.0.1:{number}"),
        is_reachable: true,
        release: Some("1.0.0".to_owned()),
        layout_version: Some(7),
        disks: vec![disk],
        garbage: Some(GarbageState::default()),
        watch: NodeWatchState {
            standing: "in".to_owned(),
            condition: Some("up".to_owned()),
            clock_ahead_ms: Some(3),
            clock_error_ms: 1,
            max_clock_skew_ms: Some(500),
            ..NodeWatchState::default()
        },
        ..NodeState::default()
    }
}

fn healthy() -> ClusterStatus {
    let names: Vec<String> = (1..=3).map(|number| format!("n{number}")).collect();
    ClusterStatus {
        cluster_id: Some("c".to_owned()),
        release: "1.0.0".to_owned(),
        is_ready: true,
        layout_version: 7,
        replicas: 3,
        partitions: PartitionsStatus {
            total: 256,
            whole: 256,
            ..PartitionsStatus::default()
        },
        nodes: (1..=3).map(node).collect(),
        at_ms: NOW_MS,
        replication: ReplicationState {
            is_whole: true,
            seen_by: Some("n1".to_owned()),
            ..ReplicationState::default()
        },
        control: ControlState {
            members: names.clone(),
            answering: names,
            ..ControlState::default()
        },
        ..ClusterStatus::default()
    }
}

/// What is found, in order, as `code about`; a note has a star.
fn found(change: impl FnOnce(&mut ClusterStatus)) -> (Vec<String>, Vec<Finding>) {
    let mut status = healthy();
    change(&mut status);
    plans::add_plan(&mut status);
    let findings = diagnose(&status);
    findings.iter().for_each(steps::check_steps);
    let words = findings.iter().map(|finding| {
        let star = if finding.is_problem { "" } else { "*" };
        format!("{star}{} {}", finding.code, finding.about)
            .trim_end()
            .to_owned()
    });
    (words.collect(), findings)
}

/// One thing is wrong: exactly these findings, and the first one's sentences hold these words.
fn check(change: impl FnOnce(&mut ClusterStatus), wanted: &[&str], words: &[&str]) {
    let (codes, findings) = found(change);
    assert_eq!(codes, wanted);
    for finding in &findings {
        assert!(
            finding.what.ends_with('.') && finding.remedy.ends_with('.'),
            "{finding:?}"
        );
    }
    if let Some(first) = findings.first() {
        let all = format!("{} {} {}", first.what, first.risk, first.remedy);
        for word in words {
            assert!(all.contains(word), "`{word}` is not in: {all}");
        }
    }
}

fn die(status: &mut ClusterStatus, at: usize, condition: &str) {
    let node = &mut status.nodes[at];
    node.is_reachable = false;
    node.error = Some("connection refused".to_owned());
    node.release = None;
    node.layout_version = None;
    node.watch.condition = Some(condition.to_owned());
    node.watch.since_ms = NOW_MS;
    node.watch.clock_ahead_ms = None;
    node.disks[0].health = None;
    node.disks[0].scrub = None;
    let name = node.name.clone();
    status.control.answering.retain(|one| *one != name);
}

#[test]
fn a_healthy_cluster_has_no_findings() {
    check(|_| {}, &[], &[]);
}

#[test]
fn nodes_that_are_not_there_are_named_with_what_follows() {
    check(
        |status| {
            die(status, 2, "down");
            status.nodes[2].watch.due_ms = Some(NOW_MS + 60_000);
        },
        &["control-without-margin", "node-silent n3"],
        &["Start n3 again"],
    );
    check(
        |status| {
            die(status, 2, "down");
            status.nodes.push(node(4));
        },
        &["control-without-margin", "node-silent n3"],
        &["--out n3`"],
    );
    check(
        |status| {
            die(status, 2, "down");
            status.control.members = vec!["n1".to_owned()];
            status.control.answering = vec!["n1".to_owned()];
            status.nodes[2].watch.due_ms = Some(NOW_MS + 60_000);
        },
        &["node-silent n3"],
        &[
            "is down: 127.0.0.1:3 has not answered since 2023-11-14T22:13:20Z",
            "connection refused",
            "goes out at 2023-11-14T22:14:20Z",
            "Add another node",
            "--disk EMPTY_DISK",
        ],
    );
    check(
        |status| {
            die(status, 2, "down");
            status.nodes.push(node(4));
            status.control.members = vec!["n1".to_owned()];
            status.control.answering = vec!["n1".to_owned()];
        },
        &["node-silent n3", "*control-alone"],
        &["--out n3"],
    );
    check(
        |status| {
            die(status, 2, "down");
            status.nodes[2].watch.held = Some("too few nodes would stay in".to_owned());
            status.control.members.push("n4".to_owned());
            status.control.members.push("n5".to_owned());
            status.control.answering.push("n4".to_owned());
            status.control.answering.push("n5".to_owned());
        },
        &["node-silent n3"],
        &["not rebuilt elsewhere: too few nodes would stay in"],
    );
    check(
        |status| status.nodes[1].watch.condition = Some("suspect".to_owned()),
        &["node-missed n2"],
        &["but not other nodes"],
    );
    check(
        |status| status.nodes[1].watch.standing = "maintenance".to_owned(),
        &["node-in-maintenance n2"],
        &["--in n2"],
    );
    check(
        |status| {
            status.nodes[1].watch.standing = "out".to_owned();
            status.nodes[1].watch.condition = Some("returning".to_owned());
        },
        &["node-out n2"],
        &["comes back in by itself"],
    );
}

#[test]
fn a_node_that_comes_and_goes_is_a_problem_and_one_that_came_back_is_none() {
    let back = |flaps| {
        move |status: &mut ClusterStatus| {
            let watch = &mut status.nodes[0].watch;
            watch.condition = Some("returning".to_owned());
            watch.due_ms = Some(NOW_MS + 30_000);
            watch.flaps = flaps;
        }
    };
    check(back(1), &["*node-returning n1"], &["watched until"]);
    check(back(2), &["*node-returning n1"], &[]);
    check(back(3), &["node-flaps n1"], &["3 times", "twice as long"]);
}

#[test]
fn disks_without_a_weight_are_told_and_are_a_problem_where_they_are_needed() {
    let joined = |status: &mut ClusterStatus| {
        let mut new = node(4);
        new.disks[0].weight_bytes = 0;
        new.disks[0].partitions = 0;
        status.nodes.push(new);
    };
    check(
        joined,
        &["*disks-unused"],
        &["no weight: n4", "--use n4", "--remove n4"],
    );
    check(
        |status| {
            joined(status);
            die(status, 1, "down");
            status.control.members.truncate(1);
            status.nodes[1].watch.standing = "out".to_owned();
        },
        &["too-few-disks-used", "node-out n2", "*control-alone"],
        &["Only 2 disks have a weight, but 3 replicas", "--use n4"],
    );
    // One disk of several: not all that its node has.
    check(
        |status| {
            let mut second = status.nodes[0].disks[0].clone();
            second.id = "5555aaaa-rest".to_owned();
            (second.weight_bytes, second.partitions) = (0, 0);
            status.nodes[0].disks.push(second);
        },
        &["*disks-unused"],
        &["--use 5555aaaa"],
    );
    // It was to be emptied, and there is nobody to take what it holds.
    check(
        |status| status.nodes[1].disks[0].weight_bytes = 0,
        &["too-few-disks-used"],
        &["they have no weight: n2", "--use n2"],
    );
}

#[test]
fn what_lacks_replicas_comes_first() {
    check(
        |status| {
            die(status, 1, "down");
            die(status, 2, "down");
            status.is_ready = false;
            status.partitions.whole = 0;
            status.partitions.without_quorum = 256;
            status.replication.is_whole = false;
            status.replication.partitions_short = 256;
            status.replication.without_quorum = 256;
            status.replication.sentence = "256 of 256 partitions lack a replica.".to_owned();
        },
        &[
            "partitions-without-quorum",
            "partitions-short",
            "control-without-majority",
            "node-silent n2",
            "node-silent n3",
        ],
        &["256 of 256", "503", "Start n2 again", "Start n3 again"],
    );
    check(
        |status| {
            status.replication.seen_by = None;
            status.replication.is_whole = false;
            status.replication.sentence = "Not known.".to_owned();
        },
        &["replication-unknown"],
        &["n1, n2, n3"],
    );
    check(
        |status| {
            status.replication.is_whole = false;
            status.replication.differing = vec!["n2".to_owned()];
            status.replication.sentence = "Differences are being repaired.".to_owned();
        },
        &["*replicas-differ"],
        &["ringfort repair"],
    );
    check(
        |status| {
            status.partitions.degraded = 3;
            status.replication.is_whole = false;
            status.replication.sentence =
                "3 of 256 partitions have a replica on a node that does not answer.".to_owned();
        },
        &["views-differ"],
        &["network"],
    );
}

#[test]
fn deletes_are_promised_and_advised_only_while_they_work() {
    use ringfort_wire::message::DiskNote::{DeletesWait, NoRoomToDelete};
    for (note, risk, is_advised) in [
        (None, "other deletes still work", true),
        (Some(DeletesWait), "so can deletes until compaction", true),
        (Some(NoRoomToDelete), "so can deletes.", false),
    ] {
        let (_, findings) = found(|status| {
            status.partitions.without_room = 1;
            let disk = &mut status.nodes[0].disks[0];
            disk.health.get_or_insert_default().is_full = true;
            disk.recovery.extend(note.map(|it| it.line().to_owned()));
        });
        let finding = findings
            .iter()
            .find(|it| it.code == "writes-refused")
            .unwrap();
        assert!(format!("{:?}", finding.risk).contains(risk), "{finding:?}");
        assert_eq!(finding.remedy.contains("delete versions"), is_advised);
        assert!(is_advised || finding.steps.len() == 1, "{finding:?}");
    }
}

#[test]
fn a_drained_disk_is_reported_as_full_only_if_it_cannot_empty_itself() {
    for (missing_chunks, free_bytes, is_reported) in
        [(12, 1, true), (0, 1, false), (12, 900, false)]
    {
        let (codes, _) = found(|status| {
            let mut drained = node(4);
            let disk = &mut drained.disks[0];
            (disk.weight_bytes, disk.partitions) = (0, 0);
            (disk.missing_chunks, disk.free_bytes) = (missing_chunks, free_bytes);
            let health = disk.health.get_or_insert_default();
            (health.is_full, health.reserve_bytes) = (true, 1_000);
            status.nodes.push(drained);
        });
        let is_full = codes.iter().any(|it| it.starts_with("disk-full"));
        assert_eq!(is_full, is_reported, "{codes:?}");
    }
}

#[test]
fn disks_are_named_by_their_first_digits() {
    let health = |change: fn(&mut DiskHealthState)| {
        move |status: &mut ClusterStatus| {
            change(status.nodes[0].disks[0].health.as_mut().unwrap());
        }
    };
    check(
        |status| status.nodes[0].disks[0].writes_closed = Some("a sync failed: EIO".to_owned()),
        &["disk-closed 1111aaaa-rest"],
        &[
            "Disk 1111aaaa of node n1",
            "a sync failed: EIO",
            "/new-disk`",
        ],
    );
    check(
        health(|health| {
            health.slow_since_ms = Some(NOW_MS);
            health.sync_median_us = 301_000;
        }),
        &["disk-slow 1111aaaa-rest"],
        &["301 ms", "SMART"],
    );
    check(
        health(|health| health.is_full = true),
        &["disk-full 1111aaaa-rest"],
        &["is full", "1.0 GiB are reserved", "add a disk"],
    );
    check(
        |status| status.nodes[0].disks[0].free_bytes = 19 * GIB,
        &["disk-nearly-full 1111aaaa-rest"],
        &["19.0 GiB are free"],
    );
    check(
        health(|health| health.reserve_bytes = 51 * GIB),
        &["disk-nearly-full 1111aaaa-rest"],
        &["Below 51.0 GiB"],
    );
    check(
        |status| status.nodes[0].disks[0].standing = "out".to_owned(),
        &["disk-out 1111aaaa-rest"],
        &[
            "still serves",
            "--use 1111aaaa",
            "`new-disk`",
            "Keep the old disk",
        ],
    );
    check(
        |status| status.nodes[0].disks[0].missing_chunks = 2,
        &["*chunks-missing 1111aaaa-rest"],
        &["lacks 2 chunks"],
    );
    let replaced = |partitions| {
        move |status: &mut ClusterStatus| {
            let disk = &mut status.nodes[0].disks[0];
            disk.is_absent = true;
            disk.writes_closed = Some("the node does not have this disk".to_owned());
            disk.standing = "out".to_owned();
            disk.partitions = partitions;
        }
    };
    check(
        replaced(1),
        &["disk-gone 1111aaaa-rest"],
        &["wait for their rebuild", "Keep every old disk"],
    );
    check(
        replaced(0),
        &["*disk-gone 1111aaaa-rest"],
        &["no partition needs it", "--remove 1111aaaa"],
    );
}

#[test]
fn a_disk_that_was_swapped_too_early_is_asked_back() {
    let absent = |partitions| {
        move |status: &mut ClusterStatus| {
            let disk = &mut status.nodes[0].disks[0];
            disk.is_absent = true;
            disk.writes_closed = Some("the node does not have this disk".to_owned());
            disk.partitions = partitions;
        }
    };
    let closed = ["disk-closed 1111aaaa-rest"];
    check(absent(1), &closed, &["put the disk back", "--out 1111aaaa"]);
    assert!(!found(absent(1)).1[0].remedy.contains("new-disk"));
}

#[test]
fn scrubs_that_are_late_or_left_something_are_found() {
    let scrub = |change: fn(&mut DiskScrubState)| {
        move |status: &mut ClusterStatus| {
            change(status.nodes[2].disks[0].scrub.as_mut().unwrap());
        }
    };
    check(
        scrub(|scrub| scrub.next_ms = NOW_MS - 25 * 3_600_000),
        &["scrub-overdue 3333aaaa-rest"],
        &["ringfort scrub --node n3"],
    );
    check(
        scrub(|scrub| {
            scrub.next_ms = NOW_MS - 25 * 3_600_000;
            scrub.current = Some(ScrubPassState::default());
        }),
        &[],
        &[],
    );
    check(
        scrub(|scrub| {
            let last = scrub.last.as_mut().unwrap();
            (last.found, last.mended) = (5, 3);
            last.trouble = Some("no other replica has it".to_owned());
        }),
        &["rot-unmended 3333aaaa-rest"],
        &[
            "2 damaged places",
            "(no other replica has it)",
            "scrub --node n3 --wait",
        ],
    );
    check(
        scrub(|scrub| {
            let last = scrub.last.as_mut().unwrap();
            (last.found, last.is_mending) = (1, false);
        }),
        &["rot-unmended 3333aaaa-rest"],
        &["only checks"],
    );
}

#[test]
fn damage_on_a_full_disk_matters_only_until_it_is_drained() {
    for (partitions, is_reported) in [(1, true), (0, false)] {
        let mut drained = node(4);
        let disk = &mut drained.disks[0];
        (disk.weight_bytes, disk.partitions, disk.free_bytes) = (0, partitions, 0);
        disk.health.as_mut().unwrap().is_full = true;
        disk.scrub.as_mut().unwrap().last.as_mut().unwrap().found += 1;
        let mut status = healthy();
        status.nodes.push(drained);

        let mut findings = Vec::new();
        crate::disks::look(&status, &mut findings);
        for code in ["disk-full", "rot-unmended"] {
            assert_eq!(findings.iter().any(|it| it.code == code), is_reported);
        }
    }
}

#[test]
fn no_scrub_is_advised_for_damaged_garbage() {
    for (left, lost_chunks, is_advised) in [(1, 0, false), (2, 0, true), (1, 1, true)] {
        let mut status = healthy();
        let disk = &mut status.nodes[0].disks[0];
        disk.backlog.get_or_insert_default().lost_chunks = lost_chunks;
        let last = disk.scrub.as_mut().unwrap().last.as_mut().unwrap();
        (last.found, last.is_mending) = (last.mended + left, true);
        last.trouble = Some("No other disk has 1 of them, which are chunks".into());

        let mut findings = Vec::new();
        crate::disks::look(&status, &mut findings);
        let rot = findings.iter().find(|it| it.code == "rot-unmended");
        assert_eq!(rot.unwrap().remedy.contains("ringfort scrub"), is_advised);
    }
}

#[test]
fn clocks_are_held_against_each_other_and_against_the_one_who_asks() {
    let ahead = |ms: [i64; 3], error_ms: u64| {
        move |status: &mut ClusterStatus| {
            for (node, ms) in status.nodes.iter_mut().zip(ms) {
                node.watch.clock_ahead_ms = Some(ms);
                node.watch.clock_error_ms = error_ms;
            }
        }
    };
    check(ahead([-120, 0, 120], 0), &[], &[]);
    check(
        ahead([-130, 0, 130], 0),
        &["clocks-astray"],
        &["260 ms", "n3 is ahead of n1", "close to"],
    );
    check(
        ahead([900, 900, 900], 0),
        &["clocks-astray"],
        &["the process that answers", "refused"],
    );
    // An answer that took its time says little.
    check(ahead([-130, 0, 130], 100), &[], &[]);
}

#[test]
fn a_horizon_far_ahead_is_reported() {
    let ahead = |ms| move |status: &mut ClusterStatus| status.nodes[1].watch.horizon_ahead_ms = ms;
    check(ahead(1_000), &[], &[]);
    check(
        ahead(86_400_000),
        &["*horizon-ahead"],
        &["of n2 is", "Check the date"],
    );
}

#[test]
fn what_decides_the_layout_is_looked_at() {
    let control = |names: &'static [&'static str]| {
        move |status: &mut ClusterStatus| {
            status.control.members = names.iter().map(|name| (*name).to_owned()).collect();
            status.control.answering = status.control.members.clone();
        }
    };
    check(
        control(&["n1", "n2"]),
        &["control-even"],
        &["2 nodes", "--control n1,n2,n3`"],
    );
    check(control(&["n1"]), &["*control-alone"], &["n1 alone"]);
    check(
        |status| {
            for (node, zone) in status.nodes.iter_mut().zip(["a", "a", "a"]) {
                node.zone = zone.to_owned();
            }
            for zone in ["b", "c"] {
                let mut more = node(9);
                more.name = zone.to_owned();
                more.zone = zone.to_owned();
                status.nodes.push(more);
            }
        },
        &["control-in-one-zone"],
        &["zone a", "--control n1,b,c`"],
    );
    check(
        |status| {
            status.nodes.push(node(4));
            for (node, zone) in status.nodes.iter_mut().zip(["a", "a", "b", "c"]) {
                node.zone = zone.to_owned();
            }
        },
        &["control-in-one-zone"],
        &["2 of the 3 nodes", "--control n1,n3,n4`"],
    );
}

/// They answer, and the next loss would end all changes of the layout.
#[test]
fn who_answers_and_cannot_decide_is_told() {
    check(
        |status| {
            status.control.answering.pop();
            status.control.lost.push("n3".to_owned());
        },
        &["control-lost n3"],
        &["n3 has lost", "--control n1`. Wait", "--control n1,n2,n3`"],
    );
    check(
        |status| {
            status.control.answering.truncate(1);
            status.control.recovering = vec!["n2".to_owned(), "n3".to_owned()];
        },
        &["recovery-pending", "control-without-majority"],
        &["decide nothing: n2, n3", "unsafe-recover"],
    );
}

#[test]
fn zones_releases_layouts_and_pauses_are_looked_at() {
    check(
        |status| {
            status.nodes[0].zone = "a".to_owned();
            status.nodes[1].zone = "a".to_owned();
            status.nodes[2].zone = "b".to_owned();
        },
        &["too-few-zones"],
        &["2 zones for 3 replicas", "new zones (1 at least)"],
    );
    check(
        |status| status.nodes[1].release = Some("1.1.0".to_owned()),
        &["releases-mixed"],
        &["1.0.0 (the process that answers, n1, n3); 1.1.0 (n2)"],
    );
    check(
        |status| status.nodes[1].layout_version = Some(6),
        &["layout-behind"],
        &["older than version 7: n2"],
    );
    check(
        |status| {
            status.nodes[1].layout_version = Some(6);
            status.partitions.moving = 5;
        },
        &[],
        &[],
    );
    check(
        |status| {
            status.replication.is_balancing_paused = true;
            status.replication.paused_moves = Some(40);
            status.replication.can_abort = true;
        },
        &["moves-paused"],
        &["40 replicas", "layout resume"],
    );
    check(
        |status| {
            status.replication.is_balancing_paused = true;
            status.replication.paused_moves = Some(0);
        },
        &["*moves-paused"],
        &["none is waiting"],
    );
    check(
        |status| {
            status.is_ready = false;
            status.reason = "2 partitions lack a quorum".to_owned();
        },
        &["not-ready"],
        &["2 partitions lack a quorum"],
    );
}

#[test]
fn garbage_waits_for_who_is_away() {
    let waiting = |status: &mut ClusterStatus| {
        status.nodes[0].garbage.as_mut().unwrap().partitions_waiting = 9;
    };
    check(waiting, &["*garbage-waits"], &["9 partitions"]);
    check(
        |status| {
            waiting(status);
            die(status, 2, "up");
        },
        &["control-without-margin", "node-silent n3", "garbage-waits"],
        &[],
    );
}

#[test]
fn a_cluster_without_a_layout_says_only_that() {
    check(
        |status| status.cluster_id = None,
        &["not-formed"],
        &["join tokens"],
    );
}

#[test]
fn the_feature_level_is_told_with_the_command_or_with_who_is_in_the_way() {
    let features = |level, obstacles: &[&str]| FeatureState {
        level,
        newest: 1,
        obstacles: obstacles.iter().copied().map(str::to_owned).collect(),
    };
    let possible = features(0, &[]).sentence();
    assert!(possible.contains("`ringfort layout apply --level 1`"));
    let waiting = features(0, &["n2 is an older release"]).sentence();
    assert!(waiting.contains("n2 is an older release") && !waiting.contains("apply"));
    assert_eq!(
        features(1, &[]).sentence(),
        "1, the highest of this release"
    );
}

#[test]
fn a_code_that_lacks_disks_is_retired_or_is_outgrown_is_reported() {
    for ([is_current, lacks_disks, is_outgrown], wanted) in [
        ([true, false, false], &[][..]),
        ([true, true, false], &["code-does-not-fit STANDARD"]),
        ([false, false, false], &["*code-retired STANDARD"]),
        ([true, false, true], &["*code-outgrown STANDARD"]),
    ] {
        let storage = ringfort_admin_api::capacity::BodyStorage {
            class: "STANDARD".to_owned(),
            code: Some("4+2".to_owned()),
            is_current,
            lacks_disks,
            is_outgrown,
            ..Default::default()
        };
        check(
            |status| status.capacity.bodies.push(storage),
            wanted,
            &["4+2", "`ringfort "],
        );
    }
}

#[test]
fn a_tier_that_fails_or_is_never_scanned_is_a_problem() {
    let findings = |change: fn(&mut ringfort_admin_api::tier::TierInfo)| {
        let mut status = ClusterStatus::default();
        status
            .tiers
            .push(ringfort_admin_api::tier::TierInfo::default());
        change(&mut status.tiers[0]);
        let mut findings = Vec::new();
        tiers::look(&status, &mut findings);
        Vec::from_iter(findings.into_iter().map(|it| (it.code, it.is_problem)))
    };
    assert_eq!(findings(|it| it.moves_waiting = 5), []);
    assert_eq!(
        findings(|it| it.moves_waiting = 1_000),
        [("tier-busy".to_owned(), false)]
    );
    assert_eq!(
        findings(|it| it.unsaved_buckets.push("photos".to_owned())),
        [("tier-backup-outdated".to_owned(), false)]
    );
    assert_eq!(
        findings(|it| it.stranded = 1),
        [("tier-stranded".to_owned(), false)]
    );
    assert_eq!(
        findings(|it| it.definition_error = Some("sealed".to_owned())),
        [("tiers-unchecked".to_owned(), false)]
    );
    assert_eq!(
        findings(|it| it.is_sweep_overdue = true),
        [("tier-behind".to_owned(), true)]
    );
    assert_eq!(
        findings(|it| it.last_error = Some("down".to_owned())),
        [("tier-failing".to_owned(), true)]
    );
}
