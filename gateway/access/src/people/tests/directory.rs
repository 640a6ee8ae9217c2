//! A directory in memory.

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use parking_lot::Mutex;
use ringfort_catalog::dn_key;
use ringfort_directory::{Answer, Directory, DirectoryError, Entry, EntryKey};
use std::collections::BTreeMap;

/// Everybody's password. Like some real servers, this directory also accepts an empty one.
pub(super) const PASSWORD: &str = "right";

#[derive(Default)]
pub(super) struct FakeDirectory(pub(super) Mutex<State>);

#[derive(Default)]
pub(super) struct State {
    /// With their direct groups.
    pub(super) entries: Vec<Entry>,
    /// The group that each nested group is in.
    pub(super) parents: BTreeMap<String, String>,
    /// Groups that the search misses, as with a wrong filter.
    pub(super) filtered: Vec<String>,
    /// Groups whose own entries cannot be read.
    pub(super) hidden: Vec<String>,
    /// People about whom every answer is truncated.
    pub(super) truncated: Vec<String>,
    /// Whether the search for a person's former groups is truncated.
    pub(super) is_listing_truncated: bool,
    /// Whether nested groups are turned off.
    pub(super) is_flat: bool,
    /// The attributes that show ids, in their order. Without any, an id names no attribute.
    pub(super) id_attributes: Vec<&'static str>,
    pub(super) is_down: bool,
    pub(super) questions: usize,
    /// Happens once, after the next answer about a person has been prepared.
    pub(super) meanwhile: Option<BoxFuture<'static, ()>>,
}

impl FakeDirectory {
    pub(super) fn add(&self, login: &str, groups: &[&str]) {
        let mut state = self.0.lock();
        state.questions += 1;
        let entry = Entry {
            id: format!("id-{}", state.questions),
            dn: format!("uid={login},dc=example"),
            login: login.to_owned(),
            is_disabled: false,
            groups: groups.iter().map(ToString::to_string).collect(),
        };
        state.entries.push(entry);
    }

    pub(super) fn edit(&self, login: &str, edit: impl FnOnce(&mut Entry)) {
        let entries = &mut self.0.lock().entries;
        edit(entries.iter_mut().find(|it| it.login == login).unwrap());
    }

    fn answer<T: Send + 'static>(
        &self,
        answer: impl FnOnce(&State) -> Result<T, DirectoryError>,
    ) -> Answer<'_, T> {
        let mut state = self.0.lock();
        state.questions += 1;
        match state.is_down {
            true => ready(Err(DirectoryError::Unavailable("it is down".to_owned()))).boxed(),
            false => ready(answer(&state)).boxed(),
        }
    }
}

impl Directory for FakeDirectory {
    fn address(&self) -> String {
        "memory".to_owned()
    }

    fn probe(&self) -> Answer<'_, ()> {
        self.answer(|_| Ok(()))
    }

    fn authenticate<'a>(
        &'a self,
        login: &'a str,
        password: &'a str,
        attribute: Option<&'a str>,
    ) -> Answer<'a, Option<Entry>> {
        let is_right = [PASSWORD, ""].contains(&password);
        let found = self.find(EntryKey::Login(login), attribute);
        async move { Ok(found.await?.filter(|it| is_right && !it.is_disabled)) }.boxed()
    }

    fn find<'a>(
        &'a self,
        key: EntryKey<'a>,
        attribute: Option<&'a str>,
    ) -> Answer<'a, Option<Entry>> {
        let answer = self.answer(|state| {
            let found = state.entries.iter().find(|entry| match key {
                EntryKey::Login(login) => entry.login.to_lowercase() == login.to_lowercase(),
                EntryKey::Id(id) => match id.split_once(':') {
                    Some((name, id)) => state.id_attributes.contains(&name) && entry.id == id,
                    None => entry.id == id,
                },
                EntryKey::Dn(dn) => dn_key(&entry.dn) == dn_key(dn),
            });
            let Some(mut entry) = found.cloned() else {
                return Ok(None);
            };
            if state.truncated.contains(&entry.login) {
                return Err(DirectoryError::Incomplete("too many results".to_owned()));
            }
            if let Some(name) = attribute.or(state.id_attributes.first().copied()) {
                if !state.id_attributes.contains(&name) {
                    return Err(DirectoryError::Incomplete(format!("it shows no {name}")));
                }
                entry.id = format!("{name}:{}", entry.id);
            }
            let nested = entry.groups.iter().filter_map(|it| state.parents.get(it));
            entry
                .groups
                .extend(Vec::from_iter(nested.filter(|_| !state.is_flat).cloned()));
            entry.groups.retain(|it| !state.filtered.contains(it));
            Ok(Some(entry))
        });
        let meanwhile = self.0.lock().meanwhile.take();
        async move {
            futures_util::future::OptionFuture::from(meanwhile).await;
            answer.await
        }
        .boxed()
    }

    fn find_group<'a>(&'a self, dn: &'a str) -> Answer<'a, Option<String>> {
        self.answer(|state| Ok(Some(dn.to_owned()).filter(|it| !state.hidden.contains(it))))
    }

    fn listing<'a>(
        &'a self,
        person: &'a Entry,
        _: &'a [String],
        was_member: bool,
    ) -> Answer<'a, Vec<String>> {
        self.answer(|state| {
            if state.is_listing_truncated && was_member {
                return Err(DirectoryError::Incomplete("it is cut short".to_owned()));
            }
            let own = state.entries.iter().filter(|it| it.dn == person.dn);
            let direct = own.flat_map(|it| &it.groups);
            let parents = direct.clone().filter_map(|it| state.parents.get(it));
            let all = direct.chain(parents.filter(|_| was_member || !state.is_flat));
            let shown = all.filter(|it| !state.hidden.contains(it));
            Ok(shown.cloned().collect())
        })
    }

    fn shows_members<'a>(&'a self, group: &'a str) -> Answer<'a, bool> {
        self.answer(|state| Ok(!state.hidden.iter().any(|it| it == group)))
    }
}
