//! Decides where a new chunk goes. A chunk's id determines its partition, so placing a chunk means picking its id.

use super::Coordinator;
use super::view::{ClusterView, Place};
use ringfort_ring::class::ClassName;
use ringfort_ring::code::Code;
use ringfort_ring::layout::Layout;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_ring::pool::{ChunkHome, PoolState};
use ringfort_types::fragment::Geometry;
use ringfort_types::id::ChunkId;
use std::sync::Arc;

/// The length of the shortest chunk that is erasure-coded. The fragments of a shorter chunk would cost more in requests and
/// per-record overhead on disk than they save.
pub const CODED_MIN_BYTES: usize = 64 * 1024;
/// How many random ids to try for a chunk, to find one that maps to a partition with enough available disks.
const DRAWS_MAX: usize = 64;
/// How many random chunk ids to try when looking for one that maps to a given partition. At worst, one id in a few thousand does.
const LINK_DRAWS_MAX: u32 = 1 << 20;

/// The properties of a chunk that decide where it is stored.
#[derive(Clone, Copy)]
pub(super) struct ChunkSpec {
    /// The chunk's storage class. `None` means `STANDARD`.
    pub(super) class: Option<ClassName>,
    pub(super) is_sealed: bool,
    /// The chunk's stored length, after any encryption.
    pub(super) len: u32,
}

impl Coordinator {
    /// Whether a storage class keeps its chunks in other partitions than `STANDARD` does. If so, even its small bodies are stored
    /// as chunks instead of inline.
    pub(super) fn has_own_home(&self, class: Option<ClassName>) -> bool {
        class.is_some()
            && self
                .layout()
                .is_some_and(|it| it.home_for(class) != it.home_for(None))
    }

    /// Picks a random id for a new chunk, if possible in a partition that can store the chunk now. Otherwise a large body, whose
    /// chunks spread over many partitions, would fail whenever any of them is down.
    pub(super) fn draw_chunk_id(&self, spec: ChunkSpec) -> ChunkId {
        let draw = || self.chunk_id(spec, self.environment().random_id());
        let mut drawn = std::iter::repeat_with(draw).take(DRAWS_MAX);
        drawn.find(|id| self.can_store(*id)).unwrap_or_else(draw)
    }

    /// Returns a new chunk id that maps to the same partition as `source`.
    ///
    /// In an erasure-coded pool, call this only for chunks that are large enough to be stored as fragments.
    pub(super) fn draw_link_id(&self, source: ChunkId) -> Option<ChunkId> {
        let layout = self.layout()?;
        let placement = layout.chunk_placement();
        let home = ChunkHome::of_chunk(source.0);
        let partition = placement.partition_of(source.0);
        // Try consecutive ids from a random start. They are as unlikely to collide as separate random ids, and much cheaper.
        let first = u128::from_le_bytes(self.environment().random_id());
        let drawn = (0..LINK_DRAWS_MAX).map(|count| first.wrapping_add(count.into()));
        drawn
            .map(|random| ChunkId(home.chunk_id(random.to_le_bytes())))
            .find(|id| placement.partition_of(id.0) == partition)
    }

    /// Returns the minimum length at which a chunk is erasure-coded, or shares its stored bytes with a copy.
    pub(super) fn coded_min_bytes(&self) -> usize {
        CODED_MIN_BYTES.min(self.inner.options.chunk_bytes / 2)
    }

    /// Turns random bytes into a chunk id that maps to the partitions where the current layout keeps chunks like `spec`.
    pub(super) fn chunk_id(&self, spec: ChunkSpec, random: [u8; 16]) -> ChunkId {
        let standard = ChunkId(ChunkHome::Standard.chunk_id(random));
        let Some(layout) = self.layout() else {
            return standard;
        };
        let id = ChunkId(layout.home_for(spec.class).chunk_id(random));
        let Some((code, piece)) = code_of(&layout, id).zip(PieceId::parse(id.0)) else {
            return id;
        };
        let coded_min = self.coded_min_bytes();
        if !spec.is_sealed {
            // Keep unencrypted chunks out of erasure-coded pools, because transfers to those pools bypass TLS.
            //
            // Two kinds of chunk are unencrypted: chunk lists, and parts of uploads that began before the cluster encrypted
            // bodies.
            standard
        } else if (spec.len as usize) < coded_min || Geometry::new(spec.len, code.k()).is_none() {
            ChunkId(piece.with(Piece::Small).to_bytes())
        } else {
            id
        }
    }

    /// Whether enough members of the chunk's partition are serving.
    pub(super) fn can_store(&self, id: ChunkId) -> bool {
        let place = self.view().and_then(|view| view.place_new_chunk(id));
        place.is_some_and(|place| match place.slots() {
            Some(slots) => self.can_store_pieces(&place, &slots),
            None => self.inner.health.has_quorum(&place),
        })
    }
}

impl ClusterView {
    /// Returns where to store a new chunk, or `None` if its erasure-coded pool has been dropped or is about to be.
    pub(super) fn place_new_chunk(self: &Arc<Self>, id: ChunkId) -> Option<Place> {
        let is_closed = self
            .layout
            .pool_of_chunk(id.0)
            .is_some_and(|pool| pool.state == PoolState::Closed);
        self.place_chunk(id).filter(|_| !is_closed)
    }
}

/// Returns a chunk's erasure code, or `None` if the chunk is replicated or too small to be coded.
pub(super) fn code_of(layout: &Layout, id: ChunkId) -> Option<Code> {
    PieceId::parse(id.0).filter(|id| id.piece() == Piece::Whole)?;
    layout.code_of(layout.chunk_placement().partition_of(id.0))
}
