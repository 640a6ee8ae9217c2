//! S3's operations, one per file under AWS's name. Each parses, calls the object layer or the catalog, and responds.
//!
//! Promises: an operation answers from what its bucket's generation vouched for; if the bucket has changed, it is reloaded and
//! the operation is authorized again.

mod abort_multipart_upload;
mod access_control;
mod actor;
mod admission;
mod authorize;
mod bucket_configuration;
mod bucket_lifecycle;
mod bucket_lock;
mod bucket_ownership;
mod bucket_policy;
mod bucket_settings;
mod bucket_tagging;
mod bucket_versioning;
mod complete_multipart_upload;
mod copy_object;
mod copy_source;
mod create_bucket;
mod create_multipart_upload;
mod delete_bucket;
mod delete_object;
mod delete_objects;
mod dispatch;
mod expiration;
mod get_object;
mod get_object_attributes;
mod get_part;
mod head_bucket;
mod labels;
mod lasting;
mod list_buckets;
mod list_multipart_uploads;
mod list_object_versions;
mod list_objects;
mod list_parts;
mod list_position;
mod note_change;
mod object_answer;
mod object_lock;
mod object_tagging;
mod put_object;
mod resource_tags;
mod sharing;
mod upload_access;
mod upload_part;
mod upload_part_copy;
mod versions;

use crate::exchange::{Incoming, Response, Work, throttle};
use crate::rate_limits::Pace;
use crate::state::Gateway;
use admission::authorized_bucket;
use bytes::Bytes;
use futures_util::FutureExt as _;
use http::header::{CONTENT_LENGTH, HOST, HeaderValue, IntoHeaderName};
use http::request::Parts;
use http::{HeaderMap, Method};
use parking_lot::Mutex;
use ringfort_catalog::failure::{OperationError, refusal};
use ringfort_catalog::{AccessKey, Bucket};
use ringfort_coordinator::Coordinator;
use ringfort_objects::ATTEMPTS_MAX;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::host::UnknownHost;
use ringfort_s3::not_found::no_such_upload;
use ringfort_s3::operation::Operation;
use ringfort_s3::origin::Origin;
use ringfort_s3::parameters::Parameters;
use ringfort_s3::payload::PayloadReader;
use ringfort_s3::route::RoutedRequest;
use ringfort_s3::sigv4::VerifiedRequest;
use ringfort_s3::xml::write::Owner;
use ringfort_types::id::{ObjectKey, UploadId};
use ringfort_types::labels::Tags;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::OwnedSemaphorePermit;

/// A request whose signature and meaning are known.
pub(crate) struct RequestContext {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) parts: Parts,
    pub(crate) routed: RoutedRequest,
    pub(crate) verified: VerifiedRequest,
    /// The key that signed it; `None`: anonymous.
    pub(crate) key: Option<Arc<AccessKey>>,
    pub(crate) origin: Origin,
    pub(crate) parameters: Parameters,
    /// Why the parameters could not be parsed. The request then ends with this error, unless it is denied.
    invalid: Option<S3Error>,
    /// The tags that a copy takes from its source, once that is read.
    copied_tags: Mutex<Tags>,
    pub(crate) request_id: String,
    /// How far it is, for those who wait for it. Only the few operations that may take long look at it.
    pub(crate) work: LazyLock<Arc<Work>>,
    /// Its place among the requests in hand, held also where its client does not wait any more.
    pub(crate) _permit: Arc<OwnedSemaphorePermit>,
}

/// Who sent a request.
pub(crate) struct Sender {
    pub(crate) verified: VerifiedRequest,
    /// `None`: anonymous.
    pub(crate) key: Option<Arc<AccessKey>>,
    pub(crate) origin: Origin,
}

impl RequestContext {
    /// Parses the request's parameters. `parts` has the headers that count, including those from a query or a form.
    pub(crate) fn new(
        gateway: &Arc<Gateway>,
        parts: Parts,
        routed: RoutedRequest,
        sender: Sender,
        request_id: &str,
        permit: Arc<OwnedSemaphorePermit>,
    ) -> Self {
        let now_ms = gateway.coordinator().environment().now_ms();
        let (parameters, invalid) = match Parameters::parse(&routed, &parts.headers, now_ms) {
            Ok(parameters) => (parameters, None),
            Err(error) => (Parameters::default(), Some(error)),
        };
        Self {
            gateway: Arc::clone(gateway),
            parts,
            routed,
            verified: sender.verified,
            key: sender.key,
            origin: sender.origin,
            parameters,
            invalid,
            copied_tags: Mutex::default(),
            request_id: request_id.to_owned(),
            work: LazyLock::default(),
            _permit: permit,
        }
    }

    fn check_parameters(&self) -> Result<(), S3Error> {
        self.invalid.clone().map_or(Ok(()), Err)
    }

    fn headers(&self) -> &HeaderMap {
        &self.parts.headers
    }

    fn coordinator(&self) -> &Arc<Coordinator> {
        self.gateway.coordinator()
    }

    fn now_ms(&self) -> u64 {
        self.coordinator().environment().now_ms()
    }

    fn now(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.now_ms())
    }

    /// The Host, if it may begin with a bucket although the request was read in path style.
    fn unknown_host(&self) -> Option<UnknownHost> {
        let host = self.headers().get(HOST).and_then(|host| host.to_str().ok());
        UnknownHost::find(host, &self.gateway.config().base_domains)
    }

    fn object_key(&self) -> Result<&ObjectKey, OperationError> {
        Ok(self.routed.key.as_ref().ok_or(ErrorCode::InvalidRequest)?)
    }

    /// The upload that the query names. A malformed id names no upload.
    fn upload_id(&self) -> Result<UploadId, OperationError> {
        let text = self.routed.query.get("uploadId").unwrap_or("");
        Ok(UploadId::parse(text).ok_or_else(|| no_such_upload(text))?)
    }

    /// Names the version in the answer, if the client named it.
    fn put_version(&self, headers: &mut HeaderMap) {
        if self.routed.version.is_some() {
            headers.insert("x-amz-version-id", HeaderValue::from_static("null"));
        }
    }
}

/// An account as documents show it.
fn owner(account: &str) -> Owner {
    Owner {
        id: account.to_owned(),
        display_name: account.to_owned(),
    }
}

/// Whether the answer describes the bucket itself, so that a cached one would not do.
fn answers_from_catalog(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::HeadBucket
            | Operation::DeleteBucket
            | Operation::GetBucketLocation
            | Operation::GetBucketVersioning
            | Operation::PutBucketVersioning
            | Operation::GetObjectLockConfiguration
            | Operation::PutObjectLockConfiguration
            | Operation::GetBucketAcl
            | Operation::PutBucketAcl
            | Operation::GetBucketOwnershipControls
            | Operation::PutBucketOwnershipControls
            | Operation::DeleteBucketOwnershipControls
            | Operation::GetBucketTagging
            | Operation::PutBucketTagging
            | Operation::DeleteBucketTagging
            | Operation::ListTagsForResource
            | Operation::TagResource
            | Operation::UntagResource
            | Operation::GetBucketLifecycleConfiguration
            | Operation::PutBucketLifecycleConfiguration
            | Operation::DeleteBucketLifecycle
            | Operation::GetSetting(_)
            | Operation::PutSetting(_)
            | Operation::DeleteSetting(_)
            | Operation::GetBucketPolicy
            | Operation::PutBucketPolicy
            | Operation::DeleteBucketPolicy
            | Operation::GetBucketPolicyStatus
            | Operation::GetConfiguration(_)
            | Operation::PutConfiguration(_)
            | Operation::DeleteConfiguration(_)
    )
}

/// Does what the request asks.
///
/// # Errors
/// The error for the client.
pub(crate) async fn run(
    mut call: RequestContext,
    mut incoming: Incoming,
) -> Result<Response, S3Error> {
    let mut pace = Pace::default();
    if let Some(key) = &call.key {
        let limits = call.gateway.rate_limits();
        limits.enter_key(&mut pace, key, call.routed.operation)?;
        incoming.slow_down(&pace);
    }
    if !call.routed.operation.streams_body() {
        call.verified.refuse_streaming()?;
    }
    let answer = if Parameters::are_in_document(call.routed.operation) {
        let done = run_with_document(&mut call, incoming, &mut pace)
            .boxed()
            .await;
        done.map_err(|failure| client_error(&call, &failure))?
    } else {
        let call = Arc::new(call);
        let done = run_inner(&call, incoming, &mut pace).await;
        done.map_err(|failure| client_error(&call, &failure))?
    };
    Ok(throttle(answer, pace).await)
}

/// Reads an object for a request that has no body.
///
/// # Errors
/// The error for the client.
pub(crate) async fn read(call: RequestContext) -> Result<Response, S3Error> {
    let mut pace = Pace::default();
    let read = async {
        let bucket = authorized_bucket(&call, &mut pace).await?;
        act_on(&call, bucket, &Bytes::new()).await
    };
    let done = read.await;
    let answer = done.map_err(|failure| client_error(&call, &failure))?;
    Ok(throttle(answer, pace).await)
}

/// Turns a failure into the error for the client, and logs its cause.
fn client_error(call: &RequestContext, failure: &OperationError) -> S3Error {
    if let Some(why) = failure.to_log() {
        tracing::warn!(request_id = %call.request_id, operation = call.routed.operation.name(), %why, "a request failed");
    }
    refusal(failure)
}

/// Reads the document first, because a policy may have conditions on what it sets.
async fn run_with_document(
    call: &mut RequestContext,
    incoming: Incoming,
    pace: &mut Pace,
) -> Result<Response, OperationError> {
    let operation = call.routed.operation;
    let document = document(call, incoming).await?;
    if let Err(error) = call.parameters.read_document(operation, &document) {
        call.invalid.get_or_insert(error);
    }
    if operation == Operation::CreateBucket {
        return create_bucket::create_bucket(call).boxed().await;
    }
    let bucket = authorized_bucket(call, pace).await?;
    act_on(call, bucket, &document).await
}

async fn run_inner(
    call: &Arc<RequestContext>,
    mut incoming: Incoming,
    pace: &mut Pace,
) -> Result<Response, OperationError> {
    let operation = call.routed.operation;
    if operation == Operation::ListBuckets {
        refuse_content(call, &incoming)?;
        return list_buckets::list_buckets(call).boxed().await;
    }
    let bucket = authorized_bucket(call, pace).await?;
    incoming.slow_down(pace);
    if matches!(operation, Operation::PutObject | Operation::UploadPart) {
        return upload(call, bucket, incoming).await;
    }
    let document = document(call, incoming).await?;
    if lasting::is_long_running(operation) {
        return Ok(Box::pin(lasting::answer(call, bucket, document)).await?);
    }
    act_on(call, bucket, &document).await
}

/// Runs an operation that streams a body. It can start over with a reloaded bucket until it has taken the body.
async fn upload(
    call: &RequestContext,
    mut bucket: Arc<Bucket>,
    mut incoming: Incoming,
) -> Result<Response, OperationError> {
    for _ in 0..ATTEMPTS_MAX {
        let done = if call.routed.operation == Operation::PutObject {
            put_object::put_object(call, &bucket, &mut incoming)
                .boxed()
                .await
        } else {
            upload_part::upload_part(call, &bucket, &mut incoming)
                .boxed()
                .await
        };
        match done {
            Err(failure) if !incoming.is_consumed => {
                bucket = call.retry_with(&bucket, failure).boxed().await?
            }
            done => return done,
        }
    }
    Err(ErrorCode::SlowDown.into())
}

/// Acts on the current bucket, reloading it if it changes meanwhile.
async fn act_on(
    call: &RequestContext,
    mut bucket: Arc<Bucket>,
    document: &Bytes,
) -> Result<Response, OperationError> {
    for _ in 0..ATTEMPTS_MAX {
        let mut failure = match dispatch::act(call, &bucket, document).await {
            Ok(answer) => return Ok(answer),
            Err(failure) => failure,
        };
        // For a copy, the failure may concern its source, which is in another bucket.
        if let Some(key) = &call.routed.key
            && !call.routed.operation.is_copy()
        {
            failure = Box::pin(call.conceal(&bucket, key, failure)).await;
        }
        bucket = call.retry_with(&bucket, failure).boxed().await?;
    }
    Err(ErrorCode::SlowDown.into())
}

/// The document of an operation that takes one; empty for the others, which take no body at all.
async fn document(call: &RequestContext, incoming: Incoming) -> Result<Bytes, OperationError> {
    let operation = call.routed.operation;
    let bytes_max = operation.document_bytes_max();
    if bytes_max == 0 {
        refuse_content(call, &incoming)?;
        return Ok(Bytes::new());
    }
    let mut headers = call.headers().clone();
    if operation == Operation::CompleteMultipartUpload {
        // Here they describe the new object, not the document.
        complete_multipart_upload::remove_object_checksums(&mut headers);
    }
    if incoming.is_empty() && !headers.contains_key(CONTENT_LENGTH) {
        headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
    }
    let reader = PayloadReader::new(&call.verified, &headers, None)?;
    // Boxed: it holds the state of several hashes, and most requests have no document.
    Ok(Box::pin(incoming.document(reader, bytes_max)).await?)
}

fn refuse_content(call: &RequestContext, incoming: &Incoming) -> Result<(), S3Error> {
    match call.routed.operation {
        _ if incoming.is_empty() => Ok(()),
        // S3 ignores the body of a read. It is left on the connection, which closes after the answer.
        _ if [Method::GET, Method::HEAD].contains(&call.parts.method) => Ok(()),
        Operation::CopyObject | Operation::UploadPartCopy => Err(S3Error::with_message(
            ErrorCode::InvalidRequest,
            "A copy request must not have a body.",
        )),
        _ => Err(ErrorCode::UnexpectedContent.into()),
    }
}

/// Sets a header whose value we generated ourselves.
fn put_header(headers: &mut HeaderMap, name: impl IntoHeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}
