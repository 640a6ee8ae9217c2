//! Counts what a relocation would move, and the disk space before and after. The caller holds the position.

use super::scan::{Position, decode_cursor, read_heads};
use futures_util::TryStreamExt as _;
use ringfort_admin_api::relocation::{RelocationGroup, RelocationPage, RelocationRequest};
use ringfort_catalog::{Catalog, CatalogError};
use ringfort_s3::names::BucketName;
use ringfort_types::extensions::encode;
use ringfort_wire::task::boxed;

const PAGE: usize = 500;

/// A bucket's name, and the position in it.
type Cursor = (String, Option<Position>);

/// Counts one page.
///
/// # Errors
/// `Invalid` for a wrong cursor, `NoSuchBucket`, or why a manifest cannot be read. The same page can be requested again.
#[boxed]
pub async fn relocation_page(
    catalog: &Catalog,
    request: &RelocationRequest,
) -> Result<RelocationPage, CatalogError> {
    let coordinator = catalog.coordinator();
    let mut page = RelocationPage::default();
    if request.cursor.is_none() {
        coordinator.refresh_layout().await?;
    }
    let cursor = match (&request.cursor, &request.bucket) {
        (Some(text), _) => Some(decode_cursor(text)?),
        (None, Some(bucket)) => Some((bucket.clone(), None)),
        (None, None) => next_bucket(catalog, None).await?,
    };
    let Some((name, after)) = cursor else {
        return Ok(page);
    };
    let parsed = BucketName::parse(&name).map_err(|_| CatalogError::NoSuchBucket)?;
    let mut next = None;
    if let Some(bucket) = catalog.bucket_fresh(&parsed).await? {
        let (heads, position) = read_heads(coordinator, bucket.reference, after, PAGE).await?;
        for head in heads {
            if let Some(plan) = coordinator.plan_relocation(bucket.reference, &head).await? {
                page.add(RelocationGroup {
                    bucket: name.clone(),
                    from: plan.from,
                    to: plan.to,
                    versions: 1,
                    bytes: head.size,
                    disk_bytes_before: plan.disk_bytes_before,
                    disk_bytes_after: plan.disk_bytes_after,
                });
            }
        }
        next = position.map(|position| (name.clone(), Some(position)));
    } else if request.bucket.is_some() {
        return Err(CatalogError::NoSuchBucket);
    }
    if next.is_none() && request.bucket.is_none() {
        next = next_bucket(catalog, Some(&name)).await?;
    }
    page.next = next.map(|cursor| hex::encode(encode(&cursor)));
    Ok(page)
}

async fn next_bucket(
    catalog: &Catalog,
    after: Option<&str>,
) -> Result<Option<Cursor>, CatalogError> {
    let name = catalog.bucket_names("", after).try_next().await?;
    Ok(name.map(|name| (name.as_str().to_owned(), None)))
}
