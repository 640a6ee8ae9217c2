//! Takes and updates the register that holds a shared job's lease and cursor. Each write is a compare-and-set.

use crate::Catalog;
use crate::error::CatalogError;
use crate::record::Record;
use crate::registers::RegisterValue;
use ringfort_jobs::{Interrupted, Lease, LeaseHolder};

/// The record of a shared job.
pub(crate) trait LeasedRecord: Record {
    fn lease_mut(&mut self) -> &mut Lease;
}

/// A job's record as this process last wrote it.
#[derive(Debug)]
pub struct JobClaim<R> {
    register: String,
    found: RegisterValue<R>,
    record: R,
}

impl<R> JobClaim<R> {
    /// The record.
    pub fn record(&self) -> &R {
        &self.record
    }
}

impl From<CatalogError> for Interrupted {
    fn from(error: CatalogError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl Catalog {
    /// Takes the lease, and writes the record that `prepare` makes of the stored one. `None`: it has found no work.
    pub(crate) async fn claim_job<R: LeasedRecord>(
        &self,
        register: String,
        holder: &LeaseHolder,
        prepare: impl FnOnce(Option<&R>) -> Option<R>,
    ) -> Result<Option<JobClaim<R>>, Interrupted> {
        let mut found: RegisterValue<R> = self.registers.read(&register).await?;
        let Some(mut record) = prepare(found.record.as_ref()) else {
            return Ok(None);
        };
        let stored = found.record.as_mut().map(|it| *it.lease_mut());
        *record.lease_mut() = holder.acquire(stored.unwrap_or_default())?;
        let mut claim = JobClaim {
            register,
            found,
            record: record.clone(),
        };
        self.save_job(&mut claim, record).await?;
        Ok(Some(claim))
    }

    /// Replaces the record, unless somebody else has changed it.
    pub(crate) async fn save_job<R: Record>(
        &self,
        claim: &mut JobClaim<R>,
        record: R,
    ) -> Result<(), Interrupted> {
        let written = self
            .registers
            .replace(&claim.register, &claim.found, record.clone())
            .await?;
        claim.found = written.ok_or(Interrupted::Superseded)?;
        claim.record = record;
        Ok(())
    }
}
