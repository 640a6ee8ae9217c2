//! The names in a request: buckets, keys, version ids, and their percent-encoding.
//!
//! A name is decoded exactly once and never normalised, so `a`, `a/`, `a//b`, `/a`, `./a` and `//` are all different keys.
//! [`object_key`] validates every key, whether it comes from a path, a copy source or XML. Existence is checked elsewhere.

use super::alias::{self, Alias};
use super::error::{ErrorCode, S3Error};
use super::percent;
use ringfort_types::id::ObjectKey;

/// A bucket's name by S3's rules
/// (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/bucketnamingrules.html>).
///
/// - 3 to 63 bytes of `a-z`, `0-9`, `.` and `-`, the first and last a letter or digit;
/// - no two adjacent periods, not formed as an IPv4 address;
/// - not the suffix `-s3alias`, which is kept for [aliases](Alias). Only [`BucketName::parse_addressed`] admits those.
///
/// AWS [reserves](Self::is_reserved_by_aws) further prefixes and suffixes. This type accepts those, because other stores do.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display, derive_more::Debug)]
#[debug("{_0:?}")]
pub struct BucketName(String);

const RESERVED_PREFIXES: [&str; 3] = ["xn--", "sthree-", "amzn-s3-demo-"];
const RESERVED_SUFFIXES: [&str; 4] = ["--ol-s3", ".mrap", "--x-s3", "--table-s3"];

impl BucketName {
    /// Validates a bucket's name. Fails with `InvalidBucketName`.
    pub fn parse(text: &str) -> Result<Self, S3Error> {
        if is_bucket_name(text) {
            Ok(Self(text.to_owned()))
        } else {
            Err(S3Error::new(ErrorCode::InvalidBucketName).with_extra("BucketName", text))
        }
    }

    /// Like [`Self::parse`], but also accepts an alias: a name under which clients read a snapshot like a bucket.
    pub fn parse_addressed(text: &str) -> Result<Self, S3Error> {
        match Alias::parse(text) {
            Some(_) => Ok(Self(text.to_owned())),
            None => Self::parse(text),
        }
    }

    /// Parses the name as the alias of a snapshot. Returns `None` for an ordinary bucket name.
    pub fn alias(&self) -> Option<Alias<'_>> {
        Alias::parse(&self.0)
    }

    /// Returns whether AWS reserves the name for its own features.
    pub fn is_reserved_by_aws(&self) -> bool {
        RESERVED_PREFIXES.iter().any(|it| self.0.starts_with(it))
            || RESERVED_SUFFIXES.iter().any(|it| self.0.ends_with(it))
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The bucket's ARN, as used in policies.
    pub fn arn(&self) -> String {
        format!("arn:aws:s3:::{}", self.0)
    }
}

fn is_bucket_name(text: &str) -> bool {
    let is_alphanumeric = |b: &u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let bytes = text.as_bytes();
    (3..=63).contains(&bytes.len())
        && bytes
            .iter()
            .all(|b| is_alphanumeric(b) || matches!(b, b'.' | b'-'))
        && bytes.first().is_some_and(is_alphanumeric)
        && bytes.last().is_some_and(is_alphanumeric)
        && !text.contains("..")
        && !is_like_ipv4(text)
        && !text.ends_with(alias::SUFFIX)
}

/// Returns whether the text is four groups of one to three digits. Their values are not checked, so `999.999.999.999` counts too.
fn is_like_ipv4(text: &str) -> bool {
    let mut groups = 0;
    for group in text.split('.') {
        groups += 1;
        if !(1..=3).contains(&group.len()) || !group.bytes().all(|b| b.is_ascii_digit()) {
            return false;
        }
    }
    groups == 4
}

/// Decodes a piece of the request URI to text; `InvalidURI` on a bad percent or bytes that are not UTF-8.
pub fn decode_text(raw: &str) -> Result<String, S3Error> {
    if !raw.contains('%') {
        return Ok(raw.to_owned());
    }
    percent::decode(raw.as_bytes(), false)
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .ok_or_else(|| S3Error::new(ErrorCode::InvalidURI).with_extra("URI", raw))
}

/// Percent-decodes and validates a bucket name from a path segment or a host label.
pub fn decode_bucket(raw: &str) -> Result<BucketName, S3Error> {
    if !raw.contains('%') {
        return BucketName::parse_addressed(raw);
    }
    BucketName::parse_addressed(&decode_text(raw)?)
}

/// Percent-decodes and validates a key. `raw` is the part of the path after the bucket and its slash.
pub fn decode_key(raw: &str) -> Result<ObjectKey, S3Error> {
    object_key(decode_text(raw)?)
}

/// Validates decoded text as an object key.
///
/// Refuses NUL, because XML cannot represent it. Such a key could be written, but never deleted with DeleteObjects.
pub fn object_key(text: String) -> Result<ObjectKey, S3Error> {
    if text.contains('\0') {
        return Err(S3Error::new(ErrorCode::InvalidURI));
    }
    let size_bytes = text.len();
    ObjectKey::parse(text).ok_or_else(|| {
        if size_bytes == 0 {
            S3Error::invalid_request("A key must be specified")
        } else {
            S3Error::new(ErrorCode::KeyTooLongError)
                .with_extra("Size", size_bytes.to_string())
                .with_extra("MaxSizeAllowed", ObjectKey::MAX_BYTES.to_string())
        }
    })
}

/// Returns the `InvalidArgument` error for an invalid `versionId` parameter.
pub(super) fn invalid_id(message: &'static str, id: &str) -> S3Error {
    S3Error::invalid_argument(message, "versionId", id)
}

/// A version id as clients see it, for example in the `versionId` parameter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VersionId {
    /// `null`: the version of an object that was written while versioning was off or suspended.
    Null,
    /// Any other id. It may be any 1 to 1,024 visible ASCII characters, because imported versions keep the ids that other stores
    /// gave them.
    Id(String),
}

impl VersionId {
    /// Parses a version id. This checks only its syntax, not whether the version exists.
    pub fn parse(text: &str) -> Result<Self, S3Error> {
        let refuse = |message| invalid_id(message, text);
        match text {
            "null" => Ok(Self::Null),
            "" => Err(refuse("Version id cannot be the empty string")),
            _ if text.len() <= 1024 && text.bytes().all(|b| b.is_ascii_graphic()) => {
                Ok(Self::Id(text.to_owned()))
            }
            _ => Err(refuse("Invalid version id specified")),
        }
    }

    /// The id as it was given.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Null => "null",
            Self::Id(id) => id,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn key(raw: &str) -> Result<String, ErrorCode> {
        decode_key(raw)
            .map(|k| k.as_str().to_owned())
            .map_err(|e| e.code)
    }

    #[test]
    fn row_72_bad_bucket_names_are_refused() {
        let long = "a".repeat(64);
        for name in [
            "",
            "ab",
            &long,
            "Bucket",
            "a_b",
            "-ab",
            "ab-",
            ".ab",
            "ab.",
            "192.168.5.4",
            "999.1.1.1",
            "..",
            "...",
            "a\0b",
            "a\nb",
            "a b",
            "a/b",
            "bücket",
            "b\u{202e}ucket",
        ] {
            assert_eq!(
                BucketName::parse(name).unwrap_err().code,
                ErrorCode::InvalidBucketName,
                "{name:?}"
            );
        }

        for raw in ["%2e%2e", "%2E%2E%2E", "a%00b", "a%0Ab", "a%20b", "a%2Fb"] {
            assert_eq!(
                decode_bucket(raw).unwrap_err().code,
                ErrorCode::InvalidBucketName,
                "{raw}"
            );
        }
    }

    #[test]
    fn row_73_reserved_bucket_names_are_recognised() {
        for name in ["a..b", "abc-s3alias"] {
            assert!(BucketName::parse(name).is_err(), "{name}");
        }
        for name in [
            "xn--abc",
            "sthree-abc",
            "sthree-configurator",
            "abc--ol-s3",
            "abc.mrap",
            "abc--x-s3",
            "abc--table-s3",
            "amzn-s3-demo-x",
        ] {
            assert!(BucketName::parse(name).unwrap().is_reserved_by_aws());
        }
    }

    #[test]
    fn good_bucket_names_are_taken() {
        let long = "a".repeat(63);
        for name in [
            "abc",
            &long,
            "0abc",
            "a.b",
            "a-b",
            "1.2.3",
            "1.2.3.4.5",
            "1.2.3.a",
            "a--b",
            "a.-b",
            "1234.1.1.1",
        ] {
            assert_eq!(BucketName::parse(name).unwrap().as_str(), name);
        }
    }

    #[test]
    fn row_77_a_key_is_counted_after_decoding() {
        assert_eq!(key(&"a".repeat(1025)), Err(ErrorCode::KeyTooLongError));
        assert_eq!(key(&"a".repeat(10_000)), Err(ErrorCode::KeyTooLongError));
        assert_eq!(
            key(&"%E2%82%AC".repeat(342)),
            Err(ErrorCode::KeyTooLongError)
        );
        assert_eq!(key(&"%61".repeat(1024)), Ok("a".repeat(1024)));
        assert_eq!(key(&"x".repeat(300)), Ok("x".repeat(300)));
    }

    #[test]
    fn row_80_no_path_is_normalised() {
        for name in [
            "a", "a/", "a//b", "a/b", "/a", "./a", "a/./b", "//", "../a", "a/..", "/", ".", "..",
        ] {
            assert_eq!(key(name), Ok(name.to_owned()));
        }
    }

    #[test]
    fn row_81_a_nul_never_cuts_a_key() {
        assert_eq!(key("a%00b"), Err(ErrorCode::InvalidURI));
    }

    #[test]
    fn row_83_bytes_that_are_not_utf8_are_refused() {
        for raw in [
            "%ff",
            "%C0%AF",
            "%ED%A0%80",
            "%F8%88%80%80%80",
            "a%80",
            "%E2%82",
        ] {
            assert_eq!(key(raw), Err(ErrorCode::InvalidURI), "{raw}");
        }
    }

    #[test]
    fn row_84_unicode_is_kept_byte_by_byte() {
        for text in [
            "\u{e9}",
            "e\u{301}",
            "\u{1f600}",
            "\u{202e}x",
            "\u{ff21}",
            "\u{fffe}",
        ] {
            let raw: String = text.bytes().map(|b| format!("%{b:02X}")).collect();
            assert_eq!(key(&raw), Ok(text.to_owned()));
        }
        assert!("\u{ff21}" < "\u{1f600}", "byte order, not UTF-16 order");
    }

    #[test]
    fn row_85_a_plus_in_a_path_is_a_plus() {
        assert_eq!(key("a+b"), Ok("a+b".into()));
        assert_eq!(key("a%2Bb"), Ok("a+b".into()));
        assert_eq!(key("a%20b"), Ok("a b".into()));
    }

    #[test]
    fn row_87_a_key_is_decoded_exactly_once() {
        assert_eq!(key("a%252e%252e"), Ok("a%2e%2e".into()));
        assert_eq!(key("%25%32%35"), Ok("%25".into()));
    }

    #[test]
    fn row_88_a_bad_percent_is_refused() {
        for raw in ["a%ZZ", "%", "a%", "a%4", "%%41", "%-1", "% 1", "%+1"] {
            assert_eq!(key(raw), Err(ErrorCode::InvalidURI), "{raw}");
        }
    }

    #[test]
    fn a_version_id_is_null_or_visible_ascii() {
        assert_eq!(VersionId::parse("null").unwrap(), VersionId::Null);
        for text in ["", "a b", "a\n", "\u{e9}", &"v".repeat(1025)] {
            assert_eq!(
                VersionId::parse(text).unwrap_err().code,
                ErrorCode::InvalidArgument,
                "{text}"
            );
        }
        let other = VersionId::parse("v5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQKA").unwrap();
        assert_ne!(other, VersionId::Null);
    }

    proptest::proptest! {
        #[test]
        fn every_key_survives_its_encoding(text in "[^\0]{1,80}") {
            let raw: String = text.bytes().map(|b| format!("%{b:02x}")).collect();
            proptest::prop_assert_eq!(key(&raw), Ok(text));
        }

        #[test]
        fn no_path_panics(raw in ".*") {
            let _ = decode_key(&raw);
            let _ = decode_bucket(&raw);
        }
    }
}
