//! Sets a bucket's rules, for S3's API and for the operator's commands.

use crate::link::Link;
use crate::protocol::message::{Message, VersionEntry};
use crate::state::check_record::CheckRecord;
use crate::state::record::{LinkIncarnation, LinkName, LinkRecord};
use crate::status::selection;
use crate::{ReplicationError, Replicator, SITE_REMOTE};
use ringfort_admin_api::replication::{AddReplication, LinkAction};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_remote::RemoteError;
use ringfort_s3::lifecycle::{Filter, FilterPlace};
use ringfort_s3::replication::{
    ARN_PREFIX, OBJECT_LOCK_HEADER, Replication, ReplicationDestination, ReplicationRule,
};
use ringfort_s3::versioning::Versioning;
use ringfort_s3::xml::replication::{read_replication, write_replication};
use ringfort_wire::task::boxed;
use std::sync::Arc;

impl Replicator {
    /// PutBucketReplication. Each new destination is tested first.
    #[boxed]
    pub async fn put_rules(
        &self,
        bucket: &Arc<Bucket>,
        rules: Replication,
    ) -> Result<(), ReplicationError> {
        self.test_and_store_rules(bucket, rules, true).await
    }

    /// Only an operator may choose a destination that cannot keep versions.
    #[boxed]
    async fn test_and_store_rules(
        &self,
        bucket: &Arc<Bucket>,
        rules: Replication,
        needs_versions: bool,
    ) -> Result<(), ReplicationError> {
        if bucket.versioning != Versioning::Enabled {
            return Err(ReplicationError::invalid(
                "Versioning must be 'Enabled' on the bucket to apply a replication configuration",
            ));
        }
        let before = bucket.settings.replication.clone().unwrap_or_default();
        for destination in rules.changed_destinations(&before) {
            self.refuse_foreign_copy(bucket, destination).await?;
        }
        for destination in rules.destinations() {
            let deletes = deletes_versions(&rules, destination);
            if before.destinations().contains(destination)
                && deletes == deletes_versions(&before, destination)
            {
                continue;
            }
            let link = self.open_destination(bucket, destination).await?;
            let link =
                link.ok_or_else(|| ReplicationError::invalid("Destination bucket must exist."))?;
            if !link.versioning.is_enabled && (needs_versions || !link.is_plain()) {
                let why = "Destination bucket must have versioning enabled.";
                return Err(ReplicationError::invalid(why));
            }
            link.test(&rules).await?;
        }
        for destination in rules.changed_destinations(&before) {
            self.admit_sender(bucket, destination, &rules).await?;
        }
        self.store_rules(bucket, Some(rules)).await
    }

    /// Adds a rule, or replaces the one with the same destination and filter. Creates the destination, and enables versioning on
    /// both sides. A link that exists already gets a full copy: its destination may be new.
    #[boxed]
    pub async fn add_rule(
        &self,
        bucket: &str,
        request: &AddReplication,
    ) -> Result<(), ReplicationError> {
        let bucket = self.bucket(bucket).await?;
        bucket.check_open().map_err(OperationError::from)?;
        let destination =
            ReplicationDestination::parse(&request.target).unwrap_or(ReplicationDestination {
                remote: request.target.clone(),
                bucket: bucket.name.as_str().to_owned(),
            });
        let rules = with_rule(&bucket, &destination, request)?;
        let link = self.prepare_destination(&bucket, &destination).await?;
        link.test(&rules).await?;
        self.admit_sender(&bucket, &destination, &rules).await?;
        self.catalog.keep_versions(&bucket).await?;
        self.store_rules(&bucket, Some(rules)).await?;
        self.start_over(&bucket, &destination).await
    }

    /// Like [`Replicator::put_rules`], for an operator: as in [`Replicator::add_rule`], new destinations are created and admitted.
    ///
    /// # Errors
    /// The same.
    #[boxed]
    pub async fn declare_rules(
        &self,
        bucket: &Arc<Bucket>,
        rules: Replication,
    ) -> Result<(), ReplicationError> {
        let before = bucket.settings.replication.clone().unwrap_or_default();
        for destination in rules.changed_destinations(&before) {
            self.prepare_destination(bucket, destination).await?;
            self.admit_sender(bucket, destination, &rules).await?;
        }
        self.test_and_store_rules(bucket, rules, false).await
    }

    /// Creates the destination if it does not exist, and enables its versioning.
    #[boxed]
    async fn prepare_destination(
        &self,
        bucket: &Arc<Bucket>,
        destination: &ReplicationDestination,
    ) -> Result<Link, ReplicationError> {
        let remote = self.remote(bucket, destination).await?;
        let store = &remote.store;
        if self.open_destination(bucket, destination).await?.is_none() {
            let created = store.create_bucket(&destination.bucket, bucket.lock.is_some());
            created.await?;
        }
        let link = self.open_link(bucket, destination).await?;
        if !link.versioning.is_enabled {
            match store.enable_versioning(&destination.bucket).await {
                // Such a store keeps only the current versions.
                Err(error) if error.is_not_implemented() => {}
                outcome => outcome?,
            }
        }
        Ok(link)
    }

    /// Starts a copy to a destination that may be new. Does nothing unless `bucket` has a link to it.
    pub(crate) async fn start_over(
        &self,
        bucket: &Bucket,
        destination: &ReplicationDestination,
    ) -> Result<(), ReplicationError> {
        let Some(incarnation) = LinkIncarnation::of(bucket, destination) else {
            return Ok(());
        };
        let name = LinkName::new(bucket, destination);
        self.copy_link_again(&name).await?;
        self.update_check(&name, incarnation, CheckRecord::note_prepared)
            .await
    }

    pub(crate) async fn copy_link_again(&self, name: &LinkName) -> Result<(), ReplicationError> {
        let now_ms = self.now_ms();
        let ask = |record: &mut LinkRecord| {
            record.ask_for_copy(now_ms);
            // Keys in the retry queue may have failed for the same reason.
            record.wants_retry = true;
        };
        self.update(name, ask).await
    }

    /// Starts a copy that also sends what the destination has had before.
    async fn refill(
        &self,
        name: &LinkName,
        incarnation: LinkIncarnation,
    ) -> Result<(), ReplicationError> {
        let (now_ms, era) = (self.now_ms(), self.era());
        let note = |record: &mut CheckRecord| record.asked_copy = Some((now_ms, true));
        self.update_check(name, incarnation, note).await?;
        let ask = |record: &mut LinkRecord| {
            record.enter(incarnation, era);
            record.ask_for_copy(now_ms);
        };
        self.update(name, ask).await
    }

    /// Whether the link's last full copy is a refill. A bucket that holds replicas may be failing back, so it has to be told.
    #[boxed]
    pub(crate) async fn is_refill(
        &self,
        link: &Link,
        name: &LinkName,
        incarnation: LinkIncarnation,
    ) -> Result<bool, ReplicationError> {
        let check = self.check_record(name, incarnation).await?;
        let configured_ms = self.link_record(name, incarnation).await?.configured_ms;
        let asked = check.asked_copy.filter(|it| it.0 == configured_ms);
        let is_usual = !link.bucket.has_replicas || link.is_plain();
        Ok(check.is_replaced() || asked.map_or(is_usual, |it| it.1))
    }

    /// Carries out an operator's action on a bucket's links: on all of them, or on those that `destination` names.
    #[boxed]
    pub async fn change_links(
        &self,
        bucket: &str,
        destination: Option<&str>,
        action: LinkAction,
    ) -> Result<(), ReplicationError> {
        if action == LinkAction::Remove {
            return self.remove_rules(bucket, destination, None).await;
        }
        let bucket = self.bucket(bucket).await?;
        let (destinations, era) = (Self::select(&bucket, destination)?, self.era());
        for destination in &destinations {
            let Some(link_incarnation) = LinkIncarnation::of(&bucket, destination) else {
                continue;
            };
            if action == LinkAction::Repair {
                self.prepare_destination(&bucket, destination).await?;
                self.start_over(&bucket, destination).await?;
            }
            if matches!(action, LinkAction::Repair | LinkAction::Resync) {
                self.refill(&LinkName::new(&bucket, destination), link_incarnation)
                    .await?;
                continue;
            }
            self.update(&LinkName::new(&bucket, destination), |record| {
                record.enter(link_incarnation, era);
                match action {
                    LinkAction::Resume if record.is_paused(era) => {
                        record.era = Some(era);
                        record.ask_for_copy(self.now_ms());
                    }
                    LinkAction::Retry => record.wants_retry = true,
                    LinkAction::Resume
                    | LinkAction::Resync
                    | LinkAction::Repair
                    | LinkAction::Remove => {}
                }
            })
            .await?;
        }
        Ok(())
    }

    /// Removes the rules of the links that `destination` names, or only the enabled rule whose selection has these words.
    #[boxed]
    pub async fn remove_rules(
        &self,
        bucket: &str,
        destination: Option<&str>,
        words: Option<&str>,
    ) -> Result<(), ReplicationError> {
        let bucket = self.bucket(bucket).await?;
        let destinations = Self::select(&bucket, destination)?;
        let is_meant = |rule: &ReplicationRule| {
            destinations.contains(&rule.destination)
                && words.is_none_or(|words| rule.is_enabled && selection(rule) == words)
        };
        let mut rules =
            Arc::unwrap_or_clone(bucket.settings.replication.clone().unwrap_or_default());
        if !rules.rules.iter().any(is_meant) {
            let why = "the link has no such rule: see `ringfort replication show`";
            return Err(ReplicationError::NotFound(why.to_owned()));
        }
        rules.rules.retain(|it| !is_meant(it));
        let rules = Some(rules).filter(|it| !it.rules.is_empty());
        self.store_rules(&bucket, rules).await
    }

    /// Starts the links of a bucket that got its rules from a backup.
    #[boxed]
    pub async fn note_loaded(&self, bucket: &str) -> Result<(), ReplicationError> {
        let (bucket, now_ms) = (self.bucket(bucket).await?, self.now_ms());
        let rules = bucket.settings.replication.clone().unwrap_or_default();
        for destination in rules.destinations() {
            let name = LinkName::new(&bucket, destination);
            self.update(&name, |it| it.configured_ms = now_ms).await?;
        }
        Ok(())
    }

    pub(crate) async fn bucket(&self, name: &str) -> Result<Arc<Bucket>, ReplicationError> {
        Ok(self.catalog.require_bucket(name).await?)
    }

    /// The bucket's destinations that are named `REMOTE` or `REMOTE/BUCKET`, or all. There is at least one.
    pub(crate) fn select(
        bucket: &Bucket,
        named: Option<&str>,
    ) -> Result<Vec<ReplicationDestination>, ReplicationError> {
        let rules = bucket.settings.replication.iter();
        let mut destinations: Vec<_> = rules.flat_map(|it| it.destinations()).cloned().collect();
        destinations
            .retain(|it| named.is_none_or(|name| name == it.remote || name == it.to_string()));
        if destinations.is_empty() {
            return Err(ReplicationError::NotFound(format!(
                "the bucket is not replicated to {}: see `ringfort replication show`",
                named.unwrap_or("any remote")
            )));
        }
        Ok(destinations)
    }

    /// `None` if the destination does not exist.
    async fn open_destination(
        &self,
        bucket: &Arc<Bucket>,
        destination: &ReplicationDestination,
    ) -> Result<Option<Link>, ReplicationError> {
        match self.open_link(bucket, destination).await {
            Err(ReplicationError::Remote(error)) if error.is_not_found() => Ok(None),
            link => link.map(Some),
        }
    }

    /// The records come first, because gateways find links by them.
    pub(crate) async fn store_rules(
        &self,
        bucket: &Bucket,
        mut rules: Option<Replication>,
    ) -> Result<(), ReplicationError> {
        self.keep_copies(bucket).await?;
        if let Some(rules) = &mut rules {
            let now_ms = self.now_ms();
            rules.date_rules(bucket.settings.replication.as_deref(), now_ms);
            for destination in rules.destinations() {
                let name = LinkName::new(bucket, destination);
                self.update(&name, |it| it.configured_ms = now_ms).await?;
            }
        }
        let stored = self.catalog.set_replication(bucket, rules.as_ref());
        Ok(stored.await?)
    }
}

impl Link {
    /// Checks that the destination can take what the bucket may hold.
    async fn test(&self, rules: &Replication) -> Result<(), ReplicationError> {
        let deletes_versions = deletes_versions(rules, &self.destination);
        if deletes_versions && !self.remote.definition.allows_version_deletes {
            return Err(ReplicationError::invalid(
                "Deleting versions for good is replicated only if an operator allows it: `ringfort remote create --replace --allow-version-deletes`",
            ));
        }
        if deletes_versions && self.is_plain() {
            let why = "Deleting versions for good can be replicated only to another Ringfort.";
            return Err(ReplicationError::invalid(why));
        }
        if self.bucket.lock.is_some() {
            self.check_lock().await?;
        }
        // A primary refuses replicas, and the rules to it rest.
        if !self.is_plain() && !self.bucket.follows(&self.destination) {
            // The remote's key may have rights only below a prefix.
            let prefix = rules
                .rules_to(&self.destination)
                .next()
                .map(|it| it.prefix());
            let key = prefix.filter(|it| !it.is_empty()).unwrap_or("test");
            self.call::<Vec<VersionEntry>>(key, Message::List(1), None)
                .await?;
        }
        Ok(())
    }

    /// Checks that the destination has object lock. A store without it may ignore the locks that it is sent.
    async fn check_lock(&self) -> Result<(), ReplicationError> {
        let lock = self
            .store()
            .bucket_setting(&self.destination.bucket, "object-lock");
        let has_lock = match lock.await {
            Ok(setting) => Some(setting.is_some()),
            Err(RemoteError::Refused { status: 403, .. }) => {
                let announced = self.versioning.headers.get(OBJECT_LOCK_HEADER);
                announced.map(|it| it == "true")
            }
            Err(error) => return Err(error.into()),
        };
        let why = match has_lock {
            Some(true) => return Ok(()),
            // The stored rules name this destination already, and must stay changeable.
            None if self
                .rules
                .rules
                .iter()
                .any(|it| it.destination == self.destination) =>
            {
                return Ok(());
            }
            None => {
                "Destination bucket must have Object Lock enabled, and the remote's key may not check that: allow it s3:GetBucketObjectLockConfiguration."
            }
            Some(false) => {
                "Destination bucket must have Object Lock enabled, because the source bucket has."
            }
        };
        Err(ReplicationError::invalid(why))
    }
}

pub(crate) fn deletes_versions(rules: &Replication, destination: &ReplicationDestination) -> bool {
    rules
        .rules_to(destination)
        .any(|it| it.version_deletes == Some(true))
}

/// The wanted rules, and those of the stored ones that `ringfort site` keeps. A link that ended, however briefly, would lose its
/// erasures: no later comparison may repeat them.
pub fn with_site_rules(
    wanted: Option<&Replication>,
    stored: Option<&Replication>,
) -> Option<Replication> {
    let mut all = wanted.or(stored)?.clone();
    all.rules
        .retain(|rule| wanted.is_some() && rule.destination.remote != SITE_REMOTE);
    let rules = stored.into_iter().flat_map(|it| &it.rules);
    for rule in rules.filter(|rule| rule.destination.remote == SITE_REMOTE) {
        use_filters(&mut all);
        let mut rule = rule.clone();
        if all.rules.iter().any(|it| it.priority == rule.priority) {
            let highest = all.rules.iter().filter_map(|it| it.priority).max();
            rule.priority = highest.map(|it| it.saturating_add(1));
        }
        all.rules.push(rule);
    }
    Some(all).filter(|it| !it.rules.is_empty())
}

/// Converts rules to the second version of the document, because the two versions cannot be mixed.
fn use_filters(rules: &mut Replication) {
    for (rule, priority) in rules.rules.iter_mut().zip(1..) {
        if rule.filter.place == FilterPlace::Rule {
            (rule.filter.place, rule.priority) = (FilterPlace::Filter, Some(priority));
            rule.delete_markers = Some(true);
        }
    }
}

/// The bucket's rules with one more, validated like a client's document.
pub(crate) fn with_rule(
    bucket: &Bucket,
    destination: &ReplicationDestination,
    request: &AddReplication,
) -> Result<Replication, ReplicationError> {
    let mut rules = match bucket.settings.replication.as_deref() {
        Some(rules) => rules.clone(),
        None => Replication {
            role: format!("arn:aws:iam:::role/{}", destination.remote),
            rules: Vec::new(),
        },
    };
    use_filters(&mut rules);
    let prefix = Some(request.prefix.clone()).filter(|it| !it.is_empty());
    let is_joined = request.tags.len() + usize::from(prefix.is_some()) > 1;
    let filter = Filter {
        place: if is_joined {
            FilterPlace::And
        } else {
            FilterPlace::Filter
        },
        prefix,
        tags: request.tags.clone().into_iter().collect(),
        ..Filter::default()
    };
    rules
        .rules
        .retain(|it| it.destination != *destination || !it.has_filter(&filter));
    let highest = rules.rules.iter().filter_map(|it| it.priority).max();
    let priority = highest.unwrap_or(0).saturating_add(1);
    rules.rules.push(ReplicationRule {
        id: format!("{}-{priority}", destination.remote),
        priority: Some(priority),
        is_enabled: true,
        filter,
        arn: format!("{ARN_PREFIX}{}::{}", destination.remote, destination.bucket),
        destination: destination.clone(),
        storage_class: request.storage_class.clone(),
        kms_key: request.kms_key.clone(),
        delete_markers: Some(!request.skip_delete_markers && request.tags.is_empty()),
        version_deletes: request.version_deletes.then_some(true),
        existing_objects: Some(!request.skip_existing),
        kms_objects: None,
        replica_modifications: Some(true),
        since_ms: 0,
        disabled: Default::default(),
    });
    read_replication(write_replication(&rules).as_bytes()).map_err(|error| {
        ReplicationError::Invalid(format!(
            "check the destination's name, the filter and the storage class: {}",
            error.message.replace("Invalid ARN", "invalid bucket name")
        ))
    })
}
