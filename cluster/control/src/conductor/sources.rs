//! Notices when moves can copy again, after too few of their old members have answered. Pure.
//!
//! Such a wait looks like a stall of the new disk. If it counted as one, the move would be taken back just when it can go on.

use super::step::StepInputs;
use ringfort_ring::code::Code;
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::{Layout, Member};
use ringfort_ring::quorum::{Replica, majority};
use std::collections::{BTreeMap, BTreeSet};

/// A shorter outage explains no stall. Otherwise a node that often misses an answer would keep stuck moves from giving way.
const OUTAGE_MIN_MS: u64 = 15_000;

/// The moving partitions that have too few members to copy from, and since when.
#[derive(Default)]
pub(super) struct SourceOutages(BTreeMap<PartitionId, u64>);

impl SourceOutages {
    /// Takes the latest facts, and returns whether a long outage has just ended.
    pub(super) fn observe(&mut self, now_ms: u64, layout: &Layout, facts: &StepInputs) -> bool {
        let before = std::mem::take(&mut self.0);
        let lost: BTreeSet<(PartitionId, Replica)> = facts.lost.iter().copied().collect();
        let serves = |partition: PartitionId, member: &Member| {
            let disk = layout.disks.get(usize::from(member.disk));
            disk.is_some_and(|disk| {
                let node = layout.nodes.get(usize::from(disk.node));
                let replica = Replica {
                    disk: disk.id,
                    joined: member.joined,
                };
                layout.takes_part(member)
                    && node.is_some_and(|node| !facts.silent.contains(&node.id))
                    && !lost.contains(&(partition, replica))
            })
        };
        let mut has_ended = false;
        for (number, row) in (0_u32..)
            .zip(&layout.rows)
            .filter(|(_, row)| row.is_joint())
        {
            let (partition, old) = (PartitionId(number), row.deciders());
            let code = layout.code_of(partition);
            let needed = code.map_or(majority(old.len()), Code::k);
            let since_ms = before.get(&partition).copied().unwrap_or(now_ms);
            if old.iter().filter(|it| serves(partition, it)).count() < needed {
                self.0.insert(partition, since_ms);
            } else {
                has_ended |= now_ms.saturating_sub(since_ms) >= OUTAGE_MIN_MS;
            }
        }
        has_ended
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::conductor::step::next_step;
    use crate::conductor::testing::{five_nodes, node_id};
    use ringfort_ring::layout::DiskStanding;

    #[test]
    fn only_the_end_of_a_long_outage_of_needed_sources_counts() {
        let facts = |is_silent: bool| StepInputs {
            silent: is_silent.then(|| node_id(2)).into_iter().collect(),
            joint_max: 32,
            ..StepInputs::default()
        };
        // A drain can spare one old member, and a repair cannot.
        for is_repair in [false, true] {
            let mut layout = five_nodes(1_000, 32);
            if is_repair {
                layout.disks[0].standing = DiskStanding::Out;
            } else {
                layout.disks[0].capacity_bytes = 0;
            }
            let moving = next_step(&layout, &facts(false)).unwrap().layout;
            let mut outages = SourceOutages::default();
            for (now_ms, is_silent, has_ended) in [
                (0, true, false),
                (2_000, false, false),
                (20_000, true, false),
                (90_000, true, false),
                (91_000, false, is_repair),
                (92_000, false, false),
            ] {
                let seen = outages.observe(now_ms, &moving, &facts(is_silent));
                assert_eq!(seen, has_ended, "at {now_ms} ms");
            }
        }
    }
}
