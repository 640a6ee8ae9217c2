//! What a catalog keeps in memory between calls, besides its access keys.

use crate::{Bucket, CacheGeneration, CatalogError, LeadingSlash};
use parking_lot::Mutex;
use ringfort_coordinator::CatalogDigest;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::Era;
use ringfort_s3::names::BucketName;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::Notify;
use tokio::time::Instant;

pub(super) type Lookup = Result<Option<Arc<Bucket>>, CatalogError>;

/// Lets the requests for one bucket share reads of its register.
#[derive(Default)]
pub(super) struct SingleFlight {
    pub(super) reads_begun: AtomicU64,
    /// The last read's number and result. Locked during a read.
    pub(super) last: tokio::sync::Mutex<Option<(u64, Lookup)>>,
}

/// The last digest, and when it was asked for.
pub(super) type LastDigest = tokio::sync::Mutex<Option<(Instant, Option<CatalogDigest>)>>;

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
