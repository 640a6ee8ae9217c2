//! Looks at a cluster of paper: five nodes of one disk each, three replicas of 30 partitions, 1,000 bytes a replica.

use super::*;
use crate::conductor::testing::{disk_id, five_nodes, node_id};
use ringfort_ring::assign::{Limits, advance};
use ringfort_ring::change::{Change, LayoutChange, apply};
use ringfort_ring::layout::{Members, Row};
use ringfort_ring::liveness::{Facts, LivenessSettings};
use ringfort_wire::message::{Compared, SyncStatusReply};

const START_MS: u64 = 1_000_000;

fn layout() -> Layout {
    five_nodes(1_000_000, 30)
}

/// What a node says that hears everybody but these.
fn reply(number: u128, silent: &[u128], silent_ms: u64) -> SyncStatusReply {
    SyncStatusReply {
        layout_version: 1,
        synced: Vec::new(),
        learning: Vec::new(),
        lost: Vec::new(),
        silent: silent.iter().map(|id| (node_id(*id), silent_ms)).collect(),
        used: vec![(disk_id(number), 18_000)],
        closed: Vec::new(),
        horizons: Vec::new(),
        copied: 0,
        copied_bytes: 0,
    }
}

/// The watch of a conductor, a second a step.
struct Watch {
    layout: Layout,
    tracker: HealthTracker,
    liveness: Liveness,
    now_ms: u64,
    measured: BTreeMap<NodeId, NodeHealthReply>,
}

impl Watch {
    fn new() -> Self {
        Self {
            layout: layout(),
            tracker: HealthTracker::default(),
            liveness: Liveness::new(LivenessSettings::default()),
            now_ms: START_MS,
            measured: BTreeMap::new(),
        }
    }

    /// Everybody but `gone`, silent for so long, answers; `change` has the last word about the answers.
    fn look_after(
        &mut self,
        gone: &[u128],
        silent_ms: u64,
        change: impl Fn(NodeId, &mut SyncStatusReply),
    ) -> ClusterHealth {
        self.now_ms += 1_000;
        let there = (1..=5).filter(|number| !gone.contains(number));
        let replies = there.map(|number| {
            let mut reply = reply(number, gone, silent_ms);
            change(node_id(number), &mut reply);
            (node_id(number), reply)
        });
        let reports = Reports::new(replies);
        reports.tell(&self.layout, &mut self.liveness, self.now_ms);
        self.liveness
            .tick(self.now_ms, &self.layout, &Facts::default());
        let Self {
            layout,
            tracker,
            liveness,
            now_ms,
            measured,
        } = self;
        tracker.look(*now_ms, layout, &reports, measured, liveness)
    }

    fn look(&mut self, gone: &[u128]) -> ClusterHealth {
        self.look_after(gone, 5_000, |_, _| {})
    }

    /// All nodes end a comparison that began just now and mended so many rows.
    fn compare(&mut self, rows_mended: u64) {
        self.now_ms += 2_000;
        for number in 1..=5 {
            let compared = Compared {
                started_ms: self.now_ms,
                ended_ms: self.now_ms,
                rows_mended,
                ..Compared::default()
            };
            let reply = NodeHealthReply {
                clock_ms: self.now_ms,
                max_clock_skew_ms: 500,
                disks: Vec::new(),
                compared: Some(compared),
            };
            self.measured.insert(node_id(number), reply);
        }
    }
}

fn held_by(layout: &Layout, number: u128) -> u32 {
    let (at, _) = layout.disk(disk_id(number)).unwrap();
    let holds = |row: &&Row| row.holders().any(|member| usize::from(member.disk) == at);
    u32::try_from(layout.rows.iter().filter(holds).count()).unwrap()
}

#[test]
fn nothing_is_whole_before_all_have_compared_since_the_watch_began() {
    let mut watch = Watch::new();
    let seen = watch.look(&[]);
    assert_eq!(seen.replication.partitions_short, 0);
    assert_eq!(seen.replication.uncompared.len(), 5);
    watch.compare(0);
    let seen = watch.look(&[]);
    assert_eq!(seen.replication.uncompared, []);
    assert_eq!(seen.replication.differing, []);
    assert_eq!(seen.replication.compared_ms, Some(watch.now_ms - 1_000));
    watch.compare(2);
    assert_eq!(watch.look(&[]).replication.differing.len(), 5);
}

#[test]
fn a_node_that_is_missed_makes_its_partitions_short_and_asks_for_comparisons_when_it_is_back() {
    let mut watch = Watch::new();
    watch.look(&[]);
    watch.compare(0);
    // One answer that does not come says nothing yet.
    let blip = watch.look_after(&[5], 500, |_, _| {});
    assert_eq!(blip.replication.partitions_short, 0);
    let gone = watch.look(&[5]);
    let replication = &gone.replication;
    let held = held_by(&watch.layout, 5);
    assert!(held > 0);
    assert_eq!(replication.partitions_short, held);
    assert_eq!(replication.replicas_short, u64::from(held));
    assert_eq!(replication.without_quorum, 0);
    assert_eq!(replication.since_ms, Some(watch.now_ms));
    assert!(!replication.is_since_start);
    // 18 replicas a disk, 18,000 bytes.
    assert_eq!(replication.bytes_short, u64::from(held) * 1_000);
    let since = replication.since_ms;
    assert_eq!(watch.look(&[5]).replication.since_ms, since);
    let back = watch.look(&[]);
    assert_eq!(back.replication.partitions_short, 0);
    assert_eq!(back.replication.since_ms, None);
    assert_eq!(
        back.replication.uncompared.len(),
        5,
        "it may have missed something"
    );
    watch.compare(0);
    assert_eq!(watch.look(&[]).replication.uncompared, []);
}

/// Whether the others have room for it is asked when it is gone.
#[test]
fn what_a_node_held_is_known_when_it_is_gone() {
    let mut watch = Watch::new();
    watch.look(&[]);
    watch.look(&[5]);
    assert!(watch.tracker.used_bytes().contains(&(disk_id(5), 18_000)));
}

#[test]
fn two_nodes_that_are_gone_leave_partitions_without_a_quorum() {
    let mut watch = Watch::new();
    let seen = watch.look(&[4, 5]);
    let both = watch.layout.rows.iter().filter(|row| {
        let disks: Vec<_> = row.holders().map(|member| member.disk).collect();
        let at = |number| watch.layout.disk(disk_id(number)).unwrap().0;
        [4, 5]
            .iter()
            .all(|number| disks.iter().any(|disk| usize::from(*disk) == at(*number)))
    });
    assert_eq!(
        seen.replication.without_quorum,
        u32::try_from(both.count()).unwrap()
    );
    assert!(seen.replication.without_quorum > 0);
    assert!(seen.replication.is_since_start);
}

#[test]
fn what_is_short_is_counted_again_when_other_nodes_are_gone() {
    let mut watch = Watch::new();
    watch.look(&[]);
    for gone in [&[2][..], &[2, 3], &[3], &[]] {
        let is_short = |row: &&Row| {
            let mut disks = row
                .holders()
                .map(|it| watch.layout.disks[usize::from(it.disk)].id);
            disks.any(|disk| gone.iter().any(|number| disk_id(*number) == disk))
        };
        let short = u32::try_from(watch.layout.rows.iter().filter(is_short).count()).unwrap();
        for _ in 0..2 {
            assert_eq!(watch.look(gone).replication.partitions_short, short);
        }
    }
}

#[test]
fn disks_that_are_closed_absent_or_have_lost_a_partition_hold_no_copy() {
    let held = held_by(&layout(), 2);
    let short = |change: &dyn Fn(&mut SyncStatusReply)| {
        let mut watch = Watch::new();
        watch.look(&[]);
        let seen = watch.look_after(&[], 0, |node, reply| {
            if node == node_id(2) {
                change(reply);
            }
        });
        seen.replication.partitions_short
    };
    assert_eq!(
        short(&|reply| reply.closed.push((disk_id(2), String::new()))),
        held
    );
    assert_eq!(short(&|reply| reply.used.clear()), held);
    let layout = layout();
    let (at, _) = layout.disk(disk_id(2)).unwrap();
    let row = layout
        .rows
        .iter()
        .position(|row| row.holders().any(|one| usize::from(one.disk) == at));
    let partition = PartitionId(u32::try_from(row.unwrap()).unwrap());
    let joined = layout.rows[row.unwrap()].epoch;
    assert_eq!(
        short(&|reply| reply.lost.push((disk_id(2), partition, joined))),
        1
    );
    assert_eq!(short(&|_| {}), 0);
}

/// They are there and answer, and have no vote by what they were.
#[test]
fn who_has_lost_a_partition_or_given_it_up_is_no_majority() {
    let mut watch = Watch::new();
    watch.look(&[]);
    let two: Vec<Member> = watch.layout.rows[0].holders().take(2).copied().collect();
    let id = |member: &Member| watch.layout.disks[usize::from(member.disk)].id;
    let lost = two
        .iter()
        .map(|one| (id(one), PartitionId(0), one.joined))
        .collect::<Vec<_>>();
    let seen = watch.look_after(&[], 0, |_, reply| reply.lost.clone_from(&lost));
    let short = |seen: &ClusterHealth| {
        let replication = &seen.replication;
        (replication.partitions_short, replication.without_quorum)
    };
    assert_eq!(short(&seen), (1, 1));
    for member in two {
        watch.layout.disks[usize::from(member.disk)].given_up = member.joined;
    }
    let seen = watch.look(&[]);
    assert!(seen.replication.without_quorum > 0, "{seen:?}");
}

#[test]
fn a_new_member_counts_when_it_has_copied_everything() {
    let mut watch = Watch::new();
    let row = &mut watch.layout.rows[0];
    let Members::Stable(old) = row.members.clone() else {
        panic!("a first layout moves nothing")
    };
    row.epoch = Epoch(2);
    let newcomer = (0..5)
        .find(|disk| old.iter().all(|member| member.disk != *disk))
        .unwrap();
    let gone = old[0].disk;
    let mut new = old.clone();
    new[0] = Member {
        disk: newcomer,
        joined: Epoch(2),
    };
    row.members = Members::Joint { old, new };
    let disk = watch.layout.disks[usize::from(newcomer)].id;
    // The member that it takes the place of has lost the partition.
    let lost = (
        watch.layout.disks[usize::from(gone)].id,
        PartitionId(0),
        Epoch(1),
    );
    let copying = watch.look_after(&[], 0, |_, reply| reply.lost = vec![lost]);
    assert_eq!(copying.replication.partitions_short, 1);
    let copied = watch.look_after(&[], 0, |_, reply| {
        reply.lost = vec![lost];
        reply.synced = vec![(disk, PartitionId(0), Epoch(2))];
    });
    assert_eq!(copied.replication.partitions_short, 0);
}

/// Node 5 is silent, and node 1 has copied so many bytes since it started.
fn look_at_copying(watch: &mut Watch, copied_bytes: u64) -> Replication {
    let seen = watch.look_after(&[5], 5_000, |node, reply| {
        reply.copied_bytes = if node == node_id(1) { copied_bytes } else { 0 };
    });
    seen.replication
}

#[test]
fn the_rate_is_what_was_copied_lately_and_the_end_follows_from_it() {
    let mut watch = Watch::new();
    look_at_copying(&mut watch, 0);
    let held = u64::from(held_by(&watch.layout, 5));
    let out: LayoutChange = Change::SetStanding {
        node: node_id(5),
        standing: NodeStanding::Out,
    };
    let layout = apply(&watch.layout, &out).unwrap();
    let limits = Limits {
        joint_max: 512,
        balances: true,
        lost: &[],
        silent: &[node_id(5)],
    };
    (watch.layout, _) = advance(&layout, &limits).unwrap();
    for copied in [100_u64, 200, 300] {
        look_at_copying(&mut watch, copied);
    }
    let seen = look_at_copying(&mut watch, 400);
    assert_eq!(seen.bytes_per_s, 100);
    // What was copied of partitions that are not whole yet needs not be copied again.
    assert_eq!(seen.left_s, Some((held * 1_000 - 400) / 100));
    // It starts anew: what it counts is less, and no more was copied.
    let seen = look_at_copying(&mut watch, 0);
    assert_eq!(seen.bytes_per_s, 400 * 1_000 / 5_000);
}

#[test]
fn what_waits_for_its_node_has_no_end_however_much_is_copied_to_balance() {
    let mut watch = Watch::new();
    for copied in [0, 1_000, 2_000] {
        let seen = look_at_copying(&mut watch, copied);
        assert!(seen.partitions_short > 0);
        assert_eq!(seen.left_s, None);
    }
    assert!(look_at_copying(&mut watch, 3_000).bytes_per_s > 0);
}

#[test]
fn a_slow_disk_is_named_with_the_moment_since_when() {
    let mut watch = Watch::new();
    let settings = LivenessSettings::default();
    let mut since = None;
    for _ in 0..=settings.slow_for_ms / 1_000 + 2 {
        let now_ms = watch.now_ms;
        watch
            .liveness
            .observe_sync(now_ms, disk_id(3), settings.slow_over_ms + 1);
        let seen = watch.look(&[]);
        since = since.or_else(|| seen.slow.first().copied());
        assert_eq!(seen.slow.first().copied(), since);
    }
    assert_eq!(since.map(|(disk, _)| disk), Some(disk_id(3)));
}

#[test]
fn a_disk_that_is_out_counts_towards_quorums_while_it_serves() {
    let mut watch = Watch::new();
    watch.layout = apply(&watch.layout, &LayoutChange::DiskOut { disk: disk_id(4) }).unwrap();
    assert_eq!(
        watch.look(&[]).replication.partitions_short,
        held_by(&watch.layout, 4)
    );
    assert_eq!(watch.look(&[5]).replication.without_quorum, 0);

    let hung = watch.look_after(&[5], 5_000, |_, reply| {
        reply.used.retain(|(disk, _)| *disk != disk_id(4))
    });
    assert!(hung.replication.without_quorum > 0);
}
