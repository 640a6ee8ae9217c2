//! GetBucketVersioning and PutBucketVersioning
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketVersioning.html>).

use super::{RequestContext, put_header};
use crate::exchange::{Response, empty, xml};
use bytes::Bytes;
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_import::IMPORTING_HEADER;
use ringfort_minio::documents;
use ringfort_replication::{CAPABILITIES, incarnation};
use ringfort_s3::replication::{CAPABILITIES_HEADER, INCARNATION_HEADER, OBJECT_LOCK_HEADER};
use ringfort_s3::xml::read_versioning::read_versioning;
use ringfort_s3::xml::write_bucket::versioning;

/// Returns the bucket's versioning status. Extra headers describe the bucket to another Ringfort that replicates into it.
pub(super) fn get(request: &RequestContext, bucket: &Bucket) -> Response {
    let off = bucket.settings.switched_off;
    let mut response = xml(versioning(bucket.versioning.status(), off.mfa_delete));
    if bucket.is_closed() {
        put_header(response.headers_mut(), IMPORTING_HEADER, "true");
    }
    let incarnation = incarnation(request.gateway.catalog(), bucket);
    put_header(response.headers_mut(), INCARNATION_HEADER, &incarnation);
    put_header(response.headers_mut(), CAPABILITIES_HEADER, CAPABILITIES);
    let has_lock = bucket.lock.is_some().to_string();
    put_header(response.headers_mut(), OBJECT_LOCK_HEADER, &has_lock);
    response
}

/// Enables or suspends versioning. Once this returns, it applies to every write through any gateway.
pub(super) async fn put(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let tidied = documents::tidy_versioning(request.dialect, document)?;
    let document = tidied.as_ref().map_or(&document[..], String::as_bytes);
    let asked = read_versioning(document, bucket.versioning)?;
    let catalog = request.gateway.catalog();
    catalog.configure_versioning(bucket, asked).await?;
    request.audit_change(bucket, asked.versioning.status().unwrap_or("none"));
    Ok(empty(StatusCode::OK))
}
