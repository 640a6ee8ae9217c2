//! The preview of a rewrite that relocates bodies.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Counts a page of the versions that a relocation would move.
    pub PostRelocationPreview: POST "/admin/v1/relocation-preview",
        body: RelocationRequest, response: RelocationPage;
}

/// Asks for a page of the preview.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RelocationRequest {
    /// Only this bucket; none: all.
    pub bucket: Option<String>,
    /// The `next` of the previous page.
    pub cursor: Option<String>,
}

/// What would move. The pages add up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RelocationPage {
    /// In the order of the buckets.
    pub groups: Vec<RelocationGroup>,
    /// Where the next page starts; none: this was the last.
    pub next: Option<String>,
}

/// The versions of a bucket that would move in the same way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RelocationGroup {
    /// The bucket.
    pub bucket: String,
    /// How they are stored, such as `inline`, `3 replicas` or `4+2`.
    pub from: String,
    /// How they would be stored.
    pub to: String,
    /// How many they are.
    pub versions: u64,
    /// Their size.
    pub bytes: u64,
    /// What their bodies take on all disks together.
    pub disk_bytes_before: u64,
    /// What they would take.
    pub disk_bytes_after: u64,
}

impl RelocationPage {
    /// Counts more versions, of the last bucket or a later one.
    pub fn add(&mut self, more: RelocationGroup) {
        let mut of_bucket = self
            .groups
            .iter_mut()
            .rev()
            .take_while(|it| it.bucket == more.bucket);
        let Some(group) = of_bucket.find(|it| it.from == more.from && it.to == more.to) else {
            return self.groups.push(more);
        };
        group.versions += more.versions;
        group.bytes += more.bytes;
        group.disk_bytes_before += more.disk_bytes_before;
        group.disk_bytes_after += more.disk_bytes_after;
    }
}
