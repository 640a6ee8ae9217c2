//! Clients fail while every node and disk is well. The report says so, and load balancers keep the gateways that can serve.

use super::checker::{Checker, has_false_alarm, summary};
use crate::clients;
use crate::clients::witness::{self, CLEARS_WITHIN, SHOWS_WITHIN};
use crate::whole::cluster::Cluster;
use ringfort_admin_api::health::{Diagnosis, GetDiagnosis};

/// Why clients fail. A fault of one gateway strikes the last, and the first is asked for the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unserved {
    /// A gateway's clock is ahead.
    ClockAhead,
    /// A gateway reaches no node.
    CutOff,
    /// No chunk is confirmed, so only small writes succeed.
    LargeWrites,
    /// No write is confirmed.
    AllWrites,
}

impl Unserved {
    /// All of them.
    pub const ALL: [Self; 4] = [
        Self::ClockAhead,
        Self::CutOff,
        Self::LargeWrites,
        Self::AllWrites,
    ];

    /// Strikes a green cluster, and mends it. Returns the report after 30 s, if requests have failed all that time.
    ///
    /// # Errors
    /// What the report or a gateway has said wrongly.
    pub async fn check(
        self,
        cluster: &Cluster,
        clients: &clients::cluster::Cluster,
        bucket: &str,
    ) -> Result<Option<Diagnosis>, String> {
        let (network, last) = (&cluster.world.network, cluster.gateways.0.len() - 1);
        let victim = &cluster.gateways.0[last];
        match self {
            Self::ClockAhead => victim.lock().clock.set_error_ms(30_000),
            Self::CutOff => {
                for machine in &cluster.machines {
                    network.cut(victim.lock().id(), machine.lock().id);
                }
            }
            Self::LargeWrites => network.lose_answers("StoreChunk"),
            Self::AllWrites => network.lose_answers("Accept"),
        }
        let failure = witness::watch(clients, bucket, [100, 9_500], SHOWS_WITHIN).await;
        let report = cluster.admin(0).call(GetDiagnosis {}).await;
        let report = report.map_err(|error| error.to_string())?;
        if let Some(why) = failure.as_ref().filter(|_| !has_false_alarm(&report)) {
            return Err(format!("{why}, but the report says {}", summary(&report)));
        }
        if last > 0 && failure.is_some() {
            if self == Self::ClockAhead {
                // The probe writes only after a client's write has failed, which takes 20 s.
                tokio::time::sleep(SHOWS_WITHIN * 2 / 3).await;
            }
            cluster.gateways.check_ready(0).await?;
            let ready = cluster.gateways.check_ready(last).await;
            if ready.is_ok() == matches!(self, Self::ClockAhead | Self::CutOff) {
                return Err(format!("with {self:?}, the load balancer gets {ready:?}"));
            }
        }
        network.mend();
        victim.lock().clock.set_error_ms(0);
        Checker::new(cluster).await_clear(CLEARS_WITHIN).await?;
        cluster.gateways.check_ready(last).await?;
        Ok(failure.map(|_| report))
    }
}
