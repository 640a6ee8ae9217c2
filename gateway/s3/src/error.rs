//! Defines S3's error responses, which have a code, an HTTP status, a message and sometimes extra XML elements.
//!
//! Only this file knows their wire format. All text is escaped, so the response is always well-formed XML 1.0, and a client
//! cannot inject markup into it.

use super::xml::escape;
use http::HeaderName;
use std::borrow::Cow;

pub use super::error_code::ErrorCode;

/// An S3 error response. No other error type deals with HTTP statuses or XML.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{}: {message}", code.as_str())]
pub struct S3Error {
    /// The S3 error code, which also determines the HTTP status.
    pub code: ErrorCode,
    /// The human-readable message.
    pub message: Cow<'static, str>,
    /// Additional elements inside `<Error>`, such as `Region`, as pairs of name and text. They are written in this order.
    pub extra: Vec<(&'static str, String)>,
    /// Additional response headers, such as the `Allow` that HTTP requires with a 405.
    pub headers: Vec<(HeaderName, String)>,
}

impl S3Error {
    /// An error with the code's default message.
    pub fn new(code: ErrorCode) -> Self {
        Self::with_message(code, code.message())
    }

    /// An error with a custom message.
    pub fn with_message(code: ErrorCode, message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            code,
            message: message.into(),
            extra: Vec::new(),
            headers: Vec::new(),
        }
    }

    /// Returns an `InvalidRequest` error with this message.
    pub fn invalid_request(message: impl Into<Cow<'static, str>>) -> Self {
        Self::with_message(ErrorCode::InvalidRequest, message)
    }

    /// Returns an `AccessDenied` error with this message.
    pub fn access_denied(message: impl Into<Cow<'static, str>>) -> Self {
        Self::with_message(ErrorCode::AccessDenied, message)
    }

    /// Returns a `SlowDown` error, which asks the client to retry. `cause` goes into the message.
    pub fn slow_down(cause: &str) -> Self {
        Self::with_message(ErrorCode::SlowDown, format!("Please try again: {cause}."))
    }

    /// Returns the error for a request that gave up because concurrent changes made it start over too often.
    pub fn kept_changing() -> Self {
        Self::slow_down("the bucket or the object kept changing")
    }

    /// The same error with one more element inside `<Error>`.
    #[must_use]
    pub fn with_extra(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.extra.push((name, value.into()));
        self
    }

    /// The same error with one more header.
    #[must_use]
    pub fn with_header(mut self, name: HeaderName, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Returns an `InvalidArgument` error that includes the argument's name and value, as S3 does.
    pub fn invalid_argument(
        message: impl Into<Cow<'static, str>>,
        name: impl Into<String>,
        value: impl Into<String>,
    ) -> Self {
        Self::with_message(ErrorCode::InvalidArgument, message)
            .with_extra("ArgumentName", name)
            .with_extra("ArgumentValue", value)
    }

    /// The HTTP status of the response.
    pub const fn status(&self) -> u16 {
        self.code.status()
    }

    /// Whether the response may carry a body at all: a 304 must not (RFC 9110, 15.4.5).
    pub const fn has_body(&self) -> bool {
        !matches!(self.code, ErrorCode::NotModified)
    }

    /// Returns the error as an XML document. `resource` is the request's path.
    pub fn to_xml(&self, resource: &str, request_id: &str, host_id: &str) -> String {
        let mut xml = String::with_capacity(256 + resource.len());
        xml.push_str("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error>");
        element(&mut xml, "Code", self.code.as_str());
        element(&mut xml, "Message", &self.message);
        for (name, text) in &self.extra {
            element(&mut xml, name, text);
        }
        element(&mut xml, "Resource", resource);
        element(&mut xml, "RequestId", request_id);
        element(&mut xml, "HostId", host_id);
        xml.push_str("</Error>");
        xml
    }
}

fn element(xml: &mut String, name: &str, text: &str) {
    xml.push('<');
    xml.push_str(name);
    xml.push('>');
    escape::push_text(xml, text);
    xml.push_str("</");
    xml.push_str(name);
    xml.push('>');
}

impl From<ErrorCode> for S3Error {
    fn from(code: ErrorCode) -> Self {
        Self::new(code)
    }
}

impl std::error::Error for S3Error {}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use quick_xml::Reader;
    use quick_xml::events::Event;

    fn assert_well_formed(xml: &str) {
        let mut reader = Reader::from_str(xml);
        loop {
            match reader.read_event() {
                Ok(Event::Eof) => return,
                Ok(_) => {}
                Err(error) => panic!("{error} in {xml}"),
            }
        }
    }

    #[test]
    fn an_error_is_the_document_that_s3_writes() {
        let xml = S3Error::new(ErrorCode::NoSuchKey)
            .with_extra("Key", "a<b")
            .to_xml("/bucket/a<b", "R1", "H1");
        assert_eq!(
            xml,
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>NoSuchKey</Code>\
             <Message>The specified key does not exist.</Message><Key>a&lt;b</Key>\
             <Resource>/bucket/a&lt;b</Resource><RequestId>R1</RequestId><HostId>H1</HostId></Error>"
        );
    }

    #[test]
    fn row_71_markup_and_forbidden_characters_in_a_resource_stay_text() {
        let hostile =
            "/b/</Resource><script>&\"'\u{0}\u{1}\u{b}\u{1f}\u{7f}\u{fffe}\u{ffff}\r\n\t]]>";
        let xml = S3Error::new(ErrorCode::NoSuchKey).to_xml(hostile, hostile, hostile);
        assert_well_formed(&xml);
        assert!(!xml.contains("<script"));
        assert!(xml.chars().all(escape::is_xml_char));
    }

    #[test]
    fn every_code_has_an_error_status_and_a_sentence() {
        for code in ErrorCode::ALL {
            assert!((304..=599).contains(&code.status()), "{code:?}");
            assert!(!code.message().is_empty(), "{code:?}");
            assert_well_formed(&S3Error::new(*code).to_xml("/", "r", "h"));
        }
    }

    #[test]
    fn only_outages_and_missing_features_answer_5xx() {
        let five: Vec<_> = ErrorCode::ALL
            .iter()
            .filter(|c| c.status() >= 500)
            .collect();
        assert_eq!(
            five,
            [
                &ErrorCode::InternalError,
                &ErrorCode::NotImplemented,
                &ErrorCode::ServiceUnavailable,
                &ErrorCode::SlowDown
            ]
        );
    }
}
