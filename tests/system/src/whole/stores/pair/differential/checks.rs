//! Reads both sites once the follower has caught up, and on both sides of a planned switch.

use super::super::ailments::Ailment;
use super::super::refusals::{Followed, Remedies, changes_leader, type_in};
use super::super::view::View;
use super::Sites;
use super::judge::{Moment, Setup, Verdict};
use super::site_view::{SiteView, full_buckets};
use crate::whole::exemption::Exemption;
use crate::whole::obedient::terminal::Output;
use crate::whole::promise::Promise;
use ringfort_admin_api::failover::Handover;
use ringfort_admin_api::site::SITE_REMOTE;
use ringfort_wire::task::boxed;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;

const REFUSALS_MAX: usize = 20;
/// The pauses between two looks at a link that has not caught up.
const PAUSES_S: [u64; 7] = [0, 2, 4, 8, 16, 32, 64];
/// The reference promises that an account's new quota applies within this time.
const ACCOUNT_QUOTA_DELAY: Duration = Duration::from_secs(5);

impl Sites<'_> {
    /// Waits as the guide says. A copy that is confirmed must be equal, and only a retention may keep it from being confirmed.
    #[boxed(?Send)]
    pub(super) async fn check_follower(&mut self) -> Result<(), String> {
        self.note("the follower catches up");
        self.ends[0].sync_site(false).await?;
        let here = self.read(0).await?;
        let mut seen = Vec::new();
        let mut repaired = BTreeSet::new();
        for pause_s in PAUSES_S {
            sleep(Duration::from_secs(pause_s)).await;
            let mut failing = Vec::new();
            let mut unconfirmed = Vec::new();
            for bucket in here.buckets.keys() {
                let waited = self.ends[0].admins.wait_for_link(bucket, SITE_REMOTE).await;
                unconfirmed.extend(waited.is_err().then_some(bucket));
                failing.extend(
                    waited
                        .err()
                        .map(|why| format!("{bucket} is not confirmed: {why}")),
                );
            }
            let there = self.read(1).await?;
            let verdicts = self.workload.past.compare(&here, &there, Moment::Following);
            let is_held = verdicts
                .iter()
                .any(|it| it.cause == Some(Exemption::RetentionKept));
            let is_explained = verdicts.iter().all(|it| it.cause.is_some());
            if failing.is_empty() || (is_held && is_explained) {
                self.guard(&there)?;
                self.workload.past.note_shared([&here, &there]);
                return self.judge(Promise::CopyEqual, verdicts);
            }
            // A link reports a kept copy that its own site wrote. One repair must end that.
            for bucket in unconfirmed {
                let (leader, past) = (&self.ends[0], self.workload.past.of(bucket));
                let copy = there.buckets.get(bucket);
                let is_kept = copy.is_some_and(|it| {
                    past.has_own_kept_copy(leader.side, &here.buckets[bucket], it)
                });
                if is_explained && is_kept && repaired.insert(bucket) {
                    let command = format!("ringfort replication repair {bucket}");
                    type_in(self.cluster, leader, &command).await?;
                }
            }
            seen = failing;
            seen.extend(verdicts.iter().map(|it| format!("{it:?}")));
        }
        self.require(Promise::CopyEqual, seen)
    }

    /// Returns `false` if the switch had to be forced. The sites then differ for good.
    #[boxed(?Send)]
    pub(super) async fn switch(&mut self) -> Result<bool, String> {
        // This gives new buckets their versioning.
        if self.ailment != Some(Ailment::NoRoom) {
            self.ends[0].sync_site(false).await?;
        }
        let mut before = self.read(0).await?;
        if before.has_account_quota() {
            // Otherwise the old leader may seem to have room only because a new quota does not apply yet.
            sleep(ACCOUNT_QUOTA_DELAY).await;
        }
        let mut remedies = Remedies::default();
        let mut why = String::new();
        for _ in 0..REFUSALS_MAX {
            let full = full_buckets(&self.ends[0]).await?;
            let uploads = self.probe_uploads().await?;
            let output = type_in(
                self.cluster,
                &self.ends[0],
                "ringfort replication failover --all --json",
            )
            .await?;
            let handover = handover_in(&output)?;
            if output.is_success {
                self.ends.reverse();
                self.check_fit(&uploads).await?;
                let mut filled = &full_buckets(&self.ends[0]).await? - &full;
                // The old leader has promised no room in a bucket that it lacked. The views judge whether it may appear.
                filled.retain(|it| before.buckets.contains_key(it));
                self.require(
                    Promise::SwitchInvisible,
                    filled
                        .iter()
                        .map(|it| format!("{it} is over its quota"))
                        .collect(),
                )?;
                return self
                    .check_new_leader(&before, &handover)
                    .await
                    .map(|()| true);
            }

            why = handover.why.clone().unwrap_or_default();
            let past = &self.workload.past;
            if past.setup == Setup::Mirror
                && !self.may_refuse
                && past.buckets.values().all(|it| !it.was_rewritten)
            {
                return Err(format!("an exact mirror needs its operator: {why}"));
            }
            let mut commands = handover.steps.iter().filter_map(|it| it.command.as_ref());
            if commands.any(|it| it.ends_with(" --keep")) {
                self.note_unsent().await?;
            }
            match remedies
                .follow(self.cluster, self.ends.each_ref(), &handover)
                .await?
            {
                Followed::Steps(steps) if steps.iter().any(changes_leader) => {
                    before = self.read(0).await?
                }
                Followed::Steps(_) => {}
                Followed::OnlyForceLeft(command) => {
                    return self.force(&before, &command, &why).await.map(|()| false);
                }
            }
        }
        Err(format!("the refusals do not end: {why}"))
    }

    #[boxed(?Send)]
    async fn check_new_leader(
        &mut self,
        before: &SiteView,
        handover: &Handover,
    ) -> Result<(), String> {
        let after = self.read(0).await?;
        let moment = Moment::Switched {
            has_warned: handover
                .warnings
                .iter()
                .any(|it| it.contains("older versions")),
        };
        let verdicts = self.workload.past.compare(before, &after, moment);
        self.judge(Promise::SwitchInvisible, verdicts)?;
        self.workload.past.note_shared([before, &after]);
        self.workload.past.begin_term();
        self.guard(before)
    }

    /// Nothing can undo a COMPLIANCE retention that only the follower has. For anything else, the steps must help.
    #[boxed(?Send)]
    async fn force(&mut self, here: &SiteView, command: &str, why: &str) -> Result<(), String> {
        let there = self.read(1).await?;
        let absent = View::default();
        let is_locked = there.buckets.iter().any(|(bucket, copy)| {
            let original = here.buckets.get(bucket).unwrap_or(&absent);
            let mut retentions = copy.retentions.iter();
            retentions
                .any(|(name, it)| it.is_compliance && it.exceeds(original.retentions.get(name)))
        });
        if !(is_locked && why.contains("locks") && Exemption::ComplianceStays.excuses()) {
            let verdicts = self.workload.past.compare(here, &there, Moment::Following);
            return Err(format!("the steps lead nowhere: {why} {verdicts:?}"));
        }
        // Another account's differences may show only now.
        let output = type_in(self.cluster, &self.ends[0], command).await?;
        match output.failure {
            Some(failure) if failure.steps.is_empty() => {
                Err(format!("`{command}` fails: {failure}"))
            }
            _ => Ok(()),
        }
    }

    /// `place`: 0 for the leader, and 1 for the follower.
    #[boxed(?Send)]
    async fn read(&mut self, place: usize) -> Result<SiteView, String> {
        let site = SiteView::read(&self.ends[place], &self.workload.keys).await?;
        for (bucket, view) in &site.buckets {
            let invented = self.workload.past.of(bucket).invented(view);
            self.require(Promise::NoInventedLock, invented)?;
        }
        Ok(site)
    }

    /// The follower still has the retentions that it must not give up. From now on, the same goes for those that it shows.
    fn guard(&mut self, follower: &SiteView) -> Result<(), String> {
        let setup = self.workload.past.setup;
        for (bucket, view) in &follower.buckets {
            let past = self.workload.past.of(bucket);
            let unlocked = past.unlocked(view, setup);
            past.guarded.clone_from(&view.retentions);
            self.require(Promise::LocksHold, unlocked)?;
        }
        Ok(())
    }

    fn judge(&mut self, promise: Promise, mut verdicts: Vec<Verdict>) -> Result<(), String> {
        for verdict in &verdicts {
            self.note(&format!("{verdict:?}"));
        }
        verdicts.retain(|it| !it.cause.is_some_and(Exemption::excuses));
        self.require(promise, verdicts.into_iter().map(|it| it.what).collect())
    }

    /// Reports any breaches, and then ends the seed.
    pub(super) fn require(
        &mut self,
        promise: Promise,
        breaches: Vec<String>,
    ) -> Result<(), String> {
        let outcome = breaches.first().cloned().map_or(Ok(()), Err);
        self.report.check_none(promise, breaches);
        outcome
    }
}

/// What `failover --json` has printed. Only a failure without steps may print nothing.
fn handover_in(output: &Output) -> Result<Handover, String> {
    let mut printed = serde_json::Deserializer::from_str(&output.printed).into_iter::<Handover>();
    match (printed.next(), &output.failure) {
        (Some(Ok(handover)), _) => Ok(handover),
        (_, Some(failure)) if failure.steps.is_empty() => Ok(Handover {
            why: Some(failure.message.clone()),
            ..Handover::default()
        }),
        _ => Err(format!("the switch prints no result: {}", output.printed)),
    }
}
