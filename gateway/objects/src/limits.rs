//! S3's limits on sizes.

use ringfort_s3::error::{ErrorCode, S3Error};

/// The largest body of one PUT or one part
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/qfacts.html>).
pub const PUT_BYTES_MAX: u64 = 5 * 1024 * 1024 * 1024;

/// The minimum size of every part but the last
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/qfacts.html>).
pub const PART_BYTES_MIN: u64 = 5 * 1024 * 1024;

/// The largest object.
pub(crate) const OBJECT_BYTES_MAX: u64 = 5 * 1024 * 1024 * 1024 * 1024;

/// Refuses an oversized body by its announced length, before any of it is requested.
pub fn check_put_size(size: u64) -> Result<(), S3Error> {
    if size <= PUT_BYTES_MAX {
        return Ok(());
    }
    Err(S3Error::new(ErrorCode::EntityTooLarge)
        .with_extra("ProposedSize", size.to_string())
        .with_extra("MaxSizeAllowed", PUT_BYTES_MAX.to_string()))
}

/// Refuses a copy request that would copy more than `PUT_BYTES_MAX` bytes.
pub(crate) fn check_copy_size(size: u64) -> Result<(), S3Error> {
    if size <= PUT_BYTES_MAX {
        return Ok(());
    }
    Err(S3Error::invalid_request(format!(
        "The specified copy source is larger than the maximum allowable size for a copy source: {PUT_BYTES_MAX}"
    )))
}
