//! What a seed decides about the settings of its main bucket.

use crate::random::{Random, mix};
use crate::whole::feature::Feature;
use crate::whole::part::Run;
use ringfort_admin_api::snapshot::SnapshotSchedule;
use std::time::Duration;

/// Sets these draws apart from the others of a seed.
const DEFAULTS: u64 = 0x64_6566_6175;

/// The settings that only some seeds with a feature have.
#[derive(Clone, Copy, Debug)]
pub struct BucketPlan {
    /// Whether buckets encrypt by default.
    pub is_encrypted: bool,
    /// Whether versions get ACLs.
    pub has_acls: bool,
    /// How long clients work before the bucket gets a default retention.
    pub retains_after: Option<Duration>,
    /// The schedule of its snapshots.
    pub schedule: Option<SnapshotSchedule>,
}

impl BucketPlan {
    /// No draw depends on which features there are, so that a seed can be shrunk.
    #[must_use]
    pub fn of(run: Run<'_>) -> Self {
        let mut random = Random::new(mix(run.cluster.world.seed ^ DEFAULTS));
        let delay = run.settings.lasts / 4 * random.pick(&[0, 1, 2, 3]);
        let schedule = SnapshotSchedule {
            every_seconds: 10,
            keep: random.pick(&[1, 1, 2]),
        };
        let mut draws = |feature| random.chance(500) && run.settings.has(feature);
        Self {
            is_encrypted: draws(Feature::Encryption),
            has_acls: draws(Feature::Versions),
            retains_after: draws(Feature::Locks).then_some(delay),
            schedule: draws(Feature::Snapshots).then_some(schedule),
        }
    }
}
