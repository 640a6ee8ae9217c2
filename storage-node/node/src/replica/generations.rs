//! Tracks each bucket's generation on this disk. The generation is a counter that rises when the bucket is removed, or when a
//! setting that governs requests changes, such as its policy (docs/internals/design/buckets.md).
//!
//! When a request brings a higher generation, the disk at once starts refusing lower ones. It writes the new generation to its
//! log, and only then answers the request. The log is written in order, so by then all earlier writes are durable or have failed.

use ringfort_engine::{Commit, Engine, EngineError, Mutation};
use ringfort_ring::id::Generation;
use ringfort_types::id::BucketId;
use ringfort_wire::locks::{RwLock, RwLockReadGuard};
use std::collections::HashMap;

#[derive(Default)]
pub(super) struct Generations {
    /// The bucket generations (settings versions) that requests have raised, but that may not be durable yet. For all other
    /// buckets, the engine's stored value applies.
    shown: RwLock<HashMap<BucketId, Generation>>,
}

/// A lock guard that freezes the generations of all buckets. A generation is the version of a bucket's settings.
///
/// A write holds this guard from its generation check until the write is queued in the log. Otherwise a higher generation could
/// be stored and acknowledged in between, and the outdated write would still succeed.
pub(super) struct Admission<'a> {
    shown: RwLockReadGuard<'a, HashMap<BucketId, Generation>>,
}

impl Admission<'_> {
    pub(super) fn held(&self, engine: &Engine, bucket: BucketId) -> Generation {
        let shown = self.shown.get(&bucket).copied().unwrap_or_default();
        shown.max(engine.generation(bucket))
    }
}

impl Generations {
    pub(super) fn admission(&self) -> Admission<'_> {
        Admission {
            shown: self.shown.read(),
        }
    }

    /// Returns the highest generation (settings version) that this disk has seen for the bucket, even if it is not durable yet.
    /// Requests with a lower one are refused.
    pub(super) fn held(&self, engine: &Engine, bucket: BucketId) -> Generation {
        self.admission().held(engine, bucket)
    }

    /// Durably raises the bucket's generation (settings version) to at least `generation`. On return, every write that was
    /// admitted under an older generation is durable or has failed.
    pub(super) async fn adopt(
        &self,
        engine: &Engine,
        bucket: BucketId,
        generation: Generation,
    ) -> Result<(), EngineError> {
        if engine.generation(bucket) >= generation {
            return Ok(());
        }
        // Fail early. Otherwise every request would add a record to the queue of a hung disk.
        engine.check_writes()?;
        let commit = self.show(engine, bucket, generation);
        commit.await?;
        // The generation is durable, so the engine reports it from now on and the entry in memory can go.
        let mut shown = self.shown.write();
        if shown
            .get(&bucket)
            .is_some_and(|held| *held <= engine.generation(bucket))
        {
            shown.remove(&bucket);
        }
        Ok(())
    }

    fn show(&self, engine: &Engine, bucket: BucketId, generation: Generation) -> Commit {
        let mut shown = self.shown.write();
        let held = shown.entry(bucket).or_default();
        *held = (*held).max(generation);
        // Submit while holding the lock, so that all writes that were admitted under an older generation come earlier in the log.
        engine.submit(Mutation::Generation { bucket, generation })
    }
}
