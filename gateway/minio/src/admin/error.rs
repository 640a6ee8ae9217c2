//! Errors with MinIO's codes. Terraform's provider also recognises missing things by their message, so those are fixed too.

use super::Reply;
use ringfort_access::people::SignInError;
use ringfort_catalog::failure::{OperationError, refusal};
use ringfort_catalog::{CatalogError, IdentityError, IdentityKind};
use ringfort_s3::error::S3Error;
use serde_json::json;

/// Why a call was refused, or has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminError {
    pub status: u16,
    /// The code that clients act on.
    pub code: &'static str,
    /// The reason, for people.
    pub message: String,
}

impl AdminError {
    pub(super) fn new(status: u16, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
        }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(400, "XMinioAdminInvalidArgument", message)
    }

    pub(super) fn denied(message: impl Into<String>) -> Self {
        Self::new(403, "AccessDenied", message)
    }

    pub(super) fn not_implemented(message: impl Into<String>) -> Self {
        Self::new(501, "NotImplemented", message)
    }

    pub(super) fn malformed_policy(why: &str) -> Self {
        let message = format!("The policy is not valid: {why}");
        Self::new(400, "XMinioMalformedIAMPolicy", message)
    }

    /// It does not say whose the key is: that may be another account.
    pub(super) fn id_taken() -> Self {
        let message = "Another access key already has this id";
        Self::new(403, "XMinioInvalidIAMCredentials", message)
    }

    pub(super) fn service_account_taken() -> Self {
        Self::new(
            400,
            "XMinioIAMServiceAccountNotAllowed",
            Self::id_taken().message,
        )
    }

    pub(super) fn no_such(kind: IdentityKind) -> Self {
        let code = match kind {
            IdentityKind::Group => "XMinioAdminNoSuchGroup",
            IdentityKind::User | IdentityKind::Role => "XMinioAdminNoSuchUser",
        };
        let message = format!("The specified {} does not exist.", kind.name());
        Self::new(404, code, message)
    }

    pub(super) fn no_such_policy() -> Self {
        let message = "The canned policy does not exist.";
        Self::new(404, "XMinioAdminNoSuchPolicy", message)
    }

    pub(super) fn no_such_service_account() -> Self {
        let message =
            "The specified service account is not found (Specified service account does not exist)";
        Self::new(404, "XMinioInvalidIAMCredentials", message)
    }

    /// The answer that reports it.
    pub fn reply(&self, request_id: &str) -> Reply {
        let document = json!({"Code": self.code, "Message": self.message, "RequestId": request_id});
        Reply {
            status: self.status,
            ..Reply::json(&document)
        }
    }
}

impl From<S3Error> for AdminError {
    fn from(error: S3Error) -> Self {
        Self::new(error.status(), error.code.as_str(), error.message)
    }
}

impl From<CatalogError> for AdminError {
    fn from(error: CatalogError) -> Self {
        match error {
            CatalogError::Invalid(message) => Self::invalid(message),
            CatalogError::KeyExists => Self::id_taken(),
            CatalogError::NoSuchKey => Self::no_such_service_account(),
            other => refusal(&OperationError::from(other)).into(),
        }
    }
}

impl From<IdentityError> for AdminError {
    fn from(error: IdentityError) -> Self {
        match error {
            IdentityError::Catalog(error) => error.into(),
            IdentityError::MalformedPolicy(why) => Self::malformed_policy(&why),
            IdentityError::DeleteConflict(why) => Self::new(400, "XMinioIAMPolicyInUse", why),
            IdentityError::NoSuchEntity(why)
            | IdentityError::AlreadyExists(why)
            | IdentityError::LimitExceeded(why)
            | IdentityError::Invalid(why) => Self::invalid(why),
        }
    }
}

impl From<SignInError> for AdminError {
    fn from(error: SignInError) -> Self {
        match error {
            SignInError::Off(why) => Self::new(501, "XMinioLDAPNotEnabled", why),
            SignInError::Identity(error) => error.into(),
            SignInError::Directory(cause) => {
                tracing::warn!(error = %cause, "cannot ask the directory");
                let message = "The directory cannot be used now; see the gateway's log";
                Self::new(500, "InternalError", message)
            }
            refusal => Self::denied(refusal.to_string()),
        }
    }
}
