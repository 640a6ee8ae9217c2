//! Queues a gateway's writes to the same key (docs/internals/design/register.md): two proposers in one process would only
//! abort each other's rounds.

use parking_lot::Mutex;
use ringfort_types::id::RowKey;
use ringfort_wire::timeline::Wait;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

#[derive(Default)]
pub(super) struct KeyQueue {
    turns: Arc<Mutex<HashMap<RowKey, Arc<AsyncMutex<()>>>>>,
}

/// The exclusive right to write a key from this process. Dropping it lets the next write start.
pub(super) struct KeyPermit {
    key: RowKey,
    guard: Option<OwnedMutexGuard<()>>,
    turns: Arc<Mutex<HashMap<RowKey, Arc<AsyncMutex<()>>>>>,
}

impl KeyQueue {
    /// Waits for the key's turn, first come, first served.
    pub(super) async fn turn(&self, key: &RowKey) -> KeyPermit {
        let lock = self.turns.lock().entry(key.clone()).or_default().clone();
        // Build the permit before waiting, so that its `Drop` cleans up even if the caller is cancelled.
        let mut turn = KeyPermit {
            key: key.clone(),
            guard: None,
            turns: self.turns.clone(),
        };
        turn.guard = Some(Wait::SameKey.on(lock.lock_owned()).await);
        turn
    }
}

impl Drop for KeyPermit {
    fn drop(&mut self) {
        self.guard = None;
        let mut turns = self.turns.lock();
        // Remove the lock if only the table refers to it, which means that no write holds or awaits it.
        if turns
            .get(&self.key)
            .is_some_and(|lock| Arc::strong_count(lock) == 1)
        {
            turns.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_types::id::{BucketId, ObjectKey};

    #[tokio::test]
    async fn a_turn_excludes_the_next_and_leaves_nothing_behind() {
        let queue = KeyQueue::default();
        let key = RowKey::object(
            BucketId::SYSTEM,
            ObjectKey::parse("k").expect("a legal key"),
        );
        let first = queue.turn(&key).await;
        let second = queue.turn(&key);
        tokio::pin!(second);
        assert!(futures_util::poll!(&mut second).is_pending());
        drop(first);
        let second = second.await;
        drop(second);
        assert!(queue.turns.lock().is_empty());
    }
}
