//! Answers the questions of [`Directory`] with searches on an LDAP server.

use crate::DirectoryError::{self, Incomplete, Unavailable};
use crate::filter::{GroupFilter, UserFilter, readable};
use crate::record::{Record, id_attributes, id_filter, is_below};
use crate::server::{EVERY_ENTRY, NO_ATTRIBUTES, Server, ServerConfig};
use crate::{Answer, Directory, Entry, EntryKey};
use futures_util::FutureExt as _;
use ldap3::Scope;
use ringfort_catalog::PERSON_GROUPS_MAX;
use ringfort_wire::environment::Environment;
use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::time::Duration;
use tokio::time::timeout;

/// For a whole question, with all its connections and searches.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
/// A name that nobody has.
pub(crate) const NOBODY: &str = "ringfort-unknown-name";

/// Where to search, and with which filter.
#[derive(Clone, Debug)]
pub struct Search<Filter> {
    /// The DNs below which entries count; at least one.
    pub bases: Vec<String>,
    /// Which of them count.
    pub filter: Filter,
}

/// An LDAP server, or Active Directory.
pub struct LdapDirectory {
    pub(crate) server: Server,
    users: Search<UserFilter>,
    pub(crate) groups: Option<Search<GroupFilter>>,
    environment: Environment,
}

impl LdapDirectory {
    /// Connects only when it is asked something. Without `groups`, people are in no group.
    pub fn new(
        server: ServerConfig,
        users: Search<UserFilter>,
        groups: Option<Search<GroupFilter>>,
        environment: Environment,
    ) -> Self {
        Self {
            server: Server::new(server),
            users,
            groups,
            environment,
        }
    }

    /// Limits a question's time, and contains ldap3's panics at malformed replies. The connection in use is then dropped.
    fn ask<'a, T: 'a>(
        &'a self,
        question: impl Future<Output = Result<T, DirectoryError>> + Send + 'a,
    ) -> Answer<'a, T> {
        let question = AssertUnwindSafe(question.boxed()).catch_unwind();
        Box::pin(async move {
            let late = |_| {
                Unavailable(format!(
                    "{} has not answered within {ANSWER_WITHIN:?}: check the server, and its indexes",
                    self.server
                ))
            };
            let outcome = timeout(ANSWER_WITHIN, question).await.map_err(late)?;
            outcome.map_err(|_| self.server.malformed())?
        })
    }

    /// The entries that match below any of the bases, each once.
    pub(crate) async fn search(
        &self,
        bases: &[String],
        filter: &str,
        attributes: &[&str],
    ) -> Result<Vec<Record>, DirectoryError> {
        let mut records = Vec::new();
        for base in bases {
            let found = self
                .server
                .search(base, Scope::Subtree, filter, attributes)
                .await?;
            records.extend(found.ok_or_else(|| self.missing(base))?);
        }
        records.sort_by(|one, other| one.dn.cmp(&other.dn));
        records.dedup_by(|one, other| one.dn == other.dn);
        Ok(records)
    }

    /// The entry with this DN, if it exists and matches.
    pub(crate) async fn read(
        &self,
        dn: &str,
        filter: &str,
        attributes: &[&str],
    ) -> Result<Option<Record>, DirectoryError> {
        let found = self
            .server
            .search(dn, Scope::Base, filter, attributes)
            .await?;
        Ok(found.and_then(|mut records| records.pop()))
    }

    pub(crate) async fn matches(&self, dn: &str, filter: &str) -> Result<bool, DirectoryError> {
        Ok(self.read(dn, filter, NO_ATTRIBUTES).await?.is_some())
    }

    fn missing(&self, base: &str) -> DirectoryError {
        Unavailable(format!(
            "{} has no entry {base}, hides it or refers to another server: check --ldap-user-base, --ldap-group-base and --ldap-bind-dn",
            self.server
        ))
    }

    async fn find_user(
        &self,
        key: EntryKey<'_>,
        id_attribute: Option<&str>,
    ) -> Result<Option<Record>, DirectoryError> {
        let Search { bases, filter } = &self.users;
        let attributes = Record::attributes_for(filter, id_attribute);
        let mut records = match key {
            // Samba ignores a NUL and all that follows it, even if it is escaped.
            EntryKey::Login(login) if login.contains('\0') => Vec::new(),
            EntryKey::Login(login) => {
                self.search(bases, &filter.named(login), &attributes)
                    .await?
            }
            EntryKey::Dn(dn) if is_below(dn, bases) => {
                Vec::from_iter(self.read(dn, &filter.anybody(), &attributes).await?)
            }
            EntryKey::Dn(_) => Vec::new(),
            EntryKey::Id(id) => {
                let by_id = id_filter(id)
                    .ok_or_else(|| Incomplete(format!("{id} is no id of an LDAP entry")))?;
                self.search(
                    bases,
                    &format!("(&{by_id}{})", filter.anybody()),
                    &attributes,
                )
                .await?
            }
        };
        match &records[..] {
            [one, other, ..] => Err(Incomplete(format!(
                "both {} and {} match: narrow --ldap-user-filter or --ldap-user-base, or rename one",
                one.dn, other.dn
            ))),
            _ => Ok(records.pop()),
        }
    }

    async fn describe(
        &self,
        record: Record,
        id_attribute: Option<&str>,
    ) -> Result<Entry, DirectoryError> {
        let lacks_id = || {
            let names = id_attributes(id_attribute).join(" or ");
            hides(
                &record,
                &format!("{names}, its permanent id (see --ldap-id-attribute)"),
            )
        };
        let mut entry = Entry {
            id: record.id(id_attribute).ok_or_else(lacks_id)?,
            dn: record.dn.clone(),
            login: record
                .login(&self.users.filter)
                .ok_or_else(|| hides(&record, "attribute under the name in --ldap-user-filter"))?,
            is_disabled: self.is_disabled(&record).await?,
            groups: Vec::new(),
        };
        if let Some(groups) = self.groups.as_ref().filter(|_| !entry.is_disabled) {
            entry.groups = self.groups_of(groups, &entry).await?;
            self.refuse_wide_filter(groups).await?;
        }
        Ok(entry)
    }

    /// A hidden lock looks like none, so an account is enabled only if the server could have told otherwise.
    async fn is_disabled(&self, record: &Record) -> Result<bool, DirectoryError> {
        let root = self.server.root();
        let is_marked = record.is_disabled(root.is_active_directory(), self.environment.now_ms());
        if is_marked.ok_or_else(|| hides(record, "userAccountControl, or a malformed time"))? {
            return Ok(true);
        }
        let matches = async |filter: &str| self.matches(&record.dn, filter).await;
        match (&self.users.filter.disabled, root.lock_attribute()) {
            (Some(filter), _) if matches(&format!("(!{filter})")).await? => Ok(false),
            (Some(filter), _) if matches(filter).await? => Ok(true),
            (Some(_), _) => Err(hides(record, "attribute for --ldap-disabled-filter")),
            (None, Some(lock)) if !matches(&readable(&[lock])).await? => Err(hides(record, lock)),
            (None, _) => Ok(false),
        }
    }

    fn dn_of_nobody(&self) -> String {
        format!("cn={NOBODY},{}", self.users.bases[0])
    }

    /// Fails if the filter finds a group for somebody who does not exist. It would give that group's rights to everybody.
    async fn refuse_wide_filter(&self, groups: &Search<GroupFilter>) -> Result<(), DirectoryError> {
        let filter = groups.filter.of(NOBODY, &[self.dn_of_nobody()]);
        let found = self.search(&groups.bases, &filter, NO_ATTRIBUTES).await?;
        found.first().map_or(Ok(()), |group| {
            Err(Unavailable(format!(
                "--ldap-group-filter finds {} for anybody: make it match only the groups that list the person, as in (&(objectClass=groupOfNames)(member=%d))",
                group.dn
            )))
        })
    }

    /// Searches once for each level of nesting. It stops early if there are more groups than a person may have.
    async fn groups_of(
        &self,
        groups: &Search<GroupFilter>,
        person: &Entry,
    ) -> Result<Vec<String>, DirectoryError> {
        let in_chain = groups
            .filter
            .in_chain()
            .filter(|_| self.server.root().is_active_directory());
        let filter = in_chain.as_ref().unwrap_or(&groups.filter);
        let mut known = BTreeSet::new();
        let mut members = vec![person.dn.clone()];
        loop {
            let found = self
                .search(
                    &groups.bases,
                    &filter.of(&person.login, &members),
                    NO_ATTRIBUTES,
                )
                .await?;
            // Only new groups are followed, so a cycle ends.
            members = found
                .into_iter()
                .map(|it| it.dn)
                .filter(|dn| known.insert(dn.clone()))
                .collect();
            if !filter.is_nested || members.is_empty() || known.len() > PERSON_GROUPS_MAX {
                return Ok(Vec::from_iter(known));
            }
        }
    }
}

fn hides(record: &Record, what: &str) -> DirectoryError {
    let dn = &record.dn;
    Incomplete(format!("{dn} shows no {what}: let --ldap-bind-dn read it"))
}

impl Directory for LdapDirectory {
    fn address(&self) -> String {
        self.server.to_string()
    }

    fn probe(&self) -> Answer<'_, ()> {
        self.ask(async move {
            let of_groups = self.groups.as_ref().map_or(&[][..], |it| &it.bases);
            for base in [&self.users.bases[..], of_groups].concat() {
                let found = self.read(&base, EVERY_ENTRY, NO_ATTRIBUTES).await?;
                found.ok_or_else(|| self.missing(&base))?;
            }
            Ok(())
        })
    }

    fn authenticate<'a>(
        &'a self,
        login: &'a str,
        password: &'a str,
        id_attribute: Option<&'a str>,
    ) -> Answer<'a, Option<Entry>> {
        self.ask(async move {
            // Many servers treat a bind without a password as anonymous, and accept it.
            if password.is_empty() {
                return Ok(None);
            }
            let found = match self.find_user(EntryKey::Login(login), id_attribute).await {
                Err(Incomplete(error)) => {
                    tracing::warn!(
                        ?error,
                        "refusing a sign-in, because its name finds no single entry"
                    );
                    None
                }
                found => found?,
            };
            let Some(record) = found else {
                // An unknown name takes the same steps as a wrong password, and meets the same faults.
                let nobody = self.dn_of_nobody();
                return self.server.accepts(&nobody, "none").await.map(|_| None);
            };
            if !self.server.accepts(&record.dn, password).await? {
                return Ok(None);
            }
            Ok(Some(self.describe(record, id_attribute).await?).filter(|it| !it.is_disabled))
        })
    }

    fn find<'a>(
        &'a self,
        key: EntryKey<'a>,
        id_attribute: Option<&'a str>,
    ) -> Answer<'a, Option<Entry>> {
        self.ask(async move {
            match self.find_user(key, id_attribute).await? {
                Some(record) => self.describe(record, id_attribute).await.map(Some),
                None => Ok(None),
            }
        })
    }

    fn find_group<'a>(&'a self, dn: &'a str) -> Answer<'a, Option<String>> {
        self.ask(async move {
            if !self
                .groups
                .as_ref()
                .is_some_and(|it| is_below(dn, &it.bases))
            {
                return Ok(None);
            }
            Ok(self
                .read(dn, EVERY_ENTRY, NO_ATTRIBUTES)
                .await?
                .map(|it| it.dn))
        })
    }

    fn listing<'a>(
        &'a self,
        person: &'a Entry,
        groups: &'a [String],
        was_member: bool,
    ) -> Answer<'a, Vec<String>> {
        self.ask(self.possible_groups(person, groups, was_member))
    }

    fn shows_members<'a>(&'a self, group: &'a str) -> Answer<'a, bool> {
        self.ask(self.has_readable_members(group))
    }
}
