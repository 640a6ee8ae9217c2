//! Turns an upload into an object.
//!
//! One atomic write checks the condition, stores the object and ends the upload. So a crash cannot fall between two steps, only
//! one of two concurrent completions wins, and a failed condition leaves the upload open. No data moves.

use crate::encryption::kms_failure;
use crate::multipart::assemble::{AssembledObject, assemble};
use crate::multipart::{ExpectedObject, find_ended, find_open};
use crate::mutation::check_condition;
use crate::quota::{UsageDelta, usage_delta};
use crate::{
    KeyMutation, KeyUse, NewObject, ObjectHandle, PendingChunks, PutResult, WriteReceipt,
    has_customer_key,
};
use bytes::Bytes;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{ListedPart, Proposed};
use ringfort_kms::KmsError;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::encryption::EncryptionRequest;
use ringfort_s3::not_found::no_such_upload;
use ringfort_s3::xml::read_complete::CompletePart;
use ringfort_types::id::{ChunkId, UploadId};
use ringfort_types::labels;
use ringfort_types::manifest::{BodyOwner, BodyPlace, KeyState, ObjectHead, OpenUpload, UploadEnd};
use ringfort_types::part_digests::PartDigests;
use ringfort_wire::task::boxed;
use std::borrow::Cow;
use std::collections::HashSet;

/// How to complete an upload.
#[derive(Default)]
pub struct CompleteOptions {
    /// The parts, in ascending order.
    pub parts: Vec<CompletePart>,
    /// The condition that the key's current object must meet.
    pub condition: WriteCondition,
    /// The size and checksums that the client expects the new object to have.
    pub expected: ExpectedObject,
    /// The customer's key. Without it, an object with SSE-C gets no checksum.
    pub encryption: EncryptionRequest,
}

/// An assembled upload that is ready to be committed.
pub struct Completion {
    pub(crate) upload: UploadId,
    pub(crate) parts_digest: [u8; 16],
    pub(crate) object: NewObject,
    /// The chunks that the object uses.
    pub(crate) chunks: HashSet<ChunkId>,
}

impl ObjectHandle<'_> {
    /// Assembles the listed parts into the current version. Repeating it with the same list gives the same result.
    #[boxed]
    pub async fn complete_upload(
        &self,
        id: UploadId,
        options: &CompleteOptions,
    ) -> Result<PutResult, OperationError> {
        let state = self.state().await?;
        let Some(upload) = find_open(Some(&state), id) else {
            // The upload is not open, perhaps because an earlier try of this request completed it. Check for that before anything
            // else. For example, `If-None-Match` would fail on the very object that the earlier try created.
            return self.earlier_completion(Some(&state), id, options).await;
        };
        options.expected.check_upload(upload)?;
        let cipher = self
            .upload_cipher(upload, &options.encryption, KeyUse::Checksums)
            .await?;

        let mut listed = Cow::from(&options.parts);
        let mut stored = self.all_parts(id).await?;
        stored.retain(|it| upload.has_key_of(&it.part));
        let digests = part_digests(&options.parts, &stored);
        for it in &mut stored {
            cipher.open_checksums(&mut it.part.checksums)?;
        }
        if cipher.key.is_none() && has_customer_key(upload) {
            if !options.expected.checksums.is_empty() {
                return Err(kms_failure(KmsError::CustomerKeyRequired));
            }
            // Without the SSE-C key, the stored checksums of the parts cannot be decrypted, so ignore the checksums in the
            // client's list. That is safe, because each part was verified on arrival and is identified by its ETag.
            listed
                .to_mut()
                .iter_mut()
                .for_each(|part| part.checksum = None);
        }

        let mut assembled = match assemble(upload, &listed, stored, self.objects.part_bytes_min) {
            Ok(assembled) => assembled,
            Err(error) => {
                // Report the error only if the upload is still open. Otherwise a concurrent request has ended the upload, and may
                // have cleared the parts while we were reading them. That request may even have completed the upload with the
                // same list of parts.
                let state = self.state().await?;
                if state.has_open(id) {
                    return Err(error.into());
                }
                return self.earlier_completion(Some(&state), id, options).await;
            }
        };

        options.expected.check_object(&assembled)?;
        // Check the condition early, while the response can still have an error status. The commit checks it again, but status
        // 200 may have been sent by then. SDKs treat an error inside a 200 response as a transient fault.
        check_condition(&options.condition, Some(&state), self.key)?;
        // The parts' bytes already count towards the quota.
        let exact = usage_delta(self.bucket.versioning, Some(&state), 0);
        self.precheck_quota(UsageDelta::of_object(0), async { Some(exact) })
            .await?;
        self.actor.on_accepted();

        let checksums = assembled.checksums.clone();
        let of_parts = assembled
            .list
            .parts
            .iter_mut()
            .map(|part| &mut part.checksums);
        for checksums in of_parts.chain([&mut assembled.checksums]) {
            cipher.seal_checksums(checksums, self.coordinator().environment());
        }

        let mut result = self
            .commit_completion(upload, assembled, digests, options)
            .await?;
        result.receipt.checksums = checksums;
        Ok(result)
    }

    async fn commit_completion(
        &self,
        upload: &OpenUpload,
        assembled: AssembledObject,
        digests: Option<Vec<PartDigests>>,
        options: &CompleteOptions,
    ) -> Result<PutResult, OperationError> {
        let chunks = assembled.list.chunks.iter().map(|chunk| chunk.id).collect();
        let owner = self.chunk_owner(BodyOwner::Upload(upload.id))?;
        let list = self
            .coordinator()
            .body_place(&owner, assembled.list, upload.key())
            .await?;

        let mut head = ObjectHead {
            size: assembled.size,
            etag: assembled.etag,
            checksums: assembled.checksums,
            part_count: assembled.part_count,
            ..inherited_head(upload, list.place().clone())
        };
        head.set_part_digests(digests);
        head.set_packed_size(list.packed_size());
        let completion = Completion {
            upload: upload.id,
            parts_digest: parts_digest_of(&options.parts),
            object: NewObject {
                head,
                inline: Bytes::new(),
            },
            chunks,
        };

        let invocation = self
            .invocation()
            .with_condition(&options.condition)
            .with(&upload.id.0)
            .with(&completion.parts_digest)
            .digest();
        let operation = self.coordinator().operation(invocation);
        // A failed commit deletes the chunks in `pending`. Leave the parts' chunks out, because the upload stays open.
        let pending = PendingChunks {
            body: None,
            list: Some(list),
        };
        let committed = self
            .commit(
                &operation,
                &options.condition,
                &mut KeyMutation::Complete(&completion),
                pending,
            )
            .await?;

        if let Proposed::Refused(state) = &committed.outcome {
            let object = self.in_bucket(committed.reloaded.as_deref());
            return object
                .earlier_completion(state.as_ref(), upload.id, options)
                .await;
        }
        self.result_of_commit(&committed, &completion.object.head)
    }

    /// Handles an upload that is not open. Repeats the result if it was completed with the same parts, or fails with
    /// `NoSuchUpload`.
    async fn earlier_completion(
        &self,
        state: Option<&KeyState>,
        id: UploadId,
        options: &CompleteOptions,
    ) -> Result<PutResult, OperationError> {
        let completed = completed_with(state, id, parts_digest_of(&options.parts));
        let (mut receipt, ballot) = completed.ok_or_else(|| no_such_upload(&id.to_string()))?;
        let head = state.and_then(|state| state.head.as_deref());
        let head = head.filter(|head| head.version == ballot);
        self.open_receipt(&mut receipt, head, &options.encryption)
            .await;
        Ok(self.put_result(receipt, ballot, head))
    }
}

/// Builds object metadata with everything that an object inherits from its upload.
pub(crate) fn inherited_head(upload: &OpenUpload, body: BodyPlace) -> ObjectHead {
    ObjectHead {
        version: Ballot::ZERO,
        owner: BodyOwner::Upload(upload.id),
        modified_ms: 0,
        size: 0,
        etag: String::new(),
        headers: upload.headers.clone(),
        metadata: upload.metadata.clone(),
        checksums: Vec::new(),
        part_count: 0,
        body,
        extensions: labels::of_upload(&upload.extensions),
    }
}

/// Returns the digests of the listed parts, or `None` if any part lacks them. `stored` must be sorted by part number.
fn part_digests(asked: &[CompletePart], stored: &[ListedPart]) -> Option<Vec<PartDigests>> {
    let digests = asked.iter().map(|part| {
        let at = stored.binary_search_by_key(&part.number, |it| it.number);
        stored.get(at.ok()?)?.part.digests()
    });
    digests.collect()
}

/// Hashes the client's list of parts, so that a repeated completion can be recognised.
fn parts_digest_of(asked: &[CompletePart]) -> [u8; 16] {
    let mut hasher = blake3::Hasher::new();
    for part in asked {
        hasher.update(&part.number.to_le_bytes());
        hasher.update(&(part.etag.len() as u64).to_le_bytes());
        hasher.update(part.etag.as_bytes());
    }
    let mut digest = [0; 16];
    digest.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    digest
}

/// Returns the stored result of an earlier completion of upload `id`, provided that its list of parts had the same `digest`.
fn completed_with(
    state: Option<&KeyState>,
    id: UploadId,
    digest: [u8; 16],
) -> Option<(WriteReceipt, Ballot)> {
    let ended = find_ended(state, id)?;
    match &ended.how {
        UploadEnd::Completed {
            etag,
            version,
            checksums,
            parts_digest,
        } if *parts_digest == digest => {
            let receipt = WriteReceipt {
                etag: etag.clone(),
                modified_ms: ended.ended_ms,
                checksums: checksums.clone(),
                part_count: etag
                    .rsplit_once('-')
                    .and_then(|(_, count)| count.parse().ok())
                    .unwrap_or(0),
            };
            Some((receipt, *version))
        }
        UploadEnd::Completed { .. } | UploadEnd::Aborted => None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_types::manifest::EndedUpload;

    fn asked(number: u16, etag: &str) -> CompletePart {
        CompletePart {
            number,
            etag: etag.to_owned(),
            checksum: None,
        }
    }

    fn completed(parts_digest: [u8; 16]) -> KeyState {
        KeyState {
            ended: vec![EndedUpload {
                id: UploadId([1; 16]),
                ended_ms: 0,
                how: UploadEnd::Completed {
                    etag: "abc-12".to_owned(),
                    version: Ballot::ZERO,
                    checksums: Vec::new(),
                    parts_digest,
                },
            }],
            ..KeyState::default()
        }
    }

    #[test]
    fn row_133_the_same_list_again_is_told_the_same_and_another_is_not() {
        let digest = parts_digest_of(&[asked(1, "a"), asked(2, "b")]);
        let state = completed(digest);
        let (receipt, _) = completed_with(Some(&state), UploadId([1; 16]), digest).unwrap();
        assert_eq!((receipt.etag.as_str(), receipt.part_count), ("abc-12", 12));
        assert_eq!(
            completed_with(
                Some(&state),
                UploadId([1; 16]),
                parts_digest_of(&[asked(1, "a")])
            ),
            None
        );
        assert_eq!(
            completed_with(Some(&state), UploadId([2; 16]), digest),
            None
        );
        assert_ne!(
            parts_digest_of(&[asked(1, "ab"), asked(2, "")]),
            parts_digest_of(&[asked(1, "a"), asked(2, "b")])
        );
    }
}
