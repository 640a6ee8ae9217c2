//! DeleteObject (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_DeleteObject.html>).

use super::delete_version::delete_version;
use super::invocation::Invocation;
use super::store_object::check_condition;
use super::versions::{delete_gone, made, put_in_front, put_is_marker, put_version_id};
use super::{ATTEMPTS_MAX, RequestContext, uploads};
use crate::exchange::{Response, empty};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Change, InlineBody, Proposed, Seen, WriteError};
use ringfort_objects::quota;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::{InvocationDigest, ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use std::sync::Arc;

/// Removes the object. Succeeds even if it does not exist.
pub(super) async fn delete_object(
    call: &RequestContext,
    bucket: &Arc<Bucket>,
) -> Result<Response, OperationError> {
    let condition = call.parameters.condition.clone();
    let key = call.object_key()?;
    let version = call.routed.version.as_ref();
    let invocation = Invocation::of(call, bucket, key)
        .with_condition(&condition)
        .with(version.map_or("", VersionId::as_str).as_bytes())
        .digest();
    let deleted = delete(call, bucket, key, version, &condition, invocation).await?;
    let mut answer = empty(StatusCode::NO_CONTENT);
    if let Some(version) = &deleted.version {
        put_version_id(version, answer.headers_mut());
    }
    if deleted.is_marker {
        put_is_marker(answer.headers_mut());
    }
    Ok(answer)
}

/// What a deletion has done.
pub(super) struct Deleted {
    /// The version that was removed, or the delete marker that was made.
    pub(super) version: Option<VersionId>,
    /// Whether that is a delete marker.
    pub(super) is_marker: bool,
}

/// Deletes the object, or removes the version that is named.
pub(super) async fn delete(
    call: &RequestContext,
    bucket: &Arc<Bucket>,
    key: &ObjectKey,
    version: Option<&VersionId>,
    condition: &WriteCondition,
    invocation: Option<InvocationDigest>,
) -> Result<Deleted, OperationError> {
    let Some(version) = version else {
        return delete_key(call, bucket, key, condition, invocation).await;
    };
    let mut deleted = Deleted {
        version: Some(version.clone()),
        is_marker: false,
    };
    if bucket.versioning != Versioning::Unversioned {
        let removing = delete_version(call, bucket, key, version, condition, invocation);
        let removed = Box::pin(removing).await?;
        deleted.is_marker = removed.is_marker;
    } else if is_gone(version, condition, key)? {
        call.confirm(bucket).await?;
    } else {
        delete_key(call, bucket, key, condition, invocation).await?;
    }
    Ok(deleted)
}

/// Whether the named version of an unversioned bucket never existed. Removing it succeeds, like removing a missing key, and
/// leaves the object alone.
///
/// # Errors
/// As [`VersionId::unknown`], if a condition applies to it or no version ever had its id.
fn is_gone(
    version: &VersionId,
    condition: &WriteCondition,
    key: &ObjectKey,
) -> Result<bool, S3Error> {
    match (version, condition) {
        (VersionId::Null, _) => Ok(false),
        (VersionId::Id(_), WriteCondition::None) if !version.is_foreign() => Ok(true),
        (VersionId::Id(_), _) => Err(version.unknown(key)),
    }
}

enum No {
    /// There is no object and no condition requires one: nothing to write.
    NothingThere,
    Refused(S3Error),
}

/// Records that the key has no object, if the condition holds; a versioned bucket gets a delete marker. The key's open uploads
/// remain.
async fn delete_key(
    call: &RequestContext,
    bucket: &Arc<Bucket>,
    key: &ObjectKey,
    condition: &WriteCondition,
    invocation: Option<InvocationDigest>,
) -> Result<Deleted, OperationError> {
    let operation = call.coordinator().operation(invocation);
    let target = call.deletion(key, None, condition);
    let mut bucket = Arc::clone(bucket);
    for _ in 0..ATTEMPTS_MAX {
        let row = RowKey::object(bucket.reference.id, key.clone());
        let now_ms = call.now_ms();
        let decide = |seen: Seen<'_, KeyState>| {
            if let Err(error) = check_condition(condition, seen.state, key) {
                return Change::Refuse(No::Refused(error));
            }
            let is_there = seen.state.is_some_and(|state| state.head.is_some());
            if !is_there && bucket.versioning == Versioning::Unversioned {
                return Change::Refuse(No::NothingThere);
            }
            let mut state = seen.state.cloned().unwrap_or_default();
            state.head = None;
            uploads::trim_ended(&mut state, now_ms);
            let write = (state, InlineBody::None, Vec::new());
            put_in_front(&bucket, key, &seen, now_ms, write)
        };
        match call
            .coordinator()
            .propose(bucket.reference, &row, &operation, decide)
            .await
        {
            Ok(Proposed::Written {
                ballot,
                state,
                replaced,
            }) => {
                let gone = quota::replaced(bucket.versioning, replaced.as_ref());
                call.gateway.quotas().note(&bucket, gone);
                delete_gone(call, &bucket, key, &state, replaced);
                return Ok(marked(&bucket, ballot));
            }
            Ok(Proposed::AlreadyDone { record, .. }) => return Ok(marked(&bucket, record.ballot)),
            Ok(Proposed::Refused(No::NothingThere)) => return Ok(marked(&bucket, Ballot::ZERO)),
            Ok(Proposed::Refused(No::Refused(error))) => return Err(error.into()),
            Err(WriteError::BucketChanged) => bucket = call.rejudge(&bucket, &target).await?,
            Err(error) if *condition != WriteCondition::None => {
                return Err(OperationError::of_conditional(error));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(ErrorCode::SlowDown.into())
}

/// The delete marker created at a ballot, if the bucket is versioned.
fn marked(bucket: &Bucket, ballot: Ballot) -> Deleted {
    let version = made(bucket, ballot);
    Deleted {
        is_marker: version.is_some(),
        version,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_version_that_never_was_is_gone_already_unless_a_condition_asks_for_it() {
        let key = ObjectKey::parse("k").unwrap();
        let unknown = VersionId::parse("AZ5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQK").unwrap();
        let foreign = VersionId::parse("v5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQKA").unwrap();
        let check = |version: &VersionId, condition| {
            is_gone(version, &condition, &key).map_err(|error| error.code)
        };
        assert_eq!(check(&VersionId::Null, WriteCondition::None), Ok(false));
        assert_eq!(check(&unknown, WriteCondition::None), Ok(true));
        assert_eq!(
            check(&foreign, WriteCondition::None),
            Err(ErrorCode::InvalidArgument)
        );
        assert_eq!(
            check(&unknown, WriteCondition::if_match("a")),
            Err(ErrorCode::NoSuchVersion)
        );
        assert_eq!(
            check(&VersionId::Null, WriteCondition::if_match("a")),
            Ok(false)
        );
    }
}
