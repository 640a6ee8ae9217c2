//! Writes a user or a group together with its rights, for imports. It never exists with only some of its denials.

use super::change::IdentityResult;
use super::error::IdentityError;
use super::record::{Identity, IdentityKind, IdentityRef};
use super::rules::{NewIdentity, check_inline};
use super::store::{register, taken};
use crate::Catalog;
use ringfort_wire::task::boxed;

/// All that decides what a user or a group may do.
#[derive(Clone, Debug, Default)]
pub struct IdentityRights {
    /// Inline policies, as name and document.
    pub inline: Vec<(String, String)>,
    /// Managed policies.
    pub attached: Vec<IdentityRef>,
    /// A user's groups.
    pub groups: Vec<IdentityRef>,
}

impl Catalog {
    /// Creates a user or a group, or replaces the rights of the one with the same name and path.
    ///
    /// Once for a whole batch, the caller checks the account's limits and the names of standalone keys, and finally calls
    /// [`Catalog::settle_keys`].
    ///
    /// # Errors
    /// `AlreadyExists` if the name is in use under another path; `Invalid`, `LimitExceeded`; or if the register could not be changed.
    #[boxed]
    pub async fn put_identity(
        &self,
        account: &str,
        kind: IdentityKind,
        new: NewIdentity,
        mut rights: IdentityRights,
    ) -> IdentityResult<Identity> {
        self.check_document_levels(rights.inline.iter().map(|(_, text)| text.as_str()))?;
        rights.inline.sort();
        rights.attached.sort_by(|a, b| a.name.cmp(&b.name));
        rights.groups.sort_by(|a, b| a.name.cmp(&b.name));
        let mut created = self.new_identity(account, kind, new)?;
        let (name, path) = (created.name.clone(), created.path.clone());
        let taken = || taken(kind.name(), &name);
        let grant = |identity: &mut Identity| {
            if identity.path != path {
                return Err(taken());
            }
            identity.inline.clone_from(&rights.inline);
            identity.attached.clone_from(&rights.attached);
            identity.groups.clone_from(&rights.groups);
            check_inline(identity)
        };
        grant(&mut created)?;
        match self
            .insert(&register(account, kind.name(), &name), &created, taken)
            .await
        {
            Err(IdentityError::AlreadyExists(_)) => {
                self.change_identity((account, kind, &name), grant).await
            }
            inserted => inserted.map(|()| created),
        }
    }
}
