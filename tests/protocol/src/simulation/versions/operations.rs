//! What clients ask of a key with versions, as a gateway does it.

use super::desk::Desk;
use super::register::{Breakages, Ended, Proposal, Wanted};
use crate::checkers::history::Written;
use crate::checkers::labels::Labels;
use crate::checkers::versions::{Answer, Request};
use crate::simulation::message::Value;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::Version;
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
    pub(super) fn locked_until_ms(&self, id: Ballot) -> u64 {
        let rows = self.0.borrow();
        rows.locks.by_id.get(&id).copied().unwrap_or(0)
    }

    /// All registers that may hold anything.
    pub(super) fn used(&self) -> Vec<usize> {
        self.0.borrow().used.clone()
    }

    /// The rows of a key's versions, the newest first.
    pub(super) fn rows_of(&self, key: usize) -> Vec<(Ballot, usize)> {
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
    pub(super) forgets_amendment: bool,
    pub(super) promotes_without_amendment: bool,
    pub(super) discards_unchosen: bool,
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
    /// The ballots at which it has proposed removals, and their versions.
    pub(super) removals: RefCell<Vec<(Ballot, Ballot)>>,
}

fn writer_of(value: &Value) -> Option<u16> {
    value.content.map(|content| content.writer)
}

impl Operator {
    /// Does what is asked. The ids are those of the versions that the request names.
    pub(super) async fn act(&self, request: Request, [id, other]: [Ballot; 2]) -> Told {
        match request {
            Request::Put {
                writer,
                is_null,
                is_marker,
            } => self.put(writer, is_null, is_marker).await,
            Request::Remove(_) => Told::of(self.remove(&[Some(id)]).await),
            Request::RemoveBoth(..) => Told::of(self.remove(&[Some(id), Some(other)]).await),
            Request::Relabel(_, label) => Told::of(self.relabel(id, label).await),
            Request::GetLabels(_) => Told::of(self.labels(id).await.unwrap_or(Answer::Unknown)),
            Request::RemoveNull => Told::of(self.remove(&[None]).await),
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

    pub(super) async fn change(
        &self,
        part: u8,
        decide: impl AsyncFn(&Value, Ballot) -> Option<Wanted>,
    ) -> Ended {
        let row_at = |id| self.shelf.row_at(self.key, id);
        let (id, broken) = (self.identity(part), self.broken.rows);
        self.desk
            .change(self.key, id, broken, &row_at, decide)
            .await
    }

    async fn put(&self, writer: u16, is_null: bool, is_marker: bool) -> Told {
        let etag = if is_marker { MARKER } else { writer };
        let decide = async |seen: &Value, ballot: Ballot| {
            self.shelf.note_lock(ballot, writer);
            let mut change = seen.versions.put(Version {
                id: ballot,
                is_null,
                made_ms: ballot.time.ms(),
            });
            if self.broken.leaves_null && change.keeps.is_some() {
                change.next.removed = None;
            }
            let mut proposal = Proposal::over(seen);
            proposal
                .rows
                .extend(change.keeps.map(|id| (id, seen.to_row())));
            proposal.next.versions = change.next;
            proposal.next.content = Some(Written { writer, etag });
            proposal.next.labels = Labels::default();
            Some(Wanted::Write(Box::new(proposal)))
        };
        match self.change(0, decide).await {
            Ended::Changed(id) => Told {
                answer: Answer::Done,
                known: vec![(id, writer)],
            },
            Ended::Other(answer) => Told::of(answer),
        }
    }

    pub(super) async fn read_key(&self) -> Option<Value> {
        let value = self.desk.read(self.key).await?;
        Some(value.map(Rc::unwrap_or_clone).unwrap_or_default())
    }

    /// A version as its row should have it, if it exists; nothing where that cannot be told.
    pub(super) async fn version(&self, key: &Value, id: Ballot) -> Option<Option<Value>> {
        if !key.overrides.counts_row(&key.versions, id) {
            return Some(key.is_newest(id).then(|| key.to_row()));
        }
        let row = self.desk.read(self.shelf.row_at(self.key, id)).await?;
        Some(row.filter(|row| row.content.is_some()).map(|row| Value {
            labels: *key.overrides.amendment(id).unwrap_or(&row.labels),
            ..row.to_row()
        }))
    }

    async fn labels(&self, id: Ballot) -> Option<Answer> {
        let version = self.version(&self.read_key().await?, id).await?;
        Some(Answer::Labels(version.map(|version| version.labels)))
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
            let key = self.read_key().await?;
            let Some(id) = named.or(key.versions.null_version()) else {
                return Some(None);
            };
            let found = self.version(&key, id).await?;
            // Otherwise another null version has taken the place of the one that was looked for.
            if found.is_some() || named.is_some() || !key.versions.counts_row(id) {
                return Some(found.as_ref().and_then(writer_of));
            }
        }
    }

    async fn list(&self) -> Option<Told> {
        let key = self.read_key().await?;
        let versions = key.versions;
        let mut known: Vec<Known> = Vec::new();
        if let Some(newest) = versions.newest
            && let Some(writer) = writer_of(&key)
        {
            known.push((newest.id, writer));
        }
        for (id, row) in self.shelf.rows_of(self.key) {
            if !key.overrides.counts_row(&versions, id) && !self.broken.counts_every_row {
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
