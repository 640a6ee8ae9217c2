//! Lets an import change a key's version history. The bucket is closed to clients while the import runs.

use super::append::{Append, OUTDATED};
use super::transfer::{Transfer, buffer};
use super::{AppendError, ForeignObject, ForeignPart, ForeignVersion};
use crate::quota::UsageDelta;
use crate::{Actor, KeyMutation, ObjectHandle, Objects, PendingChunks};
use futures_util::FutureExt as _;
use futures_util::stream::BoxStream;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Edited, OperationContext, Proposed};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::lock::Lock;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::encryption::EncryptionRequest;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::VersionId;
use ringfort_s3::object_lock::refuse_held;
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::ObjectKey;
use ringfort_types::locks::lock;
use ringfort_types::manifest::{BodyOwner, Extensions, ObjectHead};
use ringfort_wire::task::boxed;

/// The largest imported body that is read completely into memory before it is stored.
///
/// Garbage collection deletes chunks that stay uncommitted for too long, which could happen with a slow source. A buffered body
/// is safe, because it is stored just before its commit. If the body is larger or memory is short, an internal upload protects
/// the chunks instead. That costs a second consensus write.
pub(crate) const BUFFERED_BYTES_MAX: usize = 1 << 20;

/// The end of the year 9999. HTTP has no later dates.
const MODIFIED_MS_MAX: u64 = 253_402_300_799_999;

struct Importer;

impl Actor for Importer {
    fn check_writable(&self, bucket: &Bucket) -> Result<(), S3Error> {
        if bucket.is_closed() {
            return Ok(());
        }
        let message = "The bucket is open to clients, so nothing can be imported into it.";
        Err(S3Error::with_message(
            ErrorCode::InvalidBucketState,
            message,
        ))
    }
}

/// The history of one key. Versions are named by their *position*: the id under which this cluster stores and orders them.
#[derive(Clone, Copy)]
pub struct HistoryHandle<'a>(pub(super) ObjectHandle<'a>);

impl Objects {
    /// Returns a handle on a key's history. It can make changes only while the bucket is closed to clients.
    #[must_use]
    pub fn history<'a>(&'a self, bucket: &'a Bucket, key: &'a ObjectKey) -> HistoryHandle<'a> {
        HistoryHandle(self.object(&Importer, bucket, key))
    }
}

impl HistoryHandle<'_> {
    /// Appends a delete marker, and returns its internal version id. Safe to repeat.
    pub async fn append_marker<E>(
        &self,
        version: &ForeignVersion,
    ) -> Result<Ballot, AppendError<E>> {
        self.check(version, None)?;
        let append = Append::keeping_id(version, None);
        self.commit(append, PendingChunks::default()).await
    }

    /// Appends an object once all its `parts` are stored and verified, and returns its internal version id. Safe to repeat and to
    /// cancel.
    pub async fn append_object<E: Send + 'static>(
        &self,
        version: &ForeignVersion,
        mut object: ForeignObject,
        mut parts: BoxStream<'_, Result<ForeignPart<E>, E>>,
    ) -> Result<Ballot, AppendError<E>> {
        self.check(version, Some(&object))?;
        let handle = self.0;
        let encryption = EncryptionRequest {
            managed: object.encryption.take(),
            ..EncryptionRequest::default()
        };
        let cipher = handle.new_cipher(&encryption, None).await?;

        let memory = usize::try_from(object.size)
            .ok()
            .filter(|size| object.part_count == 0 && *size <= BUFFERED_BYTES_MAX)
            .filter(|_| version.replaces().is_none())
            .and_then(|size| handle.coordinator().try_reserve_buffer(size));
        let is_buffered = memory.is_some();
        let owner = if is_buffered {
            parts = buffer(parts, object.size).await?;
            BodyOwner::Operation(handle.coordinator().operation(None).id)
        } else {
            handle.open_hidden_upload(&version.id).await?
        };

        let transfer = Transfer {
            handle,
            object,
            cipher,
            owner,
        }
        .run(parts)
        .boxed();
        let (object, chunks) = if is_buffered {
            transfer.await?
        } else {
            handle.while_open(owner, transfer).await?
        };
        drop(memory);

        self.commit(Append::keeping_id(version, Some(object)), chunks)
            .await
    }

    /// Copies the existing version `of`, without its object lock, and appends the copy to the same key. Returns the copy's
    /// internal version id.
    #[boxed]
    pub async fn append_copy(
        &self,
        of: &VersionId,
        version: &ForeignVersion,
    ) -> Result<Ballot, AppendError<OperationError>> {
        self.check::<OperationError>(version, None)?;
        let original = self.0.find(Some(of), true).await?;
        let (object, chunks) = self.0.copy_version(original).await?;
        let append = Append::keeping_id(version, Some(object));
        self.commit(append, chunks).await
    }

    /// Returns the metadata of the version with the internal id `position`, or `None` if that version is gone or is a delete
    /// marker.
    pub async fn head(&self, position: Ballot) -> Result<Option<Box<ObjectHead>>, OperationError> {
        let read = self
            .0
            .coordinator()
            .read_version(self.0.bucket.reference, self.0.key, position);
        Ok(read.await?.and_then(|state| state.head))
    }

    /// Removes the version with the internal id `position`, if it still exists. Bypasses governance retention.
    #[boxed]
    pub async fn remove(&self, position: Ballot) -> Result<(), OperationError> {
        let handle = self.0;
        if handle.bucket.versioning == Versioning::Unversioned {
            return handle
                .commit_unconditional(
                    None,
                    KeyMutation::DeleteIf(&|head, _| head.version == position),
                )
                .await
                .map(drop);
        }

        let operation = OperationContext {
            bypasses_governance: true,
            ..handle.coordinator().operation(None)
        };
        let edited = handle.commit_edit(operation, &WriteCondition::None, |edit| {
            let head = edit.version(position)?.and_then(|state| state.head);
            Ok(edit.remove(position)?.map(|()| head))
        });

        if let Edited::Done(removed) = edited.await?
            && let Some(head) = removed.map_err(|held| handle.bucket.refuse_held(held))?
        {
            handle
                .objects
                .quotas()
                .record(handle.bucket, -UsageDelta::of_object(head.size));
        }
        Ok(())
    }

    /// Changes the tags, ACL or lock of the version with the internal id `position`, if it still exists. Setting a lock requires
    /// a bucket with object lock enabled.
    pub async fn relabel(
        &self,
        position: Ballot,
        change: impl Fn(&mut Extensions) + Send + Sync,
    ) -> Result<(), OperationError> {
        let operation = self.0.coordinator().operation(None);
        let edited = self
            .0
            .commit_edit(operation, &WriteCondition::None, |edit| {
                edit.prefetch_to_amend(position)?;
                let Some(mut head) = edit.version(position)?.and_then(|state| state.head) else {
                    return Ok(Ok(()));
                };

                let before = head.extensions.clone();
                change(&mut head.extensions);
                // Stop if nothing has changed. Ignore the order, because setting a label moves it to the end of the list.
                if before.len() == head.extensions.len()
                    && before.iter().all(|it| head.extensions.contains(it))
                {
                    return Ok(Ok(()));
                }

                if self.0.bucket.lock.is_none() && lock(&head.extensions) != Lock::default() {
                    let message = "Bucket is missing Object Lock Configuration";
                    return Ok(Err(S3Error::invalid_request(message)));
                }
                Ok(edit.amend(position, *head)?.map_err(refuse_held))
            });

        match edited.await? {
            Edited::Done(result) => Ok(result?),
            Edited::Repeated(_) => Ok(()),
        }
    }

    pub(super) fn check<E>(
        &self,
        version: &ForeignVersion,
        object: Option<&ForeignObject>,
    ) -> Result<(), AppendError<E>> {
        self.0
            .actor
            .check_writable(self.0.bucket)
            .map_err(OperationError::from)?;

        let is_locked = |object: &ForeignObject| lock(&object.labels) != Lock::default();
        let needs_versioning = object.is_none() || version.id != VersionId::Null;
        let defect = if self.0.key.as_str().contains('\0') {
            "its key contains a NUL character"
        } else if VersionId::parse(version.id.as_str()).ok().as_ref() != Some(&version.id) {
            "its version id is not 1 to 1,024 visible ASCII characters"
        } else if needs_versioning && self.0.bucket.versioning == Versioning::Unversioned {
            "it has a version id or is a delete marker, but its bucket has no versioning"
        } else if version.modified_ms > MODIFIED_MS_MAX {
            "its date is after the year 9999"
        } else if self.0.bucket.is_closed() && object.is_some_and(is_locked) {
            "a lock can be set only after its version is stored"
        } else {
            return object.map_or(Ok(()), ForeignObject::check);
        };
        Err(AppendError::Invalid(defect.to_owned()))
    }

    pub(super) async fn commit<E>(
        &self,
        mut append: Append<'_>,
        chunks: PendingChunks,
    ) -> Result<Ballot, AppendError<E>> {
        if let Some(old) = append.version.replaces()
            && let Some(object) = append.object.take()
        {
            return Ok(self.0.swap_received(old, object, chunks).await?);
        }
        if let Some(place) = append.version.merge.as_ref().and_then(|it| it.insertion) {
            return Ok(self.0.insert(append, place, chunks).await?);
        }
        let owner = append.object.as_ref().map(|object| object.head.owner);
        match self.0.commit_owned(owner, &mut append, chunks).await {
            Ok(Proposed::Written { ballot, .. }) => Ok(ballot),
            Ok(Proposed::AlreadyDone { record, .. }) => Ok(record.ballot),
            Ok(Proposed::Refused(state)) => {
                let newest = state.and_then(|state| state.versions().newest);
                newest.map(|it| it.id).ok_or(AppendError::Outdated)
            }
            Err(OperationError::Refused(error)) if error.code == OUTDATED => {
                Err(AppendError::Outdated)
            }
            Err(error) => Err(error.into()),
        }
    }
}
