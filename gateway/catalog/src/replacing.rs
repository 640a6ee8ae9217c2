//! Writes of policies and limits that succeed only over the value that their client has seen.

use crate::{Bucket, Catalog, CatalogError, IdentityError};
use std::sync::Arc;

/// Why a conditional write was refused.
pub const CHANGED_MEANWHILE: &str =
    "Someone else has changed this meanwhile, so nothing was saved. Look at it again.";

/// The count and the bytes of a quota or of a rate limit. `None` is no limit.
type Limits = [Option<u64>; 2];

impl Catalog {
    /// A catalog that writes a policy or a limit only over this value; `None`: over any.
    ///
    /// An inline, managed or trust policy is its document, which is empty if the policy does not exist yet. A quota or a rate limit
    /// is `COUNT,BYTES`, where an empty part is no limit.
    #[must_use]
    pub fn replacing(mut self, seen: Option<&str>) -> Self {
        self.replaced = seen.map(Arc::from);
        self
    }

    fn may_replace(&self, stored: &str) -> bool {
        self.replaced.as_deref().is_none_or(|seen| seen == stored)
    }

    /// Call it within the change of the policy's record.
    pub(crate) fn check_replaced(&self, stored: &str) -> Result<(), IdentityError> {
        match self.may_replace(stored) {
            true => Ok(()),
            false => Err(IdentityError::AlreadyExists(CHANGED_MEANWHILE.to_owned())),
        }
    }

    /// Call it within the change of the limit's record, or write through [`Catalog::as_checked`]. A write that changes nothing
    /// passes, so that a client can repeat one that has failed half-way.
    pub(crate) fn check_replaced_limit(
        &self,
        stored: Limits,
        wanted: Limits,
    ) -> Result<(), CatalogError> {
        let parts = stored.map(|part| part.map(|it| it.to_string()).unwrap_or_default());
        match stored == wanted || self.may_replace(&parts.join(",")) {
            true => Ok(()),
            false => Err(CatalogError::InvalidState(CHANGED_MEANWHILE)),
        }
    }

    /// `bucket`, for a write that must fail if the settings have changed since the caller checked them.
    pub(crate) fn as_checked(&self, bucket: &Bucket) -> Bucket {
        let mut checked = bucket.clone();
        if self.replaced.is_some() {
            checked.required_generation = Some(bucket.reference.generation);
        }
        checked
    }
}
