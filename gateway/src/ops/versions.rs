//! The versions of a key: which one a request reads, and what a write does to those before it.
//!
//! [`Versions`](ringfort_ring::register::versions::Versions) decides what a change does to versions; this module handles its
//! states, bodies and chunks.

use super::{ATTEMPTS_MAX, RequestContext, no_such_key, put_header};
use bytes::Bytes;
use http::header::{ALLOW, HeaderMap, HeaderName, LAST_MODIFIED};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{
    Change, Coordinator, InlineBody, RegisterState as _, Seen, behind_rows,
};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::Version;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::VersionId;
use ringfort_s3::operation::Operation;
use ringfort_s3::time::http_date;
use ringfort_s3::versioning::{Versioning, id_text};
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::manifest::{KeyState, ObjectHead};
use std::sync::Arc;

const VERSION_ID: &str = "x-amz-version-id";
const DELETE_MARKER: &str = "x-amz-delete-marker";

/// The object that a request reads, and which version of its key it is.
pub(super) struct Found {
    pub(super) head: Box<ObjectHead>,
    /// The register that holds it.
    pub(super) row: RowKey,
    /// Its inline body, if requested.
    pub(super) body: Bytes,
    /// As clients name it.
    pub(super) version: VersionId,
}

impl RequestContext {
    /// The object that the request names, by a linearizable read: the newest version, or the one asked for.
    pub(super) async fn find(
        &self,
        bucket: &Bucket,
        wants_body: bool,
    ) -> Result<Found, OperationError> {
        let (key, version) = (self.object_key()?, self.routed.version.as_ref());
        let found = find_version(self, bucket, key, version, wants_body).await;
        self.check_found(bucket, found).await
    }

    /// Names the version in the answer, if the bucket is versioned or the client named it.
    pub(super) fn put_found_version(
        &self,
        bucket: &Bucket,
        found: &Found,
        headers: &mut HeaderMap,
    ) {
        if bucket.versioning != Versioning::Unversioned || self.routed.version.is_some() {
            put_version_id(&found.version, headers);
        }
    }
}

/// Names a version in an answer.
pub(super) fn put_version_id(version: &VersionId, headers: &mut HeaderMap) {
    put_header(headers, VERSION_ID, version.as_str());
}

/// Marks the answer as being about a delete marker.
pub(super) fn put_is_marker(headers: &mut HeaderMap) {
    put_header(headers, DELETE_MARKER, "true");
}

/// Finds an object: the newest version of its key, or the one that is named.
///
/// # Errors
/// `NoSuchKey`, `NoSuchVersion`; for a delete marker, with the headers that say so.
pub(super) async fn find_version(
    call: &RequestContext,
    bucket: &Bucket,
    key: &ObjectKey,
    named: Option<&VersionId>,
    wants_body: bool,
) -> Result<Found, OperationError> {
    for _ in 0..ATTEMPTS_MAX {
        if let Some(found) = look_for(call, bucket, key, named, wants_body).await? {
            return Ok(found);
        }
    }
    Err(ErrorCode::SlowDown.into())
}

/// As [`find_version`]; `None`: another null version has replaced the one being looked up.
async fn look_for(
    call: &RequestContext,
    bucket: &Bucket,
    key: &ObjectKey,
    named: Option<&VersionId>,
    wants_body: bool,
) -> Result<Option<Found>, OperationError> {
    let (coordinator, operation) = (call.coordinator(), call.routed.operation);
    let mut row = RowKey::object(bucket.reference.id, key.clone());
    // An older version must stay readable if the body of the newest one is lost.
    let mut read = coordinator
        .read::<KeyState>(bucket.reference, &row, wants_body && named.is_none())
        .await?;
    if wants_body
        && let Some((named, state)) = named.zip(read.state.as_ref())
        && state.inline_len() > 0
        && named.find(&state.versions()) == state.versions().newest.map(|newest| newest.id)
    {
        read = coordinator.read(bucket.reference, &row, true).await?;
    }
    let (mut state, mut body) = (read.state.unwrap_or_default(), read.body);
    let versions = state.versions();
    if let Some(named) = named {
        let id = named.find(&versions);
        let is_newest = id.is_some() && id == versions.newest.map(|newest| newest.id);
        match id {
            // The same answer as for any missing key.
            None if *named == VersionId::Null && versions.is_empty() => {
                return Err(no_such_key(key).into());
            }
            Some(_) if is_newest => {}
            Some(id) if state.counts_row(id) => {
                row.key = key.row_of(id);
                let read = coordinator
                    .read::<KeyState>(bucket.reference, &row, wants_body)
                    .await?;
                state = state.resolve_row(id, read.state).unwrap_or_default();
                body = read.body;
                if *named == VersionId::Null && state.versions().newest.is_none() {
                    return Ok(None);
                }
            }
            _ => return Err(named.unknown(key).into()),
        }
    }
    let newest = state.versions().newest;
    match state.head.take().zip(newest) {
        Some((head, version)) => Ok(Some(Found {
            head,
            row,
            body,
            version: VersionId::of(version),
        })),
        None => Err(refuse_missing(operation, key, newest, named).into()),
    }
}

/// The error if no object is found: there is nothing, or a delete marker.
pub(super) fn refuse_missing(
    operation: Operation,
    key: &ObjectKey,
    marker: Option<Version>,
    named: Option<&VersionId>,
) -> S3Error {
    let Some(marker) = marker else {
        return named.map_or_else(|| no_such_key(key), |named| named.unknown(key));
    };
    let method = sub_resource_method(operation);
    if named.is_none() && method.is_none() {
        return with_marker_headers(no_such_key(key), marker);
    }
    let refused = S3Error::new(ErrorCode::MethodNotAllowed)
        .with_extra("Method", method.unwrap_or("GET"))
        .with_extra("ResourceType", "DeleteMarker")
        .with_header(ALLOW, "DELETE")
        .with_header(LAST_MODIFIED, http_date(marker.made_ms));
    with_marker_headers(refused, marker)
}

/// The method of a request for a sub-resource that objects have and delete markers lack. S3 treats GetObjectAcl as a read of the
/// object itself.
const fn sub_resource_method(operation: Operation) -> Option<&'static str> {
    match operation {
        Operation::GetObjectTagging
        | Operation::GetObjectRetention
        | Operation::GetObjectLegalHold => Some("GET"),
        Operation::PutObjectTagging
        | Operation::PutObjectRetention
        | Operation::PutObjectLegalHold
        | Operation::PutObjectAcl => Some("PUT"),
        Operation::DeleteObjectTagging => Some("DELETE"),
        _ => None,
    }
}

fn with_marker_headers(error: S3Error, marker: Version) -> S3Error {
    error
        .with_header(HeaderName::from_static(DELETE_MARKER), "true")
        .with_header(
            HeaderName::from_static(VERSION_ID),
            VersionId::of(marker).as_str(),
        )
}

/// When the newest version was made, an object or a delete marker; 0: there is none.
pub(super) fn newest_ms(seen: &Seen<'_, KeyState>) -> u64 {
    let newest = seen.state.and_then(|state| state.versions().newest);
    newest.map_or(0, |newest| newest.made_ms)
}

/// A write that makes `state` the key's newest version: its head is the new object, or none for a delete marker. The bucket
/// decides what happens to the earlier versions.
pub(super) fn put_in_front<R>(
    bucket: &Bucket,
    key: &ObjectKey,
    seen: &Seen<'_, KeyState>,
    now_ms: u64,
    (mut state, body, answer): (KeyState, InlineBody, Vec<u8>),
) -> Change<KeyState, R> {
    let change = match bucket.versioning {
        Versioning::Unversioned => None,
        versioning => {
            let empty = KeyState::default();
            let before = seen.state.unwrap_or(&empty);
            let head = state.head.as_ref();
            let version = Version {
                id: seen.ballot,
                is_null: versioning == Versioning::Suspended,
                made_ms: head.map_or_else(
                    || seen.written_ms(now_ms, newest_ms(seen)),
                    |head| head.modified_ms,
                ),
            };
            let change = before.versions().put(version);
            state.set_versions(change.next);
            state.set_predecessor(Some(before.predecessor_for(version)));
            Some(change)
        }
    };
    let write = Change::Write {
        state,
        body,
        answer,
    };
    match change {
        Some(change) => {
            let key = RowKey::object(bucket.reference.id, key.clone());
            behind_rows(&key, seen, &change, write)
        }
        None => write,
    }
}

/// After a write: deletes the chunks of the version it displaced, once current readers have had time to finish.
pub(super) fn delete_gone(
    call: &RequestContext,
    bucket: &Bucket,
    key: &ObjectKey,
    written: &KeyState,
    replaced: Option<KeyState>,
) {
    delete_gone_of(call.coordinator(), bucket, key, written, replaced);
}

/// As [`delete_gone`], without a request.
pub(super) fn delete_gone_of(
    coordinator: &Arc<Coordinator>,
    bucket: &Bucket,
    key: &ObjectKey,
    written: &KeyState,
    replaced: Option<KeyState>,
) {
    let replaced = replaced.unwrap_or_default();
    if bucket.versioning == Versioning::Unversioned {
        if let Some(head) = &replaced.head {
            coordinator.delete_replaced(head);
        }
        return;
    }
    let versions = written.versions();
    let Some((gone, newest)) = versions.removed.zip(versions.newest) else {
        return;
    };
    if replaced.versions().newest.map(|newest| newest.id) == Some(gone) {
        if let Some(head) = &replaced.head {
            coordinator.delete_replaced(head);
        }
        return;
    }
    let row = RowKey::object(bucket.reference.id, key.row_of(gone));
    let (coordinator, reference) = (Arc::clone(coordinator), bucket.reference);
    tokio::spawn(async move {
        let read = coordinator.read::<KeyState>(reference, &row, false).await;
        match read {
            Ok(read) => {
                let version = replaced.resolve_row(gone, read.state);
                if let Some(head) = version.and_then(|state| state.head) {
                    coordinator.delete_replaced(&head);
                    coordinator.discard_row(reference, &row, newest.id);
                }
            }
            Err(error) => tracing::warn!(
                %error,
                "cannot delete the chunks of a removed version; garbage collection will"
            ),
        }
    });
}

/// The version that a write created, if the bucket is versioned.
pub(super) fn made(bucket: &Bucket, id: Ballot) -> Option<VersionId> {
    match bucket.versioning {
        Versioning::Unversioned => None,
        Versioning::Enabled => Some(VersionId::Id(id_text(id))),
        Versioning::Suspended => Some(VersionId::Null),
    }
}

/// Names the version that a write has made; S3 does not name a null version there.
pub(super) fn put_made_version(version: Option<&VersionId>, headers: &mut HeaderMap) {
    if let Some(version) = version.filter(|version| **version != VersionId::Null) {
        put_version_id(version, headers);
    }
}
