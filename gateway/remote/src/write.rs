//! Writes objects and settings. Bodies are streamed, so the signature does not cover them: their MD5 is signed instead.
//!
//! A call that adds a version is tried once, because a second try could add another. After `Unavailable` it may have had its
//! effect, or may yet have it. All other calls are retried.

use crate::boxed;
use crate::object::expiry;
use crate::profile::{GENERATION, VERSION_ID};
use crate::request::S3Request;
use crate::retry::Failure;
use crate::store::{RESPONSE_TIMEOUT, header};
use crate::xml::{parse_bool, parse_tree, parse_tree_as, required};
use crate::{Feature, ObjectRef, RemoteError, RemoteStore};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use http::{HeaderMap, Method, Request, Response};
use md5::{Digest as _, Md5};
use parking_lot::Mutex;
use quick_xml::escape::escape;
use ringfort_http_client::{BodyStream, HttpClient, HttpError};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// The body of a request.
#[derive(Clone)]
pub struct Payload {
    /// How many bytes it has.
    pub length: u64,
    /// Their MD5, unless the receiver verifies them in another way.
    pub md5: Option<[u8; 16]>,
    /// Reads them from the start, once for each attempt.
    pub open: Arc<dyn Fn() -> BodyStream + Send + Sync>,
}

/// What a store says about an object that it has stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredObject {
    /// `None` if the bucket has no versions.
    pub version_id: Option<String>,
    /// Its generation at Google Cloud Storage, which has one with or without versioning. Requests take it as a version id.
    pub generation: Option<String>,
    /// The ETag without its quotes.
    pub etag: String,
}

/// A bucket's answer to GetBucketVersioning.
#[derive(Clone, Debug, Default)]
pub struct BucketVersioning {
    /// Whether versioning is enabled.
    pub is_enabled: bool,
    /// Whether it was enabled, and has been suspended.
    pub is_suspended: bool,
    /// The headers of the response.
    pub headers: HeaderMap,
}

impl BucketVersioning {
    /// Whether the bucket may hold versions with ids.
    pub const fn has_versions(&self) -> bool {
        self.is_enabled || self.is_suspended
    }
}

impl Payload {
    /// A body that is in memory.
    pub fn of(bytes: impl Into<Bytes>) -> Self {
        let bytes = bytes.into();
        Self {
            length: bytes.len() as u64,
            md5: Some(Md5::digest(&bytes).into()),
            open: Arc::new(move || stream::iter([Ok(bytes.clone())]).boxed()),
        }
    }

    /// Reads a body for its MD5.
    ///
    /// # Errors
    /// The body's.
    pub async fn md5_of<E>(mut body: BoxStream<'_, Result<Bytes, E>>) -> Result<[u8; 16], E> {
        let mut md5 = Md5::new();
        while let Some(bytes) = body.try_next().await? {
            for piece in bytes.chunks(256 << 10) {
                md5.update(piece);
                // Clients share this thread.
                tokio::task::yield_now().await;
            }
        }
        Ok(md5.finalize().into())
    }

    /// Sends a signed request with this body. It times out only if nothing moves.
    #[boxed]
    pub(crate) async fn send(
        &self,
        http: &dyn HttpClient,
        request: Request<Bytes>,
    ) -> Result<Response<BodyStream>, HttpError> {
        let moved = Arc::new(Mutex::new(Instant::now()));
        let shared = Arc::clone(&moved);
        let body = (self.open)().inspect_ok(move |_| *shared.lock() = Instant::now());
        let mut response = http.upload(request.map(|_| body.boxed()));
        loop {
            let last = *moved.lock();
            match timeout_at(last + RESPONSE_TIMEOUT, &mut response).await {
                Ok(response) => return response,
                Err(_) if *moved.lock() == last => return Err(HttpError::TimedOut),
                Err(_) => {}
            }
        }
    }
}

impl StoredObject {
    /// Reads it from the headers of a response.
    pub fn of(headers: &HeaderMap) -> Self {
        let etag = header(headers, "etag").unwrap_or_default();
        Self {
            version_id: header(headers, VERSION_ID)
                .filter(|id| !["", "null"].contains(id))
                .map(str::to_owned),
            generation: header(headers, GENERATION).map(str::to_owned),
            etag: etag.trim_matches('"').to_owned(),
        }
    }
}

impl S3Request {
    fn with(mut self, method: Method, payload: Payload) -> Self {
        self = self.header("content-length", payload.length.to_string());
        if let Some(md5) = payload.md5 {
            self = self.header("content-md5", STANDARD.encode(md5));
        }
        (self.method, self.payload) = (method, Some(payload));
        self
    }

    pub(crate) fn delete(mut self) -> Self {
        self.method = Method::DELETE;
        self
    }

    fn headers(self, headers: &HeaderMap) -> Self {
        headers.iter().fold(self, |request, (name, value)| {
            request.header(name.as_str(), String::from_utf8_lossy(value.as_bytes()))
        })
    }
}

impl RemoteStore {
    /// GetBucketVersioning.
    ///
    /// # Errors
    /// See [`RemoteError`]. A missing bucket is an error, but a store without versions is not.
    #[boxed]
    pub async fn bucket_versioning(&self, bucket: &str) -> Result<BucketVersioning, RemoteError> {
        let request = S3Request::bucket(bucket).query("versioning", "");
        let mut versioning = BucketVersioning::default();
        match self.retry(|| self.attempt_document(&request)).await {
            Err(error) if error.is_not_implemented() => {}
            Err(error) => return Err(error),
            Ok((headers, body)) if body.is_empty() => versioning.headers = headers,
            Ok((headers, body)) => {
                let document = parse_tree(&body)?;
                versioning = BucketVersioning {
                    is_enabled: document.text_of("Status") == Some("Enabled"),
                    is_suspended: document.text_of("Status") == Some("Suspended"),
                    headers,
                };
            }
        }
        self.profile(bucket)
            .note_versioning(Some(versioning.has_versions()));
        Ok(versioning)
    }

    /// CreateBucket, in the region that requests are signed for. Succeeds if the bucket is ours already.
    ///
    /// # Errors
    /// See [`RemoteError`].
    #[boxed]
    pub async fn create_bucket(&self, bucket: &str, has_lock: bool) -> Result<(), RemoteError> {
        let document = match self.route(bucket).region.as_str() {
            "us-east-1" => String::new(),
            region => format!(
                "<CreateBucketConfiguration><LocationConstraint>{region}</LocationConstraint></CreateBucketConfiguration>"
            ),
        };
        let mut request = S3Request::bucket(bucket).with(Method::PUT, Payload::of(document));
        if has_lock {
            request = request.header("x-amz-bucket-object-lock-enabled", "true");
        }
        match self.fetch(&request, Ok).await {
            Err(RemoteError::Refused { code, .. }) if code == "BucketAlreadyOwnedByYou" => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    /// Enables a bucket's versioning.
    ///
    /// # Errors
    /// See [`RemoteError`].
    #[boxed]
    pub async fn enable_versioning(&self, bucket: &str) -> Result<(), RemoteError> {
        let document = "<VersioningConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Status>Enabled</Status></VersioningConfiguration>";
        let request = S3Request::bucket(bucket).query("versioning", "");
        let request = request.with(Method::PUT, Payload::of(document));
        self.fetch(&request, Ok).await?;
        self.profile(bucket).note_versioning(Some(true));
        Ok(())
    }

    /// PutObjectTagging. Returns `false` if the bucket has no tags.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn put_object_tags(
        &self,
        object: ObjectRef<'_>,
        document: String,
    ) -> Result<bool, RemoteError> {
        // A store that ignores the parameter would replace the object with the document.
        if self.lacks(object.bucket, Feature::Tags)
            || (self.has_generations(object.bucket) && !self.has_tags(object).await?)
        {
            return Ok(false);
        }
        match self.put_object_setting(object, "tagging", document).await {
            Err(RemoteError::Refused { status: 501, .. }) => {
                self.note_lack(object.bucket, Feature::Tags);
                Ok(false)
            }
            outcome => outcome.map(|()| true),
        }
    }

    /// Replaces the document of a subresource such as `retention`.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn put_object_setting(
        &self,
        object: ObjectRef<'_>,
        subresource: &str,
        document: String,
    ) -> Result<(), RemoteError> {
        let request = S3Request::object(object).query(subresource, "");
        let request = request.with(Method::PUT, Payload::of(document));
        self.fetch(&request, Ok).await.map(drop)
    }

    /// A POST that is safe to repeat, for the routes that a store has beside S3. Returns the body of the response.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn post_object(
        &self,
        object: ObjectRef<'_>,
        query: &[(&str, &str)],
        payload: Payload,
    ) -> Result<Bytes, RemoteError> {
        let mut request = S3Request::object(object).with(Method::POST, payload);
        for (name, value) in query {
            request = request.query(name, value);
        }
        self.fetch(&request, Ok).await
    }

    /// A signed POST to a route that a store has beside S3. It is repeated after a failure, so it must be safe to repeat.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn post_document(&self, path: &str, body: Vec<u8>) -> Result<Bytes, RemoteError> {
        let request = S3Request::path(path).with(Method::POST, Payload::of(body));
        self.fetch(&request, Ok).await
    }

    /// Any write that is safe to repeat, as one of MinIO's clients. A path under `minio/admin/v3/` is a call to MinIO's admin API.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Vec<u8>,
    ) -> Result<(), RemoteError> {
        let mut request = S3Request::path(path)
            .of_minio_client()
            .with(method, Payload::of(body.clone()));
        request.admin_body = path.starts_with("minio/admin/v3/").then_some(body);
        for (name, value) in query {
            request = request.query(name, value);
        }
        self.fetch(&request, Ok).await.map(drop)
    }

    /// PutObject, tried once.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn put_object(
        &self,
        object: ObjectRef<'_>,
        headers: &HeaderMap,
        payload: Payload,
    ) -> Result<StoredObject, RemoteError> {
        let stored = self.put_object_and_expiry(object, headers, payload);
        Ok(stored.await?.0)
    }

    /// PutObject, and what the store says about a lifecycle rule that will delete the object.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn put_object_and_expiry(
        &self,
        object: ObjectRef<'_>,
        headers: &HeaderMap,
        payload: Payload,
    ) -> Result<(StoredObject, Option<String>), RemoteError> {
        let request = S3Request::object(object).headers(headers);
        let (headers, _) = self.once(&request.with(Method::PUT, payload)).await?;
        Ok((with_etag(StoredObject::of(&headers))?, expiry(&headers)))
    }

    /// DeleteObject, tried once.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn delete_object(&self, object: ObjectRef<'_>) -> Result<(), RemoteError> {
        self.delete_object_if(object, &HeaderMap::new())
            .await
            .map(drop)
    }

    /// DeleteObject with the headers of a condition, tried once. Returns the id of the delete marker, if the store tells one.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn delete_object_if(
        &self,
        object: ObjectRef<'_>,
        condition: &HeaderMap,
    ) -> Result<Option<String>, RemoteError> {
        let request = S3Request::object(object).headers(condition).delete();
        let (headers, _) = self.once(&request).await?;
        Ok(StoredObject::of(&headers).version_id)
    }

    /// CreateMultipartUpload. Returns the upload's id.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn create_upload(
        &self,
        object: ObjectRef<'_>,
        headers: &HeaderMap,
    ) -> Result<String, RemoteError> {
        let request = S3Request::object(object).query("uploads", "");
        let request = request.headers(headers).with(Method::POST, Payload::of(""));
        self.fetch(&request, |body| {
            required(&parse_tree(&body)?, "UploadId", |id| Some(id.to_owned()))
        })
        .await
    }

    /// UploadPart. Returns the part's ETag.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn upload_part(
        &self,
        object: ObjectRef<'_>,
        upload: &str,
        number: usize,
        payload: Payload,
    ) -> Result<String, RemoteError> {
        let request = S3Request::object(object)
            .query("partNumber", &number.to_string())
            .query("uploadId", upload)
            .with(Method::PUT, payload);
        let (headers, _) = self.retry(|| self.attempt_document(&request)).await?;
        Ok(with_etag(StoredObject::of(&headers))?.etag)
    }

    /// ListParts. Returns the size and the ETag of each part, by its number.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn list_parts(
        &self,
        object: ObjectRef<'_>,
        upload: &str,
    ) -> Result<BTreeMap<usize, (u64, String)>, RemoteError> {
        let mut parts = BTreeMap::new();
        loop {
            let after = parts.keys().next_back().copied().unwrap_or(0_usize);
            let request = S3Request::object(object)
                .query("part-number-marker", &after.to_string())
                .query("uploadId", upload);
            let page = self.fetch(&request, |body| parse_tree_as(&body, "ListPartsResult"));
            let page = page.await?;
            for part in page.all("Part") {
                let number = required(part, "PartNumber", |it| it.parse::<u16>().ok())?;
                let size = required(part, "Size", |it| it.parse::<u64>().ok())?;
                let etag = required(part, "ETag", |it| Some(it.trim_matches('"').to_owned()))?;
                parts.insert(usize::from(number), (size, etag));
            }
            let has_advanced = parts.keys().next_back().is_some_and(|it| *it > after);
            if !has_advanced || page.text_of("IsTruncated").and_then(parse_bool) != Some(true) {
                return Ok(parts);
            }
        }
    }

    /// CompleteMultipartUpload with the ETags of parts 1, 2 and so on, tried once.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn complete_upload(
        &self,
        object: ObjectRef<'_>,
        upload: &str,
        etags: &[String],
        condition: &HeaderMap,
    ) -> Result<StoredObject, RemoteError> {
        let parts = etags.iter().zip(1..).map(|(etag, number): (_, usize)| {
            let etag = escape(etag.as_str());
            format!("<Part><PartNumber>{number}</PartNumber><ETag>\"{etag}\"</ETag></Part>")
        });
        let parts: String = parts.collect();
        let document = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        let request = S3Request::object(object).query("uploadId", upload);
        let request = request
            .headers(condition)
            .with(Method::POST, Payload::of(document));
        let (headers, body) = self.once(&request).await?;
        let result = parse_tree_as(&body, "CompleteMultipartUploadResult")?;
        Ok(StoredObject {
            etag: required(&result, "ETag", |it| Some(it.trim_matches('"').to_owned()))?,
            ..StoredObject::of(&headers)
        })
    }

    /// AbortMultipartUpload, tried once.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn abort_upload(
        &self,
        object: ObjectRef<'_>,
        upload: &str,
    ) -> Result<(), RemoteError> {
        let request = S3Request::object(object).query("uploadId", upload);
        self.once(&request.delete()).await.map(drop)
    }

    #[boxed]
    pub(crate) async fn once(
        &self,
        request: &S3Request,
    ) -> Result<(HeaderMap, Bytes), RemoteError> {
        let answer = self.attempt_document(request).await;
        answer.map_err(|failure| {
            let (Failure::Permanent(error)
            | Failure::Transient(error)
            | Failure::Throttled(error, _)) = failure;
            error
        })
    }
}

/// A proxy's page with status 200 must not pass for a stored object.
fn with_etag(stored: StoredObject) -> Result<StoredObject, RemoteError> {
    if stored.etag.is_empty() {
        return Err(RemoteError::protocol("a stored object has no ETag"));
    }
    Ok(stored)
}
