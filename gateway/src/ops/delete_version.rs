//! Permanently removes versions of one key. One proposal checks their conditions and locks and removes them, so a refusal
//! changes nothing.

use super::RequestContext;
use super::note_change::retention_in_words;
use super::store_object::check_condition;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Edited, Missing, VersionEdit};
use ringfort_objects::quota::Growth;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::VersionId;
use ringfort_s3::object_lock::refuse_held;
use ringfort_types::id::{InvocationDigest, ObjectKey, RowKey};
use ringfort_types::locks::lock;
use ringfort_types::manifest::ObjectHead;
use std::cmp::Reverse;

/// The answer that is stored for retries if a delete marker was removed.
const WAS_MARKER: &[u8] = &[1];

/// A version to remove if the condition holds.
pub(super) struct Removal {
    pub(super) version: VersionId,
    pub(super) condition: WriteCondition,
}

/// What was removed.
#[derive(Default)]
pub(super) struct Removed {
    /// Whether it was a delete marker.
    pub(super) is_marker: bool,
    head: Option<Box<ObjectHead>>,
}

type Outcome = Result<Removed, S3Error>;

/// Removes a version of a key in a versioned bucket. A missing version counts as removed.
pub(super) async fn delete_version(
    call: &RequestContext,
    bucket: &Bucket,
    key: &ObjectKey,
    named: &VersionId,
    condition: &WriteCondition,
    invocation: Option<InvocationDigest>,
) -> Result<Removed, OperationError> {
    let removals = [Removal {
        version: named.clone(),
        condition: condition.clone(),
    }];
    match delete_versions(call, bucket, key, &removals, invocation).await {
        Ok(mut outcomes) => Ok(outcomes.pop().ok_or(ErrorCode::InternalError)??),
        Err(OperationError::Write(error)) if *condition != WriteCondition::None => {
            Err(OperationError::of_conditional(error))
        }
        Err(failure) => Err(failure),
    }
}

/// Carries out the first of `removals`, and as many more as fit into its proposal. Returns their outcomes, in order.
pub(super) async fn delete_versions(
    call: &RequestContext,
    bucket: &Bucket,
    key: &ObjectKey,
    removals: &[Removal],
    invocation: Option<InvocationDigest>,
) -> Result<Vec<Outcome>, OperationError> {
    let (coordinator, now_ms) = (call.coordinator(), call.now_ms());
    let mut operation = coordinator.operation(invocation);
    let is_bypass = call.parameters.bypasses_governance;
    operation.bypasses_governance = is_bypass;
    let row = RowKey::object(bucket.reference.id, key.clone());
    let edited = coordinator.edit_versions(bucket.reference, &row, operation, |edit| {
        let count = removals.len().min(edit.removals_max());
        remove_all(edit, key, &removals[..count])
    });
    let outcomes = match edited.await? {
        Edited::Done(outcomes) => outcomes,
        Edited::Repeated(answer) => vec![Ok(Removed {
            is_marker: answer == WAS_MARKER,
            head: None,
        })],
    };
    for (removal, outcome) in removals.iter().zip(&outcomes) {
        let Ok(Removed {
            head: Some(head), ..
        }) = outcome
        else {
            continue;
        };
        let gone = -Growth::of_object(head.size);
        call.gateway.quotas().note(bucket, gone);
        if is_bypass && lock(&head.extensions).removal(now_ms).is_err() {
            let value = retention_in_words(None, true);
            call.note_change_of(bucket, key, &removal.version, &value);
        }
    }
    Ok(outcomes)
}

fn remove_all(
    edit: &mut VersionEdit<'_>,
    key: &ObjectKey,
    removals: &[Removal],
) -> Result<Vec<Outcome>, Missing> {
    let versions = edit.state().versions();
    let id_of = |removal: &Removal| removal.version.find(&versions);
    edit.prefetch(removals.iter().filter_map(id_of))?;
    // Going down from the second newest keeps the key's predecessor exact. The newest goes last, so only one version is promoted.
    let mut ordered: Vec<_> = removals.iter().enumerate().collect();
    ordered.sort_by_cached_key(|(_, removal)| {
        Reverse(id_of(removal).filter(|id| !edit.is_newest(*id)))
    });
    let mut outcomes = Vec::new();
    for (index, removal) in ordered {
        outcomes.push((index, remove(edit, key, removal)?));
    }
    outcomes.sort_by_key(|(index, _)| *index);
    Ok(outcomes.into_iter().map(|(_, outcome)| outcome).collect())
}

fn remove(
    edit: &mut VersionEdit<'_>,
    key: &ObjectKey,
    removal: &Removal,
) -> Result<Outcome, Missing> {
    let Removal { version, condition } = removal;
    let id = version.find(&edit.state().versions());
    let found = id.map(|id| edit.version(id)).transpose()?.flatten();
    let Some((id, found)) = id.zip(found) else {
        if *condition == WriteCondition::None && !version.is_foreign() {
            return Ok(Ok(Removed::default()));
        }
        return Ok(Err(version.unknown(key)));
    };
    if let Err(error) = check_condition(condition, Some(&found), key) {
        return Ok(Err(error));
    }
    let removed = Removed {
        is_marker: found.head.is_none(),
        head: found.head,
    };
    if removed.is_marker {
        edit.set_answer(WAS_MARKER.to_vec());
    }
    Ok(edit.remove(id)?.map(|()| removed).map_err(refuse_held))
}
