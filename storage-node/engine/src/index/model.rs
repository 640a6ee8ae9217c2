//! A randomised test of the index. It mixes checkpoints, long-lived snapshots, and copying the index to a new file. The disk may
//! fail any call or lose power.
//!
//! An open snapshot must keep returning the same data, or report that it is no longer valid.
//!
//! A new snapshot must show exactly one checkpoint. That is either the last successful checkpoint, or a later one that took
//! effect despite reporting an error.
//!
//! A transient error must never be reported as damage.

#![allow(clippy::unwrap_used, reason = "test code")]

use super::facts::{CheckpointFacts, SegmentEntry, Stamp, TableCounts};
use super::lists::{Leaf, ListKind, may_hold_garbage};
use super::place::IndexPlace;
use super::redb_index::RedbIndex;
use super::redb_snapshot::RedbSnapshot;
use super::rows::{RowEntry, RowTable};
use super::table::Memtable;
use super::{IndexBatch, IndexError, RowList};
use crate::disk::Disk;
use crate::disk::simulated::{Random, SimulatedDisk};
use crate::segment::location::{Location, Position};
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{DiskId, Epoch, PartitionId};
use ringfort_wire::glance::mentions_uploads;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// The contents of an index: the state of each row by key, and the number of the checkpoint.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Said {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    checkpoint: u64,
}

fn row(tag: u64, len: usize) -> RowEntry {
    let location = Location {
        position: Position {
            segment: 1,
            offset: tag,
        },
        meta_len: 1,
        payload_len: 1,
    };

    let mut state = vec![tag.to_le_bytes()[0]; len];
    if let Some(head) = state.get_mut(1) {
        *head = u8::from(!tag.is_multiple_of(3));
    }
    if tag.is_multiple_of(5)
        && let Some(start) = state.first_chunk_mut::<3>()
    {
        // These bytes encode the start of a key's state that has no current object and one open multipart upload.
        *start = [1, 0, 1];
    }

    RowEntry {
        partition: PartitionId(1),
        epoch: Epoch(1),
        ballot: Ballot::ZERO,
        sequence: tag,
        location,
        state: Bytes::from(state),
    }
}

/// Asserts that the lists agree with `rows`. Returns `false`, and checks nothing, if the lists are marked as incomplete.
fn check_lists(snapshot: &RedbSnapshot, rows: &[(Vec<u8>, RowEntry)]) -> Result<bool, IndexError> {
    let all = (Bound::Unbounded, Bound::Unbounded);
    if !snapshot.has_lists()? {
        return Ok(false);
    }

    let mut listed = BTreeSet::new();
    for leaf in 0..32 {
        let leaf = Leaf {
            partition: PartitionId(1),
            leaf,
            kind: ListKind::Object,
        };
        for (key, _) in snapshot.leaf(leaf, all, usize::MAX)? {
            assert_eq!(Leaf::of(ListKind::Object, &key, leaf.partition), leaf);
            listed.insert(key);
        }
    }
    assert!(listed.iter().eq(rows.iter().map(|(key, _)| key)));

    let bare = rows.iter().filter(|(_, row)| may_hold_garbage(&row.state));
    let listed = snapshot.listed_rows(RowList::Bare, all, usize::MAX)?;
    assert!(listed.iter().eq(bare));
    let uploads = rows.iter().filter(|(_, row)| mentions_uploads(&row.state));
    assert!(
        snapshot
            .listed_rows(RowList::Uploads, all, usize::MAX)?
            .iter()
            .eq(uploads)
    );
    Ok(true)
}

fn read(snapshot: &RedbSnapshot) -> Result<Said, IndexError> {
    let all = (Bound::Unbounded, Bound::Unbounded);
    let rows = snapshot.rows(RowTable::Objects, all, usize::MAX)?;
    let checkpoint = snapshot.checkpoint()?.map_or(0, |it| it.next_sequence);
    assert_eq!(snapshot.segments()?.len() as u64, checkpoint.min(3));
    check_lists(snapshot, &rows)?;
    Ok(Said {
        rows: rows
            .into_iter()
            .map(|(key, row)| (key, row.state.to_vec()))
            .collect(),
        checkpoint,
    })
}

struct Run {
    seed: u64,
    disk: SimulatedDisk,
    random: Random,
    index: RedbIndex,
    /// The contents that the index has now.
    said: Said,
    /// The contents that the index should have after the next checkpoint. `table` holds the changes that lead there.
    wanted: Said,
    table: Memtable,
    held: Vec<(RedbSnapshot, Said)>,
}

/// Counts the situations that the runs are meant to cover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Happened {
    checkpoints: u64,
    failed: u64,
    over: u64,
    renewed: u64,
    cuts: u64,
    listed: u64,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed.wrapping_mul(0x5851_f42d_4c95_7f2d));
        let disk = SimulatedDisk::new(seed);
        let index = open(&disk, &mut random);
        Self {
            seed,
            disk,
            random,
            index,
            said: Said::default(),
            wanted: Said::default(),
            table: Memtable::default(),
            held: Vec::new(),
        }
    }

    fn change(&mut self) {
        for _ in 0..self.random.below(30) {
            let key = vec![0, self.random.next_u64().to_le_bytes()[0] % 64];
            let tag = self.random.next_u64();
            if self.random.chance(1, 4) {
                self.wanted.rows.remove(&key);
                self.table.set_row(RowTable::Objects, key, None);
                continue;
            }
            let len = usize::try_from(self.random.below(3_000)).unwrap();
            let row = row(tag, len);
            self.wanted.rows.insert(key.clone(), row.state.to_vec());
            self.table.set_row(RowTable::Objects, key, Some(row));
        }
    }

    /// Randomly sets up a fault for the next operation: a full disk, a failed write or failed reads.
    fn disturb(&mut self) {
        match self.random.below(8) {
            0 | 1 => {
                let room = self.random.below(60_000);
                self.disk.set_capacity(Some(self.disk.used_bytes() + room));
            }
            2 | 3 => self.disk.fail_after(1 + self.random.below(12)),
            4 => self.disk.fail_next_reads(1 + self.random.below(12)),
            _ => {}
        }
    }

    /// Returns `false` if a sync has failed, after which the disk cannot be trusted. Panics if the index reports damage.
    fn is_trusted<T>(&self, result: &Result<T, IndexError>) -> bool {
        if let Err(IndexError::Doubt(why)) = result {
            panic!("seed {}: {why}", self.seed);
        }
        !matches!(result, Err(IndexError::Sync(_)))
    }

    fn checkpoint(&mut self, happened: &mut Happened) -> bool {
        let with_lists = self.random.chance(19, 20);
        self.checkpoint_by(
            |index, changes| {
                changes.with_lists = with_lists;
                index.write(changes)
            },
            happened,
        )
    }

    fn checkpoint_by(
        &mut self,
        write: impl FnOnce(&RedbIndex, &mut IndexBatch<'_>) -> Result<(), IndexError>,
        happened: &mut Happened,
    ) -> bool {
        self.wanted.checkpoint = self.said.checkpoint + 1;
        let segments = (0..self.wanted.checkpoint.min(3))
            .map(|number| (number, Some(SegmentEntry::default())));
        let mut changes = IndexBatch {
            table: &self.table,
            facts: Vec::new(),
            digests: Vec::new(),
            segments: segments.collect(),
            checkpoint: CheckpointFacts {
                disk_id: DiskId([1; 16]),
                position: Position::default(),
                next_sequence: self.wanted.checkpoint,
                counts: TableCounts::default(),
                is_rebuilding: false,
                stamp: Stamp::default(),
            },
            sums: None,
            with_lists: true,
        };

        let written = write(&self.index, &mut changes);
        if written.is_ok() {
            happened.checkpoints += 1;
            self.said = self.wanted.clone();
            self.table = Memtable::default();
        } else {
            happened.failed += 1;
        }
        self.is_trusted(&written)
    }

    /// Lets the disk work again, and asserts that a new snapshot shows either the last successful checkpoint or the one that
    /// failed. Returns `false` if a sync fails.
    fn look(&mut self) -> bool {
        self.disk.set_capacity(None);
        self.disk.fail_next_reads(0);
        let revived = self.index.reopen_if_failed();
        if !self.is_trusted(&revived) {
            return false;
        }
        revived.unwrap();
        let found = read(&self.index.snapshot().unwrap()).unwrap();
        assert!(
            found == self.said || found == self.wanted,
            "seed {}: another story",
            self.seed
        );
        self.said = found;
        true
    }

    fn read_held(&mut self, happened: &mut Happened) {
        let seed = self.seed;
        self.held.retain(|(snapshot, said)| match read(snapshot) {
            Ok(found) => {
                assert_eq!(found, *said, "seed {seed}: a moment has changed");
                true
            }
            Err(IndexError::Transient(_)) => {
                happened.over += 1;
                false
            }
            Err(error) => panic!("seed {seed}: {error:?}"),
        });
    }

    /// Performs one random action. Returns `false` if a failed sync has ended the run.
    fn step(&mut self, happened: &mut Happened) -> bool {
        self.change();
        if self.random.chance(1, 3) {
            self.disturb();
            let entries = usize::try_from(1 + self.random.below(40)).unwrap();
            let listed = self.index.list_on(entries, self.random.chance(9, 10));
            if !self.is_trusted(&listed) {
                return false;
            }
            happened.listed += u64::from(listed == Ok(true));
            // Cancel the fault, in case the operation finished before reaching it.
            self.disk.fail_after(u64::MAX / 2);
            if !self.look() {
                return false;
            }
        }

        match self.random.below(10) {
            0..4 => {
                self.disturb();
                if !self.checkpoint(happened) {
                    return false;
                }
            }
            4 | 5 => {
                if let Ok(snapshot) = self.index.snapshot() {
                    self.held.push((snapshot, self.said.clone()));
                }
            }
            6 | 7 => {
                self.read_held(happened);
                let (held, mut is_disturbed) = (self.held.len(), false);
                for _ in 0..self.random.below(10) {
                    if self.random.chance(1, 10) {
                        self.disturb();
                        is_disturbed = true;
                    }
                    let renewed = self.index.renew_on();
                    if !self.is_trusted(&renewed) {
                        return false;
                    }
                    match renewed {
                        Ok(has_more) => happened.renewed += u64::from(!has_more),
                        Err(_) => self.index.stop_renewal(),
                    }
                }
                self.disk.fail_after(u64::MAX / 2);
                if !is_disturbed {
                    self.read_held(happened);
                    assert_eq!(
                        self.held.len(),
                        held,
                        "seed {}: a copy ended a read",
                        self.seed
                    );
                }
            }
            8 => {
                let found = read(&self.index.reread().unwrap()).unwrap();
                assert_eq!(found, self.said, "seed {}", self.seed);
            }
            _ => {
                happened.cuts += 1;
                self.disk.crash_after(1 + self.random.below(20));
                // The results do not matter, because the power is about to fail.
                drop(self.index.renew_on());
                self.checkpoint(happened);
                self.held.clear();
                self.disk.crash();
                self.index = open(&self.disk, &mut self.random);
            }
        }

        self.read_held(happened);
        self.look()
    }
}

/// Opens the index, at random either without a cache or with one that holds everything.
fn open(disk: &SimulatedDisk, random: &mut Random) -> RedbIndex {
    let cache_bytes = if random.chance(1, 2) { 0 } else { 1 << 20 };
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let place = IndexPlace::new(&disk, None, random.chance(1, 2));
    RedbIndex::open(place, cache_bytes).unwrap()
}

/// Older Ringfort versions update the index's rows but not its secondary lists. After such a version has written a checkpoint,
/// the lists must be recognised as stale and rebuilt.
#[test]
fn lists_that_another_release_left_behind_are_made_anew() {
    let mut run = Run::new(1);
    let mut happened = Happened::default();
    let has_lists = |run: &Run| {
        let snapshot = run.index.snapshot().unwrap();
        let all = (Bound::Unbounded, Bound::Unbounded);
        let rows = snapshot.rows(RowTable::Objects, all, usize::MAX).unwrap();
        check_lists(&snapshot, &rows).unwrap()
    };
    let this = |index: &RedbIndex, changes: &mut IndexBatch<'_>| index.write(changes);
    let first = |index: &RedbIndex, changes: &mut IndexBatch<'_>| {
        index.handle_to_write().unwrap().write_to_copy(changes)
    };
    run.change();
    assert!(run.checkpoint_by(this, &mut happened) && has_lists(&run));
    run.change();
    assert!(run.checkpoint_by(first, &mut happened) && !has_lists(&run));
    run.change();
    assert!(run.checkpoint_by(this, &mut happened) && !has_lists(&run));
    // Keep changing rows during the rebuild, both before and after the key that it has reached.
    while run.index.list_on(5, true).unwrap() {
        run.change();
        assert!(run.checkpoint_by(this, &mut happened));
    }
    assert!(has_lists(&run) && run.said.rows.len() > 10);
}

#[test]
fn moments_keep_their_word_whatever_fails() {
    let number = |name: &str| std::env::var(name).ok().and_then(|it| it.parse().ok());
    let first: u64 = number("RINGFORT_SEED").unwrap_or(0);
    let count: u64 = number("RINGFORT_SEEDS").unwrap_or(150);
    let mut happened = Happened::default();
    for seed in first..first + count {
        let mut run = Run::new(seed);
        for _ in 0..40 {
            if !run.step(&mut happened) {
                break;
            }
        }
    }
    let Happened {
        checkpoints,
        failed,
        over,
        renewed,
        cuts,
        listed,
    } = happened;
    let least = checkpoints.min(failed).min(over).min(renewed).min(cuts);
    let least = least.min(listed);
    assert!(count < 100 || least > 10, "{happened:?}");
}
