//! Decides how much garbage makes a segment worth compacting. The fuller the disk, the lower the threshold. No I/O.
//!
//! The threshold stays high while the amount of live data is steady, that is, while clients only overwrite. Each segment's
//! garbage then keeps growing, so compacting later means copying less.
//!
//! There is no such delay while live data shrinks, because users expect deletes to free space. There is none while live data
//! grows either, as when partitions move to this disk: the space will be needed soon.

/// The percentage of garbage that a segment may keep on a disk with plenty of room.
const PERCENT_MAX: u64 = 40;
/// The lowest threshold for compaction, in percent of garbage per segment. It applies on a disk that is almost full.
///
/// At 2 %, compaction copies at most 49 bytes for each byte that it frees.
const PERCENT_MIN: u64 = 2;
/// The least garbage for which a mostly live segment is compacted.
///
/// A smaller amount may be only the padding between commits. Compaction would not free that, because the copied records are
/// padded too.
const BYTES_MIN: u64 = 64 << 10;

/// An earlier value of a disk's live bytes. The amount of data counts as steady while it stays near this baseline. After a larger
/// change, the baseline is reset once compaction has caught up.
#[derive(Clone, Copy, Debug)]
pub(super) struct LiveLevel(pub(super) u64);

impl LiveLevel {
    /// Whether `live_bytes` is within 5 % of this baseline.
    pub(super) const fn is_near(self, live_bytes: u64) -> bool {
        self.0.abs_diff(live_bytes) <= self.0 / 20
    }
}

/// A segment's garbage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Garbage {
    pub(super) percent: u64,
    pub(super) bytes: u64,
}

/// How much garbage a segment of this disk may contain before it is worth compacting.
#[derive(Clone, Copy, Debug)]
pub(super) struct GarbageThreshold {
    /// The percentage of garbage that a segment may keep.
    ///
    /// On a full disk this is `None`, and `BYTES_MIN` of garbage is enough, however small its percentage. Even deletes need free
    /// space, so small gains matter there.
    percent: Option<u64>,
}

impl GarbageThreshold {
    /// Computes the threshold from how much room the log has left to grow. For example, with 90 GiB written and 10 GiB of room, a
    /// segment may keep 10 % garbage.
    ///
    /// The room is `free_bytes` minus twice `reserve_bytes`. This margin keeps compaction going until the disk is well clear of
    /// being full.
    ///
    /// `is_steady` means that live data is neither growing nor shrinking. The threshold then stays at its maximum until the room
    /// is almost gone.
    pub(super) fn new(
        written_bytes: u64,
        free_bytes: u64,
        reserve_bytes: u64,
        is_steady: bool,
    ) -> Self {
        let room = u128::from(free_bytes.saturating_sub(reserve_bytes.saturating_mul(2)));
        let percent = (room * 100).checked_div(room + u128::from(written_bytes));
        let percent = percent.and_then(|it| u64::try_from(it).ok()).unwrap_or(0);
        let can_wait = is_steady && percent >= PERCENT_MIN;
        let percent = if can_wait { PERCENT_MAX } else { percent };
        let is_full = free_bytes < reserve_bytes;
        Self {
            percent: (!is_full).then_some(percent.clamp(PERCENT_MIN, PERCENT_MAX)),
        }
    }

    pub(super) fn is_exceeded_by(self, garbage: Garbage) -> bool {
        let is_above = self.percent.is_none_or(|most| garbage.percent > most);
        garbage.percent > PERCENT_MAX || (is_above && garbage.bytes >= BYTES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_threshold_falls_with_the_room() {
        const GIB: u64 = 1 << 30;
        // GiB written, GiB free, and the least percentage that is compacted.
        for (written, free, least) in [
            (0, u64::MAX / GIB, 41),
            (50, 52, 41),
            (75, 27, 26),
            (90, 12, 11),
            (10, 2, 3),
            (1_000, 1, 3),
            (1_000, 0, 0),
        ] {
            let threshold = GarbageThreshold::new(written * GIB, free * GIB, GIB, false);
            let least_with = |bytes| {
                (0..=100).find(|&percent| threshold.is_exceeded_by(Garbage { percent, bytes }))
            };
            assert_eq!(least_with(BYTES_MIN), Some(least), "{written}, {free}");
            assert_eq!(least_with(BYTES_MIN - 1), Some(41));
        }
    }
}
