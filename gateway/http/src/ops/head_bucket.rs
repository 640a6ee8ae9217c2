//! HeadBucket (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_HeadBucket.html>).

use super::{RequestContext, put_header};
use crate::exchange::{Response, empty};
use http::StatusCode;
use ringfort_catalog::Bucket;
use ringfort_s3::headers::BUCKET_REGION;

/// The response header with the bucket's ARN, which is how policies name it.
pub(super) const BUCKET_ARN: &str = "x-amz-bucket-arn";

/// Confirms that the bucket exists, and returns its region.
pub(super) fn head_bucket(request: &RequestContext, bucket: &Bucket) -> Response {
    let region = request.gateway.catalog().region();
    let mut response = empty(StatusCode::OK);
    put_header(response.headers_mut(), "content-type", "application/xml");
    put_header(response.headers_mut(), BUCKET_ARN, &bucket.name.arn());
    put_header(response.headers_mut(), BUCKET_REGION, region);
    put_header(response.headers_mut(), "x-amz-access-point-alias", "false");
    response
}
