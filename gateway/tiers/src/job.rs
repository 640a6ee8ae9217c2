//! The background job of tiers. Each tier has its own loops, so a store that is down holds up no other.

use super::queue::{POLL_EVERY, Queue, Worker};
use super::sweep::Sweep;
use crate::{Tiers, TransitionFn, metrics};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use ringfort_jobs::{Interrupted, Step, report};
use ringfort_s3::lifecycle::TRANSITION_CLASSES;
use ringfort_wire::link::Pulse;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

const GAUGES_EVERY: Duration = Duration::from_secs(30);

/// Moves, restores, deletes and sweeps for all tiers, as the process `holder`. Never returns.
pub async fn run_tiers(tiers: Tiers, transition: TransitionFn, holder: [u8; 16]) {
    let defined = &tiers.stores().arrivals().classes;
    let mut loops = vec![
        follow_definitions(&tiers, defined).boxed(),
        tiers.queue_arrivals().boxed(),
        tiers.judge_suspects().boxed(),
    ];
    for tier in TRANSITION_CLASSES {
        loops.push(while_defined(&tiers, transition, tier, holder, defined.subscribe()).boxed());
    }
    join_all(loops).await;
}

async fn follow_definitions(tiers: &Tiers, defined: &watch::Sender<Vec<String>>) {
    let pulse = Pulse::new(tiers.now_ms());
    loop {
        pulse.wait(POLL_EVERY).await;
        match tiers.list().await {
            Ok(found) => {
                defined.send_replace(found.into_iter().map(|it| it.name).collect());
            }
            Err(error) => report::error(error),
        }
        report::pass_finished();
    }
}

async fn while_defined(
    tiers: &Tiers,
    transition: TransitionFn,
    tier: &str,
    holder: [u8; 16],
    mut defined: watch::Receiver<Vec<String>>,
) {
    while until_defined(&mut defined, tier, true).await {
        let sweep = Sweep {
            tiers,
            tier,
            holder,
        };
        let moves = Worker::new(tiers, transition, tier, Queue::Moves);
        let restores = Worker::new(tiers, transition, tier, Queue::Restores);
        let loops = vec![
            moves.run().boxed(),
            restores.run().boxed(),
            run_sweeps(&sweep).boxed(),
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

async fn run_sweeps(sweep: &Sweep<'_>) {
    loop {
        match sweep.take_turn().await {
            Ok(Step::More) => continue,
            Ok(Step::Done) | Err(Interrupted::Superseded) => {}
            Err(Interrupted::Failed(why)) => {
                tracing::warn!(tier = sweep.tier, %why, "a sweep was interrupted; trying again");
                report::error(why);
            }
        }
        sleep(POLL_EVERY).await;
    }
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
