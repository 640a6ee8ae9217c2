//! The two dialects of S3. A request's dialect is decided once, when it arrives.
//!
//! Promises: it affects only how documents are read and written. Any client can claim any dialect, so rights and the names of
//! objects never depend on it.

use http::HeaderMap;
use http::header::USER_AGENT;

/// Whose conventions a client or a notification rule follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Amazon S3's.
    Aws,
    /// MinIO's.
    Minio,
}

impl Dialect {
    /// The dialect of a request. `mc` and all of MinIO's SDKs begin their name alike, the older ones as `Minio`.
    #[must_use]
    pub fn of(headers: &HeaderMap) -> Self {
        const START: &[u8] = b"MinIO (";
        let agent = headers.get(USER_AGENT);
        match agent.and_then(|it| it.as_bytes().get(..START.len())) {
            Some(start) if start.eq_ignore_ascii_case(START) => Self::Minio,
            _ => Self::Aws,
        }
    }
}
