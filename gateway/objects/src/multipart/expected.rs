//! Checks the object that CompleteMultipartUpload assembles against the size and checksums that the client expects.

use crate::multipart::assemble::AssembledObject;
use ringfort_s3::checksum::{ChecksumAlgorithm, ChecksumType};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::stored_checksums;
use ringfort_types::manifest::OpenUpload;

/// The size and the checksums that a completed object must have, as the client wrote them.
#[derive(Default)]
pub struct ExpectedObject {
    /// The checksum type.
    pub checksum_type: Option<ChecksumType>,
    /// The size, in decimal.
    pub size: Option<String>,
    /// Checksums in base64. A composite checksum may have the number of parts as a suffix, such as `-3`.
    pub checksums: Vec<(ChecksumAlgorithm, String)>,
}

impl ExpectedObject {
    /// Refuses a checksum type other than the one the upload began with.
    pub(crate) fn check_upload(&self, upload: &OpenUpload) -> Result<(), S3Error> {
        let Some(kind) = self.checksum_type else {
            return Ok(());
        };
        let begun = upload
            .checksum
            .map(|(_, is_composite)| stored_checksums::to_type(is_composite));
        if begun == Some(kind) {
            return Ok(());
        }
        Err(S3Error::invalid_request(format!(
            "The upload was created using the {} checksum mode. The complete request must use the same checksum mode.",
            begun.map_or("null", ChecksumType::name)
        )))
    }

    /// Checks the assembled object against the size and checksums that the client expects.
    pub(super) fn check_object(&self, made: &AssembledObject) -> Result<(), S3Error> {
        if let Some(size) = &self.size {
            check_size(size, made.size)?;
        }

        let shown = stored_checksums::to_document(&made.checksums, made.part_count);
        for (algorithm, promised) in &self.checksums {
            let computed = shown
                .values
                .iter()
                .find(|(name, _)| *name == algorithm.element_name());
            let is_right = computed.is_some_and(|(_, text)| {
                let bare = text.split('-').next().unwrap_or("");
                promised == text || promised == bare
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
}

fn check_size(promised: &str, size: u64) -> Result<(), S3Error> {
    if promised.parse() == Ok(size) {
        return Ok(());
    }
    let is_negative = promised.strip_prefix('-').is_some_and(|digits| {
        !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
    });
    Err(S3Error::invalid_request(if is_negative {
        format!("Value for x-amz-mp-object-size header is less than zero: '{promised}'")
    } else {
        format!(
            "The provided 'x-amz-mp-object-size' header value {promised} does not match what was computed: {size}"
        )
    }))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_types::id::UploadId;
    use ringfort_types::manifest::{ChecksumKind, StoredChecksum};

    #[test]
    fn what_the_client_promises_of_the_object_must_hold() {
        let made = AssembledObject {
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
        let check = |size: &str, algorithm, checksum: &str| {
            let expected = ExpectedObject {
                checksum_type: None,
                size: Some(size.to_owned()),
                checksums: vec![(algorithm, checksum.to_owned())],
            };
            expected.check_object(&made).map_err(|error| error.code)
        };

        let (crc, other) = (ChecksumAlgorithm::Crc32, ChecksumAlgorithm::Crc32c);
        assert_eq!(check("7", crc, "AAAAAA==-2"), Ok(()));
        assert_eq!(check("7", crc, "AAAAAA=="), Ok(()));
        assert_eq!(check("8", crc, "AAAAAA=="), Err(ErrorCode::InvalidRequest));
        assert_eq!(check("x", crc, "AAAAAA=="), Err(ErrorCode::InvalidRequest));
        assert_eq!(check("7", crc, "AAAAAA==-3"), Err(ErrorCode::BadDigest));
        assert_eq!(check("7", other, "AAAAAA=="), Err(ErrorCode::BadDigest));
        let negative = check_size("-7", 7).unwrap_err();
        assert!(negative.message.contains("less than zero"));
    }

    #[test]
    fn the_type_of_checksum_is_that_of_the_upload() {
        let mode = |checksum, kind| {
            let upload = OpenUpload {
                id: UploadId([1; 16]),
                initiated_ms: 0,
                initiator: String::new(),
                headers: Vec::new(),
                metadata: Vec::new(),
                checksum,
                extensions: Default::default(),
            };
            let expected = ExpectedObject {
                checksum_type: Some(kind),
                ..ExpectedObject::default()
            };
            expected.check_upload(&upload).map_err(|error| error.code)
        };

        let composite = Some((ChecksumKind::Crc32, true));
        assert_eq!(mode(composite, ChecksumType::Composite), Ok(()));
        assert_eq!(
            mode(composite, ChecksumType::FullObject),
            Err(ErrorCode::InvalidRequest)
        );
        assert_eq!(
            mode(None, ChecksumType::FullObject),
            Err(ErrorCode::InvalidRequest)
        );
    }
}
