//! A new store's choice to drop leading slashes reaches the catalog despite crashes, before the first access key does.

use crate::failure::Failure;
use ringfort_catalog::{Catalog, LeadingSlash};
use ringfort_control::file::{self, Secrecy};
use ringfort_wire::blocking::wait_in_place;
use std::path::Path;
use std::time::Duration;

/// Exists from `cluster init` until the catalog has the choice.
const MARK: &str = "drop-leading-slash";
const AGAIN_AFTER: Duration = Duration::from_millis(250);

/// Notes the choice in the folder of a new cluster's first node.
pub fn choose(folder: &Path, rule: LeadingSlash) -> Result<(), Failure> {
    let mark = folder.join(MARK);
    match rule {
        LeadingSlash::Drop => file::write_durably(&mark, b"", Secrecy::Plain),
        LeadingSlash::Keep => file::remove(&mark).map(drop),
    }
    .map_err(Failure::start)
}

/// Whether the folder's choice still has to reach the catalog.
pub(crate) fn is_owed(folder: &Path) -> Result<bool, Failure> {
    let mark = wait_in_place(|| file::read(&folder.join(MARK))).map_err(Failure::start)?;
    Ok(mark.is_some())
}

/// As [`propose`], if the folder has noted that choice.
pub(crate) async fn propose_kept(folder: &Path, catalog: &Catalog) -> Result<(), Failure> {
    if is_owed(folder)? {
        propose(catalog, true).await;
        wait_in_place(|| file::remove(&folder.join(MARK))).map_err(Failure::failed)?;
    }
    Ok(())
}

/// Proposes the rule until a quorum has it, and any other gateways follow it. It is safe to cancel: the next start continues.
pub(crate) async fn propose(catalog: &Catalog, has_other_gateways: bool) {
    let mut last = String::new();
    loop {
        let mut done = catalog.drop_leading_slashes().await;
        if done.is_ok() && has_other_gateways {
            done = catalog.settle_keys().await;
        }
        let Err(why) = done.map_err(|error| error.to_string()) else {
            return;
        };
        if why != last {
            tracing::info!(%why, "waiting to record that this store drops leading slashes");
            last = why;
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}
