//! Parses the XML bodies of S3 requests, and writes the XML of responses.
//!
//! The writers take plain values, and cannot fail. The parsers take a complete body, and treat it as untrusted input.

pub mod access_control;
pub mod cors;
pub mod encryption;
pub mod escape;
pub mod lifecycle;
mod lifecycle_rule;
mod lifecycle_transition;
pub mod malformed;
pub mod notification;
pub mod object_lock;
pub mod ownership;
pub mod public_access_block;
pub mod read;
pub mod read_complete;
pub mod read_create_bucket;
pub mod read_delete;
pub mod read_setting;
pub mod read_versioning;
pub mod replication;
pub mod tagging;
pub mod tree;
pub mod website;
pub mod write;
pub mod write_bucket;
pub mod write_list;
pub mod write_multipart;
pub mod write_object;
pub mod write_versions;

use crate::error::{ErrorCode, S3Error};

/// The size limit for a CompleteMultipartUpload body. It has room for 10,000 parts with checksums and indentation.
pub const COMPLETE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The size limit for a DeleteObjects body. It has room for 1,000 keys of 1,024 bytes.
pub const DELETE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The size limit for lifecycle or replication rules. It has room for 1,000 rules, each with the longest id and prefix.
pub const RULES_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The size limit for notification, CORS and website settings. It has room for the maximum number of rules (100, 100 and 50),
/// each with the longest id and keys.
pub const SETTING_BYTES_MAX: usize = 512 * 1024;
/// The size limit for request documents that have no limit of their own.
pub const OTHER_BYTES_MAX: usize = 64 * 1024;

/// Returns a `MaxMessageLengthExceeded` error which says that `what` may have at most `bytes_max` bytes.
pub fn too_big(what: &str, bytes_max: usize) -> S3Error {
    let code = ErrorCode::MaxMessageLengthExceeded;
    let message = format!(
        "{} {what} may have at most {bytes_max} bytes.",
        code.message()
    );
    S3Error::with_message(code, message).with_extra("MaxMessageLengthBytes", bytes_max.to_string())
}

/// Refuses a setting that a client could read but not write back, because its XML would exceed the size limit for requests.
/// `written` is that XML. Generated ids and escaped characters can make it larger than the document that the client sent.
fn check_written(written: &str, bytes_max: usize) -> Result<(), S3Error> {
    if written.len() > bytes_max {
        return Err(too_big("The document, as it would be returned,", bytes_max));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
