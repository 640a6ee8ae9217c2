//! Keeps the promise horizon ahead of need (DESIGN 4.2): one fsync covers a second of promises.

use crate::engine::{Engine, EngineError};
use parking_lot::Mutex;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::register::horizon::Horizon;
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
    /// When this start raised it for the last time.
    raised_at: Mutex<Option<Instant>>,
    /// One record at a time; whoever waits behind it mostly finds itself covered.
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

/// For a disk that is being opened and whose anchor has lost a slot. This release has each horizon in both slots before it
/// promises anything up to there; earlier ones wrote it to one of them, and that may be the one that is lost. They promised
/// no further than their clock allowed, so as much is covered by this clock. Durable before anybody is told: else the next
/// start would know of less than was told, as an old copy of the disk does. Blocks.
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

    /// Whether a promise at `wanted` may be given now. Under load it also renews ahead of need, off the path.
    pub(super) fn covers(&self, wanted: Timestamp) -> bool {
        let state = *self.shared.state.lock();
        if !state.covers(wanted) {
            return false;
        }
        if state.wants_renewal(wanted)
            && let Ok(guard) = self.shared.recording.clone().try_lock_owned()
        {
            let shared = self.shared.clone();
            tokio::spawn(async move {
                let _guard = guard;
                if let Err(error) = shared.record(state.next(wanted)).await {
                    tracing::warn!(%error, "cannot renew the promise horizon");
                }
            });
        }
        true
    }

    /// Records a horizon that covers `wanted`, a stamp that the clock rule has let pass.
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

    /// Something was accepted at `wanted`, without a promise perhaps, as the replay of an old value is: the horizon shows that
    /// the disk has gone on since any copy of it that is older than about a second.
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
