//! Connection slots, and which connection is evicted when they run out.
//!
//! One connection too many evicts another, so that holding connections open cannot lock out a health check or a client with a
//! key. Strangers, who have not authenticated yet, go first, oldest first. But an eighth of the slots is left for newcomers to
//! authenticate in: while strangers hold no more than that, the longest idle connection of a known client goes instead.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Notify;

/// The slots of a listener.
pub struct Slots {
    table: Mutex<Table>,
    freed: Notify,
}

/// A connection's slot, released on drop.
pub struct Slot {
    slots: Arc<Slots>,
    number: u64,
    taken: Arc<Notify>,
}

/// A request in progress: its connection is not idle.
pub struct Busy(Arc<Slot>);

struct Table {
    slots_max: usize,
    /// A logical clock: only the order of events matters here.
    clock: u64,
    /// In order of arrival.
    holders: BTreeMap<u64, Holder>,
    strangers: usize,
}

struct Holder {
    is_known: bool,
    under_way: usize,
    idle_since: u64,
    taken: Arc<Notify>,
}

impl Slots {
    /// Creates a listener's slots, all free.
    #[must_use]
    pub fn new(slots_max: usize) -> Arc<Self> {
        Arc::new(Self {
            table: Mutex::new(Table {
                slots_max,
                clock: 0,
                holders: BTreeMap::new(),
                strangers: 0,
            }),
            freed: Notify::new(),
        })
    }

    /// A slot for a stranger. Waits only while known clients are busy on all slots. One caller at a time.
    pub async fn take(self: &Arc<Self>) -> Arc<Slot> {
        loop {
            let taken = self.table.lock().take();
            if let Some((number, taken)) = taken {
                return Arc::new(Slot {
                    slots: Arc::clone(self),
                    number,
                    taken,
                });
            }
            self.freed.notified().await;
        }
    }

    fn change(&self, number: u64, change: impl FnOnce(&mut Holder, u64)) {
        let mut table = self.table.lock();
        table.clock += 1;
        let now = table.clock;
        if let Some(holder) = table.holders.get_mut(&number) {
            change(holder, now);
        }
        drop(table);
        self.freed.notify_one();
    }
}

impl Slot {
    /// How many connections its listener has.
    #[must_use]
    pub fn open_connections(&self) -> usize {
        self.slots.table.lock().holders.len()
    }

    /// Records that the client has proved that it holds a key.
    pub fn prove(&self) {
        let mut table = self.slots.table.lock();
        if let Some(holder) = table.holders.get_mut(&self.number)
            && !holder.is_known
        {
            holder.is_known = true;
            table.strangers -= 1;
        }
    }

    /// Marks a request as in progress until the result is dropped.
    #[must_use]
    pub fn busy(self: &Arc<Self>) -> Busy {
        self.slots
            .change(self.number, |holder, _| holder.under_way += 1);
        Busy(Arc::clone(self))
    }

    /// Returns when another connection has taken the slot: this one is over.
    pub async fn taken(&self) {
        self.taken.notified().await;
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.slots.change(self.0.number, |holder, now| {
            holder.under_way -= 1;
            holder.idle_since = now;
        });
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.table.lock().remove(self.number);
        self.slots.freed.notify_one();
    }
}

impl Table {
    /// Takes a free slot or evicts a connection; `None`: none can be evicted.
    fn take(&mut self) -> Option<(u64, Arc<Notify>)> {
        if self.holders.len() >= self.slots_max {
            let number = self.pick_victim()?;
            let holder = self.remove(number)?;
            // The notification is kept if it is not waiting yet.
            holder.taken.notify_one();
        }
        self.clock += 1;
        let taken = Arc::new(Notify::new());
        self.strangers += 1;
        self.holders.insert(
            self.clock,
            Holder {
                is_known: false,
                under_way: 0,
                idle_since: self.clock,
                taken: Arc::clone(&taken),
            },
        );
        Some((self.clock, taken))
    }

    fn pick_victim(&self) -> Option<u64> {
        let stranger = || {
            let mut strangers = self.holders.iter().filter(|(_, it)| !it.is_known);
            strangers.next().map(|(number, _)| *number)
        };
        let idle = || {
            self.holders
                .iter()
                .filter(|(_, it)| it.is_known && it.under_way == 0)
                .min_by_key(|(_, it)| it.idle_since)
                .map(|(number, _)| *number)
        };
        match self.strangers > self.slots_max / 8 {
            true => stranger(),
            false => idle().or_else(stranger),
        }
    }

    fn remove(&mut self, number: u64) -> Option<Holder> {
        let holder = self.holders.remove(&number)?;
        if !holder.is_known {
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
