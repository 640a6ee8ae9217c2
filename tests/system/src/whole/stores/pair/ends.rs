//! The two ends of a pair: how clients and operators reach them, and how they are linked.

use super::history::SiteId;
use super::{BUCKET, Mode, Pair};
use crate::clients::cluster::Cluster as Clients;
use crate::whole::admin::Admins;
use crate::whole::feature::Feature;
use crate::whole::part::Run;
use crate::whole::stores::commands::{remote, repeat};
use crate::whole::stores::contents::BucketClient;
use ringfort_admin_api::failover::{PostRoleRemoval, PostStandby, RoleChange};
use ringfort_admin_api::replication::{AddReplication, LinkAction, PostReplicationRule};
use ringfort_admin_api::site::{
    AddSite, DeleteSite, ExistingItems, InviteSite, PostSiteInvitation, PostSiteSync, PutSite,
    SiteOptions, SyncSite,
};
use std::collections::BTreeSet;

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
}

impl End {
    pub(super) fn bucket(&self) -> BucketClient {
        BucketClient::new(&self.clients, BUCKET)
    }

    pub(super) async fn version_ids(&self) -> Result<BTreeSet<String>, String> {
        let entries = self.bucket().listing().await?.into_values().flatten();
        Ok(entries.map(|it| it.id).collect())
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
            peer: (!is_site).then(|| REMOTE.to_owned()),
        }
    }

    /// Builds an empty second site, and runs the guide's commands for the seed's kind of pair.
    pub(super) async fn link(&self, run: Run<'_>) -> Result<(), String> {
        self.refuses_since[1].set(None);
        self.is_linked.set(false);
        self.second.build().await?;
        let [first, second] = &self.ends(run)?;
        if self.mode == Mode::Site {
            follow(first, second).await?;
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
            Mode::Site => {}
        }
        self.is_linked.set(true);
        Ok(())
    }

    /// Leaves the first site as it was before. The second one's clocks would not follow the jumps that end a run.
    pub(super) async fn unlink(&self, run: Run<'_>) -> Result<(), String> {
        let first = self.end(run, 0)?;
        for host in HOSTS {
            run.cluster.outside.close(host);
        }
        self.second.shut_down();
        if self.mode == Mode::Site {
            return first.admins.insist(|| DeleteSite {}).await.map(drop);
        }
        if self.mode == Mode::Standby {
            let request = || PostRoleRemoval {
                body: self.change(),
            };
            first.admins.insist(request).await?;
        }
        first.admins.change_link(BUCKET, LinkAction::Remove).await
    }
}

/// Only the pair's bucket follows: the names of all others begin with a letter.
async fn follow(first: &End, second: &End) -> Result<(), String> {
    let invite = || PostSiteInvitation {
        body: InviteSite {
            existing: Some(ExistingItems::Remove),
        },
    };
    let invitation = second.admins.insist(invite).await?.invitation;
    let add = || PutSite {
        body: AddSite {
            invitation: Some(invitation.clone()),
            options: SiteOptions {
                own_url: format!("http://{}", HOSTS[0]),
                peer_url: format!("http://{}", HOSTS[1]),
                exclude: ('a'..='z').map(|letter| format!("{letter}*")).collect(),
                ..SiteOptions::default()
            },
        },
    };
    first.admins.insist(add).await?;
    let is_linked = async || {
        let status = first
            .admins
            .insist(|| PostSiteSync {
                body: SyncSite::default(),
            })
            .await?;
        match &status.site {
            Some(site)
                if (site.buckets, site.buckets_unlinked) == (1, 0) && site.error.is_none() =>
            {
                Ok(())
            }
            _ => Err(format!("the bucket does not follow: {status:?}")),
        }
    };
    repeat(is_linked).await
}
