//! Finds the live records in given ranges of the log.

use super::{CorruptLocation, CorruptRecord, Corruption, reads_back};
use crate::index::doubt;
use crate::index::rows::{RowTable, row_key};
use crate::segment::location::Location;
use crate::segment::reader::read_meta;
use crate::segment::record_format::{Entry, FactKey};
use crate::store::Store;
use crate::types::{CorruptContent, CorruptRange, EngineError};
use crate::{Engine, Inner};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_types::id::{ChunkId, RowKey};
use std::ops::Bound;

/// Index entries read per page.
const PAGE: usize = 4_000;

/// A record that the index points at.
#[derive(Clone, Debug)]
pub(crate) struct LiveRecord {
    rotten: Corruption,
    held: CorruptContent,
}

impl LiveRecord {
    pub(crate) fn as_rot(&self) -> CorruptRange {
        CorruptRange {
            segment: self.rotten.at.position.segment,
            offset: self.rotten.at.position.offset,
            len_bytes: self.rotten.at.record_len(),
            held: self.held.clone(),
        }
    }
}

impl Engine {
    /// Returns the live records that are unreadable because they lie in `places` or in missing segments.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub async fn live_in(
        &self,
        places: Vec<CorruptLocation>,
    ) -> Result<Vec<Corruption>, EngineError> {
        self.blocking(move |inner| {
            let is_in = |at: &Location| {
                let state = inner.store.state.read();
                let segment = state.segments.get(&at.position.segment);
                segment.is_none_or(|it| at.position.offset >= it.end)
                    || places.iter().any(|place| place.holds(at.position))
            };
            let mut rotten = Vec::new();
            for live in live_records(&inner.store, &is_in)? {
                // Check the record again, because compaction may have moved it since its index entry was read.
                if inner.is_rotten(&live.rotten)? {
                    inner.store.note_rot(live.rotten.segment());
                    rotten.push(live.rotten);
                }
            }
            let has_all = &inner.store.counters.has_all_segments;
            has_all.store(rotten.is_empty(), std::sync::atomic::Ordering::Relaxed);
            Ok(rotten)
        })
        .await
    }

    /// Notes that a chunk's bytes are damaged, so that no new chunk is stored as a link to them. Returns the other chunks that
    /// already share those bytes, and so are damaged too.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub async fn note_damaged(&self, id: ChunkId) -> Result<Vec<ChunkId>, EngineError> {
        self.blocking(move |inner| {
            let store = &inner.store;
            let Some(at) = store.chunk(id)?.map(|chunk| chunk.location) else {
                return Ok(Vec::new());
            };
            store.note_rot(at.position.segment);
            let mut others = store.links_to(at.position)?;
            // If the chunk `id` is itself a link, also report the original chunk whose bytes it shares. The original's id is in
            // the header of the damaged record. If that header is unreadable too, a later scrub finds the original.
            if others.contains(&id)
                && let Some(file) = store.segment(at.position.segment)
                && let Ok(Entry::Chunk { id: first, .. }) =
                    read_meta(&*file.file, &file.salt, &at, "a chunk")
                && store.chunk(first)?.is_some_and(|it| it.own_record() == at)
            {
                others.push(first);
            }
            others.retain(|other| *other != id);
            Ok(others)
        })
        .await
    }
}

impl Inner {
    /// Whether a record is both live and corrupt.
    fn is_rotten(&self, rotten: &Corruption) -> Result<bool, EngineError> {
        if self.location_now(rotten)? != Some(rotten.at) {
            return Ok(false);
        }
        match self.store.segment(rotten.at.position.segment) {
            Some(file) => Ok(!reads_back(&file, rotten)?),
            // The segment is gone, so ask the index again. If the record has moved meanwhile, compaction deleted the segment and
            // nothing is wrong. Otherwise the record is lost.
            None => Ok(self.location_now(rotten)? == Some(rotten.at)),
        }
    }
}

/// Returns all live records whose location `is_in` accepts. Scans the whole index, a page at a time.
pub(crate) fn live_records(
    store: &Store,
    is_in: &dyn Fn(&Location) -> bool,
) -> Result<Vec<LiveRecord>, EngineError> {
    let mut found = Vec::new();
    for table in [RowTable::Objects, RowTable::Parts] {
        let mut from = Bound::Unbounded;
        loop {
            let page = store.rows(table, from, Bound::Unbounded, PAGE)?;
            let Some((last, _)) = page.last() else { break };
            from = Bound::Excluded(last.clone());
            for (bytes, row) in page {
                if !is_in(&row.location) {
                    continue;
                }
                let Some(key) = row_key(table, &bytes) else {
                    return Err(store.doubt(doubt("a row's key is not valid")));
                };
                let has_body = u64::from(row.location.payload_len) > row.state.len() as u64;
                let held = held_row(row.partition, &key, row.ballot);
                let record = CorruptRecord::Row {
                    partition: row.partition,
                    key,
                    has_body,
                };
                found.push(live(record, row.location, None, held));
            }
        }
    }

    let mut after = None;
    loop {
        let page = store.chunks(after, PAGE)?;
        let Some((last, _)) = page.last() else { break };
        after = Some(*last);
        for (id, chunk) in page {
            if let Some(link) = chunk.link.filter(is_in) {
                // A link's own record contains no chunk data, only a pointer to another chunk's bytes. The record can be
                // rewritten from the index, so report it as `Superseded`: nothing is lost if it is damaged.
                let held = CorruptContent::Superseded;
                found.push(live(CorruptRecord::Chunk { id }, link, None, held));
            }
            if is_in(&chunk.location) {
                let held = CorruptContent::Chunk {
                    partition: chunk.partition,
                    id,
                };
                found.push(live(
                    CorruptRecord::Chunk { id },
                    chunk.location,
                    None,
                    held,
                ));
            }
        }
    }

    let facts: Vec<_> = {
        let state = store.state.read();
        let facts = state.facts.iter();
        facts.map(|(key, fact)| (*key, fact.location)).collect()
    };
    for (key, location) in facts {
        if is_in(&location) {
            found.push(live(
                CorruptRecord::Fact,
                location,
                Some(key),
                CorruptContent::Superseded,
            ));
        }
    }
    Ok(found)
}

fn held_row(partition: PartitionId, key: &RowKey, ballot: Ballot) -> CorruptContent {
    CorruptContent::Row {
        partition,
        key: key.clone(),
        ballot,
    }
}

fn live(
    record: CorruptRecord,
    at: Location,
    fact: Option<FactKey>,
    held: CorruptContent,
) -> LiveRecord {
    LiveRecord {
        rotten: Corruption { record, at, fact },
        held,
    }
}
