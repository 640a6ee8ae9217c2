//! Brings the pages of many entries into memory before they are used one by one. A disk that can choose among requests seeks less,
//! and reads a small file whole in the time of a few hundred seeks.

use super::lists::{Leaf, ListKind, partition_of};
use super::redb_handle::DatabaseHandle;
use super::redb_snapshot::RedbSnapshot;
use super::rows::glance;
use super::{IndexError, tables};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use std::sync::Arc;

/// Lookups in flight, and the size of the sample that tells whether the index is cold.
const AT_ONCE: usize = 32;
/// The largest file that is read whole.
pub(crate) const SMALL_INDEX_BYTES: u64 = 512 << 20;
/// Reading so much in order is clearly cheaper than a seek.
const BYTES_PER_SEEK: u64 = 256 << 10;

/// An entry that is about to be used: its table, its key, and how.
pub(crate) type WantedEntry<'a> = (ListKind, &'a [u8], Access);

#[derive(Clone, Copy, Debug)]
pub enum Access {
    Read,
    /// With the partition and ballot that its leaf will list, if any.
    Write(Option<(PartitionId, Ballot)>),
}

impl DatabaseHandle {
    /// Does next to nothing if the index is in memory, or on a disk that does not seek. `entries` are sorted.
    pub(super) fn prefetch(
        self: &Arc<Self>,
        entries: &[WantedEntry<'_>],
    ) -> Result<(), IndexError> {
        if entries.len() < 2 * AT_ONCE {
            return Ok(());
        }
        let (snapshot, share) = (&self.begin_read()?, entries.len().div_ceil(AT_ONCE));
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
        // Memory may be too small to keep the whole file.
        if !is_cold(0)? || (self.read_whole(entries.len()) && !is_cold(share / 2)?) {
            return Ok(());
        }
        std::thread::scope(|scope| {
            // The entries of a thread that cannot start are read when they are used.
            let threads = Vec::from_iter(entries.chunks(share).flat_map(|entries| {
                let run = move || entries.iter().try_for_each(|it| touch(snapshot, it));
                std::thread::Builder::new().spawn_scoped(scope, crate::budget::inherit(run))
            }));
            // One damaged page makes the other threads fail with transient errors.
            let errors = threads.into_iter().filter_map(|it| it.join().ok()?.err());
            let worst = errors.max_by_key(|it| matches!(it, IndexError::Doubt(_)));
            worst.map_or(Ok(()), Err)
        })
    }

    /// Reads the file in order if that beats so many lookups, and returns whether it did. Errors are left to those lookups: a bad
    /// block may be free.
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
