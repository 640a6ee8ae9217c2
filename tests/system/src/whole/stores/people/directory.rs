//! A company's directory in memory, which can be down, slow or wrongly filtered.

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use ringfort_directory::{Answer, Directory, DirectoryError, Entry, EntryKey};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::sleep;

/// Its linked group allows listing buckets.
pub const STAFF: &str = "cn=Staff,ou=groups,dc=example";
/// Its linked group denies secret requests.
pub const RESTRICTED: &str = "cn=Restricted,ou=groups,dc=example";
/// It has no link, but is a member of [`RESTRICTED`].
pub const INTERNS: &str = "cn=Interns,ou=groups,dc=example";

/// How long a question or an answer travels.
const USUAL_DELAY: Duration = Duration::from_millis(2);
const SLOW_DELAY: Duration = Duration::from_millis(300);
const TIME_LIMIT: Duration = Duration::from_secs(3);

/// One entry. Its id is also its password.
#[derive(Clone, Debug, Default)]
pub struct Employee {
    /// The name with which they sign in.
    pub login: String,
    /// Whether the entry is gone. It keeps its id if it is restored.
    pub is_removed: bool,
    /// Whether the account is disabled.
    pub is_disabled: bool,
    /// The groups that list them directly.
    pub groups: BTreeSet<&'static str>,
}

/// What is wrong with the directory, or with the settings for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryTrouble {
    /// It refuses connections.
    Down,
    /// No question is answered within the time limit.
    Hangs,
    /// Answers are old when they arrive.
    Slow,
    /// Every search for a person's groups hits a size limit.
    Truncated,
    /// The filter for users finds nobody.
    WrongUserFilter,
    /// The filter for groups finds only this one, or none.
    WrongGroupFilter(Option<&'static str>),
}

/// The directory. All gateways of all sites can share one.
#[derive(Default)]
pub struct SimulatedDirectory(Mutex<State>);

#[derive(Default)]
struct State {
    employees: BTreeMap<String, Employee>,
    trouble: Option<DirectoryTrouble>,
}

impl Employee {
    /// An enabled account in these groups.
    #[must_use]
    pub fn new(login: &str, groups: &[&'static str]) -> Self {
        Self {
            login: login.to_owned(),
            groups: groups.iter().copied().collect(),
            ..Self::default()
        }
    }

    /// Whether they are in a group, directly or through another.
    #[must_use]
    pub fn is_in(&self, group: &str) -> bool {
        self.groups.contains(group) || group == RESTRICTED && self.groups.contains(INTERNS)
    }

    fn dn(&self) -> String {
        format!("uid={},ou=people,dc=example", self.login)
    }
}

impl SimulatedDirectory {
    /// Changes the entry with this id, or creates it. Returns what it has become.
    pub fn edit(&self, id: &str, change: impl FnOnce(&mut Employee)) -> Employee {
        let mut state = self.0.lock();
        let employee = state.employees.entry(id.to_owned()).or_default();
        change(employee);
        employee.clone()
    }

    /// Whether an entry has this name now.
    #[must_use]
    pub fn has_login(&self, login: &str) -> bool {
        let state = self.0.lock();
        let mut present = state.employees.values().filter(|it| !it.is_removed);
        present.any(|it| it.login == login)
    }

    /// Begins a trouble, or ends it.
    pub fn set_trouble(&self, trouble: Option<DirectoryTrouble>) {
        self.0.lock().trouble = trouble;
    }

    fn ask<'a, T: Send + 'a>(
        &'a self,
        question: impl FnOnce(&State) -> Result<T, DirectoryError> + Send + 'a,
    ) -> Answer<'a, T> {
        let unavailable = |why: &str| Err(DirectoryError::Unavailable(why.to_owned()));
        let answering = async move {
            let trouble = self.0.lock().trouble;
            let delay = match trouble {
                Some(DirectoryTrouble::Down) => return unavailable("it refuses connections"),
                Some(DirectoryTrouble::Hangs) => {
                    sleep(TIME_LIMIT).await;
                    return unavailable("it does not answer");
                }
                Some(DirectoryTrouble::Slow) => SLOW_DELAY,
                _ => USUAL_DELAY,
            };
            sleep(USUAL_DELAY).await;
            let answer = question(&self.0.lock());
            sleep(delay).await;
            answer
        };
        answering.boxed()
    }
}

impl State {
    fn find(&self, key: EntryKey<'_>) -> Option<(&String, &Employee)> {
        let is_meant = |(id, employee): &(&String, &Employee)| match key {
            EntryKey::Login(login) => employee.login.eq_ignore_ascii_case(login),
            EntryKey::Id(wanted) => id.as_str() == wanted,
            EntryKey::Dn(dn) => employee.dn().eq_ignore_ascii_case(dn),
        };
        let mut present = self.employees.iter().filter(|(_, it)| !it.is_removed);
        let found = present.find(is_meant);
        found.filter(|_| self.trouble != Some(DirectoryTrouble::WrongUserFilter))
    }

    fn entry(&self, (id, employee): (&String, &Employee)) -> Result<Entry, DirectoryError> {
        let mut groups = vec![STAFF, RESTRICTED, INTERNS];
        groups.retain(|it| employee.is_in(it) && !employee.is_disabled);
        match self.trouble {
            Some(DirectoryTrouble::Truncated) if !employee.is_disabled => {
                let why = "the search for groups has hit a size limit";
                return Err(DirectoryError::Incomplete(why.to_owned()));
            }
            Some(DirectoryTrouble::WrongGroupFilter(only)) => groups.retain(|it| Some(*it) == only),
            _ => {}
        }
        Ok(Entry {
            id: id.clone(),
            dn: employee.dn(),
            login: employee.login.clone(),
            is_disabled: employee.is_disabled,
            groups: groups.into_iter().map(str::to_owned).collect(),
        })
    }
}

fn group_named(dn: &str) -> Option<&'static str> {
    let mut groups = [STAFF, RESTRICTED, INTERNS].into_iter();
    groups.find(|it| it.eq_ignore_ascii_case(dn))
}

impl Directory for SimulatedDirectory {
    fn address(&self) -> String {
        "ldaps://directory.test".to_owned()
    }

    fn probe(&self) -> Answer<'_, ()> {
        self.ask(|_| Ok(()))
    }

    fn authenticate<'a>(
        &'a self,
        login: &'a str,
        password: &'a str,
        _: Option<&'a str>,
    ) -> Answer<'a, Option<Entry>> {
        self.ask(move |state| {
            let found = state.find(EntryKey::Login(login));
            let found = found.filter(|(id, it)| id.as_str() == password && !it.is_disabled);
            found.map(|it| state.entry(it)).transpose()
        })
    }

    fn find<'a>(&'a self, key: EntryKey<'a>, _: Option<&'a str>) -> Answer<'a, Option<Entry>> {
        self.ask(move |state| state.find(key).map(|it| state.entry(it)).transpose())
    }

    fn find_group<'a>(&'a self, dn: &'a str) -> Answer<'a, Option<String>> {
        self.ask(move |_| Ok(group_named(dn).map(str::to_owned)))
    }

    fn listing<'a>(
        &'a self,
        person: &'a Entry,
        _: &'a [String],
        _: bool,
    ) -> Answer<'a, Vec<String>> {
        self.ask(move |state| {
            // Groups list DNs, so they do not know the old one of somebody who has just been renamed.
            let mut employees = state.employees.values();
            let listed = employees.find(|it| !it.is_removed && it.dn() == person.dn);
            let mut groups = vec![STAFF, RESTRICTED, INTERNS];
            groups.retain(|group| listed.is_some_and(|it| it.is_in(group)));
            Ok(groups.into_iter().map(str::to_owned).collect())
        })
    }

    fn shows_members<'a>(&'a self, group: &'a str) -> Answer<'a, bool> {
        self.ask(move |_| Ok(group_named(group).is_some()))
    }
}
