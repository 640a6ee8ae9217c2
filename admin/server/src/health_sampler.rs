//! The health report for `/metrics`. Anyone may scrape, so a scrape only wakes the sampler: it gathers one report at a time, at
//! most one in a period, and none while nobody asks.

use crate::AdminState;
use crate::health_evidence::gather;
use ringfort_admin_api::health::Diagnosis;
use ringfort_doctor::{SECOND_LOOK, confirmed, report};
use ringfort_kms::Freshness;
use ringfort_wire::foreign::ForeignCalls;
use ringfort_wire::task::spawn_boxed;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

const PERIOD_MIN: Duration = Duration::from_secs(30);
/// Every process asks every node, so the period grows with the cluster, and the load on each node does not.
const PERIOD_PER_NODE: Duration = Duration::from_secs(2);
/// How long after its period a report is still shown. It covers slow scrapers, and a check that waits for a hung node.
const GRACE: Duration = Duration::from_secs(120);
/// How long a scrape waits for a new report if it has an older one to show, and if it has none.
const WAIT_FOR_NEWER: Duration = Duration::from_millis(500);
const WAIT_FOR_FIRST: Duration = Duration::from_secs(5);

type Sample = Option<(Instant, Arc<Diagnosis>)>;

/// Keeps a recent health report. Cheap to clone.
#[derive(Clone)]
pub struct HealthSampler {
    state: AdminState,
    foreign: Arc<ForeignCalls>,
    /// When the last sampling began. It is locked while one runs.
    began: Arc<Mutex<Option<Instant>>>,
    sample: watch::Sender<Sample>,
}

impl HealthSampler {
    /// A sampler that has no report yet.
    pub fn new(state: AdminState, foreign: Arc<ForeignCalls>) -> Self {
        Self {
            state,
            foreign,
            began: Arc::default(),
            sample: watch::Sender::new(None),
        }
    }

    /// The newest report; `None` if there is no recent one.
    pub async fn latest(&self) -> Option<Arc<Diagnosis>> {
        let layout = self.state.coordinator.layout();
        let nodes = layout.map_or(0, |layout| layout.nodes.len());
        let period = PERIOD_PER_NODE.saturating_mul(u32::try_from(nodes).unwrap_or(u32::MAX));
        let period = period.max(PERIOD_MIN);
        self.start_if_due(period);
        let recent = || younger_than(&self.sample.borrow(), period + GRACE);
        let wait = recent().map_or(WAIT_FOR_FIRST, |_| WAIT_FOR_NEWER);
        let mut samples = self.sample.subscribe();
        let renewed = samples.wait_for(|sample| younger_than(sample, period).is_some());
        // A sampling that takes longer goes on, and serves the next scrape.
        drop(timeout(wait, renewed).await);
        recent()
    }

    fn start_if_due(&self, period: Duration) {
        let Ok(mut began) = Arc::clone(&self.began).try_lock_owned() else {
            return;
        };
        if began.is_some_and(|at| at.elapsed() < period) {
            return;
        }
        *began = Some(Instant::now());
        let sampler = self.clone();
        spawn_boxed(async move {
            let report = Arc::new(sampler.look_twice().await);
            sampler.sample.send_replace(Some((Instant::now(), report)));
            drop(began);
        });
    }

    async fn look_twice(&self) -> Diagnosis {
        let first = self.look().await;
        if !first.needs_second_look() {
            return first;
        }
        tokio::time::sleep(SECOND_LOOK).await;
        confirmed(&first, self.look().await)
    }

    async fn look(&self) -> Diagnosis {
        report(&gather(&self.state, Some(&*self.foreign), Freshness::Recent).await)
    }
}

fn younger_than(sample: &Sample, age: Duration) -> Option<Arc<Diagnosis>> {
    let (at, report) = sample.as_ref()?;
    (at.elapsed() < age).then(|| Arc::clone(report))
}
