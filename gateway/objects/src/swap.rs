//! Changes how an existing version is stored, while clients use it (docs/internals/design/rewrites.md). Its id, ETag, date, tags
//! and lock stay.
//!
//! A new body is first *staged*: stored under an internal upload that clients cannot see. It is then verified, and *swapped* in
//! to replace the old body. The jobs for rewrites, tiering and lifecycle rules decide when that happens.

mod body;
mod compression;
mod copy;
mod head;

pub use body::StagedBody;

use ringfort_coordinator::{SwapOutcome, WriteError};

/// The number of bytes that the rate limiter is charged for each rewritten version, regardless of its size. Writing a version's
/// metadata slows clients down about as much as copying 256 KiB.
pub const SWAP_COST_BYTES: u64 = 256 << 10;

/// The result of rewriting a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RewriteOutcome {
    /// The version needs no change, or is gone.
    Unchanged,
    /// The version is stored in the new way.
    Rewritten,
    /// The version was rewritten, but some replica has not applied the change yet. So the old body is kept, and garbage
    /// collection deletes it later.
    OldBodyRetained,
}

fn require_swapped(outcome: SwapOutcome) -> Result<(), WriteError> {
    match outcome {
        SwapOutcome::Swapped => Ok(()),
        SwapOutcome::Outdated => Err(WriteError::Conflict),
        SwapOutcome::Backlogged => Err(backlogged()),
    }
}

/// The error for a key that accepts no further rewrites until its replicas have caught up.
pub fn backlogged() -> WriteError {
    WriteError::NotEnoughReplicas(
        "a key with many versions waits until all its replicas are up to date".to_owned(),
    )
}
