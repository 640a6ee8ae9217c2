//! What operators do with targets: add, list, test and remove them.

use crate::definition::{Address, StoredTarget};
use crate::{Notifier, TargetClient, TestEvent};
use ringfort_admin_api::feed::StuckEventInfo;
use ringfort_admin_api::target::{
    AddTarget, AddedTarget, MessageFormat, TargetCheck, TargetDefinition, TargetInfo, TargetKind,
    TargetUse,
};
use ringfort_catalog::{
    AllowedAccounts, CatalogError, DefinitionError, DefinitionHead, DefinitionKind, Definitions,
    StuckEvent,
};
use ringfort_feed::Feeds;
use ringfort_s3::notification::{SUBSCRIPTION_KIND, target_arn};
use ringfort_targets::SigningKey;
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;
use std::time::Duration;

/// Shorter than a command waits for an answer.
const SEARCH_MAX: Duration = Duration::from_secs(20);
const SIGNING_KEY_BYTES: usize = 32;

impl DefinitionKind for Notifier {
    type Definition = StoredTarget;

    fn definitions(&self) -> Definitions<'_, StoredTarget> {
        self.catalog.definitions()
    }

    async fn probe(&self, target: &StoredTarget) -> Result<Option<String>, DefinitionError> {
        let client = self.connect(&target.0)?;
        match check_of(&target.0) {
            TargetCheck::Event => self.send_test(&client, TestEvent::default()).await?,
            TargetCheck::Connection => reach(&client).await?,
            TargetCheck::Skipped => {}
        }
        Ok(None)
    }

    async fn remove_unused(&self, head: DefinitionHead) -> Result<(), DefinitionError> {
        let buckets = self.catalog.list_buckets().await?;
        let name = head.name.as_str();
        if let Some(bucket) = buckets
            .iter()
            .find(|it| it.notifications.targets().contains(name))
        {
            return Err(DefinitionError::InUse(format!(
                "the bucket {} sends events to this target: remove the rules first, or use --force",
                bucket.name.as_str()
            )));
        }
        self.definitions().swap(&head, None).await
    }
}

impl Notifier {
    /// Defines a target, if it passes its check.
    #[boxed]
    pub async fn add(
        &self,
        name: &str,
        request: AddTarget,
    ) -> Result<AddedTarget, DefinitionError> {
        let accounts = named_accounts(&request)?;
        let mut definition = request.definition;
        let signing_secret = self.fill_signing_secret(name, &mut definition).await?;
        let (_, address) = describe(&definition)?;
        let format = self.settle_format(name, &mut definition).await?;
        let check = check_of(&definition);
        self.add_definition(name, StoredTarget(definition), accounts, request.replace)
            .await?;
        Ok(AddedTarget {
            arn: target_arn(name),
            address,
            signing_secret,
            format,
            check,
        })
    }

    /// Checks a stored target. One that gets no test events is only reached.
    #[boxed]
    pub async fn test(&self, name: &str) -> Result<TargetCheck, DefinitionError> {
        let (_, target) = self.definitions().open(name).await?;
        if check_of(&target.0) == TargetCheck::Event {
            return self.probe(&target).await.map(|_| TargetCheck::Event);
        }
        reach(&self.connect(&target.0)?).await?;
        Ok(TargetCheck::Connection)
    }

    /// Removes a target. With `force`, buckets may still use it; their events then wait for a new one of the same name.
    #[boxed]
    pub async fn remove(&self, name: &str, force: bool) -> Result<(), DefinitionError> {
        if !force {
            return self.remove_definition(name).await;
        }
        let head = self.definitions().require(name).await?;
        self.definitions().swap(&head, None).await
    }

    /// All targets, with the buckets that use them.
    #[boxed]
    pub async fn list(&self, feeds: &Feeds) -> Result<Vec<TargetInfo>, CatalogError> {
        let targets = self.definitions().list().await?;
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

    /// Turns the format of a request into the stored one. A target keeps its format unless the request names another.
    async fn settle_format(
        &self,
        name: &str,
        definition: &mut TargetDefinition,
    ) -> Result<MessageFormat, DefinitionError> {
        let format = match (definition.format, self.definitions().inspect(name).await?) {
            (Some(named), _) => named,
            (None, Some((_, Ok(old)))) => old.0.format.unwrap_or_default(),
            // Its old definition is lost, so only the operator knows.
            (None, Some((_, Err(_)))) => MessageFormat::Aws,
            (None, None) => MessageFormat::Auto,
        };
        definition.format = Some(format).filter(|it| *it != MessageFormat::Aws);
        Ok(format)
    }

    /// A webhook without a signing secret keeps the one that it had, or gets a new one, which is returned.
    async fn fill_signing_secret(
        &self,
        name: &str,
        definition: &mut TargetDefinition,
    ) -> Result<Option<String>, DefinitionError> {
        if describe(definition)?.0 != TargetKind::Webhook || definition.signing_secret.is_some() {
            return Ok(None);
        }
        if let Some((_, Ok(old))) = self.definitions().inspect(name).await? {
            definition.signing_secret = old.0.signing_secret;
        }
        if definition.signing_secret.is_some() {
            return Ok(None);
        }
        let mut key = [0; SIGNING_KEY_BYTES];
        self.catalog.coordinator().environment().fill(&mut key);
        definition.signing_secret = Some(SigningKey::to_secret(&key));
        Ok(definition.signing_secret.clone())
    }

    /// How delivery stands for each bucket, by the target's name. A removed bucket may still have events to deliver.
    async fn uses(&self, feeds: &Feeds) -> Result<BTreeMap<String, Vec<TargetUse>>, CatalogError> {
        let found = feeds.search(SEARCH_MAX).await;
        if let Some(error) = found.error {
            return Err(error);
        }
        let mut subscriptions = found.subscriptions;
        // A removed bucket comes before its successor, which waits for it. So a target shows the cause as its error.
        subscriptions.sort_by_key(|it| (it.bucket.clone(), !it.is_removed));
        let mut uses = BTreeMap::<String, Vec<TargetUse>>::new();
        for status in subscriptions {
            if let Some((SUBSCRIPTION_KIND, target)) = status.name.split_once('/') {
                uses.entry(target.to_owned()).or_default().push(TargetUse {
                    bucket: status.bucket,
                    lag_ms: status.lag_ms,
                    gaps: status.gaps,
                    last_error: status.last_error,
                    stuck_event: status.stuck_event.map(stuck_event_info),
                    last_gap_ms: status.last_gap_ms,
                    is_removed: status.is_removed,
                });
            }
        }
        Ok(uses)
    }

    /// A definition that cannot be opened is shown as the target's error, so that the others are still listed.
    async fn info(&self, target: DefinitionHead, buckets: Vec<TargetUse>) -> TargetInfo {
        let mut has_login = false;
        let described = match self.definitions().inspect(&target.name).await {
            Ok(Some((_, stored))) => stored.and_then(|it| {
                has_login = it.0.password.is_some() || it.0.token.is_some();
                let described = describe(&it.0).map_err(|error| error.to_string())?;
                Ok((described, it.0.format.unwrap_or_default()))
            }),
            Ok(None) => Err("it has just been removed".to_owned()),
            Err(error) => Err(error.to_string()),
        };
        let unreadable = described.as_ref().err().cloned();
        let (described, format) = described.ok().unzip();
        let (kind, address) = described.unzip();
        let accounts = target.accounts.into_names();
        TargetInfo {
            arn: target_arn(&target.name),
            name: target.name,
            kind,
            address,
            format,
            has_login,
            all_accounts: accounts.is_none(),
            accounts: accounts.unwrap_or_default(),
            defined_ms: target.defined_ms,
            lag_ms: buckets.iter().map(|it| it.lag_ms).max().unwrap_or(0),
            last_error: unreadable.or_else(|| buckets.iter().find_map(|it| it.last_error.clone())),
            buckets,
        }
    }
}

/// A stuck event as the admin API shows it.
pub fn stuck_event_info(StuckEvent { id, name, key, .. }: StuckEvent) -> StuckEventInfo {
    StuckEventInfo { id, name, key }
}

/// How a definition is checked before it is stored. MinIO has no test event, so its receivers may fail on one.
fn check_of(definition: &TargetDefinition) -> TargetCheck {
    match definition.format {
        _ if definition.skip_test => TargetCheck::Skipped,
        Some(MessageFormat::Minio) => TargetCheck::Connection,
        _ => TargetCheck::Event,
    }
}

async fn reach(client: &TargetClient) -> Result<(), DefinitionError> {
    let reached = client.target.reach().await;
    reached.map_err(|why| DefinitionError::ProbeFailed(format!("cannot reach the target: {why}")))
}

fn named_accounts(request: &AddTarget) -> Result<Option<AllowedAccounts>, DefinitionError> {
    match (request.all_accounts, &request.accounts[..]) {
        (true, []) => Ok(Some(AllowedAccounts::All)),
        (true, _) => Err(DefinitionError::Invalid(
            "give --account or --all-accounts, not both".to_owned(),
        )),
        (false, []) => Ok(None),
        (false, accounts) => Ok(Some(AllowedAccounts::Only(accounts.to_vec()))),
    }
}

fn describe(definition: &TargetDefinition) -> Result<(TargetKind, String), DefinitionError> {
    let address = Address::parse(&definition.url).map_err(DefinitionError::Invalid)?;
    Ok((address.kind, address.describe(definition)))
}
