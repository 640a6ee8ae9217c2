//! Tags of objects and buckets: what S3 accepts as a tag
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/object-tagging.html>).

use super::error::{ErrorCode, S3Error};
use super::percent::decode_form;
use http::HeaderMap;
use ringfort_types::labels::Tags;

/// The header that holds the tags of a new object, encoded like a URL query.
pub const TAGGING: &str = "x-amz-tagging";
const DIRECTIVE: &str = "x-amz-tagging-directive";

/// The maximum length of a tag's key. S3 counts in UTF-16 code units.
const KEY_MAX: usize = 128;
const VALUE_MAX: usize = 256;

/// What the tags belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaggedResource {
    /// An object, which may have 10 tags.
    Object,
    /// A bucket, which may have 50 tags.
    Bucket,
}

/// Validates the tags that a client sent, and sorts them.
///
/// # Errors
/// `BadRequest` if there are too many, `InvalidTag` if one is invalid or a key is repeated.
pub fn to_set(tagged: TaggedResource, mut tags: Tags) -> Result<Tags, S3Error> {
    let (count_max, too_many, reserved) = match tagged {
        TaggedResource::Object => (
            10,
            "Object tags cannot be greater than 10",
            "Your TagKey cannot be prefixed with aws:",
        ),
        TaggedResource::Bucket => (
            50,
            "Bucket tag count cannot be greater than 50",
            "System tags cannot be added/updated by requester",
        ),
    };
    if tags.len() > count_max {
        return Err(S3Error::with_message(ErrorCode::BadRequest, too_many));
    }

    for (key, value) in &tags {
        let is_reserved = key
            .get(..4)
            .is_some_and(|start| start.eq_ignore_ascii_case("aws:"));
        if key.is_empty() || !is_text(key, KEY_MAX) {
            return Err(invalid("The TagKey you have provided is invalid", key));
        }
        if is_reserved {
            return Err(invalid(reserved, key));
        }
        if !is_text(value, VALUE_MAX) {
            let refused = invalid("The TagValue you have provided is invalid", key);
            return Err(refused.with_extra("TagValue", value));
        }
    }

    tags.sort();
    match tags.windows(2).find(|two| two[0].0 == two[1].0) {
        Some(two) => Err(invalid(
            "Cannot provide multiple Tags with the same key",
            &two[0].0,
        )),
        None => Ok(tags),
    }
}

fn invalid(message: &'static str, key: &str) -> S3Error {
    S3Error::with_message(ErrorCode::InvalidTag, message).with_extra("TagKey", key)
}

/// Returns whether `text` is valid in a tag. It may have up to `units_max` UTF-16 code units of letters, numbers and spaces in
/// any script, and a few symbols.
fn is_text(text: &str, units_max: usize) -> bool {
    let is_allowed = |c: char| {
        c.is_alphanumeric() || c.is_whitespace() && !c.is_control() || "_.:/=+-@".contains(c)
    };
    text.encode_utf16().count() <= units_max && text.chars().all(is_allowed)
}

/// Parses the tags for a new object from `x-amz-tagging`.
///
/// # Errors
/// `InvalidArgument` if the header does not have the form `a=1&b=2`, or repeats a key. Also the errors of [`to_set`].
pub fn from_headers(headers: &HeaderMap) -> Result<Tags, S3Error> {
    let Some(value) = headers.get(TAGGING) else {
        return Ok(Tags::new());
    };
    let refused = || {
        S3Error::invalid_argument(
            "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters without tag name \
             duplicates.",
            TAGGING,
            String::from_utf8_lossy(value.as_bytes()),
        )
    };

    let text = value.to_str().map_err(|_| refused())?;
    let mut tags = Tags::new();
    for parameter in text.split('&').filter(|parameter| !parameter.is_empty()) {
        let (key, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        // A second `=` most likely means several tags with the wrong separator, as in `a=1,b=2`.
        if value.contains('=') {
            return Err(refused());
        }
        let key = decode_form(key).filter(|key| !key.is_empty());
        let (key, value) = key.zip(decode_form(value)).ok_or_else(refused)?;
        if tags.iter().any(|(known, _)| *known == key) {
            return Err(refused());
        }
        tags.push((key, value));
    }

    to_set(TaggedResource::Object, tags)
}

/// Returns whether CopyObject gives the new object the source's tags, which is the default, rather than the tags in the request.
///
/// # Errors
/// `InvalidArgument` if `x-amz-tagging-directive` is neither `COPY` nor `REPLACE`.
pub fn are_copied(headers: &HeaderMap) -> Result<bool, S3Error> {
    match headers.get(DIRECTIVE).map(|value| value.as_bytes()) {
        None | Some(b"COPY") => Ok(true),
        Some(b"REPLACE") => Ok(false),
        Some(other) => Err(S3Error::invalid_argument(
            "Unknown tagging directive.",
            DIRECTIVE,
            String::from_utf8_lossy(other),
        )),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn tags(pairs: &[(&str, &str)]) -> Tags {
        let pairs = pairs.iter();
        pairs
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
            .collect()
    }

    fn header(value: &str) -> Result<Tags, ErrorCode> {
        let mut headers = HeaderMap::new();
        headers.insert(TAGGING, value.as_bytes().try_into().unwrap());
        from_headers(&headers).map_err(|error| error.code)
    }

    #[test]
    fn a_set_is_sorted_and_has_each_key_once() {
        let set = |pairs: &[(&str, &str)]| {
            to_set(TaggedResource::Object, tags(pairs)).map_err(|error| error.code)
        };
        assert_eq!(
            set(&[("b", ""), ("a", "2")]),
            Ok(tags(&[("a", "2"), ("b", "")]))
        );
        assert_eq!(
            set(&[("a", "1"), ("b", ""), ("a", "2")]),
            Err(ErrorCode::InvalidTag)
        );
        // Tag keys are case-sensitive.
        assert!(set(&[("a", "1"), ("A", "1")]).is_ok());
    }

    #[test]
    fn a_tag_has_s3s_limits() {
        let check = |key: &str, value: &str| {
            let set = to_set(TaggedResource::Object, tags(&[(key, value)]));
            set.map(drop).map_err(|error| error.code)
        };
        let long = |c: &str, count| c.repeat(count);

        for (key, value) in [
            ("+ -=._:/@", "+ -=._:/@"),
            ("\u{e9}\u{4e2d}7", ""),
            (&long("\u{e9}", 128), &long("v", 256)),
            (&long("\u{20000}", 64), ""),
            ("some:aws:thing", "aws:"),
        ] {
            assert_eq!(check(key, value), Ok(()), "{key}={value}");
        }

        for (key, value) in [
            ("", "v"),
            (&long("k", 129), ""),
            (&long("\u{20000}", 65), ""),
            ("k", &long("v", 257)),
            ("k&", ""),
            ("k", "a\nb"),
            ("k", "a,b"),
            ("aws:k", ""),
            ("AWS:k", ""),
        ] {
            assert_eq!(
                check(key, value),
                Err(ErrorCode::InvalidTag),
                "{key}={value}"
            );
        }
    }

    #[test]
    fn an_object_has_ten_tags_and_a_bucket_fifty() {
        for (tagged, max) in [(TaggedResource::Object, 10), (TaggedResource::Bucket, 50)] {
            let many = |count: usize| -> Tags {
                (0..count)
                    .map(|n| (format!("k{n}"), String::new()))
                    .collect()
            };
            assert!(to_set(tagged, many(max)).is_ok());
            let refused = to_set(tagged, many(max + 1)).unwrap_err();
            assert_eq!(refused.code, ErrorCode::BadRequest);
        }
    }

    #[test]
    fn a_header_is_a_list_of_parameters() {
        assert_eq!(from_headers(&HeaderMap::new()).unwrap(), []);
        assert_eq!(
            header("foo=bar&bar"),
            Ok(tags(&[("bar", ""), ("foo", "bar")]))
        );
        assert_eq!(header("&a+b=%C3%A9&"), Ok(tags(&[("a b", "\u{e9}")])));
        assert_eq!(header("&"), Ok(Tags::new()));
        for odd in [
            "=", "=v", "a=1&a=2", "a=1,b=2", "a=%zz", "a=%ff", "\u{e9}=1",
        ] {
            assert_eq!(header(odd), Err(ErrorCode::InvalidArgument), "{odd}");
        }
        assert_eq!(header("a=%26"), Err(ErrorCode::InvalidTag));
    }

    #[test]
    fn a_copy_has_its_sources_tags_unless_it_is_told_others() {
        let said = |value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(DIRECTIVE, value.parse().unwrap());
            are_copied(&headers).map_err(|error| error.code)
        };
        assert!(are_copied(&HeaderMap::new()).unwrap());
        assert_eq!(said("COPY"), Ok(true));
        assert_eq!(said("REPLACE"), Ok(false));
        assert_eq!(said("replace"), Err(ErrorCode::InvalidArgument));
    }
}
