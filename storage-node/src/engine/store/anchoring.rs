//! Keeping the anchor up to date and in good repair.

use super::Store;
use crate::engine::types::EngineError;

impl Store {
    /// Makes the last synced position durable in the anchor, and the horizon in both its slots, if they are not yet.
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

    /// Whether the anchor was bad, in one slot or both; if it `mends`, both are rewritten.
    pub(crate) fn check_anchor(&self, mends: bool) -> Result<bool, EngineError> {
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
