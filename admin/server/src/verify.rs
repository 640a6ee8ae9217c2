//! Checks that a page of versions can be read.

use super::Context;
use super::problem::{Body, ProblemAnswer};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use ringfort_admin::verify::{VerifyPage, VerifyRequest};
use ringfort_objects::verify::{VerifyError, verify_page};
use std::time::Duration;

/// A page starts no more reads after this long.
const PAGE_BUDGET: Duration = Duration::from_secs(2);

pub(super) async fn page(
    State(context): State<Context>,
    Body(request): Body<VerifyRequest>,
) -> Result<Json<VerifyPage>, ProblemAnswer> {
    match verify_page(&context.catalog, &request, PAGE_BUDGET).await {
        Ok(page) => Ok(Json(page)),
        Err(VerifyError::Catalog(error)) => Err(error.into()),
        Err(error @ VerifyError::Cursor) => Err(ProblemAnswer::new(
            StatusCode::BAD_REQUEST,
            "Invalid",
            error.to_string(),
        )),
    }
}
