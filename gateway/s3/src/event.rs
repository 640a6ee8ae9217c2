//! S3's names for events, and the patterns that select them
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/notification-how-to-event-types-and-destinations.html>).

pub use crate::dialect::Dialect;
use ringfort_types::event::{Cause, Event, EventKind};
use serde::{Deserialize, Serialize};

/// The names of all events that Ringfort sends. [`event_name`] returns one of these.
const SENT: [&str; 17] = [
    "s3:ObjectCreated:Put",
    "s3:ObjectCreated:Post",
    "s3:ObjectCreated:Copy",
    "s3:ObjectCreated:CompleteMultipartUpload",
    "s3:ObjectRemoved:Delete",
    "s3:ObjectRemoved:DeleteMarkerCreated",
    "s3:LifecycleExpiration:Delete",
    "s3:LifecycleExpiration:DeleteMarkerCreated",
    "s3:LifecycleTransition",
    "s3:ObjectTagging:Put",
    "s3:ObjectTagging:Delete",
    "s3:ObjectRetention:Put",
    "s3:ObjectLegalHold:Put",
    "s3:ObjectAcl:Put",
    "s3:ObjectRestore:Post",
    "s3:ObjectRestore:Completed",
    "s3:ObjectRestore:Delete",
];

/// The events that MinIO names differently, as pairs of AWS's name and MinIO's name.
#[rustfmt::skip]
const MINIO_NAMES: [(&str, &str); 7] = [
    ("s3:LifecycleExpiration:Delete", "s3:ObjectRemoved:Delete"),
    ("s3:LifecycleExpiration:DeleteMarkerCreated", "s3:ObjectRemoved:DeleteMarkerCreated"),
    ("s3:LifecycleTransition", "s3:ObjectTransition:Complete"),
    ("s3:ObjectTagging:Put", "s3:ObjectCreated:PutTagging"),
    ("s3:ObjectTagging:Delete", "s3:ObjectCreated:DeleteTagging"),
    ("s3:ObjectRetention:Put", "s3:ObjectCreated:PutRetention"),
    ("s3:ObjectLegalHold:Put", "s3:ObjectCreated:PutLegalHold"),
];

/// The events that S3 or MinIO define, but Ringfort never sends.
const NEVER_SENT: [&str; 21] = [
    "s3:ReducedRedundancyLostObject",
    "s3:IntelligentTiering",
    "s3:Replication:OperationFailedReplication",
    "s3:Replication:OperationMissedThreshold",
    "s3:Replication:OperationReplicatedAfterThreshold",
    "s3:Replication:OperationNotTracked",
    "s3:Replication:OperationCompletedReplication",
    "s3:ObjectAccessed:Get",
    "s3:ObjectAccessed:Head",
    "s3:ObjectAccessed:GetRetention",
    "s3:ObjectAccessed:GetLegalHold",
    "s3:ObjectAccessed:Attributes",
    "s3:ObjectRemoved:NoOP",
    "s3:ObjectTransition:Failed",
    "s3:Scanner:ManyVersions",
    "s3:Scanner:BigPrefix",
    "s3:Scanner:LargeVersions",
    "s3:ObjectRemoved:DeleteAllVersions",
    "s3:LifecycleDelMarkerExpiration:Delete",
    "s3:BucketCreated:*",
    "s3:BucketRemoved:*",
];

/// S3's name for an event, such as `s3:ObjectCreated:Put`.
pub fn event_name(event: &Event) -> &'static str {
    name_of(event.kind, event.source.cause)
}

/// Returns the names that the event `aws_name` has in `dialect`, with the preferred name first. AWS's name is valid in both
/// dialects. In MinIO's dialect, MinIO's own name for the event comes before it, if there is one.
pub(crate) fn names_in(
    dialect: Dialect,
    aws_name: &'static str,
) -> impl Iterator<Item = &'static str> {
    let renamed = MINIO_NAMES.iter().find(|it| it.0 == aws_name);
    let renamed = renamed.filter(|_| dialect == Dialect::Minio);
    renamed.map(|it| it.1).into_iter().chain([aws_name])
}

fn name_of(kind: EventKind, cause: Cause) -> &'static str {
    match (kind, cause) {
        (EventKind::Put, _) => "s3:ObjectCreated:Put",
        (EventKind::Post, _) => "s3:ObjectCreated:Post",
        (EventKind::Copy, _) => "s3:ObjectCreated:Copy",
        (EventKind::CompleteMultipartUpload, _) => "s3:ObjectCreated:CompleteMultipartUpload",
        (EventKind::Delete, Cause::Lifecycle) => "s3:LifecycleExpiration:Delete",
        (EventKind::Delete, _) => "s3:ObjectRemoved:Delete",
        (EventKind::DeleteMarkerCreated, Cause::Lifecycle) => {
            "s3:LifecycleExpiration:DeleteMarkerCreated"
        }
        (EventKind::DeleteMarkerCreated, _) => "s3:ObjectRemoved:DeleteMarkerCreated",
        (EventKind::TaggingPut, _) => "s3:ObjectTagging:Put",
        (EventKind::TaggingDelete, _) => "s3:ObjectTagging:Delete",
        (EventKind::RetentionPut, _) => "s3:ObjectRetention:Put",
        (EventKind::LegalHoldPut, _) => "s3:ObjectLegalHold:Put",
        (EventKind::AclPut, _) => "s3:ObjectAcl:Put",
        (EventKind::Transition, _) => "s3:LifecycleTransition",
        (EventKind::RestorePost, _) => "s3:ObjectRestore:Post",
        (EventKind::RestoreCompleted { .. }, _) => "s3:ObjectRestore:Completed",
        (EventKind::RestoreDelete, _) => "s3:ObjectRestore:Delete",
    }
}

/// An event's name, or a family of names such as `s3:ObjectCreated:*`. Stored as its text.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EventPattern(String);

impl EventPattern {
    /// Parses a pattern. Returns `None` unless it is an event name or family that S3 or MinIO defines.
    pub fn parse(text: &str) -> Option<Self> {
        let pattern = Self(text.to_owned());
        let is_known =
            pattern.is_ever_sent(Dialect::Minio) || NEVER_SENT.iter().any(|it| pattern.matches(it));
        (text != "s3:*" && is_known).then_some(pattern)
    }

    /// The text that was parsed.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether the pattern matches the event name.
    pub fn matches(&self, name: &str) -> bool {
        match self.0.strip_suffix('*') {
            Some(family) => family.ends_with(':') && name.starts_with(family),
            None => self.0 == name,
        }
    }

    /// Returns whether the pattern matches any event that Ringfort sends. For example, Ringfort sends no events for reads.
    pub fn is_ever_sent(&self, dialect: Dialect) -> bool {
        let mut names = SENT.iter().flat_map(|name| names_in(dialect, name));
        names.any(|name| self.matches(name))
    }

    /// Returns whether Ringfort sends any event that matches both patterns.
    pub fn overlaps(&self, other: &Self) -> bool {
        SENT.iter()
            .any(|name| self.matches(name) && other.matches(name))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_family_selects_its_own_names_only() {
        let removed = EventPattern::parse("s3:ObjectRemoved:*").unwrap();
        assert!(removed.matches(name_of(EventKind::Delete, Cause::Client)));
        assert!(removed.matches(name_of(EventKind::DeleteMarkerCreated, Cause::Replication)));
        assert!(!removed.matches(name_of(EventKind::Delete, Cause::Lifecycle)));
        assert!(removed.overlaps(&EventPattern::parse("s3:ObjectRemoved:Delete").unwrap()));
        assert!(!removed.overlaps(&EventPattern::parse("s3:ObjectCreated:*").unwrap()));
    }

    #[test]
    fn unknown_names_are_refused_and_unsent_ones_are_marked() {
        for wrong in [
            "",
            "*",
            "s3:*",
            "s3:Object*",
            "s3:ObjectCreated:P*",
            "ObjectCreated:Put",
        ] {
            assert_eq!(EventPattern::parse(wrong), None, "{wrong}");
        }
        let is_sent = |text| {
            EventPattern::parse(text)
                .unwrap()
                .is_ever_sent(Dialect::Aws)
        };
        assert!(is_sent("s3:LifecycleTransition"));
        assert!(!is_sent("s3:ObjectAccessed:*"));
    }
}
