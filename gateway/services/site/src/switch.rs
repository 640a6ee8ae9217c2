//! Reverses the flow of identities and settings, beside a switch of all buckets. An unpaired site has nothing to reverse.

use crate::fitness::lack_of_room;
use crate::inventory::{BUCKET, SETTINGS, bucket_of, digest, is_linked};
use crate::job::Task;
use crate::obstacles::{explain, is_kept};
use crate::plan::kind_of;
use crate::protocol::Purpose;
use crate::record::Pairing;
use crate::{SiteError, Sites};
use ringfort_admin_api::failover::{Handover, RoleChange};
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_admin_api::site::{REPLACED, SiteDifferenceKind};
use ringfort_admin_api::step::{Step, StepAction, StepSite::Leader};
use ringfort_catalog::Bucket;
use ringfort_replication::{Obstacle, SITE_REMOTE, refusal};
use ringfort_wire::task::boxed;
use std::sync::Arc;

const KEPT: &str = "the other site has buckets of its own, which now follow to this site";
const LINK: &str = "Finish any import or clone into it, and mend what `ringfort site sync` reports. To leave it behind, repeat `ringfort site create` with --exclude.";
const REPEAT: &str = "Save this site's settings with `ringfort export`. At the other site, repeat all the changes that should stay, and run `ringfort site sync`. With `--overwrite --revive=bucket/NAME`, that command instead undoes them, and this site's changes to other buckets' settings.";

impl Sites {
    /// Makes this site the leader, without asking the other. Once this returns, no identity of the other's can arrive.
    ///
    /// # Errors
    /// If a register could not be changed, in which case the call should be repeated.
    #[boxed]
    pub async fn promote(&self) -> Result<(), SiteError> {
        let Some(pairing) = self.paired().await? else {
            return Ok(());
        };
        self.inherit_keys().await?;
        let lead = |pairing: &mut Pairing| {
            pairing.lead();
            Ok(pairing.clone())
        };
        let promoted = self.change(pairing.fingerprint, lead).await?;
        self.end_following(&promoted).await
    }

    /// Call this before a follower stops following. It has not seen a secret that came and went between two comparisons.
    pub(crate) async fn inherit_keys(&self) -> Result<(), SiteError> {
        if self.is_following().await? {
            self.catalog.note_inherited_keys().await?;
        }
        Ok(())
    }

    /// Stops what the old leader's last offer may still write.
    pub(crate) async fn end_following(&self, pairing: &Pairing) -> Result<(), SiteError> {
        if pairing.pending.is_empty() {
            return Ok(());
        }
        self.fence(pairing).await?;
        let clear = |current: &mut Pairing| {
            if current.is_leading && current.term == pairing.term {
                current.pending.clear();
            }
            Ok(())
        };
        self.change(pairing.fingerprint, clear).await
    }

    /// Sends what the follower lacks, before a planned switch. Returns the answer if the switch cannot go on, and otherwise adds
    /// to `warnings` what the follower has kept.
    ///
    /// # Errors
    /// If the follower cannot be brought up to date.
    #[boxed]
    pub async fn prepare_handover(
        &self,
        request: &RoleChange,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Handover>, SiteError> {
        let prepared = self.find_obstacles(request, warnings).await;
        prepared.or_else(|error| Ok(Some(refusal(request, &[lack_of_room(error)?]))))
    }

    #[boxed]
    async fn find_obstacles(
        &self,
        request: &RoleChange,
        warnings: &mut Vec<String>,
    ) -> Result<Option<Handover>, SiteError> {
        let bucket = request.bucket.as_deref();
        let peer = request.peer.as_deref().unwrap_or(SITE_REMOTE);
        let is_to_site = peer.split('/').next() == Some(SITE_REMOTE);
        let covers = |it: &Pairing| is_to_site && !bucket.is_some_and(|name| it.excludes(name));
        let Some(Pairing { is_leading, .. }) = self.paired().await?.filter(covers) else {
            return Ok(None);
        };
        // A bucket that was switched alone goes back from the site that follows.
        if !request.force && (is_leading || bucket.is_some()) {
            let unfitness = self.unfitness_of_peer().await?;
            if !unfitness.is_empty() {
                return Ok(Some(refusal(request, &unfitness)));
            }
        }
        if !is_leading {
            if request.force {
                return Ok(None);
            }
            let changed = self.changed_buckets(request).await?;
            return Ok((!changed.is_empty()).then(|| refusal(request, &changed)));
        }
        self.work_in_turn(Task::Link).await?;
        let pairing = self.pair().await?.pairing;
        let unlinked = pairing.sending.unlinked.len();
        if request.all && unlinked > 0 {
            return Ok(Some(Handover {
                why: Some(format!("{unlinked} buckets wait for their link")),
                ..Handover::default()
            }));
        }

        let all = self.shared.differences.lock().clone();
        let mut obstacles = Vec::new();
        for it in &all {
            let item = it
                .name
                .trim_start_matches("leader/")
                .trim_start_matches(REPLACED);
            let is_meant = request.all || bucket_of(item) == bucket;
            if is_meant && !request.force && !is_kept(it, pairing.term) {
                let account = self.account_of(item).await;
                if !account.as_ref().is_some_and(|it| request.waives(it)) {
                    let (why, steps) = explain(it, &all);
                    obstacles.push(Obstacle {
                        account,
                        why,
                        steps,
                    });
                }
            }
        }
        // A bucket that lacks only its link may have been created just now.
        let is_refused = !obstacles.is_empty();
        if request.all && !request.force {
            let staying = self.buckets_to_switch().await?;
            obstacles.extend(
                staying
                    .iter()
                    .filter(|it| !is_linked(it))
                    .map(|it| Obstacle {
                        account: None,
                        why: format!("{} has no copy (account {})", it.name.as_str(), it.owner),
                        steps: vec![Leader.manual(LINK)],
                    }),
            );
        }
        let own = all.iter().filter(|it| it.kind == SiteDifferenceKind::Own);
        let mut own = own.filter_map(|it| bucket_of(&it.name));
        warnings.extend(own.any(|it| !pairing.excludes(it)).then(|| KEPT.to_owned()));
        Ok((!obstacles.is_empty()).then(|| Handover {
            is_refused,
            ..refusal(request, &obstacles)
        }))
    }

    /// The buckets that this follower would hand back with settings that it has changed. Settings never flow to the leader, so
    /// clients would lose those changes. The last report may be too old to list them.
    #[boxed]
    async fn changed_buckets(&self, request: &RoleChange) -> Result<Vec<Obstacle>, SiteError> {
        let pair = self.pair().await?;
        let ledger = self.ledger(pair.pairing.fingerprint).await?;
        let agreed = ledger.map(|it| it.agreed).unwrap_or_default();
        let mut buckets = self.buckets_to_switch().await?;
        buckets.retain(|it| request.all || request.bucket.as_deref() == Some(it.name.as_str()));
        buckets.retain(|it| !request.waives(&it.owner));
        let mut obstacles = Vec::new();
        for bucket in buckets {
            for kind in [BUCKET, SETTINGS] {
                let item = format!("{kind}{}", bucket.name.as_str());
                let received = agreed.get(&digest(&pair.secret, item.as_bytes())).copied();
                let own = self.read_item(&pair.secret, &item).await?;
                let is_changed = received.is_some() && received != own.map(|it| it.entry.digest);
                if is_changed && !pair.pairing.pending.contains(&item) {
                    obstacles.push(Obstacle {
                        account: None,
                        why: format!("{item} was changed only at this site"),
                        steps: vec![Step::new(StepAction::Manual, REPEAT)],
                    });
                }
            }
        }
        Ok(obstacles)
    }

    /// The account that an item belongs to here. If that cannot be read, no account's waiver covers the item.
    async fn account_of(&self, item: &str) -> Option<String> {
        let name = item.split('/').nth(1)?;
        Some(match kind_of(item) {
            "key" => self.catalog.identity_record(item).await.ok()??.account,
            "bucket" | "settings" => self.catalog.require_bucket(name).await.ok()?.owner.clone(),
            _ => name.to_owned(),
        })
    }

    /// The clients' buckets that this site of a pair has neither handed over nor excluded.
    ///
    /// # Errors
    /// If the buckets could not be listed.
    #[boxed]
    pub async fn buckets_to_switch(&self) -> Result<Vec<Arc<Bucket>>, SiteError> {
        let Some(pairing) = self.paired().await? else {
            return Ok(Vec::new());
        };
        let mut buckets = self.catalog.list_buckets().await?;
        buckets.retain(|it| !it.is_demoted() && !pairing.excludes(it.name.as_str()));
        buckets.retain(|it| it.owner != OPERATORS_ACCOUNT);
        // A deleted bucket's closed copy stays in its account until it is settled.
        let mut open = Vec::new();
        for bucket in &buckets {
            let access = self.catalog.bucket_access(&bucket.name);
            if is_linked(bucket) || access.await?.is_some_and(|it| !it.1.is_closed) {
                open.push(Arc::clone(bucket));
            }
        }
        Ok(open)
    }

    /// Sends the last changes, follows, and tells the other site to lead. It is safe to repeat.
    ///
    /// # Errors
    /// If the other site has not confirmed that it leads.
    #[boxed]
    pub async fn hand_over(&self) -> Result<(), SiteError> {
        let Some(pairing) = self.paired().await? else {
            return Ok(());
        };
        if pairing.is_leading {
            self.work_in_turn(Task::Compare).await?;
            if let Some(bucket) = self.pair().await?.pairing.sending.unlinked.first() {
                return Err(SiteError::Failed(format!("{bucket} was created meanwhile")));
            }
            self.stop_leading(&pairing).await?;
        }
        let pair = self.pair().await?;
        let peer = self.peer(&pair)?;
        let (own, mut other) = self.greet(&pair, &peer).await?;
        if !other.is_leading {
            (other, _) = peer.call(own, Purpose::HandOver(other.revision)).await?;
            self.change(pairing.fingerprint, |it| it.meet(&other))
                .await?;
        }
        match other.is_leading {
            true => Ok(()),
            false => Err(SiteError::Peer(
                "the other site has not taken the lead; try again".to_owned(),
            )),
        }
    }

    /// Follows, if the other site leads as well.
    ///
    /// # Errors
    /// If the other site cannot be asked.
    #[boxed]
    pub async fn stand_by(&self) -> Result<(), SiteError> {
        if !self.paired().await?.is_some_and(|it| it.is_leading) {
            return Ok(());
        }
        let pair = self.pair().await?;
        let (_, other) = self.greet(&pair, &self.peer(&pair)?).await?;
        match other.is_leading {
            true => self.stop_leading(&pair.pairing).await,
            false => Ok(()),
        }
    }

    async fn stop_leading(&self, seen: &Pairing) -> Result<(), SiteError> {
        let follow = |pairing: &mut Pairing| {
            if pairing.term == seen.term {
                pairing.follow();
            }
            Ok(())
        };
        self.change(seen.fingerprint, follow).await
    }

    /// The pairing, unless it is only an invitation.
    async fn paired(&self) -> Result<Option<Pairing>, SiteError> {
        Ok(self.pairing().await?.filter(|it| it.peer.is_some()))
    }
}
