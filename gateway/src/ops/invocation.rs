//! Recognises an SDK's retry of the same invocation (DESIGN 4.8).
//!
//! SDKs send the same `amz-sdk-invocation-id` with each try of one call. It counts only together with everything that
//! the request asks: a client that reuses an id must not be told of another request's success. Without the header
//! there is no digest, and a retry is a new request.

use super::RequestContext;
use ringfort_catalog::Bucket;
use ringfort_s3::condition::WriteCondition;
use ringfort_types::id::{InvocationDigest, ObjectKey};
use ringfort_types::manifest::Extensions;

const HEADER: &str = "amz-sdk-invocation-id";
const ID_BYTES_MAX: usize = 256;

/// Collects what a request asks.
pub(super) struct Invocation(Option<blake3::Hasher>);

impl Invocation {
    /// Begins with who asks, for what, and where.
    pub(super) fn of(call: &RequestContext, bucket: &Bucket, key: &ObjectKey) -> Self {
        Self::begin(call, bucket).with(key.as_bytes())
    }

    /// Covers the whole request except what changes with each try. Matches tries that run concurrently.
    pub(super) fn of_request(call: &RequestContext, bucket: &Bucket, document: &[u8]) -> Self {
        let headers = call.headers().iter();
        let mut asked: Vec<(&str, &[u8])> = headers
            .map(|(name, value)| (name.as_str(), value.as_bytes()))
            .filter(|(name, _)| is_asked(name))
            .collect();
        asked.sort_unstable();
        let begun = Self::begin(call, bucket)
            .with(call.key.as_ref().map_or("", |key| &key.id).as_bytes())
            .with(call.parts.uri.to_string().as_bytes())
            .with(document);
        asked.into_iter().fold(begun, |digest, (name, value)| {
            digest.with(name.as_bytes()).with(value)
        })
    }

    fn begin(call: &RequestContext, bucket: &Bucket) -> Self {
        let id = call.headers().get(HEADER).map(http::HeaderValue::as_bytes);
        let Some(id) = id.filter(|id| !id.is_empty() && id.len() <= ID_BYTES_MAX) else {
            return Self(None);
        };
        Self(Some(blake3::Hasher::new()))
            .with(id)
            .with(call.account().as_bytes())
            .with(call.routed.operation.name().as_bytes())
            .with(&bucket.reference.id.0)
    }

    /// Adds a field, prefixed with its length so that field boundaries are unambiguous.
    pub(super) fn with(mut self, field: &[u8]) -> Self {
        if let Some(hasher) = &mut self.0 {
            hasher.update(&(field.len() as u64).to_le_bytes());
            hasher.update(field);
        }
        self
    }

    pub(super) fn with_condition(self, condition: &WriteCondition) -> Self {
        if self.0.is_none() {
            return self;
        }
        self.with(format!("{condition:?}").as_bytes())
    }

    pub(super) fn with_pairs(mut self, pairs: &[(String, String)]) -> Self {
        for (name, value) in pairs {
            self = self.with(name.as_bytes()).with(value.as_bytes());
        }
        // Ends the list, so that the next field is not read as one of its pairs.
        self.with(&[])
    }

    /// Must be the last field. Without labels, the digest matches that of a release that predates labels.
    pub(super) fn with_labels(self, labels: &Extensions) -> Self {
        labels.iter().fold(self, |digest, (tag, bytes)| {
            digest.with(&tag.to_le_bytes()).with(bytes)
        })
    }

    pub(super) fn digest(self) -> Option<InvocationDigest> {
        let hash = self.0?.finalize();
        let mut digest = [0; 16];
        digest.copy_from_slice(&hash.as_bytes()[..16]);
        Some(digest)
    }
}

/// Whether a header says what is requested, rather than when, by which route, or in which try.
fn is_asked(name: &str) -> bool {
    const PER_TRY: [&str; 3] = ["x-amz-date", "x-amz-security-token", "x-amz-user-agent"];
    let is_of_s3 = name.starts_with("x-amz-") && !PER_TRY.contains(&name);
    is_of_s3
        || name.starts_with("if-")
        || name.starts_with("content-")
        || ["cache-control", "expires"].contains(&name)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn begun() -> Invocation {
        Invocation(Some(blake3::Hasher::new()))
    }

    #[test]
    fn every_field_and_every_border_counts() {
        let digest = begun().with(b"ab").with(b"c").digest();
        assert!(digest.is_some());
        assert_eq!(digest, begun().with(b"ab").with(b"c").digest());
        assert_ne!(digest, begun().with(b"a").with(b"bc").digest());
        assert_ne!(
            digest,
            begun().with_condition(&WriteCondition::IfAbsent).digest()
        );
        let condition = WriteCondition::if_match("x");
        assert_ne!(
            begun().with_condition(&condition).digest(),
            begun().with_condition(&WriteCondition::None).digest()
        );
    }

    #[test]
    fn a_later_try_asks_for_the_same() {
        for same in ["x-amz-copy-source", "if-match", "content-type", "expires"] {
            assert!(is_asked(same), "{same}");
        }
        for new in [
            "x-amz-date",
            "authorization",
            "amz-sdk-request",
            "x-request-id",
        ] {
            assert!(!is_asked(new), "{new}");
        }
    }

    #[test]
    fn without_an_id_there_is_no_digest() {
        assert_eq!(Invocation(None).with(b"a").digest(), None);
    }
}
