//! Changes users, groups, their policies and tags. A change of rights is answered once every gateway enforces it. A change
//! whose answer was lost can be repeated.

use super::error::IdentityError;
use super::managed;
use super::record::{Identity, IdentityKind, ManagedPolicy};
use super::rules::{
    DISABLED_POLICY, LINKS_MAX, NewIdentity, check_document, check_inline, check_name, check_path,
    check_tags, is_same_tag, name_bytes_max,
};
use super::store::missing;
use crate::key_rules::draw_id;
use crate::{Catalog, CatalogError, IdentityRef};
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;

pub(super) use super::rules::POLICY_NAME_BYTES_MAX;

pub(super) type IdentityResult<T> = Result<T, IdentityError>;

impl Catalog {
    pub(super) fn new_id(&self, begin: &str) -> String {
        let mut random = [0; 17];
        self.coordinator.environment().fill(&mut random);
        format!("{begin}{}", draw_id(&random))
    }

    /// Completes a change of rights by waiting until every gateway enforces it. Waits even if there was nothing to change: an
    /// earlier attempt may have made the change and stopped before this step.
    pub(super) async fn settled<T>(&self, changed: IdentityResult<T>) -> IdentityResult<T> {
        match &changed {
            Ok(_) | Err(IdentityError::NoSuchEntity(_) | IdentityError::LimitExceeded(_)) => {
                self.settle_keys().await?;
            }
            Err(_) => {}
        }
        changed
    }

    /// Creates a user or a group, without any rights.
    ///
    /// # Errors
    /// `AlreadyExists`, `Invalid`; or if the register could not be changed.
    #[boxed]
    pub async fn create_identity(
        &self,
        account: &str,
        kind: IdentityKind,
        new: NewIdentity,
    ) -> IdentityResult<Identity> {
        let identity = self.new_identity(account, kind, new)?;
        self.check_homonyms(account, kind, &identity.name).await?;
        self.insert_identity(kind, &identity).await?;
        Ok(identity)
    }

    pub(super) fn new_identity(
        &self,
        account: &str,
        kind: IdentityKind,
        new: NewIdentity,
    ) -> IdentityResult<Identity> {
        check_name(kind.name(), &new.name, name_bytes_max(kind))?;
        let path = new.path.unwrap_or_else(|| "/".to_owned());
        check_path(&path)?;
        check_tags(&new.tags)?;
        let begin = match kind {
            IdentityKind::User => "AIDA",
            IdentityKind::Group => "AGPA",
            IdentityKind::Role => "AROA",
        };
        Ok(Identity {
            account: account.to_owned(),
            name: new.name,
            path,
            id: self.new_id(begin),
            created_ms: self.coordinator.environment().now_ms(),
            renames: 0,
            inline: Vec::new(),
            attached: Vec::new(),
            groups: Vec::new(),
            keys: Vec::new(),
            tags: new.tags,
            extensions: Extensions::new(),
        })
    }

    /// Sets tags on a user or a group, and removes the tags whose keys are in `gone`.
    ///
    /// # Errors
    /// `NoSuchEntity`, `Invalid`, `LimitExceeded`; or if the register could not be changed.
    #[boxed]
    pub async fn set_tags(
        &self,
        whose: (&str, IdentityKind, &str),
        new: &[(String, String)],
        gone: &[&str],
    ) -> IdentityResult<()> {
        let change = |identity: &mut Identity| change_tags(&mut identity.tags, new, gone);
        let changed = self.change_identity(whose, change).await;
        self.settled(changed).await.map(drop)
    }

    /// Sets and removes the tags of a managed policy. No decision depends on its tags.
    ///
    /// # Errors
    /// As [`Catalog::set_tags`].
    #[boxed]
    pub async fn set_policy_tags(
        &self,
        account: &str,
        name: &str,
        new: &[(String, String)],
        gone: &[&str],
    ) -> IdentityResult<()> {
        let change = |policy: &mut ManagedPolicy| change_tags(&mut policy.tags, new, gone);
        self.change_policy(account, name, change).await.map(drop)
    }

    /// The users that are in a group, by name.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn members(&self, group: &Identity) -> Result<Vec<Identity>, CatalogError> {
        let mut users = self.identities(&group.account, IdentityKind::User).await?;
        users.retain(|user| user.groups.iter().any(|link| link.id == group.id));
        Ok(users)
    }

    /// Adds a user to a group, or removes it.
    ///
    /// # Errors
    /// `NoSuchEntity`, `LimitExceeded`; or if a register could not be read or changed.
    #[boxed]
    pub async fn set_membership(
        &self,
        account: &str,
        user: &str,
        group: &str,
        is_member: bool,
    ) -> IdentityResult<()> {
        let group = self.identity(account, IdentityKind::Group, group).await?;
        let whose = (account, IdentityKind::User, user);
        let change = |user: &mut Identity| {
            user.groups.retain(|link| link.id != group.id);
            match is_member {
                true => link_in(&mut user.groups, &group.name, &group.id),
                false => Ok(()),
            }
        };
        let changed = self.change_identity(whose, change).await;
        self.settled(changed).await.map(drop)
    }

    /// Removes a user from a group. Returns why that had no effect, if so, for the answer and the audit log.
    ///
    /// # Errors
    /// As [`Catalog::set_membership`].
    #[boxed]
    pub async fn leave_group(
        &self,
        account: &str,
        (user, name): (&str, &str),
    ) -> IdentityResult<Option<&'static str>> {
        let group = self.identity(account, IdentityKind::Group, name).await?;
        let is_member = |user: Identity| group.has_member(&user);
        let was_member = is_member(self.identity(account, IdentityKind::User, user).await?);
        self.set_membership(account, user, name, false).await?;
        if is_member(self.identity(account, IdentityKind::User, user).await?) {
            let why = "a link keeps them in it: remove them from the provider's group too";
            return Ok(Some(why));
        }
        Ok((!was_member).then_some("they were no member, so nothing has changed"))
    }

    /// Gives a user or a group an inline policy, replacing any with the same name.
    ///
    /// # Errors
    /// `NoSuchEntity`, `MalformedPolicy`, `LimitExceeded`, `Invalid`; or if the register could not be changed.
    #[boxed]
    pub async fn put_inline(
        &self,
        whose: (&str, IdentityKind, &str),
        policy: &str,
        document: &str,
    ) -> IdentityResult<()> {
        check_name("policy", policy, POLICY_NAME_BYTES_MAX)?;
        check_document(document)?;
        let change = |identity: &mut Identity| {
            let inline = &mut identity.inline;
            let stored = inline.iter().find(|(name, _)| name == policy);
            self.check_replaced(stored.map_or("", |(_, document)| document))?;
            inline.retain(|(name, _)| name != policy);
            inline.push((policy.to_owned(), document.to_owned()));
            inline.sort();
            check_inline(identity)
        };
        let changed = self.change_identity(whose, change).await;
        self.settled(changed).await.map(drop)
    }

    /// Deletes an inline policy.
    ///
    /// # Errors
    /// `NoSuchEntity`; or if the register could not be changed.
    #[boxed]
    pub async fn delete_inline(
        &self,
        whose: (&str, IdentityKind, &str),
        policy: &str,
    ) -> IdentityResult<()> {
        let change = |identity: &mut Identity| {
            // Tools delete all of a user's policies before the user.
            if policy == DISABLED_POLICY {
                identity.require_deletable()?;
            }
            let before = identity.inline.len();
            identity.inline.retain(|(name, _)| name != policy);
            match identity.inline.len() < before {
                true => Ok(()),
                false => Err(missing("policy", policy)),
            }
        };
        let changed = self.change_identity(whose, change).await;
        self.settled(changed).await.map(drop)
    }

    /// The link to a managed policy: one of the account's, or one of AWS's.
    ///
    /// # Errors
    /// `NoSuchEntity`; or if the register could not be read.
    #[boxed]
    pub async fn link_to_policy(
        &self,
        account: &str,
        name: &str,
        is_of_aws: bool,
    ) -> IdentityResult<IdentityRef> {
        if is_of_aws {
            return managed::link_to(name).ok_or_else(|| missing("policy of AWS", name));
        }
        let policy = self.managed_policy(account, name).await?;
        Ok(policy.link())
    }

    /// Attaches a managed policy to a user or a group.
    ///
    /// # Errors
    /// `NoSuchEntity`, `LimitExceeded`; or if the register could not be changed.
    #[boxed]
    pub async fn attach(
        &self,
        whose: (&str, IdentityKind, &str),
        policy: &IdentityRef,
    ) -> IdentityResult<()> {
        let change = |identity: &mut Identity| {
            // Policies cannot be renamed, so any other with this name was deleted. AWS's may share a name with the account's.
            let is_gone = |link: &IdentityRef| {
                link.name == policy.name && link.is_of_aws() == policy.is_of_aws()
            };
            identity.attached.retain(|link| !is_gone(link));
            link_in(&mut identity.attached, &policy.name, &policy.id)
        };
        let changed = self.change_identity(whose, change).await;
        self.settled(changed).await.map(drop)
    }

    /// Detaches a managed policy.
    ///
    /// # Errors
    /// `NoSuchEntity` if it is not attached; or if the register could not be changed.
    #[boxed]
    pub async fn detach(
        &self,
        whose: (&str, IdentityKind, &str),
        policy: &IdentityRef,
    ) -> IdentityResult<()> {
        let change = |identity: &mut Identity| {
            let before = identity.attached.len();
            identity.attached.retain(|link| link != policy);
            match identity.attached.len() < before {
                true => Ok(()),
                false => Err(IdentityError::NoSuchEntity(format!(
                    "The policy {} is not attached to {}",
                    policy.name, identity.name
                ))),
            }
        };
        let changed = self.change_identity(whose, change).await;
        self.settled(changed).await.map(drop)
    }
}

/// Adds a link.
fn link_in(links: &mut Vec<IdentityRef>, name: &str, id: &str) -> IdentityResult<()> {
    let (name, id) = (name.to_owned(), id.to_owned());
    links.push(IdentityRef { name, id });
    links.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    match links.len() > LINKS_MAX {
        true => Err(IdentityError::LimitExceeded(format!(
            "The limit of {LINKS_MAX} has been reached"
        ))),
        false => Ok(()),
    }
}

fn change_tags(
    tags: &mut Vec<(String, String)>,
    new: &[(String, String)],
    gone: &[&str],
) -> IdentityResult<()> {
    check_tags(new)?;
    let is_new = |key: &str| new.iter().any(|(other, _)| is_same_tag(key, other));
    let is_gone = |key: &str| gone.iter().any(|other| is_same_tag(key, other));
    tags.retain(|(key, _)| !is_gone(key) && !is_new(key));
    tags.extend(new.iter().cloned());
    tags.sort();
    check_tags(tags)
}
