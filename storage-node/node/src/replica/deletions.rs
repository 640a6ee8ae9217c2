//! Delays the deletion of chunks, so that reads in progress can finish. A long download can extend the delay by placing a *hold*
//! on the object's body.
//!
//! Pending deletions and holds are only in memory, so a crash loses both. Garbage collection later finds the undeleted chunks,
//! because each chunk records its owner. Gateways renew their holds within seconds.

use ringfort_engine::{Engine, Mutation};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::BodyOwner;
use ringfort_wire::locks::Mutex;
use ringfort_wire::task::{boxed, spawn_boxed};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of pending deletions. Beyond it, those that are due soonest run early.
const WAITING_MAX: usize = 1_000_000;
/// The maximum number of object bodies that downloads can protect from deletion at once. It is far above the number of
/// connections to all gateways.
const HOLDS_MAX: usize = 1_000_000;

#[derive(Clone)]
pub(crate) struct Deletions {
    engine: Engine,
    waiting: Arc<Mutex<BTreeSet<(Instant, ChunkId)>>>,
    /// For each body that is being downloaded, the time until which its chunks must not be deleted.
    holds: Arc<Mutex<HashMap<BodyOwner, Instant>>>,
}

impl Deletions {
    pub(super) fn new(engine: Engine) -> Self {
        Self {
            engine,
            waiting: Arc::default(),
            holds: Arc::default(),
        }
    }

    pub(crate) fn add(&self, chunk: ChunkId, grace: Duration) {
        let mut waiting = self.waiting.lock();
        waiting.insert((Instant::now() + grace, chunk));
        if waiting.len() > WAITING_MAX
            && let Some((_, oldest)) = waiting.pop_first()
        {
            drop(waiting);
            let deletions = self.clone();
            // The queue is full, so delete its first chunk early. If a download is using that chunk, leave it to garbage
            // collection instead of queueing it again.
            spawn_boxed(async move { deletions.delete_unless_held(oldest).await });
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.lock().len()
    }

    /// Keeps the chunks of these object bodies from being deleted for `length`, because they are being downloaded. This also
    /// delays deletions that are already queued.
    pub(crate) fn hold(&self, bodies: &[BodyOwner], length: Duration) {
        let mut holds = self.holds.lock();
        let until = Instant::now() + length;
        for body in bodies {
            if holds.len() < HOLDS_MAX || holds.contains_key(body) {
                let known = holds.entry(*body).or_insert(until);
                *known = until.max(*known);
            }
        }
    }

    /// Returns the time until which a download protects this body from deletion, or `None` if none does.
    pub(crate) fn held_until(&self, body: BodyOwner) -> Option<Instant> {
        let until = self.holds.lock().get(&body).copied();
        until.filter(|until| *until > Instant::now())
    }

    /// Runs the deletions that are due. If the node is stopping, all deletions count as due.
    ///
    /// A chunk that is being downloaded is kept even then. The download may run on a gateway in another process, and so outlast
    /// this node's shutdown.
    #[boxed]
    pub(crate) async fn run_due(&self, is_stopping: bool) {
        let now = Instant::now();
        self.holds.lock().retain(|_, until| *until > now);
        while let Some(chunk) = self.take_due(now, is_stopping) {
            if let Some(until) = self.delete_unless_held(chunk).await
                && !is_stopping
            {
                self.waiting.lock().insert((until, chunk));
            }
        }
    }

    fn take_due(&self, now: Instant, is_stopping: bool) -> Option<ChunkId> {
        let mut waiting = self.waiting.lock();
        let (at, _) = waiting.first()?;
        if *at > now && !is_stopping {
            return None;
        }
        waiting.pop_first().map(|(_, chunk)| chunk)
    }

    /// Deletes this disk's pieces of a chunk, unless a download has a hold on the chunk. Returns the time at which the hold ends,
    /// or `None` if there is no hold.
    async fn delete_unless_held(&self, chunk: ChunkId) -> Option<Instant> {
        let pieces = match self.engine.pieces_of(chunk) {
            Ok(pieces) => pieces,
            Err(error) => {
                tracing::warn!(%error, %chunk, "cannot find a chunk's pieces; garbage collection will");
                return None;
            }
        };
        for id in pieces {
            if let Some(until) = self.hold_on(id).await {
                return Some(until);
            }
            self.delete_record(id);
        }
        None
    }

    async fn hold_on(&self, piece: ChunkId) -> Option<Instant> {
        if self.holds.lock().is_empty() {
            return None;
        }
        // If the metadata cannot be read, no download can read the data either, so there is no reason to delay its deletion.
        let facts = self.engine.chunk_facts(piece).await;
        let facts = facts
            .inspect_err(
                |error| tracing::warn!(%error, %piece, "cannot read the owner of a deleted chunk"),
            )
            .ok()??;
        self.held_until(facts.owner.owner)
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
