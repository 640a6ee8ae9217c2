//! Protects the old index while a new one is built.
//!
//! The old index may be the only witness of what a damaged record held. So a rebuild reads the whole log before it changes the
//! log or the inventory, and gives up if a trusted index knows more than the log. It writes the new index under a temporary
//! name, and renames it last.

use super::missing::missing_segments;
use super::stored::StoredState;
use super::survey::LogSummary;
use super::{Recovery, Stop, io_failure};
use crate::index::IndexError;
use crate::index::facts::Stamp;
use crate::index::place::IndexPlace;
use crate::index::redb_index::{INDEX_NAME, RedbIndex};
use crate::index::rows::index_key;
use crate::inventory::{Inventory, mismatch};
use crate::pin::remove_if_there;
use crate::segment::record_format::Entry;
use crate::segment::scan::Record;
use crate::store::DOUBT_NAME;
use crate::types::{CorruptContent, CorruptRange, EngineError, EngineOptions};
use ringfort_ring::id::DiskId;
use std::collections::BTreeSet;
use std::io;

/// Why an index is rebuilt.
#[derive(Clone, Debug)]
pub(super) struct Rebuild {
    pub(super) why: String,
    /// Whether the old index may be wrong. If not, an operator has asked for the rebuild.
    pub(super) is_in_doubt: bool,
}

impl Rebuild {
    /// Decides how far this rebuild relies on the index in `place`, given the outcome of reading it.
    pub(super) fn set_aside(
        &self,
        read: Result<OldIndex, IndexError>,
        place: &IndexPlace,
    ) -> Result<OldIndex, Stop> {
        let mut old = match read {
            Err(IndexError::Doubt(_)) => OldIndex::default(),
            Err(_) if self.is_in_doubt => OldIndex::default(),
            read => read?,
        };
        old.trusted = old.trusted.filter(|_| !self.is_in_doubt);
        let made = old.make_room(place);
        made.map_err(io_failure("remove the index"))?;
        Ok(old)
    }
}

/// The index that a rebuild replaces.
#[derive(Debug, Default)]
pub(super) struct OldIndex {
    /// The index, if an ordinary start would use it.
    pub(super) trusted: Option<RedbIndex>,
    /// Its last checkpoint, if it belongs to this log.
    pub(super) stamp: Option<Stamp>,
    /// The segments that it needs, but that have no file.
    pub(super) missing: Vec<u64>,
    /// All segments that it lists.
    pub(super) listed: BTreeSet<u64>,
    /// Whether a segment has returned after it was missing. Only this index knows which of its rows were deleted.
    pub(super) has_returned: bool,
}

impl OldIndex {
    /// Reads the index file in `place`. `there` holds the numbers of the segment files.
    pub(super) fn read(
        place: &IndexPlace,
        options: &EngineOptions,
        disk_id: DiskId,
        inventory: Option<&Inventory>,
        there: &BTreeSet<u64>,
    ) -> Result<Self, IndexError> {
        let index = RedbIndex::open(place.clone(), options.index_cache_bytes)?;
        let stored = StoredState::read(&index)?;
        let own = stored.filter(|it| mismatch(&it.checkpoint, disk_id, inventory).is_none());
        Ok(own.map_or_else(Self::default, |stored| Self {
            trusted: (stored.reason_to_distrust(disk_id, inventory).is_none()).then_some(index),
            stamp: Some(stored.checkpoint.stamp),
            listed: stored.segments.keys().copied().collect(),
            has_returned: (stored.segments.iter())
                .any(|(number, it)| it.end == 0 && there.contains(number)),
            missing: missing_segments(stored.segments, &stored.checkpoint, inventory, there),
        }))
    }

    /// Removes the file if it is of no more use, and its successor may need the space.
    fn make_room(&self, place: &IndexPlace) -> io::Result<()> {
        let folder = &place.folder;
        let is_needed = self.trusted.is_some() || !self.missing.is_empty() || self.has_returned;
        if is_needed || folder.free_bytes()? / 2 >= folder.open(INDEX_NAME)?.len()? {
            return Ok(());
        }
        folder.remove(INDEX_NAME)?;
        folder.sync_directory()
    }
}

/// Whether `index` points at `record`. An index that cannot tell is assumed to.
fn is_live_in(index: &RedbIndex, record: &Record) -> bool {
    let location = match &record.entry {
        Entry::Row { key, .. } => {
            let (table, key) = index_key(key);
            index.row(table, &key).map(|it| it.map(|it| it.location))
        }
        Entry::Chunk { id, .. } => index.chunk(*id).map(|it| it.map(|it| it.location)),
        _ => Ok(None),
    };
    location.is_err() || location == Ok(Some(record.location))
}

impl Recovery {
    /// Whether the rebuild must give way to the old index, because the log is damaged.
    pub(super) fn must_keep_index(&self, survey: &LogSummary) -> bool {
        self.old_index.trusted.as_ref().is_some_and(|index| {
            self.gives_up_all || survey.bad_payloads.iter().any(|it| is_live_in(index, it))
        })
    }

    /// Fails if the replay has lost rows, and the old index, which may know them, is out of reach.
    pub(super) fn check_index_not_needed(&self) -> Result<(), EngineError> {
        const AWAY: &str = "the log is damaged, and only the index in --index-dir can tell what was lost, so nothing was changed. \
                            Start with --index-dir, and run `ringfort scrub --wait`. If that index is gone, give --index-dir a \
                            folder that holds only an empty file named new-disk";
        let is_row = |it: &CorruptRange| matches!(it.held, CorruptContent::Row { .. });
        if self.is_index_away && (self.gives_up_all || self.report.rot.iter().any(is_row)) {
            return Err(io_failure("rebuild the index")(io::Error::other(AWAY)));
        }
        Ok(())
    }

    /// Completes the new index, and puts it in the place of the old one.
    pub(super) fn end_rebuild(&mut self) -> Result<(), EngineError> {
        let was_trusted = self.old_index.trusted.take().is_some();
        let is_whole = match self.checkpointer.run_one() {
            // No space for the index on disk: keep it in memory, and let the next start try again.
            Err(EngineError::Full) if !was_trusted => false,
            result => result.map(|()| true)?,
        };
        let installed = self.store.index.install();
        installed.map_err(|error| self.store.doubt(error))?;
        if !is_whole {
            return Ok(());
        }
        remove_if_there(&*self.store.disk, DOUBT_NAME)
            .and_then(|()| self.store.disk.sync_directory())
            .map_err(io_failure("remove the note that the index may be damaged"))
    }
}
