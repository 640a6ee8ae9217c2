//! Stores an object without a multipart upload, either from a byte stream (PutObject) or from another object (CopyObject).

use crate::body::{BodyOptions, plain_checksums};
use crate::encryption::BodyCipher;
use crate::limits::{check_copy_size, check_put_size};
use crate::mutation::check_condition;
use crate::quota::{UsageDelta, usage_delta};
use crate::{
    BodySource, KeyMutation, NewObject, ObjectHandle, ObjectVersion, PendingChunks, PendingPut,
    PutResult, RetryStatus, WriteReceipt, WrittenBody,
};
use bytes::Bytes;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{MoveReason, OperationContext, ReadError, StoredBody};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::encryption::EncryptionRequest;
use ringfort_s3::error::S3Error;
use ringfort_s3::headers::ObjectHeaders;
use ringfort_s3::payload::PayloadReader;
use ringfort_s3::stored_checksums;
use ringfort_types::id::{InvocationDigest, ObjectKey, OperationId};
use ringfort_types::manifest::{BodyOwner, Extensions, ObjectHead};
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// How long after a write a duplicate of the same request may still arrive. A signature is valid from 15 minutes before its
/// timestamp until 15 minutes after it, so two deliveries are at most 30 minutes apart.
const RESEND_WINDOW_MS: u64 = 31 * 60 * 1000;

/// How to store an object.
#[derive(Default)]
pub struct PutOptions {
    /// The object's standard headers and user metadata.
    pub headers: ObjectHeaders,
    /// The object's storage class, tags, lock and ACL.
    pub labels: Extensions,
    /// The requested encryption. If it names none, the bucket's default applies.
    pub encryption: EncryptionRequest,
    /// The condition that the key's current object must meet.
    pub condition: WriteCondition,
    /// Whether the client waits for `100 Continue` before it sends the body. Checking the condition first can then save the
    /// upload.
    pub is_body_deferred: bool,
    /// By how many bytes the body may be shorter than announced. The announced length of a form upload includes other fields.
    pub length_slack: u64,
}

/// The object that CopyObject or UploadPartCopy reads. The caller must have authorized the read.
pub struct SourceObject {
    /// The source's bucket.
    pub bucket: Arc<Bucket>,
    /// The source's key.
    pub key: ObjectKey,
    /// The version to copy. It must have been found with `wants_body` set.
    pub version: ObjectVersion,
}

/// The result of the first half of a PUT or a copy: a body that is stored, and ready for `commit_object`.
struct TransferredBody {
    /// The operation that owns the body's chunks.
    id: OperationId,
    written: WrittenBody,
    cipher: BodyCipher,
    /// Whether the body is a copy that shares its source's data key.
    is_key_shared: bool,
    /// Identifies the content when recognising retries. If `None`, the body's MD5 is used.
    content: Option<String>,
}

impl ObjectHandle<'_> {
    /// Stores a body and makes it the current version. `decoder` verifies the body. Pass [`PayloadReader::plain`] to check only
    /// its length.
    pub async fn put(
        &self,
        options: PutOptions,
        source: &mut impl BodySource,
        decoder: Box<PayloadReader>,
    ) -> Result<PutResult, OperationError> {
        check_put_size(decoder.length())?;
        if options.is_body_deferred && options.condition != WriteCondition::None {
            Box::pin(self.precheck_condition(&options.condition)).await?;
        }
        self.precheck_object_quota(decoder.length().saturating_sub(options.length_slack))
            .await?;

        let cipher = self.new_cipher(&options.encryption, None).await?;
        let id = self.coordinator().operation(None).id;
        let body_options = BodyOptions {
            owner: BodyOwner::Operation(id),
            labels: &options.labels,
            key: cipher.key.clone(),
        };
        let written = self.write_body(body_options, source, decoder).await?;

        let transferred = TransferredBody {
            id,
            written,
            cipher,
            is_key_shared: false,
            content: None,
        };
        self.commit_object(options, transferred).await
    }

    /// Stores a copy of `source`, and makes the copy the current version. If `checksum` is `None`, the copy uses the source's
    /// checksum algorithm.
    #[boxed]
    pub async fn copy(
        &self,
        mut options: PutOptions,
        source: &SourceObject,
        checksum: Option<ChecksumAlgorithm>,
    ) -> Result<PutResult, OperationError> {
        let head = &source.version.head;
        check_copy_size(head.size)?;
        self.keep_copy_encrypted(&mut options.encryption, source)
            .await?;
        let mut cipher = self.new_cipher(&options.encryption, None).await?;
        // `precheck_copy` recognises a retry by a hash that normally includes the body's MD5, and takes that MD5 from the stored
        // ETag. With SSE-C and SSE-KMS, the ETag is no MD5 and differs with each try. So hash the source's name instead.
        let content = cipher
            .hides_digests
            .then(|| format!("{}/{}", source.bucket.name, source.key.as_str()));
        if let Some(earlier) = self
            .precheck_copy(&options, content.as_deref(), head.size)
            .await?
        {
            return Ok(earlier);
        }
        self.precheck_object_quota(head.size).await?;

        let of_source = head
            .checksums
            .first()
            .map(|it| stored_checksums::to_algorithm(it.algorithm));
        let checksum = checksum.or(of_source).unwrap_or(ChecksumAlgorithm::DEFAULT);

        // The copy can share the source's stored bytes only if it may also share its data key.
        let mut links = self.link_source(source, &options.labels).await?;
        if links.is_ok() {
            match self.shared_cipher(&options.encryption, source).await? {
                Some(shared) => cipher = shared,
                None => links = Err(MoveReason::Encryption),
            }
        }
        let is_key_shared = links.is_ok();

        let id = self.coordinator().operation(None).id;
        let body_options = BodyOptions {
            owner: BodyOwner::Operation(id),
            labels: &options.labels,
            key: cipher.key.clone(),
        };
        let written = self
            .copy_body(body_options, source, links, 0..head.size, checksum)
            .await?;

        let transferred = TransferredBody {
            id,
            written,
            cipher,
            is_key_shared,
            content,
        };
        self.commit_object(options, transferred).await
    }

    /// Refuses a write early if its condition is already false. A write that passes is checked again by the commit.
    async fn precheck_condition(&self, condition: &WriteCondition) -> Result<(), S3Error> {
        if let Ok(state) = self.state().await
            && let Some(head) = &state.head
            && !may_be_own_write(self.actor.retry_status(), head.modified_ms, self.now_ms())
        {
            check_condition(condition, Some(&state), self.key)?;
        }
        Ok(())
    }

    /// Checks whether a CopyObject can be answered without copying any data. Returns the stored result if an earlier try of the
    /// request succeeded, and fails if the write's condition is already false. Returns `None` if the copy should go ahead.
    async fn precheck_copy(
        &self,
        options: &PutOptions,
        content: Option<&str>,
        size: u64,
    ) -> Result<Option<PutResult>, OperationError> {
        if options.condition == WriteCondition::None
            && self.actor.retry_status() != RetryStatus::Retry
        {
            return Ok(None);
        }

        let state = match self.state().await {
            // The commit decides whether the copy may replace a lost row.
            Err(OperationError::Read(ReadError::Corrupt(_))) => return Ok(None),
            state => state?,
        };
        // Check whether an earlier try of this request has succeeded. The hash that identifies the request normally includes the
        // body's MD5, which is not known before the copy. But if an earlier try created the current object, that object's ETag is
        // the MD5. So compute the hash with that ETag.
        if let Some(head) = &state.head
            && let Some(invocation) =
                self.put_invocation(options, content.unwrap_or(&head.etag), size)
            && let Some(record) = state.operations.find_invocation(invocation)
        {
            let mut receipt = WriteReceipt::decode(&record.answer)?;
            self.open_receipt(&mut receipt, Some(head), &options.encryption)
                .await;
            return Ok(Some(self.put_result(receipt, record.ballot, Some(head))));
        }

        check_condition(&options.condition, Some(&state), self.key)?;
        Ok(None)
    }

    async fn precheck_object_quota(&self, size: u64) -> Result<(), OperationError> {
        if self.actor.retry_status() == RetryStatus::Retry {
            // Skip the early check for a retry. An earlier try may have stored the object and used up the quota, and the retry
            // must still succeed.
            return Ok(());
        }
        let exact = async {
            // This read happens only if the write comes close to exceeding a quota.
            let state = self.state().await.ok()?;
            Some(usage_delta(self.bucket.versioning, Some(&state), size))
        };
        self.precheck_quota(UsageDelta::of_object(size), exact)
            .await
    }

    /// Returns the digest that recognises retries of this PUT. `content` identifies the body, usually by its MD5.
    ///
    /// The stored digest cannot be used to confirm a guess of the body, because it includes the client's random invocation id,
    /// which is not stored.
    fn put_invocation(
        &self,
        options: &PutOptions,
        content: &str,
        size: u64,
    ) -> Option<InvocationDigest> {
        self.invocation()
            .with_condition(&options.condition)
            .with(content.as_bytes())
            .with(&size.to_le_bytes())
            .with_pairs(&options.headers.headers)
            .with_pairs(&options.headers.metadata)
            .with_labels(&options.labels)
            .with_encryption(&options.encryption)
            .digest()
    }

    /// Builds the object around a stored body, and commits it as the current version.
    #[boxed]
    async fn commit_object(
        &self,
        options: PutOptions,
        transferred: TransferredBody,
    ) -> Result<PutResult, OperationError> {
        let TransferredBody {
            id,
            written: WrittenBody { body, digests },
            cipher,
            is_key_shared,
            content,
        } = transferred;
        let (list, inline) = body.place().await?;
        let content = content.unwrap_or_else(|| hex::encode(digests.md5));
        let invocation = self.put_invocation(&options, &content, digests.size);
        // Keep the operation id under which the chunks were stored, but start the deadline only now that the transfer is over.
        let operation = OperationContext {
            id,
            ..self.coordinator().operation(invocation)
        };

        let mut head = ObjectHead {
            version: Ballot::ZERO,
            owner: BodyOwner::Operation(id),
            modified_ms: 0,
            size: digests.size,
            etag: String::new(),
            headers: options.headers.headers,
            metadata: options.headers.metadata,
            checksums: Vec::new(),
            part_count: 0,
            body: list.place().clone(),
            extensions: options.labels,
        };
        head.set_packed_size(list.packed_size());
        let mut pending = PendingPut {
            object: NewObject { head, inline },
            request: options.encryption,
            cipher,
            is_key_shared,
            digests,
            inline: match body.stored() {
                StoredBody::Inline(plain) => plain.clone(),
                StoredBody::Chunks(_) => Bytes::new(),
            },
        };
        pending.apply_cipher(self.coordinator().environment());

        let chunks = PendingChunks {
            body: Some(body),
            list: Some(list),
        };
        let committed = self
            .commit(
                &operation,
                &options.condition,
                &mut KeyMutation::Put(&mut pending),
                chunks,
            )
            .await?;

        let mut result = self.result_of_commit(&committed, &pending.object.head)?;
        if pending.cipher.hides_digests {
            // Report the checksums that this try computed. The stored ones are encrypted, perhaps with the key of an earlier try.
            result.receipt.checksums = plain_checksums(&pending.digests);
        }
        Ok(result)
    }
}

/// Whether the current request may itself have written the object dated `modified_ms`, when it arrived before. Even a client's
/// first try can arrive twice, because a proxy may resend it.
fn may_be_own_write(status: RetryStatus, modified_ms: u64, now_ms: u64) -> bool {
    match status {
        RetryStatus::Untracked => false,
        RetryStatus::FirstTry => now_ms.saturating_sub(modified_ms) <= RESEND_WINDOW_MS,
        RetryStatus::Retry => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_never_refused_early_for_its_own_success() {
        let minute_ms = 60_000;
        assert!(!may_be_own_write(RetryStatus::Untracked, 5, 5));
        assert!(may_be_own_write(RetryStatus::FirstTry, 0, 30 * minute_ms));
        assert!(may_be_own_write(RetryStatus::FirstTry, 9, 0));
        assert!(!may_be_own_write(RetryStatus::FirstTry, 0, 32 * minute_ms));
        assert!(may_be_own_write(RetryStatus::Retry, 0, 32 * minute_ms));
    }
}
