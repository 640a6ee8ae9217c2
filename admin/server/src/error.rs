//! An error of the admin API: status, code, sentence.

use axum::Json;
use axum::extract::{FromRequest, Request};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use ringfort_admin_api::message::Problem;
use ringfort_admin_api::step::{Step, advised};
use ringfort_catalog::{CatalogError, DefinitionError};
use ringfort_coordinator::WriteError;
use serde::de::DeserializeOwned;

#[derive(Debug)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    code: &'static str,
    pub(crate) message: String,
    steps: Vec<Step>,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
            steps: Vec::new(),
        }
    }

    /// Adds what to do, also to the message.
    #[must_use]
    pub(crate) fn with_steps(mut self, steps: Vec<Step>) -> Self {
        self.message = advised(&self.message, &steps);
        self.steps.extend(steps);
        self
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "Invalid", message)
    }

    pub(crate) fn unauthenticated(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "Unauthorised", message)
    }

    pub(crate) fn access_denied(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "AccessDenied", message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "Unavailable", message)
    }

    pub(crate) fn conflict(code: &'static str, message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, code, message)
    }

    pub(crate) fn not_found(code: &'static str, message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, code, message)
    }

    pub(crate) fn refused(message: impl Into<String>) -> Self {
        Self::conflict("Refused", message)
    }

    pub(crate) fn failed(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "Failed", message)
    }

    pub(crate) fn outcome_unknown(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "OutcomeUnknown", message)
    }

    pub(crate) fn timed_out() -> Self {
        Self::outcome_unknown("the request took too long: check its effect before you repeat it")
    }

    pub(crate) fn unauthorised() -> Self {
        Self::unauthenticated(
            "the admin token is missing or wrong: give --admin-token, or RINGFORT_ADMIN_TOKEN",
        )
    }

    pub(crate) fn not_formed() -> Self {
        Self::unavailable("the cluster has not formed yet")
    }

    pub(crate) fn no_part_in_recovery() -> Self {
        Self::refused(
            "this process has no vote on the layout: ask a remaining storage node (--admin-endpoint is its --admin-listen)",
        )
    }

    pub(crate) fn no_such_route() -> Self {
        Self::not_found(
            "NoSuchRoute",
            "the admin API has no such route: is the client of another release?",
        )
    }

    pub(crate) fn method_not_allowed() -> Self {
        Self::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "MethodNotAllowed",
            "the route does not support this method",
        )
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let problem = Problem {
            code: self.code.to_owned(),
            message: self.message,
            steps: self.steps,
        };
        let mut response = (self.status, Json(problem)).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            // RFC 9110, 11.6.1: a 401 names the scheme that would be accepted.
            response.headers_mut().insert(
                header::WWW_AUTHENTICATE,
                header::HeaderValue::from_static("Bearer"),
            );
        }
        response
    }
}

impl From<CatalogError> for ApiError {
    fn from(error: CatalogError) -> Self {
        let (status, code) = match &error {
            CatalogError::NoSuchBucket => (StatusCode::NOT_FOUND, "NoSuchBucket"),
            CatalogError::NoSuchKey => (StatusCode::NOT_FOUND, "NoSuchKey"),
            CatalogError::KeyExists => (StatusCode::CONFLICT, "KeyExists"),
            CatalogError::BucketNotEmpty => (StatusCode::CONFLICT, "BucketNotEmpty"),
            CatalogError::InvalidState(_)
            | CatalogError::ListIsShared
            | CatalogError::ListsDoNotCount => (StatusCode::CONFLICT, "InvalidBucketState"),
            CatalogError::Invalid(_) => (StatusCode::BAD_REQUEST, "Invalid"),
            CatalogError::Record { .. } => (StatusCode::INTERNAL_SERVER_ERROR, "Corrupt"),
            CatalogError::Write(WriteError::OutcomeUnknown(_)) => {
                (StatusCode::SERVICE_UNAVAILABLE, "OutcomeUnknown")
            }
            CatalogError::Read(_)
            | CatalogError::Write(_)
            | CatalogError::Busy
            | CatalogError::Kms(_) => (StatusCode::SERVICE_UNAVAILABLE, "Unavailable"),
        };
        if status.is_server_error() {
            tracing::warn!(%error, "an admin request failed");
        }
        Self::new(status, code, error.to_string())
    }
}

/// The codes of remotes and tiers. Of these, only a tier is ever `InUse`.
impl From<DefinitionError> for ApiError {
    fn from(error: DefinitionError) -> Self {
        let (status, code) = match error {
            DefinitionError::Catalog(error) => return error.into(),
            DefinitionError::Invalid(_) | DefinitionError::Exists(..) => {
                (StatusCode::BAD_REQUEST, "Invalid")
            }
            DefinitionError::NotFound(..) | DefinitionError::NotAllowed(_) => {
                (StatusCode::NOT_FOUND, "NotFound")
            }
            DefinitionError::InUse(_) => (StatusCode::CONFLICT, "TierInUse"),
            DefinitionError::ProbeFailed(_) => (StatusCode::FAILED_DEPENDENCY, "RemoteFailed"),
        };
        Self::new(status, code, error.to_string())
    }
}

/// How many bytes the body of a route's request can have.
#[derive(Clone, Copy)]
pub(crate) struct BodyLimit(pub(crate) usize);

impl ApiError {
    /// The refusal of a body that axum has rejected with this status and text.
    pub(crate) fn bad_body(status: StatusCode, text: String, limit: Option<BodyLimit>) -> Self {
        let message = match limit {
            Some(BodyLimit(bytes)) if status == StatusCode::PAYLOAD_TOO_LARGE => {
                format!("the request is too large: its body can have at most {bytes} bytes")
            }
            _ => text,
        };
        Self::new(status, "Malformed", message)
    }
}

/// A JSON body; a bad one is refused as a [`Problem`].
pub(crate) struct JsonBody<T>(pub(crate) T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Self, ApiError> {
        let limit = request.extensions().get().copied();
        match Json::<T>::from_request(request, state).await {
            Ok(Json(body)) => Ok(Self(body)),
            Err(rejection) => Err(ApiError::bad_body(
                rejection.status(),
                rejection.body_text(),
                limit,
            )),
        }
    }
}
