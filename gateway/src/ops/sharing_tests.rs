//! Reads are judged by the object that they answer.

use super::*;
use crate::config::GatewayConfig;
use crate::state::Gateway;
use ringfort_catalog::BucketPolicy;
use ringfort_catalog::testing::OneNode;
use ringfort_catalog::testing::bucket;
use ringfort_coordinator::{Change, Coordinator, InlineBody, Proposed};
use ringfort_policy::Policy;
use ringfort_s3::meaning::ParsedRequest;
use ringfort_s3::sigv4::admit_anonymous;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::labels::set_tags;
use ringfort_types::manifest::{BodyOwner, BodyPlace, KeyState, ObjectHead};
use std::sync::Arc;

const POLICY: &str = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject*",
    "Resource": "arn:aws:s3:::photos/*", "Condition": {"StringEquals": {"s3:ExistingObjectTag/level": "public"}}}}"#;

fn with_policy(text: &str) -> Bucket {
    Bucket {
        policy: Some(Arc::new(BucketPolicy {
            text: text.to_owned(),
            rules: Policy::parse(text, "photos").unwrap(),
        })),
        ..bucket("photos", "root")
    }
}

/// An anonymous request.
fn get(gateway: &Arc<Gateway>, uri: &str) -> RequestContext {
    let request = http::Request::builder().uri(uri).body(()).unwrap();
    let parts = request.into_parts().0;
    let permit = Arc::clone(&gateway.requests).try_acquire_owned().unwrap();
    let routed = ParsedRequest::of(&parts, &[]).unwrap().routed;
    let sender = crate::ops::Sender {
        verified: admit_anonymous(&parts).unwrap(),
        key: None,
        origin: Default::default(),
    };
    RequestContext::new(gateway, parts, routed, sender, "", Arc::new(permit))
}

/// Writes the object with this tag.
async fn put(coordinator: Arc<Coordinator>, bucket: Bucket, level: &'static str) {
    let row = RowKey::object(bucket.reference.id, ObjectKey::parse("k").unwrap());
    let operation = coordinator.operation(None);
    let mut extensions = Default::default();
    let tags = [("level".to_owned(), level.to_owned())];
    set_tags(&mut extensions, &tags.into_iter().collect());
    let written =
        coordinator.propose::<KeyState, (), _>(bucket.reference, &row, &operation, |seen| {
            Change::Write {
                state: KeyState {
                    head: Some(Box::new(ObjectHead {
                        version: seen.ballot,
                        owner: BodyOwner::Operation(operation.id),
                        modified_ms: 1,
                        size: 0,
                        etag: level.to_owned(),
                        headers: Vec::new(),
                        metadata: Vec::new(),
                        checksums: Vec::new(),
                        part_count: 0,
                        body: BodyPlace::INLINE,
                        extensions: extensions.clone(),
                    })),
                    ..KeyState::default()
                },
                body: InlineBody::None,
                answer: Vec::new(),
            }
        });
    assert!(matches!(written.await, Ok(Proposed::Written { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_read_is_judged_by_the_tags_of_what_it_answers() {
    let node = OneNode::default();
    let gateway = Gateway::new(node.coordinator(), GatewayConfig::default());
    let bucket = with_policy(POLICY);
    for uri in ["/photos/k", "/photos/k?tagging"] {
        let found = async || {
            let found = get(&gateway, uri).find(&bucket, false).await;
            found
                .map(|found| found.head.etag)
                .map_err(|failure| match failure {
                    OperationError::Refused(error) => error.code,
                    other => panic!("{other:?}"),
                })
        };
        put(node.coordinator(), bucket.clone(), "public").await;
        assert_eq!(found().await.as_deref(), Ok("public"), "{uri}");
        put(node.coordinator(), bucket.clone(), "private").await;
        // It is another object as soon as it was read.
        node.after_read("k", put(node.coordinator(), bucket.clone(), "public"));
        assert_eq!(found().await, Err(ErrorCode::AccessDenied), "{uri}");
        assert_eq!(found().await.as_deref(), Ok("public"), "{uri}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_prefix_in_the_query_does_not_show_which_keys_are_missing() {
    const POLICY: &str = r#"{"Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::photos"},
        {"Effect": "Deny", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::photos",
            "Condition": {"StringLike": {"s3:prefix": "secret/*"}}}]}"#;
    let gateway = Gateway::new(OneNode::default().coordinator(), GatewayConfig::default());
    let bucket = with_policy(POLICY);
    for (uri, expected) in [
        ("/photos/open/x?prefix=a", ErrorCode::NoSuchKey),
        ("/photos/secret/x", ErrorCode::AccessDenied),
        ("/photos/secret/x?prefix=a", ErrorCode::AccessDenied),
    ] {
        let call = get(&gateway, uri);
        let missing = ErrorCode::NoSuchKey.into();
        let told = call.conceal(&bucket, call.object_key().unwrap(), missing);
        match told.await {
            OperationError::Refused(error) => assert_eq!(error.code, expected, "{uri}"),
            other => panic!("{other:?}"),
        }
    }
}
