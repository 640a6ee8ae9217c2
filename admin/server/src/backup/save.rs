//! Reads the metadata for a backup. Every value is read from a quorum, as a client would read it.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_admin_api::backup::{
    GetBackupLayout, ObjectPage, PostBackupObjects, PostBackupRegisters, RegisterPage, SavedLayout,
    SavedObject, SavedRegister, first_batch_len,
};
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_coordinator::{AfterVersion, BucketRef, Coordinator, ListQuery, ReadError};
use ringfort_objects::walk::VersionWalk;
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::BucketName;
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::message::{After, ListWhat};

/// Values per page.
const PAGE: usize = 200;
const READS_AT_ONCE: usize = 16;
/// How often a page starts over because its bucket's settings have changed.
const ATTEMPTS_MAX: usize = 16;

pub(crate) async fn layout(
    state: AdminState,
    _: Caller,
    _: GetBackupLayout,
) -> Result<SavedLayout, ApiError> {
    let coordinator = &state.coordinator;
    let layout = coordinator
        .layout()
        .ok_or_else(|| ApiError::conflict("NoLayout", "the cluster has no layout yet"))?;
    let bytes = postcard::to_vec(&*layout).map_err(|error| ApiError::failed(error.to_string()))?;
    Ok(SavedLayout {
        cluster_id: layout.cluster.to_string(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        at_ms: coordinator.environment().now_ms(),
        era: layout.era.0,
        version: layout.version,
        layout: hex::encode(bytes),
    })
}

pub(crate) async fn registers(
    state: AdminState,
    _: Caller,
    PostBackupRegisters { body: page }: PostBackupRegisters,
) -> Result<RegisterPage, ApiError> {
    let catalog = &state.catalog;
    let (found, mut next) = catalog.save_registers(page.after.as_deref(), PAGE).await?;
    let mut registers: Vec<SavedRegister> = found
        .into_iter()
        .map(|(name, ballot, record)| SavedRegister {
            name,
            ballot: in_text(ballot),
            record: hex::encode(record),
        })
        .collect();
    let count = first_batch_len(&registers);
    if count < registers.len() {
        registers.truncate(count);
        next = registers.last().map(|last| last.name.clone());
    }
    tracing::info!("system records, including the secrets of access keys, were read for a backup");
    Ok(RegisterPage { registers, next })
}

pub(crate) async fn objects(
    state: AdminState,
    _: Caller,
    PostBackupObjects { name, body: page }: PostBackupObjects,
) -> Result<ObjectPage, ApiError> {
    let name = BucketName::parse(&name).map_err(|_| CatalogError::NoSuchBucket)?;
    if page.after.is_none() {
        keep_reminder_if(state.tiers.stores().begin_backup(&name).await);
    }
    for _ in 0..ATTEMPTS_MAX {
        let bucket = state.catalog.bucket_fresh(&name).await?;
        let bucket = bucket.ok_or(CatalogError::NoSuchBucket)?;
        match object_page(&state.coordinator, &bucket, page.after.clone()).await {
            Err(ReadError::BucketChanged) => {}
            read => {
                let (read, saved) = read.map_err(CatalogError::Read)?;
                let mut noted = state.tiers.stores().note_saved(&bucket, &saved).await;
                if noted.is_ok() && read.next.is_none() {
                    noted = state.tiers.stores().end_backup(&name).await;
                }
                keep_reminder_if(noted);
                return Ok(read);
            }
        }
    }
    Err(CatalogError::Busy.into())
}

/// A backup must not fail because the tiers' ledger does.
fn keep_reminder_if(outcome: Result<(), CatalogError>) {
    if let Err(error) = outcome {
        tracing::warn!(%error, "cannot record a backup; `doctor` may go on asking for one");
    }
}

/// A page, and the states that it holds.
async fn object_page(
    coordinator: &Coordinator,
    bucket: &Bucket,
    after: Option<String>,
) -> Result<(ObjectPage, Vec<KeyState>), ReadError> {
    let (keys, next) = match bucket.versioning {
        Versioning::Unversioned => keys(coordinator, bucket.reference, after).await?,
        _ => rows(coordinator, bucket.reference, after).await?,
    };
    let read: Vec<Option<(SavedObject, KeyState)>> = stream::iter(keys)
        .map(|name| save_object(coordinator, bucket.reference, name).boxed())
        .buffered(READS_AT_ONCE)
        .try_collect()
        .await?;
    let (objects, states) = read.into_iter().flatten().unzip();
    Ok((ObjectPage { objects, next }, states))
}

/// The name of a key, or of a version's row.
struct Listed {
    name: String,
    is_latest: bool,
}

/// Reads a listed key or version, unless it has been deleted since. A version is saved under its key while it is the newest, and
/// under the name of its row otherwise, so an overwrite after the listing does not drop it from the backup.
async fn save_object(
    coordinator: &Coordinator,
    bucket: BucketRef,
    Listed { name, is_latest }: Listed,
) -> Result<Option<(SavedObject, KeyState)>, ReadError> {
    let Some(listed) = ObjectKey::parse_row(&name) else {
        return Ok(None);
    };
    let id = listed.split().1;
    let key = listed.without_version();
    let places = [
        id.map(|_| (key.clone(), id)),
        id.map(|_| (listed, id)),
        // An overwritten null version has no row, so its successor is saved for the key instead.
        is_latest.then_some((key, None)),
    ];
    let mut key_state = KeyState::default();
    for (holder, id) in places.into_iter().flatten() {
        let row = RowKey::object(bucket.id, holder);
        let found = coordinator.read_with_placeholder(bucket, &row).await?;
        if found.is_lost {
            tracing::warn!(
                ?row,
                "saving a placeholder for lost metadata; keep the earlier backups"
            );
        }
        let state = match row.key.split().1 {
            Some(id) => key_state.resolve_row(id, found.state).unwrap_or_default(),
            None => {
                key_state = found.state.unwrap_or_default();
                key_state.clone()
            }
        };
        let held = state.versions().newest;
        if held.is_some_and(|held| id.is_none_or(|id| id == held.id)) {
            let saved = SavedObject {
                key: row.key.into(),
                ballot: in_text(found.ballot),
                state: hex::encode(state.encode()),
            };
            return Ok(Some((saved, state)));
        }
    }
    Ok(None)
}

/// The keys that have an object, and where the next page begins.
async fn keys(
    coordinator: &Coordinator,
    bucket: BucketRef,
    after: Option<String>,
) -> Result<(Vec<Listed>, Option<String>), ReadError> {
    let start = after.map_or(After::Start, After::Key);
    let query = ListQuery::flat(ListWhat::Objects, "", start, PAGE);
    let listed = coordinator.list(bucket, &query).await?;
    let names = listed.entries.iter().map(|entry| entry.name().to_owned());
    let keys: Vec<_> = names
        .map(|name| Listed {
            name,
            is_latest: true,
        })
        .collect();
    let next = keys
        .last()
        .filter(|_| listed.is_truncated)
        .map(|last| last.name.clone());
    Ok((keys, next))
}

/// Like `keys`, for a bucket with versions: the name of each version's row.
async fn rows(
    coordinator: &Coordinator,
    bucket: BucketRef,
    after: Option<String>,
) -> Result<(Vec<Listed>, Option<String>), ReadError> {
    let begins = after.and_then(|row| ObjectKey::parse_row(&row));
    let after = match begins
        .as_ref()
        .map(|row| (row.without_version(), row.split().1))
    {
        None => AfterVersion::Key(After::Start),
        Some((key, Some(id))) => AfterVersion::Version(key, id),
        Some((key, None)) => AfterVersion::Key(After::Prefix(format!("{key}\0"))),
    };
    let walk = VersionWalk::new(coordinator, bucket, PAGE);
    let (versions, next) = walk.versions(after).await?;
    let rows = versions.into_iter().map(|it| Listed {
        name: it.key.row_of(it.version.id).into(),
        is_latest: it.is_latest,
    });
    Ok((rows.collect(), next.map(|(key, id)| key.row_of(id).into())))
}

fn in_text(ballot: Ballot) -> String {
    format!("{:016x}-{}", ballot.time.0, ballot.incarnation)
}
