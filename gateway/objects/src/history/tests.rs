//! Tests of changing a key's version history, on a single node and without HTTP.

use super::*;
use crate::tests::{get_text, new_bucket, put_text};
use crate::{Objects, PutOptions, System};
use bytes::Bytes;
use futures_util::{StreamExt as _, future, stream};
use ringfort_catalog::testing::OneNode;
use ringfort_catalog::{Bucket, BucketImport};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::{Versioning, id_text};
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::{ChecksumKind, StoredChecksum};
use std::time::Duration;

type Appended = Result<Ballot, AppendError<&'static str>>;

struct Store {
    node: OneNode,
    objects: Objects,
    bucket: Bucket,
    key: ObjectKey,
}

impl Store {
    async fn new(versioning: Versioning) -> Self {
        let node = OneNode::default();
        let catalog = node.catalog();
        let mut bucket = new_bucket(&catalog, versioning).await;
        bucket.import = Some(BucketImport::Closed {
            import: "test".to_owned(),
            fence: 0,
        });
        Self {
            node,
            objects: Objects::new(catalog),
            bucket,
            key: ObjectKey::parse("key").unwrap(),
        }
    }

    async fn append_body(
        &self,
        version: ForeignVersion,
        object: ForeignObject,
        pieces: &[Result<&'static str, &'static str>],
    ) -> Appended {
        let pieces: Vec<_> = pieces.iter().map(|it| it.map(Bytes::from)).collect();
        let part = ForeignPart {
            size: object.size,
            bytes: stream::iter(pieces).boxed(),
        };
        let history = self.objects.history(&self.bucket, &self.key);
        Box::pin(history.append_object(&version, object, stream::iter([Ok(part)]).boxed())).await
    }

    async fn append(&self, id: &str, after: Option<Ballot>) -> Appended {
        self.append_body(version(id, after), one(), &[Ok("one")])
            .await
    }

    async fn get(&self, id: &str) -> Result<String, ErrorCode> {
        let object = self.objects.object(&System, &self.bucket, &self.key);
        Box::pin(get_text(object, Some(&VersionId::parse(id).unwrap()))).await
    }
}

fn version(id: &str, after: Option<Ballot>) -> ForeignVersion {
    ForeignVersion {
        id: VersionId::parse(id).unwrap(),
        modified_ms: 5,
        after,
        merge: None,
    }
}

/// Returns the metadata of an object whose body is the text "one".
fn one() -> ForeignObject {
    ForeignObject {
        size: 3,
        etag: "f97c5d29941bfb1b2fdab0874906ab82".to_owned(),
        ..ForeignObject::default()
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_or_late_append_neither_doubles_nor_reorders_versions() {
    let store = Store::new(Versioning::Enabled).await;
    let first = store.append("a", None).await.unwrap();
    assert_eq!(store.append("a", None).await.unwrap(), first);
    let second = store.append("b", Some(first)).await.unwrap();
    for (id, after) in [
        ("a", None),
        ("c", Some(first)),
        ("a", Some(second)),
        ("b", Some(second)),
    ] {
        assert!(
            matches!(store.append(id, after).await, Err(AppendError::Outdated)),
            "{id}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_id_can_return_at_the_newest_end() {
    let store = Store::new(Versioning::Enabled).await;
    let first = store.append("a", None).await.unwrap();
    let mut newest = store.append("b", Some(first)).await.unwrap();
    newest = store.append("c", Some(newest)).await.unwrap();
    store
        .objects
        .history(&store.bucket, &store.key)
        .remove(first)
        .await
        .unwrap();
    assert_eq!(store.get("a").await, Err(ErrorCode::NoSuchVersion));
    for id in ["a", "d", "e"] {
        newest = store.append(id, Some(newest)).await.unwrap();
        assert_eq!(store.get("a").await.unwrap(), "one");
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_that_differs_from_its_description_is_not_stored() {
    let store = Store::new(Versioning::Enabled).await;
    let opaque = || ForeignObject {
        is_etag_opaque: true,
        ..one()
    };
    let summed = || ForeignObject {
        checksum: Some(StoredChecksum {
            algorithm: ChecksumKind::Crc32,
            is_composite: false,
            value: vec![0x7a, 0x6c, 0x86, 0xf1],
        }),
        ..opaque()
    };

    for (object, pieces, why) in [
        (opaque(), vec![Ok("on")], "length"),
        (opaque(), vec![Ok("one"), Ok("!")], "length"),
        (opaque(), vec![Ok("on"), Err("cut")], "cut"),
        (one(), vec![Ok("two")], "ETag"),
        (summed(), vec![Ok("two")], "checksum"),
    ] {
        let error = store
            .append_body(version("a", None), object, &pieces)
            .await
            .unwrap_err();
        assert!(error.to_string().ends_with(why), "{error}");
        assert_eq!(store.get("a").await, Err(ErrorCode::NoSuchVersion));
    }

    let mut after = None;
    let unusual = ForeignObject {
        etag: format!("{}-1", "0".repeat(32)),
        ..one()
    };
    for (id, object, text) in [
        ("a", summed(), "one"),
        ("b", opaque(), "two"),
        ("c", unusual, "two"),
    ] {
        after = Some(
            store
                .append_body(version(id, after), object, &[Ok(text)])
                .await
                .unwrap(),
        );
    }
}

#[tokio::test(start_paused = true)]
async fn what_no_client_could_read_is_refused() {
    let mut store = Store::new(Versioning::Unversioned).await;
    let late = ForeignVersion {
        modified_ms: u64::MAX,
        ..version("null", None)
    };
    assert!(matches!(
        store.append_body(late, one(), &[]).await,
        Err(AppendError::Invalid(_))
    ));
    assert!(matches!(
        store.append("a", None).await,
        Err(AppendError::Invalid(_))
    ));
    store.key = store.key.row_of(Ballot::ZERO);
    assert!(matches!(
        store.append("null", None).await,
        Err(AppendError::Invalid(_))
    ));
}

#[tokio::test(start_paused = true)]
async fn a_bucket_belongs_either_to_its_import_or_to_everybody_else() {
    let mut store = Store::new(Versioning::Unversioned).await;
    let object = store.objects.object(&System, &store.bucket, &store.key);
    assert_eq!(
        put_text(object, "two", PutOptions::default())
            .await
            .unwrap_err(),
        ErrorCode::InvalidBucketState
    );

    let first = store.append("null", None).await.unwrap();
    let second = store.append("null", Some(first)).await.unwrap();
    store
        .objects
        .history(&store.bucket, &store.key)
        .remove(first)
        .await
        .unwrap();

    store.bucket.import = Some(BucketImport::Opened);
    store.append("null", Some(second)).await.unwrap_err();
    store
        .objects
        .history(&store.bucket, &store.key)
        .remove(second)
        .await
        .unwrap_err();
    assert_eq!(store.get("null").await.unwrap(), "one");
}

#[tokio::test(start_paused = true)]
async fn a_first_version_costs_one_proposal_and_other_buckets_look_for_no_alias() {
    let mut store = Store::new(Versioning::Enabled).await;
    let counts = |store: &Store| ["Prepare", "Accept", "Read"].map(|name| store.node.count(name));
    let (catalog, (_stop, stopped)) = (
        store.objects.catalog.clone(),
        tokio::sync::watch::channel(false),
    );
    tokio::spawn(async move { catalog.watch_keys(stopped).await });
    tokio::time::sleep(Duration::from_millis(10)).await;
    // The first appends wake the idle cache, and load the quotas and the protections. So count only the messages of a later one.
    for key in ["first", "second"] {
        store.key = ObjectKey::parse(key).unwrap();
        store.append("a", None).await.unwrap();
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    store.key = ObjectKey::parse("other").unwrap();
    let [prepares, accepts, reads] = counts(&store);
    store.append("a", None).await.unwrap();
    assert_eq!(counts(&store), [prepares + 1, accepts + 1, reads]);
    (store.bucket.import, store.key) = (None, ObjectKey::parse("absent").unwrap());
    store.get(&id_text(Ballot::ZERO)).await.unwrap_err();
    assert_eq!(store.node.count("Read"), reads + 1);
}

#[tokio::test(start_paused = true)]
async fn stalled_sources_cannot_each_keep_a_whole_body_in_memory() {
    let store = Store::new(Versioning::Enabled).await;
    let (objects, bucket, size) = (&store.objects, &store.bucket, 1 << 20);
    let is_buffered = |number: u8| async move {
        let key = ObjectKey::parse(number.to_string()).unwrap();
        let (history, version) = (objects.history(bucket, &key), version("a", None));
        let bytes = stream::pending().boxed();
        let parts = stream::iter([Ok(ForeignPart::<()> { size, bytes })]).boxed();
        let append = history.append_object(&version, ForeignObject { size, ..one() }, parts);
        let stalled = tokio::time::timeout(Duration::from_secs(1), Box::pin(append));
        assert!(stalled.await.is_err());
        let state = objects.object(&System, bucket, &key).state().await;
        state.unwrap().rewrites().is_empty()
    };
    let mut buffered = future::join_all((0..150).map(is_buffered)).await;
    buffered.retain(|it| *it);
    assert!((1..=128).contains(&buffered.len()), "{}", buffered.len());
}
