//! GetBucketLifecycleConfiguration, PutBucketLifecycleConfiguration
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketLifecycleConfiguration.html>) and DeleteBucketLifecycle.

use super::{RequestContext, bucket_error, put_header};
use crate::exchange::{Response, empty, xml};
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use ringfort_catalog::Bucket;
use ringfort_catalog::failure::OperationError;
use ringfort_minio::documents;
use ringfort_objects::tier_store::TierDefinition;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::lifecycle::{Lifecycle, TransitionMinimumSize};
use ringfort_s3::xml::lifecycle::{read_lifecycle, write_lifecycle};
use std::collections::BTreeSet;

/// Returns the bucket's lifecycle rules as they were set.
pub(super) fn get(bucket: &Bucket) -> Result<Response, OperationError> {
    let Some(lifecycle) = &bucket.lifecycle else {
        return Err(bucket_error(ErrorCode::NoSuchLifecycleConfiguration, bucket).into());
    };
    let mut response = xml(write_lifecycle(lifecycle));
    put_smallest(lifecycle.smallest, response.headers_mut());
    Ok(response)
}

/// Replaces all lifecycle rules. Once this returns, nothing more is deleted under the old rules.
pub(super) async fn put(
    request: &RequestContext,
    bucket: &Bucket,
    document: &Bytes,
) -> Result<Response, OperationError> {
    let smallest = smallest_of(request.headers())?;
    let mut made = BTreeSet::new();
    // Generates an id for a rule that has none, of the same length as on S3.
    let new_id = || {
        let mut id = [0; 24];
        request.coordinator().environment().fill(&mut id);
        let id = hex::encode(id);
        made.insert(id.clone());
        id
    };

    let tidied = documents::tidy_lifecycle(request.dialect, document)?;
    let document = tidied.as_ref().map_or(&document[..], String::as_bytes);
    let mut lifecycle = read_lifecycle(document, smallest, new_id)?;
    if let Some(before) = &bucket.lifecycle {
        lifecycle.keep_ids(before, &made);
    }

    if lifecycle.has_transitions() {
        check_offers(request, bucket, &lifecycle).await?;
    }

    let catalog = request.gateway.catalog();
    catalog.set_lifecycle(bucket, Some(&lifecycle)).await?;
    request.audit_change(bucket, &write_lifecycle(&lifecycle));
    let mut response = empty(StatusCode::OK);
    put_smallest(smallest, response.headers_mut());
    Ok(response)
}

/// Removes all rules. Succeeds even if there are none.
pub(super) async fn delete(
    request: &RequestContext,
    bucket: &Bucket,
) -> Result<Response, OperationError> {
    request
        .gateway
        .catalog()
        .set_lifecycle(bucket, None)
        .await?;
    request.audit_change(bucket, "none");
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Refuses an enabled lifecycle rule that moves objects to a tier (a remote store) which the bucket's account may not use.
async fn check_offers(
    request: &RequestContext,
    bucket: &Bucket,
    lifecycle: &Lifecycle,
) -> Result<(), OperationError> {
    let tiers = request.gateway.catalog().definitions::<TierDefinition>();
    let enabled = lifecycle.rules.iter().filter(|rule| rule.is_enabled);
    let named: BTreeSet<&String> = enabled
        .flat_map(|rule| &rule.transitions)
        .map(|it| &it.class)
        .collect();
    for class in named {
        let tier = tiers.get(class).await?;
        if tier.is_some_and(|tier| !tier.accounts.includes(&bucket.owner)) {
            let why =
                format!("The storage class {class} is a tier that is not offered to this account.");
            let refused = S3Error::with_message(ErrorCode::InvalidStorageClass, why);
            return Err(refused
                .with_extra("StorageClassRequested", class.as_str())
                .into());
        }
    }
    Ok(())
}

fn smallest_of(headers: &HeaderMap) -> Result<TransitionMinimumSize, S3Error> {
    let Some(value) = headers.get(TransitionMinimumSize::HEADER) else {
        return Ok(TransitionMinimumSize::default());
    };
    let name = String::from_utf8_lossy(value.as_bytes());
    TransitionMinimumSize::from_name(&name).ok_or_else(|| {
        S3Error::invalid_request(format!(
            "Invalid TransitionDefaultMinimumObjectSize found: {name}"
        ))
    })
}

fn put_smallest(smallest: TransitionMinimumSize, headers: &mut HeaderMap) {
    put_header(headers, TransitionMinimumSize::HEADER, smallest.name());
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_size_for_transitions_is_one_of_s3s_two() {
        let read = |value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(TransitionMinimumSize::HEADER, value.parse().unwrap());
            smallest_of(&headers).map_err(|error| error.code)
        };
        assert_eq!(
            smallest_of(&HeaderMap::new()).unwrap(),
            TransitionMinimumSize::default()
        );
        assert_eq!(
            read("varies_by_storage_class"),
            Ok(TransitionMinimumSize::VariesByStorageClass)
        );
        assert_eq!(
            read("all_storage_classes_128K"),
            Ok(TransitionMinimumSize::default())
        );
        assert_eq!(read("none"), Err(ErrorCode::InvalidRequest));
    }
}
