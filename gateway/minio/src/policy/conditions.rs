//! Translates conditions and variables.
//!
//! The operators compare alike. The stores differ in which requests have a key, and in the result for those that do not.

use super::actions::Permission;
use super::claims;
use super::document::{Conditions, Effect, Statement, strings};
use ringfort_policy::{KeyGroup, matches_wildcards};
use std::collections::BTreeSet;

/// When MinIO gives a condition key a value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    /// For the same requests as Ringfort.
    Same,
    /// Always: it is empty where Ringfort has none.
    Always,
    /// For only some of the requests for which Ringfort does.
    Rarer,
    /// Always, but it is empty for some requests that have a value here.
    SometimesEmpty,
}

/// `None`: the key has other values here.
#[rustfmt::skip]
fn presence(key: &str, permission: Permission) -> Option<Presence> {
    // MinIO sees a replica's headers. Here, they are in its body.
    if permission.is_for_replicas() && KeyGroup::of(key).is_some_and(|it| it != KeyGroup::Listing) {
        return None;
    }
    let permission = permission.name;
    Some(match key.split('/').next()? {
        // MinIO does not see the version ids in the body of DeleteObjects.
        "s3:versionid" if permission == "DeleteObjectVersion" => Presence::SometimesEmpty,
        "aws:Referer" | "aws:UserAgent" | "aws:username" | "s3:versionid" | "s3:authType" | "s3:signatureversion" => Presence::Always,
        "ldap:username" | "ldap:user" => Presence::Always,
        "s3:signatureAge" | "s3:x-amz-content-sha256" | "s3:LocationConstraint" | "s3:object-lock-remaining-retention-days" =>
            Presence::Rarer,
        "s3:object-lock-legal-hold" if permission == "PutObjectLegalHold" => Presence::Rarer,
        // For other requests, MinIO takes these from the request instead of the object.
        "s3:ExistingObjectTag" if matches!(permission, "GetObject" | "GetObjectVersion" | "GetObjectTagging" | "GetObjectVersionTagging") =>
            Presence::Same,
        // For reads, MinIO takes these from the object instead of the request.
        "s3:RequestObjectTag" | "s3:RequestObjectTagKeys" if permission.starts_with("Put") => Presence::Same,
        "aws:CurrentTime" | "aws:EpochTime" | "aws:SecureTransport" | "aws:SourceIp" | "s3:prefix" | "s3:delimiter" | "s3:max-keys"
        | "s3:object-lock-legal-hold" | "s3:object-lock-mode" | "s3:object-lock-retain-until-date" | "s3:x-amz-copy-source"
        | "s3:x-amz-metadata-directive" | "s3:x-amz-server-side-encryption" | "s3:x-amz-server-side-encryption-aws-kms-key-id"
        | "s3:x-amz-server-side-encryption-customer-algorithm" | "s3:x-amz-storage-class" | "ldap:groups" => Presence::Same,
        _ if claims::is_key(key) => Presence::Same,
        _ => return None,
    })
}

/// The translation of one condition.
enum Translated {
    /// Operators with their values, all of which must hold for the key.
    Tests(Vec<(String, Vec<String>)>),
    Never,
}

/// The statement's conditions for one permission; `None`: the statement does not apply.
///
/// A condition without a translation fails in an `Allow`, and holds in a `Deny`. Its key is added to `inexact`.
pub(super) fn translate(
    statement: &Statement,
    permission: Permission,
    inexact: &mut BTreeSet<String>,
) -> Option<Conditions> {
    let mut conditions = Conditions::new();
    for (operator, keys) in statement.condition.iter().flatten() {
        for (written, values) in keys {
            let key = if written == "aws:userid" {
                "aws:username"
            } else {
                written
            };
            let is_free = |(name, _): &(String, _)| {
                conditions
                    .get(name)
                    .is_none_or(|keys| !keys.contains_key(key))
            };
            let translated = presence(key, permission).and_then(|presence| {
                one(operator, key, &strings(values), presence, statement.effect)
            });
            match translated {
                Some(Translated::Never) => return None,
                Some(Translated::Tests(tests)) if tests.iter().all(is_free) => {
                    for (name, values) in tests {
                        conditions
                            .entry(name)
                            .or_default()
                            .insert(key.to_owned(), values);
                    }
                }
                Some(Translated::Tests(_)) | None => {
                    inexact.insert(format!("the condition on {written}"));
                    if statement.effect == Effect::Allow {
                        return None;
                    }
                }
            }
        }
    }
    Some(conditions)
}

/// Splits a permission's translated conditions so that they decide a copy as MinIO does, which sees no tags on a copy's source.
pub(super) fn with_copies(
    statement: &Statement,
    permission: Permission,
    conditions: Conditions,
) -> Vec<Conditions> {
    let is_tag = |key: &str| key.starts_with("s3:ExistingObjectTag");
    let holds_without_tags = statement
        .condition
        .iter()
        .flatten()
        .all(|(operator, keys)| {
            let mut tests = keys.iter().filter(|(key, _)| is_tag(key));
            tests.all(|(_, values)| holds_without_value(operator, &strings(values)))
        });
    let is_allow = statement.effect == Effect::Allow;
    let has_tags = conditions.values().flatten().any(|(key, _)| is_tag(key));
    let is_read = matches!(permission.name, "GetObject" | "GetObjectVersion");
    if !is_read || !has_tags || holds_without_tags == is_allow {
        return vec![conditions];
    }

    // An `Allow` now excludes copies. A `Deny` gets a twin for all copies, whatever their tags.
    let mut changed = conditions.clone();
    let no_copy = vec![is_allow.to_string()];
    let null = changed.entry("Null".to_owned()).or_default();
    let earlier = null.insert("s3:x-amz-copy-source".to_owned(), no_copy.clone());
    if is_allow {
        return Vec::from_iter(earlier.is_none_or(|it| it == no_copy).then_some(changed));
    }
    changed.retain(|_, keys| {
        keys.retain(|key, _| !is_tag(key));
        !keys.is_empty()
    });
    vec![conditions, changed]
}

fn one(
    operator: &str,
    key: &str,
    values: &[String],
    presence: Presence,
    effect: Effect,
) -> Option<Translated> {
    let values: Vec<_> = values
        .iter()
        .map(|value| variables(value))
        .collect::<Option<_>>()?;
    let name = operator.split_once(':').map_or(operator, |(_, name)| name);
    let is_negated = name.contains("Not");
    let asks_for_absence = tests_absence(name, &values);
    let has_value = matches!(presence, Presence::Always | Presence::SometimesEmpty);
    if name == "Null" && has_value {
        return Some(if asks_for_absence {
            Translated::Never
        } else {
            Translated::Tests(Vec::new())
        });
    }
    let is_text = compares_text(name);
    let matches_empty =
        |value: &String| value.is_empty() || name.contains("Like") && matches_wildcards(value, "");
    let holds_if_absent = if has_value && is_text {
        values.iter().any(matches_empty) != is_negated
    } else {
        holds_without_value(operator, &values)
    };
    // A value that MinIO did not see may only take rights away.
    let may_be_unseen = matches!(presence, Presence::Rarer | Presence::SometimesEmpty);
    if may_be_unseen && holds_if_absent == (effect == Effect::Deny) {
        return None;
    }
    // A source matches with all its versions here. In MinIO, only a final wildcard covers a version's id.
    let has_versions = |it: &String| name.contains("Like") && it.ends_with('*');
    let is_match_a_right = is_text && is_negated == (effect == Effect::Deny);
    if key == "s3:x-amz-copy-source" && is_match_a_right && !values.iter().all(has_versions) {
        return None;
    }
    // MinIO spells a DN in its own way: it changes the case of attributes, and escapes other characters.
    let is_plain = |dn: &String| dn.is_ascii() && !dn.contains('\\');
    let name = match name {
        _ if !matches!(key, "ldap:user" | "ldap:groups") => name,
        _ if !values.iter().all(is_plain) => return None,
        "StringEquals" | "StringEqualsIgnoreCase" => "StringEqualsIgnoreCase",
        "StringNotEquals" | "StringNotEqualsIgnoreCase" => "StringNotEqualsIgnoreCase",
        "Null" => name,
        _ => return None,
    };
    let tests = if is_text
        && matches!(
            key,
            "s3:RequestObjectTagKeys" | "ldap:groups" | "jwt:groups"
        ) {
        let qualifier = if holds_if_absent {
            "ForAllValues"
        } else {
            "ForAnyValue"
        };
        vec![(format!("{qualifier}:{name}"), values)]
    } else if holds_if_absent == (is_negated || asks_for_absence) {
        vec![(name.to_owned(), values)]
    } else if holds_if_absent {
        vec![(format!("{name}IfExists"), values)]
    } else {
        vec![
            (name.to_owned(), values),
            ("Null".to_owned(), vec!["false".to_owned()]),
        ]
    };
    Some(Translated::Tests(tests))
}

/// Whether MinIO lets a test hold for a request that lacks its key.
pub(super) fn holds_without_value(operator: &str, values: &[String]) -> bool {
    let (qualifier, name) = operator.split_once(':').unwrap_or(("", operator));
    if compares_text(name) || name == "NotIpAddress" {
        // MinIO negates the whole test, with its qualifier.
        (qualifier == "ForAllValues") != name.contains("Not")
    } else {
        tests_absence(name, values)
    }
}

fn compares_text(operator: &str) -> bool {
    operator.starts_with("String") || operator == "BinaryEquals"
}

fn tests_absence(operator: &str, values: &[String]) -> bool {
    operator.ends_with("IfExists")
        || operator == "Null" && values.iter().any(|it| it.eq_ignore_ascii_case("true"))
}

/// The text with its variables translated; `None`: one has another value here. In MinIO, a user's id is its name.
pub(super) fn variables(text: &str) -> Option<String> {
    let text = text.replace("${aws:userid}", "${aws:username}");
    let is_known = |key: &str| {
        ["aws:username", "ldap:username", "ldap:user"].contains(&key) || claims::is_key(key)
    };
    let is_exact = text
        .split("${")
        .skip(1)
        .all(|rest| rest.split_once('}').is_some_and(|(key, _)| is_known(key)));
    is_exact.then_some(text)
}
