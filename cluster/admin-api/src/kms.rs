//! Encryption keys.

use crate::endpoints;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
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

    /// Records that generations of a KMS key, or a whole named key, may be gone. It destroys nothing.
    pub PostKmsRetirement: POST "/admin/v1/kms/retire",
        body: RetireKmsKey, response: KmsRetirement, timeout: MANY_RECORDS_TIMEOUT;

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
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case", const_into_str)]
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
    pub const fn as_str(self) -> &'static str {
        self.into_str()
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
    /// Whether an operator has said that it may be gone.
    #[serde(default)]
    pub is_retired: bool,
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
    /// Credentials that no gateway has sealed yet.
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

/// What to retire.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RetireKmsKey {
    /// The key's name.
    pub name: String,
    /// Numbers or fingerprints. Without any, the whole key.
    #[serde(default)]
    pub generations: Vec<String>,
    /// Retire them even if versions, uploads, credentials or a bucket's default encryption need them.
    #[serde(default)]
    pub force: bool,
    /// The `next` of the previous answer.
    #[serde(default)]
    pub cursor: Option<String>,
}

/// The result of a retirement.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct KmsRetirement {
    /// The generations that are retired now, including those that were before.
    pub retired: Vec<KmsKeyVersion>,
    /// Set while the search for versions that need them is unfinished. Nothing is retired yet: send it as `cursor`.
    pub next: Option<String>,
}

/// What the answering process knows about the keys, for the health report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyEvidence {
    /// The generations that are not retired. `is_configured` is set for each that this process needs.
    pub list: KmsKeyList,
    /// The fingerprints of those that their source has denied having.
    pub missing: BTreeSet<String>,
    /// The fingerprints of those whose source was not asked, or is on nodes that do not answer.
    pub unchecked: BTreeSet<String>,
    /// When the oldest answer was asked for, in milliseconds since 1970.
    pub checked_ms: u64,
    /// Why the keys could not be checked.
    pub error: Option<String>,
    /// Whether that has been so for too long.
    pub is_overdue: bool,
    /// Why this process cannot get or create the master key.
    pub master_key_error: Option<String>,
    /// Whether a key has come back or was retired so recently that other processes may not have noticed.
    pub is_just_repaired: bool,
    /// This process's files with a secret that the external master key does not seal.
    pub secrets_on_disk: Vec<String>,
    /// What each process that answers has reported.
    pub processes: Vec<ProcessKeys>,
}

/// What the jobs of a process say about its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProcessKeys {
    /// Its name.
    pub name: String,
    /// Why it cannot get the master key.
    pub master_key_error: Option<String>,
    /// Why its last check could not get a generation.
    pub generation_error: Option<String>,
    /// How many seconds ago that check ended.
    pub checked_s_ago: Option<u64>,
    /// What is wrong with its Vault token.
    pub token_error: Option<String>,
    /// Equal for key files whose newest lines are.
    pub key_file: Option<String>,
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
