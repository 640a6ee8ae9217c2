//! Lays a set-up's items over a store's: what happens to the fields that it leaves out.

use super::{Draft, normalize};
use crate::error::remark;
use crate::item::{COMPRESSION, Fields, Item, Kind, fields, is_webhook, typed, without_defaults};
use crate::model::{BUILT_IN_POLICY, RateLimit};
use ringfort_catalog::aws_policies;
use ringfort_catalog::identity_rules::{BOUNDARY_POLICY, DISABLED_POLICY, MINIO_POLICY};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The fields of a definition that decide who gets to see its secrets.
const RECIPIENT: [&str; 6] = [
    "url",
    "endpoint",
    "user",
    "access_key",
    "ca",
    "sasl_mechanism",
];

impl Draft<'_> {
    /// Refuses two items that the store would take for one.
    pub(super) fn check_claims(&mut self) {
        let stored: BTreeMap<Item, &Item> = self.before.keys().map(|it| (it.claim(), it)).collect();
        let people: BTreeSet<Item> = self.snapshot.people.keys().map(Item::claim).collect();
        let mut claimed = BTreeMap::new();
        let mut mistakes = Vec::new();
        for item in self.declared.keys() {
            let holder = stored.get(&item.claim()).filter(|holder| **holder != item);
            let why = match (claimed.insert(item.claim(), item), holder) {
                (Some(other), _) => format!("the {other} has the same name"),
                _ if people.contains(&item.claim()) => {
                    "a person from a provider has this name: choose another, and give people rights with a group's `links`".to_owned()
                }
                (_, Some(holder)) if item.kind == Kind::Bucket => {
                    format!("it belongs to the account {}, for good", holder.account)
                }
                (_, Some(holder)) if self.goal.contains_key(*holder) => {
                    format!("the store has the {holder}: declare it so, or replace it with --prune")
                }
                _ => continue,
            };
            mistakes.push((item.clone(), why));
        }
        for (item, why) in mistakes {
            self.refuse(&item, remark(&[], why));
        }
    }

    /// Puts the set-up's items into the goal.
    pub(super) fn merge(&mut self) {
        let built_in = aws_policies().into_iter().map(|it| it.name);
        let built_in = built_in.map(|it| (it.to_ascii_lowercase(), it)).collect();
        for (item, given) in self.declared.clone() {
            let before = self.before.get(&item).cloned();
            let mut merged = self.with_omitted(&item, given);
            self.name_built_in_policies(&item, &mut merged, &built_in);
            // What the store holds is not judged again: an earlier release may have accepted more.
            let goal = match before {
                Some(before) if before == merged => merged,
                before => match normalize::normalize(&item, &merged, before.as_ref()) {
                    Ok((goal, notes)) => {
                        self.notes
                            .extend(notes.into_iter().map(|it| item.locate(it)));
                        without_defaults(goal)
                    }
                    Err(mistakes) => {
                        mistakes.into_iter().for_each(|it| self.refuse(&item, it));
                        merged
                    }
                },
            };
            match item.kind.is_nameless() && goal.is_empty() {
                true => self.goal.remove(&item),
                false => self.goal.insert(item, goal),
            };
        }
    }

    /// The given fields, and those of the store that stay although they are left out.
    fn with_omitted(&self, item: &Item, mut given: Fields) -> Fields {
        let (none, prunes) = (Fields::new(), self.options.prunes);
        let before = self.before.get(item).unwrap_or(&none);
        let kept: Vec<&str> = match item.kind {
            Kind::Quota | Kind::RateLimit => Vec::new(),
            kind if kind.is_definition() => kept_of_definition(&given, before, prunes),
            _ if !prunes => before.keys().map(String::as_str).collect(),
            _ => vec!["secret", "operator", "shards", "versioning", "object_lock"],
        };
        if item.kind == Kind::Bucket && needs_versions(&given) {
            given.entry("versioning").or_insert("enabled".into());
        }
        for name in kept {
            if let Some(value) = before.get(name) {
                given.entry(name).or_insert_with(|| value.clone());
            }
        }
        if !prunes {
            keep_denials(&mut given, before);
        }
        if item.kind == Kind::Bucket {
            let default = self.options.default_ownership.name();
            given.entry("ownership").or_insert(default.into());
            if let Some(default) = self.default_compression()
                && (prunes || !self.before.contains_key(item))
            {
                given.entry(COMPRESSION).or_insert(default.clone());
            }
        }
        given
    }

    /// The compression of new buckets in the goal, unless it is off.
    pub(super) fn default_compression(&self) -> Option<&Value> {
        let item = Item::new(Kind::DefaultCompression, "", "");
        self.goal.get(&item)?.get(COMPRESSION)
    }

    /// Spells out the names in a list of policies that mean built-in ones. The account's own policy of the same name comes first.
    fn name_built_in_policies(
        &self,
        item: &Item,
        merged: &mut Fields,
        built_in: &BTreeMap<String, String>,
    ) {
        let Some(Value::Array(names)) = merged.get_mut("policies") else {
            return;
        };
        for name in names {
            let given = name.as_str().unwrap_or_default();
            let own = Item::new(Kind::Policy, &item.account, given);
            let bare = given.strip_prefix(BUILT_IN_POLICY).unwrap_or(given);
            if !self.declared.contains_key(&own)
                && !self.goal.contains_key(&own)
                && let Some(found) = built_in.get(&bare.to_ascii_lowercase())
            {
                *name = format!("{BUILT_IN_POLICY}{found}").into();
            }
        }
    }

    /// Gives the keys and roles that share the limit of a declared key that key's limit.
    pub(super) fn share_limits(&mut self) {
        let limit_of = |fields: &Fields| -> RateLimit {
            let limit = fields.get("rate_limit").and_then(Value::as_object);
            limit.and_then(|it| typed(it).ok()).unwrap_or_default()
        };
        let holders: BTreeSet<String> = (self.goal.values())
            .filter_map(|it| limit_of(it).shared_with)
            .collect();
        let limits: BTreeMap<String, RateLimit> = (self.goal.iter())
            .filter(|(item, _)| item.kind == Kind::Key && holders.contains(&item.name))
            .filter(|(item, _)| self.declared.contains_key(item))
            .map(|(item, fields)| (item.name.clone(), limit_of(fields)))
            .collect();
        for (item, goal) in &mut self.goal {
            let holder = limit_of(goal).shared_with;
            let Some(limit) = holder.as_ref().and_then(|it| limits.get(it)) else {
                continue;
            };
            let given = self.declared.get(item).map(limit_of).unwrap_or_default();
            if !given.limit().is_none() && given.limit() != limit.limit() {
                let why =
                    "its own figures have no effect: change those of the key in `shared_with`";
                self.notes.push(item.locate(remark(&["rate_limit"], why)));
            }
            let shared = fields(&RateLimit::of(limit.limit(), holder));
            match shared.is_empty() {
                true => goal.remove("rate_limit"),
                false => goal.insert("rate_limit".to_owned(), Value::Object(shared)),
            };
        }
    }
}

/// Whether a bucket's fields turn versioning on without naming it.
pub(super) fn needs_versions(given: &Fields) -> bool {
    let needs = |field: &str| given.get(field).is_some_and(normalize::is_on);
    needs("object_lock") || needs("replication") || needs("snapshot_schedule")
}

/// Keeps the denials that `mc` and the import have set. The file's author does not know them, and does not mean to lift them.
fn keep_denials(given: &mut Fields, before: &Fields) {
    if let Some(Value::Object(policies)) = given.get_mut("inline_policies") {
        for name in [DISABLED_POLICY, MINIO_POLICY] {
            let stored = before.get("inline_policies").and_then(|it| it.get(name));
            if let Some(denials) = stored.and_then(denials_of) {
                policies.entry(name).or_insert(denials);
            }
        }
    }
    if let Some(Value::Array(names)) = given.get_mut("policies") {
        let stored = before.get("policies").and_then(Value::as_array);
        for name in stored.into_iter().flatten() {
            let is_boundary = name
                .as_str()
                .is_some_and(|it| it.starts_with(BOUNDARY_POLICY));
            if is_boundary && !names.contains(name) {
                names.push(name.clone());
            }
        }
        names.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
    }
}

/// A policy without the statements that allow something, if it has others.
fn denials_of(policy: &Value) -> Option<Value> {
    let denies = |statement: &Value| statement["Effect"] == "Deny";
    let mut policy = policy.clone();
    let has_denials = match policy.get_mut("Statement")? {
        Value::Array(statements) => {
            statements.retain(denies);
            !statements.is_empty()
        }
        statement => denies(statement),
    };
    has_denials.then_some(policy)
}

/// A definition is given whole, except for these fields. Its secrets are never sent to a new recipient: the caller may not know them.
fn kept_of_definition(given: &Fields, before: &Fields, prunes: bool) -> Vec<&'static str> {
    let mut kept = vec!["url", "format"];
    if !prunes && !given.contains_key("accounts") && !given.contains_key("all_accounts") {
        kept.extend(["accounts", "all_accounts"]);
    }
    let url = given.get("url").or(before.get("url"));
    let text = |value: Option<&Value>| value.and_then(Value::as_str).map(|it| it.trim().to_owned());
    let is_same = |field: &&str| match *field {
        "url" => url == before.get("url"),
        _ => text(given.get(*field)) == text(before.get(*field)),
    };
    if RECIPIENT.iter().all(is_same) {
        kept.extend(["password", "token", "secret_key"]);
    }
    // Signatures do not reveal it.
    if url.is_some_and(is_webhook) {
        kept.push("signing_secret");
    }
    kept
}
