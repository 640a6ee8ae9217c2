//! The damage log: versions that cannot be read, from the first suspicion until they are repaired, deleted or accepted as lost.
//!
//! Anybody [suspects](ringfort_coordinator::Coordinator::suspect_damage) a version. Only a check that has read its manifest again
//! records a loss, and only a check or an operator ends a record. Nothing is deleted or repaired because of a record.

mod intake;
mod judge;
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

/// How many records a process checks or reads at once.
const AT_ONCE: usize = 16;

/// How often versions and records are checked.
#[derive(Clone, Copy, Debug)]
pub struct VerificationPace {
    /// How often a pass over all versions begins. Zero: never.
    pub period: Duration,
    /// How often open records are checked again.
    pub recheck_every: Duration,
    /// How many versions, chunks or records a pass checks in a second, at most.
    pub versions_per_s: u32,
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

/// The damage log, as one process uses it. Cheap to clone.
#[derive(Clone)]
pub struct DamageLog {
    objects: Objects,
    pace: VerificationPace,
}

/// What one process knows beyond the stored log.
#[derive(Default)]
pub(crate) struct LocalState {
    /// The records that the cluster has not stored, by name.
    unsaved: Mutex<BTreeMap<String, DamageRecord>>,
    /// How many new records this process has written into the reserve of full disks.
    in_reserve: AtomicUsize,
    /// Whether suspicions have left their queue, and are not in the log yet.
    is_taking_in: AtomicBool,
    buckets: tokio::sync::Mutex<judge::BucketNames>,
}

impl DamageLog {
    /// The log of these objects' cluster.
    #[must_use]
    pub fn new(objects: Objects, pace: VerificationPace) -> Self {
        Self { objects, pace }
    }

    fn local(&self) -> &LocalState {
        &self.objects.damage
    }

    fn coordinator(&self) -> &Coordinator {
        self.objects.coordinator()
    }

    /// For one batch of checks, which then asks for each generation of a key once.
    fn keys(&self) -> EnvelopeVerifier {
        self.objects.catalog.kms().verifier()
    }

    fn now_ms(&self) -> u64 {
        self.coordinator().environment().now_ms()
    }
}
