//! Keeps the promise horizon ahead of need (docs/internals/design/register.md): one fsync covers a second of promises.

use parking_lot::Mutex;
use ringfort_engine::{Engine, EngineError};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::register::horizon::Horizon;
use ringfort_wire::task::spawn_boxed;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::Instant;

/// How often a disk that accepts without promising raises its horizon.
const SHOWN_EVERY: Duration = Duration::from_secs(1);

pub(super) struct HorizonKeeper {
    shared: Arc<Shared>,
}

struct Shared {
    engine: Engine,
    state: Mutex<Horizon>,
    /// When it was last raised since startup.
    raised_at: Mutex<Option<Instant>>,
    /// One record at a time. A caller that had to wait usually finds that it is already covered.
    recording: Arc<AsyncMutex<()>>,
}

impl Shared {
    async fn record(&self, next: Timestamp) -> Result<(), EngineError> {
        self.engine.record_horizon(next).await?;
        self.state.lock().on_recorded(next);
        *self.raised_at.lock() = Some(Instant::now());
        Ok(())
    }

    fn shows_life(&self) -> bool {
        let raised_at = *self.raised_at.lock();
        raised_at.is_some_and(|at| at.elapsed() < SHOWN_EVERY)
    }
}

/// Raises the horizon of a disk that is being opened and whose anchor has lost a slot. This release writes each horizon to both
/// slots before it promises anything up to it; earlier releases wrote only one, which may be the lost one. They promised no
/// further than their clock allowed, so the current clock gives a safe limit. The horizon must be durable before it is reported;
/// otherwise the next start would find a lower one, and look like an old copy of the disk. Blocks.
pub(super) fn cover_bad_slot(
    engine: &Engine,
    now_ms: u64,
    max_skew_ms: u64,
) -> Result<(), EngineError> {
    let latest = Timestamp::from_ms(now_ms).plus_ms(max_skew_ms);
    engine.record_horizon_at_start(latest.plus_ms(Horizon::AHEAD_MS))
}

impl HorizonKeeper {
    pub(super) fn new(engine: Engine) -> Self {
        let found = Horizon::after_start(engine.horizon_recorded());
        Self {
            shared: Arc::new(Shared {
                engine,
                state: Mutex::new(found),
                raised_at: Mutex::default(),
                recording: Arc::default(),
            }),
        }
    }

    pub(super) fn refused_up_to(&self) -> Timestamp {
        self.shared.state.lock().refused_up_to()
    }

    /// Nothing above it has been promised.
    pub(super) fn granted_up_to(&self) -> Timestamp {
        self.shared.state.lock().recorded()
    }

    pub(super) fn wait_ms(&self, now_ms: u64, max_skew_ms: u64) -> u64 {
        self.shared.state.lock().wait_ms(now_ms, max_skew_ms)
    }

    /// Whether a promise at `wanted` may be given now. Under load it also renews the horizon early, in the background.
    pub(super) fn covers(&self, wanted: Timestamp) -> bool {
        let state = *self.shared.state.lock();
        if !state.covers(wanted) {
            return false;
        }
        if state.wants_renewal(wanted)
            && let Ok(guard) = self.shared.recording.clone().try_lock_owned()
        {
            let shared = self.shared.clone();
            spawn_boxed(async move {
                let _guard = guard;
                if let Err(error) = shared.record(state.next(wanted)).await {
                    tracing::warn!(%error, "cannot renew the promise horizon");
                }
            });
        }
        true
    }

    /// Records a horizon that covers `wanted`, which must have passed the clock check.
    pub(super) async fn cover(&self, wanted: Timestamp) -> Result<(), EngineError> {
        if self.shared.state.lock().covers(wanted) {
            return Ok(());
        }
        let _recording = self.shared.recording.lock().await;
        let state = *self.shared.state.lock();
        if state.covers(wanted) {
            return Ok(());
        }
        self.shared.record(state.next(wanted)).await
    }

    /// Whether [`HorizonKeeper::show_life`] has nothing to do.
    pub(super) fn has_shown_life(&self, wanted: Timestamp) -> bool {
        let is_covered = self.shared.state.lock().covers(wanted);
        is_covered && self.shared.shows_life()
    }

    /// Called after an Accept at `wanted`, which may have come without a promise, as when an old value is replayed. Raises the
    /// horizon so that it tells this disk from any copy of it that is more than about a second old.
    pub(super) async fn show_life(&self, wanted: Timestamp) -> Result<(), EngineError> {
        self.cover(wanted).await?;
        if self.shared.shows_life() {
            return Ok(());
        }
        let _recording = self.shared.recording.lock().await;
        if self.shared.shows_life() {
            return Ok(());
        }
        let next = self.granted_up_to().next();
        self.shared.record(next).await
    }
}
