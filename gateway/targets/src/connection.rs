//! One connection to a broker, shared by all senders and replaced after a round in which nothing was acknowledged.

use crate::{Message, Outcome, Publisher, SendError};
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Mutex;

/// A broker's protocol, implemented by its configuration.
pub(crate) trait Broker: Send + Sync {
    type Connection: Send + Sync;

    fn connect(&self) -> impl Future<Output = Result<Self::Connection, SendError>> + Send;

    fn publish(
        &self,
        connection: &Self::Connection,
        messages: &[Message],
    ) -> impl Future<Output = Vec<Outcome>> + Send;

    /// Fails if the broker is alive but holds this connection back, as it would a new one.
    fn check_replaceable(_connection: &Self::Connection) -> Result<(), SendError> {
        Ok(())
    }
}

pub(crate) struct Reconnecting<B: Broker> {
    broker: B,
    current: Mutex<Option<Arc<Shared<B::Connection>>>>,
}

struct Shared<C> {
    connection: C,
    has_failed: AtomicBool,
}

impl<B: Broker> Reconnecting<B> {
    pub(crate) fn new(broker: B) -> Self {
        Self {
            broker,
            current: Mutex::default(),
        }
    }

    async fn connection(&self) -> Result<Arc<Shared<B::Connection>>, SendError> {
        let mut current = self.current.lock().await;
        if let Some(shared) = &*current {
            if !shared.has_failed.load(Ordering::Relaxed) {
                return Ok(Arc::clone(shared));
            }
            B::check_replaceable(&shared.connection)?;
        }
        *current = None;
        let shared = Arc::new(Shared {
            connection: self.broker.connect().await?,
            has_failed: AtomicBool::new(false),
        });
        Ok(Arc::clone(current.insert(shared)))
    }
}

impl<B: Broker> Publisher for Reconnecting<B> {
    fn publish<'a>(&'a self, messages: &'a [Message], _: u64) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let shared = match self.connection().await {
                Ok(shared) => shared,
                Err(error) => return vec![Err(error); messages.len()],
            };
            let mut guard = FailureGuard(Some(&shared.has_failed));
            let outcomes = self.broker.publish(&shared.connection, messages).await;
            if outcomes.iter().any(Result::is_ok) {
                guard.0.take();
            }
            outcomes
        })
    }

    fn reach(&self) -> BoxFuture<'_, Outcome> {
        Box::pin(async { self.broker.connect().await.map(drop) })
    }
}

/// Marks a connection as failed when it is dropped. That covers timeouts, which cancel the sender.
struct FailureGuard<'a>(Option<&'a AtomicBool>);

impl Drop for FailureGuard<'_> {
    fn drop(&mut self) {
        if let Some(has_failed) = self.0 {
            has_failed.store(true, Ordering::Relaxed);
        }
    }
}
