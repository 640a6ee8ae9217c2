//! MinIO's batch upload: a PutObject whose body is an archive. Each file in the archive is stored as if by a separate PutObject.
//!
//! Nothing is stored until the whole archive is verified and every file is authorized. A successful response means that all files
//! are stored.

use super::put_object::put_options;
use super::{RequestContext, put_header};
use crate::exchange::{RequestBody, Response, empty};
use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use http::StatusCode;
use http::header::ETAG;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::{OperationError, refusal};
use ringfort_minio::batch::{ARCHIVE_BYTES_MAX, BatchEntry, read_archive, too_large};
use ringfort_objects::{ATTEMPTS_MAX, BodySource};
use ringfort_s3::checksum::ChecksumAlgorithm;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::etag::ETag;
use ringfort_s3::headers::check_section_size;
use ringfort_s3::operation::Operation;
use ringfort_s3::payload::PayloadReader;
use ringfort_s3::stored_checksums;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::task::boxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// How many objects are in flight at once.
const AT_ONCE: usize = 32;
/// How long a request waits for its turn. Only a few archives may be in memory at once.
const TURN_WITHIN: Duration = Duration::from_secs(20);
/// The size of the pieces in which a file is passed on, similar to what a connection delivers.
const PIECE_BYTES: usize = 256 * 1024;

/// Unpacks the archive in the request's body, and stores each file as an object. The archive itself is not stored.
#[boxed]
pub(super) async fn batch_upload(
    request: &RequestContext,
    bucket: Arc<Bucket>,
    body: RequestBody,
) -> Result<Response, OperationError> {
    let reader = Box::new(PayloadReader::new(
        &request.verified,
        request.headers(),
        None,
    )?);
    if reader.length() > ARCHIVE_BYTES_MAX as u64 {
        return Err(too_large().into());
    }

    let account = request.key.as_ref().map_or(&bucket.owner, |key| &key.owner);
    let turn = tokio::time::timeout(TURN_WITHIN, request.gateway.archives.acquire(account));
    let Ok(Ok(_turn)) = turn.await else {
        return Err(S3Error::slow_down("too many batch uploads are in progress").into());
    };
    let (archive, digests) = Box::pin(body.document(*reader, ARCHIVE_BYTES_MAX)).await?;
    let (key, headers) = (request.object_key()?.clone(), request.headers().clone());
    let entries = spawn_blocking(move || read_archive(archive, key.as_str(), &headers)).await;
    let entries = entries.map_err(|_| ErrorCode::InternalError)??;

    // Reload the bucket, so that no entry is refused because of a stale policy.
    let bucket = request
        .reload_bucket(request.addressed_name(&bucket))
        .await?;
    for entry in &entries {
        let allowed = check(request, &bucket, entry).await;
        allowed.map_err(|failure| entry_error(entry, &failure))?;
        tokio::task::consume_budget().await;
    }

    store_all(request, &bucket, entries).await?;
    let mut response = empty(StatusCode::OK);
    put_header(
        response.headers_mut(),
        ETAG,
        &ETag::from_md5(digests.md5).quoted(),
    );
    let checksum = digests.checksum.as_ref().map(stored_checksums::to_stored);
    stored_checksums::write_headers(checksum.as_slice(), 0, response.headers_mut());
    Ok(response)
}

/// Builds the PutObject request for one file of the archive.
///
/// The request is built twice: once to authorize the file, and once to write it. Each request holds a copy of the headers, so
/// keeping one for every file could take more memory than the archive.
fn implied_put(request: &RequestContext, entry: &BatchEntry) -> Result<RequestContext, S3Error> {
    let headers = entry.headers(request.headers());
    check_section_size(&headers)?;
    request.implied(Operation::PutObject, Some(entry.key.clone()), headers)
}

/// Fails unless the entry is valid and allowed.
#[boxed]
async fn check(
    request: &RequestContext,
    bucket: &Bucket,
    entry: &BatchEntry,
) -> Result<(), OperationError> {
    let put = implied_put(request, entry)?;
    put.authorize(bucket, &put.access()).await?;
    put_options(&put, bucket).map(drop)
}

/// Stores the entries concurrently. After a failure, no further write begins, but running writes finish.
async fn store_all(
    request: &RequestContext,
    bucket: &Arc<Bucket>,
    entries: Vec<BatchEntry>,
) -> Result<(), S3Error> {
    let first_error = &OnceLock::new();
    let store_one = |entry: BatchEntry| {
        async move {
            if first_error.get().is_some() {
                return;
            }
            let failure = store(request, Arc::clone(bucket), &entry).await.err();
            let error = failure.map(|it| entry_error(&entry, &it));
            request.audit_entry(bucket, entry.key.as_str(), None, "", error.as_ref());
            if let Some(error) = error {
                first_error.get_or_init(|| error);
            }
        }
        .boxed()
    };
    stream::iter(entries)
        .for_each_concurrent(AT_ONCE, store_one)
        .await;
    first_error.get().cloned().map_or(Ok(()), Err)
}

/// Stores one entry. `bucket` must be the value against which [`check`] has authorized it.
#[boxed]
async fn store(
    request: &RequestContext,
    mut bucket: Arc<Bucket>,
    entry: &BatchEntry,
) -> Result<(), OperationError> {
    let put = implied_put(request, entry)?;
    for _ in 0..ATTEMPTS_MAX {
        let reader = Box::new(PayloadReader::plain(
            entry.body.len() as u64,
            ChecksumAlgorithm::DEFAULT,
        ));
        let object = put.object(&bucket)?;
        let options = put_options(&put, &bucket)?;
        let Err(failure) = object
            .put(options, &mut EntryBody(entry.body.clone()), reader)
            .await
        else {
            return Ok(());
        };

        match put.confirm_failure(&bucket, failure).await {
            // Reload the bucket, but fail if it was deleted and recreated. All files of the archive must end up in the same
            // bucket.
            OperationError::BucketChanged => {
                bucket = put.reauthorize_bucket(&bucket, &put.access()).await?
            }
            failure => return Err(failure),
        }
    }
    Err(S3Error::kept_changing().into())
}

fn entry_error(entry: &BatchEntry, failure: &OperationError) -> S3Error {
    let mut error = refusal(failure);
    error.extra.retain(|(name, _)| *name != "Key");
    error.with_extra("Key", entry.key.as_str())
}

struct EntryBody(Bytes);

impl BodySource for EntryBody {
    async fn next_bytes(&mut self) -> Result<Option<Bytes>, OperationError> {
        // Copy the piece, because a slice held by a slow replica would keep the whole archive in memory.
        let piece = self.0.split_to(self.0.len().min(PIECE_BYTES));
        Ok((!piece.is_empty()).then(|| Bytes::copy_from_slice(&piece)))
    }
}
