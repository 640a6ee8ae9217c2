//! Checks that a page of versions can be read.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use ringfort_admin_api::verify::{PostVerify, VerifyPage};
use ringfort_objects::verify::{VerifyError, verify_page};
use std::time::Duration;

/// A page starts no more reads after this long.
const PAGE_BUDGET: Duration = Duration::from_secs(2);

pub(crate) async fn page(
    state: AdminState,
    _: Caller,
    PostVerify { body: request }: PostVerify,
) -> Result<VerifyPage, ApiError> {
    match verify_page(&state.objects(), &request, PAGE_BUDGET).await {
        Ok(page) => Ok(page),
        Err(VerifyError::Catalog(error)) => Err(error.into()),
        Err(error @ VerifyError::Cursor) => Err(ApiError::invalid(error.to_string())),
    }
}
