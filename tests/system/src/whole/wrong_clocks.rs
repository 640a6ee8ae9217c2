//! Writes must go on after clocks were far off.

use super::cluster::Cluster;
use super::exemption::Exemption;
use super::fault::Fault;
use super::part::{Part, Run, Step};
use super::promise::Promise;
use super::rest::await_rest;
use super::run::Report;
use super::theme::Theme;
use crate::clients::client::{Client, Request};
use crate::clients::register::Register;
use crate::random::{Random, mix};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::sleep;

/// Its writes join the history of the register workload.
pub(super) struct WrongClocks(pub(super) Arc<Register>);

impl Part for WrongClocks {
    fn prepare<'a>(&'a self, run: Run<'a>) -> Step<'a> {
        Box::pin(async move {
            if run.settings.theme == Theme::WrongDate {
                start_ahead(run.cluster, &self.0).await?;
            }
            Ok(())
        })
    }

    fn after_faults<'a>(&'a self, run: Run<'a>, report: &'a mut Report) -> Step<'a> {
        Box::pin(async move {
            if report.faults.contains_key(&Fault::ClocksFar) {
                await_writes(run.cluster, &self.0, report).await?;
            }
            Ok(())
        })
    }
}

/// Writes succeed soon after the last fault, whatever the clocks have shown meanwhile. They also do after a restart of all nodes,
/// and then with one node down.
async fn await_writes(
    cluster: &Cluster,
    register: &Arc<Register>,
    report: &mut Report,
) -> Result<(), String> {
    // Far below what clocks were wrong by, and longer than anything else takes that has to come first.
    const WITHIN: Duration = Duration::from_secs(30);
    let mut served = register.write_all(WITHIN).await;
    if served.is_ok() {
        for machine in &cluster.machines {
            let mut machine = machine.lock();
            machine.crash(true);
            machine.start()?;
        }
        served = register.write_all(WITHIN).await;
    }
    let may_have_one_replica = [Fault::Resized, Fault::Reclassed]
        .iter()
        .any(|fault| report.faults.contains_key(fault));
    if served.is_ok() && !(may_have_one_replica && Exemption::SingleReplica.excuses()) {
        // A disk that is empty or out has used up the margin.
        if report
            .faults
            .keys()
            .any(|it| it.destroys() || *it == Fault::ReturningDisk)
        {
            await_balance(cluster).await?;
        }
        cluster.machines[0].lock().crash(false);
        served = register.write_all(WITHIN).await;
        cluster.machines[0].lock().start()?;
    }
    report.check(Promise::SurvivesClocks, served);
    Ok(())
}

/// Replicas begin to move only a moment after a disk has come back in. Until then, one node may hold most replicas of a partition.
async fn await_balance(cluster: &Cluster) -> Result<(), String> {
    let version = || cluster.layout().map(|it| it.version);
    loop {
        await_rest(cluster, true).await?;
        let at_rest = version();
        sleep(Duration::from_secs(1)).await;
        if version() == at_rest {
            return Ok(());
        }
    }
}

/// The whole cluster runs with a date far ahead, long enough to write and to collect garbage, and restarts with the right one.
async fn start_ahead(cluster: &Cluster, register: &Arc<Register>) -> Result<(), String> {
    const MINUTE_MS: i64 = 60_000;
    let mut random = Random::new(mix(cluster.world.seed ^ 9));
    cluster.has_late_garbage.store(true, Ordering::Relaxed);
    cluster.restart_with_clocks(random.pick(&[10, 24 * 60, 365 * 24 * 60]) * MINUTE_MS)?;
    register.write_all(Duration::from_secs(30)).await?;
    sleep(Duration::from_millis(random.between(0, 6_000))).await;
    cluster.restart_with_clocks(0)
}

/// Demands success at the first attempt, or at the second if clocks that were ahead can have left a birth bound in the future.
pub(super) async fn demand_past_bound(
    cluster: &Cluster,
    (client, gateway): (&mut Client, usize),
    request: Request<'_>,
) -> Result<(), String> {
    let may_meet_bound = cluster.has_late_garbage.load(Ordering::Relaxed);
    let mut answer = client.demand(gateway, request.clone()).await;
    if may_meet_bound
        && answer.as_ref().is_err_and(|why| why.contains("SlowDown"))
        && Exemption::FirstWriteAfterJump.excuses()
    {
        answer = client.demand(gateway, request).await;
    }
    answer.map(drop)
}
