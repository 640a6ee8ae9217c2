//! Backs up and loads metadata. Every value is read from a quorum, as a client would read it.

use crate::caller::Caller;
use crate::error::ApiError;
use crate::{AdminState, quotas, rate_limits};
use axum::http::StatusCode;
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_admin_api::backup::{
    GetBackupLayout, ObjectPage, PostBackupLoad, PostBackupObjects, PostBackupRegisters,
    RegisterPage, Restored, SavedLayout, SavedObject, SavedRegister, first_batch_len,
};
use ringfort_catalog::{
    BackupEntry, Bucket, BucketBackup, Catalog, CatalogError, CreateOutcome, IdentityError,
    IdentityKind, KeyTerms, KnownIds, LeadingSlash, NewKey, Quota, ROOT_ACCOUNT, RateLimit,
};
use ringfort_coordinator::{
    AfterVersion, BucketRef, Coordinator, ListQuery, ListedVersion, ReadError, VersionQuery,
};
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
    let layout = coordinator.layout().ok_or_else(|| {
        ApiError::new(
            StatusCode::CONFLICT,
            "NoLayout",
            "the cluster has no layout yet",
        )
    })?;
    let bytes = postcard::to_allocvec(&*layout).map_err(|error| {
        ApiError::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "Failed",
            error.to_string(),
        )
    })?;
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
        let found = coordinator.read::<KeyState>(bucket, &row, false).await?;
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

/// Recreates a bucket with its settings, but empty. Returns the reason if that fails.
async fn load_saved_bucket(
    catalog: &Catalog,
    caller: &Caller,
    saved: BucketBackup,
    restored: &mut Restored,
) -> Option<String> {
    match catalog.load_saved_bucket(&saved).await {
        Ok(CreateOutcome::New(_)) => {
            restored.buckets_made += 1;
            caller.changed(&saved.owner, "RestoreBucket", saved.name.as_str(), "");
        }
        Ok(CreateOutcome::AlreadyYours(_)) => restored.buckets_there += 1,
        Ok(CreateOutcome::Exists) => {
            return Some("another account already has a bucket of this name".to_owned());
        }
        Err(error) => return Some(error.to_string()),
    }
    crate::replication::note_loaded(catalog, saved.name.as_str()).await
}

/// Writes what was created to the audit log. Returns the reason if the creation failed.
fn note_made(
    caller: &Caller,
    made: Result<bool, IdentityError>,
    account: &str,
    action: &str,
    what: &str,
) -> Option<String> {
    match made {
        Ok(true) => caller.changed(account, action, what, ""),
        Ok(false) => {}
        Err(error) => return Some(error.to_string()),
    }
    None
}

/// Sets the limits that an account had.
async fn load_saved_account(
    catalog: &Catalog,
    caller: &Caller,
    account: &str,
    quota: Quota,
    limit: RateLimit,
) -> Result<(), CatalogError> {
    quotas::check_level(catalog)?;
    if !quota.is_none() {
        catalog.set_account_quota(account, quota).await?;
        let value = rate_limits::in_words(quota.objects, "objects", quota.bytes);
        caller.changed(account, "SetAccountQuota", account, &value);
    }
    if !limit.is_none() {
        catalog.set_account_rate_limit(account, limit).await?;
        let value = rate_limits::in_words(limit.requests, "requests", limit.bytes);
        caller.changed(account, "SetAccountLimit", account, &value);
    }
    Ok(())
}

/// Recreates an access key with its terms and its rate limit. Returns the reason if that fails.
async fn load_saved_key(
    catalog: &Catalog,
    caller: &Caller,
    (key, terms, limit): (NewKey, KeyTerms, RateLimit),
    restored: &mut Restored,
) -> Option<String> {
    if !limit.is_none()
        && let Err(refusal) = rate_limits::check_level(catalog)
    {
        return Some(refusal.to_string());
    }
    let id = key.id.clone().unwrap_or_default();
    let was_there = matches!(catalog.stored_key(&id).await, Ok(Some(_)));
    let made = match catalog.create_limited_key(key, terms, limit).await {
        Ok(made) => made,
        Err(error) => return Some(error.to_string()),
    };
    if was_there {
        restored.keys_there += 1;
        return None;
    }
    restored.keys_made += 1;
    caller.changed(&made.owner, "CreateAccessKey", &id, made.role.name());
    None
}

/// The keys that have an object, and where the next page begins.
async fn keys(
    coordinator: &Coordinator,
    bucket: BucketRef,
    after: Option<String>,
) -> Result<(Vec<Listed>, Option<String>), ReadError> {
    let query = ListQuery {
        prefix: String::new(),
        after: after.map_or(After::Start, After::Key),
        delimiter: None,
        limit: PAGE,
        what: ListWhat::Objects,
    };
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
    let query = VersionQuery {
        prefix: String::new(),
        after,
        delimiter: None,
        limit: PAGE,
    };
    let page = coordinator.list_versions(bucket, &query).await?;
    let name = |key: String, id| Some(String::from(ObjectKey::parse(key)?.row_of(id)));
    let rows = page.entries.into_iter().filter_map(|entry| match entry {
        ListedVersion::Version {
            key,
            version,
            is_latest,
            ..
        } => name(key, version.id).map(|name| Listed { name, is_latest }),
        ListedVersion::Prefix(_) => None,
    });
    Ok((
        rows.collect(),
        page.next.and_then(|(key, id)| name(key, id?)),
    ))
}

pub(crate) async fn restore(
    state: AdminState,
    caller: Caller,
    PostBackupLoad { body: request }: PostBackupLoad,
) -> Result<Restored, ApiError> {
    let catalog = &state.catalog;
    let (mut restored, mut known) = (Restored::default(), KnownIds::default());
    for register in request.registers {
        let record = hex::decode(&register.record).unwrap_or_default();
        let problem = match BackupEntry::read(&register.name, &record) {
            Err(why) => Some(why),
            Ok(BackupEntry::Bucket(bucket)) => {
                load_saved_bucket(catalog, &caller, *bucket, &mut restored).await
            }
            Ok(BackupEntry::Identity(kind, identity)) => {
                let made = catalog
                    .load_saved_identity(kind, &identity, &mut known)
                    .await;
                let action = match kind {
                    IdentityKind::User => "CreateUser",
                    IdentityKind::Group => "CreateGroup",
                    IdentityKind::Role => "CreateRole",
                };
                let what = format!("{}/{}", kind.name(), identity.name);
                note_made(&caller, made, &identity.account, action, &what)
            }
            Ok(BackupEntry::Policy(policy)) => {
                let made = catalog.load_saved_policy(&policy).await;
                let what = format!("policy/{}", policy.name);
                note_made(&caller, made, &policy.account, "CreatePolicy", &what)
            }
            Ok(BackupEntry::Definition(saved)) => {
                let made = catalog.load_definition(&saved).await.map_err(Into::into);
                let problem = note_made(
                    &caller,
                    made,
                    ROOT_ACCOUNT,
                    "RestoreDestination",
                    saved.label(),
                );
                match saved.definition().filter(|_| problem.is_none()) {
                    Some((name, tier)) => crate::tiers::why_elsewhere(&state, name, &tier).await,
                    None => problem,
                }
            }
            Ok(BackupEntry::DropsLeadingSlash) => (catalog.leading_slash().await? == LeadingSlash::Keep).then(|| {
                "the saved store dropped the slash at the start of a key, and this one keeps it: if applications use such keys, \
                 restore into a store that was created with --leading-slash drop".to_owned()
            }),
            Ok(BackupEntry::Account(account, quota, limit)) => {
                let loaded = load_saved_account(catalog, &caller, &account, quota, limit).await;
                loaded.err().map(|error| error.to_string())
            }
            Ok(BackupEntry::Key(key, terms, limit)) => {
                load_saved_key(catalog, &caller, (*key, terms, limit), &mut restored).await
            }
        };
        if let Some(why) = problem {
            restored.problems.push(format!("{}: {why}", register.name));
        }
    }
    tracing::info!(
        buckets = restored.buckets_made,
        keys = restored.keys_made,
        problems = restored.problems.len(),
        "restored buckets and access keys from a backup"
    );
    Ok(restored)
}

fn in_text(ballot: Ballot) -> String {
    format!("{:016x}-{}", ballot.time.0, ballot.incarnation)
}
