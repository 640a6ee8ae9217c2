//! The two ends of a pair: how clients and operators reach them, and how they are linked.

use super::history::SiteId;
use super::mirror::{Provision, TIER_HOST};
use super::{BUCKET, Mode, Pair};
use crate::clients::cluster::Cluster as Clients;
use crate::whole::admin::Admins;
use crate::whole::cluster::Cluster;
use crate::whole::feature::Feature;
use crate::whole::objects::MAIN;
use crate::whole::part::Run;
use crate::whole::stores::commands::{remote, repeat};
use crate::whole::stores::contents::BucketClient;
use crate::whole::stores::site::Site;
use ringfort_admin_api::failover::{
    Handover, HandoverOutcome, PostHandover, PostRoleRemoval, PostStandby, PostUnsentPage,
    RoleChange, UnsentChange, UnsentRequest,
};
use ringfort_admin_api::replication::{AddReplication, LinkAction, PostReplicationRule};
use ringfort_admin_api::site::{
    AddSite, DeleteSite, ExistingItems, InviteSite, PostSiteInvitation, PostSiteSync, PutSite,
    SITE_REMOTE, SiteInfo, SiteOptions, SyncSite,
};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The run's own cluster, and the second one.
pub(super) const HOSTS: [&str; 2] = ["first.test", "second.test"];
/// What each site calls the other.
const REMOTE: &str = "peer";

/// One site, as it is now.
pub(super) struct End {
    /// Its place in [`HOSTS`].
    pub(super) side: usize,
    pub(super) id: SiteId,
    pub(super) clients: Clients,
    pub(super) admins: Admins,
    /// `None`: it is the run's own cluster.
    pub(super) site: Option<Arc<Site>>,
    /// Whether an ailment has taken its room.
    pub(super) is_filled: Cell<bool>,
}

impl End {
    /// Reaches its machines. `first` is the run's own cluster.
    pub(super) fn of_cluster<T>(
        &self,
        first: &Cluster,
        get: impl FnOnce(&Cluster) -> T,
    ) -> Result<T, String> {
        match &self.site {
            Some(site) => site.of_cluster(get),
            None => Ok(get(first)),
        }
    }

    pub(super) fn bucket(&self) -> BucketClient {
        BucketClient::new(&self.clients, BUCKET)
    }

    pub(super) fn main(&self) -> BucketClient {
        BucketClient::new(&self.clients, MAIN)
    }

    pub(super) async fn version_ids(&self) -> Result<BTreeSet<String>, String> {
        let entries = self.bucket().listing().await?.into_values().flatten();
        Ok(entries.map(|it| it.id).collect())
    }

    /// One try at `ringfort replication failover`. Returns its refusal, if an operator has to act.
    pub(super) async fn hand_over(&self, body: RoleChange) -> Result<Option<Handover>, String> {
        let handover = self.admins.call(PostHandover { body }).await?;
        match handover.outcome {
            HandoverOutcome::Done if handover.why.is_none() => Ok(None),
            _ if handover.is_refused => Ok(Some(handover)),
            _ => Err(format!("the switch does not end: {handover:?}")),
        }
    }

    /// `ringfort replication unsent`.
    pub(super) async fn unsent(
        &self,
        bucket: &str,
        discard: bool,
    ) -> Result<Vec<UnsentChange>, String> {
        let (mut changes, mut after) = (Vec::new(), None);
        loop {
            let bucket = bucket.to_owned();
            let body = UnsentRequest {
                after,
                discard,
                ..UnsentRequest::default()
            };
            let page = self.admins.call(PostUnsentPage { bucket, body }).await?;
            changes.extend(page.changes);
            after = page.next;
            if after.is_none() {
                return Ok(changes);
            }
        }
    }

    /// `ringfort site sync`. An overwrite names every item that differs, as an operator does who gives all of them up.
    pub(super) async fn sync_site(&self, overwrite: bool) -> Result<SiteInfo, String> {
        let site = self.sync_reviving(false, Vec::new()).await?;
        if !overwrite {
            return Ok(site);
        }
        let names = site.differences.into_iter().map(|it| it.name);
        self.sync_reviving(true, names.collect()).await
    }

    async fn sync_reviving(
        &self,
        overwrite: bool,
        revive: Vec<String>,
    ) -> Result<SiteInfo, String> {
        repeat(async || {
            let body = SyncSite {
                overwrite,
                revive: revive.clone(),
                move_aside: None,
            };
            match self.admins.call(PostSiteSync { body }).await?.site {
                Some(site) if site.buckets_unlinked == 0 && site.error.is_none() => Ok(site),
                site => Err(format!("not all buckets follow: {site:?}")),
            }
        })
        .await
    }

    async fn add_rule(&self) -> Result<(), String> {
        let request = || PostReplicationRule {
            bucket: BUCKET.to_owned(),
            body: AddReplication {
                target: REMOTE.to_owned(),
                ..AddReplication::default()
            },
        };
        self.admins.insist(request).await.map(drop)
    }
}

impl Pair {
    pub(super) fn end(&self, run: Run<'_>, side: usize) -> Result<End, String> {
        let (id, clients, admins) = match side {
            0 => (0, run.cluster.clients(self.seed), Admins::of(run.cluster)),
            _ => (
                self.second.builds(),
                self.second.clients()?,
                self.second.admins()?,
            ),
        };
        Ok(End {
            side,
            id,
            clients,
            admins,
            site: (side == 1).then(|| Arc::clone(&self.second)),
            is_filled: Cell::new(false),
        })
    }

    pub(super) fn ends(&self, run: Run<'_>) -> Result<[End; 2], String> {
        Ok([self.end(run, 0)?, self.end(run, 1)?])
    }

    /// What a switch names.
    pub(super) fn change(&self) -> RoleChange {
        let is_site = self.mode == Mode::Site;
        RoleChange {
            bucket: (!is_site).then(|| BUCKET.to_owned()),
            all: is_site,
            force: false,
            force_accounts: Vec::new(),
            peer: (!is_site).then(|| self.remote().to_owned()),
        }
    }

    fn remote(&self) -> &'static str {
        if self.mode.pairs_sites() {
            SITE_REMOTE
        } else {
            REMOTE
        }
    }

    /// Waits until the other site has all that the pair's own bucket has here.
    pub(super) async fn await_copy(&self, end: &End) -> Result<(), String> {
        repeat(async || end.admins.wait_for_link(BUCKET, self.remote()).await).await
    }

    /// Builds an empty second site, and runs the guide's commands for the seed's kind of pair.
    pub(super) async fn link(&self, run: Run<'_>) -> Result<(), String> {
        self.refuses_since[1].set(None);
        self.is_linked.set(false);
        self.second.build().await?;
        let [first, second] = &self.ends(run)?;
        if self.has_main.get() && run.settings.has(Feature::Tiers) {
            Provision::Tier.define(second).await?;
        }
        if self.mode.pairs_sites() {
            self.follow(first, second).await?;
        } else {
            let has_locks = run.settings.has(Feature::Locks);
            second.bucket().create(true, has_locks).await?;
            for (end, host) in [(first, HOSTS[1]), (second, HOSTS[0])] {
                end.admins.insist(|| remote(REMOTE, host)).await?;
            }
            first.add_rule().await?;
        }
        match self.mode {
            Mode::BothWays => second.add_rule().await?,
            Mode::Standby => {
                let request = || PostStandby {
                    body: self.change(),
                };
                second.admins.insist(request).await?;
            }
            Mode::Site | Mode::Drill => {}
        }
        self.is_linked.set(true);
        Ok(())
    }

    /// Leaves the first site as it was before. The second one's clocks would not follow the jumps that end a run.
    pub(super) async fn unlink(&self, run: Run<'_>) -> Result<(), String> {
        let first = self.end(run, 0)?;
        for host in HOSTS.into_iter().chain([TIER_HOST]) {
            run.cluster.outside.close(host);
        }
        self.second.shut_down();
        if self.mode.pairs_sites() {
            return first.admins.insist(|| DeleteSite {}).await.map(drop);
        }
        if self.mode == Mode::Standby {
            let request = || PostRoleRemoval {
                body: self.change(),
            };
            first.admins.insist(request).await?;
        }
        first
            .admins
            .change_link_to(BUCKET, REMOTE, LinkAction::Remove)
            .await
    }

    /// `ringfort site create --existing remove`, with the follower's consent.
    pub(super) async fn follow(&self, leader: &End, follower: &End) -> Result<(), String> {
        let invite = || PostSiteInvitation {
            body: InviteSite {
                existing: Some(ExistingItems::Remove),
            },
        };
        let invitation = follower.admins.insist(invite).await?.invitation;
        self.put_site(leader, Some(invitation)).await
    }

    /// Sets the pair's options. Buckets are excluded by their first letter, and the name of the pair's own has none.
    pub(super) async fn put_site(
        &self,
        leader: &End,
        invitation: Option<String>,
    ) -> Result<(), String> {
        let has_main = self.has_main.get();
        let excluded = ('a'..='z').filter(|letter| !(has_main && MAIN.starts_with(*letter)));
        let options = SiteOptions {
            own_url: format!("http://{}", HOSTS[leader.side]),
            peer_url: format!("http://{}", HOSTS[1 - leader.side]),
            version_deletes: self.sends_deletions.get(),
            exclude: excluded.map(|letter| format!("{letter}*")).collect(),
            ..SiteOptions::default()
        };
        let add = || PutSite {
            body: AddSite {
                requires_schedule: false,
                invitation: invitation.clone(),
                options: options.clone().into(),
            },
        };
        leader.admins.insist(add).await?;
        let site = leader.sync_site(false).await?;
        match site.buckets == 1 + u64::from(has_main) {
            true => Ok(()),
            false => Err(format!("other buckets follow than should: {site:?}")),
        }
    }
}
