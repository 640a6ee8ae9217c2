//! The one schedule of snapshots for all buckets that follow the paired site. It never travels, so that site cannot change it.

use crate::{Catalog, CatalogError, SnapshotSchedule};
use ringfort_ring::level::{self, Level};
use ringfort_wire::task::boxed;

const RECORD: &str = "site/schedule";
const LEVEL: Level = Level(5);

impl Catalog {
    /// This site's schedule, if it has one.
    ///
    /// # Errors
    /// If the register could not be read.
    #[boxed]
    pub async fn site_schedule(&self) -> Result<Option<SnapshotSchedule>, CatalogError> {
        match self.level() < Some(LEVEL) {
            true => Ok(None),
            false => self.replication_record(RECORD).await,
        }
    }

    /// Sets a schedule whose limits were checked; `None` ends it.
    ///
    /// # Errors
    /// If the feature level is too low, or the register could not be changed.
    #[boxed]
    pub async fn set_site_schedule(
        &self,
        new: Option<SnapshotSchedule>,
    ) -> Result<(), CatalogError> {
        if new.is_some() {
            level::require("a site's schedule", LEVEL, self.level())?;
        }
        let set = |slot: &mut Option<SnapshotSchedule>| *slot = new;
        self.update_replication_record(RECORD, set).await
    }
}
