//! One kept-alive HTTP/1.1 connection that sends signed requests, one after the other.
//!
//! A connection that the server closed, or that an error or a caller's impatience left in doubt, is made anew at the
//! next request; the request itself is never repeated, so that every failure is seen. The time of a signature is handed
//! in, and so is the way to the server: a test may have both simulated.

use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::io;

use bytes::Bytes;
use futures_util::stream;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, HOST, HeaderName};
use http::response::Parts;
use http::{Method, Request};
use http_body_util::{BodyExt, StreamBody, combinators::BoxBody};
use hyper::body::Frame;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use time::OffsetDateTime;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::payload::{self, Payload};
use crate::sign::{EMPTY_PAYLOAD, Signer, UNSIGNED_PAYLOAD, Unsigned};

const AMZ_DATE: HeaderName = HeaderName::from_static("x-amz-date");
const CONTENT_SHA256: HeaderName = HeaderName::from_static("x-amz-content-sha256");

type Body = BoxBody<Bytes, Infallible>;

/// The way to a server.
pub trait Connect: Send + Sync {
    /// A connection's bytes.
    type Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    /// The `Host` that requests name.
    fn host(&self) -> String;

    /// Opens a connection.
    fn connect(&self) -> impl Future<Output = io::Result<Self::Stream>> + Send;
}

/// TCP to an address of the form `host:port`.
#[derive(Clone, Debug)]
pub struct Tcp(pub String);

impl Connect for Tcp {
    type Stream = TcpStream;

    fn host(&self) -> String {
        self.0.clone()
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(&self.0).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }
}

/// What to send.
#[derive(Debug, Clone)]
pub struct Call<'a> {
    /// The method.
    pub method: Method,
    /// As [`encode::path`](crate::encode::path) makes it.
    pub path: &'a str,
    /// As [`encode::query`](crate::encode::query) makes it.
    pub query: &'a str,
    /// Beside those that every request has. Names in lower case, each once; those of S3's own are signed.
    pub headers: &'a [(&'a str, &'a str)],
    /// The body.
    pub pieces: Vec<Bytes>,
}

impl<'a> Call<'a> {
    /// A request without a query, headers of its own, or a body.
    #[must_use]
    pub fn new(method: Method, path: &'a str) -> Self {
        Self {
            method,
            path,
            query: "",
            headers: &[],
            pieces: Vec::new(),
        }
    }
}

/// Why there is no answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// Not a byte of the request has left.
    NotSent(String),
    /// It may have arrived, and been carried out.
    InDoubt(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::NotSent(why) | Self::InDoubt(why)) = self;
        f.write_str(why)
    }
}

/// A connection, open or not.
pub struct Connection<C> {
    connect: C,
    signer: Signer,
    is_payload_signed: bool,
    /// The form of a PUT's body, if it differs from that of other requests.
    upload: Option<Payload>,
    sender: Option<SendRequest<Body>>,
}

impl<C: Connect> Connection<C> {
    /// Opens nothing yet. `is_payload_signed`: the SHA-256 of every body is signed, not only of empty ones.
    pub fn new(connect: C, signer: Signer, is_payload_signed: bool) -> Self {
        Self {
            connect,
            signer,
            is_payload_signed,
            upload: None,
            sender: None,
        }
    }

    /// Sends the body of every PUT in this form.
    pub fn upload_as(&mut self, payload: Payload) {
        self.upload = Some(payload);
    }

    /// Sends, and reads the whole answer.
    ///
    /// # Errors
    /// There was no answer, or not all of it.
    pub async fn send(
        &mut self,
        call: Call<'_>,
        now: OffsetDateTime,
    ) -> Result<(Parts, Bytes), Failure> {
        let mut pieces = Vec::new();
        let head = self.send_to(call, now, |_, it| pieces.push(it)).await?;
        Ok((head, joined(pieces)))
    }

    /// Sends, and hands over the body of the answer piece by piece, each with the answer's head.
    ///
    /// # Errors
    /// There was no answer, or not all of it.
    pub async fn send_to(
        &mut self,
        call: Call<'_>,
        now: OffsetDateTime,
        mut take: impl FnMut(&Parts, Bytes) + Send,
    ) -> Result<Parts, Failure> {
        let request = self.request(call, now).map_err(Failure::NotSent)?;
        // Whoever stops waiting drops the sender, and with it the connection.
        let mut sender = self.connected().await.map_err(Failure::NotSent)?;
        let in_doubt = |what: &str, error| Failure::InDoubt(format!("{what}: {error}"));
        let response = sender
            .send_request(request)
            .await
            .map_err(|error| in_doubt("sending", error))?;
        let (head, mut body) = response.into_parts();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| in_doubt("reading", error))?;
            if let Ok(data) = frame.into_data() {
                take(&head, data);
            }
        }
        self.sender = Some(sender);
        Ok(head)
    }

    fn request(&mut self, call: Call<'_>, now: OffsetDateTime) -> Result<Request<Body>, String> {
        let length = payload::length(&call.pieces);
        let form = match self.upload {
            Some(form) if call.method == Method::PUT && length > 0 => form,
            _ if self.is_payload_signed => Payload::Signed,
            _ => Payload::Unsigned,
        };
        let payload_hash = match form {
            _ if length == 0 => EMPTY_PAYLOAD.to_owned(),
            Payload::Unsigned => UNSIGNED_PAYLOAD.to_owned(),
            Payload::Signed => payload::sha256_of(&call.pieces),
            Payload::SignedChunks => "STREAMING-AWS4-HMAC-SHA256-PAYLOAD".to_owned(),
            Payload::Trailer => "STREAMING-UNSIGNED-PAYLOAD-TRAILER".to_owned(),
        };

        let (mut headers, mut pieces) = (call.headers.to_vec(), call.pieces);
        let decoded_length = length.to_string();
        if matches!(form, Payload::SignedChunks | Payload::Trailer) {
            headers.push(("content-encoding", "aws-chunked"));
            headers.push(("x-amz-decoded-content-length", &decoded_length));
        }
        if form == Payload::Trailer {
            let at = headers
                .iter()
                .position(|it| it.0.starts_with("x-amz-checksum-"));
            let checksum = headers.remove(at.ok_or("a trailer needs a checksum header")?);
            headers.push(("x-amz-trailer", checksum.0));
            pieces = payload::with_trailer(&pieces, checksum);
        }

        let host = self.connect.host();
        let unsigned = Unsigned {
            method: call.method.as_str(),
            host: &host,
            path: call.path,
            query: call.query,
            headers: &headers,
            payload_hash: &payload_hash,
        };
        let signed = self.signer.sign(&unsigned, now);
        if form == Payload::SignedChunks {
            let sign = self.signer.chunk_signer(signed.signature, now);
            pieces = payload::signed_chunks(&pieces, sign);
        }

        let uri = if call.query.is_empty() {
            call.path.to_owned()
        } else {
            format!("{}?{}", call.path, call.query)
        };
        let mut request = Request::builder()
            .method(call.method)
            .uri(uri)
            .header(HOST, host)
            .header(AMZ_DATE, signed.amz_date)
            .header(CONTENT_SHA256, payload_hash)
            .header(AUTHORIZATION, signed.authorization);
        if form != Payload::Trailer {
            request = request.header(CONTENT_LENGTH, payload::length(&pieces));
        }
        for (name, value) in headers {
            request = request.header(name, value.as_bytes());
        }
        let frames = pieces.into_iter().map(|piece| Ok(Frame::data(piece)));
        request
            .body(StreamBody::new(stream::iter(frames)).boxed())
            .map_err(|e| format!("making a request: {e}"))
    }

    async fn connected(&mut self) -> Result<SendRequest<Body>, String> {
        if let Some(mut sender) = self.sender.take()
            && sender.ready().await.is_ok()
        {
            return Ok(sender);
        }
        let stream = self
            .connect
            .connect()
            .await
            .map_err(|e| format!("connecting to {}: {e}", self.connect.host()))?;
        let (sender, connection) = handshake(TokioIo::new(stream))
            .await
            .map_err(|e| format!("handshake: {e}"))?;
        // Ends when the sender is dropped or the server closes; its error shows at the next request.
        tokio::spawn(connection);
        Ok(sender)
    }
}

/// Joins the pieces of a body, without a copy if there is only one.
#[must_use]
pub fn joined(mut pieces: Vec<Bytes>) -> Bytes {
    match pieces.len() {
        0 | 1 => pieces.pop().unwrap_or_default(),
        _ => pieces.concat().into(),
    }
}
