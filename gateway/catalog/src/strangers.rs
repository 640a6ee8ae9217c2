//! Bounds what unknown access keys cost.
//!
//! Each needs a quorum read of its register, because a new key must work at once. So made-up ids could cause one read per
//! request. Hence few are read at once, few wait, and all others are told to slow down. Keys that were seen before are not
//! delayed.

use super::error::CatalogError;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// How many registers of unknown keys are read at once.
const READS_MAX: usize = 16;
/// How many requests may read or wait: a small share of all that a gateway handles at once.
const REQUESTS_MAX: usize = 128;
/// A read takes a few milliseconds. If the wait is this long, the cluster has no time for strangers.
const WAIT_MAX: Duration = Duration::from_secs(5);

pub(super) struct UnknownKeyLimiter {
    requests: Semaphore,
    reads: Semaphore,
}

/// A permit to read the register of an unknown key.
pub(super) struct LookupPermit<'a> {
    _request: SemaphorePermit<'a>,
    _read: SemaphorePermit<'a>,
}

impl Default for UnknownKeyLimiter {
    fn default() -> Self {
        Self {
            requests: Semaphore::new(REQUESTS_MAX),
            reads: Semaphore::new(READS_MAX),
        }
    }
}

impl UnknownKeyLimiter {
    /// Waits for a permit to read.
    ///
    /// # Errors
    /// `Busy` if too many others are waiting, or the wait takes too long.
    pub(super) async fn turn(&self) -> Result<LookupPermit<'_>, CatalogError> {
        let busy = |_| CatalogError::Busy;
        let request = self.requests.try_acquire().map_err(busy)?;
        match timeout(WAIT_MAX, self.reads.acquire()).await {
            Ok(Ok(read)) => Ok(LookupPermit {
                _request: request,
                _read: read,
            }),
            Ok(Err(_)) | Err(_) => Err(CatalogError::Busy),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::Catalog;
    use crate::testing::layout;
    use ringfort_coordinator::{Coordinator, CoordinatorOptions};
    use ringfort_ring::id::NodeId;
    use ringfort_ring::level::Level;
    use ringfort_types::id::Payload;
    use ringfort_wire::environment::Environment;
    use ringfort_wire::error::CallError;
    use ringfort_wire::message::{Request, Response};
    use ringfort_wire::transport::{BoxFuture, Lane, Transport};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::sync::watch;
    use tokio::task::JoinSet;

    /// A node that counts requests and never answers.
    struct Silent(Arc<AtomicUsize>);

    impl Transport for Silent {
        fn send(
            &self,
            _: NodeId,
            _: Lane,
            _: Request,
            _: Payload,
            _: Duration,
        ) -> BoxFuture<Result<(Response, Payload), CallError>> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Box::pin(std::future::pending())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn made_up_keys_cost_few_reads_at_once_and_the_rest_are_told_to_slow_down() {
        let reads = Arc::new(AtomicUsize::new(0));
        let (_sender, known) = watch::channel(Some(Arc::new(layout(Level::NEWEST))));
        let coordinator = Coordinator::new(
            Arc::new(Silent(Arc::clone(&reads))),
            known,
            Environment::os(),
            CoordinatorOptions::default(),
        );
        let catalog = Catalog::new(Arc::new(coordinator), "us-east-1");
        let mut requests = JoinSet::new();
        for n in 0..1_000 {
            let catalog = catalog.clone();
            requests.spawn(async move { catalog.access_key(&format!("MADE-UP-{n}")).await });
        }
        // The clock stands still until every request waits for a node, or has its answer.
        tokio::time::sleep(Duration::from_millis(1)).await;
        let mut refused = 0;
        while let Some(answer) = requests.try_join_next() {
            assert_eq!(answer.unwrap(), Err(CatalogError::Busy));
            refused += 1;
        }
        assert_eq!(refused, 1_000 - REQUESTS_MAX);
        assert_eq!(reads.load(Ordering::Relaxed), READS_MAX);
    }
}
