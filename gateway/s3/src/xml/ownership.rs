//! Reads and writes the XML for ownership controls
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketOwnershipControls.html>).

use super::OTHER_BYTES_MAX;
use super::malformed::{required, unexpected, wrong_value};
use super::read::{set_once, walk_body};
use super::write::Document;
use crate::error::S3Error;
use crate::ownership::ObjectOwnership;

const ROOT: &str = "OwnershipControls";

/// Reads the body of PutBucketOwnershipControls, which has one rule.
///
/// # Errors
/// `MissingRequestBodyError`, `MalformedXML`.
pub fn read_ownership(document: &[u8]) -> Result<ObjectOwnership, S3Error> {
    let mut rule = None;
    let mut ownership = None;
    walk_body(document, OTHER_BYTES_MAX, ROOT, |path, text| match path {
        ["Rule", "ObjectOwnership"] => set_once(&mut ownership, text),
        ["Rule"] => set_once(&mut rule, ()),
        _ => Err(unexpected()),
    })?;
    let name = required("Rule/ObjectOwnership", ownership.as_deref())?;
    let expected = "BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter";
    ObjectOwnership::from_name(name).ok_or_else(|| wrong_value("ObjectOwnership", name, expected))
}

/// Writes the response of GetBucketOwnershipControls.
pub fn write_ownership(ownership: ObjectOwnership) -> String {
    let mut document = Document::new(ROOT);
    document.open("Rule");
    document.text("ObjectOwnership", ownership.name());
    document.close("Rule");
    document.finish()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::error::ErrorCode;

    #[test]
    fn what_is_written_is_read() {
        for &ownership in ObjectOwnership::ALL {
            let written = write_ownership(ownership);
            assert_eq!(read_ownership(written.as_bytes()).unwrap(), ownership);
        }
    }

    #[test]
    fn there_is_one_rule_with_one_of_three_names() {
        let rule = |name: &str| format!("<Rule><ObjectOwnership>{name}</ObjectOwnership></Rule>");
        let writer = rule("ObjectWriter");
        for odd in [
            String::new(),
            "<Rule/>".to_owned(),
            rule("Writer"),
            rule("ObjectWriter</ObjectOwnership><ObjectOwnership>ObjectWriter"),
            format!("{writer}{writer}"),
            format!("{writer}<Rule/>"),
            format!("{writer}<Colour/>"),
        ] {
            let document = format!("<OwnershipControls>{odd}</OwnershipControls>");
            let refused = read_ownership(document.as_bytes()).unwrap_err();
            assert_eq!(refused.code, ErrorCode::MalformedXML, "{odd}");
        }
        let refused = read_ownership(b"").unwrap_err();
        assert_eq!(refused.code, ErrorCode::MissingRequestBodyError);
    }
}
