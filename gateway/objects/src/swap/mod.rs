//! Changes how an existing version is stored, while clients use it (docs/internals/design/rewrites.md). Its id, ETag, date,
//! tags and lock stay.
//!
//! A new body is *staged* under a hidden upload, read back, and then *swapped* in. Rewrites, tiers and lifecycle decide when.

mod body;
mod copy;
mod head;

pub use body::StagedBody;

use ringfort_coordinator::{SwapOutcome, WriteError};

/// The fixed cost of rewriting one version, for rate limiting. Its metadata writes slow clients about as much as copying this
/// many bytes.
pub const SWAP_COST_BYTES: u64 = 256 << 10;

/// The result of rewriting a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RewriteOutcome {
    /// The version needs no change, or is gone.
    Unchanged,
    /// The version is stored in the new way.
    Rewritten,
    /// The version is stored in the new way. But a replica is behind, so garbage collection has to delete the old body later.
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
#[must_use]
pub fn backlogged() -> WriteError {
    WriteError::NotEnoughReplicas(
        "a key with many versions waits until all its replicas are up to date".to_owned(),
    )
}
