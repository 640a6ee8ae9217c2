//! What the headers of CompleteMultipartUpload promise about the new object: its size and its checksum.

use super::checksums;
use super::complete_parts::Assembled;
use http::HeaderMap;
use ringfort_s3::checksum::{ChecksumAlgorithm, ChecksumType};
use ringfort_s3::checksum_headers::multipart_checksum_type;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_types::manifest::OpenUpload;

/// Refuses a checksum type other than the one the upload began with.
pub(super) fn check_mode(headers: &HeaderMap, upload: &OpenUpload) -> Result<(), S3Error> {
    let Some(kind) = multipart_checksum_type(headers)? else {
        return Ok(());
    };
    let begun = upload
        .checksum
        .map(|(_, is_composite)| checksums::to_type(is_composite));
    if begun == Some(kind) {
        return Ok(());
    }
    Err(S3Error::with_message(
        ErrorCode::InvalidRequest,
        format!(
            "The upload was created using the {} checksum mode. The complete request must use the same checksum mode.",
            begun.map_or("null", ChecksumType::name)
        ),
    ))
}

fn check_size(promised: &str, size: u64) -> Result<(), S3Error> {
    if promised.parse() == Ok(size) {
        return Ok(());
    }
    let is_negative = promised.strip_prefix('-').is_some_and(|digits| {
        !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
    });
    Err(S3Error::with_message(
        ErrorCode::InvalidRequest,
        match is_negative {
            true => {
                format!("Value for x-amz-mp-object-size header is less than zero: '{promised}'")
            }
            false => format!(
                "The provided 'x-amz-mp-object-size' header value {promised} does not match what was computed: {size}"
            ),
        },
    ))
}

/// Size and checksum of the object, as the client expects them.
pub(super) fn check_promises(headers: &HeaderMap, made: &Assembled) -> Result<(), S3Error> {
    if let Some(size) = headers.get("x-amz-mp-object-size") {
        check_size(&String::from_utf8_lossy(size.as_bytes()), made.size)?;
    }
    let shown = checksums::to_document(&made.checksums, made.part_count);
    for algorithm in ChecksumAlgorithm::ALL {
        let Some(promised) = headers.get(algorithm.header_name()) else {
            continue;
        };
        let computed = shown
            .values
            .iter()
            .find(|(name, _)| *name == algorithm.element_name());
        let is_right = computed.is_some_and(|(_, text)| {
            let bare = text.split('-').next().unwrap_or("");
            promised.as_bytes() == text.as_bytes() || promised.as_bytes() == bare.as_bytes()
        });
        if !is_right {
            return Err(S3Error::with_message(
                ErrorCode::BadDigest,
                format!(
                    "The {} you specified did not match the calculated checksum.",
                    algorithm.name().to_ascii_lowercase()
                ),
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_types::id::UploadId;
    use ringfort_types::manifest::{ChecksumKind, StoredChecksum};

    #[test]
    fn what_the_client_promises_of_the_object_must_hold() {
        let made = Assembled {
            size: 7,
            etag: "e-2".to_owned(),
            checksums: vec![StoredChecksum {
                algorithm: ChecksumKind::Crc32,
                is_composite: true,
                value: vec![0; 4],
            }],
            part_count: 2,
            list: Default::default(),
        };
        let check = |name: &'static str, value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(name, value.parse().unwrap());
            check_promises(&headers, &made).map_err(|error| error.code)
        };
        assert_eq!(check("x-amz-mp-object-size", "7"), Ok(()));
        assert_eq!(
            check("x-amz-mp-object-size", "8"),
            Err(ErrorCode::InvalidRequest)
        );
        assert_eq!(
            check("x-amz-mp-object-size", "x"),
            Err(ErrorCode::InvalidRequest)
        );
        assert_eq!(check("x-amz-checksum-crc32", "AAAAAA==-2"), Ok(()));
        assert_eq!(check("x-amz-checksum-crc32", "AAAAAA=="), Ok(()));
        assert_eq!(
            check("x-amz-checksum-crc32", "AAAAAA==-3"),
            Err(ErrorCode::BadDigest)
        );
        assert_eq!(
            check("x-amz-checksum-crc32c", "AAAAAA=="),
            Err(ErrorCode::BadDigest)
        );
        let negative = check_size("-7", 7).unwrap_err();
        assert!(negative.message.contains("less than zero"));
    }

    #[test]
    fn the_type_of_checksum_is_that_of_the_upload() {
        let mode = |checksum, kind: &str| {
            let upload = OpenUpload {
                id: UploadId([1; 16]),
                initiated_ms: 0,
                initiator: String::new(),
                headers: Vec::new(),
                metadata: Vec::new(),
                checksum,
                extensions: Default::default(),
            };
            let mut headers = HeaderMap::new();
            headers.insert("x-amz-checksum-type", kind.parse().unwrap());
            check_mode(&headers, &upload).map_err(|error| error.code)
        };
        let composite = Some((ChecksumKind::Crc32, true));
        assert_eq!(mode(composite, "COMPOSITE"), Ok(()));
        assert_eq!(
            mode(composite, "FULL_OBJECT"),
            Err(ErrorCode::InvalidRequest)
        );
        assert_eq!(mode(None, "FULL_OBJECT"), Err(ErrorCode::InvalidRequest));
    }
}
