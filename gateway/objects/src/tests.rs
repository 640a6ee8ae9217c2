//! Tests of the object layer on its own, without HTTP.

use crate::{ObjectHandle, Objects, PutOptions, PutResult, StreamSource, System};
use bytes::Bytes;
use futures_util::{TryStreamExt as _, stream};
use ringfort_catalog::failure::refusal;
use ringfort_catalog::testing::OneNode;
use ringfort_catalog::{Bucket, Catalog, Sharing};
use ringfort_ring::id::Generation;
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::names::{BucketName, VersionId};
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::payload::PayloadReader;
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::ObjectKey;
use std::sync::Arc;

pub(crate) async fn new_bucket(catalog: &Catalog, versioning: Versioning) -> Bucket {
    let name = BucketName::parse("bucket").unwrap();
    let sharing = Sharing::new(ObjectOwnership::default(), "root");
    catalog
        .create_bucket(&name, "root", &Vec::new(), None, &sharing)
        .await
        .unwrap();
    let mut bucket = Arc::unwrap_or_clone(catalog.bucket(&name).await.unwrap().unwrap());
    // The generation counts changes to a bucket's settings. Reset it, because the test node knows only generation 0.
    bucket.reference.generation = Generation(0);
    bucket.versioning = versioning;
    bucket
}

pub(crate) async fn put_text(
    object: ObjectHandle<'_>,
    text: &'static str,
    options: PutOptions,
) -> Result<PutResult, ErrorCode> {
    let mut source = StreamSource(Box::pin(stream::iter([Ok(Bytes::from(text))])));
    let decoder = Box::new(PayloadReader::plain(
        text.len() as u64,
        ChecksumAlgorithm::DEFAULT,
    ));
    let stored = Box::pin(object.put(options, &mut source, decoder)).await;
    stored.map_err(|failure| refusal(&failure).code)
}

pub(crate) async fn get_text(
    object: ObjectHandle<'_>,
    version: Option<&VersionId>,
) -> Result<String, ErrorCode> {
    let found = object
        .find(version, true)
        .await
        .map_err(|failure| refusal(&failure).code)?;
    let body = object.read(&found, 0..found.head.size).await.unwrap();
    let pieces: Vec<Bytes> = body.try_collect().await.unwrap();
    Ok(String::from_utf8(pieces.concat()).unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_versioned_object_is_stored_read_and_deleted() {
    let catalog = OneNode::default().catalog();
    let bucket = new_bucket(&catalog, Versioning::Enabled).await;
    let (objects, key) = (Objects::new(catalog), ObjectKey::parse("key").unwrap());
    let object = objects.object(&System, &bucket, &key);
    let always = &WriteCondition::None;

    let first = put_text(object, "one", PutOptions::default())
        .await
        .unwrap();
    assert_eq!(first.receipt.etag, "f97c5d29941bfb1b2fdab0874906ab82");
    let if_first = || PutOptions {
        condition: WriteCondition::if_match(&first.receipt.etag),
        ..PutOptions::default()
    };
    put_text(object, "two", if_first()).await.unwrap();
    let refused = put_text(object, "three", if_first()).await;
    assert_eq!(refused.unwrap_err(), ErrorCode::PreconditionFailed);
    assert_eq!(get_text(object, None).await.unwrap(), "two");

    let marker = object.delete(None, always, false).await.unwrap();
    assert!(marker.is_marker);
    assert_eq!(get_text(object, None).await, Err(ErrorCode::NoSuchKey));
    let first = first.version.as_ref();
    assert_eq!(get_text(object, first).await.unwrap(), "one");

    object.delete(first, always, false).await.unwrap();
    assert_eq!(get_text(object, first).await, Err(ErrorCode::NoSuchVersion));
    object
        .delete(marker.version.as_ref(), always, false)
        .await
        .unwrap();
    assert_eq!(get_text(object, None).await.unwrap(), "two");
}

#[tokio::test(start_paused = true)]
async fn versions_survive_a_bucket_that_forgets_its_versioning() {
    let catalog = OneNode::default().catalog();
    let bucket = new_bucket(&catalog, Versioning::Enabled).await;
    let mut rolled_back = bucket.clone();
    rolled_back.versioning = Versioning::Unversioned;
    let (objects, key) = (Objects::new(catalog), ObjectKey::parse("key").unwrap());
    let versioned = objects.object(&System, &bucket, &key);
    let plain = objects.object(&System, &rolled_back, &key);
    let options = PutOptions::default;

    let overwritten = put_text(versioned, "kept", options()).await.unwrap();
    put_text(plain, "new", options()).await.unwrap();
    assert_eq!(get_text(plain, None).await.unwrap(), "new");

    let deleted = put_text(versioned, "kept", options()).await.unwrap();
    plain
        .delete(None, &WriteCondition::None, false)
        .await
        .unwrap();
    assert_eq!(get_text(plain, None).await, Err(ErrorCode::NoSuchKey));
    for id in [overwritten.version, deleted.version] {
        assert_eq!(get_text(versioned, id.as_ref()).await.unwrap(), "kept");
    }
}
