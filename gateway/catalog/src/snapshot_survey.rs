//! Finds the buckets that use snapshots. A store may have very many others, so it reads each of those only once per change.

use crate::bucket_register::{PREFIX, bucket_name};
use crate::registers::READS_AT_ONCE;
use crate::skip::skip_damaged;
use crate::state::RegisterState;
use crate::{Bucket, Catalog, CatalogError, Snapshots};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use ringfort_wire::task::boxed;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Catalog {
    /// The buckets that have snapshots, a schedule or a recovery's hold, or that follow the paired site or are kept copies, read fresh.
    /// A call that is cancelled shortens the next.
    ///
    /// # Errors
    /// If the buckets could not be listed or read.
    #[boxed]
    pub async fn buckets_with_snapshots(&self) -> Result<Vec<Arc<Bucket>>, CatalogError> {
        let era = self.era();
        let listed = self.registers.all_versions(PREFIX).await?.into_iter();
        let mut unknown: BTreeSet<_> = listed.map(|(name, ballot)| (name, ballot, era)).collect();
        self.without_snapshots
            .lock()
            .retain(|it| unknown.remove(it));
        let reads: Vec<_> = unknown
            .into_iter()
            .map(|it| self.survey(it).boxed())
            .collect();
        let found: Vec<_> = stream::iter(reads)
            .buffered(READS_AT_ONCE)
            .try_collect()
            .await?;
        Ok(found.into_iter().flatten().collect())
    }

    async fn survey(&self, state: RegisterState) -> Result<Option<Arc<Bucket>>, CatalogError> {
        let Some(name) = bucket_name(&state.0) else {
            return Ok(None);
        };
        let Some(bucket) = skip_damaged(self.bucket_fresh(&name).await)? else {
            return Ok(None);
        };
        let has_job =
            |it: &Bucket| it.snapshot_schedule.is_some() || it.follows_site() || it.kept.is_some();
        let bucket = bucket.filter(|it| has_job(it) || *it.snapshots != Snapshots::default());
        if bucket.is_none() {
            self.without_snapshots.lock().insert(state);
        }
        Ok(bucket)
    }
}
