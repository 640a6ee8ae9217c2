//! Fetches a set of rows or chunks (a window) from all source disks in parallel. Each source reads in the order of its log, to
//! avoid seeks.

use super::window::{Holder, Stretch, Wanted, Window};
use super::{Joiner, LISTING_COST_BYTES, PIECE};
use futures_util::future::{BoxFuture, join_all};
use ringfort_jobs::RateLimiter;
use ringfort_ring::id::DiskId;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::LocateRequest;
use tokio::sync::Semaphore;

/// The maximum number of concurrent requests to one source disk, so that it keeps reading while this disk writes.
const PER_HOLDER: usize = 8;
/// Determines how many fetches run concurrently. The memory limit `window_bytes` is divided by this size, and the result is
/// clamped to between 1 and 4. That factor multiplies [`Wanted::AT_ONCE`].
const BYTES_PER_DEPTH: usize = 32 << 20;

impl Joiner {
    /// Copies all items in `window` to the disk `own`, and returns those that no holder has delivered.
    ///
    /// `copy` fetches some items from one holder. It returns those that it did not get, and whether the holder has stopped
    /// answering.
    pub(in crate::repair) async fn transfer<'a, T: Wanted>(
        &self,
        own: DiskId,
        limiter: &RateLimiter,
        window: &mut Window<T>,
        copy: impl Fn(Holder, Stretch<T>) -> BoxFuture<'a, (Stretch<T>, bool)>,
    ) -> Vec<T> {
        let mut window = std::mem::replace(window, Window::new());
        let mut located = Vec::new();
        for holder in window.next_round() {
            located.push(self.locate(own, limiter, &window, holder));
        }
        let positions = join_all(located).await;
        window.sort(positions);

        let at_once = T::AT_ONCE * (self.window_bytes / BYTES_PER_DEPTH).clamp(1, 4);
        let window = Mutex::new(window);
        let turns = Semaphore::new(at_once);
        loop {
            let holders = window.lock().next_round();
            if holders.is_empty() {
                return window.into_inner().into_rest();
            }

            let window = &window;
            let turns = &turns;
            let copy = &copy;
            let mut workers = Vec::new();
            for holder in holders.repeat(PER_HOLDER) {
                workers.push(async move {
                    while let Ok(_turn) = turns.acquire().await {
                        let stretch = window.lock().take(holder);
                        let Some(stretch) = stretch else { break };
                        let (left, is_silent) = copy(holder, stretch).await;
                        window.lock().give_back(holder, left, is_silent);
                    }
                });
            }
            join_all(workers).await;
        }
    }

    /// Asks a source disk where in its log the wanted items are, so that they can be fetched in that order. The result may be
    /// incomplete or empty, which only makes the transfer slower.
    async fn locate<T: Wanted>(
        &self,
        own: DiskId,
        limiter: &RateLimiter,
        window: &Window<T>,
        holder: Holder,
    ) -> Vec<u64> {
        let Holder { disk, node } = holder;
        let mut positions = Vec::new();
        loop {
            let records = window.names(holder, positions.len(), usize::from(PIECE));
            if records.is_empty() {
                return positions;
            }
            if !positions.is_empty() {
                self.note_step(own);
                limiter.give_way(LISTING_COST_BYTES).await;
            }
            match self.ask(node, LocateRequest { disk, records }).await {
                Ok((reply, _)) if !reply.positions.is_empty() => positions.extend(reply.positions),
                _ => return positions,
            }
        }
    }
}
