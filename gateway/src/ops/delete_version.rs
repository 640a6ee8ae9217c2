//! Permanently removes one version. If it is the newest, the previous version takes its place in the same proposal.

use super::object_lock::end_governance;
use super::store_object::check_condition;
use super::versions::delete_gone;
use super::{ATTEMPTS_MAX, Call, uploads};
use crate::catalog::Bucket;
use crate::coordinator::{
    Change, InlineBody, OperationContext, Proposed, Seen, behind_rows, is_untidy,
};
use crate::exchange::Failure;
use crate::quota::Growth;
use crate::s3::condition::WriteCondition;
use crate::s3::error::{ErrorCode, S3Error};
use crate::s3::names::VersionId;
use crate::s3::object_lock::refuse_held;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::lock::{Held, Lock, Mode};
use ringfort_wire::id::{InvocationDigest, ObjectKey, RowKey};
use ringfort_wire::locks::lock;
use ringfort_wire::manifest::{KeyState, ObjectHead};
use ringfort_wire::versions::Predecessor;
use std::sync::Arc;

/// What was removed.
pub(super) struct Removed {
    /// Whether it was a delete marker.
    pub(super) is_marker: bool,
}

/// A version to remove, and what its lookup found.
struct Target {
    id: Ballot,
    /// The key's value at the lookup.
    key_state: KeyState,
    /// The object to remove; `None`: a delete marker.
    head: Option<Box<ObjectHead>>,
    predecessor: Option<Predecessor>,
    /// The version that replaces it if it is the newest: its row's value and its inline body.
    before: Option<(KeyState, Bytes)>,
}

impl Target {
    fn is_newest(&self) -> bool {
        self.key_state.versions().newest.map(|newest| newest.id) == Some(self.id)
    }

    fn lock(&self) -> Lock {
        let head = self.head.as_ref();
        head.map_or_else(Lock::default, |head| lock(&head.extensions))
    }
}

/// The result of looking up a version.
enum Look {
    There(Box<Target>),
    Gone,
    /// Another null version has replaced the one being looked up.
    Changed,
}

enum No {
    /// The key has changed since the version was looked up.
    Changed,
    Held(Held),
    Refused(S3Error),
}

/// Removes a version of a key in a versioned bucket. A missing version counts as removed.
pub(super) async fn delete_version(
    call: &Call,
    bucket: &Bucket,
    key: &ObjectKey,
    named: &VersionId,
    condition: &WriteCondition,
    invocation: Option<InvocationDigest>,
) -> Result<Removed, Failure> {
    let mut operation = call.coordinator().operation(invocation);
    for _ in 0..ATTEMPTS_MAX {
        let began = tokio::time::Instant::now();
        let look = find_target(call, bucket, key, named).await?;
        // A search through many deleted versions must not use up the proposal's time.
        operation.deadline += began.elapsed();
        let target = match look {
            Look::There(target) => target,
            Look::Changed => continue,
            Look::Gone if *condition == WriteCondition::None && !named.is_foreign() => {
                return Ok(Removed { is_marker: false });
            }
            Look::Gone => return was_removed(call, bucket, key, named, &operation).await,
        };
        match propose(call, bucket, key, condition, &operation, &target).await? {
            Ok(()) => {
                if let Some(head) = &target.head {
                    let gone = -Growth::of_object(head.size);
                    call.gateway.quotas().note(bucket, gone);
                }
                return Ok(Removed {
                    is_marker: target.head.is_none(),
                });
            }
            Err(No::Changed) => {}
            Err(No::Held(Held::Retention(Mode::Governance))) if call.bypasses_governance()? => {
                end_governance(call, bucket, key, named).await?;
            }
            Err(No::Held(held)) => return Err(refuse_held(held).into()),
            Err(No::Refused(error)) => return Err(error.into()),
        }
    }
    Err(match condition {
        WriteCondition::None => ErrorCode::SlowDown.into(),
        _ => ErrorCode::ConditionalRequestConflict.into(),
    })
}

/// A condition on a missing version: it held if this same request removed the version earlier.
async fn was_removed(
    call: &Call,
    bucket: &Bucket,
    key: &ObjectKey,
    named: &VersionId,
    operation: &OperationContext,
) -> Result<Removed, Failure> {
    let row = RowKey::object(bucket.reference.id, key.clone());
    let unknown = |_: Seen<'_, KeyState>| Change::Refuse(named.unknown(key));
    let proposed = call.coordinator();
    let proposed = proposed.propose(bucket.reference, &row, operation, unknown);
    match proposed.await? {
        Proposed::AlreadyDone { .. } => Ok(Removed { is_marker: false }),
        Proposed::Refused(error) => Err(error.into()),
        Proposed::Written { .. } => Err(ErrorCode::InternalError.into()),
    }
}

async fn find_target(
    call: &Call,
    bucket: &Bucket,
    key: &ObjectKey,
    named: &VersionId,
) -> Result<Look, Failure> {
    let coordinator = call.coordinator();
    let row = RowKey::object(bucket.reference.id, key.clone());
    let read = coordinator
        .read::<KeyState>(bucket.reference, &row, false)
        .await?;
    let key_state = read.state.unwrap_or_default();
    let versions = key_state.versions();
    let Some(id) = named.find(&versions) else {
        return Ok(Look::Gone);
    };
    if versions.newest.is_some_and(|newest| newest.id == id) {
        let before = coordinator
            .second_newest(bucket.reference, key, &key_state)
            .await?;
        return Ok(Look::There(Box::new(Target {
            id,
            head: key_state.head.clone(),
            predecessor: key_state.predecessor(),
            key_state,
            before,
        })));
    }
    if !versions.counts_row(id) {
        return Ok(Look::Gone);
    }
    let row = RowKey::object(bucket.reference.id, key.row_of(id));
    let read = coordinator.read::<KeyState>(bucket.reference, &row, false);
    let state = read.await?.state.unwrap_or_default();
    Ok(match state.versions().newest {
        Some(_) => Look::There(Box::new(Target {
            id,
            key_state,
            predecessor: state.predecessor(),
            head: state.head,
            before: None,
        })),
        None if *named == VersionId::Null => Look::Changed,
        None => Look::Gone,
    })
}

async fn propose(
    call: &Call,
    bucket: &Bucket,
    key: &ObjectKey,
    condition: &WriteCondition,
    operation: &OperationContext,
    target: &Target,
) -> Result<Result<(), No>, Failure> {
    let row = RowKey::object(bucket.reference.id, key.clone());
    let now_ms = call.now_ms();
    let is_newest = target.is_newest();
    let decide = |seen: Seen<'_, KeyState>| {
        let mut state = seen.state.cloned().unwrap_or_default();
        let versions = state.versions();
        let is_newest_now = versions.newest.map(|newest| newest.id) == Some(target.id);
        // The version before the newest, and the lock of an older one, were looked up against that exact value. Without locks,
        // nothing else in it matters.
        let must_be_same = is_newest || bucket.lock.is_some();
        if is_newest_now != is_newest || (must_be_same && state != target.key_state) {
            return Change::Refuse(No::Changed);
        }
        let found = KeyState {
            head: target.head.clone(),
            ..KeyState::default()
        };
        if let Err(error) = check_condition(condition, Some(&found), key) {
            return Change::Refuse(No::Refused(error));
        }
        let ended_ms = match target.lock().removal(now_ms) {
            Ok(ended_ms) => ended_ms,
            Err(held) => return Change::Refuse(No::Held(held)),
        };
        let before = target.before.as_ref();
        let newest = before.and_then(|(state, _)| state.versions().newest);
        let change = versions.remove(target.id, newest);
        let body = match (is_newest, before) {
            (false, _) => uploads::body_kept(&state),
            (true, Some((_, body))) if !body.is_empty() => InlineBody::New(body.clone()),
            (true, _) => InlineBody::None,
        };
        let predecessor = match state.predecessor() {
            _ if is_newest => before.and_then(|(state, _)| state.predecessor()),
            Some(own) if own.id == Some(target.id) => Some(Predecessor {
                id: target.predecessor.unwrap_or(own).id,
                ..own
            }),
            own => own,
        };
        if is_newest {
            state.head = before.and_then(|(state, _)| state.head.clone());
        }
        state.set_versions(change.next);
        state.set_predecessor(predecessor);
        state.wait_until(ended_ms);
        uploads::trim_ended(&mut state, now_ms);
        let write = Change::Write {
            state,
            body,
            answer: Vec::new(),
        };
        behind_rows(&row, &seen, &change, write)
    };
    let proposed = call
        .coordinator()
        .propose(bucket.reference, &row, operation, decide)
        .await;
    match proposed {
        Ok(Proposed::Written {
            state, replaced, ..
        }) => {
            tidy_later(call, bucket, &row, &state);
            delete_gone(call, bucket, key, &state, replaced);
            Ok(Ok(()))
        }
        Ok(Proposed::AlreadyDone { .. }) => Ok(Ok(())),
        Ok(Proposed::Refused(no)) => Ok(Err(no)),
        Err(error) if *condition != WriteCondition::None => Err(Failure::of_conditional(error)),
        Err(error) => Err(error.into()),
    }
}

/// A key without versions still names the last one removed.
fn tidy_later(call: &Call, bucket: &Bucket, row: &RowKey, state: &KeyState) {
    if !is_untidy(&state.versions()) {
        return;
    }
    let coordinator = Arc::clone(call.coordinator());
    let (bucket, row) = (bucket.reference, row.clone());
    tokio::spawn(async move {
        if let Err(error) = coordinator.tidy_key(bucket, &row).await {
            tracing::debug!(%error, "cannot remove a key without versions; garbage collection will");
        }
    });
}
