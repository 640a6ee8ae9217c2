//! Takes and updates the register that holds a shared job's lease and cursor. Each write is a compare-and-set.

use crate::Catalog;
use crate::error::CatalogError;
use crate::record::Record;
use crate::registers::{CasOutcome, RegisterValue};
use ringfort_jobs::Interrupted;

const NAMES_PER_PAGE: usize = 1000;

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
    /// Writes the record that `claim` makes of the stored one. `None`: it declined, or another process was quicker.
    pub(crate) async fn claim_job<R: Record>(
        &self,
        register: String,
        claim: impl FnOnce(Option<&R>) -> Option<R>,
    ) -> Result<Option<JobClaim<R>>, CatalogError> {
        let found: RegisterValue<R> = self.registers.read(&register).await?;
        match claim(found.record.as_ref()) {
            Some(record) => self.write_job(register, &found, record).await,
            None => Ok(None),
        }
    }

    /// Replaces the record, unless somebody else has changed it.
    pub(crate) async fn save_job<R: Record>(
        &self,
        claim: &mut JobClaim<R>,
        record: R,
    ) -> Result<(), Interrupted> {
        let written = self
            .write_job(claim.register.clone(), &claim.found, record)
            .await?;
        *claim = written.ok_or(Interrupted::Superseded)?;
        Ok(())
    }

    /// The registers of one kind of job.
    pub(crate) async fn job_registers(&self, prefix: &str) -> Result<Vec<String>, CatalogError> {
        let mut all: Vec<String> = Vec::new();
        loop {
            let after = all.last().map(String::as_str);
            let (names, is_truncated) = self.registers.names(prefix, after, NAMES_PER_PAGE).await?;
            let is_last = !is_truncated || names.is_empty();
            all.extend(names);
            if is_last {
                return Ok(all);
            }
        }
    }

    async fn write_job<R: Record>(
        &self,
        register: String,
        found: &RegisterValue<R>,
        record: R,
    ) -> Result<Option<JobClaim<R>>, CatalogError> {
        if self.registers.swap(&register, found, Some(&record)).await? == CasOutcome::Changed {
            return Ok(None);
        }
        let found: RegisterValue<R> = self.registers.read(&register).await?;
        Ok(
            (found.record.as_ref() == Some(&record)).then_some(JobClaim {
                register,
                found,
                record,
            }),
        )
    }
}
