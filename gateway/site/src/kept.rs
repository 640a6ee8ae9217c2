//! Settles the copies that are still closed under their old names, and reports those that have moved.
//!
//! Such copies date from below feature level 6, or from an interrupted offer. A switch may have followed, so both sites do this.

use crate::inventory::{BUCKET, Inventory, Scan, State};
use crate::record::Pair;
use crate::work::difference;
use crate::{SiteError, Sites};
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_admin_api::site::{SiteDifference, SiteDifferenceKind};
use ringfort_types::catalog::KEPT_INFIX;
use ringfort_wire::task::boxed;

impl Sites {
    /// Like [`Self::scan`], but first settles the closed copies.
    #[boxed]
    pub(crate) async fn scan_settled(&self, pair: &Pair) -> Result<Scan, SiteError> {
        let scan = self.scan(pair).await?;
        let closed = buckets_in(&scan.inventory, State::Closed);
        if closed.is_empty() {
            return Ok(scan);
        }
        for name in closed {
            self.settle_copy(name).await;
        }
        self.scan(pair).await
    }

    /// Returns whether it has succeeded. A failure must not hold up revocations, so the copy stays closed until the next comparison.
    #[boxed]
    pub(crate) async fn settle_copy(&self, name: &str) -> bool {
        let catalog = &self.catalog;
        let settled = match catalog.bucket_named(name).await {
            Ok(Some(copy)) => catalog.settle_closed_copy(&copy, OPERATORS_ACCOUNT).await,
            other => other.map(drop),
        };
        if let Err(why) = &settled {
            tracing::warn!("cannot move the closed bucket {name}: {why}");
        }
        settled.is_ok()
    }
}

/// A note for each copy that has moved. Their names begin with `site`.
pub(crate) fn kept_copies(inventory: &Inventory, site: &str) -> Vec<SiteDifference> {
    let local = buckets_in(inventory, State::Local).into_iter();
    local
        .filter(|name| name.contains(KEPT_INFIX))
        .map(|name| format!("{site}{BUCKET}{name}"))
        .map(|item| difference(SiteDifferenceKind::Closed, &item, String::new()))
        .collect()
}

fn buckets_in(inventory: &Inventory, state: State) -> Vec<&str> {
    let items = inventory.iter().filter(|(_, entry)| entry.state == state);
    items.filter_map(|it| it.0.strip_prefix(BUCKET)).collect()
}
