//! Models the time that reads spend seeking on a simulated spinning disk. Writes are not modelled here: the simulation that
//! drives the engine decides how long each commit takes.

use super::{Inode, SimulatedDisk};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// A read that starts at most this far after the previous one needs no seek. The value is small because simulations use small
/// records.
const NEAR_BYTES: u64 = 2 << 10;
/// How many prefetched ranges stay cached.
const CACHED_RANGES: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Arm {
    pub(super) seek_time: Duration,
    pub(super) busy: Duration,
    at: (Inode, u64),
    cached: VecDeque<(Inode, Range<u64>)>,
}

impl Arm {
    pub(super) fn read(&mut self, file: Inode, bytes: &Range<u64>) {
        let mut cached = self.cached.iter().filter(|(of, _)| *of == file);
        if cached.any(|(_, it)| it.start <= bytes.start && bytes.end <= it.end) {
            return;
        }
        let (last, end) = std::mem::replace(&mut self.at, (file, bytes.end));
        if last != file || !(end..=end + NEAR_BYTES).contains(&bytes.start) {
            self.busy += self.seek_time;
        }
    }

    pub(super) fn prefetch(&mut self, file: Inode, bytes: Range<u64>) {
        if !self.seek_time.is_zero() {
            self.read(file, &bytes);
            self.cached.push_front((file, bytes));
            self.cached.truncate(CACHED_RANGES);
        }
    }
}

impl SimulatedDisk {
    /// Makes every read take `seek_time`, unless it was prefetched or starts shortly after the end of the previous read. The disk
    /// reports that it spins unless `seek_time` is zero.
    pub fn set_seek_time(&self, seek_time: Duration) {
        let arm = &mut self.world.lock().arm;
        arm.seek_time = seek_time;
        arm.cached.clear();
    }
}
