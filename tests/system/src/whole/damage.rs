//! What takes away bytes that a disk had synced: rot, a failed sync, an empty disk in the place of a full one.
//!
//! One replica of each partition may lose what it had. So only one machine's disk is struck, until it is well again and
//! every partition is on all its replicas; then it may be another's turn.

use super::cluster::Cluster;
use super::rest::look;
use crate::random::Random;
use ringfort_engine::disk::Disk as _;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::salvage::{LogItem, LogReader};
use ringfort_ring::id::DiskId;
use std::fmt;
use std::sync::Arc;

/// Whose disk is damaged.
#[derive(Debug, Default)]
pub(super) struct Damage {
    struck: Option<usize>,
    /// Whether it is rotten, or will be.
    is_rotten: bool,
    /// Failures of its syncs that nobody has looked after yet.
    failures: u32,
}

impl Damage {
    /// Which machine may be struck, where that one is wished for.
    pub(super) async fn victim(&mut self, cluster: &Cluster, wished: usize) -> usize {
        let is_open = self.is_rotten || self.failures > 0;
        match self.struck {
            Some(struck) if struck == wished => {}
            Some(struck) if is_open || look(cluster, false).await.is_err() => return struck,
            _ => self.struck = Some(wished),
        }
        wished
    }

    /// The disk rots: only a new one in its place is certainly good again.
    pub(super) fn rots(&mut self) {
        self.is_rotten = true;
    }

    /// The disk is a new one.
    pub(super) fn is_exchanged(&mut self) {
        self.is_rotten = false;
    }

    /// The disk's syncs fail, until somebody looks after it.
    pub(super) fn fails(&mut self) {
        self.failures += 1;
    }

    /// Somebody has.
    pub(super) fn is_looked_after(&mut self) {
        self.failures = self.failures.saturating_sub(1);
    }

    /// Whether a machine's disk was damaged: then it may say that it is lost.
    pub(super) fn has_struck(&self, machine: usize) -> bool {
        self.struck == Some(machine)
    }
}

/// Where a bit of a chunk was flipped.
pub(super) struct Flip {
    pub(super) disk: Option<DiskId>,
    pub(super) file: String,
    pub(super) offset: u64,
}

impl Flip {
    /// Where the record with this bit begins, if it is on that disk.
    pub(super) fn record_on(&self, disk: &SimulatedDisk) -> Option<u64> {
        let log = LogReader::open(Arc::new(disk.clone())).ok()?;
        let log = log.filter(|it| Some(it.ids().0) == self.disk)?;
        let mut segments = log.segments().into_iter();
        let segment = segments.find(|it| LogReader::file_name(*it) == self.file)?;
        let mut starts = Vec::new();
        let mut note = |item: LogItem| {
            if let LogItem::Record(record) = item {
                starts.push(record.location.position.offset);
            }
            true
        };
        log.scan(segment, &mut note).ok()?;
        starts.into_iter().filter(|it| *it <= self.offset).max()
    }
}

/// What stands in a disk's segments at a moment, and is to rot.
pub(super) struct Written {
    platter: SimulatedDisk,
    /// Names of segments, and how far each is written.
    ends: Vec<(String, u64)>,
}

impl fmt::Debug for Written {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.ends).finish()
    }
}

impl Written {
    /// What stands there now.
    pub(super) fn on(platter: &SimulatedDisk) -> Self {
        let names = platter.list().unwrap_or_default().into_iter();
        let segments = names.filter(|name| name.starts_with("segment-"));
        let end = |name: &String| {
            let bytes = platter.bytes(name)?;
            let last = bytes.iter().rposition(|byte| *byte != 0)?;
            u64::try_from(last + 1).ok()
        };
        Self {
            platter: platter.clone(),
            ends: segments
                .filter_map(|name| end(&name).map(|end| (name, end)))
                .collect(),
        }
    }

    /// Flips some bits of it. Segments that are gone by now have none.
    pub(super) fn rot(&self, random: &mut Random) {
        if self.ends.is_empty() {
            return;
        }
        for _ in 0..random.between(1, 30) {
            let (name, end) = &self.ends[random.index(self.ends.len())];
            let (offset, bit) = (random.below(*end), random.below(8));
            let bit = u8::try_from(bit).unwrap_or(0);
            self.platter.flip_bit(name, offset, bit);
        }
    }
}
