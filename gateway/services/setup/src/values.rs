//! The values of a set-up that are more than text or a number.

use ringfort_admin_api::figures::parse_bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The keys that people expect first, in this order. All others follow alphabetically.
#[rustfmt::skip]
const FIRST_KEYS: &[&str] = &[
    "kms_keys", "targets", "remotes", "tiers", "url", "endpoint", "policies", "groups", "users", "roles", "keys", "buckets", "accounts",
    "Version", "Id", "ID", "Sid", "Status", "Effect", "Principal", "Action", "Resource",
];

/// Text that no log may show.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[serde(transparent)]
#[debug("Secret(..)")]
pub struct Secret(pub String);

/// A number of bytes, written with or without a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Size(pub u64);

impl TryFrom<String> for Size {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let wrong = "give a number of bytes, with a unit if you like: 500GB, 1.5TiB";
        parse_bytes(&text).map(Self).ok_or(wrong)
    }
}

impl From<Size> for String {
    fn from(Size(bytes): Size) -> Self {
        let mut units = [("T", 4), ("G", 3), ("M", 2), ("K", 1)]
            .into_iter()
            .flat_map(|(letter, power)| {
                [
                    (1024_u64.pow(power), letter, "iB"),
                    (1000_u64.pow(power), letter, "B"),
                ]
            });
        match units.find(|(unit, ..)| bytes > 0 && bytes.is_multiple_of(*unit)) {
            Some((unit, letter, ending)) => format!("{}{letter}{ending}", bytes / unit),
            None => bytes.to_string(),
        }
    }
}

/// A policy or a bucket setting, in AWS's JSON or in a short form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Document(pub Value);

impl Document {
    /// The document with its numbers and booleans as text. Policies and S3 read both alike, so documents are compared in this form.
    pub(crate) fn as_text(&self) -> Value {
        fn convert(value: &Value) -> Value {
            match value {
                Value::Bool(_) | Value::Number(_) => Value::String(value.to_string()),
                Value::Array(items) => items.iter().map(convert).collect(),
                Value::Object(map) => {
                    let members = map.iter().map(|(key, it)| (key.clone(), convert(it)));
                    Value::Object(members.collect())
                }
                Value::Null | Value::String(_) => value.clone(),
            }
        }
        convert(&self.0)
    }
}

/// Whether a value is `""`, `[]` or `{}`, all of which mean that there is no such setting.
pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(map) => map.is_empty(),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// The items of a list, which may be written as its only item, or be absent.
pub(crate) fn listed(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        Value::Null => &[],
        one => std::slice::from_ref(one),
    }
}

/// Reads the usual words for yes and no.
pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => Some(true),
        "false" | "no" | "off" => Some(false),
        _ => None,
    }
}

/// The members of a map, in the order in which they are written.
pub(crate) fn ordered(map: &Map<String, Value>) -> Vec<(&String, &Value)> {
    let rank = |key: &str| FIRST_KEYS.iter().position(|it| *it == key);
    let mut members = Vec::from_iter(map);
    members.sort_by_key(|(key, _)| (rank(key).unwrap_or(FIRST_KEYS.len()), *key));
    members
}
