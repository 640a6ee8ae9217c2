//! Watches a node's disks: ticks their watchdogs, probes them, and opens those that were away at the start.
//!
//! The monitor has its own task and never blocks on a disk. Other tasks that wait for a hung disk rely on its ticks to time
//! out.

use super::Node;
use super::disks::Slot;
use futures_util::future::join_all;
use ringfort_engine::disk::watchdog::TICK;
use ringfort_jobs::report;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const PROBE_EVERY: Duration = Duration::from_secs(2);
/// While a disk is idle, every Nth probe also writes to it. Together with the `hung_after` timeout, that detects a hung disk
/// within a minute.
const IDLE_PROBES: u32 = 7;
/// A disk that claims to spin gets this many chances to show otherwise before clients load it. Many virtual disks only claim to.
const FIRST_PROBES: u32 = 8;

impl Node {
    /// Watches the disks until `shutdown` turns true. Run it once, in its own task.
    pub async fn monitor_disks(self: Arc<Self>, mut shutdown: watch::Receiver<bool>) {
        let node = &*self;
        let disks = &self.inner.disks;
        let each = disks
            .slots()
            .iter()
            .enumerate()
            .map(|(at, slot)| async move {
                disks.reopen(at).await;
                node.probe(slot).await;
            });
        let each = join_all(each);
        tokio::select! {
            biased;
            _ = shutdown.wait_for(|stop| *stop) => {}
            _ = async { tokio::join!(self.tick_watchdogs(), each) } => {}
        }
    }

    /// Ticks the watchdogs of all disks at a fixed interval. Never returns.
    pub(super) async fn tick_watchdogs(&self) {
        loop {
            self.inner.pulse.wait(TICK).await;
            self.inner.disks.slots().iter().for_each(Slot::tick);
            self.expire_checks();
        }
    }

    async fn probe(&self, slot: &Slot) {
        let disk = self.inner.disks.when_open(slot).await;
        let probe = async |writes| {
            if let Err(error) = disk.engine().probe(writes).await {
                // The debug level is enough: if a disk accepts no writes, is full or is missing, its status already says so.
                tracing::debug!(%error, disk = %disk.id(), "cannot probe a disk");
                report::error(format_args!("{}: {error}", disk.label()));
            }
        };
        for _ in 0..FIRST_PROBES {
            if disk.engine().does_seek() {
                probe(true).await;
            }
        }

        let mut commits = 0;
        let mut idle = 0;
        loop {
            self.inner.pulse.wait(PROBE_EVERY).await;
            let before = std::mem::replace(&mut commits, disk.engine().stats().commits);
            idle = if before == commits {
                idle % IDLE_PROBES + 1
            } else {
                disk.engine().note_use();
                0
            };
            let writes = idle == IDLE_PROBES && !disk.engine().is_resting();
            probe(writes).await;
            report::pass_finished();
        }
    }
}
