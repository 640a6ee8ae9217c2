//! A record of the damage log, and its name. Pure.
//!
//! ```text
//! damage/open/suspected/BUCKET/KEY-DETAIL
//! damage/open/lost/CAUSE-SUBJECT/BUCKET/KEY-VERSION
//! damage/accepted/CAUSE-SUBJECT/BUCKET/KEY-VERSION
//! ```
//!
//! BUCKET is the bucket's id, and KEY, DETAIL, SUBJECT and VERSION are digests. So a listing of names is enough to count the
//! records of each cause, or to find those of one key.

use ringfort_admin_api::damage::{
    CATALOG, DamageCause, DamagedVersion, METADATA, NONCURRENT_WARNING,
};
use ringfort_coordinator::Loss;
use ringfort_ring::id::DiskId;
use ringfort_types::damage::Suspicion;
use ringfort_types::id::BucketId;
use ringfort_types::manifest::{BodyOwner, ObjectHead};
use serde::{Deserialize, Serialize};

pub(super) const OPEN: &str = "damage/open/";
pub(super) const SUSPECTED: &str = "damage/open/suspected/";
pub(super) const LOST: &str = "damage/open/lost/";
pub(super) const ACCEPTED: &str = "damage/accepted/";

/// An entry of the damage log: an object version that is lost, or suspected to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DamageRecord {
    /// The damage report that led to this record. Once a check has found the affected version, the report is updated to name that
    /// version's id.
    pub(super) suspicion: Suspicion,
    pub(super) cause: Cause,
    /// What the last check has found.
    pub(super) reason: String,
    pub(super) since_ms: u64,
    /// The bucket's name and the version's id, as clients know them. Empty until a check has found the version.
    pub(super) bucket: String,
    pub(super) version_id: String,
    /// The replication destinations that have a copy of the version.
    pub(super) remotes: Vec<String>,
    /// The progress of an unfinished check. The `BodyOwner` identifies the body that was being read, and the number counts the
    /// chunks read so far.
    pub(super) progress: Option<(BodyOwner, u64)>,
}

#[cfg(test)]
ringfort_pins::pin!("damage-record", types: [DamageRecord]);

/// Why a version is in the damage log. Variants are stored by index, so add new ones only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Cause {
    Suspected,
    Body,
    Parity,
    /// The body is lost in a tier (a remote store). Holds the tier's name.
    Tier(String),
    /// The encryption key `NAME:GENERATION` is missing.
    Key(String),
}

impl Cause {
    /// Returns the cause to log if this version's body is lost: `Tier` if the body is in a remote store, and otherwise `Body`.
    pub(super) fn of_body(head: &ObjectHead) -> Self {
        head.tiered().map_or(Self::Body, |it| Self::Tier(it.tier))
    }

    fn describe(&self) -> (DamageCause, &str) {
        match self {
            Self::Suspected => (DamageCause::Suspected, ""),
            Self::Body => (DamageCause::BodyLost, ""),
            Self::Parity => (DamageCause::WrongParity, ""),
            Self::Tier(tier) => (DamageCause::TieredBodyLost, tier),
            Self::Key(key) => (DamageCause::KeyMissing, key),
        }
    }
}

impl DamageRecord {
    pub(super) fn suspected(suspicion: Suspicion, now_ms: u64) -> Self {
        Self {
            suspicion,
            cause: Cause::Suspected,
            reason: String::new(),
            since_ms: now_ms,
            bucket: String::new(),
            version_id: String::new(),
            remotes: Vec::new(),
            progress: None,
        }
    }

    /// Returns the name under which this damage record is stored. The record moves to another name if an operator accepts the
    /// loss.
    pub(super) fn name(&self) -> String {
        let it = &self.suspicion;
        let key = key_part(it.bucket, Some(it.key.as_str()));
        let folder = match &self.cause {
            // Each suspected chunk gets its own record, because one chunk of a version may be intact and another lost.
            Cause::Suspected => {
                let folder = SUSPECTED.trim_end_matches('/');
                return format!("{folder}{key}{}", digest(&(it.version, it.chunk)));
            }
            Cause::Body if self.is_of_catalog() => "catalog".to_owned(),
            Cause::Body if self.is_of_lost_row() => "metadata".to_owned(),
            Cause::Body => "body".to_owned(),
            Cause::Parity => "parity".to_owned(),
            Cause::Tier(tier) => format!("tier-{}", digest(tier)),
            Cause::Key(key) => format!("key-{}", digest(key)),
        };
        format!("{LOST}{folder}{key}{}", digest(&it.version))
    }

    /// Returns the name under which this damage record is stored once an operator has accepted the loss. Returns `None` if the
    /// loss is only suspected.
    pub(super) fn accepted_name(&self) -> Option<String> {
        let name = self.name();
        Some(format!("{ACCEPTED}{}", name.strip_prefix(LOST)?))
    }

    /// Whether this is about one of Ringfort's own records, rather than an object.
    pub(super) fn is_of_catalog(&self) -> bool {
        self.suspicion.bucket.may_use_reserve()
    }

    /// Whether the version's metadata is lost, and not only its body.
    pub(super) fn is_of_lost_row(&self) -> bool {
        self.reason == Loss::Value.reason()
    }

    pub(super) fn add_disks(&mut self, disks: impl IntoIterator<Item = DiskId>) {
        let known = &mut self.suspicion.disks;
        known.extend(disks);
        known.sort_unstable();
        known.dedup();
    }

    pub(super) fn describe(&self) -> DamagedVersion {
        let (cause, subject) = match self.cause {
            Cause::Body if self.is_of_catalog() => (DamageCause::BodyLost, CATALOG),
            Cause::Body if self.is_of_lost_row() => (DamageCause::BodyLost, METADATA),
            _ => self.cause.describe(),
        };
        let mut version = DamagedVersion {
            bucket: self.bucket.clone(),
            key: self.suspicion.key.as_str().to_owned(),
            version_id: self.version_id.clone(),
            cause,
            subject: subject.to_owned(),
            reason: self.reason.clone(),
            found_by: self.suspicion.found_by.name().to_owned(),
            since_ms: self.since_ms,
            disks: self.suspicion.disks.iter().map(DiskId::to_string).collect(),
            remotes: self.remotes.clone(),
            remedy: String::new(),
        };
        version.remedy = cause.remedy(subject, &version.disks, &version.remotes);
        version
    }

    /// Describes a loss that has just been accepted. `kept` is the record of what remains. A lost row gets its final id only now.
    pub(super) fn describe_accepted(&self, kept: Option<&Self>) -> DamagedVersion {
        let mut version = self.describe();
        if version.subject != METADATA {
            return version;
        }
        version.remedy = match kept {
            Some(kept) => {
                let id = &kept.version_id;
                version.version_id.clone_from(id);
                format!(
                    "Fetch any good copy first. {NONCURRENT_WARNING} If it is current, delete the version {id}, and upload the data again."
                )
            }
            None => "The damage is gone: delete nothing.".to_owned(),
        };
        version
    }
}

/// Returns a substring for filtering damage records by name. It matches all records of `bucket`, or only those of `key` if one is
/// given.
pub(super) fn key_part(bucket: BucketId, key: Option<&str>) -> String {
    match key {
        Some(key) => format!("/{bucket}/{}-", digest(&key)),
        None => format!("/{bucket}/"),
    }
}

/// Returns the prefix that a record's name shares with all records of the same cause, such as `damage/open/lost/body`.
pub(super) fn folder_of(name: &str) -> &str {
    name.rsplitn(3, '/').last().unwrap_or(name)
}

fn digest(value: &impl Serialize) -> String {
    let bytes = postcard::to_vec(value);
    let bytes = bytes.expect("serialising plain data to a vector does not fail");
    hex::encode(&blake3::hash(&bytes).as_bytes()[..12])
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_types::damage::FoundBy;
    use ringfort_types::id::{ObjectKey, RowKey};

    #[test]
    fn a_name_shows_the_cause_the_bucket_and_the_key() {
        let (bucket, key) = (BucketId([1; 16]), "a/".repeat(512));
        let row = RowKey::object(bucket, ObjectKey::parse(&*key).unwrap());
        let mut record = DamageRecord::suspected(Suspicion::of_row(&row, FoundBy::Read), 0);
        assert_eq!(folder_of(&record.name()), "damage/open/suspected");
        assert_eq!(record.accepted_name(), None);
        record.cause = Cause::Body;
        assert_eq!(folder_of(&record.name()), "damage/open/lost/body");
        let accepted = record.accepted_name().unwrap();
        assert_eq!(folder_of(&accepted), "damage/accepted/body");
        assert!(accepted.contains(&key_part(bucket, Some(&key))));
        assert!(!accepted.contains(&key_part(bucket, Some("a"))));
    }
}
