//! How much room each disk has, and how large each partition is (docs/internals/design/moves.md).
//!
//! These figures only steer moves. No guarantee about data depends on them, so they may be stale or estimated.

use crate::id::{DiskId, PartitionId};
use crate::layout::{Layout, Member};
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

/// The space on one disk. The default means "unknown": no new move goes to such a disk, but moves under way continue.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DiskSpace {
    /// Bytes free in the disk's file system.
    pub free_bytes: u64,
    /// The bytes of obsolete log records, which compaction can reclaim.
    pub garbage_bytes: u64,
    /// The disk refuses object data from clients when fewer bytes than this are free. Repairs may use half of this reserve.
    pub reserve_bytes: u64,
}

impl DiskSpace {
    /// The value for a disk that hangs, is missing or accepts no writes. It counts as completely full.
    pub const UNUSABLE: Self = Self {
        free_bytes: 0,
        garbage_bytes: 0,
        reserve_bytes: u64::MAX,
    };

    /// Returns how many bytes new moves may copy to the disk.
    pub const fn room_bytes(self, is_repair: bool) -> u64 {
        let floor = self.floor_bytes(is_repair);
        if self.free_bytes < floor {
            return 0;
        }
        self.compacted_bytes() - floor
    }

    /// Returns how many more bytes fit before the disk is nearly full, or `None` if it is. A nearly full disk has less than a
    /// tenth of its file system unused, or less than twice its reserve free.
    pub fn spare_bytes(self, total_bytes: u64) -> Option<u64> {
        // Compaction leaves garbage until its space is needed.
        let unused = self.free_bytes.saturating_add(self.garbage_bytes);
        let above_tenth = unused.checked_sub(total_bytes.div_ceil(10))?;
        let floor = self.reserve_bytes.saturating_mul(2);
        Some(above_tenth.min(self.free_bytes.checked_sub(floor)?))
    }

    /// Whether the disk is too full for moves to it to continue, even after compaction.
    pub(crate) const fn is_exhausted(self, is_repair: bool) -> bool {
        self.compacted_bytes() < self.floor_bytes(is_repair)
    }

    const fn floor_bytes(self, is_repair: bool) -> u64 {
        if is_repair {
            self.reserve_bytes / 2
        } else {
            self.reserve_bytes
        }
    }

    /// Estimates the free bytes after compaction. Only three quarters of the garbage count, because compaction skips log segments
    /// that contain little garbage.
    const fn compacted_bytes(self) -> u64 {
        self.free_bytes.saturating_add(self.garbage_bytes / 4 * 3)
    }
}

/// What a node says about one of its disks.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DiskReport {
    /// The disk's space.
    pub space: DiskSpace,
    /// The total size of the log records that are still in use on the disk, if known.
    pub live_bytes: Option<u64>,
    /// The live bytes of each partition that is not empty, or `None` if the disk has not counted them.
    pub partition_bytes: Option<BTreeMap<PartitionId, u64>>,
}

/// The free space of each disk and the size of each partition. By default, every disk is unlimited and every partition is empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Space {
    disks: BTreeMap<DiskId, DiskSpace>,
    /// The size of one member's data, indexed by partition.
    partition_bytes: Vec<u64>,
    /// The minimum size to assume for a partition that is about to move.
    ///
    /// When sizes are only estimated, this is the size of the average partition, in case an estimate is too low. When exact sizes
    /// are known, this is 0.
    pub(crate) needed_min_bytes: u64,
    /// Whether partitions are assumed not to grow during a move, as in a preview.
    is_frozen: bool,
}

impl Space {
    /// Sums up the reports. Disks without one count as unlimited.
    pub fn new(layout: &Layout, reports: &BTreeMap<DiskId, DiskReport>) -> Self {
        let by_index: Vec<_> = layout.disks.iter().map(|it| reports.get(&it.id)).collect();
        let estimate = SizeEstimate::new(layout, &by_index);
        let mut needed_min_bytes = 0;
        let sizes = (0..layout.partition_count()).map(PartitionId).map(|id| {
            let Some(row) = layout.row(id) else { return 0 };
            counted_bytes(layout, &by_index, id, row.deciders()).unwrap_or_else(|| {
                // No disk reported this partition's exact size, so estimate it. In case estimates are too low, make every move
                // reserve at least the average size.
                //
                // That margin is not needed if all of the partition's disks are silent, because the partition then cannot move.
                if row.deciders().iter().any(|it| is_live(&by_index, it)) {
                    needed_min_bytes = estimate.mean_bytes;
                }
                estimate.bytes_of(layout, id)
            })
        });
        Self {
            partition_bytes: sizes.collect(),
            disks: reports.iter().map(|(id, it)| (*id, it.space)).collect(),
            needed_min_bytes,
            is_frozen: false,
        }
    }

    /// A disk's space; `None` if it is unlimited.
    pub fn of(&self, disk: DiskId) -> Option<DiskSpace> {
        self.disks.get(&disk).copied()
    }

    /// Returns how many bytes one member of a partition holds.
    pub fn bytes_of(&self, partition: PartitionId) -> u64 {
        let bytes = self.partition_bytes.get(partition.0 as usize);
        bytes.copied().unwrap_or(0)
    }

    /// Returns the space that a new member of a partition needs, with a margin in case its size is underestimated.
    pub(crate) fn needed_bytes(&self, partition: PartitionId) -> u64 {
        with_overhead(self.bytes_of(partition).max(self.needed_min_bytes))
    }

    /// Returns the space that a move of `partition` probably needs. Unlike `needed_bytes`, this has no margin for a wrong
    /// estimate.
    ///
    /// If there is no better destination, a move may start with only this much free space. The move is reverted if the disk fills
    /// up.
    pub(crate) fn likely_bytes(&self, partition: PartitionId) -> u64 {
        with_overhead(self.bytes_of(partition))
    }

    /// Returns the space to set aside on the destination disk while a partition moves.
    ///
    /// Partitions grow while they move, so this is twice `needed_bytes`. The margin matters because a disk receives many
    /// partitions at once. If it filled up halfway, it would hold a part of each, and none of the moves could finish.
    ///
    /// Previews assume no growth, and use `needed_bytes` as it is.
    pub(crate) fn committed_bytes(&self, partition: PartitionId) -> u64 {
        let factor = if self.is_frozen { 1 } else { 2 };
        self.needed_bytes(partition).saturating_mul(factor)
    }

    /// Returns a clone that assumes that partitions do not grow while they move, for previews.
    pub(crate) fn frozen(&self) -> Self {
        Self {
            is_frozen: true,
            ..self.clone()
        }
    }

    /// Records that a disk has received some bytes, and deleted others.
    pub(crate) fn exchange(&mut self, disk: DiskId, bytes_in: u64, bytes_out: u64) {
        if let Some(space) = self.disks.get_mut(&disk) {
            let free_bytes = space.free_bytes.saturating_add(bytes_out);
            let compacted = bytes_in.saturating_sub(free_bytes.saturating_sub(space.reserve_bytes));
            let compacted = compacted.min(space.garbage_bytes / 4 * 3);
            space.garbage_bytes -= compacted / 3 * 4;
            space.free_bytes = free_bytes.saturating_sub(bytes_in - compacted);
        }
    }
}

/// Returns `bytes` plus one sixteenth, to allow for padding and the disk's index.
fn with_overhead(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / 16)
}

fn report_of<'a>(reports: &[Option<&'a DiskReport>], member: &Member) -> Option<&'a DiskReport> {
    *reports.get(usize::from(member.disk))?
}

fn is_live(reports: &[Option<&DiskReport>], member: &Member) -> bool {
    report_of(reports, member).is_some_and(|it| it.live_bytes.is_some())
}

/// Returns the bytes that a partition takes on one disk, or `None` if no member has reported a size.
///
/// For a replicated partition, the largest reported size is used, because some replicas may lag. For an erasure-coded partition,
/// the mean is used, because some members hold whole chunks besides their fragments.
fn counted_bytes(
    layout: &Layout,
    reports: &[Option<&DiskReport>],
    partition: PartitionId,
    members: &[Member],
) -> Option<u64> {
    let counts = members.iter().filter_map(|member| {
        let counted = report_of(reports, member)?.partition_bytes.as_ref()?;
        Some(counted.get(&partition).copied().unwrap_or(0))
    });
    if layout.code_of(partition).is_none() {
        return counts.max();
    }
    let members = counts.clone().count() as u64;
    counts.fold(0, u64::saturating_add).checked_div(members)
}

/// Partition sizes, estimated from each disk's total usage. If the `STANDARD` class is erasure-coded, its partitions hold nearly
/// all bytes, so they get a separate estimate (`pooled_bytes`).
struct SizeEstimate {
    mean_bytes: u64,
    pooled_bytes: u64,
    other_bytes: u64,
}

/// What one disk holds. `bytes` is the space in use. `pooled` counts the erasure-coded partitions of the `STANDARD` class, and
/// `others` counts all other partitions.
#[derive(Clone, Copy, Default)]
struct Holding {
    bytes: u64,
    pooled: u64,
    others: u64,
}

impl SizeEstimate {
    fn new(layout: &Layout, reports: &[Option<&DiskReport>]) -> Self {
        let mut holdings = vec![Holding::default(); reports.len()];
        for (number, row) in (0..).zip(&layout.rows) {
            let is_pooled = is_in_standard_pool(layout, PartitionId(number));
            for member in row.deciders() {
                if let Some(holding) = holdings.get_mut(usize::from(member.disk)) {
                    holding.pooled += u64::from(is_pooled);
                    holding.others += u64::from(!is_pooled);
                }
            }
        }

        let known = holdings.iter().zip(reports).filter_map(|(held, report)| {
            let bytes = (*report)?.live_bytes?;
            (held.pooled + held.others > 0).then_some(Holding { bytes, ..*held })
        });
        let known: Vec<Holding> = known.collect();
        let sum = |of: &dyn Fn(&Holding) -> u64| known.iter().map(of).fold(0, u64::saturating_add);

        // Estimate the size of an erasure-coded partition. For each disk, divide the used bytes by the number of erasure-coded
        // partitions, and take the median over all disks.
        //
        // The bytes that this estimate leaves unexplained are split evenly among the other partitions.
        let ratios = known
            .iter()
            .filter_map(|it| it.bytes.checked_div(it.pooled));
        let mut ratios: Vec<u64> = ratios.collect();
        ratios.sort_unstable();
        let pooled_bytes = ratios.get(ratios.len() / 2).copied().unwrap_or(0);
        let unexplained = sum(&|it| {
            it.bytes
                .saturating_sub(pooled_bytes.saturating_mul(it.pooled))
        });
        Self {
            mean_bytes: sum(&|it| it.bytes) / sum(&|it| it.pooled + it.others).max(1),
            pooled_bytes,
            other_bytes: unexplained / sum(&|it| it.others).max(1),
        }
    }

    fn bytes_of(&self, layout: &Layout, partition: PartitionId) -> u64 {
        if is_in_standard_pool(layout, partition) {
            self.pooled_bytes
        } else {
            self.other_bytes
        }
    }
}

fn is_in_standard_pool(layout: &Layout, partition: PartitionId) -> bool {
    let pool = layout.pool_of(partition);
    pool.is_some_and(|pool| pool.class.is_none())
}
