//! The requests with which tools copy and move objects. None is repeated, and an error says nothing about its outcome.

use super::client::{Answer, Client, Request};
use super::cluster::Cluster;
use super::document::Element;
use crate::model::digest::Algorithm;
use bytes::Bytes;
use http::Method;
use std::ops::Range;
use std::time::Duration;

/// Names in lower case, and values.
pub type Headers<'a> = &'a [(&'a str, &'a str)];

/// Sends each request on a connection of its own, so that several can run at once.
#[derive(Clone)]
pub struct Copier {
    /// The cluster.
    pub clients: Cluster,
    /// The gateway that it asks.
    pub gateway: usize,
}

/// An open multipart upload.
pub struct Upload {
    /// Its `/bucket/key`.
    pub path: String,
    id: String,
}

#[allow(clippy::missing_errors_doc, reason = "every error is a failed request")]
impl Copier {
    /// The same at another gateway.
    #[must_use]
    pub fn through(&self, gateway: usize) -> Self {
        let clients = self.clients.clone();
        Self { clients, gateway }
    }

    /// Sends a request without a query.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        headers: Headers<'_>,
        body: Bytes,
    ) -> Result<Answer, String> {
        let request = Request {
            headers,
            body,
            ..Request::new(method, path)
        };
        self.demand(request).await
    }

    /// Copies an object in one request. Returns the ETag.
    pub async fn copy(&self, from: &str, to: &str, headers: Headers<'_>) -> Result<String, String> {
        let headers = [headers, &[("x-amz-copy-source", from)]].concat();
        let answer = self.send(Method::PUT, to, &headers, Bytes::new()).await?;
        etag_in(&answer)
    }

    /// Opens an upload.
    pub async fn begin(&self, path: &str, headers: Headers<'_>) -> Result<Upload, String> {
        let request = Request {
            query: &[("uploads", "")],
            headers,
            ..Request::new(Method::POST, path)
        };
        let begun = Element::parse(&self.demand(request).await?.body)?;
        let (path, id) = (path.to_owned(), begun.text_of("UploadId").to_owned());
        Ok(Upload { path, id })
    }

    /// Uploads a part with a CRC32, as SDKs do. Returns the ETag.
    pub async fn put_part(
        &self,
        to: &Upload,
        number: usize,
        body: Bytes,
    ) -> Result<String, String> {
        let checksum = Algorithm::Crc32.of(&body);
        let headers = [("x-amz-checksum-crc32", checksum.as_str())];
        let answer = self.send_part(to, number, &headers, body).await?;
        Ok(answer.etag().replace('"', ""))
    }

    /// Copies a range, which must not be empty, into a part. Returns the ETag.
    pub async fn copy_part(
        &self,
        to: &Upload,
        number: usize,
        from: &str,
        range: Range<usize>,
    ) -> Result<String, String> {
        let range = format!("bytes={}-{}", range.start, range.end - 1);
        let headers = [
            ("x-amz-copy-source", from),
            ("x-amz-copy-source-range", range.as_str()),
        ];
        etag_in(&self.send_part(to, number, &headers, Bytes::new()).await?)
    }

    /// Completes an upload with the parts from 1 on. Returns the ETag.
    pub async fn complete(&self, upload: &Upload, etags: &[String]) -> Result<String, String> {
        let parts = (1..).zip(etags).map(|(number, etag): (usize, _)| {
            format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>")
        });
        let parts = parts.collect::<Vec<_>>().concat();
        let request = Request {
            query: &[("uploadId", &upload.id)],
            body: format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>").into(),
            ..Request::new(Method::POST, &upload.path)
        };
        etag_in(&self.demand(request).await?)
    }

    /// Reads an object with its checksum. The inner error says how it differs from `body`.
    pub async fn compare(
        &self,
        path: &str,
        headers: Headers<'_>,
        body: &[u8],
    ) -> Result<Result<(), String>, String> {
        let headers = [headers, &[("x-amz-checksum-mode", "ENABLED")]].concat();
        let answer = self.send(Method::GET, path, &headers, Bytes::new()).await?;
        let is_wrong = |it: &Algorithm| {
            let shown = answer.header(&it.header());
            shown.is_some_and(|shown| shown != it.of(body))
        };
        Ok(if answer.body != body {
            Err(format!("{path} has other bytes than its source"))
        } else if [Algorithm::Crc32, Algorithm::Crc64].iter().any(is_wrong) {
            Err(format!("{path} has a wrong checksum"))
        } else {
            Ok(())
        })
    }

    async fn send_part(
        &self,
        to: &Upload,
        number: usize,
        headers: Headers<'_>,
        body: Bytes,
    ) -> Result<Answer, String> {
        let number = number.to_string();
        let request = Request {
            query: &[("partNumber", &number), ("uploadId", &to.id)],
            headers,
            body,
            ..Request::new(Method::PUT, &to.path)
        };
        self.demand(request).await
    }

    async fn demand(&self, request: Request<'_>) -> Result<Answer, String> {
        let mut client = Client::new(&self.clients, Duration::from_secs(30));
        client.demand(self.gateway, request).await
    }
}

/// Cuts `len` bytes into parts of `part_len`.
#[must_use]
pub fn ranges(len: usize, part_len: usize) -> Vec<Range<usize>> {
    let starts = (0..len).step_by(part_len);
    starts.map(|at| at..len.min(at + part_len)).collect()
}

fn etag_in(answer: &Answer) -> Result<String, String> {
    let document = Element::parse(&answer.body)?;
    Ok(document.text_of("ETag").replace('"', ""))
}
