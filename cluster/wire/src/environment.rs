//! Injected time and randomness: a simulation must control them, so nothing may bypass this module.

use parking_lot::Mutex;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::ballots::{Ballots, Failed};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::Incarnation;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// A source of the current time.
pub trait WallClock: Send + Sync + 'static {
    /// Milliseconds since 1970, by the system's clock.
    fn now_ms(&self) -> u64;
}

/// Where random bits come from.
pub trait Entropy: Send + Sync + 'static {
    /// Fills the buffer with unpredictable bits.
    fn fill(&self, buffer: &mut [u8]);
}

/// The operating system's clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsClock;

impl WallClock for OsClock {
    #[allow(
        clippy::disallowed_methods,
        reason = "the one place that reads the system's clock"
    )]
    fn now_ms(&self) -> u64 {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .ok()
            .and_then(|since| u64::try_from(since.as_millis()).ok())
            .unwrap_or(0)
    }
}

/// A cryptographic generator that is regularly reseeded from the operating system. It saves several system calls per request.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsEntropy;

impl Entropy for OsEntropy {
    #[allow(
        clippy::disallowed_methods,
        reason = "the one place that reads the system's randomness"
    )]
    fn fill(&self, buffer: &mut [u8]) {
        rand::Rng::fill_bytes(&mut rand::rng(), buffer);
    }
}

/// Time, randomness and the process's hybrid clock, as one cheap handle.
#[derive(Clone)]
pub struct Environment {
    wall: Arc<dyn WallClock>,
    entropy: Arc<dyn Entropy>,
    ballots: Arc<Mutex<Ballots>>,
}

impl Environment {
    /// An environment with this clock and source of randomness.
    pub fn new(wall: Arc<dyn WallClock>, entropy: Arc<dyn Entropy>) -> Self {
        let mut incarnation = [0; 16];
        entropy.fill(&mut incarnation);
        let ballots = Ballots::new(Incarnation(incarnation));
        Self {
            wall,
            entropy,
            ballots: Arc::new(Mutex::new(ballots)),
        }
    }

    /// The operating system's clock and randomness.
    pub fn os() -> Self {
        Self::new(Arc::new(OsClock), Arc::new(OsEntropy))
    }

    /// Milliseconds since 1970.
    pub fn now_ms(&self) -> u64 {
        self.wall.now_ms()
    }

    /// 16 random bytes.
    pub fn random_id(&self) -> [u8; 16] {
        let mut id = [0; 16];
        self.entropy.fill(&mut id);
        id
    }

    /// Fills the buffer with random bytes.
    pub fn fill(&self, buffer: &mut [u8]) {
        self.entropy.fill(buffer);
    }

    /// A random number below `bound` (which is at least 1), for jitter.
    pub fn random_below(&self, bound: u64) -> u64 {
        let mut bytes = [0; 8];
        self.entropy.fill(&mut bytes);
        u64::from_be_bytes(bytes) % bound.max(1)
    }

    /// A fresh stamp of the hybrid clock.
    pub fn tick(&self) -> Timestamp {
        self.ballots.lock().tick(self.wall.now_ms())
    }

    /// A ballot that nobody has used, above `past`.
    pub fn ballot_past(&self, past: Ballot) -> Ballot {
        let random = || {
            let mut random = [0; 10];
            self.entropy.fill(&mut random);
            random
        };
        let now_ms = self.wall.now_ms();
        self.ballots.lock().fresh(now_ms, past, random)
    }

    /// Learns from a failed attempt. Returns a ballot that the next one must exceed, as well as every ballot that the clock
    /// issues from now on; zero if there is no such bound.
    pub fn learn(&self, failed: &Failed) -> Ballot {
        let incarnation = || Incarnation(self.random_id());
        let now_ms = self.wall.now_ms();
        self.ballots.lock().learn(now_ms, failed, incarnation)
    }
}
