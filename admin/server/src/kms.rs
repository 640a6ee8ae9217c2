//! Lists, creates, rotates, exports and imports encryption keys.

use crate::caller::Caller;
use crate::error::ApiError;
use crate::{AdminState, kms_gateways};
use axum::http::StatusCode;
use ringfort_admin_api::jobs::JobList;
use ringfort_admin_api::kms::{
    GetKmsKeys, KeyEvidence, KmsExported, KmsImported, KmsKeyFile, KmsKeyList, KmsKeyStatus,
    KmsKeyVersion, KmsRotation, KmsSource, PostKmsExport, PostKmsExported, PostKmsImport,
    PostKmsKey, PostKmsRotation,
};
use ringfort_catalog::DEFINITIONS_PREFIX;
use ringfort_kms::{
    Fingerprint, Freshness, KeyFile, KeyName, KeyVersion, KmsError, KmsStatus, Source,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// `doctor` must answer even if the keys' records cannot be read.
const DOCTOR_TIMEOUT: Duration = Duration::from_secs(6);
const FILE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) async fn list(
    state: AdminState,
    _: Caller,
    _: GetKmsKeys,
) -> Result<KmsKeyList, ApiError> {
    let status = state.catalog.kms().status().await?;
    Ok(to_list(status, &state.catalog.count_credentials().await?))
}

pub(crate) async fn create(
    state: AdminState,
    caller: Caller,
    PostKmsKey { body: wanted }: PostKmsKey,
) -> Result<KmsKeyVersion, ApiError> {
    let (name, source) = (KeyName::parse(&wanted.name)?, wanted.source.map(to_source));
    let key = to_version(&state.catalog.kms().create(&name, source).await?);
    caller.changed("", "CreateKmsKey", &key.name, &key.fingerprint);
    Ok(key)
}

pub(crate) async fn rotate(
    state: AdminState,
    caller: Caller,
    PostKmsRotation { body: wanted }: PostKmsRotation,
) -> Result<KmsRotation, ApiError> {
    let catalog = &state.catalog;
    let (name, source) = (KeyName::parse(&wanted.name)?, wanted.source.map(to_source));
    let warnings = match wanted.skip_gateway_check {
        true => Vec::new(),
        false => kms_gateways::check(&state, &name, source).await?,
    };
    let key = to_version(&catalog.kms().rotate(&name, source, wanted.force).await?);
    caller.changed("", "RotateKmsKey", &key.name, &key.fingerprint);
    let mut unreadable = Vec::new();
    if name.is_master() {
        unreadable = catalog.reseal_credentials().await.map_err(|error| {
            let why = format!(
                "the key was rotated, but some credentials still need the old generation ({error}): gateways go on sealing them"
            );
            ApiError::unavailable(why)
        })?;
    }
    if wanted.force {
        catalog.discard_token_keys(&unreadable).await?;
    }
    let lost = |prefix: &str| -> Vec<String> {
        let names = unreadable.iter().filter_map(|it| it.strip_prefix(prefix));
        names.map(str::to_owned).collect()
    };
    Ok(KmsRotation {
        key,
        lost_access_keys: lost("key/"),
        lost_destinations: lost(DEFINITIONS_PREFIX),
        warnings,
    })
}

pub(crate) async fn export(
    state: AdminState,
    caller: Caller,
    _: PostKmsExport,
) -> Result<KmsKeyFile, ApiError> {
    let file = state.catalog.kms().export().await?;
    if file.0.is_empty() {
        let why =
            "the nodes have no built-in keys to export: back up the key file or Vault instead";
        return Err(ApiError::conflict("NoBuiltInKeys", why));
    }
    caller.changed("", "ExportKmsKeys", "", &file.0.len().to_string());
    Ok(KmsKeyFile {
        text: file.to_text(),
    })
}

pub(crate) async fn confirm_export(
    state: AdminState,
    caller: Caller,
    PostKmsExported { body: saved }: PostKmsExported,
) -> Result<KmsExported, ApiError> {
    let fingerprints = saved.fingerprints.iter().cloned().collect();
    state.catalog.kms().mark_exported(&fingerprints).await?;
    caller.changed("", "ConfirmKmsExport", "", &fingerprints.len().to_string());
    Ok(saved)
}

pub(crate) async fn import(
    state: AdminState,
    caller: Caller,
    PostKmsImport { body: file }: PostKmsImport,
) -> Result<KmsImported, ApiError> {
    let file = KeyFile::parse(&file.text).map_err(KmsError::Invalid)?;
    let added = state.catalog.kms().import(&file).await?;
    caller.changed("", "ImportKmsKeys", "", &added.to_string());
    Ok(KmsImported {
        added,
        total: file.0.len(),
    })
}

/// What the health report needs to know about the keys. Their records need a quorum.
pub(crate) async fn evidence(
    state: &AdminState,
    jobs: Option<&JobList>,
    freshness: Freshness,
) -> KeyEvidence {
    let kms = state.catalog.kms();
    let checked = tokio::time::timeout(DOCTOR_TIMEOUT, kms.check(freshness)).await;
    let mut evidence = KeyEvidence {
        checked_ms: state.now_ms(),
        is_overdue: kms.is_check_overdue(),
        master_key_error: kms.master_key_error(),
        is_just_repaired: kms.is_just_repaired(),
        secrets_on_disk: secrets_on_disk(state).await,
        processes: jobs.map(kms_gateways::reports).unwrap_or_default(),
        ..KeyEvidence::default()
    };
    match checked {
        Ok(Ok(status)) => add_status(&mut evidence, status),
        Ok(Err(error)) => evidence.error = Some(error.to_string()),
        Err(_) => evidence.error = Some("it took too long".to_owned()),
    }
    evidence
}

fn add_status(evidence: &mut KeyEvidence, mut status: KmsStatus) {
    for generation in &mut status.generations {
        generation.is_configured = generation.is_needed_here;
        let fingerprint = generation.generation.key.fingerprint.to_string();
        if !generation.is_checked || matches!(generation.error, Some(KmsError::Cluster(_))) {
            evidence.unchecked.insert(fingerprint);
        } else if matches!(generation.error, Some(KmsError::KeyMissing(_))) {
            evidence.missing.insert(fingerprint);
        }
    }
    let age_ms = u64::try_from(status.oldest_answer.elapsed().as_millis()).unwrap_or(u64::MAX);
    evidence.checked_ms = evidence.checked_ms.saturating_sub(age_ms);
    evidence.list = to_list(status, &BTreeMap::new());
}

/// The files with secrets that a stolen disk would show in spite of an external master key.
async fn secrets_on_disk(state: &AdminState) -> Vec<String> {
    let mut paths = Vec::new();
    if state.catalog.kms().is_external() {
        for path in state.secret_files.iter() {
            // A disk that hangs has a finding of its own.
            let found = tokio::time::timeout(FILE_TIMEOUT, tokio::fs::try_exists(path)).await;
            if matches!(found, Ok(Ok(true))) {
                paths.push(path.display().to_string());
            }
        }
    }
    paths
}

fn to_list(status: KmsStatus, credentials: &BTreeMap<Option<Fingerprint>, u64>) -> KmsKeyList {
    let count = |key: Option<Fingerprint>| credentials.get(&key).copied().unwrap_or(0);
    let keys = status.generations.into_iter().map(|it| KmsKeyStatus {
        key: to_version(&it.generation.key),
        created_ms: it.generation.created_ms,
        is_current: it.is_current,
        is_used: it.generation.is_used,
        is_exported: it.generation.is_exported,
        is_retired: it.generation.is_retired,
        credentials: count(Some(it.generation.key.fingerprint)),
        is_configured: it.is_configured,
        error: it.error.map(|error| error.to_string()),
        on_nodes: it.on_nodes,
        missing_on: it.missing_on,
        shares_device: it.shares_device,
    });
    KmsKeyList {
        keys: keys.collect(),
        unsealed_credentials: count(None),
        preferred_source: from_source(status.preferred_source),
        cache_time_s: status.cache_time.as_secs(),
    }
}

pub(crate) fn to_version(key: &KeyVersion) -> KmsKeyVersion {
    KmsKeyVersion {
        name: key.name.to_string(),
        generation: key.generation,
        fingerprint: key.fingerprint.to_string(),
        source: from_source(key.source()),
        vault_version: key.vault_version(),
        transit_key: key.transit_key().map(KeyName::to_string),
    }
}

fn to_source(source: KmsSource) -> Source {
    match source {
        KmsSource::BuiltIn => Source::BuiltIn,
        KmsSource::File => Source::File,
        KmsSource::Vault => Source::Vault,
    }
}

fn from_source(source: Source) -> KmsSource {
    match source {
        Source::BuiltIn => KmsSource::BuiltIn,
        Source::File => KmsSource::File,
        Source::Vault => KmsSource::Vault,
    }
}

impl From<KmsError> for ApiError {
    fn from(error: KmsError) -> Self {
        let (status, code) = match error {
            KmsError::NoSuchKey(_) => (StatusCode::NOT_FOUND, "NoSuchKmsKey"),
            KmsError::KeyExists(_) => (StatusCode::CONFLICT, "KmsKeyExists"),
            KmsError::KeyMissing(_) => (StatusCode::CONFLICT, "KmsKeyMissing"),
            KmsError::Invalid(_)
            | KmsError::CustomerKeyRequired
            | KmsError::CustomerKeyNotApplicable
            | KmsError::WrongCustomerKey => (StatusCode::BAD_REQUEST, "Invalid"),
            KmsError::Corrupt(_) => (StatusCode::INTERNAL_SERVER_ERROR, "Corrupt"),
            KmsError::Unavailable(_) | KmsError::Cluster(_) | KmsError::Write(_) => {
                return ringfort_catalog::CatalogError::from(error).into();
            }
        };
        Self::new(status, code, error.to_string())
    }
}
