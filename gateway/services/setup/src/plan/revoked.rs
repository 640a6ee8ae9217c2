//! Keeps the plan of a start from undoing a revocation.
//!
//! A start cannot tell whether its file is older than the store. It can only ask whether the store has had a field's value before.
//! If so, somebody has changed it since, and the start must neither bring back a secret nor make a change with a risk.

use super::{Change, Draft, Plan};
use crate::error::remark;
use crate::item::{Item, Kind};
use ringfort_admin_api::setup::{Remark, SetupAction};
use ringfort_catalog::OfferedSecret;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::slice;

/// The values that a set-up gives to fields, by item and field.
pub(crate) type Declarations = BTreeMap<Item, BTreeMap<String, Declaration>>;

/// The value that a set-up gives to one field.
pub(crate) struct Declaration {
    /// The value, in the form in which the store remembers it.
    pub(crate) offer: OfferedSecret,
    /// Whether applying it could undo a revocation.
    is_risky: bool,
}

impl Draft<'_> {
    pub(super) fn declarations(&self, changes: &[Change]) -> Declarations {
        let changes = BTreeMap::from_iter(changes.iter().map(|it| (&it.item, it)));
        let declare = |item: &Item, field: &str, value: &Value| {
            let change = changes.get(item);
            let changed = change.and_then(|it| it.fields.iter().find(|it| it.name == field));
            let is_new = !self.before.contains_key(item);
            let (key_id, secret, is_risky) = match (item.kind, field, value) {
                (Kind::Key, "secret", Value::String(it)) => (item.name.clone(), it.clone(), true),
                // A key's secret decides whether it may be created or enabled.
                (Kind::Key, _, _) if is_new || field == "active" => {
                    (item.path().join("/"), format!("{field} {value}"), false)
                }
                _ => {
                    let risks = changed.map_or_default(|it| self.risks(item, slice::from_ref(it)));
                    let declared = format!("{field} {value}");
                    (item.path().join("/"), declared, !risks.is_empty())
                }
            };
            let offer = OfferedSecret {
                key_id,
                secret,
                is_current: changed.is_none(),
            };
            (field.to_owned(), Declaration { offer, is_risky })
        };
        let items = self.declared.iter().map(|(item, fields)| {
            let fields = fields.iter().map(|(name, it)| declare(item, name, it));
            (item.clone(), fields.collect())
        });
        items.collect()
    }
}

impl Plan {
    /// The values that the store must judge before a start applies them, and those that it has now and must remember.
    pub(crate) fn offers(&self) -> Vec<OfferedSecret> {
        let all = self.declarations.values().flat_map(BTreeMap::values);
        let judged = all.filter(|it| it.is_risky || it.offer.is_current);
        judged.map(|it| it.offer.clone()).collect()
    }

    /// Takes the `refused` values out of the changes, and leaves a disabled key so unless it gets a new secret. Returns the fields
    /// that it has withheld.
    pub(crate) fn withhold_revoked(&mut self, refused: &[OfferedSecret]) -> Vec<Remark> {
        let refused = BTreeSet::from_iter(refused);
        let mut withheld = BTreeMap::<&Item, Vec<&str>>::new();
        for (item, fields) in &self.declarations {
            let known = fields.iter().filter(|it| refused.contains(&it.1.offer));
            withheld.insert(item, known.map(|it| it.0.as_str()).collect());
        }
        self.changes.retain_mut(|change| {
            let fields = withheld.get_mut(&change.item);
            let had = change.fields.len();
            let is_left = fields.is_none_or(|it| change.keep_revoked(it));
            // The log must not report a risk that has been withheld.
            let mut declared = self.declarations.get(&change.item).into_iter().flatten();
            if change.fields.len() < had
                && !declared.any(|it| it.1.is_risky && change.touches(it.0))
            {
                change.risks.clear();
            }
            is_left
        });
        let remarks = withheld.iter().flat_map(|(item, fields)| {
            fields.iter().map(move |&field| Remark {
                message: format!("`{field}` of the {item}"),
                ..item.locate(remark(&[field], ""))
            })
        });
        remarks.collect()
    }

    /// Those of the remarks that are about a field which the plan changes.
    pub fn changed_among<'r>(&self, remarks: &'r [Remark]) -> Vec<&'r Remark> {
        let changes = BTreeMap::from_iter(self.changes.iter().map(|it| (it.item.path(), it)));
        let is_changed = |remark: &&Remark| {
            let place = remark.path.split_last();
            place.is_some_and(|(field, item)| changes.get(item).is_some_and(|it| it.touches(field)))
        };
        remarks.iter().filter(is_changed).collect()
    }
}

impl Change {
    /// Takes the `withheld` fields out of the change, and adds `active` to them if that enables the secret which a key has. Returns
    /// whether the rest should be made.
    fn keep_revoked(&mut self, withheld: &mut Vec<&str>) -> bool {
        let was_disabled = self.before.get("active") == Some(&Value::Bool(false));
        if was_disabled && self.touches("active") && !self.touches("secret") {
            withheld.push("active");
        }
        if withheld.is_empty() {
            return true;
        }
        for field in withheld.iter().filter(|it| **it != "secret") {
            self.keep_old(field);
        }
        match (self.item.kind, self.action) {
            _ if withheld.contains(&"secret") => self.keep_old_secret(),
            (Kind::Bucket, SetupAction::Create) => true,
            // A deleted identity stays deleted. A definition's secrets must go to no other address than the file's.
            (kind, action) => {
                action == SetupAction::Update && !kind.is_definition() && !self.fields.is_empty()
            }
        }
    }
}
