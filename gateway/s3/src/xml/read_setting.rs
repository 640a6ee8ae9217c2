//! Checks whether a request to write a bucket or object setting merely repeats the value that the setting already has.

use super::OTHER_BYTES_MAX;
use super::malformed::malformed;
use super::read::walk_body;
use crate::error::S3Error;

/// Whether the document is equivalent to one with this root and the content `inner`. The order of elements is ignored, and so is
/// the case of values, because SDKs capitalise booleans differently.
///
/// # Errors
/// `MissingRequestBodyError`, `MalformedXML`.
pub fn is_same_setting(document: &[u8], root: &str, inner: &str) -> Result<bool, S3Error> {
    let holds = format!("<{root}>{inner}</{root}>");
    Ok(elements(document, root)? == elements(holds.as_bytes(), root)?)
}

/// Every element's path and text, sorted.
fn elements(document: &[u8], root: &str) -> Result<Vec<(String, String)>, S3Error> {
    let mut seen = Vec::new();
    walk_body(document, OTHER_BYTES_MAX, root, |path, text| {
        if seen.len() == ELEMENTS_MAX {
            return Err(malformed(format!(
                "there may be at most {ELEMENTS_MAX} elements"
            )));
        }
        seen.push((path.join("/"), text.trim().to_ascii_lowercase()));
        Ok(())
    })?;
    seen.sort_unstable();
    Ok(seen)
}

/// The maximum number of elements in a document. The settings that are compared here have far fewer.
const ELEMENTS_MAX: usize = 1_000;
