//! Range reads of rows and chunks, which overlay the in-memory changes on the index file.

use super::{State, Store};
use crate::index::RowList;
use crate::index::chunks::ChunkEntry;
use crate::index::lists::may_hold_garbage;
use crate::index::rows::{RowEntry, RowTable};
use crate::types::EngineError;
use ringfort_types::id::ChunkId;
use std::collections::BTreeMap;
use std::ops::Bound;

/// The number of rows that a range read preallocates room for. Listings read in batches of this size.
const USUAL_ROWS: usize = 256;

impl Store {
    /// Returns up to `limit` rows of a table, in key order.
    pub fn rows(
        &self,
        table: RowTable,
        from: Bound<Vec<u8>>,
        to: Bound<Vec<u8>>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, RowEntry)>, EngineError> {
        self.rows_of(RowFilter::All(table), from, to, limit)
    }

    /// Like [`Self::rows`], for the rows that `which` selects.
    pub(crate) fn rows_of(
        &self,
        which: RowFilter,
        from: Bound<Vec<u8>>,
        to: Bound<Vec<u8>>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, RowEntry)>, EngineError> {
        let mut found: Vec<(Vec<u8>, RowEntry)> = Vec::new();
        let mut from = from;
        while found.len() < limit && !is_empty_range(&from, &to) {
            let want = limit - found.len();
            // Read the in-memory changes and take the index snapshot under one lock. Otherwise we could miss a row that a
            // checkpoint moves from memory to the file.
            //
            // Each round collects at most `want` changes. If it reaches that limit, it reads the file only up to the last
            // collected key. Later rows of the file may have changes that this round has not seen.
            let (changes, below, asked) = self.reading(|| {
                let (changes, snapshot) = {
                    let state = self.state.read();
                    let changes = changes_in(&state, which.table(), &from, &to, want);
                    (changes, self.index.snapshot())
                };
                let until = match changes.last() {
                    Some((last, _)) if changes.len() == want => Bound::Included(last.clone()),
                    _ => to.clone(),
                };
                let range = (as_slice(&from), as_slice(&until));
                // An in-memory change can hide a row of the index file: the change may delete the row, or make it fail the
                // filter. Read one extra row from the file for each such change.
                let hiding = changes
                    .iter()
                    .filter(|(_, row)| row.as_ref().is_none_or(|row| !which.holds(row)));
                let asked = want + hiding.count();
                let snapshot = snapshot?;
                let below = match which {
                    RowFilter::All(table) => snapshot.rows(table, range, asked)?,
                    RowFilter::Bare => snapshot.listed_rows(RowList::Bare, range, asked)?,
                    RowFilter::MaybeUploads if snapshot.has_lists()? => {
                        snapshot.listed_rows(RowList::Uploads, range, asked)?
                    }
                    RowFilter::MaybeUploads => snapshot.rows(RowTable::Objects, range, asked)?,
                };
                Ok((changes, below, asked))
            })?;
            if changes.is_empty() && found.is_empty() && which != RowFilter::Bare {
                return Ok(below);
            }

            let is_cut = changes.len() == want;
            // If the file returned as many rows as were asked for, more may follow. This round must then stop at the last of
            // them.
            let below_end = (below.len() == asked)
                .then(|| below.last().map(|(key, _)| key.clone()))
                .flatten();
            // The next round resumes after the last key that this round examines. If that key's row is skipped, `passed` holds
            // the key. Otherwise the key is the last one in `found`.
            let mut passed = None;
            found.reserve(want.min(below.len() + changes.len()));
            let below = below.into_iter().map(|(key, row)| (key, Some(row)));
            for (key, row) in overlay(below, changes.into_iter()) {
                if below_end.as_ref().is_some_and(|end| key > *end) || found.len() == limit {
                    break;
                }
                match row.filter(|row| which.holds(row)) {
                    Some(row) => {
                        passed = None;
                        found.push((key, row));
                    }
                    None => passed = Some(key),
                }
            }

            if !is_cut && below_end.is_none() {
                break;
            }
            match passed.or_else(|| found.last().map(|(key, _)| key.clone())) {
                Some(key) => from = Bound::Excluded(key),
                None => break,
            }
        }
        Ok(found)
    }

    /// Returns up to `limit` chunks in id order, starting after `after`.
    pub fn chunks(
        &self,
        after: Option<ChunkId>,
        limit: usize,
    ) -> Result<Vec<(ChunkId, ChunkEntry)>, EngineError> {
        let mut found = Vec::new();
        let mut after = after;
        while found.len() < limit {
            let want = limit - found.len();
            let from = after.map_or(Bound::Unbounded, Bound::Excluded);
            let (changes, below) = self.reading(|| {
                let (changes, snapshot) = {
                    let state = self.state.read();
                    (chunk_changes_in(&state, from, want), self.index.snapshot())
                };
                let below = snapshot?.chunks(after, want + changes.len())?;
                Ok((changes, below))
            })?;

            let is_cut = changes.len() == want;
            let changes_end = changes.last_key_value().map(|(id, _)| *id);
            let below_end = (below.len() == want + changes.len())
                .then(|| below.last().map(|(id, _)| *id))
                .flatten();
            let mut merged: BTreeMap<_, _> = below
                .into_iter()
                .map(|(id, chunk)| (id, Some(chunk)))
                .collect();
            merged.extend(changes);
            let mut reached = None;
            for (id, chunk) in merged {
                let is_beyond = below_end.is_some_and(|end| id > end)
                    || (is_cut && changes_end.is_some_and(|end| id > end));
                if is_beyond || found.len() == limit {
                    break;
                }
                if let Some(chunk) = chunk {
                    found.push((id, chunk));
                }
                reached = Some(id);
            }

            match reached {
                Some(id) if is_cut || below_end.is_some() => after = Some(id),
                _ => break,
            }
        }
        Ok(found)
    }
}

/// A selection of rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RowFilter {
    All(RowTable),
    /// Object rows that [may hold garbage](may_hold_garbage).
    Bare,
    /// A superset of the object rows that mention multipart uploads.
    ///
    /// It consists of the index's `uploads` list, plus every row that has changed since the last checkpoint. While that list is
    /// being built, it consists of all object rows.
    ///
    /// The exact filtering is left to the caller. A scan's `limit` thus bounds the number of rows examined, however few of them
    /// match.
    MaybeUploads,
}

impl RowFilter {
    fn table(self) -> RowTable {
        match self {
            Self::All(table) => table,
            Self::Bare | Self::MaybeUploads => RowTable::Objects,
        }
    }

    fn holds(self, row: &RowEntry) -> bool {
        self != Self::Bare || may_hold_garbage(&row.state)
    }
}

/// Chunks added or removed since the last checkpoint, in id order.
pub(crate) fn chunk_changes_in(
    state: &State,
    from: Bound<ChunkId>,
    limit: usize,
) -> BTreeMap<ChunkId, Option<ChunkEntry>> {
    let mut changes = BTreeMap::new();
    let tables = [state.frozen.as_deref(), Some(&state.active)];
    for table in tables.into_iter().flatten() {
        let range = table.chunks.range((from, Bound::Unbounded));
        changes.extend(range.take(limit).map(|(id, chunk)| (*id, chunk.clone())));
    }
    // Taking only `limit` entries from each table loses nothing. An entry beyond that cannot be among the first `limit` entries
    // of the merged result.
    changes.into_iter().take(limit).collect()
}

/// Merges two sequences that are in key order. If both have a key, `above` wins.
fn overlay<K: Ord, V>(
    below: impl Iterator<Item = (K, V)>,
    above: impl Iterator<Item = (K, V)>,
) -> impl Iterator<Item = (K, V)> {
    let mut below = below.peekable();
    let mut above = above.peekable();
    std::iter::from_fn(move || {
        let order = match (below.peek(), above.peek()) {
            (Some((old, _)), Some((new, _))) => old.cmp(new),
            (Some(_), None) => std::cmp::Ordering::Less,
            (None, _) => std::cmp::Ordering::Greater,
        };
        if order.is_le() {
            let old = below.next();
            if order.is_lt() {
                return old;
            }
        }
        above.next()
    })
}

/// Rows written or removed since the last checkpoint, in key order.
pub(crate) fn changes_in(
    state: &State,
    table: RowTable,
    from: &Bound<Vec<u8>>,
    to: &Bound<Vec<u8>>,
    limit: usize,
) -> Vec<(Vec<u8>, Option<RowEntry>)> {
    let range = (as_slice(from), as_slice(to));
    let frozen = state
        .frozen
        .iter()
        .flat_map(|frozen| frozen.rows(table).range::<[u8], _>(range));
    let changes = overlay(frozen, state.active.rows(table).range::<[u8], _>(range));
    let mut changes = changes.take(limit).peekable();
    let room = changes.peek().map_or(0, |_| limit.min(USUAL_ROWS));
    let mut copied = Vec::with_capacity(room);
    copied.extend(changes.map(|(key, row)| (key.clone(), row.clone())));
    copied
}

pub(crate) fn as_slice(bound: &Bound<Vec<u8>>) -> Bound<&[u8]> {
    bound.as_ref().map(Vec::as_slice)
}

/// Whether the range is empty. `BTreeMap::range` panics on some empty ranges, such as one that ends before it starts.
fn is_empty_range(from: &Bound<Vec<u8>>, to: &Bound<Vec<u8>>) -> bool {
    match (from, to) {
        (Bound::Included(from), Bound::Included(to)) => from > to,
        (
            Bound::Included(from) | Bound::Excluded(from),
            Bound::Included(to) | Bound::Excluded(to),
        ) => from >= to,
        _ => false,
    }
}
