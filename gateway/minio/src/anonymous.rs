//! `mc anonymous set`: replaces what a bucket's policy grants to everybody under one prefix.
//!
//! Denials, named principals, other conditions and the objects under other prefixes keep their statements.

use crate::policy::document::{is_everyone, items};
use serde_json::{Value, json};

const PREFIXES: &str = "/Condition/StringEquals/s3:prefix";

/// Returns the new policy, or `None` if no statement is left. `policy` is null if the bucket has none. `grant` is the policy that
/// would give the new access to the whole bucket: one statement for the bucket, and one for its objects.
pub fn set_anonymous(
    mut policy: Value,
    bucket: &str,
    prefix: &str,
    grant: Option<Value>,
) -> Option<Value> {
    let arn = format!("arn:aws:s3:::{bucket}");
    let objects = format!("{arn}/{prefix}*");
    let mut statements = items(&policy["Statement"]).to_vec();

    revoke(&mut statements, "/Resource", &objects);
    revoke(&mut statements, PREFIXES, prefix);
    let has_objects = |it: &Value| is_public(it) && it["Resource"].to_string().contains('/');
    if prefix.is_empty() || !statements.iter().any(has_objects) {
        revoke(&mut statements, "/Resource", &arn);
    }

    let mut granted = items(&grant.unwrap_or_default()["Statement"]).to_vec();
    if !prefix.is_empty()
        && let [on_bucket, on_objects] = &mut granted[..]
    {
        on_objects["Resource"] = json!([objects]);
        let mut listing = on_bucket.clone();
        if items(&listing["Action"]).contains(&json!("s3:ListBucket")) {
            revoke(&mut granted, "/Action", "s3:ListBucket");
            listing["Action"] = json!(["s3:ListBucket"]);
            listing["Condition"] = json!({"StringEquals": {"s3:prefix": [prefix]}});
            granted.push(listing);
        }
    }
    granted.retain(|it| !statements.contains(it));
    statements.append(&mut granted);
    if !policy.is_object() {
        policy = json!({"Version": "2012-10-17"});
    }
    policy["Statement"] = json!(statements);
    (!statements.is_empty()).then_some(policy)
}

/// Takes an item out of one list of each public statement, and drops the statement with its last item. A statement for listing
/// prefixes loses only prefixes.
fn revoke(statements: &mut Vec<Value>, list: &str, item: &str) {
    statements.retain_mut(|statement| {
        let applies =
            is_public(statement) && statement.pointer(PREFIXES).is_some() == (list == PREFIXES);
        statement
            .pointer_mut(list)
            .filter(|_| applies)
            .is_none_or(|list| {
                *list = items(list)
                    .iter()
                    .filter(|it| *it != item)
                    .cloned()
                    .collect();
                !items(list).is_empty()
            })
    });
}

/// Whether a statement allows something to everybody, with no conditions but those that `mc` writes.
pub(crate) fn is_public(statement: &Value) -> bool {
    let operators = statement["Condition"].as_object().into_iter().flatten();
    let mut keys = operators.filter_map(|(_, keys)| keys.as_object()).flatten();
    statement["Effect"] == "Allow"
        && is_everyone(&statement["Principal"])
        && keys.all(|(key, _)| key == "s3:prefix")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allow(action: &str, resource: &str) -> Value {
        json!({"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": [action], "Resource": [format!("arn:aws:s3:::{resource}")]})
    }

    fn policy(statements: &[Value]) -> Value {
        json!({"Version": "2012-10-17", "Statement": statements})
    }

    fn download() -> Value {
        policy(&[allow("s3:ListBucket", "b"), allow("s3:GetObject", "b/*")])
    }

    fn open(policy: Value, prefix: &str) -> Value {
        set_anonymous(policy, "b", prefix, Some(download())).unwrap()
    }

    #[test]
    fn a_grant_can_be_repeated_and_revoked() {
        for prefix in ["", "p/", "*"] {
            let before = open(Value::Null, prefix);
            assert_eq!(open(before.clone(), prefix), before);
            assert_eq!(set_anonymous(before, "b", prefix, None), None);
        }
    }

    #[test]
    fn prefixes_are_independent() {
        for (kept, revoked) in [("p", "q"), ("p", ""), ("", "p")] {
            let one = open(Value::Null, kept);
            let both = open(one.clone(), revoked);
            assert_eq!(set_anonymous(both, "b", revoked, None), Some(one));
        }
    }

    #[test]
    fn other_statements_stay() {
        for (field, value) in [
            ("Effect", json!("Deny")),
            ("Principal", json!({"AWS": "arn:aws:iam::other:root"})),
            (
                "Condition",
                json!({"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}),
            ),
            (
                "Condition",
                json!({"StringEquals": {"aws:PrincipalType": "User"}}),
            ),
        ] {
            let mut statement = allow("s3:GetObject", "b/*");
            statement[field] = value;
            let before = policy(&[statement]);
            assert_eq!(
                set_anonymous(open(before.clone(), ""), "b", "", None),
                Some(before)
            );
        }
    }
}
