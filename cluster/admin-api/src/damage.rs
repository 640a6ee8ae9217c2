//! The damage log: versions that cannot be read, until they are repaired, deleted, or accepted as lost.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

endpoints! {
    /// Lists a page of the damage log.
    pub PostDamageList: POST "/admin/v1/damage/list",
        body: DamageQuery, response: DamagePage, timeout: PAGE_TIMEOUT;

    /// Checks a page of the damage log again, and returns the records that remain.
    pub PostDamageCheck: POST "/admin/v1/damage/check",
        body: DamageQuery, response: DamagePage, timeout: PAGE_TIMEOUT;

    /// Accepts a page of losses, and returns them. It deletes no version.
    pub PostDamageAccept: POST "/admin/v1/damage/accept",
        body: DamageQuery, response: DamagePage, timeout: PAGE_TIMEOUT;
}

/// A page takes seconds, unless its reads have to run into their own timeouts.
const PAGE_TIMEOUT: Duration = Duration::from_secs(300);

/// A date that lies further in the future is no evidence: its clock was wrong.
pub const CLOCK_TOLERANCE_MS: u64 = 300_000;

/// The bucket and the subject under which the damage log lists Ringfort's own records. No real bucket can have this name.
pub const CATALOG: &str = ".catalog";
/// The subject under which the damage log lists the versions whose metadata is lost.
pub const METADATA: &str = "metadata";

/// Which records of the damage log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DamageQuery {
    /// Only those of this bucket.
    pub bucket: Option<String>,
    /// Only those of this key. It needs `bucket`.
    pub key: Option<String>,
    /// Only those of this version. It needs `key`.
    pub version_id: Option<String>,
    /// Whether it means the accepted losses instead of the open ones.
    pub is_accepted: bool,
    /// The `next` of the previous page; `None` for the first.
    pub cursor: Option<String>,
    /// When accepting: only returns the page that would be accepted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_dry_run: bool,
    /// When accepting: the `preview` of this page's dry run. The request is refused if the page has changed since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preview: Option<String>,
}

/// One page of the damage log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DamagePage {
    /// Its records.
    pub versions: Vec<DamagedVersion>,
    /// How many records a check has ended.
    pub ended: u64,
    /// Always true. The command line of 0.6.0 cannot read a page without it.
    pub is_durable: bool,
    /// Where to continue; `None` after the last page.
    pub next: Option<String>,
    /// After a dry run: the id of this page's preview.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preview: Option<String>,
}

/// Why a version is in the damage log.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum DamageCause {
    /// Too few replicas or fragments of its body are intact.
    BodyLost,
    /// Its body is missing from its tier, or damaged there.
    TieredBodyLost,
    /// The key that encrypts it is missing from its source.
    KeyMissing,
    /// It can be read, but its parity would not restore it.
    WrongParity,
    /// It may be lost. No check has been able to tell yet.
    #[default]
    Suspected,
}

/// A record of the damage log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct DamagedVersion {
    /// Its bucket; empty while it is only suspected.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// Its id as S3 shows it: `null` in a bucket without versioning. Empty while it is only suspected.
    pub version_id: String,
    /// What is wrong.
    pub cause: DamageCause,
    /// The tier, or the key as `NAME:GENERATION`. `metadata` or `.catalog` if more than a body is lost. Otherwise empty.
    pub subject: String,
    /// What the check has found.
    pub reason: String,
    /// Who met it first: `read`, `rebuild`, `scrub`, `sweep`, `verify`, `tier scan` or `backup load`.
    pub found_by: String,
    /// When, in milliseconds since 1970.
    pub since_ms: u64,
    /// The ids of disks that were given up, and may still hold what is missing.
    pub disks: Vec<String>,
    /// The remotes that have received a replica of it.
    pub remotes: Vec<String>,
    /// What would bring it back, in a sentence.
    pub remedy: String,
}

/// What the damage log and the scheduled verification say.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct DamageState {
    /// Why the log could not be read.
    pub error: Option<String>,
    /// The open records, by cause and subject. Accepted losses are left out.
    pub groups: Vec<DamageGroup>,
    /// Whether the log has any accepted loss.
    pub has_accepted: bool,
    /// The scheduled verification of all versions.
    pub verification: VerificationState,
}

/// The open records that have one cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct DamageGroup {
    /// What is wrong.
    pub cause: DamageCause,
    /// The tier, or the key as `NAME:GENERATION`. `metadata` or `.catalog` if more than a body is lost. Otherwise empty.
    pub subject: String,
    /// What the check of the first example has found. It names no object.
    pub reason: String,
    /// How many versions.
    pub versions: u64,
    /// Whether there are more than were counted.
    pub has_more: bool,
    /// When the oldest of the examples was found, in milliseconds since 1970.
    pub since_ms: u64,
    /// The ids of disks that were given up, and may still hold what the examples lack.
    pub disks: Vec<String>,
    /// The remotes that have received replicas of the examples.
    pub remotes: Vec<String>,
    /// The first few records. Empty for a caller who may not see the names of objects.
    pub examples: Vec<DamagedVersion>,
}

/// How far the scheduled verification has got.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct VerificationState {
    /// How often a pass begins, in milliseconds; 0: never.
    pub period_ms: u64,
    /// When the last pass that checked everything began, in milliseconds since 1970.
    pub confirmed_ms: Option<u64>,
    /// How many versions that pass checked.
    pub versions: u64,
    /// When the pass in progress began.
    pub running_since_ms: Option<u64>,
    /// When a pass last checked a version or ended.
    pub advanced_ms: Option<u64>,
    /// Why the pass in progress waits.
    pub error: Option<String>,
}

/// Accompanies all advice to upload a version again.
pub const NONCURRENT_WARNING: &str = "Before you upload or delete a version, check that it is its key's current one. If it is noncurrent, upload it under another key so that it replaces no newer data, and delete it by its id, whatever that is.";

impl DamageCause {
    /// What would bring such versions back, in a sentence.
    pub fn remedy(self, subject: &str, disks: &[String], remotes: &[String]) -> String {
        let delete = format!(
            "and delete the damaged versions (but a version `null` only if versioning is enabled: otherwise the upload replaces it). {NONCURRENT_WARNING}"
        );
        let copy = match remotes {
            [] => format!("upload the data again {delete}"),
            _ => format!(
                "copy the replicas back from {} {delete}",
                remotes.join(" or ")
            ),
        };
        match self {
            Self::BodyLost if subject == CATALOG => "No disk has the record: accept its loss, which deletes it, and create it again. Deleting a bucket's record gives up its objects, so save them first with `ringfort extract`. Deleting a policy or a group also ends what it denied.".to_owned(),
            Self::BodyLost if subject == METADATA => format!("No disk has the metadata. In a bucket with versioning, accept the loss first. That forgets the version's lock, and may undo the latest removals and lock changes of the key's older versions. Then {copy}"),
            Self::BodyLost if disks.is_empty() => format!("No disk has the data: {copy}"),
            Self::BodyLost => format!(
                "If disk {} can still be read, mount it unchanged, and restart its node. If another disk has its folder, add a further one to --disk (a server: to --data). After a recovery has given it up, only `ringfort extract` reads it. Without it, {copy}",
                disks.join(" or ")
            ),
            Self::TieredBodyLost => format!(
                "Put the objects back into the remote bucket of the tier {subject}; otherwise {copy}"
            ),
            Self::KeyMissing => {
                let (key, generation) = subject.rsplit_once(':').unwrap_or((subject, "?"));
                format!(
                    "Put generation {generation} of the KMS key {key} back into its source; otherwise {copy}"
                )
            }
            Self::WrongParity => format!("Download the data, upload it again, {delete}"),
            Self::Suspected => {
                "Bring back what the check waits for, and run `ringfort damage check`.".to_owned()
            }
        }
    }
}

impl DamageState {
    /// The groups that a check has confirmed.
    pub fn losses(&self) -> impl Iterator<Item = &DamageGroup> {
        let groups = self.groups.iter();
        groups.filter(|group| group.cause != DamageCause::Suspected)
    }

    /// Whether any suspicion waits for its check.
    pub fn has_suspicions(&self) -> bool {
        let mut groups = self.groups.iter();
        groups.any(|group| group.cause == DamageCause::Suspected)
    }
}

#[cfg(test)]
mod tests {
    use super::DamageCause::{BodyLost, KeyMissing, TieredBodyLost, WrongParity};
    use super::*;

    #[test]
    fn all_advice_to_upload_a_version_warns_of_noncurrent_ones() {
        let some = ["one".to_owned()];
        for cause in [BodyLost, TieredBodyLost, KeyMissing, WrongParity] {
            for (subject, names) in [("", &[][..]), ("", &some), (METADATA, &some)] {
                let remedy = cause.remedy(subject, names, names);
                assert!(remedy.ends_with(NONCURRENT_WARNING), "{remedy}");
            }
        }
    }
}
