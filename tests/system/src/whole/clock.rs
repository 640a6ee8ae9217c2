//! Time and randomness of one process, as the seed and the faults decide them.

use crate::random::Random;
use parking_lot::Mutex;
use ringfort_wire::environment::{Entropy, Environment, WallClock};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio::time::Instant;

/// When every run begins, milliseconds since 1970: 1 January 2027.
const BEGIN_MS: u64 = 1_798_761_600_000;

/// The clock of a machine: right, but for what a fault makes of it. Clones are the same clock.
#[derive(Clone, Debug)]
pub struct SimulatedClock {
    start: Instant,
    error_ms: Arc<AtomicI64>,
}

impl SimulatedClock {
    /// A clock that is right. `start`: when the run began.
    #[must_use]
    pub fn new(start: Instant) -> Self {
        Self {
            start,
            error_ms: Arc::default(),
        }
    }

    /// From now on it is wrong by so much.
    pub fn set_error_ms(&self, error_ms: i64) {
        self.error_ms.store(error_ms, Ordering::Relaxed);
    }

    /// How far it is ahead of the true time.
    #[must_use]
    pub fn error_ms(&self) -> i64 {
        self.error_ms.load(Ordering::Relaxed)
    }

    /// What a process of this machine is handed; `seed` decides its randomness.
    #[must_use]
    pub fn environment(&self, seed: u64) -> Environment {
        let entropy = SeededEntropy(Mutex::new(Random::new(seed)));
        Environment::new(Arc::new(self.clone()), Arc::new(entropy))
    }
}

impl WallClock for SimulatedClock {
    fn now_ms(&self) -> u64 {
        let elapsed = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        let right = BEGIN_MS.saturating_add(elapsed);
        right.saturating_add_signed(self.error_ms.load(Ordering::Relaxed))
    }
}

struct SeededEntropy(Mutex<Random>);

impl Entropy for SeededEntropy {
    fn fill(&self, buffer: &mut [u8]) {
        let mut random = self.0.lock();
        for some in buffer.chunks_mut(8) {
            some.copy_from_slice(&random.bits().to_be_bytes()[..some.len()]);
        }
    }
}
