//! Kinds of request that a store can refuse while it serves the others, as it does for a key with too few rights.

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use std::time::{Duration, UNIX_EPOCH};

/// What a store refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// Listings of a bucket's objects or versions.
    Listings,
    /// HEAD and GET of objects.
    Reads,
    /// Reading a bucket's settings.
    Settings,
    /// Every request, as after the key was revoked.
    Everything,
}

impl Denial {
    /// All of them.
    pub const ALL: [Self; 4] = [
        Self::Listings,
        Self::Reads,
        Self::Settings,
        Self::Everything,
    ];

    /// Whether it refuses a request in path style.
    #[must_use]
    pub fn covers<B>(self, request: &Request<B>) -> bool {
        let uri = request.uri();
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        let is_of_object = uri.path().trim_matches('/').contains('/');
        let mut parameters = uri.query().unwrap_or_default().split(['&', '=']);
        let is_listing = parameters.any(|it| matches!(it, "list-type" | "versions"));
        match self {
            Self::Listings => is_read && !is_of_object && is_listing,
            Self::Reads => is_read && is_of_object,
            Self::Settings => is_read && !is_of_object && !is_listing,
            Self::Everything => true,
        }
    }
}

/// The answer to a request that is refused.
#[must_use]
pub fn access_denied() -> Response<Bytes> {
    error(403, "AccessDenied", "No")
}

/// An S3 error.
#[must_use]
pub fn error(status: u16, code: &str, message: &str) -> Response<Bytes> {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    respond(status, body.into())
}

/// Dates an answer. A gateway whose clock is wrong corrects its signatures by that date.
pub(super) fn set_date(headers: &mut HeaderMap, now_ms: u64) {
    let date = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(now_ms));
    headers.insert("date", date.parse().expect("a date is ASCII"));
}

pub(super) fn respond(status: u16, body: Bytes) -> Response<Bytes> {
    let length = body.len();
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::from_u16(status).expect("a status has three digits");
    let headers = response.headers_mut();
    headers.insert("content-length", length.into());
    response
}
