//! How a workload with its checks joins a run. To add one, implement [`Part`] and name it in `Parts::of`.

use super::cluster::Cluster;
use super::feature::Feature;
use super::objects::Model;
use super::run::Report;
use super::settings::Settings;
use super::theme::Theme;
use super::workload::{BesideClients, RegisterClients, workload};
use crate::clients::body;
use crate::clients::cluster::Cluster as Clients;
use crate::clients::register::Register;
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::{FuturesOrdered, StreamExt as _};
use ringfort_gateway::config::GatewayConfig;
use std::sync::Arc;
use tokio::sync::watch;

/// What the parts of a run share.
#[derive(Clone, Copy)]
pub struct Run<'a> {
    /// The cluster.
    pub cluster: &'a Cluster,
    /// Its S3 side.
    pub clients: &'a Clients,
    /// What the seed has decided.
    pub settings: &'a Settings,
    /// What the clients of [`objects`](super::objects) have stored.
    pub model: &'a Model,
}

impl Run<'_> {
    /// The body of a write. In seeds with compression, bodies differ in how well they shrink.
    #[must_use]
    pub fn body(self, who: &str, bytes: usize) -> Bytes {
        let id = match self.settings.has(Feature::Compression) {
            true => body::varied_id(who, bytes),
            false => body::id(who, bytes),
        };
        body::of(&id).unwrap_or_default()
    }
}

/// One step of a part. An error ends the run, as a cluster that does not heal. Other broken promises go into the report.
pub type Step<'a> = LocalBoxFuture<'a, Result<(), String>>;

/// A workload with its checks. A run takes these steps in this order, and each step for one part after the other.
pub trait Part {
    /// Changes the settings of a gateway before its first start.
    fn configure(&self, _config: &mut GatewayConfig) {}

    /// Sets things up. Nothing is wrong yet.
    fn prepare<'a>(&'a self, _run: Run<'a>) -> Step<'a> {
        nothing()
    }

    /// Runs beside the faults and all other parts, until `stop` turns true.
    fn work<'a>(&'a self, _run: Run<'a>, _stop: watch::Receiver<bool>) -> Step<'a> {
        nothing()
    }

    /// Checks what must hold as soon as the faults have ended.
    fn after_faults<'a>(&'a self, _run: Run<'a>, _report: &'a mut Report) -> Step<'a> {
        nothing()
    }

    /// Judges what its clients have seen, even if the cluster has not come to rest.
    fn judge<'a>(&'a self, _run: Run<'a>, _report: &'a mut Report) -> Step<'a> {
        nothing()
    }

    /// Checks a cluster at rest, and adds the features that did some work to the report.
    fn check<'a>(&'a self, _run: Run<'a>, _report: &'a mut Report) -> Step<'a> {
        nothing()
    }

    /// Does harm on purpose, once all checks have passed. The run ends here if the model has losses afterwards.
    fn disrupt<'a>(&'a self, _run: Run<'a>, _report: &'a mut Report) -> Step<'a> {
        nothing()
    }

    /// Whether its disruption must run, and no other may: it changes the model's buckets without telling the model.
    fn disrupts_alone(&self) -> bool {
        false
    }

    /// Checks a cluster whose objects have all been deleted.
    fn check_emptied<'a>(&'a self, _run: Run<'a>, _report: &'a mut Report) -> Step<'a> {
        nothing()
    }
}

fn nothing<'a>() -> Step<'a> {
    Box::pin(async { Ok(()) })
}

/// The parts of a seed.
pub(super) struct Parts(Vec<Box<dyn Part>>);

impl Parts {
    /// Lets them configure the gateways, which do not run yet.
    pub(super) fn of(run: Run<'_>) -> Self {
        let (cluster, settings) = (run.cluster, run.settings);
        let mut parts = Self::of_theme(run);
        if !settings.features.is_empty() {
            if settings.has(Feature::Compression) {
                parts.push(Box::<super::compression::Compressor>::default());
            }
            // Its check deletes the snapshots, which would keep the others from seeing versions go.
            if settings.has(Feature::Snapshots) {
                parts.push(Box::<super::snapshots::Snapshots>::default());
            }
            parts.push(Box::new(super::objects::Objects::new(cluster, settings)));
            parts.extend(super::stores::parts(cluster, settings));
            if settings.has(super::feature::Feature::Copies) {
                parts.push(Box::<super::copies::Copies>::default());
            }
            parts.push(Box::new(super::views::Views));
            parts.push(Box::<super::watcher::Watcher>::default());
        }
        if !settings.features.is_empty() || settings.faults.iter().any(|it| it.is_staged()) {
            let health = super::health::Health::new(settings, cluster.world.seed);
            parts.push(Box::new(health));
        }
        if settings.raised_to.is_some() {
            parts.insert(0, Box::<super::upgrade::Upgrade>::default());
        }
        for gateway in &cluster.gateways.0 {
            for part in &parts {
                part.configure(&mut gateway.lock().config);
            }
        }
        Self(parts)
    }

    /// The workloads that need no feature.
    fn of_theme(run: Run<'_>) -> Vec<Box<dyn Part>> {
        let settings = run.settings;
        let register = Register::new(run.clients, workload(settings, run.cluster.world.seed));
        let mut parts: Vec<Box<dyn Part>> = vec![
            Box::new(RegisterClients(Arc::clone(&register))),
            Box::<BesideClients>::default(),
            Box::<super::joins::JoinRaces>::default(),
        ];
        if settings.has_versions || settings.contested_keys > 0 {
            parts.push(Box::<super::versions::VersionRaces>::default());
        }
        if super::rights::is_drawn(run) {
            parts.push(Box::<super::rights::Administrators>::default());
        }
        if settings.has_ballast {
            parts.push(Box::new(super::ballast::Ballast));
        }
        if settings.theme == Theme::Feed {
            parts.push(Box::<super::feed::FeedClients>::default());
        }
        if settings.theme == Theme::Restarts {
            parts.push(Box::<super::restarts::Restarts>::default());
        }
        if settings.has_rewriters() {
            parts.push(Box::<super::rewrites::Rewriters>::default());
        }
        parts.push(Box::new(super::wrong_clocks::WrongClocks(register)));
        parts
    }

    pub(super) async fn prepare(&self, run: Run<'_>) -> Result<(), String> {
        for part in &self.0 {
            part.prepare(run).await?;
        }
        // Transitions name a tier, which a later part than that of the buckets defines.
        for bucket in run.model.buckets() {
            super::objects::put_lifecycle_rules(run, bucket.name).await?;
        }
        Ok(())
    }

    pub(super) async fn work(
        &self,
        run: Run<'_>,
        stop: &watch::Receiver<bool>,
    ) -> Result<(), String> {
        let working = self.0.iter().map(|part| part.work(run, stop.clone()));
        // Unlike a small `join_all`, this polls only the parts that were woken.
        let outcomes: Vec<_> = working.collect::<FuturesOrdered<_>>().collect().await;
        outcomes.into_iter().collect()
    }

    pub(super) async fn after_faults(
        &self,
        run: Run<'_>,
        report: &mut Report,
    ) -> Result<(), String> {
        for part in &self.0 {
            part.after_faults(run, report).await?;
        }
        Ok(())
    }

    /// Asks every part, and returns the first error.
    pub(super) async fn judge(&self, run: Run<'_>, report: &mut Report) -> Result<(), String> {
        let mut outcome = Ok(());
        for part in &self.0 {
            outcome = outcome.and(part.judge(run, report).await);
        }
        outcome
    }

    pub(super) async fn check(&self, run: Run<'_>, report: &mut Report) -> Result<(), String> {
        for part in &self.0 {
            part.check(run, report).await?;
        }
        Ok(())
    }

    pub(super) fn has_lone_disruption(&self) -> bool {
        self.0.iter().any(|it| it.disrupts_alone())
    }

    pub(super) async fn disrupt(&self, run: Run<'_>, report: &mut Report) -> Result<(), String> {
        if let Some(part) = self.0.iter().find(|it| it.disrupts_alone()) {
            return part.disrupt(run, report).await;
        }
        for part in &self.0 {
            part.disrupt(run, report).await?;
        }
        Ok(())
    }

    pub(super) async fn check_emptied(
        &self,
        run: Run<'_>,
        report: &mut Report,
    ) -> Result<(), String> {
        for part in &self.0 {
            part.check_emptied(run, report).await?;
        }
        Ok(())
    }
}
