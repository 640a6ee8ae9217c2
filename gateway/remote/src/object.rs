//! Reads objects. A body that breaks off is resumed, if the object is still the same.

use crate::request::S3Request;
use crate::retry::Failure;
use crate::store::header;
use crate::xml::{parse_tree_as, required};
use crate::{Feature, RemoteError, RemoteStore};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use http::{HeaderMap, HeaderName, Method};
use ringfort_http_client::{BodyStream, HttpError};
use std::ops::Range;
use std::time::Duration;
use tokio::time::timeout;

const STALL_TIMEOUT: Duration = Duration::from_secs(20);
const CHECKSUM_MODE: &str = "x-amz-checksum-mode";

/// Names an object, or one version of it.
#[derive(Clone, Copy, Debug)]
pub struct ObjectRef<'a> {
    /// The bucket.
    pub bucket: &'a str,
    /// The key.
    pub key: &'a str,
    /// `None` for the current version.
    pub version_id: Option<&'a str>,
}

impl<'a> ObjectRef<'a> {
    /// The current version of a key.
    pub const fn current(bucket: &'a str, key: &'a str) -> Self {
        Self {
            bucket,
            key,
            version_id: None,
        }
    }
}

/// What precedes an object's body.
#[derive(Clone, Debug)]
pub struct ObjectHead {
    /// All headers, including checksums.
    pub headers: HeaderMap,
    /// The ETag without its quotes.
    pub etag: String,
    /// The size of the object, or of the part that was asked for.
    pub length: u64,
    /// How many parts the object has. Stores tell that only when asked for a part.
    pub parts_count: Option<u32>,
}

/// Yields exactly [`ObjectHead::length`] bytes, or ends with an error. The caller verifies checksums.
pub type ObjectBody = BoxStream<'static, Result<Bytes, RemoteError>>;

impl RemoteStore {
    /// HeadObject.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn head_object(
        &self,
        object: ObjectRef<'_>,
        part: Option<u32>,
    ) -> Result<ObjectHead, RemoteError> {
        let ask = || async { self.attempt_head(&self.read_request(object, part)).await };
        let mut head = self.retry(ask).await;
        if matches!(head, Err(RemoteError::Refused { status: 400, .. })) {
            // Only the refusal of a GET tells whether the store objects to a header.
            drop(self.get_object(object, part).await);
            if self.lacks(object.bucket, Feature::ChecksumMode) {
                head = self.retry(ask).await;
            }
        }
        let head = head?;
        // SeaweedFS tells the size of a part only to GET.
        if part.is_some() && head.parts_count > Some(1) && content_range(&head.headers).is_none() {
            return Ok(self.get_object(object, part).await?.0);
        }
        Ok(head)
    }

    /// GetObject.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn get_object(
        &self,
        object: ObjectRef<'_>,
        part: Option<u32>,
    ) -> Result<(ObjectHead, ObjectBody), RemoteError> {
        let ask = || async { self.attempt_get(&self.read_request(object, part)).await };
        let mut answer = self.retry(ask).await;
        if answer
            .as_ref()
            .is_err_and(|it| it.is_unsupported_header(CHECKSUM_MODE))
        {
            self.note_lack(object.bucket, Feature::ChecksumMode);
            answer = self.retry(ask).await;
        }
        let (head, body) = answer?;
        let download = Download {
            store: self.clone(),
            request: S3Request::object(object).accepting_gzip(is_gzip(&head.headers)),
            etag: head.etag.clone(),
            remaining: content_range(&head.headers)
                .filter(|_| head.length > 0)
                .unwrap_or(0..head.length),
            can_resume: part.is_none() || content_range(&head.headers).is_some(),
            body: Some(body),
        };
        Ok((
            head,
            stream::try_unfold(download, Download::next).fuse().boxed(),
        ))
    }

    /// GetObject for exactly these bytes, and what the store says about a lifecycle rule that will delete the object. It tells
    /// any key that may read it.
    ///
    /// # Errors
    /// See [`RemoteError`]. A range that the object does not fill is an error.
    pub async fn get_range_and_expiry(
        &self,
        object: ObjectRef<'_>,
        range: Range<u64>,
    ) -> Result<(ObjectBody, Option<String>), RemoteError> {
        if range.is_empty() {
            return Ok((stream::empty().boxed(), None));
        }
        let request = with_range(S3Request::object(object), &range);
        let (head, body) = self.retry(|| self.attempt_get(&request)).await?;
        if let Some(size) = object_size(&head).filter(|size| *size < range.end) {
            // As if the range began beyond the end, so that callers see both as an object that is too short.
            return Err(RemoteError::Refused {
                status: 416,
                code: "InvalidRange".to_owned(),
                message: format!("the object has only {size} bytes"),
            });
        }
        // A store may answer with 200 if the range is the whole object.
        if content_range(&head.headers).unwrap_or(0..head.length) != range {
            let why = "it has sent another range than was asked for";
            return Err(RemoteError::protocol(why));
        }
        let expiry = expiry(&head.headers);
        let download = Download {
            store: self.clone(),
            request: S3Request::object(object),
            etag: head.etag,
            remaining: range,
            can_resume: true,
            body: Some(body),
        };
        let body = stream::try_unfold(download, Download::next).fuse().boxed();
        Ok((body, expiry))
    }

    /// An object's tags. Empty if the store does not implement them.
    ///
    /// # Errors
    /// See [`RemoteError`].
    pub async fn object_tags(
        &self,
        object: ObjectRef<'_>,
    ) -> Result<Vec<(String, String)>, RemoteError> {
        let Some(document) = self.object_setting(object, "tagging").await? else {
            return Ok(Vec::new());
        };
        let tagging = parse_tree_as(&document, "Tagging")?;
        let tags = tagging.all("TagSet").flat_map(|set| set.all("Tag"));
        tags.map(|tag| {
            let value = tag.text_of("Value").unwrap_or_default();
            Ok((required(tag, "Key", Some)?.to_owned(), value.to_owned()))
        })
        .collect()
    }

    /// The document of a subresource such as `acl`. `None` if it is not set, or the store does not implement it.
    ///
    /// # Errors
    /// See [`RemoteError`]. A missing object is an error.
    pub async fn object_setting(
        &self,
        object: ObjectRef<'_>,
        subresource: &str,
    ) -> Result<Option<Bytes>, RemoteError> {
        if subresource == "tagging"
            && self.has_generations(object.bucket)
            && !self.has_tags(object).await?
        {
            return Ok(None);
        }
        self.setting(S3Request::object(object).query(subresource, ""))
            .await
    }

    fn read_request(&self, object: ObjectRef<'_>, part: Option<u32>) -> S3Request {
        let part = part.map(|number| number.to_string()).unwrap_or_default();
        let request = S3Request::object(object).query_if_set("partNumber", &part);
        match self.lacks(object.bucket, Feature::ChecksumMode) {
            true => request,
            false => request.header(CHECKSUM_MODE, "ENABLED"),
        }
    }

    async fn attempt_head(&self, request: &S3Request) -> Result<ObjectHead, Failure> {
        let mut request = request.clone();
        request.method = Method::HEAD;
        let mut headers = self.attempt(&request).await?.into_parts().0.headers;
        if may_be_unpacked(&headers) {
            let request = request.accepting_gzip(true);
            let packed = self.attempt(&request).await?.into_parts().0.headers;
            // What a proxy compresses on the way has no length.
            if is_gzip(&packed) && length(&packed).is_some() {
                headers = packed;
            }
        }
        let length =
            length(&headers).ok_or_else(|| unexpected("an object has no Content-Length"))?;
        ObjectHead::new(headers, length)
    }

    async fn attempt_get(&self, request: &S3Request) -> Result<(ObjectHead, BodyStream), Failure> {
        let (mut head, mut body) = self.attempt(request).await?.into_parts();
        if let Some(length) = length(&head.headers).filter(|_| !may_be_unpacked(&head.headers)) {
            return Ok((ObjectHead::new(head.headers, length)?, body));
        }
        // Without the stored length, a short body would pass for a whole one. A proxy may have removed it, too.
        let sized = self.attempt_head(request).await?;
        if is_gzip(&sized.headers) && !is_gzip(&head.headers) {
            let request = request.clone().accepting_gzip(true);
            (head, body) = self.attempt(&request).await?.into_parts();
            if !is_gzip(&head.headers) {
                return Err(unexpected("it serves a gzip object only unpacked"));
            }
        }
        if sized.etag != etag(&head.headers) {
            return Err(Failure::Transient(RemoteError::Changed));
        }
        Ok((sized, body))
    }
}

impl ObjectHead {
    fn new(mut headers: HeaderMap, length: u64) -> Result<Self, Failure> {
        // An error page with status 200 must not become an object.
        if length > 0 && !headers.contains_key("etag") {
            return Err(unexpected("an object has no ETag"));
        }
        rename_google_metadata(&mut headers);
        Ok(Self {
            etag: etag(&headers).to_owned(),
            length,
            parts_count: header(&headers, "x-amz-mp-parts-count")
                .and_then(|count| count.parse().ok()),
            headers,
        })
    }
}

struct Download {
    store: RemoteStore,
    request: S3Request,
    etag: String,
    /// Offsets in the object.
    remaining: Range<u64>,
    /// False for a part whose offset the store has not told.
    can_resume: bool,
    body: Option<BodyStream>,
}

impl Download {
    /// Each chunk has its own retries, so a download continues for as long as it makes progress.
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, RemoteError> {
        let mut backoff = self.store.backoff();
        while !self.remaining.is_empty() {
            match self.read().await {
                Ok(chunk) => return Ok(Some((chunk, self))),
                Err(Failure::Transient(error)) if !self.can_resume => return Err(error),
                Err(failure) => backoff.wait(failure).await?,
            }
        }
        Ok(None)
    }

    async fn read(&mut self) -> Result<Bytes, Failure> {
        let mut body = match self.body.take() {
            Some(body) => body,
            None => self.resume().await?,
        };
        let chunk = timeout(STALL_TIMEOUT, body.try_next())
            .await
            .map_err(|_| HttpError::TimedOut)??;
        let chunk = chunk.filter(|chunk| !chunk.is_empty());
        let chunk = chunk.ok_or_else(Failure::cut_short)?;
        if chunk.len() as u64 > self.remaining.end - self.remaining.start {
            return Err(Failure::Permanent(RemoteError::protocol(
                "a body is longer than announced",
            )));
        }
        self.remaining.start += chunk.len() as u64;
        self.body = Some(body);
        Ok(chunk)
    }

    async fn resume(&mut self) -> Result<BodyStream, Failure> {
        let request = with_range(self.request.clone(), &self.remaining);
        let (head, body) = match self.store.attempt(&request).await {
            Err(Failure::Permanent(RemoteError::Refused {
                status: 404 | 405 | 416,
                ..
            })) => {
                return Err(Failure::Permanent(RemoteError::Changed));
            }
            response => response?.into_parts(),
        };
        if head.headers.contains_key("etag") && etag(&head.headers) != self.etag {
            return Err(Failure::Permanent(RemoteError::Changed));
        }
        if content_range(&head.headers).as_ref() != Some(&self.remaining)
            || etag(&head.headers).is_empty()
        {
            return Err(Failure::cut_short());
        }
        Ok(body)
    }
}

fn is_gzip(headers: &HeaderMap) -> bool {
    header(headers, "content-encoding").is_some_and(|it| it.to_ascii_lowercase().contains("gzip"))
}

/// R2 and Google Cloud Storage unpack a gzip object for a client that does not accept gzip.
fn may_be_unpacked(headers: &HeaderMap) -> bool {
    !is_gzip(headers)
        && (length(headers).is_none()
            || etag(headers).starts_with("W/")
            || header(headers, "x-goog-stored-content-encoding") == Some("gzip"))
}

fn rename_google_metadata(headers: &mut HeaderMap) {
    let renamed = headers.iter().filter_map(|(name, value)| {
        let name = name.as_str().strip_prefix("x-goog-meta-")?;
        let name = HeaderName::try_from(format!("x-amz-meta-{name}")).ok()?;
        Some((name, value.clone()))
    });
    let renamed: HeaderMap = renamed.collect();
    headers.extend(renamed);
}

fn with_range(request: S3Request, range: &Range<u64>) -> S3Request {
    request.header("range", format!("bytes={}-{}", range.start, range.end - 1))
}

fn etag(headers: &HeaderMap) -> &str {
    header(headers, "etag")
        .unwrap_or_default()
        .trim_matches('"')
}

/// Some stores send the header with another text, such as `NotImplemented`, for an object that does not expire.
pub(crate) fn expiry(headers: &HeaderMap) -> Option<String> {
    if let Some(date) = header(headers, "x-goog-expiration") {
        return Some(date.to_owned());
    }
    let value = String::from_utf8_lossy(headers.get("x-amz-expiration")?.as_bytes());
    value.contains("expiry-date").then(|| value.into_owned())
}

/// The range decides, except for an empty part, which no range can describe.
fn length(headers: &HeaderMap) -> Option<u64> {
    let announced = header(headers, "content-length").and_then(|length| length.parse().ok());
    let range = content_range(headers).filter(|_| announced != Some(0));
    range.map(|range| range.end - range.start).or(announced)
}

fn content_range(headers: &HeaderMap) -> Option<Range<u64>> {
    let (range, _size) = header(headers, "content-range")?
        .strip_prefix("bytes ")?
        .split_once('/')?;
    let (first, last) = range.split_once('-')?;
    let range = first.parse().ok()?..last.parse::<u64>().ok()?.checked_add(1)?;
    (range.start <= range.end).then_some(range)
}

/// The size of the whole object, if the answer to a GET tells it.
fn object_size(head: &ObjectHead) -> Option<u64> {
    match header(&head.headers, "content-range") {
        Some(range) => range.rsplit_once('/')?.1.parse().ok(),
        None => Some(head.length),
    }
}

fn unexpected(why: &str) -> Failure {
    Failure::Transient(RemoteError::protocol(why))
}
