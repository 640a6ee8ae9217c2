//! Compares policies by their text. It may take a harmless change for a wider one, but not the reverse.

use crate::values::listed;
use serde_json::Value;
use std::collections::BTreeSet;

/// The statements of these policies that have this effect.
pub(super) fn with_effect<'a>(policies: &[&'a Value], effect: &str) -> Vec<&'a Value> {
    let all = policies.iter().flat_map(|&it| listed(&it["Statement"]));
    all.filter(|it| it["Effect"] == effect).collect()
}

/// What the `new` policies may permit beyond the `old` ones, in words.
pub(super) fn gains(old: &[&Value], new: &[&Value]) -> Vec<String> {
    let (allowed, denied) = (with_effect(old, "Allow"), with_effect(new, "Deny"));
    let mut gains = Vec::new();
    for statement in with_effect(new, "Allow") {
        let whom = if is_for_anybody(statement) {
            "anybody, even anonymous, "
        } else {
            ""
        };
        gains.extend(beyond(statement, &allowed).map(|what| format!("allows {whom}{what}")));
    }
    for statement in with_effect(old, "Deny") {
        gains.extend(
            beyond(statement, &denied).map(|what| format!("lifts or changes the denial of {what}")),
        );
    }
    gains
}

pub(super) fn is_for_anybody(statement: &Value) -> bool {
    let principal = &statement["Principal"];
    let mut names = listed(principal).iter().chain(listed(&principal["AWS"]));
    names.any(|it| it == "*") || !statement["NotPrincipal"].is_null()
}

/// The actions and resources of a statement that `others` do not cover.
fn beyond(statement: &Value, others: &[&Value]) -> Option<String> {
    let mut others = others.to_vec();
    others.retain(|other| {
        let is_same = |key: &str| listed(&other[key]) == listed(&statement[key]);
        ["Principal", "NotPrincipal", "NotAction", "NotResource"]
            .into_iter()
            .all(is_same)
            && (other["Condition"].is_null() || is_same("Condition"))
    });
    let (mut actions, mut resources) = (BTreeSet::new(), BTreeSet::new());
    for action in patterns(statement, "Action") {
        let others = Vec::from_iter(others.iter().filter(|it| covers(it, "Action", action)));
        for resource in patterns(statement, "Resource") {
            if !others.iter().any(|it| covers(it, "Resource", resource)) {
                actions.insert(action);
                resources.insert(resource);
            }
        }
    }
    actions.first()?;
    let mut words = Vec::from_iter(actions).join(", ");
    if !statement["Resource"].is_null() {
        words += &format!(" on {}", Vec::from_iter(resources).join(", "));
    }
    if ["Condition", "NotAction", "NotResource"]
        .iter()
        .any(|it| !statement[*it].is_null())
    {
        words += ", with conditions";
    }
    Some(words)
}

fn patterns<'a>(statement: &'a Value, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let given = listed(&statement[key]).iter().filter_map(Value::as_str);
    given.chain(statement[key].is_null().then_some("*"))
}

fn covers(statement: &Value, key: &str, pattern: &str) -> bool {
    patterns(statement, key).any(|it| {
        it == pattern
            || it
                .strip_suffix('*')
                .is_some_and(|start| pattern.starts_with(start))
    })
}
