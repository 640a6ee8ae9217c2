//! The policies that apply to the user of an access key: read and cached with the key.

use super::error::IdentityError;
use super::record::{Identity, IdentityKind, ManagedPolicy};
use super::rules::{BOUNDARY_POLICY, IMPORT_PATH_PREFIX, check_policy_name};
use super::{initiator, managed, old_translation};
use crate::error::corrupt;
use crate::model::key::{IdentityRef, NamedPolicy, Principal};
use crate::model::person::{Confirmation, GroupLink, Person};
use crate::record::RecordError;
use crate::registers::READS_AT_ONCE;
use crate::{AccessKey, Catalog, CatalogError, Role};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_policy::{Effect, Policy};
use ringfort_wire::task::boxed;
use std::collections::HashSet;
use std::sync::Arc;

impl Catalog {
    /// The key with its policies loaded. `None`: its user no longer exists.
    #[boxed]
    pub async fn with_principal(
        &self,
        mut key: AccessKey,
    ) -> Result<Option<AccessKey>, CatalogError> {
        let mut limits = Vec::new();
        if let Some(document) = &key.terms.policy {
            limits.push(self.named("the access key's own policy".to_owned(), document)?);
        }
        if key.terms.user.is_none() && limits.is_empty() {
            return Ok(Some(key));
        }
        let principal = match &key.terms.user {
            None => Principal {
                limits,
                ..key.own_principal()
            },
            Some(link) => {
                let Some(user) = self
                    .identity_by(&key.owner, IdentityKind::User, link)
                    .await?
                else {
                    return Ok(None);
                };
                key.role = Role::ByPolicy;
                key.name.clone_from(&user.name);
                Principal {
                    limits,
                    ..self.principal_of_user(user).await?
                }
            }
        };
        key.principal = Some(Arc::new(principal));
        Ok(Some(key))
    }

    /// A user as policies see it.
    #[boxed]
    pub async fn principal_of_user(&self, user: Identity) -> Result<Principal, CatalogError> {
        let mut policies = self.policies_of(IdentityKind::User, &user).await?;
        for group in self.groups_of(&user).await? {
            policies.extend(self.policies_of(IdentityKind::Group, &group).await?);
        }
        let (mut person, mut confirmation) = (user.person()?, None);
        if let Some(person) = &mut person {
            let claimed = self.claimed_policies(&user, person).await?;
            person.require_policies(claimed.len());
            policies.extend(claimed);
            policies.extend(self.unconfirmed_denials(&user, person).await?);
            let read_ms = self.coordinator.environment().now_ms();
            let check = self.check_of(&user, person).await?;
            let is_paused_here = check.iter().any(|it| it.own.paused.contains(&user.id));
            confirmation = Some(Confirmation {
                read_ms,
                until_ms: person.keys_pause_ms(&user.id, check.as_ref()),
                ends_sessions: is_paused_here || person.suspension.is_some(),
            });
        }
        Ok(Principal {
            kind: "User",
            arn: user.arn(IdentityKind::User),
            id: user.id.clone(),
            withheld_from_initiator: initiator::withhold(&user, &mut policies),
            policies,
            is_disabled: user.is_disabled(),
            tags: user.tags,
            limits: Vec::new(),
            person: person.map(Arc::new),
            confirmation,
        })
    }

    /// The groups that a user is in: first those that an administrator has put it in, and then those that link to its provider's.
    #[boxed]
    pub async fn groups_of(&self, user: &Identity) -> Result<Vec<Identity>, CatalogError> {
        self.groups_as(user, user.person()?.as_ref()).await
    }

    /// Like [`Catalog::groups_of`], if the provider said this about the user.
    #[boxed]
    pub async fn groups_as(
        &self,
        user: &Identity,
        person: Option<&Person>,
    ) -> Result<Vec<Identity>, CatalogError> {
        let groups: Vec<Option<Identity>> = stream::iter(user.groups.clone())
            .map(|link| {
                async move {
                    self.identity_by(&user.account, IdentityKind::Group, &link)
                        .await
                }
                .boxed()
            })
            .buffered(READS_AT_ONCE)
            .try_collect()
            .await?;
        let mut groups = Vec::from_iter(groups.into_iter().flatten());
        if let Some(person) = person {
            let linked = self.linked_groups(&user.account).await?;
            let mut linked = linked.matching(person, &person.groups);
            linked.retain(|group| groups.iter().all(|known| known.id != group.id));
            groups.extend(linked);
        }
        Ok(groups)
    }

    /// The managed policies that a person's token named. Deleted ones are skipped.
    async fn claimed_policies(
        &self,
        user: &Identity,
        person: &Person,
    ) -> Result<Vec<NamedPolicy>, CatalogError> {
        let mut policies = Vec::new();
        for name in &person.policies {
            if let Some(link) = self.claimed_policy(&user.account, person, name).await? {
                let name = format!(
                    "the managed policy {name:?} in the claim of user {}",
                    user.name
                );
                policies.extend(self.linked_policy(&user.account, &link, name).await?);
            }
        }
        Ok(policies)
    }

    /// Whether a policy that a person's token named denies something, or has been deleted and may have.
    ///
    /// # Errors
    /// If a policy could not be read.
    #[boxed]
    pub async fn has_claimed_denial(
        &self,
        user: &Identity,
        person: &Person,
    ) -> Result<bool, CatalogError> {
        let claimed = self.claimed_policies(user, person).await?;
        Ok(claimed.len() < person.policies.len() || denies(&claimed))
    }

    /// Whether a group that links to a value of the groups claim denies something.
    ///
    /// # Errors
    /// If a group or a policy could not be read.
    #[boxed]
    pub async fn has_linked_denial(&self, account: &str) -> Result<bool, CatalogError> {
        for (group, links) in &self.linked_groups(account).await?.0 {
            if links.iter().any(|it| it.dn().is_none())
                && denies(&self.policies_of(IdentityKind::Group, group).await?)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Refuses to remove a `link` of a group, or with `None` the group itself, if people would lose the group's denials. A link may
    /// go while others remain, and those cover all known people: that is how an operator follows a renamed group.
    ///
    /// # Errors
    /// `DeleteConflict`; or if a register could not be read.
    #[boxed]
    pub async fn check_denials_stay(
        &self,
        account: &str,
        group: &str,
        link: Option<&GroupLink>,
    ) -> Result<(), IdentityError> {
        let group = match self.identity(account, IdentityKind::Group, group).await {
            Err(IdentityError::NoSuchEntity(_)) => return Ok(()),
            found => found?,
        };
        let (lost, kept): (HashSet<_>, HashSet<_>) = (group.group_links()?.iter())
            .map(GroupLink::key)
            .partition(|it| link.is_none_or(|link| link.key() == *it));
        if lost.is_empty() || !denies(&self.policies_of(IdentityKind::Group, &group).await?) {
            return Ok(());
        }
        let stays = |(_, person): &(Identity, Person)| {
            let groups = [&person.groups[..], &person.unconfirmed_groups[..]].concat();
            let keys = person.link_keys(&groups);
            keys.is_disjoint(&lost) || !keys.is_disjoint(&kept)
        };
        let people = self.with_whole_lists().people(account).await?;
        if !kept.is_empty() && people.iter().all(stays) {
            return Ok(());
        }
        Err(IdentityError::DeleteConflict(format!(
            "People whom a link puts in the group {} would gain what it denies. If you mean that, first take its denying policies away, \
             or make the change with `ringfort apply`",
            group.name
        )))
    }

    /// The policy that a name among a person's `policies` means: the account's of that name, or else perhaps AWS's.
    #[boxed]
    pub async fn claimed_policy(
        &self,
        account: &str,
        person: &Person,
        name: &str,
    ) -> Result<Option<IdentityRef>, CatalogError> {
        let own = self.find_policy(account, name).await?.map(|it| it.link());
        Ok(own.or_else(|| managed::link_to(name).filter(|_| person.may_name_aws_policy())))
    }

    /// The account's policy of this name, in any case. The name may be any text.
    #[boxed]
    pub async fn find_policy(
        &self,
        account: &str,
        name: &str,
    ) -> Result<Option<ManagedPolicy>, CatalogError> {
        if check_policy_name(name).is_err() {
            return Ok(None);
        }
        match self.managed_policy(account, name).await {
            Ok(policy) => Ok(Some(policy)),
            Err(IdentityError::Catalog(error)) => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// The policies that keep the users of an import in its buckets, for each import that has brought a policy in a person's claim.
    ///
    /// # Errors
    /// If a policy could not be read.
    #[boxed]
    pub async fn import_boundaries(
        &self,
        account: &str,
        person: &Person,
    ) -> Result<Vec<IdentityRef>, CatalogError> {
        if person.policies.is_empty() {
            return Ok(Vec::new());
        }
        let whole = self.with_cached_whole_lists();
        let mut imported = whole.managed_policies(account).await?;
        imported.retain(|it| it.path.starts_with(IMPORT_PATH_PREFIX));
        let is_claimed = |name: &str| {
            person
                .policies
                .iter()
                .any(|it| it.eq_ignore_ascii_case(name))
        };
        let claimed = imported.iter().filter(|it| is_claimed(&it.name));
        let paths = Vec::from_iter(claimed.map(|it| &it.path));
        let boundaries = imported
            .iter()
            .filter(|it| it.name.starts_with(BOUNDARY_POLICY) && paths.contains(&&it.path));
        Ok(boundaries.map(ManagedPolicy::link).collect())
    }

    /// The denials of the groups that a person may still be in.
    async fn unconfirmed_denials(
        &self,
        user: &Identity,
        person: &Person,
    ) -> Result<Vec<NamedPolicy>, CatalogError> {
        let (linked, mut policies) = (self.linked_groups(&user.account).await?, Vec::new());
        for group in linked.matching(person, &person.unconfirmed_groups) {
            policies.extend(self.policies_of(IdentityKind::Group, &group).await?);
        }
        for policy in &mut policies {
            let statements = &mut Arc::make_mut(&mut policy.rules).statements;
            statements.retain(|it| it.effect == Effect::Deny);
        }
        Ok(policies)
    }

    /// The inline and managed policies that a user or a group has directly. Deleted managed policies are skipped.
    pub(super) async fn policies_of(
        &self,
        kind: IdentityKind,
        identity: &Identity,
    ) -> Result<Vec<NamedPolicy>, CatalogError> {
        let whose = format!("{} {}", kind.name(), identity.name);
        let mut policies = Vec::new();
        for (name, document) in &identity.inline {
            policies.push(self.named(format!("the policy {name:?} of {whose}"), document)?);
        }
        let attached: Vec<Option<NamedPolicy>> = stream::iter(identity.attached.clone())
            .map(|link| {
                let name = format!("the managed policy {:?} of {whose}", link.name);
                async move { self.linked_policy(&identity.account, &link, name).await }.boxed()
            })
            .buffered(READS_AT_ONCE)
            .try_collect()
            .await?;
        policies.extend(attached.into_iter().flatten());
        Ok(policies)
    }

    async fn linked_policy(
        &self,
        account: &str,
        link: &IdentityRef,
        name: String,
    ) -> Result<Option<NamedPolicy>, CatalogError> {
        if link.is_of_aws() {
            let document = managed::document_of(link);
            return document.map(|it| self.named(name, it)).transpose();
        }
        let Some(policy) = self.policy_by(account, link).await? else {
            return Ok(None);
        };
        let (document, source) = (policy.document(), policy.source()?);
        let narrowed = source.and_then(|it| old_translation::narrow(document, &it));
        Ok(Some(NamedPolicy {
            is_from_minio: policy.is_from_minio()?,
            ..self.named(name, narrowed.as_deref().unwrap_or(document))?
        }))
    }

    /// A session's policies as one limit, which allows what any of them allows; `None`: the session has none. Once one of the managed
    /// policies is deleted, the limit allows nothing: that policy may have held a denial.
    #[boxed]
    pub async fn session_limit(
        &self,
        account: &str,
        inline: Option<&str>,
        managed: &[IdentityRef],
    ) -> Result<Option<NamedPolicy>, CatalogError> {
        let name = "the session's own policy".to_owned();
        if managed.is_empty() {
            return inline
                .map(|document| self.named(name, document))
                .transpose();
        }
        let mut documents = Vec::from_iter(inline.map(str::to_owned));
        for link in managed {
            let Some(document) = self.document_of(account, link).await? else {
                documents.clear();
                break;
            };
            documents.push(document);
        }
        let mut rules = Policy::default();
        for document in &documents {
            rules
                .statements
                .extend_from_slice(&self.named(name.clone(), document)?.rules.statements);
        }
        Ok(Some(NamedPolicy {
            name,
            rules: Arc::new(rules),
            is_from_minio: false,
        }))
    }

    /// The document that a link points to; `None`: the policy is gone.
    pub async fn document_of(
        &self,
        account: &str,
        link: &IdentityRef,
    ) -> Result<Option<String>, CatalogError> {
        if link.is_of_aws() {
            return Ok(managed::document_of(link).map(str::to_owned));
        }
        let policy = self.policy_by(account, link).await?;
        Ok(policy.map(|policy| policy.document().to_owned()))
    }

    /// The account's policy that a link points to; `None`: it is gone.
    ///
    /// # Errors
    /// If the register could not be read.
    #[boxed]
    pub async fn policy_by(
        &self,
        account: &str,
        link: &IdentityRef,
    ) -> Result<Option<ManagedPolicy>, CatalogError> {
        match self.managed_policy(account, &link.name).await {
            Ok(policy) => Ok(Some(policy).filter(|policy| policy.id == link.id)),
            Err(IdentityError::Catalog(error)) => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// Parses a policy for evaluation. Many identities share a document, so it is cached once.
    pub fn named(&self, name: String, document: &str) -> Result<NamedPolicy, CatalogError> {
        if let Some(rules) = self.documents.get(document) {
            return Ok(NamedPolicy {
                name,
                rules,
                is_from_minio: false,
            });
        }
        // It was validated when it was set, so a failure here means that a newer release set it.
        let rules = Policy::parse_of_identity(document)
            .map_err(|why| corrupt(name.clone(), RecordError::Malformed(why.to_string())))?;
        let rules = Arc::new(rules);
        self.documents
            .insert(document.to_owned(), Arc::clone(&rules));
        Ok(NamedPolicy {
            name,
            rules,
            is_from_minio: false,
        })
    }
}

fn denies(policies: &[NamedPolicy]) -> bool {
    let mut statements = policies.iter().flat_map(|it| &it.rules.statements);
    statements.any(|it| it.effect == Effect::Deny)
}
