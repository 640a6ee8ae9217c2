//! Lets an operator skip the event at which a subscription is stuck.

use crate::Feeds;
use crate::search::CONFLICTS_MAX;
use ringfort_catalog::{CatalogError, StuckEvent};
use ringfort_types::id::BucketId;
use ringfort_wire::task::boxed;

impl Feeds {
    /// Skips the event with this id, if a subscription with this name is stuck at it. Returns its bucket's name, and the event.
    ///
    /// # Errors
    /// If a feed cannot be read or changed, and no other has the event. It is safe to try again.
    #[boxed]
    pub async fn skip(
        &self,
        name: &str,
        id: &str,
    ) -> Result<Option<(String, StuckEvent)>, CatalogError> {
        let mut logs = self.catalog().feed_logs().await?;
        let behind = self.shared.behind.lock().clone();
        logs.sort_by_key(|log| !behind.contains_key(&(*log, name.to_owned())));
        let mut outcome = Ok(None);
        for log in logs {
            match self.skip_in(log, name, id).await {
                Ok(None) => {}
                Ok(skipped) => return Ok(skipped),
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }

    async fn skip_in(
        &self,
        log_id: BucketId,
        name: &str,
        id: &str,
    ) -> Result<Option<(String, StuckEvent)>, CatalogError> {
        let log = self.catalog().feed_log(log_id);
        for _ in 0..CONFLICTS_MAX {
            let mut stored = log.progress(name).await?;
            let Some(mut progress) = stored.record.clone() else {
                return Ok(None);
            };
            let Some(mut event) = progress.stuck_event().filter(|it| it.id == id) else {
                return Ok(None);
            };
            let Some(owner) = self.catalog().feed_owner(log_id).await? else {
                return Ok(None);
            };
            event.is_skipped = true;
            progress.set_stuck_event(Some(&event));
            (progress.last_error, progress.failures) = (None, 0);
            // The gateway that delivers fails to save its own copy, and begins again with this one.
            if stored.replace(progress).await? {
                return Ok(Some((owner.bucket.name.as_str().to_owned(), event)));
            }
        }
        Err(CatalogError::Busy)
    }
}
