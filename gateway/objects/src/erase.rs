//! Deletes versions that a snapshot still holds. Such a version is hidden from the bucket at once, and freed when no snapshot
//! holds it any more (docs/internals/design/snapshots.md).

use crate::delete::RemovalRights;
use crate::{DeleteResult, ObjectHandle};
use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::{Edited, IfHeld, Missing, VersionEdit};
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::names::VersionId;
use ringfort_wire::task::boxed;

impl ObjectHandle<'_> {
    /// Removes a version, for example to apply a replicated deletion.
    ///
    /// If a snapshot still needs the version, the version is hidden instead. It then disappears from the bucket, but remains
    /// visible in the snapshot.
    #[boxed]
    pub async fn erase(
        &self,
        id: &VersionId,
        condition: &WriteCondition,
    ) -> Result<DeleteResult, OperationError> {
        self.erase_bypassing(id, condition, false).await
    }

    #[boxed]
    pub(crate) async fn erase_bypassing(
        &self,
        id: &VersionId,
        condition: &WriteCondition,
        bypasses_governance: bool,
    ) -> Result<DeleteResult, OperationError> {
        if !self.bucket.snapshots.notes.has_hidden {
            let deleted = self.delete(Some(id), condition, bypasses_governance).await;
            let is_held = matches!(&deleted, Err(OperationError::Refused(it)) if it.code == ErrorCode::AccessDenied);
            if !is_held || !self.objects.catalog.admit_hidden(self.bucket).await? {
                return deleted;
            }
        }
        let rights = RemovalRights {
            bypasses_governance,
            if_held: IfHeld::Hide,
        };
        self.remove_one(id, condition, rights, None).await
    }

    /// Frees the key's hidden versions, and returns their sizes. A hidden version is deleted but still stored.
    ///
    /// A version is kept while a snapshot shows it. It is also kept if it may belong to a snapshot whose record was lost in an
    /// `unsafe-recover`.
    #[boxed]
    pub async fn free_hidden(&self) -> Result<Vec<u64>, OperationError> {
        let mut freed = Vec::new();
        while !self.state().await?.hidden().is_empty() {
            let operation = self.coordinator().operation(None);
            let edit = self.commit_edit(operation, &WriteCondition::None, |it| self.free_some(it));
            match edit.await? {
                Edited::Done(sizes) if !sizes.is_empty() => freed.extend(sizes),
                Edited::Done(_) | Edited::Repeated(_) => break,
            }
        }
        Ok(freed)
    }

    pub(crate) fn free_some(&self, edit: &mut VersionEdit<'_>) -> Result<Vec<u64>, Missing> {
        let hidden = edit.state().hidden();
        let snapshots = &self.bucket.snapshots;
        let mut ids = Vec::from_iter(hidden.ids());
        ids.retain(|id| (hidden.stamp(*id)).is_some_and(|it| !snapshots.prevent_expiry(it)));
        ids.truncate(edit.removals_max());
        edit.prefetch(ids.iter().copied())?;
        let freed = ids.iter().filter_map(|id| edit.free(*id).transpose());
        freed.collect()
    }
}
