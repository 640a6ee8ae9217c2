//! Errors as query APIs have them (<https://docs.aws.amazon.com/IAM/latest/APIReference/CommonErrors.html>).

use crate::sts::KEY_EXPIRED;
use ringfort_catalog::CatalogError;
use ringfort_catalog::failure::{OperationError, refusal};
use ringfort_s3::error::{ErrorCode, S3Error};
use std::borrow::Cow;

/// Why an action was not done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueryError {
    pub status: u16,
    pub code: &'static str,
    /// For people.
    pub message: Cow<'static, str>,
}

impl QueryError {
    pub fn new(status: u16, code: &'static str, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
        }
    }

    /// A parameter is not what it must be.
    pub fn invalid(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(400, "ValidationError", message)
    }

    /// The requester may not do this.
    pub(crate) fn denied(message: impl Into<Cow<'static, str>>) -> Self {
        Self::new(403, "AccessDenied", message)
    }
}

/// Errors that occur before an action begins, such as a bad signature, have S3's codes. SDKs expect other codes from a query API.
impl From<S3Error> for QueryError {
    fn from(error: S3Error) -> Self {
        let status = error.status();
        match error.code {
            _ if error.message == KEY_EXPIRED => {
                Self::new(403, "InvalidClientTokenId", KEY_EXPIRED)
            }
            ErrorCode::InvalidAccessKeyId | ErrorCode::InvalidToken => Self::new(
                403,
                "InvalidClientTokenId",
                "The security token included in the request is invalid.",
            ),
            ErrorCode::SignatureDoesNotMatch => {
                Self::new(403, "SignatureDoesNotMatch", error.message)
            }
            ErrorCode::RequestTimeTooSkewed => {
                let message = "Signature expired: the request's time is too far from the server's.";
                Self::new(403, "SignatureDoesNotMatch", message)
            }
            ErrorCode::AuthorizationHeaderMalformed | ErrorCode::InvalidArgument => {
                Self::new(400, "IncompleteSignature", error.message)
            }
            ErrorCode::SlowDown => Self::new(503, "ServiceUnavailable", error.message),
            ErrorCode::InternalError => Self::new(500, "ServiceFailure", error.message),
            code => Self::new(status, code.as_str(), error.message),
        }
    }
}

impl From<CatalogError> for QueryError {
    fn from(error: CatalogError) -> Self {
        match error {
            CatalogError::Invalid(message) => Self::invalid(message),
            // Somebody else has deleted it meanwhile.
            gone @ CatalogError::NoSuchKey => Self::new(404, "NoSuchEntity", gone.to_string()),
            other => refusal(&OperationError::from(other)).into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_key_is_no_such_entity() {
        let error = QueryError::from(CatalogError::NoSuchKey);
        assert_eq!((error.status, error.code), (404, "NoSuchEntity"));
    }
}
