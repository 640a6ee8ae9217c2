//! Event notifications: turns a bucket's feed into messages for the targets that its rules name.
//!
//! Delivery is at least once, and first deliveries are in order per key. A bucket reaches only the targets that are offered to its
//! account, which is checked again for every delivery. Left out: cursors, leases and backoff, which the feed provides.

mod audit;
mod client;
mod definition;
mod deliver;
mod manage;
mod message;
mod queue;

pub use audit::AuditTarget;
pub use client::{TargetClient, WebhookClient, dialect_of};
pub use definition::StoredTarget;
pub use manage::stuck_event_info;

use deliver::Progress;
use ringfort_catalog::{Catalog, ClientCache, DefinitionError};
use ringfort_s3::time::iso8601;
use ringfort_targets::Message;
use std::sync::Arc;
use std::time::Duration;

/// After this long without a delivery, a client and its connection are dropped.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// A process's access to all targets. Cheap to clone.
#[derive(Clone)]
pub struct Notifier {
    catalog: Catalog,
    webhook_client: WebhookClient,
    clients: Arc<ClientCache<TargetClient>>,
    progress: Arc<Progress>,
}

/// What an `s3:TestEvent` says. The texts are empty in an operator's test.
#[derive(Clone, Copy, Default)]
pub struct TestEvent<'a> {
    /// The bucket whose rules are being set.
    pub bucket: &'a str,
    /// The id of that request.
    pub request_id: &'a str,
    /// The id of the gateway.
    pub host_id: &'a str,
}

impl Notifier {
    /// A notifier without connections.
    pub fn new(catalog: Catalog, webhook_client: WebhookClient) -> Self {
        Self {
            catalog,
            webhook_client,
            clients: Arc::new(ClientCache::closing_after(IDLE_MAX)),
            progress: Arc::default(),
        }
    }

    /// Sends an `s3:TestEvent`, and waits for the acknowledgement.
    pub async fn send_test(
        &self,
        to: &TargetClient,
        event: TestEvent<'_>,
    ) -> Result<(), DefinitionError> {
        let environment = self.catalog.coordinator().environment();
        let body = serde_json::json!({
            "Service": "Amazon S3",
            "Event": "s3:TestEvent",
            "Time": iso8601(self.now_ms()),
            "Bucket": event.bucket,
            "RequestId": event.request_id,
            "HostId": event.host_id,
        });
        let message = Message {
            id: hex::encode(environment.random_id()),
            key: event.bucket.to_owned(),
            headers: Vec::new(),
            body: body.to_string().into(),
        };
        let sent = to.target.send_now(message, self.now_ms()).await;
        sent.map_err(|error| {
            DefinitionError::ProbeFailed(format!(
                "the test event was not acknowledged: {error}. A receiver that takes only real events needs --skip-test, or \
                 --format minio if it was written for MinIO"
            ))
        })
    }

    fn now_ms(&self) -> u64 {
        self.catalog.coordinator().environment().now_ms()
    }
}
