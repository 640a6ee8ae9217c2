//! The body pipeline. `write_body` stores a body that arrives as plaintext, and [`ObjectHandle::read`] streams a stored body.

use crate::{KeyUse, ObjectHandle, ObjectVersion};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Body, BodyStream, BodyWriter, Coordinator, ReadError};
use ringfort_kms::{Envelope, Scheme};
use ringfort_s3::error::ErrorCode;
use ringfort_s3::payload::{BodyDigests, PayloadReader};
use ringfort_s3::stored_checksums;
use ringfort_types::data_key::{BodyKey, DataKey, StoredKey};
use ringfort_types::labels;
use ringfort_types::manifest::{
    BodyList, BodyOwner, ChunkOwner, Extensions, ObjectHead, StoredChecksum,
};
use ringfort_wire::compression::PackOptions;
use ringfort_wire::task::boxed;
use std::ops::Range;

/// The largest body whose MD5 is computed by the task that receives it. Longer bodies go to the process's pool.
const IN_PLACE_BYTES_MAX: u64 = 256 * 1024;

/// The most bytes that `hash_body` checksums in one step, so that it holds up no other task.
const PIECE_BYTES: usize = 256 * 1024;

/// Where a body comes from.
pub trait BodySource: Send {
    /// Returns the next bytes, or `None` at the end of the body.
    fn next_bytes(&mut self) -> impl Future<Output = Result<Option<Bytes>, OperationError>> + Send;
}

/// A stream of bytes as a body.
pub struct StreamSource(pub BodyStream);

impl BodySource for StreamSource {
    async fn next_bytes(&mut self) -> Result<Option<Bytes>, OperationError> {
        Ok(self.0.next().await.transpose()?)
    }
}

/// A body whose chunks are stored, but which is not committed yet. Dropping it deletes the chunks.
pub struct WrittenBody {
    pub(crate) body: Body,
    pub(crate) digests: BodyDigests,
}

/// Returns a body's checksums in their stored format, not yet encrypted.
pub(crate) fn plain_checksums(digests: &BodyDigests) -> Vec<StoredChecksum> {
    digests
        .checksum
        .iter()
        .map(stored_checksums::to_stored)
        .collect()
}

/// A future that stores a body. It is safe to cancel.
pub type BodyTransfer<'a> = BoxFuture<'a, Result<WrittenBody, OperationError>>;

/// Where and how to store a new body.
pub(crate) struct BodyOptions<'a> {
    pub(crate) owner: BodyOwner,
    /// The extra metadata of the object or upload that the body belongs to. The storage class is taken from here.
    pub(crate) labels: &'a Extensions,
    pub(crate) key: Option<BodyKey>,
}

impl ObjectHandle<'_> {
    /// Streams a range of a version's body. Waits for the first bytes, so that an unreadable body fails before a response has
    /// begun. A version with SSE-C must be [unlocked](Self::unlock) first.
    #[boxed]
    pub async fn read(
        &self,
        version: &ObjectVersion,
        range: Range<u64>,
    ) -> Result<BodyStream, OperationError> {
        let ObjectVersion { head, inline, .. } = version;
        self.check_restored(head).await?;
        let mut key = version.cipher.data_key().cloned();
        if key.is_none() && head.body.envelope().is_some() {
            key = self
                .open_cipher(head.body.key(), None, KeyUse::Body)
                .await
                .inspect_err(|error| self.note_failure(head, error))?
                .data_key()
                .cloned();
        }
        let body = self.plaintext(head, inline.clone(), range.clone(), key.clone());
        let mut body = self.resumable(head, key, range, body);
        Ok(match body.next().await.transpose()? {
            Some(first) => stream::iter([Ok(first)]).chain(body).boxed(),
            None => stream::empty().boxed(),
        })
    }

    /// Streams a range of the plaintext from wherever `head` says the body is: in the cluster, or in a tier (a remote store). If
    /// the body's data key is stored wrapped, the caller unwraps it and passes it as `unwrapped`.
    pub(crate) fn plaintext(
        &self,
        head: &ObjectHead,
        inline: Bytes,
        range: Range<u64>,
        unwrapped: Option<DataKey>,
    ) -> BodyStream {
        let Some(body) = head.only_tiered() else {
            let coordinator = self.coordinator();
            let bucket = self.bucket.reference;
            let row = self.row();
            let bytes =
                coordinator.read_body_with_key(bucket, &row, head, inline, range, unwrapped);
            if head.body.is_inline() {
                return bytes;
            }
            return coordinator.holding(head.owner, head.size, bytes);
        };

        let bare = head.body.key().and_then(StoredKey::bare);
        let key = bare.map(|it| it.data_key().clone()).or(unwrapped);
        let stores = self.objects.tier_stores().clone();
        let size = head.size;
        let name = BodyOwner::Upload(body.name.id);

        let start = async move {
            let wrapped = || ReadError::Corrupt("the body's key was not unwrapped".to_owned());
            let remote = stores.open_body(&body, size).await?;
            Ok::<_, ReadError>(remote.plaintext(
                stores.coordinator(),
                key.ok_or_else(wrapped)?,
                range,
            ))
        };

        let bytes = self.watched(head, Box::pin(stream::once(start).try_flatten()));
        self.coordinator().holding(name, size, bytes)
    }

    /// Returns the list of a body's chunks and parts, whether the body is in the cluster or in a tier.
    pub(crate) async fn body_list(&self, head: &ObjectHead) -> Result<BodyList, ReadError> {
        let list = match self.remote_body(head).await {
            Ok(Some(remote)) => Ok(BodyList::clone(&remote.list)),
            Ok(None) => self.coordinator().body_list(&head.body).await,
            Err(error) => Err(error),
        };
        list.inspect_err(|error| self.note_failure(head, &error.clone().into()))
    }

    /// Decodes, verifies and stores a whole body.
    pub(crate) async fn write_body(
        &self,
        body_options: BodyOptions<'_>,
        source: &mut impl BodySource,
        mut decoder: Box<PayloadReader>,
    ) -> Result<WrittenBody, OperationError> {
        let mut writer = self.body_writer(body_options, decoder.length())?;
        transfer(self.coordinator(), source, &mut decoder, &mut writer).await?;
        let digests = decoder.finish()?;
        Ok(WrittenBody {
            body: writer.finish().await?,
            digests,
        })
    }

    /// Returns the writer for a new body of `length` bytes.
    pub(crate) fn body_writer(
        &self,
        body_options: BodyOptions<'_>,
        length: u64,
    ) -> Result<BodyWriter, OperationError> {
        let inline_max = match body_options.owner {
            BodyOwner::Operation(_) => self.coordinator().inline_max_of(self.bucket.reference),
            BodyOwner::Upload(_) => 0,
        };

        let packing = self.packing(body_options.key.as_ref().map(BodyKey::stored));
        let mut writer = self
            .coordinator()
            .body_writer(
                self.chunk_owner(body_options.owner)?,
                inline_max,
                body_options.key,
            )
            .in_class(labels::storage_class(body_options.labels))
            .packed(packing);
        writer.expect(length);
        Ok(writer)
    }

    /// Returns how to compress a new body with this key, or `None` if it must stay as it is.
    ///
    /// A compressed length says something about the content. So an encrypted body is compressed only if the bucket asks for that.
    /// An SSE-C body never is, because other sites receive its chunks as they are.
    pub(crate) fn packing(&self, key: Option<&StoredKey>) -> Option<PackOptions> {
        let envelope = key.and_then(StoredKey::envelope);
        let is_managed = |it| Envelope::decode(it).is_ok_and(|it| it.scheme() != Scheme::Customer);
        let is_wanted =
            self.bucket.compresses(envelope.is_some()) && envelope.is_none_or(is_managed);
        is_wanted.then(|| self.coordinator().packing())?
    }

    pub(crate) fn chunk_owner(&self, owner: BodyOwner) -> Result<ChunkOwner, OperationError> {
        Ok(self
            .coordinator()
            .chunk_owner(self.bucket.reference, self.key, owner)?)
    }
}

/// Moves a body from `source` to `writer`. Each piece is decoded and encrypted as it arrives, while it is still in the CPU cache.
/// Only the MD5 may be computed later, in another task.
async fn transfer(
    coordinator: &Coordinator,
    source: &mut impl BodySource,
    decoder: &mut PayloadReader,
    writer: &mut BodyWriter,
) -> Result<(), OperationError> {
    let mut decoded = Vec::new();
    let is_long = decoder.length() > IN_PLACE_BYTES_MAX;
    let lent = is_long.then(|| decoder.lend_md5()).flatten();
    let pooled = lent.map(|md5| coordinator.pool_md5(md5));
    while let Some(raw) = writer.await_input(source.next_bytes()).await?? {
        decoder.push(raw, &mut decoded)?;
        for bytes in &decoded {
            writer.push(bytes.clone()).await?;
        }
        if let Some(md5) = &pooled {
            md5.update(&decoded).await;
        }
        decoded.clear();
    }
    if let Some(md5) = pooled {
        decoder.return_md5(md5.finish().await.ok_or(ErrorCode::InternalError)?);
    }
    Ok(())
}

/// Hashes the next `left` bytes of `body`. The MD5 is computed in the process's pool, together with those of uploads.
///
/// The stream may yield more bytes than needed. The surplus is left in `rest`, and the next call hashes it first.
pub(crate) async fn hash_body(
    coordinator: &Coordinator,
    body: &mut BodyStream,
    rest: &mut Bytes,
    mut left: u64,
    mut decoder: Box<PayloadReader>,
) -> Result<BodyDigests, OperationError> {
    let md5 = coordinator.pool_md5(decoder.lend_md5().ok_or(ErrorCode::InternalError)?);
    let mut decoded = Vec::new();
    while left > 0 {
        if rest.is_empty() {
            *rest = body.try_next().await?.ok_or(ErrorCode::IncompleteBody)?;
        }
        let most = usize::try_from(left).map_or(PIECE_BYTES, |it| it.min(PIECE_BYTES));
        let piece = rest.split_to(rest.len().min(most));
        left -= piece.len() as u64;
        decoder.push(piece, &mut decoded)?;
        md5.update(&decoded).await;
        decoded.clear();
    }
    decoder.return_md5(md5.finish().await.ok_or(ErrorCode::InternalError)?);
    Ok(decoder.finish()?)
}
