//! Uploads by an HTML form (<https://docs.aws.amazon.com/AmazonS3/latest/API/RESTObjectPOST.html>).
//!
//! `reader` parses the fields at the start of the body, and `file` extracts the file that follows them. `fields` interprets the
//! fields, and `policy` checks them against the signed policy. The body is parsed in a single pass, and without IO.

mod fields;
mod file;
mod parameters;
mod policy;
mod policy_syntax;
mod reader;

pub use fields::{PostForm, SuccessAction, encoded_key, write_posted};
pub use file::{BEHIND_BYTES_MAX, FileReader};
pub use policy::PostPolicy;
pub use reader::{FormReader, boundary};

use super::error::{ErrorCode, S3Error};

fn malformed() -> S3Error {
    ErrorCode::MalformedPOSTRequest.into()
}

/// S3's error for a form that lacks a field.
fn missing(name: &str) -> S3Error {
    S3Error::invalid_argument(
        format!(
            "Bucket POST must contain a field named '{name}'.  If it is specified, please check the order of the fields."
        ),
        name,
        "",
    )
}
