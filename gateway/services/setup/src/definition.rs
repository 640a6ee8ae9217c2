//! Targets, remotes and tiers, to and from their stored forms. No conversion skips a field, so a new one must be named here.

use crate::error::{At as _, remark};
use crate::item::{Fields, Item, Kind, is_webhook, typed};
use crate::model::{Remote, Target, Tier};
use crate::values::{Secret, Size};
use ringfort_admin_api::replication::RemoteDefinition;
use ringfort_admin_api::setup::Remark;
use ringfort_admin_api::target::{MessageFormat, TargetDefinition};
use ringfort_catalog::{AllowedAccounts, Definition, Definitions, ROOT_ACCOUNT};
use ringfort_notify::StoredTarget;
use ringfort_objects::tier_store::TierDefinition;
use ringfort_replication::{SITE_REMOTE, StoredRemote};
use serde::Deserialize;
use std::collections::BTreeSet;

/// The fields that say who may use a definition.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Offer {
    accounts: Option<BTreeSet<String>>,
    all_accounts: bool,
}

/// Who may use the definition with these fields.
pub(crate) fn allowed_accounts(fields: &Fields) -> Result<AllowedAccounts, Remark> {
    let offer: Offer = typed(fields)?;
    match (offer.all_accounts, offer.accounts) {
        (true, None) => Ok(AllowedAccounts::All),
        (true, Some(_)) => Err(remark(
            &["all_accounts"],
            "give `accounts` or `all_accounts`, not both",
        )),
        (false, None) => Ok(AllowedAccounts::Only(vec![ROOT_ACCOUNT.to_owned()])),
        (false, Some(names)) if names.is_empty() => {
            Err(remark(&["accounts"], "name at least one account"))
        }
        (false, Some(names)) => Ok(AllowedAccounts::Only(Vec::from_iter(names))),
    }
}

/// The fields `accounts` and `all_accounts`.
fn offer(accounts: AllowedAccounts) -> (Option<BTreeSet<String>>, Option<bool>) {
    match accounts.into_names() {
        Some(names) => (Some(BTreeSet::from_iter(names)), None),
        None => (None, Some(true)),
    }
}

/// Checks a definition as far as that needs no connection, and returns it as an export would show it.
pub(crate) fn normalize(item: &Item, fields: &Fields) -> Result<Fields, Remark> {
    fn check<T: Definition>(name: &str, definition: &T) -> Result<(), Remark> {
        Definitions::<T>::check_name(name).at(&[])?;
        definition.validate(name).at(&[])
    }
    let (name, accounts) = (item.name.as_str(), allowed_accounts(fields)?);
    Ok(match item.kind {
        Kind::Target => {
            let target: Target = typed(fields)?;
            let format = target.format;
            let stored = StoredTarget(target.stored()?);
            let mut complete = StoredTarget(stored.0.clone());
            if fields.get("url").is_some_and(is_webhook) {
                // The service draws one for a webhook that has none.
                (complete.0.signing_secret).get_or_insert_with(|| "x".repeat(32));
            }
            check(name, &complete)?;
            // The service chooses the format of a new target that names none.
            let shown = Target::of(stored.0, accounts);
            crate::item::fields(&Target { format, ..shown })
        }
        Kind::Remote if name == SITE_REMOTE => {
            let why = "`ringfort site` keeps this remote: choose another name";
            return Err(remark(&[], why));
        }
        Kind::Remote => {
            let stored = StoredRemote(typed::<Remote>(fields)?.stored()?);
            check(name, &stored)?;
            crate::item::fields(&Remote::of(stored.0, accounts))
        }
        _ => {
            let stored = typed::<Tier>(fields)?.stored()?;
            check(name, &stored)?;
            crate::item::fields(&Tier::of(stored, accounts))
        }
    })
}

fn required<T>(value: Option<T>, field: &str) -> Result<T, Remark> {
    value.ok_or_else(|| remark(&[], format!("it needs `{field}`")))
}

fn plain(secret: Option<Secret>) -> Option<String> {
    secret.map(|it| it.0)
}

/// Whether a PEM file ends in a line break makes no difference.
fn trimmed(pem: Option<String>) -> Option<String> {
    pem.map(|it| it.trim().replace("\r\n", "\n"))
}

impl Target {
    pub(crate) fn of(stored: TargetDefinition, accounts: AllowedAccounts) -> Self {
        let (accounts, all_accounts) = offer(accounts);
        Self {
            url: Some(Secret(stored.url)),
            topic: stored.topic,
            subject: stored.subject,
            exchange: stored.exchange,
            routing_key: stored.routing_key,
            user: stored.user,
            password: stored.password.map(Secret),
            sasl_mechanism: stored.sasl_mechanism,
            token: stored.token.map(Secret),
            signing_secret: stored.signing_secret.map(Secret),
            ca: trimmed(stored.ca_pem),
            format: Some(stored.format.unwrap_or(MessageFormat::Aws)),
            skip_test: Some(stored.skip_test),
            accounts,
            all_accounts,
        }
    }

    pub(crate) fn stored(self) -> Result<TargetDefinition, Remark> {
        Ok(TargetDefinition {
            url: required(self.url, "url")?.0,
            topic: self.topic,
            subject: self.subject,
            exchange: self.exchange,
            routing_key: self.routing_key,
            user: self.user,
            password: plain(self.password),
            sasl_mechanism: self.sasl_mechanism,
            token: plain(self.token),
            signing_secret: plain(self.signing_secret),
            ca_pem: self.ca,
            format: self.format,
            skip_test: self.skip_test.unwrap_or(false),
        })
    }
}

impl Remote {
    pub(crate) fn of(stored: RemoteDefinition, accounts: AllowedAccounts) -> Self {
        let (accounts, all_accounts) = offer(accounts);
        Self {
            endpoint: Some(stored.endpoint),
            region: stored.region,
            access_key: Some(stored.access_key),
            secret_key: Some(Secret(stored.secret_key)),
            ca: trimmed(stored.ca_pem),
            bandwidth: stored.bandwidth.map(Size),
            allow_version_deletes: Some(stored.allows_version_deletes),
            accounts,
            all_accounts,
        }
    }

    pub(crate) fn stored(self) -> Result<RemoteDefinition, Remark> {
        Ok(RemoteDefinition {
            endpoint: required(self.endpoint, "endpoint")?,
            region: self.region,
            access_key: required(self.access_key, "access_key")?,
            secret_key: required(self.secret_key, "secret_key")?.0,
            ca_pem: self.ca,
            bandwidth: self.bandwidth.map(|size| size.0),
            allows_version_deletes: self.allow_version_deletes.unwrap_or(false),
        })
    }
}

impl Tier {
    pub(crate) fn of(stored: TierDefinition, accounts: AllowedAccounts) -> Self {
        let (accounts, all_accounts) = offer(accounts);
        Self {
            endpoint: Some(stored.endpoint),
            region: stored.region,
            access_key: Some(stored.access_key),
            secret_key: Some(Secret(stored.secret_key)),
            ca: trimmed(stored.ca_pem),
            bucket: Some(stored.bucket),
            prefix: Some(stored.prefix),
            storage_class: stored.storage_class,
            requires_restore: Some(stored.requires_restore),
            accounts,
            all_accounts,
        }
    }

    pub(crate) fn stored(self) -> Result<TierDefinition, Remark> {
        let bucket = required(self.bucket, "bucket")?;
        let prefix = ringfort_tiers::checked_prefix(&bucket, &self.prefix.unwrap_or_default());
        Ok(TierDefinition {
            endpoint: required(self.endpoint, "endpoint")?,
            region: self.region,
            access_key: required(self.access_key, "access_key")?,
            secret_key: required(self.secret_key, "secret_key")?.0,
            ca_pem: self.ca,
            bucket,
            prefix: prefix.at(&["bucket"])?,
            storage_class: self.storage_class,
            requires_restore: self.requires_restore.unwrap_or(false),
            // A tier that is being brought home stays so.
            is_draining: false,
            purges_versions: true,
        })
    }
}
