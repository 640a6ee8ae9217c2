//! A bucket's replication rules (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/replication-add-config.html>), and the
//! operations by which one Ringfort cluster replicates objects into another.

use crate::lifecycle::{Filter, FilterPlace};
use crate::switched_off::{DisabledOptions, REPLICATION_OPTIONS};
use derive_more::Display;
use ringfort_policy::Permission;
use ringfort_types::extensions::{Extension, Extensions, encode};
use ringfort_types::labels::Tags;
use ringfort_types::manifest::DecodeError;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use strum::{EnumString, IntoStaticStr, VariantArray};

/// The header that says whether a version has been replicated, or is a replica.
pub const STATUS_HEADER: &str = "x-amz-replication-status";
/// A response header of GetBucketVersioning that identifies this bucket to another Ringfort cluster that replicates into it. The
/// value changes whenever the bucket may have lost versions, for example when it is recreated. The sender then knows to copy them
/// again.
pub const INCARNATION_HEADER: &str = "x-ringfort-bucket-incarnation";
/// A response header of GetBucketVersioning that says whether the bucket has object lock. A cluster that replicates into the
/// bucket can read this header, so its access key needs no permission for GetObjectLockConfiguration.
pub const OBJECT_LOCK_HEADER: &str = "x-ringfort-bucket-object-lock";
/// A response header of GetBucketVersioning, for another cluster that replicates into the bucket. It lists the optional features
/// of the replication protocol that this cluster supports, separated by commas.
pub const CAPABILITIES_HEADER: &str = "x-ringfort-replica-capabilities";
/// The query parameter that selects a [`ReplicaOperation`] in a POST to a key.
pub const REPLICA_PARAMETER: &str = "ringfort-replica";
/// The prefix of Ringfort's own ARNs for replication destinations. They have the form `arn:ringfort:s3:REMOTE::BUCKET`, where
/// `REMOTE` is the name of the store that holds the destination bucket.
pub const ARN_PREFIX: &str = "arn:ringfort:s3:";

/// A bucket's replication rules, as set by PutBucketReplication. This type is serialised into the bucket's metadata, so adding a
/// field changes the disk format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replication {
    /// The `Role` element of the replication configuration. Its last segment is used as the name of the remote store for every
    /// destination whose ARN does not name one.
    pub role: String,
    /// The rules, in the order of the document.
    pub rules: Vec<ReplicationRule>,
}

/// One replication rule. Each `Option<bool>` is `None` if the document leaves that option out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationRule {
    /// The rule's id, which is unique in the bucket.
    pub id: String,
    /// If several rules with the same destination match, the one with the highest priority applies.
    pub priority: Option<u32>,
    /// A disabled rule has no effect.
    pub is_enabled: bool,
    /// Selects the objects to replicate, by prefix and tags.
    pub filter: Filter,
    /// The destination's ARN, as the client sent it.
    pub arn: String,
    /// The remote store and the bucket that `arn` refers to.
    pub destination: ReplicationDestination,
    /// The storage class that replicated objects get at the destination.
    pub storage_class: Option<String>,
    /// The KMS key with which the destination encrypts a replicated object, if the original uses SSE-KMS.
    pub kms_key: Option<String>,
    /// Whether delete markers are replicated.
    pub delete_markers: Option<bool>,
    /// Whether permanent deletions of versions are replicated.
    pub version_deletes: Option<bool>,
    /// Whether the rule also replicates versions that were stored before it took effect (before `since_ms`).
    pub existing_objects: Option<bool>,
    /// Whether SSE-KMS objects are replicated. Unlike on AWS, the default is yes.
    pub kms_objects: Option<bool>,
    /// Whether changes to tags and locks are also replicated for versions that themselves arrived here by replication.
    pub replica_modifications: Option<bool>,
    /// When the rule took effect, in milliseconds since 1970.
    pub since_ms: u64,
    /// The options that Ringfort does not support, and that the client explicitly set to `Disabled`. They are kept so that the
    /// client can read them back, and are stored apart from the rule: see [`crate::switched_off`].
    #[serde(skip)]
    pub disabled: DisabledOptions,
}

/// A bucket in a remote store that receives replicas.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Display,
)]
#[display("{remote}/{bucket}")]
pub struct ReplicationDestination {
    /// The name under which the remote store is configured in this cluster.
    pub remote: String,
    /// The bucket's name in the remote store.
    pub bucket: String,
}

impl ReplicationDestination {
    /// The first segment of subscription names such as `replicate/REMOTE/BUCKET`. Each replication destination has such a
    /// subscription to the source bucket's change feed (its log of changes).
    pub const SUBSCRIPTION_KIND: &str = "replicate";

    /// Reads `REMOTE/BUCKET`.
    pub fn parse(text: &str) -> Option<Self> {
        let (remote, bucket) = text.split_once('/')?;
        Some(Self {
            remote: remote.to_owned(),
            bucket: bucket.to_owned(),
        })
    }

    /// Returns the name under which this destination subscribes to the source bucket's change feed (its log of changes).
    pub fn subscription(&self) -> String {
        format!("{}/{self}", Self::SUBSCRIPTION_KIND)
    }
}

impl Replication {
    /// The destinations of the enabled rules.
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

    /// Returns the enabled rule for `destination` that matches this key and these tags. If several match, the highest priority
    /// wins.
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

    /// Returns the destinations of the enabled rules that are new or changed since `before`. These destinations may now need
    /// versions that were not sent to them earlier.
    pub fn changed_destinations(&self, before: &Self) -> BTreeSet<&ReplicationDestination> {
        let is_known = |rule: &ReplicationRule| {
            let mut earlier = before.rules_to(&rule.destination);
            earlier.any(|it| it.effect() == rule.effect())
        };
        let enabled = self.rules.iter().filter(|rule| rule.is_enabled);
        let changed = enabled.filter(|rule| !is_known(rule));
        changed.map(|rule| &rule.destination).collect()
    }

    /// Sets `since_ms`, the time at which each rule took effect. `before` is the bucket's previous configuration. If it has an
    /// enabled rule with the same destination and filter, the new rule inherits that rule's time. All other rules get `now_ms`.
    pub fn date_rules(&mut self, before: Option<&Self>, now_ms: u64) {
        for rule in &mut self.rules {
            let earlier = before
                .into_iter()
                .flat_map(|it| it.rules_to(&rule.destination));
            let same = earlier.filter(|it| it.has_filter(&rule.filter));
            rule.since_ms = same.map(|it| it.since_ms).min().unwrap_or(now_ms);
        }
    }

    /// Encodes the rules' disabled options, to be stored under [`REPLICATION_OPTIONS`]. Returns `None` if no rule has any.
    pub fn encode_disabled(&self) -> Option<Vec<u8>> {
        let rules = self.rules.iter();
        let named = rules.filter(|rule| rule.disabled != DisabledOptions::default());
        let by_id: BTreeMap<_, _> = named.map(|rule| (&rule.id, rule.disabled)).collect();
        (!by_id.is_empty()).then(|| encode(&by_id))
    }

    pub(crate) fn decode_disabled(&mut self, extensions: &Extensions) -> Result<(), DecodeError> {
        let by_id: Option<BTreeMap<String, DisabledOptions>> =
            extensions.get(Extension::new(REPLICATION_OPTIONS))?;
        let by_id = by_id.unwrap_or_default();
        for rule in &mut self.rules {
            rule.disabled = by_id.get(&rule.id).copied().unwrap_or_default();
        }
        Ok(())
    }
}

impl ReplicationRule {
    /// Returns a clone of the rule with the id, the start time, the ARN's text and the disabled options cleared. Comparing two
    /// such clones shows whether the rules have the same effect.
    fn effect(&self) -> Self {
        Self {
            id: String::new(),
            arn: String::new(),
            since_ms: 0,
            disabled: DisabledOptions::default(),
            ..self.clone()
        }
    }

    /// Returns the key prefix that the rule applies to.
    pub fn prefix(&self) -> &str {
        self.filter.prefix.as_deref().unwrap_or_default()
    }

    /// Returns whether the rule has the same prefix and tags as `filter`, regardless of their XML form.
    pub fn has_filter(&self, filter: &Filter) -> bool {
        self.prefix() == filter.prefix.as_deref().unwrap_or_default()
            && self.filter.tags == filter.tags
    }

    /// Returns whether `key` starts with the rule's prefix.
    pub fn covers(&self, key: &str) -> bool {
        key.starts_with(self.prefix())
    }

    /// Returns whether the rule replicates delete markers. A rule in S3's older syntax, which has no `Filter` element, always
    /// does.
    pub fn replicates_markers(&self) -> bool {
        self.delete_markers
            .unwrap_or(self.filter.place == FilterPlace::Rule)
    }

    /// Returns the rule's cut-off time: versions that were stored before it are not replicated. It is 0 if the rule includes
    /// existing objects, and otherwise the time at which the rule took effect.
    pub fn floor_ms(&self) -> u64 {
        if self.existing_objects == Some(true) {
            0
        } else {
            self.since_ms
        }
    }
}

/// An operation by which another Ringfort cluster replicates into a bucket of this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, IntoStaticStr, EnumString, VariantArray)]
#[strum(const_into_str)]
pub enum ReplicaOperation {
    /// Lists the key's newest versions.
    #[strum(serialize = "ListReplicas")]
    List,
    /// Uploads a section of a large object's body. The sections are invisible to clients, and a later [`Self::Object`] request
    /// creates the version from them.
    #[strum(serialize = "ReplicatePiece")]
    Piece,
    /// Adds an object to the key's versions.
    #[strum(serialize = "ReplicateObject")]
    Object,
    /// Adds a delete marker to the key's versions.
    #[strum(serialize = "ReplicateDeleteMarker")]
    Marker,
    /// Changes a version's tags and lock.
    #[strum(serialize = "ReplicateLabels")]
    Labels,
    /// Removes a version.
    #[strum(serialize = "ReplicateDelete")]
    Remove,
    /// Makes a version's content current again, by adding a duplicate of it as the key's newest version. This is needed when an
    /// older version arrived later by replication, and displaced it as the current version.
    #[strum(serialize = "ReinstateVersion")]
    Reinstate,
    /// Exchanges failover roles, such as primary or secondary. The sender reports the role of its bucket, and learns the role of
    /// this bucket. The exchange itself changes neither role.
    #[strum(serialize = "ExchangeRoles")]
    Role,
}

impl ReplicaOperation {
    /// Every replica operation.
    pub const ALL: &[Self] = Self::VARIANTS;

    /// Returns the operation's name in the query, in logs and in metrics.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }

    /// Returns the policy actions that the sender needs for this operation.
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
    pub fn find(name: &str) -> Option<Self> {
        name.parse().ok()
    }
}
