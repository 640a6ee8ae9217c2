//! Makes the log's *tail* durable. The tail is everything after the last position that is known to be synced. It can be read, but
//! may exist only in the page cache.
//!
//! First, recovery appends a copy of the tail to a fresh segment, along with its own records. It skips this copy only if the disk
//! has no space.
//!
//! Second, recovery writes the tail again at its original offsets, and syncs. This brings the tail to disk even if an earlier
//! sync failed. The bytes are the same, so a partly finished write is harmless.
//!
//! The copy comes first because a power loss may corrupt the very sector that is being rewritten. That sector may hold
//! acknowledged data.

use super::super::queue::{QueuedRecord, RecordSource};
use super::super::segment::file::SegmentFile;
use super::super::segment::location::Location;
use super::super::segment::reader::read_payload;
use super::super::segment::record_format;
use super::super::segment::scan::Record;
use super::super::segment::writer::Writer;
use super::super::store::DurableRecord;
use super::super::types::EngineError;
use super::{Recovery, io_failure, write_failure};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::{self, IoSlice};

/// One record of the log's *tail*: the last part, which can be read but may never have been synced.
pub(super) struct TailRecord {
    at: Location,
    entry: record_format::Entry,
    sequence: u64,
    /// The state, if the record is a row.
    state: Bytes,
    payload: Bytes,
}

impl TailRecord {
    pub(super) fn read(
        segment: &SegmentFile,
        at: Location,
        record: &Record,
    ) -> Result<Self, EngineError> {
        let what = "a record of the log's tail";
        let payload = 0..at.payload_len;
        Ok(Self {
            at,
            entry: record.entry.clone(),
            sequence: record.head.sequence,
            state: record.state.clone(),
            payload: read_payload(&*segment.file, &segment.salt, &at, payload, what)?,
        })
    }

    fn item(&self) -> QueuedRecord {
        let sequence = self.sequence;
        let origin = RecordSource::Recovered { sequence };
        QueuedRecord::new(self.entry.clone(), self.payload.clone(), origin)
    }
}

impl Recovery {
    /// Makes `tail` (the log's last records, which may never have been synced) durable, and adds it to the index. Also writes
    /// `facts`, the records that recovery itself has produced.
    pub(super) fn settle(
        &self,
        tail: &[TailRecord],
        facts: Vec<QueuedRecord>,
        writer: &mut Writer,
    ) -> Result<(), EngineError> {
        let mut items: Vec<QueuedRecord> = tail.iter().map(TailRecord::item).collect();
        match writer.begin(items.iter().chain(&facts)) {
            Err(EngineError::Full) => {
                tracing::warn!(disk = %self.store.disk_id, "no space to copy the log's tail: rewriting it in place");
                self.rewrite_in_place(tail)?;
                self.apply_in_place(tail)?;
                items.clear();
                writer.begin(facts.iter())?;
            }
            begun => begun?,
        }
        let is_copied = !items.is_empty();
        items.extend(facts);
        writer.recover(items)?;
        if is_copied && let Err(error) = self.rewrite_in_place(tail) {
            tracing::warn!(%error, disk = %self.store.disk_id, "copied the log's tail, but cannot rewrite it in place");
        }
        Ok(())
    }

    /// Makes the records in `tail` durable, by writing them again at the same offsets and syncing. These are the log's last
    /// records, which may never have been synced.
    ///
    /// A sync alone is not enough. After a failed sync, the kernel marks pages as clean although they never reached the disk.
    ///
    /// Appending copies of the records is not enough either. A power loss could still destroy the originals. The next start could
    /// not tell what that hole in the log had held, and would treat it as lost data.
    pub(super) fn rewrite_in_place(&self, tail: &[TailRecord]) -> Result<(), EngineError> {
        let mut written = BTreeMap::new();
        for record in tail {
            let cannot = || write_failure("rewrite the log's tail");
            let number = record.at.position.segment;
            let segment = match written.entry(number) {
                Entry::Occupied(open) => open.into_mut(),
                Entry::Vacant(none) => match self.store.segment(number) {
                    Some(segment) => {
                        none.insert(segment.to_write(&*self.store.disk).map_err(cannot())?)
                    }
                    None => continue,
                },
            };
            rewrite(segment, &record.at).map_err(cannot())?;
        }
        for segment in written.values() {
            let synced = segment.file.sync();
            synced.map_err(io_failure("sync the log's tail"))?;
        }
        Ok(())
    }

    pub(super) fn apply_in_place(&self, tail: &[TailRecord]) -> Result<(), EngineError> {
        for record in tail {
            self.store.apply(&DurableRecord {
                entry: &record.entry,
                sequence: record.sequence,
                location: record.at,
                state: &record.state,
            })?;
        }
        Ok(())
    }
}

fn rewrite(segment: &SegmentFile, at: &Location) -> io::Result<()> {
    let len = usize::try_from(at.record_len()).map_err(io::Error::other)?;
    let mut bytes = vec![0; len];
    let offset = at.position.offset;
    segment.file.read_exact_at(offset, &mut bytes)?;
    segment.file.write_all_at(offset, &[IoSlice::new(&bytes)])
}
