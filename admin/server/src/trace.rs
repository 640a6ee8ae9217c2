//! The S3 requests of all gateways.

use crate::{AdminState, caller::Caller, error::ApiError};
use ringfort_admin_api::trace::GetTrace;
use ringfort_wire::message::TracePage;

pub(crate) async fn read(
    state: AdminState,
    _: Caller,
    GetTrace { query: it }: GetTrace,
) -> Result<TracePage, ApiError> {
    let texts = [&it.watch, &it.id, &it.bucket, &it.key, &it.caller];
    let status = it.status.as_deref().unwrap_or("200").as_bytes();
    let mistake = if texts.into_iter().flatten().any(|text| text.len() > 1_024) {
        "a filter may have at most 1,024 bytes"
    } else if !matches!(
        status,
        [b'1'..=b'5', b'x', b'x'] | [b'1'..=b'5', b'0'..=b'9', b'0'..=b'9']
    ) {
        "write the status as a number or a class, such as 503 or 4xx"
    } else if !matches!(it.by.as_deref(), None | Some("bucket" | "caller" | "key")) {
        "sum up by bucket, caller or key"
    } else {
        return Ok(state.coordinator.read_trace(it).await);
    };
    Err(ApiError::invalid(mistake))
}
