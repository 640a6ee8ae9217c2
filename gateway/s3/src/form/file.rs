//! The file in a form's body, and where it ends. Its bytes pass without a copy.

use super::malformed;
use super::reader::delimiter;
use crate::error::S3Error;
use bytes::Bytes;
use memchr::memmem::Finder;
use memchr::memrchr;

/// What may follow the file: fields that S3 ignores, such as the form's button.
pub const BEHIND_BYTES_MAX: usize = 20 * 1024;

/// Reads the part of the body that follows the fields.
pub struct FileReader {
    delimiter: Finder<'static>,
    /// The length of the partial delimiter at the end of the input so far. Those bytes belong to the file if the rest of the
    /// delimiter does not follow.
    held: usize,
    /// What followed the delimiter; `None`: it has not arrived yet.
    behind: Option<TrailingState>,
}

#[derive(Default)]
struct TrailingState {
    /// A line end, or two hyphens.
    first: Vec<u8>,
    bytes: usize,
}

impl FileReader {
    /// A reader at the first byte of the file.
    #[must_use]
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
            // The delimiter's first byte occurs only once in it, so no other delimiter can start within the held bytes.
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
    /// `MalformedPOSTRequest` if the file has not ended. None of it may be kept then.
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
