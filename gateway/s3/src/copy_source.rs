//! Parses `x-amz-copy-source`, which names the source object of CopyObject or UploadPartCopy
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CopyObject.html>).
//!
//! The version id is split off before the rest is percent-decoded, so an encoded `?` belongs to the key. The header is parsed
//! only once, so the permission check and the read refer to the same object.

use super::error::{ErrorCode, S3Error};
use super::headers::{MetadataDirective, REDIRECT};
use super::names::{self, BucketName, VersionId};
use super::percent;
use super::storage_class::STORAGE_CLASS;
use http::HeaderMap;
use ringfort_types::id::ObjectKey;

/// The header that names the source object of CopyObject or UploadPartCopy.
pub const COPY_SOURCE: &str = "x-amz-copy-source";

/// The source object of a CopyObject or UploadPartCopy request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopySource {
    /// The source bucket. It may be an alias: a name under which a snapshot is read like a bucket.
    pub bucket: BucketName,
    /// The source key.
    pub key: ObjectKey,
    /// The version asked for, if any.
    pub version: Option<VersionId>,
}

impl CopySource {
    /// Reads the header's value: `bucket/key` or `/bucket/key`, percent-encoded, optionally followed by `?versionId=`.
    pub fn parse(value: &str) -> Result<Self, S3Error> {
        let refuse = |message: &'static str| S3Error::invalid_argument(message, COPY_SOURCE, value);
        let (path, version) = match value.split_once("?versionId=") {
            Some((path, version)) => {
                let decoded = percent::decode(version.as_bytes(), false)
                    .ok_or_else(|| refuse("Invalid copy source encoding"))?;
                (
                    path,
                    Some(VersionId::parse(&String::from_utf8_lossy(&decoded))?),
                )
            }
            None => (value, None),
        };

        // `?versionId=` is the only query that S3 supports here, and it was split off above. Refuse any other unencoded `?`,
        // rather than guess that it belongs to the key.
        if path.contains('?') {
            return Err(refuse("Invalid copy source query string"));
        }

        // Some tools encode the slashes too, so decode the value before splitting it into bucket and key. Here `+` means a space,
        // as in a query string and unlike in a request's path.
        let decoded =
            percent::decode_form(path).ok_or_else(|| refuse("Invalid copy source encoding"))?;
        let decoded = decoded.strip_prefix('/').unwrap_or(&decoded);
        let Some((bucket, key)) = decoded.split_once('/') else {
            return Err(refuse("Invalid copy source object key"));
        };
        if key.is_empty() || key.contains('\0') {
            return Err(refuse("Invalid copy source object key"));
        }

        Ok(Self {
            bucket: BucketName::parse_addressed(bucket)
                .map_err(|_| refuse("Invalid copy source bucket name"))?,
            key: names::object_key(key.to_owned())?,
            version,
        })
    }

    /// Refuses a request to copy an object onto itself, unless the request replaces the metadata, or sets a redirect or a storage
    /// class. The object's current storage class is accepted too, because tools use such a request to rewrite an object.
    pub fn refuse_onto_itself(
        &self,
        bucket: &BucketName,
        key: &ObjectKey,
        headers: &HeaderMap,
    ) -> Result<(), S3Error> {
        let asks_for_change = headers.contains_key(STORAGE_CLASS)
            || headers.contains_key(REDIRECT)
            || MetadataDirective::from_headers(headers)? == MetadataDirective::Replace;
        if !asks_for_change && self.bucket == *bucket && self.key == *key {
            return Err(S3Error::invalid_request(
                "This copy request is illegal because it is trying to copy an object to itself without changing the \
                 object's metadata, storage class, website redirect location or encryption attributes.",
            ));
        }
        Ok(())
    }

    /// Parses the `x-amz-copy-source` header, or returns `None` if it is absent.
    ///
    /// An empty or repeated header is refused rather than ignored. A copy request has no body, so treating it as a plain PUT
    /// would replace the destination with an empty object.
    pub fn from_headers(headers: &HeaderMap) -> Result<Option<Self>, S3Error> {
        let mut values = headers.get_all(COPY_SOURCE).iter();
        let Some(value) = values.next() else {
            return Ok(None);
        };
        if values.next().is_some() {
            return Err(S3Error::with_message(
                ErrorCode::InvalidArgument,
                "The copy source header was given more than once",
            ));
        }
        let value = std::str::from_utf8(value.as_bytes()).map_err(|_| {
            S3Error::invalid_argument("Invalid copy source encoding", COPY_SOURCE, "")
        })?;
        Self::parse(value).map(Some)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn parse(value: &str) -> Result<(String, String), ErrorCode> {
        CopySource::parse(value)
            .map(|s| (s.bucket.as_str().to_owned(), s.key.as_str().to_owned()))
            .map_err(|e| e.code)
    }

    fn is(bucket: &str, key: &str) -> Result<(String, String), ErrorCode> {
        Ok((bucket.to_owned(), key.to_owned()))
    }

    #[test]
    fn a_source_is_read_with_and_without_its_slash() {
        assert_eq!(parse("bucket/a/b"), is("bucket", "a/b"));
        assert_eq!(parse("/bucket/a/b"), is("bucket", "a/b"));
        assert_eq!(parse("%2Fbucket%2Fa%2Fb"), is("bucket", "a/b"));
        assert_eq!(parse("bucket//a"), is("bucket", "/a"));
        assert_eq!(parse("bucket/a+b%20c%2Bd"), is("bucket", "a b c+d"));
        assert_eq!(parse("bucket/ключ"), is("bucket", "ключ"));
    }

    #[test]
    fn row_119_an_empty_source_is_refused() {
        for value in ["", "/", "//"] {
            assert_eq!(parse(value), Err(ErrorCode::InvalidArgument), "{value:?}");
        }
        let mut headers = HeaderMap::new();
        headers.insert(COPY_SOURCE, "".parse().unwrap());
        assert_eq!(
            CopySource::from_headers(&headers).unwrap_err().code,
            ErrorCode::InvalidArgument
        );
        headers.insert(COPY_SOURCE, "bucket/a".parse().unwrap());
        assert!(CopySource::from_headers(&headers).unwrap().is_some());
        headers.append(COPY_SOURCE, "bucket/b".parse().unwrap());
        assert_eq!(
            CopySource::from_headers(&headers).unwrap_err().code,
            ErrorCode::InvalidArgument
        );
    }

    #[test]
    fn row_120_odd_sources_are_refused() {
        for value in [
            "bucket",
            "bucket/",
            "/bucket/",
            "//bucket/a",
            "bucket/a%ZZ",
            "bucket/%",
            "http://host/bucket/a",
            "../bucket/a",
            "%2e%2e/b/a",
            "bucket/a%00b",
            "bucket/%ff",
            "bucket/a?versionId=z%20z",
            "bucket/a?versionId=",
            "bucket/a?x=1",
        ] {
            assert_eq!(parse(value), Err(ErrorCode::InvalidArgument), "{value}");
        }
        assert_eq!(
            parse(&format!("bucket/{}", "a".repeat(1025))),
            Err(ErrorCode::KeyTooLongError)
        );
    }

    #[test]
    fn row_79_dots_in_a_source_stay_inside_its_bucket() {
        assert_eq!(parse("bucket/../other/a"), is("bucket", "../other/a"));
        assert_eq!(parse("bucket/%2e%2e%2fother/a"), is("bucket", "../other/a"));
    }

    #[test]
    fn row_121_an_encoded_question_mark_belongs_to_the_key() {
        assert_eq!(
            parse("bucket/k%3FversionId=zz"),
            is("bucket", "k?versionId=zz")
        );
        let source = CopySource::parse("bucket/k%3Fa?versionId=null").unwrap();
        assert_eq!(
            (source.key.as_str(), source.version),
            ("k?a", Some(VersionId::Null))
        );
    }

    #[test]
    fn row_123_a_copy_onto_itself_must_change_something() {
        let source = CopySource::parse("bucket/a").unwrap();
        let (bucket, key) = (source.bucket.clone(), source.key.clone());
        let check = |bucket: &BucketName, key: &ObjectKey, name: &'static str, value: &str| {
            let headers = HeaderMap::from_iter([(
                http::HeaderName::from_static(name),
                value.parse().unwrap(),
            )]);
            let checked = source.refuse_onto_itself(bucket, key, &headers);
            checked.map_err(|e| e.code)
        };
        let directive = "x-amz-metadata-directive";
        let other_bucket = BucketName::parse("other").unwrap();
        let other_key = ObjectKey::parse("a/").unwrap();
        assert_eq!(
            check(&bucket, &key, directive, "COPY"),
            Err(ErrorCode::InvalidRequest)
        );
        assert_eq!(check(&bucket, &key, directive, "REPLACE"), Ok(()));
        assert_eq!(check(&bucket, &key, STORAGE_CLASS, "STANDARD"), Ok(()));
        assert_eq!(check(&bucket, &key, REDIRECT, "/b"), Ok(()));
        assert_eq!(check(&other_bucket, &key, directive, "COPY"), Ok(()));
        assert_eq!(check(&bucket, &other_key, directive, "COPY"), Ok(()));
    }
}
