//! The changes that this process remembers. It asks no other process, so it works without a quorum.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use ringfort_admin_api::audit::{AuditEntry, AuditList, GetAudit};

pub(crate) async fn list(state: AdminState, _: Caller, _: GetAudit) -> Result<AuditList, ApiError> {
    let recent = state.catalog.audit_log().recent();
    let entries = recent.changes.into_iter().rev().map(|it| AuditEntry {
        at_ms: it.at_ms,
        by: it.by,
        client: it.client.map(|address| address.to_string()),
        account: it.account,
        action: it.action,
        what: it.what,
        value: it.value,
        code: it.code,
    });
    Ok(AuditList {
        since_ms: recent.since_ms,
        entries: entries.collect(),
    })
}
