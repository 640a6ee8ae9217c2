//! Versions that come from another store. The first gateway imports them, and clients use the second.

#![allow(clippy::unwrap_used, reason = "test code")]

mod bodies;
mod closed;
mod ids;
mod rewind;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use http::Method;
use ringfort_catalog::{Bucket, Catalog, CreateOutcome, Sharing};
use ringfort_objects::history::{
    AppendError, ForeignObject, ForeignPart, ForeignVersion, HistoryHandle,
};
use ringfort_objects::{Objects, System};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::{BucketName, VersionId};
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::versioning::Versioning;
use ringfort_tests::clients::client::{Answer, Client, Request};
use ringfort_tests::clients::document::Element;
use ringfort_tests::model::digest::{etag, etag_of_parts, md5_base64};
use ringfort_tests::whole::calm::{BoxedTest, box_test, on_cluster};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_types::id::ObjectKey;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

const KEY: &str = "/bucket/k";
const DATE_MS: u64 = 1_000_000_000_123;
const DATE: &str = "Sun, 09 Sep 2001 01:46:40 GMT";
/// A day of lifecycle rules.
const DAY_MS: u64 = 30_000;
const TAGS: &str = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";

type Parts = BoxStream<'static, Result<ForeignPart<&'static str>, &'static str>>;
type Appended = Result<Ballot, AppendError<&'static str>>;
type Pairs<'a> = &'a [(&'a str, &'a str)];

/// An importer with its view of a closed, versioned bucket.
#[derive(Clone)]
struct Store {
    cluster: Arc<Cluster>,
    catalog: Catalog,
    objects: Objects,
    bucket: Arc<Bucket>,
    key: ObjectKey,
}

fn on_store(test: impl AsyncFnOnce(Store) + Send + 'static) {
    run_test(box_test(test));
}

fn run_test(test: BoxedTest<Store>) {
    on_cluster(1, move |cluster| async move {
        crate::lifecycle::set_day(&cluster, Duration::from_millis(DAY_MS));
        let gateway = Arc::clone(&cluster.gateways.0[0].lock().running.as_ref().unwrap().1);
        let (catalog, name) = (
            gateway.catalog().clone(),
            BucketName::parse("bucket").unwrap(),
        );
        let sharing = Sharing::new(ObjectOwnership::default(), "root");
        pass_seconds(5).await;
        let created =
            catalog.create_closed_bucket(&name, "root", "test", Versioning::Enabled, &sharing);
        let CreateOutcome::New(bucket) = created.await.unwrap() else {
            panic!("the cluster is new");
        };
        let (objects, key) = (
            Objects::new(catalog.clone()),
            ObjectKey::parse("k").unwrap(),
        );
        test(Store {
            cluster,
            catalog,
            objects,
            bucket,
            key,
        })
        .await;
    });
}

/// Lets simulated time pass. After 60 seconds, orphans and tombstones are old.
async fn pass_seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

/// An object with these parts, or in one piece if there is only one.
fn described(parts: &[&[u8]]) -> ForeignObject {
    let (etag, part_count) = match parts {
        [whole] => (etag(whole), 0),
        _ => (etag_of_parts(parts), parts.len().try_into().unwrap()),
    };
    ForeignObject {
        size: parts.concat().len() as u64,
        etag: etag.replace('"', ""),
        part_count,
        ..ForeignObject::default()
    }
}

/// The parts, each of which ends only after a delay.
fn streamed(parts: &[&[u8]], delay_s: u64) -> Parts {
    let parts = parts.iter().map(|part| {
        let end = stream::once(pass_seconds(delay_s)).map(|()| Ok(Bytes::new()));
        Ok(ForeignPart {
            size: part.len() as u64,
            bytes: stream::iter([Ok(Bytes::copy_from_slice(part))])
                .chain(end)
                .boxed(),
        })
    });
    stream::iter(parts.collect::<Vec<_>>()).boxed()
}

impl Store {
    fn history(&self) -> HistoryHandle<'_> {
        self.objects.history(&self.bucket, &self.key)
    }

    fn now_ms(&self) -> u64 {
        self.objects.coordinator().environment().now_ms()
    }

    async fn ids(&self) -> Vec<String> {
        let versions = self.history().versions().await.unwrap();
        versions
            .iter()
            .map(|it| it.id.as_str().to_owned())
            .collect()
    }

    async fn next(&self, id: &str, modified_ms: u64) -> ForeignVersion {
        let after = self
            .history()
            .versions()
            .await
            .unwrap()
            .pop()
            .map(|it| it.position);
        ForeignVersion {
            id: VersionId::parse(id).unwrap(),
            modified_ms,
            after,
            merge: None,
        }
    }

    async fn append_parts(&self, id: &str, object: ForeignObject, parts: Parts) -> Appended {
        let version = self.next(id, DATE_MS).await;
        Box::pin(self.history().append_object(&version, object, parts)).await
    }

    /// Appends an object whose body is its id, or a delete marker if the id says so.
    async fn append_at(&self, id: &str, modified_ms: u64) -> Ballot {
        let (version, body) = (self.next(id, modified_ms).await, [id.as_bytes()]);
        let appended = if id.starts_with("marker") {
            self.history().append_marker(&version).await
        } else {
            Box::pin(
                self.history()
                    .append_object(&version, described(&body), streamed(&body, 0)),
            )
            .await
        };
        appended.unwrap()
    }

    async fn append(&self, ids: &[&str]) -> Vec<Ballot> {
        let mut positions = Vec::new();
        for id in ids {
            positions.push(self.append_at(id, DATE_MS).await);
        }
        positions
    }

    async fn reload(&mut self) {
        self.bucket = self
            .catalog
            .bucket_fresh(&self.bucket.name)
            .await
            .unwrap()
            .unwrap();
    }

    async fn enable_locks(&mut self) {
        self.catalog
            .set_object_lock(&self.bucket, &Default::default())
            .await
            .unwrap();
        self.reload().await;
    }

    async fn open(&mut self) {
        self.catalog.open_bucket(&self.bucket).await.unwrap();
        self.reload().await;
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        query: Pairs<'_>,
        headers: Pairs<'_>,
        body: &str,
    ) -> Answer {
        let (md5, mut headers) = (md5_base64(body.as_bytes()), headers.to_vec());
        headers.extend((!body.is_empty()).then_some(("content-md5", md5.as_str())));
        let request = Request {
            method,
            path,
            query,
            headers: &headers,
            body: body.to_owned().into(),
        };
        let mut client = Client::new(
            &self.cluster.clients(self.now_ms()),
            Duration::from_secs(60),
        );
        Box::pin(client.ask(1, request)).await.answer.unwrap()
    }

    async fn on_version(&self, method: Method, id: &str) -> Answer {
        self.send(method, KEY, &[("versionId", id)], &[], "").await
    }

    /// How many rows of the bucket, and how many chunks, all disks hold.
    fn stored(&self) -> (usize, u64) {
        let (mut rows, mut chunks) = (0, 0);
        for machine in &self.cluster.machines {
            for engine in machine.lock().running.as_ref().unwrap().node.engines() {
                rows += engine
                    .scan_objects(self.bucket.reference.id, Bound::Unbounded, 1_000)
                    .unwrap()
                    .len();
                chunks += engine.stats().chunks;
            }
        }
        (rows, chunks)
    }
}
