//! Counts the versions and open uploads that need each generation of each key. It reads manifests only, and needs no key.
//!
//! The caller holds the position. Whatever cannot be read is an error, because an operator may destroy a key that seems unused.

use super::scan::{decode_cursor, read_heads};
use ringfort_admin_api::key_usage::{KeyUsage, KeyUsagePage, KeyUsageRequest};
use ringfort_catalog::{Bucket, Catalog, CatalogError};
use ringfort_coordinator::{Coordinator, ListQuery, ReadError};
use ringfort_kms::{Envelope, KeyName};
use ringfort_objects::walk::{Position, parse_key};
use ringfort_types::data_key::StoredKey;
use ringfort_types::extensions::encode;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::{After, ListWhat};
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};

const PAGE: usize = 500;

/// Uploads come first, so that one which is completed meanwhile is not missed.
#[derive(Serialize, Deserialize)]
enum Stage {
    Uploads(After),
    Versions(Option<Position>),
}

#[cfg(test)]
ringfort_pins::pin!("key-usage-cursor", types: [Stage]);

/// A bucket's name, and the position in it.
type Cursor = (String, Stage);

/// Counts one page.
///
/// # Errors
/// `Invalid` for a wrong cursor, `NoSuchBucket`, or why a manifest cannot be read. The same page can be requested again.
#[boxed]
pub async fn key_usage_page(
    catalog: &Catalog,
    request: &KeyUsageRequest,
) -> Result<KeyUsagePage, CatalogError> {
    let mut page = KeyUsagePage::default();
    let cursor = match (&request.cursor, &request.bucket) {
        (Some(text), _) => Some(decode_cursor(text)?),
        (None, Some(bucket)) => Some(start_of(bucket.clone())),
        (None, None) => catalog.bucket_after(None).await?.map(start_of),
    };
    let Some((name, stage)) = cursor else {
        return Ok(page);
    };
    let coordinator = catalog.coordinator();
    let stage = match (catalog.bucket_named(&name).await?, stage) {
        (None, _) if request.bucket.is_some() => return Err(CatalogError::NoSuchBucket),
        (None, _) => None,
        (Some(bucket), Stage::Uploads(after)) => {
            Some(count_uploads(coordinator, &bucket, after, &mut page).await?)
        }
        (Some(bucket), Stage::Versions(after)) => {
            count_versions(coordinator, &bucket, after, &mut page).await?
        }
    };
    for usage in &mut page.usage {
        if let Some(Ok(key)) = usage.key.as_deref().map(KeyName::parse) {
            // The counts matter most when a key is lost, so that is no error.
            let current = catalog.kms().current(&key).await.ok();
            usage.is_current =
                current.map(|it| Some(it.fingerprint.to_string()) == usage.fingerprint);
        }
    }
    let next = match stage {
        Some(stage) => Some((name, stage)),
        None if request.bucket.is_some() => None,
        None => catalog.bucket_after(Some(&name)).await?.map(start_of),
    };
    page.next = next.map(|cursor| hex::encode(encode(&cursor)));
    Ok(page)
}

fn start_of(bucket: String) -> Cursor {
    (bucket, Stage::Uploads(After::Start))
}

async fn count_uploads(
    coordinator: &Coordinator,
    bucket: &Bucket,
    after: After,
    page: &mut KeyUsagePage,
) -> Result<Stage, ReadError> {
    let query = ListQuery::flat(ListWhat::Uploads, "", after, PAGE);
    let listed = coordinator.list_in_pieces(bucket.reference, &query).await?;
    for entry in &listed.entries {
        let row = RowKey::object(bucket.reference.id, parse_key(entry.name())?);
        let read = coordinator
            .read::<KeyState>(bucket.reference, &row, false)
            .await?;
        for upload in read.state.unwrap_or_default().uploads {
            page.add(KeyUsage {
                uploads: 1,
                ..classify(bucket, upload.key().as_ref())?
            });
        }
    }
    let last = listed.entries.last().filter(|_| listed.is_truncated);
    let next = listed
        .next
        .or(last.map(|it| After::Key(it.name().to_owned())));
    Ok(next.map_or(Stage::Versions(None), Stage::Uploads))
}

async fn count_versions(
    coordinator: &Coordinator,
    bucket: &Bucket,
    after: Option<Position>,
    page: &mut KeyUsagePage,
) -> Result<Option<Stage>, ReadError> {
    let (heads, next) = read_heads(coordinator, bucket.reference, after, PAGE).await?;
    for head in heads {
        page.add(KeyUsage {
            versions: 1,
            bytes: head.size,
            ..classify(bucket, head.body.key())?
        });
    }
    Ok(next.map(|next| Stage::Versions(Some(next))))
}

fn classify(bucket: &Bucket, stored: Option<&StoredKey>) -> Result<KeyUsage, ReadError> {
    let envelope = stored
        .and_then(StoredKey::envelope)
        .map(Envelope::decode)
        .transpose();
    let envelope = envelope.map_err(|error| ReadError::Corrupt(error.to_string()))?;
    let key = envelope.as_ref().and_then(Envelope::key);
    Ok(KeyUsage {
        bucket: bucket.name.as_str().to_owned(),
        is_encrypted: envelope.is_some(),
        key: key.map(|it| it.name.to_string()),
        generation: key.map(|it| it.generation),
        fingerprint: key.map(|it| it.fingerprint.to_string()),
        ..KeyUsage::default()
    })
}
