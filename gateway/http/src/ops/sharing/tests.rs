//! Tests that a read is authorized against the very object that it returns.

use super::RequestContext;
use crate::config::GatewayConfig;
use crate::state::Gateway;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::testing::{OneNode, bucket};
use ringfort_catalog::{Bucket, BucketPolicy, Catalog};
use ringfort_objects::{Objects, PutOptions, StreamSource, System};
use ringfort_policy::Policy;
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::meaning::ParsedRequest;
use ringfort_s3::payload::PayloadReader;
use ringfort_s3::sigv4::admit_anonymous;
use ringfort_types::id::ObjectKey;
use ringfort_types::labels::{set_tags, tags};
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

/// Builds an anonymous GET request for `uri`.
fn get(gateway: &Arc<Gateway>, uri: &str) -> RequestContext {
    let request = http::Request::builder().uri(uri).body(()).unwrap();
    let parts = request.into_parts().0;
    let permit = gateway.occupancy.take().unwrap();
    let routed = ParsedRequest::of(&parts, &[]).unwrap().routed;
    let sender = crate::ops::Requester {
        verified: admit_anonymous(&parts).unwrap(),
        key: None,
        origin: Default::default(),
    };
    RequestContext::new(gateway, parts, routed, sender, "", Arc::new(permit))
}

/// Writes the object `k`, with `level` as the value of its tag.
async fn put(catalog: Catalog, bucket: Bucket, level: &'static str) {
    let (objects, key) = (Objects::new(catalog), ObjectKey::parse("k").unwrap());
    let mut options = PutOptions::default();
    set_tags(
        &mut options.labels,
        &vec![("level".to_owned(), level.to_owned())],
    );
    let mut body = StreamSource(Box::pin(futures_util::stream::empty()));
    let decoder = Box::new(PayloadReader::plain(0, ChecksumAlgorithm::DEFAULT));
    let object = objects.object(&System, &bucket, &key);
    Box::pin(object.put(options, &mut body, decoder))
        .await
        .unwrap();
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
                .map(|found| tags(&found.head.extensions).remove(0).1)
                .map_err(|failure| match failure {
                    OperationError::Refused(error) => error.code,
                    other => panic!("{other:?}"),
                })
        };
        put(node.catalog(), bucket.clone(), "public").await;
        assert_eq!(found().await.as_deref(), Ok("public"), "{uri}");
        put(node.catalog(), bucket.clone(), "private").await;
        // Overwrite the private object with a public one right after the request has read it.
        node.after_read("k", put(node.catalog(), bucket.clone(), "public"));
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
        let request = get(&gateway, uri);
        let missing = ErrorCode::NoSuchKey.into();
        let outcome = request.hide_if_missing(&bucket, request.object_key().unwrap(), missing);
        match outcome.await {
            OperationError::Refused(error) => assert_eq!(error.code, expected, "{uri}"),
            other => panic!("{other:?}"),
        }
    }
}
