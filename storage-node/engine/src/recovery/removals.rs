//! Handles *removals* during a rebuild of the index. A removal is a log record that deletes a row or chunk.
//!
//! The rebuild applies records in log order. Compaction copies removals to the end of the log, so an old removal may follow a
//! newer write. The rebuild compares their sequence numbers, and keeps the newer write.
//!
//! One case needs more care. Suppose that a row is written with ballot 9, removed, and then written with ballot 5. This can
//! happen when a disk leaves a partition and rejoins it. If compaction has moved the removal, the rebuild sees both writes first.
//! The higher ballot wins, so the rebuild wrongly discards the second write.
//!
//! The rebuild therefore marks such a key as *contested*. At the end, it reads the log again to find the removals of contested
//! keys, and corrects their rows.
//!
//! Memory use is bounded. The marks are kept in a bitmap of fixed size, which may give false positives. The removals are
//! collected in batches, and each batch rereads the log.

use super::super::index::rows::{RowTable, index_key};
use super::super::segment::record_format::Entry;
use super::super::segment::scan::Record;
use super::super::types::EngineError;
use super::reread::Log;
use super::{Recovery, io_failure};
use ringfort_types::id::{ChunkId, RowKey};
use std::collections::HashMap;

/// Tracks whether the rows and chunks in corrupt records were deleted later. For each such row or chunk, the maps hold the
/// sequence number of the latest removal.
#[derive(Debug, Default)]
pub(super) struct Removals {
    rows: HashMap<(RowTable, Vec<u8>), u64>,
    chunks: HashMap<ChunkId, u64>,
}

impl Removals {
    /// Tracks these records, with no removals known yet.
    pub(super) fn of<'r>(records: impl Iterator<Item = &'r Record>) -> Self {
        let mut removals = Self::default();
        for record in records {
            match &record.entry {
                Entry::Row { key, .. } => drop(removals.rows.insert(index_key(key), 0)),
                Entry::Chunk { id, .. } => drop(removals.chunks.insert(*id, 0)),
                _ => {}
            }
        }
        removals
    }

    /// If `record` removes one of the tracked rows or chunks, remembers its sequence number.
    pub(super) fn note(&mut self, record: &Record) {
        if self.rows.is_empty() && self.chunks.is_empty() {
            return;
        }
        let removed_at = match &record.entry {
            Entry::DropRow { key, .. } => self.rows.get_mut(&index_key(key)),
            Entry::DeleteChunk { id } => self.chunks.get_mut(id),
            _ => None,
        };
        if let Some(removed_at) = removed_at {
            *removed_at = record.head.sequence.max(*removed_at);
        }
    }

    pub(super) fn have_removed(&self, record: &Record) -> bool {
        let removed_at = match &record.entry {
            Entry::Row { key, .. } => self.rows.get(&index_key(key)),
            Entry::Chunk { id, .. } => self.chunks.get(id),
            _ => None,
        };
        removed_at.is_some_and(|removed_at| *removed_at > record.head.sequence)
    }
}

/// The number of bits (8 MiB) in the hashed set of keys that an index rebuild must revisit. With a million keys in the set, about
/// 1 in 64 other keys is a false positive.
const BITS: u128 = 1 << 26;

/// The set of keys that a rebuild of the index must revisit at the end. It stores hashes, so it may report false positives.
///
/// A key is added if the log has two rows for it, and the earlier row has the higher ballot. The earlier row wins unless it was
/// removed. Its removal may lie anywhere later in the log, so the winner is known only at the end.
#[derive(Debug, Default)]
pub(super) struct ContestedKeys {
    bits: Vec<u64>,
}

/// A collision-resistant fingerprint of a key.
fn print_of(key: &RowKey) -> u128 {
    let (table, key) = index_key(key);
    let mut hasher = blake3::Hasher::new();
    hasher.update(&[u8::from(table == RowTable::Parts)]);
    hasher.update(&key);
    let mut print = [0; 16];
    print.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    u128::from_le_bytes(print)
}

fn place(print: u128) -> (usize, u64) {
    let bit = print % BITS;
    let word = usize::try_from(bit / 64).unwrap_or(0);
    (word, 1 << (bit % 64))
}

impl ContestedKeys {
    pub(super) fn note(&mut self, key: &RowKey) {
        if self.bits.is_empty() {
            self.bits = vec![0; usize::try_from(BITS / 64).unwrap_or(0)];
        }
        let (word, bit) = place(print_of(key));
        self.bits[word] |= bit;
    }

    fn holds(&self, print: u128) -> bool {
        let (word, bit) = place(print);
        self.bits.get(word).is_some_and(|bits| bits & bit != 0)
    }
}

/// The removals that one pass over the log collects.
///
/// A pass handles only the keys whose hash lies in `from..=to`. `removed_at` maps each such hash to the sequence number of the
/// key's latest removal. Whenever the map exceeds `most` entries, the range is halved.
#[derive(Debug)]
struct RemovalRange {
    from: u128,
    to: u128,
    removed_at: HashMap<u128, u64>,
    most: usize,
}

impl RemovalRange {
    fn note(&mut self, print: u128, sequence: u64) {
        if !(self.from..=self.to).contains(&print) {
            return;
        }
        let removed_at = self.removed_at.entry(print).or_default();
        *removed_at = sequence.max(*removed_at);
        while self.removed_at.len() > self.most && self.from < self.to {
            // Too many keys for memory. Halve the range of hashes, and leave its upper half to later passes over the log.
            self.to = self.from + (self.to - self.from) / 2;
            let to = self.to;
            self.removed_at.retain(|print, _| *print <= to);
        }
    }
}

impl Recovery {
    /// Corrects the rows of *contested* keys in the rebuilt index.
    ///
    /// A key is contested if the log has two rows for it, and the earlier row has the higher ballot. The replay kept the earlier
    /// row, which is wrong if that row had been removed.
    ///
    /// This works in rounds. Each round reads the log again, and handles as many keys as fit in memory.
    pub(super) fn decide_contested(&mut self, log: &Log<'_>) -> Result<(), EngineError> {
        let contested = std::mem::take(&mut self.contested);
        if contested.bits.is_empty() {
            return Ok(());
        }

        let mut from = Some(0);
        while let Some(first) = from {
            let mut part = RemovalRange {
                from: first,
                to: u128::MAX,
                removed_at: HashMap::new(),
                most: self.store.options.removals_at_once.max(1),
            };
            self.each_of(log, |_, record| {
                if let Entry::DropRow { key, .. } = &record.entry {
                    let print = print_of(key);
                    if contested.holds(print) {
                        part.note(print, record.head.sequence);
                    }
                }
                Ok(())
            })?;

            if !part.removed_at.is_empty() {
                // Compare each row with the latest removal of its key. If the row is older, take it out of the index. If the row
                // is newer, apply it.
                //
                // A key's removed rows all come before its newer rows in the log. So a removed row has left the index by the time
                // a newer row is applied, and cannot beat that row with a higher ballot.
                self.each_of(log, |opening, record| {
                    let Entry::Row { key, .. } = &record.entry else {
                        return Ok(());
                    };
                    if record.location.position >= log.known {
                        return Ok(());
                    }
                    match part.removed_at.get(&print_of(key)) {
                        // A row survives a removal that has the same sequence number, as in `Store::apply`. Compaction writes
                        // such a removal to delete only the key's earlier rows.
                        Some(removed_at) if record.head.sequence >= *removed_at => {
                            opening.apply(record)
                        }
                        Some(_) => opening.store.forget_row(key, &record.location),
                        None => Ok(()),
                    }
                })?;
            }

            from = part.to.checked_add(1);
        }
        Ok(())
    }

    fn each_of(
        &mut self,
        log: &Log<'_>,
        mut run: impl FnMut(&mut Self, &Record) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        for segment in log.segments {
            let mut scanner = self.scanner(segment, false)?;
            while let Some(found) = scanner.next().map_err(io_failure("replay a segment"))? {
                if let Some(record) = log.admit(segment, found)? {
                    run(self, &record)?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_remembers_few_removals_and_all_passes_together_miss_none() {
        let prints = || (0..100_u128).map(|number| number * (u128::MAX / 100));
        let mut remembered = Vec::new();
        let mut from = Some(0);
        while let Some(first) = from {
            let mut part = RemovalRange {
                from: first,
                to: u128::MAX,
                removed_at: HashMap::new(),
                most: 8,
            };
            for print in prints() {
                part.note(print, 1);
                assert!(part.removed_at.len() <= 8);
            }
            from = part.to.checked_add(1);
            remembered.extend(part.removed_at.into_keys());
        }
        remembered.sort_unstable();
        assert_eq!(remembered, Vec::from_iter(prints()));
    }
}
