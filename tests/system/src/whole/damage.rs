//! What takes away bytes that a disk had synced: rot, bad sectors, a failed sync, an empty disk in the place of a full one.
//!
//! One replica of each partition may lose what it had. So only one disk is struck, until it is well again and
//! every partition is on all its replicas; then it may be another's turn.

use super::cluster::{Bay, Cluster};
use super::index_folder::INDEXES;
use super::rest::look;
use crate::random::Random;
use ringfort_engine::disk::Disk as _;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_ring::layout::Member;
use std::fmt;
use std::time::Duration;
use tokio::time::timeout;

pub(super) const SECTOR_BYTES: u64 = 4_096;
/// The sizes in which kernels load files into the page cache.
pub(super) const FOLIO_BYTES: [u64; 4] = [SECTOR_BYTES, 16 << 10, 64 << 10, 1 << 20];

/// Whose disk is damaged.
#[derive(Debug, Default)]
pub(super) struct Damage {
    struck: Option<Bay>,
    /// Whether it is rotten, or will be.
    is_rotten: bool,
    /// Failures of its syncs that nobody has looked after yet.
    failures: u32,
}

impl Damage {
    /// Which disk may be struck, where that one is wished for.
    pub(super) async fn victim(&mut self, cluster: &Cluster, wished: Bay) -> Bay {
        let is_open = self.is_rotten || self.failures > 0;
        match self.struck {
            Some(struck) if struck == wished => {}
            Some(struck) if is_open || !is_whole(cluster).await => return struck,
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

    /// The disk whose syncs may fail.
    pub(super) fn failing(&self) -> Option<Bay> {
        self.struck.filter(|_| self.failures > 0)
    }
}

/// Whether another loss on this machine could cost a partition a second replica.
///
/// A new disk usually takes the place of the lost one. But if too few nodes have a weight, it can join a partition beside it.
pub(super) fn risks_second_replica(cluster: &Cluster, machine: usize) -> bool {
    let Some(layout) = cluster.layout() else {
        return false;
    };
    let node = cluster.machines[machine].lock().id;
    let bays = cluster.machines[machine].lock().disks().count();
    let is_own = |disk| layout.node_of(disk).is_some_and(|it| it.id == node);
    let holding = (layout.disks.iter()).filter(|it| is_own(it.id) && layout.has_partitions(it.id));
    let misses_a_holder = holding.count() > bays;

    let has_two = |members: &[Member]| {
        let replicas = layout.replicas_of(members);
        replicas.iter().filter(|it| is_own(it.disk)).count() > 1
    };
    misses_a_holder
        && layout.rows.iter().any(|row| {
            let (old, new) = row.members.sets();
            has_two(old) || has_two(new)
        })
}

/// A disk that hangs gives no answer.
async fn is_whole(cluster: &Cluster) -> bool {
    let looked = timeout(Duration::from_millis(100), look(cluster, false));
    matches!(looked.await, Ok(Ok(())))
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

    /// Flips some bits of it, and returns whether any was still there.
    pub(super) fn rot(&self, random: &mut Random) -> bool {
        if self.ends.is_empty() {
            return false;
        }
        let mut has_hit = false;
        for _ in 0..random.between(1, 30) {
            let (name, end) = &self.ends[random.index(self.ends.len())];
            let (offset, bit) = (random.below(*end), random.below(8));
            let bit = u8::try_from(bit).unwrap_or(0);
            has_hit |= self.platter.flip_bit(name, offset, bit);
        }
        has_hit
    }

    /// Makes a few runs of its sectors unreadable, and sometimes a sector of the index. Returns the runs.
    pub(super) fn spoil_sectors(&self, random: &mut Random) -> Vec<String> {
        let len_of = |name: &str| self.platter.bytes(name).map_or(0, |it| it.len() as u64);
        // The last sector of a segment may hold newer commits by now.
        let mut files = self.ends.clone();
        files.retain(|(name, end)| len_of(name).min(*end) >= SECTOR_BYTES);
        self.platter.set_folio_bytes(random.pick(&FOLIO_BYTES));

        let mut runs = Vec::new();
        for _ in 0..files.len().min(1 + random.index(3)) {
            let (name, end) = &files[random.index(files.len())];
            let sectors = end / SECTOR_BYTES;
            let first = random.below(sectors);
            let after = sectors.min(first + random.pick(&[1, 1, 2, 32]));
            runs.push((name.as_str(), first * SECTOR_BYTES..after * SECTOR_BYTES));
        }
        for name in INDEXES {
            if len_of(name) > 0 && random.chance(200) {
                let at = random.below(len_of(name));
                runs.push((name, at..at + 1));
            }
        }
        for (name, bytes) in &runs {
            self.platter.spoil(name, bytes.clone());
        }
        runs.iter().map(|it| format!("{it:?}")).collect()
    }
}
