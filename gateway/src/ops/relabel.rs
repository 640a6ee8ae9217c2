//! Changes an object's tags and lock without writing a new version.
//!
//! Each change is one proposal on the key's register, whichever version it targets. For an older version it writes the row first,
//! and only if the key still has the value that the row was looked up by. So a version that is removed or becomes the newest in
//! between is never changed based on stale data.

use super::store_object::check_condition;
use super::versions::refuse_missing;
use super::{ATTEMPTS_MAX, Call, no_such_key, uploads};
use crate::catalog::Bucket;
use crate::coordinator::{
    BucketRef, Change, InlineBody, OperationContext, Proposed, RowWrite, Seen, WriteError,
};
use crate::exchange::Failure;
use crate::s3::condition::WriteCondition;
use crate::s3::error::{ErrorCode, S3Error};
use crate::s3::names::VersionId;
use crate::s3::object_lock::refuse_held;
use crate::s3::operation::Operation;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_wire::id::{InvocationDigest, ObjectKey, RowKey};
use ringfort_wire::manifest::{KeyState, ObjectHead};

/// The result of changing an object: whether there is anything to write, or why the change is refused.
pub(super) type Changed = Result<bool, S3Error>;

/// An older version as it was looked up.
struct Older {
    id: Ballot,
    /// The key's value at the lookup.
    key_state: KeyState,
    /// The row's value and its inline body.
    row: KeyState,
    body: Bytes,
}

enum No {
    /// This version needs no change: nothing to write.
    Same(VersionId),
    /// The target is an older version, which must be looked up against this value of the key.
    LookUp,
    Refused(S3Error),
}

/// Changes the object version that the request names, newest or older, if the condition holds. Returns that version.
pub(super) async fn relabel(
    call: &Call,
    bucket: &Bucket,
    condition: &WriteCondition,
    invocation: Option<InvocationDigest>,
    change: impl Fn(&mut ObjectHead) -> Changed + Send + Sync,
) -> Result<VersionId, Failure> {
    let named = (call.object_key()?, call.routed.version.as_ref());
    relabel_version(call, bucket, named, condition, invocation, change).await
}

/// The same for a version of any key.
pub(super) async fn relabel_version(
    call: &Call,
    bucket: &Bucket,
    (key, named): (&ObjectKey, Option<&VersionId>),
    condition: &WriteCondition,
    invocation: Option<InvocationDigest>,
    change: impl Fn(&mut ObjectHead) -> Changed + Send + Sync,
) -> Result<VersionId, Failure> {
    let operation = call.coordinator().operation(invocation);
    let wanted = Wanted {
        operation: call.routed.operation,
        bucket: bucket.reference,
        key,
        named,
        condition,
        change,
    };
    let mut older = None;
    for _ in 0..ATTEMPTS_MAX {
        match propose(call, &operation, &wanted, older.as_ref()).await? {
            Ok(version) => return Ok(version),
            Err(No::LookUp) => older = look_up(call, bucket, key, wanted.named).await?,
            Err(No::Refused(error)) => return Err(error.into()),
            Err(No::Same(version)) => return Ok(version),
        }
    }
    Err(match condition {
        WriteCondition::None => ErrorCode::SlowDown.into(),
        _ => ErrorCode::ConditionalRequestConflict.into(),
    })
}

async fn propose<F: Fn(&mut ObjectHead) -> Changed + Send + Sync>(
    call: &Call,
    operation: &OperationContext,
    wanted: &Wanted<'_, F>,
    older: Option<&Older>,
) -> Result<Result<VersionId, No>, Failure> {
    let reference = wanted.bucket;
    let now_ms = call.now_ms();
    let decide = |seen: Seen<'_, KeyState>| match wanted.decide(&seen, older, now_ms) {
        Ok(write) => write,
        Err(no) => Change::Refuse(no),
    };
    let row = RowKey::object(reference.id, wanted.key.clone());
    let coordinator = call.coordinator();
    let proposed = coordinator
        .propose(reference, &row, operation, decide)
        .await;
    let answer = match proposed {
        // What was replaced has the same chunks.
        Ok(Proposed::Written { state, .. }) => {
            let record = state.operations.find(operation.id.id);
            record
                .map(|record| record.answer.clone())
                .unwrap_or_default()
        }
        Ok(Proposed::AlreadyDone { record, .. }) => record.answer,
        Ok(Proposed::Refused(no)) => return Ok(Err(no)),
        Err(error @ WriteError::BucketChanged) => return Err(error.into()),
        // The row may have been written, although its key was not.
        Err(error) if older.is_some() => {
            return Err(WriteError::OutcomeUnknown(error.to_string()).into());
        }
        Err(error) if *wanted.condition != WriteCondition::None => {
            return Err(Failure::of_conditional(error));
        }
        Err(error) => return Err(error.into()),
    };
    Ok(Ok(VersionId::parse(&String::from_utf8_lossy(&answer))?))
}

/// Reads the key and the named version's row; `None`: it has no row, because it is the newest or gone.
async fn look_up(
    call: &Call,
    bucket: &Bucket,
    key: &ObjectKey,
    named: Option<&VersionId>,
) -> Result<Option<Older>, Failure> {
    let (coordinator, reference) = (call.coordinator(), bucket.reference);
    let row = RowKey::object(reference.id, key.clone());
    let read = coordinator.read::<KeyState>(reference, &row, false).await?;
    let key_state = read.state.unwrap_or_default();
    let versions = key_state.versions();
    let id = named.and_then(|named| named.find(&versions));
    let Some(id) = id.filter(|id| versions.counts_row(*id)) else {
        return Ok(None);
    };
    let row = RowKey::object(reference.id, key.row_of(id));
    let read = coordinator.read::<KeyState>(reference, &row, true).await?;
    Ok(Some(Older {
        id,
        key_state,
        row: read.state.unwrap_or_default(),
        body: read.body,
    }))
}

/// Which object to change, and how.
struct Wanted<'a, F> {
    operation: Operation,
    bucket: BucketRef,
    key: &'a ObjectKey,
    named: Option<&'a VersionId>,
    condition: &'a WriteCondition,
    change: F,
}

impl<F: Fn(&mut ObjectHead) -> Changed> Wanted<'_, F> {
    /// Changes the object in a value of the key or of a row. Returns its version.
    fn apply(&self, state: &mut KeyState) -> Result<VersionId, No> {
        let newest = state.versions().newest;
        let Some((head, version)) = state.head.as_mut().zip(newest) else {
            return Err(No::Refused(match self.named {
                Some(VersionId::Null) if state.versions().is_empty() => no_such_key(self.key),
                named => refuse_missing(self.operation, self.key, newest, named),
            }));
        };
        match (self.change)(head) {
            Ok(true) => Ok(VersionId::of(version)),
            Ok(false) => Err(No::Same(VersionId::of(version))),
            Err(error) => Err(No::Refused(error)),
        }
    }

    fn decide(
        &self,
        seen: &Seen<'_, KeyState>,
        older: Option<&Older>,
        now_ms: u64,
    ) -> Result<Change<KeyState, No>, No> {
        let mut state = seen.state.cloned().unwrap_or_default();
        let versions = state.versions();
        let id = match self.named {
            None => versions.newest.map(|newest| newest.id),
            Some(named) => named.find(&versions),
        };
        let is_newest = id == versions.newest.map(|newest| newest.id);
        let mut rows = Vec::new();
        let version = if is_newest {
            check_condition(self.condition, seen.state, self.key).map_err(No::Refused)?;
            self.apply(&mut state)?
        } else {
            let id = id.filter(|id| versions.counts_row(*id));
            let Some(id) = id else {
                return Err(No::Refused(refuse_missing(
                    self.operation,
                    self.key,
                    None,
                    self.named,
                )));
            };
            let older = older.filter(|older| older.id == id && older.key_state == state);
            let older = older.ok_or(No::LookUp)?;
            check_condition(self.condition, Some(&older.row), self.key).map_err(No::Refused)?;
            let mut row = older.row.clone();
            // Even if the row has the change already, its key may not: the row's writer may have died.
            let version = match self.apply(&mut row) {
                Ok(version) | Err(No::Same(version)) => version,
                Err(no) => return Err(no),
            };
            // For the newest version, this is checked with the key's own value.
            row.keep_lock(&older.row, now_ms)
                .map_err(|held| No::Refused(refuse_held(held)))?;
            rows.push(RowWrite {
                row: RowKey::object(self.bucket.id, self.key.row_of(id)),
                state: row.encode(),
                body: match older.body.is_empty() {
                    true => InlineBody::None,
                    false => InlineBody::New(older.body.clone()),
                },
            });
            version
        };
        uploads::trim_ended(&mut state, now_ms);
        let write = Change::Write {
            body: uploads::body_kept(&state),
            state,
            answer: version.as_str().as_bytes().to_vec(),
        };
        Ok(match rows.is_empty() {
            true => write,
            false => Change::WriteBehind {
                rows,
                then: Box::new(write),
            },
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::hlc::Timestamp;
    use ringfort_ring::register::versions::{Version, Versions};
    use ringfort_wire::id::UploadId;
    use ringfort_wire::manifest::{BodyOwner, BodyPlace};

    fn at(ms: u64) -> Ballot {
        Ballot::last_at(Timestamp::from_ms(ms))
    }

    /// A key, or the row of an older version, whose newest version was made then.
    fn holds(ms: u64) -> KeyState {
        let mut state = KeyState {
            head: Some(Box::new(ObjectHead {
                version: at(ms),
                owner: BodyOwner::Upload(UploadId([1; 16])),
                modified_ms: ms,
                size: 1,
                etag: format!("e{ms}"),
                headers: Vec::new(),
                metadata: Vec::new(),
                checksums: Vec::new(),
                part_count: 0,
                body: BodyPlace::Inline,
                extensions: Vec::new(),
            })),
            ..KeyState::default()
        };
        state.set_versions(Versions {
            newest: Some(Version {
                id: at(ms),
                is_null: false,
                made_ms: ms,
            }),
            ..Versions::default()
        });
        state
    }

    /// What becomes of a key when `named` is to be called "new", and what it was looked up by.
    fn decide(
        state: &KeyState,
        named: Option<u64>,
        older: Option<&Older>,
        condition: &WriteCondition,
    ) -> Result<Change<KeyState, No>, No> {
        let key = ObjectKey::parse("k").unwrap();
        let named = named.map(|ms| VersionId::of(holds(ms).versions().newest.unwrap()));
        let wanted = Wanted {
            operation: Operation::PutObjectTagging,
            bucket: BucketRef::SYSTEM,
            key: &key,
            named: named.as_ref(),
            condition,
            change: |head: &mut ObjectHead| {
                let is_other = head.etag != "new";
                head.etag = "new".to_owned();
                Ok(is_other)
            },
        };
        let seen = Seen {
            state: Some(state),
            ballot: at(100),
            accepted: at(9),
        };
        wanted.decide(&seen, older, 100)
    }

    #[test]
    fn the_newest_version_is_changed_in_place() {
        let any = WriteCondition::None;
        for named in [None, Some(9)] {
            let Ok(Change::Write { state, body, .. }) = decide(&holds(9), named, None, &any) else {
                panic!("not written");
            };
            assert_eq!(state.head.as_ref().unwrap().etag, "new");
            assert_eq!(state.versions(), holds(9).versions());
            assert_eq!(body, InlineBody::Keep);
            let again = decide(&state, named, None, &any);
            assert!(matches!(again, Err(No::Same(_))));
        }
        let refused = decide(&holds(9), None, None, &WriteCondition::if_match("other"));
        assert!(
            matches!(refused, Err(No::Refused(error)) if error.code == ErrorCode::PreconditionFailed)
        );
    }

    #[test]
    fn an_older_version_is_changed_only_over_what_it_was_looked_up_by() {
        let any = WriteCondition::None;
        assert!(matches!(
            decide(&holds(9), Some(5), None, &any),
            Err(No::LookUp)
        ));
        let older = Older {
            id: at(5),
            key_state: holds(9),
            row: holds(5),
            body: Bytes::from_static(b"x"),
        };
        let Ok(Change::WriteBehind { rows, then }) = decide(&holds(9), Some(5), Some(&older), &any)
        else {
            panic!("not written");
        };
        let row = KeyState::decode(&rows[0].state).unwrap();
        assert_eq!(row.head.unwrap().etag, "new");
        assert_eq!(rows[0].body, InlineBody::New(Bytes::from_static(b"x")));
        assert!(matches!(*then, Change::Write { state, .. } if state == holds(9)));
        // Another version has been put in front since.
        let changed = decide(&holds(10), Some(5), Some(&older), &any);
        assert!(matches!(changed, Err(No::LookUp)));
        // It was removed since.
        let mut removed = holds(9);
        removed.set_versions(removed.versions().remove(at(5), None).next);
        let gone = decide(&removed, Some(5), Some(&older), &any);
        assert!(matches!(gone, Err(No::Refused(error)) if error.code == ErrorCode::NoSuchVersion));
    }
}
