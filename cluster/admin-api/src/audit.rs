//! The latest changes in one process's audit log.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Lists the latest changes that were made through the process that answers.
    pub GetAudit: GET "/admin/v1/audit",
        response: AuditList;
}

/// The changes that one process remembers: at most 1,000, and none from before its start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditList {
    /// The list lacks no change that this process has made after this time, in milliseconds since 1970.
    pub since_ms: u64,
    /// Newest first.
    pub entries: Vec<AuditEntry>,
}

/// A change that was made or refused. Texts are cut after 1,024 bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditEntry {
    /// Milliseconds since 1970.
    pub at_ms: u64,
    /// An access key's id, `admin token`, or whatever else made the change.
    pub by: String,
    /// The client's address, if a client asked for it.
    pub client: Option<String>,
    /// The account that it concerns; empty for the whole cluster.
    pub account: String,
    /// Such as `CreateAccessKey`.
    pub action: String,
    /// What was changed.
    pub what: String,
    /// Its new value; never a secret.
    pub value: String,
    /// The error's code; empty if the change was made.
    pub code: String,
}
