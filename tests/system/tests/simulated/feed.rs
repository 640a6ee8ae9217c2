//! The change feed: each rule on its own. The theme `Feed` of `simulate --whole` mixes them with faults.

#![allow(clippy::unwrap_used, reason = "test code")]

mod consumers;
mod publishers;

use http::Method;
use ringfort_catalog::{Bucket, Catalog, FeedState};
use ringfort_coordinator::Coordinator;
use ringfort_feed::{Start, Watch};
use ringfort_gateway::Gateway;
use ringfort_objects::{Objects, System};
use ringfort_ring::id::NodeId;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::names::BucketName;
use ringfort_s3::versioning::Versioning;
use ringfort_tests::clients::client::{Client, Request as S3Request, create_bucket};
use ringfort_tests::whole::calm::{BoxedTest, box_test, on_cluster};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::feed::Sink;
use ringfort_tests::whole::network::{GATEWAYS_FROM, Life};
use ringfort_types::event::KeyEvent;
use ringfort_types::id::{ObjectKey, Payload, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::error::CallError;
use ringfort_wire::message::Request;
use ringfort_wire::transport::{BoxFuture, Lane, Outcome, Transport};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

async fn pass_ms(ms: u64) {
    sleep(Duration::from_millis(ms)).await;
}

/// A cluster with one bucket.
struct Store {
    cluster: Arc<Cluster>,
    /// Belongs to no gateway, and runs no job.
    observer: Writer,
}

fn on_store(versioning: Versioning, test: impl AsyncFnOnce(Store) + Send + 'static) {
    run_test(versioning, box_test(test));
}

fn run_test(versioning: Versioning, test: BoxedTest<Store>) {
    on_cluster(1, move |cluster| async move {
        create_bucket(&cluster.clients(1), "bucket").await.unwrap();
        let store = Store {
            observer: Writer::new(&cluster, 9),
            cluster,
        };
        store
            .observer
            .catalog
            .set_versioning(&*store.bucket().await, versioning)
            .await
            .unwrap();
        store.change_feed(|feed| feed.is_enabled = true).await;
        test(store).await;
    });
}

fn name() -> BucketName {
    BucketName::parse("bucket").unwrap()
}

/// Each event's key and version.
fn named(events: &[KeyEvent]) -> Vec<String> {
    let name = |it: &KeyEvent| {
        format!(
            "{} {}",
            it.key,
            it.event.version_id.as_deref().unwrap_or_default()
        )
    };
    events.iter().map(name).collect()
}

/// Reads until nothing comes for a second.
async fn drain(watch: &mut Watch) -> Vec<KeyEvent> {
    let mut events = Vec::new();
    loop {
        let next = watch.next(Duration::from_secs(1)).await.unwrap();
        if next.is_empty() {
            return events;
        }
        events.extend(next.into_iter().map(|(event, _)| event));
    }
}

impl Store {
    async fn bucket(&self) -> Arc<Bucket> {
        self.observer
            .catalog
            .bucket_fresh(&name())
            .await
            .unwrap()
            .unwrap()
    }

    async fn change_feed(&self, change: impl Fn(&mut FeedState) + Sync) {
        self.observer
            .catalog
            .change_feed(&*self.bucket().await, change)
            .await
            .unwrap();
    }

    async fn subscribe(&self, kind: &'static str) -> Arc<Sink> {
        let sink = Sink::new(kind);
        for machine in &self.cluster.gateways.0 {
            machine.lock().register(sink.clone());
        }
        self.change_feed(|feed| feed.requested.push(format!("{kind}/all")))
            .await;
        sink
    }

    fn gateway(&self, number: usize) -> Arc<Gateway> {
        Arc::clone(
            &self.cluster.gateways.0[number]
                .lock()
                .running
                .as_ref()
                .unwrap()
                .1,
        )
    }

    /// Afterwards nobody publishes what a writer leaves.
    fn stop_gateways(&self) {
        self.cluster
            .gateways
            .0
            .iter()
            .for_each(|it| it.lock().crash());
    }

    /// Sets all clocks ahead.
    fn jump_ms(&self, ms: i64) {
        self.cluster.set_clocks(ms);
    }

    fn start_gateways(&self) {
        self.cluster
            .gateways
            .0
            .iter()
            .for_each(|it| it.lock().start());
    }

    /// Returns what [`named`] makes of its event.
    async fn send(&self, gateway: usize, method: Method, key: &str) -> String {
        let path = format!("/bucket/{key}");
        let mut client = Client::new(&self.cluster.clients(2), Duration::from_secs(60));
        let answer = client
            .demand(gateway, S3Request::new(method, &path))
            .await
            .unwrap();
        format!(
            "{key} {}",
            answer.header("x-amz-version-id").unwrap_or_default()
        )
    }

    async fn watch(&self, start: Start) -> Watch {
        self.observer
            .objects
            .feeds()
            .watch(&name(), start)
            .await
            .unwrap()
    }

    /// The whole log, with repetitions.
    async fn log(&self) -> Vec<String> {
        named(&drain(&mut self.watch(Start::Oldest).await).await)
    }

    async fn state(&self, key: &str) -> KeyState {
        let (bucket, key) = (self.bucket().await, ObjectKey::parse(key).unwrap());
        self.observer
            .objects
            .object(&System, &bucket, &key)
            .state()
            .await
            .unwrap()
    }
}

type Filter = fn(&Request) -> bool;

/// A process that writes and publishes, and whose requests can be held up.
struct Writer {
    catalog: Catalog,
    objects: Objects,
    line: Arc<HeldLine>,
}

struct HeldLine {
    line: Arc<dyn Transport>,
    holds: watch::Sender<Filter>,
    sent: AtomicUsize,
}

impl Transport for HeldLine {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Outcome> {
        self.sent.fetch_add(1, Ordering::Relaxed);
        let (line, mut holds) = (Arc::clone(&self.line), self.holds.subscribe());
        Box::pin(async move {
            let released = async { holds.wait_for(|holds| !holds(&request)).await.is_ok() };
            if timeout(deadline, released).await != Ok(true) {
                return Err(CallError::TimedOut);
            }
            line.send(node, lane, request, payload, deadline).await
        })
    }
}

fn row_of(request: &Request) -> Option<&RowKey> {
    match request {
        Request::Prepare(it) => Some(&it.key),
        Request::Accept(it) => Some(&it.key),
        Request::Read(it) => Some(&it.key),
        _ => None,
    }
}

fn is_for_log(request: &Request) -> bool {
    row_of(request).is_some_and(|row| row.bucket.is_feed_log())
}

fn is_append(request: &Request) -> bool {
    is_for_log(request) && matches!(request, Request::Prepare(_))
}

impl Writer {
    fn new(cluster: &Cluster, number: u8) -> Self {
        let known = cluster.machines[0]
            .lock()
            .running
            .as_ref()
            .unwrap()
            .process
            .layouts
            .subscribe();
        let id = NodeId::from_u128(u128::from(GATEWAYS_FROM + number));
        let line = Arc::new(HeldLine {
            line: cluster.world.network.line(id, Life::default()),
            holds: watch::Sender::<Filter>::new(|_| false),
            sent: AtomicUsize::new(0),
        });
        let environment = cluster.client_clock.environment(100 + u64::from(number));
        let coordinator = Coordinator::new(
            line.clone(),
            known,
            environment,
            cluster.world.limits.coordinator.clone(),
        );
        let catalog = Catalog::new(Arc::new(coordinator), "us-east-1");
        Self {
            objects: Objects::new(catalog.clone()),
            catalog,
            line,
        }
    }

    fn hold(&self, filter: Filter) {
        self.line.holds.send_replace(filter);
    }

    fn release(&self) {
        self.hold(|_| false);
    }

    /// Deletes a key, which adds a marker if the bucket is versioned. Returns what [`named`] makes of its event.
    async fn delete(&self, key: &str) -> Option<String> {
        let (bucket, key) = (
            self.catalog.bucket(&name()).await.unwrap().unwrap(),
            ObjectKey::parse(key).unwrap(),
        );
        let object = self.objects.object(&System, &bucket, &key);
        let deleted = Box::pin(object.delete(None, &WriteCondition::None, false))
            .await
            .ok()?;
        Some(format!(
            "{key} {}",
            deleted.version.as_ref().map_or("", |it| it.as_str())
        ))
    }
}
