//! Handles disks that hang or are missing while their node still responds.
//!
//! An absent disk is marked out after the same delay as a node that is down. Only an operator can undo that. So it happens
//! only if the other disks can take all of the absent disk's data.
//!
//! Otherwise the absent disk becomes *overdue*, provided that the other disks have space at least for its replicas. Those are
//! rebuilt elsewhere, and the rest of its data waits for the disk to return.

use super::brakes::FILL_PERCENT;
use super::{Facts, LivenessSettings};
use crate::assign::{Caps, fragment_room};
use crate::id::{DiskId, NodeId};
use crate::layout::{DiskEntry, DiskStanding, Layout, NodeEntry, NodeStanding};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

/// Since when each disk has been absent without interruption.
#[derive(Clone, Debug, Default)]
pub(super) struct AbsentDisks(BTreeMap<DiskId, u64>);

impl AbsentDisks {
    pub(super) fn observe(&mut self, now_ms: u64, absent: &[DiskId]) {
        let since = |disk: &DiskId| (*disk, self.0.get(disk).copied().unwrap_or(now_ms));
        self.0 = absent.iter().map(since).collect();
    }

    /// Decides what to do about absent disks. Returns the next disk to mark out, and the set of overdue disks. An overdue disk
    /// has been absent for so long that its replicas should be rebuilt elsewhere.
    ///
    /// Only one disk is marked out at a time, so that each decision sees the result of the previous one.
    pub(super) fn judge(
        &self,
        now_ms: u64,
        layout: &Layout,
        facts: &Facts<'_>,
        silent: &BTreeSet<NodeId>,
        settings: &LivenessSettings,
    ) -> (Option<DiskId>, BTreeSet<DiskId>) {
        let wait_ms = settings.out_after_ms.max(settings.down_after_ms);
        let due = self
            .0
            .iter()
            .filter(|(_, since)| now_ms.saturating_sub(**since) >= wait_ms);
        let is_away = |disk: &&DiskEntry| {
            let node = layout.nodes.get(usize::from(disk.node));
            self.0.contains_key(&disk.id)
                || facts.lost.contains(&disk.id)
                || node.is_none_or(|node| silent.contains(&node.id))
        };
        let mut due: BTreeSet<DiskId> = due.map(|(id, _)| *id).collect();
        if due.is_empty() {
            return (None, due);
        }

        let away = layout.disks.iter().filter(is_away);
        let survivors = Survivors {
            layout,
            away: away.map(|it| it.id).collect(),
            used_bytes: facts.used_bytes.iter().copied().collect(),
        };
        due.retain(|id| survivors.may_rebuild(*id, settings));
        let out = due.iter().copied().find(|id| survivors.can_replace(*id));
        due.retain(|id| survivors.have_room_for_replicas(*id));
        (out, due)
    }
}

/// The disks that still work, for judging whether they can replace an absent one.
struct Survivors<'a> {
    layout: &'a Layout,
    away: BTreeSet<DiskId>,
    used_bytes: BTreeMap<DiskId, u64>,
}

impl Survivors<'_> {
    /// Whether an absent disk's data may be rebuilt elsewhere without an operator's decision.
    fn may_rebuild(&self, id: DiskId, settings: &LivenessSettings) -> bool {
        let disk = self.layout.disk(id);
        let node = self.layout.node_of(id);
        disk.is_some_and(|(_, disk)| disk.standing == DiskStanding::In)
            && node.is_some_and(|node| node.standing == NodeStanding::In)
            && self.are_enough_in(settings.in_min_percent)
    }

    /// Whether the other disks can take everything that this disk holds, so that it can be marked out.
    fn can_replace(&self, id: DiskId) -> bool {
        let layout = self.layout;
        let (Some((at, disk)), Some(node)) = (layout.disk(id), layout.node_of(id)) else {
            return false;
        };
        let replicas = self.replicas();
        (replicas[at] > 0 || disk.capacity_bytes > 0)
            && self.keep_copies_apart(|_| true)
            && self.keep_fragments_apart(at, |_| true)
            && layout.single_copies_on(id).is_none()
            && layout.can_lose_beside(id, |_, replica| !self.serves(replica.disk))
            && self.have_room(node, at, &replicas, true)
    }

    /// Whether the other disks have space for this disk's replicas. Always true if `STANDARD` is erasure-coded, because replicas
    /// then hold little more than metadata.
    fn have_room_for_replicas(&self, id: DiskId) -> bool {
        let place = self.layout.disk(id).zip(self.layout.node_of(id));
        self.layout.standard_code().is_some()
            || place
                .is_some_and(|((at, _), node)| self.have_room(node, at, &self.replicas(), false))
    }

    fn serves(&self, disk: DiskId) -> bool {
        !self.away.contains(&disk) && self.used_bytes.contains_key(&disk)
    }

    /// How many replicas each disk holds.
    fn replicas(&self) -> Vec<u128> {
        let mut replicas = alloc::vec![0; self.layout.disks.len()];
        for member in self.layout.rows.iter().flat_map(|row| row.deciders()) {
            if let Some(count) = replicas.get_mut(usize::from(member.disk)) {
                *count += 1;
            }
        }
        replicas
    }

    /// Whether replicas could be spread over nodes and zones as widely as now, using only working disks. Only nodes for which
    /// `counts` returns true are considered.
    fn keep_copies_apart(&self, counts: impl Fn(&NodeEntry) -> bool) -> bool {
        let is_in = |disk: &DiskEntry, node: &NodeEntry| {
            disk.standing == DiskStanding::In && node.standing != NodeStanding::Out
        };
        let is_left = |disk: &DiskEntry, node: &NodeEntry| {
            is_in(disk, node) && self.serves(disk.id) && counts(node)
        };
        let caps = Caps::among(self.layout, is_in).zip(Caps::among(self.layout, is_left));
        caps.is_some_and(|(before, after)| !after.is_looser_than(before))
    }

    /// Whether the working disks are enough for the erasure-coded pools to keep their required fault tolerance.
    ///
    /// Only the pools that use disk number `at` are checked. A working disk is used only if `counts` returns true for its node.
    fn keep_fragments_apart(&self, at: usize, counts: impl Fn(&NodeEntry) -> bool) -> bool {
        let layout = self.layout;
        let mut pools = layout.live_pools().filter(|pool| {
            let rows = pool
                .partition_ids()
                .filter_map(|partition| layout.row(partition));
            rows.flat_map(|row| row.deciders())
                .any(|member| usize::from(member.disk) == at)
        });
        pools.all(|pool| {
            let mut left = layout.restricted(0, 0, &pool.zones);
            for disk in &mut left.disks {
                if !self.serves(disk.id) || !counts(&layout.nodes[usize::from(disk.node)]) {
                    disk.capacity_bytes = 0;
                }
            }
            fragment_room(&left, pool.code, layout.coding(pool).required) >= pool.code.width()
        })
    }

    fn are_enough_in(&self, percent: u64) -> bool {
        let mut all = 0_u64;
        let mut left = 0_u64;
        for disk in self.layout.disks.iter().filter(|it| it.capacity_bytes > 0) {
            all += 1;
            left += u64::from(disk.standing == DiskStanding::In && self.serves(disk.id));
        }
        left * 100 >= all.saturating_mul(percent)
    }

    /// Whether the working disks have space to rebuild the data of disk number `at`. `own` is that disk's node.
    ///
    /// To keep replicas apart, the data may have to stay on the same node or in the same zone. Then only the free space of that
    /// node or zone counts.
    fn have_room(
        &self,
        own: &NodeEntry,
        at: usize,
        replicas: &[u128],
        with_fragments: bool,
    ) -> bool {
        let suffice = |counts: &dyn Fn(&NodeEntry) -> bool| {
            self.keep_copies_apart(counts)
                && (!with_fragments || self.keep_fragments_apart(at, counts))
        };
        let may_leave_node = suffice(&|node| node.id != own.id);
        let may_leave_zone = suffice(&|node| node.zone != own.zone);
        let may_take = |node: &NodeEntry| {
            node.id == own.id || (may_leave_node && (may_leave_zone || node.zone == own.zone))
        };

        let mut used_bytes = 0_u128;
        let mut held = 0_u128;
        let mut free_bytes = 0_u128;
        for (disk, replicas) in self.layout.disks.iter().zip(replicas) {
            let Some(used) = self
                .used_bytes
                .get(&disk.id)
                .filter(|_| self.serves(disk.id))
            else {
                continue;
            };
            used_bytes += u128::from(*used);
            held += replicas;
            let node = self.layout.nodes.get(usize::from(disk.node));
            if self.layout.weight_bytes(disk) > 0 && node.is_some_and(may_take) {
                free_bytes += u128::from(disk.size_bytes.saturating_sub(*used));
            }
        }

        // The absent disk reports no size, so estimate it from the average replica on the others.
        let needed_bytes = (used_bytes * replicas[at]).checked_div(held).unwrap_or(0);
        needed_bytes * 100 <= free_bytes * FILL_PERCENT
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::assign::first_layout;
    use crate::id::ClusterId;
    use crate::liveness::{Liveness, Verdict};
    use crate::topology::{DiskSpec, NodeSpec, Topology};
    use alloc::{format, vec};

    /// Builds a cluster whose disks have 1,000 bytes each. Disk 12 is the second disk of node 1.
    fn layout(nodes: u128, disks: u128, replicas: u8) -> Layout {
        let disk = |id| DiskSpec {
            id: DiskId::from_u128(id),
            capacity_bytes: 1_000,
        };
        let node = |number| NodeSpec {
            id: NodeId::from_u128(number),
            name: format!("n{number}"),
            address: format!("a:{number}"),
            zone: "z".into(),
            disks: (1..=disks).map(|at| disk(number * 10 + at)).collect(),
        };
        let topology = Topology {
            cluster: ClusterId::from_u128(1),
            replicas,
            control: vec![NodeId::from_u128(1)],
            nodes: (1..=nodes).map(node).collect(),
        };
        first_layout(&topology, 256).unwrap()
    }

    /// Simulates 800 seconds, and returns the second at which a disk is first marked out. The disks in `absent` respond only
    /// once, at second 100.
    fn out_at(layout: &Layout, absent: &[u128], used: u64) -> Option<u64> {
        let absent: Vec<DiskId> = absent.iter().copied().map(DiskId::from_u128).collect();
        let serving = layout.disks.iter().filter(|it| !absent.contains(&it.id));
        let used: Vec<_> = serving.map(|disk| (disk.id, used)).collect();
        let facts = Facts {
            lost: &[],
            used_bytes: &used,
        };
        let mut liveness = Liveness::new(LivenessSettings::default());
        (0..800).find(|second| {
            liveness.observe_absent(second * 1_000, if *second == 100 { &[] } else { &absent });
            let verdicts = liveness.tick(second * 1_000, layout, &facts);
            verdicts.iter().any(|it| matches!(it, Verdict::DiskOut(_)))
        })
    }

    #[test]
    fn an_absent_disk_is_out_only_if_its_fragments_have_a_place() {
        let coded = |disks| {
            layout(3, disks, 3)
                .with_first_code("4+2".parse().unwrap())
                .unwrap()
        };
        assert_eq!(out_at(&coded(3), &[11], 100), Some(701));
        assert_eq!(out_at(&coded(2), &[11], 100), None);
    }

    /// Whether the replicas on disk 11 are due to be rebuilt elsewhere after 700 seconds of absence. With `with_node`, the disk's
    /// whole node is absent.
    fn is_overdue(layout: &Layout, used: u64, with_node: bool) -> bool {
        let (disk, node) = (DiskId::from_u128(11), NodeId::from_u128(1));
        let serving = layout.disks.iter().filter(|it| it.id != disk);
        let used: Vec<_> = serving.map(|disk| (disk.id, used)).collect();
        let facts = Facts {
            lost: &[],
            used_bytes: &used,
        };
        let mut liveness = Liveness::new(LivenessSettings::default());
        for now_ms in (0..700).map(|second| second * 1_000) {
            if with_node {
                for reporter in &layout.nodes[1..] {
                    liveness.observe(now_ms, reporter.id, node, now_ms);
                }
            } else {
                liveness.observe_absent(now_ms, &[disk]);
            }
            liveness.tick(now_ms, layout, &facts);
        }
        liveness.overdue().contains(&disk)
    }

    #[test]
    fn a_nearly_full_store_rebuilds_rows_only_if_its_bodies_are_coded() {
        let plain = layout(6, 1, 3);
        let coded = plain.clone().with_first_code("4+2".parse().unwrap());
        let coded = coded.unwrap();
        for with_node in [false, true] {
            assert!(is_overdue(&coded, 900, with_node));
            assert!(!is_overdue(&plain, 900, with_node));
        }
    }

    #[test]
    fn an_absent_disk_is_out_only_if_others_can_take_its_place() {
        for (nodes, disks) in [(3, 2), (1, 4), (4, 1)] {
            assert_eq!(out_at(&layout(nodes, disks, 3), &[11], 100), Some(701));
        }
        for (why, layout, absent, used) in [
            ("no fourth disk", layout(1, 3, 3), &[11][..], 100),
            ("no fourth node", layout(3, 1, 3), &[11], 100),
            ("the only copy", layout(4, 2, 1), &[11], 100),
            ("no room on its node", layout(3, 2, 3), &[11], 600),
            (
                "a partition has no majority",
                layout(3, 4, 3),
                &[11, 21],
                100,
            ),
        ] {
            assert_eq!(out_at(&layout, absent, used), None, "{why}");
        }
    }
}
