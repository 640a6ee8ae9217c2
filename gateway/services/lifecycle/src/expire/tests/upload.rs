//! An expiry of uploads whose first attempt is chosen, although a second one has found more uploads due.

use super::super::Expiry;
use parking_lot::Mutex;
use ringfort_catalog::testing::{OneNode, layout};
use ringfort_catalog::{Bucket, Catalog, Sharing};
use ringfort_coordinator::{Change, Coordinator, CoordinatorOptions, InlineBody, Seen};
use ringfort_objects::Objects;
use ringfort_ring::id::{Generation, NodeId};
use ringfort_ring::level::Level;
use ringfort_s3::lifecycle::{Filter, Lifecycle, LifecycleDay, Rule, TransitionMinimumSize};
use ringfort_s3::names::BucketName;
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_types::id::{ObjectKey, Payload, RowKey, UploadId};
use ringfort_types::manifest::{KeyState, OpenUpload};
use ringfort_wire::environment::{Environment, OsEntropy, WallClock};
use ringfort_wire::error::CallError;
use ringfort_wire::message::{Request, Response};
use ringfort_wire::transport::{BoxFuture, Lane, Transport};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

const DAY_MS: u64 = 1_000;

/// A link to the node, and a clock on which each Accept takes a day. The first Accept opens the uploads. The second loses its
/// answer, and the next Prepare overlooks it, as another majority would. The third is lost.
#[derive(Clone, Default)]
struct LossyLink {
    node: OneNode,
    accepts: Arc<AtomicU64>,
    promise: Arc<Mutex<Option<(Response, Payload)>>>,
}

impl WallClock for LossyLink {
    fn now_ms(&self) -> u64 {
        (1 + self.accepts.load(Ordering::SeqCst)) * DAY_MS
    }
}

impl Transport for LossyLink {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Result<(Response, Payload), CallError>> {
        let name = request.name();
        let promise = Arc::clone(&self.promise);
        let accepts_before = self
            .accepts
            .fetch_add(u64::from(name == "Accept"), Ordering::SeqCst);
        let delivery = self.node.send(node, lane, request, payload, deadline);
        Box::pin(async move {
            let lost = CallError::Unreachable("lost".to_owned());
            match (name, accepts_before) {
                ("Prepare", 1) => {
                    let reply = delivery.await;
                    *promise.lock() = reply.as_ref().ok().cloned();
                    reply
                }
                ("Accept", 1) => delivery.await.and(Err(lost)),
                ("Prepare", 2) => promise.lock().clone().ok_or(lost),
                ("Accept", 2) => Err(lost),
                _ => delivery.await,
            }
        })
    }
}

async fn new_bucket(catalog: &Catalog) -> Bucket {
    let name = BucketName::parse("bucket").unwrap();
    let sharing = Sharing::new(ObjectOwnership::default(), "root");
    catalog
        .create_bucket(&name, "root", &Vec::new(), None, &sharing)
        .await
        .unwrap();
    let mut bucket = Arc::unwrap_or_clone(catalog.bucket(&name).await.unwrap().unwrap());
    // The node knows no other generation.
    bucket.reference.generation = Generation(0);
    bucket
}

fn begun_on(day: u8) -> OpenUpload {
    OpenUpload {
        id: UploadId([day; 16]),
        initiated_ms: u64::from(day) * DAY_MS,
        initiator: "root".to_owned(),
        headers: Vec::new(),
        metadata: Vec::new(),
        checksum: None,
        extensions: Default::default(),
    }
}

fn abort_after_a_day() -> Lifecycle {
    Lifecycle {
        rules: vec![Rule {
            id: "a".to_owned(),
            is_enabled: true,
            filter: Filter::default(),
            expiration: None,
            older: None,
            abort_days: Some(1),
            transitions: Vec::new(),
        }],
        smallest: TransitionMinimumSize::default(),
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_stays_open_is_not_cleared() {
    let link = Arc::new(LossyLink::default());
    let bucket = new_bucket(&link.node.catalog()).await;
    let (_, known) = watch::channel(Some(Arc::new(layout(Level::NEWEST))));
    let environment = Environment::new(Arc::<LossyLink>::clone(&link), Arc::new(OsEntropy));
    let coordinator = Arc::new(Coordinator::new(
        link,
        known,
        environment,
        CoordinatorOptions::default(),
    ));
    let lifecycle = abort_after_a_day();
    let expiry = Expiry {
        removable: None,
        objects: &Objects::new(Catalog::new(Arc::clone(&coordinator), "us-east-1")),
        bucket: &bucket,
        lifecycle: &lifecycle,
        day: LifecycleDay::lasting(Duration::from_millis(DAY_MS)),
    };
    let row = RowKey::object(bucket.reference.id, ObjectKey::parse("k").unwrap());
    let open = |_: Seen<'_, KeyState>| Change::<KeyState, ()>::Write {
        state: KeyState {
            uploads: vec![begun_on(0), begun_on(1)],
            ..KeyState::default()
        },
        body: InlineBody::None,
        answer: Vec::new(),
    };
    coordinator
        .propose(bucket.reference, &row, &coordinator.operation(None), open)
        .await
        .unwrap();

    let removed = expiry.abort_uploads(&row.key).await.unwrap();
    let read = coordinator.read::<KeyState>(bucket.reference, &row, false);
    assert_eq!(read.await.unwrap().state.unwrap().uploads, [begun_on(1)]);
    assert_eq!(removed.uploads, 1);
}
