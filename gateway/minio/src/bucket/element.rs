//! Reads a setting as a tree, from which other stores' extensions can be removed before S3's own parsers see it.

use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::xml::lifecycle::LIFECYCLE_BYTES_MAX;
use ringfort_s3::xml::read::walk;
use ringfort_s3::xml::tree::Element;

/// A setting must be as well-formed as one that a client sends, and the walk says where it is not.
pub(crate) fn parse(document: &[u8], root: &str) -> Result<Element, S3Error> {
    walk(document, LIFECYCLE_BYTES_MAX, root, |_| Ok(()))?;
    Element::parse(document).ok_or_else(|| S3Error::new(ErrorCode::MalformedXML))
}

/// Whether an element says more than that something is off.
pub(crate) fn is_set(element: &Element) -> bool {
    !["", "false", "Disabled"].contains(&element.text.trim()) || element.children.iter().any(is_set)
}
