//! The background job of tiers. Each tier has its own loops, so a store that is down holds up no other.

use super::queue::{POLL_EVERY, Queue};
use super::scan::TierScan;
use super::worker::QueueJob;
use crate::{Tiers, TransitionFn, metrics};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use ringfort_catalog::{CachedPoll, DefinitionKind as _};
use ringfort_jobs::{report, schedule};
use ringfort_s3::lifecycle::TRANSITION_CLASSES;
use ringfort_wire::link::Pulse;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

const GAUGES_EVERY: Duration = Duration::from_secs(30);

/// Moves, restores, deletes and scans for all tiers. Never returns.
pub async fn run_tiers(tiers: Tiers, transition: TransitionFn) {
    let defined = &tiers.stores().arrivals().classes;
    let mut loops = vec![
        follow_definitions(&tiers, defined).boxed(),
        tiers.queue_arrivals().boxed(),
        tiers.judge_suspects().boxed(),
    ];
    for tier in TRANSITION_CLASSES {
        loops.push(while_defined(&tiers, transition, tier, defined.subscribe()).boxed());
    }
    join_all(loops).await;
}

async fn follow_definitions(tiers: &Tiers, defined: &watch::Sender<Vec<String>>) {
    let (pulse, listing) = (Pulse::new(tiers.now_ms()), CachedPoll::default());
    loop {
        pulse.wait(POLL_EVERY).await;
        match listing
            .get(&tiers.catalog, tiers.definitions().names())
            .await
        {
            Ok(found) => {
                defined.send_replace(found);
            }
            Err(error) => report::error(error),
        }
        report::pass_finished();
    }
}

async fn while_defined(
    tiers: &Tiers,
    transition: TransitionFn,
    tier: &'static str,
    mut defined: watch::Receiver<Vec<String>>,
) {
    while until_defined(&mut defined, tier, true).await {
        let environment = tiers.coordinator().environment();
        let scan = TierScan::new(tiers.clone(), tier);
        let queue_job = |queue| QueueJob::new(tiers.clone(), transition, tier, queue);
        let loops = vec![
            schedule(queue_job(Queue::Moves), environment).boxed(),
            schedule(queue_job(Queue::Restores), environment).boxed(),
            schedule(scan, environment).boxed(),
            tiers.delete_garbage(tier).boxed(),
            set_gauges(tiers, tier).boxed(),
        ];
        // Cancelling any of them is like a crash.
        tokio::select! {
            biased;
            _ = until_defined(&mut defined, tier, false) => {}
            _ = join_all(loops) => {}
        }
        metrics::tier_state(tier, &super::TierStatus::default());
    }
}

async fn until_defined(defined: &mut watch::Receiver<Vec<String>>, tier: &str, is: bool) -> bool {
    let waiting = defined.wait_for(|names| names.iter().any(|name| name == tier) == is);
    waiting.await.is_ok()
}

async fn set_gauges(tiers: &Tiers, tier: &str) {
    loop {
        match tiers.status(tier).await {
            Ok(status) => metrics::tier_state(tier, &status),
            Err(error) => tracing::debug!(tier, %error, "cannot read the state of a tier"),
        }
        sleep(GAUGES_EVERY).await;
    }
}
