//! Lists, creates, rotates, exports and imports encryption keys.

use crate::caller::Caller;
use crate::error::ApiError;
use crate::{AdminState, kms_gateways};
use axum::http::StatusCode;
use ringfort_admin_api::doctor::{diagnose_keys, keys_unchecked, no_master_key, secret_on_disk};
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::kms::{
    GetKmsKeys, KmsExported, KmsImported, KmsKeyFile, KmsKeyList, KmsKeyStatus, KmsKeyVersion,
    KmsRotation, KmsSource, MASTER_KEY, PostKmsExport, PostKmsExported, PostKmsImport, PostKmsKey,
    PostKmsRotation,
};
use ringfort_catalog::DEFINITIONS_PREFIX;
use ringfort_kms::{Fingerprint, KeyFile, KeyName, KeyVersion, Kms, KmsError, KmsStatus, Source};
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
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "Unavailable", why)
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
        return Err(ApiError::new(StatusCode::CONFLICT, "NoBuiltInKeys", why));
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

/// What `doctor` says about the keys.
pub(crate) async fn findings(kms: &Kms) -> Vec<Finding> {
    match tokio::time::timeout(DOCTOR_TIMEOUT, kms.status()).await {
        Ok(Ok(status)) => {
            let mut list = to_list(status, &BTreeMap::new());
            // A gateway that waits for the master key lacks settings that it needs.
            for key in &mut list.keys {
                key.is_configured |= kms.why_unready().is_some();
            }
            let mut findings = diagnose_keys(&list);
            // A key that could never be created has no record.
            let is_explained = list
                .keys
                .iter()
                .any(|it| it.key.name == MASTER_KEY && it.is_current && it.error.is_some());
            if !is_explained && let Some(why) = kms.master_key_error() {
                findings.push(no_master_key(&why));
            }
            findings
        }
        Ok(Err(KmsError::LevelTooLow(_))) if !kms.is_external() => Vec::new(),
        Ok(Err(error)) => vec![keys_unchecked(&error.to_string())],
        Err(_) => vec![keys_unchecked("it took too long")],
    }
}

/// Names the secrets that a stolen disk would show in spite of an external master key.
pub(crate) async fn secrets_on_disk(state: &AdminState) -> Vec<Finding> {
    let mut findings = Vec::new();
    if state.catalog.kms().is_external() {
        for path in state.secret_files.iter() {
            // A disk that hangs has a finding of its own.
            let found = tokio::time::timeout(FILE_TIMEOUT, tokio::fs::try_exists(path)).await;
            if matches!(found, Ok(Ok(true))) {
                findings.push(secret_on_disk(&path.display().to_string()));
            }
        }
    }
    findings
}

fn to_list(status: KmsStatus, credentials: &BTreeMap<Option<Fingerprint>, u64>) -> KmsKeyList {
    let count = |key: Option<Fingerprint>| credentials.get(&key).copied().unwrap_or(0);
    let keys = status.generations.into_iter().map(|it| KmsKeyStatus {
        key: to_version(&it.generation.key),
        created_ms: it.generation.created_ms,
        is_current: it.is_current,
        is_used: it.generation.is_used,
        is_exported: it.generation.is_exported,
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

fn to_version(key: &KeyVersion) -> KmsKeyVersion {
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
            KmsError::LevelTooLow(_) => (StatusCode::CONFLICT, "FeatureLevel"),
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
