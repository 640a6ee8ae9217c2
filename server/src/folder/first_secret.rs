//! Keeps the first key's secret in step between the catalog, `root-key.json` and the environment.
//!
//! The catalog decides, and the file follows it. A new secret in the environment replaces the catalog's, as in MinIO. But an
//! environment that nobody has updated must not undo a rotation, so the folder remembers the hashes of rotated secrets.

use super::first_key::ROOT_ACCOUNT;
use super::{RootKey, root_key, root_key_path, write_json};
use crate::failure::Failure;
use crate::input::text::unquote;
use crate::secrets::GivenKeys;
use ringfort_catalog::audit::AuditEvent;
use ringfort_catalog::{AccessKey, Catalog, KeyTerms};
use ringfort_control::file::{self, Secrecy};
use ringfort_gateway::Gateway;
use ringfort_jobs::report;
use ringfort_ring::level;
use ringfort_wire::blocking::{spawn_blocking, wait_in_place};
use ringfort_wire::link::Pulse;
use ringfort_wire::task::boxed;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The hashes, one in each line.
pub(crate) const FORMER_FILE: &str = "root-key.former";
/// The first pause after a failure.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The longest pause. A change of keys that this process makes or notices ends it.
const READ_EVERY: Duration = Duration::from_secs(30);
/// How long a start waits for the environment's secret to take effect.
const COMPARED_WITHIN: Duration = Duration::from_secs(5);

/// What a process knows about the first key.
#[derive(Clone)]
pub(crate) struct FirstSecret {
    pub(crate) folder: PathBuf,
    /// The key in the environment, if it was meant for this store.
    pub(crate) given: Option<GivenKeys>,
    /// Whether the process serves S3, and so caches keys.
    pub(crate) has_cache: bool,
}

impl FirstSecret {
    /// Starts the job. Waits a while if the environment may change the secret.
    #[boxed]
    pub(crate) async fn start(self, gateway: &Gateway, stops: &watch::Receiver<bool>) {
        let catalog = gateway.catalog().clone();
        // With an external master key, no new secret reaches the disks.
        let kept = root_key(&self.folder).map(|it| it.filter(|_| !catalog.kms().is_external()));
        let kept = match kept {
            Ok(None) if self.given.is_none() => return,
            Ok(kept) => kept,
            Err(failure) => return tracing::warn!(%failure, "cannot read the first access key"),
        };
        let both = kept.as_ref().zip(self.given.as_ref());
        let waits = both.is_some_and(|(kept, given)| kept.secret_key != given.secret_key);
        let (compared, mut comparisons) = watch::channel(());
        let environment = gateway.coordinator().environment().clone();
        let job = move || {
            let (this, catalog, mut kept, compared) = (
                self.clone(),
                catalog.clone(),
                kept.clone(),
                compared.clone(),
            );
            let pulse = Pulse::new(environment.now_ms());
            async move {
                while let Err(failure) = this.take_given(&catalog, &mut kept).await {
                    report::error(&failure);
                    report::pass_finished();
                    sleep(LOOK_EVERY).await;
                }
                compared.send_replace(());
                report::pass_finished();
                let (mut pause, mut changes) = (LOOK_EVERY, catalog.key_changes());
                while let Some(kept) = &mut kept {
                    pause = match this.follow(&catalog, kept).await && this.has_cache {
                        true => READ_EVERY,
                        false => READ_EVERY.min(pause * 2),
                    };
                    report::pass_finished();
                    tokio::select! {
                        () = pulse.wait(pause) => {}
                        Ok(()) = changes.changed() => pause = LOOK_EVERY,
                    }
                }
            }
        };
        gateway
            .coordinator()
            .jobs()
            .spawn("follow-first-key", stops, job);
        if waits
            && timeout(COMPARED_WITHIN, comparisons.changed())
                .await
                .is_err()
        {
            tracing::warn!(
                "the first access key's secret is not compared with the environment's yet; going on in the background"
            );
        }
    }

    /// Gives the key the environment's secret, or says why not.
    #[boxed]
    async fn take_given(
        &self,
        catalog: &Catalog,
        kept: &mut Option<RootKey>,
    ) -> Result<(), Failure> {
        let Some(GivenKeys {
            access_key,
            secret_key,
            ..
        }) = &self.given
        else {
            return Ok(());
        };
        let key = match catalog.access_key(access_key).await {
            Err(error) if error.is_secret_lost() => None,
            found => found.map_err(Failure::failed)?,
        };
        let Some(key) = key.filter(|it| it.owner == ROOT_ACCOUNT) else {
            tracing::warn!(
                access_key,
                "the access key in the environment has no effect: the store has no such key in use"
            );
            return Ok(());
        };
        if unquote(&key.secret) == unquote(secret_key) {
            return Ok(());
        }
        let is_former = wait_in_place(|| former(&self.folder))?.contains(&hash(secret_key));
        // Unless the file is current, it has missed secrets, and this may be one of them.
        let Some(kept) = kept
            .as_mut()
            .filter(|it| it.secret_key == key.secret && !is_former)
        else {
            tracing::warn!(
                access_key,
                "ignoring the secret key or root password in the environment, because the key has another secret: update the \
                 variable, or set the secret with `ringfort key rotate --secret-key-file`"
            );
            return kept.as_ref().map_or(Ok(()), |_| {
                wait_in_place(|| remember(&self.folder, secret_key))
            });
        };
        replace_secret(catalog, &key, secret_key).await?;
        wait_in_place(|| store(&self.folder, secret_key))?;
        kept.secret_key.clone_from(secret_key);
        Ok(())
    }

    /// Writes the catalog's secret to the file, if it has changed. Returns whether the file is current.
    #[boxed]
    async fn follow(&self, catalog: &Catalog, kept: &mut RootKey) -> bool {
        let key = match catalog.access_key(&kept.access_key).await {
            Ok(Some(key)) if key.owner == ROOT_ACCOUNT => key,
            Ok(_) => return false,
            // Other jobs report an outage, and a node may lack the gateways' master key for good.
            Err(error) => {
                tracing::debug!(%error, "cannot read the first access key");
                return false;
            }
        };
        let must_stay = catalog.level() < Some(level::INDEPENDENT_ROOT_KEY_FILE)
            && self
                .given
                .as_ref()
                .is_some_and(|it| it.secret_key == kept.secret_key);
        if key.secret != kept.secret_key && !must_stay {
            let (folder, old, new) = (
                self.folder.clone(),
                kept.secret_key.clone(),
                key.secret.clone(),
            );
            let written =
                spawn_blocking(move || remember(&folder, &old).and_then(|()| store(&folder, &new)));
            match written.await.map_err(Failure::failed).and_then(|it| it) {
                Ok(()) => kept.secret_key.clone_from(&key.secret),
                Err(failure) => report::error(&failure),
            }
        }
        key.secret == kept.secret_key
    }
}

/// Whoever sets a server's environment is its operator, so the key keeps its rights.
#[boxed]
async fn replace_secret(catalog: &Catalog, key: &AccessKey, secret: &str) -> Result<(), Failure> {
    let keep = |terms: &mut KeyTerms| terms.is_operator = key.terms.is_operator;
    catalog
        .edit_key(key, Some(secret), None, &keep)
        .await
        .map_err(Failure::failed)?;
    catalog.audit_log().record(&AuditEvent {
        by: "environment",
        account: ROOT_ACCOUNT,
        action: "RotateAccessKey",
        what: &key.id,
        ..AuditEvent::default()
    });
    tracing::warn!(access_key = %key.id, "the first access key now has the new secret from the environment");
    while let Err(error) = catalog.settle_keys().await {
        report::error(&error);
        sleep(LOOK_EVERY).await;
    }
    Ok(())
}

/// A file that the operator has taken away stays away.
fn store(folder: &Path, secret: &str) -> Result<(), Failure> {
    let Some(mut key) = root_key(folder)? else {
        return Ok(());
    };
    (key.secret_key, key.is_given) = (secret.to_owned(), true);
    write_json(&root_key_path(folder), &key, Secrecy::Secret)
}

fn remember(folder: &Path, secret: &str) -> Result<(), Failure> {
    let (hashes, hash) = (former(folder)?, hash(secret));
    if hashes.contains(&hash) {
        return Ok(());
    }
    let text = format!("{hashes}{hash}\n");
    file::write_durably(&folder.join(FORMER_FILE), text.as_bytes(), Secrecy::Secret)
        .map_err(Failure::failed)
}

fn former(folder: &Path) -> Result<String, Failure> {
    let bytes = file::read(&folder.join(FORMER_FILE)).map_err(Failure::failed)?;
    Ok(String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned())
}

/// Releases differ in whether they keep the quotes around a password.
fn hash(secret: &str) -> String {
    hex::encode(ringfort_admin_server::hash_token(unquote(secret)))
}
