//! Lets a whole site follow another (docs/internals/design/site.md).
//!
//! The *leader* offers an `inventory` of its *items*: identities, and each bucket's access and settings. The *follower* makes a `plan`
//! and `receive`s what it lacks. The leader's `job` does that whenever something changes, and links every bucket. Its `gate` holds those
//! links back until the follower has every revocation. Objects are the business of `ringfort-replication`.

mod error;
mod fitness;
mod gate;
mod inventory;
mod job;
mod kept;
mod locks;
mod obstacles;
mod pairing;
mod plan;
mod protections;
mod protocol;
mod receive;
mod record;
mod refused;
mod send;
mod settings;
mod switch;
mod work;
mod writable;
mod write;

pub use error::SiteError;
pub use protocol::{MESSAGE_BYTES_MAX, PATH};

use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};
use ringfort_admin_api::site::SiteDifference;
use ringfort_catalog::Catalog;
use ringfort_jobs::LeaseHolder;
use ringfort_replication::Replicator;
use ringfort_wire::environment::Environment;
use std::sync::Arc;
use std::time::Duration;

/// How many registers are read or written at once.
const AT_ONCE: usize = 16;

/// A process's part in a pair of sites. Cheap to clone.
#[derive(Clone)]
pub struct Sites {
    catalog: Catalog,
    /// Without the gate, which is this.
    replicator: Replicator,
    compare_every: Duration,
    shared: Arc<Shared>,
}

struct Shared {
    scanned: parking_lot::Mutex<inventory::ScanCache>,
    /// Locked while this process works under the lease.
    holder: tokio::sync::Mutex<LeaseHolder>,
    /// All differences that this process's last comparison has found. The record has room for only a hundred.
    differences: parking_lot::Mutex<Vec<SiteDifference>>,
    gate: gate::GateState,
    writable: tokio::sync::Mutex<writable::WritableCache>,
}

impl Sites {
    /// The site of this catalog. While nothing changes, it is compared with its follower once in `compare_every`.
    pub fn new(catalog: Catalog, replicator: Replicator, compare_every: Duration) -> Self {
        let holder = LeaseHolder::new(catalog.coordinator().environment(), job::LEASE);
        Self {
            catalog,
            replicator,
            compare_every,
            shared: Arc::new(Shared {
                scanned: parking_lot::Mutex::default(),
                holder: tokio::sync::Mutex::new(holder),
                differences: parking_lot::Mutex::default(),
                gate: gate::GateState::default(),
                writable: tokio::sync::Mutex::default(),
            }),
        }
    }

    fn environment(&self) -> &Environment {
        self.catalog.coordinator().environment()
    }

    fn now_ms(&self) -> u64 {
        self.environment().now_ms()
    }

    fn compare_every_ms(&self) -> u64 {
        u64::try_from(self.compare_every.as_millis()).unwrap_or(u64::MAX)
    }
}

/// Runs every task, a few at once, and returns their results in order.
async fn run_all<T: Send>(tasks: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    stream::iter(tasks).buffered(AT_ONCE).collect().await
}
