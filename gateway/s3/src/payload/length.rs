//! Reads the length of a request's data from its headers.

use crate::digits;
use crate::error::{ErrorCode, S3Error};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, HeaderValue};

const DECODED_LENGTH: &str = "x-amz-decoded-content-length";

/// Returns the length of the request's data: `x-amz-decoded-content-length` for an `aws-chunked` body, and `Content-Length`
/// otherwise. Call this before reading the body, so that an oversized upload can be refused early.
///
/// # Errors
/// `MissingContentLength` (411) if the header is missing. `InvalidArgument` if it is repeated, or is not a plain decimal number.
pub fn body_length(headers: &HeaderMap, is_streaming: bool) -> Result<u64, S3Error> {
    let name = if is_streaming {
        DECODED_LENGTH
    } else {
        CONTENT_LENGTH.as_str()
    };
    let mut values = headers.get_all(name).iter();
    let value = values.next().filter(|value| !value.is_empty());
    let value = value.ok_or_else(|| S3Error::new(ErrorCode::MissingContentLength))?;
    match (decimal(value), values.next()) {
        (Some(length), None) => Ok(length),
        _ => Err(S3Error::invalid_argument(
            format!("{name} is not a number of bytes"),
            name,
            String::from_utf8_lossy(value.as_bytes())
                .chars()
                .take(64)
                .collect::<String>(),
        )),
    }
}

fn decimal(value: &HeaderValue) -> Option<u64> {
    digits::decimal(value.to_str().ok()?)
}
