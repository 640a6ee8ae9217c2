//! Parses the query for signature verification, and writes it in canonical form: encoded again, and sorted.
//!
//! `+` is a space here, as in every form encoding. The parameters are interpreted in `route`.

use super::scope::Service;
use crate::error::{ErrorCode, S3Error};
use crate::percent::{decode, encoded};

/// The parameters of a request line, decoded, in the order sent.
pub(super) struct Query(Vec<(Vec<u8>, Vec<u8>)>, ValueOrder);

/// The order in which the values of a repeated query parameter appear in the signed text.
#[derive(Clone, Copy)]
enum ValueOrder {
    Sorted,
    AsSent,
}

const SIGNATURE: &[u8] = b"X-Amz-Signature";

impl Query {
    /// Reads a raw query.
    ///
    /// # Errors
    /// `InvalidURI` for broken percent encoding.
    pub(super) fn parse(raw: &str) -> Result<Self, S3Error> {
        let pairs = raw
            .split('&')
            .filter(|pair| !pair.is_empty())
            .map(|pair| {
                let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
                Some((
                    decode(name.as_bytes(), true)?,
                    decode(value.as_bytes(), true)?,
                ))
            })
            .collect::<Option<_>>();
        pairs
            .map(|pairs| Self(pairs, ValueOrder::Sorted))
            .ok_or_else(|| S3Error::new(ErrorCode::InvalidURI))
    }

    /// The first value of a parameter.
    pub(super) fn get(&self, name: &str) -> Option<&[u8]> {
        self.0
            .iter()
            .find(|(n, _)| n == name.as_bytes())
            .map(|(_, v)| v.as_slice())
    }

    /// The first value of a parameter, matching its name case-insensitively.
    pub(super) fn get_in_any_case(&self, name: &str) -> Option<&[u8]> {
        self.0
            .iter()
            .find(|(n, _)| n.eq_ignore_ascii_case(name.as_bytes()))
            .map(|(_, v)| v.as_slice())
    }

    /// Returns the first value of a parameter, or `None` if it is absent or not UTF-8.
    pub(super) fn get_text(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.get(name)?).ok()
    }

    /// Whether any parameter that begins with `X-Amz-`, in any case, appears twice.
    pub(super) fn has_repeated_amz_parameter(&self) -> bool {
        let mut names: Vec<Vec<u8>> = self
            .0
            .iter()
            .map(|(name, _)| name.to_ascii_lowercase())
            .filter(|name| name.starts_with(b"x-amz-"))
            .collect();
        names.sort_unstable();
        names.windows(2).any(|pair| pair[0] == pair[1])
    }

    /// Returns a clone of the query that keeps the values of a repeated parameter in the order sent when the signature is
    /// computed. AWS's clients sort those values, but MinIO's do not.
    ///
    /// This applies only to MinIO's admin API and to requests that listen for events. Returns `None` for all others.
    pub(super) fn with_unsorted_lists(&self, service: Service) -> Option<Self> {
        let has_lists = service == Service::MinioAdmin || self.get(crate::query::EVENTS).is_some();
        has_lists.then(|| Self(self.0.clone(), ValueOrder::AsSent))
    }

    /// Returns the canonical query string: all parameters except the signature, percent-encoded and then sorted.
    pub(super) fn canonical(&self) -> String {
        let mut pairs: Vec<(String, String)> = self
            .0
            .iter()
            .filter(|(name, _)| name != SIGNATURE)
            .map(|(name, value)| (encoded(name), encoded(value)))
            .collect();
        match self.1 {
            ValueOrder::Sorted => pairs.sort_unstable(),
            ValueOrder::AsSent => pairs.sort_by(|one, other| one.0.cmp(&other.0)),
        }
        let mut canonical = String::new();
        for (name, value) in &pairs {
            if !canonical.is_empty() {
                canonical.push('&');
            }
            canonical.push_str(name);
            canonical.push('=');
            canonical.push_str(value);
        }
        canonical
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn every_parameter_is_canonical_and_sorted_by_its_encoded_form() {
        let query = Query::parse("b=2&a&c=x+y%2F&&b=1&X-Amz-Signature=ff&=e").unwrap();
        assert_eq!(query.canonical(), "=e&a=&b=1&b=2&c=x%20y%2F");
        // Parameters are sorted after encoding, so `%C3` comes before `a`.
        assert_eq!(
            Query::parse("a=1&\u{e9}=2").unwrap().canonical(),
            "%C3%A9=2&a=1"
        );
    }

    #[test]
    fn repeated_amz_parameters_are_seen_in_any_case() {
        assert!(
            Query::parse("X-Amz-Expires=1&x-amz-expires=2")
                .unwrap()
                .has_repeated_amz_parameter()
        );
        assert!(
            !Query::parse("a=1&a=2&X-Amz-Expires=1")
                .unwrap()
                .has_repeated_amz_parameter()
        );
    }

    #[test]
    fn broken_percent_encoding_is_an_invalid_uri() {
        assert_eq!(
            Query::parse("a=%Z").err().unwrap().code,
            ErrorCode::InvalidURI
        );
    }
}
