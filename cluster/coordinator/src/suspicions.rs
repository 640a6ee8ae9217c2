//! Queues reports of suspected damage for the damage log. Any task can add a report without waiting, and one background job takes
//! them.
//!
//! Each source of reports has its own bounded queue, and the queues take turns. So a flood of reports from a rebuild does not
//! delay a report from a GET.

use crate::Coordinator;
use parking_lot::Mutex;
use ringfort_types::damage::{FoundBy, Suspicion};
use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use tokio::sync::Notify;

/// The capacity of each queue of damage reports. There is one queue per source, such as reads or rebuilds. A full queue takes at
/// most a megabyte.
const WAITING_MAX: usize = 1_000;

#[derive(Default)]
pub(crate) struct Suspicions {
    queues: Mutex<Queues>,
    added: Notify,
    taken: Notify,
}

#[derive(Default)]
struct Queues {
    waiting: BTreeMap<FoundBy, VecDeque<Suspicion>>,
    has_overflowed: bool,
}

/// A batch of reports of suspected damage, for the background job that maintains the damage log.
pub struct SuspicionBatch {
    /// The oldest queued reports from each source, such as reads or rebuilds.
    pub suspicions: Vec<Suspicion>,
    /// Whether any report was dropped since the last batch, because its queue was full. Only a check of all object versions can
    /// then find that damage again.
    pub has_overflowed: bool,
}

impl Queues {
    fn has_room(&self, found_by: FoundBy) -> bool {
        self.waiting.get(&found_by).map_or(0, VecDeque::len) < WAITING_MAX
    }

    fn add(&mut self, suspicion: Suspicion) {
        let queue = self.waiting.entry(suspicion.found_by).or_default();
        if queue.contains(&suspicion) {
            return;
        }
        if queue.len() < WAITING_MAX {
            queue.push_back(suspicion);
        } else {
            self.has_overflowed = true;
        }
    }

    fn take(&mut self, count: usize) -> SuspicionBatch {
        let mut suspicions = Vec::new();
        while suspicions.len() < count && !self.waiting.is_empty() {
            suspicions.extend(self.waiting.values_mut().filter_map(VecDeque::pop_front));
            self.waiting.retain(|_, queue| !queue.is_empty());
        }
        SuspicionBatch {
            suspicions,
            has_overflowed: std::mem::take(&mut self.has_overflowed),
        }
    }
}

impl Coordinator {
    /// Reports that an object version's data may be lost. Never waits. If the queue is full, the report is dropped, and the
    /// overflow triggers a check of all versions instead.
    pub fn suspect_damage(&self, suspicion: Suspicion) {
        let suspicions = &self.inner.suspicions;
        suspicions.queues.lock().add(suspicion);
        suspicions.added.notify_one();
    }

    /// Waits until the queue for `found_by` has room for another report of suspected damage. Background scans use this, so that
    /// their reports are not dropped. Cancel-safe.
    pub async fn room_for_suspicion(&self, found_by: FoundBy) {
        let suspicions = &self.inner.suspicions;
        loop {
            let mut taken = pin!(suspicions.taken.notified());
            taken.as_mut().enable();
            if suspicions.queues.lock().has_room(found_by) {
                return;
            }
            taken.await;
        }
    }

    /// Returns how many reports of suspected damage are queued in this process.
    pub fn suspicions_waiting(&self) -> usize {
        let queues = self.inner.suspicions.queues.lock();
        queues.waiting.values().map(VecDeque::len).sum()
    }

    /// Waits for reports of suspected damage, and takes about `count` of them. Cancel-safe.
    pub async fn next_suspicions(&self, count: usize) -> SuspicionBatch {
        let suspicions = &self.inner.suspicions;
        while self.suspicions_waiting() == 0 {
            suspicions.added.notified().await;
        }
        let batch = suspicions.queues.lock().take(count);
        suspicions.taken.notify_waiters();
        batch
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_types::id::{BucketId, ObjectKey, RowKey};

    fn suspicion(number: usize, found_by: FoundBy) -> Suspicion {
        let key = ObjectKey::parse(number.to_string()).unwrap();
        Suspicion::of_row(&RowKey::object(BucketId([1; 16]), key), found_by)
    }

    #[test]
    fn a_flood_is_bounded_and_delays_no_other_finder() {
        let mut queues = Queues::default();
        for number in 0..=WAITING_MAX {
            queues.add(suspicion(number, FoundBy::Rebuild));
            queues.add(suspicion(0, FoundBy::TierScan));
        }
        assert!(!queues.has_room(FoundBy::Rebuild));
        let batch = queues.take(2);
        let finders: Vec<_> = batch.suspicions.iter().map(|it| it.found_by).collect();
        assert_eq!(finders, [FoundBy::Rebuild, FoundBy::TierScan]);
        assert!(batch.has_overflowed);
        let rest = queues.take(usize::MAX);
        assert_eq!(rest.suspicions.len(), WAITING_MAX - 1);
        assert!(!rest.has_overflowed);
    }
}
