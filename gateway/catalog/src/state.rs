//! What a catalog keeps in memory between calls, besides its access keys.

use crate::key_cache::ClockReading;
use crate::single_flight::SingleFlight;
use crate::{Bucket, CacheGeneration, CatalogError, LeadingSlash};
use parking_lot::Mutex;
use ringfort_coordinator::CatalogDigest;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Era;
use ringfort_s3::names::BucketName;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::time::Instant;

pub(super) type Lookup = Result<Option<Arc<Bucket>>, CatalogError>;

/// Raises one epoch for all callers in this process.
pub(super) type SharedRaise = SingleFlight<Result<(), CatalogError>>;

/// How many identities of one kind an account had.
#[derive(Clone)]
pub(super) struct IdentityCount {
    pub(super) began: Instant,
    pub(super) count: usize,
    /// How many more this gateway has been asked to create since.
    pub(super) added: usize,
}

pub(super) type SharedCount = SingleFlight<Result<IdentityCount, CatalogError>>;

/// Names by account, as one scan has found them.
pub(super) struct NameIndex<V> {
    pub(super) began: ClockReading,
    /// What was read before the scan, to tell later whether the names have changed.
    pub(super) version: Option<V>,
    /// Pairs of an account and a name. `None` if there are too many to keep.
    pub(super) names: Option<BTreeSet<(String, String)>>,
}

pub(super) type SharedIndex<V> = SingleFlight<Result<Arc<NameIndex<V>>, CatalogError>>;

/// The last digest, and when it was asked for.
pub(super) type LastDigest = SingleFlight<(Instant, Option<CatalogDigest>)>;

/// A state of a bucket's register. The era counts, because the first read after a recovery may add a hold.
pub(super) type RegisterState = (String, Ballot, Era);

/// The states in which buckets were found to have nothing to do with snapshots.
pub(super) type WithoutSnapshots = Mutex<BTreeSet<RegisterState>>;

/// The buckets in which this gateway has seen a snapshot that is not final.
#[derive(Default)]
pub(super) struct FinalityQueue {
    pub(super) names: Mutex<BTreeSet<BucketName>>,
    pub(super) added: Notify,
}

impl FinalityQueue {
    pub(super) fn notice(&self, bucket: &Bucket) {
        if !bucket.snapshots.are_final() {
            self.add(&bucket.name);
        }
    }

    pub(super) fn add(&self, name: &BucketName) {
        self.names.lock().insert(name.clone());
        self.added.notify_one();
    }
}

/// The id that a register must hold.
pub(super) struct PinnedName {
    pub(super) register: String,
    pub(super) id: String,
}

/// The rule as a gateway last read it. The store may have been in the making then, so `Keep` expires with the cached access keys.
pub(super) type CachedRule = Mutex<Option<(LeadingSlash, CacheGeneration)>>;
