//! Signs people in with their password at the directory, and brings their users up to date with it.

use super::config::millis;
use super::{
    LdapPeople, People, SignInError, SignedIn, has_same_groups, has_same_rights, until_written,
};
use ringfort_catalog::{
    CatalogError, GroupLink, Identity, IdentityKind, PERSON_GROUPS_MAX, PERSON_TEXT_BYTES_MAX,
    Person, Provider, ProviderSettings, Suspension, dn_key,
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
        let authenticate = async { Ok(ldap.directory.authenticate(login, password).await?) };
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
        let ldap = self.require_ldap()?;
        let Some(entry) = ldap.directory.find(EntryKey::Dn(dn)).await? else {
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
        let directory = self.require_ldap()?.directory.as_ref();
        let Some(entry) = directory.find(EntryKey::Login(login)).await? else {
            return Ok(None);
        };
        let (user, stored) = self.find(&entry).await?.unzip();
        let unreadable = Unreadable::new();
        let person = self.describe(stored.as_ref(), &entry, &unreadable).await?;
        Ok(Some(Examination {
            entry,
            person,
            user,
        }))
    }

    async fn find(&self, entry: &Entry) -> Result<Option<(Identity, Person)>, CatalogError> {
        let wanted = identified(None, entry);
        self.catalog.find_person(self.account(), &wanted).await
    }

    /// The up-to-date user of an entry. `needs_rights`: whether to create it only if a linked group gives it something.
    async fn user_of(&self, entry: &Entry, needs_rights: bool) -> Result<Identity, SignInError> {
        let (found, unreadable) = (self.find(entry).await?, Unreadable::new());
        let stored = found.as_ref().map(|(_, person)| person);
        let current = self.describe(stored, entry, &unreadable).await?;
        let Some((user, stored)) = found else {
            if needs_rights {
                if let Some(why) = current.suspension {
                    return Err(SignInError::Denied(format!("You are {why}")));
                }
                self.require_rights(&current).await?;
            }
            return self.create(&current).await;
        };
        if stored == current
            || has_same_rights(&stored, &current) && self.hooks.is_following().await?
        {
            return Ok(user);
        }
        self.require_leader().await?;
        // The entry was read before the user, so it may be older than what a check has stored meanwhile.
        let updated = self.refresh(&user, &stored, &unreadable).await?;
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

    /// Asks the directory about a person, and stores what has changed. Returns the user if it was written. The caller finally settles
    /// the keys.
    async fn refresh(
        &self,
        user: &Identity,
        stored: &Person,
        unreadable: &Unreadable,
    ) -> Result<Option<Identity>, SignInError> {
        let key = (stored.subject.as_deref()).map_or(EntryKey::Dn(&stored.dn), EntryKey::Id);
        let current = match self.require_ldap()?.directory.find(key).await? {
            Some(entry) => self.describe(Some(stored), &entry, unreadable).await?,
            None => Person {
                suspension: Some(Suspension::Missing),
                ..stored.clone()
            },
        };
        match current == *stored {
            true => Ok(None),
            false => self.update(user, &current).await.map(Some),
        }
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
            self.refresh(&user, &stored, unreadable).await
        };
        let written = match self.refresh(user, stored, unreadable).await {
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
        unreadable: &Unreadable,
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
            let again = directory.find(EntryKey::Id(&entry.id)).await?;
            if again.as_ref() != Some(entry) {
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
        unreadable: &Unreadable,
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

        let mut unconfirmed = Vec::new();
        for (mut missed, was_member) in [(held, true), (others, false)] {
            missed.retain(|key, _| !found.contains_key(key));
            let asked = missed.iter().filter(|(key, _)| !unreadable.contains(*key));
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
            for (key, dn) in missed {
                if let Some(dn) = listing.remove(&key) {
                    unconfirmed.push(dn);
                } else if (was_member || is_gaining)
                    && linked.contains(&key)
                    && (unreadable.contains(&key) || !directory.shows_members(&dn).await?)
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
