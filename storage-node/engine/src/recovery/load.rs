//! Loads what a disk knew at its last checkpoint: the anchor, the inventory and the index.

use super::removals::{ContestedKeys, Removals};
use super::{Recovery, io_failure, lost, missing};
use crate::anchor::{ANCHOR_NAME, Anchor};
use crate::checkpoint::Checkpointer;
use crate::disk::Disk;
use crate::disk::handle_cache::FileHandleCache;
use crate::disk::watchdog::Watchdog;
use crate::index::digest::{Digest, Digests};
use crate::index::facts::{CheckpointFacts, SegmentEntry, Stamp};
use crate::index::place::IndexPlace;
use crate::index::redb_index::{INDEX_NAME, RENEWED_NAME, RedbIndex};
use crate::index::table::Memtable;
use crate::index::{Index, IndexError};
use crate::inventory::{Inventory, mismatch};
use crate::pin::remove_if_there;
use crate::segment::file::{HEADER_LEN, SegmentFile, segment_name, segment_number};
use crate::segment::location::Position;
use crate::segment::record_format::FactKey;
use crate::segments::Segments;
use crate::store::{Facts, SegmentState, State, Store};
use crate::sums::Sums;
use crate::types::{EngineError, EngineOptions, RecoveryReport};
use crate::write_gate::WriteGate;
use parking_lot::{Mutex, RwLock};
use ringfort_ring::id::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

impl Recovery {
    /// Loads the state of the last checkpoint. Returns `Ok(Err(reason))` if the index cannot be trusted and must be rebuilt.
    pub(super) fn begin(
        disk: &Arc<dyn Disk>,
        watchdog: &Arc<Watchdog>,
        options: &EngineOptions,
        names: &[String],
        rebuild: Option<String>,
    ) -> Result<Result<Self, String>, EngineError> {
        let anchor = Anchor::open(&**disk)
            .map_err(|error| match error.kind() {
                io::ErrorKind::NotFound => {
                    lost("there is no anchor".to_owned(), ANCHOR_NAME.to_owned())
                }
                _ => io_failure("read the anchor")(error),
            })?
            .ok_or_else(|| {
                lost(
                    "both anchor slots are bad".to_owned(),
                    ANCHOR_NAME.to_owned(),
                )
            })?;
        let ids = (anchor.facts.disk_id, anchor.facts.cluster);
        let numbers: BTreeSet<u64> = names.iter().filter_map(|it| segment_number(it)).collect();
        let mut inventory = Inventory::read(&**disk)?;
        let (place, has_index) = IndexPlace::find(disk, options, inventory.as_ref())?;
        remove_if_there(&*place.folder, RENEWED_NAME)
            .map_err(io_failure("remove an unfinished index"))?;
        if rebuild.is_some() && has_index {
            missing::check_inventory(inventory.as_ref(), &numbers)?;
            place
                .folder
                .remove(INDEX_NAME)
                .and_then(|()| place.folder.sync_directory())
                .map_err(io_failure("remove the index"))?;
        }
        let mut report = RecoveryReport {
            is_anchor_slot_bad: anchor.is_slot_bad,
            index_rebuilt: rebuild.clone(),
            ..RecoveryReport::default()
        };
        let opened = RedbIndex::open(place, options.index_cache_bytes)
            .and_then(|index| read_index(&index).map(|read| (index, read)));
        let (index, read) = match opened {
            Ok(opened) => opened,
            Err(IndexError::Doubt(why)) => return Ok(Err(why)),
            Err(error) => {
                return Err(EngineError::Io {
                    what: "open the index".to_owned(),
                    message: format!("{error:?}"),
                });
            }
        };
        let first = numbers.first().copied().unwrap_or(0);
        let stamp = new_run(options.boot, &anchor, inventory.as_ref());
        let mut state = State {
            active: Memtable::default(),
            frozen: None,
            facts: Facts::default(),
            fact_changes: 0,
            segments: Segments::default(),
            counts: Default::default(),
            digests: Digests::default(),
            sums: Sums::default(),
            stamp,
            stored_stamp: stamp,
            applied: Position {
                segment: first,
                offset: HEADER_LEN,
            },
            next_sequence: 1,
            checkpoints: 0,
        };
        let files = FileHandleCache::new(Arc::clone(disk), options.segments_open);
        let open_segment = |number| {
            let file = files.file(segment_name(number));
            SegmentFile::open(file, ids, number).map_err(io_failure("open a segment"))
        };
        let mut missing = Vec::new();
        let mut gone = BTreeSet::new();
        let is_rebuild = read.is_none();
        if is_rebuild {
            missing::check_inventory(inventory.as_ref(), &numbers)?;
        }
        if let Some((checkpoint, facts, listed, digests, sums)) = read {
            if let Some(why) = mismatch(&checkpoint, ids.0, inventory.as_ref()) {
                return Ok(Err(why.to_owned()));
            }
            if checkpoint.is_rebuilding {
                return Ok(Err("an earlier rebuild was not finished".to_owned()));
            }
            let counts = checkpoint.counts;
            if digests.is_empty() && counts.objects + counts.parts + counts.chunks > 0 {
                return Ok(Err("it has no checksums of its contents".to_owned()));
            }
            for (partition, digest) in digests {
                state.digests.set(partition, digest);
            }
            state.applied = checkpoint.position;
            state.next_sequence = checkpoint.next_sequence;
            state.counts = checkpoint.counts;
            state.sums = sums;
            (state.stored_stamp, state.stamp.number) = (checkpoint.stamp, checkpoint.stamp.number);
            state.facts = facts.into_iter().collect();
            for (number, entry) in listed {
                if !numbers.contains(&number) {
                    match entry.live_bytes {
                        // Nothing new is lost: compaction had emptied this segment, or an earlier start has recorded its loss.
                        0 => drop(gone.insert(number)),
                        _ => missing.push((number, entry)),
                    }
                    continue;
                }
                // Only the log above the checkpoint is read and checked for continuity.
                let is_below = number < checkpoint.position.segment;
                let file = match is_below {
                    true => SegmentFile::listed(&files, ids, number, entry.first_sequence),
                    false => open_segment(number)?,
                };
                let segment = SegmentState {
                    file: Arc::new(file),
                    end: entry.end,
                    live_bytes: entry.live_bytes,
                    removal_bytes: entry.removal_bytes,
                    is_closed: is_below,
                    is_damaged: false,
                    is_to_be_left: false,
                    has_rot: false,
                };
                state.segments.insert(number, segment);
            }
        } else if !has_index && rebuild.is_none() && !numbers.is_empty() {
            report.index_rebuilt = Some("there is no index file".to_owned());
        }
        let mut is_inventory_outdated = false;
        if let Some(inventory) = &mut inventory {
            // Record this run's id before the run changes the log or writes a checkpoint. Otherwise the disk could later trust
            // the index of one of its clones.
            (inventory.oldest, inventory.run) = (state.stored_stamp, stamp.run);
            inventory.is_index_moved = index.place().is_moved;
            inventory.write(&**disk)?;
            is_inventory_outdated =
                inventory.segments.is_empty() || !inventory.missing(&numbers).is_empty();
        }
        for number in numbers {
            if !state.segments.contains_key(&number) {
                let segment = SegmentState {
                    end: HEADER_LEN,
                    live_bytes: 0,
                    removal_bytes: 0,
                    is_closed: number < state.applied.segment,
                    is_damaged: false,
                    is_to_be_left: false,
                    has_rot: false,
                    file: Arc::new(open_segment(number)?),
                };
                state.segments.insert(number, segment);
            }
        }
        // Sequence numbers must never go back, because compaction drops a removal whose number is below the first number of every
        // other segment. The records with the highest numbers may have been compacted away, so consult the segments' headers too.
        if let Some(begun) = state
            .segments
            .values()
            .map(|it| it.file.first_sequence)
            .max()
        {
            state.next_sequence = state.next_sequence.max(begun + 1);
        }
        report.missing_segments = missing.iter().map(|(number, _)| *number).collect();
        gone.extend(&report.missing_segments);
        // Existing segments already count as changed, so the first checkpoint writes the whole list.
        state.active.segments.extend(&gone);
        let from = state.applied;
        let known = anchor.facts.synced.max(from);
        let store = Arc::new(Store {
            disk: Arc::clone(disk),
            files,
            disk_id: ids.0,
            cluster: ids.1,
            options: options.clone(),
            index: Arc::new(index),
            watchdog: Arc::clone(watchdog),
            index_doubt: Mutex::new(None),
            state: RwLock::new(state),
            apply_gate: Mutex::new(()),
            compacting: Mutex::new(None),
            synced: Mutex::new(known),
            anchor: Mutex::new(anchor),
            inventory: Mutex::new(inventory),
            tombstone_runs: Mutex::default(),
            gate: WriteGate::new(),
            pin: crate::pin::PinSlot::load(&**disk, names)?,
            counters: Default::default(),
            syncs: Default::default(),
            gone,
        });
        Ok(Ok(Self {
            queue: Arc::default(),
            checkpointer: Arc::new(Checkpointer::new(Arc::clone(&store))),
            store,
            from,
            is_rebuild,
            missing,
            removals: Removals::default(),
            contested: ContestedKeys::default(),
            gives_up_all: false,
            has_evidence: false,
            is_inventory_outdated,
            report,
        }))
    }
}

/// Returns a stamp with a fresh id for this run of the disk. The id differs from the last run's even if `boot` is the same.
fn new_run(boot: [u8; 16], anchor: &Anchor, inventory: Option<&Inventory>) -> Stamp {
    let (mut hasher, mut stamp) = (blake3::Hasher::new(), Stamp::default());
    hasher
        .update(&boot)
        .update(&anchor.facts.counter.to_le_bytes());
    hasher.update(&inventory.map_or([0; 16], |it| it.run));
    hasher.finalize_xof().fill(&mut stamp.run);
    stamp
}

type ReadIndex = (
    CheckpointFacts,
    Vec<(FactKey, crate::index::facts::FactEntry)>,
    BTreeMap<u64, SegmentEntry>,
    Vec<(PartitionId, Digest)>,
    Sums,
);

fn read_index(index: &RedbIndex) -> Result<Option<ReadIndex>, IndexError> {
    let snapshot = index.snapshot()?;
    let Some(checkpoint) = snapshot.checkpoint()? else {
        return Ok(None);
    };
    let (sums, are_current) = snapshot.sums()?;
    Ok(Some((
        checkpoint,
        snapshot.facts()?,
        snapshot.segments()?,
        snapshot.digests()?,
        Sums::load(sums, are_current),
    )))
}
