//! Connection slots, and which connection is evicted when they run out.
//!
//! One connection too many evicts another, so that holding connections open cannot lock out a health check or a client with a
//! key. Strangers, who have not authenticated yet, go first, oldest first. But an eighth of the slots is left for newcomers to
//! authenticate in: while strangers hold no more than that, the longest idle connection of a known client goes instead.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use tokio::sync::Notify;

/// The slots of a listener.
pub struct Slots {
    /// Locked when a connection opens, authenticates or closes, but not for each request.
    table: Mutex<Table>,
    /// A logical clock: only the order of events matters here.
    clock: AtomicU64,
    freed: Notify,
}

/// A connection's slot, released on drop.
pub struct Slot {
    slots: Arc<Slots>,
    number: u64,
    holder: Arc<Holder>,
}

/// A request in progress: its connection is not idle.
pub struct Busy(Arc<Slot>);

struct Table {
    slots_max: usize,
    /// In order of arrival.
    holders: BTreeMap<u64, Arc<Holder>>,
    strangers: usize,
}

#[derive(Default)]
struct Holder {
    /// Changes only while the table is locked.
    is_known: AtomicBool,
    under_way: AtomicUsize,
    idle_since: AtomicU64,
    taken: Notify,
}

impl Slots {
    /// Creates a listener's slots, all free.
    pub fn new(slots_max: usize) -> Arc<Self> {
        Arc::new(Self {
            table: Mutex::new(Table {
                slots_max,
                holders: BTreeMap::new(),
                strangers: 0,
            }),
            clock: AtomicU64::new(0),
            freed: Notify::new(),
        })
    }

    /// A slot for a stranger. Waits only while known clients are busy on all slots. One caller at a time.
    pub async fn take(self: &Arc<Self>) -> Arc<Slot> {
        loop {
            let number = self.tick();
            let holder = self.table.lock().take(number);
            if let Some(holder) = holder {
                return Arc::new(Slot {
                    slots: Arc::clone(self),
                    number,
                    holder,
                });
            }
            self.freed.notified().await;
        }
    }

    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, SeqCst)
    }
}

impl Slot {
    /// How many connections its listener has.
    pub fn open_connections(&self) -> usize {
        self.slots.table.lock().holders.len()
    }

    /// Records that the client has proved that it holds a key.
    pub fn prove(&self) {
        if self.holder.is_known() {
            return;
        }
        let mut table = self.slots.table.lock();
        if table.holders.contains_key(&self.number) && !self.holder.is_known.swap(true, SeqCst) {
            table.strangers -= 1;
        }
    }

    /// Marks a request as in progress until the result is dropped.
    pub fn busy(self: &Arc<Self>) -> Busy {
        self.holder.under_way.fetch_add(1, SeqCst);
        Busy(Arc::clone(self))
    }

    /// Returns when another connection has taken the slot: this one is over.
    pub async fn taken(&self) {
        self.holder.taken.notified().await;
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let Slot { slots, holder, .. } = &*self.0;
        holder.idle_since.store(slots.tick(), SeqCst);
        holder.under_way.fetch_sub(1, SeqCst);
        slots.freed.notify_one();
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.table.lock().remove(self.number);
        self.slots.freed.notify_one();
    }
}

impl Holder {
    fn is_known(&self) -> bool {
        self.is_known.load(SeqCst)
    }
}

impl Table {
    /// Takes a free slot or evicts a connection; `None`: none can be evicted.
    fn take(&mut self, now: u64) -> Option<Arc<Holder>> {
        if self.holders.len() >= self.slots_max {
            let number = self.pick_victim()?;
            let holder = self.remove(number)?;
            // The notification is kept if it is not waiting yet.
            holder.taken.notify_one();
        }
        self.strangers += 1;
        let holder = Arc::new(Holder {
            idle_since: now.into(),
            ..Holder::default()
        });
        self.holders.insert(now, Arc::clone(&holder));
        Some(holder)
    }

    fn pick_victim(&self) -> Option<u64> {
        let stranger = || {
            let mut strangers = self.holders.iter().filter(|(_, it)| !it.is_known());
            strangers.next().map(|(number, _)| *number)
        };
        let idle = || {
            self.holders
                .iter()
                .filter(|(_, it)| it.is_known() && it.under_way.load(SeqCst) == 0)
                .min_by_key(|(_, it)| it.idle_since.load(SeqCst))
                .map(|(number, _)| *number)
        };
        match self.strangers > self.slots_max / 8 {
            true => stranger(),
            false => idle().or_else(stranger),
        }
    }

    fn remove(&mut self, number: u64) -> Option<Arc<Holder>> {
        let holder = self.holders.remove(&number)?;
        if !holder.is_known() {
            self.strangers -= 1;
        }
        Some(holder)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    async fn take(slots: &Arc<Slots>, count: usize) -> Vec<Arc<Slot>> {
        let mut taken = Vec::new();
        for _ in 0..count {
            taken.push(slots.take().await);
        }
        taken
    }

    /// Which of them have lost their slot.
    fn gone(held: &[Arc<Slot>]) -> Vec<usize> {
        let is_gone = |slot: &Arc<Slot>| slot.taken().now_or_never().is_some();
        (0..held.len()).filter(|n| is_gone(&held[*n])).collect()
    }

    #[tokio::test]
    async fn strangers_make_room_and_never_a_client_that_is_known() {
        let slots = Slots::new(16);
        let known = take(&slots, 8).await;
        known.iter().for_each(|slot| slot.prove());
        let strangers = take(&slots, 8).await;
        let newcomers = take(&slots, 3).await;
        assert_eq!(gone(&strangers), [0, 1, 2]);
        assert!(gone(&known).is_empty() && gone(&newcomers).is_empty());
    }

    #[tokio::test]
    async fn newcomers_do_not_chase_each_other_out_before_they_can_prove_themselves() {
        let slots = Slots::new(16);
        let known = take(&slots, 16).await;
        known.iter().for_each(|slot| slot.prove());
        // The first is busy, the second was lately.
        let _busy = known[0].busy();
        drop(known[1].busy());
        let newcomers = take(&slots, 3).await;
        assert_eq!(gone(&known), [2, 3, 4]);
        assert!(gone(&newcomers).is_empty());
        let more = take(&slots, 2).await;
        assert_eq!(gone(&newcomers), [0, 1]);
        assert!(gone(&more).is_empty());
    }

    #[tokio::test]
    async fn where_all_are_busy_a_newcomer_waits_for_the_first_that_is_not() {
        let slots = Slots::new(2);
        let known = take(&slots, 2).await;
        known.iter().for_each(|slot| slot.prove());
        let busy: Vec<Busy> = known.iter().map(|slot| slot.busy()).collect();
        let late = slots.take();
        tokio::pin!(late);
        assert!(futures_util::poll!(&mut late).is_pending());
        drop(busy);
        let _late = late.await;
        assert_eq!(gone(&known).len(), 1);
    }

    #[tokio::test]
    async fn a_known_clients_request_does_not_lock_the_table() {
        let slots = Slots::new(1);
        let slot = slots.take().await;
        slot.prove();
        let table = slots.table.lock();
        let busy = slot.busy();
        slot.prove();
        assert_eq!(table.pick_victim(), None);
        drop(busy);
        assert_eq!(table.pick_victim(), Some(slot.number));
    }

    #[tokio::test]
    async fn a_place_is_given_back() {
        let slots = Slots::new(1);
        drop(slots.take().await);
        let first = slots.take().await;
        let second = slots.take().await;
        assert_eq!(gone(&[Arc::clone(&first)]), [0]);
        // It has no slot any more that it could give back.
        drop(first);
        assert_eq!(slots.table.lock().holders.len(), 1);
        assert!(gone(&[second]).is_empty());
    }
}
