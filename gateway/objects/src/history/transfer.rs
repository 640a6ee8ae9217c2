//! Stores and verifies the body of an object that comes from another store.

use super::{AppendError, BodyClaim, ForeignObject, ForeignPart};
use crate::body::{BodyOptions, plain_checksums};
use crate::encryption::BodyCipher;
use crate::{BodySource, NewObject, ObjectHandle, PendingChunks, WrittenBody};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Body, PlacedBody};
use ringfort_s3::error::ErrorCode;
use ringfort_s3::payload::{BodyDigests, PayloadReader};
use ringfort_types::manifest::{BodyList, BodyOwner, PartSummary};

/// How many parts are stored concurrently. Computing one part's MD5 can use only one core, so several parts are needed to use
/// more.
const PARTS_AT_ONCE: usize = 4;

pub(super) type Parts<'a, E> = BoxStream<'a, Result<ForeignPart<E>, E>>;

/// The state needed to copy one object's body from another store into this cluster.
pub(super) struct Transfer<'a> {
    pub(super) handle: ObjectHandle<'a>,
    pub(super) object: ForeignObject,
    pub(super) cipher: BodyCipher,
    pub(super) owner: BodyOwner,
}

impl Transfer<'_> {
    /// Stores and verifies the body, and returns the object to commit. On failure or cancellation, the stored chunks are deleted.
    pub(super) async fn run<E: Send + 'static>(
        self,
        parts: Parts<'_, E>,
    ) -> Result<(NewObject, PendingChunks), AppendError<E>> {
        let (body, digests) = self.write_parts(parts).await?;
        self.object.verify(&digests)?;
        let (list, inline) = self.place(&body, &digests).await?;

        let mut head = self.object.head(self.owner, list.place().clone());
        head.checksums = self.object.checksum.into_iter().collect();
        head.extensions = self.object.labels;
        head.set_packed_size(list.packed_size());
        self.cipher
            .seal_checksums(&mut head.checksums, self.handle.coordinator().environment());
        self.cipher.set_label(&mut head.extensions);

        let chunks = PendingChunks {
            body: Some(body),
            list: Some(list),
        };
        Ok((NewObject { head, inline }, chunks))
    }

    async fn write_parts<E: Send + 'static>(
        &self,
        parts: Parts<'_, E>,
    ) -> Result<(Body, Vec<BodyDigests>), AppendError<E>> {
        let mut bytes_left = Some(self.object.size);
        let mut written = parts
            .take(usize::from(self.object.part_count.max(1)))
            .map(move |part| {
                let part = part.map_err(AppendError::Source)?;
                // Stop once the parts exceed the object's size. A store that ignores `partNumber` sends the whole object for each
                // part.
                bytes_left = bytes_left.and_then(|left| left.checked_sub(part.size));
                bytes_left.ok_or(AppendError::Mismatch(BodyClaim::Length))?;
                Ok(self.write_part(part).boxed())
            })
            .try_buffered(PARTS_AT_ONCE)
            .boxed();

        let first = written.try_next().await?;
        let first = first.ok_or(AppendError::Mismatch(BodyClaim::Length))?;
        let mut body = first.body;
        let mut digests = vec![first.digests];
        while let Some(part) = written.try_next().await? {
            body.append_chunks(part.body);
            digests.push(part.digests);
        }
        Ok((body, digests))
    }

    async fn write_part<E: Send + 'static>(
        &self,
        part: ForeignPart<E>,
    ) -> Result<WrittenBody, AppendError<E>> {
        let body_options = BodyOptions {
            owner: self.owner,
            labels: &self.object.labels,
            key: self.cipher.key.clone(),
        };
        let decoder = Box::new(PayloadReader::plain(part.size, self.object.algorithm()));
        let mut source = PartSource { part, error: None };
        let written = self
            .handle
            .write_body(body_options, &mut source, decoder)
            .await;
        written.map_err(|error| source.error.unwrap_or(AppendError::Store(error)))
    }

    async fn place(
        &self,
        body: &Body,
        parts: &[BodyDigests],
    ) -> Result<(PlacedBody, Bytes), OperationError> {
        if self.object.part_count == 0 {
            return Ok(body.place().await?);
        }

        let coordinator = self.handle.coordinator();
        let mut list = BodyList {
            chunks: body.chunks().to_vec(),
            parts: Vec::new(),
        };
        for (number, part) in (1..).zip(parts) {
            let mut checksums = Vec::new();
            if self.object.checksum.is_some() {
                checksums = plain_checksums(part);
                self.cipher
                    .seal_checksums(&mut checksums, coordinator.environment());
            }
            list.parts.push(PartSummary {
                number,
                size: part.size,
                checksums,
            });
        }

        let key = self.cipher.key.as_ref().map(|key| key.stored().clone());
        let owner = self.handle.chunk_owner(self.owner)?;
        Ok((
            coordinator.body_place(&owner, list, key).await?,
            Bytes::new(),
        ))
    }
}

/// Reads a single-part body of `size` bytes into memory.
pub(super) async fn buffer<E: Send + 'static>(
    mut parts: Parts<'_, E>,
    size: u64,
) -> Result<Parts<'static, E>, AppendError<E>> {
    let part = parts.try_next().await.map_err(AppendError::Source)?;
    let mut part = part
        .filter(|it| it.size == size)
        .ok_or(AppendError::Mismatch(BodyClaim::Length))?;
    let mut pieces = Vec::new();
    while let Some(bytes) = part.next_bytes().await? {
        pieces.push(Ok(bytes));
    }
    let bytes = stream::iter(pieces).boxed();
    Ok(stream::iter([Ok(ForeignPart { size, bytes })]).boxed())
}

impl<E> ForeignPart<E> {
    /// Returns the next bytes, and subtracts them from `size`. Fails if the stream is longer or shorter than announced.
    async fn next_bytes(&mut self) -> Result<Option<Bytes>, AppendError<E>> {
        match self.bytes.try_next().await.map_err(AppendError::Source)? {
            Some(bytes) if bytes.len() as u64 <= self.size => {
                self.size -= bytes.len() as u64;
                Ok(Some(bytes))
            }
            None if self.size == 0 => {
                // The caller polls again after the end, which not every stream allows. So replace the stream with one that always
                // returns `None`.
                self.bytes = stream::poll_fn(|_| std::task::Poll::Ready(None)).boxed();
                Ok(None)
            }
            _ => Err(AppendError::Mismatch(BodyClaim::Length)),
        }
    }
}

/// Adapts a part to [`BodySource`]. It keeps the part's own error, because that trait can only return an `OperationError`.
struct PartSource<E> {
    part: ForeignPart<E>,
    error: Option<AppendError<E>>,
}

impl<E: Send + 'static> BodySource for PartSource<E> {
    async fn next_bytes(&mut self) -> Result<Option<Bytes>, OperationError> {
        self.part.next_bytes().await.map_err(|error| {
            self.error = Some(error);
            ErrorCode::IncompleteBody.into()
        })
    }
}
