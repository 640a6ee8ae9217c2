//! Checks whether a bucket holds an object.
//!
//! Deleted keys keep their rows for a day, and scanning millions of them takes longer than a request may wait. So the scan runs
//! in pieces. While a bucket is being removed, the next caller resumes after the last piece: nothing can be written to the
//! scanned part any more.

use super::Catalog;
use super::bucket_register::reference;
use super::error::CatalogError;
use super::record::BucketRecord;
use crate::coordinator::ListQuery;
use crate::s3::versioning::Versioning;
use ringfort_wire::message::{After, ListWhat};

/// What one piece has shown.
enum Piece {
    Empty,
    HoldsObjects,
    /// Nothing but deleted keys so far; what is behind this place is not known.
    SoFar(After),
}

impl Catalog {
    /// Whether the bucket holds an object, judged at the record's generation, however long it takes to find out.
    pub(super) async fn holds_objects(&self, record: &BucketRecord) -> Result<bool, CatalogError> {
        let mut after = After::Start;
        loop {
            match self.look_behind(record, after).await? {
                Piece::Empty => return Ok(false),
                Piece::HoldsObjects => return Ok(true),
                Piece::SoFar(place) => after = place,
            }
        }
    }

    /// The same of a bucket that is being removed, in one piece: `None` where there is more to look at. Only to be asked
    /// when the record's generation is raised.
    pub(super) async fn look_for_objects(
        &self,
        record: &BucketRecord,
    ) -> Result<Option<bool>, CatalogError> {
        let removal = (record.id, record.generation);
        let after = self.looked_up_to.get(&removal).unwrap_or(After::Start);
        match self.look_behind(record, after).await? {
            Piece::SoFar(place) => {
                self.looked_up_to.insert(removal, place);
                Ok(None)
            }
            piece => {
                self.looked_up_to.remove(&removal);
                Ok(Some(matches!(piece, Piece::HoldsObjects)))
            }
        }
    }

    async fn look_behind(
        &self,
        record: &BucketRecord,
        after: After,
    ) -> Result<Piece, CatalogError> {
        let query = ListQuery {
            prefix: String::new(),
            after,
            delimiter: None,
            limit: 1,
            // Delete markers and older versions keep a bucket.
            what: match record.versioning() {
                Ok(Versioning::Unversioned) => ListWhat::Objects,
                _ => ListWhat::Versions,
            },
        };
        let bucket = reference(record);
        let page = self.coordinator.list_in_pieces(bucket, &query).await?;
        Ok(match page.next {
            Some(place) if page.entries.is_empty() => Piece::SoFar(place),
            _ if page.entries.is_empty() && !page.is_truncated => Piece::Empty,
            // A page that says "more" without showing it proves nothing, and a bucket must not vanish on that.
            _ => Piece::HoldsObjects,
        })
    }
}
