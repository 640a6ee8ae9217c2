//! The settings for keys in a file or in Vault.

use crate::failure::Failure;
use crate::input::text;
use crate::settings::gateway::GatewayFlags;
use crate::{folder, secrets};
use axum::http::Uri;
use ringfort_control::keyring::shares_device;
use ringfort_http_client::{PooledClient, Proxies};
use ringfort_kms::{KeyFile, KeyName, KmsConfig, SecretText, VaultConfig};
use ringfort_tls::Trust;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

// An exported key file must have room for every entry of the nodes' keyring.
const _: () = assert!(ringfort_control::keyring::ENTRIES_MAX == KeyFile::EXPORTED_KEYS_MAX);

/// Validates the settings and their files. Vault is not contacted.
pub(crate) fn config(flags: &GatewayFlags) -> Result<KmsConfig, Failure> {
    let mut config = KmsConfig {
        key_file: flags.kms_key_file.as_deref().map(key_file).transpose()?,
        vault: vault(flags)?,
        ..KmsConfig::default()
    };
    if let Some(given) = flags.kms_cache_time {
        if !config.is_external() {
            return Err(Failure::usage(
                "--kms-cache-time needs --kms-key-file or --vault-address",
            ));
        }
        if !(Duration::from_secs(1)..=Duration::from_hours(24)).contains(&given.0) {
            return Err(Failure::usage("--kms-cache-time must be 1s to 24h"));
        }
        config.cache_time = given.0;
    }
    Ok(config)
}

/// Reads a file of keys.
pub fn read_keys(path: &Path) -> Result<KeyFile, Failure> {
    KeyFile::parse(&text::read("key", path)?)
        .map_err(|why| Failure::usage(format!("the key file {}: {why}", path.display())))
}

/// Names the secrets that a stolen data disk would show in spite of an external master key.
pub(crate) fn warn_of_secrets_in(data: &Path, key_file: Option<&Path>) {
    for path in folder::secret_files(data) {
        if path.exists() {
            tracing::warn!(file = %path.display(), "the master key does not seal this secret: keep it off the data disks");
        }
    }
    if key_file.is_some_and(|path| shares_device(path, [data.to_owned()].iter())) {
        tracing::warn!(
            "--kms-key-file is on the same file system as --data: keep it off the data disks"
        );
    }
}

fn key_file(path: &Path) -> Result<SecretText, Failure> {
    let text = reread("--kms-key-file", path, |path| text::read("key", path))?;
    if !read_keys(path)?.0.iter().any(|(name, _)| name.is_master()) {
        tracing::warn!(
            "--kms-key-file has no key named master, so it protects neither SSE-S3 nor credentials"
        );
    }
    Ok(text)
}

/// A file that can be read now, and is read again for each use.
fn reread(
    flag: &str,
    path: &Path,
    read: fn(&Path) -> Result<String, Failure>,
) -> Result<SecretText, Failure> {
    if path.exists() && !path.is_file() {
        return Err(Failure::usage(format!(
            "{flag} must be a regular file, because it is read more than once"
        )));
    }
    read(path)?;
    let path = path.to_owned();
    Ok(SecretText::new(move || {
        read(&path).map_err(|failure| failure.message)
    }))
}

/// A secret's file that is read for each use.
pub(super) fn secret_file(flag: &str, path: &Path) -> Result<SecretText, Failure> {
    reread(flag, path, secrets::read_secret_quietly)
}

/// Trusts the authorities in a PEM file.
pub(super) fn authorities(path: &Path) -> Result<Trust, Failure> {
    Trust::only(text::read("certificate", path)?.as_bytes())
        .map_err(|why| Failure::usage(format!("{} {why}", path.display())))
}

/// Validates the settings for Vault, if there are any.
pub fn vault(flags: &GatewayFlags) -> Result<Option<VaultConfig>, Failure> {
    let Some(address) = &flags.vault_address else {
        return flags
            .refuse_any(&["vault-"], "--vault-address")
            .map(|()| None);
    };
    let address = vault_address(address)?;
    let trust = flags
        .vault_ca_file
        .as_deref()
        .map(|path| trust(path, &address));
    let namespace = flags.vault_namespace.as_deref();
    Ok(Some(VaultConfig {
        mount: vault_path(
            "--vault-mount",
            flags.vault_mount.as_deref().unwrap_or("transit"),
        )?,
        namespace: namespace
            .map(|it| vault_path("--vault-namespace", it))
            .transpose()?,
        master_key: KeyName::parse(flags.vault_master_key.as_deref().unwrap_or("ringfort"))
            .map_err(|why| Failure::usage(format!("--vault-master-key: {why}")))?,
        http: Arc::new(PooledClient::new(
            trust.transpose()?,
            Proxies::FromEnvironment,
        )),
        token: token(flags.vault_token_file.as_deref())?,
        address,
    }))
}

fn vault_address(given: &str) -> Result<String, Failure> {
    let address = given.trim_end_matches('/').trim_end_matches("/v1");
    let uri = address
        .parse::<Uri>()
        .ok()
        .filter(|_| !address.contains(['@', '?', '#']));
    match uri
        .as_ref()
        .and_then(|uri| uri.scheme_str().zip(uri.host()))
    {
        Some(("https", _) | ("http", "localhost" | "127.0.0.1" | "[::1]")) => {}
        Some(("http", _)) => {
            tracing::warn!("--vault-address has no TLS, so keys and the token travel in the clear")
        }
        _ => {
            return Err(Failure::usage(
                "--vault-address must be a URL such as https://vault.example.net:8200",
            ));
        }
    }
    Ok(address.to_owned())
}

fn vault_path(flag: &str, given: &str) -> Result<String, Failure> {
    let path = given.trim_matches('/');
    if path
        .split('/')
        .any(|segment| KeyName::parse(segment).is_err())
    {
        return Err(Failure::usage(format!(
            "{flag} must be a path of letters, digits, hyphens, underscores and dots"
        )));
    }
    Ok(path.to_owned())
}

fn trust(path: &Path, address: &str) -> Result<Trust, Failure> {
    if !address.starts_with("https:") {
        return Err(Failure::usage(
            "--vault-ca-file needs a --vault-address with https",
        ));
    }
    authorities(path)
}

fn token(file: Option<&Path>) -> Result<SecretText, Failure> {
    if let Some(path) = file {
        return secret_file("--vault-token-file", path);
    }
    let token = secrets::variable(&secrets::environment, "VAULT_TOKEN")?;
    let token = token.ok_or_else(|| {
        Failure::usage("--vault-address needs a token: set --vault-token-file or VAULT_TOKEN")
    })?;
    Ok(SecretText::new(move || Ok(token.clone())))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_setting_without_effect_or_meaning_is_refused() {
        for (settings, reason) in [
            ("vault-mount = 'transit'", "needs --vault-address"),
            ("kms-cache-time = '1m'", "needs --kms-key-file"),
            ("kms-key-file = '.'", "regular file"),
            ("vault-address = 'vault.invalid:8200'", "must be a URL"),
            (
                "vault-address = 'https://a:b@vault.invalid'",
                "must be a URL",
            ),
            (
                "vault-address = 'https://vault.invalid'\nvault-mount = '../x'",
                "must be a path",
            ),
            (
                "vault-address = 'http://vault.invalid'\nvault-ca-file = 'ca'",
                "with https",
            ),
        ] {
            let refusal = config(&crate::settings::parse(settings).unwrap()).unwrap_err();
            assert!(refusal.message.contains(reason), "{settings}: {refusal}");
        }
    }
}
