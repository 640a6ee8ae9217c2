//! Counts what a relocation would move, and the disk space before and after. The caller holds the position.

use super::scan::{decode_cursor, read_heads};
use ringfort_admin_api::relocation::{RelocationGroup, RelocationPage, RelocationRequest};
use ringfort_catalog::{Catalog, CatalogError};
use ringfort_objects::walk::Position;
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
        (None, Some(bucket)) => Some(start_of(bucket.clone())),
        (None, None) => catalog.bucket_after(None).await?.map(start_of),
    };
    let Some((name, after)) = cursor else {
        return Ok(page);
    };
    let mut next = None;
    if let Some(bucket) = catalog.bucket_named(&name).await? {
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
        next = catalog.bucket_after(Some(&name)).await?.map(start_of);
    }
    page.next = next.map(|cursor| hex::encode(encode(&cursor)));
    Ok(page)
}

fn start_of(bucket: String) -> Cursor {
    (bucket, None)
}
