//! Finds the access key of a request, and keeps every gateway's cache of keys current.

use super::Catalog;
use super::access_keys::{register_name, to_key};
use super::error::CatalogError;
use super::key_cache::{ClockReading, HOLDS_FOR};
use super::model::key::AccessKey;
use super::record::{EpochRecord, KeyRecord};
use super::registers::{ATTEMPTS_MAX, Register, Update};
use super::site_key::SITE_KEY_ID;
use ringfort_jobs::report;
use ringfort_ring::ballot::Ballot;
use ringfort_wire::link::Pulse;
use ringfort_wire::task::boxed;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const EPOCH: &str = "epoch/access-keys";
/// Changes after a key without a user is created.
pub(super) const KEY_NAMES_EPOCH: &str = "epoch/key-names";
const PROBE: &str = "epoch/probe";

/// How often a gateway checks the keys' epoch.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The same while no request needs a key.
const LOOK_IDLE_EVERY: Duration = Duration::from_secs(15);

/// How long a revocation waits beyond [`HOLDS_FOR`], to allow for clock drift.
const REVOKE_MARGIN: Duration = Duration::from_millis(100);

impl Catalog {
    /// The access key with this id, if it can be used now.
    ///
    /// # Errors
    /// If a register could not be read; `Busy` if too many unknown keys are being looked up.
    pub async fn access_key(&self, id: &str) -> Result<Option<Arc<AccessKey>>, CatalogError> {
        let key = self.known_key(id).await?;
        let now_ms = self.coordinator.environment().now_ms();
        Ok(key.filter(|key| key.works_at(now_ms)))
    }

    /// The access key with this id. Uses the cache only while the last check of the keys' epoch is valid.
    ///
    /// # Errors
    /// If the register could not be read; `Busy` if too many unknown keys are being looked up.
    pub async fn known_key(&self, id: &str) -> Result<Option<Arc<AccessKey>>, CatalogError> {
        match self.cached_key(id) {
            Some(key) => Ok(Some(key)),
            None => self.read_key(id).await,
        }
    }

    fn cached_key(&self, id: &str) -> Option<Arc<AccessKey>> {
        let now = self.moment();
        let key = self.keys.get(id, now);
        key.filter(|key| !key.is_stale_at(now.wall_ms))
    }

    /// Reads an access key after a cache miss.
    #[boxed]
    async fn read_key(&self, id: &str) -> Result<Option<Arc<AccessKey>>, CatalogError> {
        let register = register_name(id).ok();
        if register.is_none() && id != SITE_KEY_ID {
            return Ok(None);
        }
        let _leave = match self.keys.has_met(id) {
            true => None,
            false => Some(self.strangers.turn().await?),
        };
        if self.keys.is_dormant(id) {
            self.look_at_keys().await?;
        }
        // An earlier request may have cached the same key meanwhile.
        if let Some(key) = self.cached_key(id) {
            return Ok(Some(key));
        }
        let turn = self.keys.turn();
        let key = match register {
            Some(register) => self.key_in(&register).await?,
            None => self.site_key().await?,
        };
        let key = key.map(Arc::new);
        match &key {
            Some(key) => self.keys.keep(turn, key),
            None => self.keys.forget(id),
        }
        Ok(key)
    }

    async fn key_in(&self, register: &str) -> Result<Option<AccessKey>, CatalogError> {
        let found: Register<KeyRecord> = self.registers.read(register).await?;
        let Some(record) = found.record else {
            return Ok(None);
        };
        // Like the key itself, its policies are read after the turn was taken.
        let mut key = to_key(self.unseal(register, record).await?)?;
        key.account_limit = self.account_rate_limit(&key.owner).await?;
        self.with_principal(key).await
    }

    /// Identifies the last change of a key, or of what decides its rights.
    pub(super) async fn keys_epoch(&self) -> Result<Option<Ballot>, CatalogError> {
        Ok(self.registers.read::<EpochRecord>(EPOCH).await?.version)
    }

    /// Checks the keys' epoch every half second while keys are in use, until shutdown.
    #[boxed]
    pub async fn watch_keys(&self, mut shutdown: watch::Receiver<bool>) {
        let pulse = Pulse::new(self.coordinator.environment().now_ms());
        while !*shutdown.borrow() {
            let (mut next, mut is_idle) = (pulse.wait(LOOK_EVERY), false);
            // A failed check proves nothing; cached keys expire on their own.
            if let Err(error) = self.look_at_keys().await {
                tracing::debug!(%error, "cannot read the epoch of the access keys");
                report::error(error);
            } else if self.keys.rest_if_unused(Instant::now()) {
                (next, is_idle) = (pulse.wait(LOOK_IDLE_EVERY), true);
            }
            report::pass_finished();
            tokio::select! {
                _ = shutdown.wait_for(|is_over| *is_over) => return,
                () = next => {}
                () = self.keys.wanted.notified(), if is_idle => {}
            }
        }
    }

    /// Changes when this process has changed a key, or has noticed that another did.
    pub fn key_changes(&self) -> watch::Receiver<()> {
        self.keys.subscribe()
    }

    async fn look_at_keys(&self) -> Result<(), CatalogError> {
        let began = self.moment();
        self.keys.looked(began, self.keys_epoch().await?);
        Ok(())
    }

    /// Makes every gateway reload its keys within a second.
    ///
    /// # Errors
    /// If the keys' epoch could not be raised.
    #[boxed]
    pub async fn forget_keys(&self) -> Result<(), CatalogError> {
        let raise = self.raise_epoch(KEY_NAMES_EPOCH);
        self.raise_keys_epoch().await?;
        self.key_names_raise.run(|_| false, raise).await
    }

    /// Tells the gateways of a key that has just been stored. This cannot fail: the key already works everywhere, because no
    /// gateway caches that a key is missing. A client that got an error would create a second key, and nobody would hold this one.
    pub(super) async fn announce_key(&self, key: AccessKey) -> AccessKey {
        let raised = match key.terms.user {
            Some(_) => self.raise_keys_epoch().await,
            None => self.forget_keys().await,
        };
        if let Err(error) = raised {
            tracing::warn!(%error, "created an access key, but cannot raise the keys' epoch");
            // By then, every index that lacks the key's name has expired.
            tokio::time::sleep(REVOKE_MARGIN + HOLDS_FOR).await;
        }
        key
    }

    /// Reads a register that nothing depends on, or writes it.
    ///
    /// # Errors
    /// If that fails.
    #[boxed]
    pub async fn probe(&self, writes: bool) -> Result<(), CatalogError> {
        let write = |found: Option<EpochRecord>| Ok(Update::Set(found.unwrap_or_default(), ()));
        match writes {
            true => self.registers.update(PROBE, write).await,
            false => self.registers.read::<EpochRecord>(PROBE).await.map(drop),
        }
    }

    async fn raise_keys_epoch(&self) -> Result<(), CatalogError> {
        self.keys.start_over();
        let raise = self.raise_epoch(EPOCH);
        self.keys_raise.run(|_| false, raise).await
    }

    /// Returns once an epoch has a version that it did not have when the call began. It does not matter who wrote that version,
    /// so callers never compete.
    #[boxed]
    async fn raise_epoch(&self, name: &str) -> Result<(), CatalogError> {
        let before = self.registers.read::<EpochRecord>(name).await?;
        let mut next = before.record.clone().unwrap_or_default();
        next.epoch = next.epoch.wrapping_add(1);
        for _ in 0..ATTEMPTS_MAX {
            let swapped = before.swap(Some(&next)).await;
            // A write can lose although nobody has won, so only a read proves that a rival has succeeded.
            if swapped == Ok(true)
                || self.registers.read::<EpochRecord>(name).await?.version != before.version
            {
                return Ok(());
            }
            swapped?;
        }
        Err(CatalogError::Busy)
    }

    pub(super) fn moment(&self) -> ClockReading {
        ClockReading {
            steady: Instant::now(),
            wall_ms: self.coordinator.environment().now_ms(),
        }
    }

    /// Makes every gateway reload its keys and all that decides their rights. Returns once no gateway uses the old ones.
    #[boxed]
    pub async fn settle_keys(&self) -> Result<(), CatalogError> {
        let raised = self.raise_keys_epoch().await;
        raised.map_err(CatalogError::after_write)?;
        tokio::time::sleep(HOLDS_FOR + REVOKE_MARGIN).await;
        Ok(())
    }
}
