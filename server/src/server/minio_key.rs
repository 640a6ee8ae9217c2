//! `MINIO_KMS_SECRET_KEY` as a store's external master key. A built-in keyring would put the key beside the data.
//!
//! It counts only for a store that was created with it, so that an upgrade never changes a master key.

use super::manifest::ServerManifest;
use crate::failure::Failure;
use crate::settings::minio_variables::MinioVariables;
use ringfort_kms::{KeyFile, KeyName, KmsConfig, SecretText};

/// The keys that the environment's `MINIO_KMS_SECRET_KEY` stands for, if it is set.
pub fn minio_keys() -> Result<Option<KeyFile>, Failure> {
    let mut variables = MinioVariables::of_process();
    variables.read_env_file()?;
    take(&mut variables)
}

/// Adds the key to `kms` if it counts, and returns its fingerprint. `made` is `None` for a new store.
pub(super) fn apply(
    kms: &mut KmsConfig,
    made: Option<&ServerManifest>,
    variables: &mut MinioVariables,
) -> Result<Option<String>, Failure> {
    let counts = made.map_or(!kms.is_external(), |it| it.minio_key.is_some());
    if !counts || kms.key_file.is_some() {
        return Ok(None);
    }
    let keys = take(variables)?;
    let fingerprint = keys.as_ref().map(|it| it.0[0].1.fingerprint().to_string());
    if made.is_some_and(|it| it.minio_key != fingerprint) && !kms.is_external() {
        return Err(Failure::usage(
            "this store's master key is MINIO_KMS_SECRET_KEY, which is missing or has changed: set it as at the first start",
        ));
    }
    if let Some(keys) = keys {
        tracing::info!("MINIO_KMS_SECRET_KEY is this store's master key, so it must stay set");
        kms.key_file = Some(SecretText::new(move || Ok(keys.to_text())));
    }
    Ok(fingerprint)
}

/// As in MinIO, the one key serves both SSE-S3 and, under its name, SSE-KMS.
fn take(variables: &mut MinioVariables) -> Result<Option<KeyFile>, Failure> {
    let Some(text) = variables.take_kms_key()? else {
        return Ok(None);
    };
    let mut keys = KeyFile::parse(&text)
        .map_err(|why| Failure::usage(format!("MINIO_KMS_SECRET_KEY: {why}")))?;
    keys.0.push((KeyName::master(), keys.0[0].1.clone()));
    Ok(Some(keys))
}
