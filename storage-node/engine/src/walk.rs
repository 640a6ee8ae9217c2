//! Lets garbage collection scan, one page at a time, those rows of a disk that may be garbage.

use super::compare::ScanBatch;
use super::index::rows::{RowTable, row_key};
use super::read::following;
use super::store::RowFilter;
use super::{Engine, EngineError, index};
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_types::id::{BucketId, RowKey};
use std::collections::BTreeSet;
use std::ops::Bound;

/// A durable row, without its body, as garbage collection's scan returns it.
#[derive(Clone, Debug)]
pub struct WalkedRow {
    pub key: RowKey,
    pub partition: PartitionId,
    pub ballot: Ballot,
    pub state: Bytes,
}

/// The position of a scan of rows. The scan resumes in `table`, after the key `after`.
#[derive(Clone, Debug)]
pub struct ScanCursor {
    table: RowTable,
    after: Vec<u8>,
}

/// The end of a key range to scan, and which of its rows to return.
struct ScanRange {
    which: RowFilter,
    to: Bound<Vec<u8>>,
}

impl Engine {
    /// Returns the next page of rows for garbage collection. The page starts after `after`, and has at most `examine` rows.
    /// Object rows come first, then the rows of upload parts, each in key order.
    ///
    /// For the buckets in `whole`, every object row is returned. For other buckets, only the object rows on the index's list of
    /// possible garbage are returned. Until that list is built, all buckets are scanned in full.
    ///
    /// # Errors
    /// `Corrupt` if the index does not read back.
    pub fn walk_rows(
        &self,
        after: Option<ScanCursor>,
        examine: usize,
        whole: &BTreeSet<BucketId>,
    ) -> Result<ScanBatch<WalkedRow, ScanCursor>, EngineError> {
        let store = &self.inner.store;
        let has_lists = store.reading(|| store.index.snapshot()?.has_lists())?;
        let mut place = after.unwrap_or(ScanCursor {
            table: RowTable::Objects,
            after: Vec::new(),
        });
        let mut found: Vec<WalkedRow> = Vec::new();
        let mut left = examine.max(1);

        loop {
            let ScanRange { which, to } = match place.table {
                RowTable::Objects => stretch(&place.after, whole, has_lists),
                RowTable::Parts => ScanRange {
                    which: RowFilter::All(RowTable::Parts),
                    to: Bound::Unbounded,
                },
            };
            let from = Bound::Excluded(place.after.clone());
            let rows = store.rows_of(which, from, to.clone(), left)?;
            // Use up at least one unit of `left`, even if the range was empty. One call then cannot scan an unlimited number of
            // empty ranges.
            let is_cut = rows.len() == left;
            left -= rows.len().max(1);
            let last = rows.last().map(|(key, _)| key.clone());

            for (bytes, row) in rows {
                let Some(key) = row_key(place.table, &bytes) else {
                    return Err(store.doubt(index::doubt("a row's key is not valid")));
                };
                found.push(WalkedRow {
                    key,
                    partition: row.partition,
                    ballot: row.ballot,
                    state: row.state,
                });
            }

            place = match (last.filter(|_| is_cut), to, place.table) {
                (Some(after), _, table) => ScanCursor { table, after },
                // This range is finished, so continue just after its upper bound. A row whose key equals the bound would be
                // skipped, but there is no such row. The bound is no longer than a bucket id, whereas a row's key is a bucket id
                // followed by more bytes.
                (None, Bound::Included(after) | Bound::Excluded(after), table) => {
                    ScanCursor { table, after }
                }
                (None, Bound::Unbounded, RowTable::Objects) => ScanCursor {
                    table: RowTable::Parts,
                    after: Vec::new(),
                },
                (None, Bound::Unbounded, RowTable::Parts) => {
                    let examined = None;
                    return Ok(ScanBatch { found, examined });
                }
            };
            if left == 0 {
                let examined = Some(place);
                return Ok(ScanBatch { found, examined });
            }
        }
    }
}

/// Returns the next range of object rows to scan, starting after the key `after`.
///
/// The buckets in `whole` are scanned in full. If `after` lies in such a bucket, the range is the rest of that bucket. Otherwise
/// the range ends at the next such bucket, and includes only the rows that the index lists as possible garbage.
///
/// If `has_lists` is false, the index has no such list, so the range includes all remaining rows.
fn stretch(after: &[u8], whole: &BTreeSet<BucketId>, has_lists: bool) -> ScanRange {
    let all = RowFilter::All(RowTable::Objects);
    if !has_lists {
        return ScanRange {
            which: all,
            to: Bound::Unbounded,
        };
    }
    let mut bucket = BucketId([0; 16]);
    let bytes = bucket.0.iter_mut().zip(after);
    bytes.for_each(|(to, from)| *to = *from);
    if whole.contains(&bucket) {
        return ScanRange {
            which: all,
            to: following(bucket.0.to_vec()),
        };
    }
    let mut behind = whole.range((Bound::Excluded(bucket), Bound::Unbounded));
    let next = behind.next().map(|next| next.0.to_vec());
    ScanRange {
        which: RowFilter::Bare,
        to: next.map_or(Bound::Unbounded, Bound::Excluded),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::disk::simulated::SimulatedDisk;
    use crate::testing::{BUCKET, create, key, row, write, write_rows};
    use futures_util::FutureExt;

    fn walk(engine: &Engine, examine: usize, whole: &BTreeSet<BucketId>) -> Vec<RowKey> {
        let (mut found, mut after) = (Vec::new(), None);
        loop {
            let walked = engine.walk_rows(after, examine, whole).unwrap();
            assert!(walked.found.len() <= examine);
            found.extend(walked.found.into_iter().map(|row| row.key));
            after = walked.examined;
            if after.is_none() {
                return found;
            }
        }
    }

    #[test]
    fn a_pass_for_garbage_reads_nothing_of_what_names_objects() {
        let disk = SimulatedDisk::new(1);
        let engine = create(&disk);
        write_rows(&engine, 0..20_000);
        engine.checkpoint().now_or_never().unwrap().unwrap();
        let before = disk.reads();
        assert_eq!(walk(&engine, 1_000, &BTreeSet::new()), []);
        let reads = disk.reads() - before;
        assert!(reads < 60, "{reads}");
        write(&engine, [row(7, 2, false), row(9_000, 2, false)]);
        for _ in 0..2 {
            assert_eq!(walk(&engine, 1_000, &BTreeSet::new()), [key(7), key(9_000)]);
            engine.checkpoint().now_or_never().unwrap().unwrap();
        }
        write(&engine, [row(7, 3, true)]);
        for _ in 0..2 {
            assert_eq!(walk(&engine, 1_000, &BTreeSet::new()), [key(9_000)]);
            engine.checkpoint().now_or_never().unwrap().unwrap();
        }
    }

    #[test]
    fn all_rows_of_a_bucket_that_may_be_removed_are_met() {
        let engine = create(&SimulatedDisk::new(1));
        write_rows(&engine, 0..30);
        engine.checkpoint().now_or_never().unwrap().unwrap();
        let others = [0, 6, 8, 255].map(|n| BucketId([n; 16]));
        for examine in [1, 7, 100] {
            let mut whole = BTreeSet::from(others);
            assert_eq!(walk(&engine, examine, &whole), []);
            whole.insert(BUCKET);
            let all: Vec<_> = (0..30).map(key).collect();
            assert_eq!(walk(&engine, examine, &whole), all);
        }
    }
}
