//! The handlers of S3's operations, in files named after them. Each handler parses its request, calls the object layer or the
//! catalog, and responds.
//!
//! A response never relies on a stale cached bucket. If the bucket has changed, it is reloaded and the operation is authorized
//! again.

mod abort_multipart_upload;
mod access_control;
mod actor;
mod admission;
mod audit;
mod authorize;
mod batch_upload;
mod bucket_configuration;
mod bucket_lifecycle;
mod bucket_lock;
mod bucket_notification;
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
pub(crate) mod dialect;
mod dispatch;
mod encryption;
mod expiration;
mod force_delete;
mod get_object;
mod get_object_attributes;
mod get_part;
mod head_bucket;
mod implied_rights;
mod labels;
mod leading_slash;
mod list_buckets;
mod list_details;
mod list_multipart_uploads;
mod list_object_versions;
mod list_objects;
mod list_parts;
mod listen_bucket_notification;
mod long_running;
mod object_headers;
mod object_lock;
mod object_tagging;
mod put_object;
mod replication;
mod resource_tags;
mod restore_object;
mod sharing;
mod snapshot;
mod upload_access;
mod upload_part;
mod upload_part_copy;
mod versions;
mod wrong_bucket;

use crate::exchange::{RequestBody, RequestTask, Response, throttle};
use crate::occupancy::RequestSlot;
use crate::rate_limits::Throttle;
use crate::state::Gateway;
use admission::authorized_bucket;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Method};
use parking_lot::Mutex;
use ringfort_catalog::failure::{OperationError, refusal};
use ringfort_catalog::{AccessKey, Bucket};
use ringfort_coordinator::Coordinator;
use ringfort_minio::documents::tidy_headers;
use ringfort_minio::extension::Extension;
use ringfort_objects::ATTEMPTS_MAX;
use ringfort_s3::dialect::Dialect;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::headers::put_header;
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
use ringfort_wire::task::boxed;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A request that has been authenticated and routed to an operation.
pub(crate) struct RequestContext {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) parts: Parts,
    pub(crate) routed: RoutedRequest,
    pub(crate) verified: Arc<VerifiedRequest>,
    /// The dialect of S3 that the client speaks: AWS's or MinIO's.
    pub(crate) dialect: Dialect,
    /// The MinIO extension that the request uses, such as a forced delete.
    extension: Option<Extension>,
    /// The access key that signed the request, or `None` if it is anonymous.
    pub(crate) key: Option<Arc<AccessKey>>,
    pub(crate) origin: Origin,
    pub(crate) parameters: Parameters,
    /// The error from parsing the parameters. It is reported only after authorization, so that `AccessDenied` takes precedence.
    invalid: Option<S3Error>,
    /// The tags that a CopyObject takes from its source. They are filled in once the source has been read.
    copied_tags: Mutex<Tags>,
    pub(crate) request_id: String,
    /// The request's progress, for clients that wait for it. Only long-running operations use it.
    pub(crate) work: LazyLock<Arc<RequestTask>>,
    /// Counts the request against the limit of concurrent requests, even after its client has disconnected.
    pub(crate) _permit: Arc<RequestSlot>,
}

/// Who sent a request.
pub(crate) struct Requester {
    pub(crate) verified: VerifiedRequest,
    /// The access key that signed the request, or `None` if it is anonymous.
    pub(crate) key: Option<Arc<AccessKey>>,
    pub(crate) origin: Origin,
}

impl RequestContext {
    /// Parses the request's parameters. `parts` must have the effective headers, including those given in a query or a form.
    pub(crate) fn new(
        gateway: &Arc<Gateway>,
        mut parts: Parts,
        routed: RoutedRequest,
        sender: Requester,
        request_id: &str,
        permit: Arc<RequestSlot>,
    ) -> Self {
        let now_ms = gateway.coordinator().environment().now_ms();
        let dialect = Dialect::of(&parts.headers);
        tidy_headers(dialect, &mut parts.headers);
        let (parameters, invalid) = match Parameters::parse(&routed, &parts.headers, now_ms) {
            Ok(parameters) => {
                let is_secure = sender.origin.is_secure || gateway.config().allow_sse_c_over_http;
                let invalid = parameters.encryption.check_transport(is_secure).err();
                (parameters, invalid)
            }
            Err(error) => (Parameters::default(), Some(error)),
        };

        Self {
            gateway: Arc::clone(gateway),
            dialect,
            extension: None,
            parts,
            routed,
            verified: Arc::new(sender.verified),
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

    /// Builds a sub-request from the same sender to the same bucket, such as one PUT of a batch upload. The caller must authorize
    /// it.
    fn implied(
        &self,
        operation: Operation,
        key: Option<ObjectKey>,
        headers: HeaderMap,
    ) -> Result<Self, S3Error> {
        let routed = RoutedRequest {
            operation,
            key,
            version: None,
            ..self.routed.clone()
        };
        let mut parts = self.parts.clone();
        parts.headers = headers;

        Ok(Self {
            gateway: Arc::clone(&self.gateway),
            parameters: Parameters::parse(&routed, &parts.headers, self.now_ms())?,
            parts,
            routed,
            verified: Arc::clone(&self.verified),
            dialect: self.dialect,
            extension: None,
            key: self.key.clone(),
            origin: self.origin,
            invalid: None,
            copied_tags: Mutex::default(),
            request_id: self.request_id.clone(),
            work: LazyLock::default(),
            _permit: Arc::clone(&self._permit),
        })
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

    /// Returns the Host if it looks like `bucket.domain` for a domain that is not configured.
    fn unknown_host(&self) -> Option<UnknownHost> {
        let host = self.headers().get(HOST).and_then(|host| host.to_str().ok());
        UnknownHost::find(host, &self.gateway.config().base_domains)
    }

    fn object_key(&self) -> Result<&ObjectKey, OperationError> {
        Ok(self.routed.key.as_ref().ok_or(ErrorCode::InvalidRequest)?)
    }

    /// Parses the upload id in the query. A malformed id gives `NoSuchUpload`.
    fn upload_id(&self) -> Result<UploadId, OperationError> {
        let text = self.routed.query.get("uploadId").unwrap_or("");
        Ok(UploadId::parse(text).ok_or_else(|| no_such_upload(text))?)
    }

    /// Adds the version id header to the response, if the request named a version.
    fn put_version(&self, headers: &mut HeaderMap) {
        if let Some(version) = &self.routed.version {
            versions::put_version_id(version, headers);
        }
    }
}

/// Returns the `Owner` element for an account.
fn owner(account: &str) -> Owner {
    Owner {
        id: account.to_owned(),
        display_name: account.to_owned(),
    }
}

/// Whether the operation reads or changes the bucket itself or its settings. Such an operation must bypass the bucket cache.
fn reads_bucket_itself(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::HeadBucket
            | Operation::DeleteBucket
            | Operation::GetBucketLocation
            | Operation::ListenBucketNotification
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
            | Operation::GetBucketNotificationConfiguration
            | Operation::PutBucketNotificationConfiguration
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

/// Authorizes and runs a request. The request is boxed, or this future would hold several copies of it.
///
/// # Errors
/// The error for the client.
pub(crate) async fn authorize_and_run(
    mut request: Box<RequestContext>,
    mut incoming: RequestBody,
) -> Result<Response, S3Error> {
    let mut pace = Throttle::default();
    if let Some(key) = &request.key {
        let limits = request.gateway.rate_limits();
        limits.enter_key(&mut pace, key, request.routed.operation)?;
        incoming.set_throttle(&pace);
        if let Some(host) = request.unknown_host() {
            let checked = request.refuse_wrong_bucket(&host, key).await;
            checked.map_err(|failure| refusal(&failure))?;
        }
    }

    if !request.routed.operation.streams_body() {
        request.verified.refuse_streaming()?;
    }
    request.extension = Extension::of(&request.routed, request.headers())?;
    if let Some(extension) = request.extension {
        extension.check_signed(&request.verified)?;
    }
    request.resolve_keys().await?;

    let response = if Parameters::are_in_document(request.routed.operation) {
        let done = run_with_document(&mut request, incoming, &mut pace).await;
        done.map_err(|failure| refusal(&failure))?
    } else if request.routed.operation == Operation::ListenBucketNotification {
        let listening = listen_bucket_notification::listen(*request, &mut pace);
        listening.await.map_err(|failure| refusal(&failure))?
    } else {
        let request = Arc::<RequestContext>::from(request);
        let done = run_with_headers(&request, incoming, &mut pace).await;
        done.map_err(|failure| refusal(&failure))?
    };
    Ok(throttle(response, pace).await)
}

/// Authorizes and runs a GetObject or HeadObject that has no request body, such as a visit to a website.
///
/// # Errors
/// The error for the client.
pub(crate) async fn read(mut request: RequestContext) -> Result<Response, S3Error> {
    request.resolve_keys().await?;
    let mut pace = Throttle::default();
    let read = async {
        let bucket = authorized_bucket(&request, &mut pace).await?;
        run_in_bucket(&request, bucket, &Bytes::new()).await
    };
    let done = read.await;
    let response = done.map_err(|failure| refusal(&failure))?;
    Ok(throttle(response, pace).await)
}

/// Runs an operation whose parameters are in its XML body. The body is read before authorization, because a policy may have
/// conditions on those parameters.
#[boxed]
async fn run_with_document(
    request: &mut RequestContext,
    incoming: RequestBody,
    pace: &mut Throttle,
) -> Result<Response, OperationError> {
    let operation = request.routed.operation;
    let document = document(request, incoming).await?;
    if let Err(error) = request.parameters.read_document(operation, &document) {
        request.invalid.get_or_insert(error);
    }
    if operation == Operation::CreateBucket {
        return create_bucket::create_bucket(request).await;
    }
    let bucket = authorized_bucket(request, pace).await?;
    run_in_bucket(request, bucket, &document).await
}

/// Runs an operation that is authorized by its URL and headers alone, before its body is read.
async fn run_with_headers(
    request: &Arc<RequestContext>,
    mut incoming: RequestBody,
    pace: &mut Throttle,
) -> Result<Response, OperationError> {
    let operation = request.routed.operation;
    if operation == Operation::ListBuckets {
        refuse_content(request, &incoming)?;
        return list_buckets::list_buckets(request).await;
    }
    let bucket = authorized_bucket(request, pace).await?;
    incoming.set_throttle(pace);
    if request.extension == Some(Extension::BatchUpload) {
        return batch_upload::batch_upload(request, bucket, incoming).await;
    }
    if operation.streams_body() || matches!(operation, Operation::Replica(_)) {
        return run_with_streamed_body(request, bucket, incoming).await;
    }
    let document = document(request, incoming).await?;
    if long_running::is_long_running(operation) {
        return Ok(Box::pin(long_running::run(request, bucket, document)).await?);
    }
    run_in_bucket(request, bucket, &document).await
}

/// Runs an operation that streams a request body. If the bucket is stale, the operation is retried, but only as long as it has
/// not begun to read the body.
#[boxed]
async fn run_with_streamed_body(
    request: &RequestContext,
    mut bucket: Arc<Bucket>,
    mut incoming: RequestBody,
) -> Result<Response, OperationError> {
    for _ in 0..ATTEMPTS_MAX {
        let done = if request.routed.operation == Operation::PutObject {
            put_object::put_object(request, &bucket, &mut incoming).await
        } else if let Operation::Replica(operation) = request.routed.operation {
            replication::receive_replica(request, &bucket, operation, &mut incoming).await
        } else {
            upload_part::upload_part(request, &bucket, &mut incoming).await
        };
        match done {
            Err(failure) if !incoming.is_consumed => {
                bucket = request.retry_with(&bucket, failure).await?
            }
            done => return done,
        }
    }
    Err(S3Error::kept_changing().into())
}

/// Runs the operation's handler. If the bucket turns out to be stale, reloads it and tries again.
async fn run_in_bucket(
    request: &RequestContext,
    mut bucket: Arc<Bucket>,
    document: &Bytes,
) -> Result<Response, OperationError> {
    for _ in 0..ATTEMPTS_MAX {
        request.require_generation(&mut bucket)?;
        let mut failure = match dispatch::dispatch(request, &bucket, document).await {
            Ok(response) => return Ok(response),
            Err(failure) => failure,
        };
        // Hide `NoSuchKey` from a requester who may not list the bucket. Skip that for a copy request, where the missing key may
        // be the source, which can be in another bucket.
        if let Some(key) = &request.routed.key
            && !request.routed.operation.is_copy()
        {
            failure = Box::pin(request.hide_if_missing(&bucket, key, failure)).await;
        }
        let again = request.retry_with(&bucket, failure).await?;
        // The bucket was recreated. A forced delete may have emptied the old bucket, and must not empty the new one too.
        if request.is_forced_delete() && again.reference.id != bucket.reference.id {
            return Err(ErrorCode::NoSuchBucket.into());
        }
        bucket = again;
    }
    Err(S3Error::kept_changing().into())
}

/// Reads and verifies the request's body, such as an XML document. For an operation that takes none, refuses an unexpected body
/// and returns no bytes.
async fn document(
    request: &RequestContext,
    incoming: RequestBody,
) -> Result<Bytes, OperationError> {
    let operation = request.routed.operation;
    let bytes_max = operation.document_bytes_max();
    if bytes_max == 0 {
        refuse_content(request, &incoming)?;
        return Ok(Bytes::new());
    }
    let mut headers = request.headers().clone();
    if operation == Operation::CompleteMultipartUpload {
        // In this operation, the checksum headers describe the new object and not the request's XML body.
        complete_multipart_upload::remove_object_checksums(&mut headers);
    }
    if incoming.is_empty() && !headers.contains_key(CONTENT_LENGTH) {
        headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
    }
    let reader = PayloadReader::new(&request.verified, &headers, None)?;
    // Box this future, because it holds the state of several hashes and most requests have no document.
    let (document, _) = Box::pin(incoming.document(reader, bytes_max)).await?;
    Ok(document)
}

fn refuse_content(request: &RequestContext, incoming: &RequestBody) -> Result<(), S3Error> {
    match request.routed.operation {
        _ if incoming.is_empty() => Ok(()),
        // S3 ignores the body of a GET or HEAD. The body stays unread, and the connection is closed after the response.
        _ if [Method::GET, Method::HEAD].contains(&request.parts.method) => Ok(()),
        Operation::CopyObject | Operation::UploadPartCopy => Err(S3Error::invalid_request(
            "A copy request must not have a body.",
        )),
        _ => Err(ErrorCode::UnexpectedContent.into()),
    }
}

/// Builds an error that includes the bucket's name.
fn bucket_error(code: ErrorCode, bucket: &Bucket) -> S3Error {
    S3Error::new(code).with_extra("BucketName", bucket.name.as_str())
}
