//! Updates and repairs the anchor.

use super::Store;
use crate::types::EngineError;

impl Store {
    /// Ensures that the anchor durably holds the last synced position, and the horizon in both slots.
    pub(crate) fn write_anchor(
        &self,
        horizon: ringfort_ring::hlc::Timestamp,
    ) -> Result<(), EngineError> {
        let mut anchor = self.anchor.lock();
        let synced = *self.synced.lock();
        while anchor.facts.synced < synced || !anchor.holds_twice(horizon) {
            self.gate.check()?;
            let written = anchor.write(horizon, synced);
            written.map_err(|error| self.refuse("write the anchor", &error))?;
        }
        Ok(())
    }

    /// Moves both slots beyond a closed segment, so that it can be deleted. Without an index, recovery would take a slot that
    /// points to a missing segment for proof that acknowledged records are lost.
    pub(crate) fn anchor_past(&self, segment: u64) -> Result<(), EngineError> {
        let mut anchor = self.anchor.lock();
        let (horizon, synced) = (anchor.facts.horizon, *self.synced.lock());
        while synced.segment > segment && !anchor.is_past(segment) {
            self.gate.check()?;
            let written = anchor.write(horizon, synced);
            written.map_err(|error| self.refuse("write the anchor", &error))?;
        }
        Ok(())
    }

    /// Returns whether either anchor slot was bad. If so, and `mends` is set, rewrites both.
    pub fn check_anchor(&self, mends: bool) -> Result<bool, EngineError> {
        let mut anchor = self.anchor.lock();
        if anchor.is_good() {
            return Ok(false);
        }
        if mends {
            self.gate.check()?;
            let written = anchor.write_both();
            written.map_err(|error| self.refuse("write the anchor", &error))?;
        }
        Ok(true)
    }

    pub(crate) fn anchored(&self) -> bool {
        let anchor = self.anchor.lock();
        anchor.facts.synced >= *self.synced.lock()
    }
}
