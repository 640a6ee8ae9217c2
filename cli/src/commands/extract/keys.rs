//! Gathers the encryption keys that `extract` and `backup check` may use.

use crate::failure::Failure;
use crate::settings::gateway::GatewayFlags;
use crate::settings::kms::{read_keys, vault};
use ringfort_control::keyring;
use ringfort_kms::{OfflineKeys, SecretKey};
use std::path::PathBuf;

#[derive(Clone, clap::Args)]
pub(crate) struct KeyArgs {
    /// The store's key file, or one from `ringfort kms export` (repeatable). MINIO_KMS_SECRET_KEY is read too
    #[arg(long, env = "RINGFORT_KMS_KEY_FILE", value_name = "FILE")]
    kms_key_file: Vec<PathBuf>,
    /// The file `keyring` from a node's --data folder (repeatable). Those inside the given folders are found without it
    #[arg(long, value_name = "FILE")]
    keyring: Vec<PathBuf>,
    /// The URL of the store's Vault or OpenBao
    #[arg(long, env = "RINGFORT_VAULT_ADDRESS")]
    vault_address: Option<String>,
    /// A file with the Vault token [default: the variable VAULT_TOKEN]
    #[arg(long, env = "RINGFORT_VAULT_TOKEN_FILE")]
    vault_token_file: Option<PathBuf>,
    /// A PEM file with the authority of Vault's certificate [default: the machine's authorities]
    #[arg(long, env = "RINGFORT_VAULT_CA_FILE")]
    vault_ca_file: Option<PathBuf>,
    /// The path of the transit engine [default: transit]
    #[arg(long, env = "RINGFORT_VAULT_MOUNT")]
    vault_mount: Option<String>,
    /// The Vault namespace
    #[arg(long, env = "RINGFORT_VAULT_NAMESPACE")]
    vault_namespace: Option<String>,
}

impl KeyArgs {
    /// Whether a flag names a source of keys.
    pub(crate) fn is_given(&self) -> bool {
        !(self.kms_key_file.is_empty() && self.keyring.is_empty() && self.vault_address.is_none())
    }

    /// Also takes the keyrings in `folders`, the keys of a kit, and the files with customers' keys.
    pub(crate) fn load(
        self,
        folders: &[PathBuf],
        of_kit: Vec<SecretKey>,
        sse_c_key_files: &[PathBuf],
    ) -> Result<OfflineKeys, Failure> {
        let mut entries = Vec::new();
        for path in &self.keyring {
            let absent = || Failure::usage(format!("--keyring {} does not exist", path.display()));
            entries.extend(
                keyring::read_entries(path)
                    .map_err(Failure::usage)?
                    .ok_or_else(absent)?,
            );
        }
        for folder in folders {
            match keyring::read_entries(&folder.join(keyring::FILE_NAME)) {
                Ok(found) => entries.extend(found.into_iter().flatten()),
                Err(error) => {
                    errln!("warning: going on without this keyring: {error}")
                }
            }
        }
        let mut generations = keys_in(&self.kms_key_file).map_err(advise_old_key)?;
        generations.extend(entries.iter().map(|it| SecretKey::new(it.material)));
        generations.extend(of_kit);
        let of_minio = ringfort_server::server::minio_keys()?.unwrap_or_default();
        generations.extend(of_minio.0.into_iter().map(|(_, key)| key));
        let vault = vault(&GatewayFlags {
            vault_address: self.vault_address,
            vault_token_file: self.vault_token_file,
            vault_ca_file: self.vault_ca_file,
            vault_mount: self.vault_mount,
            vault_namespace: self.vault_namespace,
            ..GatewayFlags::default()
        })?;
        Ok(OfflineKeys::new(
            generations,
            keys_in(sse_c_key_files)?,
            vault,
        ))
    }
}

/// The usual advice for a file without keys is to create one, but a new key decrypts nothing.
fn advise_old_key(failure: Failure) -> Failure {
    match failure.message.split_once(": create one") {
        Some((why, _)) => Failure::usage(format!(
            "{why}. A kit holds no external master key. In its place, give the store's own key file, its Vault, or MINIO_KMS_SECRET_KEY"
        )),
        None => failure,
    }
}

fn keys_in(files: &[PathBuf]) -> Result<Vec<SecretKey>, Failure> {
    let mut keys = Vec::new();
    for path in files {
        keys.extend(read_keys(path)?.0.into_iter().map(|(_, key)| key));
    }
    Ok(keys)
}
