//! Reads and writes the XML of PutPublicAccessBlock
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutPublicAccessBlock.html>) and GetPublicAccessBlock.

use super::OTHER_BYTES_MAX;
use super::malformed::{boolean, unexpected};
use super::read::{set_once, walk_body};
use super::write::Document;
use crate::error::S3Error;
use crate::public_access_block::PublicAccessBlock;

const ROOT: &str = "PublicAccessBlockConfiguration";
const NAMES: [&str; 4] = [
    "BlockPublicAcls",
    "IgnorePublicAcls",
    "BlockPublicPolicy",
    "RestrictPublicBuckets",
];

/// Returns the names of the enabled settings, separated by commas, or `none`.
pub fn blocked(block: &PublicAccessBlock) -> String {
    let all = NAMES.into_iter().zip(block.all());
    let on: Vec<&str> = all
        .filter_map(|(name, is_on)| is_on.then_some(name))
        .collect();
    match on.is_empty() {
        true => "none".to_owned(),
        false => on.join(", "),
    }
}

/// Parses the body of PutPublicAccessBlock. Settings that it leaves out are off.
///
/// # Errors
/// `MissingRequestBodyError`, `MalformedXML`.
pub fn read_public_access_block(document: &[u8]) -> Result<PublicAccessBlock, S3Error> {
    let mut found = [const { None }; 4];
    walk_body(document, OTHER_BYTES_MAX, ROOT, |path, text| match path {
        [name] => {
            let index = NAMES.iter().position(|known| known == name);
            let slot = index.and_then(|index| found.get_mut(index));
            set_once(slot.ok_or_else(unexpected)?, boolean(name, &text)?)
        }
        _ => Err(unexpected()),
    })?;
    let [block_acls, ignore_acls, block_policy, restrict] = found.map(|it| it == Some(true));
    Ok(PublicAccessBlock {
        block_acls,
        ignore_acls,
        block_policy,
        restrict,
    })
}

/// Writes the response of GetPublicAccessBlock.
pub fn write_public_access_block(block: &PublicAccessBlock) -> String {
    let mut document = Document::new(ROOT);
    for (name, is_on) in NAMES.into_iter().zip(block.all()) {
        document.value(name, is_on);
    }
    document.finish()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::super::write::tests::leaves;
    use super::*;
    use crate::error::ErrorCode;

    fn read(inner: &str) -> Result<PublicAccessBlock, ErrorCode> {
        let document =
            format!("<PublicAccessBlockConfiguration>{inner}</PublicAccessBlockConfiguration>");
        read_public_access_block(document.as_bytes()).map_err(|error| error.code)
    }

    #[test]
    fn what_is_set_reads_back_and_the_rest_is_off() {
        let block = read(
            "<BlockPublicPolicy>TRUE</BlockPublicPolicy><BlockPublicAcls> true </BlockPublicAcls>\
             <IgnorePublicAcls>false</IgnorePublicAcls>",
        )
        .unwrap();
        let expected = PublicAccessBlock {
            block_acls: true,
            block_policy: true,
            ..PublicAccessBlock::default()
        };
        assert_eq!(block, expected);
        assert_eq!(
            leaves(&write_public_access_block(&block)),
            [
                "BlockPublicAcls=true",
                "IgnorePublicAcls=false",
                "BlockPublicPolicy=true",
                "RestrictPublicBuckets=false"
            ]
        );
        assert_eq!(read(""), Ok(PublicAccessBlock::default()));
    }

    #[test]
    fn what_is_no_setting_is_refused() {
        for inner in [
            "<BlockPublicAcls>yes</BlockPublicAcls>",
            "<BlockPublicAcls/>",
            "<Block>true</Block>",
            "<BlockPublicAcls>true</BlockPublicAcls><BlockPublicAcls>true</BlockPublicAcls>",
        ] {
            assert_eq!(read(inner), Err(ErrorCode::MalformedXML), "{inner}");
        }
        let empty = read_public_access_block(b"").unwrap_err();
        assert_eq!(empty.code, ErrorCode::MissingRequestBodyError);
    }
}
