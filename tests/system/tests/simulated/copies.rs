//! Copies by links, judged by what the nodes are asked. A chunk has 4,000 bytes here, and links from 2,000.

#![allow(clippy::unwrap_used, reason = "test code")]

mod keys;
mod parts;
mod whole;

use bytes::Bytes;
use http::Method;
use parking_lot::Mutex;
use ringfort_catalog::Bucket;
use ringfort_gateway::Gateway;
use ringfort_objects::System;
use ringfort_s3::names::BucketName;
use ringfort_tests::clients::body;
use ringfort_tests::clients::client::{Client, Request, create_bucket};
use ringfort_tests::clients::copier::{Copier, Headers, ranges};
use ringfort_tests::model::digest;
use ringfort_tests::whole::calm::{BoxedTest, box_test, on_cluster_with};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::settings::Settings;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::error::NodeError;
use ringfort_wire::message::{LinkChunkReply, LinkObstacle, Request as Message, Response};
use ringfort_wire::transport::{BoxFuture, Peer, Service};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const SOURCE: &str = "/one/source";
const COPY: &str = "/two/copy";
const SSE: &str = "x-amz-server-side-encryption";
const S3: Headers<'static> = &[(SSE, "AES256")];
const KMS: Headers<'static> = &[(SSE, "aws:kms")];
/// Four chunks.
const BYTES: usize = 16_000;

/// The requests about chunks that all nodes have seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Traffic {
    links: usize,
    stores: usize,
    fetches: usize,
}

impl Traffic {
    /// That of a copy of so many chunks on three members, which moves and reads nothing.
    const fn only_links(chunks: usize) -> Self {
        Self {
            links: 3 * chunks,
            stores: 0,
            fetches: 0,
        }
    }
}

#[derive(Default)]
struct Watch {
    traffic: Traffic,
    /// So many nodes decline every link.
    declining: usize,
}

struct WatchedNode {
    number: usize,
    service: Arc<dyn Service>,
    watch: Arc<Mutex<Watch>>,
}

impl Service for WatchedNode {
    fn handle(
        &self,
        peer: Peer,
        request: Message,
        payload: Bytes,
    ) -> BoxFuture<Result<(Response, Bytes), NodeError>> {
        let mut watch = self.watch.lock();
        match request {
            Message::LinkChunk(_) => {
                watch.traffic.links += 1;
                if self.number < watch.declining {
                    let reply = LinkChunkReply::Declined(LinkObstacle::Compacting);
                    return Box::pin(ready(Ok((Response::LinkChunk(reply), Bytes::new()))));
                }
            }
            Message::StoreChunk(_) | Message::StoreSealedChunk(_) => watch.traffic.stores += 1,
            Message::FetchChunk(_) | Message::FetchSealedChunk(_) => watch.traffic.fetches += 1,
            _ => {}
        }
        drop(watch);
        self.service.handle(peer, request, payload)
    }
}

/// Three nodes, with the buckets `one` and `two`.
struct Store {
    cluster: Arc<Cluster>,
    client: Copier,
    watch: Arc<Mutex<Watch>>,
}

fn on_store(test: impl AsyncFnOnce(Store) + Send + 'static) {
    on_store_with(Settings::calm(), test);
}

fn coded() -> Settings {
    Settings {
        code: "2+1".parse().ok(),
        ..Settings::calm()
    }
}

fn on_store_with(settings: Settings, test: impl AsyncFnOnce(Store) + Send + 'static) {
    run_test(settings, box_test(test));
}

fn run_test(settings: Settings, test: BoxedTest<Store>) {
    on_cluster_with(1, settings, move |cluster| async move {
        let watch = Arc::<Mutex<Watch>>::default();
        for (number, machine) in cluster.machines.iter().enumerate() {
            let machine = machine.lock();
            let running = machine.running.as_ref().unwrap();
            let node = Arc::new(WatchedNode {
                number,
                service: Arc::clone(&running.service),
                watch: Arc::clone(&watch),
            });
            let life = running.process.life.clone();
            cluster.world.network.listen(machine.id, node, life);
        }
        for gateway in &cluster.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.crash();
            gateway.config.part_bytes_min = 1;
            gateway.config.allow_sse_c_over_http = true;
            gateway.start();
        }
        let clients = cluster.clients(1);
        for bucket in ["one", "two"] {
            create_bucket(&clients, bucket).await.unwrap();
        }
        sleep(Duration::from_secs(3)).await;
        let client = Copier {
            clients,
            gateway: 0,
        };
        let store = Store {
            cluster,
            client,
            watch,
        };
        test(store).await;
    });
}

fn content(len: usize) -> Bytes {
    body::of(&body::id("source", len)).unwrap()
}

impl Store {
    /// Also waits for the requests that are slower than their majority.
    async fn traffic_of<T>(&self, work: impl Future<Output = T>) -> (T, Traffic) {
        sleep(Duration::from_millis(50)).await;
        self.watch.lock().traffic = Traffic::default();
        let result = Box::pin(work).await;
        sleep(Duration::from_millis(50)).await;
        (result, self.watch.lock().traffic)
    }

    async fn put(&self, path: &str, headers: Headers<'_>, len: usize) {
        let put = self.client.send(Method::PUT, path, headers, content(len));
        put.await.unwrap();
    }

    /// Uploads [`BYTES`] in parts. Returns the ETag.
    async fn upload(&self, path: &str, headers: Headers<'_>, part_len: usize) -> String {
        let (upload, mut etags) = (self.client.begin(path, headers).await.unwrap(), Vec::new());
        for (number, range) in (1..).zip(ranges(BYTES, part_len)) {
            let part = self
                .client
                .put_part(&upload, number, content(BYTES).slice(range));
            etags.push(part.await.unwrap());
        }
        self.client.complete(&upload, &etags).await.unwrap()
    }

    /// Copies [`SOURCE`] to [`COPY`]. Returns the ETag.
    async fn copy(&self, headers: Headers<'_>) -> (String, Traffic) {
        let copy = self.client.copy(SOURCE, COPY, headers);
        let (etag, traffic) = self.traffic_of(copy).await;
        (etag.unwrap(), traffic)
    }

    async fn assert_reads(&self, path: &str, headers: Headers<'_>, len: usize) {
        let compared = self.client.compare(path, headers, &content(len)).await;
        compared.unwrap().unwrap();
    }

    /// Waits until its chunks are deleted too.
    async fn delete(&self, path: &str) {
        let deleted = self.client.send(Method::DELETE, path, &[], Bytes::new());
        deleted.await.unwrap();
        sleep(Duration::from_secs(8)).await;
    }

    async fn configure(&self, gateway: usize, bucket: &str, setting: &str, document: &'static str) {
        let request = Request {
            query: &[(setting, "")],
            body: document.into(),
            ..Request::new(Method::PUT, bucket)
        };
        let mut client = Client::new(&self.client.clients, Duration::from_secs(30));
        client.demand(gateway, request).await.unwrap();
    }

    fn gateway(&self) -> Arc<Gateway> {
        self.cluster.gateways.running(0).unwrap()
    }

    async fn locate(&self, path: &str) -> (Arc<Bucket>, ObjectKey) {
        let (bucket, key) = path[1..].split_once('/').unwrap();
        let (gateway, name) = (self.gateway(), BucketName::parse(bucket).unwrap());
        let bucket = gateway.catalog().bucket_fresh(&name).await.unwrap();
        (bucket.unwrap(), ObjectKey::parse(key).unwrap())
    }

    async fn head(&self, path: &str) -> ObjectHead {
        let (gateway, (bucket, key)) = (self.gateway(), self.locate(path).await);
        let object = gateway.objects().object(&System, &bucket, &key);
        *object.find(None, false).await.unwrap().head
    }

    /// How many chunks and fragments all disks hold.
    fn pieces(&self) -> usize {
        let machines = self.cluster.machines.iter();
        let engines = machines.flat_map(|it| it.lock().running.as_ref().unwrap().node.engines());
        engines
            .map(|it| it.scan_chunks(None, 1_000).unwrap().len())
            .sum()
    }
}
