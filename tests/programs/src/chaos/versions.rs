//! Versions, locks and lifecycle rules in every round. What a round recorded is checked at its end, and again after all rounds.

use super::nemesis::Nemesis;
use ringfort_tests::clients::cluster::Cluster;
use ringfort_tests::clients::register::Workload;
use ringfort_tests::clients::versioned::Versioned;
use ringfort_tests::recorded::Report;
use std::time::Duration;
use tokio::sync::watch;

/// Races of each round that are read again at the end.
const RACES_KEPT: usize = 2;

/// Runs the workloads beside that of the register, slowly enough to leave it most of the machine.
pub(super) async fn run(
    clients: Cluster,
    register: Workload,
    stop: watch::Receiver<bool>,
) -> Versioned {
    let workload = Workload {
        seed: register.seed ^ 2,
        pause: register.pause + Duration::from_millis(60),
        ..register
    };
    Versioned::run(&clients, &workload, stop).await
}

/// What all rounds have recorded.
#[derive(Default)]
pub(super) struct Recorded {
    rounds: Vec<Versioned>,
    /// After that, nothing need expire until the right time has caught up.
    have_clocks_jumped: bool,
}

impl Recorded {
    /// The last chance to see that everything expires is before the first clock jumps.
    pub(super) async fn before_round(
        &mut self,
        clients: &Cluster,
        nemeses: &[Nemesis],
    ) -> Result<(), String> {
        if !nemeses.iter().any(|it| it.jumps_clock()) {
            return Ok(());
        }
        let expired = self.await_expiry(clients).await;
        self.have_clocks_jumped = true;
        expired
    }

    pub(super) async fn check_round(
        &mut self,
        clients: &Cluster,
        mut round: Versioned,
    ) -> Result<Report, String> {
        let report = round.check(clients).await?;
        if report.violations.is_empty() {
            round.keep_first_races(RACES_KEPT);
            self.rounds.push(round);
        }
        Ok(report)
    }

    /// Reads the versions of all rounds again, and describes what is wrong.
    pub(super) async fn check_all(&mut self, clients: &Cluster) -> Vec<String> {
        let mut wrong = Vec::from_iter(self.await_expiry(clients).await.err());
        for round in &mut self.rounds {
            match round.check(clients).await {
                Ok(report) => wrong.extend(
                    report
                        .violations
                        .iter()
                        .map(|it| format!("{}: {}\n{}", it.key, it.promise, it.excerpt.join("\n"))),
                ),
                Err(why) => wrong.push(why),
            }
        }
        wrong
    }

    async fn await_expiry(&mut self, clients: &Cluster) -> Result<(), String> {
        if !self.have_clocks_jumped {
            for round in &mut self.rounds {
                round.await_expiry(clients).await?;
            }
        }
        Ok(())
    }
}
