//! Hashes what a document of [`crate::SYSTEM_BUCKET`] means. Pure.
//!
//! MinIO stores a document anew whenever a script repeats a command. It then has another date, and its sets have another order. The
//! hash ignores both. It is stored, so it must not change.

use crate::documents::parse_settings;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::Value;
use twox_hash::XxHash64;

/// The fields in which a JSON document has its own dates.
const DATES: [&str; 3] = ["CreateDate", "UpdateDate", "updatedAt"];

/// A document of an unknown form counts by its bytes.
pub fn hash_meaning(document: &[u8]) -> u64 {
    if let Ok(bucket) = parse_settings(document) {
        let settings = bucket.documents.iter();
        let settings = settings.map(|(name, it)| hash(hash_setting(it), name));
        return hash_set(settings.chain([bucket.created_ns.cast_unsigned()]));
    }
    hash_setting(document)
}

fn hash_setting(document: &[u8]) -> u64 {
    if let Ok(Value::Object(mut fields)) = serde_json::from_slice(document) {
        fields.retain(|name, _| !DATES.contains(&name.as_str()));
        return hash_json("", &Value::Object(fields));
    }
    let Ok(xml) = str::from_utf8(document) else {
        return XxHash64::oneshot(0, document);
    };
    if xml.contains("<TagSet>") && !xml.contains("<Rule>") {
        let pieces = xml.split("<Tag>").flat_map(|it| it.split("</Tag>"));
        return hash_set(pieces.map(|it| hash(0, it)));
    }
    let around_date = xml
        .split_once("<ExpiryUpdatedAt>")
        .and_then(|(before, rest)| {
            Some([before, rest.split_once("</ExpiryUpdatedAt>")?.1].concat())
        });
    hash(0, around_date.as_deref().unwrap_or(xml))
}

/// Hashes a field with its value. Every list is a set.
fn hash_json(name: &str, value: &Value) -> u64 {
    let content = match value {
        Value::Object(fields) => hash_set(fields.iter().map(|(name, it)| hash_json(name, it))),
        Value::Array(items) => hash_set(items.iter().map(|it| hash_json("", it))),
        // The names of the attached policies.
        Value::String(names) if name == "policy" => {
            hash_set(names.split(',').map(|it| hash(0, it)))
        }
        Value::String(text) if let Some(inner) = embedded_json(name, text) => hash_json("", &inner),
        other => hash(0, &other.to_string()),
    };
    hash(content, name)
}

/// A service account's token has its claims, and they have its policy.
fn embedded_json(name: &str, text: &str) -> Option<Value> {
    let json = match name {
        "sessionToken" => BASE64_URL_SAFE_NO_PAD.decode(text.split('.').nth(1)?),
        "sessionPolicy" => BASE64_STANDARD.decode(text),
        _ => return None,
    };
    serde_json::from_slice(&json.ok()?).ok()
}

fn hash_set(members: impl Iterator<Item = u64>) -> u64 {
    XxHash64::oneshot(members.fold(0, u64::wrapping_add), b"set")
}

fn hash(seed: u64, text: &str) -> u64 {
    XxHash64::oneshot(seed, text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(actions: &str) -> String {
        let policy = BASE64_STANDARD.encode(format!(r#"{{"Action":[{actions}]}}"#));
        let claims = BASE64_URL_SAFE_NO_PAD.encode(format!(r#"{{"sessionPolicy":"{policy}"}}"#));
        format!(r#"{{"credentials":{{"sessionToken":"head.{claims}.signature"}}}}"#)
    }

    #[test]
    fn only_dates_and_the_order_of_sets_do_not_count() {
        let tags = |one, other| format!("<TagSet><Tag>{one}</Tag><Tag>{other}</Tag></TagSet>");
        let rule =
            |days, date| format!("<Rule>{days}</Rule><ExpiryUpdatedAt>{date}</ExpiryUpdatedAt>");
        let accounts = ["1,2", "2,1", "1"].map(account);
        let tags = [tags("a", "b"), tags("b", "a"), tags("a", "c")];
        let rules = [rule(1, 5), rule(1, 6), rule(2, 5)];
        for [original, same, other] in [
            [
                r#"{"key":"a","updatedAt":1}"#,
                r#"{"updatedAt":2,"key":"a"}"#,
                r#"{"key":"b","updatedAt":1}"#,
            ],
            [
                r#"{"policy":"a,b"}"#,
                r#"{"policy":"b,a"}"#,
                r#"{"policy":"a"}"#,
            ],
            [
                r#"{"a":[[1,2],[3]]}"#,
                r#"{"a":[[3],[2,1]]}"#,
                r#"{"a":[[1,3],[2]]}"#,
            ],
            [r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#, r#"{"a":2,"b":1}"#],
            [
                r#"{"a":{"updatedAt":1}}"#,
                r#"{"a": {"updatedAt":1}}"#,
                r#"{"a":{"updatedAt":2}}"#,
            ],
            accounts.each_ref().map(String::as_str),
            tags.each_ref().map(String::as_str),
            rules.each_ref().map(String::as_str),
        ] {
            let hashes = [original, same, other].map(|it| hash_meaning(it.as_bytes()));
            assert!(
                hashes[0] == hashes[1] && hashes[0] != hashes[2],
                "{original}"
            );
        }
    }
}
