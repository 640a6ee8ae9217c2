//! The hidden bucket in which tiers keep their registers: one for each body, and their queues
//! (docs/internals/design/tiers.md). The object layer defines the names and contents. Backups leave it out.

use crate::record::{Stored, StoredValue};
use crate::registers::Register;
use crate::{Catalog, CatalogError};
use ringfort_coordinator::BucketRef;
use ringfort_ring::id::Generation;
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;

/// Its generation is never raised, so garbage collection never takes it for a removed bucket.
pub(crate) const LEDGER: BucketRef = BucketRef {
    id: BucketId::TIER_LEDGER,
    generation: Generation(0),
    shard_count: 16,
    ..BucketRef::SYSTEM
};

#[cfg(test)]
ringfort_pins::pin!("tier-envelope", types: [Stored<()>]);

/// A register of the ledger.
pub type LedgerRegister<T> = Register<Stored<T>>;

impl Catalog {
    /// Reads a register of the ledger, linearizably.
    ///
    /// # Errors
    /// If it could not be read.
    pub async fn ledger_register<T: StoredValue>(
        &self,
        name: String,
    ) -> Result<LedgerRegister<T>, CatalogError> {
        self.registers.in_bucket(LEDGER).read(&name).await
    }

    /// One page of the ledger's names with a prefix, in byte order, and whether more follow.
    ///
    /// # Errors
    /// If they could not be listed.
    #[boxed]
    pub async fn ledger_names(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<String>, bool), CatalogError> {
        let registers = self.registers.in_bucket(LEDGER);
        registers.names(prefix, after, limit).await
    }
}
