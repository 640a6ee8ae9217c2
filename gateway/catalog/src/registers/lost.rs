//! Records that no replica can read (docs/internals/design/lost-rows.md).

use super::Registers;
use crate::leading_slash::{self, SlashRecord};
use crate::record::{self, EpochRecord, Stored};
use crate::{Catalog, CatalogError, directory_check, known_secrets, tier_ledger};
use bytes::Bytes;
use ringfort_coordinator::{Loss, ReadError, Seen};
use ringfort_types::id::BucketId;
use ringfort_types::manifest::KeyState;
use ringfort_wire::task::boxed;

const EPOCHS: &str = "epoch/";

/// Whether a lost record may be discarded without consent. Ringfort makes these records again by itself.
pub(super) fn is_expendable(name: &str) -> bool {
    let prefixes = [
        EPOCHS,
        "secret/list-tokens",
        "damage/",
        "lifecycle/",
        directory_check::PREFIX,
        directory_check::DIRECTORY_JOB_REGISTER,
        known_secrets::PREFIX,
        leading_slash::REGISTER,
        crate::sightings::REGISTER,
    ];
    prefixes.iter().any(|it| name.starts_with(it))
}

/// Returns what to store in place of a lost record, if its absence would mean something.
fn replacement(name: &str) -> Option<Bytes> {
    if name.starts_with(EPOCHS) {
        // Without a new version, a gateway that last saw no epoch would notice no change.
        return Some(record::encode(&EpochRecord::default()).into());
    }
    if name.starts_with(known_secrets::PREFIX) {
        // Its name is all that it says.
        return Some(record::encode(&Stored::<()>::default()).into());
    }
    // This rule is never removed, and its record has no contents.
    (name == leading_slash::REGISTER).then(|| record::encode(&SlashRecord::default()).into())
}

/// Treats a lost record as absent, so that a walk over many records reaches the others. The failed read has reported the record to
/// the damage log.
pub(crate) fn unless_lost<T: Default>(read: Result<T, CatalogError>) -> Result<T, CatalogError> {
    match read {
        Err(error) if error.is_lost() => Ok(T::default()),
        read => read,
    }
}

impl Catalog {
    /// Returns this catalog, but its lists fail instead of omitting a lost record. Use it wherever a record's absence grants a right,
    /// or a list is saved as complete.
    #[must_use]
    pub fn with_whole_lists(&self) -> Self {
        let mut catalog = self.with_cached_whole_lists();
        catalog.registers.rereads_lists = true;
        catalog
    }

    /// Like [`Catalog::with_whole_lists`], but a cached copy of its current version stands in for a record, even for a lost one. So a
    /// list omits nothing, and still reads only the records that have changed.
    #[must_use]
    pub(crate) fn with_cached_whole_lists(&self) -> Self {
        let mut catalog = self.clone();
        catalog.registers.needs_whole_lists = true;
        catalog
    }

    /// Returns what to tell an operator whose command for all buckets misses one, because its record is lost.
    #[boxed]
    pub async fn skipped_bucket_warning(&self) -> Result<Option<String>, CatalogError> {
        let why = "skipped a bucket whose record is lost: `ringfort damage list` names it";
        let catalog = self.with_whole_lists();
        match catalog.list_recorded_buckets().await {
            Err(CatalogError::Read(ReadError::Corrupt(_))) => Ok(Some(why.to_owned())),
            listed => listed.map(|_| None),
        }
    }

    /// Returns the registers of the system bucket, the ledger or a feed's log.
    pub fn registers_in(&self, id: BucketId) -> Registers {
        match id {
            BucketId::SYSTEM => self.registers.clone(),
            BucketId::TIER_LEDGER => self.registers.in_bucket(tier_ledger::LEDGER),
            _ => self.registers.in_bucket(crate::feed_log::log_bucket(id)),
        }
    }
}

impl Registers {
    /// Decides what a list makes of the read of one of its records.
    pub(crate) fn list_entry<T>(
        &self,
        read: Result<Option<T>, CatalogError>,
    ) -> Result<Option<T>, CatalogError> {
        match read {
            Err(error) if error.is_lost() && self.needs_whole_lists => {
                let why = "a catalog record is lost, and `ringfort damage list` names it";
                Err(ReadError::Corrupt(why.to_owned()).into())
            }
            read => unless_lost(read),
        }
    }

    /// Returns what no replica can read of a record. An expendable record is discarded instead.
    #[boxed]
    pub async fn find_loss(&self, name: &str) -> Result<Option<Loss>, CatalogError> {
        if is_expendable(name) {
            self.discard_lost(name).await?;
        }
        Ok(self
            .coordinator
            .find_loss(self.bucket, &self.row(name)?)
            .await?)
    }

    /// Removes a record if no replica can read it.
    #[boxed]
    pub async fn discard_lost(&self, name: &str) -> Result<(), CatalogError> {
        self.replace_lost(name, replacement(name)).await.map(drop)
    }

    /// Puts `record` in the place of one that no replica can read. Returns whether there was such a one.
    #[boxed]
    pub(crate) async fn replace_lost(
        &self,
        name: &str,
        record: Option<Bytes>,
    ) -> Result<bool, CatalogError> {
        let row = self.row(name)?;
        for _ in 0..super::ATTEMPTS_MAX {
            let before = self
                .coordinator
                .read_with_placeholder(self.bucket, &row)
                .await?;
            if self
                .coordinator
                .find_loss(self.bucket, &row)
                .await?
                .is_none()
            {
                return Ok(false);
            }
            let is_unchanged = |seen: &Seen<'_, KeyState>| seen.accepted == before.ballot;
            let operation = self.coordinator.replacing_operation();
            if self
                .write_if(name, &operation, &is_unchanged, record.clone())
                .await?
                .is_some()
            {
                tracing::warn!(name, "discarded a catalog record that no replica can read");
                return Ok(true);
            }
        }
        Err(CatalogError::Busy)
    }
}
