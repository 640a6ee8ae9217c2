//! Stores and finds the parts of an upload.
//!
//! Storing a part takes three steps:
//!
//! 1. Check by a linearizable read that the upload is open, and that its data key has been chosen.
//! 2. Store the part's chunks.
//! 3. Write the part's metadata.
//!
//! The chunks are kept until the upload ends, even if the client replaces the part.

use crate::body::{BodyOptions, plain_checksums};
use crate::encryption::BodyCipher;
use crate::limits::{check_copy_size, check_put_size};
use crate::multipart::complete::inherited_head;
use crate::quota::UsageDelta;
use crate::{
    BodySource, CommitRound, KeyUse, Mutation, ObjectHandle, ObjectVersion, PendingChunks,
    SourceObject, WrittenBody,
};
use bytes::Bytes;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Change, InlineBody, ListedPart, MoveReason, Proposed, UploadRef};
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::encryption::EncryptionRequest;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::etag::ETag;
use ringfort_s3::names::VersionId;
use ringfort_s3::not_found::no_such_upload;
use ringfort_s3::payload::PayloadReader;
use ringfort_s3::stored_checksums;
use ringfort_types::data_key::{BodyKey, StoredKey};
use ringfort_types::id::{RowKey, UploadId};
use ringfort_types::manifest::{
    BodyList, BodyOwner, BodyPlace, Extensions, ObjectHead, OpenUpload, PartHead, PartState,
};
use ringfort_wire::task::boxed;
use std::ops::Range;

/// How many parts one listing call asks for.
const PARTS_PER_PAGE: usize = 1_000;

/// Writes the metadata of one part of a multipart upload, or clears it if `part` is `None`.
pub(crate) struct PartMutation<'a> {
    pub(crate) upload: UploadId,
    pub(crate) number: u16,
    pub(crate) part: Option<&'a PartHead>,
    /// Whether the part belongs to an internal, hidden upload. Such parts count towards quotas only once they become an object.
    pub(crate) is_hidden: bool,
}

impl Mutation for PartMutation<'_> {
    type State = PartState;

    fn row(&self, object: ObjectHandle<'_>) -> RowKey {
        RowKey::part(
            object.bucket.reference.id,
            object.key.clone(),
            self.upload,
            self.number,
        )
    }

    fn needs_quota(&self) -> bool {
        self.part.is_some() && !self.is_hidden
    }

    fn replaces_lost(&self, _bucket: &Bucket) -> bool {
        true
    }

    fn apply<R>(
        &self,
        round: &CommitRound<'_, PartState>,
    ) -> Result<Option<Change<PartState, R>>, S3Error> {
        let mut state = round.seen.state.cloned().unwrap_or_default();
        match self.part {
            Some(part) => {
                if state.would_forget_chunks() {
                    // The part has been replaced so often that its metadata cannot list any more old chunks. Unlisted chunks
                    // would not count towards a quota, so refuse the write if a byte quota applies. Asking for `u64::MAX` bytes
                    // exceeds every such quota.
                    round.reservation.check(UsageDelta::of_bytes(u64::MAX))?;
                }
                round.reservation.reserve(UsageDelta::of_bytes(part.size))?;
                state.replace(PartHead {
                    modified_ms: round.seen.written_ms(round.now_ms, 0),
                    ..part.clone()
                });
            }
            None if state.part.is_some() => state.clear(),
            None => return Ok(None),
        }

        Ok(Some(Change::write(state, InlineBody::None)))
    }
}

impl ObjectHandle<'_> {
    /// Stores a part of an open upload. `decoder` computes the checksum that [`part_algorithm`] names.
    pub async fn put_part(
        &self,
        upload: &OpenUpload,
        number: u16,
        encryption: &EncryptionRequest,
        source: &mut impl BodySource,
        mut decoder: Box<PayloadReader>,
    ) -> Result<PartHead, OperationError> {
        check_put_size(decoder.length())?;
        let cipher = self
            .admit_part(upload, encryption, decoder.length())
            .await?;
        let (upload, cipher) = self.decided(upload, cipher, None).await?;
        // With its digests stored, a later copy of this part need not read it.
        if !cipher.hides_digests {
            decoder.compute_crc64();
        }
        let body_options = part_options(&upload, &cipher);
        let written = self.write_body(body_options, source, decoder).await?;
        self.commit_part(&upload, number, &cipher, written).await
    }

    /// Stores a range of another object as a part.
    #[boxed]
    pub async fn copy_part(
        &self,
        upload: &OpenUpload,
        number: u16,
        encryption: &EncryptionRequest,
        source: &SourceObject,
        range: Range<u64>,
    ) -> Result<PartHead, OperationError> {
        let size = range.end - range.start;
        check_copy_size(size)?;
        let cipher = self.admit_part(upload, encryption, size).await?;
        let encrypting = self.encrypting_cipher(upload, source).await?;
        let fresh_key = encrypting.as_ref().and_then(|it| it.key.clone());
        let cipher = encrypting.unwrap_or(cipher);

        let mut links = self.link_source(source, &upload.extensions).await?;
        let key = source.body_key().map(BodyKey::stored);
        let is_alike = key.is_some_and(|key| cipher.protects_like(key));
        if links.is_ok() && !(cipher.lets_parts_link() && is_alike) {
            links = Err(MoveReason::Encryption);
        }
        let offered = key.filter(|_| links.is_ok());
        let offered = offered.or(fresh_key.as_ref().map(BodyKey::stored));
        let (upload, cipher) = self.decided(upload, cipher, offered).await?;
        let envelope = cipher.key.as_ref().and_then(|it| it.stored().envelope());
        if source.is_encrypted() && envelope.is_none() {
            let why = "The source is encrypted, but this upload has unencrypted parts. Start it with x-amz-server-side-encryption.";
            return Err(S3Error::with_message(ErrorCode::InvalidRequest, why).into());
        }
        if links.is_ok() && cipher.data_key() != source.body_key().map(BodyKey::data_key) {
            links = Err(MoveReason::UploadKey);
        }

        let body_options = part_options(&upload, &cipher);
        let algorithm = part_algorithm(&upload);
        let written = self
            .copy_body(body_options, source, links, range, algorithm)
            .await?;
        self.commit_part(&upload, number, &cipher, written).await
    }

    /// Returns at most `limit` parts with a number above `after`, and whether more follow.
    #[boxed]
    pub async fn list_parts(
        &self,
        upload: &OpenUpload,
        encryption: &EncryptionRequest,
        after: u16,
        limit: usize,
    ) -> Result<(Vec<ListedPart>, bool), OperationError> {
        let usage = upload
            .checksum
            .map_or(KeyUse::Metadata, |_| KeyUse::Checksums);
        let cipher = self.upload_cipher(upload, encryption, usage).await?;
        let (mut parts, is_truncated) = self.stored_parts(upload.id, after, limit).await?;
        for listed in &mut parts {
            cipher.open_checksums(&mut listed.part.checksums)?;
        }
        Ok((parts, is_truncated))
    }

    async fn stored_parts(
        &self,
        upload: UploadId,
        after: u16,
        limit: usize,
    ) -> Result<(Vec<ListedPart>, bool), OperationError> {
        let upload = UploadRef {
            key: self.key.clone(),
            upload,
        };
        Ok(self
            .coordinator()
            .parts(self.bucket.reference, &upload, after, limit)
            .await?)
    }

    /// Every part of an upload, in ascending order.
    pub(crate) async fn all_parts(
        &self,
        upload: UploadId,
    ) -> Result<Vec<ListedPart>, OperationError> {
        let mut parts: Vec<ListedPart> = Vec::new();
        loop {
            let after = parts.last().map_or(0, |part| part.number);
            let (page, is_truncated) = self.stored_parts(upload, after, PARTS_PER_PAGE).await?;
            let is_last = !is_truncated || page.is_empty();
            parts.extend(page);
            if is_last {
                return Ok(parts);
            }
        }
    }

    /// Finds a part of an open upload, and presents it as an object so that it can be read like one.
    #[boxed]
    pub async fn find_part(
        &self,
        upload: &OpenUpload,
        number: u16,
    ) -> Result<Option<ObjectVersion>, OperationError> {
        let row = RowKey::part(
            self.bucket.reference.id,
            self.key.clone(),
            upload.id,
            number,
        );
        let read = self
            .coordinator()
            .read::<PartState>(self.bucket.reference, &row, false);
        let part = read.await?.state.and_then(|state| state.part);
        let Some(part) = part.filter(|it| upload.has_key_of(it)) else {
            return Ok(None);
        };

        let body = BodyPlace::chunks(
            BodyList {
                chunks: part.chunks,
                parts: Vec::new(),
            },
            upload.key(),
        );
        let head = ObjectHead {
            modified_ms: part.modified_ms,
            size: part.size,
            etag: ETag::from_md5(part.md5).as_str().to_owned(),
            checksums: part.checksums,
            ..inherited_head(upload, body)
        };
        Ok(Some(ObjectVersion {
            head: Box::new(head),
            version: VersionId::Null,
            row: self.row(),
            inline: Bytes::new(),
            cipher: BodyCipher::default(),
        }))
    }

    /// Checks a part's encryption and the quota, before anything is written. Returns the upload's cipher.
    async fn admit_part(
        &self,
        upload: &OpenUpload,
        encryption: &EncryptionRequest,
        size: u64,
    ) -> Result<BodyCipher, OperationError> {
        let cipher = self.upload_cipher(upload, encryption, KeyUse::Body).await?;
        let usage = UsageDelta::of_bytes(size);
        self.precheck_quota(usage, async { Some(usage) }).await?;
        Ok(cipher)
    }

    /// Chooses the upload's data key, unless an earlier part has already done so. Returns the updated upload and its cipher.
    ///
    /// UploadPartCopy passes its source's data key as `offered`. If the upload adopts that key, the part can share the source's
    /// bytes on disk.
    #[boxed]
    async fn decided(
        &self,
        upload: &OpenUpload,
        cipher: BodyCipher,
        offered: Option<&StoredKey>,
    ) -> Result<(OpenUpload, BodyCipher), OperationError> {
        if !upload.is_key_undecided() {
            return Ok((upload.clone(), cipher));
        }
        let upload = self.decide_upload_key(upload.id, offered).await?;
        let key = upload.key();
        let cipher = self.open_cipher(key.as_ref(), None, KeyUse::Body).await?;
        Ok((upload, cipher))
    }

    async fn commit_part(
        &self,
        upload: &OpenUpload,
        number: u16,
        cipher: &BodyCipher,
        written: WrittenBody,
    ) -> Result<PartHead, OperationError> {
        let WrittenBody { body, digests } = written;
        let mut part = PartHead {
            modified_ms: 0,
            size: digests.size,
            md5: cipher.etag_digest(digests.md5),
            checksums: plain_checksums(&digests),
            chunks: body.chunks().to_vec(),
            extensions: Extensions::new(),
        };
        cipher.seal_checksums(&mut part.checksums, self.coordinator().environment());
        part.set_crc64(digests.crc64.filter(|_| !cipher.hides_digests));
        part.note_packed_size();
        upload.mark_part(&mut part);

        let mut mutation = PartMutation {
            upload: upload.id,
            number,
            part: Some(&part),
            is_hidden: false,
        };
        let chunks = PendingChunks {
            body: Some(body),
            list: None,
        };
        let operation = self.coordinator().operation(None);
        let committed = self
            .commit(&operation, &WriteCondition::None, &mut mutation, chunks)
            .await;

        match committed.map(|committed| committed.outcome) {
            Ok(Proposed::Written { state, .. } | Proposed::AlreadyDone { state, .. }) => {
                let modified_ms = state.part.map_or(0, |stored| stored.modified_ms);
                Ok(PartHead {
                    modified_ms,
                    checksums: plain_checksums(&digests),
                    ..part
                })
            }
            Ok(Proposed::Refused(_)) => Err(ErrorCode::InternalError.into()),
            // The bucket was deleted, and the upload with it, even if a new bucket now has the same name.
            Err(
                OperationError::BucketChanged
                | OperationError::Refused(S3Error {
                    code: ErrorCode::NoSuchBucket,
                    ..
                }),
            ) => Err(no_such_upload(&upload.id.to_string()).into()),
            Err(failure) => Err(failure),
        }
    }
}

fn part_options<'a>(upload: &'a OpenUpload, cipher: &BodyCipher) -> BodyOptions<'a> {
    BodyOptions {
        owner: BodyOwner::Upload(upload.id),
        labels: &upload.extensions,
        key: cipher.key.clone(),
    }
}

/// Returns the checksum algorithm to use for a part that the client sends without a checksum.
pub fn part_algorithm(upload: &OpenUpload) -> ChecksumAlgorithm {
    upload
        .checksum
        .map_or(ChecksumAlgorithm::DEFAULT, |(kind, _)| {
            stored_checksums::to_algorithm(kind)
        })
}
