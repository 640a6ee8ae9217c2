//! What is stored beside the registers: the chunks of bodies, owned by the writes that stored them, and whether anything
//! that was chosen names one that is gone.

use super::message::{Shared, content_of};
use super::world::RowVersion;
use crate::checkers::Violation;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::Epoch;
use ringfort_ring::quorum::Replica as Identity;
use std::collections::BTreeMap;

/// The promise that is guarded here.
const PROMISE: &str = "what was chosen keeps its chunks";

struct Stored {
    key: usize,
    born: Timestamp,
    is_deleted: bool,
}

/// A value that some replicas have durably accepted.
struct Accepted {
    /// Who, and in which epoch.
    by: Vec<(Identity, Epoch)>,
    writer: Option<u16>,
    is_chosen: bool,
}

/// The chunks of all writes, by writer, and what the registers say of them: seen from outside, by nobody in the cluster.
#[derive(Default)]
pub(super) struct Chunks {
    stored: BTreeMap<u16, Stored>,
    accepted: BTreeMap<(usize, Ballot), Accepted>,
    chosen: BTreeMap<usize, (Ballot, Option<u16>)>,
    /// Whether what is chosen is followed though no chunks are stored.
    pub(super) follows_all: bool,
    pub(super) violations: Vec<Violation>,
}

impl Chunks {
    pub(super) fn on_stored(&mut self, writer: u16, key: usize, born: Timestamp) {
        let stored = Stored {
            key,
            born,
            is_deleted: false,
        };
        self.stored.insert(writer, stored);
    }

    /// A replica holds a value durably. It is chosen when a majority of a row has accepted it at one ballot, in the row's
    /// epoch or before.
    pub(super) fn on_accepted(
        &mut self,
        by: (Identity, Epoch),
        key: usize,
        ballot: Ballot,
        value: &Shared,
        rows: &[(Epoch, RowVersion)],
    ) {
        if self.stored.is_empty() && !self.follows_all {
            return;
        }
        let accepted = self.accepted.entry((key, ballot)).or_insert(Accepted {
            by: Vec::new(),
            writer: content_of(Some(value)).map(|content| content.writer),
            is_chosen: false,
        });
        if !accepted.by.contains(&by) {
            accepted.by.push(by);
        }
        self.is_chosen(key, ballot, rows);
    }

    /// A partition has a new row: what only some of the old one had accepted may be on a majority of that. The newest such
    /// value stands for those before it.
    pub(super) fn on_row(&mut self, key: usize, rows: &[(Epoch, RowVersion)]) {
        let all = (key, Ballot::ZERO)..(key + 1, Ballot::ZERO);
        let ballots: Vec<Ballot> = self.accepted.range(all).map(|((_, it), _)| *it).collect();
        let mut newest_first = ballots.into_iter().rev();
        newest_first.any(|ballot| self.is_chosen(key, ballot, rows));
    }

    /// Whether a value is chosen; takes in that it is.
    fn is_chosen(&mut self, key: usize, ballot: Ballot, rows: &[(Epoch, RowVersion)]) -> bool {
        let Some(accepted) = self.accepted.get_mut(&(key, ballot)) else {
            return false;
        };
        let has_chosen = |(epoch, row): &(Epoch, RowVersion)| {
            let is_by = |member: Identity| {
                let mut by = accepted.by.iter();
                by.any(|(one, since)| *one == member && since <= epoch)
            };
            row.rule().holds(is_by)
        };
        if accepted.is_chosen || !rows.iter().rev().any(has_chosen) {
            return accepted.is_chosen;
        }
        accepted.is_chosen = true;
        let writer = accepted.writer;
        let newest = self.chosen.get(&key).map_or(Ballot::ZERO, |(at, _)| *at);
        if ballot <= newest {
            return true;
        }
        self.chosen.insert(key, (ballot, writer));
        let stored = writer.and_then(|writer| self.stored.get(&writer));
        if stored.is_some_and(|stored| stored.is_deleted) {
            self.violate(key, writer, "was chosen when its chunks were gone");
        }
        true
    }

    /// The highest ballot of a key that was chosen, and whether it is a tombstone's.
    pub(super) fn newest_chosen(&self, key: usize) -> (Ballot, bool) {
        let chosen = self.chosen.get(&key);
        chosen.map_or((Ballot::ZERO, true), |(at, writer)| (*at, writer.is_none()))
    }

    /// Writes on a key that may have left chunks behind: those born before a bound.
    pub(super) fn born_before(&self, key: usize, bound: Timestamp) -> Vec<(u16, Timestamp)> {
        self.stored
            .iter()
            .filter(|(_, stored)| stored.key == key && !stored.is_deleted && stored.born < bound)
            .map(|(writer, stored)| (*writer, stored.born))
            .collect()
    }

    /// The chunks of a write go.
    pub(super) fn delete(&mut self, writer: u16, key: usize) {
        let Some(stored) = self.stored.get_mut(&writer) else {
            return;
        };
        stored.is_deleted = true;
        let chosen = self.chosen.get(&key).and_then(|(_, writer)| *writer);
        if chosen == Some(writer) {
            self.violate(key, chosen, "is what was chosen last, and its chunks went");
        }
    }

    fn violate(&mut self, key: usize, writer: Option<u16>, how: &str) {
        let writer = writer.unwrap_or(0);
        self.violations.push(Violation {
            promise: PROMISE,
            what: format!("key {key}: the value of write {writer} {how}"),
        });
    }
}
