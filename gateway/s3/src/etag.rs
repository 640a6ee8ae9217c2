//! Computes and formats entity tags (ETags), and parses them from conditional headers such as `If-Match`.
//!
//! An ETag is the MD5 of the body, in hex. For a multipart object, it is the MD5 of the parts' MD5s, followed by `-` and the
//! number of parts (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_Object.html>). ETags are stored and compared without
//! quotes. The `condition` module decides how a match affects a request.

use md5::{Digest as _, Md5};

/// An entity tag without its quotes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, derive_more::Display)]
pub struct ETag(String);

impl ETag {
    /// Returns the ETag of a part, or of an object that was not uploaded in parts.
    pub fn from_md5(md5: [u8; 16]) -> Self {
        Self(hex::encode(md5))
    }

    /// Computes the ETag of a multipart object from the MD5s of its parts, which must be in order.
    pub fn multipart(part_md5s: &[[u8; 16]]) -> Self {
        let md5 = Md5::digest(part_md5s.as_flattened());
        Self(format!("{}-{}", hex::encode(md5), part_md5s.len()))
    }

    /// Creates an ETag from stored text or from a client's XML. Removes surrounding white space and quotes.
    pub fn from_text(text: &str) -> Self {
        Self(unquote(text.trim()).to_owned())
    }

    /// The tag without quotes.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The tag in quotes, as headers and XML carry it.
    pub fn quoted(&self) -> String {
        ["\"", self.as_str(), "\""].concat()
    }

    /// Decodes the ETag as an MD5. Returns `None` unless it is exactly 32 hex digits. A multipart object's ETag gives `None`,
    /// because it has a suffix such as `-3`.
    pub fn to_md5(&self) -> Option<[u8; 16]> {
        let mut md5 = [0; 16];
        hex::decode_to_slice(&self.0, &mut md5).ok()?;
        Some(md5)
    }
}

/// The value of an `If-Match` or `If-None-Match` header (RFC 9110, 13.1). S3 also accepts a tag without quotes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ETagMatch {
    /// `*`: any object that exists.
    Any,
    /// An object with any of these ETags.
    OneOf(Vec<NamedTag>),
}

/// One ETag in an `If-Match` or `If-None-Match` list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedTag {
    /// Whether the ETag had the prefix `W/`. A weak ETag never matches in a strong comparison.
    pub is_weak: bool,
    /// The tag.
    pub tag: ETag,
}

impl ETagMatch {
    /// Parses the value of `If-Match` or `If-None-Match`. This never fails: malformed text becomes ETags that match no object,
    /// which is safer than dropping the condition.
    pub fn parse(value: &[u8]) -> Self {
        let text = String::from_utf8_lossy(value);
        let mut rest = text.trim();
        if matches!(rest, "*" | "\"*\"") {
            return Self::Any;
        }
        let mut tags = Vec::new();
        while !rest.is_empty() {
            let (named, after) = next_tag(rest);
            tags.extend(named);
            rest = after.trim_start_matches([',', ' ', '\t']);
        }
        Self::OneOf(tags)
    }

    /// Returns whether `current` matches, ignoring weak ETags (`W/"..."`). `If-Match` uses this comparison.
    pub fn matches_strongly(&self, current: &ETag) -> bool {
        match self {
            Self::Any => true,
            Self::OneOf(tags) => tags.iter().any(|t| !t.is_weak && t.tag == *current),
        }
    }

    /// Returns whether `current` matches, counting weak ETags (`W/"..."`) too. `If-None-Match` uses this comparison.
    pub fn matches_weakly(&self, current: &ETag) -> bool {
        match self {
            Self::Any => true,
            Self::OneOf(tags) => tags.iter().any(|t| t.tag == *current),
        }
    }
}

/// Splits the first ETag off a non-empty, comma-separated list, and returns it with the rest of the list. A comma inside quotes
/// is part of the ETag.
fn next_tag(list: &str) -> (Option<NamedTag>, &str) {
    let (is_weak, list) = match list.strip_prefix("W/") {
        Some(rest) => (true, rest),
        None => (false, list),
    };
    let (text, rest) = if let Some(quoted) = list.strip_prefix('"') {
        quoted.split_once('"').unwrap_or((quoted, ""))
    } else {
        let end = list.find(',').unwrap_or(list.len());
        let (text, rest) = list.split_at(end);
        // S3 also accepts a tag with one quote missing.
        let text = text.trim();
        (text.strip_suffix('"').unwrap_or(text), rest)
    };
    let named = (!text.is_empty()).then(|| NamedTag {
        is_weak,
        tag: ETag(text.to_owned()),
    });
    (named, rest)
}

fn unquote(text: &str) -> &str {
    text.strip_prefix('"')
        .and_then(|t| t.strip_suffix('"'))
        .unwrap_or(text)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_tag_is_the_md5_in_hex() {
        let etag = ETag::from_md5(Md5::digest(b"hello").into());
        assert_eq!(etag.as_str(), "5d41402abc4b2a76b9719d911017c592");
        assert_eq!(etag.quoted(), "\"5d41402abc4b2a76b9719d911017c592\"");
        assert_eq!(
            etag.to_md5().unwrap(),
            <[u8; 16]>::from(Md5::digest(b"hello"))
        );
    }

    #[test]
    fn a_multipart_tag_is_the_md5_of_md5s_and_the_count() {
        let md5 = <[u8; 16]>::from(Md5::digest(b"hello"));
        let etag = ETag::multipart(&[md5, md5]);
        let joined = [md5, md5].concat();
        assert_eq!(
            etag.as_str(),
            format!("{}-2", hex::encode(Md5::digest(joined)))
        );
        assert_eq!(etag.to_md5(), None);
    }

    #[test]
    fn quotes_are_not_part_of_a_tag() {
        assert_eq!(ETag::from_text("\"abc-2\""), ETag::from_text(" abc-2 "));
    }

    #[test]
    fn lists_are_read_with_and_without_quotes() {
        let a = ETag::from_text("a");
        let b = ETag::from_text("b,c");
        let list = ETagMatch::parse(b"\"x\", W/\"a\" ,\"b,c\"");
        assert!(!list.matches_strongly(&a) && list.matches_weakly(&a));
        assert!(list.matches_strongly(&b));
        for value in ["x, a", "\"a", "a\""] {
            assert!(ETagMatch::parse(value.as_bytes()).matches_strongly(&a));
        }
        assert!(ETagMatch::parse(b"*").matches_strongly(&a));
        assert!(!ETagMatch::parse(b"").matches_weakly(&a));
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = ETagMatch::parse(&bytes);
            let _ = ETag::from_text(&String::from_utf8_lossy(&bytes)).to_md5();
        }

        #[test]
        fn a_quoted_tag_is_found_in_its_list(tags in proptest::collection::vec("[a-f0-9-]{1,40}", 1..8), pick in any::<proptest::sample::Index>()) {
            let header = tags.iter().map(|t| format!("\"{t}\"")).collect::<Vec<_>>().join(", ");
            let wanted = ETag::from_text(&tags[pick.index(tags.len())]);
            prop_assert!(ETagMatch::parse(header.as_bytes()).matches_strongly(&wanted));
        }
    }
}
