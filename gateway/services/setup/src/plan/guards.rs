//! What a set-up must not take away: the caller's own access, the last keys with full rights, what people have, and buckets with contents.

use super::Draft;
use super::references::links;
use crate::error::remark;
use crate::item::{Fields, Item, Kind};
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_catalog::{ROOT_ACCOUNT, Role};
use std::collections::BTreeSet;

/// Whether this is a key with full rights in its account, for good.
pub(super) fn is_admin_key(item: &Item, fields: &Fields) -> bool {
    let is_admin = fields
        .get("role")
        .is_some_and(|it| it == Role::Admin.name());
    let limits = ["buckets", "policy", "expires", "active"];
    item.kind == Kind::Key && is_admin && !limits.iter().any(|it| fields.contains_key(*it))
}

impl Draft<'_> {
    /// Puts items that a set-up would remove back into the goal, and refuses changes that would lock somebody out.
    pub(super) fn keep_what_is_needed(&mut self) {
        self.keep_own_access();
        self.keep_last("the account root needs an admin key", |item, fields| {
            item.account == ROOT_ACCOUNT && is_admin_key(item, fields)
        });
        self.keep_last("the store needs an admin key", is_admin_key);
        self.keep_last("the operators need a key", |item, fields| {
            item.kind == Kind::Key
                && item.account == OPERATORS_ACCOUNT
                && !fields.contains_key("active")
        });
        if !self.goal.values().any(|it| it.contains_key("operator")) {
            let operators = self
                .before
                .iter()
                .filter(|(_, it)| it.contains_key("operator"));
            for key in operators.map(|(it, _)| it.clone()).collect::<Vec<_>>() {
                self.keep(
                    &key,
                    "no other key has `operator: true`; `ringfort key delete` removes it",
                );
            }
        }
        // People stay, so their denials must too.
        for (person, fields) in &self.snapshot.people {
            for (_, needed) in links(person, fields) {
                self.keep(
                    &needed,
                    &format!("the {person}, who is from a provider, has it"),
                );
            }
        }
        let buckets = self.before.keys().filter(|it| it.kind == Kind::Bucket);
        let occupied = buckets.filter(|it| self.snapshot.occupied.contains(&it.name));
        for bucket in occupied.cloned().collect::<Vec<_>>() {
            self.keep(&bucket, "it has contents");
        }
    }

    /// A key has rights over the cluster only with a secret that an operator has chosen.
    pub(super) fn guard_operators(&mut self) {
        let keys = self
            .declared
            .iter()
            .filter(|(it, _)| it.kind == Kind::Key && !self.wrong.contains(it));
        for (item, given) in keys
            .map(|(it, given)| (it.clone(), given.clone()))
            .collect::<Vec<_>>()
        {
            let Some(goal) = self
                .goal
                .get(&item)
                .filter(|it| it.contains_key("operator"))
            else {
                continue;
            };
            let is_new = self.has_changed(&item, "operator");
            if is_new && !is_admin_key(&item, goal) {
                let why = "it has no rights over the cluster while it is disabled, lacks `role: admin`, or has `buckets`, `policy` or `expires`";
                self.notes.push(item.locate(remark(&["operator"], why)));
            }
            if is_new && !given.contains_key("secret") {
                let why = "to make it an operator, give its `secret` too: somebody else may have chosen the present one";
                self.refuse(&item, remark(&["operator"], why));
            } else if self.has_changed(&item, "secret")
                && !self.options.appoints_operators
                && !given.contains_key("operator")
                && let Some(goal) = self.goal.get_mut(&item)
            {
                goal.remove("operator");
                let why =
                    "it loses its rights over the cluster, because you lack admin:ManageOperators";
                self.notes.push(item.locate(remark(&["secret"], why)));
            }
        }
    }

    fn keep_own_access(&mut self) {
        let (key, role) = (&self.options.own_key, &self.options.own_role);
        let own = self.before.keys().filter(|it| match it.kind {
            Kind::Key => key.as_ref() == Some(&it.name),
            Kind::Role => it.account == OPERATORS_ACCOUNT && role.as_ref() == Some(&it.name),
            _ => false,
        });
        for item in self.with_links(own.cloned().collect()) {
            self.keep(&item, "you have signed in with it");
            let all = self
                .before
                .get(&item)
                .into_iter()
                .chain(self.goal.get(&item));
            let mut names = all.flat_map(Fields::keys);
            let is_harmless = |name: &str| matches!(name, "secret" | "description");
            let changed = names
                .find(|it| !is_harmless(it) && self.has_changed(&item, it))
                .cloned();
            if let Some(field) = changed.filter(|_| !self.wrong.contains(&item)) {
                let why = "your own access depends on it: change it with the admin token, or as another operator";
                self.refuse(&item, remark(&[&field], why));
            }
        }
    }

    /// Keeps the keys that `counts`, if the goal would have none of them.
    fn keep_last(&mut self, why: &str, counts: impl Fn(&Item, &Fields) -> bool) {
        if self.goal.iter().any(|(item, fields)| counts(item, fields)) {
            return;
        }
        let keys = self
            .before
            .iter()
            .filter(|(item, fields)| counts(item, fields));
        let keys: Vec<Item> = keys.map(|(item, _)| item.clone()).collect();
        match keys.iter().find(|it| !self.goal.contains_key(it)) {
            Some(_) => keys.iter().for_each(|it| self.keep(it, why)),
            None => {
                if let Some(key) = keys.first().filter(|it| !self.wrong.contains(it)) {
                    self.refuse(
                        key,
                        remark(&[], format!("it is the last of its kind, and {why}")),
                    );
                }
            }
        }
    }

    /// Keeps an item that the goal lacks, with all that it refers to.
    fn keep(&mut self, kept: &Item, why: &str) {
        if self.goal.contains_key(kept) {
            return;
        }
        for item in self.with_links(vec![kept.clone()]) {
            let Some(fields) = self
                .before
                .get(&item)
                .filter(|_| !self.goal.contains_key(&item))
            else {
                continue;
            };
            self.goal.insert(item.clone(), fields.clone());
            match item == *kept {
                true => self.note_kept(&item, why),
                false => self.note_kept(&item, &format!("the {kept} needs it")),
            }
            // Only keys and identities can be declared under another account, user or spelling.
            let mut declared = self.declared.keys().filter(|it| it.kind == item.kind);
            if item.kind.is_access()
                && let Some(rival) = declared.find(|it| it.claim() == item.claim()).cloned()
            {
                self.refuse(
                    &rival,
                    remark(&[], format!("the {item} has its name, and stays")),
                );
            }
        }
    }

    /// These items of the store, and all that they refer to.
    fn with_links(&self, mut open: Vec<Item>) -> BTreeSet<Item> {
        let mut all = BTreeSet::new();
        while let Some(item) = open.pop() {
            if let Some(fields) = self.before.get(&item)
                && all.insert(item.clone())
            {
                open.extend(links(&item, fields).into_iter().map(|(_, it)| it));
            }
        }
        all
    }
}
