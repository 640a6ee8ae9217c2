//! Maintains a disk's horizon: a durable time beyond which the disk promises no ballot (docs/internals/design/register.md).
//!
//! Promises are kept only in memory, so a restart forgets them. To keep them even so, a restarted disk refuses all ballots up to
//! the horizon. The horizon is recorded a second in advance, so that one fsync covers many promises.

use ringfort_engine::{Engine, EngineError};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::register::horizon::Horizon;
use ringfort_wire::locks::{Mutex, RwLock};
use ringfort_wire::task::spawn_boxed;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::Instant;

/// How often a disk raises its horizon while it is being written to. The horizon is the disk's stored time limit on promises.
///
/// The horizon rises even if no promise requires that. The cluster remembers the horizons that a disk has reported. If the disk
/// is rolled back to a snapshot, it then stands out by starting with a lower one.
const RAISE_EVERY: Duration = Duration::from_secs(1);

pub(super) struct HorizonKeeper {
    shared: Arc<Shared>,
}

struct Shared {
    engine: Engine,
    state: RwLock<Horizon>,
    /// When the horizon was last raised, or `None` if it has not been raised since startup.
    raised_at: Mutex<Option<Instant>>,
    /// Held while a new horizon (time limit on promises) is written to disk. A caller that had to wait for this lock usually
    /// finds the new horizon high enough, and need not write another.
    recording: Arc<AsyncMutex<()>>,
}

impl Shared {
    async fn record(&self, next: Timestamp) -> Result<(), EngineError> {
        self.engine.record_horizon(next).await?;
        self.state.write().on_recorded(next);
        *self.raised_at.lock() = Some(Instant::now());
        Ok(())
    }

    fn was_raised_recently(&self) -> bool {
        let raised_at = *self.raised_at.lock();
        raised_at.is_some_and(|at| at.elapsed() < RAISE_EVERY)
    }
}

/// Stores a new horizon when a disk opens and its latest horizon may be lost. The horizon is an upper limit on the times of all
/// promised ballots. Blocks.
///
/// The file `anchor` has two slots for the horizon. Call this if one slot is damaged. The current release writes both slots, but
/// earlier releases wrote only one, so the latest horizon may have been in the damaged slot alone. Those releases promised no
/// ballot more than `max_skew_ms` ahead of the clock. So a horizon beyond `now_ms + max_skew_ms` covers all their promises.
///
/// The new horizon must be durable before other nodes see it. Otherwise it could fall at the next start, and the disk would look
/// like a rolled-back snapshot.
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
                state: RwLock::new(found),
                raised_at: Mutex::default(),
                recording: Arc::default(),
            }),
        }
    }

    pub(super) fn refused_up_to(&self) -> Timestamp {
        self.shared.state.read().refused_up_to()
    }

    /// Returns the horizon that is recorded on disk. No ballot with a later time has been promised.
    pub(super) fn granted_up_to(&self) -> Timestamp {
        self.shared.state.read().recorded()
    }

    pub(super) fn wait_ms(&self, now_ms: u64, max_skew_ms: u64) -> u64 {
        self.shared.state.read().wait_ms(now_ms, max_skew_ms)
    }

    /// Whether a ballot with the time `wanted` may be promised at once. It may if `wanted` is within the horizon, the disk's
    /// stored time limit on promises.
    ///
    /// If `wanted` is close to the horizon, this also starts raising the horizon in the background.
    pub(super) fn covers(&self, wanted: Timestamp) -> bool {
        let state = *self.shared.state.read();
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

    /// Durably raises the horizon (time limit on promises) to at least `wanted`. The caller must have checked that `wanted` is
    /// not too far ahead of the clock.
    pub(super) async fn cover(&self, wanted: Timestamp) -> Result<(), EngineError> {
        if self.shared.state.read().covers(wanted) {
            return Ok(());
        }
        let _recording = self.shared.recording.lock().await;
        let state = *self.shared.state.read();
        if state.covers(wanted) {
            return Ok(());
        }
        self.shared.record(state.next(wanted)).await
    }

    /// Whether the caller can skip [`HorizonKeeper::raise_after_accept`] for a write whose ballot has the time `wanted`.
    ///
    /// It can if the horizon, the disk's stored time limit on promises, is at least `wanted` and has risen within `RAISE_EVERY`.
    pub(super) fn is_up_to_date(&self, wanted: Timestamp) -> bool {
        let is_covered = self.shared.state.read().covers(wanted);
        is_covered && self.shared.was_raised_recently()
    }

    /// Raises the horizon to at least `wanted`, after a write was accepted. The horizon is the disk's stored time limit on
    /// promises. If it is high enough but has not risen for a second, it is raised by one tick.
    ///
    /// The cluster detects a rolled-back disk by a horizon that is lower than one it reported earlier. That works only if the
    /// horizon keeps rising as data is written. Most writes raise it with their promise, but repairs may come without a promise.
    pub(super) async fn raise_after_accept(&self, wanted: Timestamp) -> Result<(), EngineError> {
        self.cover(wanted).await?;
        if self.shared.was_raised_recently() {
            return Ok(());
        }
        let _recording = self.shared.recording.lock().await;
        if self.shared.was_raised_recently() {
            return Ok(());
        }
        let next = self.granted_up_to().next();
        self.shared.record(next).await
    }
}
