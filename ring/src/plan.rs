//! Previews a change of the layout: replicas to create, bytes, balance, failure domains.
//!
//! The change is not estimated but simulated, step by step as [`crate::assign::advance()`] would, until nothing is left to do.
//! Proportions are in hundredths of a percent: there is no floating point here.

use crate::assign::{Limits, Obstacles, advance, advance_around, settle, shares};
use crate::id::{DiskId, PartitionId};
use crate::layout::{Layout, Member, NodeStanding, Row};
use crate::space::{DiskSpace, Space};
use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

/// The effect of a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Preview {
    /// The layout once all moves are done.
    pub outcome: Layout,
    /// The number of partitions whose members change.
    pub partitions: u64,
    /// Replicas to create.
    pub replicas: u64,
    /// The minimum number of new replicas that balancing needs, for comparison with `replicas`. A disk below its share needs one
    /// for each partition that it lacks.
    pub replicas_least: u64,
    /// The number of replicas that are needed, but for which no disk has room. The need can come from a repair, a drain or a
    /// higher replica count. These replicas are not included in `replicas`.
    pub replicas_without_room: u64,
    /// Bytes to be copied.
    pub bytes: u64,
    /// Bytes that the busiest node receives: with a rate limit per node, this determines the duration.
    pub busiest_node_bytes: u64,
    /// The effect on each disk, in the order of the outcome's disks.
    pub disks: Vec<DiskPreview>,
    /// The quality of the current placement, measured against the new weights and zones.
    pub before: Standing,
    /// The quality of the placement once all moves are done.
    pub after: Standing,
}

/// The effect on one disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskPreview {
    /// The disk's id.
    pub disk: DiskId,
    /// Partitions that the disk holds now.
    pub partitions_before: u64,
    /// Partitions that the disk will hold.
    pub partitions_after: u64,
    /// Bytes that the disk receives.
    pub bytes_in: u64,
    /// Bytes that the disk gives up.
    pub bytes_out: u64,
    /// Bytes that the disk will hold.
    pub bytes_after: u64,
    /// The bytes that the disk should receive, but has no room for.
    pub bytes_without_room: u64,
}

/// How evenly a layout fills the disks, and how widely it spreads replicas over nodes and zones.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Standing {
    /// How far the worst-balanced disk is from its target number of partitions, in hundredths of a percent. The target is
    /// proportional to the disk's weight.
    pub off_weight: u64,
    /// Like `off_weight`, but each disk's target also allows for the need to spread replicas over nodes and zones.
    pub off_share: u64,
    /// The fewest distinct nodes that a partition has.
    pub nodes: u64,
    /// The fewest distinct zones that a partition has.
    pub zones: u64,
    /// The most zones that a partition could span, given the disks that have a weight.
    pub zones_possible: u64,
    /// The number of partitions that have too few members on disks that are in service.
    pub incomplete: u64,
}

/// The number of steps after which an unfinished plan is cut off. A handful is usual.
const STEPS_MAX: usize = 64;

/// How many replicas are waiting to be created because balancing is paused. Repairs proceed regardless.
pub fn paused_moves(layout: &Layout) -> u64 {
    replicas_to_make(layout, false).saturating_sub(replicas_to_make(layout, true))
}

/// How many replicas the current run of moves has made. A run begins after the last version of the layout that no move spans,
/// such as that of a drain, of a loss, or of resuming after a pause.
pub fn replicas_moved(layout: &Layout) -> u64 {
    // A row records when its last move ended, and its newest member records when that move began.
    let last_move = |row: &Row| {
        let begun = row.wanted().iter().map(|it| it.joined.0).max()?;
        match row.is_joint() {
            true => Some((layout.version, begun)),
            false => (begun < row.epoch.0).then_some((row.epoch.0, begun)),
        }
    };
    let moves: BTreeSet<_> = layout.rows.iter().filter_map(last_move).collect();

    let mut before_run = layout.version;
    for &(ended, begun) in moves.iter().rev() {
        if ended >= before_run {
            before_run = before_run.min(begun.saturating_sub(1));
        }
    }
    let members = layout.rows.iter().flat_map(Row::deciders);
    wide(members.filter(|it| it.joined.0 > before_run).count())
}

fn replicas_to_make(layout: &Layout, is_paused: bool) -> u64 {
    let mut layout = layout.clone();
    layout.is_balancing_paused = is_paused;
    let limits = Limits {
        joint_max: usize::MAX,
        balances: !is_paused,
        lost: &[],
        silent: &[],
    };

    let mut made = under_way(&layout).len();
    for _ in 0..STEPS_MAX {
        if let Some(next) = settle(&layout, |_| true) {
            layout = next;
        }
        let Some((next, begun)) = advance(&layout, &limits) else {
            break;
        };
        layout = next;
        made += begun.len();
    }
    wide(made)
}

/// Simulates all moves that `after` leads to. `before` is the current layout, and `after` is its successor with a change. Pass
/// the same layout twice to preview the moves in progress. `bytes_of` gives the size of one replica of a partition.
pub fn preview(before: &Layout, after: &Layout, bytes_of: impl Fn(PartitionId) -> u64) -> Preview {
    simulate(before, after, bytes_of, Space::default())
}

/// Like [`preview`], but with the real sizes, and with moves only to disks that have room for them.
pub fn preview_in(before: &Layout, after: &Layout, space: &Space) -> Preview {
    let bytes_of = |partition| space.bytes_of(partition);
    let unlimited = preview(before, after, bytes_of);
    let room = |disk: &DiskPreview| Some(space.of(disk.disk)?.room_bytes(false));
    // A move sets aside more space than its partition takes, so a disk can run short even if the data would fit. Treat a disk as
    // tight if it needs half of its free space or more.
    let is_tight = |disk: &DiskPreview| {
        let gains = disk.bytes_in > 0 || disk.partitions_after > disk.partitions_before;
        let needed = disk.bytes_in.saturating_add(space.needed_min_bytes);
        gains && room(disk).is_some_and(|room| room / 2 <= needed)
    };
    if !unlimited.disks.iter().any(is_tight) {
        return unlimited;
    }

    let mut limited = simulate(before, after, bytes_of, space.frozen());
    limited.replicas_least = limited.replicas_least.min(limited.replicas);
    limited.replicas_without_room =
        unplaced(&limited.outcome).saturating_sub(unplaced(&unlimited.outcome));
    for (disk, wanted) in limited.disks.iter_mut().zip(&unlimited.disks) {
        let gain = wanted.bytes_in.saturating_sub(wanted.bytes_out);
        let is_usable = space.of(disk.disk) != Some(DiskSpace::UNUSABLE);
        let room = room(disk).filter(|_| is_usable);
        disk.bytes_without_room = room.map_or(0, |room| gain.saturating_sub(room));
    }
    limited
}

/// Counts the replicas that are missing, or that are still on disks without a weight.
fn unplaced(layout: &Layout) -> u64 {
    let weighs = |disk: u16| layout.weight_bytes(&layout.disks[usize::from(disk)]) > 0;
    let lacking = (0..layout.partition_count()).filter_map(|number| {
        let members = layout.row(PartitionId(number))?.wanted().iter();
        let placed = members.filter(|member| weighs(member.disk)).count();
        Some(usize::from(layout.replicas_wanted(PartitionId(number))).saturating_sub(placed))
    });
    wide(lacking.sum())
}

/// Updates `space` as if all moves that are under way in `layout` had finished.
fn finish_moves(layout: &Layout, space: &mut Space) {
    for (number, row) in (0..).zip(&layout.rows).filter(|(_, row)| row.is_joint()) {
        let bytes = space.bytes_of(PartitionId(number));
        for member in row.holders() {
            let held = |members: &[Member]| {
                let is_member = members.iter().any(|it| it.disk == member.disk);
                if is_member { bytes } else { 0 }
            };
            let disk = layout.disks[usize::from(member.disk)].id;
            space.exchange(disk, held(row.wanted()), held(row.deciders()));
        }
    }
}

fn simulate(
    before: &Layout,
    after: &Layout,
    bytes_of: impl Fn(PartitionId) -> u64,
    space: Space,
) -> Preview {
    let mut obstacles = Obstacles {
        space,
        ..Obstacles::default()
    };
    let mut layout = after.clone();
    layout.is_balancing_paused = false;
    let mut loads = loads(before, &layout);
    let wanted = shares(&layout);
    // A new storage class's partitions are created directly on their final disks and need no move, so count them as already held.
    let created = layout.rows.iter().skip(before.rows.len());
    for member in created.flat_map(Row::wanted) {
        loads[usize::from(member.disk)] += 1;
    }

    let mut bytes_in = vec![0_u64; layout.disks.len()];
    let mut made = 0;
    let limits = Limits {
        joint_max: usize::MAX,
        balances: true,
        lost: &[],
        silent: &[],
    };
    // Moves in progress count too: they have yet to be copied.
    let mut moves = under_way(&layout);
    for _ in 0..STEPS_MAX {
        for (partition, disk) in moves.drain(..) {
            made += 1;
            bytes_in[disk] = bytes_in[disk].saturating_add(bytes_of(partition));
        }
        finish_moves(&layout, &mut obstacles.space);
        if let Some(next) = settle(&layout, |_| true) {
            layout = next;
        }
        let Some((next, begun)) = advance_around(&layout, &limits, &obstacles) else {
            break;
        };
        layout = next;
        for step in begun {
            if let Some((disk, _)) = layout.disk(step.to) {
                moves.push((step.partition, disk));
            }
        }
    }
    layout.is_balancing_paused = after.is_balancing_paused;

    let least = wanted.iter().zip(&loads);
    let least: usize = least.map(|(share, load)| share.saturating_sub(*load)).sum();
    let bytes_out = bytes_out(before, &layout, &bytes_of);
    let mut disks = disk_previews(&layout, &loads, &bytes_in, &bytes_out);
    // Add up the bytes that each disk will hold. Skip the partitions that this change creates, because they are empty.
    for (number, row) in (0..before.partition_count()).zip(&layout.rows) {
        for member in row.wanted() {
            let held = &mut disks[usize::from(member.disk)].bytes_after;
            *held = held.saturating_add(bytes_of(PartitionId(number)));
        }
    }

    let mut of_node = vec![0_u64; layout.nodes.len()];
    for (disk, bytes) in layout.disks.iter().zip(&bytes_in) {
        if let Some(sum) = of_node.get_mut(usize::from(disk.node)) {
            *sum = sum.saturating_add(*bytes);
        }
    }

    Preview {
        partitions: wide(changed(before, &layout)),
        replicas: made,
        replicas_least: wide(least),
        replicas_without_room: 0,
        bytes: bytes_in
            .iter()
            .fold(0, |sum, bytes| sum.saturating_add(*bytes)),
        busiest_node_bytes: of_node.into_iter().max().unwrap_or(0),
        disks,
        before: standing(after),
        after: standing(&layout),
        outcome: layout,
    }
}

fn wide(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

/// Returns the partition and the destination disk's index for each replica that a move under way is creating.
fn under_way(layout: &Layout) -> Vec<(PartitionId, usize)> {
    let rows = layout.rows.iter().enumerate();
    rows.flat_map(|(number, row)| {
        let partition = u32::try_from(number).map(PartitionId).unwrap_or_default();
        row.newcomers().map(move |disk| (partition, disk))
    })
    .collect()
}

/// Returns how many partitions each disk holds in `before`. The result is indexed like the disks of `layout`, whose order may
/// differ.
fn loads(before: &Layout, layout: &Layout) -> Vec<usize> {
    let place: Vec<Option<usize>> = before
        .disks
        .iter()
        .map(|disk| Some(layout.disk(disk.id)?.0))
        .collect();
    let mut loads = vec![0; layout.disks.len()];
    for member in before.rows.iter().flat_map(Row::wanted) {
        let at = place.get(usize::from(member.disk)).copied().flatten();
        if let Some(load) = at.and_then(|at| loads.get_mut(at)) {
            *load += 1;
        }
    }
    loads
}

fn ids(layout: &Layout, row: &Row) -> BTreeSet<DiskId> {
    let disks = row.wanted().iter();
    disks
        .filter_map(|member| Some(layout.disks.get(usize::from(member.disk))?.id))
        .collect()
}

fn changed(before: &Layout, after: &Layout) -> usize {
    let rows = before.rows.iter().zip(&after.rows);
    rows.filter(|(was, is)| was.is_joint() || ids(before, was) != ids(after, is))
        .count()
}

/// Returns how many bytes move off each disk.
fn bytes_out(before: &Layout, after: &Layout, bytes_of: &impl Fn(PartitionId) -> u64) -> Vec<u64> {
    let mut out = vec![0_u64; after.disks.len()];
    for (number, (was, is)) in before.rows.iter().zip(&after.rows).enumerate() {
        let stays = ids(after, is);
        let partition = u32::try_from(number).map(PartitionId).unwrap_or_default();
        for member in was.holders() {
            let id = before
                .disks
                .get(usize::from(member.disk))
                .map(|disk| disk.id);
            let gone = id.filter(|id| !stays.contains(id));
            if let Some((at, _)) = gone.and_then(|id| after.disk(id)) {
                out[at] = out[at].saturating_add(bytes_of(partition));
            }
        }
    }
    out
}

fn disk_previews(
    layout: &Layout,
    loads: &[usize],
    bytes_in: &[u64],
    bytes_out: &[u64],
) -> Vec<DiskPreview> {
    let mut after = vec![0_usize; layout.disks.len()];
    for member in layout.rows.iter().flat_map(Row::wanted) {
        if let Some(load) = after.get_mut(usize::from(member.disk)) {
            *load += 1;
        }
    }
    let disks = layout.disks.iter().enumerate();
    disks
        .map(|(at, disk)| DiskPreview {
            disk: disk.id,
            partitions_before: wide(loads[at]),
            partitions_after: wide(after[at]),
            bytes_in: bytes_in[at],
            bytes_out: bytes_out[at],
            bytes_after: 0,
            bytes_without_room: 0,
        })
        .collect()
}

/// Measures how evenly the partitions fill the disks, and how many nodes and zones they span. Moves are treated as finished.
///
/// Only the standard partitions are measured. The exception is the count `incomplete`, which covers storage classes and pools
/// too.
pub fn standing(layout: &Layout) -> Standing {
    let mut sections = layout.sections().map(|it| standing_of_section(&it.layout));
    let mut standing = sections.next().unwrap_or_default();
    standing.incomplete += sections.map(|it| it.incomplete).sum::<u64>();
    standing
}

fn standing_of_section(layout: &Layout) -> Standing {
    let weights: Vec<u64> = layout
        .disks
        .iter()
        .map(|disk| layout.weight_bytes(disk))
        .collect();
    let loads = loads(layout, layout);
    let total: u128 = weights.iter().map(|weight| u128::from(*weight)).sum();
    let all: u128 = loads.iter().map(|load| u128::from(wide(*load))).sum();

    let mut standing = Standing {
        nodes: u64::MAX,
        zones: u64::MAX,
        ..Standing::default()
    };
    for (at, share) in shares(layout).into_iter().enumerate() {
        let load = u128::from(wide(loads[at]));
        // The disk's fair number of partitions is `all * weight / total`. Multiply both that and `load` by `total`, to avoid the
        // division.
        let held = load * total;
        let fair = all * u128::from(weights[at]);
        standing.off_weight = standing.off_weight.max(deviation(held, fair));
        let share = u128::from(wide(share));
        standing.off_share = standing.off_share.max(deviation(load, share));
    }

    for row in &layout.rows {
        let mut nodes = BTreeSet::new();
        let mut zones = BTreeSet::new();
        let mut usable = 0_usize;
        for member in row.wanted() {
            let Some(disk) = layout.disks.get(usize::from(member.disk)) else {
                continue;
            };
            let is_out = crate::assign::is_out(layout, member.disk);
            usable += usize::from(!is_out);
            nodes.insert(disk.node);
            if let Some(node) = layout.nodes.get(usize::from(disk.node)) {
                zones.insert(node.zone.as_str());
            }
        }
        standing.nodes = standing.nodes.min(wide(nodes.len()));
        standing.zones = standing.zones.min(wide(zones.len()));
        standing.incomplete += u64::from(usable < usize::from(layout.replicas));
    }

    standing.zones_possible = zones_possible(layout, &weights);
    standing
}

fn zones_possible(layout: &Layout, weights: &[u64]) -> u64 {
    let mut zones = BTreeSet::new();
    for (disk, weight) in layout.disks.iter().zip(weights) {
        let node = layout.nodes.get(usize::from(disk.node));
        if let Some(node) = node.filter(|node| *weight > 0 && node.standing != NodeStanding::Out) {
            zones.insert(node.zone.as_str());
        }
    }
    wide(zones.len()).min(u64::from(layout.replicas))
}

/// Returns the difference between `held` and `fair`, in hundredths of a percent of `fair`. Returns 10,000 (100 %) if only `fair`
/// is zero.
fn deviation(held: u128, fair: u128) -> u64 {
    if fair == 0 {
        return if held == 0 { 0 } else { 10_000 };
    }
    let off = held.abs_diff(fair).saturating_mul(10_000) / fair;
    u64::try_from(off).unwrap_or(u64::MAX)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::assign::first_layout;
    use crate::id::{ClusterId, NodeId};
    use crate::topology::{DiskSpec, NodeSpec, Topology};
    use alloc::format;

    /// Builds a cluster of nodes with two disks each, assigned to the zones in turn.
    fn layout(nodes: u128, zones: u128, replicas: u8, partitions: u32) -> Layout {
        let nodes: Vec<NodeSpec> = (1..=nodes)
            .map(|number| NodeSpec {
                id: NodeId::from_u128(number),
                name: format!("n{number}"),
                address: format!("127.0.0.1:{number}"),
                zone: format!("z{}", number % zones),
                disks: (0..2)
                    .map(|disk| DiskSpec {
                        id: DiskId::from_u128(number * 10 + disk),
                        capacity_bytes: 1_000,
                    })
                    .collect(),
            })
            .collect();
        let topology = Topology {
            cluster: ClusterId::from_u128(1),
            replicas,
            control: Topology::suggest_control(&nodes, 3),
            nodes,
        };
        first_layout(&topology, partitions).unwrap()
    }

    fn set_weights(layout: &mut Layout, node: u16, bytes: u64) {
        for disk in layout.disks.iter_mut().filter(|disk| disk.node == node) {
            disk.capacity_bytes = bytes;
        }
    }

    #[test]
    fn a_newcomer_is_previewed_to_the_byte() {
        let mut whole = layout(5, 1, 3, 512);
        set_weights(&mut whole, 4, 0);
        let before = preview(&whole, &whole, |_| 0).outcome;
        let mut after = before.clone();
        set_weights(&mut after, 4, 1_000);
        let plan = preview(&before, &after, |_| 7);
        assert_eq!(plan.replicas, plan.replicas_least);
        assert_eq!(plan.bytes, plan.replicas * 7);
        // The fifth node receives about a fifth of the 1,536 replicas (512 partitions with 3 each).
        assert!((300..=310).contains(&plan.replicas), "{}", plan.replicas);
        assert_eq!(plan.busiest_node_bytes, plan.bytes);
        let (ins, outs): (u64, u64) = plan.disks.iter().fold((0, 0), |sum, disk| {
            (sum.0 + disk.bytes_in, sum.1 + disk.bytes_out)
        });
        assert_eq!((ins, outs), (plan.bytes, plan.bytes));
        // Measured against the new weights, the new node starts 100 % below its share.
        assert!(plan.before.off_share >= 10_000 && plan.after.off_share < 200);
        assert!(plan.before.off_weight >= 10_000 && plan.after.off_weight < 200);
        assert_eq!((plan.after.zones, plan.after.zones_possible), (1, 1));
        assert_eq!((plan.after.nodes, plan.after.incomplete), (3, 0));
        // No move is under way in the outcome, and none is left to start.
        assert!(plan.outcome.rows.iter().all(|row| !row.is_joint()));
        assert_eq!(preview(&plan.outcome, &plan.outcome, |_| 7).replicas, 0);
    }

    const WAVES: Limits<'static> = Limits {
        joint_max: 10,
        balances: true,
        lost: &[],
        silent: &[],
    };

    #[test]
    fn what_is_under_way_is_still_to_be_copied() {
        let before = layout(6, 3, 3, 256);
        let mut drained = before.clone();
        set_weights(&mut drained, 0, 0);
        let whole = preview(&before, &drained, |_| 1);
        let (joint, _) = advance(&drained, &WAVES).unwrap();
        let rest = preview(&joint, &joint, |_| 1);
        assert_eq!(rest.replicas, whole.replicas);
        assert_eq!(rest.bytes, whole.bytes);
        assert!(rest.partitions >= whole.partitions);
        assert_eq!(whole.after.zones, 3);
    }

    #[test]
    fn the_count_of_moved_replicas_starts_at_zero_with_each_drain_and_rises_with_each_wave() {
        let mut now = layout(6, 1, 3, 64);
        for node in [0, 1] {
            now.version += 1;
            set_weights(&mut now, node, 0);
            assert_eq!(replicas_moved(&now), 0);
            let mut made = 0;
            while let Some((joint, begun)) = advance(&now, &WAVES) {
                assert_eq!(replicas_moved(&joint), replicas_moved(&now));
                now = settle(&joint, |_| true).unwrap();
                made += wide(begun.len());
                assert_eq!(replicas_moved(&now), made);
            }
            assert!(made > 10);
        }
    }

    #[test]
    fn only_what_balances_waits_while_balancing_is_paused() {
        let mut layout = layout(6, 3, 3, 256);
        layout.is_balancing_paused = true;
        assert_eq!(paused_moves(&layout), 0);
        let mut drained = layout.clone();
        set_weights(&mut drained, 0, 0);
        let moved = preview(&layout, &drained, |_| 0).replicas;
        assert!(moved > 0);
        assert_eq!(paused_moves(&drained), moved);
        // Lost replicas are rebuilt even while balancing is paused.
        layout.nodes[0].standing = NodeStanding::Out;
        assert!(preview(&layout, &layout, |_| 0).replicas > 0);
        assert_eq!(paused_moves(&layout), 0);
    }

    #[test]
    fn a_zone_that_is_emptied_is_seen() {
        let before = layout(6, 3, 3, 64);
        let mut after = before.clone();
        for (index, node) in before.nodes.iter().enumerate() {
            if node.zone == "z0" {
                set_weights(&mut after, u16::try_from(index).unwrap(), 0);
            }
        }
        let plan = preview(&before, &after, |_| 1);
        assert_eq!((plan.before.zones, plan.after.zones), (3, 2));
        assert_eq!((plan.after.nodes, plan.after.zones_possible), (3, 2));
        // A node is marked out, and only one disk can take over its replicas. Partitions that already have a replica on that disk
        // cannot put a second one there, so they stay incomplete.
        let mut lost = layout(3, 3, 3, 64);
        lost.nodes[0].standing = NodeStanding::Out;
        set_weights(&mut lost, 1, 0);
        lost.disks[5].capacity_bytes = 0;
        let plan = preview(&lost, &lost, |_| 1);
        assert_eq!(plan.after.incomplete, 32);
    }
}
