//! Finds how fast rebuilds and moves may copy beside busy clients, from the latencies in the gateways' traffic reports. Pure.
//!
//! All nodes pause their copying at the start of each minute. The latencies during that pause are the *baseline*. In the rest of
//! the minute, the rate grows while latencies stay near the baseline, and halves when they do not. Without evidence, it is the floor.

#[cfg(test)]
mod tests;

use crate::pace::is_busy;
use ringfort_wire::message::{TRAFFIC_INTERVAL_MS, TrafficCounts, TrafficHistory};
use std::time::Duration;

/// The intervals of traffic from one pause to the next.
const CYCLE_INTERVALS: u64 = 30;
/// Queues drain in the first interval of a pause, and the second is the baseline.
const PAUSE_INTERVALS: u64 = 2;
/// How long after the end of an interval its reports have normally arrived.
const REPORT_DELAY_MS: u64 = 250;
/// Copying may delay one in so many requests, which leaves the p99 alone.
const REQUESTS_PER_DELAY: u64 = 200;
/// If all requests of an interval together took less than this, clients hardly wait for the store.
const NEGLIGIBLE_TIME: Duration = Duration::from_millis(TRAFFIC_INTERVAL_MS / 8);

/// The controller for one kind of copying into one node. Rates are in bytes per second.
#[derive(Debug)]
pub(crate) struct Headroom {
    floor: u64,
    rate: u64,
    /// The interval that is judged next.
    interval: u64,
    /// The bytes that were charged during it.
    used_bytes: u64,
    ceiling: Option<Ceiling>,
}

/// Keeps the rate below one that has delayed clients, until those delays are a small share of all requests.
#[derive(Clone, Copy, Debug)]
struct Ceiling {
    rate: u64,
    intervals_left: u64,
}

impl Headroom {
    /// Over a whole minute, the rate is at least `floor`.
    pub(crate) fn new(floor: u64) -> Self {
        let paused = floor / (CYCLE_INTERVALS - PAUSE_INTERVALS) * PAUSE_INTERVALS;
        let floor = floor.saturating_add(paused);
        Self {
            floor,
            rate: floor,
            interval: 0,
            used_bytes: 0,
            ceiling: None,
        }
    }

    /// Notes that work has used the rate.
    pub(crate) fn charge(&mut self, bytes: u64) {
        self.used_bytes = self.used_bytes.saturating_add(bytes);
    }

    /// Returns the rate at this time of the wall clock. It is 0 during a pause.
    pub(crate) fn rate(&mut self, now_ms: u64, history: &TrafficHistory) -> u64 {
        let interval = now_ms.saturating_sub(REPORT_DELAY_MS) / TRAFFIC_INTERVAL_MS;
        if interval != self.interval {
            // After a gap, the rate describes other work and other clients.
            if interval != self.interval + 1 {
                self.rate = self.floor;
            } else if !is_pause(self.interval) {
                self.rate = self.next_rate(history).unwrap_or(0).max(self.floor);
            }
            self.interval = interval;
            self.used_bytes = 0;
        }
        match is_pause(now_ms / TRAFFIC_INTERVAL_MS) {
            true => 0,
            false => self.rate,
        }
    }

    /// Judges the interval that has ended. Returns `None` if its report or a baseline is missing.
    fn next_rate(&mut self, history: &TrafficHistory) -> Option<u64> {
        self.ceiling = self.ceiling.and_then(|ceiling| {
            Some(Ceiling {
                intervals_left: ceiling.intervals_left.checked_sub(1)?,
                ..ceiling
            })
        });

        let counts = history.0.get(&self.interval)?;
        let delays = baselines(history, self.interval).map(|it| count_delayed(counts, it));
        let delayed = match counts.total_time() < NEGLIGIBLE_TIME {
            true => 0,
            false => delays.max()?,
        };
        let tolerated = (counts.requests() / REQUESTS_PER_DELAY).max(1);
        if delayed > tolerated {
            // Delays at the floor or under a ceiling often have another cause, so they have no lasting effect.
            if self.ceiling.is_none() && self.rate > self.floor {
                self.ceiling = Some(Ceiling {
                    rate: self.rate / 4 * 3,
                    intervals_left: delayed * REQUESTS_PER_DELAY / counts.requests(),
                });
            }
            return Some(self.rate / 2);
        }

        let is_used = self.used_bytes / (TRAFFIC_INTERVAL_MS / 1_000) >= self.rate / 4 * 3;
        let growth = if is_used { self.rate / 4 } else { 0 };
        let ceiling = self.ceiling.map_or(u64::MAX, |it| it.rate);
        Some(self.rate.saturating_add(growth).min(ceiling))
    }
}

fn is_pause(interval: u64) -> bool {
    interval % CYCLE_INTERVALS < PAUSE_INTERVALS
}

/// Returns the baselines of the last two pauses, so that a stall in one of them excuses nothing.
fn baselines(history: &TrafficHistory, interval: u64) -> impl Iterator<Item = &TrafficCounts> {
    let latest = interval - interval % CYCLE_INTERVALS;
    let pauses = [latest, latest.saturating_sub(CYCLE_INTERVALS)];
    // Nodes pause only for busy clients.
    let busy = move |interval: u64| history.0.get(&interval).filter(|it| is_busy(it));
    pauses
        .into_iter()
        .filter_map(move |start| busy(start).and(busy(start + 1)))
}

/// Estimates how many requests were slower than in the baseline by more than one bucket of the histogram: about half as slow again.
///
/// It compares at every bucket. A single percentile could belong to large transfers, and hide what happens to small requests.
fn count_delayed(counts: &TrafficCounts, baseline: &TrafficCounts) -> u64 {
    let from = |it: &TrafficCounts, bucket: usize| -> u64 {
        it.latencies[bucket..].iter().copied().map(u64::from).sum()
    };
    let excess = |bucket: usize| {
        let scaled = from(baseline, bucket).saturating_mul(counts.requests());
        let expected = scaled / baseline.requests().max(1);
        // The mix of requests varies by chance.
        let chance = 2 * expected.isqrt();
        from(counts, bucket + 1).saturating_sub(expected + chance)
    };
    (1..counts.latencies.len()).map(excess).max().unwrap_or(0)
}
