//! Signs people in with their password at the directory, and brings their users up to date with it.

use super::config::millis;
use super::{
    LdapPeople, People, SignInError, SignedIn, has_same_groups, has_same_rights, until_written,
};
use ringfort_catalog::{
    CatalogError, GroupLink, Identity, IdentityKind, PERSON_GROUPS_MAX, PERSON_TEXT_BYTES_MAX,
    Person, Protections, Provider, ProviderSettings, Suspension, dn_key,
};
use ringfort_directory::{DirectoryError, Entry, EntryKey};
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// What a sign-in under some name would find.
pub struct Examination {
    /// What the directory says.
    pub entry: Entry,
    /// What Ringfort would store.
    pub person: Person,
    /// Their user, if they have one already.
    pub user: Option<Identity>,
}

/// The [keys](dn_key) of the linked groups whose members a check has found unreadable. It need not ask again for each person.
/// A sign-in has no such list.
pub(super) type Unreadable = BTreeSet<String>;

impl People {
    /// The directory.
    ///
    /// # Errors
    /// `Off` if this process has none.
    pub fn require_ldap(&self) -> Result<&LdapPeople, SignInError> {
        self.ldap().ok_or(SignInError::Off(
            "This gateway has no LDAP directory: an operator can give it one with --ldap-url",
        ))
    }

    /// Checks a person's password, and creates or updates their user.
    ///
    /// # Errors
    /// See [`SignInError`].
    #[boxed]
    pub async fn sign_in_with_password(
        &self,
        login: &str,
        password: &str,
        client: Option<IpAddr>,
    ) -> Result<SignedIn, SignInError> {
        let ldap = self.require_ldap()?;
        self.require_settings(ProviderSettings::LDAP).await?;
        // Many servers treat a bind without a password as anonymous, and accept it.
        if password.is_empty() || login.len().max(password.len()) > PERSON_TEXT_BYTES_MAX {
            return Err(SignInError::WrongCredentials);
        }
        let (directory, id) = (&ldap.directory, self.id_attribute().await?);
        let asked = || directory.authenticate(login, password, id.as_deref());
        let authenticate = async { Ok(asked().await?) };
        let entry = self.throttle.run(client, login, authenticate).await?;
        let until_ms = self.now_ms().saturating_add(millis(ldap.keys_last));
        let user = until_written(|| self.user_of(&entry, true)).await?;
        let signed_in = SignedIn::new(user, until_ms)?;
        let pause_ms = self
            .catalog
            .keys_pause_ms(&signed_in.user, &signed_in.person);
        if pause_ms.await? <= self.now_ms() {
            self.check_wanted.notify_one();
        }
        Ok(signed_in)
    }

    /// Returns the user of the directory's entry with this DN, and creates it if the person has never signed in. So an administrator
    /// can give them rights in advance. Returns `None` if the directory has no such person.
    ///
    /// # Errors
    /// See [`SignInError`].
    #[boxed]
    pub async fn enrol(&self, dn: &str) -> Result<Option<Identity>, SignInError> {
        let Some(entry) = self.look_up(EntryKey::Dn(dn)).await? else {
            return Ok(None);
        };
        let user = until_written(|| self.user_of(&entry, false)).await?;
        Ok(Some(user))
    }

    /// Looks a name up as a sign-in would, but needs no password and changes nothing. Returns `None` if the directory has no such
    /// person.
    ///
    /// # Errors
    /// See [`SignInError`].
    #[boxed]
    pub async fn examine(&self, login: &str) -> Result<Option<Examination>, SignInError> {
        let Some(entry) = self.look_up(EntryKey::Login(login)).await? else {
            return Ok(None);
        };
        let (user, stored) = self.find(&entry).await?.unzip();
        let person = self.describe(stored.as_ref(), &entry, None).await?;
        Ok(Some(Examination {
            entry,
            person,
            user,
        }))
    }

    /// Refuses a new link to a group of the directory, unless the directory shows that group's members now. Otherwise a misspelt DN
    /// would deny nothing. Other links pass, because an OpenID provider cannot be asked.
    ///
    /// # Errors
    /// `Denied` if the link is wrong. Any other error means that it could not be checked.
    #[boxed]
    pub async fn check_link(&self, account: &str, link: &str) -> Result<(), SignInError> {
        let Ok(GroupLink::Ldap(dn)) = link.parse() else {
            return Ok(());
        };
        let (directory, theirs) = (&self.require_ldap()?.directory, self.account());
        self.require_settings(ProviderSettings::LDAP).await?;
        // Other accounts must not learn what is in the directory.
        if account != theirs {
            let why = format!("The directory's people are in the account {theirs}: link there");
            return Err(SignInError::Denied(why));
        }
        match directory.shows_members(&dn).await? {
            true => Ok(()),
            false => Err(SignInError::Denied(format!(
                "The directory has no group {dn}, or hides members of it: check the DN, and what --ldap-bind-dn may read"
            ))),
        }
    }

    /// The attribute with people's ids, once the store has recorded it.
    async fn id_attribute(&self) -> Result<Option<String>, CatalogError> {
        let stored = self.catalog.protections().await?;
        Ok(stored.get(Protections::LDAP_ID_ATTRIBUTE).map(String::from))
    }

    /// Finds an entry of the directory, with its id from the store's attribute.
    ///
    /// # Errors
    /// See [`SignInError`].
    pub async fn look_up(&self, key: EntryKey<'_>) -> Result<Option<Entry>, SignInError> {
        let (directory, attribute) = (&self.require_ldap()?.directory, self.id_attribute().await?);
        Ok(directory.find(key, attribute.as_deref()).await?)
    }

    /// The user of an entry. While anybody is still known by another attribute, a seeming newcomer may be that person.
    async fn find(&self, entry: &Entry) -> Result<Option<(Identity, Person)>, SignInError> {
        let wanted = identified(None, entry);
        if let Some(found) = self.catalog.find_person(self.account(), &wanted).await? {
            return Ok(Some(found));
        }
        for (user, person) in self.catalog.people(self.account()).await? {
            if let Some(old) = person.subject.as_deref().and_then(attribute_of)
                && person.provider == Provider::Ldap
                && person.suspension != Some(Suspension::Missing)
                && Some(old) != attribute_of(&entry.id)
            {
                let why = format!(
                    "no new person can sign in while the user {} is known by {old}: let --ldap-bind-dn read that and wait for a check, or delete the user",
                    user.name
                );
                return Err(DirectoryError::Incomplete(why).into());
            }
        }
        Ok(None)
    }

    /// The up-to-date user of an entry. `needs_rights`: whether to create it only if a linked group gives it something.
    async fn user_of(&self, entry: &Entry, needs_rights: bool) -> Result<Identity, SignInError> {
        let found = self.find(entry).await?;
        let stored = found.as_ref().map(|(_, person)| person);
        let current = self.describe(stored, entry, None).await?;
        let Some((user, stored)) = found else {
            if needs_rights {
                if let Some(why) = current.suspension {
                    return Err(SignInError::Denied(format!("You are {why}")));
                }
                self.require_rights(&current).await?;
            }
            let user = self.create(&current).await?;
            self.keep_attribute_of(entry).await?;
            return Ok(user);
        };
        if stored == current
            || has_same_rights(&stored, &current) && self.hooks.is_following().await?
        {
            return Ok(user);
        }
        self.require_leader().await?;
        // The entry was read before the user, so it may be older than what a check has stored meanwhile.
        let updated = self.refresh(&user, &stored, None).await?;
        self.catalog.settle_keys().await?;
        let user = updated.unwrap_or(user);
        match user
            .person()?
            .is_some_and(|it| it.subject == current.subject)
        {
            true => Ok(user),
            // The DN of an imported person has just passed to another entry.
            false => Err(CatalogError::Busy.into()),
        }
    }

    async fn keep_attribute_of(&self, entry: &Entry) -> Result<(), CatalogError> {
        match (self.id_attribute().await?, attribute_of(&entry.id)) {
            (None, Some(attribute)) => self.catalog.learn_id_attribute(attribute).await,
            _ => Ok(()),
        }
    }

    /// Asks the directory about a person, and stores what has changed. Returns the user if it was written. The caller finally settles
    /// the keys.
    async fn refresh(
        &self,
        user: &Identity,
        stored: &Person,
        unreadable: Option<&Unreadable>,
    ) -> Result<Option<Identity>, SignInError> {
        let current = self.ask_about(stored, unreadable).await?;
        match current == *stored {
            true => Ok(None),
            false => self.update(user, &current).await.map(Some),
        }
    }

    /// What the directory now says about a known person. If the store has chosen another attribute, they get their id from that.
    pub(super) async fn ask_about(
        &self,
        stored: &Person,
        unreadable: Option<&Unreadable>,
    ) -> Result<Person, SignInError> {
        let (directory, chosen) = (&self.require_ldap()?.directory, self.id_attribute().await?);
        let own = stored.subject.as_deref().and_then(attribute_of);
        let key = (stored.subject.as_deref()).map_or(EntryKey::Dn(&stored.dn), EntryKey::Id);
        if let Some(entry) = directory.find(key, chosen.as_deref().or(own)).await? {
            self.keep_attribute_of(&entry).await?;
            return self.describe(Some(stored), &entry, unreadable).await;
        }
        if own.is_some() {
            // A hidden id finds nobody either. This fails if the entry is still there, but shows no id.
            directory.find(EntryKey::Dn(&stored.dn), own).await?;
        }
        Ok(Person {
            suspension: Some(Suspension::Missing),
            ..stored.clone()
        })
    }

    /// Like [`Self::refresh`], but starts again if a sign-in writes the same person. Returns whether it wrote the user.
    pub(super) async fn check_person(
        &self,
        (user, stored): &(Identity, Person),
        unreadable: &Unreadable,
    ) -> Result<bool, SignInError> {
        let again = || async {
            let link = user.link();
            let user = self
                .catalog
                .identity_by(&user.account, IdentityKind::User, &link);
            let Some(user) = user.await? else {
                return Ok(None);
            };
            let stored = user.person()?.ok_or(CatalogError::Busy)?;
            self.refresh(&user, &stored, Some(unreadable)).await
        };
        let written = match self.refresh(user, stored, Some(unreadable)).await {
            // Somebody has written, renamed or deleted the user since it was listed, or has changed the entry since it was read.
            Err(SignInError::Identity(_)) => until_written(again).await?,
            outcome => outcome?,
        };
        Ok(written.is_some())
    }

    /// What to store about an entry, given what is stored now.
    async fn describe(
        &self,
        stored: Option<&Person>,
        entry: &Entry,
        unreadable: Option<&Unreadable>,
    ) -> Result<Person, SignInError> {
        let mut person = identified(stored, entry);
        person.suspension = suspension_of(entry);
        // A suspended person keeps their groups, so that their return is checked like any other change.
        if person.suspension.is_some() {
            return Ok(person);
        }
        person.groups = sorted(entry.groups.clone());
        person.unconfirmed_groups = self.unconfirmed_groups(stored, entry, unreadable).await?;
        // These are the answers to several searches. If the person was renamed in between, the later ones have found no group.
        if !stored.is_some_and(|it| has_same_groups(it, &person)) {
            let directory = &self.require_ldap()?.directory;
            let again = directory.find(EntryKey::Id(&entry.id), attribute_of(&entry.id));
            if again.await?.as_ref() != Some(entry) {
                return Err(CatalogError::Busy.into());
            }
        }
        Ok(person)
    }

    /// The groups that the search has not found, although the person may be in them.
    ///
    /// A wrong filter or base looks just like a person who is not in a group, and would lift that group's denials. So the directory is
    /// asked again without them: about the groups that the person had, and about all linked groups.
    async fn unconfirmed_groups(
        &self,
        stored: Option<&Person>,
        entry: &Entry,
        unreadable: Option<&Unreadable>,
    ) -> Result<Vec<String>, SignInError> {
        let directory = &self.require_ldap()?.directory;
        let linked = self.linked_dns().await?;
        let (found, mut others) = (by_key(&entry.groups), by_key(&linked));
        let held = stored.map(|it| by_key(it.groups.iter().chain(&it.unconfirmed_groups)));
        let held = held.unwrap_or_default();
        others.retain(|key, _| !held.contains_key(key));
        let is_gaining = stored.is_none_or(|it| {
            it.suspension.is_some() || entry.groups.iter().any(|dn| !it.groups.contains(dn))
        });

        let is_unreadable = |key: &String| unreadable.is_some_and(|it| it.contains(key));
        let mut unconfirmed = Vec::new();
        for (mut missed, was_member) in [(held, true), (others, false)] {
            missed.retain(|key, _| !found.contains_key(key));
            let asked = missed.iter().filter(|(key, _)| !is_unreadable(key));
            let asked = Vec::from_iter(asked.map(|(_, dn)| dn.clone()));
            let mut listing = match asked.is_empty() {
                true => BTreeMap::new(),
                false => match directory.listing(entry, &asked, was_member).await {
                    // The person may have left these groups. Their rights must end, although nothing confirms that.
                    Err(DirectoryError::Incomplete(error)) if was_member => {
                        tracing::warn!(?error, "cannot confirm that a person has left a group");
                        by_key(&asked)
                    }
                    answer => by_key(&answer?),
                },
            };
            // A check has just asked about each linked group. Only the end of a denial needs a newer answer.
            let must_ask = was_member || unreadable.is_none();
            for (key, dn) in missed {
                if let Some(dn) = listing.remove(&key) {
                    unconfirmed.push(dn);
                } else if (was_member || is_gaining)
                    && linked.contains(&key)
                    && (is_unreadable(&key) || must_ask && !directory.shows_members(&dn).await?)
                {
                    // It was moved, deleted or hidden. An administrator decides whether its denials end, by changing the link.
                    unconfirmed.push(dn);
                }
            }
        }
        Ok(sorted(unconfirmed))
    }

    /// The [keys](dn_key) of the directory's groups that have a link.
    pub(super) async fn linked_dns(&self) -> Result<BTreeSet<String>, CatalogError> {
        let linked = self.catalog.linked_groups(self.account()).await?;
        Ok(linked.links().filter_map(GroupLink::dn).cloned().collect())
    }
}

/// The attribute from which an [id](Entry::id) was read.
fn attribute_of(id: &str) -> Option<&str> {
    Some(id.split_once(':')?.0)
}

/// Each DN under its [key](dn_key).
fn by_key<'a>(dns: impl IntoIterator<Item = &'a String>) -> BTreeMap<String, String> {
    let keyed = |dn: &String| Some((dn_key(dn)?, dn.clone()));
    dns.into_iter().filter_map(keyed).collect()
}

/// The stored person, or a new one, under the entry's id and names.
fn identified(stored: Option<&Person>, entry: &Entry) -> Person {
    let new = || Person::unconfirmed(Provider::Ldap, None, String::new());
    Person {
        subject: Some(entry.id.clone()),
        dn: entry.dn.clone(),
        login: entry.login.clone(),
        ..stored.cloned().unwrap_or_else(new)
    }
}

fn suspension_of(entry: &Entry) -> Option<Suspension> {
    match entry.is_disabled {
        true => Some(Suspension::Disabled),
        // Storing only some groups could lose a denial.
        false => (entry.groups.len() > PERSON_GROUPS_MAX).then_some(Suspension::TooManyGroups),
    }
}

pub(super) fn sorted(mut texts: Vec<String>) -> Vec<String> {
    texts.sort();
    texts.dedup();
    texts
}
