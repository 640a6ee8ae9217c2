//! Clients that use all features of a seed on the same objects, and the model that judges them.

mod model;

pub use model::{Bucket, MAIN, Model, PLAIN, Version};

use super::cluster::Cluster;
use super::part::{Part, Run};
use super::settings::Settings;

/// The storage class of the tier.
pub const TIER: &str = "GLACIER_IR";

/// The workload.
pub(super) struct Objects;

impl Objects {
    pub(super) fn new(_: &Cluster, _: &Settings) -> Self {
        Self
    }
}

impl Part for Objects {}

/// Gives a bucket the seed's default encryption, and a feed.
///
/// # Errors
/// A request failed.
pub async fn equip(_run: Run<'_>, _bucket: &str) -> Result<(), String> {
    Ok(())
}

/// Gives a bucket the seed's lifecycle rules. Keys under `cold/` move to the tier; those under `brief/` also expire.
///
/// # Errors
/// A request failed.
pub async fn put_lifecycle_rules(_run: Run<'_>, _bucket: &str) -> Result<(), String> {
    Ok(())
}
