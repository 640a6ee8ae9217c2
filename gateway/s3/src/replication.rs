//! A bucket's replication rules (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/replication-add-config.html>), and the
//! operations by which one Ringfort writes replicas into another.

use crate::lifecycle::{Filter, FilterPlace};
use crate::switched_off::DisabledOptions;
use ringfort_policy::Permission;
use ringfort_types::labels::Tags;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// Says whether a version has been replicated, or is a replica.
pub const STATUS_HEADER: &str = "x-amz-replication-status";
/// Sent with a bucket's versioning state by a Ringfort that accepts replicas. It changes if the bucket may have lost versions.
pub const INCARNATION_HEADER: &str = "x-ringfort-bucket-incarnation";
/// Sent beside it: whether the bucket has object lock. The key that sends replicas need not be allowed to read that setting.
pub const OBJECT_LOCK_HEADER: &str = "x-ringfort-bucket-object-lock";
/// Sent beside it: what the receiver can do beyond the first protocol, as names between commas.
pub const CAPABILITIES_HEADER: &str = "x-ringfort-replica-capabilities";
/// Selects a [`ReplicaOperation`] in a POST to a key.
pub const REPLICA_PARAMETER: &str = "ringfort-replica";
/// The start of a destination's ARN that names its remote: `arn:ringfort:s3:REMOTE::BUCKET`.
pub const ARN_PREFIX: &str = "arn:ringfort:s3:";

/// All rules of a bucket. Stored in the bucket's record, so adding a field requires a new stored form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replication {
    /// Its last segment names the remote of destinations that name none.
    pub role: String,
    /// In the order of the document.
    pub rules: Vec<ReplicationRule>,
}

/// One rule. A switch is `None` if the document leaves it out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationRule {
    /// Unique in its bucket.
    pub id: String,
    /// Among matching rules with the same destination, the highest decides.
    pub priority: Option<u32>,
    /// A disabled rule has no effect.
    pub is_enabled: bool,
    /// A prefix and tags.
    pub filter: Filter,
    /// The destination, as the document spells it.
    pub arn: String,
    /// What that means.
    pub destination: ReplicationDestination,
    /// The storage class of replicas.
    pub storage_class: Option<String>,
    /// The KMS key of replicas of SSE-KMS objects.
    pub kms_key: Option<String>,
    /// Whether delete markers are replicated.
    pub delete_markers: Option<bool>,
    /// Whether deleting a version for good is.
    pub version_deletes: Option<bool>,
    /// Whether versions from before `since_ms` are.
    pub existing_objects: Option<bool>,
    /// Whether SSE-KMS objects are. Unlike on AWS, they are by default.
    pub kms_objects: Option<bool>,
    /// Whether changes to the tags and locks of replicas are.
    pub replica_modifications: Option<bool>,
    /// When the rule took effect, in milliseconds since 1970.
    pub since_ms: u64,
    /// Stored apart from the rules: see [`crate::switched_off`].
    #[serde(skip)]
    pub disabled: DisabledOptions,
}

/// A bucket at a remote.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReplicationDestination {
    /// The remote's name.
    pub remote: String,
    /// The bucket's name there.
    pub bucket: String,
}

impl ReplicationDestination {
    /// The first word in the names of replication's subscriptions to a feed.
    pub const SUBSCRIPTION_KIND: &str = "replicate";

    /// Reads `REMOTE/BUCKET`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (remote, bucket) = text.split_once('/')?;
        Some(Self {
            remote: remote.to_owned(),
            bucket: bucket.to_owned(),
        })
    }

    /// The name of its subscription to the source's feed.
    #[must_use]
    pub fn subscription(&self) -> String {
        format!("{}/{self}", Self::SUBSCRIPTION_KIND)
    }
}

impl fmt::Display for ReplicationDestination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.remote, self.bucket)
    }
}

impl Replication {
    /// The destinations of the enabled rules.
    #[must_use]
    pub fn destinations(&self) -> BTreeSet<&ReplicationDestination> {
        let enabled = self.rules.iter().filter(|rule| rule.is_enabled);
        enabled.map(|rule| &rule.destination).collect()
    }

    /// The enabled rules with this destination.
    pub fn rules_to(
        &self,
        destination: &ReplicationDestination,
    ) -> impl Iterator<Item = &ReplicationRule> {
        let rules = self.rules.iter();
        rules.filter(move |rule| rule.is_enabled && rule.destination == *destination)
    }

    /// The rule that decides for a version with these tags.
    #[must_use]
    pub fn rule_for(
        &self,
        destination: &ReplicationDestination,
        key: &str,
        tags: &Tags,
    ) -> Option<&ReplicationRule> {
        self.rules_to(destination)
            .filter(|rule| rule.covers(key) && rule.filter.tags.iter().all(|it| tags.contains(it)))
            .max_by_key(|rule| rule.priority)
    }

    /// The destinations of the enabled rules that `before` lacks: those that may get something that they did not get until now.
    #[must_use]
    pub fn changed_destinations(&self, before: &Self) -> BTreeSet<&ReplicationDestination> {
        let is_known = |rule: &ReplicationRule| {
            let mut earlier = before.rules_to(&rule.destination);
            earlier.any(|it| it.effect() == rule.effect())
        };
        let enabled = self.rules.iter().filter(|rule| rule.is_enabled);
        let changed = enabled.filter(|rule| !is_known(rule));
        changed.map(|rule| &rule.destination).collect()
    }

    /// Dates the rules. One that selects the same objects as an enabled rule in `before` keeps that rule's date.
    pub fn date_rules(&mut self, before: Option<&Self>, now_ms: u64) {
        for rule in &mut self.rules {
            let earlier = before
                .into_iter()
                .flat_map(|it| it.rules_to(&rule.destination));
            let same = earlier.filter(|it| it.has_filter(&rule.filter));
            rule.since_ms = same.map(|it| it.since_ms).min().unwrap_or(now_ms);
        }
    }
}

impl ReplicationRule {
    /// The rule without its id, its date and the spelling of its destination.
    fn effect(&self) -> Self {
        Self {
            id: String::new(),
            arn: String::new(),
            since_ms: 0,
            disabled: DisabledOptions::default(),
            ..self.clone()
        }
    }

    /// The prefix of its keys.
    #[must_use]
    pub fn prefix(&self) -> &str {
        self.filter.prefix.as_deref().unwrap_or_default()
    }

    /// Whether it selects the same objects as this filter, however the two are written.
    #[must_use]
    pub fn has_filter(&self, filter: &Filter) -> bool {
        self.prefix() == filter.prefix.as_deref().unwrap_or_default()
            && self.filter.tags == filter.tags
    }

    /// Whether the key has that prefix.
    #[must_use]
    pub fn covers(&self, key: &str) -> bool {
        key.starts_with(self.prefix())
    }

    /// Whether it replicates delete markers. Rules in the first version of the API always do.
    #[must_use]
    pub fn replicates_markers(&self) -> bool {
        self.delete_markers
            .unwrap_or(self.filter.place == FilterPlace::Rule)
    }

    /// It leaves out versions that were stored before this time.
    #[must_use]
    pub fn floor_ms(&self) -> u64 {
        if self.existing_objects == Some(true) {
            0
        } else {
            self.since_ms
        }
    }
}

/// What another Ringfort asks of a key here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReplicaOperation {
    /// Lists its newest versions.
    List,
    /// Stores the body of a large object piece by piece, ahead of [`Self::Object`]. Clients see none of it.
    Piece,
    /// Appends an object.
    Object,
    /// Appends a delete marker.
    Marker,
    /// Changes a version's tags and lock.
    Labels,
    /// Removes a version.
    Remove,
    /// Makes a version current again that an older replica has hidden.
    Reinstate,
    /// Tells the role of the sender, and asks for that of the bucket. It changes no role by itself.
    Role,
}

impl ReplicaOperation {
    /// All of them.
    pub const ALL: [Self; 8] = [
        Self::List,
        Self::Piece,
        Self::Object,
        Self::Marker,
        Self::Labels,
        Self::Remove,
        Self::Reinstate,
        Self::Role,
    ];

    /// Its name in the query, in logs and in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::List => "ListReplicas",
            Self::Piece => "ReplicatePiece",
            Self::Object => "ReplicateObject",
            Self::Marker => "ReplicateDeleteMarker",
            Self::Labels => "ReplicateLabels",
            Self::Remove => "ReplicateDelete",
            Self::Reinstate => "ReinstateVersion",
            Self::Role => "ExchangeRoles",
        }
    }

    /// The policy actions that it needs.
    #[must_use]
    pub const fn actions(self) -> &'static [Permission] {
        match self {
            Self::Role | Self::List | Self::Piece | Self::Object | Self::Reinstate => {
                &[Permission::ReplicateObject]
            }
            Self::Marker => &[Permission::ReplicateDelete],
            Self::Labels => &[Permission::ReplicateObject, Permission::ReplicateTags],
            Self::Remove => &[Permission::ReplicateDelete, Permission::DeleteObjectVersion],
        }
    }

    /// The operation with this name.
    #[must_use]
    pub fn find(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }
}
