//! The proposal that makes a stored body an object: PutObject's and CopyObject's last step.

use super::invocation::Invocation;
use super::object_lock::retained;
use super::versions::{delete_gone, made, newest_ms, put_in_front};
use super::{RequestContext, uploads};
use bytes::Bytes;
use http::HeaderMap;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{
    Body, BodyWriter, Change, InlineBody, OperationContext, Proposed, Seen, WriteError,
};
use ringfort_objects::quota::{Growth, growth_of};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::condition::{WriteCondition, WriteVerdict, evaluate_write, failed};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::etag::ETag;
use ringfort_s3::headers::ObjectHeaders;
use ringfort_s3::names::VersionId;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::labels::storage_class;
use ringfort_types::manifest::{
    BodyOwner, BodyPlace, ChunkOwner, Extensions, KeyState, ObjectHead, StoredChecksum,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A new object, without its body.
pub(super) struct Draft {
    pub(super) size: u64,
    pub(super) etag: String,
    pub(super) headers: Vec<(String, String)>,
    pub(super) metadata: Vec<(String, String)>,
    pub(super) checksums: Vec<StoredChecksum>,
    pub(super) labels: Extensions,
}

/// The answer for a stored object; kept with the operation, so that a retry gets the same one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct WriteReceipt {
    pub(super) etag: String,
    pub(super) modified_ms: u64,
    pub(super) checksums: Vec<StoredChecksum>,
    pub(super) part_count: u16,
}

/// A stored object: the answer for the client, and its version if the bucket is versioned.
pub(super) struct Placed {
    pub(super) receipt: WriteReceipt,
    pub(super) version: Option<VersionId>,
    /// When it expires.
    pub(super) expiration: Option<String>,
}

const RECEIPT_VERSION_1: u8 = 1;

impl WriteReceipt {
    pub(super) fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, vec![RECEIPT_VERSION_1])
            .expect("serialising plain data to a vector does not fail")
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, OperationError> {
        match bytes.split_first() {
            Some((&RECEIPT_VERSION_1, body)) => postcard::from_bytes(body).ok(),
            _ => None,
        }
        .ok_or_else(|| {
            OperationError::Write(WriteError::Corrupt(
                "cannot decode the answer stored for a retry".to_owned(),
            ))
        })
    }
}

/// One write of an object: its identity is the owner of its chunks.
pub(super) struct ObjectWrite<'a> {
    call: &'a RequestContext,
    bucket: Arc<Bucket>,
    key: ObjectKey,
    operation: OperationContext,
    condition: WriteCondition,
}

impl<'a> ObjectWrite<'a> {
    /// Begins a write of the request's key.
    pub(super) fn begin(
        call: &'a RequestContext,
        bucket: &Arc<Bucket>,
    ) -> Result<Self, OperationError> {
        Ok(Self {
            call,
            bucket: Arc::clone(bucket),
            key: call.object_key()?.clone(),
            operation: call.coordinator().operation(None),
            condition: call.parameters.condition.clone(),
        })
    }

    /// A writer for the body, in the storage class that `labels` name.
    pub(super) fn body_writer(&self, labels: &Extensions) -> Result<BodyWriter, OperationError> {
        let coordinator = self.call.coordinator();
        let writer = coordinator.body_writer(
            self.chunk_owner()?,
            coordinator.inline_max(),
            coordinator.new_bare_key(),
        );
        Ok(writer.in_class(storage_class(labels)))
    }

    /// Refuses a body of `size` bytes that exceeds a quota, before it is read.
    pub(super) async fn check_room(&self, size: u64) -> Result<(), OperationError> {
        let (call, bucket) = (self.call, &self.bucket);
        if call.headers().contains_key(INVOCATION_ID) && !is_first_try(call.headers()) {
            // An earlier try may have stored it.
            return Ok(());
        }
        let growth = async {
            let row = RowKey::object(bucket.reference.id, self.key.clone());
            let read = call
                .coordinator()
                .read::<KeyState>(bucket.reference, &row, false);
            // Boxed: only a write near its quota gets here.
            let state = Box::pin(read).await.ok()?.state;
            Some(growth_of(bucket.versioning, state.as_ref(), size))
        };
        call.check_room(bucket, Growth::of_object(size), growth)
            .await
    }

    /// Saves a client that waits for `100 Continue` from sending its body, if a linearizable read shows that the condition is
    /// already false. Otherwise the register's round decides.
    pub(super) async fn refuse_early(&self) -> Result<(), OperationError> {
        let headers = self.call.headers();
        if self.condition == WriteCondition::None || !may_refuse_early(headers) {
            return Ok(());
        }
        let row = RowKey::object(self.bucket.reference.id, self.key.clone());
        let coordinator = self.call.coordinator();
        let Ok(read) = coordinator
            .read::<KeyState>(self.bucket.reference, &row, false)
            .await
        else {
            return Ok(());
        };
        let Some(head) = read.state.as_ref().and_then(|state| state.head.as_ref()) else {
            return Ok(());
        };
        if !is_from_another_call(headers, head.modified_ms, self.call.now_ms()) {
            return Ok(());
        }
        Ok(check_condition(
            &self.condition,
            read.state.as_ref(),
            &self.key,
        )?)
    }

    /// Checks, before copying `size` bytes, whether an earlier try of the same call stored the copy, or its condition is false.
    /// Otherwise the register's round decides.
    pub(super) async fn check_before_copy(
        &self,
        size: u64,
        object: &ObjectHeaders,
        labels: &Extensions,
    ) -> Result<Option<Placed>, OperationError> {
        let headers = self.call.headers();
        let may_be_done = headers.contains_key(INVOCATION_ID) && !is_first_try(headers);
        if self.condition == WriteCondition::None && !may_be_done {
            return Ok(None);
        }
        let row = RowKey::object(self.bucket.reference.id, self.key.clone());
        let coordinator = self.call.coordinator();
        let read = coordinator
            .read::<KeyState>(self.bucket.reference, &row, false)
            .await?;
        if let Some(state) = &read.state
            && let Some(head) = &state.head
        {
            // The copy's entity tag is not known in advance. If this call created the current object, it is that object's tag.
            let draft = Draft {
                size,
                etag: head.etag.clone(),
                headers: object.headers.clone(),
                metadata: object.metadata.clone(),
                checksums: Vec::new(),
                labels: labels.clone(),
            };
            let invocation = self.invocation(&draft);
            if let Some(record) = invocation.and_then(|it| state.operations.find_invocation(it)) {
                let placed = self.placed(WriteReceipt::decode(&record.answer)?, record.ballot);
                return Ok(Some(self.with_expiration(placed, (size, labels))));
            }
        }
        check_condition(&self.condition, read.state.as_ref(), &self.key)?;
        Ok(None)
    }

    /// Who owns the chunks of the body.
    pub(super) fn chunk_owner(&self) -> Result<ChunkOwner, OperationError> {
        let owner = BodyOwner::Operation(self.operation.id);
        let coordinator = self.call.coordinator();
        Ok(coordinator.chunk_owner(self.bucket.reference, &self.key, owner)?)
    }

    /// Makes the body the object of the key, if the condition holds.
    pub(super) async fn store(
        mut self,
        draft: Draft,
        mut body: Body,
    ) -> Result<Placed, OperationError> {
        let (mut place, inline) = body.place().await?;
        let fresh = self.call.coordinator().operation(self.invocation(&draft));
        // The identity is as old as the chunks, but the deadline starts only now that they are all stored.
        self.operation.invocation = fresh.invocation;
        self.operation.deadline = fresh.deadline;
        // From here on an Accept that names the body may be sent, so dropping this task must not delete the chunks.
        body.keep();
        place.keep();
        let stored = self.propose(&draft, place.place(), &inline).await;
        if matches!(stored, Stored::No(_) | Stored::Earlier(_)) {
            // Definite: nothing names these chunks, and nothing will.
            body.give_up();
            place.give_up();
        }
        match stored {
            Stored::Yes(placed) | Stored::Earlier(placed) => {
                Ok(self.with_expiration(placed, (draft.size, &draft.labels)))
            }
            Stored::No(failure) | Stored::Perhaps(failure) => Err(failure),
        }
    }

    fn invocation(&self, draft: &Draft) -> Option<[u8; 16]> {
        Invocation::of(self.call, &self.bucket, &self.key)
            .with_condition(&self.condition)
            .with(draft.etag.as_bytes())
            .with(&draft.size.to_le_bytes())
            .with_pairs(&draft.headers)
            .with_pairs(&draft.metadata)
            .with_labels(&draft.labels)
            .digest()
    }

    async fn propose(&mut self, draft: &Draft, place: &BodyPlace, inline: &Bytes) -> Stored {
        let mut labels = draft.labels.clone();
        let mut has_counted = false;
        for _ in 0..super::ATTEMPTS_MAX {
            let row = RowKey::object(self.bucket.reference.id, self.key.clone());
            let now_ms = self.call.now_ms();
            let owner = BodyOwner::Operation(self.operation.id);
            let (condition, bucket) = (&self.condition, &self.bucket);
            let room = self.call.gateway.quotas().room(bucket).await;
            let decide = |seen: Seen<'_, KeyState>| {
                if let Err(error) = check_condition(condition, seen.state, &self.key) {
                    return Change::Refuse(error);
                }
                let growth = growth_of(bucket.versioning, seen.state, draft.size);
                if let Err(error) = room.take(growth) {
                    return Change::Refuse(error);
                }
                let receipt = WriteReceipt {
                    etag: draft.etag.clone(),
                    modified_ms: seen.written_ms(now_ms, newest_ms(&seen)),
                    checksums: draft.checksums.clone(),
                    part_count: 0,
                };
                let mut state = seen.state.cloned().unwrap_or_default();
                uploads::trim_ended(&mut state, now_ms);
                state.head = Some(Box::new(ObjectHead {
                    version: seen.ballot,
                    owner,
                    modified_ms: receipt.modified_ms,
                    size: draft.size,
                    etag: draft.etag.clone(),
                    headers: draft.headers.clone(),
                    metadata: draft.metadata.clone(),
                    checksums: draft.checksums.clone(),
                    part_count: 0,
                    body: place.clone(),
                    extensions: retained(bucket, labels.clone(), receipt.modified_ms),
                }));
                let body = if inline.is_empty() {
                    InlineBody::None
                } else {
                    InlineBody::New(inline.clone())
                };
                put_in_front(
                    bucket,
                    &self.key,
                    &seen,
                    now_ms,
                    (state, body, receipt.encode()),
                )
            };
            let proposed = self
                .call
                .coordinator()
                .propose(self.bucket.reference, &row, &self.operation, decide)
                .await;
            match proposed {
                Err(WriteError::BucketChanged) => {
                    match self.call.rejudge(&self.bucket, &self.call.target()).await {
                        Ok(bucket) => self.bucket = bucket,
                        Err(failure) => return Stored::No(failure),
                    }
                    // The object's owner may have changed with it.
                    if let Err(refused) = self.call.add_list(&self.bucket, &mut labels) {
                        return Stored::No(refused.into());
                    }
                }
                // The cached bucket may be outdated.
                Ok(Proposed::Refused(error))
                    if error.code == ErrorCode::QuotaExceeded && !has_counted =>
                {
                    has_counted = true;
                    drop(self.call.gateway.quotas().room_now(&self.bucket).await);
                }
                done => {
                    room.keep_if(&done);
                    return self.judge(done);
                }
            }
        }
        Stored::No(ErrorCode::SlowDown.into())
    }

    fn judge(&self, proposed: Result<Proposed<KeyState, S3Error>, WriteError>) -> Stored {
        match proposed {
            Ok(Proposed::Written {
                ballot,
                state,
                replaced,
            }) => {
                delete_gone(self.call, &self.bucket, &self.key, &state, replaced);
                match state.head {
                    Some(head) => Stored::Yes(self.placed(receipt_of(&head), ballot)),
                    None => Stored::Perhaps(ErrorCode::InternalError.into()),
                }
            }
            Ok(Proposed::AlreadyDone { record, .. }) => {
                match WriteReceipt::decode(&record.answer) {
                    // An earlier attempt of this very write had been applied: the object names our chunks.
                    Ok(receipt) if record.id == self.operation.id.id => {
                        Stored::Yes(self.placed(receipt, record.ballot))
                    }
                    // The SDK's earlier try has stored the same body in chunks of its own.
                    Ok(receipt) => Stored::Earlier(self.placed(receipt, record.ballot)),
                    Err(failure) => Stored::Perhaps(failure),
                }
            }
            Ok(Proposed::Refused(error)) => Stored::No(error.into()),
            Err(error @ WriteError::OutcomeUnknown(_)) => Stored::Perhaps(error.into()),
            Err(error) if self.condition != WriteCondition::None => {
                Stored::No(OperationError::of_conditional(error))
            }
            Err(error) => Stored::No(error.into()),
        }
    }

    fn placed(&self, receipt: WriteReceipt, ballot: Ballot) -> Placed {
        Placed {
            receipt,
            version: made(&self.bucket, ballot),
            expiration: None,
        }
    }

    fn with_expiration(&self, placed: Placed, object: (u64, &Extensions)) -> Placed {
        let made_ms = placed.receipt.modified_ms;
        Placed {
            expiration: self.call.expiration(&self.bucket, object, made_ms),
            ..placed
        }
    }
}

/// A signed request is valid for 15 minutes before and after its time. An object older than twice that was not written by an
/// earlier delivery of the same request.
const RESEND_WINDOW_MS: u64 = 31 * 60 * 1000;
const INVOCATION_ID: &str = "amz-sdk-invocation-id";

/// Whether the client holds its body back, and this is not a retry, which might find its own earlier success.
fn may_refuse_early(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let waits = text("expect").is_some_and(|value| value.eq_ignore_ascii_case("100-continue"));
    waits && (is_first_try(headers) || !headers.contains_key(INVOCATION_ID))
}

/// Whether an SDK says that it has not sent this call before.
fn is_first_try(headers: &HeaderMap) -> bool {
    let fields = headers
        .get("amz-sdk-request")
        .and_then(|it| it.to_str().ok());
    fields.is_some_and(|fields| {
        fields
            .split(';')
            .any(|field| field.trim().eq_ignore_ascii_case("attempt=1"))
    })
}

/// Whether this same call cannot have written the object already: a proxy may have sent a first try twice.
fn is_from_another_call(headers: &HeaderMap, modified_ms: u64, now_ms: u64) -> bool {
    !headers.contains_key(INVOCATION_ID) || now_ms.saturating_sub(modified_ms) > RESEND_WINDOW_MS
}

enum Stored {
    Yes(Placed),
    /// By another write of the same invocation.
    Earlier(Placed),
    /// Definitely not.
    No(OperationError),
    /// It may have happened.
    Perhaps(OperationError),
}

fn receipt_of(head: &ObjectHead) -> WriteReceipt {
    WriteReceipt {
        etag: head.etag.clone(),
        modified_ms: head.modified_ms,
        checksums: head.checksums.clone(),
        part_count: head.part_count,
    }
}

/// Checks a write's condition against the register's value.
pub(super) fn check_condition(
    condition: &WriteCondition,
    state: Option<&KeyState>,
    key: &ObjectKey,
) -> Result<(), S3Error> {
    let current = state
        .and_then(|state| state.head.as_ref())
        .map(|head| ETag::from_text(&head.etag));
    match evaluate_write(condition, current.as_ref()) {
        WriteVerdict::Proceed => Ok(()),
        WriteVerdict::NoSuchKey => Err(super::no_such_key(key)),
        WriteVerdict::PreconditionFailed => {
            let header = match condition {
                WriteCondition::IfAbsent => "If-None-Match",
                WriteCondition::IfMatch(_) | WriteCondition::None => "If-Match",
            };
            Err(failed(header))
        }
    }
}

#[cfg(test)]
#[path = "store_object_tests.rs"]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
