//! Congestion control. Work that the nodes have no capacity for waits in a queue here, where it cannot time out.
//!
//! Otherwise the work would queue at the nodes until it timed out, and its retries would add to the load.

use parking_lot::Mutex;
use ringfort_wire::timeline::Wait;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout_at};

/// The target for the average duration of a piece of work. A congestion window adjusts its size to meet this target. The value is
/// a tenth of a call's timeout.
const LATENCY_GOAL: Duration = Duration::from_millis(500);
/// The latency above which a congestion window shrinks even below its initial size.
///
/// Slow disks need several requests in parallel. So a small window shrinks further only to keep requests from timing out.
const LATENCY_GOAL_WHEN_SMALL: Duration = Duration::from_secs(2);
/// A window's minimum size, as a fraction of its initial size. For chunk transfers, that is one chunk.
const SHARE_MIN: f64 = 0.125;
/// The time without any success after which a full congestion window counts as stalled, and doubles in size.
///
/// Without this, calls to hung disks would fill the window, and block the calls to healthy disks. And during an outage, clients
/// would stay in the queue, where nothing times out, instead of getting an error.
///
/// The window does not grow if a congested network link explains the delay.
const STALL: Duration = Duration::from_secs(2);
/// The idle time after which a congestion window moves back towards its initial size. A window counts as idle while it is less
/// than half full.
const FORGET: Duration = Duration::from_secs(10);

/// Limits how much of one kind of work is in flight. The caller chooses the unit, such as bytes or pages.
pub(super) struct Window {
    /// Queues the waiting callers in order of arrival. The caller at the front holds this lock, and the others wait for the lock.
    line: tokio::sync::Mutex<()>,
    state: Mutex<State>,
    freed: Notify,
    is_link_congested: Box<dyn Fn() -> bool + Send + Sync>,
}

/// Permission to run one piece of work under congestion control. Ending or dropping the permit makes room for other work.
pub struct WindowPermit {
    window: Arc<Window>,
    weight: f64,
    began: Instant,
}

struct State {
    size_initial: f64,
    size: f64,
    /// The total weight of the work in flight. Weights are whole numbers, so rounding errors cannot build up.
    in_flight: f64,
    stalls_at: Instant,
    /// When the window was last at least half full.
    used_at: Instant,
    halved_at: Instant,
}

impl State {
    /// Admits work of this weight if the window has room. Otherwise returns a deadline: the caller should try again when other
    /// work ends, or at that deadline.
    fn admit(
        &mut self,
        weight: f64,
        now: Instant,
        is_link_congested: impl Fn() -> bool,
    ) -> Result<(), Instant> {
        if 2.0 * self.in_flight >= self.size {
            self.used_at = now;
        } else if now >= self.used_at + FORGET {
            self.size = self.size_initial.max(2.0 * self.in_flight);
        }

        if self.in_flight == 0.0 {
            self.stalls_at = now + STALL;
        }
        if self.in_flight >= self.size && now >= self.stalls_at {
            if !is_link_congested() {
                self.size *= 2.0;
            }
            self.stalls_at = now + STALL;
        }

        if self.in_flight >= self.size {
            return Err(self.stalls_at);
        }
        self.in_flight += weight;
        Ok(())
    }

    fn note_success(&mut self, weight: f64, took: Duration, now: Instant) {
        self.stalls_at = now + STALL;
        let towards = |goal| self.size + weight * (1.0 - took.div_duration_f64(goal));
        let floor = towards(LATENCY_GOAL_WHEN_SMALL)
            .clamp(self.size_initial * SHARE_MIN, self.size_initial);
        // Grow to at most twice the work in flight. Quick answers in a mostly empty window do not show that more would fit.
        self.size = towards(LATENCY_GOAL)
            .min(self.size.max(2.0 * self.in_flight))
            .max(floor);
    }

    /// Halves the size after a timeout. Work that began before the last halving is ignored, so a burst of timeouts counts once.
    fn note_timeout(&mut self, began: Instant, now: Instant) {
        if began >= self.halved_at {
            self.size = (self.size / 2.0).max(self.size_initial * SHARE_MIN);
            self.halved_at = now;
        }
    }
}

impl Window {
    /// Creates a window with the initial size `size`.
    pub(super) fn new(
        size: u32,
        is_link_congested: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            line: tokio::sync::Mutex::default(),
            state: Mutex::new(State {
                size_initial: size.into(),
                size: size.into(),
                in_flight: 0.0,
                stalls_at: Instant::now(),
                used_at: Instant::now(),
                halved_at: Instant::now(),
            }),
            freed: Notify::new(),
            is_link_congested: Box::new(is_link_congested),
        })
    }

    /// Whether new work would have to wait.
    pub(super) fn is_full(&self) -> bool {
        let state = self.state.lock();
        state.in_flight >= state.size
    }

    /// Waits until the window has room for work of this `weight`. Cancel-safe.
    pub(super) async fn enter(self: &Arc<Self>, weight: u32) -> WindowPermit {
        if let Ok(_first) = self.line.try_lock()
            && let Ok(turn) = self.admit(weight)
        {
            return turn;
        }
        // Wait in a separate task, because a caller that stopped polling would hold up everyone behind it in the queue.
        let window = Arc::clone(self);
        let (mut sender, admitted) = oneshot::channel();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                turn = window.wait_in_queue(weight) => drop(sender.send(turn)),
            }
        });
        match Wait::Queue.on(admitted).await {
            Ok(turn) => turn,
            // The runtime is shutting down.
            Err(_) => std::future::pending().await,
        }
    }

    async fn wait_in_queue(self: &Arc<Self>, weight: u32) -> WindowPermit {
        let _first = self.line.lock().await;
        loop {
            match self.admit(weight) {
                Ok(turn) => return turn,
                Err(again_at) => drop(timeout_at(again_at, self.freed.notified()).await),
            }
        }
    }

    fn admit(self: &Arc<Self>, weight: u32) -> Result<WindowPermit, Instant> {
        let weight = weight.into();
        let began = Instant::now();
        self.state
            .lock()
            .admit(weight, began, &self.is_link_congested)?;
        Ok(WindowPermit {
            window: Arc::clone(self),
            weight,
            began,
        })
    }
}

impl WindowPermit {
    /// Ends work that has timed out, and shrinks the window, because the nodes may be overloaded.
    pub(super) fn time_out(self) {
        self.window
            .state
            .lock()
            .note_timeout(self.began, Instant::now());
    }

    /// Ends the work. A success adjusts the window by the time that it took. A failure does not, because it may have any cause.
    pub fn end(self, is_success: bool) {
        if is_success {
            let now = Instant::now();
            let mut state = self.window.state.lock();
            state.note_success(self.weight, now - self.began, now);
        }
    }
}

impl Drop for WindowPermit {
    fn drop(&mut self) {
        self.window.state.lock().in_flight -= self.weight;
        self.window.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use futures_util::future::join_all;
    use tokio::time::sleep;

    const CHUNK_BYTES: u32 = 4 << 20;

    /// Returns how many chunks the window admits now.
    fn room(window: &Arc<Window>) -> usize {
        let enter = || window.enter(CHUNK_BYTES).now_or_never();
        let held: Vec<_> = std::iter::from_fn(enter).take(10_000).collect();
        held.len()
    }

    /// Sends 2,000 chunks at once over a link that takes them one at a time.
    async fn saturate(window: &Arc<Window>, ms_per_chunk: u64) {
        let link = tokio::sync::Mutex::new(());
        let send = async |_| {
            let turn = window.enter(CHUNK_BYTES).await;
            let _busy = link.lock().await;
            sleep(Duration::from_millis(ms_per_chunk)).await;
            turn.end(true);
        };
        join_all((0..2_000).map(send)).await;
    }

    #[tokio::test(start_paused = true)]
    async fn the_size_follows_what_the_link_carries_in_half_a_second() {
        let window = Window::new(8 * CHUNK_BYTES, || false);
        for (ms_per_chunk, chunks) in [
            (5, 95..=105),
            (25, 18..=22),
            (200, 8..=8),
            (4_000, 1..=1),
            (5, 95..=105),
        ] {
            saturate(&window, ms_per_chunk).await;
            let room = room(&window);
            assert!(chunks.contains(&room), "{room} at {ms_per_chunk} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_recent_heavy_use_makes_a_window_large() {
        let window = Window::new(8 * CHUNK_BYTES, || false);
        for _ in 0..100 {
            window.enter(CHUNK_BYTES).await.end(true);
        }
        assert_eq!(room(&window), 8);
        saturate(&window, 5).await;
        sleep(FORGET).await;
        assert_eq!(room(&window), 8);
    }

    #[tokio::test(start_paused = true)]
    async fn transfers_that_hang_do_not_close_the_window() {
        let (window, began) = (Window::new(8 * CHUNK_BYTES, || false), Instant::now());
        let _hanging = join_all((0..64).map(|_| window.enter(CHUNK_BYTES))).await;
        assert_eq!(began.elapsed(), 3 * STALL);
    }

    #[tokio::test(start_paused = true)]
    async fn callers_that_leave_or_stop_polling_hold_nobody_up() {
        let (window, began) = (Window::new(2, || false), Instant::now());
        let all = window.enter(2).await;
        let (mut leaves, mut stops) = (window.enter(2).boxed(), window.enter(1).boxed());
        assert!((&mut leaves).now_or_never().is_none() && (&mut stops).now_or_never().is_none());
        tokio::task::yield_now().await;
        drop((all, leaves));
        window.enter(1).await;
        assert_eq!(began.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_window_does_not_grow_while_its_link_is_congested() {
        let window = Window::new(CHUNK_BYTES, || true);
        let _moving = window.enter(CHUNK_BYTES).await;
        sleep(10 * STALL).await;
        assert_eq!(room(&window), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn timeouts_halve_a_window_down_to_one_chunk() {
        let window = Window::new(8 * CHUNK_BYTES, || false);
        for chunks in [8, 4, 2, 1, 1] {
            assert_eq!(room(&window), chunks);
            let turns = join_all((0..chunks).map(|_| window.enter(CHUNK_BYTES))).await;
            sleep(LATENCY_GOAL).await;
            turns.into_iter().for_each(WindowPermit::time_out);
        }
    }
}
