//! Extracts the file from a form's body, by finding the delimiter that ends it. The file's bytes are passed on without copying.

use super::malformed;
use super::reader::delimiter;
use crate::error::S3Error;
use bytes::Bytes;
use memchr::memmem::Finder;
use memchr::memrchr;

/// The maximum number of bytes after the file. Browsers may send more fields there, such as the submit button, which S3 ignores.
pub const BEHIND_BYTES_MAX: usize = 20 * 1024;

/// Extracts the uploaded file from a form's body, starting where the form's fields end.
pub struct FileReader {
    delimiter: Finder<'static>,
    /// The number of bytes held back from the end of the previous input, because they look like the start of the delimiter. If
    /// the rest of the delimiter does not follow, they are passed on as part of the file.
    held: usize,
    /// Tracks the input after the file's closing delimiter. `None` until that delimiter has arrived.
    behind: Option<TrailingState>,
}

#[derive(Default)]
struct TrailingState {
    /// The first two bytes after the delimiter, which must be CRLF or `--`.
    first: Vec<u8>,
    bytes: usize,
}

impl FileReader {
    /// A reader at the first byte of the file.
    pub fn new(boundary: &str) -> Self {
        Self {
            delimiter: Finder::new(&delimiter(boundary)).into_owned(),
            held: 0,
            behind: None,
        }
    }

    /// Consumes more of the body, and appends the file's bytes to `data`.
    ///
    /// # Errors
    /// `MalformedPOSTRequest` for invalid data after the file.
    pub fn push(&mut self, mut input: Bytes, data: &mut Vec<Bytes>) -> Result<(), S3Error> {
        if let Some(behind) = &mut self.behind {
            return behind.take(&input);
        }

        let delimiter = self.delimiter.needle();

        // The previous input ended with what may be the start of the delimiter. See whether this input continues it.
        if self.held > 0 {
            let awaited = &delimiter[self.held..];
            let pairs = awaited.iter().zip(&input);
            let same = pairs.take_while(|(awaited, byte)| awaited == byte).count();
            if same == awaited.len() {
                return self
                    .behind
                    .insert(TrailingState::default())
                    .take(&input[same..]);
            }
            if same == input.len() {
                self.held += same;
                return Ok(());
            }
            // The bytes that were held back are not a delimiter after all, so pass them on as file data. No delimiter can start
            // in the middle of them, because they contain CR, a delimiter's first byte, only at their start.
            data.push(Bytes::copy_from_slice(&delimiter[..self.held]));
            self.held = 0;
        }

        if let Some(end) = self.delimiter.find(&input) {
            let behind = input.split_off(end);
            if !input.is_empty() {
                data.push(input);
            }
            let first = self.behind.insert(TrailingState::default());
            return first.take(&behind[delimiter.len()..]);
        }

        // If the input ends with the start of a delimiter, hold those bytes back until more input arrives.
        let last = input.len().saturating_sub(delimiter.len() - 1);
        if let Some(at) = memrchr(b'\r', &input[last..]) {
            let begun = &input[last + at..];
            if delimiter.starts_with(begun) {
                self.held = begun.len();
                input.truncate(last + at);
            }
        }
        if !input.is_empty() {
            data.push(input);
        }
        Ok(())
    }

    /// Checks the end of the body.
    ///
    /// # Errors
    /// `MalformedPOSTRequest` if the file's closing delimiter is missing. The caller must then discard the file.
    pub fn finish(&self) -> Result<(), S3Error> {
        match &self.behind {
            Some(behind) if behind.first.len() == 2 => Ok(()),
            _ => Err(malformed()),
        }
    }
}

impl TrailingState {
    fn take(&mut self, input: &[u8]) -> Result<(), S3Error> {
        self.bytes += input.len();
        let missing = 2 - self.first.len();
        self.first.extend(input.iter().take(missing));
        let is_end = b"\r\n".starts_with(&self.first) || b"--".starts_with(&self.first);
        match is_end && self.bytes <= BEHIND_BYTES_MAX {
            true => Ok(()),
            false => Err(malformed()),
        }
    }
}
