//! Stores a range of another object, for CopyObject and UploadPartCopy.
//!
//! ```text
//!   source   |   chunk   |   chunk   |   chunk   |   chunk   |
//!   range          | cut |  linked   |  linked   | cut |
//! ```
//!
//! Whole chunks are linked: the copy shares their bytes on disk. The cut pieces at either end are read and encrypted again. If
//! the source has no stored digests for the range, the range is read at the same time to compute them.

use super::digests::known_digests;
use super::{LinkSource, UNREADABLE, copy_failure, lack_of_chunks, retry_if_gone};
use crate::body::{BodyOptions, hash_body};
use crate::{ObjectHandle, SourceObject, StreamSource, WrittenBody};
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use futures_util::future::try_join4;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Body, ChunkIndex, CopyDestination, MoveReason, ReadError, metrics};
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::payload::{BodyDigests, PayloadReader};
use ringfort_types::data_key::BodyKey;
use ringfort_types::labels;
use ringfort_types::manifest::{BodyOwner, ChunkRef, Extensions};
use ringfort_wire::task::boxed;
use std::ops::Range;

/// How many short chunks a body may have without counting as fragmented in `is_fragmented`. A few short chunks do not justify
/// rewriting the whole body when it is copied.
const SHORT_CHUNKS_MAX: u64 = 32;

/// What to copy.
struct SourceRange<'a> {
    object: &'a SourceObject,
    bytes: Range<u64>,
    /// The checksum algorithm for the new object or part.
    algorithm: ChecksumAlgorithm,
}

impl ObjectHandle<'_> {
    /// Checks whether a copy could share bytes on disk with `source`. Returns the source's chunk list if so, and otherwise the
    /// obstacle.
    ///
    /// `labels` is the new object's extra metadata. The caller must check separately that the copy may reuse the source's data
    /// key.
    #[boxed]
    pub(crate) async fn link_source(
        &self,
        source: &SourceObject,
        labels: &Extensions,
    ) -> Result<LinkSource, OperationError> {
        let coordinator = self.coordinator();
        let head = &source.version.head;
        if let Some(reason) = lack_of_chunks(head) {
            return Ok(Err(reason));
        }

        let index = match coordinator.cached_index(&head.body, head.size).await {
            Ok(index) => index,
            Err(ReadError::Corrupt(_)) => return Ok(Err(UNREADABLE)),
            Err(error) => return Err(error.into()),
        };

        let class = labels::storage_class(labels);
        let mut reason = MoveReason::Small;
        for chunk in &index.list.chunks {
            match coordinator.check_link(chunk, class) {
                Ok(()) => return Ok(Ok(index)),
                Err(obstacle) => reason = obstacle,
            }
        }
        Ok(Err(reason))
    }

    /// Stores a range of another object as a new body.
    ///
    /// If `links` is `Ok`, the new body may share the source's encrypted bytes on disk. The caller must then pass the source's
    /// data key in `body_options`.
    pub(crate) async fn copy_body(
        &self,
        body_options: BodyOptions<'_>,
        source: &SourceObject,
        links: LinkSource,
        range: Range<u64>,
        checksum: ChecksumAlgorithm,
    ) -> Result<WrittenBody, OperationError> {
        self.check_restored(&source.version.head).await?;
        self.actor.on_accepted();

        let range = SourceRange {
            object: source,
            bytes: range,
            algorithm: checksum,
        };
        let transfer = async {
            let linked = match &links {
                Ok(index) => self.link_range(&body_options, &range, index).await?,
                Err(reason) => Err(*reason),
            };
            match linked {
                Ok(written) => Ok(written),
                Err(reason) => self.move_range(body_options, &range, reason).await,
            }
        };
        let written = self.actor.run_transfer(Box::pin(transfer)).await;
        let from = self.objects.object(self.actor, &source.bucket, &source.key);
        retry_if_gone(written, from, source.version.head.version).await
    }

    async fn move_range(
        &self,
        body_options: BodyOptions<'_>,
        range: &SourceRange<'_>,
        reason: MoveReason,
    ) -> Result<WrittenBody, OperationError> {
        let decoder = range.decoder(body_options.owner);
        let mut bytes = self.read_source(range.object, range.bytes.clone()).await?;
        let written = self.write_body(body_options, &mut bytes, decoder).await?;
        metrics::copy_moved(reason, written.digests.size);
        Ok(written)
    }

    /// Copies a range by sharing bytes on disk with the source. Only chunks that lie wholly within the range are shared.
    ///
    /// `Ok(Err(reason))` means that sharing is impossible, and the caller must copy all bytes.
    async fn link_range(
        &self,
        body_options: &BodyOptions<'_>,
        range: &SourceRange<'_>,
        index: &ChunkIndex,
    ) -> Result<Result<WrittenBody, MoveReason>, OperationError> {
        let Some((positions, whole)) = index.whole_chunks(&range.bytes) else {
            return Ok(Err(MoveReason::Cut));
        };
        let source = range.object;
        let chunks = &index.list.chunks[positions];
        if is_fragmented(chunks) {
            return Ok(Err(MoveReason::Small));
        }

        let to = CopyDestination {
            owner: self.chunk_owner(body_options.owner)?,
            class: labels::storage_class(body_options.labels).map(str::to_owned),
            key: body_options.key.clone(),
        };
        let linking = async {
            let copied = self.coordinator().copy_chunks(chunks, &to).await;
            copied.map_err(copy_failure)
        };
        let digests = async {
            match known_digests(source, &index.list.parts, &range.bytes, range.algorithm) {
                Some(digests) => Ok(digests),
                None => {
                    let decoder = range.decoder(body_options.owner);
                    self.hash_source(source, range.bytes.clone(), decoder).await
                }
            }
        };

        let copied = try_join4(
            self.seal_cut(source, range.bytes.start..whole.start, &to),
            linking,
            self.seal_cut(source, whole.end..range.bytes.end, &to),
            digests,
        );
        match copied.await {
            Ok((mut body, linked, tail, digests)) => {
                body.append_chunks(linked);
                body.append_chunks(tail);
                Ok(Ok(WrittenBody { body, digests }))
            }
            Err(OperationError::Read(ReadError::Corrupt(_))) => Ok(Err(UNREADABLE)),
            Err(error) => Err(error),
        }
    }

    /// Copies the partial chunk at one end of a range, by reading it and encrypting it again. `piece` may be empty.
    #[boxed]
    async fn seal_cut(
        &self,
        source: &SourceObject,
        piece: Range<u64>,
        to: &CopyDestination,
    ) -> Result<Body, OperationError> {
        let mut writer = self
            .coordinator()
            .body_writer(to.owner.clone(), 0, to.key.clone())
            .in_class(to.class.as_deref())
            .packed(self.packing(to.key.as_ref().map(BodyKey::stored)));
        if !piece.is_empty() {
            let length = piece.end - piece.start;
            writer.expect(length);
            let StreamSource(mut plaintext) = self.read_source(source, piece).await?;
            while let Some(bytes) = writer.await_input(plaintext.try_next()).await?? {
                writer.push(bytes).await?;
            }
            metrics::copy_moved(MoveReason::Cut, length);
        }
        Ok(writer.finish().await?)
    }

    #[boxed]
    async fn hash_source(
        &self,
        source: &SourceObject,
        range: Range<u64>,
        decoder: Box<PayloadReader>,
    ) -> Result<BodyDigests, OperationError> {
        let size = range.end - range.start;
        let StreamSource(mut plaintext) = self.read_source(source, range).await?;
        let digests = hash_body(
            self.coordinator(),
            &mut plaintext,
            &mut Bytes::new(),
            size,
            decoder,
        )
        .await?;
        metrics::copy_hashed(size);
        Ok(digests)
    }

    #[boxed]
    async fn read_source(
        &self,
        source: &SourceObject,
        range: Range<u64>,
    ) -> Result<StreamSource, OperationError> {
        let from = self.objects.object(self.actor, &source.bucket, &source.key);
        Ok(StreamSource(from.read(&source.version, range).await?))
    }
}

/// Whether the average chunk is shorter than a quarter of the longest chunk, after allowing for `SHORT_CHUNKS_MAX` extra chunks.
/// If so, a copy should rewrite the data into full-size chunks.
///
/// Objects become fragmented when a client emulates appending with a multipart upload. The client copies the object as the first
/// part, and uploads new data as the second. Each such append leaves one more short chunk.
fn is_fragmented(chunks: &[ChunkRef]) -> bool {
    let lengths = || chunks.iter().map(|it| u64::from(it.plain_len()));
    let total = lengths().sum::<u64>();
    let longest = lengths().max().unwrap_or(0);
    (chunks.len() as u64).saturating_sub(SHORT_CHUNKS_MAX) * longest > 4 * total
}

impl SourceRange<'_> {
    fn decoder(&self, owner: BodyOwner) -> Box<PayloadReader> {
        let mut decoder = PayloadReader::plain(self.bytes.end - self.bytes.start, self.algorithm);
        if let BodyOwner::Upload(_) = owner {
            decoder.compute_crc64();
        }
        Box::new(decoder)
    }
}
