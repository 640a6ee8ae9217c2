//! Clusters that the previous release has created: they start at its feature level, and an operator raises it amid faults.

use super::cluster::Cluster;
use super::part::{Part, Run, Step};
use super::promise::Promise;
use super::run::Report;
use super::settings::{Bias, Settings};
use super::theme::Theme;
use crate::random::{Random, mix};
use ringfort_ring::change::LayoutChange;
use ringfort_ring::level::Level;
use std::cell::RefCell;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// Sets the draws about levels apart from the others of a seed.
const LEVELS: u64 = 0x6c_6576_656c;
/// How long a change of the level may still be refused after the last fault.
const RISES_WITHIN: Duration = Duration::from_secs(120);
const RETRY_EVERY: Duration = Duration::from_millis(300);

/// A quarter of all seeds start at the previous release's level. Most of those raise it.
pub(super) fn draw_levels(settings: &mut Settings, seed: u64, bias: &Bias) {
    let mut random = Random::new(mix(seed ^ LEVELS));
    let permille = if settings.theme == Theme::Restarts {
        500
    } else {
        250
    };
    let drawn = if random.chance(permille) {
        Level::OLDEST
    } else {
        Level::NEWEST
    };
    settings.level = bias.level.unwrap_or(drawn);
    let is_raised = settings.level < Level::NEWEST && random.chance(750);
    settings.raised_to = is_raised.then_some(Level::NEWEST);
}

/// The operator who raises the level.
#[derive(Default)]
pub(super) struct Upgrade {
    failure: RefCell<Option<String>>,
}

impl Part for Upgrade {
    fn work<'a>(&'a self, run: Run<'a>, stop: watch::Receiver<bool>) -> Step<'a> {
        Box::pin(async move {
            self.failure.replace(upgrade(run, stop).await.err());
            Ok(())
        })
    }

    fn check<'a>(&'a self, _: Run<'a>, report: &'a mut Report) -> Step<'a> {
        report.check_none(Promise::LevelRises, Vec::from_iter(self.failure.take()));
        Box::pin(async { Ok(()) })
    }
}

async fn upgrade(run: Run<'_>, mut stop: watch::Receiver<bool>) -> Result<(), String> {
    let Some(level) = run.settings.raised_to else {
        return Ok(());
    };
    let mut random = Random::new(mix(run.cluster.world.seed ^ LEVELS ^ 1));
    let pause = run.settings.lasts / random.pick(&[2, 3, 5, 10]);
    // Whichever comes first.
    drop(timeout(pause, stop.wait_for(|stop| *stop)).await);
    raise(run.cluster, level, &stop).await
}

/// Asks until the layout has the level. The change is refused while any node is silent.
async fn raise(
    cluster: &Cluster,
    level: Level,
    stop: &watch::Receiver<bool>,
) -> Result<(), String> {
    let mut last_fault = Instant::now();
    loop {
        let changed = cluster.operator.change(LayoutChange::SetLevel(level)).await;
        let told = format!("asks for level {level}: {changed:?}");
        cluster.world.trace.note("operator", &[], || told.clone());
        if cluster.layout().is_some_and(|it| it.level >= level) {
            return Ok(());
        }
        if !*stop.borrow() {
            last_fault = Instant::now();
        } else if last_fault.elapsed() > RISES_WITHIN {
            return Err(told);
        }
        sleep(RETRY_EVERY).await;
    }
}
