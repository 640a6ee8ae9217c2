//! The first phase of recovery, which loads the state of the last checkpoint from the index.
//!
//! This phase reads two more files. The anchor holds the disk's ids and the log's synced position. The inventory lists the
//! segments that must exist.

use super::holes::{placeholder, rest_of};
use super::rebuild::{OldIndex, Rebuild};
use super::removals::{ContestedKeys, Removals};
use super::stored::StoredState;
use super::{Recovery, Stop, io_failure, lost};
use crate::anchor::{ANCHOR_NAME, Anchor, AnchorFacts};
use crate::checkpoint::Checkpointer;
use crate::disk::Disk;
use crate::disk::handle_cache::FileHandleCache;
use crate::disk::watchdog::Watchdog;
use crate::hole_list;
use crate::index::IndexError;
use crate::index::digest::Digests;
use crate::index::facts::{SegmentEntry, Stamp};
use crate::index::place::IndexPlace;
use crate::index::redb_index::{INDEX_NAME, RENEWED_NAME, RedbIndex};
use crate::index::table::Memtable;
use crate::inventory::{Inventory, RecordedStart};
use crate::pin::{LogFacts, PinFile, PinSlot, remove_if_there};
use crate::scrub::{CorruptLocation, check_small_index};
use crate::segment::file::{HEADER_LEN, SegmentFile, segment_name, segment_number};
use crate::segment::location::Position;
use crate::segments::Segments;
use crate::store::{Facts, SegmentState, State, Store};
use crate::strays;
use crate::sums::Sums;
use crate::types::{EngineError, EngineOptions, RecoveryReport};
use crate::write_gate::WriteGate;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_wire::locks::{Mutex, RwLock};
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

impl Recovery {
    /// Loads the state of the last checkpoint. A rebuild starts from an empty index instead.
    pub(super) fn begin(
        disk: &Arc<dyn Disk>,
        watchdog: &Arc<Watchdog>,
        options: &EngineOptions,
        rebuild: Option<&Rebuild>,
    ) -> Result<Self, Stop> {
        let names = &disk.list().map_err(io_failure("list the data folder"))?;
        let anchor = open_anchor(&**disk)?;
        let AnchorFacts {
            disk_id, cluster, ..
        } = anchor.facts;
        let mut numbers = BTreeSet::from_iter(names.iter().filter_map(|it| segment_number(it)));
        let inventory = Inventory::read(&**disk)?;
        let anchored = Some(anchor.facts.synced);
        let mut strays = strays::find(
            &**disk,
            (disk_id, cluster),
            anchored,
            inventory.as_ref(),
            &numbers,
        )
        .map_err(io_failure("find the segments of the log"))?;
        let newest = numbers.difference(&strays).max().copied();
        numbers.retain(|it| Some(*it) <= newest);
        let log = LogFacts {
            cluster,
            start: inventory.as_ref().and_then(Inventory::start),
            end: newest.filter(|it| strays.last() > Some(it)),
        };
        let mut listed_holes =
            hole_list::read(&**disk).map_err(io_failure("read the list of holes"))?;

        let (place, has_index) = IndexPlace::find(disk, options, inventory.as_ref())?;
        remove_if_there(&*place.folder, RENEWED_NAME)
            .map_err(io_failure("remove an unfinished index"))?;
        let mut old_index = OldIndex::default();
        if let Some(rebuild) = rebuild.filter(|_| has_index) {
            let read = OldIndex::read(&place, options, disk_id, inventory.as_ref(), &numbers);
            old_index = rebuild.set_aside(read, &place)?;
        }
        let is_index_away = rebuild.is_some_and(|it| !it.is_in_doubt)
            && !(has_index || place.is_moved)
            && inventory.as_ref().is_some_and(|it| it.is_index_moved);
        let name = rebuild.map_or(INDEX_NAME, |_| RENEWED_NAME);
        let index = RedbIndex::open_as(name, place, options.index_cache_bytes)?;
        let stored = StoredState::read(&index)?;

        if !strays.is_empty() {
            // The inventory may omit a segment that is garbage now, although the last checkpoint or a backup's pin still needs it.
            let pinned = PinFile::held_segments(&**disk, log).map_err(io_failure("read a pin"))?;
            let listed = stored.iter().flat_map(|it| it.segments.keys());
            let needed = BTreeSet::from_iter(listed.chain(&old_index.listed).chain(&pinned));
            // A replay takes any gap for a hole. Compaction deletes nothing that the checkpoint has not passed.
            let replayed_from = stored.as_ref().map(|it| it.checkpoint.position.segment);
            // A lost segment can return at any time if the index tells which of its rows were deleted.
            let can_sift = stored.is_some() || old_index.trusted.is_some();
            let is_needed = |number: &u64| {
                needed.contains(number)
                    || replayed_from.is_some_and(|from| *number >= from)
                    || (can_sift && listed_holes.contains(&placeholder(*number)))
            };
            strays.retain(|it| !(is_needed(it) && numbers.contains(it)));
            numbers.retain(|it| !strays.contains(it));
            strays::set_aside_at_start(&**disk, &strays, newest.as_ref())
                .map_err(io_failure("set aside a segment"))?;
        }

        let mut report = RecoveryReport {
            is_anchor_slot_bad: anchor.is_slot_bad,
            index_rebuilt: rebuild.map(|it| it.why.clone()),
            ..RecoveryReport::default()
        };
        let stamp = new_run(options.boot, &anchor, inventory.as_ref());
        let mut state = empty_state(stamp, numbers.first().copied().unwrap_or(0));
        let files = FileHandleCache::new(Arc::clone(disk), options.segments_open);
        let mut segments = SegmentLoader::new(&files, &anchor, &numbers);
        let is_rebuild = stored.is_none();
        if let Some(stored) = stored {
            if let Some(why) = stored.reason_to_distrust(disk_id, inventory.as_ref()) {
                return Err(Stop::Doubt(why.to_owned()));
            }
            let is_whole_file = |it: &&CorruptLocation| **it == rest_of(it.segment, 0);
            if (listed_holes.iter().filter(is_whole_file)).any(|it| numbers.contains(&it.segment)) {
                return Err(Stop::Doubt("a missing segment has returned".to_owned()));
            }
            check_small_index(&index)?;
            segments.load_listed(&stored, &mut state)?;
            stored.load_into(&mut state);
        } else {
            // A missing segment is a new hole for as long as its removals have not been written again.
            let awaited = inventory
                .as_ref()
                .map(|it| it.missing(&numbers))
                .unwrap_or_default();
            listed_holes.retain(|it| !awaited.contains(&it.segment));
            // Continue the old index's numbers, so that the inventory can trust both indexes until the new one is in place.
            state.stored_stamp = old_index.stamp.unwrap_or(stamp);
            state.stamp.number = state.stored_stamp.number;
            if !has_index && report.index_rebuilt.is_none() && !numbers.is_empty() {
                report.index_rebuilt = Some("there is no index file".to_owned());
            }
        }

        let is_inventory_outdated = (inventory.as_ref())
            .is_some_and(|it| it.segments.is_empty() || !it.missing(&numbers).is_empty());
        segments.load_unlisted(&mut state)?;
        skip_used_sequences(&mut state);
        let SegmentLoader { missing, gone, .. } = segments;
        report.missing_segments = missing.iter().map(|(number, _)| *number).collect();

        let from = state.applied;
        let known = anchor.facts.synced.max(from);
        let store = Arc::new(Store {
            disk: Arc::clone(disk),
            files,
            disk_id,
            cluster,
            options: options.clone(),
            index: Arc::new(index),
            watchdog: Arc::clone(watchdog),
            index_doubt: Mutex::new(None),
            state: RwLock::new(state),
            apply_gate: Mutex::new(()),
            compacting: Mutex::new(None),
            is_spare: false.into(),
            is_alone: options.layout.is_alone.into(),
            catalog_copy: Default::default(),
            synced: Mutex::new(known),
            anchor: Mutex::new(anchor),
            inventory: Mutex::new(inventory),
            tombstone_runs: Mutex::default(),
            gate: WriteGate::new(),
            pin: PinSlot::load(&**disk, names, log)?,
            counters: Default::default(),
            syncs: Default::default(),
            gone,
        });
        Ok(Self {
            old_index,
            is_index_away,
            listed_holes,
            is_rebuild,
            missing,
            is_inventory_outdated,
            ..Self::new(store, from, report)
        })
    }

    /// Stores the current run id in the disk's inventory file, and records this start there for a later restore.
    ///
    /// The run id changes each time the disk is opened, and every checkpoint of the index carries it. The next start compares the
    /// two, to detect an index that belongs to a clone of this disk.
    ///
    /// Call this before changing the log or writing a checkpoint. Until then the inventory holds the previous run id, which a clone
    /// may share. After a crash, the disk could accept that clone's index although their logs now differ.
    pub(super) fn record_run(&self) -> Result<(), EngineError> {
        let mut inventory = self.store.inventory.lock();
        let Some(inventory) = &mut *inventory else {
            return Ok(());
        };
        let state = self.store.state.read();
        inventory.oldest = self.old_index.stamp.unwrap_or(state.stored_stamp);
        inventory.run = state.stamp.run;
        let newest = state.segments.keys().next_back().copied().unwrap_or(0);
        drop(state);

        let synced = *self.store.synced.lock();
        let pin_at_ms = self.store.pin.at_ms();
        let segment = match inventory.start() {
            Some(first) if pin_at_ms.is_some() && first.pin_at_ms == pin_at_ms => first.segment,
            // An earlier release may have started with this pin already.
            _ if pin_at_ms.is_some() && inventory.notes.is_none() => 0,
            _ => newest.max(synced.segment) + 1,
        };
        let notes = inventory.notes.get_or_insert_default();
        notes.start = Some(RecordedStart { segment, pin_at_ms });
        notes.synced = notes.synced.max((synced.segment, synced.offset));
        notes.is_stopped = false;
        inventory.is_index_moved = self.store.index.place().is_moved;
        inventory.write(&*self.store.disk)
    }

    /// Prepares an ordinary replay of the log, starting at `from`.
    fn new(store: Arc<Store>, from: Position, report: RecoveryReport) -> Self {
        Self {
            queue: Arc::default(),
            checkpointer: Arc::new(Checkpointer::new(Arc::clone(&store))),
            store,
            from,
            is_rebuild: false,
            old_index: OldIndex::default(),
            is_index_away: false,
            listed_holes: Vec::new(),
            missing: Vec::new(),
            removals: Removals::default(),
            contested: ContestedKeys::default(),
            gives_up_all: false,
            has_unrecorded_damage: false,
            is_inventory_outdated: false,
            report,
        }
    }
}

/// Reads the anchor file, and fails if it is missing or damaged. That file bounds the Paxos promises that the disk has made.
/// Without it the disk could break a promise, so it must not open.
fn open_anchor(disk: &dyn Disk) -> Result<Anchor, EngineError> {
    let what = match Anchor::open(disk) {
        Ok(Some(anchor)) => return Ok(anchor),
        Ok(None) => "both anchor slots are bad",
        Err(error) if error.kind() == io::ErrorKind::NotFound => "there is no anchor",
        Err(error) => return Err(io_failure("read the anchor")(error)),
    };
    Err(lost(what.to_owned(), ANCHOR_NAME.to_owned()))
}

impl From<IndexError> for Stop {
    fn from(error: IndexError) -> Self {
        match error {
            IndexError::Doubt(why) => Self::Doubt(why),
            error => Self::Failed(EngineError::io("open the index", format!("{error:?}"))),
        }
    }
}

/// Returns a stamp with a new run id. All checkpoints carry this id until the disk is next opened.
///
/// The hash includes the disk's previous state, so the id changes even if the random value `boot` repeats.
fn new_run(boot: [u8; 16], anchor: &Anchor, inventory: Option<&Inventory>) -> Stamp {
    let mut hasher = blake3::Hasher::new();
    let mut stamp = Stamp::default();
    hasher
        .update(&boot)
        .update(&anchor.facts.counter.to_le_bytes());
    hasher.update(&inventory.map_or([0; 16], |it| it.run));
    hasher.finalize_xof().fill(&mut stamp.run);
    stamp
}

/// Returns the state before the first record of the log has been applied.
fn empty_state(stamp: Stamp, first_segment: u64) -> State {
    State {
        active: Memtable::default(),
        frozen: None,
        facts: Facts::default(),
        fact_changes: 0,
        segments: Segments::default(),
        lost_removals: BTreeSet::new(),
        counts: Default::default(),
        digests: Digests::default(),
        sums: Sums::default(),
        dead_runs: Default::default(),
        stamp,
        stored_stamp: stamp,
        applied: Position {
            segment: first_segment,
            offset: HEADER_LEN,
        },
        next_sequence: 1,
        checkpoints: 0,
    }
}

/// Raises `next_sequence` above the sequence numbers in all segment headers. The records alone do not show which numbers were
/// used, because compaction may have deleted the newest records.
///
/// Sequence numbers must never go backwards. Compaction drops a removal record if every other segment's header has a higher
/// number than the removal, because no such segment should contain the removed row. A new removal with too low a number would
/// pass that test while its row is still in the log.
fn skip_used_sequences(state: &mut State) {
    let first_sequences = state.segments.values().map(|it| it.file.first_sequence);
    if let Some(begun) = first_sequences.max() {
        state.next_sequence = state.next_sequence.max(begun + 1);
    }
}

/// Matches the segment files in the folder with the segments that the index lists.
struct SegmentLoader<'a> {
    files: &'a Arc<FileHandleCache>,
    disk_id: DiskId,
    cluster: ClusterId,
    /// The numbers of the segment files that exist.
    existing: &'a BTreeSet<u64>,
    /// The listed segments that have no file.
    gone: BTreeSet<u64>,
    /// The segments in `gone` that still had live records. Recovery must record their loss.
    missing: Vec<(u64, SegmentEntry)>,
}

impl<'a> SegmentLoader<'a> {
    fn new(files: &'a Arc<FileHandleCache>, anchor: &Anchor, existing: &'a BTreeSet<u64>) -> Self {
        Self {
            files,
            disk_id: anchor.facts.disk_id,
            cluster: anchor.facts.cluster,
            existing,
            gone: BTreeSet::new(),
            missing: Vec::new(),
        }
    }

    /// Adds the segments that the checkpoint lists to `state`, and notes those whose files are gone.
    fn load_listed(&mut self, stored: &StoredState, state: &mut State) -> Result<(), EngineError> {
        for (&number, &entry) in &stored.segments {
            if !self.existing.contains(&number) {
                self.gone.insert(number);
                // A missing segment is a new loss only if it has live bytes. Otherwise compaction had emptied it, or an earlier
                // start has already recorded its loss.
                if entry.live_bytes > 0 {
                    self.missing.push((number, entry));
                }
                continue;
            }

            // Do not open segments that are older than the checkpoint. Recovery reads and checks only the log after the
            // checkpoint.
            let is_below = number < stored.checkpoint.position.segment;
            let file = if is_below {
                SegmentFile::listed(
                    self.files,
                    self.disk_id,
                    self.cluster,
                    number,
                    entry.first_sequence,
                )
            } else {
                self.open(number)?
            };
            let segment = SegmentState {
                end: entry.end,
                live_bytes: entry.live_bytes,
                removal_bytes: entry.removal_bytes,
                is_closed: is_below,
                ..SegmentState::empty(Arc::new(file))
            };
            state.segments.insert(number, segment);
        }

        // Mark the missing segments as changed, so that the next checkpoint updates their entries in the index. For the existing
        // segments, `insert` has already done so.
        state.active.segments.extend(&self.gone);
        Ok(())
    }

    /// Adds the remaining segment files to `state`. They count as empty until their records are replayed.
    fn load_unlisted(&self, state: &mut State) -> Result<(), EngineError> {
        for &number in self.existing {
            if !state.segments.contains_key(&number) {
                let segment = SegmentState {
                    is_closed: number < state.applied.segment,
                    ..SegmentState::empty(Arc::new(self.open(number)?))
                };
                state.segments.insert(number, segment);
            }
        }
        Ok(())
    }

    fn open(&self, number: u64) -> Result<SegmentFile, EngineError> {
        let file = self.files.file(segment_name(number));
        SegmentFile::open(file, self.disk_id, self.cluster, number)
            .map_err(io_failure("open a segment"))
    }
}
