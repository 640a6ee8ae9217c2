//! Tells, with one small call to each replica, whether the system bucket has changed.

use crate::{BucketRef, Coordinator};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use ringfort_ring::id::Shard;
use ringfort_wire::message::DigestsRequest;
use ringfort_wire::task::boxed;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long to wait for a digest. The wait is short, because callers can do without one.
const DEADLINE: Duration = Duration::from_millis(100);

/// A digest of the layout version and of all rows in the system bucket's partition.
///
/// If two digests are equal, no write succeeded in the time between them. A successful write is on a majority of the replicas,
/// and a majority must agree on each digest. The two majorities share a replica, so the write would have changed the second
/// digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogDigest {
    layout_version: u64,
    rows: Vec<u64>,
}

impl Coordinator {
    /// Returns the current digest, or `None` unless a majority of the replicas answers quickly and agrees.
    #[boxed]
    pub async fn catalog_digest(&self) -> Option<CatalogDigest> {
        let place = self.view()?.place_shard(BucketRef::SYSTEM, Shard(0))?;
        let mut asked = FuturesUnordered::new();
        for (replica, node) in place.recipients() {
            let replicas = vec![(replica, place.partition, place.epoch)];
            let request = DigestsRequest { replicas };
            asked.push(async move { (replica, self.ask_node(node, request).await) });
        }

        let mut shown = Vec::new();
        let deadline = Instant::now() + DEADLINE;
        while let Ok(Some((replica, reply))) = timeout_at(deadline, asked.next()).await {
            let Some(digest) = reply.ok().and_then(|mut it| it.digests.pop()?) else {
                continue;
            };
            shown.push((replica, digest.rows.clone()));
            let agrees = |member| shown.iter().any(|it| it.0 == member && it.1 == digest.rows);
            if place.rule.holds(agrees) {
                return Some(CatalogDigest {
                    layout_version: place.view.layout.version,
                    rows: digest.rows,
                });
            }
        }
        None
    }
}
