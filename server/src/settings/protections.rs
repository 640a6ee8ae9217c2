//! The settings whose absence must weaken nothing (docs/internals/design/protections.md).
//!
//! The catalog *records* those that concern the whole store. The data folder *remembers* those that concern one process. For
//! both, a start that leaves a setting out keeps it, and the value `none` turns it off.

use super::gateway::GatewayFlags;
use super::layered;
use crate::failure::Failure;
use crate::folder;
use ringfort_catalog::audit::{AuditEvent, AuditLog};
use ringfort_catalog::{Protections, ROOT_ACCOUNT};
use ringfort_control::file::Secrecy;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The file of the remembered settings. It exists only once there have been some.
pub(crate) const FILE: &str = "protections.json";

/// The settings that the catalog records.
pub(super) const RECORDED: [&str; 16] = [
    Protections::DEFAULT_COMPRESSION,
    Protections::DEFAULT_ENCRYPTION,
    Protections::REGION,
    Protections::PEOPLE_ACCOUNT,
    "ldap-url",
    "ldap-bind-dn",
    Protections::LDAP_ID_ATTRIBUTE,
    "ldap-disabled-filter",
    "ldap-group-filter",
    "ldap-nested-groups",
    "ldap-check-interval",
    "ldap-keys-last",
    "oidc-people-issuer",
    "oidc-groups-claim",
    "oidc-policy-claim",
    "oidc-keys-last",
];
/// The remembered settings that `none` turns off. The others are switches, or have their own meaning for that word.
const TURNED_OFF_BY_NONE: [&str; 4] = ["tls-cert", "base-domain", "public-url", "audit-target"];

/// The settings that each site of a pair chooses for itself. A switch compares all others. The gateway itself reports whether it has
/// `ldap-url` and `trusted-proxy`. Of `default-compression`, a switch compares the store's record, which operators can change.
const OF_ONE_SITE: &str = "tls-cert tls-key tls-self-signed setup setup-key-file public-url audit-target
    kms-key-file kms-cache-time vault-address vault-token-file vault-ca-file vault-mount vault-namespace vault-master-key
    body-memory-mib background-floor-mib verify-interval oidc-allow-http oidc-client-secret-file oidc-kubernetes-folder
    ldap-tls ldap-ca-file ldap-bind-password-file ldap-url trusted-proxy default-compression";

/// What a folder remembers, before and after this start.
pub(crate) struct Remembered {
    before: GatewayFlags,
    after: GatewayFlags,
}

impl Remembered {
    /// Returns the `given` settings, completed by what the folder remembers and then by the command's `defaults`.
    pub(crate) fn recall(
        data: &Path,
        given: &GatewayFlags,
        defaults: &GatewayFlags,
    ) -> Result<(Self, GatewayFlags), Failure> {
        let before: GatewayFlags = folder::read_json(&data.join(FILE))?.unwrap_or_default();
        let mut kept = before.clone();
        if !given.tls_cert.is_empty() || given.tls_self_signed == Some(true) {
            (kept.tls_cert, kept.tls_key, kept.tls_self_signed) = Default::default();
        }
        let merged = layered(&[given, &kept])?;

        // A list of CORS origins is a protection only where the default allows other origins. Elsewhere, dropping the list allows
        // none.
        let has_open_default = !defaults.cors_origin.is_empty();
        let after = GatewayFlags {
            tls_cert: absolute(&merged.tls_cert)?,
            tls_key: absolute(&merged.tls_key)?,
            tls_self_signed: merged.tls_self_signed.filter(|is_on| *is_on),
            base_domain: merged.base_domain.clone(),
            public_url: merged.public_url.clone(),
            audit_target: merged.audit_target.clone(),
            cors_origin: if has_open_default {
                merged.cors_origin
            } else {
                kept.cors_origin
            },
            allow_signature_v2: merged.allow_signature_v2.filter(|is_on| !is_on),
            allow_anonymous_kms: merged.allow_anonymous_kms.filter(|is_on| !is_on),
            minio_identity: merged.minio_identity.filter(|is_on| !is_on),
            ..GatewayFlags::default()
        };
        let mut in_use = after.clone();
        in_use.cors_origin.retain(|_| has_open_default);
        let flags = layered(&[given, &in_use, defaults])?;
        Ok((Self { before, after }, flags))
    }

    /// Adds what to do if a certificate fails that this start has not named.
    pub(crate) fn explain_tls(&self, given: &GatewayFlags, mut failure: Failure) -> Failure {
        if given.tls_cert.is_empty() && !self.after.tls_cert.is_empty() {
            failure.message += ". The data folder remembers this certificate from an earlier start: give another one, or serve \
                                plain HTTP with `--tls-cert none`";
        }
        failure
    }

    /// Stores and audits what this start has changed. A failure is only logged, because a process must start on a full disk.
    pub(crate) fn save(&self, data: &Path, log: &AuditLog) {
        let saved = fields(&self.before).and_then(|before| {
            let after = fields(&self.after)?;
            let mut changed = Vec::from_iter(before.keys().filter(|it| !after.contains_key(*it)));
            changed.extend(after.keys().filter(|it| before.get(*it) != after.get(*it)));
            for what in &changed {
                log.record(&AuditEvent {
                    by: "start",
                    account: ROOT_ACCOUNT,
                    action: "SetProtection",
                    what,
                    value: &after.get(*what).map_or_else(|| "default".to_owned(), text),
                    ..AuditEvent::default()
                });
            }
            match changed.is_empty() {
                true => Ok(()),
                false => folder::write_json(&data.join(FILE), &self.after, Secrecy::Plain),
            }
        });
        if let Err(failure) = saved {
            tracing::error!(%failure, "cannot remember this start's settings: give them at the next start too");
        }
    }
}

/// A later start may come from another folder.
fn absolute(files: &[PathBuf]) -> Result<Vec<PathBuf>, Failure> {
    let absolute = |file: &PathBuf| match file.as_os_str() == Protections::OFF {
        true => Ok(file.clone()),
        false => std::path::absolute(file).map_err(Failure::usage),
    };
    files.iter().map(absolute).collect()
}

/// Adds the recorded settings that `flags` state to `protections`.
pub(crate) fn add_stated(
    flags: &GatewayFlags,
    protections: &mut Protections,
) -> Result<(), Failure> {
    for (name, value) in fields(flags)? {
        if name == Protections::DEFAULT_COMPRESSION {
            let refuse = |why| Failure::usage(format!("--{name} {}: {why}", text(&value)));
            protections.set_default_compression(text(&value).parse().map_err(refuse)?);
        } else if RECORDED.contains(&name.as_str()) {
            let is_off = value == false;
            protections.set(
                &name,
                &if is_off {
                    Protections::OFF.to_owned()
                } else {
                    text(&value)
                },
            );
        }
    }
    Ok(())
}

/// The settings that clients can see, with their values. Only the presence of the websites' port counts.
pub(crate) fn visible(flags: &GatewayFlags) -> Result<BTreeMap<String, String>, Failure> {
    let mut all = fields(flags)?;
    all.retain(|name, value| {
        *value != false && OF_ONE_SITE.split_whitespace().all(|it| it != name)
    });
    all.entry("website-listen")
        .and_modify(|it| *it = true.into());
    Ok(all.into_iter().map(|it| (it.0, text(&it.1))).collect())
}

/// Removes the settings that `none` turns off, so that nothing else has to know that word.
pub(crate) fn without_turned_off(flags: &GatewayFlags) -> Result<GatewayFlags, Failure> {
    let mut fields = fields(flags)?;
    fields.retain(|name, value| {
        let takes_none = RECORDED
            .iter()
            .chain(&TURNED_OFF_BY_NONE)
            .any(|it| it == name);
        !takes_none || text(value) != Protections::OFF
    });
    serde_json::from_value(fields.into()).map_err(Failure::failed)
}

/// The settings that have a value.
fn fields(flags: &GatewayFlags) -> Result<Map<String, Value>, Failure> {
    serde_json::to_value(flags)
        .and_then(serde_json::from_value)
        .map_err(Failure::failed)
}

/// A value as a flag takes it.
fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(text)).join(","),
        other => other.to_string(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
