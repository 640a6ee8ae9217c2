//! Chunks that will be deleted once reads in progress have had time to finish.
//!
//! Kept only in memory: a chunk forgotten in a crash is garbage that names its owner, which is how it is found.

use parking_lot::Mutex;
use ringfort_engine::{Engine, Mutation};
use ringfort_types::id::ChunkId;
use ringfort_wire::task::spawn_boxed;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of pending deletions; beyond it, the oldest run early.
const WAITING_MAX: usize = 1_000_000;

pub(crate) struct Deletions {
    engine: Engine,
    waiting: Mutex<BTreeMap<(Instant, ChunkId), ()>>,
}

impl Deletions {
    pub(super) fn new(engine: Engine) -> Self {
        Self {
            engine,
            waiting: Mutex::default(),
        }
    }

    pub(crate) fn add(&self, chunk: ChunkId, grace: Duration) {
        let mut waiting = self.waiting.lock();
        waiting.insert((Instant::now() + grace, chunk), ());
        if waiting.len() > WAITING_MAX
            && let Some(((_, oldest), ())) = waiting.pop_first()
        {
            drop(waiting);
            self.delete(oldest);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.lock().len()
    }

    /// Runs the deletions that are due, or all of them if the node is stopping and its readers are gone.
    pub(crate) fn run_due(&self, is_stopping: bool) {
        let now = Instant::now();
        loop {
            let due = {
                let mut waiting = self.waiting.lock();
                match waiting.first_key_value() {
                    Some(((at, _), ())) if *at <= now || is_stopping => waiting.pop_first(),
                    _ => None,
                }
            };
            let Some(((_, chunk), ())) = due else { return };
            self.delete(chunk);
        }
    }

    fn delete(&self, chunk: ChunkId) {
        match self.engine.pieces_of(chunk) {
            Ok(pieces) => pieces.into_iter().for_each(|id| self.delete_record(id)),
            Err(error) => {
                tracing::warn!(%error, %chunk, "cannot find a chunk's pieces; garbage collection will");
            }
        }
    }

    fn delete_record(&self, chunk: ChunkId) {
        let commit = self.engine.submit(Mutation::DeleteChunk { id: chunk });
        spawn_boxed(async move {
            if let Err(error) = commit.await
                && !error.is_writes_closed()
            {
                tracing::warn!(%error, %chunk, "cannot delete a chunk; garbage collection will");
            }
        });
    }
}
