//! Runs the controller against models of hardware. Rates are in MiB per second, summed over all rebuilding nodes.

#![allow(clippy::cast_possible_truncation, reason = "the numbers are small")]

use super::*;
use crate::{AdaptivePace, Clients, RateLimiter};
use ringfort_wire::environment::{Environment, OsEntropy, WallClock};
use ringfort_wire::locks::Mutex;
use std::sync::Arc;
use tokio::time::Instant;

const MIB: u64 = 1 << 20;
const FLOOR: u64 = 64;
/// The floor outside pauses.
const LOWEST: u64 = 68;

/// By what factor copying at a share of the hardware's capacity slows a request. The second argument is random, from 0 to 1.
type Slowdown = fn(f64, f64) -> f64;

/// Copies and clients share a queue, of which the clients use a third.
const QUEUE: Slowdown = |share, _| 1.0 / (1.0 - 1.5 * share).max(0.01);
/// A link that nobody notices until it is full.
const LINK: Slowdown = |share, _| if share < 0.67 { 1.0 } else { 50.0 };
/// A few requests wait behind a large write, so the median stays.
const COLLISIONS: Slowdown = |share, luck| if luck < share / 20.0 { 30.0 } else { 1.0 };

struct World {
    capacity: u64,
    slowdown: Slowdown,
    /// The mean latency of small requests at rest.
    latency_ms: f64,
    /// Small requests in an interval.
    requests: u32,
    /// Requests in an interval that take seconds whatever happens.
    downloads: u32,
    /// The most that a node's work can use.
    demand: u64,
    nodes: Vec<Headroom>,
    history: TrafficHistory,
    interval: u64,
    random: u64,
    latencies_ms: Vec<f64>,
}

impl World {
    fn new(capacity: u64, slowdown: Slowdown) -> Self {
        Self {
            capacity,
            slowdown,
            latency_ms: 1.0,
            requests: 1_000,
            downloads: 0,
            demand: u64::MAX,
            nodes: vec![Headroom::new(FLOOR * MIB)],
            history: TrafficHistory::default(),
            interval: 100 * CYCLE_INTERVALS,
            random: 1,
            latencies_ms: Vec::new(),
        }
    }

    fn fast() -> Self {
        Self::new(3_000, LINK)
    }

    fn draw(&mut self) -> f64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005) + 2;
        (self.random >> 32) as f64 / 2_f64.powi(32)
    }

    /// Runs one interval, and returns the rate that was allowed in it.
    fn step(&mut self) -> u64 {
        let now_ms = self.interval * TRAFFIC_INTERVAL_MS + REPORT_DELAY_MS;
        let (mut allowed, mut used) = (0, 0);
        for node in &mut self.nodes {
            let rate = node.rate(now_ms, &self.history) / MIB;
            node.charge(2 * MIB * rate.min(self.demand));
            allowed += rate;
            used += rate.min(self.demand);
        }

        let mut counts = TrafficCounts::default();
        counts.latencies[26] = self.downloads;
        for _ in 0..self.requests {
            let at_rest = self.latency_ms * (1.0 - (1.0 - self.draw()).ln()) / 2.0;
            let luck = self.draw();
            let ms = at_rest * (self.slowdown)(used as f64 / self.capacity as f64, luck);
            counts.latencies[TrafficCounts::latency_bucket(Duration::from_secs_f64(ms / 1e3))] += 1;
            self.latencies_ms.push(ms);
        }
        self.history.0.insert(self.interval, counts);
        self.interval += 1;
        allowed
    }

    /// Returns the mean rate.
    fn run(&mut self, intervals: u64) -> u64 {
        (0..intervals).map(|_| self.step()).sum::<u64>() / intervals
    }

    /// The p99 of all small requests so far, relative to that at rest.
    fn p99_ratio(&mut self) -> f64 {
        let rank = self.latencies_ms.len() * 99 / 100;
        let (_, p99, _) = self
            .latencies_ms
            .select_nth_unstable_by(rank, f64::total_cmp);
        *p99 / (self.latency_ms * (1.0 + 100_f64.ln()) / 2.0)
    }
}

#[test]
fn on_any_hardware_copying_takes_spare_capacity_and_spares_the_p99() {
    let shapes = [(QUEUE, 12), (LINK, 35), (COLLISIONS, 4)];
    // Spinning disks, NVMe, and many nodes that rebuild at once.
    for (capacity, latency_ms, requests, nodes) in [
        (800, 12.0, 300, 1),
        (3_000, 0.4, 2_000, 1),
        (20_000, 0.4, 2_000, 6),
    ] {
        for (slowdown, percent) in shapes {
            let mut world = World {
                latency_ms,
                requests,
                nodes: (0..nodes).map(|_| Headroom::new(FLOOR * MIB)).collect(),
                ..World::new(capacity, slowdown)
            };
            let rate = world.run(400);
            let ratio = world.p99_ratio();
            let case = format!("{rate} of {capacity} MiB/s for {ratio:.2} times the p99");
            println!("{case}");
            assert!(rate >= capacity * percent / 100 && ratio <= 3.0, "{case}");
        }
    }
}

#[test]
fn downloads_do_not_hide_the_delays_of_small_requests() {
    let mut world = World::new(3_000, QUEUE);
    world.downloads = 100;
    assert!(world.run(200) > 300);
    assert!(world.p99_ratio() <= 3.0);
}

#[test]
fn hardware_that_is_too_slow_still_copies_at_the_floor() {
    assert!(
        World::new(80, LINK)
            .run(3 * CYCLE_INTERVALS)
            .abs_diff(FLOOR)
            <= 1
    );
}

#[test]
fn clients_that_hardly_wait_do_not_hold_copying_back() {
    let mut world = World::new(3_000, |share, _| if share > 0.0 { 4.0 } else { 1.0 });
    (world.requests, world.latency_ms) = (100, 0.2);
    world.run(20);
    assert!(world.step() > 2_000);
}

#[test]
fn a_rate_that_is_not_used_does_not_grow() {
    let mut world = World::fast();
    world.demand = 100;
    world.run(25);
    assert!((100..170).contains(&world.step()));
}

#[test]
fn a_missing_report_or_a_gap_in_the_work_means_the_floor() {
    let accidents: [fn(&mut World); 3] = [
        |world| assert!(world.history.0.pop_last().is_some()),
        |world| world.interval += 3,
        |world| world.interval -= 3,
    ];
    for accident in accidents {
        let mut world = World::fast();
        world.run(12);
        assert!(world.step() > 4 * FLOOR);
        accident(&mut world);
        assert_eq!(world.step(), LOWEST);
    }
}

#[test]
fn a_pause_that_began_with_a_trickle_is_no_baseline() {
    let mut world = World::fast();
    world.requests = 20;
    world.step();
    world.requests = 1_000;
    world.step();
    assert_eq!(world.run(28), LOWEST);
    assert!(world.run(15) > 2 * FLOOR);
}

#[test]
fn a_stall_during_one_pause_excuses_nothing() {
    let mut world = World::new(80, LINK);
    world.run(CYCLE_INTERVALS);
    world.latency_ms = 500.0;
    world.run(PAUSE_INTERVALS);
    world.latency_ms = 1.0;
    assert_eq!(world.run(28), LOWEST);
}

fn traffic(requests: u32, latency_ms: u64, mib: u64) -> TrafficCounts {
    let mut counts = TrafficCounts {
        bytes_sent: mib * MIB,
        ..TrafficCounts::default()
    };
    counts.latencies[TrafficCounts::latency_bucket(Duration::from_millis(latency_ms))] = requests;
    counts
}

#[test]
fn a_trickle_is_few_requests_with_few_bytes_that_do_not_queue() {
    assert!(!is_busy(&traffic(20, 1, 20)));
    assert!(!is_busy(&traffic(20, 150, 0)));
    assert!(is_busy(&traffic(51, 1, 0)));
    assert!(is_busy(&traffic(2, 100, 128)));
    assert!(is_busy(&traffic(20, 1_000, 0)));
}

/// A clock that begins at the start of a pause.
struct Clock(Instant);

impl WallClock for Clock {
    fn now_ms(&self) -> u64 {
        self.0.elapsed().as_millis() as u64
    }
}

/// How many tenths of a second it takes to copy so many MiB, after one report of so many requests.
async fn tenths_beside(requests: u32, mib: usize) -> u128 {
    let began = Instant::now();
    let environment = Environment::new(Arc::new(Clock(began)), Arc::new(OsEntropy));
    let clients = Clients::default();
    clients.note(&traffic(requests, 1, 0));
    let history = Arc::new(Mutex::default());
    let pace = AdaptivePace::new(&environment, &clients, &history, FLOOR * MIB);
    let limiter = RateLimiter::new(1_000 * MIB).adapting(pace);
    futures_util::future::join_all((0..mib).map(|_| limiter.take(1 << 20))).await;
    began.elapsed().as_millis() / 100
}

#[tokio::test(start_paused = true)]
async fn beside_a_trickle_copying_runs_at_its_limit_from_the_start() {
    assert_eq!(tenths_beside(0, 1_000).await, 7);
    assert_eq!(tenths_beside(20, 1_000).await, 7);
}

#[tokio::test(start_paused = true)]
async fn waiting_pieces_are_spaced_after_a_pause_and_released_when_clients_leave() {
    assert_eq!(tenths_beside(1_000, 40).await, 45);
    assert_eq!(tenths_beside(1_000, 1_000).await, 50);
}
