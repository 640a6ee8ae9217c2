//! Keeps copies of buckets in other S3 stores (docs/internals/design/replication.md).
//!
//! A `link` is a bucket together with one destination of its rules. Its events, its passes over all keys and its retry queue only
//! say which keys to look at. One gateway at a time does that, in `send`, and leaves large and slow keys to the background.
//!
//! What it sends follows from the key's history in both stores, so every step is safe to repeat. `ringfort` speaks the `protocol` to
//! another Ringfort, where `receive` answers. `plain` speaks S3 to any other store. Both resume a body after a break.
//!
//! A `check` confirms on a schedule that the destination still has what was sent.
//!
//! Nothing is removed at a destination because it is absent here.

mod check;
mod configure;
mod error;
mod failover;
mod link;
pub mod metrics;
mod mirror;
mod plain;
mod protocol;
mod receive;
mod ringfort;
mod send;
mod state;
mod status;
mod tasks;

pub use configure::with_site_rules;
pub use error::ReplicationError;
pub use failover::refusal::{Obstacle, refusal};
pub use link::remotes::StoredRemote;
pub use protocol::compatibility::CAPABILITIES;
pub use receive::answer::receive;
pub use ringfort_objects::history::incarnation;
pub use state::gate::{Gate, SITE_BUCKET, SITE_REMOTE, SITE_REVISION, site_destination};

use parking_lot::Mutex;
use ringfort_catalog::{Catalog, ClientCache};
use ringfort_import::SourceClient;
use ringfort_objects::Objects;
use ringfort_objects::tier_store::TierStores;
use state::record::LinkName;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How often each destination is checked, unless [`Replicator::checking_every`] says otherwise.
pub const CHECK_EVERY: Duration = Duration::from_mins(5);

/// A process's part in replication. Cheap to clone.
#[derive(Clone)]
pub struct Replicator {
    catalog: Catalog,
    objects: Objects,
    client: SourceClient,
    /// All links to a remote share its connections and its limits.
    remotes: Arc<ClientCache<state::remote::Remote>>,
    check_every: Duration,
    gate: Option<Arc<dyn Gate>>,
    /// When the paired site last answered this process, if that answer has shown it to be too old.
    peer_too_old_at: Arc<Mutex<Option<Instant>>>,
    /// How far this process has compared each link for a planned switch.
    rounds: Arc<Mutex<BTreeMap<LinkName, state::round::Round>>>,
    wakeups: Arc<state::wakeups::Wakeups>,
    /// What this process has read of the events that each link has yet to send.
    tallies: Arc<Mutex<BTreeMap<LinkName, state::log_tally::LogTally>>>,
}

impl Replicator {
    /// Replicates the buckets of this catalog, and reaches remotes through `client`.
    pub fn new(catalog: Catalog, client: SourceClient) -> Self {
        Self {
            // Use a separate `Objects`. The gateway's own holds the feed, which in turn holds this replicator as a consumer.
            objects: Objects::new(catalog.clone())
                .with_tier_stores(TierStores::new(catalog.clone(), client.0.clone())),
            catalog,
            client,
            remotes: Arc::default(),
            check_every: CHECK_EVERY,
            gate: None,
            peer_too_old_at: Arc::default(),
            rounds: Arc::default(),
            wakeups: Arc::default(),
            tallies: Arc::default(),
        }
    }

    /// Sets how often each destination is checked.
    #[must_use]
    pub fn checking_every(self, check_every: Duration) -> Self {
        Self {
            check_every,
            ..self
        }
    }

    /// Sets what links to the paired site wait for.
    #[must_use]
    pub fn with_gate(self, gate: Arc<dyn Gate>) -> Self {
        let gate = Some(gate);
        Self { gate, ..self }
    }

    /// How this process reaches other stores.
    pub const fn client(&self) -> &SourceClient {
        &self.client
    }

    fn now_ms(&self) -> u64 {
        self.catalog.coordinator().environment().now_ms()
    }

    fn era(&self) -> ringfort_ring::id::Era {
        let layout = self.catalog.coordinator().layout();
        layout.map(|layout| layout.era).unwrap_or_default()
    }
}
