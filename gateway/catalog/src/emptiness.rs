//! Checks whether a bucket holds an object.
//!
//! Deleted keys keep their rows for a day, and scanning millions of them takes longer than a request may wait. So the scan runs
//! in pieces. While a bucket is being removed, the next caller resumes after the last piece: nothing can be written to the
//! scanned part any more.

use super::Catalog;
use super::bucket_register::reference;
use super::error::CatalogError;
use super::record::BucketRecord;
use ringfort_coordinator::ListQuery;
use ringfort_s3::versioning::Versioning;
use ringfort_wire::message::{After, ListWhat};

/// The result of scanning one piece.
enum ScanOutcome {
    Empty,
    HoldsObjects,
    /// Only deleted keys so far; the rest, after this position, is not scanned yet.
    SoFar(After),
}

impl Catalog {
    /// Whether the bucket holds an object, checked at the record's generation, however long that takes.
    pub(super) async fn holds_objects(&self, record: &BucketRecord) -> Result<bool, CatalogError> {
        let mut after = After::Start;
        loop {
            match self.look_behind(record, after).await? {
                ScanOutcome::Empty => return Ok(false),
                ScanOutcome::HoldsObjects => return Ok(true),
                ScanOutcome::SoFar(place) => after = place,
            }
        }
    }

    /// Whether a bucket that is being removed holds an object, one piece per call: `None` if there is more to scan. Call this
    /// only after the record's generation has been raised.
    pub(super) async fn look_for_objects(
        &self,
        record: &BucketRecord,
    ) -> Result<Option<bool>, CatalogError> {
        let removal = (record.id, record.generation);
        let after = self.looked_up_to.get(&removal).unwrap_or(After::Start);
        match self.look_behind(record, after).await? {
            ScanOutcome::SoFar(place) => {
                self.looked_up_to.insert(removal, place);
                Ok(None)
            }
            piece => {
                self.looked_up_to.remove(&removal);
                Ok(Some(matches!(piece, ScanOutcome::HoldsObjects)))
            }
        }
    }

    async fn look_behind(
        &self,
        record: &BucketRecord,
        after: After,
    ) -> Result<ScanOutcome, CatalogError> {
        let query = ListQuery {
            prefix: String::new(),
            after,
            delimiter: None,
            limit: 1,
            // Delete markers and older versions also prevent removal.
            what: match record.versioning() {
                Ok(Versioning::Unversioned) => ListWhat::Objects,
                _ => ListWhat::Versions,
            },
        };
        let bucket = reference(record);
        let page = self.coordinator.list_in_pieces(bucket, &query).await?;
        Ok(match page.next {
            Some(place) if page.entries.is_empty() => ScanOutcome::SoFar(place),
            _ if page.entries.is_empty() && !page.is_truncated => ScanOutcome::Empty,
            // A page that is empty but truncated proves nothing, so the bucket must not be removed.
            _ => ScanOutcome::HoldsObjects,
        })
    }
}
