//! Queues the Prepare requests that wait for the same key. The lowest ballot goes first, because once a higher one is promised,
//! all lower ones must be refused (docs/internals/design/register.md). The queue only delays replies, so correctness does not
//! depend on it.

use ringfort_ring::ballot::Ballot;
use ringfort_types::id::RowKey;
use ringfort_wire::locks::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// For each key, the ballots of the Prepare requests that wait for it. Usually empty.
#[derive(Default)]
pub(super) struct PrepareQueues(Mutex<HashMap<RowKey, BTreeMap<Ballot, Arc<Notify>>>>);

/// A Prepare request's place in its key's queue. Dropping it leaves the queue and wakes the requests behind it.
pub(super) struct QueueEntry<'a> {
    lines: &'a PrepareQueues,
    key: &'a RowKey,
    ballot: Ballot,
}

impl PrepareQueues {
    pub(super) fn join<'a>(&'a self, key: &'a RowKey, ballot: Ballot) -> QueueEntry<'a> {
        let mut lines = self.0.lock();
        let line = lines.entry(key.clone()).or_default();
        line.entry(ballot).or_default();
        QueueEntry {
            lines: self,
            key,
            ballot,
        }
    }

    /// If a lower ballot is waiting for `key`, returns a future that resolves when the lowest one has left the queue.
    pub(super) fn ahead_of(&self, key: &RowKey, ballot: Ballot) -> Option<OwnedNotified> {
        let lines = self.0.lock();
        let (_, left) = lines.get(key)?.range(..ballot).next()?;
        Some(Arc::clone(left).notified_owned())
    }
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        let mut lines = self.lines.0.lock();
        // The entry may be gone already: if the same Prepare arrived twice, both requests share one entry, and the first to
        // finish removes it.
        let Some(line) = lines.get_mut(self.key) else {
            return;
        };
        if let Some(left) = line.remove(&self.ballot) {
            left.notify_waiters();
        }
        if line.is_empty() {
            lines.remove(self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_types::id::{BucketId, ObjectKey};

    #[test]
    fn an_empty_line_leaves_nothing_behind() {
        let key = ObjectKey::parse("k").expect("a legal key");
        let (lines, key) = (
            PrepareQueues::default(),
            RowKey::object(BucketId::SYSTEM, key),
        );
        drop([Ballot::ZERO; 2].map(|ballot| lines.join(&key, ballot)));
        assert!(lines.0.lock().is_empty());
    }
}
