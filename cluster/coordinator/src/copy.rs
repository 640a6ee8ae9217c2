//! Copies sealed chunks for another owner: as links where that is possible, and else as ciphertext.
//!
//! Each copy has an id of its own, so nothing but a disk knows that two chunks share their bytes.

use super::{Body, Coordinator, ReadError, StoredBody, WriteError, metrics};
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use ringfort_ring::class::ClassName;
use ringfort_ring::level;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_ring::pool::ChunkHome;
use ringfort_types::data_key::BodyKey;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::message::LinkObstacle;
use ringfort_wire::task::boxed;
use tokio::sync::Semaphore;

/// How many chunks of one body are linked at once. Links that arrive together share a disk's fsync.
const CHUNKS_AT_ONCE: usize = 64;

/// Why a copy moves bytes instead of linking them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveReason {
    /// The cluster is below feature level 4.
    Level,
    /// The body or the chunk is short.
    Small,
    /// A range holds only part of the chunk.
    Cut,
    /// The copy belongs in other partitions than its source.
    Class,
    /// The source is in a tier.
    Tier,
    /// The source was written below feature level 3.
    Unsealed,
    /// The copy has another kind of encryption or another key, or is a part with SSE-KMS or SSE-C.
    Encryption,
    /// The upload has another data key than the source.
    UploadKey,
    /// Too few members are serving.
    Unavailable,
    /// Members could not link.
    Declined(LinkObstacle),
}

impl MoveReason {
    /// Its name in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Level => "level",
            Self::Small => "small",
            Self::Cut => "cut",
            Self::Class => "class",
            Self::Tier => "tier",
            Self::Unsealed => "unsealed",
            Self::Encryption => "encryption",
            Self::UploadKey => "upload_key",
            Self::Unavailable => "unavailable",
            Self::Declined(obstacle) => obstacle.name(),
        }
    }
}

/// Why chunks could not be copied.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// A source could be neither linked nor read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A copy could not be stored.
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// The body that copies become part of.
pub struct CopyDestination {
    /// Who owns the copies.
    pub owner: ChunkOwner,
    /// Its S3 storage class; `None` is `STANDARD`.
    pub class: Option<String>,
    /// The source's data key, as the new body stores it. `None` if the caller places the body itself.
    pub key: Option<BodyKey>,
}

impl Coordinator {
    /// Whether every node of the cluster can link chunks.
    #[must_use]
    pub fn may_link(&self) -> bool {
        self.layout()
            .is_some_and(|layout| layout.level >= level::CHUNK_LINKS)
    }

    /// Whether a copy of a sealed chunk in the storage class `class` may be a link.
    ///
    /// # Errors
    /// Why not.
    pub fn check_link(&self, source: &ChunkRef, class: Option<&str>) -> Result<(), MoveReason> {
        let layout = self.layout().filter(|_| self.may_link());
        let layout = layout.ok_or(MoveReason::Level)?;
        if ChunkHome::of_chunk(source.id.0) != layout.home_for(class.and_then(ClassName::parse)) {
            return Err(MoveReason::Class);
        }
        // The slots of a pool's small chunk depend on its id.
        let is_small = PieceId::parse(source.id.0).is_some_and(|id| id.piece() == Piece::Small);
        if is_small || (source.len as usize) < self.coded_min_bytes() {
            return Err(MoveReason::Small);
        }
        Ok(())
    }

    /// Stores a copy of each of these sealed chunks, as durably as an upload would. If it fails or is cancelled, the copies are deleted.
    ///
    /// # Errors
    /// If a chunk could not be linked, and then not read or not stored.
    #[boxed]
    pub async fn copy_chunks(
        &self,
        sources: &[ChunkRef],
        to: &CopyDestination,
    ) -> Result<Body, CopyError> {
        let moves = Semaphore::new(self.chunks_in_flight().max(1));
        let (mut sources, mut copies) = (sources.iter(), FuturesOrdered::new());
        let mut body = self.pending_body(Vec::new(), to);
        loop {
            while copies.len() < CHUNKS_AT_ONCE
                && let Some(source) = sources.next()
            {
                copies.push_back(self.copy_chunk(*source, to, &moves));
            }
            let Some(copy) = copies.next().await else {
                return Ok(body);
            };
            body.append_chunks(copy?);
            ringfort_jobs::Heartbeat::current().beat();
        }
    }

    /// `moves` limits how many chunks of the body are in memory.
    #[boxed]
    async fn copy_chunk(
        &self,
        source: ChunkRef,
        to: &CopyDestination,
        moves: &Semaphore,
    ) -> Result<Body, CopyError> {
        let class = to.class.as_deref();
        let plain_len = u64::from(source.seal().map_or(source.len, |seal| seal.plain_len));
        let drawn = self
            .check_link(&source, class)
            .and_then(|()| self.draw_link_id(source.id).ok_or(MoveReason::Unavailable));
        let (reason, partly_linked) = match drawn {
            Err(reason) => (reason, None),
            Ok(id) => {
                let copy = ChunkRef { id, ..source };
                // Made before the first request, so that it deletes the links whatever happens next.
                let linked = self.pending_body(vec![copy], to);
                let Err(reason) = self.link_chunk(source, copy, &to.owner).await else {
                    metrics::copy_linked(plain_len);
                    return Ok(linked);
                };
                (reason, Some((copy, linked)))
            }
        };
        let _turn = moves.acquire().await;
        let mut writer = self.body_writer(to.owner.clone(), 0, None).in_class(class);
        let memory = writer.reserve_sealed(source.len as usize).await?;
        let data = memory.attach(self.read_chunk(source, 0..source.len).await?);
        match partly_linked.filter(|(copy, _)| self.can_store(copy.id)) {
            Some((copy, mut linked)) => {
                // The same bytes under the same id, so the members that have linked write nothing. The writer deletes it from now on.
                linked.keep();
                writer.push_sealed_as(copy, data).await?;
            }
            None => writer.push_sealed(source.digest, data).await?,
        }
        metrics::copy_moved(reason, plain_len);
        Ok(writer.finish().await?)
    }

    fn pending_body(&self, chunks: Vec<ChunkRef>, to: &CopyDestination) -> Body {
        Body {
            coordinator: self.clone(),
            owner: to.owner.clone(),
            key: to.key.clone(),
            stored: StoredBody::Chunks(chunks),
            is_kept: false,
        }
    }
}
