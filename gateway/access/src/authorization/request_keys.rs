//! The condition keys that describe what an S3 request asks for. Their values come from the parsed request, so every spelling of
//! a request gets the same decision. A policy may use any of the usual spellings of a value.

use ringfort_kms::KeyName;
use ringfort_policy::Context;
use ringfort_ring::register::lock::Lock;
use ringfort_s3::access_list::{RequestedAcl, grant_headers};
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::copy_source::CopySource;
use ringfort_s3::encryption::ManagedEncryption;
use ringfort_s3::etag::ETagMatch;
use ringfort_s3::form::encoded_key;
use ringfort_s3::headers::MetadataDirective;
use ringfort_s3::object_lock::{hold_name, mode_name};
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::parameters::Parameters;
use ringfort_s3::time::iso8601;
use ringfort_types::access_list::Grant;
use ringfort_types::labels::Tags;
use std::collections::BTreeSet;

/// Prefixes of the keys that describe a new object. For a multipart upload, the request that starts it sets them.
pub const NEW_OBJECT_KEYS: [&str; 7] = [
    "s3:object-lock-",
    "s3:requestobjecttag",
    "s3:x-amz-acl",
    "s3:x-amz-grant-",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-storage-class",
    "s3:x-amz-website-redirect-location",
];

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Adds the values of a request that was made at `now_ms`, except for [its condition](add_condition).
pub fn add_parameters(context: &mut Context, parameters: &Parameters, now_ms: u64) {
    let listing = &parameters.listing;
    let max_keys = listing.max_keys.map(|count| count.to_string());
    for (key, value) in [
        ("s3:prefix", listing.prefix.as_deref()),
        ("s3:delimiter", listing.delimiter.as_deref()),
        ("s3:max-keys", max_keys.as_deref()),
        ("s3:x-amz-storage-class", parameters.storage_class),
        (
            "s3:x-amz-website-redirect-location",
            parameters.redirect.as_deref(),
        ),
        (
            "s3:x-amz-metadata-directive",
            parameters.metadata_directive.map(MetadataDirective::name),
        ),
        (
            "s3:x-amz-object-ownership",
            parameters.ownership.map(ObjectOwnership::name),
        ),
    ] {
        if let Some(value) = value {
            context.add(key, value);
        }
    }
    match &parameters.acl {
        Some(RequestedAcl::Canned(canned)) => context.add("s3:x-amz-acl", canned.name()),
        Some(RequestedAcl::Grants(grants)) => add_grants(context, grants),
        None => {}
    }
    if let Some(source) = &parameters.copy_source {
        add_copy_source(context, source);
    }
    add_request_tags(context, &parameters.tags);
    add_lock(context, &parameters.lock, now_ms);
    let encryption = &parameters.encryption;
    add_encryption(
        context,
        encryption.managed.as_ref(),
        encryption.customer.is_some(),
    );
    add_bucket(context, parameters);
}

/// Adds the encryption that a request names. A condition on a key's name covers all of its spellings.
pub fn add_encryption(
    context: &mut Context,
    managed: Option<&ManagedEncryption>,
    has_customer_key: bool,
) {
    if has_customer_key {
        context.add(
            "s3:x-amz-server-side-encryption-customer-algorithm",
            "AES256",
        );
    }
    let Some(managed) = managed else { return };
    context.add("s3:x-amz-server-side-encryption", managed.algorithm.name());
    if let Some(id) = &managed.key_id {
        let name = KeyName::from_key_id(id).map_or_else(|_| id.clone(), |name| name.to_string());
        let mut spellings = vec![
            name.clone(),
            format!("alias/{name}"),
            format!("arn:aws:kms:{name}"),
        ];
        spellings.push(id.clone());
        if name == KeyName::master().as_str() {
            spellings.push("aws/s3".to_owned());
        }
        context.add_spelled(
            "s3:x-amz-server-side-encryption-aws-kms-key-id",
            name,
            spellings,
        );
    }
}

/// Each grantee is a value of its own, so that naming a second one hides nothing from a `Deny`.
fn add_grants(context: &mut Context, grants: &[Grant]) {
    for (header, grantees) in grant_headers(grants) {
        for (kind, name) in BTreeSet::from_iter(grantees) {
            let plain = format!("{kind}={name}");
            let spellings = vec![plain.clone(), format!("{kind}=\"{name}\"")];
            context.add_spelled(&format!("s3:{header}"), plain, spellings);
        }
    }
}

/// A condition that names no version covers all of them.
fn add_copy_source(context: &mut Context, source: &CopySource) {
    let plain = format!("{}/{}", source.bucket, source.key.as_str());
    let mut spellings = Vec::new();
    for path in [plain.clone(), encoded_key(&plain)] {
        for slash in ["", "/"] {
            spellings.push(format!("{slash}{path}"));
            if let Some(version) = &source.version {
                spellings.push(format!("{slash}{path}?versionId={}", version.as_str()));
            }
        }
    }
    context.add_spelled("s3:x-amz-copy-source", plain, spellings);
}

/// Adds the tags that a request gives an object.
pub fn add_request_tags(context: &mut Context, tags: &Tags) {
    for (key, value) in tags {
        context.add(&format!("s3:RequestObjectTag/{key}"), value.as_str());
        context.add("s3:RequestObjectTagKeys", key.as_str());
    }
}

fn add_lock(context: &mut Context, lock: &Lock, now_ms: u64) {
    if let Some(retention) = &lock.retention {
        let days = retention.until_ms.saturating_sub(now_ms).div_ceil(DAY_MS);
        context.add("s3:object-lock-mode", mode_name(retention.mode));
        context.add(
            "s3:object-lock-retain-until-date",
            iso8601(retention.until_ms),
        );
        context.add("s3:object-lock-remaining-retention-days", days.to_string());
    }
    if let Some(is_on) = lock.legal_hold {
        context.add("s3:object-lock-legal-hold", hold_name(is_on));
    }
}

/// Adds the condition of a write.
pub fn add_condition(context: &mut Context, condition: &WriteCondition) {
    match condition {
        WriteCondition::None => {}
        WriteCondition::IfAbsent => context.add("s3:if-none-match", "*"),
        WriteCondition::IfMatch(ETagMatch::Any) => context.add("s3:if-match", "*"),
        WriteCondition::IfMatch(ETagMatch::OneOf(tags)) => {
            for named in tags {
                context.add_spelled("s3:if-match", named.tag.as_str(), vec![named.tag.quoted()]);
            }
        }
    }
}

fn add_bucket(context: &mut Context, parameters: &Parameters) {
    const LOCATION: &str = "s3:LocationConstraint";
    match parameters.location.as_deref() {
        Some("EU" | "eu-west-1") => {
            context.add_spelled(LOCATION, "eu-west-1", vec!["EU".to_owned()])
        }
        Some(region) => context.add(LOCATION, region),
        None => {}
    }
    for (key, value) in &parameters.bucket_tags {
        context.add(&format!("aws:RequestTag/{key}"), value.as_str());
        context.add("aws:TagKeys", key.as_str());
    }
    for key in &parameters.removed_tags {
        context.add("aws:TagKeys", key.as_str());
    }
}
