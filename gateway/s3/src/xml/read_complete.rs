//! Parses the body of CompleteMultipartUpload
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CompleteMultipartUpload.html>).
//!
//! This module checks the syntax and the order of the listed parts. The caller checks whether the parts exist.

use super::COMPLETE_BYTES_MAX;
use super::malformed::{missing, too_many, unexpected, wrong_value};
use super::read::{ElementEvent, set_once, walk};
use crate::checksum::{ChecksumAlgorithm, ChecksumValue};
use crate::error::{ErrorCode, S3Error};

const ROOT: &str = "CompleteMultipartUpload";
/// The maximum number of parts in an upload.
pub const PARTS_MAX: usize = 10_000;
/// The maximum length of a part's ETag in the request. Real ones have 32 hex digits, so longer text cannot match a part.
const ETAG_BYTES_MAX: usize = 128;

/// One part as the client lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompletePart {
    /// The part number, from 1 to 10,000. The numbers in a request are strictly ascending.
    pub number: u16,
    /// The ETag without its quotes.
    pub etag: String,
    /// The checksum given with the part.
    pub checksum: Option<ChecksumValue>,
}

#[derive(Default)]
struct PartBuilder {
    number: Option<u16>,
    etag: Option<String>,
    checksum: Option<ChecksumValue>,
}

/// Parses the body of CompleteMultipartUpload, which must list 1 to 10,000 parts in ascending order.
pub fn read_complete(body: &[u8]) -> Result<Vec<CompletePart>, S3Error> {
    let mut parts: Vec<CompletePart> = Vec::new();
    let mut draft = PartBuilder::default();
    walk(body, COMPLETE_BYTES_MAX, ROOT, |step| match step {
        ElementEvent::Open(["Part"]) if parts.len() == PARTS_MAX => {
            Err(too_many("Part", PARTS_MAX))
        }
        ElementEvent::Open(_) => Ok(()),
        ElementEvent::Close(["Part", "PartNumber"], text) => {
            set_once(&mut draft.number, part_number(text.trim())?)
        }
        ElementEvent::Close(["Part", "ETag"], text) => set_once(&mut draft.etag, text),
        // Some clients copy these elements from ListParts or UploadPartCopy. Ignore them, because the number and the ETag
        // identify the part.
        ElementEvent::Close(["Part", "LastModified" | "Size" | "ChecksumType"], _) => Ok(()),
        ElementEvent::Close(["Part", name], text) => {
            let algorithm = ChecksumAlgorithm::ALL
                .iter()
                .copied()
                .find(|known| known.element_name() == *name)
                .ok_or_else(unexpected)?;
            let is_first = draft.checksum.is_none();
            let value = ChecksumValue::parse(algorithm, text.trim()).filter(|_| is_first);
            draft.checksum = Some(value.ok_or_else(|| odd_checksum(&text))?);
            Ok(())
        }
        ElementEvent::Close(["Part"], _) => {
            let draft = std::mem::take(&mut draft);
            let number = draft.number.ok_or_else(|| missing("PartNumber"))?;
            let etag = etag(&draft.etag.ok_or_else(|| missing("ETag"))?, number)?;
            if parts.last().is_some_and(|last| last.number >= number) {
                return Err(ErrorCode::InvalidPartOrder.into());
            }
            parts.push(CompletePart {
                number,
                etag,
                checksum: draft.checksum,
            });
            Ok(())
        }
        ElementEvent::Close(..) => Err(unexpected()),
    })?;

    if parts.is_empty() {
        return Err(missing("Part"));
    }
    Ok(parts)
}

fn odd_checksum(text: &str) -> S3Error {
    let shown: String = text.chars().take(64).collect();
    S3Error::invalid_argument(
        "Invalid Base64 or multiple checksums present in request",
        "Checksum",
        shown,
    )
}

fn part_number(text: &str) -> Result<u16, S3Error> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return Err(wrong_value("PartNumber", text, "a whole number"));
    }
    let refuse =
        |message: &'static str| Err(S3Error::invalid_argument(message, "PartNumber", text));
    match text.parse() {
        Ok(number @ 1..=10_000) => Ok(number),
        Ok(0) => refuse("PartNumber must be >= 1"),
        _ if text.starts_with('-') => refuse("PartNumber must be >= 1"),
        _ => refuse("Part number must be an integer between 1 and 10000, inclusive"),
    }
}

fn etag(text: &str, number: u16) -> Result<String, S3Error> {
    let text = text.trim();
    let bare = text
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'))
        .unwrap_or(text);
    let is_plain =
        (1..=ETAG_BYTES_MAX).contains(&bare.len()) && bare.bytes().all(|b| b.is_ascii_graphic());
    if !is_plain {
        return Err(
            S3Error::new(ErrorCode::InvalidPart).with_extra("PartNumber", number.to_string())
        );
    }
    Ok(bare.to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn code(parts: &str) -> ErrorCode {
        let body = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        read_complete(body.as_bytes()).unwrap_err().code
    }

    fn part(number: &str, etag: &str) -> String {
        format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>")
    }

    #[test]
    fn a_list_is_read_with_its_checksums() {
        let body = "<CompleteMultipartUpload xmlns=\"u\"><Part><ETag>&quot;e1&quot;</ETag>\
            <ChecksumCRC32>AAAAAA==</ChecksumCRC32><PartNumber>1</PartNumber></Part>\
            <Part><PartNumber>10000</PartNumber><ETag>e2</ETag></Part></CompleteMultipartUpload>";
        let parts = read_complete(body.as_bytes()).unwrap();
        let crc = ChecksumValue::parse(ChecksumAlgorithm::Crc32, "AAAAAA==");
        assert!(crc.is_some());
        assert_eq!((&parts[0].checksum, &parts[1].checksum), (&crc, &None));
        assert_eq!((parts[0].number, parts[0].etag.as_str()), (1, "e1"));
        assert_eq!((parts[1].number, parts[1].etag.as_str()), (10_000, "e2"));
    }

    #[test]
    fn a_part_may_be_sent_as_it_was_listed() {
        let plain = format!(
            "<CompleteMultipartUpload>{}</CompleteMultipartUpload>",
            part("1", "e")
        );
        let more = "<LastModified>2026-01-01T00:00:00.000Z</LastModified><Size>1</Size></Part>";
        let read = |body: &str| read_complete(body.as_bytes()).unwrap();
        assert_eq!(read(&plain.replace("</Part>", more)), read(&plain));
    }

    #[test]
    fn row_128_an_odd_document_is_refused() {
        for body in [
            "",
            "garbage",
            "<Other/>",
            "<CompleteMultipartUpload/>",
            "<CompleteMultipartUpload></CompleteMultipartUpload>",
        ] {
            assert_eq!(
                read_complete(body.as_bytes()).unwrap_err().code,
                ErrorCode::MalformedXML,
                "{body}"
            );
        }

        for number in ["0", "-1", "10001", "99999999999999999999"] {
            assert_eq!(
                code(&part(number, "e")),
                ErrorCode::InvalidArgument,
                "{number}"
            );
        }
        for number in ["+1", "", "x", "1.0", "0x1", "-"] {
            assert_eq!(
                code(&part(number, "e")),
                ErrorCode::MalformedXML,
                "{number}"
            );
        }

        assert_eq!(code("<Part><ETag>e</ETag></Part>"), ErrorCode::MalformedXML);
        assert_eq!(
            code("<Part><PartNumber>1</PartNumber></Part>"),
            ErrorCode::MalformedXML
        );
        assert_eq!(
            code("<Part><PartNumber>1</PartNumber><PartNumber>2</PartNumber><ETag>e</ETag></Part>"),
            ErrorCode::MalformedXML
        );
        assert_eq!(
            code("<Part><PartNumber>1</PartNumber><ETag>e</ETag><Other/></Part>"),
            ErrorCode::MalformedXML
        );
    }

    #[test]
    fn a_part_has_one_checksum() {
        let crc = "<ChecksumCRC32>AAAAAA==</ChecksumCRC32>";
        for sums in [
            crc.replace("==", "="),
            crc.replace("AA==", ""),
            crc.repeat(2),
            format!("{crc}<ChecksumCRC32C>AAAAAA==</ChecksumCRC32C>"),
        ] {
            let part = format!("<Part><PartNumber>1</PartNumber><ETag>e</ETag>{sums}</Part>");
            assert_eq!(code(&part), ErrorCode::InvalidArgument, "{sums}");
        }
    }

    #[test]
    fn row_129_an_odd_etag_names_no_part() {
        for etag in [
            "",
            "&quot;&quot;",
            &"e".repeat(100 * 1024),
            "&lt;b&gt;&#13;&#10;x",
            "a b",
            "\u{e9}",
        ] {
            assert_eq!(code(&part("1", etag)), ErrorCode::InvalidPart);
        }
    }

    #[test]
    fn parts_come_in_ascending_order() {
        assert_eq!(
            code(&(part("2", "e") + &part("1", "e"))),
            ErrorCode::InvalidPartOrder
        );
        assert_eq!(
            code(&(part("1", "e") + &part("1", "e"))),
            ErrorCode::InvalidPartOrder
        );
    }

    #[test]
    fn row_132_10000_parts_with_checksums_are_read_and_one_more_is_not() {
        let sum = "<ChecksumSHA256>AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=</ChecksumSHA256>";
        let list: String = (1..=10_000)
            .map(|n| {
                format!(
                    "<Part><PartNumber>{n}</PartNumber><ETag>\"{}\"</ETag>{sum}</Part>",
                    "0".repeat(32)
                )
            })
            .collect();
        let body = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
        assert!(body.len() > 1 << 20);
        assert_eq!(read_complete(body.as_bytes()).unwrap().len(), 10_000);
        assert_eq!(code(&(list + &part("10001", "e"))), ErrorCode::MalformedXML);
    }
}
