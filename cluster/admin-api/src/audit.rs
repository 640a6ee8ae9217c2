//! What the processes remember of their audit logs.

use crate::endpoints;
pub use ringfort_wire::message::{AuditEntry, AuditList};
use serde::{Deserialize, Serialize};
use utoipa::IntoParams;

endpoints! {
    /// Lists the latest changes of all processes, or who has deleted an object. Each process gives at most 1,000.
    pub GetAudit: GET "/admin/v1/audit",
        query: AuditQuery, response: AuditList;
}

/// What to list.
#[derive(Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct AuditQuery {
    /// `BUCKET/KEY`, the beginning of a key, or a bucket: lists deletions instead of changes, and also searches the bucket's feed.
    pub deleted: Option<String>,
}
