//! Changes of users, groups, managed policies and the keys of users. Each that takes or gives rights is answered once every
//! gateway goes by it. One whose answer was lost can be repeated.

use super::error::IdentityError;
use super::managed;
use super::record::{Identity, KeyTerms, Kind, Link, ManagedPolicy, PolicyVersion};
use super::rules::{
    KEYS_MAX, LINKS_MAX, NewIdentity, VERSIONS_MAX, check_document, check_inline, check_name,
    check_path, check_tags, is_same_tag, name_bytes_max,
};
use super::store::missing;
use crate::catalog::key_rules::draw_id;
use crate::catalog::{AccessKey, Catalog, CatalogError, NewKey, Role};
use ringfort_wire::manifest::Extensions;

pub(super) const POLICY_NAME_BYTES_MAX: usize = 128;

type Done<T> = Result<T, IdentityError>;

impl Catalog {
    fn new_id(&self, begin: &str) -> String {
        let mut random = [0; 17];
        self.coordinator.environment().fill(&mut random);
        format!("{begin}{}", draw_id(&random))
    }

    /// Ends a change of rights: every gateway goes by it. Also where there was nothing to change, for an earlier try may have made
    /// the change, and ended before this.
    pub(super) async fn settled<T>(&self, changed: Done<T>) -> Done<T> {
        match &changed {
            Ok(_) | Err(IdentityError::NoSuchEntity(_) | IdentityError::LimitExceeded(_)) => {
                self.settle_keys().await?;
            }
            Err(_) => {}
        }
        changed
    }

    /// Makes a user or a group, without any rights.
    ///
    /// # Errors
    /// `AlreadyExists`, `Invalid`; or where the register could not be changed.
    pub async fn create_identity(
        &self,
        account: &str,
        kind: Kind,
        new: NewIdentity,
    ) -> Done<Identity> {
        let identity = self.new_identity(account, kind, new)?;
        self.check_homonyms(account, kind, &identity.name).await?;
        self.insert_identity(kind, &identity).await?;
        Ok(identity)
    }

    pub(super) fn new_identity(
        &self,
        account: &str,
        kind: Kind,
        new: NewIdentity,
    ) -> Done<Identity> {
        check_name(kind.name(), &new.name, name_bytes_max(kind))?;
        let path = new.path.unwrap_or_else(|| "/".to_owned());
        check_path(&path)?;
        check_tags(&new.tags)?;
        let begin = match kind {
            Kind::User => "AIDA",
            Kind::Group => "AGPA",
            Kind::Role => "AROA",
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

    /// Sets tags of a user or a group, and removes those of the keys in `gone`.
    ///
    /// # Errors
    /// `NoSuchEntity`, `Invalid`, `LimitExceeded`; or where the register could not be changed.
    pub async fn set_tags(
        &self,
        whose: (&str, Kind, &str),
        new: &[(String, String)],
        gone: &[&str],
    ) -> Done<()> {
        let change = |identity: &mut Identity| change_tags(&mut identity.tags, new, gone);
        let changed = self.change_identity(whose, change).await;
        self.settled(changed).await.map(drop)
    }

    /// The same of a managed policy. Nothing goes by them.
    ///
    /// # Errors
    /// As [`Catalog::set_tags`].
    pub async fn set_policy_tags(
        &self,
        account: &str,
        name: &str,
        new: &[(String, String)],
        gone: &[&str],
    ) -> Done<()> {
        let change = |policy: &mut ManagedPolicy| change_tags(&mut policy.tags, new, gone);
        self.change_policy(account, name, change).await.map(drop)
    }

    /// The users that are in a group, by name.
    ///
    /// # Errors
    /// Where a register could not be read.
    pub async fn members(&self, group: &Identity) -> Result<Vec<Identity>, CatalogError> {
        let mut users = self.identities(&group.account, Kind::User).await?;
        users.retain(|user| user.groups.iter().any(|link| link.id == group.id));
        Ok(users)
    }

    /// Puts a user into a group, or takes it out.
    ///
    /// # Errors
    /// `NoSuchEntity`, `LimitExceeded`; or where a register could not be read or changed.
    pub async fn set_membership(
        &self,
        account: &str,
        user: &str,
        group: &str,
        is_member: bool,
    ) -> Done<()> {
        let group = self.identity(account, Kind::Group, group).await?;
        let whose = (account, Kind::User, user);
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

    /// Gives a user or a group a policy of its own, in place of one of the same name.
    ///
    /// # Errors
    /// `NoSuchEntity`, `MalformedPolicy`, `LimitExceeded`, `Invalid`; or where the register could not be changed.
    pub async fn put_inline(
        &self,
        whose: (&str, Kind, &str),
        policy: &str,
        document: &str,
    ) -> Done<()> {
        check_name("policy", policy, POLICY_NAME_BYTES_MAX)?;
        check_document(document)?;
        let change = |identity: &mut Identity| {
            let inline = &mut identity.inline;
            inline.retain(|(name, _)| name != policy);
            inline.push((policy.to_owned(), document.to_owned()));
            inline.sort();
            check_inline(identity)
        };
        let changed = self.change_identity(whose, change).await;
        self.settled(changed).await.map(drop)
    }

    /// Takes such a policy away.
    ///
    /// # Errors
    /// `NoSuchEntity`; or where the register could not be changed.
    pub async fn delete_inline(&self, whose: (&str, Kind, &str), policy: &str) -> Done<()> {
        let change = |identity: &mut Identity| {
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

    /// The link to a managed policy: one of the account's, or of AWS's.
    ///
    /// # Errors
    /// `NoSuchEntity`; or where the register could not be read.
    pub async fn link_to_policy(&self, account: &str, name: &str, is_of_aws: bool) -> Done<Link> {
        if is_of_aws {
            return managed::link_to(name).ok_or_else(|| missing("policy of AWS", name));
        }
        let policy = self.managed_policy(account, name).await?;
        Ok(Link {
            name: policy.name,
            id: policy.id,
        })
    }

    /// Attaches a managed policy to a user or a group.
    ///
    /// # Errors
    /// `NoSuchEntity`, `LimitExceeded`; or where the register could not be changed.
    pub async fn attach(&self, whose: (&str, Kind, &str), policy: &Link) -> Done<()> {
        let change = |identity: &mut Identity| {
            // A policy cannot be renamed, so another one of this name is gone. AWS's may share a name with the account's.
            let is_gone =
                |link: &Link| link.name == policy.name && link.is_of_aws() == policy.is_of_aws();
            identity.attached.retain(|link| !is_gone(link));
            link_in(&mut identity.attached, &policy.name, &policy.id)
        };
        let changed = self.change_identity(whose, change).await;
        self.settled(changed).await.map(drop)
    }

    /// Detaches a managed policy.
    ///
    /// # Errors
    /// `NoSuchEntity` where it is not attached; or where the register could not be changed.
    pub async fn detach(&self, whose: (&str, Kind, &str), policy: &Link) -> Done<()> {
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

    /// Makes a managed policy.
    ///
    /// # Errors
    /// `AlreadyExists`, `MalformedPolicy`, `Invalid`; or where the register could not be changed.
    pub async fn create_policy(
        &self,
        account: &str,
        new: NewIdentity,
        description: &str,
        document: &str,
    ) -> Done<ManagedPolicy> {
        check_name("policy", &new.name, POLICY_NAME_BYTES_MAX)?;
        let path = new.path.unwrap_or_else(|| "/".to_owned());
        check_path(&path)?;
        check_tags(&new.tags)?;
        check_document(document)?;
        if description.len() > 1000 {
            let why = "A description has at most 1000 bytes";
            return Err(IdentityError::Invalid(why.to_owned()));
        }
        let now_ms = self.coordinator.environment().now_ms();
        let policy = ManagedPolicy {
            account: account.to_owned(),
            name: new.name,
            path,
            id: self.new_id("ANPA"),
            description: description.to_owned(),
            created_ms: now_ms,
            updated_ms: now_ms,
            versions: vec![PolicyVersion {
                number: 1,
                document: document.to_owned(),
                created_ms: now_ms,
            }],
            default: 1,
            tags: new.tags,
            extensions: Extensions::new(),
        };
        self.insert_policy(&policy).await?;
        Ok(policy)
    }

    /// Gives a managed policy a new version. `makes_room`: where there are as many as there can be, the oldest one that does not
    /// count goes.
    ///
    /// # Errors
    /// `NoSuchEntity`, `MalformedPolicy`, `LimitExceeded`; or where the register could not be changed.
    pub async fn add_policy_version(
        &self,
        account: &str,
        name: &str,
        document: &str,
        is_default: bool,
        makes_room: bool,
    ) -> Done<ManagedPolicy> {
        check_document(document)?;
        let now_ms = self.coordinator.environment().now_ms();
        let change = |policy: &mut ManagedPolicy| {
            let default = policy.default;
            if policy.versions.len() >= VERSIONS_MAX && makes_room {
                let mut numbers = policy.versions.iter().map(|version| version.number);
                let oldest = numbers.find(|number| *number != default);
                policy.versions.retain(|it| Some(it.number) != oldest);
            }
            if policy.versions.len() >= VERSIONS_MAX {
                let why = format!(
                    "A managed policy can have {VERSIONS_MAX} versions at most: delete one first"
                );
                return Err(IdentityError::LimitExceeded(why));
            }
            let last = policy.versions.last().map_or(0, |version| version.number);
            let number = last.max(default).saturating_add(1);
            policy.versions.push(PolicyVersion {
                number,
                document: document.to_owned(),
                created_ms: now_ms,
            });
            policy.updated_ms = now_ms;
            if is_default {
                policy.default = number;
            }
            Ok(())
        };
        let changed = self.change_policy(account, name, change).await;
        match is_default {
            true => self.settled(changed).await,
            false => changed,
        }
    }

    /// Makes another version of a managed policy count.
    ///
    /// # Errors
    /// `NoSuchEntity`; or where the register could not be changed.
    pub async fn set_default_version(&self, account: &str, name: &str, number: u32) -> Done<()> {
        let change = |policy: &mut ManagedPolicy| {
            policy
                .version(number)
                .ok_or_else(|| no_version(name, number))?;
            policy.default = number;
            Ok(())
        };
        let changed = self.change_policy(account, name, change).await;
        self.settled(changed).await.map(drop)
    }

    /// Deletes a version of a managed policy that does not count.
    ///
    /// # Errors
    /// `NoSuchEntity`, `DeleteConflict`; or where the register could not be changed.
    pub async fn delete_policy_version(&self, account: &str, name: &str, number: u32) -> Done<()> {
        let change = |policy: &mut ManagedPolicy| {
            policy
                .version(number)
                .ok_or_else(|| no_version(name, number))?;
            if policy.default == number {
                let why = "Cannot delete the default version of a policy.";
                return Err(IdentityError::DeleteConflict(why.to_owned()));
            }
            policy.versions.retain(|version| version.number != number);
            Ok(())
        };
        self.change_policy(account, name, change).await.map(drop)
    }

    /// How many users and groups have each managed policy, by its id.
    ///
    /// # Errors
    /// Where a register could not be read.
    pub async fn attachments(&self, account: &str) -> Result<Vec<Link>, CatalogError> {
        let mut links = Vec::new();
        for kind in [Kind::User, Kind::Group, Kind::Role] {
            for identity in self.identities(account, kind).await? {
                links.extend(identity.attached);
            }
        }
        Ok(links)
    }

    /// Deletes a managed policy that nobody has.
    ///
    /// # Errors
    /// `NoSuchEntity`, `DeleteConflict`; or where a register could not be read or changed.
    pub async fn delete_policy(&self, account: &str, name: &str) -> Done<()> {
        // Somebody may have got it meanwhile, and had it for a moment.
        let deleted = self.remove_unattached(account, name).await;
        self.settled(deleted).await
    }

    async fn remove_unattached(&self, account: &str, name: &str) -> Done<()> {
        let policy = self.managed_policy(account, name).await?;
        let attached = self.attachments(account).await?;
        if attached.iter().any(|link| link.id == policy.id) {
            let why = "Cannot delete a policy attached to entities.";
            return Err(IdentityError::DeleteConflict(why.to_owned()));
        }
        let removed = self.remove_policy(account, name, |_| Ok(())).await;
        removed.map(drop)
    }

    /// Makes an access key for a user.
    ///
    /// # Errors
    /// `NoSuchEntity`, `LimitExceeded`; or where a register could not be changed: then there may be a key that nobody knows.
    pub async fn create_user_key(
        &self,
        account: &str,
        user: &str,
        mut new: NewKey,
        terms: KeyTerms,
    ) -> Done<AccessKey> {
        self.require_identities()?;
        let id = new.id.get_or_insert_with(|| self.new_id("RF1")).clone();
        let change = |user: &mut Identity| {
            if !user.keys.contains(&id) {
                user.keys.push(id.clone());
            }
            match user.keys.len() > KEYS_MAX {
                true => Err(IdentityError::LimitExceeded(format!(
                    "A user can have {KEYS_MAX} access keys at most"
                ))),
                false => Ok(()),
            }
        };
        // Named first: a user that has no keys can be deleted at any time.
        let user = self
            .change_identity((account, Kind::User, user), change)
            .await?;
        let terms = KeyTerms {
            user: Some(Link {
                name: user.name.clone(),
                id: user.id,
            }),
            ..terms
        };
        let new = NewKey {
            name: user.name,
            role: Role::ByPolicy,
            buckets: None,
            owner: Some(account.to_owned()),
            ..new
        };
        Ok(self.create_key_with(new, terms).await?)
    }

    /// The key of this id, if it is this user's.
    ///
    /// # Errors
    /// Where its register could not be read.
    pub async fn key_of(
        &self,
        user: &Identity,
        id: &str,
    ) -> Result<Option<AccessKey>, CatalogError> {
        let is_theirs = |key: &AccessKey| {
            let link = key.terms.user.as_ref();
            link.is_some_and(|link| link.id == user.id)
        };
        Ok(self.stored_key(id).await?.filter(is_theirs))
    }

    /// Revokes an access key, and takes it off its user's list.
    ///
    /// # Errors
    /// `NoSuchKey`; or where a register could not be changed: then it should be repeated.
    pub async fn delete_any_key(&self, id: &str) -> Done<()> {
        let key = self.stored_key(id).await?;
        let user = match key.as_ref().map(|key| (&key.owner, &key.terms.user)) {
            Some((account, Some(link))) => self.identity_by(account, Kind::User, link).await?,
            _ => None,
        };
        match user {
            Some(user) => self.delete_user_key(&user, id).await,
            None => Ok(self.delete_key(id).await?),
        }
    }

    /// The same of a key that is on this user's list, whether there is such a key or not.
    ///
    /// # Errors
    /// Where a register could not be changed: then it should be repeated.
    pub async fn delete_user_key(&self, user: &Identity, id: &str) -> Done<()> {
        match self.key_of(user, id).await? {
            Some(_) => self.delete_key(id).await?,
            // An earlier try may have ended before this.
            None => self.settle_keys().await?,
        }
        let change = |user: &mut Identity| {
            user.keys.retain(|known| known != id);
            Ok(())
        };
        let whose = (user.account.as_str(), Kind::User, user.name.as_str());
        match self.change_identity(whose, change).await {
            Ok(_) | Err(IdentityError::NoSuchEntity(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn no_version(policy: &str, number: u32) -> IdentityError {
    IdentityError::NoSuchEntity(format!("Policy {policy} version v{number} does not exist"))
}

/// Adds a link.
fn link_in(links: &mut Vec<Link>, name: &str, id: &str) -> Done<()> {
    let (name, id) = (name.to_owned(), id.to_owned());
    links.push(Link { name, id });
    links.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    match links.len() > LINKS_MAX {
        true => Err(IdentityError::LimitExceeded(format!(
            "There can be {LINKS_MAX} at most"
        ))),
        false => Ok(()),
    }
}

fn change_tags(
    tags: &mut Vec<(String, String)>,
    new: &[(String, String)],
    gone: &[&str],
) -> Done<()> {
    check_tags(new)?;
    let is_new = |key: &str| new.iter().any(|(other, _)| is_same_tag(key, other));
    let is_gone = |key: &str| gone.iter().any(|other| is_same_tag(key, other));
    tags.retain(|(key, _)| !is_gone(key) && !is_new(key));
    tags.extend(new.iter().cloned());
    tags.sort();
    check_tags(tags)
}
