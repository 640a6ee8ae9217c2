//! The damage log: versions that cannot be read, from the first suspicion until they are repaired, deleted or accepted as lost.
//!
//! Any component may [suspect](ringfort_coordinator::Coordinator::suspect_damage) a version. The version is logged as lost only
//! after a check that has reread its metadata. A check, an operator, or the paired site's copy of the body resolves an entry. An
//! entry never triggers a deletion. Only an operator's acceptance gives up a lost row.

mod intake;
mod judge;
mod lost_rows;
mod operator;
mod passes;
mod readers;
mod record;
mod store;

pub(crate) use judge::wrong_parity;
pub use readers::LoggedDamage;

use crate::Objects;
use parking_lot::Mutex;
use record::DamageRecord;
use ringfort_coordinator::Coordinator;
use ringfort_kms::EnvelopeVerifier;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

/// How many damage records a process checks or reads at once.
const AT_ONCE: usize = 16;

/// How often stored versions are verified, and entries of the damage log are rechecked.
#[derive(Clone, Copy, Debug)]
pub struct VerificationPace {
    /// How often a pass over all versions begins. Zero disables these passes.
    pub period: Duration,
    /// How often the unresolved entries of the damage log are rechecked.
    pub recheck_every: Duration,
    /// How many versions, chunks or records a pass checks in a second at first.
    pub versions_per_s: u32,
}

impl VerificationPace {
    /// Returns the checks per second for a pass of this age. They double with each eighth of the period, so that a large store
    /// finishes in time.
    fn rate_after(&self, age: Duration) -> u32 {
        let eighths = (8 * age.as_millis()).checked_div(self.period.as_millis());
        let factor = 1_u32 << eighths.unwrap_or(0).min(7);
        self.versions_per_s.max(1).saturating_mul(factor)
    }
}

impl Default for VerificationPace {
    fn default() -> Self {
        Self {
            period: Duration::from_hours(7 * 24),
            recheck_every: Duration::from_secs(10),
            versions_per_s: 100,
        }
    }
}

/// One process's handle on the damage log. Cheap to clone.
#[derive(Clone)]
pub struct DamageLog {
    objects: Objects,
    pace: VerificationPace,
}

/// The state of the damage log that exists only in this process's memory.
#[derive(Default)]
pub(crate) struct LocalState {
    /// The damage records that have not been written to the cluster yet, by name.
    unsaved: Mutex<BTreeMap<String, DamageRecord>>,
    /// The number of new damage records that this process has written into reserved disk space, because the disks were full.
    in_reserve: AtomicUsize,
    /// Whether a batch of suspicions has been taken from the queue and is not in the log yet.
    is_taking_in: AtomicBool,
    buckets: tokio::sync::Mutex<judge::BucketNames>,
}

impl DamageLog {
    /// Returns a handle on the damage log of the cluster that `objects` belongs to.
    pub fn new(objects: Objects, pace: VerificationPace) -> Self {
        Self { objects, pace }
    }

    fn local(&self) -> &LocalState {
        &self.objects.damage
    }

    fn coordinator(&self) -> &Coordinator {
        self.objects.coordinator()
    }

    /// Returns a key verifier for one batch of checks. It asks the KMS only once for each generation of a key.
    fn keys(&self) -> EnvelopeVerifier {
        self.objects.catalog.kms().verifier()
    }

    fn now_ms(&self) -> u64 {
        self.coordinator().environment().now_ms()
    }
}
