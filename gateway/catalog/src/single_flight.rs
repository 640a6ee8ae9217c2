//! Lets concurrent callers share one piece of work, such as a read.
//!
//! A caller only shares work that began after its call. Earlier work could have missed a change that the caller knows of.

use std::sync::atomic::{AtomicU64, Ordering};

/// Runs one piece of work at a time, and keeps the last result.
pub struct SingleFlight<T> {
    begun: AtomicU64,
    /// The number and the result of the last run. Locked during a run.
    last: tokio::sync::Mutex<Option<(u64, T)>>,
}

impl<T> Default for SingleFlight<T> {
    fn default() -> Self {
        Self {
            begun: AtomicU64::new(0),
            last: tokio::sync::Mutex::new(None),
        }
    }
}

impl<T: Clone> SingleFlight<T> {
    /// Returns the result of a run that begins after this call, or an older result that `is_valid` accepts. If the caller that
    /// does the work is cancelled, the next one begins its own.
    pub async fn run(
        &self,
        is_valid: impl FnOnce(&mut T) -> bool,
        work: impl Future<Output = T>,
    ) -> T {
        let earliest = self.begun.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if let Some((number, result)) = &mut *last
            && (is_valid(result) || *number >= earliest)
        {
            return result.clone();
        }
        let number = self.begun.fetch_add(1, Ordering::SeqCst);
        let result = work.await;
        *last = Some((number, result.clone()));
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::join_all;

    #[tokio::test]
    async fn callers_share_only_work_that_began_after_their_calls() {
        let flight = SingleFlight::default();
        let work = |caller: u8| async move {
            tokio::task::yield_now().await;
            caller
        };
        let calls = (0..4).map(|caller| flight.run(|_| false, work(caller)));
        assert_eq!(join_all(calls).await, [0, 1, 1, 1]);
    }
}
