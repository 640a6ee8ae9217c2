//! The Prepares that are waiting for a register. They proceed in the order of their ballots, because a promise to a higher one
//! would refuse all the others (docs/internals/design/register.md). This only delays answers, so safety does not depend on it.

use parking_lot::Mutex;
use ringfort_ring::ballot::Ballot;
use ringfort_types::id::RowKey;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

/// One line per register that has waiters; usually there is none.
#[derive(Default)]
pub(super) struct PrepareQueues(Mutex<HashMap<RowKey, BTreeMap<Ballot, Arc<Notify>>>>);

/// A place in a line, until it is dropped.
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

    /// If a lower ballot is waiting: resolves when the first in line has left.
    pub(super) fn ahead_of(&self, key: &RowKey, ballot: Ballot) -> Option<OwnedNotified> {
        let lines = self.0.lock();
        let (_, left) = lines.get(key)?.range(..ballot).next()?;
        Some(Arc::clone(left).notified_owned())
    }
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        let mut lines = self.lines.0.lock();
        // A duplicate of this Prepare may have given the place up already.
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
