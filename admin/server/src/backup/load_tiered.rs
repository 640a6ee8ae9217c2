//! Loads, from a metadata backup, the versions whose bodies are in tiers.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use futures_util::FutureExt as _;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use ringfort_admin_api::backup::{PostTieredLoad, RestoredTiered, SavedHistory};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_kms::{Envelope, EnvelopeVerifier, KmsError};
use ringfort_objects::{ATTEMPTS_MAX, ObjectHandle, Objects, System};
use ringfort_s3::names::VersionId;
use ringfort_tiers::{Adoption, Tiers};
use ringfort_types::damage::{FoundBy, Suspicion};
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::{KeyState, ObjectHead};

const KEYS_AT_ONCE: usize = 16;

pub(crate) async fn restore_tiered(
    state: AdminState,
    caller: Caller,
    PostTieredLoad { body: request }: PostTieredLoad,
) -> Result<RestoredTiered, ApiError> {
    let (name, objects) = (request.bucket.as_str(), state.objects());
    let verifier = state.catalog.kms().verifier();
    for _ in 0..ATTEMPTS_MAX {
        let bucket = state.catalog.require_bucket(name).await?;
        check_bucket(&bucket, &request.owner)?;
        // Logged first: a request that fails halfway has an effect, too.
        let count = request.keys.len().to_string();
        caller.changed(&bucket.owner, "RestoreTieredObjects", name, &count);
        let keys = request.keys.iter();
        let work: Vec<_> = keys
            .map(|it| load_saved_key(&objects, &state.tiers, &verifier, &bucket, it).boxed())
            .collect();
        let outcomes = stream::iter(work).buffered(KEYS_AT_ONCE);
        match outcomes.try_collect::<Vec<_>>().await {
            Ok(outcomes) => {
                let mut total = RestoredTiered::default();
                outcomes.into_iter().for_each(|it| total.add(it));
                return Ok(total);
            }
            Err(OperationError::BucketChanged) => {}
            Err(OperationError::Catalog(error)) => return Err(error.into()),
            Err(error) => return Err(ApiError::unavailable(error.describe())),
        }
    }
    Err(CatalogError::Busy.into())
}

fn check_bucket(bucket: &Bucket, owner: &str) -> Result<(), ApiError> {
    if bucket.owner != owner {
        return Err(ApiError::invalid(
            "another account has a bucket of this name",
        ));
    }
    // Older versions and the delete markers for lost ones would cover the newer versions of the copy.
    if bucket.settings.replication.is_some() {
        return Err(ApiError::invalid(format!(
            "it is replicated: switch back from its copy, or run `ringfort replication delete {}` and repeat this",
            bucket.name
        )));
    }
    Ok(())
}

/// Stops at the first version that is refused, so that a later try keeps the order.
async fn load_saved_key(
    objects: &Objects,
    tiers: &Tiers,
    verifier: &EnvelopeVerifier,
    bucket: &Bucket,
    saved: &SavedHistory,
) -> Result<RestoredTiered, OperationError> {
    let mut restored = RestoredTiered::default();
    if objects
        .catalog()
        .without_dropped_slash(&saved.key)
        .await?
        .is_some()
    {
        let why = ringfort_catalog::LeadingSlash::UNREACHABLE;
        restored
            .problems
            .push(format!("{}/{}: {why}", bucket.name, saved.key));
        return Ok(restored);
    }
    let key = ObjectKey::parse(&saved.key).filter(|key| !key.as_str().contains('\0'));
    for state in &saved.states {
        let state = hex::decode(state)
            .ok()
            .and_then(|it| KeyState::decode(&it).ok());
        let (Some(key), Some(state)) = (&key, state) else {
            restored
                .problems
                .push(format!("{}/{}: it is malformed", bucket.name, saved.key));
            break;
        };
        let is_tiered = state.head.as_ref().is_some_and(|it| it.tiered().is_some());
        let object = objects.object(&System, bucket, key);
        let left_out = |why: &str| {
            let id = VersionId::of_state(&state).unwrap_or(VersionId::Null);
            format!("{}/{key}, version {}: {why}", bucket.name, id.as_str())
        };
        let mut is_new = None;
        match tiers.handle(object).adopt_tiered(&state).await {
            Ok(Adoption::Added) if is_tiered => {
                restored.versions_made += 1;
                is_new = Some(true);
            }
            Ok(Adoption::Skipped) if is_tiered => {
                if is_present(object, &state).await? {
                    restored.versions_skipped += 1;
                    is_new = Some(false);
                } else {
                    restored.versions_superseded += 1;
                    restored
                        .problems
                        .push(left_out("its key has a newer version here"));
                }
            }
            Ok(Adoption::Missing) if is_tiered => {
                restored.versions_missing += 1;
                restored
                    .problems
                    .push(left_out("its body is no longer in its tier"));
            }
            Ok(_) => {}
            Err(OperationError::Refused(error)) if error.status() < 500 => {
                let why = OperationError::Refused(error).describe();
                restored
                    .problems
                    .push(format!("{}/{key}: {why}", bucket.name));
                break;
            }
            Err(error) => return Err(error),
        }
        if let Some(is_new) = is_new
            && let Some(why) = why_sealed(objects, verifier, object, &state, is_new).await?
        {
            restored.versions_without_key += 1;
            restored.problems.push(left_out(&why));
        }
    }
    Ok(restored)
}

/// Why a version from the backup cannot be decrypted here. Its generation is checked from now on, even if it is there.
async fn why_sealed(
    objects: &Objects,
    verifier: &EnvelopeVerifier,
    object: ObjectHandle<'_>,
    saved: &KeyState,
    is_new: bool,
) -> Result<Option<String>, OperationError> {
    let is_encrypted = saved.head.as_ref().and_then(|it| it.body.envelope());
    let Some(id) = VersionId::of_state(saved).filter(|_| is_encrypted.is_some()) else {
        return Ok(None);
    };
    // A rewrap may have replaced the envelope since an earlier restore.
    let Some(version) = object.find_if_present(&id, false).await? else {
        return Ok(None);
    };
    let Some(encoded) = version.head.body.envelope() else {
        return Ok(None);
    };
    let envelope = match Envelope::decode(encoded) {
        Ok(envelope) => envelope,
        Err(error) => return Ok(Some(error.to_string())),
    };
    if let Some(key) = envelope.key() {
        let noted = objects.catalog().kms().note_needed(key, is_new).await;
        noted.map_err(CatalogError::from)?;
    }
    match verifier.open(&envelope).await {
        Ok(()) => Ok(None),
        Err(KmsError::KeyMissing(why) | KmsError::Corrupt(why)) => {
            let (bucket, id) = (object.bucket.reference.id, version.head.version);
            let suspicion = Suspicion::of_version(bucket, object.key, id, FoundBy::BackupLoad);
            objects.coordinator().suspect_damage(suspicion);
            Ok(Some(format!("it is listed, but cannot be read: {why}")))
        }
        Err(error) => Err(CatalogError::from(error).into()),
    }
}

async fn is_present(object: ObjectHandle<'_>, saved: &KeyState) -> Result<bool, OperationError> {
    let identity = |head: &ObjectHead| (head.modified_ms, head.etag.clone());
    match object
        .find(VersionId::of_state(saved).as_ref(), false)
        .await
    {
        Ok(found) => Ok(saved.head.as_deref().map(identity) == Some(identity(&found.head))),
        Err(OperationError::Refused(error)) if error.status() < 500 => Ok(false),
        Err(error) => Err(error),
    }
}
