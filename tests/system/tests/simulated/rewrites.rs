//! Rewrites of existing versions: each rule on its own, and the job as a whole.

#![allow(clippy::unwrap_used, reason = "test code")]

mod disasters;
mod job;
mod memory;
mod relocation;
mod rules;
mod yielding;

use bytes::Bytes;
use http::Method;
use ringfort_catalog::{Bucket, Catalog};
use ringfort_objects::swap::StagedBody;
use ringfort_objects::{ObjectHandle, Objects, System};
use ringfort_s3::names::{BucketName, VersionId};
use ringfort_tests::clients::client::{Answer, Client, Request};
use ringfort_tests::model::digest::md5_base64;
use ringfort_tests::whole::calm::{BoxedTest, box_test, on_cluster_with};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::settings::Settings;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::ObjectHead;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

const KEY: &str = "/bucket/k";
const INLINE: usize = 100;
const CHUNKED: usize = 10_000;
const TAGS: &str = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
const HOLD: &str = "<LegalHold><Status>ON</Status></LegalHold>";

/// A cluster with one bucket, which has object lock. Its parts are those of the first gateway.
struct Store {
    cluster: Arc<Cluster>,
    catalog: Catalog,
    objects: Objects,
    bucket: Arc<Bucket>,
    key: ObjectKey,
}

fn on_store(test: impl AsyncFnOnce(Store) + Send + 'static) {
    on_store_with(Settings::calm(), test);
}

fn on_store_with(settings: Settings, test: impl AsyncFnOnce(Store) + Send + 'static) {
    run_test(settings, box_test(test));
}

fn run_test(settings: Settings, test: BoxedTest<Store>) {
    on_cluster_with(1, settings, move |cluster| async move {
        let mut request = Request::new(Method::PUT, "/bucket");
        request.headers = &[("x-amz-bucket-object-lock-enabled", "true")];
        client(&cluster).insist(request).await.unwrap();
        test(Store::open(cluster).await).await;
    });
}

fn client(cluster: &Cluster) -> Client {
    Client::new(&cluster.clients(1), Duration::from_secs(60))
}

fn body(len: usize) -> Bytes {
    (0..=250).cycle().take(len).collect()
}

/// Lets simulated time pass. In 30 seconds every replica has collected garbage; after 60, orphans and open rewrites are old.
async fn pass_seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

impl Store {
    async fn open(cluster: Arc<Cluster>) -> Self {
        let catalog = cluster.gateways.0[0]
            .lock()
            .running
            .as_ref()
            .unwrap()
            .1
            .catalog()
            .clone();
        let bucket = catalog
            .bucket_fresh(&BucketName::parse("bucket").unwrap())
            .await
            .unwrap()
            .unwrap();
        Self {
            objects: Objects::new(catalog.clone()),
            key: ObjectKey::parse("k").unwrap(),
            cluster,
            catalog,
            bucket,
        }
    }

    fn object(&self) -> ObjectHandle<'_> {
        self.objects.object(&System, &self.bucket, &self.key)
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Answer {
        let body: Bytes = body.into();
        let md5 = md5_base64(&body);
        let request = Request {
            method,
            path,
            query,
            headers: &[("content-md5", &md5)],
            body,
        };
        client(&self.cluster).insist(request).await.unwrap()
    }

    async fn put(&self, len: usize) -> VersionId {
        let answer = self.send(Method::PUT, KEY, &[], body(len)).await;
        VersionId::Id(answer.header("x-amz-version-id").unwrap().to_owned())
    }

    async fn label(&self, id: &VersionId, what: &str, document: &'static str) {
        self.send(
            Method::PUT,
            KEY,
            &[(what, ""), ("versionId", id.as_str())],
            document,
        )
        .await;
    }

    async fn get(&self, id: &VersionId) -> Answer {
        self.send(Method::GET, KEY, &[("versionId", id.as_str())], "")
            .await
    }

    async fn delete(&self, id: &VersionId) {
        self.send(Method::DELETE, KEY, &[("versionId", id.as_str())], "")
            .await;
    }

    async fn head(&self, id: &VersionId) -> ObjectHead {
        *self.object().find(Some(id), false).await.unwrap().head
    }

    async fn stage(&self, id: &VersionId) -> StagedBody {
        let version = self.object().find(Some(id), true).await.unwrap();
        Box::pin(self.object().stage_body(version, Default::default()))
            .await
            .unwrap()
    }

    async fn lose_chunk(&self, head: &ObjectHead) {
        let last = *head.body.named_chunks().next_back().unwrap();
        self.objects
            .coordinator()
            .delete_chunks(vec![last], Duration::ZERO);
        pass_seconds(10).await;
    }

    fn engines(&self) -> Vec<ringfort_engine::Engine> {
        let machines = self.cluster.machines.iter();
        machines
            .filter_map(|it| it.lock().running.as_ref()?.node.engines().pop())
            .collect()
    }

    /// How many running nodes hold the first chunk of a body.
    fn copies(&self, head: &ObjectHead) -> usize {
        let first = head.body.named_chunks().next().unwrap().id;
        self.engines()
            .iter()
            .filter(|it| it.has_chunk(first).unwrap())
            .count()
    }

    /// How many rows on all disks hold an unencrypted version.
    fn unencrypted_rows(&self) -> usize {
        let engines = self.engines();
        let rows = engines.iter().flat_map(|it| {
            it.scan_objects(self.bucket.reference.id, Bound::Unbounded, 1_000)
                .unwrap()
        });
        let heads = rows.filter_map(|(_, row)| {
            ringfort_types::manifest::KeyState::decode(&row.state)
                .unwrap()
                .head
        });
        heads.filter(|head| head.body.envelope().is_none()).count()
    }
}
