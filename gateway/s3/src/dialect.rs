//! The two dialects of the S3 API: Amazon's and MinIO's. A request's dialect is decided once, when it arrives.
//!
//! The dialect affects only how documents are read and written. Any client can claim any dialect, so permissions and object names
//! never depend on it.

use http::HeaderMap;
use http::header::USER_AGENT;

/// Whose conventions a client or a notification rule follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// The conventions of Amazon S3.
    Aws,
    /// The conventions of MinIO.
    Minio,
}

impl Dialect {
    /// Detects from the `User-Agent` whether a client follows AWS's or MinIO's conventions. `mc` and MinIO's SDKs send a value
    /// that starts with `MinIO (`, or with `Minio (` in older versions.
    pub fn of(headers: &HeaderMap) -> Self {
        const START: &[u8] = b"MinIO (";
        let agent = headers.get(USER_AGENT);
        match agent.and_then(|it| it.as_bytes().get(..START.len())) {
            Some(start) if start.eq_ignore_ascii_case(START) => Self::Minio,
            _ => Self::Aws,
        }
    }
}
