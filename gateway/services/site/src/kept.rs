//! Moves buckets aside, and reports those that have moved.
//!
//! A copy may be stored closed under its old name, for example after an interrupted offer. A switch may have followed, so both sites
//! settle such copies.

use crate::inventory::{BUCKET, Inventory, Scan, State};
use crate::record::Pair;
use crate::work::difference;
use crate::write::bucket_name;
use crate::{SiteError, Sites};
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_admin_api::site::SiteDifference;
use ringfort_admin_api::site::SiteDifferenceKind::{Closed, Conflict};
use ringfort_catalog::{Bucket, CatalogError, RoleState};
use ringfort_types::catalog::KEPT_INFIX;
use ringfort_wire::task::boxed;
use std::sync::Arc;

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

    /// Frees a name for the leader's bucket. The follower's own bucket is closed, and kept like the copy of a deleted one. Deleting
    /// it would not do, because its locks may last for years. Returns its new name, or `None` if it had gone already.
    ///
    /// # Errors
    /// `Invalid` unless the last comparison has found that bucket in the way; or if a register could not be changed.
    #[boxed]
    pub async fn move_aside(&self, name: &str) -> Result<Option<String>, SiteError> {
        let (pairing, item) = (self.pair().await?.pairing, format!("{BUCKET}{name}"));
        pairing.standing().check_intact()?;
        if pairing.is_leading {
            let why = "only the follower moves a bucket aside: run `ringfort site sync` at the leader, and then this command at the follower";
            return Err(SiteError::invalid(why));
        }
        let found = self.catalog.bucket_fresh(&bucket_name(&item)?).await?;
        let is_conflict = |it: &SiteDifference| it.kind == Conflict && it.name == item;
        // The report may be older than the copy that has taken the name since.
        let is_copy = |it: &Arc<Bucket>| it.role_state() == Some(RoleState::Secondary);
        if !pairing.report.differences.iter().any(is_conflict) || found.iter().any(is_copy) {
            return Err(SiteError::Invalid(format!(
                "{name} is not in the way of a bucket at the leader: see `ringfort site show`"
            )));
        }
        let Some(bucket) = found else {
            return Ok(None);
        };
        if bucket.owner == OPERATORS_ACCOUNT || bucket.is_closed() {
            return Err(SiteError::Invalid(format!(
                "{name} belongs to the operators, or an import or a clone is filling it: delete it, or exclude its name"
            )));
        }
        // If this is interrupted, the next comparison moves the closed bucket.
        let closing = self.catalog.prepare_closing(&bucket).await?;
        self.close(closing, &bucket.name).await?;
        self.settle(name).await?;
        let moved = self
            .catalog
            .bucket_with_id(name, bucket.reference.id)
            .await?;
        Ok(moved.map(|it| it.name.as_str().to_owned()))
    }

    /// Returns whether it has succeeded. A failure must not hold up revocations, so the copy stays closed until the next comparison.
    #[boxed]
    pub(crate) async fn settle_copy(&self, name: &str) -> bool {
        let settled = self.settle(name).await;
        if let Err(why) = &settled {
            tracing::warn!("cannot move the closed bucket {name}: {why}");
        }
        settled.is_ok()
    }

    async fn settle(&self, name: &str) -> Result<(), CatalogError> {
        let catalog = &self.catalog;
        match catalog.bucket_named(name).await? {
            Some(copy) => catalog.settle_closed_copy(&copy, OPERATORS_ACCOUNT).await,
            None => Ok(()),
        }
    }
}

/// A note for each copy that has moved. Their names begin with `site`.
pub(crate) fn kept_copies(inventory: &Inventory, site: &str) -> Vec<SiteDifference> {
    let local = buckets_in(inventory, State::Local).into_iter();
    local
        .filter(|name| name.contains(KEPT_INFIX))
        .map(|name| format!("{site}{BUCKET}{name}"))
        .map(|item| difference(Closed, &item, String::new()))
        .collect()
}

fn buckets_in(inventory: &Inventory, state: State) -> Vec<&str> {
    let items = inventory.iter().filter(|(_, entry)| entry.state == state);
    items.filter_map(|it| it.0.strip_prefix(BUCKET)).collect()
}
