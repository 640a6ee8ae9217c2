//! Reads the unfinished imports.

use crate::AdminState;
use ringfort_admin_api::import::ImportInfo;
use ringfort_import::Imports;
use std::time::Duration;

/// `status` and `doctor` must answer even if the catalog cannot be read.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The imports that have not ended, for the cluster's status, or why they cannot be read now.
pub(crate) async fn for_status(state: &AdminState) -> Result<Vec<ImportInfo>, String> {
    let imports = tokio::time::timeout(STATUS_TIMEOUT, Imports(&state.catalog).unfinished());
    let imports = imports.await.map_err(|_| "it took too long")?;
    imports.map_err(|error| error.to_string())
}
