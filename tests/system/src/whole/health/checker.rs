//! Reads the health report as an operator does, and waits for it to say something. Every report is checked for consistency.

use super::census::VersionName;
use super::consistency;
use crate::whole::admin::Admins;
use crate::whole::cluster::Cluster;
use ringfort_admin_api::claim::{Claim, ClaimKind, ClaimState};
use ringfort_admin_api::damage::{
    DamageCause, DamageQuery, DamagedVersion, PostDamageAccept, PostDamageList,
};
use ringfort_admin_api::endpoint::Endpoint;
use ringfort_admin_api::feed::PostFeedGaps;
use ringfort_admin_api::health::{Diagnosis, GetDiagnosis};
use ringfort_admin_api::kms::{GetKmsKeys, KmsExported, KmsSource, PostKmsExported};
use ringfort_admin_api::message::GetBuckets;
use ringfort_doctor::{SECOND_LOOK, confirmed};
use ringfort_ring::id::Era;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Between two looks.
pub(super) const POLL_EVERY: Duration = Duration::from_secs(1);
/// The one problem that a store has without any fault, as soon as a built-in key encrypts an object.
const KEY_NOT_EXPORTED: &str = "kms-key-not-exported";

/// An operator. All gateways must tell the same, so it asks them in turn. Each error says in words what it has seen.
pub struct Checker<'a> {
    cluster: &'a Cluster,
    admins: Admins,
}

#[allow(clippy::missing_errors_doc, reason = "the type says what errors are")]
impl<'a> Checker<'a> {
    /// Asks nothing yet.
    #[must_use]
    pub fn new(cluster: &'a Cluster) -> Self {
        Self {
            cluster,
            admins: Admins::of(cluster),
        }
    }

    /// Calls the admin API once.
    pub async fn call<E>(&self, endpoint: E) -> Result<E::Response, String>
    where
        E: Endpoint<Response: DeserializeOwned>,
    {
        self.admins.call(endpoint).await
    }

    /// A fresh report.
    pub async fn report(&self) -> Result<Diagnosis, String> {
        let report = self.unchecked_report().await?;
        consistency::check(&report)?;
        consistency::check_dates(&report)?;
        Ok(report)
    }

    pub(super) async fn unchecked_report(&self) -> Result<Diagnosis, String> {
        let report = self.call(GetDiagnosis {}).await?;
        let trace = &self.cluster.world.trace;
        trace.note("report", &[report.headline.as_bytes()], || summary(&report));
        Ok(report)
    }

    /// Fails if a report is wrong, and is still so after the second look with which `doctor` rules out brief problems.
    pub(super) async fn check_twice(
        &self,
        first: &Diagnosis,
        is_wrong: impl Fn(&Diagnosis) -> bool,
    ) -> Result<(), String> {
        if !is_wrong(first) {
            return Ok(());
        }
        if !first.needs_second_look() {
            return Err(summary(first));
        }
        sleep(SECOND_LOOK).await;
        let second = confirmed(first, self.report().await?);
        match is_wrong(&second) {
            true => Err(summary(&second)),
            false => Ok(()),
        }
    }

    /// One claim of a fresh report.
    pub async fn claim(&self, kind: ClaimKind, subject: &str) -> Result<Claim, String> {
        let report = self.report().await?;
        let claim = find(&report, kind, subject).cloned();
        claim.ok_or_else(|| format!("no claim {kind:?} {subject:?}: {}", summary(&report)))
    }

    /// Waits for a report that satisfies `holds`. `what` completes "the report does not".
    pub async fn await_report(
        &self,
        what: &str,
        within: Duration,
        holds: impl Fn(&Diagnosis) -> bool,
    ) -> Result<Diagnosis, String> {
        let deadline = Instant::now() + within;
        loop {
            let is_late = Instant::now() >= deadline;
            let report = self.report().await?;
            if holds(&report) {
                return Ok(report);
            }
            // The next look tries again, and a lasting failure leaves the problem in the report.
            self.follow_remedies(&report).await.ok();
            if is_late {
                let said = summary(&report);
                return Err(format!(
                    "the report does not {what} within {within:?}: {said}"
                ));
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Does what the report asks for, where a problem is true and outlasts its cause.
    async fn follow_remedies(&self, report: &Diagnosis) -> Result<(), String> {
        let is_recovered = self.cluster.layout().is_some_and(|it| it.era > Era(0));
        for finding in &report.findings {
            match finding.code.as_str() {
                KEY_NOT_EXPORTED => self.export_keys().await?,
                "feed-gap" if is_recovered => {
                    let bucket = finding.about.split(' ').next();
                    let name = bucket.unwrap_or_default().to_owned();
                    self.call(PostFeedGaps { name }).await?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn export_keys(&self) -> Result<(), String> {
        let keys = self.call(GetKmsKeys {}).await?.keys.into_iter();
        let built_in = keys.filter(|it| it.key.source == KmsSource::BuiltIn);
        let body = KmsExported {
            fingerprints: built_in.map(|it| it.key.fingerprint).collect(),
        };
        self.call(PostKmsExported { body }).await.map(drop)
    }

    /// Waits until a claim needs an operator.
    pub async fn await_action(
        &self,
        kind: ClaimKind,
        subject: &str,
        within: Duration,
    ) -> Result<Claim, String> {
        self.await_claim("alarm about", (kind, subject), within, Claim::needs_action)
            .await
    }

    /// Waits until a claim is confirmed.
    pub async fn await_confirmed(
        &self,
        kind: ClaimKind,
        subject: &str,
        within: Duration,
    ) -> Result<Claim, String> {
        self.await_claim("confirm", (kind, subject), within, is_confirmed)
            .await
    }

    async fn await_claim(
        &self,
        verb: &str,
        (kind, subject): (ClaimKind, &str),
        within: Duration,
        holds: fn(&Claim) -> bool,
    ) -> Result<Claim, String> {
        let what = format!("{verb} {kind:?} {subject:?}");
        let is_so = |report: &Diagnosis| find(report, kind, subject).is_some_and(holds);
        let report = self.await_report(&what, within, is_so).await?;
        find(&report, kind, subject).cloned().ok_or(what)
    }

    /// Waits until the report has no problem.
    pub async fn await_clear(&self, within: Duration) -> Result<(), String> {
        let is_clear = |report: &Diagnosis| !report.has_problems();
        self.await_report("clear", within, is_clear).await.map(drop)
    }

    /// Waits until every claim is confirmed. Only while the store has no objects may their claim stay open.
    pub async fn await_green(&self, within: Duration) -> Result<(), String> {
        let deadline = Instant::now() + within;
        let is_settled = |it: &Claim| is_confirmed(it) || it.evidence.contains("there were none");
        let is_green = |report: &Diagnosis| report.claims.iter().all(is_settled);
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let report = self.await_report("confirm everything", left, is_green);
            if report.await?.claims.iter().all(is_confirmed) || self.has_no_objects().await? {
                return Ok(());
            }
            if left.is_zero() {
                return Err(format!("no pass has found the objects within {within:?}"));
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// A bucket that is still being counted may have some.
    async fn has_no_objects(&self) -> Result<bool, String> {
        let buckets = self.call(GetBuckets {}).await?.buckets;
        let mut counts = buckets.iter().map(|it| it.usage.map(|it| it.objects));
        Ok(counts.all(|it| it == Some(0)))
    }

    /// The open or the accepted records of the damage log. Mere suspicions are left out.
    pub async fn damage(&self, is_accepted: bool) -> Result<Vec<DamagedVersion>, String> {
        let mut body = DamageQuery {
            is_accepted,
            ..DamageQuery::default()
        };
        let mut records = Vec::new();
        loop {
            let page = self.call(PostDamageList { body: body.clone() }).await?;
            records.extend(page.versions);
            body.cursor = page.next;
            if body.cursor.is_none() {
                records.retain(|it| it.cause != DamageCause::Suspected);
                return Ok(records);
            }
        }
    }

    /// Waits until the damage log names exactly these versions.
    pub async fn await_damage(
        &self,
        lost: &BTreeSet<VersionName>,
        within: Duration,
    ) -> Result<(), String> {
        let deadline = Instant::now() + within;
        loop {
            let is_late = Instant::now() >= deadline;
            let records = self.damage(false).await?;
            let named: BTreeSet<_> = records.iter().map(VersionName::from).collect();
            if named == *lost {
                return Ok(());
            }
            if is_late {
                let lacks: Vec<_> = lost.difference(&named).collect();
                let is_wrong = |it: &&DamagedVersion| !lost.contains(&VersionName::from(*it));
                let wrong: Vec<_> = records.iter().filter(is_wrong).collect();
                return Err(format!(
                    "after {within:?}, the damage log lacks {lacks:?}, and wrongly has {wrong:?}"
                ));
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Accepts all open losses.
    pub async fn accept_losses(&self) -> Result<(), String> {
        let mut body = DamageQuery::default();
        loop {
            let page = self.call(PostDamageAccept { body: body.clone() }).await?;
            body.cursor = page.next;
            if body.cursor.is_none() {
                return Ok(());
            }
        }
    }
}

/// Whether the report of a store without any fault has a problem that it should not have.
pub(super) fn has_false_alarm(report: &Diagnosis) -> bool {
    has_false_alarm_besides(report, None)
}

/// The same while the run causes the problem with the code `real`.
pub(super) fn has_false_alarm_besides(report: &Diagnosis, real: Option<&str>) -> bool {
    let mut problems = report.findings.iter().filter(|it| it.is_problem);
    // The consumers of a run's feeds fail on purpose.
    let expected = [Some(KEY_NOT_EXPORTED), Some("feed-failing"), real];
    problems.any(|it| !expected.contains(&Some(&it.code)))
}

fn is_confirmed(claim: &Claim) -> bool {
    claim.state == ClaimState::Confirmed
}

fn find<'a>(report: &'a Diagnosis, kind: ClaimKind, subject: &str) -> Option<&'a Claim> {
    let mut claims = report.claims.iter();
    claims.find(|claim| claim.kind == kind && claim.subject == subject)
}

/// A report's problems, and the claims that it does not confirm.
pub(super) fn summary(report: &Diagnosis) -> String {
    let problems = report.findings.iter().filter(|it| it.is_problem);
    let problems = problems.map(|it| match &it.caused_by {
        Some(cause) => format!("{} follows from {}", it.code, cause.code),
        None => format!("{}: {}", it.code, it.what),
    });
    let open = report.claims.iter().filter(|it| !is_confirmed(it));
    let open = open.map(|it| format!("{:?} is {:?}: {}", it.kind, it.state, it.evidence));
    format!("[{}]", Vec::from_iter(problems.chain(open)).join(" | "))
}
