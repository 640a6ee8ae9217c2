//! The connections and limits that all links to a remote share.

use crate::state::line::Line;
use parking_lot::Mutex;
use ringfort_admin_api::replication::RemoteDefinition;
use ringfort_jobs::RateLimiter;
use ringfort_remote::{BucketVersioning, RemoteStore};
use std::collections::BTreeMap;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// A remote that is ready for use.
pub(crate) struct Remote {
    pub(crate) store: RemoteStore,
    pub(crate) definition: RemoteDefinition,
    pub(crate) limiter: Option<RateLimiter>,
    pub(crate) slots: Semaphore,
    pub(crate) line: Line,
    /// When each destination that is a Ringfort last answered GetBucketVersioning, and how.
    pub(crate) answers: Mutex<BTreeMap<String, (Instant, BucketVersioning)>>,
}
