//! The layout as requests use it: which replicas hold a row or chunk, and on which node each is.

use super::{BucketRef, Coordinator, DiskShares, WriteError};
use ringfort_ring::id::{DiskId, Epoch, NodeId, PartitionId, Shard};
use ringfort_ring::layout::Layout;
use ringfort_ring::placement;
use ringfort_ring::quorum::{QuorumRule, Replica};
use ringfort_ring::slots::Slots;
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, RowKey};
use ringfort_types::manifest::{BodyOwner, ChunkOwner};
use ringfort_wire::locks::RwLock;
use ringfort_wire::message::ReadRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// The bounds of one wait for a newer layout.
const LAYOUT_WAIT_MIN: Duration = Duration::from_millis(4);
pub(super) const LAYOUT_WAIT_MAX: Duration = Duration::from_millis(500);

pub(super) type CachedView = (
    Option<Arc<ClusterView>>,
    watch::Receiver<Option<Arc<Layout>>>,
);

/// One version of the layout, with the lookup tables that requests need.
pub(super) struct ClusterView {
    pub(super) layout: Arc<Layout>,
    node_of_disk: BTreeMap<DiskId, NodeId>,
    /// The nodes in this process's zone.
    neighbours: BTreeSet<NodeId>,
    shares: OnceLock<DiskShares>,
    /// Caches each bucket's size limit for inline bodies, by bucket id and shard count. Computing a limit is slow, because it
    /// locates every shard.
    pub(super) inline_limits: RwLock<BTreeMap<([u8; 16], u16), usize>>,
    first_used: Instant,
}

/// Where a row or chunk is stored according to one version of the layout: its partition, and that partition's replicas.
#[derive(Clone)]
pub(super) struct Place {
    pub(super) partition: PartitionId,
    pub(super) epoch: Epoch,
    pub(super) rule: QuorumRule,
    pub(super) view: Arc<ClusterView>,
}

impl Place {
    /// Returns which member holds which fragment, or `None` if the partition is not erasure-coded.
    pub(super) fn slots(&self) -> Option<Slots> {
        self.view.layout.slots(self.partition)
    }

    /// The members and their nodes. A member whose node is unknown (impossible in a checked layout) is left out.
    pub(super) fn recipients(&self) -> Vec<(Replica, NodeId)> {
        self.rule
            .members()
            .into_iter()
            .filter_map(|replica| Some((replica, self.view.node(replica)?)))
            .collect()
    }

    /// Builds the request that reads a row from the member `to`.
    pub(super) fn read_request(
        &self,
        to: Replica,
        bucket: BucketRef,
        row: &RowKey,
        wants_body: bool,
    ) -> ReadRequest {
        ReadRequest {
            to,
            partition: self.partition,
            epoch: self.epoch,
            generation: bucket.generation,
            key: row.clone(),
            wants_body,
        }
    }
}

impl ClusterView {
    pub(super) fn new(layout: Arc<Layout>, zone: Option<&String>) -> Self {
        let in_zone = layout.nodes.iter().filter(|node| Some(&node.zone) == zone);
        let neighbours = in_zone.map(|node| node.id).collect();
        let node_of_disk = layout
            .disks
            .iter()
            .filter_map(|disk| Some((disk.id, layout.nodes.get(usize::from(disk.node))?.id)))
            .collect();
        Self {
            layout,
            node_of_disk,
            neighbours,
            shares: OnceLock::new(),
            inline_limits: RwLock::default(),
            first_used: Instant::now(),
        }
    }

    pub(super) fn shares(&self) -> &DiskShares {
        self.shares.get_or_init(|| DiskShares::new(&self.layout))
    }

    pub(super) fn node(&self, replica: Replica) -> Option<NodeId> {
        self.node_of_disk.get(&replica.disk).copied()
    }

    /// Whether a node is known to be in another zone.
    pub(super) fn is_far(&self, node: NodeId) -> bool {
        !self.neighbours.is_empty() && !self.neighbours.contains(&node)
    }

    pub(super) fn place(self: &Arc<Self>, partition: PartitionId) -> Option<Place> {
        let row = self.layout.row(partition)?;
        Some(Place {
            partition,
            epoch: row.epoch,
            rule: self.layout.rule(partition)?,
            view: self.clone(),
        })
    }

    /// Where a row lives. The system bucket has one shard, which is placed like any other.
    pub(super) fn place_row(self: &Arc<Self>, bucket: BucketRef, row: &RowKey) -> Option<Place> {
        if let Some(partition) = bucket.partition {
            return self.place(partition);
        }
        let shard = placement::shard_of(row.key.as_bytes(), bucket.shard_count);
        self.place_shard(bucket, shard)
    }

    pub(super) fn place_shard(self: &Arc<Self>, bucket: BucketRef, shard: Shard) -> Option<Place> {
        if let Some(partition) = bucket.partition {
            return self.place(partition);
        }
        self.place(partition_of_shard(bucket.id, shard, &self.layout))
    }

    pub(super) fn place_chunk(self: &Arc<Self>, chunk: ChunkId) -> Option<Place> {
        self.place(self.layout.chunk_placement().partition_of(chunk.0))
    }
}

/// The partition of a bucket's shard.
fn partition_of_shard(bucket: BucketId, shard: Shard, layout: &Layout) -> PartitionId {
    placement::partition_of_shard(bucket.0, shard, layout.standard_partitions())
}

impl Coordinator {
    /// Builds the owner record that is stored with each chunk of a body. Garbage collection uses it to find the chunk's key.
    ///
    /// # Errors
    /// If the cluster has not formed yet.
    pub fn chunk_owner(
        &self,
        bucket: BucketRef,
        key: &ObjectKey,
        owner: BodyOwner,
    ) -> Result<ChunkOwner, WriteError> {
        let row = RowKey::object(bucket.id, key.clone());
        let place = self.view().and_then(|view| view.place_row(bucket, &row));
        let place = place.ok_or_else(WriteError::not_formed)?;
        Ok(ChunkOwner {
            bucket: bucket.id,
            partition: place.partition,
            key: key.clone(),
            owner,
        })
    }

    /// Returns the newest layout with its lookup tables, or `None` until the cluster has formed.
    pub(super) fn view(&self) -> Option<Arc<ClusterView>> {
        if let (Some(view), layouts) = &*self.inner.view.read()
            && matches!(layouts.has_changed(), Ok(false))
        {
            return Some(view.clone());
        }

        let (cached, layouts) = &mut *self.inner.view.write();
        let Some(layout) = layouts.borrow_and_update().clone() else {
            *cached = None;
            return None;
        };
        if let Some(view) = cached.as_ref()
            && view.layout.version == layout.version
            && view.layout.era == layout.era
        {
            return Some(view.clone());
        }

        let mut nodes = layout.nodes.iter();
        let local = nodes.find(|node| self.inner.transport.is_local(node.id));
        let zone = (self.inner.options.zone.as_ref()).or(local.map(|node| &node.zone));
        let view = Arc::new(ClusterView::new(Arc::clone(&layout), zone));
        let has_warned = cached.as_ref().is_some_and(|it| it.neighbours.is_empty());
        if let Some(zone) = zone.filter(|_| view.neighbours.is_empty() && !has_warned) {
            tracing::warn!(%zone, "no node is in this gateway's zone, so reads prefer none: compare --zone with `ringfort layout show`");
        }
        *cached = Some(view.clone());
        Some(view)
    }

    /// Asks for a layout newer than `known`, and waits briefly for it. Call this when a replica's layout differs from ours.
    ///
    /// If `known` is very recent, the replica is probably still saving it, and no newer layout will come. So we wait only for as
    /// long as we have been using `known`. Repeated waits therefore start short, and double each time.
    pub(super) async fn await_newer_layout(&self, known: &ClusterView) {
        let most = known
            .first_used
            .elapsed()
            .clamp(LAYOUT_WAIT_MIN, LAYOUT_WAIT_MAX);
        self.await_newer_layout_for(known, most).await;
    }

    /// Like [`Self::await_newer_layout`], but waits up to `most`. This suits a caller that has only a few attempts.
    pub(super) async fn await_newer_layout_for(&self, known: &ClusterView, most: Duration) {
        self.inner.layout_wanted.notify_one();
        let mut layout = self.inner.layout.clone();
        let version = known.layout.version;
        let newer = layout.wait_for(|layout| {
            layout
                .as_ref()
                .is_some_and(|layout| layout.version > version)
        });
        // If none arrives, the caller retries with its current layout until its own deadline.
        let _ = tokio::time::timeout(most, newer).await;
    }
}
