//! Loads the pages of many index entries into memory before they are used one by one. A spinning disk seeks less when it can
//! reorder many concurrent requests. A small file is simply read whole, which takes as long as a few hundred seeks.

use super::lists::{Leaf, ListKind, partition_of};
use super::redb_handle::DatabaseHandle;
use super::redb_snapshot::RedbSnapshot;
use super::rows::glance;
use super::{IndexError, tables};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use std::sync::Arc;

/// The number of concurrent lookups. It is also the number of entries that are sampled to see whether the index is cached.
const AT_ONCE: usize = 32;
/// The largest file that is read whole.
pub(crate) const SMALL_INDEX_BYTES: u64 = 512 << 20;
/// Reading this many bytes sequentially is clearly cheaper than one seek.
const BYTES_PER_SEEK: u64 = 256 << 10;

/// An entry that is about to be used: its table, its key, and whether it will be read or written.
pub(crate) type WantedEntry<'a> = (ListKind, &'a [u8], Access);

#[derive(Clone, Copy, Debug)]
pub enum Access {
    Read,
    /// The entry will be written with this partition and ballot, or removed if the value is `None`.
    Write(Option<(PartitionId, Ballot)>),
}

impl DatabaseHandle {
    /// Loads the pages of `entries`, which must be sorted. Stops after a small sample if reads are fast, as on a cached index or
    /// an SSD.
    pub(super) fn prefetch(
        self: &Arc<Self>,
        entries: &[WantedEntry<'_>],
    ) -> Result<(), IndexError> {
        if entries.len() < 2 * AT_ONCE {
            return Ok(());
        }

        let snapshot = &self.snapshot();
        let share = entries.len().div_ceil(AT_ONCE);
        let is_cold = |skipped| {
            let before = self.slow_reads();
            for entry in entries.iter().skip(skipped).step_by(share) {
                touch(snapshot, entry)?;
                if self.slow_reads() > before + 1 {
                    return Ok(true);
                }
            }
            Ok::<_, IndexError>(false)
        };
        // Stop if a sample of lookups is fast. Otherwise try reading the whole file, and take a second sample. The second sample
        // is needed because the file may not fit into memory.
        if !is_cold(0)? || (self.read_whole(entries.len()) && !is_cold(share / 2)?) {
            return Ok(());
        }

        std::thread::scope(|scope| {
            // Ignore a thread that fails to start. Its entries are then read when they are used.
            let threads = Vec::from_iter(entries.chunks(share).flat_map(|entries| {
                let run = move || entries.iter().try_for_each(|it| touch(snapshot, it));
                std::thread::Builder::new().spawn_scoped(scope, crate::budget::inherit(run))
            }));
            // Prefer an error that reports damage, because one damaged page makes the other threads fail with transient errors.
            let errors = threads.into_iter().filter_map(|it| it.join().ok()?.err());
            let worst = errors.max_by_key(|it| matches!(it, IndexError::Doubt(_)));
            worst.map_or(Ok(()), Err)
        })
    }

    /// Reads the whole index file into the page cache, if the file is small and that is cheaper than `lookups` random reads.
    /// Returns whether the file was read.
    ///
    /// A read error just returns `false`. The bad block may be unused. If it is in use, a later lookup reports the error.
    pub(super) fn read_whole(&self, lookups: usize) -> bool {
        const PIECE_BYTES: usize = 1 << 20;
        let most = SMALL_INDEX_BYTES.min(BYTES_PER_SEEK.saturating_mul(lookups as u64));
        let Some(len) = self.file_len().ok().filter(|len| *len <= most) else {
            return false;
        };
        let mut piece = vec![0; PIECE_BYTES];
        (0..len).step_by(PIECE_BYTES).all(|at| {
            piece.truncate(usize::try_from(len - at).unwrap_or(PIECE_BYTES));
            self.file.read_exact_at(at, &mut piece).is_ok()
        })
    }
}

fn touch(
    snapshot: &RedbSnapshot,
    &(kind, key, access): &WantedEntry<'_>,
) -> Result<(), IndexError> {
    let table = [tables::OBJECTS, tables::PARTS, tables::CHUNKS][kind as usize];
    let listed = |_: &[u8], value: &[u8]| match kind {
        ListKind::Chunk => Ok(partition_of(value).zip(Some(Ballot::ZERO))),
        _ => Ok(glance(value).map(|(partition, ballot, _)| (partition, ballot))),
    };
    let old = snapshot.get(table, key, listed)?.flatten();
    if let Access::Write(new) = access
        && let Some((partition, _)) = new.or(old).filter(|_| new != old)
    {
        let entry = Leaf::of(kind, key, partition).key(key);
        snapshot.get(tables::LEAVES, &entry, |_, _| Ok(()))?;
    }
    Ok(())
}
