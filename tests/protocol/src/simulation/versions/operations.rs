//! What clients ask of a key with versions, as a gateway does it.

use super::desk::Desk;
use super::register::{Breakages, Ended, Wanted};
use crate::checkers::history::Written;
use crate::checkers::versions::{Answer, Request};
use crate::simulation::message::{Shared, Value};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::{Version, Versions};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// What a delete marker holds.
const MARKER: u16 = u16::MAX;

/// Where the rows of versions are: an address follows from key and id, for everybody.
#[derive(Clone)]
pub(super) struct Shelf(Rc<RefCell<Rows>>);

struct Rows {
    at: BTreeMap<(usize, Ballot), usize>,
    partitions: usize,
    end: usize,
    /// Those that somebody has asked for.
    used: Vec<usize>,
    /// By partition.
    next: Vec<usize>,
    locks: Locks,
}

/// Until when versions are locked, for good from their beginning.
#[derive(Default)]
struct Locks {
    by_writer: BTreeMap<u16, u64>,
    by_id: BTreeMap<Ballot, u64>,
}

impl Shelf {
    /// For `keys` registers; the rows are behind them, each in the partition of its key.
    pub(super) fn new(keys: usize, partitions: usize, end: usize) -> Self {
        let first = keys.next_multiple_of(partitions);
        Self(Rc::new(RefCell::new(Rows {
            at: BTreeMap::new(),
            partitions,
            end,
            used: (0..keys).collect(),
            next: (0..partitions).map(|of| first + of).collect(),
            locks: Locks::default(),
        })))
    }

    /// The row of a version.
    pub(super) fn row_at(&self, key: usize, id: Ballot) -> usize {
        let rows = &mut *self.0.borrow_mut();
        *rows.at.entry((key, id)).or_insert_with(|| {
            let next = &mut rows.next[key % rows.partitions];
            let row = *next;
            assert!(row < rows.end, "more versions than there are rows");
            *next += rows.partitions;
            rows.used.push(row);
            row
        })
    }

    /// Has the version that a client is about to put be locked.
    pub(super) fn lock(&self, writer: u16, until_ms: u64) {
        let locks = &mut self.0.borrow_mut().locks;
        locks.by_writer.insert(writer, until_ms);
    }

    /// A version of this id is proposed: what its row says of its lock.
    fn note_lock(&self, id: Ballot, writer: u16) {
        let locks = &mut self.0.borrow_mut().locks;
        if let Some(until_ms) = locks.by_writer.get(&writer).copied() {
            locks.by_id.insert(id, until_ms);
        }
    }

    /// Until when a version is locked; 0: it is not.
    fn locked_until_ms(&self, id: Ballot) -> u64 {
        let rows = self.0.borrow();
        rows.locks.by_id.get(&id).copied().unwrap_or(0)
    }

    /// All registers that may hold anything.
    pub(super) fn used(&self) -> Vec<usize> {
        self.0.borrow().used.clone()
    }

    /// The rows of a key's versions, the newest first.
    fn rows_of(&self, key: usize) -> Vec<(Ballot, usize)> {
        let rows = self.0.borrow();
        let of_key = rows.at.iter().filter(|((of, _), _)| *of == key);
        of_key.map(|((_, id), row)| (*id, *row)).rev().collect()
    }
}

/// Which of the rules of removals and listings is broken on purpose, beside those of rows.
#[derive(Clone, Copy, Default)]
pub(super) struct Broken {
    pub(super) rows: Breakages,
    pub(super) counts_every_row: bool,
    pub(super) promotes_removed: bool,
    pub(super) promotes_by_old_look: bool,
    pub(super) promotes_afterwards: bool,
    pub(super) leaves_null: bool,
}

/// What a version is to a client: its id, and who made it.
pub(super) type Known = (Ballot, u16);

/// What an operation has come to, and the versions that its client has learnt of.
pub(super) struct Told {
    pub(super) answer: Answer,
    pub(super) known: Vec<Known>,
}

impl Told {
    pub(super) fn of(answer: Answer) -> Self {
        Self {
            answer,
            known: Vec::new(),
        }
    }
}

#[derive(Clone)]
pub(super) struct Operator {
    pub(super) desk: Desk,
    pub(super) shelf: Shelf,
    pub(super) broken: Broken,
    pub(super) key: usize,
    /// Sets its identities apart from those of others.
    pub(super) number: u64,
}

fn versions_of(value: Option<&Shared>) -> Versions {
    value.map_or_else(Versions::default, |value| value.versions)
}

fn writer_of(value: &Value) -> Option<u16> {
    value.content.map(|content| content.writer)
}

impl Operator {
    /// Does what is asked. `id`: of the version that the request names.
    pub(super) async fn act(&self, request: Request, id: Ballot) -> Told {
        match request {
            Request::Put {
                writer,
                is_null,
                is_marker,
            } => self.put(writer, is_null, is_marker).await,
            Request::Remove(_) => Told::of(self.remove(Some(id)).await),
            Request::RemoveNull => Told::of(self.remove(None).await),
            Request::Get => Told::of(self.get().await.unwrap_or(Answer::Unknown)),
            Request::GetVersion(_) => self.found(Some(id)).await,
            Request::GetNull => self.found(None).await,
            Request::List => self.list().await.unwrap_or(Told::of(Answer::Unknown)),
        }
    }

    fn identity(&self, part: u8) -> [u8; 16] {
        let mut id = [part; 16];
        id[..8].copy_from_slice(&self.number.to_be_bytes());
        id
    }

    async fn change(&self, part: u8, decide: &dyn Fn(Option<&Shared>, Ballot) -> Wanted) -> Ended {
        let row_at = |id| self.shelf.row_at(self.key, id);
        let locked_until_ms = |id| self.shelf.locked_until_ms(id);
        let id = self.identity(part);
        self.desk
            .change(
                self.key,
                id,
                self.broken.rows,
                (&row_at, &locked_until_ms),
                decide,
            )
            .await
    }

    async fn put(&self, writer: u16, is_null: bool, is_marker: bool) -> Told {
        let etag = if is_marker { MARKER } else { writer };
        let ended = self
            .change(0, &|seen, ballot| {
                self.shelf.note_lock(ballot, writer);
                let version = Version {
                    id: ballot,
                    is_null,
                    made_ms: ballot.time.ms(),
                };
                let mut change = versions_of(seen).put(version);
                if self.broken.leaves_null && change.keeps.is_some() {
                    change.next.removed = None;
                }
                Wanted::Change(change, Some(Written { writer, etag }))
            })
            .await;
        match ended {
            Ended::Changed(id) => Told {
                answer: Answer::Done,
                known: vec![(id, writer)],
            },
            ended => Told::of(answer_of(ended)),
        }
    }

    /// Removes a version, or the null version.
    async fn remove(&self, id: Option<Ballot>) -> Answer {
        for attempt in 1..=u8::MAX {
            let Some(seen) = self.desk.read(self.key).await else {
                return Answer::NotApplied;
            };
            let versions = versions_of(seen.as_ref());
            let Some(id) = id.or(versions.null_version()) else {
                return Answer::Done;
            };
            let is_newest = versions.newest.is_some_and(|newest| newest.id == id);
            if !is_newest && !versions.counts_row(id) {
                return Answer::Done;
            }
            if self.desk.now_ms() < self.shelf.locked_until_ms(id) {
                return Answer::NotApplied;
            }
            let before = match is_newest {
                true => match self.before_newest(&versions).await {
                    Some(before) => before,
                    None => return Answer::NotApplied,
                },
                false => None,
            };
            let ended = self
                .remove_from(attempt, (id, is_newest), seen.as_ref(), before)
                .await;
            if ended != Ended::Nothing {
                return answer_of(ended);
            }
        }
        Answer::NotApplied
    }

    async fn remove_from(
        &self,
        attempt: u8,
        (id, was_newest): (Ballot, bool),
        looked_at: Option<&Shared>,
        before: Option<(Version, Written)>,
    ) -> Ended {
        let broken = self.broken;
        let first = before.filter(|_| !broken.promotes_afterwards);
        let ended = self
            .change(attempt, &|now, _| {
                let versions = versions_of(now);
                let content = now.and_then(|now| now.content);
                let is_newest = versions.newest.is_some_and(|newest| newest.id == id);
                if !is_newest && !was_newest {
                    return Wanted::Change(versions.remove(id, None), content);
                }
                // What comes before the newest was looked up over that very value.
                if now != looked_at && !(broken.promotes_by_old_look && is_newest) {
                    return Wanted::Nothing;
                }
                let change = versions.remove(id, first.map(|(version, _)| version));
                Wanted::Change(change, first.map(|(_, content)| content))
            })
            .await;
        if matches!(ended, Ended::Changed(_))
            && let Some((version, content)) = before.filter(|_| broken.promotes_afterwards)
        {
            self.change(attempt ^ 0x80, &|now, _| {
                let mut change = versions_of(now).tidy();
                change.next.newest.get_or_insert(version);
                Wanted::Change(change, now.and_then(|now| now.content).or(Some(content)))
            })
            .await;
        }
        ended
    }

    /// After a removal: a key without versions says nothing more once the row of the last one is a tombstone.
    pub(super) async fn tidy(&self, request: Request) {
        let has_removed = matches!(request, Request::Remove(_) | Request::RemoveNull);
        if !has_removed || self.desk.chance(500) {
            // Some are cut short.
            return;
        }
        self.change(0x40, &|now, _| {
            let versions = versions_of(now);
            match versions.newest.is_none() && versions.removed.is_some() {
                true => Wanted::Change(versions.tidy(), None),
                false => Wanted::Nothing,
            }
        })
        .await;
    }

    /// The newest version but the newest, if there is one; nothing where that cannot be told.
    async fn before_newest(&self, versions: &Versions) -> Option<Option<(Version, Written)>> {
        let mut versions = *versions;
        if self.broken.promotes_removed {
            versions.removed = None;
        }
        for (id, row) in self.shelf.rows_of(self.key) {
            if !versions.counts_row(id) {
                continue;
            }
            if let Some(value) = self.desk.read(row).await?
                && let (Some(version), Some(content)) = (value.versions.newest, value.content)
            {
                return Some(Some((version, content)));
            }
        }
        Some(None)
    }

    async fn get(&self) -> Option<Answer> {
        let value = self.desk.read(self.key).await?;
        let content = value.and_then(|value| value.content);
        let object = content.filter(|content| content.etag != MARKER);
        Some(Answer::Found(object.map(|content| content.writer)))
    }

    async fn found(&self, id: Option<Ballot>) -> Told {
        let found = self.get_version(id).await;
        Told::of(found.map_or(Answer::Unknown, Answer::Found))
    }

    async fn get_version(&self, named: Option<Ballot>) -> Option<Option<u16>> {
        loop {
            match self.look_for(named).await? {
                // Another null version has taken the place of the one that was looked for.
                (None, true) if named.is_none() => {}
                (found, _) => return Some(found),
            }
        }
    }

    /// What is found of a version, and whether its row was looked at.
    async fn look_for(&self, named: Option<Ballot>) -> Option<(Option<u16>, bool)> {
        let value = self.desk.read(self.key).await?;
        let versions = versions_of(value.as_ref());
        let Some(id) = named.or(versions.null_version()) else {
            return Some((None, false));
        };
        if versions.newest.is_some_and(|newest| newest.id == id) {
            return Some((value.and_then(|value| writer_of(&value)), false));
        }
        if !versions.counts_row(id) {
            return Some((None, false));
        }
        let row = self.desk.read(self.shelf.row_at(self.key, id)).await?;
        Some((row.and_then(|value| writer_of(&value)), true))
    }

    async fn list(&self) -> Option<Told> {
        let value = self.desk.read(self.key).await?;
        let versions = versions_of(value.as_ref());
        let mut known: Vec<Known> = Vec::new();
        if let Some(newest) = versions.newest
            && let Some(writer) = value.as_ref().and_then(|value| writer_of(value))
        {
            known.push((newest.id, writer));
        }
        for (id, row) in self.shelf.rows_of(self.key) {
            if !versions.counts_row(id) && !self.broken.counts_every_row {
                continue;
            }
            if let Some(writer) = self
                .desk
                .read(row)
                .await?
                .and_then(|value| writer_of(&value))
            {
                known.push((id, writer));
            }
        }
        let shown = known.iter().map(|(_, writer)| *writer).collect();
        Some(Told {
            answer: Answer::Listed(shown),
            known,
        })
    }
}

const fn answer_of(ended: Ended) -> Answer {
    match ended {
        Ended::Changed(_) | Ended::Nothing => Answer::Done,
        Ended::NotApplied => Answer::NotApplied,
        Ended::Unknown => Answer::Unknown,
    }
}
