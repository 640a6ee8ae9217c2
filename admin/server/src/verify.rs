//! Checks that a page of versions can be read.

use crate::AdminState;
use crate::error::{ApiError, JsonBody};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use ringfort_admin_api::verify::{VerifyPage, VerifyRequest};
use ringfort_objects::verify::{VerifyError, verify_page};
use std::time::Duration;

/// A page starts no more reads after this long.
const PAGE_BUDGET: Duration = Duration::from_secs(2);

/// Checks that a page of versions can be read.
#[utoipa::path(post, path = "/admin/v1/verify", request_body = VerifyRequest,
    responses((status = 200, body = VerifyPage)))]
pub(crate) async fn page(
    State(state): State<AdminState>,
    JsonBody(request): JsonBody<VerifyRequest>,
) -> Result<Json<VerifyPage>, ApiError> {
    match verify_page(&state.objects(), &request, PAGE_BUDGET).await {
        Ok(page) => Ok(Json(page)),
        Err(VerifyError::Catalog(error)) => Err(error.into()),
        Err(error @ VerifyError::Cursor) => Err(ApiError::new(
            StatusCode::BAD_REQUEST,
            "Invalid",
            error.to_string(),
        )),
    }
}
