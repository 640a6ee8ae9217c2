//! CompleteMultipartUpload (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CompleteMultipartUpload.html>).
//!
//! One proposal checks the condition, sets the object and ends the upload. So a crash cannot fall between two steps, only one of
//! two Completes wins, and a failed condition leaves the upload open. No data moves.

use super::complete_parts::{Assembled, assemble};
use super::complete_promises::{check_mode, check_promises};
use super::end_upload::{all_parts, clear_parts};
use super::expiration::put_expiration;
use super::invocation::Invocation;
use super::object_lock::retained;
use super::store_object::{Placed, WriteReceipt, check_condition};
use super::uploads::{self, find_ended, find_open, no_such_upload};
use super::versions::{delete_gone, made, newest_ms, put_in_front, put_made_version};
use super::{RequestContext, checksums};
use crate::exchange::{Response, xml};
use bytes::Bytes;
use http::HeaderMap;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Change, InlineBody, Proposed, Seen, WriteError};
use ringfort_objects::quota::{Growth, growth_of};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::host::address;
use ringfort_s3::xml::read_complete::{CompletePart, read_complete};
use ringfort_s3::xml::write_multipart::complete_multipart_upload as write_completed;
use ringfort_types::id::UploadId;
use ringfort_types::labels;
use ringfort_types::manifest::{
    BodyOwner, BodyPlace, EndedUpload, KeyState, ObjectHead, OpenUpload, UploadEnd,
};
use std::future::ready;

/// Assembles the listed parts into the key's object.
pub(super) async fn complete_multipart_upload(
    call: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let id = call.upload_id()?;
    let asked = read_complete(document).map_err(|error| match error.code {
        ErrorCode::InvalidPartOrder => error.with_extra("UploadId", id.to_string()),
        _ => error,
    })?;
    let condition = call.parameters.condition.clone();
    let digest = digest_of(&asked);
    let read = call
        .coordinator()
        .read::<KeyState>(bucket.reference, &call.row(bucket)?, false)
        .await?;
    let Some(upload) = find_open(read.state.as_ref(), id).cloned() else {
        // Checked first: a retry must not fail because an earlier try succeeded.
        return respond(
            call,
            bucket,
            &placed_by_end(bucket, read.state.as_ref(), id, digest)?,
        );
    };
    check_mode(call.headers(), &upload)?;
    let there = all_parts(call, bucket, id).await?;
    let made = match assemble(&upload, &asked, there) {
        Ok(made) => made,
        Err(error) => {
            // Parts are cleared once their upload ends, perhaps with this same list, so we may have read leftovers. If the upload
            // is still open, it was open while its parts were read, and the verdict holds.
            let again = call
                .coordinator()
                .read::<KeyState>(bucket.reference, &call.row(bucket)?, false)
                .await?;
            if find_open(again.state.as_ref(), id).is_some() {
                return Err(error.into());
            }
            let placed = placed_by_end(bucket, again.state.as_ref(), id, digest)?;
            return respond(call, bucket, &placed);
        }
    };
    check_promises(call.headers(), &made)?;
    // The round checks it again. Here it can still get its own status, which SDKs do not mistake for a transient fault.
    check_condition(&condition, read.state.as_ref(), call.object_key()?)?;
    let growth = growth_of_parts(bucket, read.state.as_ref(), made.size);
    let most = Growth::of_object(0);
    call.check_room(bucket, most, ready(Some(growth))).await?;
    call.work.begin();
    let (size, labels) = (made.size, labels::of_upload(&upload.extensions));
    let completion = Completion {
        id,
        digest,
        condition,
        upload,
        made,
    };
    let mut placed = completion.propose(call, bucket).await?;
    let made_ms = placed.receipt.modified_ms;
    placed.expiration = call.expiration(bucket, (size, &labels), made_ms);
    respond(call, bucket, &placed)
}

/// How much ending an upload changes its bucket's usage: its parts are already counted.
fn growth_of_parts(bucket: &Bucket, there: Option<&KeyState>, size: u64) -> Growth {
    let mut growth = growth_of(bucket.versioning, there, size);
    growth += -Growth::of_bytes(size);
    growth
}

/// Removes the checksum headers, which describe the new object and not the document.
pub(super) fn remove_object_checksums(headers: &mut HeaderMap) {
    for algorithm in ChecksumAlgorithm::ALL {
        headers.remove(algorithm.header_name());
    }
}

/// The same list again is the same request.
fn digest_of(asked: &[CompletePart]) -> [u8; 16] {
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

/// The answer that was given when the upload was completed with this list.
fn ended_as(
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

/// The answer to a Complete with this list if the upload is not open.
fn placed_by_end(
    bucket: &Bucket,
    state: Option<&KeyState>,
    id: UploadId,
    digest: [u8; 16],
) -> Result<Placed, S3Error> {
    let ended = ended_as(state, id, digest);
    let (receipt, ballot) = ended.ok_or_else(|| no_such_upload(&id.to_string()))?;
    Ok(as_placed(bucket, receipt, ballot))
}

fn as_placed(bucket: &Bucket, receipt: WriteReceipt, ballot: Ballot) -> Placed {
    Placed {
        receipt,
        version: made(bucket, ballot),
        expiration: None,
    }
}

struct Completion {
    id: UploadId,
    digest: [u8; 16],
    condition: WriteCondition,
    upload: OpenUpload,
    made: Assembled,
}

enum No {
    /// Already completed with this same list, by an earlier try or a concurrent client.
    Already(WriteReceipt, Ballot),
    Refused(S3Error),
}

impl Completion {
    /// Returns the answer for the client.
    async fn propose(
        self,
        call: &RequestContext,
        bucket: &Bucket,
    ) -> Result<Placed, OperationError> {
        let coordinator = call.coordinator();
        let key = call.object_key()?;
        let owner = super::upload_part::chunk_owner(call, bucket, self.id)?;
        let invocation = Invocation::of(call, bucket, key)
            .with_condition(&self.condition)
            .with(&self.id.0)
            .with(&self.digest)
            .digest();
        let row = call.row(bucket)?;
        let mut placed = coordinator
            .body_place(&owner, self.made.list.clone(), self.upload.key())
            .await?;
        placed.keep();
        let place = placed.place().clone();
        let operation = coordinator.operation(invocation);
        let now_ms = call.now_ms();
        let room = call.gateway.quotas().room(bucket).await;
        let decide = |seen: Seen<'_, KeyState>| {
            if let Some((receipt, ballot)) = ended_as(seen.state, self.id, self.digest) {
                return Change::Refuse(No::Already(receipt, ballot));
            }
            let Some(state) = seen
                .state
                .filter(|state| find_open(Some(state), self.id).is_some())
            else {
                return Change::Refuse(No::Refused(no_such_upload(&self.id.to_string())));
            };
            if let Err(error) = check_condition(&self.condition, Some(state), key) {
                return Change::Refuse(No::Refused(error));
            }
            let growth = growth_of_parts(bucket, seen.state, self.made.size);
            if let Err(error) = room.take(growth) {
                return Change::Refuse(No::Refused(error));
            }
            let mut state = state.clone();
            state.uploads.retain(|open| open.id != self.id);
            let head = self.head(bucket, &seen, &place, now_ms);
            state.ended.push(EndedUpload {
                id: self.id,
                ended_ms: now_ms,
                how: UploadEnd::Completed {
                    etag: head.etag.clone(),
                    version: head.version,
                    checksums: head.checksums.clone(),
                    parts_digest: self.digest,
                },
            });
            uploads::trim_ended(&mut state, now_ms);
            let answer = self.receipt(head.modified_ms).encode();
            state.head = Some(Box::new(head));
            put_in_front(
                bucket,
                key,
                &seen,
                now_ms,
                (state, InlineBody::None, answer),
            )
        };
        let proposed = coordinator
            .propose(bucket.reference, &row, &operation, decide)
            .await;
        let is_ours = match &proposed {
            Ok(Proposed::Written { .. }) | Err(WriteError::OutcomeUnknown(_)) => true,
            Ok(Proposed::AlreadyDone { record, .. }) => record.id == operation.id.id,
            Ok(Proposed::Refused(_)) | Err(_) => false,
        };
        room.keep_if(&proposed);
        if !is_ours {
            // Nothing refers to the list's own chunks. The parts' chunks belong to the upload, which stays open.
            placed.give_up();
        }
        match proposed {
            Ok(Proposed::Written {
                ballot,
                state,
                replaced,
            }) => {
                delete_gone(call, bucket, key, &state, replaced);
                // A concurrent Complete with the same list may have found other chunks with the same bytes.
                let used = self.made.list.chunks.iter().map(|chunk| chunk.id).collect();
                clear_parts(call, bucket, self.id, used);
                let modified_ms = state.head.map_or(now_ms, |head| head.modified_ms);
                Ok(as_placed(bucket, self.receipt(modified_ms), ballot))
            }
            Ok(Proposed::AlreadyDone { record, .. }) => Ok(as_placed(
                bucket,
                WriteReceipt::decode(&record.answer)?,
                record.ballot,
            )),
            Ok(Proposed::Refused(No::Already(receipt, ballot))) => {
                Ok(as_placed(bucket, receipt, ballot))
            }
            Ok(Proposed::Refused(No::Refused(error))) => Err(error.into()),
            Err(error @ WriteError::BucketChanged) => Err(error.into()),
            Err(error) if self.condition != WriteCondition::None => {
                Err(OperationError::of_conditional(error))
            }
            Err(error) => Err(error.into()),
        }
    }

    fn head(
        &self,
        bucket: &Bucket,
        seen: &Seen<'_, KeyState>,
        place: &BodyPlace,
        now_ms: u64,
    ) -> ObjectHead {
        let modified_ms = seen.written_ms(now_ms, newest_ms(seen));
        let labels = labels::of_upload(&self.upload.extensions);
        ObjectHead {
            version: seen.ballot,
            owner: BodyOwner::Upload(self.id),
            modified_ms,
            size: self.made.size,
            etag: self.made.etag.clone(),
            headers: self.upload.headers.clone(),
            metadata: self.upload.metadata.clone(),
            checksums: self.made.checksums.clone(),
            part_count: self.made.part_count,
            body: place.clone(),
            extensions: retained(bucket, labels, modified_ms),
        }
    }

    fn receipt(&self, modified_ms: u64) -> WriteReceipt {
        WriteReceipt {
            etag: self.made.etag.clone(),
            modified_ms,
            checksums: self.made.checksums.clone(),
            part_count: self.made.part_count,
        }
    }
}

fn respond(
    call: &RequestContext,
    bucket: &Bucket,
    placed: &Placed,
) -> Result<Response, OperationError> {
    let receipt = &placed.receipt;
    let key = call.object_key()?;
    let is_secure = call.origin.is_secure;
    let location = address(is_secure, call.headers(), call.parts.uri.path());
    let shown = checksums::to_document(&receipt.checksums, receipt.part_count);
    let mut answer = xml(write_completed(
        &location,
        bucket.name.as_str(),
        key.as_str(),
        &receipt.etag,
        &shown,
    ));
    put_made_version(placed.version.as_ref(), answer.headers_mut());
    put_expiration(placed.expiration.as_deref(), answer.headers_mut());
    Ok(answer)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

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
        let digest = digest_of(&[asked(1, "a"), asked(2, "b")]);
        let state = completed(digest);
        let (receipt, _) = ended_as(Some(&state), UploadId([1; 16]), digest).unwrap();
        assert_eq!((receipt.etag.as_str(), receipt.part_count), ("abc-12", 12));
        assert_eq!(
            ended_as(Some(&state), UploadId([1; 16]), digest_of(&[asked(1, "a")])),
            None
        );
        assert_eq!(ended_as(Some(&state), UploadId([2; 16]), digest), None);
        assert_ne!(
            digest_of(&[asked(1, "ab"), asked(2, "")]),
            digest_of(&[asked(1, "a"), asked(2, "b")])
        );
    }
}
