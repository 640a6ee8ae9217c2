//! ListBuckets (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListBuckets.html>).

use super::{RequestContext, owner};
use crate::exchange::{Response, xml};
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_access::authorization::identity::{self, IdentityDecision};
use ringfort_access::authorization::minio_users::{BucketFilter, is_from_minio};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{AccessKey, Bucket, BucketNames, CatalogError};
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::BucketName;
use ringfort_s3::paging::{BUCKETS_PAGE_MAX, max_buckets};
use ringfort_s3::parameters::Parameters;
use ringfort_s3::token;
use ringfort_s3::xml::write_bucket::{ListBuckets, ListedBucket, list_buckets as write_buckets};
use ringfort_wire::task::boxed;

/// The query parameters that turn on pagination. A paginated response also has the region of every bucket.
const PAGED: [&str; 4] = [
    "bucket-region",
    "continuation-token",
    "max-buckets",
    "prefix",
];

/// Returns the scope for signing continuation tokens, so that a token is valid only for listing this account's buckets.
fn scope(account: &str) -> String {
    format!("buckets of {account}")
}

/// Lists the buckets that the access key is valid for. As on MinIO, a user from MinIO who lacks `s3:ListAllMyBuckets` still sees
/// the buckets that it may use.
#[boxed]
pub(super) async fn list_buckets(request: &RequestContext) -> Result<Response, OperationError> {
    let signer = request.signer()?;
    let query = &request.routed.query;
    let filter = match request.decide_in_account(signer, "s3:ListAllMyBuckets", "*") {
        IdentityDecision::Allowed(_) | IdentityDecision::ByRole => None,
        _ if is_from_minio(signer) => {
            let context = request.context_in(&signer.owner, &Parameters::default());
            Some(BucketFilter::new(signer, context))
        }
        IdentityDecision::Denied(_) | IdentityDecision::Silent | IdentityDecision::Outside(_) => {
            return Err(ErrorCode::AccessDenied.into());
        }
    };

    let prefix = query.get("prefix").unwrap_or("");
    let region = query.get_non_empty("bucket-region");
    let own_region = request.gateway.catalog().region();
    // Clients that predate pagination send none of its parameters. They expect all buckets in one response, without regions.
    let is_paged = PAGED.iter().any(|name| query.get_non_empty(name).is_some());
    let page_max = max_buckets(query)?.or(is_paged.then_some(BUCKETS_PAGE_MAX));
    let after = match query.get_non_empty("continuation-token") {
        Some(token) => Some(read_token(request, token).await?),
        None => None,
    };
    let page_max = page_max
        .and_then(|max| usize::try_from(max).ok())
        .unwrap_or(usize::MAX);

    let names = names_for(request, signer, prefix, after.as_deref()).await?;
    // Each bucket takes a read, so stop at the first one that does not fit on the page.
    let mut buckets = request.gateway.catalog().recorded_buckets(names);
    let mut shown = Vec::new();
    while shown.len() <= page_max
        && let Some(bucket) = buckets.try_next().await?
    {
        let is_visible =
            identity::shows(signer, &bucket) && filter.as_ref().is_none_or(|it| it.reads(&bucket));
        if is_visible && region.is_none_or(|it| it == own_region) {
            shown.push(bucket);
        }
    }
    drop(buckets);

    let is_whole = prefix.is_empty() && region.is_none() && after.is_none();
    if filter.is_some() && is_whole && shown.is_empty() {
        return Err(ErrorCode::AccessDenied.into());
    }

    let is_truncated = shown.len() > page_max;
    shown.truncate(page_max);
    let next = match shown.last().filter(|_| is_truncated) {
        Some(last) => {
            let key = request.gateway.catalog().token_key().await?;
            Some(token::sign(
                &key,
                &scope(&signer.owner),
                last.name.as_str().as_bytes(),
            ))
        }
        None => None,
    };

    Ok(xml(write_buckets(&ListBuckets {
        owner: owner(&signer.owner),
        buckets: shown
            .iter()
            .map(|bucket| listed(bucket, is_paged.then_some(own_region)))
            .collect(),
        prefix: query.get("prefix").map(str::to_owned),
        continuation_token: next,
    })))
}

async fn read_token(request: &RequestContext, text: &str) -> Result<String, OperationError> {
    let key = request.gateway.catalog().token_key().await?;
    let payload = token::open(&key, &scope(request.account()), text)?;
    Ok(String::from_utf8(payload).map_err(|_| {
        S3Error::invalid_argument(
            "The continuation token provided is incorrect",
            "continuation-token",
            "",
        )
    })?)
}

/// Streams the bucket names that have `prefix` and sort after `after`. If the access key is limited to certain buckets, only
/// their names are considered.
async fn names_for<'a>(
    request: &'a RequestContext,
    signer: &AccessKey,
    prefix: &str,
    after: Option<&str>,
) -> Result<BucketNames<'a>, CatalogError> {
    let catalog = request.gateway.catalog();
    let Some(named) = &signer.buckets else {
        return match prefix {
            "" => catalog.bucket_names_for(&signer.owner, after).await,
            _ => Ok(catalog.bucket_names(prefix, after)),
        };
    };
    let mut names: Vec<BucketName> = named
        .iter()
        .filter(|name| name.starts_with(prefix) && Some(name.as_str()) > after)
        .filter_map(|name| BucketName::parse(name).ok())
        .collect();
    names.sort_by(|a, b| a.as_str().cmp(b.as_str()));
    names.dedup();
    Ok(stream::iter(names).map(Ok).boxed())
}

fn listed(bucket: &Bucket, region: Option<&str>) -> ListedBucket {
    ListedBucket {
        name: bucket.name.clone(),
        created_ms: bucket.created_ms,
        region: region.map(str::to_owned),
    }
}
