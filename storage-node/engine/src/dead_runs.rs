//! The ranges of keys that listings may skip on this disk (docs/internals/design/listings.md). No IO.
//!
//! A row is *dead* if a kind of listing shows nothing for it. In a *dead run*, every row that such a listing would send is dead,
//! and is known to be chosen. Runs live only in memory, and forgetting one is always safe.

mod learn;
#[cfg(test)]
mod tests;

use ringfort_types::id::BucketId;
use ringfort_wire::glance::mentions_uploads;
use ringfort_wire::message::ListWhat;
use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The memory that a run or a recorded arrival takes besides its keys.
const ENTRY_BYTES: usize = 128;
/// The length of the bucket's id, with which every index key begins.
const BUCKET_BYTES: usize = size_of::<BucketId>();

/// A disk's dead runs. All keys are index keys.
#[derive(Debug, Default)]
pub(crate) struct DeadRuns {
    /// For each kind of listing, disjoint runs by their first key.
    runs: [BTreeMap<Vec<u8>, Run>; 3],
    bytes: usize,
    bytes_max: usize,
    /// Counts the uses of runs, to find the least recently used ones.
    clock: AtomicU64,
    search: Option<Search>,
}

#[derive(Debug)]
struct Run {
    /// The first key after the run.
    end: Vec<u8>,
    used_at: AtomicU64,
}

/// A search for new runs. It reads the index without a lock, so it may miss the rows that arrive meanwhile.
#[derive(Debug)]
struct Search {
    what: ListWhat,
    arrivals: Vec<Vec<u8>>,
    bytes: usize,
}

impl DeadRuns {
    /// Takes an arriving row out of all runs. Even a tombstone splits a run, because it may never be chosen.
    pub(crate) fn note_arrival(&mut self, key: &[u8], state: &[u8]) {
        for what in [ListWhat::Objects, ListWhat::Uploads, ListWhat::Versions] {
            if self.containing(what, key).is_some() && is_sent(what, key, state) {
                self.split(what, key);
            }
        }
        if let Some(search) = &mut self.search
            && is_sent(search.what, key, state)
        {
            search.arrivals.push(key.to_vec());
            search.bytes += ENTRY_BYTES + key.len();
        }
        self.evict();
    }

    /// Returns the end of the run that contains `key`, and counts that run as used.
    fn end_of(&self, what: ListWhat, key: &[u8]) -> Option<Vec<u8>> {
        let (_, run) = self.containing(what, key)?;
        run.used_at.store(self.clock.fetch_add(1, Relaxed), Relaxed);
        Some(run.end.clone())
    }

    /// Returns the end of the last run that lies wholly before `key`.
    fn end_before(&self, what: ListWhat, key: &[u8]) -> Option<Vec<u8>> {
        let mut ends = self.back_from(what, key).map(|(_, run)| &run.end);
        ends.find(|end| end.as_slice() <= key).cloned()
    }

    /// Starts to record arrivals. Call this before reading any row. Only one search may run at a time.
    fn begin_search(&mut self, what: ListWhat, bytes_max: usize) {
        self.bytes_max = bytes_max;
        self.search = Some(Search {
            what,
            arrivals: Vec::new(),
            bytes: 0,
        });
    }

    /// Adds the runs that the search has found, except for the rows that have arrived since it began.
    fn end_search(&mut self, found: &[Range<Vec<u8>>]) {
        let Some(search) = self.search.take() else {
            return;
        };
        for range in found {
            self.join(search.what, range.clone());
        }
        for key in &search.arrivals {
            self.split(search.what, key);
        }
        self.evict();
    }

    /// The runs that begin at or before `key`, from the last to the first.
    fn back_from<'a>(
        &'a self,
        what: ListWhat,
        key: &[u8],
    ) -> impl Iterator<Item = (&'a Vec<u8>, &'a Run)> + use<'a> {
        let runs = &self.runs[what as usize];
        runs.range::<[u8], _>((Unbounded, Included(key))).rev()
    }

    fn containing(&self, what: ListWhat, key: &[u8]) -> Option<(&Vec<u8>, &Run)> {
        let last = self.back_from(what, key).next();
        last.filter(|(_, run)| key < run.end.as_slice())
    }

    /// Adds a run, and merges it with those that it overlaps or touches.
    fn join(&mut self, what: ListWhat, mut range: Range<Vec<u8>>) {
        while let Some((start, run)) = self.take_last(what, &range.end, |end| *end >= range.start) {
            range = start.min(range.start)..run.end.max(range.end);
        }
        self.insert(what, range, self.clock.fetch_add(1, Relaxed));
    }

    fn split(&mut self, what: ListWhat, key: &[u8]) {
        if let Some((start, run)) = self.take_last(what, key, |end| end.as_slice() > key) {
            let used_at = run.used_at.into_inner();
            self.insert(what, start..key.to_vec(), used_at);
            self.insert(what, after(what, key)..run.end, used_at);
        }
    }

    /// Removes the last run that begins at or before `key`, if `reaches` accepts its end.
    fn take_last(
        &mut self,
        what: ListWhat,
        key: &[u8],
        reaches: impl Fn(&Vec<u8>) -> bool,
    ) -> Option<(Vec<u8>, Run)> {
        let (start, run) = self.back_from(what, key).next()?;
        let start = reaches(&run.end).then(|| start.clone())?;
        self.bytes -= bytes_of(&start, &run.end);
        self.runs[what as usize].remove_entry(&start)
    }

    fn insert(&mut self, what: ListWhat, range: Range<Vec<u8>>, used_at: u64) {
        let Range { start, end } = range;
        if start < end {
            self.bytes += bytes_of(&start, &end);
            let used_at = AtomicU64::new(used_at);
            self.runs[what as usize].insert(start, Run { end, used_at });
        }
    }

    /// Keeps to the budget: abandons a search with too many arrivals, and forgets the less recently used half of the runs.
    fn evict(&mut self) {
        self.search.take_if(|it| it.bytes > self.bytes_max);
        while self.bytes > self.bytes_max {
            let all = self.runs.iter().flat_map(BTreeMap::values);
            let mut uses: Vec<u64> = all.map(|run| run.used_at.load(Relaxed)).collect();
            let middle = (uses.len() - 1) / 2;
            let median = *uses.select_nth_unstable(middle).1;
            for runs in &mut self.runs {
                runs.retain(|_, run| run.used_at.load(Relaxed) > median);
            }
            let kept = self.runs.iter().flatten();
            self.bytes = kept.map(|(start, run)| bytes_of(start, &run.end)).sum();
        }
    }
}

fn bytes_of(start: &[u8], end: &[u8]) -> usize {
    ENTRY_BYTES + start.len() + end.len()
}

/// Whether this kind of listing must send the row, unless the row is dead and chosen.
fn is_sent(what: ListWhat, key: &[u8], state: &[u8]) -> bool {
    let is_version_row = key[BUCKET_BYTES..].contains(&0);
    match what {
        ListWhat::Objects => !is_version_row,
        ListWhat::Uploads => !is_version_row && mentions_uploads(state),
        ListWhat::Versions => true,
    }
}

/// Returns the first key after `key` that this kind of listing can send. A version row's key is its object's key, a NUL and an id.
fn after(what: ListWhat, key: &[u8]) -> Vec<u8> {
    [key, &[u8::from(what != ListWhat::Versions)]].concat()
}
