//! Counts who holds a gateway's request slots, so that the health report can say who causes an overload. No IO.

use parking_lot::Mutex;
use ringfort_catalog::AccessKey;
use ringfort_wire::cause::FailureCause;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Requests are counted only while more than 1/`COUNTED_FROM` of the slots are taken. Ordinary load then pays nothing.
const COUNTED_FROM: usize = 8;
/// How long a description is reused. A gateway may refuse thousands of requests a second, and each would scan all callers.
const DESCRIBE_EVERY: Duration = Duration::from_secs(1);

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

/// The callers of the requests in progress.
pub(crate) struct Occupancy {
    requests_max: usize,
    held: Mutex<BTreeMap<Caller, usize>>,
    description: Mutex<Option<(Instant, String)>>,
}

/// Counts one request until it is dropped.
pub(crate) struct Occupant {
    occupancy: Arc<Occupancy>,
    caller: Caller,
}

impl Occupancy {
    pub(crate) fn new(requests_max: usize) -> Arc<Self> {
        Arc::new(Self {
            requests_max,
            held: Mutex::default(),
            description: Mutex::default(),
        })
    }

    /// Counts a request that has taken a slot and left `free` others. Returns `None` if the gateway is far from its limit.
    pub(crate) fn enter(self: &Arc<Self>, free: usize, client: Option<IpAddr>) -> Option<Occupant> {
        let taken = self.requests_max.saturating_sub(free);
        (taken > self.requests_max / COUNTED_FROM).then(|| self.count(Caller::Unsigned(client)))
    }

    fn count(self: &Arc<Self>, caller: Caller) -> Occupant {
        *self.held.lock().entry(caller.clone()).or_default() += 1;
        Occupant {
            occupancy: Arc::clone(self),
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
        let held = self.held.lock();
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

impl Occupant {
    /// Counts the request for the key that has signed it.
    pub(crate) fn identify(&mut self, key: &AccessKey) {
        *self = self.occupancy.count(Caller::Signed {
            account: key.owner.clone(),
            key: key.limit_holder().to_owned(),
        });
    }
}

impl Drop for Occupant {
    fn drop(&mut self) {
        let mut held = self.occupancy.held.lock();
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
        let enter = |free, host| occupancy.enter(free, Some([10, 0, 0, host].into()));
        assert!(enter(14, 1).is_none());

        let many = [enter(13, 1), enter(12, 1), enter(11, 1)];
        let few = [enter(10, 2), enter(9, 2)];
        let said = occupancy.describe();
        assert!(said.contains("(16)") && said.contains("10.0.0.1, with at least 3"));
        assert_eq!(FailureCause::of(&said), Some(FailureCause::Overload));

        drop(many);
        tokio::time::advance(DESCRIBE_EVERY).await;
        assert!(occupancy.describe().contains("10.0.0.2, with at least 2"));
        drop(few);
        assert!(occupancy.held.lock().is_empty());
    }
}
