//! Decides which versions a bucket's replication rules apply to, and whether those versions have reached their destinations.

use super::{ReplicaLabels, ReplicationState, short_digest};
use crate::object_encryption;
use ringfort_catalog::{Bucket, Catalog};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::encryption::SseAlgorithm;
use ringfort_s3::replication::{Replication, ReplicationDestination, ReplicationRule};
use ringfort_types::labels;
use ringfort_types::manifest::ObjectHead;
use ringfort_types::merge::SiteId;

/// Returns the id by which replication senders recognise this bucket. The id changes if the bucket is recreated or newly paired
/// with another site, or the cluster is recovered.
pub fn incarnation(catalog: &Catalog, bucket: &Bucket) -> String {
    let layout = catalog.coordinator().layout();
    let era = layout.map(|layout| layout.era).unwrap_or_default();
    let drawn = bucket.pairing.incarnation.map(|it| format!(".{it:x}"));
    format!(
        "{}.{}{}",
        bucket.reference.id,
        era.0,
        drawn.unwrap_or_default()
    )
}

/// Hashes a bucket's [`incarnation`] to the short id that is stored with versions.
pub fn site_id(incarnation: &str) -> SiteId {
    SiteId(short_digest(incarnation.as_bytes()))
}

/// Hashes a destination to the short id that is stored with objects.
pub fn destination_id(destination: &ReplicationDestination) -> u64 {
    short_digest(destination.to_string().as_bytes())
}

/// A version to match against replication rules.
#[derive(Clone, Copy)]
pub struct Candidate<'a> {
    /// The object's key.
    pub key: &'a str,
    /// The internal version id.
    pub position: Ballot,
    /// The object's metadata, or `None` if the version is a delete marker.
    pub head: Option<&'a ObjectHead>,
    /// Whether replication learned of the version from a change event. Such a version counts as written after the replication
    /// rule was set, whatever its timestamp says.
    pub is_new: bool,
}

impl Candidate<'_> {
    /// Returns the rule that replicates this version to `destination`, if any.
    pub fn rule<'r>(
        self,
        rules: &'r Replication,
        destination: &ReplicationDestination,
    ) -> Option<&'r ReplicationRule> {
        let tags = self.head.map(|head| labels::tags(&head.extensions));
        let rule = rules.rule_for(destination, self.key, &tags.unwrap_or_default())?;
        let is_selected = match self.head {
            None => rule.replicates_markers(),
            Some(head) if rule.kms_objects == Some(false) => {
                object_encryption(head).is_none_or(|it| it.algorithm != SseAlgorithm::Kms)
            }
            Some(_) => true,
        };
        // A rule replicates only versions written since its `floor_ms`. Normally the time in the internal version id decides
        // that.
        //
        // That time can be too old for a replicated version: if inserted below newer versions, it takes its older neighbour's
        // time. So for a replicated version, check `modified_ms` too.
        let is_recent_replica = |head: &ObjectHead| {
            head.modified_ms >= rule.floor_ms()
                && ReplicationState::of(&head.extensions).received.is_some()
        };
        let is_recent = self.is_new
            || self.position.time.ms() >= rule.floor_ms()
            || self.head.is_some_and(is_recent_replica);
        (is_selected && is_recent).then_some(rule)
    }
}

/// The value of an object's `x-amz-replication-status`. With several destinations, it is `COMPLETED` once all have the object.
pub fn replication_status(bucket: &Bucket, key: &str, head: &ObjectHead) -> Option<&'static str> {
    if !bucket.has_replicas && bucket.settings.replication.is_none() {
        return None;
    }
    let state = ReplicationState::of(&head.extensions);
    if state.received.is_some() {
        return Some("REPLICA");
    }

    let rules = bucket.settings.replication.as_deref()?;
    let candidate = Candidate {
        key,
        position: head.version,
        head: Some(head),
        is_new: false,
    };
    let labels = Some(ReplicaLabels::of(&head.extensions).digest());
    let of_destination = |destination| match state.delivery(destination_id(destination)) {
        // This destination is not up to date, but no current rule replicates the object there. So it does not affect the status.
        Some(delivery)
            if delivery.labels != labels && candidate.rule(rules, destination).is_none() =>
        {
            None
        }
        Some(delivery) if delivery.is_skipped => None,
        Some(delivery) if delivery.labels == labels => Some("COMPLETED"),
        Some(delivery) if delivery.has_failed => Some("FAILED"),
        Some(_) => Some("PENDING"),
        None => candidate.rule(rules, destination).map(|_| "PENDING"),
    };

    let statuses: Vec<_> = rules
        .destinations()
        .into_iter()
        .filter_map(of_destination)
        .collect();
    let mut worst_first = ["FAILED", "PENDING", "COMPLETED"].into_iter();
    worst_first.find(|it| statuses.contains(it))
}

/// Whether this object has yet to be replicated to some destination. As on S3, lifecycle rules leave such an object alone.
pub fn awaits_replication(bucket: &Bucket, key: &str, head: &ObjectHead) -> bool {
    matches!(
        replication_status(bucket, key, head),
        Some("PENDING" | "FAILED")
    )
}
