//! What an operator calls, and the mishaps that the report must not hide.

use super::denial::Denial;
use super::outside::Trouble;
use super::replication::REMOTE;
use crate::random::Random;
use crate::whole::admin::Admins;
use crate::whole::cluster::{ACCESS_KEY, Cluster, SECRET_KEY};
use crate::whole::fault::Fault;
use crate::whole::objects::TIER;
use crate::whole::settings::Settings;
use ringfort_admin_api::endpoint::Endpoint;
use ringfort_admin_api::replication::{
    AddRemote, Arrival, ChangeLinks, CheckCopies, CompareRequest, LinkAction, LinkInfo,
    PostComparison, PostCopyCheck, PostLinkAction, PutRemote, RemoteDefinition,
};
use ringfort_admin_api::tier::{ChangeTier, GetTier, PostTierAction, TierAction};
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Longer than the faults of a run last, and than the jobs take to recover.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);
pub(super) const POLL_EVERY: Duration = Duration::from_millis(500);
/// An operator interrupts a `--wait` after this time.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// What befalls a store once all is quiet. In each case, a claim about its contents is false or cannot be checked.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mishap {
    pub(super) has_loss: bool,
    pub(super) trouble: Option<Trouble>,
    /// Whether an operator runs a `--wait` at once. Otherwise the scheduled check has to find it.
    pub(super) is_asked: bool,
}

impl Mishap {
    /// `None` if the seed has none of these faults.
    pub(super) fn draw(settings: &Settings, random: &mut Random) -> Option<Self> {
        let has = |fault| settings.faults.contains(&fault);
        let (denial, is_asked) = (random.pick(&Denial::ALL), random.chance(600));
        let is_down = random.chance(300) && has(Fault::StoreDown);
        let (trouble, is_total) = match has(Fault::StoreDenies) {
            true => (Some(Trouble::Denies(denial)), denial == Denial::Everything),
            false => (is_down.then_some(Trouble::RefusesConnections), true),
        };
        // A check may do without one kind of request. Only a loss behind the denial shows whether it really does.
        let has_loss = has(Fault::StoreLoses) || !is_total;
        (has_loss || trouble.is_some()).then_some(Self {
            has_loss,
            trouble,
            is_asked,
        })
    }
}

/// Whether the cluster has gone through `unsafe-recover`.
pub(super) fn is_recovered(cluster: &Cluster) -> bool {
    cluster.layout().is_some_and(|it| it.era.0 > 0)
}

/// Tries until it succeeds.
pub(super) async fn repeat<T>(
    mut attempt: impl AsyncFnMut() -> Result<T, String>,
) -> Result<T, String> {
    let end = Instant::now() + PATIENCE;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < end => sleep(POLL_EVERY).await,
            outcome => return outcome,
        }
    }
}

/// `ringfort remote create`, for another simulated cluster.
pub(super) fn remote(name: &str, host: &str) -> PutRemote {
    let definition = RemoteDefinition {
        endpoint: format!("http://{host}"),
        access_key: ACCESS_KEY.to_owned(),
        secret_key: SECRET_KEY.to_owned(),
        allows_version_deletes: true,
        ..RemoteDefinition::default()
    };
    PutRemote {
        name: name.to_owned(),
        body: AddRemote {
            definition,
            accounts: None,
            replace: true,
        },
    }
}

impl Admins {
    /// Calls one gateway after the other, until one succeeds.
    pub(in crate::whole) async fn insist<E: Endpoint<Response: DeserializeOwned>>(
        &self,
        request: impl Fn() -> E,
    ) -> Result<E::Response, String> {
        repeat(async || self.call(request()).await).await
    }

    /// `ringfort tier sweep --wait`.
    pub(super) async fn sweep_and_wait(&self) -> Result<(), String> {
        let request = || PostTierAction {
            name: TIER.to_owned(),
            body: ChangeTier {
                action: TierAction::Sweep,
            },
        };
        let mut info = self.insist(request).await?;
        let end = Instant::now() + WAIT_MAX;
        while !info.has_swept() {
            if Instant::now() > end {
                return Err(format!("the scan does not end: {info:?}"));
            }
            sleep(POLL_EVERY).await;
            let name = TIER.to_owned();
            info = self.insist(|| GetTier { name: name.clone() }).await?;
        }
        info.sweep_failure().map_or(Ok(()), Err)
    }

    /// [`Self::wait_for_link`], for the cluster that only takes replicas.
    pub(super) async fn status_and_wait(&self, bucket: &str) -> Result<(), String> {
        self.wait_for_link(bucket, REMOTE).await
    }

    /// `ringfort replication show BUCKET --wait`, except that it looks at one link, and gives up at the first obstacle.
    pub(super) async fn wait_for_link(&self, bucket: &str, remote: &str) -> Result<(), String> {
        let (mut body, end) = (CheckCopies::default(), Instant::now() + WAIT_MAX);
        loop {
            let bucket = bucket.to_owned();
            let mut checked = self.call(PostCopyCheck { bucket, body }).await?;
            checked.links.retain(|it| it.remote == remote);
            body.position = Some(checked.position);
            match checked.arrival() {
                Arrival::Confirmed => return Ok(()),
                Arrival::Waiting(_) if Instant::now() < end => sleep(POLL_EVERY).await,
                _ => return Err(format!("{:?}", checked.links)),
            }
        }
    }

    /// [`Self::change_link_to`], for the cluster that only takes replicas.
    pub(super) async fn change_link(&self, bucket: &str, action: LinkAction) -> Result<(), String> {
        self.change_link_to(bucket, REMOTE, action).await
    }

    /// `ringfort replication resume` and its like.
    pub(super) async fn change_link_to(
        &self,
        bucket: &str,
        remote: &str,
        action: LinkAction,
    ) -> Result<(), String> {
        let request = || PostLinkAction {
            bucket: bucket.to_owned(),
            body: ChangeLinks {
                action,
                target: Some(remote.to_owned()),
                rule: None,
            },
        };
        self.insist(request).await.map(drop)
    }

    /// `ringfort replication compare --accept`.
    pub(super) async fn accept_faults(&self, link: &LinkInfo) -> Result<(), String> {
        let mut after = None;
        loop {
            let request = || PostComparison {
                bucket: link.bucket.clone(),
                body: CompareRequest {
                    target: link.destination(),
                    after: after.clone(),
                    accept: true,
                },
            };
            after = self.insist(request).await?.next;
            if after.is_none() {
                return Ok(());
            }
        }
    }
}
