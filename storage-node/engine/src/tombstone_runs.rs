//! A cache that lets usage counting skip runs of tombstones. A *run* is a range of consecutive version rows that hold no object.
//!
//! When a key's newest version changes from A to B, usage counting reads all version rows between A and B. Suppose that a client
//! keeps version A, and repeatedly adds and deletes a newer version. Each round leaves one more tombstone. Without this cache,
//! every write would read all those tombstones again.

use std::collections::BTreeMap;
use std::ops::Bound;

/// How many rows a scan reads at a time. It is also the minimum length of a cached run of tombstones, because a shorter run is
/// not worth remembering.
const BATCH: usize = 32;
/// How many runs a disk remembers.
const RUNS_MAX: usize = 10_000;

/// Disjoint ranges of index keys in which no row holds an object. Maps each range's first key to its last.
#[derive(Debug, Default)]
pub(super) struct TombstoneRuns(BTreeMap<Vec<u8>, Vec<u8>>);

/// The consecutive rows without an object that a scan is currently passing.
struct TombstoneRun {
    first: Vec<u8>,
    last: Vec<u8>,
    rows: usize,
}

impl TombstoneRuns {
    /// Returns the rows from `first` on that hold an object. Skips known runs of tombstones, and remembers new ones.
    /// `read(from, limit)` must return the next `limit` rows, or fewer at the end of the range.
    pub(super) fn scan<R, E>(
        &mut self,
        first: Vec<u8>,
        mut read: impl FnMut(Bound<Vec<u8>>, usize) -> Result<Vec<(Vec<u8>, R)>, E>,
        has_object: impl Fn(&R) -> bool,
    ) -> Result<Vec<(Vec<u8>, R)>, E> {
        let mut found = Vec::new();
        let mut run = None::<TombstoneRun>;
        let mut next = Some(Bound::Included(first));
        while let Some(from) = next {
            let rows = read(from, BATCH)?;
            next = rows
                .get(BATCH - 1)
                .map(|(key, _)| Bound::Excluded(key.clone()));

            for (key, row) in rows {
                if has_object(&row) {
                    self.remember(run.take());
                    found.push((key, row));
                    continue;
                }
                let run = run.get_or_insert_with(|| TombstoneRun {
                    first: key.clone(),
                    last: Vec::new(),
                    rows: 0,
                });
                if let Some((first, last)) = self.take_overlapping(&key, &key) {
                    next = Some(Bound::Excluded(last.clone()));
                    run.first = first.min(std::mem::take(&mut run.first));
                    run.last = last;
                    run.rows = BATCH;
                    break;
                }
                run.last = key;
                run.rows += 1;
            }
        }

        self.remember(run);
        Ok(found)
    }

    /// Forgets the cached run of tombstones that contains `key`. Call this whenever an object is written to a version row, or
    /// later scans would skip that row.
    pub(super) fn note_object(&mut self, key: &[u8]) {
        self.take_overlapping(key, key);
    }

    fn remember(&mut self, run: Option<TombstoneRun>) {
        let Some(run) = run.filter(|run| run.rows >= BATCH) else {
            return;
        };
        // Keep the cached ranges disjoint. A scan normally merges a cached run into the new one when it reads one of the cached
        // run's rows. But if garbage collection has removed all those rows, the cached run is still in the map, so remove it
        // here.
        while self.take_overlapping(&run.first, &run.last).is_some() {}
        if self.0.len() >= RUNS_MAX {
            self.0.clear();
        }
        self.0.insert(run.first, run.last);
    }

    /// Removes the last run that overlaps with a range.
    fn take_overlapping(&mut self, first: &[u8], last: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
        let before = (Bound::Unbounded, Bound::Included(last));
        let (start, end) = self.0.range::<[u8], _>(before).next_back()?;
        let start = (end.as_slice() >= first).then(|| start.clone())?;
        self.0.remove_entry(&start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::simulated::Random;

    /// Whether each row holds an object.
    type Rows = BTreeMap<Vec<u8>, bool>;

    fn key(number: u64) -> Vec<u8> {
        number.to_be_bytes().to_vec()
    }

    /// Asserts that a scan from `first` to `last` finds exactly the rows that hold an object. Returns how many rows the scan had
    /// to read.
    fn check(runs: &mut TombstoneRuns, rows: &Rows, first: u64, last: u64) -> usize {
        let mut count = 0;
        let read = |from: Bound<Vec<u8>>, limit| {
            let rest = rows.range((from, Bound::Unbounded));
            let rest = rest.take_while(|(at, _)| **at <= key(last)).take(limit);
            let page: Vec<_> = rest.map(|(at, row)| (at.clone(), *row)).collect();
            count += page.len();
            Ok::<_, ()>(page)
        };
        let found = runs.scan(key(first), read, |row| *row).unwrap();
        let expected = rows.range(key(first)..=key(last)).filter(|(_, row)| **row);
        assert!(found.iter().map(|it| &it.0).eq(expected.map(|it| it.0)));
        count
    }

    #[test]
    fn a_growing_run_costs_the_same_each_time() {
        let (mut runs, mut rows) = (TombstoneRuns::default(), Rows::from([(key(500), true)]));
        for newest in (0..500).rev() {
            rows.insert(key(newest), false);
            assert!(check(&mut runs, &rows, newest, 500) <= 2 * BATCH);
        }
    }

    #[test]
    fn no_object_is_skipped_whatever_is_written_or_collected() {
        let (mut runs, mut rows) = (TombstoneRuns::default(), Rows::new());
        let mut random = Random::new(1);
        for _ in 0..3_000 {
            let (at, len) = (random.below(400), random.below(100));
            match random.below(4) {
                0 => {
                    runs.note_object(&key(at));
                    rows.insert(key(at), true);
                }
                1 => rows.retain(|row, _| !(key(at)..key(at + len)).contains(row)),
                2 => rows.extend((at..at + len).map(|number| (key(number), false))),
                _ => _ = check(&mut runs, &rows, at, at + 3 * len),
            }
        }
    }
}
