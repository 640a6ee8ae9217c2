//! The traffic that gateways report. It is made up, because all gateways in a process share the real counters.

use crate::random::Random;
use ringfort_wire::message::TrafficCounts;

/// What each gateway reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    /// So many quick requests in every interval.
    Steady(u32),
    /// Spells of silence, trickles and busy clients, whose latency jumps.
    Changing,
}

impl Traffic {
    /// Clients to which all background work yields.
    pub const BUSY: Self = Self::Steady(3_200);

    /// Returns the source of a gateway's reports.
    pub fn reports(self, seed: u64) -> impl FnMut() -> TrafficCounts + Send + 'static {
        let mut random = Random::new(seed);
        let (mut requests, mut bucket) = (3_200, 5);
        move || {
            match self {
                Self::Steady(always) => requests = always,
                Self::Changing if random.chance(150) => {
                    requests = random.pick(&[0, 10, 3_200, 3_200]);
                    bucket = random.pick(&[5, 5, 12]);
                }
                Self::Changing => {}
            }
            let mut counts = TrafficCounts::default();
            counts.latencies[bucket] = requests;
            counts
        }
    }
}
