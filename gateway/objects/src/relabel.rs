//! Changes an object's tags, lock or ACL without writing a new version.

use crate::ObjectHandle;
use crate::mutation::check_condition;
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::Edited;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::S3Error;
use ringfort_s3::names::VersionId;
use ringfort_s3::not_found::no_such_key;
use ringfort_s3::object_lock::refuse_held;
use ringfort_types::id::InvocationDigest;
use ringfort_types::manifest::{KeyState, ObjectHead};

impl ObjectHandle<'_> {
    /// Applies `change` to the metadata of the named version, or else the newest, if `condition` holds. Returns the version's id.
    /// `change` may be called several times, and must return whether it changed anything.
    pub async fn relabel(
        &self,
        named: Option<&VersionId>,
        condition: &WriteCondition,
        invocation: Option<InvocationDigest>,
        change: impl Fn(&mut ObjectHead) -> Result<bool, S3Error> + Send + Sync,
    ) -> Result<VersionId, OperationError> {
        let imported = self.resolve_alias(named).await?;
        let changed = |found: KeyState| {
            check_condition(condition, Some(&found), self.key)?;
            let object = VersionId::of_state(&found).zip(found.head.as_deref());
            let (name, before) = object.ok_or_else(|| self.missing(Some(&found), named))?;
            let mut head = before.clone();
            if !change(&mut head)? {
                head = before.clone();
            }
            self.stamp_labels(&before.extensions, &mut head.extensions);
            Ok::<_, S3Error>((name, head))
        };

        let operation = self.coordinator().operation(invocation);
        let edited = self.commit_edit(operation, condition, |edit| {
            let versions = edit.state().versions();
            let id = match named {
                None => versions.newest.map(|newest| newest.id),
                Some(named) => imported.or_else(|| named.find(&versions)),
            };
            let mut found = None;
            if let Some(id) = id {
                edit.prefetch_to_amend(id)?;
                found = edit
                    .version(id)?
                    .filter(|it| named.is_none_or(|named| named.names(it)));
            }

            let (name, head) = match found.map(&changed) {
                Some(Ok(changed)) => changed,
                Some(Err(error)) => return Ok(Err(error)),
                None if named == Some(&VersionId::Null) && versions.newest.is_none() => {
                    return Ok(Err(no_such_key(self.key)));
                }
                None => return Ok(Err(self.missing(None, named))),
            };

            edit.set_answer(name.as_str().as_bytes().to_vec());
            let amended = edit.amend(head.version, head)?;
            Ok(amended.map(|()| name).map_err(refuse_held))
        });

        match edited.await? {
            Edited::Done(result) => Ok(result?),
            Edited::Repeated(answer) => Ok(VersionId::parse(&String::from_utf8_lossy(&answer))?),
        }
    }
}
