//! Receives the body of a large replica piece by piece, so that its transfer can resume (docs/internals/design/replication.md).
//!
//! The pieces are stored as the parts of a hidden upload, which expires if the sender gives up. The upload is named by a hash of
//! the object's description, so any gateway can find it again and the sender need not remember anything.
//!
//! The sender cuts the body into *units*, and a piece is a run of consecutive units. Once all pieces are stored,
//! [`verification`](super::verification) reads them back. Only then can they be appended as a version.
//!
//! ```text
//! part 1      the header: the data key, the labels of the chunks, the number of units, and the digest of the verified chunks
//! part 2 + N  the piece that begins with unit N
//! ```

use super::append::Append;
use super::{
    AppendError, ForeignObject, ForeignVersion, HistoryHandle, ReplicaBody, ReplicaObject,
};
use crate::body::BodyOptions;
use crate::encryption::BodyCipher;
use crate::limits::check_put_size;
use crate::multipart::part::PartMutation;
use crate::quota::UsageDelta;
use crate::{BodySource, KeyUse, NewObject, ObjectHandle, PendingChunks};
use bytes::Bytes;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Body, ListedPart};
use ringfort_kms::{Envelope, Scheme};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::encryption::EncryptionRequest;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::not_found::no_such_upload;
use ringfort_types::alias::Alias;
use ringfort_types::data_key::StoredKey;
use ringfort_types::extensions::{Extension, encode};
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::{RowKey, UploadId};
use ringfort_types::labels;
use ringfort_types::manifest::{
    BodyList, BodyOwner, BodyPlace, ChunkRef, Extensions, ObjectHead, PartHead, PartState,
};
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The most units that a replication sender may divide a body into. A large body is sent in several requests, each with a run of
/// consecutive units.
pub const UNITS_MAX: u16 = 65_000;
/// The largest body that replication always sends in a single request.
pub const WHOLE_BYTES: u64 = 1 << 20;

const HEADER: u16 = 1;
const FIRST_PIECE: u16 = 2;
/// The number of units that a stored piece covers. A unit is one of the slices into which a replication sender divides a body.
///
/// In the upload's header, this extension holds the number of units in the whole body instead.
const UNITS: Extension<u16> = Extension::new(ExtensionTag::optional(1));
const KEY: Extension<StoredKey> = Extension::new(ExtensionTag::UPLOAD_KEY);
const RENEW_EVERY_MS: u64 = 5_000;

/// The progress of replicating a large body that is sent in several requests, one piece each. This is a wire format between
/// clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PieceStatus {
    /// The upload with this id still lacks these ranges of units (the numbered slices of the body).
    Missing(UploadId, Vec<Range<u16>>),
    /// All pieces have arrived and are being verified. The sender should ask again.
    Verifying,
    /// All pieces are verified, so the sender can append the object without sending its body.
    Verified,
}

/// An internal multipart upload, invisible to clients, that collects a large replicated body as its pieces arrive.
#[derive(Clone)]
pub(super) struct PieceUpload {
    pub(super) id: UploadId,
    header: PartHead,
}

impl PieceUpload {
    fn units(&self) -> u16 {
        units_of(&self.header)
    }

    pub(super) fn key(&self) -> Option<StoredKey> {
        self.header.extensions.get(KEY).ok().flatten()
    }

    pub(super) fn is_sealed_by_customer(&self) -> bool {
        let key = self.key();
        key.as_ref()
            .and_then(StoredKey::envelope)
            .is_some_and(is_customers)
    }

    /// Builds the metadata of the object with this body, without its labels and checksums.
    pub(super) fn head(&self, object: &ForeignObject, body: BodyPlace) -> ObjectHead {
        object.head(BodyOwner::Upload(self.id), body)
    }
}

impl ObjectHandle<'_> {
    /// Begins or resumes receiving a large replicated body in pieces, and returns the progress so far. `units` is the number of
    /// slices into which the sender has divided the body.
    ///
    /// # Errors
    /// If the object's metadata is invalid, or the object exceeds a quota. `BadDigest` if the pieces do not match the object;
    /// they are then discarded.
    #[boxed]
    pub async fn offer_pieces(
        &self,
        version: &ForeignVersion,
        replica: &ReplicaObject,
        units: u16,
    ) -> Result<PieceStatus, OperationError> {
        let object = self.foreign_object(version, replica)?;
        HistoryHandle(*self).check::<OperationError>(version, Some(&object))?;
        let mut sizes = replica.parts.iter().map(|part| part.size);
        let total = sizes.try_fold(0, u64::checked_add);
        if !(1..=UNITS_MAX).contains(&units)
            || replica.size <= WHOLE_BYTES
            || (!replica.parts.is_empty() && total != Some(replica.size))
        {
            let why = "its size does not fit its parts or its pieces";
            return Err(AppendError::Invalid(why.to_owned()).into());
        }

        let usage = UsageDelta::of_object(replica.size);
        self.precheck_quota(usage, async { Some(usage) }).await?;
        let name = self.upload_name(version, replica).await?;
        let upload = match self.find_pieces(name).await? {
            Some(found) if found.units() == units && self.is_usable(&found).await? => found,
            _ => self.open_pieces(name, replica, &object, units).await?,
        };

        match join(self.all_parts(upload.id).await?, units) {
            Err(missing) => Ok(PieceStatus::Missing(upload.id, missing)),
            Ok(chunks) if upload.header.md5 == digest_of(&chunks) => Ok(PieceStatus::Verified),
            Ok(chunks) => {
                let verifying = self.await_verification(upload, chunks, object, &replica.parts);
                verifying.await
            }
        }
    }

    /// Stores one piece of a large replicated body. Safe to repeat and to cancel.
    ///
    /// The sender divides the body into numbered slices, called units. This piece covers the range `units`, and holds `size`
    /// bytes of the object.
    ///
    /// # Errors
    /// `NoSuchUpload` if the upload has ended.
    pub async fn receive_piece(
        &self,
        id: UploadId,
        units: Range<u16>,
        size: u64,
        source: &mut impl BodySource,
    ) -> Result<(), OperationError> {
        check_put_size(size)?;
        let open = self.state().await?.rewrites().open;
        let open = open.into_iter().find(|it| it.id == id);
        let Some((open, upload)) = open.zip(self.read_header(id).await?) else {
            return Err(no_such_upload(&id.to_string()).into());
        };
        if units.is_empty() || units.end > upload.units() || size == 0 {
            let why = "a piece is empty, or lies outside its body";
            return Err(AppendError::Invalid(why.to_owned()).into());
        }

        let owner = BodyOwner::Upload(id);
        if open.is_expired(self.now_ms(), RENEW_EVERY_MS) {
            let coordinator = self.coordinator();
            let row = self.row();
            let renewed = coordinator.renew_rewrite(self.bucket.reference, &row, owner);
            renewed.await?;
        }

        let labels = &upload.header.extensions;
        let body = if upload.is_sealed_by_customer() {
            let writer = self.import_chunks(owner, labels, size, source).await?;
            writer.finish().await?
        } else {
            let key = self.cipher_of(&upload).await?.key;
            self.store_piece(BodyOptions { owner, labels, key }, size, source)
                .await?
        };

        let mut piece = part_head(size, body.chunks().to_vec(), units.end - units.start);
        piece.note_packed_size();
        self.write_piece(id, FIRST_PIECE + units.start, &piece, Some(body))
            .await
    }

    /// Stores a piece of plaintext without hashing it. The digests cover the whole body, so only its verification can check them.
    async fn store_piece(
        &self,
        options: BodyOptions<'_>,
        size: u64,
        source: &mut impl BodySource,
    ) -> Result<Body, OperationError> {
        let mut writer = self.body_writer(options, size)?;
        let mut left = size;
        while let Some(bytes) = writer.await_input(source.next_bytes()).await?? {
            let rest = left.checked_sub(bytes.len() as u64);
            left = rest.ok_or(ErrorCode::IncompleteBody)?;
            writer.push(bytes).await?;
        }
        if left > 0 {
            return Err(ErrorCode::IncompleteBody.into());
        }
        Ok(writer.finish().await?)
    }

    /// Appends a replicated object whose body was sent ahead in pieces, and returns its internal version id. Returns `None`
    /// unless all pieces are stored and verified.
    #[boxed]
    pub(super) async fn append_pieces(
        &self,
        version: &ForeignVersion,
        replica: &ReplicaObject,
        object: &ForeignObject,
    ) -> Result<Option<Ballot>, OperationError> {
        if replica.size <= WHOLE_BYTES {
            return Ok(None);
        }
        let name = self.upload_name(version, replica).await?;
        let Some(upload) = self.find_pieces(name).await? else {
            return Ok(None);
        };
        let chunks = join(self.all_parts(upload.id).await?, upload.units()).ok();
        let Some(chunks) = chunks.filter(|it| upload.header.md5 == digest_of(it)) else {
            return Ok(None);
        };
        let history = HistoryHandle(*self);
        history.check::<OperationError>(version, Some(object))?;

        let mut parts = replica.parts.clone();
        let mut checksums = replica.checksums.clone();
        if upload.is_sealed_by_customer() {
            self.check_customer_keys_allowed()?;
        } else {
            // Keep only the first checksum, because the others have not been verified.
            checksums.truncate(1);
            let cipher = self.cipher_of(&upload).await?;
            let environment = self.coordinator().environment();
            let algorithm = checksums.first().map(|it| it.algorithm);
            for (number, part) in (1..).zip(&mut parts) {
                part.number = number;
                part.checksums.retain(|it| Some(it.algorithm) == algorithm);
                cipher.seal_checksums(&mut part.checksums, environment);
            }
            cipher.seal_checksums(&mut checksums, environment);
        }

        let used = chunks.iter().map(|it| it.id).collect();
        let owner = self.chunk_owner(BodyOwner::Upload(upload.id))?;
        let list = BodyList { chunks, parts };
        let placed = self.coordinator().body_place(&owner, list, upload.key());
        let placed = placed.await?;

        let body = placed.place().clone();
        let mut head = upload.head(object, body.clone());
        head.checksums = checksums;
        head.extensions = object.labels.clone();
        head.set_packed_size(placed.packed_size());
        let label = upload.header.extensions.bytes(ExtensionTag::KMS_LABEL);
        head.extensions
            .set_bytes(ExtensionTag::KMS_LABEL, label.map(<[u8]>::to_vec));
        let inline = Bytes::new();
        let append = Append::keeping_id(version, Some(NewObject { head, inline }));
        let chunks = PendingChunks {
            body: None,
            list: Some(placed),
        };

        let position = history.commit::<OperationError>(append, chunks).await?;
        // Free the upload's unused chunks, but only if the committed body is the one that this request assembled. A concurrent
        // request may have committed first, and its body may contain chunks that are not in `used`.
        let stored = history.head(position).await?;
        if stored.is_some_and(|it| it.body == body) {
            self.free_parts(upload.id, used);
        }
        Ok(Some(position))
    }

    /// Derives the name of the internal upload that collects this object's body.
    ///
    /// The name is a hash of the properties that get verified, and of the settings that affect how chunks are stored. If any of
    /// them changes, a resumed transfer gets a new upload, and does not reuse the earlier data.
    async fn upload_name(
        &self,
        version: &ForeignVersion,
        replica: &ReplicaObject,
    ) -> Result<Ballot, OperationError> {
        let default = self.default_encryption().await?;
        let content = (
            replica.size,
            &replica.etag,
            &replica.checksums,
            &replica.parts,
        );
        let storage = (&replica.body, &replica.storage_class, default);
        let digest = blake3::hash(&encode(&(version.id.as_str(), content, storage)));
        // Other internal uploads are named after version ids. A version id contains no space, so this name cannot collide with
        // theirs.
        Ok(Alias::row_for(&format!("pieces {digest}")))
    }

    async fn find_pieces(&self, name: Ballot) -> Result<Option<PieceUpload>, OperationError> {
        let open = self.state().await?.rewrites().open;
        match open.into_iter().find(|it| it.version == name) {
            Some(open) => self.read_header(open.id).await,
            None => Ok(None),
        }
    }

    async fn read_header(&self, id: UploadId) -> Result<Option<PieceUpload>, OperationError> {
        let bucket = self.bucket.reference;
        let row = RowKey::part(bucket.id, self.key.clone(), id, HEADER);
        let read = self.coordinator().read::<PartState>(bucket, &row, false);
        let header = read.await?.state.and_then(|state| state.part);
        Ok(header.map(|header| PieceUpload { id, header }))
    }

    /// Whether the upload's data key can still be unwrapped. The KMS key may have been destroyed since the upload began.
    async fn is_usable(&self, upload: &PieceUpload) -> Result<bool, OperationError> {
        if upload.is_sealed_by_customer() {
            return Ok(true);
        }
        match self.cipher_of(upload).await {
            Err(OperationError::Refused(error)) if error.status() < 500 => Ok(false),
            opened => opened.map(|_| true),
        }
    }

    pub(super) async fn cipher_of(
        &self,
        upload: &PieceUpload,
    ) -> Result<BodyCipher, OperationError> {
        let key = upload.key();
        self.open_cipher(key.as_ref(), None, KeyUse::Body).await
    }

    #[boxed]
    async fn open_pieces(
        &self,
        name: Ballot,
        replica: &ReplicaObject,
        object: &ForeignObject,
        units: u16,
    ) -> Result<PieceUpload, OperationError> {
        let mut header = part_head(0, Vec::new(), units);
        if let Some(class) = labels::storage_class(&object.labels) {
            labels::set_storage_class(&mut header.extensions, class);
        }

        let key = match &replica.body {
            ReplicaBody::Sealed { envelope } if is_customers(envelope) => {
                self.check_customer_keys_allowed()?;
                Some(StoredKey::Wrapped(envelope.clone()))
            }
            ReplicaBody::Sealed { .. } => {
                let why = "its key is not that of an SSE-C object";
                return Err(AppendError::Invalid(why.to_owned()).into());
            }
            ReplicaBody::Plain { encryption, .. } => {
                let request = EncryptionRequest {
                    managed: encryption.clone(),
                    ..EncryptionRequest::default()
                };
                let cipher = self.new_cipher(&request, None).await?;
                cipher.set_label(&mut header.extensions);
                cipher.key.map(|key| key.stored().clone())
            }
        };
        header.extensions.set(KEY, key.as_ref());

        let coordinator = self.coordinator();
        let row = self.row();
        let opened = coordinator.open_rewrite(self.bucket.reference, &row, name, true);
        let Some(BodyOwner::Upload(id)) = opened.await? else {
            return Err(S3Error::kept_changing().into());
        };
        self.write_piece(id, HEADER, &header, None).await?;
        Ok(PieceUpload { id, header })
    }

    /// Records that exactly these chunks are verified. If a delayed request later replaces one of them, the upload no longer
    /// counts as verified.
    pub(super) async fn mark_verified(
        &self,
        upload: &PieceUpload,
        chunks: &[ChunkRef],
    ) -> Result<(), OperationError> {
        let header = PartHead {
            md5: digest_of(chunks),
            ..upload.header.clone()
        };
        self.write_piece(upload.id, HEADER, &header, None).await
    }

    #[boxed]
    async fn write_piece(
        &self,
        upload: UploadId,
        number: u16,
        part: &PartHead,
        body: Option<Body>,
    ) -> Result<(), OperationError> {
        let mut mutation = PartMutation {
            upload,
            number,
            part: Some(part),
            is_hidden: true,
        };
        let operation = self.coordinator().operation(None);
        let chunks = PendingChunks { body, list: None };
        let committed = self.commit(&operation, &WriteCondition::None, &mut mutation, chunks);
        committed.await.map(drop)
    }
}

/// Whether `envelope` holds a data key that is wrapped with a customer's key (SSE-C).
///
/// Replication accepts only such envelopes from a sender. Any other envelope would name one of this cluster's KMS keys. A sender
/// could then attach another object's envelope to its own body, and this cluster would unwrap the data key in it.
pub(super) fn is_customers(envelope: &[u8]) -> bool {
    Envelope::decode(envelope).is_ok_and(|it| it.scheme() == Scheme::Customer)
}

fn part_head(size: u64, chunks: Vec<ChunkRef>, units: u16) -> PartHead {
    let mut extensions = Extensions::new();
    extensions.set(UNITS, Some(&units));
    PartHead {
        modified_ms: 0,
        size,
        md5: [0; 16],
        checksums: Vec::new(),
        chunks,
        extensions,
    }
}

fn units_of(part: &PartHead) -> u16 {
    part.extensions.get(UNITS).ok().flatten().unwrap_or(0)
}

fn digest_of(chunks: &[ChunkRef]) -> [u8; 16] {
    let mut hasher = blake3::Hasher::new();
    let mut digest = [0; 16];
    hasher
        .update(&encode(&chunks))
        .finalize_xof()
        .fill(&mut digest);
    digest
}

/// Joins the received pieces of a body into one chunk list. The body consists of `units` numbered slices, and each piece covers a
/// range of them. Returns `Err` with the ranges that are missing. A piece that begins inside another piece is ignored.
fn join(parts: Vec<ListedPart>, units: u16) -> Result<Vec<ChunkRef>, Vec<Range<u16>>> {
    let mut chunks = Vec::new();
    let mut missing = Vec::new();
    let mut next = 0;
    for ListedPart { number, part, .. } in parts {
        let Some(first) = number.checked_sub(FIRST_PIECE).filter(|it| *it >= next) else {
            continue;
        };
        missing.extend((next < first).then_some(next..first));
        next = first.saturating_add(units_of(&part));
        chunks.extend(part.chunks);
    }
    missing.extend((next < units).then_some(next..units));
    if missing.is_empty() {
        Ok(chunks)
    } else {
        Err(missing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_types::id::ChunkId;

    /// Calls `join` for a body of 8 units. Each piece is given as a range of units, `(first, end)`. Returns the `first` of each
    /// piece that `join` used, or else the missing ranges.
    ///
    /// Each piece gets a single chunk of length `first`, so that the piece can be recognised in the result.
    fn joined(pieces: &[(u16, u16)]) -> Result<Vec<u32>, Vec<(u16, u16)>> {
        let parts = pieces.iter().map(|&(first, end)| {
            let chunk = ChunkRef {
                id: ChunkId::default(),
                len: first.into(),
                digest: [0; 32],
            };
            ListedPart {
                number: FIRST_PIECE + first,
                part: part_head(1, vec![chunk], end - first),
                replaced: Vec::new(),
            }
        });
        match join(parts.collect(), 8) {
            Ok(chunks) => Ok(chunks.iter().map(|it| it.len).collect()),
            Err(missing) => Err(missing.iter().map(|it| (it.start, it.end)).collect()),
        }
    }

    #[test]
    fn each_unit_comes_from_exactly_one_piece() {
        assert_eq!(joined(&[]), Err(vec![(0, 8)]));
        assert_eq!(joined(&[(2, 4)]), Err(vec![(0, 2), (4, 8)]));
        assert_eq!(joined(&[(0, 4), (2, 8)]), Err(vec![(4, 8)]));
        assert_eq!(joined(&[(0, 4), (2, 8), (4, 8)]), Ok(vec![0, 4]));
    }
}
