//! Resolves the version ids that clients send. Each version has exactly one id, so a client cannot evade a policy by naming the
//! same version differently.

use crate::ObjectHandle;
use ringfort_catalog::failure::OperationError;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::error::S3Error;
use ringfort_s3::names::VersionId;
use ringfort_s3::not_found::{found_marker, no_such_key};
use ringfort_types::alias::Alias;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::KeyState;
use ringfort_wire::task::boxed;

impl ObjectHandle<'_> {
    /// Translates a version id that was imported from another store into the internal version id. This also works for a recently
    /// removed version.
    ///
    /// Returns `None` without any read if the bucket has no imported ids.
    #[boxed]
    pub async fn resolve_alias(
        &self,
        named: Option<&VersionId>,
    ) -> Result<Option<Ballot>, OperationError> {
        match named {
            Some(named @ VersionId::Id(_)) if self.bucket.has_original_ids() => {
                let state = self.state().await?;
                self.resolve_alias_in(&state, named).await
            }
            _ => Ok(None),
        }
    }

    /// Like [`Self::resolve_alias`], for a caller that has already read the key's `state`.
    ///
    /// An alias is a stored row that maps an imported version id to an internal one. The newest version is found through `state`,
    /// and gets its alias only just before it is replaced.
    ///
    /// So `state` must be read before the alias. In the opposite order, the lookup could find no alias yet, a write could then
    /// replace the version, and `state` would no longer show it either.
    pub(crate) async fn resolve_alias_in(
        &self,
        state: &KeyState,
        named: &VersionId,
    ) -> Result<Option<Ballot>, OperationError> {
        if *named == VersionId::Null || !self.bucket.has_original_ids() {
            return Ok(None);
        }
        if named.names(state) {
            return Ok(state.versions().newest.map(|newest| newest.id));
        }
        let row = Alias::row_for(named.as_str());
        if let Some(removed) = state.removed_aliases().iter().find(|it| it.row == row) {
            return Ok(Some(removed.version));
        }
        let bucket = self.bucket.reference;
        let coordinator = self.coordinator();
        let row = RowKey::object(bucket.id, self.key.row_of(row));
        let read = coordinator.read::<KeyState>(bucket, &row, false).await?;
        Ok(read
            .state
            .and_then(|alias| alias.aliased_version().or(alias.formerly_aliased_version())))
    }

    /// Whether a version of this bucket could have the id.
    pub fn is_plausible(&self, named: &VersionId) -> bool {
        self.bucket.has_original_ids() || !named.is_foreign()
    }

    /// Returns the error for a lookup that found a delete marker or nothing.
    pub(crate) fn missing(&self, found: Option<&KeyState>, named: Option<&VersionId>) -> S3Error {
        match (found.and_then(|state| state.versions().newest), named) {
            (Some(marker), _) => {
                let id = VersionId::of(marker, found.and_then(KeyState::original_id));
                found_marker(
                    self.actor.operation(),
                    self.key,
                    &id,
                    marker.made_ms,
                    named.is_some(),
                )
            }
            (None, Some(named)) if self.is_plausible(named) => named.not_found(self.key),
            (None, Some(named)) => named.invalid(),
            (None, None) => no_such_key(self.key),
        }
    }
}
