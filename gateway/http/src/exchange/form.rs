//! The body of an HTML form: first its fields, then its file, which is read like any other body.

use super::body::RequestBody;
use super::form_file::FormFile;
use bytes::Bytes;
use ringfort_s3::error::S3Error;
use ringfort_s3::form::{FileReader, FormReader, PostForm};
use std::collections::VecDeque;

impl RequestBody {
    /// Reads the fields. The rest of the body is the file.
    ///
    /// # Errors
    /// Any error from reading the body, or from [`FormReader`].
    pub(crate) async fn form(mut self, boundary: &str) -> Result<(PostForm, Self), S3Error> {
        let mut front = FormReader::new(boundary);
        while let Some(raw) = self.next().await? {
            if let Some((form, rest)) = front.push(&raw)? {
                let mut file = FormFile {
                    reader: FileReader::new(boundary),
                    ready: VecDeque::new(),
                };
                file.push(rest)?;
                self.file = Some(file);
                return Ok((form, self));
            }
        }
        Err(front.refuse_end())
    }

    /// Returns the next bytes of the form's file, or `None` once the form has ended properly. Without a form, reads the plain
    /// body.
    pub(super) async fn next_of_file(&mut self) -> Result<Option<Bytes>, S3Error> {
        loop {
            if let Some(piece) = self.file.as_mut().and_then(|file| file.ready.pop_front()) {
                return Ok(Some(piece));
            }
            let raw = self.next().await?;
            match (&mut self.file, raw) {
                (Some(file), Some(raw)) => file.push(raw)?,
                (Some(file), None) => return file.reader.finish().map(|()| None),
                (None, raw) => return Ok(raw),
            }
        }
    }
}
