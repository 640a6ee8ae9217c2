//! The operator's view of the buckets of all accounts.

use crate::caller::{Caller, DEFAULT_ACCOUNT};
use crate::error::ApiError;
use crate::quotas::{self, usage_of};
use crate::rate_limits;
use crate::{AdminState, bucket_traits, compression, policy, public_access};
use ringfort_admin_api::message::{
    BucketInfo, BucketList, DeleteBucket, Deleted, GetBucket, GetBuckets, PostBucket,
};
use ringfort_admin_api::quota::UsageInfo;
use ringfort_admin_api::rights::Right;
use ringfort_catalog::{Bucket, CreateOutcome, Sharing};
use ringfort_s3::names::BucketName;

pub(crate) async fn list(
    state: AdminState,
    caller: Caller,
    _: GetBuckets,
) -> Result<BucketList, ApiError> {
    let mut buckets = state.catalog.list_recorded_buckets().await?;
    buckets.retain(|bucket| caller.may_read(&bucket.owner));
    let references: Vec<_> = buckets.iter().map(|bucket| bucket.reference).collect();
    let usage = usage_of(&state.coordinator, &references).await;
    let saved = state.coordinator.saved_bytes(&references).await;
    let buckets = buckets.iter().zip(usage.into_iter().zip(saved));
    Ok(BucketList {
        buckets: buckets
            .map(|(it, usage)| to_info(&state, &caller, it, usage))
            .collect(),
    })
}

pub(crate) async fn create(
    state: AdminState,
    caller: Caller,
    PostBucket { body: request }: PostBucket,
) -> Result<BucketInfo, ApiError> {
    let owner = request.owner.as_deref().unwrap_or(DEFAULT_ACCOUNT);
    caller.require_for(Right::ManageAccounts, owner)?;
    let name = parse_name(&request.name)?;
    if owner != DEFAULT_ACCOUNT && !state.catalog.has_account(owner).await? {
        return Err(ApiError::invalid(
            "there is no such account: check its name, or create it with `ringfort account create`",
        ));
    }
    let wanted = request.compression.as_deref();
    let wanted = wanted
        .map(|it| compression::admit(&state, it))
        .transpose()?;
    let sharing = Sharing::new(state.default_object_ownership, owner);
    let created = state
        .catalog
        .create_sharded_bucket(&name, owner, request.shards, &sharing);
    match created.await? {
        CreateOutcome::New(mut bucket) => {
            if wanted.is_some() {
                state.catalog.set_compression(&bucket, wanted).await?;
                bucket = state.catalog.require_bucket(name.as_str()).await?;
            }
            Ok(to_info(&state, &caller, &bucket, (None, None)))
        }
        CreateOutcome::AlreadyYours(_) | CreateOutcome::Exists => Err(ApiError::conflict(
            "BucketAlreadyExists",
            "the bucket exists, and its shards cannot change: choose another name",
        )),
    }
}

pub(crate) async fn info(
    state: AdminState,
    caller: Caller,
    GetBucket { name }: GetBucket,
) -> Result<BucketInfo, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    let usage = usage_of(&state.coordinator, &[bucket.reference]).await;
    let saved = state.coordinator.saved_bytes(&[bucket.reference]).await;
    let usage = usage.into_iter().zip(saved).next().unwrap_or_default();
    let account_quota = state.catalog.account_quota(&bucket.owner).await?;
    Ok(BucketInfo {
        account_quota: Some(quotas::to_info(account_quota)),
        ..to_info(&state, &caller, &bucket, usage)
    })
}

pub(crate) async fn delete(
    state: AdminState,
    caller: Caller,
    DeleteBucket { name }: DeleteBucket,
) -> Result<Deleted, ApiError> {
    let bucket = state.catalog.require_bucket(&name).await?;
    caller.require_for(Right::ManageAccounts, &bucket.owner)?;
    state.catalog.delete_bucket(&bucket).await?;
    caller.changed(&bucket.owner, "DeleteBucket", &name, "");
    Ok(Deleted { deleted: name })
}

fn to_info(
    state: &AdminState,
    caller: &Caller,
    bucket: &Bucket,
    (usage, saved_bytes): (Option<UsageInfo>, Option<u64>),
) -> BucketInfo {
    let access = public_access::describe(state, caller, bucket);
    let may = |action: &str| policy::may_see(state, caller, bucket, action);
    BucketInfo {
        name: bucket.name.as_str().to_owned(),
        id: bucket.reference.id.to_string(),
        owner: bucket.owner.clone(),
        created_ms: bucket.created_ms,
        generation: bucket.reference.generation.0,
        shards: bucket.reference.shard_count,
        usage,
        quota: quotas::to_info(bucket.quota),
        rate_limit: rate_limits::to_info(bucket.rate_limit),
        compression: Some(bucket.compression.unwrap_or_default().to_string()),
        saved_bytes,
        traits: bucket_traits::visible(bucket, &access, may),
        account_quota: None,
        public_access: may("s3:GetBucketPolicy").then_some(access),
    }
}

pub(crate) fn parse_name(name: &str) -> Result<BucketName, ApiError> {
    let why =
        "that is not a valid bucket name: use 3 to 63 lowercase letters, digits, dots and hyphens";
    BucketName::parse(name).map_err(|_| ApiError::invalid(why))
}
