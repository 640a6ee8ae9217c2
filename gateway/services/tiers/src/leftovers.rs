//! Finds the objects in a tier's store that the ledger does not name.
//!
//! A missing entry alone proves nothing: this cluster may be an old copy, and another may have written the object since. So such an
//! object is deleted only if the ledger remembers deleting its body. It is then a PUT that has landed late.

use super::Tiers;
use super::ledger::{bodies_prefix, parse_name};
use crate::scan::Progress;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::skip::skip_damaged;
use ringfort_catalog::{CatalogError, LedgerRegister};
use ringfort_coordinator::ReadError;
use ringfort_objects::tier_store::{TierClient, id_in};
use ringfort_types::id::UploadId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// The deletion of a body is remembered if its entry is younger than this. Later, no PUT is on its way.
const LATE_PUT_MS: u64 = DAY_MS;
const REMEMBERED_MS: u64 = 7 * DAY_MS;
const PAGE: usize = 200;

/// At `deleted/TIER/ID`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DeletionRecord {
    time_ms: u64,
}

#[cfg(test)]
ringfort_pins::pin!("tier-deletion", types: [DeletionRecord]);

/// Whether a PUT of a body may still be on its way. A date in the future comes from a wrong clock, and says nothing about its age.
pub(super) const fn may_land_late(entered_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(entered_ms) < LATE_PUT_MS
}

impl Tiers {
    pub(super) async fn remember_deletion(
        &self,
        tier: &str,
        id: UploadId,
    ) -> Result<(), CatalogError> {
        let deletion = DeletionRecord {
            time_ms: self.now_ms(),
        };
        self.deletion(tier, id).await?.set(deletion).await.map(drop)
    }

    pub(crate) async fn was_deleted(&self, tier: &str, id: UploadId) -> Result<bool, CatalogError> {
        Ok(self.deletion(tier, id).await?.value().is_some())
    }

    /// Forgets the old deletions on one page. Returns where to go on.
    pub(super) async fn forget_deletions(
        &self,
        tier: &str,
        after: Option<&str>,
    ) -> Result<Option<String>, CatalogError> {
        let prefix = deletions_prefix(tier);
        let (mut names, has_more) = self.catalog.ledger_names(&prefix, after, PAGE).await?;
        for name in &names {
            let register = self.catalog.ledger_register::<DeletionRecord>(name.clone());
            let Some(register) = skip_damaged(register.await)? else {
                continue;
            };
            let age_ms = register
                .value()
                .map(|it| self.now_ms().abs_diff(it.time_ms));
            if age_ms > Some(REMEMBERED_MS) {
                register.remove().await?;
            }
        }
        Ok(names.pop().filter(|_| has_more))
    }

    /// Checks one page of the store. Returns how many bodies are stranded, and where to go on.
    pub(super) async fn scan_store(
        &self,
        client: &Arc<TierClient>,
        after: &str,
        progress: &mut Progress,
    ) -> Result<(u64, Option<String>), OperationError> {
        let (cluster, era) = self.incarnation()?;
        let folder = client.folder(cluster, era);
        let (mut keys, has_more) = client.list(&folder, after).await?;
        // An entry is older than its objects, so the ledger must be listed second.
        let mut unknown: BTreeSet<_> = keys.iter().filter_map(|key| id_in(&folder, key)).collect();
        self.remove_entered(client.name(), &mut unknown).await?;
        let mut stranded = 0;
        for key in &keys {
            let Some(id) = id_in(&folder, key).filter(|id| unknown.contains(id)) else {
                continue;
            };
            if skip_damaged(self.was_deleted(client.name(), id).await)? == Some(true) {
                // The store may refuse this key alone, for example because of a lock.
                if self.coordinator().deletion_hold().await.is_none()
                    && let Err(error) = client.delete(key).await
                {
                    progress.note_failure(&error.into());
                }
            } else if key.ends_with(".0") {
                // It may have been deleted since it was listed.
                match client.get(key.clone(), 0..1).await {
                    Err(ReadError::Corrupt(_)) => {}
                    found => stranded += found.map(|_| 1)?,
                }
            }
        }
        Ok((stranded, keys.pop().filter(|_| has_more)))
    }

    async fn remove_entered(
        &self,
        tier: &str,
        ids: &mut BTreeSet<UploadId>,
    ) -> Result<(), CatalogError> {
        let Some((&first, &last)) = ids.first().zip(ids.last()) else {
            return Ok(());
        };
        let prefix = bodies_prefix(tier);
        let limit = self.coordinator().scan_page();
        let mut after = format!("{prefix}{first}");
        loop {
            let listed = self.catalog.ledger_names(&prefix, Some(&after), limit);
            let (mut names, has_more) = listed.await?;
            let mut is_past = false;
            for (id, _) in names.iter().filter_map(|name| parse_name(name)) {
                ids.remove(&id);
                is_past = id >= last;
            }
            match names.pop().filter(|_| has_more && !is_past) {
                Some(name) => after = name,
                None => return Ok(()),
            }
        }
    }

    async fn deletion(
        &self,
        tier: &str,
        id: UploadId,
    ) -> Result<LedgerRegister<DeletionRecord>, CatalogError> {
        let name = format!("{}{id}", deletions_prefix(tier));
        self.catalog.ledger_register(name).await
    }
}

pub(super) fn deletions_prefix(tier: &str) -> String {
    format!("deleted/{tier}/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_entry_that_is_known_to_be_old_has_no_late_put() {
        let days = [8, 10, 15].map(|day| may_land_late(day * DAY_MS, 10 * DAY_MS));
        assert_eq!(days, [false, true, true]);
    }
}
