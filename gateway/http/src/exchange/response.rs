//! The response that an operation returns for an S3 request.

use super::keep_alive::KeepAliveBody;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue};
use ringfort_coordinator::BodyStream;

/// A response to an S3 request.
pub(crate) type Response = http::Response<ResponseBody>;

/// The body of a response. Its length is known up front, except for a document that is still being produced.
#[derive(Default)]
pub(crate) enum ResponseBody {
    /// Nothing.
    #[default]
    Empty,
    /// These bytes.
    Full(Bytes),
    /// A fixed number of bytes from a stream.
    Stream {
        /// The bytes.
        stream: BodyStream,
        /// The number of bytes still to send.
        left: u64,
    },
    /// An XML document that is still being produced. Whitespace keeps the connection alive until it is ready.
    Lasting(KeepAliveBody),
    /// A stream of lines that continues for as long as the client listens.
    Endless(BoxStream<'static, Bytes>),
}

impl ResponseBody {
    /// How many bytes remain, if known.
    pub(crate) fn len(&self) -> Option<u64> {
        match self {
            Self::Empty => Some(0),
            Self::Full(bytes) => Some(bytes.len() as u64),
            Self::Stream { left, .. } => Some(*left),
            Self::Lasting(_) | Self::Endless(_) => None,
        }
    }

    /// Whether no bytes remain.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == Some(0)
    }
}

/// Builds a response without a body.
pub(crate) fn empty(status: StatusCode) -> Response {
    let mut response = Response::new(ResponseBody::Empty);
    *response.status_mut() = status;
    response
}

/// Builds a 200 response with an XML document.
pub(crate) fn xml(document: String) -> Response {
    let mut response = Response::new(ResponseBody::Full(document.into()));
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    response
}
