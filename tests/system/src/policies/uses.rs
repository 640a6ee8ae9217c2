//! Counts what drawn policies use of the language.

use super::draw::Case;
use super::verdict::statements;
use serde_json::Value;
use std::collections::BTreeMap;

/// Everything that a policy can use, and every situation that a request can be in.
const NAMES: [&str; 66] = [
    "2012-10-17",
    "2008-10-17",
    "Allow",
    "Deny",
    "Principal",
    "NotPrincipal",
    "Action",
    "NotAction",
    "Resource",
    "NotResource",
    "Condition",
    "everyone",
    "everyone of AWS",
    "account by number",
    "account by root user",
    "user",
    "role",
    "session",
    "CanonicalUser",
    "Federated",
    "Service",
    "StringEquals",
    "StringNotEquals",
    "StringEqualsIgnoreCase",
    "StringNotEqualsIgnoreCase",
    "StringLike",
    "StringNotLike",
    "NumericEquals",
    "NumericNotEquals",
    "NumericLessThan",
    "NumericLessThanEquals",
    "NumericGreaterThan",
    "NumericGreaterThanEquals",
    "DateEquals",
    "DateNotEquals",
    "DateLessThan",
    "DateLessThanEquals",
    "DateGreaterThan",
    "DateGreaterThanEquals",
    "Bool",
    "BinaryEquals",
    "IpAddress",
    "NotIpAddress",
    "ArnEquals",
    "ArnLike",
    "ArnNotEquals",
    "ArnNotLike",
    "Null",
    "ForAllValues",
    "ForAnyValue",
    "IfExists",
    "variable",
    "variable with a default",
    "${*}",
    "${?}",
    "${$}",
    "wildcard *",
    "wildcard ?",
    "no signature",
    "one account",
    "two accounts",
    "no policy of the bucket",
    "no policy of the caller",
    "both policies",
    "one statement without a list",
    "no version",
];

/// How often each of them was used.
pub type Uses = BTreeMap<&'static str, u64>;

/// Nothing was used yet.
#[must_use]
pub fn none() -> Uses {
    NAMES.into_iter().map(|name| (name, 0)).collect()
}

/// Counts what a case uses.
pub fn add_uses(uses: &mut Uses, case: &Case) {
    let mut add = |name: &str| {
        if let Some(count) = uses.get_mut(name) {
            *count += 1;
        }
    };
    let owner = &case.request.owner;
    add(match &case.request.caller {
        None => "no signature",
        Some(user) if user.account == *owner => "one account",
        Some(_) => "two accounts",
    });
    add(match (&case.identity, &case.bucket) {
        (Some(_), Some(_)) => "both policies",
        (None, _) => "no policy of the caller",
        (_, None) => "no policy of the bucket",
    });
    for policy in case.identity.iter().chain(&case.bucket) {
        if policy["Statement"].is_object() {
            add("one statement without a list");
        }
        add(policy["Version"].as_str().unwrap_or("no version"));
        for statement in statements(policy) {
            add_statement(&mut add, statement);
        }
    }
}

fn add_statement(add: &mut impl FnMut(&str), statement: &Value) {
    for (element, value) in statement.as_object().into_iter().flatten() {
        add(element);
        match element.as_str() {
            "Effect" => add(value.as_str().unwrap_or_default()),
            "Principal" | "NotPrincipal" => add_principals(add, value),
            "Condition" => {
                for (operator, keys) in value.as_object().into_iter().flatten() {
                    let (set, operator) = operator.split_once(':').unwrap_or(("", operator));
                    let plain = operator.strip_suffix("IfExists");
                    add(set);
                    add(plain.unwrap_or(operator));
                    add(plain.map_or("", |_| "IfExists"));
                    add_texts(add, keys);
                }
            }
            _ => add_texts(add, value),
        }
    }
}

fn add_principals(add: &mut impl FnMut(&str), principals: &Value) {
    if principals == "*" {
        add("everyone");
    }
    for (kind, named) in principals.as_object().into_iter().flatten() {
        add(kind);
        let named = named
            .as_array()
            .map_or(std::slice::from_ref(named), Vec::as_slice);
        for principal in named
            .iter()
            .filter_map(Value::as_str)
            .filter(|_| kind == "AWS")
        {
            add(match principal {
                "*" => "everyone of AWS",
                arn if arn.ends_with(":root") => "account by root user",
                arn if arn.contains(":user/") => "user",
                arn if arn.contains(":role/") => "role",
                arn if arn.contains(":assumed-role/") => "session",
                _ => "account by number",
            });
        }
    }
}

fn add_texts(add: &mut impl FnMut(&str), value: &Value) {
    match value {
        Value::Array(values) => values.iter().for_each(|value| add_texts(add, value)),
        Value::Object(members) => members.values().for_each(|value| add_texts(add, value)),
        Value::String(text) => {
            let mut plain = text.clone();
            for variable in ["${*}", "${?}", "${$}"] {
                if plain.contains(variable) {
                    add(variable);
                    plain = plain.replace(variable, "");
                }
            }
            for variable in plain.split("${").skip(1) {
                let is_alone = variable.find(", '").is_none();
                add(if is_alone {
                    "variable"
                } else {
                    "variable with a default"
                });
            }
            for wildcard in ['*', '?'].iter().filter(|it| plain.contains(**it)) {
                add(&format!("wildcard {wildcard}"));
            }
        }
        _ => {}
    }
}
