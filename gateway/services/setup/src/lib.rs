//! A store's set-up as one document: its accounts, identities, keys, buckets, targets, remotes and tiers.
//!
//! [`Store::read`] reads a [`Setup`], [`plan()`] compares two without IO, and [`Store::apply`] carries the changes out. Each change
//! is safe to repeat, so a run that died is finished by the next. [`file`] reads and writes the YAML. Left out: objects, the layout,
//! and the material of KMS keys.

mod apply;
mod bucket;
mod definition;
mod error;
pub mod file;
mod item;
mod model;
mod parallel;
mod plan;
mod policy;
mod read;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
mod values;

pub use apply::Author;
pub use bucket::{BucketSetting, BucketSetup, Feed, SnapshotSchedule, match_bucket};
pub use error::SetupError;
pub use model::{
    Account, Identity, Key, ManagedPolicy, Quota, RateLimit, Remote, Setup, Target, Tier,
};
pub use plan::{Plan, PlanOptions, check, plan};
pub use policy::anonymous_policy;
pub use read::Snapshot;
pub use values::{Document, Secret, Size};

use ringfort_catalog::Catalog;
use ringfort_notify::Notifier;
use ringfort_replication::Replicator;
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_tiers::Tiers;

/// The services that keep a store's set-up. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    /// Buckets, keys and identities.
    pub catalog: Catalog,
    /// Targets.
    pub notifier: Notifier,
    /// Remotes and replication rules.
    pub replicator: Replicator,
    /// Tiers.
    pub tiers: Tiers,
    /// The object ownership of a bucket that names none.
    pub default_ownership: ObjectOwnership,
}
