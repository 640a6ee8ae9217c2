//! The test that every shared job passes: a step that outlasts its lease ends, although the gateways' clocks differ by a minute and
//! the first gateway to work on it is killed. Each feature's tests start such a step and call [`LongStep::check`].

use ringfort_tests::whole::cluster::Cluster;
use ringfort_wire::message::JobState;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const LOOK_EVERY: Duration = Duration::from_millis(100);
const LOOKS_MAX: usize = 6_000;

/// Sets the second gateway's clock back by a minute. By dates, each gateway would now take the other's leases.
pub(crate) fn skew_clocks(cluster: &Cluster) {
    cluster.gateways.0[1].lock().clock.set_error_ms(-60_000);
}

/// A shared job with a step that takes longer than its lease.
pub(crate) struct LongStep<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) job: &'a str,
    /// How the description of its item begins.
    pub(crate) item: &'a str,
    pub(crate) lease: Duration,
}

impl LongStep<'_> {
    pub(crate) async fn check(self, mut is_done: impl AsyncFnMut() -> bool) {
        let (mut has_killed, mut longest_alone) = (false, Duration::ZERO);
        let mut last = (Vec::new(), Instant::now());
        for look in 0..LOOKS_MAX {
            let workers = self.workers();
            if workers != last.0 {
                last = (workers, Instant::now());
            }
            match (&last.0[..], last.1.elapsed()) {
                (&[_], alone) if has_killed => longest_alone = longest_alone.max(alone),
                (&[worker], alone) if alone >= self.lease / 2 => {
                    let mut gateway = self.cluster.gateways.0[worker].lock();
                    gateway.crash();
                    gateway.start();
                    has_killed = true;
                }
                _ => {}
            }
            if look % 10 == 0 && last.0.is_empty() && is_done().await {
                assert!(has_killed, "no gateway kept the lease for half its length");
                assert!(
                    longest_alone > self.lease,
                    "no gateway kept the lease for longer than {longest_alone:?}"
                );
                return;
            }
            sleep(LOOK_EVERY).await;
        }
        panic!(
            "the job `{}` does not end; it ran alone for {longest_alone:?}",
            self.job
        );
    }

    /// The gateways that are working on the item.
    fn workers(&self) -> Vec<usize> {
        let gateways = &self.cluster.gateways.0;
        let is_working = |number: &usize| {
            let machine = gateways[*number].lock();
            let running = machine.running.iter();
            let mut jobs = running.flat_map(|(_, it)| it.coordinator().jobs().statuses());
            jobs.any(|job| {
                let is_at_item = job.subject.is_some_and(|it| it.starts_with(self.item));
                job.name == self.job && job.state == JobState::Running && is_at_item
            })
        };
        (0..gateways.len()).filter(is_working).collect()
    }
}
