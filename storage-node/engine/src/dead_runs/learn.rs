//! Turns the dead rows that a gateway has found chosen into runs, and looks runs up for listings.
//!
//! The gateway vouches only for single rows. This disk may hold others between them, so it finds the ranges in its own index.

use super::{BUCKET_BYTES, after, is_sent};
use crate::index::rows::{RowTable, object_key};
use crate::read::following;
use crate::store::{RowFilter, Store};
use crate::{Engine, EngineError, ListedRow, TimeSlice, is_bare};
use ringfort_ring::ballot::Ballot;
use ringfort_types::id::{BucketId, ObjectKey};
use ringfort_wire::message::ListWhat;
use std::collections::BTreeMap;
use std::ops::{Bound, Range};

/// The least memory for a disk's runs. They normally get a quarter as much as the index's cache.
const BUDGET_MIN_BYTES: usize = 64 << 10;

impl Engine {
    /// If `row` lies in a dead run, returns the first key after that run. A listing may continue there.
    ///
    /// Use the answer only to skip forwards from `row`, and do not keep it. An answer from before a key's main row was read could
    /// hide a version that has just moved to its own row.
    pub fn dead_run_end(
        &self,
        bucket: BucketId,
        what: ListWhat,
        row: &ListedRow,
    ) -> Option<Vec<u8>> {
        // Listings of live objects do not pay for a lookup.
        if what != ListWhat::Uploads && !is_bare(&row.state) {
            return None;
        }
        let key = object_key(bucket, row.key.as_bytes());
        let end = self.inner.store.state.read().dead_runs.end_of(what, &key);
        Some(end?.split_off(BUCKET_BYTES))
    }

    /// Lets listings of one kind skip `rows`, which must be dead and chosen at these ballots. A slow disk may learn only some.
    ///
    /// # Errors
    /// If the disk is unavailable, or its index does not read back.
    pub async fn note_dead_rows(
        &self,
        bucket: BucketId,
        what: ListWhat,
        rows: Vec<(ObjectKey, Ballot)>,
    ) -> Result<(), EngineError> {
        let permit = self.acquire(&self.inner.limits.dead_runs).await?;
        let engine = self.clone();
        self.scanning(move || {
            // The thread holds the permit, because it goes on even if the caller is cancelled.
            let _permit = permit;
            let store = &*engine.inner.store;
            let rows = rows
                .iter()
                .map(|(key, ballot)| (object_key(bucket, key.as_bytes()), *ballot));
            let mut scan = Scan {
                store,
                bucket,
                what,
                chosen: rows.collect(),
                slice: engine.time_slice(),
                found: Vec::new(),
            };
            let budget = BUDGET_MIN_BYTES.max(store.options.index_cache_bytes / 4);
            store.state.write().dead_runs.begin_search(what, budget);
            let outcome = scan.run();
            store.state.write().dead_runs.end_search(&scan.found);
            outcome
        })
        .await
    }
}

/// A scan for the runs around some rows. All keys are index keys.
struct Scan<'a> {
    store: &'a Store,
    bucket: BucketId,
    what: ListWhat,
    chosen: BTreeMap<Vec<u8>, Ballot>,
    slice: TimeSlice,
    found: Vec<Range<Vec<u8>>>,
}

impl Scan<'_> {
    fn run(&mut self) -> Result<(), EngineError> {
        let mut position = Some(object_key(self.bucket, &[]));
        while let Some(from) = position
            && let Some((first, _)) = self.chosen.range(from.clone()..).next()
        {
            // Try to continue the previous run, so that a queue stays one run however often it grows.
            let previous = self
                .store
                .state
                .read()
                .dead_runs
                .end_before(self.what, first);
            let start = previous.filter(|end| *end >= from).unwrap_or(first.clone());
            let mut range = start.clone()..start;
            position = self.extend(&mut range)?;
            if !range.is_empty() {
                self.found.push(range);
                position = position.filter(|_| !self.slice.is_over());
            }
        }
        Ok(())
    }

    /// Extends `range` over chosen dead rows and known runs. Returns the position after the first other row, or `None` if the
    /// bucket or the time slice ends before one.
    ///
    /// The range ends with its last dead row, so that keys which are appended to a queue do not split it.
    fn extend(&mut self, range: &mut Range<Vec<u8>>) -> Result<Option<Vec<u8>>, EngineError> {
        let what = self.what;
        let which = match what {
            ListWhat::Uploads => RowFilter::MaybeUploads,
            ListWhat::Objects | ListWhat::Versions => RowFilter::All(RowTable::Objects),
        };
        let mut from = range.end.clone();
        let mut count = 1;
        loop {
            count = self.slice.next_batch().min(4 * count);
            let to = following(self.bucket.0.to_vec());
            let rows = self
                .store
                .rows_of(which, Bound::Included(from), to, count)?;
            for (key, row) in &rows {
                if *key < range.end || !is_sent(what, key, &row.state) {
                    continue;
                }
                range.end = match self.store.state.read().dead_runs.end_of(what, key) {
                    Some(end) => end,
                    None if self.chosen.get(key) == Some(&row.ballot) => after(what, key),
                    None => return Ok(Some(after(what, key))),
                };
            }
            let Some((last, _)) = rows.get(count - 1).filter(|_| !self.slice.is_over()) else {
                return Ok(None);
            };
            from = after(what, last).max(range.end.clone());
        }
    }
}
