//! Remembers the writes and deletions that this gateway could not deliver to a replica. Each such note is a *hint*. When the
//! replica responds again, the gateway uses the hints to bring it up to date.
//!
//! Hints are kept in memory, and their number is limited. Losing one only delays the repair. The next read, or the regular
//! comparison of the replicas, finds a missed write. Garbage collection finds a chunk whose deletion was missed.

use super::{BucketRef, Coordinator, ReadError};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use parking_lot::Mutex;
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::quorum::Replica;
use ringfort_types::id::{ChunkId, RowKey};
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::message::{DeleteChunksRequest, NoteChunksRequest};
use ringfort_wire::task::spawn_boxed;
use ringfort_wire::transport::Lane;
use std::collections::{BTreeMap, HashMap, HashSet};

/// The most missed rows to remember for one disk. The same limit applies to missed chunks, and to missed deletions.
const REMEMBERED_MAX: usize = 100_000;
/// How many rows are repaired at once.
const ROWS_AT_ONCE: usize = 8;
/// How many missed rows, chunks or deletions are delivered to a disk in one batch.
const BATCH: usize = 500;

#[derive(Default)]
pub(super) struct Hints {
    missed: Mutex<HashMap<DiskId, MissedWrites>>,
}

#[derive(Default)]
struct MissedWrites {
    rows: BTreeMap<RowKey, BucketRef>,
    chunks: BTreeMap<ChunkId, (ChunkRef, ChunkOwner, Replica)>,
    /// The chunks whose deletion the disk missed.
    deletions: BTreeMap<ChunkId, (Replica, PartitionId)>,
    is_being_delivered: bool,
}

impl Hints {
    pub(super) fn row_missed(&self, replica: Replica, bucket: BucketRef, row: &RowKey) {
        let mut missed = self.missed.lock();
        let missed = missed.entry(replica.disk).or_default();
        if missed.rows.len() < REMEMBERED_MAX {
            missed.rows.insert(row.clone(), bucket);
        }
    }

    pub(super) fn chunk_missed(&self, replica: Replica, chunk: ChunkRef, owner: &ChunkOwner) {
        let mut missed = self.missed.lock();
        let missed = missed.entry(replica.disk).or_default();
        // A deleted chunk must not be fetched again.
        let is_deleted = missed.deletions.contains_key(&chunk.id);
        if missed.chunks.len() < REMEMBERED_MAX && !is_deleted {
            missed
                .chunks
                .insert(chunk.id, (chunk, owner.clone(), replica));
        }
    }

    /// Forgets that any replica missed these chunks, because the chunks are being deleted.
    pub(super) fn forget_chunks(&self, chunks: &[ChunkRef]) {
        for missed in self.missed.lock().values_mut() {
            if !missed.chunks.is_empty() {
                for chunk in chunks {
                    missed.chunks.remove(&chunk.id);
                }
            }
        }
    }

    pub(super) fn deletions_missed(&self, chunks: &[(Replica, PartitionId, ChunkId)]) {
        let mut missed = self.missed.lock();
        for (replica, partition, chunk) in chunks {
            let missed = missed.entry(replica.disk).or_default();
            if missed.deletions.len() < REMEMBERED_MAX {
                missed.deletions.insert(*chunk, (*replica, *partition));
            }
        }
    }

    /// Returns how many missed writes await repair, as `(rows, chunks)`. The second number includes missed deletions of chunks.
    pub(super) fn waiting(&self) -> (usize, usize) {
        let missed = self.missed.lock();
        missed.values().fold((0, 0), |(rows, chunks), missed| {
            let chunks = chunks + missed.chunks.len() + missed.deletions.len();
            (rows + missed.rows.len(), chunks)
        })
    }

    /// Returns the disks whose hints can be delivered now, and marks those deliveries as started. A hint records a write that a
    /// disk has missed.
    ///
    /// Also drops the hints for disks that are out of the cluster. If such a disk returns, its data is copied again anyway.
    fn begin(&self, serving: &HashSet<DiskId>, layout: &Layout) -> Vec<DiskId> {
        let mut missed = self.missed.lock();
        missed.retain(|disk, missed| {
            let is_empty =
                missed.rows.is_empty() && missed.chunks.is_empty() && missed.deletions.is_empty();
            missed.is_being_delivered || (!is_empty && !is_out(layout, *disk))
        });
        let mut disks = Vec::new();
        for (disk, missed) in missed.iter_mut() {
            if serving.contains(disk) && !missed.is_being_delivered {
                missed.is_being_delivered = true;
                disks.push(*disk);
            }
        }
        disks
    }

    fn take_rows(&self, disk: DiskId) -> Vec<(RowKey, BucketRef)> {
        let mut missed = self.missed.lock();
        let Some(missed) = missed.get_mut(&disk) else {
            return Vec::new();
        };
        take_batch(&mut missed.rows).collect()
    }

    fn take_chunks(&self, disk: DiskId) -> Vec<(ChunkRef, ChunkOwner, Replica)> {
        let mut missed = self.missed.lock();
        let Some(missed) = missed.get_mut(&disk) else {
            return Vec::new();
        };
        take_batch(&mut missed.chunks).map(|it| it.1).collect()
    }

    fn take_deletions(&self, disk: DiskId) -> Vec<(Replica, PartitionId, ChunkId)> {
        let mut missed = self.missed.lock();
        let Some(missed) = missed.get_mut(&disk) else {
            return Vec::new();
        };
        take_batch(&mut missed.deletions)
            .map(|(chunk, (replica, partition))| (replica, partition, chunk))
            .collect()
    }

    fn end(&self, disk: DiskId) {
        if let Some(missed) = self.missed.lock().get_mut(&disk) {
            missed.is_being_delivered = false;
        }
    }
}

fn take_batch<K: Ord, V>(hints: &mut BTreeMap<K, V>) -> impl Iterator<Item = (K, V)> {
    std::iter::from_fn(move || hints.pop_first()).take(BATCH)
}

/// Whether a disk no longer stores data for the cluster: the disk or its node is marked as out, or is not in the layout at all.
fn is_out(layout: &Layout, disk: DiskId) -> bool {
    let found = layout.disk(disk);
    found.is_none_or(|(_, entry)| layout.is_disk_out(entry))
}

impl Coordinator {
    /// Returns the number of repairs that this process has queued for replicas that missed a write, as `(rows, chunks)`.
    pub fn hints_waiting(&self) -> (usize, usize) {
        self.inner.hints.waiting()
    }

    /// Starts to repair the writes and deletions that the disks in `serving` have missed.
    pub(super) fn deliver_hints(&self, serving: &HashSet<DiskId>) {
        let Some(layout) = self.layout() else { return };
        for disk in self.inner.hints.begin(serving, &layout) {
            let coordinator = self.clone();
            spawn_boxed(async move {
                coordinator.deliver_to(disk).await;
                coordinator.inner.hints.end(disk);
            });
        }
    }

    async fn deliver_to(&self, disk: DiskId) {
        loop {
            let chunks = self.inner.hints.take_chunks(disk);
            let rows = self.inner.hints.take_rows(disk);
            let deletions = self.inner.hints.take_deletions(disk);
            if chunks.is_empty() && rows.is_empty() && deletions.is_empty() {
                return;
            }

            let are_deleted = deletions.is_empty() || self.delete_on(disk, &deletions).await;
            if !are_deleted {
                self.inner.hints.deletions_missed(&deletions);
            }

            let are_chunks_noted = chunks.is_empty() || self.note_chunks(disk, &chunks).await;
            if !are_chunks_noted {
                for (chunk, owner, replica) in &chunks {
                    self.inner.hints.chunk_missed(*replica, *chunk, owner);
                }
            }

            let failed = stream::iter(rows)
                .map(|(row, bucket)| async move {
                    let mended = self.repair_row(bucket, &row).await;
                    (row, bucket, mended)
                })
                .buffer_unordered(ROWS_AT_ONCE)
                // Retrying cannot repair a damaged row. The sweep keeps reporting it.
                .filter(|(_, _, mended)| {
                    std::future::ready(!matches!(mended, Ok(_) | Err(ReadError::Corrupt(_))))
                })
                .collect::<Vec<_>>()
                .await;
            let is_stuck = !failed.is_empty() || !are_chunks_noted || !are_deleted;
            for (row, bucket, _) in failed {
                let replica = Replica {
                    disk,
                    joined: ringfort_ring::id::Epoch::default(),
                };
                self.inner.hints.row_missed(replica, bucket, &row);
            }
            if is_stuck {
                // A repair failed, so this node or its peers are probably down. Stop here. Delivery resumes when a later ping
                // finds the disk available.
                return;
            }
        }
    }

    /// Sends a disk the chunk deletions that it has missed. Returns whether the call succeeded.
    ///
    /// The node still waits for the usual grace period, because a read of these chunks may be in progress.
    async fn delete_on(&self, disk: DiskId, chunks: &[(Replica, PartitionId, ChunkId)]) -> bool {
        let node = self
            .view()
            .and_then(|view| view.layout.node_of(disk).map(|node| node.id));
        let Some(node) = node else {
            return false;
        };
        let grace_ms = self.inner.options.delete_grace.as_millis();
        let request = DeleteChunksRequest {
            grace_ms: u32::try_from(grace_ms).unwrap_or(u32::MAX),
            chunks: chunks.to_vec(),
        };
        self.call(node, Lane::Repair, request, Bytes::new())
            .await
            .is_ok()
    }

    /// Tells a disk's node which chunks it missed, so that it fetches them from its peers. Returns whether the call succeeded.
    async fn note_chunks(&self, disk: DiskId, chunks: &[(ChunkRef, ChunkOwner, Replica)]) -> bool {
        let Some(view) = self.view() else {
            return false;
        };
        let Some(node) = view.layout.node_of(disk).map(|node| node.id) else {
            return false;
        };
        let request = NoteChunksRequest {
            chunks: chunks
                .iter()
                .map(|(chunk, owner, replica)| (*replica, *chunk, owner.clone()))
                .collect(),
        };
        self.call(node, Lane::Repair, request, Bytes::new())
            .await
            .is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::id::Epoch;
    use ringfort_ring::layout::{DiskStanding, NodeStanding};
    use ringfort_types::id::{BucketId, ObjectKey, UploadId};
    use ringfort_types::manifest::BodyOwner;

    #[test]
    fn a_deletion_is_remembered_and_takes_the_place_of_a_chunk_to_be_fetched() {
        let hints = Hints::default();
        let replica = Replica {
            disk: crate::fake::layout().disks[0].id,
            joined: Epoch(1),
        };
        let chunk = |n| ChunkRef {
            id: ChunkId([n; 16]),
            len: 1,
            digest: [n; 32],
        };
        let owner = ChunkOwner {
            bucket: BucketId([1; 16]),
            partition: PartitionId(0),
            key: ObjectKey::parse("k").expect("a legal key"),
            owner: BodyOwner::Upload(UploadId([2; 16])),
        };
        hints.chunk_missed(replica, chunk(1), &owner);
        hints.chunk_missed(replica, chunk(2), &owner);
        hints.forget_chunks(&[chunk(1)]);
        let missed = [(replica, PartitionId(7), chunk(1).id)];
        hints.deletions_missed(&missed);
        hints.chunk_missed(replica, chunk(1), &owner);
        assert_eq!(hints.waiting(), (0, 2));
        let serving = HashSet::from([replica.disk]);
        let layout = crate::fake::layout();
        assert_eq!(hints.begin(&serving, &layout), [replica.disk]);
        let fetched: Vec<_> = hints.take_chunks(replica.disk);
        assert_eq!(fetched.len(), 1);
        assert_eq!(fetched[0].0, chunk(2));
        assert_eq!(hints.take_deletions(replica.disk), missed);
        assert_eq!(hints.waiting(), (0, 0));
    }

    #[test]
    fn what_a_disk_missed_that_is_out_for_good_is_forgotten() {
        let layout = crate::fake::layout();
        let none = HashSet::new();
        let left_after = |change: fn(&mut Layout)| {
            let hints = Hints::default();
            let key = ObjectKey::parse("k").expect("a legal key");
            let row = RowKey::object(BucketId([1; 16]), key);
            for disk in &layout.disks {
                let replica = Replica {
                    disk: disk.id,
                    joined: Epoch(1),
                };
                hints.row_missed(replica, BucketRef::SYSTEM, &row);
            }
            let mut layout = layout.clone();
            change(&mut layout);
            hints.begin(&none, &layout);
            hints.waiting().0
        };
        assert_eq!(left_after(|_| {}), 3);
        assert_eq!(left_after(|it| it.disks[1].standing = DiskStanding::Out), 2);
        assert_eq!(left_after(|it| it.nodes[2].standing = NodeStanding::Out), 2);
        assert_eq!(left_after(|it| it.disks.truncate(it.disks.len() - 1)), 2);
    }
}
