//! Encryption keys.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

/// For a request that reads or writes thousands of records. A new master key, for one, rewrites every access key.
const MANY_RECORDS_TIMEOUT: Duration = Duration::from_secs(330);

endpoints! {
    /// Lists the generations of all KMS keys.
    pub GetKmsKeys: GET "/admin/v1/kms/keys",
        response: KmsKeyList;

    /// Creates a KMS key.
    pub PostKmsKey: POST "/admin/v1/kms/keys",
        body: CreateKmsKey, response: KmsKeyVersion;

    /// Adds a generation to a KMS key. For the master key, also seals all credentials again.
    pub PostKmsRotation: POST "/admin/v1/kms/rotate",
        body: RotateKmsKey, response: KmsRotation, timeout: MANY_RECORDS_TIMEOUT;

    /// Returns the secrets of all built-in KMS keys.
    pub PostKmsExport: POST "/admin/v1/kms/export",
        response: KmsKeyFile, timeout: MANY_RECORDS_TIMEOUT;

    /// Records that an export was saved.
    pub PostKmsExported: POST "/admin/v1/kms/exported",
        body: KmsExported, response: KmsExported, timeout: MANY_RECORDS_TIMEOUT;

    /// Adds keys to the built-in key store.
    pub PostKmsImport: POST "/admin/v1/kms/import",
        body: KmsKeyFile, response: KmsImported, timeout: MANY_RECORDS_TIMEOUT;
}

/// The name of the key for SSE-S3 and credentials.
pub const MASTER_KEY: &str = "master";

/// Who keeps a generation of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum KmsSource {
    /// The nodes.
    #[default]
    BuiltIn,
    /// The key file.
    File,
    /// Vault or OpenBao.
    Vault,
}

impl KmsSource {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::BuiltIn, Self::File, Self::Vault];

    /// Its name in JSON and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::BuiltIn => "built-in",
            Self::File => "file",
            Self::Vault => "vault",
        }
    }
}

/// One generation of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KmsKeyVersion {
    /// The key's name.
    pub name: String,
    /// Counts from 1.
    pub generation: u32,
    /// Identifies the secret without revealing it.
    pub fingerprint: String,
    /// Where it was created.
    pub source: KmsSource,
    /// The version of the transit key that it needs.
    pub vault_version: Option<u32>,
    /// The name of that transit key.
    pub transit_key: Option<String>,
}

/// A generation, and where the answering process finds it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KmsKeyStatus {
    /// Which one.
    #[serde(flatten)]
    pub key: KmsKeyVersion,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// Whether new objects use it.
    pub is_current: bool,
    /// Whether it has ever encrypted an object.
    pub is_used: bool,
    /// Whether an operator has saved it in a file.
    pub is_exported: bool,
    /// How many credentials it seals.
    pub credentials: u64,
    /// Whether the process has the settings for its source.
    pub is_configured: bool,
    /// Why the process cannot get it.
    pub error: Option<String>,
    /// The nodes that have it on disk.
    pub on_nodes: Vec<String>,
    /// The nodes that answer and should have it on disk, but do not.
    pub missing_on: Vec<String>,
    /// Whether a node keeps it on a device that also holds data.
    pub shares_device: bool,
}

/// All keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KmsKeyList {
    /// Their generations, by name and oldest first.
    pub keys: Vec<KmsKeyStatus>,
    /// Credentials from before feature level 3 that no gateway has sealed yet.
    pub unsealed_credentials: u64,
    /// Where the settings of the answering process would put the master key.
    pub preferred_source: KmsSource,
    /// How long it caches keys from a file or Vault.
    pub cache_time_s: u64,
}

/// A key to create.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateKmsKey {
    /// Its name.
    pub name: String,
    /// By default, the key file if it has the name, else Vault if it is set, else the source of the master key.
    pub source: Option<KmsSource>,
}

/// A key to rotate.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateKmsKey {
    /// Its name.
    pub name: String,
    /// By default, that of its current generation.
    pub source: Option<KmsSource>,
    /// Rotate even if the current generation is lost.
    #[serde(default)]
    pub force: bool,
    /// Rotate even if a gateway reports that it lacks the new line or Vault.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_gateway_check: bool,
}

/// The result of a rotation.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct KmsRotation {
    /// The new generation.
    #[serde(flatten)]
    pub key: KmsKeyVersion,
    /// The access keys whose secrets are sealed under a lost generation.
    pub lost_access_keys: Vec<String>,
    /// The targets, remotes and tiers that are sealed under one, such as `tier/GLACIER`.
    #[serde(default)]
    pub lost_destinations: Vec<String>,
    /// Which processes may lack the new generation, because they could not be checked.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// Secret keys. It has no `Debug`, so that it cannot reach a log.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct KmsKeyFile {
    /// Lines of `NAME:KEY`.
    pub text: String,
}

/// The generations that were saved.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct KmsExported {
    /// Their fingerprints.
    pub fingerprints: Vec<String>,
}

/// The result of an import.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct KmsImported {
    /// Generations that no node had.
    pub added: usize,
    /// Generations in the file.
    pub total: usize,
}
