//! Holds each key's in-memory Paxos state: the ballot that was promised, and any Accept that is still being written.
//!
//! Old promises are evicted to bound memory. The highest evicted ballot then counts as promised for every key without an entry.
//! So eviction can only raise a promise, which at worst makes a writer retry.

use ringfort_engine::EngineError;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::invariant;
use ringfort_ring::register::acceptor::Slot;
use ringfort_types::id::RowKey;
use ringfort_wire::locks::{Mutex, MutexGuard};
use std::cell::OnceCell;
use std::collections::HashMap;
use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use tokio::sync::futures::OwnedNotified;
use tokio::sync::{Notify, watch};

const SHARDS: usize = 64;
/// When a shard has more entries than this, the older half is evicted.
const ENTRIES_MAX: usize = 512;

/// The result of a pending Accept; `None` while it is still being written.
pub(super) type AcceptOutcome = Option<Result<(), EngineError>>;

pub(super) struct Slots {
    shards: Vec<Mutex<Shard>>,
}

#[derive(Default)]
pub(super) struct Shard {
    entries: HashMap<RowKey, Entry>,
    forgotten: Ballot,
}

struct Entry {
    promised: Ballot,
    promised_ms: u64,
    /// The highest ballot that was withdrawn, meaning that its writer will send no Accept. Competing writers need not wait for
    /// this ballot or lower ones.
    withdrawn: Ballot,
    pending: Option<PendingAccept>,
    /// Wakes the writers that wait for this key. It fires when an Accept arrives, is written or fails, and when a ballot is
    /// withdrawn.
    ///
    /// Waiting is rare, so the `Notify` is created on first use.
    changed: OnceCell<Arc<Notify>>,
}

/// An Accept that is being written to disk.
struct PendingAccept {
    ballot: Ballot,
    /// Announces whether the write succeeded. The first request that has to wait creates the channel.
    fate: OnceCell<watch::Sender<AcceptOutcome>>,
}

impl Entry {
    fn tell_changed(&self) {
        if let Some(changed) = self.changed.get() {
            changed.notify_waiters();
        }
    }
}

impl Default for Slots {
    fn default() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
        }
    }
}

impl Slots {
    pub(super) fn lock(&self, key: &RowKey) -> MutexGuard<'_, Shard> {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let index = hasher.finish() % SHARDS as u64;
        self.shards[usize::try_from(index).unwrap_or(0)].lock()
    }
}

impl Shard {
    /// Returns the key's promised, accepted and durable ballots. `durable` is the ballot of its stored row.
    pub(super) fn slot(&self, key: &RowKey, durable: Ballot) -> Slot {
        let entry = self.entries.get(key);
        let accepted = entry
            .and_then(|entry| entry.pending.as_ref())
            .map_or(durable, |pending| pending.ballot.max(durable));
        let promised = entry.map_or(self.forgotten, |entry| entry.promised);
        Slot {
            promised: promised.max(accepted),
            accepted,
            durable,
        }
    }

    /// If an Accept of this key is being written, returns a receiver for its outcome.
    pub(super) fn pending(&self, key: &RowKey) -> Option<watch::Receiver<AcceptOutcome>> {
        let pending = self.entries.get(key)?.pending.as_ref()?;
        let fate = pending.fate.get_or_init(|| watch::Sender::new(None));
        Some(fate.subscribe())
    }

    /// Checks whether a Prepare should wait for another writer's Accept. It should if that writer got its promise less than
    /// `hold_ms` ago, and the Accept has not arrived.
    ///
    /// If so, returns a future and the milliseconds left to wait. The future resolves when the other writer sends its Accept or
    /// withdraws.
    pub(super) fn awaited(
        &self,
        key: &RowKey,
        durable: Ballot,
        now_ms: u64,
        hold_ms: u64,
    ) -> Option<(OwnedNotified, u64)> {
        let entry = self.entries.get(key)?;
        if entry.promised <= durable.max(entry.withdrawn) || entry.pending.is_some() {
            return None;
        }
        let left_ms = (entry.promised_ms + hold_ms).checked_sub(now_ms)?;
        (left_ms > 0 && left_ms <= hold_ms).then(|| {
            // Create the future under the lock, so that it also sees an Accept that arrives before its first poll.
            let changed = entry.changed.get_or_init(Arc::default);
            (Arc::clone(changed).notified_owned(), left_ms)
        })
    }

    pub(super) fn promise(&mut self, key: &RowKey, ballot: Ballot, now_ms: u64) {
        invariant!(
            ballot > self.slot(key, Ballot::ZERO).promised,
            "a promise must exceed all earlier ones: {ballot:?} for {key:?}"
        );
        self.raise(key, ballot, now_ms);
        self.evict_old_promises();
    }

    /// Records that no Accept will come for `ballot` or a lower one, and wakes the competing writers.
    pub(super) fn withdraw(&mut self, key: &RowKey, ballot: Ballot) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.withdrawn = entry.withdrawn.max(ballot);
            entry.tell_changed();
        }
    }

    /// Records a pending Accept, and raises the promise to its ballot at once.
    pub(super) fn accepting(&mut self, key: &RowKey, ballot: Ballot, now_ms: u64) {
        let entry = self.raise(key, ballot, now_ms);
        invariant!(
            entry.promised == ballot,
            "an Accept must not break a promise: {ballot:?} for {key:?}"
        );
        invariant!(
            entry.pending.is_none(),
            "only one Accept may be pending for {key:?}"
        );
        entry.pending = Some(PendingAccept {
            ballot,
            fate: OnceCell::new(),
        });
        entry.tell_changed();
        // Evict only now, when `pending` protects this entry from eviction. Without the entry, the next Prepare could overlook
        // this Accept.
        self.evict_old_promises();
    }

    fn raise(&mut self, key: &RowKey, ballot: Ballot, now_ms: u64) -> &mut Entry {
        let forgotten = self.forgotten;
        let entry = self.entries.entry(key.clone()).or_insert_with(|| Entry {
            promised: forgotten,
            promised_ms: now_ms,
            withdrawn: Ballot::ZERO,
            pending: None,
            changed: OnceCell::new(),
        });
        entry.promised = entry.promised.max(ballot);
        entry.promised_ms = now_ms;
        entry
    }

    /// Records that an Accept is durable or has failed.
    pub(super) fn decided(&mut self, key: &RowKey, ballot: Ballot, done: &Result<(), EngineError>) {
        invariant!(
            self.slot(key, Ballot::ZERO).accepted == ballot,
            "an Accept must stay pending until it is decided: {ballot:?} for {key:?}"
        );
        let Some(entry) = self.entries.get_mut(key) else {
            return;
        };
        if let Some(pending) = entry.pending.take_if(|pending| pending.ballot == ballot)
            && let Some(fate) = pending.fate.get()
        {
            fate.send_replace(Some(done.clone()));
        }
        entry.tell_changed();
        let durable = if done.is_ok() { ballot } else { Ballot::ZERO };
        // Drop the entry, unless it has a promised or withdrawn ballot that would be lost. Without an entry, the key's promise is
        // the higher of two ballots: that of the stored row, and `forgotten`, the highest evicted promise.
        let promised = entry.promised;
        let highest = promised.max(entry.withdrawn);
        if entry.pending.is_none() && highest <= durable.max(self.forgotten) {
            self.entries.remove(key);
        }
        invariant!(
            self.slot(key, durable).promised >= promised,
            "dropping an entry must not lower the promise for {key:?}"
        );
    }

    fn evict_old_promises(&mut self) {
        if self.entries.len() <= ENTRIES_MAX {
            return;
        }
        let mut ages: Vec<u64> = self
            .entries
            .values()
            .map(|entry| entry.promised_ms)
            .collect();
        let middle = ages.len() / 2;
        let (_, median, _) = ages.select_nth_unstable(middle);
        let median = *median;
        let mut forgotten = self.forgotten;
        self.entries.retain(|_, entry| {
            let stays = entry.pending.is_some() || entry.promised_ms > median;
            if !stays {
                forgotten = forgotten.max(entry.promised);
            }
            stays
        });
        self.forgotten = forgotten;
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::hlc::Timestamp;
    use ringfort_ring::id::Incarnation;
    use ringfort_types::id::{BucketId, ObjectKey};

    fn key(n: u64) -> RowKey {
        RowKey::object(BucketId::SYSTEM, ObjectKey::parse(format!("k{n}")).unwrap())
    }

    fn ballot(ms: u64) -> Ballot {
        Ballot {
            time: Timestamp::from_ms(ms),
            incarnation: Incarnation([1; 16]),
        }
    }

    #[test]
    fn a_promise_is_forgotten_only_upwards() {
        let mut shard = Shard::default();
        for n in 0..10_000 {
            shard.promise(&key(n), ballot(n + 1), n);
        }
        assert!(shard.entries.len() <= ENTRIES_MAX + 1);
        for n in 0..10_000 {
            let slot = shard.slot(&key(n), Ballot::ZERO);
            assert!(slot.promised >= ballot(n + 1), "{n}");
        }
    }

    #[test]
    fn a_pending_accept_counts_as_accepted_but_not_as_durable() {
        let mut shard = Shard::default();
        shard.accepting(&key(1), ballot(5), 0);
        let slot = shard.slot(&key(1), ballot(2));
        assert_eq!(slot.accepted, ballot(5));
        assert_eq!(slot.promised, ballot(5));
        assert_eq!(slot.durable, ballot(2));
        shard.decided(&key(1), ballot(5), &Ok(()));
        assert!(shard.entries.is_empty());
    }

    #[test]
    fn an_accept_on_its_way_is_never_forgotten() {
        let mut shard = Shard::default();
        for n in 1..=512 {
            shard.promise(&key(n), ballot(1_000), 1_000);
        }
        // Add an entry with an earlier time, as if the clock had been set back. It looks the oldest, but must not be evicted
        // while it is pending.
        shard.accepting(&key(0), ballot(1_001), 1);
        assert!(shard.pending(&key(0)).is_some());
        assert_eq!(shard.slot(&key(0), Ballot::ZERO).accepted, ballot(1_001));
    }

    #[test]
    fn an_accept_that_arrives_before_the_first_look_is_heard() {
        let mut shard = Shard::default();
        shard.promise(&key(1), ballot(5), 0);
        let (changed, _) = shard.awaited(&key(1), Ballot::ZERO, 0, 20).unwrap();
        shard.accepting(&key(1), ballot(5), 0);
        let mut changed = std::pin::pin!(changed);
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(changed.as_mut().poll(&mut context).is_ready());
    }

    #[test]
    fn a_failed_accept_leaves_its_promise() {
        let mut shard = Shard::default();
        shard.accepting(&key(1), ballot(5), 0);
        let fate = shard.pending(&key(1)).unwrap();
        shard.decided(&key(1), ballot(5), &Err(EngineError::Full));
        assert!(matches!(*fate.borrow(), Some(Err(EngineError::Full))));
        let slot = shard.slot(&key(1), ballot(2));
        assert_eq!((slot.promised, slot.accepted), (ballot(5), ballot(2)));
    }
}
