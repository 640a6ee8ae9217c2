//! Works out what damaged or missing log records held, from their own headers or from the index. A damaged row stays in the index
//! as a lost row. If a missing segment held a current row, this disk must stop voting in that row's partition.

use super::super::index::facts::SegmentEntry;
use super::super::index::rows::{RowTable, row_key};
use super::super::queue::{QueuedRecord, RecordSource};
use super::super::segment::location::Position;
use super::super::segment::reader::read_payload;
use super::super::segment::record_format::{Entry, FactKey, number};
use super::super::segment::scan::Record;
use super::super::store::{DurableRecord, Store};
use super::super::types::{CorruptContent, CorruptRange, EngineError};
use super::survey::LogSummary;
use super::{Recovery, partition_facts};
use ringfort_ring::id::PartitionId;
use std::collections::HashMap;
use std::ops::Bound;

impl Recovery {
    /// Reports what the records with corrupt payloads held, and indexes the current rows among them.
    pub(super) fn name_rot(&mut self, survey: &LogSummary) -> Result<(), EngineError> {
        for record in &survey.bad_payloads {
            let at = record.location.position;
            if at >= survey.known {
                continue;
            }

            let mut held = CorruptContent::Superseded;
            if !self.removals.have_removed(record) {
                match &record.entry {
                    Entry::Row {
                        partition,
                        key,
                        ballot,
                        state_len,
                        ..
                    } => {
                        let newest = self.store.row_of(key)?;
                        if newest.is_none_or(|newest| newest.ballot < *ballot) {
                            self.index_damaged_row(record, *state_len)?;
                            held = CorruptContent::Row {
                                partition: *partition,
                                key: key.clone(),
                                ballot: *ballot,
                            };
                        }
                    }
                    Entry::Chunk { id, partition, .. } if self.store.chunk(*id)?.is_none() => {
                        self.report.lost_chunks.push(*id);
                        held = CorruptContent::Chunk {
                            partition: *partition,
                            id: *id,
                        };
                    }
                    _ => {}
                }
            }

            self.report.rot.push(CorruptRange {
                segment: at.segment,
                offset: at.offset,
                len_bytes: record.location.record_len(),
                held,
            });
        }
        Ok(())
    }

    /// Indexes a row whose payload is damaged, so that its ballot hides the key's older values. The row keeps its state only if
    /// the damage lies in a later frame.
    fn index_damaged_row(&self, record: &Record, state_len: u32) -> Result<(), EngineError> {
        let at = record.location;
        let segment = self.store.segment(at.position.segment);
        let read = segment.map(|it| read_payload(&*it.file, &it.salt, &at, 0..state_len, "a row"));
        let state = match read {
            None | Some(Err(EngineError::Corrupt { .. })) => bytes::Bytes::new(),
            Some(read) => bytes::Bytes::copy_from_slice(&read?),
        };
        let applied = self.store.apply(&DurableRecord {
            entry: &record.entry,
            sequence: record.head.sequence,
            location: at,
            state: &state,
        });
        applied.map(drop)
    }

    /// Reports a loss for each link that points at corrupt bytes. A link is a chunk that shares another chunk's bytes.
    ///
    /// Call this only after the whole log has been applied, because the log's last records may add or remove links.
    pub(super) fn name_rotten_links(&mut self, survey: &LogSummary) -> Result<(), EngineError> {
        let positions = survey.bad_payloads.iter().map(|it| it.location.position);
        for at in positions.filter(|at| *at < survey.known) {
            self.store.note_rot(at.segment);
            self.report.lost_chunks.extend(self.store.links_to(at)?);
        }
        Ok(())
    }

    /// Reports what the missing segments held, according to the index.
    ///
    /// Returns replacements for the lost records that the index can reconstruct. These are facts (small values such as a
    /// partition's epoch) and links (pointers to another chunk's bytes).
    pub(super) fn name_missing(&mut self) -> Result<Vec<QueuedRecord>, EngineError> {
        const PAGE: usize = 10_000;
        let missing: HashMap<u64, SegmentEntry> = self.missing.iter().copied().collect();
        if missing.is_empty() {
            return Ok(Vec::new());
        }

        let is_gone = |position: Position| missing.contains_key(&position.segment);
        for table in [RowTable::Objects, RowTable::Parts] {
            let mut from = Bound::Unbounded;
            loop {
                let page = self.store.rows(table, from, Bound::Unbounded, PAGE)?;
                let Some((last, _)) = page.last() else { break };
                from = Bound::Excluded(last.clone());
                for (key, row) in page {
                    let Some(key) = row_key(table, &key).filter(|_| is_gone(row.location.position))
                    else {
                        continue;
                    };
                    self.report.lost_partitions.insert(row.partition);
                    self.report.rot.push(CorruptRange {
                        segment: row.location.position.segment,
                        offset: row.location.position.offset,
                        len_bytes: row.location.record_len(),
                        held: CorruptContent::Row {
                            partition: row.partition,
                            key,
                            ballot: row.ballot,
                        },
                    });
                }
            }
        }

        // Report each chunk whose bytes were in a missing segment as lost.
        //
        // A link is a small record that points at another chunk's bytes. If only the link is missing, rewrite it from the index.
        let mut links = Vec::new();
        let mut after = None;
        loop {
            let page = self.store.chunks(after, PAGE)?;
            let Some((last, _)) = page.last() else { break };
            after = Some(*last);
            for (id, chunk) in page {
                if !is_gone(chunk.location.position) {
                    let sequence = chunk.sequence;
                    let from = chunk.own_record();
                    if is_gone(from.position)
                        && let Some(link) = chunk.link_at(id, from)
                    {
                        links.push(item(link, RecordSource::Copied { sequence, from }));
                    }
                    continue;
                }
                self.report.lost_chunks.push(id);
                self.report.rot.push(CorruptRange {
                    segment: chunk.location.position.segment,
                    offset: chunk.location.position.offset,
                    len_bytes: chunk.location.record_len(),
                    held: CorruptContent::Chunk {
                        partition: chunk.partition,
                        id,
                    },
                });
                let mut state = self.store.state.write();
                state.set_chunk(id, None, Some(&chunk));
            }
        }

        // Rewrite the facts whose records were in the missing segments. A fact is a small value such as a partition's epoch. The
        // index holds each fact's value, so none is lost.
        let state = self.store.state.read();
        let sequence = state.next_sequence.saturating_sub(1);
        let gone = state.facts.iter();
        let gone = gone.filter(|(_, fact)| is_gone(fact.location.position));
        let anew = gone.map(|(key, fact)| {
            // Queue the fact as a copy of the missing record, as compaction would. The writer would skip an ordinary write,
            // because it does not raise the value that the index already holds.
            let from = fact.location;
            fact_item(*key, fact.value, RecordSource::Copied { sequence, from })
        });
        Ok(anew.chain(links).collect())
    }

    /// Returns a `Lost` record for each partition in which this disk has lost data. The record ends the disk's right to vote in
    /// that partition.
    pub(super) fn identities_ended(&self) -> Vec<QueuedRecord> {
        let lost = self.report.lost_partitions.iter().map(|partition| {
            let joined = self.store.fact(FactKey::Joined(*partition)).time.0;
            let key = FactKey::Lost(*partition);
            fact_item(key, lost_value(joined), RecordSource::Submitted)
        });
        lost.collect()
    }
}

/// Returns the value to store under [`FactKey::Lost`]. `joined` is the epoch at which the disk joined the lost partition.
///
/// The value is `joined` plus one, because a stored zero means that nothing was lost, and 0 is a valid epoch.
fn lost_value(joined: u64) -> ringfort_ring::ballot::Ballot {
    number(joined.saturating_add(1))
}

pub(super) fn fact_item(
    key: FactKey,
    value: ringfort_ring::ballot::Ballot,
    origin: RecordSource,
) -> QueuedRecord {
    item(Entry::Fact { key, value }, origin)
}

fn item(entry: Entry, origin: RecordSource) -> QueuedRecord {
    QueuedRecord::new(entry, bytes::Bytes::new(), origin)
}

pub(super) fn lost_partitions(store: &Store) -> std::collections::BTreeSet<PartitionId> {
    let marked: Vec<PartitionId> = {
        let state = store.state.read();
        let keys = state.facts.keys().filter_map(|key| match key {
            FactKey::Lost(partition) => Some(*partition),
            _ => None,
        });
        keys.collect()
    };
    marked
        .into_iter()
        .filter(|partition| partition_facts(store, *partition).is_lost())
        .collect()
}
