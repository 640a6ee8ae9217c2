//! A directory in memory. Everybody's password is right, and it has every group below `dc=example`.

use ringfort_access::people::{Hooks, LdapPeople, People, PeopleConfig};
use ringfort_catalog::{Catalog, CatalogError, IdentityError, dn_key};
use ringfort_directory::{Answer, Directory, Entry, EntryKey};
use std::future::ready;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

type Later<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

#[derive(Default)]
pub(crate) struct FakeDirectory {
    pub(crate) entries: Mutex<Vec<Entry>>,
    questions: AtomicUsize,
}

pub(crate) fn people(catalog: &Catalog, directory: &Arc<FakeDirectory>) -> Arc<People> {
    let config = PeopleConfig {
        ldap: Some(LdapPeople {
            directory: directory.clone(),
            check_every: LdapPeople::CHECK_EVERY,
            keys_last: LdapPeople::KEYS_LAST,
        }),
        ..PeopleConfig::default()
    };
    Arc::new(People::new(catalog.clone(), config, directory.clone()))
}

impl FakeDirectory {
    pub(crate) fn add(&self, login: &str, groups: &[&str]) {
        self.entries.lock().unwrap().push(Entry {
            id: format!("id of {login}"),
            dn: format!("uid={login},dc=example"),
            login: login.to_owned(),
            is_disabled: false,
            groups: groups.iter().map(ToString::to_string).collect(),
        });
    }

    pub(crate) fn questions(&self) -> usize {
        self.questions.load(Ordering::SeqCst)
    }

    fn answer<T: Send + 'static>(&self, answer: T) -> Answer<'_, T> {
        self.questions.fetch_add(1, Ordering::SeqCst);
        Box::pin(ready(Ok(answer)))
    }
}

impl Directory for FakeDirectory {
    fn address(&self) -> String {
        "memory".to_owned()
    }

    fn probe(&self) -> Answer<'_, ()> {
        self.answer(())
    }

    fn authenticate<'a>(
        &'a self,
        login: &'a str,
        _: &'a str,
        _: Option<&'a str>,
    ) -> Answer<'a, Option<Entry>> {
        self.find(EntryKey::Login(login), None)
    }

    fn find<'a>(&'a self, key: EntryKey<'a>, _: Option<&'a str>) -> Answer<'a, Option<Entry>> {
        let entries = self.entries.lock().unwrap().clone();
        self.answer(entries.into_iter().find(|entry| match key {
            EntryKey::Login(login) => entry.login.eq_ignore_ascii_case(login),
            EntryKey::Id(id) => entry.id == id,
            EntryKey::Dn(dn) => dn_key(&entry.dn) == dn_key(dn),
        }))
    }

    fn find_group<'a>(&'a self, dn: &'a str) -> Answer<'a, Option<String>> {
        self.answer(dn_key(dn).filter(|it| it.ends_with(",dc=example")))
    }

    fn listing<'a>(&'a self, _: &'a Entry, _: &'a [String], _: bool) -> Answer<'a, Vec<String>> {
        self.answer(Vec::new())
    }

    fn shows_members<'a>(&'a self, _: &'a str) -> Answer<'a, bool> {
        self.answer(true)
    }
}

impl Hooks for FakeDirectory {
    fn is_following(&self) -> Later<'_, Result<bool, CatalogError>> {
        Box::pin(ready(Ok(false)))
    }

    fn create_built_in<'a>(
        &'a self,
        _: &'a str,
        _: &'a str,
    ) -> Later<'a, Result<bool, IdentityError>> {
        Box::pin(ready(Ok(false)))
    }
}
