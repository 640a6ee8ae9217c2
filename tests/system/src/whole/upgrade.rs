//! Clusters that an earlier release has created: they start at an older feature level, and an operator raises it amid faults.

use super::cluster::Cluster;
use super::fault::Fault;
use super::feature::Feature;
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

/// Half of all seeds start at an older level, as far as their theme allows. Most of those raise it.
pub(super) fn draw_levels(settings: &mut Settings, seed: u64, bias: &Bias) {
    let mut random = Random::new(mix(seed ^ LEVELS));
    let older = Level(random.pick(&[2, 5, 3, 4, 6]));
    let older = if settings.theme == Theme::Restarts {
        Level(6)
    } else {
        older
    };
    let drawn = random.pick(&[older, Level::NEWEST]).min(settings.level);
    let needs_third = matches!(settings.theme, Theme::Codes | Theme::Feed | Theme::Rewrites)
        || settings.faults.contains(&Fault::Recoded);
    let of_features = settings.features.iter().map(|it| it.level());
    let first = bias.level.unwrap_or(drawn);
    let first = if needs_third {
        first.max(Level(3))
    } else {
        first
    };
    settings.level = of_features.fold(first, Level::max);
    settings.created_at = (first < settings.level).then_some(first);
    let is_raised = settings.level < Level::NEWEST && random.chance(750);
    settings.raised_to = is_raised.then_some(Level::NEWEST);
}

impl Settings {
    /// Makes sure that the cluster has the newest level once the clients have stopped.
    pub(super) fn end_at_newest_level(&mut self) {
        self.raised_to = (self.level < Level::NEWEST).then_some(Level::NEWEST);
    }

    /// The settings with which the cluster is formed: without what needs an upgrade first.
    #[must_use]
    pub fn before_upgrade(&self) -> Self {
        let mut older = self.clone();
        if let Some(level) = self.created_at {
            older.level = level;
            older.features.retain(|it| it.level() <= level);
            older.code = self.code.filter(|_| Feature::Codes.level() <= level);
        }
        older
    }
}

/// Raises a cluster that has data to the level that the seed's features need, and gives it its code.
pub(super) async fn unlock_features(run: Run<'_>) -> Result<(), String> {
    let (cluster, settings) = (run.cluster, run.settings);
    let (_, faults_are_over) = watch::channel(true);
    raise(cluster, settings.level, &faults_are_over).await?;
    if settings.code != settings.before_upgrade().code {
        let change = LayoutChange::SetCode {
            class: None,
            code: settings.code,
            zones: Vec::new(),
        };
        cluster.operator.change(change).await?;
    }
    // Until a gateway has heard of the level, it refuses the features.
    for gateway in &cluster.gateways.0 {
        let layouts = (gateway.lock().running.as_ref()).map(|it| it.0.layouts.subscribe());
        let mut layouts = layouts.ok_or("a gateway does not run")?;
        let has_heard =
            layouts.wait_for(|it| it.as_ref().is_some_and(|it| it.level >= settings.level));
        if !matches!(timeout(RISES_WITHIN, has_heard).await, Ok(Ok(_))) {
            return Err("a gateway does not hear of the new level".to_owned());
        }
    }
    Ok(())
}

/// The operator who raises the level, step by step or at once.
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
    let mut random = Random::new(mix(run.cluster.world.seed ^ LEVELS ^ 1));
    let (mut level, goal) = (run.settings.level, run.settings.final_level());
    while level < goal {
        let pause = run.settings.lasts / random.pick(&[2, 3, 5, 10]);
        // Whichever comes first.
        drop(timeout(pause, stop.wait_for(|stop| *stop)).await);
        level = random.pick(&[Level(level.0 + 1), goal]);
        raise(run.cluster, level, &stop).await?;
    }
    Ok(())
}

/// Asks until the layout has the level. The change is refused while any node is silent.
pub(super) async fn raise(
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
