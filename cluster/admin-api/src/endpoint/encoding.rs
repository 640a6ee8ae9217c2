//! Turns the parts of an endpoint into the request that the client sends.

use super::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde_json::{Map, Value};

/// All but the unreserved characters (RFC 3986, 2.3).
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// A request, without its host and its credentials.
pub struct EncodedRequest {
    pub(crate) method: http::Method,
    pub(crate) path_and_query: String,
    pub(crate) body: Vec<u8>,
}

impl EncodedRequest {
    /// A request without a query or a body. The path is already percent-encoded.
    pub fn new(method: Method, path: String) -> Self {
        Self {
            method: match method {
                Method::GET => http::Method::GET,
                Method::PUT => http::Method::PUT,
                Method::POST => http::Method::POST,
                Method::DELETE => http::Method::DELETE,
            },
            path_and_query: path,
            body: Vec::new(),
        }
    }

    /// Adds the fields of a struct as the query, except those that are `None`.
    ///
    /// # Errors
    /// The value is no struct.
    pub fn with_query<T: Serialize>(self, query: &T) -> serde_json::Result<Self> {
        self.with_fields(serde_json::to_value(query)?)
    }

    fn with_fields(mut self, query: Value) -> serde_json::Result<Self> {
        let fields: Map<String, Value> = serde_json::from_value(query)?;
        let mut separator = '?';
        for (name, value) in fields {
            let text = match value {
                Value::Null => continue,
                Value::String(text) => text,
                other => other.to_string(),
            };
            self.path_and_query += &format!("{separator}{name}={}", segment(&text));
            separator = '&';
        }
        Ok(self)
    }

    /// Adds a JSON body.
    ///
    /// # Errors
    /// The value has no form in JSON.
    pub fn with_body<T: Serialize>(mut self, body: &T) -> serde_json::Result<Self> {
        self.body = serde_json::to_vec(body)?;
        Ok(self)
    }
}

/// A path segment or a value of a query, percent-encoded.
pub fn segment(text: &str) -> String {
    match text {
        // These would name the folder or its parent.
        "." | ".." => text.replace('.', "%2E"),
        _ => utf8_percent_encode(text, ESCAPED).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_one_segment() {
        assert_eq!(segment("a/../b?c"), "a%2F..%2Fb%3Fc");
        assert_eq!(segment(".."), "%2E%2E");
        assert_eq!(segment("AKIA-1_2.3~"), "AKIA-1_2.3~");
        assert_eq!(segment("é %"), "%C3%A9%20%25");
    }
}
