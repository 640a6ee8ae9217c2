//! The hidden bucket in which tiers keep their registers: one for each body, and their queues (DESIGN 4.27). The object layer
//! defines the names and contents. Backups leave it out.

use crate::record::Record;
use crate::registers::{CasOutcome, RegisterValue, Registers};
use crate::{Catalog, CatalogError};
use ringfort_coordinator::BucketRef;
use ringfort_ring::id::Generation;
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

    /// Replaces the value. Returns `false`, and writes nothing, if somebody else has changed it.
    ///
    /// # Errors
    /// If it could not be written.
    pub async fn set(&mut self, value: T) -> Result<bool, CatalogError> {
        self.set_in(self.registers.clone(), value).await
    }

    /// Like `set`, but does not use the reserve of full disks.
    ///
    /// # Errors
    /// Also `Full`.
    pub async fn set_outside_reserve(&mut self, value: T) -> Result<bool, CatalogError> {
        self.set_in(self.registers.outside_reserve(), value).await
    }

    async fn set_in(&mut self, registers: Registers, value: T) -> Result<bool, CatalogError> {
        let before = self.found.record.as_ref();
        let stored = Stored {
            value,
            extensions: before.map(|it| it.extensions.clone()).unwrap_or_default(),
        };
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
