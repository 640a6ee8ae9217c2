//! Storage usage per bucket and partition.
//!
//! The totals are derived from the rows alone. A row is counted when it enters the index, whether it comes from a client or from
//! repair. So no failure leaves the totals wrong for long. [`crate::sums`] stores them.
//!
//! Each object key has a main row with its current object. Older versions and upload parts have separate rows, which count only
//! while the main row says that the version exists or the upload is open.

use super::EngineError;
use super::index::doubt;
use super::index::rows::{RowEntry, RowTable, object_key, part_key, row_key};
use super::store::Store;
use super::sums::is_counted;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::Versions;
use ringfort_types::id::{RowKey, UploadId};
use ringfort_types::manifest::{KeyState, PartState};
use ringfort_types::stamp::UNCHARGED;
use std::collections::BTreeSet;
use std::ops::{AddAssign, Bound, Neg};

/// Rows of one key that are read at a time.
const ROWS_AT_ONCE: usize = 1_000;

/// A row's usage, or a change in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct UsageDelta {
    pub(crate) objects: i64,
    pub(crate) bytes: i64,
    /// What compression saves. In a stored total this is 0, because the savings have a total of their own.
    pub(crate) saved_bytes: i64,
}

impl UsageDelta {
    fn object(key: &KeyUsage) -> Self {
        key.size.map_or_else(Self::default, |size| Self {
            objects: 1,
            saved_bytes: i64::try_from(key.saved_bytes).unwrap_or(i64::MAX),
            ..Self::part(Some(size))
        })
    }

    pub(crate) fn part(size: Option<u64>) -> Self {
        Self {
            bytes: i64::try_from(size.unwrap_or(0)).unwrap_or(i64::MAX),
            ..Self::default()
        }
    }
}

impl AddAssign for UsageDelta {
    fn add_assign(&mut self, more: Self) {
        self.objects = self.objects.saturating_add(more.objects);
        self.bytes = self.bytes.saturating_add(more.bytes);
        self.saved_bytes = self.saved_bytes.saturating_add(more.saved_bytes);
    }
}

impl Neg for UsageDelta {
    type Output = Self;

    fn neg(self) -> Self {
        Self {
            objects: -self.objects,
            bytes: -self.bytes,
            saved_bytes: -self.saved_bytes,
        }
    }
}

/// The information in an object key's main row that decides how much storage the key is charged for.
#[derive(PartialEq, Default)]
struct KeyUsage {
    size: Option<u64>,
    saved_bytes: u64,
    /// The key's version history, or `None` if there are no rows for older versions.
    versions: Option<Versions>,
    /// The ids of versions that are excluded from usage although their rows may exist. Such a version has been removed, or is
    /// still being inserted.
    removed: Vec<Ballot>,
    /// The ids of versions that are visible only in bucket snapshots.
    hidden: BTreeSet<Ballot>,
    /// Whether those hidden versions are exempt from usage, as in a paired bucket.
    is_uncharged: bool,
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
            saved_bytes: state.head.as_ref().map_or(0, |head| head.saved_bytes()),
            versions: state.has_noted_versions().then(|| state.versions()),
            removed,
            hidden: state.hidden().ids().collect(),
            is_uncharged: state.extensions.bytes(UNCHARGED.tag()).is_some(),
            uploads: state.uploads.iter().map(|upload| upload.id).collect(),
        }
    }

    fn counts(&self, version: Ballot) -> bool {
        if self.hidden.contains(&version) {
            return !self.is_uncharged;
        }
        self.versions.is_some_and(|it| it.counts_row(version)) && !self.removed.contains(&version)
    }

    fn newest(&self) -> Ballot {
        let newest = self.versions.and_then(|it| it.newest);
        newest.map_or(Ballot::ZERO, |it| it.id)
    }
}

/// Returns the usage of `row`, which holds an upload part or an older version. The caller must check whether the row counts at
/// all: the upload may have ended, or the version may have been deleted.
fn held(table: RowTable, row: Option<&RowEntry>) -> UsageDelta {
    match table {
        RowTable::Objects => UsageDelta::object(&KeyUsage::read(row)),
        RowTable::Parts => {
            let state = row.and_then(|row| PartState::decode(&row.state).ok());
            UsageDelta::part(state.as_ref().map(PartState::bytes_held))
        }
    }
}

fn has_object(row: &RowEntry) -> bool {
    KeyUsage::read(Some(row)).size.is_some()
}

impl Store {
    /// Returns the change in usage when row `old` is replaced by `new`. The writer must call this before it changes the index.
    pub(super) fn sum_of_change(
        &self,
        at: &(RowTable, Vec<u8>),
        old: Option<&RowEntry>,
        new: Option<&RowEntry>,
    ) -> Result<UsageDelta, EngineError> {
        if old.map(|row| &row.state) == new.map(|row| &row.state) {
            return Ok(UsageDelta::default());
        }

        let reached = self.state.read().sums.reached.clone();
        let is_in = |table: RowTable, key: &[u8]| is_counted(&reached, table.into(), key);
        let key = self.named(at.0, &at.1)?;
        let mut sum = UsageDelta::default();

        // The row holds an upload part or an older version. Changing such a row does not affect the usage of any other row.
        if key.part.is_some() || key.key.split().1.is_some() {
            if key.part.is_none() && new.is_some_and(has_object) {
                self.tombstone_runs.lock().note_object(&at.1);
            }
            if is_in(at.0, &at.1) && self.counts(&key)? {
                sum += held(at.0, new);
                sum += -held(at.0, old);
            }
            return Ok(sum);
        }

        // This is the key's main row. It holds the current object, and also decides which older versions and upload parts count
        // towards usage, so all three may change.
        let old = KeyUsage::read(old);
        let new = KeyUsage::read(new);
        if is_in(at.0, &at.1) {
            sum += UsageDelta::object(&new);
            sum += -UsageDelta::object(&old);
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

        // The parts of an upload count while it is open.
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

    /// Whether a row counts towards usage. A key's main row always does. An upload part or older version counts only if the main
    /// row says that the upload is open or the version exists.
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

    /// Returns the version rows whose usage must be checked again when the key's main row changes from `old` to `new`. The main
    /// row decides which older versions count towards usage.
    fn disputed_versions(
        &self,
        key: &RowKey,
        old: &KeyUsage,
        new: &KeyUsage,
    ) -> Result<Vec<(Vec<u8>, RowEntry)>, EngineError> {
        let mut removed = match old.is_uncharged == new.is_uncharged {
            true => &old.hidden ^ &new.hidden,
            false => &old.hidden | &new.hidden,
        };
        if old.versions == new.versions && old.removed == new.removed && removed.is_empty() {
            return Ok(Vec::new());
        }

        let first = old.newest().min(new.newest());
        let last = old.newest().max(new.newest());
        let row = |id| object_key(key.bucket, key.key.row_of(id).as_bytes());
        let mut rows = match first == last {
            true => Vec::new(),
            // Newer versions sort first in the index, so the range runs from `last` to `first`.
            false => self.rows_with_objects(row(last), &row(first))?,
        };

        removed.extend(old.removed.iter().chain(&new.removed));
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
        self.tombstone_runs.lock().scan(first, read, has_object)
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

    /// What a row adds to its bucket's usage.
    pub(super) fn usage_of(
        &self,
        table: RowTable,
        key: &[u8],
        row: &RowEntry,
    ) -> Result<UsageDelta, EngineError> {
        let counts = self.counts(&self.named(table, key)?)?;
        Ok(held(table, counts.then_some(row)))
    }
}

#[cfg(test)]
mod tests;
