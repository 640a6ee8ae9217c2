//! UpdateUser and UpdateGroup: change the name or the path.

use super::IamResult;
use super::access::{arn, require, signer, subject, whose};
use crate::query_api::{QueryRequest, Reply};
use ringfort_catalog::IdentityKind;

/// Policies match on names and paths, so the requester needs the permission for both the old ARN and the new one. `new_name`: the
/// parameter that holds the new name.
pub(super) async fn update(call: &QueryRequest, kind: IdentityKind, new_name: &str) -> IamResult {
    let (before, catalog) = subject(call, kind).await?;
    let name = call.form.get(new_name).unwrap_or(&before.name);
    let path = call.form.get("NewPath");
    let after = format!("{}{}{name}", kind.name(), path.unwrap_or(&before.path));
    require(call, &arn(signer(call)?, &after), &before.tags)?;
    let renamed = catalog.rename_identity(whose(&before, kind), name, path);
    renamed.await?;
    Ok(Reply::default())
}
