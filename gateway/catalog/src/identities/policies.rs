//! Creates and deletes managed policies and their versions.

use super::change::IdentityResult;
use super::error::IdentityError;
use super::managed::aws_policies;
use super::record::{IdentityKind, ManagedPolicy, PolicyVersion};
use super::rules::{
    NewIdentity, VERSIONS_MAX, check_description, check_document, check_path, check_policy_name,
    check_tags,
};
use crate::{Catalog, CatalogError, IdentityRef};
use ringfort_policy::account_id;
use ringfort_types::manifest::Extensions;
use ringfort_wire::task::boxed;

impl Catalog {
    /// The policy of this account or of AWS that an ARN names. The account can be given by name, and the policy's name in any case.
    ///
    /// # Errors
    /// `Invalid`, `NoSuchEntity`; or if the register could not be read.
    #[boxed]
    pub async fn policy_by_arn(&self, account: &str, arn: &str) -> IdentityResult<ManagedPolicy> {
        let Some((prefix, resource)) = arn
            .split_once(":policy/")
            .filter(|_| arn.starts_with("arn:"))
        else {
            return Err(IdentityError::Invalid(format!("ARN {arn} is not valid.")));
        };
        let (path, name) = resource.split_at(resource.rfind('/').map_or(0, |slash| slash + 1));
        let found = match prefix.strip_prefix("arn:aws:iam::") {
            Some("aws") => aws_policies()
                .into_iter()
                .find(|it| it.name.eq_ignore_ascii_case(name)),
            Some(named) if account_id(named) == account_id(account) => {
                Some(self.managed_policy(account, name).await?)
            }
            _ => None,
        };
        let missing = || {
            IdentityError::NoSuchEntity(format!(
                "Policy {arn} does not exist or is not attachable."
            ))
        };
        found
            .filter(|it| it.path.strip_prefix('/') == Some(path))
            .ok_or_else(missing)
    }

    /// Creates a managed policy.
    ///
    /// # Errors
    /// `AlreadyExists`, `MalformedPolicy`, `Invalid`; or if the register could not be changed.
    #[boxed]
    pub async fn create_policy(
        &self,
        account: &str,
        new: NewIdentity,
        description: &str,
        document: &str,
    ) -> IdentityResult<ManagedPolicy> {
        let policy = self.new_policy(account, new, description, document)?;
        self.insert_policy(&policy).await?;
        Ok(policy)
    }

    pub(super) fn new_policy(
        &self,
        account: &str,
        new: NewIdentity,
        description: &str,
        document: &str,
    ) -> IdentityResult<ManagedPolicy> {
        check_policy_name(&new.name)?;
        let path = new.path.unwrap_or_else(|| "/".to_owned());
        check_path(&path)?;
        check_tags(&new.tags)?;
        check_document(document)?;
        check_description(description)?;
        let now_ms = self.coordinator.environment().now_ms();
        Ok(ManagedPolicy {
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
        })
    }

    /// Adds a version to a managed policy. `makes_room`: if the policy has the maximum number of versions, delete the oldest one
    /// that is not the default.
    ///
    /// # Errors
    /// `NoSuchEntity`, `MalformedPolicy`, `LimitExceeded`; or if the register could not be changed.
    #[boxed]
    pub async fn add_policy_version(
        &self,
        account: &str,
        name: &str,
        document: &str,
        is_default: bool,
        makes_room: bool,
    ) -> IdentityResult<ManagedPolicy> {
        check_document(document)?;
        let now_ms = self.coordinator.environment().now_ms();
        let change = |policy: &mut ManagedPolicy| {
            self.check_replaced(policy.document())?;
            policy.add_version(document, is_default, makes_room, now_ms)
        };
        let changed = self.change_policy(account, name, change).await;
        match is_default {
            true => self.settled(changed).await,
            false => changed,
        }
    }

    /// Sets the default version of a managed policy.
    ///
    /// # Errors
    /// `NoSuchEntity`; or if the register could not be changed.
    #[boxed]
    pub async fn set_default_version(
        &self,
        account: &str,
        name: &str,
        number: u32,
    ) -> IdentityResult<()> {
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

    /// Deletes a version of a managed policy, other than the default.
    ///
    /// # Errors
    /// `NoSuchEntity`, `DeleteConflict`; or if the register could not be changed.
    #[boxed]
    pub async fn delete_policy_version(
        &self,
        account: &str,
        name: &str,
        number: u32,
    ) -> IdentityResult<()> {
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

    /// The links to managed policies from the account's users, groups and roles: one per attachment.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn attachments(&self, account: &str) -> Result<Vec<IdentityRef>, CatalogError> {
        let mut links = Vec::new();
        for kind in [IdentityKind::User, IdentityKind::Group, IdentityKind::Role] {
            for identity in self.identities(account, kind).await? {
                links.extend(identity.attached);
            }
        }
        Ok(links)
    }

    /// Deletes a managed policy that is not attached to anything.
    ///
    /// # Errors
    /// `NoSuchEntity`, `DeleteConflict`; or if a register could not be read or changed.
    #[boxed]
    pub async fn delete_policy(&self, account: &str, name: &str) -> IdentityResult<()> {
        // It may have been attached concurrently, and so have been in effect for a moment.
        let deleted = self.remove_unattached(account, name).await;
        self.settled(deleted).await
    }

    async fn remove_unattached(&self, account: &str, name: &str) -> IdentityResult<()> {
        let policy = self.managed_policy(account, name).await?;
        let attached = self.attachments(account).await?;
        if attached.iter().any(|link| link.id == policy.id) {
            let why = "Cannot delete a policy attached to entities.";
            return Err(IdentityError::DeleteConflict(why.to_owned()));
        }
        let removed = self.remove_policy(account, name, |_| Ok(())).await;
        removed.map(drop)
    }
}

impl ManagedPolicy {
    /// See [`Catalog::add_policy_version`].
    pub(super) fn add_version(
        &mut self,
        document: &str,
        is_default: bool,
        makes_room: bool,
        now_ms: u64,
    ) -> IdentityResult<()> {
        let default = self.default;
        if self.versions.len() >= VERSIONS_MAX && makes_room {
            let mut numbers = self.versions.iter().map(|version| version.number);
            let oldest = numbers.find(|number| *number != default);
            self.versions.retain(|it| Some(it.number) != oldest);
        }
        if self.versions.len() >= VERSIONS_MAX {
            let why = format!(
                "A managed policy can have at most {VERSIONS_MAX} versions: delete one first"
            );
            return Err(IdentityError::LimitExceeded(why));
        }
        let last = self.versions.last().map_or(0, |version| version.number);
        let number = last.max(default).saturating_add(1);
        self.versions.push(PolicyVersion {
            number,
            document: document.to_owned(),
            created_ms: now_ms,
        });
        self.updated_ms = now_ms;
        if is_default {
            self.default = number;
        }
        Ok(())
    }
}

fn no_version(policy: &str, number: u32) -> IdentityError {
    IdentityError::NoSuchEntity(format!("Policy {policy} version v{number} does not exist"))
}
