//! What each change does to the state of a key.
//!
//! [`Versions`](ringfort_ring::register::versions::Versions) decides what happens to earlier versions.

use crate::multipart::Completion;
use crate::multipart::state::{ended_between, trim_ended, unchanged_body, uploads_fit};
use crate::quota::{UsageDelta, freed_usage};
use crate::{CommitOutcome, CommitRound, Mutation, ObjectHandle, PendingPut, WriteReceipt};
use bytes::Bytes;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Change, InlineBody, Proposed, Seen, behind_rows};
use ringfort_ring::hlc::CLIENT_SKEW_MAX_MS;
use ringfort_ring::register::versions::Version;
use ringfort_s3::condition::{WriteCondition, WriteVerdict, evaluate_write, failed};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::etag::{ETag, ETagMatch};
use ringfort_s3::not_found::{no_such_key, no_such_upload};
use ringfort_s3::object_lock;
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::{ObjectKey, UploadId};
use ringfort_types::locks::{lock, set_lock};
use ringfort_types::manifest::{EndedUpload, KeyState, ObjectHead, OpenUpload, UploadEnd};
use ringfort_types::merge::Origin;
use std::collections::HashSet;

/// An object that is about to become a version. The commit sets its version id, its date and its default retention.
pub(crate) struct NewObject {
    pub(crate) head: ObjectHead,
    pub(crate) inline: Bytes,
}

impl NewObject {
    pub(crate) fn inline_body(&self) -> InlineBody {
        if self.inline.is_empty() {
            InlineBody::None
        } else {
            InlineBody::New(self.inline.clone())
        }
    }
}

/// Where a new version comes from. The default describes a version that a client has written here.
#[derive(Default)]
pub(crate) struct Provenance<'a> {
    /// The version's id in the store that it was copied from.
    pub(crate) original_id: Option<&'a str>,
    /// The sites that the version must not be replicated back to.
    pub(crate) origin: Option<&'a Origin>,
}

/// A predicate that decides whether to remove an object or an upload. It runs during the commit, and gets the key's state as the
/// commit has just read it.
pub type RemovalFilter<'a, T> = &'a (dyn Fn(&T, &Seen<'_, KeyState>) -> bool + Sync);

/// A change to a key.
pub enum KeyMutation<'a> {
    /// Makes an object the current version.
    Put(&'a mut PendingPut),
    /// Makes an assembled multipart upload the current version, and ends the upload.
    Complete(&'a Completion),
    /// Removes the current object. A versioned bucket gets a delete marker. Open uploads remain.
    Delete,
    /// Like `Delete`, but only if there is a current object and the filter selects it.
    DeleteIf(RemovalFilter<'a, ObjectHead>),
    /// Opens an upload. The commit sets its date.
    OpenUpload(&'a OpenUpload),
    /// Aborts an upload, which must be open.
    AbortUpload(UploadId),
    /// Aborts the uploads that the filter selects.
    AbortUploadsIf(RemovalFilter<'a, OpenUpload>),
}

impl Mutation for KeyMutation<'_> {
    type State = KeyState;

    fn needs_quota(&self) -> bool {
        matches!(self, Self::Put(_) | Self::Complete(_))
    }

    /// With versioning, the lost value may hold a lock, and decides which older versions exist.
    fn replaces_lost(&self, bucket: &Bucket) -> bool {
        bucket.versioning == Versioning::Unversioned
            && matches!(self, Self::Put(_) | Self::Delete | Self::OpenUpload(_))
    }

    fn apply<R>(
        &self,
        round: &CommitRound<'_, KeyState>,
    ) -> Result<Option<Change<KeyState, R>>, S3Error> {
        let state = round.seen.state.cloned().unwrap_or_default();
        match self {
            Self::Put(PendingPut { object, .. }) => round
                .put(state, object, UsageDelta::of_object(object.head.size))
                .map(Some),
            Self::Complete(completion) => round.complete(state, completion),
            Self::Delete => round.delete(state),
            Self::DeleteIf(selects) => match &state.head {
                Some(head) if selects(head, round.seen) => round.expire(state),
                _ => Ok(None),
            },
            Self::OpenUpload(upload) => round.open_upload(state, upload).map(Some),
            Self::AbortUpload(id) => {
                let write = round.abort_uploads(state, |upload| upload.id == *id);
                write
                    .map(Some)
                    .ok_or_else(|| no_such_upload(&id.to_string()))
            }
            Self::AbortUploadsIf(selects) => {
                Ok(round.abort_uploads(state, |upload| selects(upload, round.seen)))
            }
        }
    }

    async fn rebase(&mut self, object: ObjectHandle<'_>) -> Result<(), OperationError> {
        match self {
            Self::Put(pending) => pending.rebase(object).await,
            Self::Complete(_) | Self::Delete | Self::AbortUpload(_) => Ok(()),
            // These mutations were derived from the bucket's old settings, so the caller has to start over.
            Self::OpenUpload(_) | Self::DeleteIf(_) | Self::AbortUploadsIf(_) => {
                Err(OperationError::BucketChanged)
            }
        }
    }

    fn clean_up(&self, object: ObjectHandle<'_>, outcome: &CommitOutcome<KeyState>) {
        if let Self::AbortUpload(id) = self {
            object.free_parts(*id, HashSet::new());
        }

        let Proposed::Written {
            state,
            replaced: Some(replaced),
            ..
        } = outcome
        else {
            return;
        };

        match self {
            Self::Put(_) => object.free_displaced(state, replaced),
            Self::Complete(completion) => {
                object.free_displaced(state, replaced);
                object.free_parts(completion.upload, completion.chunks.clone());
            }
            Self::Delete | Self::DeleteIf(_) => {
                let freed = freed_usage(object.bucket.versioning, Some(replaced));
                object.objects.quotas().record(object.bucket, freed);
                object.free_displaced(state, replaced);
            }
            Self::AbortUploadsIf(_) => {
                for upload in ended_between(replaced, state) {
                    object.free_parts(upload.id, HashSet::new());
                }
            }
            Self::OpenUpload(_) | Self::AbortUpload(_) => {}
        }
    }
}

impl CommitRound<'_, KeyState> {
    pub(crate) fn put<R>(
        &self,
        mut state: KeyState,
        object: &NewObject,
        mut usage: UsageDelta,
    ) -> Result<Change<KeyState, R>, S3Error> {
        check_condition(self.condition, self.seen.state, &self.row.key)?;
        usage += freed_usage(self.bucket.versioning, self.seen.state);
        self.reservation.reserve(usage)?;

        let mut head = Box::new(object.head.clone());
        let version = self.new_version();
        head.version = version.id;
        head.modified_ms = version.made_ms;
        if let Some(default) = self.bucket.lock.and_then(|lock| lock.default) {
            let mut locked = lock(&head.extensions);
            locked
                .retention
                .get_or_insert_with(|| object_lock::begin(&default, head.modified_ms));
            set_lock(&mut head.extensions, &locked);
        }

        let answer = WriteReceipt::of(&head).encode();
        state.head = Some(head);
        Ok(self.push_version(
            state,
            version,
            Provenance::default(),
            object.inline_body(),
            answer,
        ))
    }

    fn complete<R>(
        &self,
        mut state: KeyState,
        completion: &Completion,
    ) -> Result<Option<Change<KeyState, R>>, S3Error> {
        let id = completion.upload;
        let head = &completion.object.head;
        if !state.has_open(id) {
            return Ok(None);
        }
        state.uploads.retain(|open| open.id != id);
        state.ended.push(EndedUpload {
            id,
            ended_ms: self.now_ms,
            how: UploadEnd::Completed {
                etag: head.etag.clone(),
                version: self.seen.ballot,
                checksums: head.checksums.clone(),
                parts_digest: completion.parts_digest,
            },
        });
        // The parts' bytes already count towards the quota, so only the object itself is added.
        self.put(state, &completion.object, UsageDelta::of_object(0))
            .map(Some)
    }

    pub(crate) fn delete<R>(
        &self,
        state: KeyState,
    ) -> Result<Option<Change<KeyState, R>>, S3Error> {
        self.mark_deleted(state, None)
    }

    /// Deletes the current object on behalf of a lifecycle rule.
    ///
    /// If the object was replicated from another site, the delete marker is not sent back there. Our lifecycle rules must not
    /// hide the other site's original.
    fn expire<R>(&self, state: KeyState) -> Result<Option<Change<KeyState, R>>, S3Error> {
        let origin = state.origin().map(|replica| Origin {
            sites: replica.sites,
            is_contested: false,
            is_expiry: true,
        });
        self.mark_deleted(state, origin.as_ref())
    }

    fn mark_deleted<R>(
        &self,
        mut state: KeyState,
        origin: Option<&Origin>,
    ) -> Result<Option<Change<KeyState, R>>, S3Error> {
        check_deletion(self.condition, &state, &self.row.key)?;
        let exists = state.head.take().is_some();
        if !exists && self.bucket.versioning == Versioning::Unversioned {
            return Ok(None);
        }
        // A delete marker takes space, and frees none unless it replaces a null version. So full disks refuse it.
        let version = self.new_version();
        let before = self.seen.state.map(KeyState::versions).unwrap_or_default();
        let has_null =
            before.null.is_some() || (exists && before.newest.is_some_and(|it| it.is_null));
        let needs_room =
            keeps_versions(self.bucket, self.seen.state) && !(version.is_null && has_null);
        let provenance = Provenance {
            original_id: None,
            origin,
        };
        let change = self.push_version(state, version, provenance, InlineBody::None, Vec::new());
        Ok(Some(match change {
            change if !needs_room => change,
            Change::WriteBehind { rows, then, .. } => Change::WriteBehind {
                rows,
                needs_room,
                then,
            },
            write => Change::WriteBehind {
                rows: Vec::new(),
                needs_room,
                then: Box::new(write),
            },
        }))
    }

    fn open_upload<R>(
        &self,
        mut state: KeyState,
        upload: &OpenUpload,
    ) -> Result<Change<KeyState, R>, S3Error> {
        let open = state.uploads.len();
        let initiated_ms = self.seen.written_ms(self.now_ms, 0);
        trim_ended(&mut state, initiated_ms);
        state.uploads.push(OpenUpload {
            initiated_ms,
            ..upload.clone()
        });
        if !uploads_fit(&state.uploads) {
            return Err(S3Error::with_message(
                ErrorCode::SlowDown,
                format!(
                    "The key has {open} open multipart uploads. Complete or abort some of them first."
                ),
            ));
        }

        Ok(Change::Write {
            body: unchanged_body(&state),
            state,
            answer: upload.id.0.to_vec(),
        })
    }

    fn abort_uploads<R>(
        &self,
        mut state: KeyState,
        selects: impl Fn(&OpenUpload) -> bool,
    ) -> Option<Change<KeyState, R>> {
        let open = state.uploads.len();
        for upload in state.uploads.extract_if(.., |upload| selects(upload)) {
            state.ended.push(EndedUpload {
                id: upload.id,
                ended_ms: self.now_ms,
                how: UploadEnd::Aborted,
            });
        }
        trim_ended(&mut state, self.now_ms);
        let body = unchanged_body(&state);
        (state.uploads.len() < open).then(|| Change::write(state, body))
    }

    /// Returns the id and date for a version that a client is writing now.
    ///
    /// The new version is normally not dated before the key's previous version. But another store may have had a wrong clock. So
    /// in a bucket with imported or replicated versions, a previous date that lies far in the future is ignored.
    fn new_version(&self) -> Version {
        let now_ms = self.seen.written_ms(self.now_ms, 0);
        let newest = self.seen.state.and_then(|state| state.versions().newest);
        let before_ms = newest.map_or(0, |newest| newest.made_ms);
        let is_misdated =
            self.bucket.has_foreign_versions() && before_ms > now_ms + CLIENT_SKEW_MAX_MS;
        Version {
            id: self.seen.ballot,
            is_null: self.bucket.versioning != Versioning::Enabled,
            made_ms: self
                .seen
                .written_ms(self.now_ms, if is_misdated { 0 } else { before_ms }),
        }
    }

    /// Makes `state` the key's newest version. The version is a delete marker if `state.head` is `None`, and otherwise an object.
    pub(crate) fn push_version<R>(
        &self,
        mut state: KeyState,
        version: Version,
        provenance: Provenance<'_>,
        body: InlineBody,
        answer: Vec<u8>,
    ) -> Change<KeyState, R> {
        trim_ended(&mut state, self.now_ms);
        if !keeps_versions(self.bucket, self.seen.state) {
            return Change::Write {
                state,
                body,
                answer,
            };
        }

        let empty = KeyState::default();
        let before = self.seen.state.unwrap_or(&empty);
        let change = before.versions().put(version);
        state.set_versions(change.next);
        state.set_predecessor(Some(before.predecessor_for(version)));
        state.record_write(before, version);
        state.set_original_id(provenance.original_id);
        state.set_origin(provenance.origin);

        behind_rows(
            self.row,
            self.seen,
            &change,
            Change::Write {
                state,
                body,
                answer,
            },
        )
    }
}

/// Whether a write must keep the key's versions. A recovery can roll a bucket back to before versioning was enabled. A key that
/// has versions is then written as if versioning were suspended.
pub(crate) fn keeps_versions(bucket: &Bucket, state: Option<&KeyState>) -> bool {
    bucket.versioning != Versioning::Unversioned || state.is_some_and(KeyState::has_noted_versions)
}

/// Checks a deletion's condition. Unlike other writes, `If-Match: *` gets 412 on a delete marker
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-deletes.html>).
pub(crate) fn check_deletion(
    condition: &WriteCondition,
    state: &KeyState,
    key: &ObjectKey,
) -> Result<(), S3Error> {
    if *condition == WriteCondition::IfMatch(ETagMatch::Any) && state.is_marked() {
        return Err(failed("If-Match"));
    }
    check_condition(condition, Some(state), key)
}

/// Checks a write's condition against the key's current state.
pub(crate) fn check_condition(
    condition: &WriteCondition,
    state: Option<&KeyState>,
    key: &ObjectKey,
) -> Result<(), S3Error> {
    let current = state
        .and_then(|state| state.head.as_ref())
        .map(|head| ETag::from_text(&head.etag));
    match evaluate_write(condition, current.as_ref()) {
        WriteVerdict::Proceed => Ok(()),
        WriteVerdict::NoSuchKey => Err(no_such_key(key)),
        WriteVerdict::PreconditionFailed => {
            let header = match condition {
                WriteCondition::IfAbsent => "If-None-Match",
                WriteCondition::IfMatch(_) | WriteCondition::None => "If-Match",
            };
            Err(failed(header))
        }
    }
}
