//! Deletes the current object of a key, or removes versions permanently. Conditions and object locks are checked in the same
//! atomic write that makes the change, so a refused deletion changes nothing.

use crate::mutation::check_deletion;
use crate::quota::UsageDelta;
use crate::{KeyMutation, ObjectHandle, PendingChunks, SystemFor};
use futures_util::future::try_join_all;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Edited, IfHeld, Missing, OperationContext, Proposed, VersionEdit};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::{InvocationDigest, ObjectKey};
use ringfort_types::manifest::{KeyState, ObjectHead};
use ringfort_wire::task::boxed;
use std::cmp::Reverse;

/// The result that is stored for a deletion that removed a delete marker. A retry of the request reads this result, and so gives
/// the same response.
const WAS_MARKER: &[u8] = &[1];

/// A version to remove if the condition holds.
pub struct VersionRemoval {
    /// The version.
    pub version: VersionId,
    /// The condition that the version must meet.
    pub condition: WriteCondition,
}

/// The result of a deletion.
#[derive(Debug, Default)]
pub struct DeleteResult {
    /// The version that was removed, or the delete marker that was made.
    pub version: Option<VersionId>,
    /// Whether `version` is a delete marker.
    pub is_marker: bool,
    /// The metadata of the removed version, if it was an object and its space was freed.
    pub head: Option<Box<ObjectHead>>,
    /// Whether there was nothing to delete.
    pub was_absent: bool,
    /// Whether the key's null version was an object, which a new null marker destroys. `None` if that is unknown.
    pub had_null_object: Option<bool>,
}

impl DeleteResult {
    fn of_version(version: &VersionId, is_marker: bool) -> Self {
        Self {
            version: Some(version.clone()),
            is_marker,
            ..Self::default()
        }
    }

    fn of_absent(version: Option<&VersionId>) -> Self {
        Self {
            version: version.cloned(),
            was_absent: true,
            ..Self::default()
        }
    }
}

/// A removal whose version id has been looked up. If the client named the version by an id imported from another store,
/// `imported` is the corresponding internal id.
struct ResolvedRemoval<'a> {
    removal: &'a VersionRemoval,
    imported: Option<Ballot>,
}

impl ResolvedRemoval<'_> {
    fn stored_id(&self, edit: &VersionEdit<'_>) -> Option<Ballot> {
        self.imported
            .or_else(|| self.removal.version.find(&edit.state().versions()))
    }
}

/// How a removal treats protected versions.
pub(crate) struct RemovalRights {
    /// Whether the caller may remove a version that is under governance retention.
    pub(crate) bypasses_governance: bool,
    /// What to do if a snapshot still needs the version.
    pub(crate) if_held: IfHeld,
}

type RemovalResult = Result<DeleteResult, S3Error>;

impl ObjectHandle<'_> {
    /// Deletes the current object, or removes the named version. Succeeds even if it does not exist.
    #[boxed]
    pub async fn delete(
        &self,
        version: Option<&VersionId>,
        condition: &WriteCondition,
        bypasses_governance: bool,
    ) -> Result<DeleteResult, OperationError> {
        let invocation = self
            .invocation()
            .with_condition(condition)
            .with_version(version)
            .digest();
        let Some(version) = version else {
            return self.delete_current(condition, invocation).await;
        };

        if self.bucket.versioning != Versioning::Unversioned {
            let rights = RemovalRights {
                bypasses_governance,
                if_held: IfHeld::Refuse,
            };
            return self
                .remove_one(version, condition, rights, invocation)
                .await;
        }

        if never_existed(version, condition, self.key)? {
            // The cached bucket is unversioned, but versioning may have been enabled since, and then the version could exist.
            // Storage nodes would notice the stale bucket, but this path sends them nothing. So check explicitly.
            if self.objects.catalog.has_changed(self.bucket).await? {
                return Err(OperationError::BucketChanged);
            }
            Ok(DeleteResult::of_absent(Some(version)))
        } else {
            // The client asked to remove the null version. If versioning has been enabled meanwhile, `delete_current` would
            // reload the bucket and add a delete marker instead. `SystemFor` prevents that: it never reloads a bucket, so the
            // request fails with `BucketChanged` and starts over.
            let actor = SystemFor(self.actor.event_source());
            let object = self.objects.object(&actor, self.bucket, self.key);
            let mut deleted = object.delete_current(condition, invocation).await?;
            deleted.version = Some(version.clone());
            Ok(deleted)
        }
    }

    /// Carries out the first of `removals`, and as many more as fit into the same consensus write. Returns their results, in
    /// order. The bucket must be versioned.
    #[boxed]
    pub async fn delete_versions(
        &self,
        removals: &[VersionRemoval],
        bypasses_governance: bool,
    ) -> Result<Vec<RemovalResult>, OperationError> {
        let rights = RemovalRights {
            bypasses_governance,
            if_held: IfHeld::Refuse,
        };
        self.commit_removals(removals, &WriteCondition::None, rights, None)
            .await
    }

    #[boxed]
    pub(crate) async fn remove_one(
        &self,
        version: &VersionId,
        condition: &WriteCondition,
        rights: RemovalRights,
        invocation: Option<InvocationDigest>,
    ) -> Result<DeleteResult, OperationError> {
        let removals = [VersionRemoval {
            version: version.clone(),
            condition: condition.clone(),
        }];
        let removing = self.commit_removals(&removals, condition, rights, invocation);
        Ok(removing.await?.pop().ok_or(ErrorCode::InternalError)??)
    }

    async fn delete_current(
        &self,
        condition: &WriteCondition,
        invocation: Option<InvocationDigest>,
    ) -> Result<DeleteResult, OperationError> {
        let operation = self.coordinator().operation(invocation);
        let committed = self
            .commit(
                &operation,
                condition,
                &mut KeyMutation::Delete,
                PendingChunks::default(),
            )
            .await?;

        let (ballot, had_null_object) = match committed.outcome {
            Proposed::Written {
                ballot, replaced, ..
            } => (ballot, has_null_object(&replaced.unwrap_or_default())),
            Proposed::AlreadyDone { record, .. } => (record.ballot, None),
            Proposed::Refused(_) => return Ok(DeleteResult::of_absent(None)),
        };
        let marker = self
            .in_bucket(committed.reloaded.as_deref())
            .version_at(ballot);
        Ok(DeleteResult {
            is_marker: marker.is_some(),
            version: marker,
            had_null_object,
            ..DeleteResult::default()
        })
    }

    async fn commit_removals(
        &self,
        removals: &[VersionRemoval],
        condition: &WriteCondition,
        rights: RemovalRights,
        invocation: Option<InvocationDigest>,
    ) -> Result<Vec<RemovalResult>, OperationError> {
        let lookups: Vec<_> = removals
            .iter()
            .map(|it| self.resolve_alias(Some(&it.version)))
            .collect();
        let aliases = try_join_all(lookups).await?;
        let resolved: Vec<_> = removals
            .iter()
            .zip(aliases)
            .map(|(removal, imported)| ResolvedRemoval { removal, imported })
            .collect();

        let operation = OperationContext {
            bypasses_governance: rights.bypasses_governance,
            ..self.coordinator().operation(invocation)
        };
        let edited = self.commit_edit(operation, condition, |edit| {
            let count = removals.len().min(edit.removals_max());
            if rights.if_held == IfHeld::Hide {
                // A deleted version stays stored, but hidden, while a snapshot needs it. Use this write to free hidden versions
                // that are no longer needed. That limits a key to about one hidden version per snapshot, even if the lifecycle
                // job rarely runs.
                self.free_some(edit)?;
            }
            remove_all(edit, self, &resolved[..count], rights.if_held)
        });

        let results = match edited.await? {
            Edited::Done(results) => results,
            Edited::Repeated(answer) => {
                let first = removals.iter().take(1);
                first
                    .map(|it| Ok(DeleteResult::of_version(&it.version, answer == WAS_MARKER)))
                    .collect()
            }
        };

        for head in results.iter().flatten().filter_map(|it| it.head.as_ref()) {
            self.objects
                .quotas()
                .record(self.bucket, -UsageDelta::of_object(head.size));
        }
        Ok(results)
    }
}

/// Whether a key's null version is an object. `None` if that version is an older one: the key's state does not say whether it
/// still exists, or is a delete marker.
fn has_null_object(state: &KeyState) -> Option<bool> {
    let versions = state.versions();
    let is_current = state.head.is_some() && versions.newest.is_some_and(|it| it.is_null);
    versions.null.is_none().then_some(is_current)
}

/// Handles a request to delete `version` from an unversioned bucket. Returns `true` for any id other than `null`, because such a
/// bucket has only null versions. The deletion then succeeds without touching the object.
///
/// # Errors
/// Instead of returning `true`, fails with the error of [`VersionId::unknown`] if the request has a condition, or if the id is
/// not in Ringfort's format.
fn never_existed(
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

fn remove_all(
    edit: &mut VersionEdit<'_>,
    object: &ObjectHandle<'_>,
    removals: &[ResolvedRemoval<'_>],
    if_held: IfHeld,
) -> Result<Vec<RemovalResult>, Missing> {
    edit.prefetch(removals.iter().filter_map(|it| it.stored_id(edit)))?;
    // Remove the noncurrent versions first, from newer to older. The key's state points to the version just before the current
    // one. Removing that version moves the pointer one step back. In the opposite order, that step would lead to a version that
    // is already removed.
    //
    // Remove the current version last, so that an older version has to be promoted to current only once.
    let mut ordered: Vec<_> = removals.iter().enumerate().collect();
    ordered.sort_by_cached_key(|(_, removal)| {
        Reverse(removal.stored_id(edit).filter(|id| !edit.is_newest(*id)))
    });
    let mut outcomes = Vec::new();
    for (index, removal) in ordered {
        outcomes.push((index, remove(edit, object, removal, if_held)?));
    }
    outcomes.sort_by_key(|(index, _)| *index);
    Ok(outcomes.into_iter().map(|(_, outcome)| outcome).collect())
}

fn remove(
    edit: &mut VersionEdit<'_>,
    object: &ObjectHandle<'_>,
    resolved: &ResolvedRemoval<'_>,
    if_held: IfHeld,
) -> Result<RemovalResult, Missing> {
    let VersionRemoval { version, condition } = resolved.removal;
    let id = resolved.stored_id(edit);
    let found = id.map(|id| edit.version(id)).transpose()?.flatten();
    let Some((id, found)) = id.zip(found.filter(|it| version.names(it))) else {
        if *condition == WriteCondition::None && object.is_plausible(version) {
            return Ok(Ok(DeleteResult::of_absent(Some(version))));
        }
        return Ok(Err(object.missing(None, Some(version))));
    };
    if let Err(error) = check_deletion(condition, &found, object.key) {
        return Ok(Err(error));
    }

    let current = edit.is_newest(id).then(|| found.stamp().current());
    let stamp = current.unwrap_or(found.stamp());
    let mut removed = DeleteResult {
        version: Some(version.clone()),
        is_marker: found.head.is_none(),
        head: found.head,
        ..DeleteResult::default()
    };
    if removed.is_marker {
        edit.set_answer(WAS_MARKER.to_vec());
    }

    let mut outcome = Ok(());
    if let Err(held) = edit.remove_or(id, if_held)? {
        // The snapshot that protects this version may have been taken after `object.bucket` was loaded. So prefer the bucket in
        // the catalog's cache, which may be newer.
        let latest = (object.objects.catalog).remembered_bucket(&object.bucket.name);
        let bucket = latest.as_deref().unwrap_or(object.bucket);
        // A snapshot protects the version, so the deletion is normally refused.
        //
        // The snapshots in `of_site` are an exception. They were taken automatically while this cluster was the standby of a
        // failover pair, and the other cluster does not have them. If they blocked deletions, a request that succeeds before a
        // failover would fail after it. So if no other snapshot protects the version, allow the deletion, and keep the version
        // hidden for those snapshots.
        let of_site = &bucket.snapshots.notes.of_site;
        let all = bucket.snapshots.generations();
        let result = match stamp.holder(all.filter(|it| !of_site.contains(it))) {
            None if !of_site.is_empty() => edit.remove_or(id, IfHeld::Hide)?,
            _ => Err(held),
        };
        outcome = result.map_err(|held| bucket.refuse_held(held));
    }

    // A version that was only hidden still fills its quota, except in a pair. Each site there hides other versions, so clients
    // would find less room after a switch.
    let is_paired = object.bucket.follows_site() || object.bucket.has_site_rule();
    if edit.state().hides(id) {
        match is_paired {
            true => edit.stop_charging_hidden(),
            false => removed.head = None,
        }
    }
    Ok(outcome.map(|()| removed))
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
            never_existed(version, &condition, &key).map_err(|error| error.code)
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
