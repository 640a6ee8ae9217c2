//! Names lost rows and lost catalog records in the damage log, and gives them up once an operator has accepted their loss
//! (docs/internals/design/lost-rows.md).

use super::DamageLog;
use super::judge::Verdict;
use super::record::{Cause, DamageRecord};
use ringfort_admin_api::damage::CATALOG;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_coordinator::Loss;
use ringfort_s3::names::VersionId;
use ringfort_s3::versioning::Versioning;
use ringfort_types::damage::SuspectedVersion;
use ringfort_types::id::RowKey;
use ringfort_wire::task::boxed;

impl DamageLog {
    /// Checks a record of the catalog.
    #[boxed]
    pub(super) async fn judge_catalog(
        &self,
        record: &mut DamageRecord,
    ) -> Result<Verdict, CatalogError> {
        CATALOG.clone_into(&mut record.bucket);
        VersionId::Null.as_str().clone_into(&mut record.version_id);
        let registers = self.objects.catalog.registers_in(record.suspicion.bucket);
        let loss = registers.find_loss(record.suspicion.key.as_str()).await?;
        Ok(loss.map_or(Verdict::Ended, |it| {
            Verdict::Lost(Cause::Body, it.reason().to_owned())
        }))
    }

    /// Points `record` at the lost row that keeps its version from being read.
    #[boxed]
    pub(super) async fn judge_lost_row(
        &self,
        record: &mut DamageRecord,
    ) -> Result<Verdict, CatalogError> {
        let Some(bucket) = self.bucket_of(record).await? else {
            return Ok(Verdict::Ended);
        };
        let row = self.suspected_row(&bucket, record).await?;
        let read = self
            .coordinator()
            .read_with_placeholder(bucket.reference, &row)
            .await?;
        let mut placeholder = read.state.filter(|_| read.is_lost);
        if let Some(state) = &mut placeholder
            && bucket.versioning != Versioning::Unversioned
        {
            // `null` may name an intact version of this key.
            state.give_version_id(None);
        }
        let Some(version) = placeholder.as_ref().and_then(VersionId::of_state) else {
            return Ok(Verdict::Unsure(
                "the metadata of one of the key's versions cannot be read".to_owned(),
            ));
        };
        let (_, older) = row.key.split();
        record.suspicion.version = older.map_or(SuspectedVersion::Newest, SuspectedVersion::Id);
        bucket.name.as_str().clone_into(&mut record.bucket);
        version.as_str().clone_into(&mut record.version_id);
        Ok(Verdict::Lost(Cause::Body, Loss::Value.reason().to_owned()))
    }

    /// Gives up what no replica can read of an accepted version's row. Returns the record to keep among the accepted losses, or
    /// `None` if nothing remains of the version.
    #[boxed]
    pub(super) async fn give_up(
        &self,
        mut record: DamageRecord,
    ) -> Result<Option<DamageRecord>, CatalogError> {
        let coordinator = self.coordinator();
        if record.is_of_catalog() {
            // Readers of a feed skip a lost batch, but would take a missing one for the end of the log.
            if record.suspicion.key.as_str().starts_with("batch/") {
                return Ok(Some(record));
            }
            let registers = self.objects.catalog.registers_in(record.suspicion.bucket);
            registers
                .discard_lost(record.suspicion.key.as_str())
                .await?;
            return self.objects.catalog.forget_keys().await.map(|()| None);
        }
        if !record.is_of_lost_row() && record.reason != Loss::Body.reason() {
            return Ok(Some(record));
        }
        let Some(bucket) = self.bucket_of(&record).await? else {
            return Ok(None);
        };
        let row = self.suspected_row(&bucket, &record).await?;
        if !record.is_of_lost_row() {
            coordinator.record_loss(bucket.reference, &row).await?;
            return Ok(Some(record));
        }

        let is_versioned = bucket.versioning != Versioning::Unversioned;
        coordinator
            .store_placeholder(bucket.reference, &row, is_versioned)
            .await?;
        Loss::Body.reason().clone_into(&mut record.reason);
        let found = self.find(&mut record).await?;
        Ok(found.filter(|it| it.head.is_placeholder()).map(|_| record))
    }

    async fn suspected_row(
        &self,
        bucket: &Bucket,
        record: &DamageRecord,
    ) -> Result<RowKey, CatalogError> {
        let id = match record.suspicion.version {
            SuspectedVersion::Id(id) => Some(id),
            SuspectedVersion::Newest | SuspectedVersion::OwnedBy(_) => None,
        };
        let key = &record.suspicion.key;
        Ok(self
            .coordinator()
            .row_holding(bucket.reference, key, id)
            .await?)
    }
}
