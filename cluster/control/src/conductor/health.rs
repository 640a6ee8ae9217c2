//! The cluster's view of itself: the state of each node, and what is missing from some replicas. Pure.
//!
//! A replica counts as a copy if its disk is present, accepts writes and has not lost the partition; a new member's only after
//! it has copied everything. A member may lack what was written while it was away, so nothing is reported as complete until all
//! nodes have compared their data since the last absence, and since this conductor began to watch, because it knows nothing
//! earlier.
//!
//! A disk that is out counts towards quorums for as long as it serves. It is no copy to rely on, so its partitions stay short.

use super::reports::Reports;
use ringfort_ring::capacity::{self, Access, MemberState};
use ringfort_ring::id::{DiskId, Epoch, Era, NodeId, PartitionId};
use ringfort_ring::layout::{DiskStanding, Layout, Member, NodeStanding};
use ringfort_ring::liveness::{Health, Liveness};
use ringfort_wire::message::{
    ClusterHealth, NodeCondition, NodeHealthReply, NodeWatch, Replication,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The repair rate is measured over this many milliseconds.
const RATE_OVER_MS: u64 = 30_000;
/// Copying counts as stalled after this many milliseconds without progress.
const PROGRESS_MS: u64 = 15_000;
/// A comparison counts if it began this many milliseconds after the last absence: clocks differ.
const AFTER_MS: u64 = 1_000;

/// What one conductor remembers between checks.
#[derive(Debug, Default)]
pub(super) struct HealthTracker {
    census: Option<Census>,
    began_ms: Option<u64>,
    /// What has been short without interruption.
    short: Option<OngoingShortage>,
    /// When something was last short, or a node away.
    disturbed_ms: u64,
    /// Bytes that each disk held when its node last said so.
    used: BTreeMap<DiskId, u64>,
    /// What each node had copied when it last said so.
    copied: BTreeMap<NodeId, u64>,
    copied_bytes: u64,
    rebuild: RebuildProgress,
    /// Bytes copied by all nodes up to a moment.
    copies: VecDeque<(u64, u64)>,
    slow: BTreeMap<DiskId, u64>,
}

/// A shortage of replicas that has lasted without interruption.
#[derive(Clone, Copy, Debug)]
struct OngoingShortage {
    since_ms: u64,
    /// Whether it was already short at the first check.
    is_since_start: bool,
}

/// The progress of rebuilding lost replicas.
#[derive(Clone, Copy, Debug, Default)]
struct RebuildProgress {
    /// When part of a lost replica was last copied.
    progress_ms: Option<u64>,
    /// The total copied, and what was left to rebuild, at the last check.
    copied_bytes: u64,
    wanted_bytes: u64,
    /// What is already copied of incomplete replicas.
    ahead_bytes: u64,
}

impl RebuildProgress {
    /// The bytes left to copy; `None` if there is no progress. A partition counts as short until it is fully copied, so partial
    /// copies are ahead of the count.
    fn left_bytes(&mut self, now_ms: u64, copied_bytes: u64, found: &Shortage) -> Option<u64> {
        let copied = copied_bytes.saturating_sub(self.copied_bytes);
        let whole = self.wanted_bytes.saturating_sub(found.wanted_bytes);
        // Copying for balance repairs nothing.
        let mending =
            u128::from(copied) * u128::from(found.coming) / u128::from(found.copying.max(1));
        let mending = u64::try_from(mending).unwrap_or(u64::MAX);
        let ahead = self
            .ahead_bytes
            .saturating_add(mending)
            .saturating_sub(whole);
        *self = Self {
            progress_ms: match found.coming_bytes > 0 && mending.max(whole) > 0 {
                true => Some(now_ms),
                false => self.progress_ms,
            },
            copied_bytes,
            wanted_bytes: found.wanted_bytes,
            ahead_bytes: ahead.min(found.coming_bytes),
        };
        let is_going_on = found.wanted_bytes > 0
            && self
                .progress_ms
                .is_some_and(|progress_ms| now_ms.saturating_sub(progress_ms) < PROGRESS_MS);
        is_going_on.then(|| found.wanted_bytes - self.ahead_bytes)
    }
}

/// What is short at one check.
#[derive(Clone, Debug, Default)]
struct Shortage {
    replication: Replication,
    /// Roughly how many bytes have to be rebuilt. The other replicas return with their nodes.
    wanted_bytes: u64,
    /// Of these, those that a new member is copying.
    coming_bytes: u64,
    /// How many replicas these are, and how many are being copied in all.
    coming: u64,
    copying: u64,
}

/// Which of a layout's disks are present, by index.
#[derive(Debug, PartialEq, Eq)]
struct PresentDisks {
    serving: Vec<bool>,
    bytes_a_replica: Vec<Option<u64>>,
}

/// What a walk over all partitions of one layout has found. A healthy or idle cluster needs no second walk.
#[derive(Debug)]
struct Census {
    of: (Era, u64),
    /// How many replicas each disk holds.
    replicas: Vec<u64>,
    holders: BTreeSet<NodeId>,
    /// What was short at the last check, unless a disk had reported a lost or copied partition.
    last: Option<(PresentDisks, Shortage)>,
}

impl Census {
    fn of(layout: &Layout) -> Self {
        let mut replicas = vec![0_u64; layout.disks.len()];
        // A member that is still copying holds little so far.
        let settled = layout.rows.iter().flat_map(|row| row.deciders());
        for member in settled {
            if let Some(count) = replicas.get_mut(usize::from(member.disk)) {
                *count += 1;
            }
        }
        Self {
            of: (layout.era, layout.version),
            replicas,
            holders: holders(layout),
            last: None,
        }
    }

    fn shortage(
        &mut self,
        layout: &Layout,
        reports: &Reports,
        present_disks: PresentDisks,
    ) -> Shortage {
        let is_quiet = reports.lost().is_empty() && reports.synced().is_empty();
        if let Some((before, found)) = self.last.as_ref().filter(|_| is_quiet) {
            // Sizes matter only for what is short.
            let is_whole = found.replication.partitions_short == 0 && found.copying == 0;
            if *before == present_disks || (is_whole && before.serving == present_disks.serving) {
                return found.clone();
            }
        }
        let found = missing_copies(layout, reports, &present_disks);
        self.last = is_quiet.then(|| (present_disks, found.clone()));
        found
    }
}

impl HealthTracker {
    /// The result of one check.
    pub(super) fn look(
        &mut self,
        now_ms: u64,
        layout: &Layout,
        reports: &Reports,
        measured: &BTreeMap<NodeId, NodeHealthReply>,
        liveness: &Liveness,
    ) -> ClusterHealth {
        let is_first = self.began_ms.is_none();
        let began_ms = *self.began_ms.get_or_insert(now_ms);
        let away: BTreeSet<NodeId> = layout
            .nodes
            .iter()
            .map(|node| node.id)
            .filter(|id| !reports.has(*id) && (is_first || !is_up(liveness, *id)))
            .collect();
        self.note(layout, reports);
        let known = self
            .census
            .take()
            .filter(|census| census.of == (layout.era, layout.version));
        let mut census = known.unwrap_or_else(|| Census::of(layout));
        let present_disks = self.present_disks(layout, &census.replicas, reports, &away);
        let found = census.shortage(layout, reports, present_disks);
        let left_bytes = self.rebuild.left_bytes(now_ms, self.copied_bytes, &found);
        let mut replication = found.replication;
        let is_short = replication.partitions_short > 0;
        self.short = is_short.then(|| {
            self.short.unwrap_or(OngoingShortage {
                since_ms: now_ms,
                is_since_start: is_first,
            })
        });
        if is_first || is_short || away.iter().any(|id| census.holders.contains(id)) {
            self.disturbed_ms = now_ms;
        }
        replication.bytes_per_s = self.rate(now_ms);
        if let Some(short) = self.short {
            replication.since_ms = Some(short.since_ms);
            replication.is_since_start = short.is_since_start;
            let left_s = left_bytes.and_then(|left| left.checked_div(replication.bytes_per_s));
            replication.left_s = left_s.map(|left_s| left_s.max(1));
        }
        if layout.replicas_most() > 1 {
            self.judge_comparisons(&census.holders, measured, &mut replication);
        }
        self.census = Some(census);
        self.note_slow(now_ms, layout, liveness);
        ClusterHealth {
            at_ms: now_ms,
            began_ms,
            layout_version: layout.version,
            nodes: layout
                .nodes
                .iter()
                .filter_map(|node| watch_of(liveness, node.id))
                .collect(),
            slow: self.slow.iter().map(|(id, since)| (*id, *since)).collect(),
            replication,
        }
    }

    /// How much each disk held, in bytes, when its node last said so.
    pub(super) fn used_bytes(&self) -> Vec<(DiskId, u64)> {
        self.used.iter().map(|(id, bytes)| (*id, *bytes)).collect()
    }

    /// Records the nodes' reports.
    fn note(&mut self, layout: &Layout, reports: &Reports) {
        for (index, node) in layout.nodes.iter().enumerate() {
            let Some(reply) = reports.of(node.id) else {
                continue;
            };
            let own = layout
                .disks
                .iter()
                .filter(|disk| usize::from(disk.node) == index);
            let shown: BTreeMap<DiskId, u64> = reply.used.iter().copied().collect();
            for disk in own {
                match shown.get(&disk.id) {
                    Some(bytes) => self.used.insert(disk.id, *bytes),
                    None => self.used.remove(&disk.id),
                };
            }
            // A restarted node counts from zero.
            let before = self.copied.insert(node.id, reply.copied_bytes);
            let before = before.filter(|before| *before <= reply.copied_bytes);
            if let Some(before) = before {
                self.copied_bytes += reply.copied_bytes - before;
            }
        }
    }

    fn present_disks(
        &self,
        layout: &Layout,
        replicas: &[u64],
        reports: &Reports,
        away: &BTreeSet<NodeId>,
    ) -> PresentDisks {
        let closed: BTreeSet<DiskId> = reports.closed_disks().into_iter().collect();
        let is_serving = layout.disks.iter().map(|disk| {
            let node = layout.nodes.get(usize::from(disk.node));
            node.is_some_and(|node| !away.contains(&node.id))
                && self.used.contains_key(&disk.id)
                && !closed.contains(&disk.id)
        });
        let bytes = layout.disks.iter().zip(replicas).map(|(disk, replicas)| {
            let used = self.used.get(&disk.id)?;
            used.checked_div(*replicas)
        });
        PresentDisks {
            serving: is_serving.collect(),
            bytes_a_replica: bytes.collect(),
        }
    }

    fn rate(&mut self, now_ms: u64) -> u64 {
        // Time before copying began does not count towards the rate.
        let is_idle = |(_, bytes): &(u64, u64)| *bytes == self.copied_bytes;
        if self.copies.iter().all(is_idle) {
            self.copies.clear();
        }
        self.copies.push_back((now_ms, self.copied_bytes));
        while self
            .copies
            .front()
            .is_some_and(|(at_ms, _)| now_ms.saturating_sub(*at_ms) > RATE_OVER_MS)
        {
            self.copies.pop_front();
        }
        let Some((from_ms, bytes)) = self.copies.front() else {
            return 0;
        };
        let copied = self.copied_bytes.saturating_sub(*bytes);
        let ms = now_ms.saturating_sub(*from_ms);
        copied.saturating_mul(1_000).checked_div(ms).unwrap_or(0)
    }

    fn judge_comparisons(
        &self,
        holders: &BTreeSet<NodeId>,
        measured: &BTreeMap<NodeId, NodeHealthReply>,
        replication: &mut Replication,
    ) {
        let wanted_ms = self.disturbed_ms.saturating_add(AFTER_MS);
        let mut earliest = Some(u64::MAX);
        for id in holders {
            let compared = measured.get(id).and_then(|reply| reply.compared);
            earliest = earliest
                .zip(compared)
                .map(|(earliest, compared)| earliest.min(compared.started_ms));
            match compared {
                Some(compared) if compared.started_ms >= wanted_ms => {
                    let found = compared.rows_mended + compared.chunks_noted + compared.failed;
                    if found > 0 {
                        replication.differing.push(*id);
                    }
                }
                _ => replication.uncompared.push(*id),
            }
        }
        replication.compared_ms = earliest.filter(|earliest| *earliest != u64::MAX);
    }

    fn note_slow(&mut self, now_ms: u64, layout: &Layout, liveness: &Liveness) {
        self.slow.retain(|disk, _| liveness.is_slow(*disk));
        for disk in &layout.disks {
            if liveness.is_slow(disk.id) {
                self.slow.entry(disk.id).or_insert(now_ms);
            }
        }
    }
}

fn is_up(liveness: &Liveness, node: NodeId) -> bool {
    let state = liveness.node(node);
    state.is_some_and(|state| state.health == Health::Up)
}

fn watch_of(liveness: &Liveness, node: NodeId) -> Option<NodeWatch> {
    let state = liveness.node(node)?;
    Some(NodeWatch {
        node,
        condition: match state.health {
            Health::Up => NodeCondition::Up,
            Health::Suspect => NodeCondition::Suspect,
            Health::Down => NodeCondition::Down,
            Health::Returning => NodeCondition::Returning,
        },
        since_ms: state.since_ms,
        due_ms: state.due_ms,
        flaps: state.flaps,
        held: state.held.map(|brake| brake.to_string()),
    })
}

/// The nodes that take part and hold partitions.
fn holders(layout: &Layout) -> BTreeSet<NodeId> {
    let mut holds = vec![false; layout.nodes.len()];
    for member in layout.rows.iter().flat_map(|row| row.holders()) {
        let disk = layout.disks.get(usize::from(member.disk));
        if let Some(flag) = disk.and_then(|disk| holds.get_mut(usize::from(disk.node))) {
            *flag = true;
        }
    }
    let nodes = layout.nodes.iter().zip(holds);
    nodes
        .filter(|(node, holds)| *holds && node.standing != NodeStanding::Out)
        .map(|(node, _)| node.id)
        .collect()
}

/// Finds the copies that partitions lack, and estimates how many bytes their rebuild takes.
fn missing_copies(layout: &Layout, reports: &Reports, present_disks: &PresentDisks) -> Shortage {
    let (lost, synced) = (reports.lost(), reports.synced());
    let serves = |disk: u16| present_disks.serving.get(usize::from(disk)) == Some(&true);
    let is_in = |disk: u16| {
        let entry = layout.disks.get(usize::from(disk));
        entry.is_some_and(|entry| entry.standing == DiskStanding::In)
    };
    let disk_id = |disk: u16| layout.disks.get(usize::from(disk)).map(|disk| disk.id);
    // Whether a disk still has the identity with which it joined a partition.
    let is_still = |member: &Member, partition: PartitionId| {
        let entry = layout.disks.get(usize::from(member.disk));
        entry.is_some_and(|entry| {
            member.joined > entry.given_up && !lost.contains(&(entry.id, partition, member.joined))
        })
    };
    let mut found = Replication::default();
    let (mut short_bytes, mut wanted_bytes, mut coming_bytes) = (0_u128, 0_u128, 0_u128);
    let (mut coming_count, mut copying) = (0_u128, 0_u128);
    for (number, row) in (0_u32..).zip(&layout.rows) {
        let partition = PartitionId(number);
        let is_member = |member: &Member| is_still(member, partition);
        let holds =
            |member: &Member| serves(member.disk) && is_in(member.disk) && is_member(member);
        let (settled, coming) = row.members.sets();
        let mut copies: Vec<u16> = settled
            .iter()
            .filter(|member| holds(member))
            .map(|member| member.disk)
            .collect();
        let mut under_way = 0_u128;
        for member in coming {
            let has_copied = disk_id(member.disk)
                .is_some_and(|disk| synced.contains(&(disk, partition, row.epoch)));
            if !holds(member) || copies.contains(&member.disk) {
                continue;
            }
            if has_copied {
                copies.push(member.disk);
            } else {
                under_way += 1;
            }
        }
        copying += under_way;
        let short = usize::from(layout.replicas_wanted(partition)).saturating_sub(copies.len());
        // The rows of a dropped pool have no members.
        if short == 0 || settled.is_empty() {
            continue;
        }
        found.partitions_short += 1;
        found.replicas_short += u64::try_from(short).unwrap_or(u64::MAX);
        let state_of =
            |member: &Member| MemberState::up_if(serves(member.disk) && is_member(member));
        let access = capacity::access(layout, partition, state_of);
        found.without_quorum += u32::from(!access.is_some_and(Access::is_writable));
        // Take the size from the disks that hold it; if none does, from those that should.
        let all: Vec<u16> = settled.iter().map(|member| member.disk).collect();
        let known = if copies.is_empty() { &all } else { &copies };
        let bytes = known.iter().filter_map(|disk| {
            present_disks
                .bytes_a_replica
                .get(usize::from(*disk))
                .copied()?
        });
        let (sum, count) = bytes.fold((0_u128, 0_u128), |(sum, count), bytes| {
            (sum + u128::from(bytes), count + 1)
        });
        let bytes = sum.checked_div(count).unwrap_or(0);
        // A replica that is away but still takes part is not rebuilt.
        let is_awaited = |member: &&Member| {
            !serves(member.disk) && layout.takes_part(member) && is_member(member)
        };
        let awaited = settled.iter().filter(is_awaited).count();
        let [short, awaited] =
            [short, awaited].map(|count| u128::try_from(count).unwrap_or(u128::MAX));
        let wanted = short.saturating_sub(awaited);
        short_bytes += bytes * short;
        wanted_bytes += bytes * wanted;
        coming_bytes += bytes * wanted.min(under_way);
        coming_count += wanted.min(under_way);
    }
    let narrow = |bytes: u128| u64::try_from(bytes).unwrap_or(u64::MAX);
    found.bytes_short = narrow(short_bytes);
    Shortage {
        replication: found,
        wanted_bytes: narrow(wanted_bytes),
        coming_bytes: narrow(coming_bytes),
        coming: narrow(coming_count),
        copying: narrow(copying),
    }
}

/// A replica, by disk, partition and an epoch.
pub(super) type ReplicaAt = (DiskId, PartitionId, Epoch);

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
