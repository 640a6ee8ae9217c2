//! Buffers the file of an HTML form while the form's body is read.

use bytes::Bytes;
use ringfort_s3::error::S3Error;
use ringfort_s3::form::FileReader;
use std::collections::VecDeque;

/// The part of a form's file that has arrived so far.
pub(super) struct FormFile {
    pub(super) reader: FileReader,
    pub(super) ready: VecDeque<Bytes>,
}

impl FormFile {
    pub(super) fn push(&mut self, raw: Bytes) -> Result<(), S3Error> {
        let mut data = Vec::new();
        self.reader.push(raw, &mut data)?;
        self.ready.extend(data);
        Ok(())
    }
}
