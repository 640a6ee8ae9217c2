//! MinIO's forced deletes. One form deletes a bucket with all its contents. The other deletes all versions of a key, and all keys
//! in the folder of that name.
//!
//! Each version is deleted like an entry of DeleteObjects. Nothing is deleted if the requester lacks permission for any version,
//! or if the bucket has object lock or snapshots.

use super::RequestContext;
use super::delete_bucket::delete_bucket;
use super::delete_objects::delete_entries;
use super::list_object_versions::after_versions_of;
use crate::exchange::{Response, empty};
use http::StatusCode;
use ringfort_access::authorization::{identity::IdentityDecision, minio_users::has_minio_policy};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, IdentityError};
use ringfort_coordinator::{AfterVersion, ListQuery, ListedVersion, VersionQuery};
use ringfort_minio::admin::with_current_translations;
use ringfort_policy::FORCE_DELETE_BUCKET;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::{VersionId, object_key};
use ringfort_s3::operation::Operation;
use ringfort_s3::versioning::Versioning;
use ringfort_s3::xml::read_delete::{DeleteEntry, KEYS_MAX};
use ringfort_wire::message::{After, ListWhat};
use ringfort_wire::task::boxed;
use std::sync::Arc;

/// The keys to delete.
#[derive(Clone, Copy)]
enum Selection<'a> {
    Key(&'a str),
    Prefix(&'a str),
}

/// What one walk over the keys does.
#[derive(Clone, Copy, PartialEq)]
enum Pass {
    Authorize,
    /// Older versions are deleted first, so that none of them becomes current, even if the request fails halfway.
    DeleteOlderVersions,
    DeleteRest,
}

/// Empties the bucket, and removes it.
pub(super) async fn bucket(
    request: &RequestContext,
    bucket: &Arc<Bucket>,
) -> Result<Response, OperationError> {
    let key = match with_current_translations(request.gateway.catalog(), request.signer()?).await {
        Ok(key) => key,
        Err(IdentityError::Catalog(error)) => return Err(error.into()),
        Err(error) => return Err(S3Error::access_denied(error.to_string()).into()),
    };
    // AWS has no such action, so only MinIO's policies must allow it. Any policy can deny it.
    match request.decide_in_account(&key, FORCE_DELETE_BUCKET, bucket.name.as_str()) {
        IdentityDecision::Allowed(_) | IdentityDecision::ByRole => {}
        IdentityDecision::Silent | IdentityDecision::Outside(_) if !has_minio_policy(&key) => {}
        _ => return Err(S3Error::access_denied("This needs s3:ForceDeleteBucket.").into()),
    }

    match delete_bucket(request, bucket).await {
        Err(OperationError::Refused(error)) if error.code == ErrorCode::BucketNotEmpty => {}
        done => return done,
    }
    purge(request, bucket, &[Selection::Prefix("")]).await?;
    delete_bucket(request, bucket).await
}

/// Deletes all versions of the request's key, and of every key in the folder of that name. For `a`, that is `a` and everything
/// under `a/`.
pub(super) async fn folder(
    request: &RequestContext,
    bucket: &Arc<Bucket>,
) -> Result<Response, OperationError> {
    if request.parameters.condition != WriteCondition::None {
        let why = "A forced delete cannot have a condition.";
        return Err(S3Error::with_message(ErrorCode::NotImplemented, why).into());
    }
    let key = request.object_key()?.as_str();
    let folder = format!("{key}/");
    let selections = match key.ends_with('/') {
        true => vec![Selection::Prefix(key)],
        false => vec![Selection::Key(key), Selection::Prefix(&folder)],
    };
    purge(request, bucket, &selections).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

#[boxed]
async fn purge(
    request: &RequestContext,
    bucket: &Arc<Bucket>,
    selections: &[Selection<'_>],
) -> Result<(), OperationError> {
    bucket.check_write(Operation::DeleteObjects, request.now_ms())?;
    if bucket.lock.is_some() || bucket.snapshots.generations().next().is_some() {
        let why = "A forced delete is not allowed in a bucket with object lock or snapshots.";
        return Err(S3Error::invalid_request(why).into());
    }

    let batch = request.implied(Operation::DeleteObjects, None, request.headers().clone())?;
    for pass in [Pass::Authorize, Pass::DeleteOlderVersions, Pass::DeleteRest] {
        if pass == Pass::DeleteOlderVersions && bucket.versioning == Versioning::Unversioned {
            continue;
        }
        for selection in selections {
            let mut next = Some(AfterVersion::Key(After::Start));
            while let Some(after) = next {
                let entries;
                (entries, next) = page(request, bucket, *selection, pass, after).await?;
                match pass == Pass::Authorize {
                    true => authorize_all(&batch, bucket, &entries).await?,
                    false => delete_all(&batch, bucket, entries).await?,
                }
            }
        }
    }
    Ok(())
}

/// Checks that the requester may delete all entries. The error names no key, because the requester may not be allowed to list
/// keys.
async fn authorize_all(
    batch: &RequestContext,
    bucket: &Bucket,
    entries: &[DeleteEntry],
) -> Result<(), OperationError> {
    for entry in entries {
        let key = entry.object_key()?;
        let version = entry.version()?;
        let access = batch.deletion(&key, version.as_ref(), &WriteCondition::None);
        batch.authorize(bucket, &access).await?;
    }
    Ok(())
}

async fn delete_all(
    batch: &RequestContext,
    bucket: &Arc<Bucket>,
    entries: Vec<DeleteEntry>,
) -> Result<(), OperationError> {
    for outcome in delete_entries(batch, bucket, entries).await? {
        outcome.result?;
    }
    Ok(())
}

/// Lists the next page of versions to delete, and returns it with the position at which to continue.
#[boxed]
async fn page<'a>(
    request: &RequestContext,
    bucket: &'a Bucket,
    selection: Selection<'a>,
    pass: Pass,
    after: AfterVersion,
) -> Result<(Vec<DeleteEntry>, Option<AfterVersion>), OperationError> {
    let (Selection::Key(prefix) | Selection::Prefix(prefix)) = selection;
    let objects = request.gateway.objects();
    let prefix = prefix.to_owned();
    let (mut entries, mut next): (Vec<_>, _) = match (bucket.versioning, after) {
        // An unversioned bucket has no versions to list.
        (Versioning::Unversioned, AfterVersion::Key(after)) => {
            let query = ListQuery::flat(ListWhat::Objects, &prefix, after, KEYS_MAX);
            let page = objects.list(bucket, &query).await?;
            let keys = page.entries.iter().map(|it| it.name().to_owned());
            let last = keys.clone().next_back().filter(|_| page.is_truncated);
            (
                keys.map(|key| entry(key, None)).collect(),
                last.map(After::Key).map(AfterVersion::Key),
            )
        }
        (_, after) => {
            let query = VersionQuery::flat(prefix, after, KEYS_MAX);
            let page = objects.list_versions(bucket, &query).await?;
            let next = match page.next {
                Some((last, _)) if matches!(selection, Selection::Key(key) if key != last) => None,
                Some((key, Some(id))) => Some(AfterVersion::Version(object_key(key)?, id)),
                other => other.map(|(key, _)| after_versions_of(After::Key(key))),
            };
            (
                page.entries
                    .into_iter()
                    .filter_map(|it| version_entry(it, pass))
                    .collect(),
                next,
            )
        }
    };

    // The listing was by prefix. The exact key sorts first, so cut the page off at the first other key.
    if let Selection::Key(key) = selection
        && let Some(end) = entries.iter().position(|it| it.key != key)
    {
        entries.truncate(end);
        next = None;
    }
    Ok((entries, next))
}

fn version_entry(listed: ListedVersion, pass: Pass) -> Option<DeleteEntry> {
    let ListedVersion::Version(it) = listed else {
        return None;
    };
    let id = VersionId::of(it.version, it.original_id.as_deref());
    let is_due = !it.is_latest || pass != Pass::DeleteOlderVersions;
    is_due.then(|| entry(it.key, Some(id.as_str().to_owned())))
}

fn entry(key: String, version_id: Option<String>) -> DeleteEntry {
    DeleteEntry {
        key,
        version_id,
        etag: None,
        last_modified_ms: None,
        size_bytes: None,
    }
}
