//! Answers the requests with which replicas compare their data. Each partition is divided into 32 leaves with their own
//! checksums. A peer first asks for those checksums (the digest), and then lists the rows and chunks of the leaves that differ.
//!
//! Only durable state is reported. A replica answers only while it votes, because otherwise its data may be incomplete. The
//! exception is a restore from backups, which reads disks that do not vote.

use super::{DiskReplica, chunk_ref, node_error};
use ringfort_engine::compare::LeafMasks;
use ringfort_ring::id::PartitionId;
use ringfort_ring::merkle::Leaves;
use ringfort_ring::restore::ANY_EPOCH;
use ringfort_wire::error::NodeError;
use ringfort_wire::message::{
    ChangeCountsReply, DigestsReply, DigestsRequest, LeafSet, PartitionDigest, ScanChunksReply,
    ScanChunksRequest, ScanRowsReply, ScanRowsRequest,
};

/// The maximum number of rows or chunks to examine for one reply. That takes a few milliseconds.
const EXAMINE: usize = 4_000;

impl DiskReplica {
    /// Returns a change counter for each stripe. A stripe is a group of partitions.
    ///
    /// The counter grows whenever a partition in the stripe may have changed. While it stays the same, a peer need not compare
    /// that stripe again.
    pub(crate) fn change_counts(&self) -> ChangeCountsReply {
        if !self.is_confirmed() {
            return ChangeCountsReply::default();
        }
        // Applying a layout or writing partition metadata may end this disk's membership in a partition, which peers must notice.
        // These events are counted only for the whole disk, so add them to every stripe's counter.
        let of_all = self.inner.engine.fact_changes() + *self.adoptions().borrow();
        let of_each = self.inner.engine.digest_changes();
        ChangeCountsReply {
            boot: self.start().id(),
            stripes: of_each.into_iter().map(|count| count + of_all).collect(),
        }
    }

    /// Returns the checksums of each requested partition, or `None` for one in which this disk does not vote in the requested
    /// epoch.
    pub(crate) fn digests(&self, request: &DigestsRequest) -> Result<DigestsReply, NodeError> {
        if request.replicas.len() > DigestsRequest::MAX {
            return Err(NodeError::malformed("too many partitions in one request"));
        }
        let digest = |partition: PartitionId| {
            let digest = self.inner.engine.digest(partition);
            PartitionDigest {
                rows: shown(&digest.rows),
                chunks: shown(&digest.chunks),
            }
        };
        let digests = request
            .replicas
            .iter()
            .map(|(to, partition, epoch)| {
                let is_this = self.votes_as(*to, *partition) == Some(*epoch);
                is_this.then(|| digest(*partition))
            })
            .collect();
        Ok(DigestsReply { digests })
    }

    /// Returns the partition's epoch if this disk may answer a request that is addressed to `to`, and otherwise `None`.
    ///
    /// `to` names a disk, and the epoch in which it joined the partition. Both must match this disk, and the disk must be a
    /// voting member that has lost none of the partition's data.
    ///
    /// If `to.joined` is `ANY_EPOCH`, this checks nothing and returns `ANY_EPOCH`. A restore from backups uses that to read disks
    /// that do not vote.
    pub(super) fn votes_as(
        &self,
        to: ringfort_ring::quorum::Replica,
        partition: PartitionId,
    ) -> Option<ringfort_ring::id::Epoch> {
        if to.joined == ANY_EPOCH {
            return Some(ANY_EPOCH);
        }
        let epoch = self.inner.members.epoch_of(to, partition).ok()?;
        let is_lost = self.inner.engine.partition(partition).is_lost();
        (!is_lost).then_some(epoch)
    }

    /// Decides which entries of a scan request this disk will serve. It serves an entry if it votes in that partition, in the
    /// requested epoch.
    ///
    /// Returns the leaves to scan, and the indexes of the refused entries in `wanted`. A leaf is a subdivision of a partition.
    fn admitted(&self, wanted: &[LeafSet]) -> (LeafMasks, Vec<u32>) {
        let mut masks = LeafMasks::new();
        let mut refused = Vec::new();
        for (at, set) in (0_u32..).zip(wanted) {
            if self.votes_as(set.to, set.partition) == Some(set.epoch) {
                *masks.entry(set.partition).or_default() |= set.leaves;
            } else {
                refused.push(at);
            }
        }
        (masks, refused)
    }

    /// Lists one page of the rows in the requested leaves (subdivisions of partitions).
    pub(crate) async fn scan_rows(
        &self,
        request: ScanRowsRequest,
    ) -> Result<ScanRowsReply, NodeError> {
        let (masks, refused) = self.admitted(&request.wanted);
        let engine = self.inner.engine.clone();
        let limit = usize::from(request.limit.max(1));
        let after = request.after;
        let scanned = self
            .engine()
            .scanning(move || engine.scan_row_leaves(&masks, after.as_ref(), EXAMINE, limit))
            .await
            .map_err(node_error)?;
        let is_cut = scanned.found.len() > limit;
        let rows: Vec<_> = scanned.found.into_iter().take(limit).collect();
        let examined = if is_cut {
            rows.last().map(|(key, ..)| key.clone())
        } else {
            scanned.examined
        };
        Ok(ScanRowsReply {
            rows,
            examined,
            refused,
        })
    }

    /// Lists one page of the chunks in the requested leaves (subdivisions of partitions). Stops early if it runs out of time.
    pub(crate) async fn scan_chunks(
        &self,
        request: ScanChunksRequest,
    ) -> Result<ScanChunksReply, NodeError> {
        let (masks, refused) = self.admitted(&request.wanted);
        let engine = self.inner.engine.clone();
        let limit = usize::from(request.limit.max(1));
        let after = request.after;
        let scanned = self
            .engine()
            .scanning(move || engine.scan_chunk_leaves(&masks, after, EXAMINE, limit))
            .await
            .map_err(node_error)?;

        let is_cut = scanned.found.len() > limit;
        let named: Vec<_> = scanned.found.into_iter().take(limit).collect();
        let mut examined = if is_cut {
            named.last().map(|(id, _)| *id)
        } else {
            scanned.examined
        };

        let slice = self.engine().time_slice();
        let count = named.len();
        let mut chunks = Vec::with_capacity(count);
        for (at, (id, _)) in named.into_iter().enumerate() {
            // Treat a chunk whose metadata is unreadable as missing. The scrub will repair it.
            if let Ok(Some(facts)) = self.inner.engine.chunk_facts(id).await {
                let chunk = chunk_ref(id, &facts);
                chunks.push((chunk, facts.owner));
            }
            if at + 1 < count && slice.is_over() {
                examined = Some(id);
                break;
            }
        }

        Ok(ScanChunksReply {
            chunks,
            examined,
            refused,
        })
    }
}

fn shown(leaves: &Leaves) -> Vec<u64> {
    if leaves.is_empty() {
        Vec::new()
    } else {
        leaves.sums().to_vec()
    }
}
