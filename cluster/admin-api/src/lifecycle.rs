//! A bucket's lifecycle rules, and what they will remove.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Lists a bucket's lifecycle rules.
    pub GetLifecycle(name): GET "/admin/v1/buckets/{name}/lifecycle",
        response: LifecycleRules;

    /// Counts what the lifecycle rules will remove, one page at a time.
    pub PostLifecyclePreview(name): POST "/admin/v1/buckets/{name}/lifecycle/preview",
        body: PreviewRequest, response: PreviewPage;
}

/// The rules of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LifecycleRules {
    /// As they were set; none: the bucket has no rules.
    pub rules: Vec<LifecycleRule>,
}

/// A rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LifecycleRule {
    /// Its id.
    pub id: String,
    /// A disabled one has no effect.
    pub is_enabled: bool,
    /// It is for keys that begin so.
    pub prefix: String,
    /// It is for objects with these tags.
    pub tags: Vec<(String, String)>,
    /// It is for objects of more bytes.
    pub size_above: Option<u64>,
    /// It is for objects of fewer bytes.
    pub size_below: Option<u64>,
    /// Objects expire after so many days.
    pub expire_days: Option<u32>,
    /// Objects expire from this time on, in milliseconds since 1970.
    pub expire_from_ms: Option<u64>,
    /// A delete marker goes as soon as nothing else is left of its key.
    pub removes_lone_markers: bool,
    /// Older versions go after so many days.
    pub older_days: Option<u32>,
    /// How many older versions are kept anyway.
    pub older_kept: Option<u32>,
    /// Uploads are aborted after so many days.
    pub abort_days: Option<u32>,
    /// Its changes of storage class.
    #[serde(default)]
    pub transitions: Vec<LifecycleTransition>,
}

/// A change of storage class.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LifecycleTransition {
    /// The new class.
    pub class: String,
    /// Whether it is for older versions, and not for the newest.
    pub is_noncurrent: bool,
    /// They move after so many days.
    pub days: Option<u32>,
    /// They move from this time on, in milliseconds since 1970.
    pub from_ms: Option<u64>,
    /// How many older versions stay anyway.
    pub kept: Option<u32>,
}

/// Where a preview continues.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PreviewRequest {
    /// As the page before said; `None`: at the beginning.
    #[serde(default)]
    pub place: Option<String>,
    /// Rules to preview instead of the stored ones, in S3's XML.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub document: Option<String>,
}

/// A page of a preview. The pages of a bucket add up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PreviewPage {
    /// What goes.
    pub groups: Vec<PreviewGroup>,
    /// Where the next page starts; `None`: this was the last.
    pub next: Option<String>,
}

/// What goes at the same time by the same rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PreviewGroup {
    /// When, in milliseconds since 1970; `None`: as soon as rules are applied again.
    pub at_ms: Option<u64>,
    /// The rule's id.
    pub rule: String,
    /// `object`, `older-version`, `delete-marker` or `upload` for a removal, or `transition to CLASS`.
    pub what: String,
    /// How many.
    pub count: u64,
    /// Their bytes.
    pub bytes: u64,
}
