//! Counts a page of a bucket's versions or open uploads by folder. Like a search, it needs no index, and the caller holds the position.

use crate::AdminState;
use crate::bucket_history::{LIST_VERSIONS, check_listing, key_range, settled};
use crate::caller::Caller;
use crate::error::ApiError;
use ringfort_admin_api::quota::UsageInfo;
use ringfort_admin_api::usage::{GetBucketUsage, PrefixUsage, UsagePage};
use ringfort_catalog::{CatalogError, failure::OperationError};
use ringfort_coordinator::{BucketRef, Coordinator, ListQuery, Listed, ListedPart, UploadRef};
use ringfort_objects::ATTEMPTS_MAX;
use ringfort_objects::walk::{Position, VersionWalk, parse_key};
use ringfort_types::extensions::encode;
use ringfort_wire::message::{After, ListWhat};
use serde::{Deserialize, Serialize};

const PAGE_VERSIONS: usize = 1_000;
/// Each upload costs a listing of its parts.
const PAGE_KEYS_WITH_UPLOADS: usize = 50;

/// Uploads come first, so that one which is completed meanwhile is not missed.
#[derive(Serialize, Deserialize)]
enum Stage {
    Uploads(After),
    Versions(Option<Position>),
}

pub(crate) async fn page(
    state: AdminState,
    caller: Caller,
    GetBucketUsage { name, query }: GetBucketUsage,
) -> Result<UsagePage, ApiError> {
    let range = key_range(query.prefix.as_deref(), None)?;
    let stage = match query.after.map(hex::decode) {
        Some(bytes) => bytes.ok().and_then(|it| postcard::from_bytes(&it).ok()),
        None => Some(Stage::Uploads(After::Start)),
    };
    let stage = stage.ok_or_else(|| ApiError::invalid("`after` is not the `next` of a page"))?;
    for _ in 0..ATTEMPTS_MAX {
        let bucket = state.catalog.require_bucket(&name).await?;
        for action in [LIST_VERSIONS, "s3:ListBucketMultipartUploads"] {
            check_listing(&state, &caller, &bucket, range, action)?;
        }
        let page = count(&state.coordinator, bucket.reference, range.prefix, &stage);
        if let Some(page) = settled(page.await)? {
            return Ok(page);
        }
    }
    Err(CatalogError::Busy.into())
}

async fn count(
    coordinator: &Coordinator,
    bucket: BucketRef,
    prefix: &str,
    stage: &Stage,
) -> Result<UsagePage, OperationError> {
    let mut page = UsagePage::default();
    let next = match stage {
        Stage::Uploads(after) => {
            let query = ListQuery::flat(
                ListWhat::Uploads,
                prefix,
                after.clone(),
                PAGE_KEYS_WITH_UPLOADS,
            );
            let listed = coordinator.list_in_pieces(bucket, &query).await?;
            for entry in &listed.entries {
                let Listed::Uploads { key, uploads } = entry else {
                    continue;
                };
                let usage = &mut folder(&mut page, prefix, key).uploads;
                for upload in uploads {
                    let (key, upload) = (parse_key(key)?, upload.id);
                    let upload = UploadRef { key, upload };
                    let (parts, _) = coordinator.parts(bucket, &upload, 0, usize::MAX).await?;
                    let bytes = parts.iter().map(bytes_held).sum();
                    *usage += UsageInfo { objects: 1, bytes };
                }
            }
            let last = listed.entries.last().map(|it| After::Key(it.name().into()));
            let next = listed.next.or(last).filter(|_| listed.is_truncated);
            Some(next.map_or(Stage::Versions(None), Stage::Uploads))
        }
        Stage::Versions(after) => {
            let mut walk = VersionWalk::new(coordinator, bucket.with_hidden(), PAGE_VERSIONS);
            walk.prefix = prefix;
            let (versions, next) = walk.objects(after.clone()).await?;
            for version in versions {
                let usage = folder(&mut page, prefix, version.key.as_str());
                let kind = match (version.stamp.is_hidden, version.is_latest) {
                    (true, _) => &mut usage.snapshots,
                    (false, true) => &mut usage.current,
                    (false, false) => &mut usage.old,
                };
                let bytes = version.size();
                *kind += UsageInfo { objects: 1, bytes };
            }
            next.map(|next| Stage::Versions(Some(next)))
        }
    };
    page.next = next.map(|stage| hex::encode(encode(&stage)));
    Ok(page)
}

/// A part that was sent twice takes space twice, until its upload ends.
fn bytes_held(listed: &ListedPart) -> u64 {
    let replaced = listed.replaced.iter().map(|it| u64::from(it.plain_len()));
    listed.part.size + replaced.sum::<u64>()
}

/// The entry that a key counts under.
fn folder<'a>(page: &'a mut UsagePage, prefix: &str, key: &str) -> &'a mut PrefixUsage {
    let below = key.strip_prefix(prefix).and_then(|it| it.split_once('/'));
    let name = below.map_or_else(|| prefix.to_owned(), |(it, _)| format!("{prefix}{it}/"));
    page.prefixes.entry(name).or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_counts_under_its_first_folder_below_the_prefix() {
        for (prefix, key, expected) in [
            ("", "a", ""),
            ("", "a/b/c", "a/"),
            ("", "/a", "/"),
            ("a/", "a/", "a/"),
            ("a/", "a/b", "a/"),
            ("a/", "a//b", "a//"),
            ("a/", "a/b/c", "a/b/"),
            ("ä", "äö/c", "äö/"),
        ] {
            let mut page = UsagePage::default();
            folder(&mut page, prefix, key);
            assert_eq!(Vec::from_iter(page.prefixes.keys()), [expected], "{key}");
        }
    }
}
