//! The deletion hold that follows a restore or a recovery: what is due, and the release.

use crate::endpoints;
use crate::figures::{bytes, quoted};
use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

endpoints! {
    /// Counts what the held jobs would delete, one page at a time. The last page releases them, if no more than `up_to` is due.
    pub PostJobsRelease: POST "/admin/v1/jobs/release",
        body: ReleaseRequest, response: ReleasePage;
}

/// What the operator has agreed to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ReleaseRequest {
    /// The era of the preview; `None`: the current one.
    pub era: Option<u32>,
    /// How many deletions may be due; `None`: only count them.
    pub up_to: Option<u64>,
    /// The previous page's `next`; `None`: start at the beginning.
    pub place: Option<String>,
    /// The buckets to leave out of the count, because they cannot be read. The release applies to them too.
    pub uncounted: Vec<String>,
}

/// A page of the preview. The pages add up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReleasePage {
    /// The layout's era.
    pub era: u32,
    /// Whether deletions still wait for a release.
    pub is_held: bool,
    /// Whether a backup's pin holds them although they are released.
    pub is_held_by_pin: bool,
    /// What is due. The counts include versions that a lock or a paired site will protect.
    pub due: Vec<DueDeletions>,
    /// The buckets that the request has left out of the count.
    #[serde(default)]
    pub uncounted: Vec<String>,
    /// Where the next page starts; `None`: this was the last.
    pub next: Option<String>,
}

impl ReleasePage {
    /// Adds a group to the one of the same bucket, rule and kind. Buckets must arrive in order.
    pub fn add(&mut self, more: DueDeletions) {
        let groups = self.due.iter_mut().rev();
        let same = groups
            .take_while(|it| it.bucket == more.bucket)
            .find(|it| it.rule == more.rule && it.what == more.what);
        match same {
            Some(same) => {
                same.count += more.count;
                same.bytes = same.bytes.saturating_add(more.bytes);
            }
            None => self.due.push(more),
        }
    }

    /// How many deletions are due.
    pub fn total(&self) -> u64 {
        self.due.iter().map(|it| it.count).sum()
    }

    /// The command that agrees to what a complete preview shows, and to no more.
    pub fn command(&self) -> String {
        let total = self.total();
        let era = self.era;
        let names = self.uncounted.iter();
        let flags = String::from_iter(names.map(|it| format!(" --uncounted {}", quoted(it))));
        format!("ringfort jobs release --era {era} --up-to {total}{flags}")
    }
}

/// What one rule or schedule would delete from one bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DueDeletions {
    /// The bucket.
    pub bucket: String,
    /// The id of the lifecycle rule; `None` for snapshots.
    pub rule: Option<String>,
    /// `object`, `older-version`, `delete-marker`, `upload` or `snapshot`.
    pub what: String,
    /// How many.
    pub count: u64,
    /// The size of the objects and versions.
    pub bytes: u64,
}

impl fmt::Display for DueDeletions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = self.what.replace('-', " ");
        let plural = if self.count == 1 { "" } else { "s" };
        write!(f, "{} {what}{plural} in {}", self.count, self.bucket)?;
        match &self.rule {
            Some(rule) => write!(f, " ({}, rule {rule:?})", bytes(self.bytes)),
            None => Ok(()),
        }
    }
}

/// What the health report knows about a hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HoldEvidence {
    /// It has followed a restore or a recovery.
    Unreleased {
        /// When it began.
        since_ms: u64,
        /// The first page of the preview, or why there is none.
        preview: Result<ReleasePage, String>,
    },
    /// A node has started with a backup's pin.
    BootedPin,
}
