//! Starts, lists and cancels rewrites, and counts what needs each key. The gateways do the rewriting.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use futures_util::TryStreamExt as _;
use ringfort_admin_api::key_usage::{KeyUsagePage, PostKeyUsage};
use ringfort_admin_api::relocation::{PostRelocationPreview, RelocationPage};
use ringfort_admin_api::rewrite::{
    DeleteRewrite, GetRewrites, PostRewrite, RewriteInfo, RewriteKind, RewriteList, RewriteState,
};
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_rewrite::{RewriteAction, RewriteJob, Rewrites, key_usage_page, relocation_page};
use ringfort_s3::encryption::SseAlgorithm;
use ringfort_s3::names::BucketName;

pub(crate) async fn list(
    state: AdminState,
    _: Caller,
    _: GetRewrites,
) -> Result<RewriteList, ApiError> {
    let jobs = Rewrites(&state.catalog).list().await?;
    let rewrites = jobs.into_iter().map(|job| describe(&state, job)).collect();
    Ok(RewriteList {
        rewrites,
        warnings: Vec::new(),
    })
}

pub(crate) async fn start(
    state: AdminState,
    caller: Caller,
    PostRewrite { body: request }: PostRewrite,
) -> Result<RewriteList, ApiError> {
    let catalog = &state.catalog;
    let action = match request.action {
        RewriteKind::Rewrap => RewriteAction::Rewrap,
        RewriteKind::Encrypt => RewriteAction::Encrypt,
        RewriteKind::Reencrypt => RewriteAction::Reencrypt,
        RewriteKind::Relocate => RewriteAction::Relocate,
        RewriteKind::Recompress => RewriteAction::Recompress,
    };
    let names: Vec<BucketName> = match &request.bucket {
        Some(name) => vec![parse(name)?],
        None if !action.encrypts() => catalog.bucket_names("", None).try_collect().await?,
        None => return Err(CatalogError::Invalid("name the bucket to encrypt".to_owned()).into()),
    };
    let (mut started, mut busy) = (RewriteList::default(), Vec::new());
    if !action.relocates() {
        for (key, error) in catalog.kms().refresh().await.map_err(CatalogError::Kms)? {
            started.warnings.push(format!(
                "the KMS key {key} was not checked for a rotation in Vault, and a bucket that needs it waits for it: {error}"
            ));
        }
    }
    for name in &names {
        let bucket = match catalog.bucket_fresh(name).await? {
            Some(bucket) => bucket,
            None if request.bucket.is_none() => continue,
            None => return Err(CatalogError::NoSuchBucket.into()),
        };
        let Some(job) = Rewrites(catalog).start(&bucket, action).await? else {
            busy.push(name.as_str());
            continue;
        };
        caller.changed(
            &bucket.owner,
            "StartRewrite",
            name.as_str(),
            &format!("{action:?}"),
        );
        started.rewrites.push(describe(&state, job));
        if action.encrypts() {
            started.warnings.extend(warning(&bucket).map(str::to_owned));
            started.warnings.extend(replica_warnings(&bucket));
        }
    }
    if action.encrypts() && !state.tiers.list().await?.is_empty() {
        let why = "this brings the bucket's tiered bodies into the cluster before they move back: make sure that it has room";
        started.warnings.push(why.to_owned());
        let why = "earlier metadata backups cannot restore the tiered objects that this rewrites: afterwards, run `ringfort tier sweep CLASS --wait` and take a new backup";
        started.warnings.push(why.to_owned());
    }
    if !busy.is_empty() {
        let message = format!(
            "skipped {}, where another rewrite is unfinished: wait for it, or cancel it",
            busy.join(", ")
        );
        return Err(ApiError::conflict("RewriteInProgress", message));
    }
    Ok(started)
}

pub(crate) async fn cancel(
    state: AdminState,
    caller: Caller,
    DeleteRewrite { name }: DeleteRewrite,
) -> Result<RewriteList, ApiError> {
    if !Rewrites(&state.catalog)
        .cancel(parse(&name)?.as_str())
        .await?
    {
        let message = "the bucket has no rewrite: `ringfort rewrite list` lists them";
        return Err(ApiError::not_found("NoSuchRewrite", message));
    }
    caller.changed("", "CancelRewrite", &name, "");
    list(state, caller, GetRewrites {}).await
}

pub(crate) async fn key_usage(
    state: AdminState,
    _: Caller,
    PostKeyUsage { body: request }: PostKeyUsage,
) -> Result<KeyUsagePage, ApiError> {
    Ok(key_usage_page(&state.catalog, &request).await?)
}

pub(crate) async fn preview_relocation(
    state: AdminState,
    _: Caller,
    PostRelocationPreview { body: request }: PostRelocationPreview,
) -> Result<RelocationPage, ApiError> {
    Ok(relocation_page(&state.catalog, &request).await?)
}

/// What may surprise an operator who encrypts this bucket.
fn warning(bucket: &Bucket) -> Option<&'static str> {
    let setting = bucket.settings.encryption.as_deref();
    match setting
        .and_then(|it| it.default.as_ref())
        .map(|it| it.algorithm)
    {
        None => Some(
            "the bucket has no default encryption, so new objects may be unencrypted: set one with PutBucketEncryption",
        ),
        Some(SseAlgorithm::Kms) => Some(
            "with SSE-KMS, anonymous clients and websites cannot read the objects, except after a takeover",
        ),
        Some(SseAlgorithm::Aes256) => None,
    }
}

/// A rewrite changes no version, so replication has nothing to send.
fn replica_warnings(bucket: &Bucket) -> Vec<String> {
    let replication = bucket.settings.replication.as_ref();
    let destinations = replication.map(|it| it.destinations()).unwrap_or_default();
    let warnings = destinations.into_iter().map(|destination| {
        format!(
            "the replicas in {destination} stay as they are, so the unencrypted ones remain unencrypted: encrypt them at the remote \
             too. If it is a Ringfort, run `ringfort rewrite encrypt {}` there",
            destination.bucket
        )
    });
    warnings.collect()
}

fn parse(name: &str) -> Result<BucketName, CatalogError> {
    BucketName::parse(name).map_err(|_| {
        CatalogError::Invalid(
            "that is not a bucket name: give the name alone, without s3:// or a path".to_owned(),
        )
    })
}

fn describe(state: &AdminState, job: RewriteJob) -> RewriteInfo {
    let (now_ms, progress) = (state.now_ms(), job.progress);
    RewriteInfo {
        bucket: job.bucket,
        action: match job.action {
            RewriteAction::Rewrap => RewriteKind::Rewrap,
            RewriteAction::Encrypt => RewriteKind::Encrypt,
            RewriteAction::Reencrypt => RewriteKind::Reencrypt,
            RewriteAction::Relocate => RewriteKind::Relocate,
            RewriteAction::Recompress => RewriteKind::Recompress,
        },
        state: if job.is_done && progress.failed > 0 {
            RewriteState::Failed
        } else if job.is_done {
            RewriteState::Done
        } else if job.lease.until_ms > now_ms {
            RewriteState::Running
        } else {
            RewriteState::Waiting
        },
        started_ms: job.started_ms,
        versions_total: if job.is_done {
            Some(progress.scanned)
        } else {
            progress.total.map(|total| total.max(progress.scanned))
        },
        scanned: progress.scanned,
        rewritten: progress.rewritten,
        rewritten_bytes: progress.rewritten_bytes,
        retained: progress.retained,
        failed: progress.failed,
        last_error: progress.last_error,
    }
}
