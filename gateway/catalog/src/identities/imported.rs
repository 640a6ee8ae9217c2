//! Writes what is translated from another store. A user or a group gets its rights in one step, so it never has only some of its
//! denials.

use super::change::IdentityResult;
use super::error::IdentityError;
use super::record::{Identity, IdentityKind, ManagedPolicy};
use super::rules::{LINKS_MAX, NewIdentity, check_inline};
use super::store::{register, taken};
use crate::{Catalog, IdentityRef};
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
        super::rules::check_syntax(rights.inline.iter().map(|(_, text)| text.as_str()))?;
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

    /// Changes the rights of a user or a group in one step. The caller finally calls [`Catalog::settle_keys`].
    ///
    /// # Errors
    /// `NoSuchEntity`, `Invalid`, `LimitExceeded`; or if the register could not be changed.
    #[boxed]
    pub async fn edit_rights(
        &self,
        identity: &Identity,
        kind: IdentityKind,
        edit: &(dyn Fn(&mut IdentityRights) + Send + Sync),
    ) -> IdentityResult<Identity> {
        let change = |identity: &mut Identity| {
            let mut rights = IdentityRights {
                inline: identity.inline.clone(),
                attached: identity.attached.clone(),
                groups: identity.groups.clone(),
            };
            edit(&mut rights);
            super::rules::check_syntax(rights.inline.iter().map(|(_, text)| text.as_str()))?;
            rights.inline.sort();
            for links in [&mut rights.attached, &mut rights.groups] {
                links.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
                links.dedup();
                if links.len() > LINKS_MAX {
                    let why = format!("The limit of {LINKS_MAX} has been reached");
                    return Err(IdentityError::LimitExceeded(why));
                }
            }
            identity.inline = rights.inline;
            identity.attached = rights.attached;
            identity.groups = rights.groups;
            check_inline(identity)
        };
        let whose = (identity.account.as_str(), kind, identity.name.as_str());
        let pinned = self.pinned_to(identity, kind);
        pinned.change_identity(whose, change).await
    }

    /// Records what a policy's document was translated from, unless that document has been replaced meanwhile.
    ///
    /// # Errors
    /// `NoSuchEntity`; or if the register could not be changed.
    #[boxed]
    pub async fn set_policy_source(
        &self,
        policy: &ManagedPolicy,
        source: &str,
    ) -> IdentityResult<ManagedPolicy> {
        let change = |stored: &mut ManagedPolicy| {
            if stored.document() == policy.document() {
                stored.set_source(source);
            }
            Ok(())
        };
        let pinned = self.pinned_to_policy(policy);
        pinned
            .change_policy(&policy.account, &policy.name, change)
            .await
    }
}
