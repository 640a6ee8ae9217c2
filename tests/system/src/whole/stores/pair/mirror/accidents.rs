//! A promotion while the line is down, and a rollback of the second site, each with the steps that the guide gives.

use super::super::Pair;
use super::super::ends::HOSTS;
use super::super::view::{Aspect, Question, markers_that_stay};
use super::identities::{USER_ITEM, user};
use super::remedies::BY_LOCK;
use super::{Mirror, whole_site};
use crate::whole::feature::Feature;
use crate::whole::objects::MAIN;
use crate::whole::promise::Promise;
use crate::whole::stores::commands::repeat;
use crate::whole::stores::outside::Trouble;
use ringfort_admin_api::failover::{
    BucketRoleKind, GetBucketRoles, PostPromotion, PostUnsentKept, UnsentKind,
};
use ringfort_admin_api::message::DeleteKey;
use ringfort_admin_api::site::{DeleteSite, SiteDifferenceKind};
use std::collections::BTreeSet;

impl Mirror<'_> {
    pub(super) async fn outage(&mut self) -> Result<(), String> {
        for host in HOSTS {
            self.run
                .cluster
                .outside
                .set_trouble(host, Some(Trouble::RefusesConnections));
        }
        self.act().await?;
        let undeleted: Vec<String> = match self.pair.sends_deletions.get() {
            true => self.erased.iter().map(|it| it.0.clone()).collect(),
            false => self.causes.kept.iter().map(|it| it.0.clone()).collect(),
        };
        self.promote().await?;
        let (old, taken_over) = (user(self.follower()).await?, user(self.leader()).await?);
        self.act().await?;
        Pair::mend_line(self.run);
        self.may_retry = true;

        let listed = self.leader().sync_site(false).await?.differences;
        let new = user(self.leader()).await?;
        if old.is_disabled && !taken_over.is_disabled {
            Promise::RevocationLasts.checked();
            if !new.is_disabled && listed.iter().all(|it| it.name != USER_ITEM) {
                self.fail(
                    Promise::RevocationLasts,
                    None,
                    format!("a disabled user works, and is not among {listed:?}"),
                );
            }
        }
        self.undo_unsent_items().await?;
        self.settle_unsent().await?;
        self.note_revived(undeleted).await
    }

    /// The second site returns to images of its machines, whether it leads or follows.
    pub(super) async fn rollback(&mut self) -> Result<(), String> {
        self.check_follower().await?;
        let kept = self.causes.kept.clone();
        let (image, lacks) = (self.pair.second.image()?, self.lacks.clone());
        self.act().await?;
        let erased = self.erased.clone();
        self.check_follower().await?;
        self.note("the second site is rolled back");
        self.pair.second.restore(image).await?;
        self.causes.kept.extend(kept.into_iter().chain(erased));
        self.causes.note_unpaired();
        (self.lacks, self.may_retry) = (lacks, true);

        if self.leader == 1 {
            self.promote().await?;
        }
        self.follower().admins.insist(|| DeleteSite {}).await?;
        self.pair.follow(self.leader(), self.follower()).await?;
        self.settle_unsent().await?;
        if self.has(Feature::Lifecycle) {
            // A marker that the leader still has must arrive.
            self.catch_up().await?;
            let restored = self.follower().main().listing().await?;
            self.note_revived(restored.into_keys().collect()).await?;
        }
        Ok(())
    }

    /// A rollback or an unsent erasure may have revived these keys at the follower. If the leader has no marker left to send, its
    /// rules turn such an object into a kept copy: no comparison may erase it, and the next switch must refuse to show it.
    async fn note_revived(&mut self, mut keys: Vec<String>) -> Result<(), String> {
        keys.retain(|it| self.causes.may_expire_current(it));
        if keys.is_empty() {
            return Ok(());
        }
        let here = self.leader().main().listing().await?;
        let there = self.follower().main().listing().await?;
        for key in keys {
            let [newest, shown] = [&here, &there].map(|it| it.get(&key).and_then(|it| it.last()));
            let kept = &self.causes.kept;
            if newest.is_none_or(|it| kept.contains(&(key.clone(), it.id.clone()))) {
                let shown = shown.filter(|it| it.object.is_some());
                self.causes
                    .revived
                    .extend(shown.map(|it| (key.clone(), it.id.clone())));
            }
        }
        Ok(())
    }

    async fn promote(&mut self) -> Result<(), String> {
        self.follower()
            .admins
            .insist(|| PostPromotion { body: whole_site() })
            .await?;
        self.change_leader();
        self.causes.begin_term();
        self.note("is promoted");
        self.causes.kept.extend(self.erased.drain(..));
        self.define_default_key().await
    }

    /// A promoted site refuses uploads until it has the KMS key that the bucket names.
    async fn define_default_key(&mut self) -> Result<(), String> {
        let key = super::Provision::KmsKey;
        if self.leader == 0 || !self.lacks.contains(&key) {
            return Ok(());
        }
        let (admins, path) = (&self.leader().admins, format!("s3/{MAIN}?encryption"));
        let setting = repeat(async || admins.send(&http::Method::GET, &path, "").await).await?;
        if String::from_utf8_lossy(&setting.body).contains(key.name()) {
            key.define(self.leader()).await?;
            self.lacks.remove(&key);
        }
        Ok(())
    }

    /// After a promotion, the operator gives up the identities and settings that the old leader never sent.
    pub(super) async fn undo_unsent_items(&self) -> Result<(), String> {
        for listed in self.leader().sync_site(false).await?.differences {
            if listed.kind == SiteDifferenceKind::Own
                && let Some(id) = listed.name.strip_prefix("key/")
            {
                self.follower()
                    .admins
                    .insist(|| DeleteKey { id: id.to_owned() })
                    .await?;
            }
        }
        self.leader().sync_site(true).await.map(drop)
    }

    /// Discards or keeps what the follower never sent.
    async fn settle_unsent(&mut self) -> Result<(), String> {
        let (follower, discards) = (&self.ends[1 - self.leader], self.random.chance(600));
        let roles = repeat(async || {
            let roles = follower.admins.call(GetBucketRoles {}).await?.roles;
            let demoted = roles.iter().filter(|it| {
                matches!(it.role, BucketRoleKind::Deposed | BucketRoleKind::Secondary)
            });
            match demoted.count() == 2 {
                true => Ok(roles),
                false => Err(format!("the old leader does not yield: {roles:?}")),
            }
        })
        .await?;
        let is_erased = |it: &_| self.erased.contains(it) || self.causes.kept.contains(it);
        let staying = markers_that_stay([self.leader().main(), follower.main()], is_erased).await?;
        self.causes.unsent.extend(staying);
        // An older change that stays keeps all later ones of its key.
        let mut held_keys = BTreeSet::new();
        for change in repeat(async || follower.unsent(MAIN, discards).await).await? {
            self.note(&format!("discards: {discards}, {change:?}"));
            if let Some(why) = &change.error
                && held_keys.insert(change.key.clone())
                && !why.contains(BY_LOCK)
            {
                self.fail(
                    Promise::SwitchWorks,
                    None,
                    format!("cannot discard {change:?}"),
                );
            }
            let staying: &[Aspect] = match change.kind {
                _ if discards && change.error.is_none() => &[],
                UnsentKind::Labels => &[Aspect::Tags, Aspect::Hold, Aspect::Retention, Aspect::Acl],
                UnsentKind::Object | UnsentKind::DeleteMarker => &[Aspect::Listed],
            };
            let name = (change.key, change.version_id);
            self.causes.unsent.extend(
                staying
                    .iter()
                    .map(|it| Question::Version(name.clone(), *it)),
            );
        }
        for role in roles {
            follower
                .admins
                .insist(|| PostUnsentKept {
                    bucket: role.bucket.clone(),
                })
                .await?;
        }
        Ok(())
    }
}
