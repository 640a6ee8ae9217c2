//! Parses the names of S3's storage classes (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/storage-class-intro.html>).
//! The cluster's layout (its configuration of data placement) defines how each class is stored: see [`ringfort_ring::class`].

use super::error::{ErrorCode, S3Error};
use http::HeaderMap;
use ringfort_ring::class::ClassName;

/// The header that carries the storage class, in requests and responses.
pub const STORAGE_CLASS: &str = "x-amz-storage-class";
/// The default class.
pub const STANDARD: &str = "STANDARD";

/// Parses the name of a storage class. Returns `None` for `STANDARD`.
///
/// # Errors
/// `InvalidStorageClass` for an unknown name.
pub fn parse(name: &str) -> Result<Option<&'static str>, S3Error> {
    if name == STANDARD {
        return Ok(None);
    }
    let found = ClassName::parse(name).map(ClassName::as_str);
    found.map(Some).ok_or_else(|| {
        S3Error::new(ErrorCode::InvalidStorageClass).with_extra("StorageClassRequested", name)
    })
}

/// Returns the storage class that a request chooses for a new object, or `None` for `STANDARD`.
///
/// # Errors
/// The errors of [`parse`].
pub fn from_headers(headers: &HeaderMap) -> Result<Option<&'static str>, S3Error> {
    match headers.get(STORAGE_CLASS) {
        None => Ok(None),
        Some(name) => parse(name.to_str().unwrap_or("\u{fffd}")),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_class_has_one_of_s3s_names() {
        let chosen = |name: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(STORAGE_CLASS, name.as_bytes().try_into().unwrap());
            from_headers(&headers).map_err(|error| error.code)
        };
        assert_eq!(from_headers(&HeaderMap::new()).unwrap(), None);
        assert_eq!(chosen("STANDARD"), Ok(None));
        assert_eq!(chosen("GLACIER"), Ok(Some("GLACIER")));
        for unknown in ["standard", "PURPLE", "GLACIER ", "d\u{fc}ster"] {
            assert_eq!(chosen(unknown), Err(ErrorCode::InvalidStorageClass));
        }
    }
}
