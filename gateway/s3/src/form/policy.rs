//! Parses and checks the signed policy of a form upload. The policy says when the form expires, and which values its fields may
//! have (<https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-HTTPPOSTConstructPolicy.html>).

use super::fields::PostForm;
use super::policy_syntax::to_strict_json;
use crate::error::{ErrorCode, S3Error};
use crate::sigv4::FileSize;
use crate::time::parse_iso8601;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::Deserialize;
use serde_json::Value;

/// A parsed policy.
#[derive(Clone, Debug, PartialEq)]
pub struct PostPolicy {
    expires_ms: u64,
    conditions: Vec<Condition>,
    size: FileSize,
}

#[derive(Clone, Debug, PartialEq)]
struct Condition {
    /// The field's name, in lower case.
    field: String,
    /// Whether this is a prefix match.
    is_prefix: bool,
    value: String,
    /// The condition as written in the policy.
    shown: String,
}

/// The JSON document of a policy. Its property names are case-sensitive, as on S3.
#[derive(Deserialize)]
struct Document {
    expiration: Option<String>,
    conditions: Option<Vec<Value>>,
}

/// The fields that a form may have even if its policy has no condition for them. Checksum fields are exempt too, because adding a
/// checksum can make an upload fail, but cannot change the file.
const FREE: [&str; 4] = ["awsaccesskeyid", "policy", "signature", "x-amz-signature"];
/// The form field whose value is treated as a comma-separated list when a policy's `starts-with` condition is checked.
const LISTS: &str = "content-type";

impl PostPolicy {
    /// Reads a policy from the form's base64 field.
    ///
    /// # Errors
    /// `InvalidPolicyDocument`.
    pub fn read(base64: &str) -> Result<Self, S3Error> {
        let text = BASE64.decode(base64).ok();
        let document: Document = text
            .and_then(|text| serde_json::from_slice(&to_strict_json(&text)).ok())
            .ok_or_else(|| invalid("Invalid JSON."))?;
        let missing = |name| invalid(format!("Policy missing {name}."));
        let expiration = document.expiration.ok_or_else(|| missing("expiration"))?;
        let expires_ms = parse_iso8601(&expiration)
            .ok_or_else(|| invalid(format!("Invalid 'expiration' value: '{expiration}'")))?;
        let conditions = document.conditions.ok_or_else(|| missing("conditions"))?;
        let mut policy = Self {
            expires_ms,
            conditions: Vec::new(),
            size: FileSize::ANY,
        };
        for condition in &conditions {
            policy.add(condition)?;
        }
        Ok(policy)
    }

    fn add(&mut self, condition: &Value) -> Result<(), S3Error> {
        let refused = || invalid(format!("Invalid condition: {condition}"));
        let mut push = |field: &str, is_prefix, value: &str| {
            self.conditions.push(Condition {
                field: field.to_ascii_lowercase(),
                is_prefix,
                value: value.to_owned(),
                shown: condition.to_string(),
            });
            Ok(())
        };

        match condition {
            Value::Object(one) => match one.iter().next() {
                Some((field, Value::String(value))) if one.len() == 1 => push(field, false, value),
                _ => Err(invalid(
                    "Invalid Simple-Condition: Simple-Conditions must have exactly one property specified.",
                )),
            },
            Value::Array(items) => match items.as_slice() {
                [Value::String(kind), least, most]
                    if kind.eq_ignore_ascii_case("content-length-range") =>
                {
                    let (least, most) = number(least).zip(number(most)).ok_or_else(refused)?;
                    self.size.least = self.size.least.max(least);
                    self.size.most = self.size.most.min(most);
                    Ok(())
                }
                [
                    Value::String(kind),
                    Value::String(field),
                    Value::String(value),
                ] => {
                    let field = field.strip_prefix('$').ok_or_else(refused)?;
                    match kind.to_ascii_lowercase().as_str() {
                        "eq" => push(field, false, value),
                        "starts-with" => push(field, true, value),
                        _ => Err(refused()),
                    }
                }
                _ => Err(refused()),
            },
            _ => Err(refused()),
        }
    }

    /// Checks that the policy allows the form in this bucket, and returns the allowed file size.
    ///
    /// # Errors
    /// `AccessDenied`, naming what is not allowed.
    pub fn check(&self, form: &PostForm, bucket: &str, now_ms: u64) -> Result<FileSize, S3Error> {
        if now_ms >= self.expires_ms {
            return Err(denied("Policy expired."));
        }

        // Check conditions on `bucket` against the bucket that the request addresses, and not against a form field of that name.
        let value_of = |name: &str| match name {
            "bucket" => Some(bucket),
            _ => form.get(name),
        };
        let failed = self.conditions.iter().find(|condition| {
            let value = value_of(&condition.field);
            !value.is_some_and(|value| condition.holds_for(value))
        });
        if let Some(condition) = failed {
            return Err(denied(format!(
                "Policy Condition failed: {}",
                condition.shown
            )));
        }

        // The policy must have a condition for the bucket, and for every field that is not exempt.
        let is_named = |name: &str| self.conditions.iter().any(|it| it.field == name);
        let is_free = |name: &str| {
            let starts = ["x-ignore-", "x-amz-checksum-"];
            FREE.contains(&name) || starts.iter().any(|start| name.starts_with(start))
        };
        let fields = form.iter().map(|(name, _)| name);
        let mut named = fields.chain(["bucket"]);
        match named.find(|name| !is_free(name) && !is_named(name)) {
            Some(name) => Err(denied(format!("Extra input fields: {name}"))),
            None => Ok(self.size),
        }
    }
}

impl Condition {
    fn holds_for(&self, value: &str) -> bool {
        match self.is_prefix {
            false => value == self.value,
            true if self.field == LISTS => value
                .split(',')
                .all(|one| one.trim_start().starts_with(&self.value)),
            true => value.starts_with(&self.value),
        }
    }
}

/// Reads a JSON number, or a string that holds one, because some libraries quote their numbers.
fn number(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.parse().ok())
}

fn invalid(why: impl std::fmt::Display) -> S3Error {
    S3Error::with_message(
        ErrorCode::InvalidPolicyDocument,
        format!("Invalid Policy: {why}"),
    )
}

fn denied(why: impl std::fmt::Display) -> S3Error {
    S3Error::access_denied(format!("Invalid according to Policy: {why}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::super::fields::tests::form;
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn read(document: &str) -> Result<PostPolicy, ErrorCode> {
        PostPolicy::read(&BASE64.encode(document)).map_err(|error| error.code)
    }

    fn with(conditions: &str) -> Result<PostPolicy, ErrorCode> {
        read(&format!(
            r#"{{"expiration": "2099-01-01T00:00:00.000Z", "conditions": [{conditions}]}}"#
        ))
    }

    fn check(conditions: &str, fields: &[(&str, &str)]) -> Result<FileSize, String> {
        let policy = with(conditions).unwrap();
        let checked = policy.check(&form(fields), "bkt", NOW_MS);
        checked.map_err(|error| {
            assert_eq!(error.code, ErrorCode::AccessDenied);
            error.message.into_owned()
        })
    }

    #[test]
    fn what_is_no_policy_is_refused() {
        let deep = "[".repeat(10_000);
        for document in [
            "",
            "{}",
            "[]",
            &deep,
            r#"{"expiration": "2099-01-01T00:00:00Z"}"#,
            r#"{"conditions": []}"#,
            r#"{"expiration": "2099-01-01 00:00:00", "conditions": []}"#,
            r#"{"Expiration": "2099-01-01T00:00:00Z", "conditions": []}"#,
        ] {
            let owed = Err(ErrorCode::InvalidPolicyDocument);
            assert_eq!(read(document), owed, "{document:.99}");
        }

        for condition in [
            "{}",
            r#"{"a": "b", "c": "d"}"#,
            r#"{"a": 1}"#,
            r#"["eq", "key", "k"]"#,
            r#"["ends-with", "$key", "k"]"#,
            r#"["content-length-range", 0]"#,
            r#"["content-length-range", -1, 0]"#,
            "1",
        ] {
            let owed = Err(ErrorCode::InvalidPolicyDocument);
            assert_eq!(with(condition), owed, "{condition}");
        }
        assert!(PostPolicy::read("%").is_err());
    }

    #[test]
    fn every_condition_holds_and_every_field_has_one() {
        let conditions = r#"{"bUcket": "bkt"}, ["Starts-With", "$Key", "a/"], ["eq", "$acl", "private"],
            ["content-length-range", 1, "10"], ["content-length-range", 0, 8]"#;
        let fields = [
            ("key", "a/b"),
            ("ACL", "private"),
            ("x-ignore-a", "b"),
            ("x-amz-checksum-crc32", "c"),
        ];
        let size = check(conditions, &fields).unwrap();
        assert_eq!((size.least, size.most), (1, 8));
        let refused = check(conditions, &[("key", "b"), ("acl", "private")]).unwrap_err();
        assert!(refused.contains(r#"failed: ["Starts-With","$Key","a/"]"#));
        assert!(check(conditions, &[("key", "a/b")]).is_err());
        let extra = check(
            conditions,
            &[&fields[..], &[("x-amz-meta-a", "b")]].concat(),
        );
        assert!(
            extra
                .unwrap_err()
                .contains("Extra input fields: x-amz-meta-a")
        );
    }

    #[test]
    fn quoted_sizes_trailing_commas_and_repeated_fields_are_accepted() {
        let conditions =
            r#"{"bucket": "bkt"}, {"x-amz-meta-c": "a,\$b"}, ["content-length-range", "1", "10"],"#;
        let fields = [("x-amz-meta-c", "a"), ("X-Amz-Meta-C", "$b")];
        let size = check(conditions, &fields).unwrap();
        assert_eq!((size.least, size.most), (1, 10));
        assert!(
            check(
                conditions,
                &[("x-amz-meta-c", "a,$b"), ("x-amz-meta-c", "d")]
            )
            .is_err()
        );
    }

    #[test]
    fn row_155_a_policy_is_for_one_bucket() {
        let named = |bucket: &str| check(&format!(r#"{{"bucket": "{bucket}"}}"#), &[]);
        assert!(named("bkt").is_ok() && named("other").is_err());
        assert!(
            check("", &[])
                .unwrap_err()
                .contains("Extra input fields: bucket")
        );
        let pretended = check(r#"{"bucket": "other"}"#, &[("bucket", "other")]);
        assert!(pretended.is_err());
    }

    #[test]
    fn row_157_a_policy_expires() {
        let policy = with(r#"{"bucket": "bkt"}"#).unwrap();
        let at = |now_ms| policy.check(&form(&[]), "bkt", now_ms).is_ok();
        assert!(at(NOW_MS) && !at(policy.expires_ms));
    }

    #[test]
    fn each_of_several_types_begins_as_the_policy_says() {
        let conditions = r#"{"bucket": "bkt"}, ["starts-with", "$Content-Type", "image/"]"#;
        let typed = |value| check(conditions, &[("Content-Type", value)]).is_ok();
        assert!(typed("image/png") && typed("image/png, image/gif"));
        assert!(!typed("image/png,text/html"));
    }
}
