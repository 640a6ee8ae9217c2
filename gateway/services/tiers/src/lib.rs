//! Keeps the bodies of a storage class in another S3 store (docs/internals/design/tiers.md).
//!
//! A body enters and leaves a tier by a rewrite. The ledger names every body that may be there, and only its verdict deletes one.
//! Reading a tiered body is an object operation: see [`ringfort_objects::tier_store`].

mod abandoned;
mod adopt;
mod arrivals;
mod collect;
mod compare;
mod definition;
mod job;
mod ledger;
mod leftovers;
pub mod metrics;
mod place;
mod queue;
mod reconcile;
mod restore;
mod scan;
mod status;
mod transition;
mod upload;
mod worker;

pub use adopt::Adoption;
pub use definition::{checked_prefix, refuse_local_class};
pub use job::run_tiers;
pub use restore::RestoreOutcome;
pub use status::TierStatus;
pub use transition::{PlannedTransition, TransitionFn};

use parking_lot::Mutex;
use queue::TaskKind;
use ringfort_catalog::Catalog;
use ringfort_coordinator::{Coordinator, ReadError};
use ringfort_objects::tier_store::TierStores;
use ringfort_objects::{ObjectHandle, Objects};
use ringfort_ring::id::{ClusterId, Era};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::watch;

/// The tiers of a cluster, and this process's work on them. Cheap to clone.
#[derive(Clone)]
pub struct Tiers {
    objects: Objects,
    catalog: Catalog,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// By tier, oldest first.
    garbage: Mutex<BTreeMap<String, VecDeque<collect::GarbageBody>>>,
    /// Changes when this process has queued a task.
    queued: watch::Sender<()>,
}

/// One key, for moving the bodies of its versions into tiers and out of them.
#[derive(Clone, Copy)]
pub struct TierHandle<'a> {
    tiers: &'a Tiers,
    object: ObjectHandle<'a>,
}

impl Tiers {
    /// The tiers of these objects.
    pub fn new(objects: Objects) -> Self {
        Self {
            catalog: objects.catalog().clone(),
            objects,
            shared: Arc::default(),
        }
    }

    /// The object layer that it works on.
    pub fn objects(&self) -> &Objects {
        &self.objects
    }

    /// This process's connections to the stores.
    pub fn stores(&self) -> &TierStores {
        self.objects.tier_stores()
    }

    /// The operations of tiers on a key, with the same actor and bucket.
    #[must_use]
    pub fn handle<'a>(&'a self, object: ObjectHandle<'a>) -> TierHandle<'a> {
        TierHandle {
            tiers: self,
            object,
        }
    }

    fn coordinator(&self) -> &Arc<Coordinator> {
        self.catalog.coordinator()
    }

    fn now_ms(&self) -> u64 {
        self.coordinator().environment().now_ms()
    }

    /// The cluster and its era, as far as this process knows. Replicas refuse its requests once that era is over.
    fn incarnation(&self) -> Result<(ClusterId, Era), ReadError> {
        let layout = self.coordinator().layout();
        let found = layout.map(|layout| (layout.cluster, layout.era));
        found.ok_or_else(|| ReadError::NotEnoughReplicas("the cluster has not formed".to_owned()))
    }

    fn era(&self) -> Result<Era, ReadError> {
        self.incarnation().map(|(_, era)| era)
    }
}

impl TierHandle<'_> {
    fn coordinator(&self) -> &Arc<Coordinator> {
        self.tiers.coordinator()
    }
}
