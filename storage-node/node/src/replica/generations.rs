//! Which generation of each bucket's rules this disk holds (docs/internals/design/buckets.md).
//!
//! Once a request shows a higher generation, nothing older is admitted, and nothing is answered in the new one until it is
//! durable. The log is ordered: once the generation's record is durable, every Accept admitted before it is durable too, or has
//! failed.

use parking_lot::{RwLock, RwLockReadGuard};
use ringfort_engine::{Commit, Engine, EngineError, Mutation};
use ringfort_ring::id::Generation;
use ringfort_types::id::BucketId;
use std::collections::HashMap;

#[derive(Default)]
pub(super) struct Generations {
    /// Generations seen since startup that may not be durable yet. For all other buckets, the engine's value applies.
    shown: RwLock<HashMap<BucketId, Generation>>,
}

/// Held from an Accept's check until it has its place in the log, so that no generation rises in between.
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

    /// The generation that requests are checked against: the highest seen, durable or not.
    pub(super) fn held(&self, engine: &Engine, bucket: BucketId) -> Generation {
        self.admission().held(engine, bucket)
    }

    /// Durably raises the generation to at least `generation`. On return, all older requests have been decided.
    pub(super) async fn adopt(
        &self,
        engine: &Engine,
        bucket: BucketId,
        generation: Generation,
    ) -> Result<(), EngineError> {
        if engine.generation(bucket) >= generation {
            return Ok(());
        }
        // Or every request would leave a record in the queue of a hung disk.
        engine.check_writes()?;
        let commit = self.show(engine, bucket, generation);
        commit.await?;
        // It is durable, so the engine reports it from now on.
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
        // Submitted under the lock, so that everything admitted earlier precedes it in the log.
        engine.submit(Mutation::Generation { bucket, generation })
    }
}
