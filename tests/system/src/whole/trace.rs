//! What happened in a run, in order: a hash of it, and the words where somebody reads them.

use parking_lot::Mutex;
use ringfort_protocol_tests::fingerprint::Fingerprint;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The trace of a run. Clones are the same trace.
#[derive(Clone)]
pub struct Trace {
    start: Instant,
    is_shown: bool,
    so_far: Arc<Mutex<SoFar>>,
}

#[derive(Default)]
struct SoFar {
    fingerprint: Fingerprint,
    events: u64,
}

impl Trace {
    /// An empty one, which begins now.
    #[must_use]
    pub fn new(is_shown: bool) -> Self {
        Self {
            start: Instant::now(),
            is_shown,
            so_far: Arc::default(),
        }
    }

    /// The time since the begin.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// The same, in milliseconds.
    #[must_use]
    pub fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Marks where a phase of the run begins.
    pub fn begin(&self, phase: &str) {
        self.note("phase", &[], || phase.to_owned());
    }

    /// Something happened: `of` is all that tells it from other such events. `tell` is asked only where the trace is shown.
    pub fn note(&self, what: &str, of: &[&[u8]], tell: impl FnOnce() -> String) {
        let at_ms = self.elapsed_ms();
        if self.is_shown {
            let mut told = tell();
            if let Some((cut, _)) = told.char_indices().nth(400) {
                told.truncate(cut);
            }
            println!("{:>6}.{:03} {what} {told}", at_ms / 1_000, at_ms % 1_000);
        }
        let mut so_far = self.so_far.lock();
        so_far.events += 1;
        so_far
            .fingerprint
            .add(&[&at_ms.to_be_bytes(), what.as_bytes()]);
        so_far.fingerprint.add(of);
    }

    /// The hash of everything so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.so_far.lock().fingerprint.value()
    }

    /// Events so far.
    #[must_use]
    pub fn events(&self) -> u64 {
        self.so_far.lock().events
    }
}
