//! The store's record of its [`Protections`] (docs/internals/design/protections.md).
//!
//! A process records the settings that it states before it first relies on the record. Other processes follow within a second,
//! because the record is cached like an access key. A store in which no start has stated anything has no record.

use crate::audit::AuditEvent;
use crate::record::Stored;
use crate::registers::Update;
use crate::{
    CacheGeneration, CachedPoll, Catalog, CatalogError, Protections, ProviderSettings,
    ROOT_ACCOUNT, SingleFlight,
};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use ringfort_jobs::report;
use ringfort_kms::KeyName;
use ringfort_s3::encryption::ManagedEncryption;
use ringfort_wire::link::Pulse;
use ringfort_wire::locks::RwLock;
use ringfort_wire::task::boxed;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::sleep;

pub(super) const REGISTER: &str = "store/protections";

/// The shortest pause between two looks of [`Catalog::report_objection`].
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(500);
/// The longest. A change of keys or protections that this process makes or notices ends it.
const LOOK_EVERY: Duration = Duration::from_secs(30);

#[cfg(test)]
ringfort_pins::pin!("catalog-protections", types: [Protections]);

/// Finds the changes between the stored settings and others.
type Decide = fn(&Protections, &Protections) -> Protections;

/// What a process knows about the protections.
#[derive(Default)]
pub(super) struct KnownProtections {
    /// What its own settings state.
    given: Protections,
    /// Succeeds once.
    recording: SingleFlight<Result<(), CatalogError>>,
    /// Set from before a write until the other processes have been told of it.
    is_unannounced: AtomicBool,
    cached: RwLock<Option<(Arc<Protections>, CacheGeneration)>>,
    has_read: AtomicBool,
    /// The stated region, or else the first stored one. Clients sign for it, so it does not change while the process runs.
    region: OnceLock<String>,
}

impl Catalog {
    /// Gives a new catalog the protections that its process's settings state.
    #[must_use]
    pub fn stating(mut self, given: Protections) -> Self {
        let region = given.get(Protections::REGION).map(str::to_owned);
        self.protections = Arc::new(KnownProtections {
            region: region.map_or_else(OnceLock::new, OnceLock::from),
            given,
            ..KnownProtections::default()
        });
        self
    }

    /// The region of signatures and new buckets, as far as this process knows it.
    pub fn region(&self) -> &str {
        self.protections
            .region
            .get()
            .map_or(&self.default_region, String::as_str)
    }

    /// The region that the process states or the store has recorded, if there is one. Only the first call may have to read.
    ///
    /// # Errors
    /// If the record could not be read. A lost record does not count, so that clients can still read their objects.
    pub async fn recorded_region(&self) -> Result<Option<&str>, CatalogError> {
        let known = &self.protections;
        if known.region.get().is_none() && !known.has_read.load(Ordering::Acquire) {
            crate::registers::unless_lost(self.stored_protections().await)?;
            known.has_read.store(true, Ordering::Release);
        }
        Ok(known.region.get().map(String::as_str))
    }

    /// The encryption of new objects for which neither the request nor the bucket names any. A process that states one never
    /// stores plaintext, even if a later start has turned it off for the store.
    ///
    /// # Errors
    /// As [`Catalog::protections`].
    pub async fn default_encryption(&self) -> Result<Option<ManagedEncryption>, CatalogError> {
        let name = Protections::DEFAULT_ENCRYPTION;
        let stored = self.protections().await?;
        let text = stored.get(name).or(self.protections.given.get(name));
        text.map(parse_encryption).transpose()
    }

    /// Whether the default encryption was taken from the paired site, and this process states none of its own.
    ///
    /// # Errors
    /// As [`Catalog::protections`].
    #[boxed]
    pub async fn has_copied_encryption(&self) -> Result<bool, CatalogError> {
        let (name, stored) = (Protections::DEFAULT_ENCRYPTION, self.protections().await?);
        let copied = stored.get(Protections::COPIED_ENCRYPTION);
        let is_stated = self.protections.given.get(name).is_some();
        Ok(!is_stated && copied.is_some() && copied == stored.get(name))
    }

    /// Records the default encryption of the paired site, unless this store or this process has a setting, even `none`. It does so
    /// even without the key, because uploads must fail rather than be stored as plaintext.
    ///
    /// # Errors
    /// If the record could not be changed, or the key of a default that was taken cannot be used here.
    #[boxed]
    pub async fn take_default_encryption(
        &self,
        by: &str,
        leader: &Protections,
    ) -> Result<(), CatalogError> {
        let (name, stored) = (Protections::DEFAULT_ENCRYPTION, self.protections().await?);
        let is_own = stored.0.contains_key(name) || self.protections.given.0.contains_key(name);
        let Some(text) = leader.get(name) else {
            return Ok(());
        };
        let encryption = parse_encryption(text)?;
        if !is_own {
            let mut taken = Protections::default();
            taken.set(name, text);
            taken.set(Protections::COPIED_ENCRYPTION, text);
            self.change_protections(by, &taken, Protections::gaps_filled_by)
                .await?;
        } else if stored.get(Protections::COPIED_ENCRYPTION) != Some(text) {
            return Ok(());
        }
        self.check_named_key(&encryption).await
    }

    /// Checks the KMS key that an encryption names, if it names one.
    ///
    /// # Errors
    /// If this process cannot get it.
    #[boxed]
    pub async fn check_named_key(
        &self,
        encryption: &ManagedEncryption,
    ) -> Result<(), CatalogError> {
        if let Some(id) = &encryption.key_id {
            let name = KeyName::from_key_id(id).map_err(CatalogError::Kms)?;
            self.kms().current(&name).await.map_err(CatalogError::Kms)?;
        }
        Ok(())
    }

    /// Whether this process states every stored setting of a provider. Otherwise it must not act on that provider's word.
    ///
    /// # Errors
    /// As [`Catalog::protections`].
    #[boxed]
    pub async fn has_settings_of(&self, provider: ProviderSettings) -> Result<bool, CatalogError> {
        let stored = self.protections().await?;
        Ok(stored
            .missing_from(&self.protections.given, provider)
            .is_none())
    }

    /// The stored protections, which include what this process has stated.
    ///
    /// # Errors
    /// If the record could not be read, or the process's own settings could not be recorded.
    pub async fn protections(&self) -> Result<Arc<Protections>, CatalogError> {
        let cached = self.protections.cached.read().clone();
        match cached.filter(|(_, turn)| self.still_holds(*turn)) {
            Some((stored, _)) => Ok(stored),
            None => self.refresh_protections().await,
        }
    }

    #[boxed]
    async fn refresh_protections(&self) -> Result<Arc<Protections>, CatalogError> {
        let known = &self.protections;
        if !known.given.0.is_empty() {
            let record = self.change_protections("start", &known.given, Protections::changes_by);
            known.recording.run(|last| last.is_ok(), record).await?;
        }
        let turn = self.turn();
        let stored = Arc::new(self.stored_protections().await?);
        *known.cached.write() = Some((Arc::clone(&stored), turn));
        Ok(stored)
    }

    /// Reads the record.
    ///
    /// # Errors
    /// If it could not be read.
    #[boxed]
    pub async fn stored_protections(&self) -> Result<Protections, CatalogError> {
        let found = self.registers.read::<Stored<Protections>>(REGISTER).await?;
        let stored = found.value().cloned().unwrap_or_default();
        if let Some(region) = stored.get(Protections::REGION) {
            self.protections.region.get_or_init(|| region.to_owned());
        }
        self.protections.has_read.store(true, Ordering::Release);
        Ok(stored)
    }

    /// Adds the protections of a backup, where this store has recorded nothing else. The region is left out, because this
    /// store's clients already use one.
    ///
    /// # Errors
    /// If the record could not be changed.
    #[boxed]
    pub async fn load_saved_protections(&self, mut saved: Protections) -> Result<(), CatalogError> {
        saved.0.remove(Protections::REGION);
        self.change_protections("backup", &saved, Protections::gaps_filled_by)
            .await
    }

    /// Records the attribute with the ids of a directory's people, unless the store has one.
    ///
    /// # Errors
    /// If the record could not be read or changed.
    #[boxed]
    pub async fn learn_id_attribute(&self, attribute: &str) -> Result<(), CatalogError> {
        let mut learnt = Protections::default();
        learnt.set(Protections::LDAP_ID_ATTRIBUTE, attribute);
        let decide: Decide = |stored, learnt| match stored.get(Protections::LDAP_ID_ATTRIBUTE) {
            Some(_) => Protections::default(),
            None => learnt.clone(),
        };
        self.change_protections("ldap", &learnt, decide).await
    }

    /// Stores and audits the changes that `decide` finds between the stored settings and `given`.
    #[boxed]
    pub(super) async fn change_protections(
        &self,
        by: &str,
        given: &Protections,
        decide: Decide,
    ) -> Result<(), CatalogError> {
        let is_unannounced = &self.protections.is_unannounced;
        let tried = Mutex::new(Protections::default());
        let update = |found: Option<Stored<Protections>>| {
            let mut record = found.unwrap_or_default();
            let changes = decide(&record.value, given);
            if changes.0.is_empty() {
                return Ok::<_, CatalogError>(Update::Keep(()));
            }
            is_unannounced.store(true, Ordering::Relaxed);
            record.value.0.extend(changes.0.clone());
            *tried.lock() = changes;
            Ok(Update::Set(record, ()))
        };
        let written = self.registers.update(REGISTER, update).await;

        // A write that has failed may still have happened, and a retry would then find nothing to audit.
        for (what, value) in &tried.into_inner().0 {
            self.audit_log.record(&AuditEvent {
                by,
                account: ROOT_ACCOUNT,
                action: "SetProtection",
                what,
                value,
                code: if written.is_ok() { "" } else { "Failed" },
                ..AuditEvent::default()
            });
        }
        written?;
        if is_unannounced.load(Ordering::Relaxed) {
            self.forget_keys().await?;
            is_unannounced.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    /// The job that records this process's settings, and reports how they conflict with the store's. Never returns.
    #[boxed]
    pub async fn keep_protections(&self, serves_s3: bool) {
        let poll = CachedPoll::default();
        let compare = || async {
            // A record that was lost is written again. Reading it also finds a change whose writer died before announcing it.
            let (given, stored) = (&self.protections.given, self.refresh_protections().await?);
            if !stored.gaps_filled_by(given).0.is_empty() {
                self.change_protections("start", given, Protections::gaps_filled_by)
                    .await?;
            }
            Ok(stored.conflict(given, self.region(), serves_s3))
        };
        self.report_objection::<CatalogError>(&|| Box::pin(poll.get(self, compare())))
            .await;
    }

    /// Shows what `look` objects to as the error of the current job, where `doctor` finds it. Never returns.
    pub async fn report_objection<'a, E: std::fmt::Display>(
        &self,
        look: &(dyn Fn() -> BoxFuture<'a, Result<Option<String>, E>> + Sync),
    ) {
        let pulse = Pulse::new(self.coordinator.environment().now_ms());
        let mut changes = self.key_changes();
        let (mut objection, mut retry) = (None, LOOK_AGAIN_AFTER);
        loop {
            changes.mark_unchanged();
            let pause = match look().await {
                Ok(found) => {
                    if let Some(why) = found.as_ref().filter(|_| found != objection) {
                        tracing::warn!("{why}");
                    }
                    (objection, retry) = (found, LOOK_AGAIN_AFTER);
                    LOOK_EVERY
                }
                // Other jobs report an outage, and the damage log a lost record. The last objection stands meanwhile.
                Err(error) => {
                    tracing::debug!(%error, "cannot compare this process's settings with the store");
                    retry = LOOK_EVERY.min(retry * 2);
                    retry
                }
            };
            objection.iter().for_each(report::error);
            report::pass_finished();
            tokio::select! {
                biased;
                Ok(()) = changes.changed() => sleep(LOOK_AGAIN_AFTER).await,
                () = pulse.wait(pause) => {}
            }
        }
    }
}

fn parse_encryption(text: &str) -> Result<ManagedEncryption, CatalogError> {
    let refuse = |why| CatalogError::Invalid(format!("the store's --default-encryption: {why}"));
    text.parse().map_err(refuse)
}

#[allow(clippy::unwrap_used, reason = "test code")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::BackupEntry;
    use crate::testing::OneNode;

    fn started(node: &OneNode, settings: &[(&str, &str)]) -> Catalog {
        let mut given = Protections::default();
        for (name, value) in settings {
            given.set(name, value);
        }
        node.catalog().stating(given)
    }

    async fn encrypts(catalog: &Catalog) -> bool {
        catalog.default_encryption().await.unwrap().is_some()
    }

    const ON: (&str, &str) = (Protections::DEFAULT_ENCRYPTION, "AES256");
    const OFF: (&str, &str) = (Protections::DEFAULT_ENCRYPTION, Protections::OFF);

    #[tokio::test(start_paused = true)]
    async fn only_an_explicit_value_turns_encryption_off_and_that_is_audited() {
        let node = OneNode::default();
        assert!(!encrypts(&started(&node, &[OFF])).await);
        assert_eq!(node.count("Accept"), 0);
        let first = started(&node, &[ON, (Protections::REGION, "eu")]);
        assert!(encrypts(&first).await);
        let bare = started(&node, &[]);
        assert_eq!(bare.recorded_region().await, Ok(Some("eu")));
        assert!(encrypts(&bare).await);

        let last = started(&node, &[OFF]);
        assert!(!encrypts(&last).await && !encrypts(&bare).await);
        assert!(encrypts(&first).await);
        let audited = last.audit_log().list(None, u64::MAX).entries;
        let audited = Vec::from_iter(audited.iter().map(|it| (&*it.what, &*it.value)));
        assert_eq!(audited, [OFF]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_record_stops_uploads_but_not_signatures() {
        let node = OneNode::default();
        encrypts(&started(&node, &[ON])).await;
        node.lose(REGISTER);
        let bare = started(&node, &[]);
        assert!(bare.default_encryption().await.is_err());
        assert_eq!(bare.recorded_region().await, Ok(None));
    }

    #[tokio::test(start_paused = true)]
    async fn a_backup_brings_its_protections_but_not_its_region() {
        let saved = started(&OneNode::default(), &[ON, (Protections::REGION, "eu")]);
        encrypts(&saved).await;
        let (registers, _) = saved.save_registers(None, 100).await.unwrap();
        let new = OneNode::default().catalog();
        for (name, _, value) in registers {
            if let Ok(BackupEntry::Protections(saved)) = BackupEntry::read(&name, &value) {
                new.load_saved_protections(saved).await.unwrap();
            }
        }
        assert!(encrypts(&new).await);
        assert_eq!(new.region(), "us-east-1");
    }
}
