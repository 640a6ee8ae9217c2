//! A gateway's request slots. Also counts who holds them, so that the health report can say who causes an overload. No IO.

use parking_lot::Mutex;
use ringfort_catalog::AccessKey;
use ringfort_wire::cause::FailureCause;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Requests are counted only while more than 1/`COUNTED_FROM` of the slots are taken. Ordinary load then pays nothing.
const COUNTED_FROM: usize = 8;
/// How long a description is reused. A gateway may refuse thousands of requests a second, and each would scan all callers.
const DESCRIBE_EVERY: Duration = Duration::from_secs(1);
/// Callers are counted in this many tables, so that requests rarely wait for each other.
const SHARDS: usize = 32;

/// Who has sent a request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Caller {
    /// A client that has shown no valid signature so far.
    Unsigned(Option<IpAddr>),
    Signed {
        account: String,
        key: String,
    },
}

/// The requests in progress, and their callers.
pub(crate) struct Occupancy {
    pub(crate) requests_max: usize,
    /// Not a semaphore, which takes a lock for each permit that comes back.
    taken: AtomicUsize,
    /// Notified when a slot comes back while none is free.
    freed: Notify,
    held: [Mutex<BTreeMap<Caller, usize>>; SHARDS],
    description: Mutex<Option<(Instant, String)>>,
}

/// A request's slot, released on drop.
pub(crate) struct RequestSlot(Arc<Occupancy>);

/// Counts one request until it is dropped.
pub(crate) struct Occupant {
    occupancy: Arc<Occupancy>,
    shard: usize,
    caller: Caller,
}

impl Occupancy {
    pub(crate) fn new(requests_max: usize) -> Arc<Self> {
        Arc::new(Self {
            requests_max,
            taken: AtomicUsize::new(0),
            freed: Notify::new(),
            held: Default::default(),
            description: Mutex::default(),
        })
    }

    /// Takes a slot, if one is free.
    pub(crate) fn take(self: &Arc<Self>) -> Option<RequestSlot> {
        let one_more = |taken| (taken < self.requests_max).then_some(taken + 1);
        self.taken.try_update(SeqCst, SeqCst, one_more).ok()?;
        Some(RequestSlot(Arc::clone(self)))
    }

    pub(crate) fn taken(&self) -> usize {
        self.taken.load(SeqCst)
    }

    /// Returns once a slot has been free, even if another request has taken it since.
    pub(crate) async fn until_free(&self) {
        // This future sees every notification from its creation on.
        let freed = self.freed.notified();
        if self.taken() == self.requests_max {
            freed.await;
        }
    }

    /// Counts a request that has taken a slot. Its random `id` picks the table. Returns `None` if the gateway is far from its limit.
    pub(crate) fn enter(self: &Arc<Self>, id: &str, client: Option<IpAddr>) -> Option<Occupant> {
        let is_counted = self.taken() > self.requests_max / COUNTED_FROM;
        let shard = id.bytes().map(usize::from).sum::<usize>() % SHARDS;
        is_counted.then(|| self.count(shard, Caller::Unsigned(client)))
    }

    fn count(self: &Arc<Self>, shard: usize, caller: Caller) -> Occupant {
        *self.held[shard].lock().entry(caller.clone()).or_default() += 1;
        Occupant {
            occupancy: Arc::clone(self),
            shard,
            caller,
        }
    }

    /// Names the limit, and the caller who uses most of it. This is for operators: a client must not learn about other tenants.
    pub(crate) fn describe(&self) -> String {
        let mut description = self.description.lock();
        description.take_if(|(at, _)| at.elapsed() >= DESCRIBE_EVERY);
        let (_, text) = description.get_or_insert_with(|| (Instant::now(), self.describe_now()));
        text.clone()
    }

    fn describe_now(&self) -> String {
        let limit = format!("{} ({})", FailureCause::Overload, self.requests_max);
        let mut held = BTreeMap::<Caller, usize>::new();
        for (caller, count) in self.held.iter().flat_map(|shard| shard.lock().clone()) {
            *held.entry(caller).or_default() += count;
        }
        let Some((caller, count)) = held.iter().max_by_key(|(_, count)| **count) else {
            return limit;
        };
        let caller = match caller {
            Caller::Unsigned(None) => "an unsigned client".to_owned(),
            Caller::Unsigned(Some(address)) => format!("an unsigned client at {address}"),
            Caller::Signed { account, key } => format!("the key {key} of the account {account}"),
        };
        format!("{limit}. The busiest caller is {caller}, with at least {count} of them")
    }
}

impl Drop for RequestSlot {
    fn drop(&mut self) {
        if self.0.taken.fetch_sub(1, SeqCst) == self.0.requests_max {
            self.0.freed.notify_waiters();
        }
    }
}

impl Occupant {
    /// Counts the request for the key that has signed it.
    pub(crate) fn identify(&mut self, key: &AccessKey) {
        let caller = Caller::Signed {
            account: key.owner.clone(),
            key: key.limit_holder().to_owned(),
        };
        *self = self.occupancy.count(self.shard, caller);
    }
}

impl Drop for Occupant {
    fn drop(&mut self) {
        let mut held = self.occupancy.held[self.shard].lock();
        match held.get_mut(&self.caller) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                held.remove(&self.caller);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_caller_with_most_requests_in_progress_is_named() {
        let occupancy = Occupancy::new(16);
        let enter = |id: u8, host| {
            let slot = occupancy.take();
            (
                occupancy.enter(&id.to_string(), Some([10, 0, 0, host].into())),
                slot,
            )
        };
        let first = [enter(15, 1), enter(14, 1)];
        assert!(first.iter().all(|(occupant, _)| occupant.is_none()));

        let many = [enter(13, 1), enter(12, 1), enter(11, 1)];
        let few = [enter(10, 2), enter(10, 2)];
        let said = occupancy.describe();
        assert!(said.contains("(16)") && said.contains("10.0.0.1, with at least 3"));
        assert_eq!(FailureCause::of(&said), Some(FailureCause::Overload));

        drop(many);
        tokio::time::advance(DESCRIBE_EVERY).await;
        assert!(occupancy.describe().contains("10.0.0.2, with at least 2"));
        drop(few);
        assert!(occupancy.held.iter().all(|shard| shard.lock().is_empty()));
    }

    #[tokio::test]
    async fn a_slot_that_comes_back_is_noticed_even_if_it_is_taken_again_at_once() {
        let occupancy = Occupancy::new(2);
        let (first, _second) = (occupancy.take(), occupancy.take());
        assert!(first.is_some() && occupancy.take().is_none());
        let mut free = std::pin::pin!(occupancy.until_free());
        assert!(futures_util::poll!(&mut free).is_pending());

        drop(first);
        let third = occupancy.take();
        assert!(third.is_some() && occupancy.taken() == 2);
        assert!(futures_util::poll!(&mut free).is_ready());
        assert!(futures_util::poll!(std::pin::pin!(occupancy.until_free())).is_pending());
    }
}
