//! Decides how fast background work may go. Pure: times are elapsed since any fixed moment.
//!
//! Work has a *limit*, which always holds, and a *floor*, to which it slows down while clients are active. No load pushes it below
//! the floor, so it always ends. Rebuilds and moves yield only to *busy* clients, and as far as [`crate::headroom`] decides.

use ringfort_ring::rate::{Meter, Rate};
use ringfort_wire::message::{TRAFFIC_INTERVAL_MS, TrafficCounts, TrafficHistory};
use std::time::Duration;

/// Less than both of these in one interval of traffic is a monitor's probes, which must not slow any work down.
const ACTIVE_REQUESTS: u64 = 10;
const ACTIVE_BYTES: u64 = 2 << 20;
/// Up to so many requests in one interval are a trickle. Each MiB of their bodies counts as one more.
const TRICKLE_REQUESTS: u64 = 50;
/// With more requests than this in flight, clients may send few only because the store is slow.
const TRICKLE_IN_FLIGHT: f64 = 2.0;
/// Clients count as active for this long after a report. That bridges one report that is lost.
const ACTIVE_FOR: Duration = Duration::from_millis(TRAFFIC_INTERVAL_MS * 5 / 2);

/// How far ahead of the limit a burst after a pause may be.
const LIMIT_BURST: Duration = Duration::from_millis(250);
/// Clients would feel a burst, so this only makes up for timers that fire late.
pub(crate) const FLOOR_BURST: Duration = Duration::from_millis(4);

/// Whether an interval's traffic is more than a trickle.
pub(crate) fn is_busy(counts: &TrafficCounts) -> bool {
    let mib = counts.bytes_received.saturating_add(counts.bytes_sent) >> 20;
    // The median ignores the odd request that stays open for minutes.
    let time_ms = counts.percentile_ms(50).unwrap_or(0.0) * counts.requests() as f64;
    let is_backed_up = time_ms > TRICKLE_IN_FLIGHT * TRAFFIC_INTERVAL_MS as f64;
    counts.requests() + mib > TRICKLE_REQUESTS || is_backed_up
}

/// Whether clients are active anywhere in the cluster.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    until: Duration,
    busy_until: Duration,
    was_asked: bool,
}

impl Activity {
    /// Returns whether this traffic counts.
    pub(crate) fn note(&mut self, now: Duration, counts: &TrafficCounts) -> bool {
        let bytes = counts.bytes_received.saturating_add(counts.bytes_sent);
        let is_active = counts.requests() >= ACTIVE_REQUESTS || bytes >= ACTIVE_BYTES;
        if is_active {
            self.until = now + ACTIVE_FOR;
        }
        if is_active && is_busy(counts) {
            self.busy_until = self.until;
        }
        is_active
    }

    /// The reports of the interval that has just ended may still be on their way, so the one before it counts too.
    pub(crate) fn note_history(&mut self, now: Duration, history: &TrafficHistory, now_ms: u64) {
        let current = now_ms / TRAFFIC_INTERVAL_MS;
        for (_, counts) in history.0.range(current.saturating_sub(2)..) {
            self.note(now, counts);
        }
    }

    pub(crate) fn ask(&mut self, now: Duration) -> bool {
        self.was_asked = true;
        self.is_active(now)
    }

    pub(crate) fn is_active(&self, now: Duration) -> bool {
        now < self.until
    }

    pub(crate) fn is_busy(&self, now: Duration) -> bool {
        now < self.busy_until
    }

    /// Whether any work has asked since the last call.
    pub(crate) fn take_asked(&mut self) -> bool {
        std::mem::take(&mut self.was_asked)
    }
}

/// The limit and the floor of one kind of work.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    limit: Option<(Rate, Meter)>,
    floor: Option<(Rate, Meter)>,
}

impl Pace {
    pub(crate) fn set_limit(&mut self, bytes_per_s: u64) {
        self.limit = Some((Rate::new(bytes_per_s, LIMIT_BURST), Meter::default()));
    }

    pub(crate) fn set_floor(&mut self, bytes_per_s: u64) {
        self.floor = Some((Rate::new(bytes_per_s, FLOOR_BURST), Meter::default()));
    }

    /// Charges bytes, and returns how long it takes until they are within the limit.
    pub(crate) fn charge_limit(&mut self, now: Duration, bytes: u64) -> Duration {
        self.limit.as_mut().map_or(Duration::ZERO, |(rate, meter)| {
            let turn = meter.take(*rate, now, bytes);
            meter.wait(turn, *rate, now)
        })
    }

    /// Charges a piece of work, and returns how long it has to wait. It waits only for the pieces before it, so that it runs within
    /// its own share of time: pieces begin evenly spaced, and a single worker reaches the floor too.
    pub(crate) fn charge_floor(&mut self, now: Duration, bytes: u64, is_active: bool) -> Duration {
        let floor = self.floor.as_mut().filter(|_| is_active);
        floor.map_or(Duration::ZERO, |(rate, meter)| {
            let earlier = meter.take(*rate, now, 0);
            meter.take(*rate, now, bytes);
            meter.wait(earlier, *rate, now)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(5);

    fn traffic(requests: u32, bytes_sent: u64) -> TrafficCounts {
        let mut counts = TrafficCounts {
            bytes_sent,
            ..TrafficCounts::default()
        };
        counts.latencies[3] = requests;
        counts
    }

    #[test]
    fn clients_are_active_for_a_while_but_a_probe_is_no_client() {
        for (requests, bytes, is_active) in [(9, 9_000, false), (10, 0, true), (1, 2 << 20, true)] {
            let mut activity = Activity::default();
            activity.note(NOW, &traffic(requests, bytes));
            assert_eq!(activity.ask(NOW + Duration::from_secs(4)), is_active);
            assert!(!activity.ask(NOW + Duration::from_secs(5)));
        }
    }

    #[test]
    fn only_the_end_of_a_history_counts() {
        for (interval, is_active) in [(97, false), (98, true), (101, true)] {
            let mut activity = Activity::default();
            let history = TrafficHistory([(interval, traffic(50, 0))].into());
            activity.note_history(NOW, &history, 100 * TRAFFIC_INTERVAL_MS);
            assert_eq!(activity.is_active(NOW), is_active);
        }
    }

    #[test]
    fn what_is_taken_beyond_the_burst_is_waited_for() {
        let mut pace = Pace::default();
        pace.set_limit(1_000_000);
        assert_eq!(pace.charge_limit(NOW, 250_000), Duration::ZERO);
        assert_eq!(pace.charge_limit(NOW, 500_000), Duration::from_millis(500));
        let later = NOW + Duration::from_secs(60);
        assert_eq!(pace.charge_limit(later, 100_000), Duration::ZERO);
    }

    #[test]
    fn pieces_are_spaced_only_while_clients_are_active() {
        let mut pace = Pace::default();
        pace.set_floor(1_000_000);
        let waits = [false, false, true, true, true, false]
            .map(|is_active| pace.charge_floor(NOW, 100_000, is_active).as_millis());
        assert_eq!(waits, [0, 0, 0, 96, 196, 0]);
    }
}
