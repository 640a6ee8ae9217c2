//! Where a page of a listing begins: the one place that interprets markers and tokens.

use ringfort_s3::error::S3Error;
use ringfort_wire::message::After;

/// Returns the position after a listing marker. If the marker is a common prefix or lies under one, all keys under that prefix
/// are skipped, as on S3.
pub fn after_marker(marker: &str, prefix: &str, delimiter: Option<&str>) -> After {
    match folded(marker, prefix, delimiter) {
        _ if marker.is_empty() => After::Start,
        Some(folded) => After::Prefix(folded.to_owned()),
        None => After::Key(marker.to_owned()),
    }
}

/// Returns the position at which ListObjectsV2 continues after its `start-after` key.
///
/// This differs from `after_marker` for a key under a common prefix. Take the keys `a/b` and `a/c`, with the delimiter `/`.
/// Starting after the key `a/b` lists the prefix `a/`, whereas the marker `a/b` skips that prefix.
pub fn after_key(key: &str, prefix: &str, delimiter: Option<&str>) -> After {
    match after_marker(key, prefix, delimiter) {
        After::Prefix(folded) if folded != key => After::Key(key.to_owned()),
        after => after,
    }
}

/// Returns the common prefix that a listing shows in place of this key, if any.
fn folded<'a>(key: &'a str, prefix: &str, delimiter: Option<&str>) -> Option<&'a str> {
    let delimiter = delimiter?;
    let at = key.strip_prefix(prefix)?.find(delimiter)?;
    key.get(..prefix.len() + at + delimiter.len())
}

const KEY: u8 = b'k';
const AT: u8 = b'a';
const PREFIX: u8 = b'p';

/// Encodes a listing position as the payload of a continuation token.
pub fn to_payload(after: &After) -> Vec<u8> {
    let (tag, text) = match after {
        After::Prefix(text) => (PREFIX, text.as_str()),
        After::Key(text) => (KEY, text.as_str()),
        After::At(text) => (AT, text.as_str()),
        After::Start => (KEY, ""),
    };
    [&[tag], text.as_bytes()].concat()
}

/// Decodes the payload of a continuation token. Fails with `InvalidArgument` if it is malformed.
pub fn from_payload(payload: Vec<u8>) -> Result<After, S3Error> {
    let refused = || {
        S3Error::invalid_argument(
            "The continuation token provided is incorrect",
            "continuation-token",
            "",
        )
    };
    let text = String::from_utf8(payload).map_err(|_| refused())?;
    match text.split_at_checked(1) {
        Some(("k", "")) => Ok(After::Start),
        Some(("k", key)) => Ok(After::Key(key.to_owned())),
        Some(("a", text)) => Ok(After::At(text.to_owned())),
        Some(("p", prefix)) => Ok(After::Prefix(prefix.to_owned())),
        _ => Err(refused()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_marker_at_or_under_a_folded_prefix_skips_what_was_folded() {
        let skips = |text: &str| After::Prefix(text.to_owned());
        let key = |text: &str| After::Key(text.to_owned());
        for (marker, prefix, delimiter, after, after_as_key) in [
            ("", "", Some("/"), After::Start, After::Start),
            ("a/", "", Some("/"), skips("a/"), skips("a/")),
            ("a/", "", None, key("a/"), key("a/")),
            ("a/b", "", Some("/"), skips("a/"), key("a/b")),
            ("a/b/", "a/", Some("/"), skips("a/b/"), skips("a/b/")),
            ("a/", "a/", Some("/"), key("a/"), key("a/")),
            ("a/b/c/", "a/", Some("/"), skips("a/b/"), key("a/b/c/")),
            ("b/c", "a/", Some("/"), key("b/c"), key("b/c")),
            ("aXYb", "", Some("XY"), skips("aXY"), key("aXYb")),
        ] {
            assert_eq!(after_marker(marker, prefix, delimiter), after, "{marker}");
            assert_eq!(
                after_key(marker, prefix, delimiter),
                after_as_key,
                "{marker}"
            );
        }
    }

    #[test]
    fn a_position_reads_back_from_a_token() {
        for after in [
            After::Start,
            After::Key("a\u{e9}".to_owned()),
            After::At("b".to_owned()),
            After::Prefix("a/".to_owned()),
        ] {
            assert_eq!(from_payload(to_payload(&after)).unwrap(), after);
        }
        for bad in [&b""[..], b"x", b"\xff", b"pa\xff"] {
            assert!(from_payload(bad.to_vec()).is_err());
        }
    }
}
