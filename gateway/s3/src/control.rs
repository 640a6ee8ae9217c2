//! Routes the operations on bucket tags that belong to S3 Control, AWS's separate management API
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_control_TagResource.html>). Terraform's AWS provider uses them.
//!
//! These operations use the same port and signature as S3. They are recognised by their path together with `x-amz-account-id`.
//! Ordinary S3 requests do not send that header, so an object with the same path stays reachable. The `Host` is ignored, because
//! SDKs put the account id where S3 expects the bucket.

use super::error::{ErrorCode, S3Error};
use super::names::{BucketName, decode_text};
use super::operation::Operation;
use super::query::{Query, TAG_KEYS};
use http::header::ALLOW;
use http::{HeaderMap, Method};

/// The header that names the account which owns the resource.
pub const ACCOUNT_ID: &str = "x-amz-account-id";
const PATH: &str = "/v20180820/";

/// Returns whether the request is for S3 Control, AWS's separate management API, rather than for S3 itself.
pub fn is_control(raw_path: &str, headers: &HeaderMap) -> bool {
    raw_path.starts_with(PATH) && headers.contains_key(ACCOUNT_ID)
}

/// Returns the operation and the bucket of an S3 Control request.
pub(super) fn route(
    method: &Method,
    raw_path: &str,
) -> Result<(Operation, Option<BucketName>), S3Error> {
    let rest = raw_path.strip_prefix(PATH);
    let Some(arn) = rest.and_then(|rest| rest.strip_prefix("tags/")) else {
        return Ok((Operation::Unsupported { name: "S3 Control" }, None));
    };

    let operation = match method.as_str() {
        "GET" => Operation::ListTagsForResource,
        "POST" => Operation::TagResource,
        "DELETE" => Operation::UntagResource,
        _ => {
            return Err(
                S3Error::new(ErrorCode::MethodNotAllowed).with_header(ALLOW, "GET, POST, DELETE")
            );
        }
    };

    let arn = decode_text(arn)?;
    let name = arn.strip_prefix("arn:aws:s3:::").ok_or_else(|| {
        S3Error::invalid_argument(
            "The resource must be a bucket: arn:aws:s3:::NAME",
            "ResourceArn",
            &arn,
        )
    })?;
    Ok((operation, Some(BucketName::parse(name)?)))
}

/// The keys of the tags that UntagResource removes.
pub(super) fn tag_keys(query: &Query) -> Result<Vec<String>, S3Error> {
    let named = query.iter().filter(|(name, _)| *name == TAG_KEYS);
    let keys: Vec<String> = named.map(|(_, key)| key.to_owned()).collect();
    if keys.is_empty() || keys.iter().any(String::is_empty) {
        return Err(S3Error::with_message(
            ErrorCode::InvalidTag,
            "Name the key of each tag to remove in tagKeys.",
        ));
    }
    Ok(keys)
}

/// Wraps an S3 error document in `<ErrorResponse>`, which SDKs expect from S3 Control.
pub fn wrap_error(document: &str) -> String {
    document.replacen("<Error>", "<ErrorResponse><Error>", 1) + "</ErrorResponse>"
}
