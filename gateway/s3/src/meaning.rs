//! Determines a request's operation and normalises its headers: headers sent in the query are added, and empty optional headers
//! are removed. This module does no IO, and does not authenticate.

use super::empty_headers::without_empty_headers;
use super::error::S3Error;
use super::headers::check_section_size;
use super::query::Query;
use super::query_headers::with_query_headers;
use super::route::{RoutedRequest, route};
use http::HeaderMap;
use http::header::HOST;
use http::request::Parts;

/// A request's operation and its effective headers.
#[derive(Clone, Debug)]
pub struct ParsedRequest {
    /// The operation, with its bucket, key and query.
    pub routed: RoutedRequest,
    /// The effective headers: headers in the query string are added, and empty optional headers are removed. `None` means that
    /// the request's own headers can be used as they are.
    pub headers: Option<HeaderMap>,
}

impl ParsedRequest {
    /// Determines a request's operation, and normalises its headers.
    ///
    /// # Errors
    /// S3's error for an invalid or ambiguous request. The caller must check the signature before it sends this error to the
    /// client.
    pub fn of(parts: &Parts, base_domains: &[String]) -> Result<Self, S3Error> {
        let query = Query::parse(parts.uri.query().unwrap_or(""))?;
        let merged = with_query_headers(&parts.headers, &query)?;
        let non_empty = without_empty_headers(merged.as_ref().unwrap_or(&parts.headers));
        let headers = non_empty.or(merged);
        let effective = headers.as_ref().unwrap_or(&parts.headers);
        check_section_size(effective)?;
        let routed = route(
            &parts.method,
            parts.uri.path(),
            parts.uri.query(),
            effective,
            parts.headers.get(HOST).and_then(|host| host.to_str().ok()),
            base_domains,
        )?;
        Ok(Self { routed, headers })
    }
}
