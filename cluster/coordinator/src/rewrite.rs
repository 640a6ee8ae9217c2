//! Rewrites, which change how a version is stored without changing what clients see (docs/internals/design/rewrites.md).
//!
//! Replacing a body takes these steps:
//!
//! 1. [Open](Coordinator::open_rewrite) a rewrite.
//! 2. Store the new chunks under the rewrite's id, and read them back.
//! 3. [Swap](Coordinator::swap_body) the new body in.
//! 4. [Release](Coordinator::release_retired) the old body.
//!
//! After a crash between these steps, garbage collection finishes or undoes the rewrite.
//!
//! Re-encrypting only the body's data key needs just the swap.

mod release;
mod relocate;
mod swap;

pub use relocate::{Relocation, inline_as_chunk};
pub use swap::{BodySwap, ClassChange, SwapOutcome};

use crate::{
    BucketRef, Change, Coordinator, Edited, InlineBody, Interruption, Proposed, Seen, VersionEdit,
    WriteError,
};
use ringfort_ring::ballot::Ballot;
use ringfort_types::id::{RowKey, UploadId};
use ringfort_types::manifest::{BodyOwner, KeyState};
use ringfort_types::rewrites::{OpenRewrite, Rewrites};
use ringfort_wire::task::boxed;
use std::sync::atomic::{AtomicBool, Ordering};

impl Coordinator {
    /// Starts a rewrite, which stores an object version's body anew. Opens an upload that clients cannot see, and returns it as
    /// the owner for the new chunks.
    ///
    /// Returns `None` if too many old bodies from this key's earlier rewrites still await deletion.
    ///
    /// With `needs_room`, fails at once if the disks are full. That avoids storing a new body only to have the full disks refuse
    /// the switch to it.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    #[boxed]
    pub async fn open_rewrite(
        &self,
        bucket: BucketRef,
        key: &RowKey,
        version: Ballot,
        needs_room: bool,
    ) -> Result<Option<BodyOwner>, WriteError> {
        let id = UploadId(self.environment().random_id());
        let begin = |rewrites: &mut Rewrites, renewed_ms| {
            rewrites.begin(OpenRewrite {
                id,
                version,
                renewed_ms,
            });
            rewrites.retired.len() < Rewrites::MAX
        };
        let is_open = self
            .propose_rewrites(bucket, key, needs_room, &begin)
            .await?;
        Ok(is_open.then_some(BodyOwner::Upload(id)))
    }

    /// Records that the rewrite of an object's body is still in progress, so that it does not expire. Returns `false` if the
    /// rewrite has already ended.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    #[boxed]
    pub async fn renew_rewrite(
        &self,
        bucket: BucketRef,
        key: &RowKey,
        owner: BodyOwner,
    ) -> Result<bool, WriteError> {
        let renew = |rewrites: &mut Rewrites, renewed_ms| {
            let Some(open) = rewrites.end(owner) else {
                return false;
            };
            rewrites.begin(OpenRewrite { renewed_ms, ..open });
            true
        };
        self.update_rewrites(bucket, key, &renew).await
    }

    /// Aborts a rewrite, if it is still open. Garbage collection then deletes its chunks.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    #[boxed]
    pub async fn abort_rewrite(
        &self,
        bucket: BucketRef,
        key: &RowKey,
        owner: BodyOwner,
    ) -> Result<(), WriteError> {
        let end = |rewrites: &mut Rewrites, _| rewrites.end(owner).is_some();
        self.update_rewrites(bucket, key, &end).await.map(drop)
    }

    /// Aborts the rewrites of a key that have not been renewed for `age_ms`. If a wrong clock aborts one early, only its work is
    /// lost.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    #[boxed]
    pub async fn expire_rewrites(
        &self,
        bucket: BucketRef,
        key: &RowKey,
        age_ms: u64,
    ) -> Result<(), WriteError> {
        let expire = |rewrites: &mut Rewrites, now_ms| {
            let before = rewrites.open.len();
            rewrites.open.retain(|it| !it.is_expired(now_ms, age_ms));
            rewrites.open.len() < before
        };
        self.update_rewrites(bucket, key, &expire).await.map(drop)
    }

    /// Whether some process is storing this version's body anew. Such a rewrite counts only if it was started or renewed within
    /// the last `age_ms`, by the replicas' clocks.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    #[boxed]
    pub async fn is_being_rewritten(
        &self,
        bucket: BucketRef,
        key: &RowKey,
        version: Ballot,
        age_ms: u64,
    ) -> Result<bool, WriteError> {
        let read = self.read::<KeyState>(bucket, key, false).await?;
        let open = read.state.unwrap_or_default().rewrites().open;
        let Some(open) = open.into_iter().find(|it| it.version == version) else {
            return Ok(false);
        };
        let is_alive = AtomicBool::new(false);
        let look = |_: &mut Rewrites, now_ms| {
            is_alive.store(!open.is_expired(now_ms, age_ms), Ordering::Relaxed);
            false
        };
        self.update_rewrites(bucket, key, &look).await?;
        Ok(is_alive.load(Ordering::Relaxed))
    }

    /// Switches a version from the stored body in `swap.old` to the one in `swap.new`, if the version still has the old body. An
    /// object lock does not forbid this.
    ///
    /// # Errors
    /// As [`Coordinator::propose`]. The caller must then keep both bodies.
    pub async fn swap_body(
        &self,
        bucket: BucketRef,
        key: &RowKey,
        swap: &BodySwap<'_>,
    ) -> Result<SwapOutcome, WriteError> {
        self.swap_body_and(bucket, key, swap, &|_| true).await
    }

    /// Like [`Self::swap_body`], but also calls `then`, which can add changes to the same write. If `then` returns `false`, that
    /// attempt writes nothing, and the outcome is `Outdated`.
    ///
    /// # Errors
    /// As [`Coordinator::swap_body`].
    #[boxed]
    pub async fn swap_body_and(
        &self,
        bucket: BucketRef,
        key: &RowKey,
        swap: &BodySwap<'_>,
        then: &(dyn Fn(&mut VersionEdit<'_>) -> bool + Sync),
    ) -> Result<SwapOutcome, WriteError> {
        swap.check()
            .map_err(|why| WriteError::Corrupt(why.to_owned()))?;
        let edited = self.edit_versions(bucket, None, key, self.operation(None), |edit| {
            let outcome = swap.apply(edit)?;
            if then(edit) {
                return Ok(outcome);
            }
            edit.cancel();
            Ok(SwapOutcome::Outdated)
        });
        match Box::pin(edited).await? {
            Edited::Done(outcome) => Ok(outcome),
            Edited::Repeated(_) => Err(WriteError::OutcomeUnknown(Interruption::Contention(
                "an earlier attempt was applied".to_owned(),
            ))),
        }
    }

    /// Lets `update` edit the key's list of unfinished body rewrites. Returns whether the list was written.
    ///
    /// `update` also gets the current time in milliseconds, by the replicas' clocks. It returns `true` to have the list written.
    async fn update_rewrites(
        &self,
        bucket: BucketRef,
        key: &RowKey,
        update: &(dyn Fn(&mut Rewrites, u64) -> bool + Sync),
    ) -> Result<bool, WriteError> {
        self.propose_rewrites(bucket, key, false, update).await
    }

    async fn propose_rewrites(
        &self,
        bucket: BucketRef,
        key: &RowKey,
        needs_room: bool,
        update: &(dyn Fn(&mut Rewrites, u64) -> bool + Sync),
    ) -> Result<bool, WriteError> {
        let decide = |seen: Seen<'_, KeyState>| {
            let mut state = seen.state.cloned().unwrap_or_default();
            let mut rewrites = state.rewrites();
            if !update(
                &mut rewrites,
                seen.written_ms(self.environment().now_ms(), 0),
            ) {
                return Change::Refuse(());
            }
            state.set_rewrites(&rewrites);
            Change::WriteBehind {
                rows: Vec::new(),
                needs_room,
                then: Box::new(Change::write(state, InlineBody::Keep)),
            }
        };

        let operation = self.operation(None);
        let proposed = Box::pin(self.propose(bucket, key, &operation, decide)).await?;
        Ok(!matches!(proposed, Proposed::Refused(())))
    }
}
