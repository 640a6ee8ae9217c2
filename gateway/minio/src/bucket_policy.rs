//! A bucket's policy as MinIO's clients read and write it. Pure.
//!
//! They read MinIO's text, and what they write is translated. A policy keeps its dialect while they edit it: read in the other one,
//! a `Deny` would spare all signed requests, or an `Allow` would admit them.

use crate::anonymous::is_public;
use crate::policy::document::{is_everyone, items, statements_of, write};
use crate::policy::{ARN, Holder, Reading, Translation, is_derived};
use ringfort_catalog::{Bucket, PolicySource};
use ringfort_s3::dialect::Dialect;
use ringfort_s3::versioning::Versioning;
use serde_json::{Value, json};

const CALLER: &str = "aws:PrincipalType";
const MIXED: &str = "The bucket's policy mixes statements from MinIO with those of S3, so MinIO's clients cannot edit it. \
    Delete it first, or edit it with another S3 client";

/// A policy to store.
pub struct TranslatedPolicy {
    /// The translation.
    pub document: String,
    /// What it was translated from.
    pub source: PolicySource,
}

/// MinIO's text of the bucket's policy; `None`: show the policy as it is. A translation without a source is translated back.
pub fn shown(dialect: Dialect, bucket: &Bucket) -> Option<String> {
    if dialect != Dialect::Minio {
        return None;
    }
    if let Some(source) = &bucket.policy_source {
        return Some(source.text.clone());
    }
    let statements = statements_of(&bucket.policy.as_ref()?.text);
    if !statements.iter().any(is_translated) {
        return None;
    }
    // An `mc` that was shown the translation may have repeated its grants. Of a statement that it gets twice, it leaves a part.
    let mut distinct = Vec::new();
    for statement in statements.into_iter().map(translate_back) {
        if !distinct.contains(&statement) {
            distinct.push(statement);
        }
    }
    Some(write(&distinct))
}

/// Translates the policy that a client sends; `None`: it follows AWS's rules. `follows_minio` decides for a bucket without a policy.
///
/// # Errors
/// A sentence that says why the policy is refused.
pub fn translate(
    dialect: Dialect,
    bucket: &Bucket,
    text: &str,
    follows_minio: bool,
) -> Result<Option<TranslatedPolicy>, String> {
    if statements_of(text).iter().any(is_translated) {
        return Ok(None);
    }
    if dialect != Dialect::Minio {
        return Ok(repeated(bucket, text));
    }
    if let Some(current) = &bucket.policy {
        let statements = statements_of(&current.text);
        if !statements.iter().any(is_translated) {
            return Ok(None);
        }
        // An `mc` that was shown the translation may have added its usual grants.
        if !statements
            .iter()
            .all(|it| is_translated(it) || is_public(it))
        {
            return Err(MIXED.to_owned());
        }
    } else if !follows_minio {
        return Ok(None);
    }
    translation_of(bucket, text).map(Some)
}

/// Applications set their policy again at every start, with any SDK. Read by AWS's rules, its denials would spare versions.
fn repeated(bucket: &Bucket, text: &str) -> Option<TranslatedPolicy> {
    let current = &bucket.policy.as_ref()?.text;
    // A translation leaves out statements for named principals, so it would hide that one was added.
    let is_for_everyone = |it: &Value| is_everyone(&it["Principal"]);
    let may_repeat = statements_of(current).iter().any(is_translated)
        && statements_of(text).iter().all(is_for_everyone);
    let translated = may_repeat.then(|| translation_of(bucket, text).ok())??;
    (translated.document == *current).then_some(translated)
}

fn translation_of(bucket: &Bucket, text: &str) -> Result<TranslatedPolicy, String> {
    let source = source_of(bucket, text);
    let (name, reading) = (bucket.name.as_str(), reading_of(&source));
    let translation = read(text)
        .and_then(|it| {
            Translation::of_request(
                &it,
                Holder::Bucket,
                reading,
                &format!("bucket {name}: policy"),
            )
        })
        .map_err(|why| format!("The policy is not valid: {why}"))?;
    let document = document_of(name, &translation);
    Ok(TranslatedPolicy { document, source })
}

pub(crate) fn reading_of(source: &PolicySource) -> Reading {
    Reading {
        is_silo: source.is_silo,
        ..Reading::default()
    }
}

/// The text to store. A policy needs a statement, also if MinIO's has none with an effect.
pub(crate) fn document_of(bucket: &str, translation: &Translation) -> String {
    if !translation.statements.is_empty() {
        return write(&translation.statements);
    }
    write(&[json!({
        "Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": [format!("{ARN}{bucket}"), format!("{ARN}{bucket}/*")],
        "Condition": {"StringEquals": {CALLER: "Anonymous"}},
    })])
}

/// Scripts set the same policy at every start, so an edit never widens what the policy says about versions.
fn source_of(bucket: &Bucket, text: &str) -> PolicySource {
    let previous = bucket.policy_source.as_deref();
    let is_paired = bucket.has_site_rule() || bucket.role.is_some();
    let covers_versions = match bucket.policy {
        Some(_) => previous.is_some_and(|it| it.covers_versions),
        None => bucket.versioning != Versioning::Unversioned && !is_paired,
    };
    PolicySource {
        text: text.to_owned(),
        covers_versions,
        is_silo: previous.is_some_and(|it| it.is_silo),
    }
}

fn read(text: &str) -> Result<Value, String> {
    let policy: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    match items(&policy["Statement"])
        .iter()
        .position(|it| it["Principal"].is_null())
    {
        Some(index) => Err(format!("statement {} needs a Principal", index + 1)),
        None => Ok(policy),
    }
}

fn is_translated(statement: &Value) -> bool {
    is_everyone(&statement["Principal"])
        && items(&statement["Condition"]["StringEquals"][CALLER]) == ["Anonymous"]
}

/// Takes out what the translation has added. `mc` revokes only the statements and the actions that it would have written.
fn translate_back(mut statement: Value) -> Value {
    if !is_translated(&statement) {
        return statement;
    }
    remove(&mut statement["Condition"]["StringEquals"], CALLER);
    if statement["Condition"]["StringEquals"] == json!({}) {
        remove(&mut statement["Condition"], "StringEquals");
    }
    if statement["Condition"] == json!({}) {
        remove(&mut statement, "Condition");
    }
    statement["Principal"] = json!({"AWS": ["*"]});

    let mut actions = items(&statement["Action"]).to_vec();
    actions.retain(|it| !it.as_str().is_some_and(is_derived));
    if statement["Effect"] == "Allow" && !actions.is_empty() {
        statement["Action"] = json!(actions);
    }
    statement
}

fn remove(object: &mut Value, name: &str) {
    if let Some(members) = object.as_object_mut() {
        members.remove(name);
    }
}
