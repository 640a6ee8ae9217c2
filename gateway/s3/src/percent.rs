//! Percent encoding (RFC 3986) for paths, queries and forms, in the strict form that signatures require.

use std::fmt::Write as _;

/// Undoes percent encoding; `None` for a `%` that is not followed by two hex digits.
pub(crate) fn decode(raw: &[u8], plus_is_space: bool) -> Option<Vec<u8>> {
    if memchr::memchr2(b'%', b'+', raw).is_none() {
        return Some(raw.to_vec());
    }
    let mut decoded = Vec::with_capacity(raw.len());
    let mut rest = raw;
    while let Some((&byte, after)) = rest.split_first() {
        rest = after;
        decoded.push(match byte {
            b'%' => {
                let (digits, after) = rest.split_at_checked(2)?;
                rest = after;
                let mut value = [0];
                hex::decode_to_slice(digits, &mut value).ok()?;
                value[0]
            }
            b'+' if plus_is_space => b' ',
            other => other,
        });
    }
    Some(decoded)
}

/// Decodes a name or a value of a form, in which `+` is a space; `None` for a bad `%`, or if the result is not UTF-8.
pub fn decode_form(raw: &str) -> Option<String> {
    String::from_utf8(decode(raw.as_bytes(), true)?).ok()
}

/// Encodes one segment of a path, or one name or value of a query.
pub fn encoded(text: impl AsRef<[u8]>) -> String {
    let mut out = String::with_capacity(text.as_ref().len());
    encode(&mut out, text.as_ref(), false);
    out
}

/// Appends `bytes` to `out`, percent-encoding everything but `A–Z a–z 0–9 - . _ ~`. With `keep_slash`, `/` is not encoded either.
pub fn encode(out: &mut String, bytes: &[u8], keep_slash: bool) {
    for &byte in bytes {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => {
                out.push(char::from(byte))
            }
            b'/' if keep_slash => out.push('/'),
            // Writing to a string cannot fail.
            other => drop(write!(out, "%{other:02X}")),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[track_caller]
    fn check_path(raw: &str, expected: &str) {
        let mut out = String::new();
        encode(&mut out, &decode(raw.as_bytes(), false).unwrap(), true);
        assert_eq!(out, expected);
    }

    #[test]
    fn a_path_is_decoded_once_and_encoded_once() {
        check_path("/b/a+b", "/b/a%2Bb");
        check_path("/b/a%2bb", "/b/a%2Bb");
        check_path("/b/a%20b", "/b/a%20b");
        check_path("/b/a%252e%252e", "/b/a%252e%252e");
        check_path("/b//a/./../x/", "/b//a/./../x/");
        check_path("/b/a%2Fb(1)!*'~", "/b/a/b%281%29%21%2A%27~");
        check_path("/b/\u{e9}", "/b/%C3%A9");
    }

    #[test]
    fn a_percent_without_two_hex_digits_is_no_encoding() {
        for raw in ["%", "%4", "a%ZZ", "%%41", "%4G", "%+1"] {
            assert_eq!(decode(raw.as_bytes(), false), None, "{raw}");
        }
    }

    proptest! {
        #[test]
        fn encoding_is_undone_by_decoding(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            let mut out = String::new();
            encode(&mut out, &bytes, false);
            prop_assert_eq!(decode(out.as_bytes(), true).unwrap(), bytes);
        }

        #[test]
        fn any_bytes_are_decoded_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            let _ = decode(&bytes, true);
        }
    }
}
