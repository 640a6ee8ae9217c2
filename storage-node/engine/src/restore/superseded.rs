//! Decides which damaged records a restore can do without.
//!
//! The log is append-only. When a scrub repairs a chunk or a client overwrites a row, the old record stays until its segment is
//! compacted, which may never happen. Damage in such a *superseded* record loses nothing, so it must not spoil a backup.
//!
//! A record's header has its own checksum, so a record with a damaged payload still says which row or chunk it held. The index
//! of a copy cannot be trusted, so this module searches the log for a removal or an intact replacement. It ranks records as
//! `Store::apply` does when the next start rebuilds the index.
//!
//! Memory grows only with the number of damaged records and of the links to them. An intact log is not read again.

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
    /// Maps the position of each damaged record to the writes that need its payload: the record itself, and every link (a chunk
    /// that shares those bytes).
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

/// Orders the writes of one row or chunk: the highest is current. Compaction moves records, so their positions cannot decide.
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
    /// The sequence number of the latest removal, or zero. All writes with a lower number are removed.
    removed_at: u64,
    /// The highest rank of an intact write that is not removed.
    current: Option<Rank>,
}

impl DamagedPayloads {
    /// Remembers `record` if its payload is damaged, or if it links to a damaged payload. Call this for every record in log
    /// order, in which a link always follows its target.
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

        // A row can be removed and then written again with a lower ballot. If compaction has moved the removal to the end of
        // the log, the removed row hid the new one during the first pass. A second pass knows all removals from its start.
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
                // A link shares the bytes at `target`. If their segment is not restored, the index will ignore the link, so it
                // cannot count as a replacement for a damaged record.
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
        // An equal rank counts as a replacement too: it means that one record is an exact copy of the other, as compaction makes.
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
