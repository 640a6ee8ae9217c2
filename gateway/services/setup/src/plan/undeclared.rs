//! Lists what stays although a set-up leaves it out, so that deleting a line never passes for a revocation.

use super::Draft;
use super::merge::needs_versions;
use super::references::names;
use super::risks::{keys, value};
use super::statements::{is_for_anybody, with_effect};
use crate::error::remark;
use crate::item::{Fields, Item, Kind};
use crate::model::Setup;
use crate::values::listed;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_admin_api::setup::Remark;
use ringfort_catalog::ROOT_ACCOUNT;
use ringfort_catalog::identity_rules::BOUNDARY_POLICY;
use serde_json::Value;

/// The order of the list, of which people may see only the beginning.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    KeyOfDeclaredUser,
    Public,
    KeyWithoutUser,
    Field,
    Access,
    Other,
}

impl Draft<'_> {
    /// A remark has a path if the set-up declares the item, or the user of a key.
    pub(super) fn undeclared(&self) -> Vec<Remark> {
        let mut all = Vec::new();
        for (item, fields) in self
            .goal
            .iter()
            .filter(|(it, _)| self.before.contains_key(it))
        {
            let Some(given) = self.declared.get(item) else {
                all.push(self.undeclared_item(item, fields));
                continue;
            };
            let mut add = |rank, field: &str, what: String| {
                all.push((rank, item.locate(remark(&[field], what))))
            };
            for (name, kept) in fields {
                match kept {
                    _ if given.contains_key(name)
                        || self.has_changed(item, name)
                        || self.goes_without_saying(name, kept, given) => {}
                    _ if is_public(name, kept) => add(
                        Rank::Public,
                        name,
                        format!("`{name}`, which makes it public"),
                    ),
                    Value::Object(_) => add(Rank::Field, name, format!("`{name}`")),
                    _ => add(
                        Rank::Field,
                        name,
                        format!("`{name}: {}`", item.kind.show(name, kept)),
                    ),
                }
            }
            for (field, name) in kept_denials(given, fields) {
                add(
                    Rank::Field,
                    field,
                    format!("the denials of the policy {name}"),
                );
            }
        }
        all.sort_by_key(|(rank, _)| *rank);
        all.into_iter().map(|(_, it)| it).collect()
    }

    fn undeclared_item(&self, item: &Item, fields: &Fields) -> (Rank, Remark) {
        let user = item
            .user
            .as_ref()
            .map(|it| Item::new(Kind::User, &item.account, it));
        let (rank, detail) = match item.kind {
            Kind::Key if fields.contains_key("active") => (Rank::Other, ", which is disabled"),
            Kind::Key if fields.contains_key("operator") => {
                (Rank::KeyWithoutUser, ", which is an operator")
            }
            Kind::Key if user.is_none() => (Rank::KeyWithoutUser, ""),
            Kind::Key if user.is_some_and(|it| self.declared.contains_key(&it)) => {
                return (
                    Rank::KeyOfDeclaredUser,
                    item.locate(remark(&[], "it is not revoked")),
                );
            }
            Kind::Bucket if fields.iter().any(|(name, it)| is_public(name, it)) => {
                (Rank::Public, ", which is public")
            }
            kind if kind.is_access() => (Rank::Access, ""),
            _ => (Rank::Other, ""),
        };
        (rank, remark(&[], format!("{item}{detail}")))
    }

    /// Whether an item would have this field even if no file had named it, or cannot be without it.
    fn goes_without_saying(&self, name: &str, kept: &Value, given: &Fields) -> bool {
        match name {
            "secret" | "secret_key" | "password" | "signing_secret" | "url" | "format" => true,
            "ownership" => kept == self.options.default_ownership.name(),
            "compression" => kept == "off" || Some(kept) == self.default_compression(),
            "accounts" => listed(kept).iter().all(|it| it == ROOT_ACCOUNT),
            "versioning" => needs_versions(given),
            _ => false,
        }
    }

    pub(super) fn note_empty_accounts(&mut self, wanted: &Setup) {
        let empty = wanted
            .accounts
            .iter()
            .filter(|(_, it)| **it == Default::default());
        for (name, _) in empty {
            if name != ROOT_ACCOUNT
                && name != OPERATORS_ACCOUNT
                && !self.before.keys().any(|it| it.account == *name)
            {
                let why = format!("the account {name} is not created: give it a key or a user");
                self.notes.push(remark(&["accounts", name], why));
            }
        }
    }
}

/// The policies that an identity keeps although its given lists lack them, each with its field.
fn kept_denials<'a>(given: &Fields, goal: &'a Fields) -> Vec<(&'static str, &'a str)> {
    let inline = keys(value(Some(goal), "inline_policies"));
    let inline = inline.filter(|name| {
        given
            .get("inline_policies")
            .is_some_and(|it| it[*name].is_null())
    });
    let attached = names(goal, "policies").filter(|name| {
        name.starts_with(BOUNDARY_POLICY)
            && given.contains_key("policies")
            && !names(given, "policies").any(|it| it == *name)
    });
    let inline = inline.map(|it| ("inline_policies", it));
    inline.chain(attached.map(|it| ("policies", it))).collect()
}

fn is_public(field: &str, value: &Value) -> bool {
    let is_everybody = |grant: &Value| {
        grant["Grantee"]["URI"]
            .as_str()
            .is_some_and(|it| it.ends_with("Users"))
    };
    match field {
        "policy" => with_effect(&[value], "Allow")
            .into_iter()
            .any(is_for_anybody),
        "acl" => listed(&value["Grants"]).iter().any(is_everybody),
        _ => false,
    }
}
