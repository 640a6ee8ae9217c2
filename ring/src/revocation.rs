//! Revoked certificates. The layout lists their ids, so every node learns of them and knows them after a restart. Certificates
//! never expire, so an id stays listed for good.

use crate::layout::{Layout, LayoutError};
use alloc::format;

/// The maximum number of revoked ids. They then take up one MiB.
const REVOKED_MAX: usize = 65_536;

/// Checks the list of revoked ids, as part of [`Layout::check`].
pub(crate) fn check(layout: &Layout) -> Result<(), LayoutError> {
    if layout.revoked.len() > REVOKED_MAX {
        return Err(format!("at most {REVOKED_MAX} certificates can be revoked").into());
    }
    match layout.nodes.iter().find(|it| layout.revoked.contains(&it.id)) {
        None => Ok(()),
        Some(node) => Err(format!(
            "{0} is a node of the layout: `ringfort layout apply --remove {0}` removes it and revokes its certificate",
            node.name
        )
        .into()),
    }
}
