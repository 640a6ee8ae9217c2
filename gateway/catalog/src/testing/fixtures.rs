//! Keys and buckets for tests.

use crate::{AccessKey, Bucket, NamedPolicy, Principal, Role};
use ringfort_coordinator::BucketRef;
use ringfort_policy::Policy;
use ringfort_s3::names::BucketName;
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::versioning::Versioning;
use std::sync::Arc;

/// An access key with this role.
pub fn key(owner: &str, role: Role, buckets: Option<&[&str]>) -> AccessKey {
    AccessKey {
        id: "id".to_owned(),
        secret: "s".to_owned(),
        name: "n".to_owned(),
        owner: owner.to_owned(),
        role,
        buckets: buckets.map(|names| names.iter().map(ToString::to_string).collect()),
        created_ms: 0,
        rate_limit: Default::default(),
        account_limit: Default::default(),
        terms: Default::default(),
        principal: None,
        session: None,
    }
}

/// A policy with these statements.
fn named(statements: &str) -> NamedPolicy {
    let document = format!(r#"{{"Version": "2012-10-17", "Statement": [{statements}]}}"#);
    NamedPolicy {
        is_from_minio: false,
        name: "one".to_owned(),
        rules: Arc::new(Policy::parse_of_identity(&document).unwrap()),
    }
}

/// A key that acts by these policies, each given by its statements.
pub fn with_policies(owner: &str, policies: &[&str], limits: &[&str]) -> AccessKey {
    let principal = Principal {
        kind: "User",
        arn: format!("arn:aws:iam::{owner}:user/n"),
        id: "AIDA".to_owned(),
        tags: vec![("team".to_owned(), "red".to_owned())],
        policies: policies.iter().map(|it| named(it)).collect(),
        limits: limits.iter().map(|it| named(it)).collect(),
        is_disabled: false,
        withheld_from_initiator: Vec::new(),
        person: None,
        confirmation: None,
    };
    AccessKey {
        principal: Some(Arc::new(principal)),
        ..key(owner, Role::ByPolicy, None)
    }
}

/// A bucket without settings.
pub fn bucket(name: &str, owner: &str) -> Bucket {
    Bucket {
        name: BucketName::parse(name).unwrap(),
        reference: BucketRef::SYSTEM,
        owner: owner.to_owned(),
        region: String::new(),
        created_ms: 0,
        versioning: Versioning::Unversioned,
        lifecycle: None,
        notifications: Default::default(),
        settings: Default::default(),
        lock: None,
        quota: Default::default(),
        rate_limit: Default::default(),
        policy: None,
        pairing: Default::default(),
        has_replicas: false,
        role: None,
        import: None,
        feed: Default::default(),
        snapshots: Default::default(),
        policy_source: None,
        has_unasked_versions: false,
        compression: None,
        handed_over_ms: None,
        kept: None,
        snapshot_schedule: None,
        as_of: None,
        required_generation: None,
        sharing: crate::Sharing::new(ObjectOwnership::default(), owner),
    }
}
