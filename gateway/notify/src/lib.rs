//! Event notifications: turns a bucket's feed into messages for the targets that its rules name.
//!
//! Delivery is at least once, and first deliveries are in order per key. A bucket reaches only the targets that are offered to its
//! account, which is checked again for every delivery. Left out: cursors, leases and backoff, which the feed provides.

mod clients;
mod definition;
mod deliver;
mod manage;

pub use clients::WebhookClient;

use clients::Clients;
use deliver::Progress;
use ringfort_catalog::{Catalog, CatalogError};
use ringfort_s3::time::iso8601;
use ringfort_targets::{Message, Target};
use std::sync::Arc;

/// A process's access to all targets. Cheap to clone.
#[derive(Clone)]
pub struct Notifier {
    catalog: Catalog,
    clients: Arc<Clients>,
    progress: Arc<Progress>,
}

/// Why a target cannot be defined or used. No text contains a secret.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    /// The catalog has failed or refused.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    /// No target has this name.
    #[error("there is no target {0:?}: define it with `ringfort target add`")]
    NotFound(String),
    /// The account may not use the target.
    #[error(
        "the target {name:?} is not offered to the account {account:?}: offer it with `ringfort target add --replace`"
    )]
    NotOffered {
        /// The target.
        name: String,
        /// The account.
        account: String,
    },
    /// The definition makes no sense.
    #[error("{0}")]
    Invalid(String),
    /// The name is taken, or the target is in use.
    #[error("{0}")]
    Conflict(String),
    /// The target did not acknowledge the test event.
    #[error("the test event was not acknowledged: {0}")]
    Failed(String),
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
    #[must_use]
    pub fn new(catalog: Catalog, webhook_client: WebhookClient) -> Self {
        Self {
            catalog,
            clients: Arc::new(Clients::new(webhook_client)),
            progress: Arc::default(),
        }
    }

    /// Sends an `s3:TestEvent`, and waits for the acknowledgement.
    ///
    /// # Errors
    /// `Failed`.
    pub async fn send_test(&self, to: &Target, event: TestEvent<'_>) -> Result<(), TargetError> {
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
            body: body.to_string().into(),
        };
        let sent = to.send_now(message, self.now_ms()).await;
        sent.map_err(|error| TargetError::Failed(error.to_string()))
    }

    fn now_ms(&self) -> u64 {
        self.catalog.coordinator().environment().now_ms()
    }
}
