//! Rewrites, which rewrap, encrypt or move the existing objects of a bucket in the background.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Lists the latest rewrite of each bucket.
    pub GetRewrites: GET "/admin/v1/rewrites",
        response: RewriteList;

    /// Starts to rewrap, encrypt or relocate existing objects.
    pub PostRewrite: POST "/admin/v1/rewrites",
        body: StartRewrite, response: RewriteList;

    /// Cancels a bucket's rewrite, or forgets a finished one. What it has rewritten stays so.
    pub DeleteRewrite(name): DELETE "/admin/v1/rewrites/{name}",
        response: RewriteList;
}

/// What a rewrite does. Objects with SSE-C are only ever moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RewriteKind {
    /// Wraps data keys under the current generation of their key.
    Rewrap,
    /// Encrypts unencrypted versions with the bucket's default, or else with SSE-S3.
    Encrypt,
    /// Also encrypts the others again, under the bucket's default if it has one.
    Reencrypt,
    /// Moves bodies to where their storage class keeps new ones.
    Relocate,
    /// Also compresses or decompresses bodies, as their bucket's setting says.
    Recompress,
}

/// How far a rewrite is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RewriteState {
    /// For a gateway's turn, or for the end of an outage.
    Waiting,
    /// A gateway works on it.
    Running,
    /// It has finished.
    Done,
    /// It has finished, but had to skip versions.
    Failed,
}

/// Starts rewrites.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StartRewrite {
    /// What to do.
    pub action: RewriteKind,
    /// The bucket. Only `rewrap` and `relocate` may leave it out, which means all.
    pub bucket: Option<String>,
}

/// Some rewrites.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RewriteList {
    /// At most one for each bucket.
    pub rewrites: Vec<RewriteInfo>,
    /// What the operator who has started them should know.
    pub warnings: Vec<String>,
}

/// A bucket's rewrite, as of its last checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RewriteInfo {
    /// The bucket.
    pub bucket: String,
    /// What it does.
    pub action: RewriteKind,
    /// How far it is.
    pub state: RewriteState,
    /// When it was started, in milliseconds since 1970.
    pub started_ms: u64,
    /// About how many versions it has to examine.
    pub versions_total: Option<u64>,
    /// The versions that it has examined.
    pub scanned: u64,
    /// The versions that the rewrite has changed.
    pub rewritten: u64,
    /// Their bytes.
    pub rewritten_bytes: u64,
    /// Changed ones whose old body was left to garbage collection, because a replica was behind.
    pub retained: u64,
    /// The versions that the rewrite had to skip. The gateway's log names them.
    pub failed: u64,
    /// Why it last skipped one, or had to pause.
    pub last_error: Option<String>,
}
