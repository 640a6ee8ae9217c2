//! Waits for the follower. An operator removes an obstacle only if it is known what has put it there.

use super::super::ends::End;
use super::super::view::{Aspect, Question, Retention, VersionName};
use super::provisions::Provision;
use super::{Mirror, names};
use crate::whole::exemption::Exemption;
use crate::whole::feature::Feature;
use crate::whole::objects::MAIN;
use crate::whole::stores::commands::repeat;
use ringfort_admin_api::replication::{
    CompareRequest, Difference, DifferenceKind, GetBucketLinks, GetRetryQueue, LinkAction,
    LinkInfo, LinkProblem, ParkedKeyInfo, PostComparison, RetryQueueQuery,
};
use ringfort_admin_api::site::{GetSite, SITE_REMOTE};
use ringfort_admin_api::snapshot::{DeleteSnapshot, DeleteSnapshotSchedule, GetSnapshots};

pub(super) const BY_LOCK: &str = "protected by object lock";

impl Mirror<'_> {
    /// `site sync`, and `replication show --wait`.
    pub(super) async fn catch_up(&mut self) -> Result<(), String> {
        self.leader().sync_site(false).await?;
        repeat(async || {
            let waited = self.leader().admins.wait_for_link(MAIN, SITE_REMOTE).await;
            if let Err(why) = &waited {
                let seen = self.remove_obstacles().await?;
                return Err(format!("{seen}; {why}"));
            }
            waited
        })
        .await?;
        self.may_retry = false;
        Ok(())
    }

    /// Defines at the second site what `site show` says is missing.
    pub(super) async fn define_missing(&mut self) -> Result<(), String> {
        let site = self.leader().admins.insist(|| GetSite {}).await?.site;
        let listed = site.ok_or("the leader is not paired")?.differences;
        for provision in self.lacks.clone() {
            if listed.iter().any(|it| it.detail.contains(provision.name())) {
                self.note(&format!("the second site gets its {provision:?}"));
                provision.define(&self.ends[1]).await?;
                self.lacks.remove(&provision);
                self.may_retry = true;
            }
        }
        self.leader().sync_site(false).await.map(drop)
    }

    /// Returns what it has seen.
    pub(super) async fn remove_obstacles(&mut self) -> Result<String, String> {
        let admins = &self.leader().admins;
        let mut links = admins
            .call(GetBucketLinks {
                bucket: MAIN.to_owned(),
            })
            .await?
            .links;
        let link = links.pop().ok_or("the main bucket has no link")?;
        let query = RetryQueueQuery {
            target: link.destination(),
            after: None,
        };
        let failing = admins
            .call(GetRetryQueue {
                bucket: MAIN.to_owned(),
                query,
            })
            .await?
            .keys;
        let mut is_mended = self.may_retry;
        for key in &failing {
            is_mended |= self.mend(key).await?;
        }
        if is_mended && !failing.is_empty() {
            self.leader()
                .admins
                .change_link_to(MAIN, SITE_REMOTE, LinkAction::Retry)
                .await?;
        }
        let mut faults = Vec::new();
        if failing.is_empty()
            && link.problems().contains(&LinkProblem::Faults)
            && !link.is_mending()
        {
            faults = self.faults(&link).await?;
            let mut causes = self.explain_faults(&faults).await?.unwrap_or_default();
            // Rules may run apart, but the operator accepts no fault for that.
            let has_expired = causes.contains(&Exemption::RulesRunApart);
            causes.retain(|it| *it != Exemption::RulesRunApart);
            let is_explained = !causes.is_empty() && causes.into_iter().all(Exemption::excuses);
            let admins = &self.leader().admins;
            if is_explained {
                admins.accept_faults(&link).await?;
                admins
                    .change_link_to(MAIN, SITE_REMOTE, LinkAction::Resync)
                    .await?;
            } else if has_expired
                && self.are_rules_gone().await?
                && Exemption::RulesRunApart.excuses()
            {
                admins
                    .change_link_to(MAIN, SITE_REMOTE, LinkAction::Repair)
                    .await?;
            }
        }
        let seen = format!("{:?} {failing:?} {faults:?}", link.problems());
        self.note(&seen);
        Ok(seen)
    }

    /// Returns whether the key's obstacle is gone.
    async fn mend(&mut self, failing: &ParkedKeyInfo) -> Result<bool, String> {
        let says = |text: &str| failing.error.contains(text);
        if says(BY_LOCK) && self.has(Feature::Locks) {
            let Some(cause) = self.explain_lock(&failing.key).await? else {
                return Ok(false);
            };
            self.excuse(cause, format!("{failing:?}"));
            // Nothing lifts COMPLIANCE, so the pair has to keep its copies.
            if self.pair.sends_deletions.replace(false) {
                self.pair.put_site(self.leader(), None).await?;
            }
        } else if says(Provision::KmsKey.name()) {
            if self.lacks.remove(&Provision::KmsKey) {
                Provision::KmsKey.define(&self.ends[1]).await?;
                self.leader().sync_site(false).await?;
            }
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Why a lock at the follower may refuse the erasure of one of this key's versions. A hold that the leader has released may not.
    async fn explain_lock(&self, key: &str) -> Result<Option<Exemption>, String> {
        let here = names(&self.leader().main().listing().await?);
        let there = names(&self.follower().main().listing().await?);
        for name in there.difference(&here).filter(|it| it.0 == key) {
            let copy = self
                .follower()
                .main()
                .read(key, &[("versionId", name.1.as_str())])
                .await?;
            if Retention::of(&copy).is_some() {
                return Ok(Some(Exemption::RetentionKept));
            }
            if self
                .causes
                .unsent
                .contains(&Question::Version(name.clone(), Aspect::Hold))
            {
                return Ok(Some(Exemption::UnsentKept));
            }
        }
        Ok(None)
    }

    /// Why the follower lacks versions of these keys, or has covered them. `None`: it lacks one for no known reason.
    async fn explain_faults(
        &self,
        faults: &[Difference],
    ) -> Result<Option<Vec<Exemption>>, String> {
        let here = names(&self.leader().main().listing().await?);
        let there = names(&self.follower().main().listing().await?);
        let is_faulty = |name: &&VersionName| faults.iter().any(|it| it.key == name.0);
        let explain = |name: &VersionName| self.causes.explain_absence(name);
        let lacking = here.difference(&there).filter(is_faulty);
        let lacking = lacking.map(|it| explain(it).filter(|_| !self.causes.is_owed(it)));
        let covering = there.difference(&here).filter(is_faulty).map(explain);
        Ok(lacking.chain(covering.filter(Option::is_some)).collect())
    }

    /// Without rules, the leader keeps for good what only the follower had expired. So the link rightly misses it there.
    async fn are_rules_gone(&self) -> Result<bool, String> {
        let rules = self
            .follower()
            .main()
            .read("", &[("lifecycle", "")])
            .await?;
        Ok(rules.status() == http::StatusCode::NOT_FOUND)
    }

    /// `replication compare`.
    async fn faults(&self, link: &LinkInfo) -> Result<Vec<Difference>, String> {
        let mut body = CompareRequest {
            target: link.destination(),
            ..CompareRequest::default()
        };
        let mut faults = Vec::new();
        loop {
            let request = PostComparison {
                bucket: MAIN.to_owned(),
                body: body.clone(),
            };
            let page = self.leader().admins.call(request).await?;
            faults.extend(
                page.differences
                    .into_iter()
                    .filter(|it| it.kind != DifferenceKind::Extra),
            );
            body.after = page.next;
            if body.after.is_none() {
                return Ok(faults);
            }
        }
    }
}

/// A site's schedule takes snapshots of the pair's own bucket too.
pub(super) async fn drop_snapshots(end: &End) -> Result<(), String> {
    drop_snapshots_of(end, MAIN).await?;
    drop_snapshots_of(end, crate::whole::stores::pair::BUCKET).await
}

async fn drop_snapshots_of(end: &End, bucket: &str) -> Result<(), String> {
    let name = || bucket.to_owned();
    repeat(async || {
        end.admins
            .call(DeleteSnapshotSchedule { name: name() })
            .await?;
        for info in end
            .admins
            .call(GetSnapshots { name: name() })
            .await?
            .snapshots
        {
            end.admins
                .call(DeleteSnapshot {
                    name: name(),
                    snapshot: info.name,
                })
                .await?;
        }
        Ok(())
    })
    .await
}
