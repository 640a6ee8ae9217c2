//! Finds where one request ends and the next begins: a strict check of HTTP/1.1 framing, before any parser sees a byte.
//!
//! HTTP libraries accept input that a proxy in front may interpret differently (bare line feeds, two Hosts, two lengths, a length
//! with chunked encoding), and each is a way to smuggle a request. Whatever passes here is unambiguous. A request's head (its
//! request line and headers) is forwarded whole or not at all. Body bytes are counted and forwarded as they arrive.
//!
//! This module does no IO and reads no clock. It follows RFC 9112. The row numbers in test names refer to
//! `compat-tests/hostile/README.md`.

use bytes::{Buf as _, Bytes, BytesMut};
use http::header::ALLOW;
use memchr::memmem::Finder;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::query::URI_BYTES_MAX;
use std::sync::LazyLock;

/// The size limit for the raw header section: names, values and line endings. S3's limit of 8 KB applies after parsing; this is a
/// little higher, to allow for whitespace.
const SECTION_BYTES_MAX: usize = 10 * 1024;
/// The size limit for the request line: method, URI and version.
const LINE_BYTES_MAX: usize = URI_BYTES_MAX + 32;
/// The size limit for a whole request head.
const HEAD_BYTES_MAX: usize = LINE_BYTES_MAX + 1 + SECTION_BYTES_MAX;
/// The most header lines in a request.
pub(super) const HEADERS_MAX: usize = 250;
/// The size limit for the trailers of a chunked body.
const TRAILER_BYTES_MAX: usize = 8 * 1024;
/// The size limit for the line before a chunk: 15 digits and a line ending.
const CHUNK_LINE_BYTES_MAX: usize = 17;

/// Finds the empty line that ends a head.
static HEAD_END: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"\r\n\r\n"));

/// What comes next on the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FramingState {
    Head,
    /// A body of known length. Holds the number of bytes that remain.
    Body(u64),
    ChunkState(ChunkState),
    /// The head was refused; nothing more is read.
    Refused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChunkState {
    SizeLine,
    Data(u64),
    /// The line ending after the data.
    DataEnd,
    Trailer,
}

/// Why the connection cannot continue.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FramingError {
    /// A request's head is refused. The client gets this error, and then the connection closes.
    Head {
        error: S3Error,
        is_head_request: bool,
    },
    /// The current request's body cannot be parsed.
    Body(&'static str),
}

/// Checks the HTTP framing of the bytes that arrive on one connection.
#[derive(Debug)]
pub(super) struct FramingValidator {
    next: FramingState,
    /// An incomplete head, or an incomplete line of chunk framing.
    pending: BytesMut,
    /// How much of the pending head has already been searched for its end.
    scanned: usize,
    trailer_bytes: usize,
}

impl Default for FramingValidator {
    fn default() -> Self {
        Self {
            next: FramingState::Head,
            pending: BytesMut::new(),
            scanned: 0,
            trailer_bytes: 0,
        }
    }
}

impl FramingValidator {
    /// Whether the connection is between requests, so that closing it loses no partly received request.
    pub(super) fn is_idle(&self) -> bool {
        self.next == FramingState::Head && self.pending.is_empty()
    }

    /// Whether a part of a request's head (its request line and headers) has arrived, but not all of it.
    pub(super) fn is_in_head(&self) -> bool {
        self.next == FramingState::Head && !self.pending.is_empty()
    }

    /// How many bytes of a body of known length, or of the current chunk's data, are still to come.
    pub(super) fn body_left(&self) -> u64 {
        match self.next {
            FramingState::Body(left) | FramingState::ChunkState(ChunkState::Data(left)) => left,
            FramingState::Head | FramingState::ChunkState(_) | FramingState::Refused => 0,
        }
    }

    /// Accounts for bytes of [`Self::body_left`], which may bypass [`Self::push`].
    pub(super) fn pass(&mut self, bytes: u64) {
        self.next = match (self.next, self.body_left().saturating_sub(bytes)) {
            (FramingState::Body(_), 0) => FramingState::Head,
            (FramingState::Body(_), left) => FramingState::Body(left),
            (FramingState::ChunkState(ChunkState::Data(_)), 0) => {
                FramingState::ChunkState(ChunkState::DataEnd)
            }
            (FramingState::ChunkState(ChunkState::Data(_)), left) => {
                FramingState::ChunkState(ChunkState::Data(left))
            }
            (other, _) => other,
        };
    }

    /// Refuses the pending request, and ignores all further input. Returns whether its method is HEAD, in which case the error
    /// response must have no body.
    pub(super) fn refuse(&mut self) -> bool {
        self.next = FramingState::Refused;
        std::mem::take(&mut self.pending).starts_with(b"HEAD ")
    }

    /// Consumes `input`, and appends to `out` the bytes that may be forwarded.
    pub(super) fn push(
        &mut self,
        mut input: &[u8],
        out: &mut BytesMut,
    ) -> Result<(), FramingError> {
        while !input.is_empty() {
            match self.next {
                FramingState::Head => self.push_head(&mut input, out)?,
                FramingState::Body(left) => self.pass(take(&mut input, left, out)),
                FramingState::ChunkState(chunk) => self
                    .push_chunk(chunk, &mut input, out)
                    .map_err(FramingError::Body)?,
                FramingState::Refused => return Ok(()),
            }
        }
        Ok(())
    }

    fn push_head(&mut self, input: &mut &[u8], out: &mut BytesMut) -> Result<(), FramingError> {
        let before = self.pending.len();
        // Take just enough input for the largest allowed head. The rest is checked after this head has been forwarded.
        let taken = input.len().min((HEAD_BYTES_MAX + 1).saturating_sub(before));
        self.pending.extend_from_slice(&input[..taken]);
        // Old clients send empty lines before the request line (RFC 9112, 2.2).
        let mut dropped = 0;
        while self.pending.starts_with(b"\r\n") {
            self.pending.advance(2);
            dropped += 2;
        }

        let start = if dropped > 0 {
            0
        } else {
            self.scanned.saturating_sub(3)
        };
        let end = HEAD_END
            .find(&self.pending[start..])
            .map(|at| start + at + 4);
        let checked = match end {
            Some(end) => check_head(&self.pending[..end]).map(|next| Some((end, next))),
            None => check_partial(&self.pending).map(|()| None),
        };

        match checked {
            Err(error) => {
                let is_head_request = self.refuse();
                Err(FramingError::Head {
                    error,
                    is_head_request,
                })
            }
            Ok(None) => {
                self.scanned = self.pending.len();
                input.advance(taken);
                Ok(())
            }
            Ok(Some((end, next))) => {
                out.extend_from_slice(&self.pending[..end]);
                // Consume only the input that belongs to the head.
                input.advance(dropped + end - before);
                self.pending.clear();
                self.scanned = 0;
                self.next = next;
                Ok(())
            }
        }
    }

    fn push_chunk(
        &mut self,
        chunk: ChunkState,
        input: &mut &[u8],
        out: &mut BytesMut,
    ) -> Result<(), &'static str> {
        let next = match chunk {
            ChunkState::Data(left) => {
                self.pass(take(input, left, out));
                return Ok(());
            }
            ChunkState::SizeLine => match self.line(input, CHUNK_LINE_BYTES_MAX, out)? {
                None => return Ok(()),
                Some(line) => match chunk_size(&line)? {
                    0 => {
                        self.trailer_bytes = 0;
                        ChunkState::Trailer
                    }
                    size => ChunkState::Data(size),
                },
            },
            ChunkState::DataEnd => match self.line(input, 2, out)? {
                None => return Ok(()),
                Some(line) if line.is_empty() => ChunkState::SizeLine,
                Some(_) => return Err("a chunk is longer than its declared size"),
            },
            ChunkState::Trailer => match self.line(input, TRAILER_BYTES_MAX, out)? {
                None => return Ok(()),
                Some(line) if line.is_empty() => {
                    self.next = FramingState::Head;
                    return Ok(());
                }
                Some(line) => {
                    self.trailer_bytes += line.len();
                    if self.trailer_bytes > TRAILER_BYTES_MAX {
                        return Err("the trailer is too long");
                    }
                    check_header_line(&line).map_err(|_| "a trailer line is malformed")?;
                    ChunkState::Trailer
                }
            },
        };

        self.next = FramingState::ChunkState(next);
        Ok(())
    }

    /// Returns the next line without its ending, or `None` if it is incomplete. A complete line is also forwarded to `out`.
    fn line(
        &mut self,
        input: &mut &[u8],
        bytes_max: usize,
        out: &mut BytesMut,
    ) -> Result<Option<Bytes>, &'static str> {
        let end = memchr::memchr(b'\n', input);
        let taken = end.map_or(input.len(), |at| at + 1);
        self.pending.extend_from_slice(&input[..taken]);
        input.advance(taken);
        if self.pending.len() > bytes_max {
            return Err("a line of the chunked body is too long");
        }
        if end.is_none() {
            return Ok(None);
        }

        let line = self.pending.split().freeze();
        let content = line
            .strip_suffix(b"\r\n")
            .ok_or("a line ends in a bare line feed")?;
        if content.contains(&b'\r') {
            return Err("a line holds a bare carriage return");
        }
        out.extend_from_slice(&line);
        Ok(Some(line.slice(..content.len())))
    }
}

fn take(input: &mut &[u8], left: u64, out: &mut BytesMut) -> u64 {
    let count = usize::try_from(left).unwrap_or(usize::MAX).min(input.len());
    out.extend_from_slice(&input[..count]);
    input.advance(count);
    count as u64
}

/// Parses a chunk's size. Extensions are refused: S3 has no use for them, and parsers may disagree about them.
fn chunk_size(line: &[u8]) -> Result<u64, &'static str> {
    if line.is_empty() || line.len() > 15 || !line.iter().all(u8::is_ascii_hexdigit) {
        return Err("a chunk's size is malformed");
    }
    std::str::from_utf8(line)
        .ok()
        .and_then(|text| u64::from_str_radix(text, 16).ok())
        .ok_or("a chunk's size is malformed")
}

fn bad_request(message: &'static str) -> S3Error {
    S3Error::with_message(ErrorCode::BadRequest, message)
}

fn section_too_large() -> S3Error {
    S3Error::new(ErrorCode::RequestHeaderSectionTooLarge).with_extra("MaxSizeAllowed", "8192")
}

/// Checks whether an incomplete head can still turn out valid.
fn check_partial(head: &[u8]) -> Result<(), S3Error> {
    let line_end = memchr::memchr(b'\n', head);
    if line_end.unwrap_or(head.len()) > LINE_BYTES_MAX {
        return Err(ErrorCode::URITooLong.into());
    }
    let Some(line_end) = line_end else {
        return Ok(());
    };
    if head.len() - line_end > SECTION_BYTES_MAX {
        return Err(section_too_large());
    }
    // Refuse a bare line feed at once. Such a client never sends the CRLF pair that ends a head, and would wait forever.
    match memchr::memchr_iter(b'\n', head).any(|at| at == 0 || head[at - 1] != b'\r') {
        true => Err(bad_request(
            "A line of the request ends in a bare line feed.",
        )),
        false => Ok(()),
    }
}

/// Checks a complete request head, and returns what to expect next on the connection: a body, or the next head.
fn check_head(head: &[u8]) -> Result<FramingState, S3Error> {
    check_partial(head)?;
    let head = head.strip_suffix(b"\r\n\r\n").unwrap_or(head);
    let mut lines = Lines(head);
    let (is_1_1, authority) = check_request_line(lines.next().unwrap_or_default())?;

    let mut framing = BodyFraming::default();
    let mut hosts = 0_usize;
    let mut host = &b""[..];
    for (count, line) in lines.enumerate() {
        if count >= HEADERS_MAX {
            return Err(section_too_large());
        }
        let (name, value) = check_header_line(line)?;
        if name.eq_ignore_ascii_case(b"host") {
            hosts += 1;
            host = value;
        } else if name.eq_ignore_ascii_case(b"content-length") {
            framing.add_length(value)?;
        } else if name.eq_ignore_ascii_case(b"transfer-encoding") {
            framing.add_coding(value, is_1_1)?;
        }
    }

    if hosts > 1 || (hosts == 0 && is_1_1) {
        return Err(bad_request("A request must have exactly one Host header."));
    }
    // Refuse a request whose URI and Host header name different hosts. A proxy might use one, and this server the other.
    if authority.is_some_and(|name| !host.eq_ignore_ascii_case(name.as_bytes())) {
        return Err(ErrorCode::InvalidURI.into());
    }
    framing.next()
}

/// Iterates over the lines of a head that is known to have no bare line feeds.
struct Lines<'a>(&'a [u8]);

impl<'a> Iterator for Lines<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        if self.0.is_empty() {
            return None;
        }
        let Some(end) = memchr::memchr(b'\n', self.0) else {
            return Some(std::mem::take(&mut self.0));
        };
        let (line, rest) = self.0.split_at(end + 1);
        self.0 = rest;
        Some(line.strip_suffix(b"\r\n").unwrap_or(line))
    }
}

/// Checks the request line. Returns whether the version is 1.1, and the host if the URI is in absolute form, as forward proxies
/// send it (RFC 9112, 3.2.2).
fn check_request_line(line: &[u8]) -> Result<(bool, Option<&str>), S3Error> {
    let malformed = || bad_request("The request line is malformed.");
    let text = std::str::from_utf8(line).map_err(|_| S3Error::new(ErrorCode::InvalidURI))?;
    let (method, rest) = text.split_once(' ').ok_or_else(malformed)?;
    let (uri, version) = rest.rsplit_once(' ').ok_or_else(malformed)?;
    if method.is_empty() || !method.bytes().all(is_token) {
        return Err(malformed());
    }

    let is_1_1 = match version {
        "HTTP/1.1" => true,
        "HTTP/1.0" => false,
        _ => return Err(bad_request("The HTTP version is not supported.")),
    };
    if ["CONNECT", "TRACE"].contains(&method) {
        return Err(S3Error::new(ErrorCode::MethodNotAllowed)
            .with_extra("Method", method)
            .with_header(ALLOW, "GET, HEAD, PUT, POST, DELETE"));
    }

    let absolute = uri
        .strip_prefix("http://")
        .and_then(|rest| Some(rest.split_at(rest.find('/')?)));
    let (authority, path) = absolute.map_or((None, uri), |(host, path)| (Some(host), path));
    // This server is not a proxy, so the URI must give a path on it. Refuse fragments, which the parser would silently drop.
    let is_path =
        path.starts_with('/') && uri.bytes().all(|b| (0x21..=0x7e).contains(&b) && b != b'#');
    if !is_path || uri.parse::<http::Uri>().is_err() {
        return Err(ErrorCode::InvalidURI.into());
    }
    Ok((is_1_1, authority))
}

/// Checks a header line, and returns its name and its trimmed value.
fn check_header_line(line: &[u8]) -> Result<(&[u8], &[u8]), S3Error> {
    let malformed = || bad_request("A header line is malformed.");
    let colon = memchr::memchr(b':', line).ok_or_else(malformed)?;
    let name = &line[..colon];
    let value = &line[colon + 1..];
    // This also refuses whitespace around the name. Leading whitespace marks an obsolete folded line, and trailing whitespace is
    // an old trick for hiding a header.
    if name.is_empty() || !name.iter().copied().all(is_token) {
        return Err(malformed());
    }
    // Avoid short-circuiting, so that the compiler can vectorise this check.
    let is_control = |byte: u8| (byte < b' ') & (byte != b'\t') | (byte == 0x7f);
    if value
        .iter()
        .fold(false, |any, byte| any | is_control(*byte))
    {
        return Err(malformed());
    }
    Ok((name, value.trim_ascii()))
}

fn is_token(byte: u8) -> bool {
    static IS_TOKEN: [bool; 256] = {
        let mut table = [false; 256];
        let mut byte = b'!';
        while byte <= b'~' {
            let is_delimiter = matches!(byte, b'"' | b'(' | b')' | b',' | b'/' | b':'..=b'@' | b'['..=b']' | b'{' | b'}');
            table[byte as usize] = !is_delimiter;
            byte += 1;
        }
        table
    };
    IS_TOKEN[usize::from(byte)]
}

#[derive(Default)]
struct BodyFraming {
    length: Option<u64>,
    is_chunked: bool,
}

impl BodyFraming {
    fn add_length(&mut self, value: &[u8]) -> Result<(), S3Error> {
        let malformed = || bad_request("The Content-Length header is malformed.");
        if value.is_empty()
            // 19 digits always fit 64 bits.
            || value.len() > 19
            || !value.iter().all(u8::is_ascii_digit)
            || self.length.is_some()
        {
            return Err(malformed());
        }
        let length = std::str::from_utf8(value)
            .ok()
            .and_then(|text| text.parse().ok())
            .ok_or_else(malformed)?;
        self.length = Some(length);
        Ok(())
    }

    fn add_coding(&mut self, value: &[u8], is_1_1: bool) -> Result<(), S3Error> {
        if self.is_chunked || !is_1_1 || !value.eq_ignore_ascii_case(b"chunked") {
            return Err(bad_request(
                "The Transfer-Encoding header is not supported.",
            ));
        }
        self.is_chunked = true;
        Ok(())
    }

    fn next(self) -> Result<FramingState, S3Error> {
        match (self.length, self.is_chunked) {
            (Some(_), true) => Err(bad_request(
                "Content-Length and Transfer-Encoding exclude each other.",
            )),
            (None, true) => Ok(FramingState::ChunkState(ChunkState::SizeLine)),
            (None | Some(0), false) => Ok(FramingState::Head),
            (Some(length), false) => Ok(FramingState::Body(length)),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
