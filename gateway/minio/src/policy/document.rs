//! The JSON of policies: read as MinIO writes it, written as Ringfort reads it.

use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Values by operator and key.
pub(super) type Conditions = BTreeMap<String, BTreeMap<String, Vec<String>>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, serde::Serialize)]
pub(super) enum Effect {
    Allow,
    Deny,
}

/// An unknown element may be a restriction, so it makes the statement unreadable.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct Statement {
    #[serde(default)]
    pub(super) sid: String,
    pub(super) effect: Effect,
    #[serde(default)]
    pub(super) principal: Value,
    #[serde(default, deserialize_with = "read_strings")]
    pub(super) action: Vec<String>,
    #[serde(default, deserialize_with = "read_strings")]
    pub(super) not_action: Vec<String>,
    #[serde(default, deserialize_with = "read_strings")]
    pub(super) resource: Vec<String>,
    #[serde(default, deserialize_with = "read_strings")]
    pub(super) not_resource: Vec<String>,
    pub(super) condition: Option<BTreeMap<String, BTreeMap<String, Value>>>,
}

fn read_strings<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Value::deserialize(deserializer).map(|value| strings(&value))
}

/// The items of a list, which may be written as its only item.
pub(crate) fn items(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(items) => items,
        one => std::slice::from_ref(one),
    }
}

/// None, if the text is no policy. Whoever goes on to parse it says what is wrong. The catalog stores only valid policies.
pub(crate) fn statements_of(text: &str) -> Vec<Value> {
    let policy: Value = serde_json::from_str(text).unwrap_or_default();
    items(&policy["Statement"]).to_vec()
}

/// Sorted, because MinIO writes its sets in another order each time.
pub(super) fn strings(value: &Value) -> Vec<String> {
    let text = |item: &Value| {
        item.as_str()
            .map_or_else(|| item.to_string(), str::to_owned)
    };
    let mut texts: Vec<_> = items(value).iter().map(text).collect();
    texts.sort();
    texts
}

/// Whether a `Principal` includes anonymous requests.
pub(crate) fn is_everyone(principal: &Value) -> bool {
    let names = strings(principal.get("AWS").unwrap_or(principal));
    names.iter().any(|name| name.trim_matches('*').is_empty())
}

/// A policy with these statements.
pub(crate) fn write(statements: &[Value]) -> String {
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

/// A statement that denies everything. Its `Sid` tells why.
pub(crate) fn deny_all(sid: &str) -> Value {
    json!({"Sid": sid, "Effect": "Deny", "Action": "*", "Resource": "*"})
}

/// A policy with the usual names for its elements, whose case MinIO ignores. MinIO also ignores unknown elements. Those with
/// plain text, such as a comment, are dropped. Others stay and are refused later, because they may be a misspelt restriction.
/// So does an element that is given twice.
pub(crate) fn with_usual_names(mut value: Value) -> Value {
    const NAMES: &str = "Version Id Statement Sid Effect Principal NotPrincipal \
        Action NotAction Resource NotResource Condition";
    let members = match &mut value {
        Value::Array(items) => return items.drain(..).map(with_usual_names).collect(),
        Value::Object(members) => members,
        _ => return value,
    };
    for (name, member) in members.clone() {
        members.remove(&name);
        match NAMES.split(' ').find(|it| it.eq_ignore_ascii_case(&name)) {
            Some(usual) if members.contains_key(usual) => members.insert(name, member),
            Some(usual @ "Statement") => members.insert(usual.into(), with_usual_names(member)),
            Some(usual) => members.insert(usual.into(), member),
            None if member.is_string() => None,
            None => members.insert(name, member),
        };
    }
    value
}

/// A policy as MinIO returns it: with a list wherever one may stand, and without an empty `Sid`.
pub(crate) fn with_lists(mut policy: Value) -> Value {
    let listed = |value: &mut Value| *value = Value::from(items(value));
    let Some(statements) = policy.get_mut("Statement") else {
        return policy;
    };
    listed(statements);
    let statements = statements.as_array_mut().into_iter().flatten();
    for statement in statements.filter_map(Value::as_object_mut) {
        statement.retain(|name, value| name != "Sid" || *value != "");
        for (name, value) in statement {
            match (name.as_str(), value) {
                ("Action" | "NotAction" | "Resource" | "NotResource", value) => listed(value),
                ("Condition", Value::Object(operators)) => {
                    let keys = operators.values_mut().filter_map(Value::as_object_mut);
                    keys.flat_map(|it| it.values_mut()).for_each(listed);
                }
                _ => {}
            }
        }
    }
    policy
}
