//! The deletion hold, which stops background jobs from deleting data (docs/internals/design/restores.md).
//!
//! A restore or a recovery can bring back old lifecycle rules, and undo newer locks. So the first layout of each era carries a
//! hold, and no process can work in that era without having seen it. Only an operator releases it.

use crate::id::Era;
use crate::layout::{Layout, LayoutError};
use alloc::format;

const HOUR_MS: u64 = 3_600_000;

impl Layout {
    /// Holds deletions from `now_ms` on.
    pub fn hold_deletions(&mut self, now_ms: u64) {
        // Round the time, so that two nodes that plan the same recovery arrive at the same layout.
        let since_ms = now_ms - now_ms % HOUR_MS;
        self.deletions_held_since_ms = Some(since_ms);
    }

    /// Checks that no restore or recovery has outdated a preview that was made in `era`.
    ///
    /// # Errors
    /// A message for the operator.
    pub fn check_release(&self, era: Era) -> Result<(), LayoutError> {
        if era == self.era {
            return Ok(());
        }
        Err(format!(
            "this release is for era {}, but the store is in era {}: see what is due now with `ringfort jobs release --dry-run`",
            era.0, self.era.0
        )
        .into())
    }
}
