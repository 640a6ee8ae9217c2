//! Translates responses for clients that expect MinIO's dialect of S3. The handlers always produce AWS's dialect.

use crate::exchange::{Response, ResponseBody};
use ringfort_minio::answers::{adapt_answer, adapt_error};
use ringfort_s3::dialect::Dialect;
use ringfort_s3::error::S3Error;
use ringfort_s3::operation::Operation;

/// Translates an operation's response or error into the client's dialect.
///
/// # Errors
/// The error for the client.
pub(crate) fn translate(
    dialect: Dialect,
    operation: Operation,
    outcome: Result<Response, S3Error>,
) -> Result<Response, S3Error> {
    if dialect == Dialect::Aws {
        return outcome;
    }
    let response = outcome.map_err(|error| adapt_error(operation, error))?;
    let (mut head, body) = response.into_parts();
    let document: &[u8] = match &body {
        ResponseBody::Full(bytes) => bytes,
        _ => &[],
    };
    let adapted = adapt_answer(operation, &mut head, document)?;
    let body = adapted.map_or(body, |it| ResponseBody::Full(it.into()));
    Ok(Response::from_parts(head, body))
}
