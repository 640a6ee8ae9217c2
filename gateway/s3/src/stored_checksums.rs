//! Converts checksums between their stored, computed and response forms.

use crate::checksum::{ChecksumAlgorithm, ChecksumType, ChecksumValue};
use crate::headers::put_header;
use crate::xml::write::Checksums;
use http::HeaderMap;
use ringfort_types::manifest::{ChecksumKind, OpenUpload, StoredChecksum};

pub const fn to_kind(algorithm: ChecksumAlgorithm) -> ChecksumKind {
    match algorithm {
        ChecksumAlgorithm::Crc32 => ChecksumKind::Crc32,
        ChecksumAlgorithm::Crc32c => ChecksumKind::Crc32c,
        ChecksumAlgorithm::Crc64Nvme => ChecksumKind::Crc64Nvme,
        ChecksumAlgorithm::Sha1 => ChecksumKind::Sha1,
        ChecksumAlgorithm::Sha256 => ChecksumKind::Sha256,
        ChecksumAlgorithm::Sha512 => ChecksumKind::Sha512,
        ChecksumAlgorithm::Md5 => ChecksumKind::Md5,
        ChecksumAlgorithm::XxHash64 => ChecksumKind::XxHash64,
        ChecksumAlgorithm::XxHash3 => ChecksumKind::XxHash3,
        ChecksumAlgorithm::XxHash128 => ChecksumKind::XxHash128,
    }
}

pub const fn to_algorithm(kind: ChecksumKind) -> ChecksumAlgorithm {
    match kind {
        ChecksumKind::Crc32 => ChecksumAlgorithm::Crc32,
        ChecksumKind::Crc32c => ChecksumAlgorithm::Crc32c,
        ChecksumKind::Crc64Nvme => ChecksumAlgorithm::Crc64Nvme,
        ChecksumKind::Sha1 => ChecksumAlgorithm::Sha1,
        ChecksumKind::Sha256 => ChecksumAlgorithm::Sha256,
        ChecksumKind::Sha512 => ChecksumAlgorithm::Sha512,
        ChecksumKind::Md5 => ChecksumAlgorithm::Md5,
        ChecksumKind::XxHash64 => ChecksumAlgorithm::XxHash64,
        ChecksumKind::XxHash3 => ChecksumAlgorithm::XxHash3,
        ChecksumKind::XxHash128 => ChecksumAlgorithm::XxHash128,
    }
}

pub const fn to_type(is_composite: bool) -> ChecksumType {
    if is_composite {
        ChecksumType::Composite
    } else {
        ChecksumType::FullObject
    }
}

/// The names of the algorithm and the type that an upload has chosen.
pub const fn names((kind, is_composite): (ChecksumKind, bool)) -> (&'static str, &'static str) {
    (to_algorithm(kind).name(), to_type(is_composite).name())
}

/// The stored form of a full-object checksum.
pub fn to_stored(value: &ChecksumValue) -> StoredChecksum {
    StoredChecksum {
        algorithm: to_kind(value.algorithm()),
        is_composite: false,
        value: value.as_bytes().to_vec(),
    }
}

/// Decodes a stored checksum; `None` if it is invalid.
pub fn to_value(stored: &StoredChecksum) -> Option<ChecksumValue> {
    ChecksumValue::from_bytes(to_algorithm(stored.algorithm), stored.value.clone())
}

/// Formats a checksum for headers and documents. A composite checksum gets the number of parts as a suffix, such as `-3`, unless
/// `part_count` is 0.
fn to_text(stored: &StoredChecksum, part_count: u16) -> Option<String> {
    let base64 = to_value(stored)?.to_base64();
    Some(if stored.is_composite && part_count > 0 {
        format!("{base64}-{part_count}")
    } else {
        base64
    })
}

/// Converts stored checksums for an XML response. `part_count` is the object's number of parts, which is appended to composite
/// checksums. Pass 0 to leave it out.
pub fn to_document(stored: &[StoredChecksum], part_count: u16) -> Checksums {
    Checksums {
        values: stored
            .iter()
            .filter_map(|one| {
                Some((
                    to_algorithm(one.algorithm).element_name(),
                    to_text(one, part_count)?,
                ))
            })
            .collect(),
        kind: stored.first().map(|one| to_type(one.is_composite).name()),
    }
}

/// Converts a part's checksums for an XML response. The result is empty unless the upload chose a checksum algorithm. It has no
/// checksum type, because only whole objects have one.
pub fn of_part(upload: &OpenUpload, stored: &[StoredChecksum]) -> Checksums {
    match upload.checksum {
        Some(_) => Checksums {
            kind: None,
            ..to_document(stored, 0)
        },
        None => Checksums::default(),
    }
}

/// Adds the stored checksums and their type to a response's headers.
pub fn write_headers(stored: &[StoredChecksum], part_count: u16, headers: &mut HeaderMap) {
    for one in stored {
        if let Some(text) = to_text(one, part_count) {
            put_header(headers, to_algorithm(one.algorithm).header_name(), &text);
        }
    }
    if let Some(one) = stored.first() {
        put_header(
            headers,
            "x-amz-checksum-type",
            to_type(one.is_composite).name(),
        );
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_checksum_is_kept_and_shown_as_it_was_computed() {
        for &algorithm in ChecksumAlgorithm::ALL {
            let value =
                ChecksumValue::from_bytes(algorithm, vec![7; algorithm.digest_bytes()]).unwrap();
            let stored = to_stored(&value);
            assert_eq!(to_value(&stored), Some(value.clone()));
            let mut headers = HeaderMap::new();
            write_headers(&[stored], 0, &mut headers);
            assert_eq!(headers[algorithm.header_name()], value.to_base64().as_str());
            assert_eq!(headers["x-amz-checksum-type"], "FULL_OBJECT");
        }
    }

    #[test]
    fn a_composite_one_says_how_many_parts_it_is_made_of() {
        let stored = StoredChecksum {
            algorithm: ChecksumKind::Crc32,
            is_composite: true,
            value: vec![0; 4],
        };
        for (part_count, text) in [(3, "AAAAAA==-3"), (0, "AAAAAA==")] {
            let shown = to_document(std::slice::from_ref(&stored), part_count);
            assert_eq!(shown.values, [("ChecksumCRC32", text.to_owned())]);
            assert_eq!(shown.kind, Some("COMPOSITE"));
        }
    }

    #[test]
    fn a_damaged_one_is_not_shown() {
        let stored = StoredChecksum {
            algorithm: ChecksumKind::Crc32,
            is_composite: false,
            value: vec![0; 3],
        };
        assert!(to_document(&[stored], 0).values.is_empty());
    }
}
