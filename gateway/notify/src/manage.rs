//! What operators do with targets: add, list, test and remove them.

use crate::definition::{Address, StoredTarget};
use crate::{Notifier, TargetError, TestEvent};
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _};
use ringfort_admin_api::target::{
    AddTarget, AddedTarget, TargetDefinition, TargetInfo, TargetKind, TargetUse,
};
use ringfort_catalog::{Bucket, CatalogError, Destination, Destinations, Offer, ROOT_ACCOUNT};
use ringfort_feed::Feeds;
use ringfort_s3::notification::{subscription_name, target_arn};
use ringfort_targets::SigningKey;
use std::collections::BTreeMap;
use std::sync::Arc;

const STATUS_READS_AT_ONCE: usize = 16;
const SIGNING_KEY_BYTES: usize = 32;

impl Notifier {
    /// Defines a target, if it acknowledges a test event.
    ///
    /// # Errors
    /// `Invalid`, `Conflict`, `Failed`; or if the catalog cannot be changed.
    pub async fn add(&self, name: &str, request: AddTarget) -> Result<AddedTarget, TargetError> {
        let old = self.targets().get(name).await?;
        let taken = || {
            TargetError::Conflict(format!(
                "the target {name:?} exists: change it with --replace"
            ))
        };
        if !request.replace && old.is_some() {
            return Err(taken());
        }
        let offer = offer(&request, old)?;
        let mut definition = request.definition;
        let signing_secret = self.fill_signing_secret(name, &mut definition).await?;
        let client = self.clients.create(&definition)?;
        let (targets, stored) = (self.targets(), StoredTarget(definition));
        targets.check(name, &offer, &stored).await?;
        self.send_test(&client, TestEvent::default()).await?;
        if request.replace {
            targets.put(name, &offer, &stored).await?;
        } else if !targets.create(name, &offer, &stored).await? {
            return Err(taken());
        }
        Ok(AddedTarget {
            arn: target_arn(name),
            address: describe(&stored.0)?.1,
            signing_secret,
        })
    }

    /// Sends a test event over a new connection.
    ///
    /// # Errors
    /// `NotFound`, `Failed`; or if the definition cannot be read.
    pub async fn test(&self, name: &str) -> Result<(), TargetError> {
        let found = self.targets().open(name).await?;
        let (_, stored) = found.ok_or_else(|| TargetError::NotFound(name.to_owned()))?;
        let client = self.clients.create(&stored.0)?;
        self.send_test(&client, TestEvent::default()).await
    }

    /// Removes a target. With `force`, buckets may still use it; their events then wait for a new one of the same name.
    ///
    /// # Errors
    /// `NotFound`, `Conflict`; or if the catalog cannot be read or changed.
    pub async fn remove(&self, name: &str, force: bool) -> Result<(), TargetError> {
        let not_found = || TargetError::NotFound(name.to_owned());
        self.targets().get(name).await?.ok_or_else(not_found)?;
        if !force {
            let buckets = self.catalog.list_buckets().await?;
            let uses_it = |bucket: &&Arc<Bucket>| bucket.notifications.targets().contains(name);
            if let Some(bucket) = buckets.iter().find(uses_it) {
                return Err(TargetError::Conflict(format!(
                    "the bucket {} sends events to this target: remove the rules first, or use --force",
                    bucket.name.as_str()
                )));
            }
        }
        let existed = self.targets().remove(name).await?;
        existed.then_some(()).ok_or_else(not_found)
    }

    /// All targets, with the buckets that use them.
    ///
    /// # Errors
    /// If the catalog cannot be read.
    pub async fn list(&self, feeds: &Feeds) -> Result<Vec<TargetInfo>, TargetError> {
        let targets = self.targets().list().await?;
        if targets.is_empty() {
            return Ok(Vec::new());
        }
        let mut uses = self.uses(feeds).await?;
        let mut infos = Vec::new();
        for target in targets {
            let buckets = uses.remove(&target.name).unwrap_or_default();
            infos.push(self.info(target, buckets).await);
        }
        Ok(infos)
    }

    fn targets(&self) -> Destinations<'_, StoredTarget> {
        self.catalog.destinations()
    }

    /// A webhook without a signing secret keeps the one that it had, or gets a new one, which is returned.
    async fn fill_signing_secret(
        &self,
        name: &str,
        definition: &mut TargetDefinition,
    ) -> Result<Option<String>, TargetError> {
        if describe(definition)?.0 != TargetKind::Webhook || definition.signing_secret.is_some() {
            return Ok(None);
        }
        let old = match self.targets().open(name).await {
            Err(error) if error.is_secret_lost() => None,
            opened => opened?,
        };
        definition.signing_secret = old.and_then(|(_, stored)| stored.0.signing_secret);
        if definition.signing_secret.is_some() {
            return Ok(None);
        }
        let mut key = [0; SIGNING_KEY_BYTES];
        self.catalog.coordinator().environment().fill(&mut key);
        definition.signing_secret = Some(SigningKey::to_secret(&key));
        Ok(definition.signing_secret.clone())
    }

    /// How delivery stands for each bucket, by the target's name.
    async fn uses(&self, feeds: &Feeds) -> Result<BTreeMap<String, Vec<TargetUse>>, CatalogError> {
        let mut buckets = self.catalog.list_buckets().await?;
        buckets.retain(|bucket| !bucket.notifications.rules.is_empty());
        let mut statuses = stream::iter(buckets)
            .map(|bucket| async move { (feeds.status(&bucket).await, bucket) }.boxed())
            .buffered(STATUS_READS_AT_ONCE);
        let mut uses = BTreeMap::<String, Vec<TargetUse>>::new();
        while let Some((status, bucket)) = statuses.next().await {
            let subscriptions = status?.subscriptions;
            for target in bucket.notifications.targets() {
                let name = subscription_name(target);
                let found = subscriptions.iter().find(|it| it.name == name);
                uses.entry(target.to_owned()).or_default().push(TargetUse {
                    bucket: bucket.name.as_str().to_owned(),
                    lag_ms: found.map_or(0, |it| it.lag_ms),
                    gaps: found.map_or(0, |it| it.gaps),
                    last_error: found.and_then(|it| it.last_error.clone()),
                });
            }
        }
        Ok(uses)
    }

    /// A definition that cannot be opened is shown as the target's error, so that the others are still listed.
    async fn info(&self, target: Destination, buckets: Vec<TargetUse>) -> TargetInfo {
        let described = match self.targets().inspect(&target.name).await {
            Ok(Some((_, stored))) => {
                stored.and_then(|it| describe(&it.0).map_err(|error| error.to_string()))
            }
            Ok(None) => Err(TargetError::NotFound(target.name.clone()).to_string()),
            Err(error) => Err(TargetError::from(error).to_string()),
        };
        let unreadable = described.as_ref().err().cloned();
        let (kind, address) = described.ok().unzip();
        TargetInfo {
            arn: target_arn(&target.name),
            name: target.name,
            kind,
            address,
            all_accounts: target.offer == Offer::AllAccounts,
            accounts: match target.offer {
                Offer::AllAccounts => Vec::new(),
                Offer::Accounts(accounts) => accounts,
            },
            defined_ms: target.defined_ms,
            lag_ms: buckets.iter().map(|it| it.lag_ms).max().unwrap_or(0),
            last_error: unreadable.or_else(|| buckets.iter().find_map(|it| it.last_error.clone())),
            buckets,
        }
    }
}

/// A request that names no account leaves the offer as it was.
fn offer(request: &AddTarget, old: Option<Destination>) -> Result<Offer, TargetError> {
    match (request.all_accounts, &request.accounts[..]) {
        (true, []) => Ok(Offer::AllAccounts),
        (true, _) => Err(TargetError::Invalid(
            "give --account or --all-accounts, not both".to_owned(),
        )),
        (false, []) => Ok(
            old.map_or(Offer::Accounts(vec![ROOT_ACCOUNT.to_owned()]), |it| {
                it.offer
            }),
        ),
        (false, accounts) => Ok(Offer::Accounts(accounts.to_vec())),
    }
}

fn describe(definition: &TargetDefinition) -> Result<(TargetKind, String), TargetError> {
    let address = Address::parse(&definition.url).map_err(TargetError::Invalid)?;
    Ok((address.kind, address.describe(definition)))
}
