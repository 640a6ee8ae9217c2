//! Rounds of work over all disks of a node, in parallel.
//!
//! A hung disk blocks only itself: the round ends without it, and later rounds skip it until it has finished.

use super::tasks::in_own_task;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use ringfort_ring::id::DiskId;
use ringfort_wire::transport::BoxFuture;
use std::collections::BTreeSet;
use std::future::Future;
use std::time::Duration;
use tokio::time::timeout;

/// How long a round waits for another disk to finish, counted from the last disk that did. After that, the remaining disks are
/// assumed to hang. This is ten times as long as a merely slow disk is expected to lag behind the others.
const PATIENCE: Duration = Duration::from_secs(3_600);

/// The work that is in progress.
pub(super) struct Rounds<T> {
    running: FuturesUnordered<BoxFuture<(DiskId, T)>>,
    /// The disks that are still working, on this round or an earlier one.
    busy: BTreeSet<DiskId>,
    awaited: BTreeSet<DiskId>,
}

impl<T: Send + 'static> Rounds<T> {
    pub(super) fn new() -> Self {
        Self {
            running: FuturesUnordered::new(),
            busy: BTreeSet::new(),
            awaited: BTreeSet::new(),
        }
    }

    /// Whether a disk is still working on an earlier round.
    pub(super) fn is_busy(&self, disk: DiskId) -> bool {
        self.busy.contains(&disk)
    }

    /// Adds a disk's work to the new round. [`Rounds::end`] starts it, in a task of its own.
    pub(super) fn begin(&mut self, disk: DiskId, work: impl Future<Output = T> + Send + 'static) {
        self.busy.insert(disk);
        self.awaited.insert(disk);
        self.running
            .push(in_own_task(Box::pin(async move { (disk, work.await) })));
    }

    /// Runs the current round until all its disks have finished or seem to hang. Returns the results, including late ones from
    /// earlier rounds, and the number of disks that did not finish in time.
    pub(super) async fn end(&mut self) -> (Vec<(DiskId, T)>, usize) {
        let mut ended = Vec::new();
        while !self.awaited.is_empty() {
            let next = self.running.next();
            let next = match ended.is_empty() {
                // No disk has finished yet, so waiting without a timeout holds up no healthy disk.
                true => next.await,
                false => timeout(PATIENCE, next).await.unwrap_or_default(),
            };
            let Some((disk, done)) = next else { break };
            self.busy.remove(&disk);
            self.awaited.remove(&disk);
            ended.push((disk, done));
        }
        let left = std::mem::take(&mut self.awaited);
        (ended, left.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_disk_that_hangs_holds_up_no_other() {
        let disks = [1, 2, 3].map(DiskId::from_u128);
        let mut rounds = Rounds::new();
        let (answer, answered) = tokio::sync::oneshot::channel::<()>();
        let mut hung = Some(answered);
        let mut ended = Vec::new();

        for _ in 0..3 {
            for disk in disks.into_iter().filter(|disk| *disk != disks[1]) {
                assert!(!rounds.is_busy(disk));
                rounds.begin(disk, async {});
            }
            if let Some(hung) = hung.take() {
                rounds.begin(disks[1], async { drop(hung.await) });
            }
            assert!(rounds.is_busy(disks[1]));
            let round = timeout(2 * PATIENCE, rounds.end()).await;
            let (done, left) = round.expect("a disk that hangs is left behind");
            ended.push((done.len(), left));
        }
        assert_eq!(ended, [(2, 1), (2, 0), (2, 0)]);

        // The hung disk comes back, and its result is returned with the current round.
        drop(answer);
        rounds.begin(disks[0], async {});
        let (mut done, _) = rounds.end().await;
        rounds.begin(disks[2], async {});
        done.extend(rounds.end().await.0);
        assert!(done.iter().any(|(disk, ())| *disk == disks[1]));
        assert!(!rounds.is_busy(disks[1]));
    }
}
