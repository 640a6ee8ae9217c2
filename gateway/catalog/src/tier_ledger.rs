//! The hidden bucket in which tiers keep their registers: one for each body, and their queues (DESIGN 4.27). The object layer
//! defines the names and contents. Backups leave it out.

use crate::record::Record;
use crate::registers::{CasOutcome, RegisterValue, Registers};
use crate::{Catalog, CatalogError};
use ringfort_coordinator::BucketRef;
use ringfort_ring::id::Generation;
use ringfort_types::extensions::Extension;
use ringfort_types::id::BucketId;
use ringfort_types::manifest::Extensions;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Its generation is never raised, so garbage collection never takes it for a removed bucket.
const LEDGER: BucketRef = BucketRef {
    id: BucketId::TIER_LEDGER,
    generation: Generation(0),
    shard_count: 16,
    partition: None,
    latest_snapshot: None,
};

/// A value in the ledger.
pub trait LedgerRecord: Serialize + DeserializeOwned + Clone + PartialEq + Send + Sync {}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Stored<T> {
    value: T,
    extensions: Extensions,
}

#[cfg(test)]
ringfort_pins::pin!("tier-envelope", types: [Stored<()>]);

impl<T: LedgerRecord> Record for Stored<T> {
    fn extensions(&self) -> &Extensions {
        &self.extensions
    }
}

/// A register of the ledger, as this process last read or wrote it.
pub struct LedgerRegister<T> {
    registers: Registers,
    name: String,
    found: RegisterValue<Stored<T>>,
}

impl Catalog {
    /// Reads a register of the ledger, linearizably.
    ///
    /// # Errors
    /// If it could not be read.
    pub async fn ledger_register<T: LedgerRecord>(
        &self,
        name: String,
    ) -> Result<LedgerRegister<T>, CatalogError> {
        let registers = self.registers.in_bucket(LEDGER);
        let found = registers.read(&name).await?;
        Ok(LedgerRegister {
            registers,
            name,
            found,
        })
    }

    /// One page of the ledger's names with a prefix, in byte order, and whether more follow.
    ///
    /// # Errors
    /// If they could not be listed.
    pub async fn ledger_names(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<String>, bool), CatalogError> {
        let registers = self.registers.in_bucket(LEDGER);
        registers.complete_page(prefix, after, limit).await
    }
}

impl<T: LedgerRecord> LedgerRegister<T> {
    /// Its value, if it has one.
    #[must_use]
    pub fn value(&self) -> Option<&T> {
        self.found.record.as_ref().map(|stored| &stored.value)
    }

    /// An extension beside its value. One that cannot be decoded counts as absent.
    #[must_use]
    pub fn extension<E: DeserializeOwned>(&self, key: Extension<E>) -> Option<E> {
        self.found.record.as_ref()?.extensions.get(key).ok()?
    }

    /// Like `set`, and replaces an extension in the same write.
    ///
    /// # Errors
    /// If it could not be written.
    pub async fn set_with<E: Serialize>(
        &mut self,
        value: T,
        key: Extension<E>,
        extension: E,
    ) -> Result<bool, CatalogError> {
        let mut stored = self.with_value(value);
        stored.extensions.set(key, Some(&extension));
        self.set_in(self.registers.clone(), stored).await
    }

    /// Replaces the value. Returns `false`, and writes nothing, if somebody else has changed it.
    ///
    /// # Errors
    /// If it could not be written.
    pub async fn set(&mut self, value: T) -> Result<bool, CatalogError> {
        self.set_in(self.registers.clone(), self.with_value(value))
            .await
    }

    /// Like `set`, but does not use the reserve of full disks.
    ///
    /// # Errors
    /// Also `Full`.
    pub async fn set_outside_reserve(&mut self, value: T) -> Result<bool, CatalogError> {
        self.set_in(self.registers.outside_reserve(), self.with_value(value))
            .await
    }

    fn with_value(&self, value: T) -> Stored<T> {
        let before = self.found.record.as_ref();
        Stored {
            value,
            extensions: before.map(|it| it.extensions.clone()).unwrap_or_default(),
        }
    }

    async fn set_in(
        &mut self,
        registers: Registers,
        stored: Stored<T>,
    ) -> Result<bool, CatalogError> {
        let written = registers.replace(&self.name, &self.found, stored).await?;
        Ok(written.map(|found| self.found = found).is_some())
    }

    /// Removes the value. Returns `false`, and writes nothing, if somebody else has changed it.
    ///
    /// # Errors
    /// If it could not be written.
    pub async fn remove(self) -> Result<bool, CatalogError> {
        let swapped = self.registers.swap(&self.name, &self.found, None).await?;
        Ok(swapped == CasOutcome::Done)
    }
}
