//! Starts, follows and ends imports. The gateways do the copying.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::evidence::status;
use axum::http::StatusCode;
use ringfort_admin_api::import::{
    GetImport, GetImportReport, GetImports, ImportConsent, ImportInfo, ImportList, ImportReport,
    PostImportAction, PutImport,
};
use ringfort_admin_api::message::DiskState;
use ringfort_admin_api::rights::Right;
use ringfort_import::{ImportError, Imports};
use ringfort_ring::pool::ChunkHome;

pub(crate) async fn list(
    state: AdminState,
    _: Caller,
    _: GetImports,
) -> Result<ImportList, ApiError> {
    Ok(ImportList {
        imports: Imports(&state.catalog).list().await?,
    })
}

pub(crate) async fn show(
    state: AdminState,
    _: Caller,
    GetImport { name }: GetImport,
) -> Result<ImportInfo, ApiError> {
    Ok(Imports(&state.catalog).info(&name).await?)
}

pub(crate) async fn start(
    state: AdminState,
    caller: Caller,
    PutImport { name, query, body }: PutImport,
) -> Result<ImportInfo, ApiError> {
    let consent = ImportConsent::from(query);
    if !body.no_identities {
        caller.require(Right::ManageAccounts)?;
    }
    let free_bytes = free_bytes(&state).await;
    let info = Imports(&state.catalog)
        .start(
            &name,
            &body,
            &consent,
            state.replicator.client(),
            free_bytes,
        )
        .await?;
    let detail = format!("{}{}", info.source, consent.query());
    caller.changed(&info.account, "StartImport", &name, &detail);
    Ok(info)
}

pub(crate) async fn change(
    state: AdminState,
    caller: Caller,
    PostImportAction {
        name,
        query,
        body: action,
    }: PostImportAction,
) -> Result<ImportInfo, ApiError> {
    let consent = ImportConsent::from(query);
    let info = Imports(&state.catalog)
        .change(&name, action, &consent)
        .await?;
    let detail = format!("{action:?}{}", consent.query());
    caller.changed(&info.account, "ChangeImport", &name, &detail);
    Ok(info)
}

pub(crate) async fn report(
    state: AdminState,
    _: Caller,
    GetImportReport { name, query }: GetImportReport,
) -> Result<ImportReport, ApiError> {
    Ok(Imports(&state.catalog)
        .report(&name, query.page.unwrap_or(0))
        .await?)
}

/// The room for STANDARD objects if the disks fill evenly; `None` unless every node answers.
pub(crate) async fn free_bytes(state: &AdminState) -> Option<u64> {
    let (layout, status) = (state.coordinator.layout()?, status::observe(state).await);
    let disks = status
        .nodes
        .iter()
        .flat_map(|node| &node.disks)
        .filter(|disk| disk.weight_bytes > 0);
    let raw_bytes: u64 = disks.map(DiskState::room_bytes).sum::<Option<_>>()?;
    let (useful, stored) = match layout.home_for(None) {
        ChunkHome::Pool(id) => layout
            .pool(id)
            .map(|pool| (pool.code.k(), pool.code.width()))?,
        ChunkHome::Standard | ChunkHome::Class(_) => (1, status.replicas.into()),
    };
    Some(raw_bytes.checked_div(stored as u64)? * useful as u64)
}

impl From<ImportError> for ApiError {
    fn from(error: ImportError) -> Self {
        let (status, code) = match error {
            ImportError::Catalog(error) => return error.into(),
            ImportError::NotFound(_) => (StatusCode::NOT_FOUND, "NoSuchImport"),
            ImportError::Invalid(_) => (StatusCode::BAD_REQUEST, "Invalid"),
            ImportError::Conflict(_) => (StatusCode::CONFLICT, "InvalidImportState"),
            ImportError::Source(_) | ImportError::Interrupted(_) => {
                (StatusCode::FAILED_DEPENDENCY, "SourceFailed")
            }
        };
        Self::new(status, code, error.to_string())
    }
}
