//! What happened in a run, in order: a hash of it, and the words where somebody reads them.

use parking_lot::Mutex;
use ringfort_protocol_tests::fingerprint::Fingerprint;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The trace of a run. Clones are the same trace.
#[derive(Clone)]
pub struct Trace {
    start: Instant,
    is_shown: bool,
    hashes_messages: bool,
    so_far: Arc<Mutex<SoFar>>,
}

#[derive(Default)]
struct SoFar {
    fingerprint: Fingerprint,
    events: u64,
    /// The present phase, and what the run had cost when it began.
    phase: Option<(String, Cost)>,
    ended: Phases,
    /// The most events, and who hears of the first one beyond them.
    limit: Option<(u64, oneshot::Sender<String>)>,
}

/// What each phase of a run has cost.
pub type Phases = BTreeMap<String, Cost>;

/// Events and simulated time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cost {
    /// The events of all clusters.
    pub events: u64,
    /// Milliseconds by the run's clock.
    pub ms: u64,
}

impl Trace {
    /// An empty one, which begins now.
    #[must_use]
    pub fn new(is_shown: bool) -> Self {
        Self {
            start: Instant::now(),
            is_shown,
            hashes_messages: false,
            so_far: Arc::default(),
        }
    }

    /// Sets whether the hash covers the contents of messages.
    pub(super) fn hashing_messages(self, hashes_messages: bool) -> Self {
        Self {
            hashes_messages,
            ..self
        }
    }

    /// What the hash takes of a message. Nothing else needs it encoded.
    pub(super) fn contents(&self, encode: impl FnOnce() -> Vec<u8>) -> Vec<u8> {
        if self.hashes_messages {
            encode()
        } else {
            Vec::new()
        }
    }

    /// The trace of a second cluster. Its events count, but are not shown.
    #[must_use]
    pub fn hidden(&self) -> Self {
        Self {
            is_shown: false,
            ..self.clone()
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
        let so_far = self.end_phase();
        self.so_far.lock().phase = Some((phase.to_owned(), so_far));
    }

    /// Ends the last phase, and returns them all.
    #[must_use]
    pub fn finish(&self) -> Phases {
        self.end_phase();
        std::mem::take(&mut self.so_far.lock().ended)
    }

    fn end_phase(&self) -> Cost {
        let mut so_far = self.so_far.lock();
        let (events, ms) = (so_far.events, self.elapsed_ms());
        if let Some((phase, before)) = so_far.phase.take() {
            let cost = so_far.ended.entry(phase).or_default();
            cost.events += events - before.events;
            cost.ms += ms - before.ms;
        }
        Cost { events, ms }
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
        let events = so_far.events;
        if let Some((most, waiter)) = so_far.limit.take_if(|it| events > it.0) {
            let phase = so_far.phase.as_ref().map_or("none", |it| &it.0);
            // Nobody listens once the work has ended.
            drop(waiter.send(format!(
                "no end after {most} events and {at_ms} ms, in the phase {phase}; the last event: {what}"
            )));
        }
    }

    /// Gives up on `work` once the run has had more than `events_max` events. Unlike a timeout, this replays on any machine.
    pub(super) async fn limit<T>(
        &self,
        events_max: u64,
        work: impl Future<Output = T>,
    ) -> Result<T, String> {
        let (waiter, exceeded) = oneshot::channel();
        self.so_far.lock().limit = Some((events_max, waiter));
        tokio::select! {
            biased;
            Ok(why) = exceeded => Err(why),
            outcome = work => Ok(outcome),
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_loop_ends_at_the_limit_even_if_time_stands_still() {
        let trace = Trace::new(false);
        assert_eq!(trace.limit(1, async { trace.begin("rest") }).await, Ok(()));
        let second = trace.hidden();
        tokio::spawn(async move {
            loop {
                second.note("sync", &[], String::new);
                tokio::task::yield_now().await;
            }
        });
        let why = "no end after 9 events and 0 ms, in the phase rest; the last event: sync";
        let ended = trace.limit(9, std::future::pending::<()>()).await;
        assert_eq!(ended, Err(why.to_owned()));
    }
}
