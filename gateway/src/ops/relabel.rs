//! Changes an object's tags, lock or access control list without writing a new version.
//!
//! Each change is one proposal on the key's register, whichever version it targets.

use super::store_object::check_condition;
use super::versions::refuse_missing;
use super::{RequestContext, no_such_key};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::Edited;
use ringfort_ring::register::versions::Version;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::S3Error;
use ringfort_s3::names::VersionId;
use ringfort_s3::object_lock::refuse_held;
use ringfort_types::id::{InvocationDigest, ObjectKey};
use ringfort_types::manifest::{KeyState, ObjectHead};

/// The result of changing an object: whether there is anything to write, or why the change is refused.
pub(super) type Changed = Result<bool, S3Error>;

/// Changes the object version that the request names, newest or older, if the condition holds. Returns that version.
pub(super) async fn relabel(
    call: &RequestContext,
    bucket: &Bucket,
    condition: &WriteCondition,
    invocation: Option<InvocationDigest>,
    change: impl Fn(&mut ObjectHead) -> Changed + Send + Sync,
) -> Result<VersionId, OperationError> {
    let (key, row, coordinator) = (call.object_key()?, call.row(bucket)?, call.coordinator());
    let (named, operation) = (
        call.routed.version.as_ref(),
        coordinator.operation(invocation),
    );
    let edited = coordinator.edit_versions(bucket.reference, &row, operation, |edit| {
        let versions = edit.state().versions();
        let id = match named {
            None => versions.newest.map(|newest| newest.id),
            Some(named) => named.find(&versions),
        };
        let mut found = None;
        if let Some(id) = id {
            edit.prefetch_to_amend(id)?;
            found = edit.version(id)?;
        }
        let Some(found) = found else {
            return Ok(Err(match named {
                Some(VersionId::Null) if versions.newest.is_none() => no_such_key(key),
                named => refuse_missing(call.routed.operation, key, None, named),
            }));
        };
        let (version, head) = match changed_object(call, key, condition, found, &change) {
            Ok(changed) => changed,
            Err(error) => return Ok(Err(error)),
        };
        let name = VersionId::of(version);
        edit.set_answer(name.as_str().as_bytes().to_vec());
        let amended = edit.amend(version.id, head)?;
        Ok(amended.map(|()| name).map_err(refuse_held))
    });
    match edited.await {
        Ok(Edited::Done(result)) => Ok(result?),
        Ok(Edited::Repeated(answer)) => Ok(VersionId::parse(&String::from_utf8_lossy(&answer))?),
        Err(error) if *condition != WriteCondition::None => {
            Err(OperationError::of_conditional(error))
        }
        Err(error) => Err(error.into()),
    }
}

/// The version in `found`, and its object after the change.
fn changed_object(
    call: &RequestContext,
    key: &ObjectKey,
    condition: &WriteCondition,
    found: KeyState,
    change: impl Fn(&mut ObjectHead) -> Changed,
) -> Result<(Version, ObjectHead), S3Error> {
    check_condition(condition, Some(&found), key)?;
    let (version, named) = (found.versions().newest, call.routed.version.as_ref());
    let Some((version, before)) = version.zip(found.head) else {
        return Err(refuse_missing(call.routed.operation, key, version, named));
    };
    let mut head = (*before).clone();
    Ok((version, if change(&mut head)? { head } else { *before }))
}
