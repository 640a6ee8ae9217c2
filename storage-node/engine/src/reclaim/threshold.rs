//! How much garbage makes a segment worth compacting. The less room a disk has, the more copying its space is worth. Pure.
//!
//! While overwrites only replace data, a segment's garbage keeps growing, so waiting saves copies. If the data shrinks, its owner
//! expects the space back, and if it grows, as in a move, it will need that space soon.

/// The percentage of garbage that a segment may keep on a disk with plenty of room.
const PERCENT_MAX: u64 = 40;
/// The percentage of garbage that a segment may keep on a disk that is almost full. It limits the bytes copied to 49 for each one
/// freed.
const PERCENT_MIN: u64 = 2;
/// Less garbage than this may be only the padding of commits, which a copy would have again.
const BYTES_MIN: u64 = 64 << 10;

/// A disk's live bytes when compaction last caught up with their growth or decline.
#[derive(Clone, Copy, Debug)]
pub(super) struct LiveLevel(pub(super) u64);

impl LiveLevel {
    /// Whether they have changed by at most 5 % since.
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

/// The garbage that segments may keep on one disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct GarbageThreshold {
    /// `None` on a full disk, where deletes are waiting.
    percent: Option<u64>,
}

impl GarbageThreshold {
    /// A segment may keep as large a share of garbage as the log has of room to grow. That room ends at twice the reserve, so
    /// compaction stops only when the disk is well clear of it. If the amount of data `is_steady`, it waits until the room is gone.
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
