//! How much the rows of each bucket hold, partition by partition.
//!
//! The sums are derived from the rows and change with them: a row is counted when it enters the index, whether from a client or a
//! repair, and nothing else is. So no failure leaves them wrong for long. They are kept only in memory. A disk starts counting at
//! the first request after it starts, and scans its index once, a piece at a time.
//!
//! A key's own row decides what is counted: its object, the rows of its older versions, and the parts of its open uploads.

use super::index::doubt;
use super::index::rows::{RowEntry, RowTable, object_key, part_key, row_key};
use super::store::Store;
use super::{Engine, EngineError};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_ring::register::versions::Versions;
use ringfort_wire::id::{BucketId, RowKey, UploadId};
use ringfort_wire::manifest::{KeyState, PartState};
use ringfort_wire::message::Usage;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{AddAssign, Bound, Neg};

/// Rows that are counted in one piece: writes wait for it.
const COUNTED_AT_ONCE: usize = 250;
/// Rows of one key that are read at a time.
const ROWS_AT_ONCE: usize = 1_000;

/// What a row holds, or by how much that changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Sum {
    objects: i64,
    bytes: i64,
}

impl Sum {
    fn object(size: Option<u64>) -> Self {
        size.map_or_else(Self::default, |size| Self {
            objects: 1,
            ..Self::part(Some(size))
        })
    }

    fn part(size: Option<u64>) -> Self {
        Self {
            objects: 0,
            bytes: i64::try_from(size.unwrap_or(0)).unwrap_or(i64::MAX),
        }
    }
}

impl AddAssign for Sum {
    fn add_assign(&mut self, more: Self) {
        self.objects = self.objects.saturating_add(more.objects);
        self.bytes = self.bytes.saturating_add(more.bytes);
    }
}

impl Neg for Sum {
    type Output = Self;

    fn neg(self) -> Self {
        Self {
            objects: -self.objects,
            bytes: -self.bytes,
        }
    }
}

/// The sums of a disk.
#[derive(Debug)]
pub(crate) struct Sums {
    by_bucket: BTreeMap<(BucketId, PartitionId), Sum>,
    /// The last row that is counted, in the order of the index; `None`: all are.
    reached: Option<(RowTable, Vec<u8>)>,
}

impl Sums {
    fn nothing() -> Self {
        Self {
            by_bucket: BTreeMap::new(),
            reached: Some((RowTable::Objects, Vec::new())),
        }
    }

    /// Adds what a row holds, or the change of one, by its key in the index.
    pub(crate) fn add(&mut self, key: &[u8], partition: PartitionId, sum: Sum) {
        if sum == Sum::default() {
            return;
        }
        if let Some((bucket, _)) = key.split_first_chunk() {
            let of_bucket = self.by_bucket.entry((BucketId(*bucket), partition));
            *of_bucket.or_default() += sum;
        }
    }
}

/// What a key's own row says.
#[derive(PartialEq, Default)]
struct Key {
    size: Option<u64>,
    /// `None`: there are no rows of older versions.
    versions: Option<Versions>,
    uploads: BTreeSet<UploadId>,
}

impl Key {
    fn read(row: Option<&RowEntry>) -> Self {
        let Some(Ok(state)) = row.map(|row| KeyState::decode(&row.state)) else {
            return Self::default();
        };
        Self {
            size: state.head.as_ref().map(|head| head.size),
            versions: state.has_noted_versions().then(|| state.versions()),
            uploads: state.uploads.iter().map(|upload| upload.id).collect(),
        }
    }

    fn counts(&self, version: Ballot) -> bool {
        self.versions.is_some_and(|it| it.counts_row(version))
    }

    fn newest(&self) -> Ballot {
        let newest = self.versions.and_then(|it| it.newest);
        newest.map_or(Ballot::ZERO, |it| it.id)
    }
}

/// What the row of a part, or of an older version, holds if it counts.
fn held(table: RowTable, row: Option<&RowEntry>) -> Sum {
    match table {
        RowTable::Objects => Sum::object(Key::read(row).size),
        RowTable::Parts => {
            let state = row.and_then(|row| PartState::decode(&row.state).ok());
            Sum::part(state.and_then(|it| it.part).map(|part| part.size))
        }
    }
}

/// Whether a row is counted already.
fn is_in(reached: Option<&(RowTable, Vec<u8>)>, table: RowTable, key: &[u8]) -> bool {
    reached.is_none_or(|(of, last)| (table, key) <= (*of, &last[..]))
}

impl Store {
    /// By how much a change of a row changes the sums: to be asked before the change is made, by the one who makes it.
    pub(super) fn sum_of_change(
        &self,
        at: &(RowTable, Vec<u8>),
        old: Option<&RowEntry>,
        new: Option<&RowEntry>,
    ) -> Result<Sum, EngineError> {
        let reached = match &self.state.read().sums {
            Some(sums) => sums.reached.clone(),
            None => return Ok(Sum::default()),
        };
        if old.map(|row| &row.state) == new.map(|row| &row.state) {
            return Ok(Sum::default());
        }
        let is_in = |table, key: &[u8]| is_in(reached.as_ref(), table, key);
        let key = self.named(at.0, &at.1)?;
        let mut sum = Sum::default();
        if key.part.is_some() || key.key.split().1.is_some() {
            if is_in(at.0, &at.1) && self.counts(&key)? {
                sum += held(at.0, new);
                sum += -held(at.0, old);
            }
            return Ok(sum);
        }
        let (old, new) = (Key::read(old), Key::read(new));
        if is_in(at.0, &at.1) {
            sum += Sum::object(new.size);
            sum += -Sum::object(old.size);
        }
        for (bytes, row) in self.disputed_versions(&key, &old, &new)? {
            let id = self.named(RowTable::Objects, &bytes)?.key.split().1;
            let counts = |key: &Key| id.is_some_and(|id| key.counts(id));
            let row_held = held(RowTable::Objects, Some(&row));
            match (counts(&old), counts(&new)) {
                _ if !is_in(RowTable::Objects, &bytes) => {}
                (false, true) => sum += row_held,
                (true, false) => sum += -row_held,
                _ => {}
            }
        }
        for upload in old.uploads.symmetric_difference(&new.uploads) {
            let number = |number| part_key(key.bucket, &key.key, *upload, number);
            for (bytes, row) in self.all_rows(RowTable::Parts, number(0), number(u16::MAX))? {
                let row_held = held(RowTable::Parts, Some(&row));
                match new.uploads.contains(upload) {
                    _ if !is_in(RowTable::Parts, &bytes) => {}
                    true => sum += row_held,
                    false => sum += -row_held,
                }
            }
        }
        Ok(sum)
    }

    /// Whether a row counts: of a part or an older version, by what its key says now.
    fn counts(&self, row: &RowKey) -> Result<bool, EngineError> {
        let version = row.key.split().1;
        if row.part.is_none() && version.is_none() {
            return Ok(true);
        }
        let key = row.key.without_version();
        let at = (RowTable::Objects, object_key(row.bucket, key.as_bytes()));
        let key = Key::read(self.row(&at)?.as_ref());
        Ok(match row.part {
            Some(part) => key.uploads.contains(&part.upload),
            None => version.is_some_and(|version| key.counts(version)),
        })
    }

    /// The rows of versions of which two states of their key may say different things.
    fn disputed_versions(
        &self,
        key: &RowKey,
        old: &Key,
        new: &Key,
    ) -> Result<Vec<(Vec<u8>, RowEntry)>, EngineError> {
        if old.versions == new.versions {
            return Ok(Vec::new());
        }
        let (first, last) = (
            old.newest().min(new.newest()),
            old.newest().max(new.newest()),
        );
        let row = |id| object_key(key.bucket, key.key.row_of(id).as_bytes());
        let mut rows = match first == last {
            true => Vec::new(),
            // The newest come first.
            false => self.all_rows(RowTable::Objects, row(last), row(first))?,
        };
        let removed = [old, new].map(|key| key.versions.and_then(|it| it.removed));
        let removed: BTreeSet<Ballot> = removed.into_iter().flatten().collect();
        for id in removed {
            let is_new = first == last || !(first..=last).contains(&id);
            let at = (RowTable::Objects, row(id));
            if is_new && let Some(found) = self.row(&at)? {
                rows.push((at.1, found));
            }
        }
        Ok(rows)
    }

    fn all_rows(
        &self,
        table: RowTable,
        first: Vec<u8>,
        last: Vec<u8>,
    ) -> Result<Vec<(Vec<u8>, RowEntry)>, EngineError> {
        let mut found = Vec::new();
        let mut from = Bound::Included(first);
        loop {
            let rows = self.rows(table, from, Bound::Included(last.clone()), ROWS_AT_ONCE)?;
            let is_last = rows.len() < ROWS_AT_ONCE;
            found.extend(rows);
            match found.last() {
                Some((key, _)) if !is_last => from = Bound::Excluded(key.clone()),
                _ => return Ok(found),
            }
        }
    }

    fn named(&self, table: RowTable, key: &[u8]) -> Result<RowKey, EngineError> {
        row_key(table, key).ok_or_else(|| self.doubt(doubt("a row's key is not valid")))
    }

    /// Counts one more piece of what was there before anybody asked. Whether there is more to count.
    fn count_on(&self, limit: usize) -> Result<bool, EngineError> {
        // Nothing changes meanwhile.
        let _applying = self.apply_gate.lock();
        let reached = {
            let mut state = self.state.write();
            let sums = state.sums.get_or_insert_with(Sums::nothing);
            sums.reached.clone()
        };
        let Some((table, after)) = reached else {
            return Ok(false);
        };
        let rows = self.rows(table, Bound::Excluded(after), Bound::Unbounded, limit)?;
        let mut counted = Vec::with_capacity(rows.len());
        for (bytes, row) in &rows {
            if self.counts(&self.named(table, bytes)?)? {
                counted.push((bytes, row.partition, held(table, Some(row))));
            }
        }
        let reached = match (rows.last(), table) {
            (Some((last, _)), table) => Some((table, last.clone())),
            (None, RowTable::Objects) => Some((RowTable::Parts, Vec::new())),
            (None, RowTable::Parts) => None,
        };
        let has_more = reached.is_some();
        if let Some(sums) = &mut self.state.write().sums {
            for (key, partition, sum) in counted {
                sums.add(key, partition, sum);
            }
            sums.reached = reached;
        }
        Ok(has_more)
    }
}

impl Engine {
    /// Counts a piece of what the rows hold, as long as not all of it is counted. Whether there is more to count.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub(crate) async fn count_once(&self) -> Result<bool, EngineError> {
        let is_counted = |sums: &Sums| sums.reached.is_none();
        if self
            .inner
            .store
            .state
            .read()
            .sums
            .as_ref()
            .is_some_and(is_counted)
        {
            return Ok(false);
        }
        self.on_a_thread(|inner| inner.store.count_on(COUNTED_AT_ONCE))
            .await
    }

    /// How much a bucket has in which partition; `None`: not all is counted yet.
    pub(crate) fn usage(&self, bucket: BucketId) -> Option<Vec<(PartitionId, Usage)>> {
        let state = self.inner.store.state.read();
        let sums = state.sums.as_ref().filter(|sums| sums.reached.is_none())?;
        let all = (bucket, PartitionId(0))..=(bucket, PartitionId(u32::MAX));
        let of_bucket = sums.by_bucket.range(all);
        let shown = of_bucket.map(|((_, partition), sum)| {
            let usage = Usage {
                objects: u64::try_from(sum.objects).unwrap_or(0),
                bytes: u64::try_from(sum.bytes).unwrap_or(0),
            };
            (*partition, usage)
        });
        Some(shown.collect())
    }
}

#[cfg(test)]
#[path = "usage_tests.rs"]
mod tests;
