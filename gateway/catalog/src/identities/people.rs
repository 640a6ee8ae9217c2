//! Stores which users are people, and which groups link to a provider's (docs/internals/design/people.md).
//!
//! A person's record lists the provider's groups, not ours. Links are resolved whenever a key is read, so a new link with a denial
//! applies at once, without a sign-in or a check.

use super::change::IdentityResult;
use super::error::IdentityError;
use super::imported::IdentityRights;
use super::record::{Identity, IdentityKind};
use super::role::SessionSeed;
use super::rules::{LINKS_MAX, NewIdentity, SELF_SERVICE_TAG, check_name, name_bytes_max};
use crate::error::corrupt;
use crate::model::person::{GroupLink, Person, Provider, TokenFacts};
use crate::record::read_extension;
use crate::{Catalog, CatalogError, DirectoryCheck};
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_wire::task::boxed;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// With the seed from which the secret keys of the person's sessions are derived.
const PERSON: Extension<(Person, SessionSeed)> = Extension::new(ExtensionTag::PERSON);
/// With the person's `signed_in_ms`. A release before 0.7.0 stores a later sign-in without replacing this, which then does not count.
const TOKEN_FACTS: Extension<(u64, TokenFacts)> = Extension::new(ExtensionTag::optional(52));
const GROUP_LINKS: Extension<Vec<GroupLink>> = Extension::new(ExtensionTag::GROUP_LINKS);

#[cfg(test)]
ringfort_pins::pin!("catalog-people", types: [Person, GroupLink], extensions: [PERSON, GROUP_LINKS]);

/// The groups of an account that have links, each with the [keys](GroupLink::key) of those.
pub struct LinkedGroups(pub(super) Vec<(Identity, Vec<GroupLink>)>);

impl LinkedGroups {
    /// Those that link to any of these groups of the person's provider.
    pub fn matching(&self, person: &Person, groups: &[String]) -> Vec<Identity> {
        let keys = person.link_keys(groups);
        let matching = self.0.iter().filter(|(_, links)| has_any(&keys, links));
        matching.map(|(group, _)| group.clone()).collect()
    }

    /// Whether [`LinkedGroups::matching`] would return any.
    pub fn has_match(&self, person: &Person, groups: &[String]) -> bool {
        let keys = person.link_keys(groups);
        self.links().any(|link| keys.contains(link))
    }

    /// The keys of all their links.
    pub fn links(&self) -> impl Iterator<Item = &GroupLink> {
        self.0.iter().flat_map(|(_, links)| links)
    }
}

fn has_any(keys: &HashSet<GroupLink>, links: &[GroupLink]) -> bool {
    links.iter().any(|link| keys.contains(link))
}

impl Identity {
    /// What the provider last said about this user; `None` for a local user.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub fn person(&self) -> Result<Option<Person>, CatalogError> {
        Ok(self.person_with_seed()?.map(|(person, _)| person))
    }

    /// Like [`Identity::person`], with the seed for the secret keys of their sessions.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub fn person_with_seed(&self) -> Result<Option<(Person, SessionSeed)>, CatalogError> {
        let Some((mut person, seed)) = self.extension(PERSON, "its provider")? else {
            return Ok(None);
        };
        let facts = self.extension(TOKEN_FACTS, "its claims")?;
        let facts = facts.filter(|(signed_in_ms, _)| *signed_in_ms == person.signed_in_ms);
        person.token = facts.map(|(_, facts)| facts);
        Ok(Some((person, seed)))
    }

    fn put_person(&mut self, person: &Person, seed: SessionSeed) {
        self.extensions.set(PERSON, Some(&(person.clone(), seed)));
        let facts = person.token.clone().map(|it| (person.signed_in_ms, it));
        self.extensions.set(TOKEN_FACTS, facts.as_ref());
    }

    /// The provider's groups whose members are in this group.
    ///
    /// # Errors
    /// If they cannot be decoded.
    pub fn group_links(&self) -> Result<Vec<GroupLink>, CatalogError> {
        let links = self.extension(GROUP_LINKS, "its links")?;
        Ok(links.unwrap_or_default())
    }

    /// Whether a user is in this group, directly or through a link. For display: an undecodable link counts as none.
    pub fn has_member(&self, user: &Self) -> bool {
        let is_linked = || {
            let links = self.group_links().ok().filter(|it| !it.is_empty())?;
            let person = user.person().ok()??;
            let links = Vec::from_iter(links.iter().map(GroupLink::key));
            Some(has_any(&person.link_keys(&person.groups), &links))
        };
        user.groups.iter().any(|link| link.id == self.id) || is_linked() == Some(true)
    }

    fn extension<T: serde::de::DeserializeOwned>(
        &self,
        key: Extension<T>,
        what: &str,
    ) -> Result<Option<T>, CatalogError> {
        read_extension(&self.extensions, key, what)
            .map_err(|source| corrupt(format!("the identity {}", self.name), source))
    }
}

impl Catalog {
    /// All people of an account, by name.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn people(&self, account: &str) -> Result<Vec<(Identity, Person)>, CatalogError> {
        let mut people = Vec::new();
        for user in self.identities(account, IdentityKind::User).await? {
            people.extend(user.person()?.map(|person| (user, person)));
        }
        Ok(people)
    }

    /// The people among these users of one account, as gateways treat them: a deleted policy in a claim suspends the person. The
    /// result is for display, and must not be stored.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn effective_people(
        &self,
        users: &[Identity],
    ) -> Result<Vec<(Identity, Person)>, CatalogError> {
        let (mut people, mut exists) = (Vec::new(), HashMap::new());
        for user in users {
            let Some(mut person) = user.person()? else {
                continue;
            };
            let mut found = 0;
            for name in &person.policies {
                let key = (name.clone(), person.may_name_aws_policy());
                if !exists.contains_key(&key) {
                    let link = self.claimed_policy(&user.account, &person, name).await?;
                    exists.insert(key.clone(), link.is_some());
                }
                found += usize::from(exists[&key]);
            }
            person.require_policies(found);
            people.push((user.clone(), person));
        }
        Ok(people)
    }

    /// The user of a person, by [`Person::is`]. A local user never matches, whatever its name.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn find_person(
        &self,
        account: &str,
        wanted: &Person,
    ) -> Result<Option<(Identity, Person)>, CatalogError> {
        for name in valid_names(wanted) {
            match self.identity(account, IdentityKind::User, &name).await {
                Ok(user) => {
                    if let Some(person) = user.person()?.filter(|it| it.is(wanted)) {
                        return Ok(Some((user, person)));
                    }
                }
                Err(IdentityError::Catalog(error)) => return Err(error),
                Err(_) => {}
            }
        }
        // The person is new, or has been renamed here or at the provider. A lost record may be theirs, and may deny something.
        let whole = self.with_cached_whole_lists();
        let mut people = whole.people(account).await?.into_iter();
        Ok(people.find(|(_, person)| person.is(wanted)))
    }

    /// Creates the user of a person whom [`Catalog::find_person`] has not found, under the first free one of
    /// [`Person::user_names`]. It gets its rights in the same write.
    ///
    /// # Errors
    /// `Busy` if a rival has created that user meanwhile; `LimitExceeded`, `AlreadyExists`; or if the register could not be changed.
    #[boxed]
    pub async fn create_person(
        &self,
        account: &str,
        person: &Person,
        path: Option<String>,
        rights: IdentityRights,
    ) -> IdentityResult<Identity> {
        let mut seed = SessionSeed::default();
        self.coordinator.environment().fill(&mut seed);
        let mut refusal = IdentityError::from(CatalogError::Busy);
        for name in valid_names(person) {
            let new = NewIdentity {
                name,
                path: path.clone(),
                tags: vec![(SELF_SERVICE_TAG.to_owned(), "true".to_owned())],
            };
            let mut user = self.new_identity(account, IdentityKind::User, new)?;
            user.inline.clone_from(&rights.inline);
            user.attached.clone_from(&rights.attached);
            user.groups.clone_from(&rights.groups);
            user.put_person(person, seed);
            match self.insert_person(&user, person).await {
                Err(taken @ IdentityError::AlreadyExists(_)) => refusal = taken,
                inserted => return inserted.map(|()| user),
            }
        }
        Err(refusal)
    }

    /// The name that [`Catalog::create_person`] would choose now; `None` if all are taken. Only a preview: if a rival took the first
    /// name for the same person, creating the user under this one would give them two.
    ///
    /// # Errors
    /// If a register could not be read.
    #[boxed]
    pub async fn free_user_name(
        &self,
        account: &str,
        person: &Person,
    ) -> IdentityResult<Option<String>> {
        let kind = IdentityKind::User;
        for name in valid_names(person) {
            let homonyms = self.check_homonyms(account, kind, &name).await;
            match (self.identity(account, kind, &name).await, homonyms) {
                (Err(IdentityError::NoSuchEntity(_)), Ok(())) => return Ok(Some(name)),
                (Err(error @ IdentityError::Catalog(_)), _)
                | (_, Err(error @ IdentityError::Catalog(_))) => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    async fn insert_person(&self, user: &Identity, person: &Person) -> IdentityResult<()> {
        let (account, kind) = (user.account.as_str(), IdentityKind::User);
        self.check_homonyms(account, kind, &user.name).await?;
        let inserted = self.insert_identity(kind, user).await;
        if let Err(IdentityError::AlreadyExists(_)) = inserted {
            let holder = self.identity(account, kind, &user.name).await?;
            if holder.person()?.is_some_and(|it| it.is(person)) {
                return Err(CatalogError::Busy.into());
            }
        }
        inserted
    }

    /// Stores what the provider now says about a person. The caller finally calls [`Catalog::settle_keys`].
    ///
    /// # Errors
    /// `Busy` if somebody has stored another description since `user` was read, because that one may be newer. `NoSuchEntity`; or if
    /// the register could not be changed.
    #[boxed]
    pub async fn set_person(&self, user: &Identity, person: &Person) -> IdentityResult<Identity> {
        let before = user.person()?;
        let change = |stored: &mut Identity| match stored.person_with_seed()? {
            Some((known, seed)) if Some(&known) == before.as_ref() => {
                stored.put_person(person, seed);
                Ok(())
            }
            _ => Err(CatalogError::Busy.into()),
        };
        let whose = (
            user.account.as_str(),
            IdentityKind::User,
            user.name.as_str(),
        );
        let pinned = self.pinned_to(user, IdentityKind::User);
        pinned.change_identity(whose, change).await
    }

    /// Changes the links of a group in one step. The caller finally calls [`Catalog::settle_keys`].
    ///
    /// # Errors
    /// `NoSuchEntity`, `LimitExceeded`, `Invalid`; or if the register could not be changed.
    #[boxed]
    pub async fn edit_group_links(
        &self,
        group: &Identity,
        edit: &(dyn Fn(&mut Vec<GroupLink>) + Send + Sync),
    ) -> IdentityResult<Identity> {
        let change = |group: &mut Identity| {
            let mut links = group.group_links()?;
            edit(&mut links);
            Self::put_group_links(group, links)
        };
        let kind = IdentityKind::Group;
        let whose = (group.account.as_str(), kind, group.name.as_str());
        let pinned = self.pinned_to(group, kind);
        pinned.change_identity(whose, change).await
    }

    /// Puts links into a group's record, each once.
    pub(super) fn put_group_links(
        group: &mut Identity,
        mut links: Vec<GroupLink>,
    ) -> IdentityResult<()> {
        links.sort_by_cached_key(GroupLink::key);
        links.dedup_by_key(|link| link.key());
        if links.len() > LINKS_MAX {
            let why = format!("A group can have at most {LINKS_MAX} links");
            return Err(IdentityError::LimitExceeded(why));
        }
        let links = Some(links).filter(|it| !it.is_empty());
        group.extensions.set(GROUP_LINKS, links.as_ref());
        Ok(())
    }

    /// The linked groups of an account. They are cached for as long as access keys are.
    ///
    /// # Errors
    /// If a group could not be read: it may deny something.
    #[boxed]
    pub async fn linked_groups(&self, account: &str) -> Result<Arc<LinkedGroups>, CatalogError> {
        if let Some((turn, linked)) = self.linked.get(account)
            && self.still_holds(turn)
        {
            return Ok(linked);
        }
        let (turn, whole) = (self.turn(), self.with_whole_lists());
        let mut linked = Vec::new();
        for group in whole.identities(account, IdentityKind::Group).await? {
            let keys = Vec::from_iter(group.group_links()?.iter().map(GroupLink::key));
            linked.extend((!keys.is_empty()).then_some((group, keys)));
        }
        let linked = Arc::new(LinkedGroups(linked));
        self.linked
            .insert(account.to_owned(), (turn, Arc::clone(&linked)));
        Ok(linked)
    }

    /// When a person's keys pause, in milliseconds since 1970. Returns 0 if they are suspended, or wait for a check.
    ///
    /// # Errors
    /// If the last check could not be read.
    #[boxed]
    pub async fn keys_pause_ms(
        &self,
        user: &Identity,
        person: &Person,
    ) -> Result<u64, CatalogError> {
        let check = self.check_of(user, person).await?;
        Ok(person.keys_pause_ms(&user.id, check.as_ref()))
    }

    /// The last check, if the person is from the directory.
    pub(super) async fn check_of(
        &self,
        user: &Identity,
        person: &Person,
    ) -> Result<Option<DirectoryCheck>, CatalogError> {
        match person.provider {
            Provider::Ldap => self.directory_check(&user.account).await,
            Provider::OpenId(_) => Ok(None),
        }
    }
}

fn valid_names(person: &Person) -> impl Iterator<Item = String> + use<> {
    let bytes_max = name_bytes_max(IdentityKind::User);
    let names = person.user_names().into_iter();
    names.filter(move |name| check_name("user", name, bytes_max).is_ok())
}

#[cfg(test)]
mod token_pin {
    use super::{TOKEN_FACTS, TokenFacts};

    ringfort_pins::pin!("catalog-people-token", types: [TokenFacts], extensions: [TOKEN_FACTS]);
}
