//! Retires generations of a key, once nothing needs them.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::kms::to_version;
use futures_util::TryStreamExt as _;
use ringfort_admin_api::key_usage::{KeyUsage, KeyUsageRequest};
use ringfort_admin_api::kms::{KmsRetirement, PostKmsRetirement};
use ringfort_catalog::Catalog;
use ringfort_kms::{Generation, KeyName};
use ringfort_rewrite::key_usage_page;
use std::time::Duration;
use tokio::time::Instant;

/// One request searches the buckets for this long.
const SEARCH_FOR: Duration = Duration::from_secs(20);

pub(crate) async fn retire(
    state: AdminState,
    caller: Caller,
    PostKmsRetirement { body: wanted }: PostKmsRetirement,
) -> Result<KmsRetirement, ApiError> {
    let (catalog, name) = (&state.catalog, KeyName::parse(&wanted.name)?);
    let kms = catalog.kms();
    let selected = kms.select_to_retire(&name, &wanted.generations).await?;
    let retired = selected.iter().map(|it| to_version(&it.key)).collect();
    let new: Vec<_> = selected.into_iter().filter(|it| !it.is_retired).collect();
    if !new.is_empty() {
        if !wanted.force {
            let is_whole = wanted.generations.is_empty();
            if wanted.cursor.is_none() {
                refuse_if_sealing(catalog, &new).await?;
                if is_whole {
                    refuse_if_default(catalog, &name).await?;
                }
            }
            let next = search_versions(catalog, &new, is_whole, wanted.cursor).await?;
            if next.is_some() {
                let retired = Vec::new();
                return Ok(KmsRetirement { retired, next });
            }
        }
        kms.retire(&name, &new).await?;
        let mut detail: Vec<_> = new
            .iter()
            .map(|it| it.key.fingerprint.to_string())
            .collect();
        detail.extend(wanted.force.then(|| "forced".to_owned()));
        caller.changed("", "RetireKmsKey", name.as_str(), &detail.join(" "));
    }
    let next = None;
    Ok(KmsRetirement { retired, next })
}

async fn refuse_if_sealing(catalog: &Catalog, selected: &[Generation]) -> Result<(), ApiError> {
    // Only the master key seals credentials.
    if !selected.iter().any(|it| it.key.name.is_master()) {
        return Ok(());
    }
    let counts = catalog.count_credentials().await?;
    for Generation { key, .. } in selected {
        if let Some(count) = counts.get(&Some(key.fingerprint)) {
            return Err(in_use(&format!(
                "{key} seals credentials ({count}). If gateways have it, they seal them again within an hour, or at once after \
                 `ringfort kms rotate master`. If it is lost, delete or replace those access keys, targets, remotes and tiers"
            )));
        }
    }
    Ok(())
}

async fn refuse_if_default(catalog: &Catalog, name: &KeyName) -> Result<(), ApiError> {
    let mut buckets = catalog.bucket_names("", None);
    while let Some(bucket) = buckets.try_next().await? {
        let found = catalog.bucket_fresh(&bucket).await?;
        let setting = found
            .as_ref()
            .and_then(|it| it.settings.encryption.as_deref());
        let id = setting.and_then(|it| it.default.as_ref()?.key_id.as_deref());
        if id.is_some_and(|id| KeyName::from_key_id(id).is_ok_and(|it| it == *name)) {
            return Err(in_use(&format!(
                "the bucket {bucket} encrypts new objects with the KMS key {name}. First change that with PutBucketEncryption"
            )));
        }
    }
    Ok(())
}

/// Fails at the first version or upload that needs one of the generations. Returns where to go on, if the time is up.
async fn search_versions(
    catalog: &Catalog,
    selected: &[Generation],
    is_whole: bool,
    cursor: Option<String>,
) -> Result<Option<String>, ApiError> {
    let (began, bucket) = (Instant::now(), None);
    let mut request = KeyUsageRequest { bucket, cursor };
    loop {
        let page = key_usage_page(catalog, &request).await?;
        for generation in selected {
            let fingerprint = Some(generation.key.fingerprint.to_string());
            if let Some(usage) = page.usage.iter().find(|it| it.fingerprint == fingerprint) {
                return Err(needed_by(usage, generation, is_whole));
            }
        }
        if page.next.is_none() || began.elapsed() >= SEARCH_FOR {
            return Ok(page.next);
        }
        request.cursor = page.next;
    }
}

fn needed_by(usage: &KeyUsage, generation: &Generation, is_whole: bool) -> ApiError {
    let (key, bucket) = (&generation.key, &usage.bucket);
    if usage.versions == 0 {
        return in_use(&format!(
            "open uploads in the bucket {bucket} need {key}. First complete or abort them"
        ));
    }
    let step = match is_whole {
        true => format!(
            "give the bucket another default key and run `ringfort rewrite encrypt {bucket} --reencrypt --wait`"
        ),
        false => "run `ringfort rewrite rewrap --wait`".to_owned(),
    };
    in_use(&format!(
        "versions in the bucket {bucket} need {key}. If you still have it, first {step}. If it is lost, delete the versions that \
         `ringfort verify --objects --quick` names"
    ))
}

fn in_use(why: &str) -> ApiError {
    let message = format!("nothing was retired: {why}. With --force, it is retired all the same");
    ApiError::conflict("KmsKeyInUse", message)
}
