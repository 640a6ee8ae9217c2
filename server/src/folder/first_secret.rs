//! Keeps the first key's secret in step between the catalog, `root-key.json` and the environment.
//!
//! The catalog decides, and the file follows it. A new secret in the environment replaces the catalog's, as in MinIO. But an
//! environment that nobody has updated must not undo a rotation, so a start applies only a secret that the store does not know.
//! The folder remembers the hashes of rotated secrets too, including those from before the catalog did.

use super::first_key::{self, ROOT_ACCOUNT};
use super::{RootKey, root_key, root_key_path, write_json};
use crate::failure::Failure;
use crate::input::text::unquote;
use crate::secrets::{self, GivenKeys};
use ringfort_catalog::audit::AuditEvent;
use ringfort_catalog::{AccessKey, Catalog, CatalogError, KeyTerms, OfferedSecret};
use ringfort_control::file::{self, Secrecy};
use ringfort_gateway::Gateway;
use ringfort_jobs::report::{self, STALE_SECRET_JOB};
use ringfort_wire::blocking::{spawn_blocking, wait_in_place};
use ringfort_wire::link::Pulse;
use ringfort_wire::task::boxed;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The hashes, one in each line.
pub(crate) const FORMER_FILE: &str = "root-key.former";
/// Names the variables as a source of secrets.
const SOURCE: &str = "RINGFORT_SECRET_KEY or MINIO_ROOT_PASSWORD";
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
    /// Whether this process may replace the secret. The others only report that it differs.
    pub(crate) may_replace: bool,
    /// Whether this source has always replaced the secret. Then a current `root-key.json` proves that an unknown one is new.
    pub(crate) was_followed: bool,
    /// Whether the process serves S3, and so caches keys.
    pub(crate) has_cache: bool,
}

impl FirstSecret {
    /// For a node or a gateway. Only the node that has created the key may replace its secret. A mistake in the environment must
    /// not stop the process.
    pub(crate) fn of_member(folder: &Path, has_cache: bool) -> Self {
        let read = secrets::root_keys(&secrets::environment)
            .and_then(|given| Ok((given, first_key::is_made(folder)?)))
            .inspect_err(|failure| tracing::error!(%failure, "cannot read the first key's secret from the environment"));
        let (given, may_replace) = read.unwrap_or_default();
        Self {
            folder: folder.to_owned(),
            given,
            may_replace,
            was_followed: false,
            has_cache,
        }
    }

    /// Starts the job. Waits a while if the environment may change the secret.
    #[boxed]
    pub(crate) async fn start(self, gateway: &Gateway, stops: &watch::Receiver<bool>) {
        let catalog = gateway.catalog().for_start();
        // With an external master key, no new secret reaches the disks.
        let kept = root_key(&self.folder).map(|it| it.filter(|_| !catalog.kms().is_external()));
        let kept = match kept {
            Ok(None) if self.given.is_none() => return,
            Ok(kept) => kept,
            Err(failure) => return tracing::warn!(%failure, "cannot read the first access key"),
        };
        let is_kept = |given: &GivenKeys| {
            kept.as_ref()
                .is_some_and(|it| it.secret_key == given.secret_key)
        };
        let waits = self.may_replace
            && self.has_cache
            && self.given.as_ref().is_some_and(|it| !is_kept(it));
        let (jobs, until) = (
            gateway.coordinator().jobs().for_subject(SOURCE.to_owned()),
            stops.clone(),
        );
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
            let (jobs, until) = (jobs.clone(), until.clone());
            async move {
                let refused = loop {
                    match this.take_given(&catalog, &mut kept).await {
                        Ok(refused) => break refused,
                        Err(failure) => report::error(&failure),
                    }
                    report::pass_finished();
                    sleep(LOOK_EVERY).await;
                };
                if let Some(refused) = refused {
                    let catalog = catalog.clone();
                    let job = move || report_refused(catalog.clone(), refused.clone());
                    jobs.spawn(STALE_SECRET_JOB, &until, job);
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

    /// Gives the key the environment's secret if that is a new one. Returns the offer if it is refused.
    #[boxed]
    async fn take_given(
        &self,
        catalog: &Catalog,
        kept: &mut Option<RootKey>,
    ) -> Result<Option<OfferedSecret>, Failure> {
        let Some(given) = &self.given else {
            return Ok(None);
        };
        let secret = &given.secret_key;
        let mut offer = OfferedSecret {
            key_id: given.access_key.clone(),
            secret: secret.clone(),
            is_current: false,
        };
        let key = match catalog.known_key(&offer.key_id).await {
            Err(error) if error.is_secret_lost() => None,
            found => found.map_err(Failure::failed)?,
        };
        let Some(key) = key.filter(|it| it.owner == ROOT_ACCOUNT) else {
            return Ok(self.may_replace.then_some(offer));
        };
        offer.is_current = unquote(&key.secret) == unquote(secret);
        if !self.may_replace {
            return Ok((!offer.is_current).then_some(offer));
        }

        // A file that lacks the current secret has missed changes, so the offered secret may be one that was used and replaced.
        let is_file_current = kept.as_ref().is_some_and(|it| it.secret_key == key.secret);
        let offers = std::slice::from_ref(&offer);
        let refused = catalog.refused_secrets(SOURCE, offers, self.was_followed && is_file_current);
        let is_refused = !refused.await.map_err(Failure::failed)?.is_empty();
        if offer.is_current {
            // A folder that has not noted the key's id cannot refuse another one. A full disk leaves that to a later start.
            if wait_in_place(|| first_key::id(&self.folder))?.is_none()
                && let Err(failure) = wait_in_place(|| first_key::write_mark(&self.folder, &key.id))
            {
                tracing::warn!(%failure, "cannot note the first access key's id");
            }
            return Ok(None);
        }
        if is_refused || wait_in_place(|| former(&self.folder))?.contains(&hash(secret)) {
            return Ok(Some(offer));
        }
        replace_secret(catalog, &key, secret).await?;
        if let Some(kept) = kept {
            wait_in_place(|| follow_file(&self.folder, &kept.secret_key, secret))?;
            kept.secret_key.clone_from(secret);
        }
        Ok(None)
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
        if key.secret != kept.secret_key {
            let (folder, old, new) = (
                self.folder.clone(),
                kept.secret_key.clone(),
                key.secret.clone(),
            );
            let written = spawn_blocking(move || follow_file(&folder, &old, &new));
            match written.await.map_err(Failure::failed).and_then(|it| it) {
                Ok(()) => kept.secret_key.clone_from(&key.secret),
                Err(failure) => report::error(&failure),
            }
        }
        key.secret == kept.secret_key
    }
}

/// The job that names the key for as long as it lacks the refused secret.
async fn report_refused(catalog: Catalog, refused: OfferedSecret) {
    let id = &refused.key_id;
    let why = format!(
        "A start has not applied its secret for the key {id}, which may have been replaced, disabled or deleted. If the store is right, \
         correct or unset {SOURCE}, and restart. If the variable is right, run `ringfort key rotate {id} --secret-key-file FILE`. If the \
         key is gone, run `ringfort key create --role admin --access-key {id} --secret-key-file FILE`",
    );
    let look = || async {
        let key = match catalog.known_key(id).await {
            Err(error) if error.is_secret_lost() => None,
            found => found?,
        };
        let is_stale = key.is_none_or(|it| it.secret != refused.secret);
        Ok::<_, CatalogError>(is_stale.then(|| why.clone()))
    };
    catalog.report_objection(&|| Box::pin(look())).await;
}

/// Replaces the key's secret. The key keeps its rights, because only an operator can set the server's environment.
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

/// Replaces the `old` secret in the file. A file that the operator has taken away stays away.
fn follow_file(folder: &Path, old: &str, secret: &str) -> Result<(), Failure> {
    remember(folder, old)?;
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
