//! Parses and decodes a request's query string, once per request. Its size is limited, and ambiguous repeated parameters are
//! refused.

use super::error::{ErrorCode, S3Error};
use super::names;
use super::percent;
use super::sub_resource::is_known;

/// The maximum length of a request's path and query, before decoding. It leaves room for a fully percent-encoded key of 1,024
/// bytes, plus a presigned signature with a session token.
pub const URI_BYTES_MAX: usize = 16 * 1024;

/// The maximum number of parameters in a query.
pub const PARAMETERS_MAX: usize = 128;

/// The query parameter of UntagResource that names a tag to remove. It may be repeated.
pub const TAG_KEYS: &str = "tagKeys";

/// The query parameter of ListenBucketNotification that names an event to report. It may be repeated.
pub const EVENTS: &str = "events";

/// The parameters of Signature Version 2.
const SIGNATURE_FIELDS: [&str; 3] = ["AWSAccessKeyId", "Expires", "Signature"];

/// The decoded parameters of a query.
///
/// Only list parameters (`tagKeys` and `events`) and parameters that S3 ignores may be repeated. Otherwise two parts of the
/// gateway could act on different values of the same parameter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Query {
    parameters: Vec<(String, String)>,
}

impl Query {
    /// Reads the raw query. In it, `+` is a space, as in S3; a plus is sent as `%2B`.
    pub fn parse(raw: &str) -> Result<Self, S3Error> {
        Self::parse_repeating(raw, |name| {
            let is_ignored = !is_known(name, true) && !SIGNATURE_FIELDS.contains(&name);
            is_ignored || [TAG_KEYS, EVENTS].contains(&name)
        })
    }

    /// Parses the query of an API other than S3. Only the parameters named in `lists` may be repeated.
    pub fn parse_with_lists(raw: &str, lists: &[&str]) -> Result<Self, S3Error> {
        Self::parse_repeating(raw, |name| lists.contains(&name))
    }

    fn parse_repeating(raw: &str, may_repeat: impl Fn(&str) -> bool) -> Result<Self, S3Error> {
        if raw.len() > URI_BYTES_MAX {
            return Err(ErrorCode::URITooLong.into());
        }

        let mut parameters: Vec<(String, String)> = Vec::new();
        for piece in raw.split('&').filter(|piece| !piece.is_empty()) {
            if parameters.len() == PARAMETERS_MAX {
                return Err(S3Error::with_message(
                    ErrorCode::InvalidArgument,
                    "The request has too many query parameters",
                ));
            }

            let (name, value) = piece.split_once('=').unwrap_or((piece, ""));
            let name = decode(name)?;
            if parameters.iter().any(|(known, _)| *known == name) && !may_repeat(&name) {
                return Err(S3Error::invalid_argument(
                    "Conflicting query string parameters: a parameter was given more than once",
                    "ResourceType",
                    name,
                ));
            }
            let value = decode_value(&name, value)?;
            parameters.push((name, value));
        }
        Ok(Self { parameters })
    }

    /// Returns the value of a parameter, or `None` if it is absent. A parameter without `=`, as in `?acl`, has an empty value.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.parameters
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, value)| value.as_str())
    }

    /// The value of an optional parameter; an empty one counts as absent.
    pub fn get_non_empty(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    /// Whether the parameter is there at all.
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Every parameter, in the order sent.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.parameters
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

fn decode(raw: &str) -> Result<String, S3Error> {
    names::decode_text(&raw.replace('+', "%20"))
}

/// Decodes a parameter's value. Fails with `InvalidURI` for broken percent-encoding, and with `InvalidArgument` if the result is
/// not UTF-8.
fn decode_value(name: &str, raw: &str) -> Result<String, S3Error> {
    match percent::decode(raw.as_bytes(), true).map(String::from_utf8) {
        Some(Err(error)) => Err(S3Error::invalid_argument(
            "The value of a query parameter must be UTF-8.",
            name,
            String::from_utf8_lossy(error.as_bytes()),
        )),
        Some(Ok(text)) => Ok(text),
        None => Err(S3Error::new(ErrorCode::InvalidURI).with_extra("URI", raw)),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn code(raw: &str) -> ErrorCode {
        Query::parse(raw).unwrap_err().code
    }

    #[test]
    fn parameters_are_decoded_once_and_plus_is_a_space() {
        let query = Query::parse("acl&prefix=a+b%2Bc%252e&x=&&=y&k=a=b").unwrap();
        assert_eq!(query.get("acl"), Some(""));
        assert_eq!(query.get("prefix"), Some("a b+c%2e"));
        assert_eq!(query.get("x"), Some(""));
        assert_eq!(query.get(""), Some("y"));
        assert_eq!(query.get("k"), Some("a=b"));
        assert_eq!(query.get("PREFIX"), None);
    }

    #[test]
    fn row_180_a_parameter_twice_is_refused() {
        assert_eq!(code("uploadId=a&uploadId=b"), ErrorCode::InvalidArgument);
        assert_eq!(code("acl&acl"), ErrorCode::InvalidArgument);
        assert_eq!(code("prefix=a&pre%66ix=b"), ErrorCode::InvalidArgument);
    }

    #[test]
    fn bad_encodings_are_refused() {
        for raw in ["prefix=%", "prefix=%zz", "%4=x", "%ff=x"] {
            assert_eq!(code(raw), ErrorCode::InvalidURI, "{raw}");
        }
        for raw in ["marker=%ff", "prefix=%C0%AF"] {
            assert_eq!(code(raw), ErrorCode::InvalidArgument, "{raw}");
        }
    }

    #[test]
    fn row_171_a_long_query_is_refused() {
        assert_eq!(code(&"a".repeat(64 * 1024)), ErrorCode::URITooLong);
        let many: String = (0..129).map(|n| format!("a{n}&")).collect();
        assert_eq!(code(&many), ErrorCode::InvalidArgument);
    }

    proptest::proptest! {
        #[test]
        fn no_query_panics(raw in ".*") {
            let _ = Query::parse(&raw);
        }
    }
}
