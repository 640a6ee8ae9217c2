//! How many bytes may be under way to a remote. Pure.
//!
//! A break loses what is under way. So the window is a small share of what the line has lately carried between two breaks, and the
//! bytes sent twice stay below that share. It also shrinks while requests take long, so that silence means a dead connection.

use std::time::Duration;

const MIB: u64 = 1 << 20;
const BYTES_MIN: u64 = MIB / 2;
const BYTES_MAX: u64 = 128 * MIB;
const BYTES_FIRST: u64 = 8 * MIB;
/// The distance between two breaks, in windows.
const SHARE: u64 = 6;
const PIECE_BYTES_MAX: u64 = 8 * MIB;
/// Longer pieces are a multiple of this, so that the destination's chunks are full.
const CHUNK_BYTES: u64 = 4 * MIB;
const SLOW: Duration = Duration::from_secs(4);

/// Each lane has a window of its own, so small bodies never wait behind large ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    Small,
    Large,
}

#[derive(Debug)]
pub(crate) struct Window {
    /// The bytes that have arrived since the last break.
    run_bytes: u64,
    /// The moving average of the earlier runs.
    mean_run_bytes: u64,
    /// What the line carries in a few seconds.
    speed_bytes: u64,
    breaks: u64,
    under_way: [u64; 2],
}

impl Window {
    pub(crate) fn new(bytes_per_second: Option<u64>) -> Self {
        Self {
            run_bytes: 0,
            mean_run_bytes: SHARE * BYTES_FIRST,
            speed_bytes: bytes_per_second
                .map_or(BYTES_FIRST, |it| it.clamp(BYTES_MIN, BYTES_FIRST)),
            breaks: 0,
            under_way: [0; 2],
        }
    }

    fn bytes(&self) -> u64 {
        let share = self.run_bytes.max(self.mean_run_bytes) / SHARE;
        share.min(self.speed_bytes).max(BYTES_MIN)
    }

    /// The size of the next piece.
    pub(crate) fn piece_bytes(&self) -> u64 {
        match self.bytes() / 2 {
            bytes if bytes < CHUNK_BYTES => bytes,
            bytes => (bytes - bytes % CHUNK_BYTES).min(PIECE_BYTES_MAX),
        }
    }

    /// Whether a request of this size will probably arrive.
    pub(crate) fn tolerates(&self, bytes: u64) -> bool {
        self.breaks == 0 || bytes <= self.run_bytes.max(self.mean_run_bytes) / 4
    }

    /// How often the line has broken. Requests that fail together count once.
    pub(crate) const fn breaks(&self) -> u64 {
        self.breaks
    }

    /// Takes room for a request, if there is any. An empty lane takes any size.
    pub(crate) fn take(&mut self, lane: Lane, bytes: u64) -> bool {
        // Small bodies are cheap to repeat, and need many at once to fill a long line.
        let is_generous = lane == Lane::Small && self.breaks == 0;
        let limit = self.bytes() * if is_generous { 4 } else { 1 };
        let under_way = &mut self.under_way[lane as usize];
        let has_room = *under_way == 0 || *under_way + bytes <= limit;
        *under_way += if has_room { bytes } else { 0 };
        has_room
    }

    pub(crate) fn release(&mut self, lane: Lane, bytes: u64) {
        self.under_way[lane as usize] -= bytes;
    }

    pub(crate) fn note_arrival(&mut self, bytes: u64, took: Duration) {
        self.run_bytes = self.run_bytes.saturating_add(bytes);
        if took > SLOW {
            self.speed_bytes = self.speed_bytes.saturating_sub(bytes / 2).max(BYTES_MIN);
        } else if took < SLOW / 2 {
            self.speed_bytes = (self.speed_bytes + bytes / 2).min(BYTES_MAX);
        }
    }

    /// Notes the failure of a request that began after `breaks` breaks.
    pub(crate) fn note_break(&mut self, breaks: u64) {
        if breaks == self.breaks {
            self.mean_run_bytes = self.mean_run_bytes.midpoint(self.run_bytes);
            (self.run_bytes, self.breaks) = (0, breaks + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes that 1 GiB costs if the window is always full, and every break loses all of it.
    fn cost(break_every: u64) -> u64 {
        let (mut window, mut arrived, mut sent) = (Window::new(None), 0, 0);
        while arrived < 1 << 30 {
            let (piece, mut taken) = (window.piece_bytes(), 0);
            while window.take(Lane::Large, piece) {
                taken += piece;
            }
            window.release(Lane::Large, taken);
            let left = break_every - sent % break_every;
            sent += taken.min(left);
            if taken < left {
                window.note_arrival(taken, Duration::from_millis(200));
                arrived += taken;
            } else {
                let breaks = window.breaks();
                window.note_break(breaks);
                window.note_break(breaks);
            }
        }
        sent
    }

    #[test]
    fn breaks_cost_a_small_share_however_frequent_they_are() {
        for break_every in [3, 8, 24, 25, 100, 700] {
            let cost = cost(break_every * MIB);
            assert!(cost < (5 << 30) / 4, "{break_every}: {cost}");
        }
    }

    #[test]
    fn a_full_lane_leaves_room_in_the_other() {
        let mut window = Window::new(None);
        assert!(window.take(Lane::Large, 5 << 30));
        assert!(!window.take(Lane::Large, 1));
        assert!(window.take(Lane::Small, MIB));
    }
}
