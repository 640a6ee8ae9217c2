//! Copies encrypted chunks into another object or upload, as CopyObject does. Where possible, a copy is a *link*: a second id for
//! bytes that the disks hold already. Otherwise the ciphertext is read and stored again.
//!
//! Each copy has an id of its own, so only the disks know that two chunks share their bytes.

use super::{Body, Coordinator, ReadError, StoredBody, WriteError, metrics};
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use ringfort_ring::class::ClassName;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_ring::pool::ChunkHome;
use ringfort_types::data_key::BodyKey;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::message::LinkObstacle;
use ringfort_wire::task::boxed;
use tokio::sync::Semaphore;

/// How many chunks of one body are copied at once. Most copies are only links to the existing bytes, and link requests that
/// arrive together share a disk's fsync.
const CHUNKS_AT_ONCE: usize = 64;

/// Why copying an object has to read its bytes and store them again. The cheaper way is to *link* each chunk, which gives the
/// bytes on disk a second chunk id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum MoveReason {
    /// The body or the chunk is below the minimum size for sharing bytes with its copy.
    Small,
    /// The copied range covers only part of the chunk.
    Cut,
    /// The copy's storage class puts it in other partitions than the source.
    Class,
    /// The source's body is in a tier, that is, in another store.
    Tier,
    /// The source is not sealed (encrypted).
    Unsealed,
    /// The copy uses a different kind of encryption or a different key than the source. This also covers a copy into a multipart
    /// upload that uses SSE-KMS or SSE-C.
    Encryption,
    /// The copy goes into a multipart upload whose data key differs from the source's.
    UploadKey,
    /// Too few members of the chunk's partition are serving.
    Unavailable,
    /// Disks of the chunk's partition declined to share its bytes with the copy, for this reason.
    Declined(LinkObstacle),
}

impl MoveReason {
    /// Returns the value of the `reason` label in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Declined(obstacle) => obstacle.name(),
            _ => self.into_str(),
        }
    }
}

/// Why chunks could not be copied.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    /// A source chunk could not share its bytes with the copy, and reading them failed too.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A copy could not be stored.
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// Describes the new body that the copied chunks will belong to.
pub struct CopyDestination {
    /// Who owns the copies.
    pub owner: ChunkOwner,
    /// The new body's S3 storage class. `None` means `STANDARD`.
    pub class: Option<String>,
    /// The source's data key, in the form in which the new body stores it. `None` if the caller records the key itself.
    pub key: Option<BodyKey>,
}

impl Coordinator {
    /// Checks whether an encrypted chunk can be copied into the storage class `class` as a link: a second id for the same stored
    /// bytes.
    ///
    /// # Errors
    /// The reason why the bytes must be read and stored again instead.
    pub fn check_link(&self, source: &ChunkRef, class: Option<&str>) -> Result<(), MoveReason> {
        let layout = self.layout().ok_or(MoveReason::Unavailable)?;
        if ChunkHome::of_chunk(source.id.0) != layout.home_for(class.and_then(ClassName::parse)) {
            return Err(MoveReason::Class);
        }
        // In an erasure-coded pool, a small chunk is stored whole on a few disks, which are chosen by its id. The copy gets
        // another id, so it could belong on disks that do not have the bytes.
        let is_small = PieceId::parse(source.id.0).is_some_and(|id| id.piece() == Piece::Small);
        if is_small || (source.len as usize) < self.coded_min_bytes() {
            return Err(MoveReason::Small);
        }
        Ok(())
    }

    /// Stores a copy of each of these sealed chunks, as durably as an upload would. If it fails or is cancelled, the copies are
    /// deleted.
    ///
    /// # Errors
    /// If a chunk could not share its stored bytes with its copy, and reading or storing its bytes failed too.
    #[boxed]
    pub async fn copy_chunks(
        &self,
        sources: &[ChunkRef],
        to: &CopyDestination,
    ) -> Result<Body, CopyError> {
        let moves = Semaphore::new(self.chunks_in_flight().max(1));
        let mut sources = sources.iter();
        let mut copies = FuturesOrdered::new();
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

    /// Copies one chunk: if possible as a link (a second id for the same stored bytes), and otherwise by reading and storing it.
    /// `moves` limits how many chunks of the body are in memory.
    #[boxed]
    async fn copy_chunk(
        &self,
        source: ChunkRef,
        to: &CopyDestination,
        moves: &Semaphore,
    ) -> Result<Body, CopyError> {
        let class = to.class.as_deref();
        let plain_len = u64::from(source.plain_len());
        let drawn = self
            .check_link(&source, class)
            .and_then(|()| self.draw_link_id(source.id).ok_or(MoveReason::Unavailable));
        let (reason, partly_linked) = match drawn {
            Err(reason) => (reason, None),
            Ok(id) => {
                let copy = ChunkRef { id, ..source };
                // Create the `Body` before sending any request. If the copy fails or is cancelled, dropping the `Body` deletes
                // the new chunk from the disks that already have it.
                let linked = self.pending_body(vec![copy], to);
                let Err(reason) = self.link_chunk(source, copy, &to.owner).await else {
                    metrics::copy_linked(plain_len);
                    return Ok(linked);
                };
                (reason, Some((copy, linked)))
            }
        };

        // The copy cannot share the source's bytes, so read them and store them again.
        let _turn = moves.acquire().await;
        let mut writer = self.body_writer(to.owner.clone(), 0, None).in_class(class);
        let memory = writer.reserve_sealed(source.len as usize).await?;
        let data = memory.attach(self.read_chunk(source, 0..source.len).await?);
        match partly_linked.filter(|(copy, _)| self.can_store(copy.id)) {
            Some((copy, mut linked)) => {
                // The attempt to link may have succeeded on some disks. Reuse its chunk id, so that those disks need not write
                // the bytes. From here on, the writer is responsible for deleting the chunk on failure.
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
            packing: None,
            is_kept: false,
        }
    }
}
