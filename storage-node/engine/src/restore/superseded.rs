//! Decides which damaged records a restore can do without.
//!
//! When a scrub repairs a chunk or a client overwrites a row, the old record is *superseded*. It stays in the log until its
//! segment is compacted, which may never happen. Damage to a superseded record loses nothing, so it must not make a restore fail.
//!
//! A record's header has its own checksum, so a record with a damaged payload still names its row or chunk. This module searches
//! the log for a removal or an intact replacement of that row or chunk. It cannot ask the backup's index, which is not
//! trustworthy.
//!
//! Records are ranked as in `Store::apply`, so the result agrees with the index that the next start builds.
//!
//! Memory use grows only with the number of damaged records and of the links to them. If nothing is damaged, there is no search.

use crate::segment::location::Position;
use crate::segment::record_format::Entry;
use crate::segment::scan::Record;
use ringfort_ring::ballot::Ballot;
use ringfort_types::id::{ChunkId, RowKey};
use std::collections::{HashMap, HashSet};
use std::io;

/// The records whose header is intact but whose payload is damaged, and what the rest of the log says about them.
#[derive(Debug, Default)]
pub(super) struct DamagedPayloads {
    /// Maps the position of each damaged record to the writes that need its payload. One such write is the record itself. The
    /// others are links, which are chunks that share the payload.
    users: HashMap<Position, Vec<Write>>,
    /// The history of each row or chunk that appears in `users`.
    histories: HashMap<Subject, History>,
}

/// The row or chunk that a record stores or removes. An erasure-coded fragment is a chunk with an id of its own.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Subject {
    Row(RowKey),
    Chunk(ChunkId),
}

/// A record that stores a row, a chunk, or a link (a chunk that shares the payload of an earlier record).
#[derive(Debug)]
struct Write {
    subject: Subject,
    rank: Rank,
}

/// Decides which write of a row or chunk is current: the one with the highest rank. Positions in the log cannot decide this,
/// because compaction moves records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// The ballot of a row. Chunks and links have none.
    ballot: Option<Ballot>,
    sequence: u64,
    /// Whether the record holds its own bytes, rather than linking to another chunk's. This breaks a tie: compaction replaces a
    /// link with a full copy under the same sequence number, and the full copy must win.
    has_payload: bool,
}

/// What the intact records say about one row or chunk.
#[derive(Debug, Default)]
struct History {
    /// The sequence number of the latest removal of this row or chunk, or zero if there is none. That removal cancels every write
    /// with a lower sequence number.
    removed_at: u64,
    /// The highest rank of an intact write that is not removed.
    current: Option<Rank>,
}

impl DamagedPayloads {
    /// Remembers `record` if its payload is damaged, or if it is a link to a damaged payload.
    ///
    /// Call this for every record, in log order. That order ensures that a damaged payload is seen before the links to it.
    pub(super) fn note(&mut self, record: &Record) {
        let users = match &record.entry {
            Entry::Link { target, .. } => self.users.get_mut(&target.position),
            Entry::Row { .. } | Entry::Chunk { .. } if !record.is_payload_good => {
                Some(self.users.entry(record.location.position).or_default())
            }
            _ => None,
        };
        if let Some(users) = users
            && let Some(write) = Write::of(record)
        {
            self.histories.entry(write.subject.clone()).or_default();
            users.push(write);
        }
    }

    /// Returns the positions of the damaged records whose payload nothing needs any more.
    ///
    /// `kept` lists the segments that the restore keeps, in ascending order. `read_headers` must pass each record of the given
    /// segment to its callback.
    pub(super) fn find_superseded(
        mut self,
        kept: &[u64],
        read_headers: impl Fn(u64, &mut dyn FnMut(&Record)) -> io::Result<()>,
    ) -> io::Result<HashSet<Position>> {
        let read_histories = |this: &mut Self| {
            let mut learn = |record: &Record| this.learn_from(record, kept);
            kept.iter().try_for_each(|it| read_headers(*it, &mut learn))
        };
        if !self.users.is_empty() {
            read_histories(&mut self)?;
        }

        // Read the log a second time if the first pass may have overlooked a row.
        //
        // Suppose that a row is removed, and then written again with a lower ballot. Compaction then moves the removal to the end
        // of the log. The first pass sees both writes before the removal, and discards the newer write for its lower ballot. The
        // second pass knows the removal from the start.
        let may_be_hidden =
            |write: &Write| self.histories[&write.subject].removed_at > 0 && self.is_live(write);
        if self.users.values().flatten().any(may_be_hidden) {
            read_histories(&mut self)?;
        }

        let damaged = self.users.iter();
        let unused = damaged.filter(|(_, users)| !users.iter().any(|it| self.is_live(it)));
        Ok(unused.map(|(position, _)| *position).collect())
    }

    /// Adds `record` to the history of its row or chunk, if the damage affects that row or chunk.
    fn learn_from(&mut self, record: &Record, kept: &[u64]) {
        let sequence = record.head.sequence;
        match &record.entry {
            Entry::DropRow { key, .. } => self.learn_removal(&Subject::Row(key.clone()), sequence),
            Entry::DeleteChunk { id } => self.learn_removal(&Subject::Chunk(*id), sequence),
            Entry::Row { .. } | Entry::Chunk { .. } => {
                self.learn_write(record, record.location.position);
            }
            Entry::Link { target, .. } => {
                // A link has no bytes of its own, and points at those in `target`. If the restore does not keep the target's
                // segment, the index will ignore the link. Such a link replaces nothing, so do not count it as a write.
                if kept.binary_search(&target.position.segment).is_ok() {
                    self.learn_write(record, target.position);
                }
            }
            Entry::Fact { .. } | Entry::EndMarker => {}
        }
    }

    fn learn_removal(&mut self, subject: &Subject, sequence: u64) {
        if let Some(history) = self.histories.get_mut(subject) {
            history.removed_at = history.removed_at.max(sequence);
            history.current.take_if(|it| it.sequence < sequence);
        }
    }

    fn learn_write(&mut self, record: &Record, payload_at: Position) {
        let is_intact = !self.users.contains_key(&payload_at);
        if is_intact
            && let Some(write) = Write::of(record)
            && let Some(history) = self.histories.get_mut(&write.subject)
            && write.rank.sequence >= history.removed_at
        {
            history.current = history.current.max(Some(write.rank));
        }
    }

    /// Returns whether `write` has been neither removed nor replaced by an intact write.
    fn is_live(&self, write: &Write) -> bool {
        let history = &self.histories[&write.subject];
        let is_removed = write.rank.sequence < history.removed_at;
        // Use `>=`, because an intact write of equal rank is an exact copy of this one. Compaction makes such copies.
        let is_replaced = history.current >= Some(write.rank);
        !is_removed && !is_replaced
    }
}

impl Write {
    /// Returns `None` unless `record` stores a row, a chunk or a link.
    fn of(record: &Record) -> Option<Self> {
        let (subject, ballot) = match &record.entry {
            Entry::Row { key, ballot, .. } => (Subject::Row(key.clone()), Some(*ballot)),
            Entry::Chunk { id, .. } | Entry::Link { id, .. } => (Subject::Chunk(*id), None),
            _ => return None,
        };
        let rank = Rank {
            ballot,
            sequence: record.head.sequence,
            has_payload: !matches!(record.entry, Entry::Link { .. }),
        };
        Some(Self { subject, rank })
    }
}
