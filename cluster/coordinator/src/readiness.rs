//! Decides whether a gateway should get traffic. No IO.
//!
//! An outage of nodes affects all gateways alike. If they all left the load balancer because of it, a partial outage would become
//! a total one. So a gateway leaves only if it can serve nothing, or if other gateways can serve more.

use std::time::Duration;
use tokio::time::Instant;

/// How long two processes may take to agree on which nodes are up.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);

/// Whether requests can be served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Readiness {
    /// Whether every partition for metadata or `STANDARD` chunks has a majority of its replicas available.
    pub is_ready: bool,
    /// Whether a load balancer should send requests here. This stays true if some partitions are down for all gateways alike.
    pub takes_traffic: bool,
    /// A sentence for operators that says what is missing, or that all is well.
    pub reason: String,
}

impl Readiness {
    pub(super) fn unready(reason: &str) -> Self {
        Self {
            is_ready: false,
            takes_traffic: false,
            reason: reason.to_owned(),
        }
    }
}

/// What one round of pings has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outage {
    /// Every partition for metadata or `STANDARD` chunks has a quorum.
    None,
    /// Some partitions lack a quorum, and no other gateway does better.
    Shared,
    /// Some partitions lack a quorum only because this gateway cannot reach nodes that are up. Another gateway reaches more.
    Local,
    /// The partition that holds the buckets and access keys cannot even be read, so no request can be authenticated.
    Catalog,
}

/// Decides from successive rounds of pings whether this gateway takes traffic.
///
/// A gateway that takes traffic ignores a brief `Outage::Local`. Gateways and control nodes notice a starting or stopping node at
/// different moments, so for a while any outage can look local. Reacting at once could take every gateway out of the load
/// balancer.
#[derive(Default)]
pub(super) struct TrafficGate {
    was_open: bool,
    /// The current outage, and since when.
    seen: Option<(Outage, Instant)>,
}

impl TrafficGate {
    /// Returns whether the gateway should get traffic.
    pub(super) fn observe(&mut self, outage: Outage, now: Instant) -> bool {
        self.seen.take_if(|(seen, _)| *seen != outage);
        let (_, since) = *self.seen.get_or_insert((outage, now));
        let has_settled = now >= since + SETTLES_WITHIN;
        let is_open = match outage {
            Outage::None => true,
            // A gateway that already takes traffic keeps doing so. Any other gateway waits a little first: if the whole cluster
            // is starting, the missing nodes are about to respond.
            Outage::Shared => self.was_open || has_settled,
            Outage::Local => self.was_open && !has_settled,
            Outage::Catalog => false,
        };
        self.was_open = is_open;
        is_open
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(rounds: &[(u64, Outage, bool)]) {
        let (mut gate, began) = (TrafficGate::default(), Instant::now());
        for &(second, outage, is_open) in rounds {
            let now = began + Duration::from_secs(second);
            assert_eq!(gate.observe(outage, now), is_open, "at {second} s");
        }
    }

    #[test]
    fn nodes_that_go_and_return_never_take_a_gateway_out() {
        check(&[
            (0, Outage::None, true),
            (1, Outage::Local, true),
            (6, Outage::Shared, true),
            (99, Outage::Shared, true),
            (100, Outage::Local, true),
        ]);
    }

    #[test]
    fn a_gateway_leaves_if_it_is_cut_off_or_lacks_the_catalog() {
        check(&[
            (0, Outage::None, true),
            (1, Outage::Local, true),
            (11, Outage::Local, false),
            (12, Outage::None, true),
            (13, Outage::Catalog, false),
        ]);
    }

    #[test]
    fn a_gateway_that_starts_during_an_outage_waits_a_little() {
        check(&[(0, Outage::Shared, false), (10, Outage::Shared, true)]);
    }
}
