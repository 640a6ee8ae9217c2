//! Marks the changes that widen access or delete objects. Each field is judged by itself, and marked in case of doubt.

use super::Draft;
use super::guards::is_admin_key;
use super::references::links;
use super::statements::{gains, with_effect};
use crate::bucket::{BucketSetting, lifecycle};
use crate::item::{DEFAULT_SESSION_S, Fields, Item, Items, Kind};
use crate::values::listed;
use ringfort_admin_api::setup::{FieldChange, RiskKind, SetupRisk};
use ringfort_catalog::identity_rules::DISABLED_POLICY;
use ringfort_s3::lifecycle::{Expiration, Filter, Rule};
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::time::iso8601;
use serde_json::Value;

/// The risks of one change, in words.
#[derive(Default)]
struct Risks {
    widens: Vec<String>,
    deletes: Vec<String>,
}

impl Draft<'_> {
    /// `changed`: the item's fields that are written.
    pub(super) fn risks(&self, item: &Item, changed: &[FieldChange]) -> Vec<SetupRisk> {
        let (before, goal) = (self.before.get(item), self.goal.get(item));
        let mut risks = Risks::default();
        for FieldChange { name, .. } in changed {
            let (old, new) = (value(before, name), value(goal, name));
            let setting = BucketSetting::ALL.iter().find(|it| it.name() == name);
            match (item.kind, setting) {
                _ if old == new => risks
                    .widens
                    .push(format!("`{name}` now applies to the new holder of a name")),
                (Kind::Bucket, Some(setting)) => risks.judge_bucket(*setting, old, new),
                (Kind::Key, _) if before.is_some() => risks.judge_key(name, old, new),
                (Kind::Key, _) => risks.widens_if(
                    name == "secret" && *value(goal, "active") != false,
                    "a new key can sign requests",
                ),
                // A new policy grants nothing until it is attached.
                (Kind::Policy, _) if before.is_none() => {}
                (Kind::User | Kind::Role, _) if name == "tags" || name == "path" => {
                    risks.widens_if(
                        before.is_some(),
                        &format!("policies may depend on its `{name}`"),
                    );
                }
                (kind, _) if kind.is_definition() => risks.judge_definition(name, old, new),
                _ => risks.judge_identity(name, old, new),
            }
        }
        let operates = |it: &Fields| it.contains_key("operator") && is_admin_key(item, it);
        risks.widens_if(
            goal.is_some_and(operates) && !before.is_some_and(operates),
            "the key gets every right over the cluster",
        );
        if let (Some(before), Some(goal), Some(_)) = (before, goal, item.kind.identity()) {
            let kept = links(item, goal);
            let lost = links(item, before)
                .into_iter()
                .filter(|it| !kept.contains(it) && denies(&self.before, &it.1));
            risks
                .widens
                .extend(lost.map(|(_, it)| format!("lifts the denials of the {it}")));
        }
        if denies(&self.before, item) {
            let lost = added(value(goal, "links"), value(before, "links"));
            let lost = lost.filter_map(Value::as_str);
            risks
                .widens
                .extend(lost.map(|it| format!("lifts its denials for the people of {it}")));
        }
        let widens = risks
            .widens
            .into_iter()
            .map(|it| (RiskKind::WidensAccess, it));
        let deletes = risks
            .deletes
            .into_iter()
            .map(|it| (RiskKind::DeletesObjects, it));
        let all = deletes.chain(widens);
        all.map(|(kind, message)| SetupRisk {
            kind,
            path: item.path(),
            message,
        })
        .collect()
    }

    /// Whether the change of a group's links must wait for the other groups; `None` if its links stay. People are in all groups
    /// that link to theirs, so new denials come before new rights, and rights end before denials do.
    pub(super) fn links_late(&self, item: &Item) -> Option<bool> {
        let [old, new] = [&self.before, &self.goal].map(|it| value(it.get(item), "links"));
        (old != new).then(|| match has_grown(old, new) {
            true => !denies(&self.goal, item),
            false => denies(&self.before, item),
        })
    }
}

/// Whether a policy or a group among `items` denies anything. Of the built-in policies, only the name is known here.
fn denies(items: &Items, item: &Item) -> bool {
    let Some(fields) = items.get(item) else {
        return item.name.contains("Deny");
    };
    let mut policies = members(value(Some(fields), "inline_policies"));
    policies.extend(fields.get("document"));
    !with_effect(&policies, "Deny").is_empty()
        || links(item, fields).iter().any(|(_, it)| denies(items, it))
}

impl Risks {
    fn widens_if(&mut self, is_so: bool, what: &str) {
        self.widens.extend(is_so.then(|| what.to_owned()));
    }

    fn deletes_if(&mut self, is_so: bool, what: &str) {
        self.deletes.extend(is_so.then(|| what.to_owned()));
    }

    fn judge_key(&mut self, field: &str, old: &Value, new: &Value) {
        match field {
            // The key had no such restriction.
            _ if old.is_null() => {}
            "active" => self.widens.push("enables a disabled key".to_owned()),
            "buckets" | "policy" | "expires" if new.is_null() => self
                .widens
                .push(format!("`{field}` no longer restricts the key")),
            "buckets" => self.widens_if(has_grown(old, new), "the key is valid for more buckets"),
            "policy" => self.widens.extend(gains(&[old], &[new])),
            "expires" => self.widens_if(new.as_str() > old.as_str(), "the key expires later"),
            "role" => self.widens_if(
                new == "admin" || old == "read-only",
                "the key gets a stronger role",
            ),
            _ => {}
        }
        self.widens_if(
            field == "name",
            "policies that name the key may now treat it differently",
        );
    }

    fn judge_identity(&mut self, field: &str, old: &Value, new: &Value) {
        match field {
            "document" | "trust" => self.widens.extend(gains(&[old], &[new])),
            "inline_policies" => {
                self.widens_if(
                    !old[DISABLED_POLICY].is_null() && new[DISABLED_POLICY].is_null(),
                    "enables it, although it was disabled",
                );
                self.widens.extend(gains(&members(old), &members(new)));
            }
            "policies" | "groups" => {
                let names = added(old, new).filter_map(Value::as_str);
                self.widens
                    .extend(names.map(|it| format!("gets the rights of {it}")));
            }
            "links" => {
                let links = added(old, new).filter_map(Value::as_str);
                self.widens
                    .extend(links.map(|it| format!("the people of {it} get its rights")));
            }
            "max_session_s" => {
                let seconds = |it: &Value| it.as_u64().unwrap_or(DEFAULT_SESSION_S.into());
                self.widens_if(seconds(new) > seconds(old), "sessions last longer");
            }
            _ => {}
        }
    }

    fn judge_definition(&mut self, field: &str, old: &Value, new: &Value) {
        match field {
            "all_accounts" => self.widens_if(*new == true, "every account may use it"),
            "allow_version_deletes" => self.deletes_if(
                *new == true,
                "rules may delete versions at the remote for good",
            ),
            _ if old.is_null() => {}
            "accounts" => self.widens_if(has_grown(old, new), "more accounts may use it"),
            "url" | "endpoint" | "bucket" | "topic" | "subject" | "exchange" | "routing_key" => {
                self.widens.push(format!("data goes to another `{field}`"));
            }
            _ => {}
        }
    }

    fn judge_bucket(&mut self, setting: BucketSetting, old: &Value, new: &Value) {
        use BucketSetting as Setting;
        let has_new_rule = keys(new).any(|it| has_grown(&old[it], &new[it]));
        match setting {
            Setting::Policy => self.widens.extend(gains(&[old], &[new])),
            Setting::Acl => {
                for grant in added(&old["Grants"], &new["Grants"]) {
                    let grantee = &grant["Grantee"];
                    let whom = grantee.get("URI").unwrap_or(&grantee["ID"]);
                    self.widens
                        .push(format!("grants {} to {whom}", grant["Permission"]));
                }
            }
            Setting::PublicAccessBlock => {
                let lifted = keys(old).filter(|&it| old[it] == "true" && new[it] != "true");
                self.widens
                    .extend(lifted.map(|it| format!("turns {it} off")));
            }
            Setting::Ownership => self.widens_if(
                old == ObjectOwnership::BucketOwnerEnforced.name(),
                "access control lists take effect",
            ),
            Setting::Cors => {
                self.widens_if(has_new_rule, "a new or changed rule admits other websites")
            }
            Setting::Website => {
                self.widens_if(old.is_null(), "public objects are served as a website")
            }
            Setting::Notifications => self.widens_if(
                has_new_rule,
                "a new or changed rule sends objects' names to a target",
            ),
            Setting::Replication => {
                let rules = Vec::from_iter(
                    added(&old["Rules"], &new["Rules"]).filter(|it| it["Status"] == "Enabled"),
                );
                self.widens_if(
                    !rules.is_empty(),
                    "a new or changed rule copies objects to another store",
                );
                let deletes = rules
                    .iter()
                    .any(|it| it["DeleteReplication"]["Status"] == "Enabled");
                self.deletes_if(
                    deletes,
                    "versions that are deleted here are deleted at the remote too",
                );
            }
            Setting::Lifecycle => self.judge_lifecycle(&enabled_rules(old), &enabled_rules(new)),
            Setting::Versioning => self.deletes_if(
                old == "enabled",
                "overwrites and deletes no longer keep every old version",
            ),
            Setting::ObjectLock => {
                let number = |it: &Value| {
                    it.as_str()
                        .and_then(|it| it.parse::<u32>().ok())
                        .map_or(0, u64::from)
                };
                let days = |it: &Value| number(&it["days"]) + 365 * number(&it["years"]);
                let is_weaker = days(new) < days(old)
                    || old["mode"] == "compliance" && new["mode"] != "compliance";
                self.widens_if(is_weaker, "new objects can be deleted sooner");
            }
            Setting::SnapshotSchedule => {
                let is_lower = |key: &str| !new.is_null() && new[key].as_u64() < old[key].as_u64();
                self.deletes_if(
                    is_lower("keep") || is_lower("every_s"),
                    "snapshots go sooner, and then no longer protect their versions",
                );
            }
            Setting::Encryption
            | Setting::Quota
            | Setting::RateLimit
            | Setting::Compression
            | Setting::Tags
            | Setting::Feed
            | Setting::SwitchedOff => {}
        }
    }

    fn judge_lifecycle(&mut self, old: &[Rule], new: &[Rule]) {
        for rule in new {
            let covering = || old.iter().filter(|it| includes(&it.filter, &rule.filter));
            let mut known = covering().filter_map(|it| it.expiration);
            let scope = scope(&rule.filter);
            self.deletes.extend(match rule.expiration {
                Some(Expiration::Days(days)) => (!known
                    .any(|it| matches!(it, Expiration::Days(was) if was <= days)))
                .then(|| format!("expires {scope} after {days}d")),
                Some(Expiration::From(at_ms)) => (!known
                    .any(|it| matches!(it, Expiration::From(was) if was <= at_ms)))
                .then(|| format!("expires {scope} from {}", iso8601(at_ms))),
                Some(Expiration::LoneMarker(_)) | None => None,
            });
            if let Some(older) = rule.older
                && !covering()
                    .filter_map(|it| it.older)
                    .any(|it| it.days <= older.days && it.newer <= older.newer)
            {
                self.deletes.push(format!(
                    "expires older versions of {scope} after {}d",
                    older.days
                ));
            }
        }
    }
}

fn enabled_rules(document: &Value) -> Vec<Rule> {
    let rules = lifecycle(document).ok().flatten().unwrap_or_default().rules;
    rules.into_iter().filter(|it| it.is_enabled).collect()
}

/// Whether `wide` selects every object that `narrow` does.
fn includes(wide: &Filter, narrow: &Filter) -> bool {
    let [start, prefix] = [wide, narrow].map(|it| it.prefix.as_deref().unwrap_or_default());
    prefix.starts_with(start)
        && wide
            .tags
            .iter()
            .all(|tag| narrow.tags.iter().any(|it| it == tag))
        && wide.size_above <= narrow.size_above
        && wide.size_below.unwrap_or(u64::MAX) >= narrow.size_below.unwrap_or(u64::MAX)
}

fn scope(filter: &Filter) -> String {
    let is_plain = filter.tags.is_empty() && filter.size_above.or(filter.size_below).is_none();
    let which = if is_plain {
        "every object"
    } else {
        "matching objects"
    };
    match filter.prefix.as_deref() {
        None | Some("") => format!("{which} in the whole bucket"),
        Some(prefix) => format!("{which} under {prefix:?}"),
    }
}

/// A field's value, or null.
pub(super) fn value<'a>(fields: Option<&'a Fields>, name: &str) -> &'a Value {
    fields.and_then(|it| it.get(name)).unwrap_or(&Value::Null)
}

pub(super) fn keys(map: &Value) -> impl Iterator<Item = &str> {
    map.as_object()
        .into_iter()
        .flat_map(Fields::keys)
        .map(String::as_str)
}

fn members(map: &Value) -> Vec<&Value> {
    keys(map).map(|it| &map[it]).collect()
}

fn added<'a>(old: &'a Value, new: &'a Value) -> impl Iterator<Item = &'a Value> {
    listed(new)
        .iter()
        .filter(move |it| !listed(old).contains(it))
}

fn has_grown(old: &Value, new: &Value) -> bool {
    added(old, new).next().is_some()
}
