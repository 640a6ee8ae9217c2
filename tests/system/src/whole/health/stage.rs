//! Strikes a green cluster with one fault, mends it, and waits until it is green again.

use super::census::{self, VersionName};
use super::checker::{Checker, POLL_EVERY, summary};
use super::periods::{CLEARS_WITHIN, RESTARTS_WITHIN};
use super::{Health, Unserved};
use crate::clients::body;
use crate::clients::client::{Client, Request, create_bucket};
use crate::random::{Random, mix};
use crate::whole::fault::Fault;
use crate::whole::objects::equip;
use crate::whole::part::Run;
use crate::whole::promise::Promise;
use crate::whole::rest::await_rest;
use crate::whole::run::Report;
use crate::whole::wrong_clocks::demand_past_bound;
use http::Method;
use ringfort_admin_api::claim::{ClaimKind, ClaimState};
use ringfort_admin_api::health::Diagnosis;
use ringfort_ring::change::LayoutChange;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// For what the faults write themselves. They also strike what the seed's clients have left.
const BUCKET: &str = "health";
const PATIENCE: Duration = Duration::from_secs(30);
/// A gateway forgets failed requests 12 s after the last one, if another has succeeded (docs/reference/health.md#serving).
const FAILURES_END_WITHIN: Duration = Duration::from_secs(15);

pub(super) struct Stage<'a> {
    pub(super) run: Run<'a>,
    pub(super) checker: Checker<'a>,
    pub(super) random: Random,
    pub(super) health: &'a Health,
    client: Client,
    written: u64,
}

impl<'a> Stage<'a> {
    pub(super) fn new(run: Run<'a>, health: &'a Health) -> Self {
        Self {
            run,
            checker: Checker::new(run.cluster),
            random: Random::new(mix(run.cluster.world.seed ^ 0x7472_7574)),
            health,
            client: Client::new(run.clients, PATIENCE),
            written: 0,
        }
    }

    pub(super) async fn strike(&mut self, fault: Fault, report: &mut Report) -> Result<(), String> {
        self.note(&format!("{fault:?}"));
        create_bucket(self.run.clients, BUCKET).await?;
        equip(self.run, BUCKET).await?;
        let (promise, outcome) = match fault {
            Fault::LostChunk => (Promise::LossReported, Box::pin(self.lose_chunk()).await),
            Fault::LostKey => (Promise::LossReported, Box::pin(self.lose_key()).await),
            Fault::StoppedNode => (Promise::MarginHolds, Box::pin(self.stop_nodes()).await),
            Fault::ThinMargin => (Promise::MarginHolds, Box::pin(self.thin_margin()).await),
            Fault::Drain => (Promise::DrainEmpties, Box::pin(self.drain()).await),
            Fault::Reshaped => (Promise::NoFalseAlarm, Box::pin(self.reshape()).await),
            Fault::Unserved => {
                let cause = Unserved::ALL[(self.run.cluster.world.seed % 4) as usize];
                self.note(&format!("{cause:?}"));
                let checked = cause.check(self.run.cluster, self.run.clients, BUCKET);
                (Promise::FailuresReported, Box::pin(checked).await.map(drop))
            }
            other => return Err(format!("{other:?} is not staged")),
        };
        report.check(promise, outcome);
        if report.violations.is_empty() {
            self.note("mends everything");
            self.mend().await?;
            report.check(Promise::ReportClears, self.await_green().await);
        }
        Ok(())
    }

    async fn mend(&self) -> Result<(), String> {
        let cluster = self.run.cluster;
        for machine in &cluster.machines {
            machine.lock().make_room();
        }
        cluster.start_nodes()?;
        await_rest(cluster, true).await
    }

    pub(super) async fn await_green(&self) -> Result<(), String> {
        self.checker.await_green(CLEARS_WITHIN).await
    }

    /// After a restart, a broken claim may be unknown for a moment, but never confirmed. The damage log keeps its records.
    pub(super) async fn check_restart(&mut self, kind: ClaimKind) -> Result<(), String> {
        let records = async |checker: &Checker<'_>| {
            let records = checker.damage(false).await?;
            let dated = records
                .iter()
                .map(|it| (VersionName::from(it), it.since_ms));
            Ok::<_, String>(Vec::from_iter(dated))
        };
        let before = records(&self.checker).await?;
        self.note("restarts everything");
        self.run.cluster.restart_with_clocks(0)?;
        let deadline = Instant::now() + RESTARTS_WITHIN;
        loop {
            let report = self.checker.report().await?;
            if says(&report, kind, ClaimState::Broken)
                && let Ok(after) = records(&self.checker).await
            {
                return match before.iter().find(|it| !after.contains(it)) {
                    Some(gone) => Err(format!("a restart has dropped the record {gone:?}")),
                    None => Ok(()),
                };
            }
            if says(&report, kind, ClaimState::Confirmed) || Instant::now() > deadline {
                let said = summary(&report);
                return Err(format!("after a restart, {kind:?} is not broken: {said}"));
            }
            sleep(POLL_EVERY / 2).await;
        }
    }

    pub(super) async fn await_broken(
        &self,
        kind: ClaimKind,
        within: Duration,
    ) -> Result<(), String> {
        let what = format!("call {kind:?} broken");
        let is_broken = |report: &Diagnosis| says(report, kind, ClaimState::Broken);
        let broken = self.checker.await_report(&what, within, is_broken);
        broken.await.map(drop)
    }

    /// Writes an object of one to three chunks, once.
    pub(super) async fn write(&mut self, headers: &[(&str, &str)]) -> Result<(), String> {
        let bytes = self.random.pick(&[1_500, 4_000, 9_500]);
        self.write_bytes(bytes, headers).await
    }

    pub(super) async fn write_bytes(
        &mut self,
        bytes: usize,
        headers: &[(&str, &str)],
    ) -> Result<(), String> {
        self.written += 1;
        let path = format!("/{BUCKET}/{}", self.written);
        let put = Request {
            headers,
            body: body::of(&body::id(&path, bytes)).unwrap_or_default(),
            ..Request::new(Method::PUT, &path)
        };
        self.demand(0, put).await
    }

    /// Reads or deletes a version, once, through any gateway.
    pub(super) async fn ask(&mut self, method: Method, name: &VersionName) -> Result<(), String> {
        let path = format!("/{}/{}", name.bucket, name.key);
        let request = Request {
            query: &[("versionId", &name.id)],
            ..Request::new(method, &path)
        };
        let gateway = self.random.index(self.run.clients.gateways());
        self.demand(gateway, request).await
    }

    /// Makes every gateway forget the reads that have failed so far.
    pub(super) async fn end_failed_reads(&mut self) -> Result<(), String> {
        let path = format!("/{BUCKET}");
        for gateway in 0..self.run.clients.gateways() {
            self.demand(gateway, Request::new(Method::HEAD, &path))
                .await?;
        }
        sleep(FAILURES_END_WITHIN).await;
        Ok(())
    }

    async fn demand(&mut self, gateway: usize, request: Request<'_>) -> Result<(), String> {
        demand_past_bound(self.run.cluster, (&mut self.client, gateway), request).await
    }

    pub(super) async fn read_all(&self) -> Result<(), String> {
        census::inventory(self.run)
            .await?
            .read_all()
            .await
            .map(drop)
    }

    /// Asks for a code for new bodies, and returns whether it fits the cluster.
    pub(super) async fn set_code(&self, code: &str) -> bool {
        let change = LayoutChange::SetCode {
            class: None,
            code: code.parse().ok(),
            zones: Vec::new(),
        };
        let changed = self.run.cluster.operator.change(change).await;
        self.note(&format!("asks for the code {code}: {changed:?}"));
        changed.is_ok()
    }

    /// Leaves a machine's disks so many percent of their reserve. Below half, they take no repairs either.
    pub(super) fn fill_disk(&self, machine: usize, percent: u64) {
        self.note(&format!("fills the disk of machine {machine}"));
        let bytes = self.run.settings.reserve_bytes * percent / 100;
        self.run.cluster.machines[machine].lock().leave_free(bytes);
    }

    pub(super) fn stop(&self, machine: usize) {
        self.note(&format!("stops machine {machine}"));
        self.run.cluster.machines[machine].lock().crash(true);
    }

    pub(super) fn machines(&self) -> usize {
        self.run.cluster.machines.len()
    }

    pub(super) fn any_machine(&mut self) -> usize {
        self.random.index(self.machines())
    }

    pub(super) fn another_machine(&mut self, one: usize) -> usize {
        (one + 1 + self.random.index(self.machines() - 1)) % self.machines()
    }

    pub(super) fn note(&self, what: &str) {
        let trace = &self.run.cluster.world.trace;
        trace.note("stage", &[what.as_bytes()], || what.to_owned());
    }
}

fn says(report: &Diagnosis, kind: ClaimKind, state: ClaimState) -> bool {
    let mut claims = report.claims.iter();
    claims.any(|claim| claim.kind == kind && claim.state == state)
}
