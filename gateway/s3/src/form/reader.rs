//! Parses the fields at the start of a `multipart/form-data` body (RFC 7578), and stops at the first byte of the uploaded file.

use super::fields::PostForm;
use super::malformed;
use super::parameters::parameters;
use crate::error::{ErrorCode, S3Error};
use bytes::{Buf as _, Bytes, BytesMut};
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use memchr::memmem;

/// S3's limit on the size of everything that precedes the file in a form upload.
const FIELDS_BYTES_MAX: usize = 20 * 1024;
/// The maximum length of a multipart boundary (RFC 2046, 5.1.1).
const BOUNDARY_BYTES_MAX: usize = 70;

/// The boundary between a form's parts, from its Content-Type.
///
/// # Errors
/// `PreconditionFailed` for a body that is not a form, `MalformedPOSTRequest` for one without a boundary.
pub fn boundary(headers: &HeaderMap) -> Result<String, S3Error> {
    let value = headers.get(CONTENT_TYPE).map(|value| value.to_str());
    let text = value.and_then(Result::ok).unwrap_or_default();
    let (kind, rest) = text.split_at(text.find(';').unwrap_or(text.len()));
    if !kind.trim().eq_ignore_ascii_case("multipart/form-data") {
        return Err(S3Error::new(ErrorCode::PreconditionFailed).with_extra(
            "Condition",
            "Bucket POST must be of the enclosure-type multipart/form-data",
        ));
    }
    let mut found = parameters(rest).unwrap_or_default().into_iter();
    found
        .find(|(name, _)| name == "boundary")
        .map(|(_, boundary)| boundary)
        .filter(|boundary| (1..=BOUNDARY_BYTES_MAX).contains(&boundary.len()))
        .ok_or_else(malformed)
}

fn no_file() -> S3Error {
    S3Error::invalid_argument(
        "POST requires exactly one file upload per request.",
        "file",
        "0",
    )
}

/// Returns the delimiter between two parts of a form. It starts with CRLF, and contains no other line end.
pub(super) fn delimiter(boundary: &str) -> Vec<u8> {
    format!("\r\n--{boundary}").into_bytes()
}

/// Parses the fields of a form upload, up to the start of the file.
pub struct FormReader {
    delimiter: Vec<u8>,
    /// Input that is not parsed yet.
    buffer: BytesMut,
    /// The offset in `buffer` at which the current search resumes. No match starts before it.
    searched: usize,
    /// How many bytes have been parsed.
    taken: usize,
    next: FormToken,
    fields: Vec<(String, String)>,
}

/// What the parser expects next.
enum FormToken {
    /// The first delimiter.
    Start,
    /// The two bytes after a delimiter: CRLF if another part follows, or `--` after the last part.
    Part,
    /// The headers of a part.
    Head,
    /// The value of the form field with this name.
    Value(String),
}

impl FormReader {
    /// A reader at the beginning of a body.
    pub fn new(boundary: &str) -> Self {
        Self {
            delimiter: delimiter(boundary),
            // The body's first delimiter has no CRLF before it. Supply one, so that all delimiters look alike.
            buffer: BytesMut::from(&b"\r\n"[..]),
            searched: 0,
            taken: 0,
            next: FormToken::Start,
            fields: Vec::new(),
        }
    }

    /// Consumes more of the body. Once the file begins, returns the form and the file's bytes so far.
    ///
    /// # Errors
    /// `MalformedPOSTRequest`; `MaxPostPreDataLengthExceededError` for too much data before the file; `InvalidArgument` for a
    /// form without a file, or with a repeated field.
    pub fn push(&mut self, input: &[u8]) -> Result<Option<(PostForm, Bytes)>, S3Error> {
        self.buffer.extend_from_slice(input);
        loop {
            let step = match &mut self.next {
                FormToken::Start if self.buffer.len() < self.delimiter.len() => None,
                FormToken::Start if self.buffer.starts_with(&self.delimiter) => {
                    Some((self.delimiter.len(), FormToken::Part))
                }
                FormToken::Start => return Err(malformed()),
                FormToken::Part => match self.buffer.get(..2) {
                    None => None,
                    Some(b"\r\n") => Some((2, FormToken::Head)),
                    Some(b"--") => return Err(no_file()),
                    Some(_) => return Err(malformed()),
                },
                FormToken::Head => match self.find(b"\r\n\r\n") {
                    None => None,
                    Some(end) => {
                        let part = PartHeaders::read(&self.buffer[..end])?;
                        let len = end + 4;
                        if part.name.eq_ignore_ascii_case("file") {
                            self.buffer.advance(len);
                            self.check_size(self.taken + len)?;
                            let fields = std::mem::take(&mut self.fields);
                            let form = PostForm::new(fields, &part.file_name)?;
                            return Ok(Some((form, self.buffer.split().freeze())));
                        }
                        Some((len, FormToken::Value(part.name)))
                    }
                },
                FormToken::Value(name) => {
                    let name = std::mem::take(name);
                    let delimiter = std::mem::take(&mut self.delimiter);
                    let found = self.find(&delimiter);
                    self.delimiter = delimiter;
                    match found {
                        None => {
                            self.next = FormToken::Value(name);
                            None
                        }
                        Some(end) => {
                            let value = std::str::from_utf8(&self.buffer[..end]);
                            let value = value.map_err(|_| malformed())?.to_owned();
                            self.fields.push((name, value));
                            Some((end + self.delimiter.len(), FormToken::Part))
                        }
                    }
                }
            };

            let Some((len, next)) = step else {
                self.check_size(self.taken + self.buffer.len())?;
                return Ok(None);
            };
            self.buffer.advance(len);
            self.taken += len;
            self.searched = 0;
            self.next = next;
        }
    }

    /// Returns the error for a body that ends before its file begins.
    pub fn refuse_end(&self) -> S3Error {
        malformed()
    }

    fn find(&mut self, needle: &[u8]) -> Option<usize> {
        let found = memmem::find(&self.buffer[self.searched..], needle);
        let at = found.map(|at| self.searched + at);
        if at.is_none() {
            let kept = self.buffer.len().saturating_sub(needle.len() - 1);
            self.searched = self.searched.max(kept);
        }
        at
    }

    fn check_size(&self, bytes: usize) -> Result<(), S3Error> {
        match bytes <= FIELDS_BYTES_MAX {
            true => Ok(()),
            false => Err(ErrorCode::MaxPostPreDataLengthExceededError.into()),
        }
    }
}

/// The field name and file name from a part's `Content-Disposition`.
struct PartHeaders {
    name: String,
    file_name: String,
}

impl PartHeaders {
    fn read(head: &[u8]) -> Result<Self, S3Error> {
        let head = std::str::from_utf8(head).map_err(|_| malformed())?;
        let disposition = head.split("\r\n").find_map(|line| {
            let (name, value) = line.split_once(':')?;
            let is_it = name.trim().eq_ignore_ascii_case("content-disposition");
            is_it.then(|| value.trim())
        });
        let disposition = disposition.ok_or_else(malformed)?;
        let (kind, rest) = disposition.split_at(disposition.find(';').ok_or_else(malformed)?);
        if !kind.trim().eq_ignore_ascii_case("form-data") {
            return Err(malformed());
        }

        let mut name = None;
        let mut file_name = None;
        for (parameter, value) in parameters(rest).ok_or_else(malformed)? {
            let slot = match parameter.as_str() {
                "name" => &mut name,
                "filename" => &mut file_name,
                _ => continue,
            };
            if slot.replace(value).is_some() {
                return Err(malformed());
            }
        }

        Ok(Self {
            name: name.filter(|name| !name.is_empty()).ok_or_else(malformed)?,
            file_name: file_name.unwrap_or_default(),
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
