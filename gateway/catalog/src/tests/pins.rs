//! Pins the extensions of a bucket's record that are not postcard.

#![allow(clippy::unwrap_used, reason = "test code")]

use crate::record::{BucketPhase, BucketRecord};
use crate::{BucketPolicy, Sharing};
use ringfort_pins::{Pins, extension_label};
use ringfort_policy::Policy;
use ringfort_ring::id::Generation;
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::versioning::Versioning;
use ringfort_types::access_list::AccessList;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::BucketId;
use ringfort_types::manifest::Extensions;

const POLICY: &str = r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*"}}"#;

fn bucket() -> BucketRecord {
    BucketRecord {
        id: BucketId([7; 16]),
        name: "bucket".to_owned(),
        owner: "owner".to_owned(),
        created_ms: 1,
        region: "us-east-1".to_owned(),
        shard_count: 16,
        generation: Generation(1),
        phase: BucketPhase::Live,
        extensions: Extensions::new(),
    }
}

#[test]
fn the_bytes_are_pinned() {
    let mut pins = Pins::default();
    let mut add = |tag: ExtensionTag, value: &str, record: &BucketRecord| {
        let bytes = record.extensions.bytes(tag).unwrap();
        pins.add_bytes(&extension_label(tag.tag()), value, bytes);
    };
    for versioning in [Versioning::Enabled, Versioning::Suspended] {
        let record = bucket().with_versioning(versioning);
        assert_eq!(record.versioning().unwrap(), versioning);
        add(
            ExtensionTag::BUCKET_VERSIONING,
            &format!("{versioning:?}"),
            &record,
        );
    }
    for ownership in [
        Some(ObjectOwnership::BucketOwnerPreferred),
        Some(ObjectOwnership::ObjectWriter),
        None,
    ] {
        let list = AccessList::private("owner");
        let record = bucket().with_sharing(&Sharing { ownership, list });
        assert_eq!(record.sharing().unwrap().ownership, ownership);
        add(
            ExtensionTag::OBJECT_OWNERSHIP,
            &format!("{ownership:?}"),
            &record,
        );
    }
    let record = bucket().with_policy(Some(&BucketPolicy {
        text: POLICY.to_owned(),
        rules: Policy::parse(POLICY, "bucket").unwrap(),
    }));
    assert_eq!(record.policy().unwrap().unwrap().text, POLICY);
    add(ExtensionTag::BUCKET_POLICY, POLICY, &record);
    // Only its presence counts.
    let replicas = extension_label(ExtensionTag::BUCKET_REPLICAS.tag());
    pins.add_bytes(&replicas, "present", &[]);
    // The site pins this JSON.
    let refused = extension_label(crate::mirror::REFUSED.tag());
    pins.add_bytes(&refused, "JSON", b"{}");
    pins.check("bucket-states");
}
