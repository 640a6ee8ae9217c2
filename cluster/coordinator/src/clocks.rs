//! Estimates the current time from the clocks of a key's replicas (docs/internals/design/clocks.md). Retention and expiry count
//! from the date of a write, so a single wrong clock must not decide that date.
//!
//! The timestamp in the write's Paxos ballot would not do. It can be too early, because replicas accept a ballot that is behind
//! their clocks. It can also be too late: to exceed a ballot that a fast clock has left on the replicas, a writer must use a
//! timestamp in the future.
//!
//! Nodes report their clocks in reply to the regular pings. A write sends extra pings only if those replies are old, or if our
//! own clock has been set since.

use crate::propose::STRAGGLER;
use crate::view::Place;
use crate::{BucketRef, Coordinator};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use ringfort_ring::id::{NodeId, Shard};
use ringfort_ring::quorum::{QuorumRule, Replica};
use ringfort_wire::error::CallError;
use ringfort_wire::locks::RwLock;
use ringfort_wire::message::{PingReply, PingRequest};
use std::collections::BTreeMap;
use tokio::time::{Instant, timeout_at};

/// The largest difference at which two clocks still count as agreeing.
const TOLERANCE_MS: u64 = 500;
/// How long a sample of a node's clock stays valid. This spans several rounds of pings.
const SAMPLE_LIFETIME_MS: u64 = 5_000;

/// The true time lies within these bounds, unless the clocks of a majority of the replicas are wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockBounds {
    /// The lower bound, in milliseconds since 1970. A majority of the replicas' clocks show this time or later.
    earliest_ms: u64,
    /// The upper bound. A majority of the replicas' clocks show this time or earlier.
    latest_ms: u64,
}

impl ClockBounds {
    /// Bounds that allow any time, for when no replica was asked.
    pub const UNKNOWN: Self = Self {
        earliest_ms: 0,
        latest_ms: u64::MAX,
    };

    /// Combines each replica's clock bounds into bounds that hold for a majority. Returns `None` if `clocks` does not cover a
    /// majority.
    fn of_majority(rule: &QuorumRule, clocks: &[(Replica, Self)]) -> Option<Self> {
        let most = |is_so: &dyn Fn(&Self) -> bool| {
            rule.holds(|replica| clocks.iter().any(|(of, it)| *of == replica && is_so(it)))
        };
        let earliest = clocks.iter().map(|(_, it)| it.earliest_ms);
        let latest = clocks.iter().map(|(_, it)| it.latest_ms);
        Some(Self {
            earliest_ms: earliest
                .filter(|ms| most(&|it| it.earliest_ms >= *ms))
                .max()?,
            latest_ms: latest.filter(|ms| most(&|it| it.latest_ms <= *ms)).min()?,
        })
    }

    /// Returns `time_ms` if it is within the bounds, give or take the tolerance. Otherwise returns the nearest bound.
    pub(crate) fn correct(self, time_ms: u64) -> u64 {
        let nearest_ms = time_ms.min(self.latest_ms).max(self.earliest_ms);
        if nearest_ms.abs_diff(time_ms) > TOLERANCE_MS {
            nearest_ms
        } else {
            time_ms
        }
    }

    /// Whether a majority of the replicas' clocks have reached `time_ms`, give or take the tolerance.
    pub(crate) fn has_reached(self, time_ms: u64) -> bool {
        time_ms <= self.earliest_ms.saturating_add(TOLERANCE_MS)
    }

    fn is_tight(self) -> bool {
        self.latest_ms.saturating_sub(self.earliest_ms) <= TOLERANCE_MS
    }
}

/// The last sample of each node's clock.
#[derive(Default)]
pub(crate) struct ClockSamples(RwLock<BTreeMap<NodeId, Sample>>);

/// What a node's clock showed at some instant between `sent` and `received`.
struct Sample {
    clock_ms: u64,
    sent: Instant,
    received: Instant,
    /// This process's clock at `sent`.
    own_ms: u64,
}

impl Sample {
    fn bounds(&self, now: Instant) -> ClockBounds {
        ClockBounds {
            earliest_ms: self.clock_ms.saturating_add(elapsed_ms(self.received, now)),
            latest_ms: self.clock_ms.saturating_add(elapsed_ms(self.sent, now)),
        }
    }

    /// Whether this sample of a node's clock is still valid. A sample expires with age.
    ///
    /// It also expires when our own clock jumps, because the node's clock may have been adjusted at the same time.
    fn is_current(&self, now: Instant, own_ms: u64) -> bool {
        let age_ms = elapsed_ms(self.sent, now);
        let step_ms = own_ms.abs_diff(self.own_ms.saturating_add(age_ms));
        age_ms <= SAMPLE_LIFETIME_MS && step_ms <= TOLERANCE_MS
    }
}

fn elapsed_ms(from: Instant, to: Instant) -> u64 {
    u64::try_from(to.saturating_duration_since(from).as_millis()).unwrap_or(u64::MAX)
}

impl Coordinator {
    /// Pings a node, and keeps a sample of its clock.
    pub(crate) async fn ping(&self, node: NodeId) -> Result<PingReply, CallError> {
        let sent = Instant::now();
        let own_ms = self.environment().now_ms();
        let reply = self.ask_node(node, PingRequest {}).await?;
        let sample = Sample {
            clock_ms: reply.clock_ms,
            sent,
            received: Instant::now(),
            own_ms,
        };
        let mut samples = self.inner.clocks.0.write();
        if samples.get(&node).is_none_or(|known| known.sent <= sent) {
            samples.insert(node, sample);
        }
        Ok(reply)
    }

    /// Returns the time by the clocks of a partition's replicas, and pings them if necessary. Returns `None` if no majority
    /// reports its time before the deadline.
    pub(crate) async fn clock_bounds(
        &self,
        place: &Place,
        mut deadline: Instant,
    ) -> Option<ClockBounds> {
        let recipients = place.recipients();
        let mut asked = None;
        let mut pings = FuturesUnordered::new();
        loop {
            let (clocks, is_complete) = self.sampled_clocks(&recipients, asked);
            let bounds = ClockBounds::of_majority(&place.rule, &clocks);
            match bounds {
                Some(bounds) if bounds.is_tight() || is_complete => return Some(bounds),
                // The clocks seen so far disagree. Wait briefly for the remaining replicas, which can break the tie.
                Some(_) => deadline = deadline.min(Instant::now() + STRAGGLER),
                None => {}
            }

            if asked.is_none() {
                asked = Some(Instant::now());
                for (_, node) in &recipients {
                    pings.push(self.ping(*node));
                }
            }
            if !matches!(timeout_at(deadline, pings.next()).await, Ok(Some(_))) {
                return bounds;
            }
        }
    }

    /// Returns how far this process's clock is ahead of the cluster's time, or 0 if the two agree.
    ///
    /// The cluster's time comes from the replicas of the system bucket. Returns `None` if no majority of them has answered a
    /// recent ping.
    pub fn clock_ahead_ms(&self) -> Option<i64> {
        let place = self.view()?.place_shard(BucketRef::SYSTEM, Shard(0))?;
        let own_ms = self.environment().now_ms();
        let (clocks, _) = self.sampled_clocks(&place.recipients(), None);
        let theirs_ms = ClockBounds::of_majority(&place.rule, &clocks)?.correct(own_ms);
        i64::try_from(i128::from(own_ms) - i128::from(theirs_ms)).ok()
    }

    /// Returns the clock of each recipient that has a usable sample. A sample is usable if it is still valid, or was taken at or
    /// after the time `asked`.
    ///
    /// The boolean says whether the list is complete. Recipients that are known to be unresponsive may be missing from a complete
    /// list.
    fn sampled_clocks(
        &self,
        recipients: &[(Replica, NodeId)],
        asked: Option<Instant>,
    ) -> (Vec<(Replica, ClockBounds)>, bool) {
        let now = Instant::now();
        let own_ms = self.environment().now_ms();
        let is_usable =
            |it: &&Sample| it.is_current(now, own_ms) || asked.is_some_and(|at| it.sent >= at);
        let samples = self.inner.clocks.0.read();
        let mut clocks = Vec::new();
        let mut is_complete = true;
        for (replica, node) in recipients {
            match samples.get(node).filter(is_usable) {
                Some(sample) => clocks.push((*replica, sample.bounds(now))),
                None => is_complete &= self.inner.health.is_suspect(*node),
            }
        }
        (clocks, is_complete)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::id::{DiskId, Epoch};

    const SLOW: u64 = 10_000;
    const RIGHT: u64 = 50_000;
    const FAST: u64 = 90_000;

    /// Returns the bounds for three replicas, of which only the first `clocks_ms.len()` answer.
    fn bounds(clocks_ms: &[u64]) -> Option<ClockBounds> {
        let replicas = [1, 2, 3].map(|n| Replica {
            disk: DiskId([n; 16]),
            joined: Epoch(1),
        });
        let clocks = clocks_ms.iter().map(|ms| ClockBounds {
            earliest_ms: *ms,
            latest_ms: *ms,
        });
        let clocks: Vec<_> = replicas.into_iter().zip(clocks).collect();
        ClockBounds::of_majority(&QuorumRule::stable(replicas.to_vec()), &clocks)
    }

    #[test]
    fn one_wrong_machine_changes_no_date() {
        for wrong in [SLOW, FAST] {
            let date = |own, clocks: &[u64]| bounds(clocks).unwrap().correct(own);
            assert_eq!(date(wrong, &[RIGHT, RIGHT]), RIGHT);
            assert_eq!(date(wrong, &[wrong, RIGHT, RIGHT]), RIGHT);
            assert_eq!(date(RIGHT, &[wrong, RIGHT]), RIGHT);
        }
    }

    #[test]
    fn a_time_has_come_only_when_a_majority_says_so() {
        assert_eq!(bounds(&[FAST]), None);
        assert!(!bounds(&[FAST, RIGHT]).unwrap().has_reached(FAST));
        assert!(bounds(&[SLOW, RIGHT, FAST]).unwrap().has_reached(RIGHT));
        assert!(!ClockBounds::UNKNOWN.has_reached(SLOW));
    }
}
