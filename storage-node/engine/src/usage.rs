//! Storage usage per bucket and partition.
//!
//! The sums are derived from the rows and change with them: a row is counted when it enters the index, whether from a client or a
//! repair, and nothing else is. So no failure leaves them wrong for long. They are kept only in memory. A disk starts counting at
//! the first request after it starts, and scans its index once, a piece at a time.
//!
//! A key's own row decides what is counted: its object, the rows of its older versions, and the parts of its open uploads.

use super::index::doubt;
use super::index::rows::{RowEntry, RowTable, object_key, part_key, row_key};
use super::store::Store;
use super::tombstone_runs::TombstoneRuns;
use super::{Engine, EngineError};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_ring::register::versions::Versions;
use ringfort_types::id::{BucketId, RowKey, UploadId};
use ringfort_types::manifest::{KeyState, PartState};
use ringfort_wire::message::Usage;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{AddAssign, Bound, Neg};

/// Rows counted in one piece. Writes wait meanwhile.
const COUNTED_AT_ONCE: usize = 250;
/// Rows of one key that are read at a time.
const ROWS_AT_ONCE: usize = 1_000;

/// A row's usage, or a change in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct UsageDelta {
    objects: i64,
    bytes: i64,
}

impl UsageDelta {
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

impl AddAssign for UsageDelta {
    fn add_assign(&mut self, more: Self) {
        self.objects = self.objects.saturating_add(more.objects);
        self.bytes = self.bytes.saturating_add(more.bytes);
    }
}

impl Neg for UsageDelta {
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
pub struct UsageTotals {
    by_bucket: BTreeMap<(BucketId, PartitionId), UsageDelta>,
    /// The last row counted, in index order. `None` once all are counted.
    reached: Option<(RowTable, Vec<u8>)>,
    tombstone_runs: TombstoneRuns,
}

impl UsageTotals {
    fn nothing() -> Self {
        Self {
            by_bucket: BTreeMap::new(),
            reached: Some((RowTable::Objects, Vec::new())),
            tombstone_runs: TombstoneRuns::default(),
        }
    }

    /// Adds a row's usage, or a change in it. `key` is the row's index key.
    pub fn add(&mut self, key: &[u8], partition: PartitionId, sum: UsageDelta) {
        if sum == UsageDelta::default() {
            return;
        }
        if let Some((bucket, _)) = key.split_first_chunk() {
            let of_bucket = self.by_bucket.entry((BucketId(*bucket), partition));
            *of_bucket.or_default() += sum;
        }
    }
}

/// The relevant contents of a key's own row.
#[derive(PartialEq, Default)]
struct KeyUsage {
    size: Option<u64>,
    /// `None` if there are no rows for older versions.
    versions: Option<Versions>,
    /// The rows that may exist but do not count: those of removed versions, and one that is still being inserted.
    removed: Vec<Ballot>,
    uploads: BTreeSet<UploadId>,
}

impl KeyUsage {
    fn read(row: Option<&RowEntry>) -> Self {
        let Some(Ok(state)) = row.map(|row| KeyState::decode(&row.state)) else {
            return Self::default();
        };
        let mut removed = state.removed_versions();
        removed.extend(state.merges().reserved);
        Self {
            size: state.head.as_ref().map(|head| head.size),
            versions: state.has_noted_versions().then(|| state.versions()),
            removed,
            uploads: state.uploads.iter().map(|upload| upload.id).collect(),
        }
    }

    fn counts(&self, version: Ballot) -> bool {
        self.versions.is_some_and(|it| it.counts_row(version)) && !self.removed.contains(&version)
    }

    fn newest(&self) -> Ballot {
        let newest = self.versions.and_then(|it| it.newest);
        newest.map_or(Ballot::ZERO, |it| it.id)
    }
}

/// The usage of a part's or older version's row, assuming that it counts.
fn held(table: RowTable, row: Option<&RowEntry>) -> UsageDelta {
    match table {
        RowTable::Objects => UsageDelta::object(KeyUsage::read(row).size),
        RowTable::Parts => {
            let state = row.and_then(|row| PartState::decode(&row.state).ok());
            UsageDelta::part(state.as_ref().map(PartState::bytes_held))
        }
    }
}

fn has_object(row: &RowEntry) -> bool {
    KeyUsage::read(Some(row)).size.is_some()
}

/// Whether a row has already been counted.
fn is_in(reached: Option<&(RowTable, Vec<u8>)>, table: RowTable, key: &[u8]) -> bool {
    reached.is_none_or(|(of, last)| (table, key) <= (*of, &last[..]))
}

impl Store {
    /// How a row change affects the sums. The writer must call this before it makes the change.
    pub(super) fn sum_of_change(
        &self,
        at: &(RowTable, Vec<u8>),
        old: Option<&RowEntry>,
        new: Option<&RowEntry>,
    ) -> Result<UsageDelta, EngineError> {
        let reached = match &self.state.read().sums {
            Some(sums) => sums.reached.clone(),
            None => return Ok(UsageDelta::default()),
        };
        if old.map(|row| &row.state) == new.map(|row| &row.state) {
            return Ok(UsageDelta::default());
        }
        let is_in = |table, key: &[u8]| is_in(reached.as_ref(), table, key);
        let key = self.named(at.0, &at.1)?;
        let mut sum = UsageDelta::default();
        if key.part.is_some() || key.key.split().1.is_some() {
            if key.part.is_none()
                && new.is_some_and(has_object)
                && let Some(sums) = &mut self.state.write().sums
            {
                sums.tombstone_runs.note_object(&at.1);
            }
            if is_in(at.0, &at.1) && self.counts(&key)? {
                sum += held(at.0, new);
                sum += -held(at.0, old);
            }
            return Ok(sum);
        }
        let (old, new) = (KeyUsage::read(old), KeyUsage::read(new));
        if is_in(at.0, &at.1) {
            sum += UsageDelta::object(new.size);
            sum += -UsageDelta::object(old.size);
        }
        for (bytes, row) in self.disputed_versions(&key, &old, &new)? {
            let id = self.named(RowTable::Objects, &bytes)?.key.split().1;
            let counts = |key: &KeyUsage| id.is_some_and(|id| key.counts(id));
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

    /// Whether a row counts. For a part or an older version, the current state of its key decides.
    fn counts(&self, row: &RowKey) -> Result<bool, EngineError> {
        let version = row.key.split().1;
        if row.part.is_none() && version.is_none() {
            return Ok(true);
        }
        let key = row.key.without_version();
        let at = (RowTable::Objects, object_key(row.bucket, key.as_bytes()));
        let key = KeyUsage::read(self.row(&at)?.as_ref());
        Ok(match row.part {
            Some(part) => key.uploads.contains(&part.upload),
            None => version.is_some_and(|version| key.counts(version)),
        })
    }

    /// The version rows that may count under one state of their key but not the other.
    fn disputed_versions(
        &self,
        key: &RowKey,
        old: &KeyUsage,
        new: &KeyUsage,
    ) -> Result<Vec<(Vec<u8>, RowEntry)>, EngineError> {
        if old.versions == new.versions && old.removed == new.removed {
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
            false => self.rows_with_objects(row(last), &row(first))?,
        };
        let removed: BTreeSet<Ballot> = old.removed.iter().chain(&new.removed).copied().collect();
        for id in removed {
            let is_new = first == last || !(first..=last).contains(&id);
            let at = (RowTable::Objects, row(id));
            if is_new && let Some(found) = self.row(&at)? {
                rows.push((at.1, found));
            }
        }
        Ok(rows)
    }

    /// The version rows in a range of index keys, without tombstones and delete markers.
    fn rows_with_objects(
        &self,
        first: Vec<u8>,
        last: &[u8],
    ) -> Result<Vec<(Vec<u8>, RowEntry)>, EngineError> {
        let to = Bound::Included(last.to_vec());
        let read = |from, limit| self.rows(RowTable::Objects, from, to.clone(), limit);
        // The cache is taken out, because reading rows locks the state. No row changes meanwhile: this is the writer.
        let take = |sums: &mut UsageTotals| std::mem::take(&mut sums.tombstone_runs);
        let mut runs = self
            .state
            .write()
            .sums
            .as_mut()
            .map(take)
            .unwrap_or_default();
        let found = runs.scan(first, read, has_object);
        if let Some(sums) = &mut self.state.write().sums {
            sums.tombstone_runs = runs;
        }
        found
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

    /// Counts the next piece of the rows that existed before the first request. Returns whether there is more to count.
    fn count_on(&self, limit: usize) -> Result<bool, EngineError> {
        // Block changes while counting.
        let _applying = self.apply_gate.lock();
        let reached = {
            let mut state = self.state.write();
            let sums = state.sums.get_or_insert_with(UsageTotals::nothing);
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
    /// Counts the next piece of rows, if any are uncounted. Returns whether there is more to count.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub async fn count_once(&self) -> Result<bool, EngineError> {
        let is_counted = |sums: &UsageTotals| sums.reached.is_none();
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

    /// A bucket's usage per partition. `None` until counting has finished.
    pub fn usage(&self, bucket: BucketId) -> Option<Vec<(PartitionId, Usage)>> {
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
