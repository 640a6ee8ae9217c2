//! Why a call failed.

/// Stands in for the code that the answer to a HEAD lacks.
pub(crate) const DELETE_MARKER: &str = "DeleteMarker";

/// Why a call failed. The texts are for an operator, and contain no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    /// The settings must change.
    #[error("{0}")]
    Config(String),
    /// The retries are used up. A later call may succeed.
    #[error("the remote store is unavailable: {0}")]
    Unavailable(String),
    /// The store said no.
    #[error("the remote store answered {status} {code}: {message}")]
    Refused {
        /// The HTTP status.
        status: u16,
        /// S3's error code, or the name of the status if the response has no body.
        code: String,
        /// The store's own words.
        message: String,
    },
    /// The object must be read again from its start.
    #[error("the object changed while it was being read")]
    Changed,
    /// The response is not what S3 specifies.
    #[error("unexpected response from the remote store: {0}")]
    Protocol(String),
}

impl RemoteError {
    /// Whether the bucket, key or version does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: 404, .. })
    }

    /// Whether a HEAD has found a delete marker. Not every store tells.
    pub fn is_delete_marker(&self) -> bool {
        matches!(self, Self::Refused { status: 404, code, .. } if code == DELETE_MARKER)
    }

    /// Whether the store lacks the operation.
    pub fn is_not_implemented(&self) -> bool {
        matches!(self, Self::Refused { status, code, .. } if matches!(status, 405 | 501) || code.ends_with("NotImplemented"))
    }

    /// Whether the store says that it does not know this header, as opposed to its value.
    pub(crate) fn is_unsupported_header(&self, name: &str) -> bool {
        matches!(self, Self::Refused { message, .. }
            if message.contains(name) && (self.is_not_implemented() || message.starts_with("Unsupported header")))
    }

    /// Whether a setting is missing, as opposed to the bucket or object that would have it.
    pub(crate) fn is_unset(&self) -> bool {
        let Self::Refused { code, message, .. } = self else {
            return false;
        };
        match code.as_str() {
            "NoSuchBucket" | "NoSuchKey" | "NoSuchVersion" => false,
            "NoSuchObjectLockConfiguration" => true,
            "InvalidRequest" => message.replace(' ', "").contains("missingObjectLock"),
            _ => self.is_not_found() || self.is_not_implemented(),
        }
    }

    pub(crate) fn protocol(why: impl Into<String>) -> Self {
        Self::Protocol(why.into())
    }
}
