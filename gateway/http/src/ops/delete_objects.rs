//! DeleteObjects (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_DeleteObjects.html>).
//!
//! Each entry is a separate deletion with its own condition and outcome; a failure does not stop the others.

use super::RequestContext;
use crate::exchange::{Response, xml};
use crate::rate_limits::Throttle;
use bytes::Bytes;
use futures_util::stream::StreamExt as _;
use futures_util::{FutureExt as _, stream};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::{OperationError, refusal};
use ringfort_coordinator::{REMOVALS_MAX, WriteError};
use ringfort_objects::{ATTEMPTS_MAX, Actor, DeleteResult, VersionRemoval};
use ringfort_s3::checksum_headers::RequestChecksums;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::VersionId;
use ringfort_s3::sigv4::PayloadMode;
use ringfort_s3::versioning::Versioning;
use ringfort_s3::xml::read_delete::{DeleteEntry, read_delete};
use ringfort_s3::xml::write_object::{DeleteOutcome, delete_objects as write_outcomes};
use ringfort_types::event::EventSource;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// How many keys are deleted concurrently. Their messages to the same storage node are sent and committed together.
const AT_ONCE: usize = 100;

/// Represents the requester to the object layer, for one entry of DeleteObjects.
///
/// It withholds the id that an SDK sends with every try of a request. All entries would share that id, so one entry could be
/// mistaken for a retry of another. If the bucket's settings change, the entry starts over.
struct BatchEntry<'a>(&'a RequestContext);

impl Actor for BatchEntry<'_> {
    fn event_source(&self) -> EventSource {
        self.0.event_source()
    }

    fn check_writable(&self, bucket: &Bucket) -> Result<(), S3Error> {
        self.0.check_writable(bucket)
    }
}

/// Removes every object named.
pub(super) async fn delete_objects(
    request: &RequestContext,
    bucket: &Arc<Bucket>,
    document: &Bytes,
) -> Result<Response, OperationError> {
    // Require a signed payload or a checksum, because a flipped bit in the list would delete the wrong object.
    let is_signed = matches!(request.verified.payload(), PayloadMode::Hash(_));
    if !is_signed && !RequestChecksums::parse(request.headers())?.is_some() {
        return Err(S3Error::invalid_request(
            "Missing required header for this request: Content-MD5 OR x-amz-checksum-*",
        )
        .into());
    }

    let mut parsed = read_delete(document)?;
    for entry in &mut parsed.objects {
        if let Some(stored) = request
            .gateway
            .catalog()
            .without_dropped_slash(&entry.key)
            .await?
        {
            entry.key = stored.to_owned();
        }
    }

    if !bucket.rate_limit.is_none() && allows_any(request, bucket, &parsed.objects).await? {
        request.charge(bucket, &mut Throttle::default()).await?;
    }
    let outcomes = delete_entries(request, bucket, parsed.objects).await?;
    Ok(xml(write_outcomes(&outcomes, parsed.is_quiet)))
}

/// Authorizes and carries out each entry, and returns the outcomes in the same order.
///
/// # Errors
/// Fails if the bucket was deleted or recreated before any entry had an effect. Only then is it safe to repeat the request in the
/// new bucket.
pub(super) async fn delete_entries(
    request: &RequestContext,
    bucket: &Arc<Bucket>,
    entries: Vec<DeleteEntry>,
) -> Result<Vec<DeleteOutcome>, OperationError> {
    let mut by_key: BTreeMap<String, (Vec<usize>, Vec<DeleteEntry>)> = BTreeMap::new();
    for (index, entry) in entries.into_iter().enumerate() {
        let (indexes, entries) = by_key.entry(entry.key.clone()).or_default();
        indexes.push(index);
        entries.push(entry);
    }
    let (indexes, groups): (Vec<_>, Vec<_>) = by_key.into_values().unzip();

    let fresh = OnceCell::new();
    let groups: Vec<Vec<EntryResult>> = stream::iter(groups)
        .map(|entries| delete_key_entries(request, bucket, &fresh, entries).boxed())
        .buffered(AT_ONCE)
        .collect()
        .await;
    let mut in_order = BTreeMap::new();
    for (indexes, outcomes) in indexes.into_iter().zip(groups) {
        in_order.extend(indexes.into_iter().zip(outcomes));
    }

    let may_have_deleted = in_order
        .values()
        .any(|it| matches!(it, EntryResult::MayHaveDeleted(_)));
    in_order
        .into_values()
        .map(|result| match result {
            EntryResult::MayHaveDeleted(outcome) | EntryResult::Failed(outcome) => Ok(outcome),
            EntryResult::BucketGone(entry, _) if may_have_deleted => {
                let gone = Err(ErrorCode::NoSuchBucket.into());
                Ok(outcome(request, bucket, entry, gone))
            }
            EntryResult::BucketGone(_, failure) => Err(failure),
        })
        .collect()
}

enum EntryResult {
    /// The deletion succeeded, or its outcome is unknown.
    MayHaveDeleted(DeleteOutcome),
    Failed(DeleteOutcome),
    /// The bucket was deleted or replaced. That fails the whole request, unless another entry may have deleted something.
    BucketGone(DeleteEntry, OperationError),
}

fn is_bucket_gone(failure: &OperationError) -> bool {
    match failure {
        OperationError::BucketChanged => true,
        OperationError::Refused(error) => error.code == ErrorCode::NoSuchBucket,
        _ => false,
    }
}

/// Whether the requester may delete any of the entries.
async fn allows_any(
    request: &RequestContext,
    bucket: &Bucket,
    entries: &[DeleteEntry],
) -> Result<bool, OperationError> {
    for entry in entries {
        let (Ok(key), Ok(version), Ok(condition)) =
            (entry.object_key(), entry.version(), condition_of(entry))
        else {
            continue;
        };
        let access = request.deletion(&key, version.as_ref(), &condition);
        match request.authorize(bucket, &access).await {
            Err(OperationError::Refused(_)) => {}
            decided => return decided.map(|()| true),
        }
    }
    Ok(false)
}

/// The reloaded bucket. It is looked up once, and shared by all entries that were denied with the cached bucket.
type FreshBucket = OnceCell<Arc<Bucket>>;

/// Carries out the DeleteObjects entries that name the same key, in the order of the request.
async fn delete_key_entries(
    request: &RequestContext,
    bucket: &Arc<Bucket>,
    fresh: &FreshBucket,
    entries: Vec<DeleteEntry>,
) -> Vec<EntryResult> {
    let mut results = Vec::new();
    while let rest @ [first, ..] = &entries[results.len()..] {
        let turn = request.coordinator().batch_turn().await;
        let mut done = Box::pin(delete_version_batch(request, bucket, rest)).await;
        if done.is_empty() {
            done.push(delete_entry(request, bucket, fresh, first).await);
        }
        // The coordinator adjusts how many deletions run at once by how long they take. Let it use this duration only for a
        // single successful deletion, because the duration of a batch says nothing about the nodes' load.
        turn.end(matches!(done[..], [Ok(_)]));
        results.extend(done);
    }

    let results = entries.into_iter().zip(results);
    results
        .map(|(entry, result)| match result {
            Err(failure) if is_bucket_gone(&failure) => EntryResult::BucketGone(entry, failure),
            Ok(_) | Err(OperationError::Write(WriteError::OutcomeUnknown(_))) => {
                EntryResult::MayHaveDeleted(outcome(request, bucket, entry, result))
            }
            Err(_) => EntryResult::Failed(outcome(request, bucket, entry, result)),
        })
        .collect()
}

/// Removes several versions of one key in as few writes as possible. That matters because a small object's body is stored with
/// its key, so every write to the key stores that body again.
///
/// Stops at the first entry that must be handled alone, such as one without a version id, and returns the results so far.
async fn delete_version_batch(
    request: &RequestContext,
    bucket: &Arc<Bucket>,
    entries: &[DeleteEntry],
) -> Vec<Result<DeleteResult, OperationError>> {
    let mut removals = Vec::new();
    let mut results = Vec::new();
    let ([first, _, ..], Versioning::Enabled | Versioning::Suspended) =
        (entries, bucket.versioning)
    else {
        return results;
    };
    let Ok(key) = first.object_key() else {
        return results;
    };

    let actor = BatchEntry(request);
    let object = request.gateway.objects().object(&actor, bucket, &key);
    let bypasses = request.parameters.bypasses_governance;
    for entry in entries.iter().take(REMOVALS_MAX) {
        let (Ok(Some(version)), Ok(condition)) = (entry.version(), condition_of(entry)) else {
            break;
        };
        let access = request.deletion(&key, Some(&version), &condition);
        if !object.is_plausible(&version) || request.authorize(bucket, &access).await.is_err() {
            break;
        }
        if request.may_bypass(bucket, &access).await.ok() != Some(bypasses) {
            break;
        }
        removals.push(VersionRemoval { version, condition });
    }

    while let rest @ [_, ..] = &removals[results.len()..] {
        match object.delete_versions(rest, bypasses).await {
            Ok(outcomes) => {
                for deleted in outcomes.iter().flatten() {
                    request.audit_bypass(object, deleted);
                }
                results.extend(
                    outcomes
                        .into_iter()
                        .map(|it| it.map_err(OperationError::from)),
                );
            }
            // Nothing was written, and the error may not apply to all entries. The caller tries them one by one.
            Err(OperationError::BucketChanged | OperationError::Refused(_)) => break,
            Err(failure) => results.extend(rest.iter().map(|_| Err(failure.clone()))),
        }
    }
    results
}

/// Audits an entry, and returns its outcome.
fn outcome(
    request: &RequestContext,
    bucket: &Bucket,
    entry: DeleteEntry,
    result: Result<DeleteResult, OperationError>,
) -> DeleteOutcome {
    let (key, version_id) = (entry.key.as_str(), entry.version_id.as_deref());
    let effect = request.audit_deletion(bucket, key, version_id, &result);
    let result = result.map_err(|failure| refusal(&failure));
    request.audit_entry(bucket, key, version_id, effect, result.as_ref().err());
    DeleteOutcome {
        key: entry.key,
        version_id: entry.version_id,
        result: result.map(|deleted| {
            let marker = deleted.version.filter(|_| deleted.is_marker);
            marker.map(|version| version.as_str().to_owned())
        }),
    }
}

async fn delete_entry(
    request: &RequestContext,
    bucket: &Arc<Bucket>,
    fresh: &FreshBucket,
    entry: &DeleteEntry,
) -> Result<DeleteResult, OperationError> {
    let key = entry.object_key()?;
    let condition = condition_of(entry)?;
    let version = entry.version()?;
    let access = request.deletion(&key, version.as_ref(), &condition);
    let mut bucket = match request.authorize(bucket, &access).await {
        Ok(()) => Arc::clone(bucket),
        Err(_) => {
            let own = request.access();
            let again = fresh
                .get_or_try_init(|| request.reauthorize_bucket(bucket, &own))
                .await?;
            request.authorize(again, &access).await?;
            Arc::clone(again)
        }
    };

    for _ in 0..ATTEMPTS_MAX {
        let actor = BatchEntry(request);
        let object = request.gateway.objects().object(&actor, &bucket, &key);
        let may_bypass = request.may_bypass(&bucket, &access).await?;
        let deleting = object.delete(version.as_ref(), &condition, may_bypass);
        let failure = match deleting.await {
            Err(failure) => failure,
            Ok(deleted) => {
                request.audit_bypass(object, &deleted);
                return Ok(deleted);
            }
        };

        match request.confirm_failure(&bucket, failure).await {
            // Retry only this entry, because other entries are done and must not be repeated.
            OperationError::BucketChanged => {
                bucket = request.reauthorize_bucket(&bucket, &access).await?
            }
            OperationError::Refused(error)
                if error.code == ErrorCode::InvalidArgument
                    && version.as_ref().is_some_and(VersionId::is_foreign) =>
            {
                return Err(entry.no_such_version().into());
            }
            failure => return Err(failure),
        }
    }
    Err(S3Error::kept_changing().into())
}

fn condition_of(entry: &DeleteEntry) -> Result<WriteCondition, ErrorCode> {
    // S3 supports conditions on date and size only in directory buckets. Ignoring them would delete what the client wants kept.
    if entry.last_modified_ms.is_some() || entry.size_bytes.is_some() {
        return Err(ErrorCode::NotImplemented);
    }
    let etag = entry.etag.as_deref();
    Ok(etag.map_or(WriteCondition::None, WriteCondition::if_match))
}
