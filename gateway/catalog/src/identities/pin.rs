//! Ties a name to the id that a request was authorized for.
//!
//! Changes find their record by name. Between the authorization and the write, that name can pass to another user, group, role or
//! policy, whose path and tags the requester has no right to.

use super::error::IdentityError;
use super::record::{Identified, Identity, IdentityKind, ManagedPolicy};
use super::store::{POLICY, register};
use crate::Catalog;
use crate::state::PinnedName;
use std::sync::Arc;

impl Catalog {
    /// A catalog in which this identity's name means no other. Reading or changing a successor fails with `NoSuchEntity`.
    #[must_use]
    pub fn pinned_to(&self, identity: &Identity, kind: IdentityKind) -> Self {
        self.pinned(
            register(&identity.account, kind.name(), &identity.name),
            &identity.id,
        )
    }

    /// A catalog in which this managed policy's name means no other.
    #[must_use]
    pub fn pinned_to_policy(&self, policy: &ManagedPolicy) -> Self {
        self.pinned(register(&policy.account, POLICY, &policy.name), &policy.id)
    }

    /// A catalog that writes an inline, managed or trust policy only over this document; `None`: over any. An empty one stands for
    /// a policy that does not exist yet. For a quota or a rate limit, the document is that limit in JSON.
    #[must_use]
    pub fn replacing(mut self, document: Option<&str>) -> Self {
        self.replaced = document.map(Arc::from);
        self
    }

    /// See [`Catalog::replacing`]. Call it within the change of the record.
    pub(super) fn check_replaced(&self, stored: &str) -> Result<(), IdentityError> {
        let why = "Someone else has changed this policy meanwhile, so nothing was saved.";
        match self.replaced.as_deref().is_none_or(|seen| seen == stored) {
            true => Ok(()),
            false => Err(IdentityError::AlreadyExists(why.to_owned())),
        }
    }

    /// Returns `found`, or `None` if this register is pinned to a record with another id.
    pub(super) fn unless_replaced<T: Identified>(
        &self,
        register: &str,
        found: Option<T>,
    ) -> Option<T> {
        let pin = self.pin.as_deref().filter(|pin| pin.register == register);
        found.filter(|record| pin.is_none_or(|pin| pin.id == record.id()))
    }

    fn pinned(&self, register: String, id: &str) -> Self {
        let id = id.to_owned();
        Self {
            pin: Some(Arc::new(PinnedName { register, id })),
            ..self.clone()
        }
    }
}
