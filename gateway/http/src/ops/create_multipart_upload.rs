//! CreateMultipartUpload (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CreateMultipartUpload.html>).

use super::expiration::put_abort_date;
use super::upload_access::initiation_record;
use super::{RequestContext, put_header};
use crate::exchange::{Response, xml};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_objects::multipart::UploadOptions;
use ringfort_objects::upload_encryption;
use ringfort_s3::checksum_headers::multipart_checksum;
use ringfort_s3::headers::ObjectHeaders;
use ringfort_s3::xml::write_multipart::create_multipart_upload as write_created;

/// Opens a multipart upload, and returns its id.
pub(super) async fn create_multipart_upload(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    let headers = ObjectHeaders::from_request(request.headers())?;
    let checksum = multipart_checksum(request.headers())?;
    let options = UploadOptions {
        headers,
        labels: request.labels(bucket)?,
        checksum,
        encryption: request.parameters.encryption.clone(),
        initiator: request.account().to_owned(),
        annotations: initiation_record(request.signer()?, &request.parameters),
    };
    let object = request.object(bucket)?;
    let upload = object.create_upload(options).await?;

    let mut response = xml(write_created(
        bucket.name.as_str(),
        object.key.as_str(),
        &upload.id.to_string(),
    ));
    put_abort_date(object.upload_expiration(&upload), response.headers_mut());
    if let Some((algorithm, kind)) = checksum {
        put_header(
            response.headers_mut(),
            "x-amz-checksum-algorithm",
            algorithm.name(),
        );
        put_header(response.headers_mut(), "x-amz-checksum-type", kind.name());
    }
    request.put_encryption(upload_encryption(&upload).as_ref(), response.headers_mut());
    Ok(response)
}
