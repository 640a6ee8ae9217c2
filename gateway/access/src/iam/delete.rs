//! Deletes a user, a group or a role.

use super::IamResult;
use super::access::{is_forced, subject};
use crate::query_api::{QueryRequest, Reply};
use ringfort_catalog::{IdentityError, IdentityKind};

/// As on AWS, it must have nothing left, unless the request is forced.
pub(super) async fn identity(call: &QueryRequest, kind: IdentityKind) -> IamResult {
    let (identity, catalog) = subject(call, kind).await?;
    let (account, name, arn) = (&identity.account, &identity.name, identity.arn(kind));
    let steps: &[&str] = match kind {
        IdentityKind::User => &["DeleteUserPolicy", "DetachUserPolicy", "DeleteAccessKey"],
        IdentityKind::Role => &["DeleteRolePolicy", "DetachRolePolicy"],
        IdentityKind::Group => &[
            "DeleteGroupPolicy",
            "DetachGroupPolicy",
            "RemoveUserFromGroup",
        ],
    };
    match catalog.delete_identity(account, kind, name).await {
        Err(IdentityError::DeleteConflict(_)) if is_forced(call, steps, &arn, &identity.tags)? => {
            if kind == IdentityKind::Group {
                catalog.check_denials_stay(account, name, None).await?;
            }
            catalog.purge_identity(account, kind, name).await?;
        }
        deleted => deleted?,
    }
    Ok(Reply::default())
}
