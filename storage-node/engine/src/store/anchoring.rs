//! Updates and repairs the anchor: the small file that stores how far the log is synced, and an upper bound on the disk's Paxos
//! promises.

use super::Store;
use crate::recovery::io_failure;
use crate::types::EngineError;
use ringfort_ring::invariant;

impl Store {
    /// Durably stores `horizon` and the log's synced position in the anchor file. Does nothing if the file is up to date.
    ///
    /// `horizon` is an upper bound on this disk's Paxos promises. The file has two slots, and this writes until both hold both
    /// values. If only one slot had the position, damage to that slot would make rot in the last commit look like a tear.
    pub(crate) fn write_anchor(
        &self,
        horizon: ringfort_ring::hlc::Timestamp,
    ) -> Result<(), EngineError> {
        let mut anchor = self.anchor.lock();
        let synced = *self.synced.lock();
        while !anchor.holds_twice(horizon, synced) {
            self.gate.check()?;
            let written = anchor.write(horizon, synced);
            written.map_err(|error| self.refuse("write the anchor", &error))?;
        }
        Ok(())
    }

    /// Advances the synced position in both slots of the anchor file past `segment`. Call this before deleting the segment.
    ///
    /// If the index is lost, crash recovery takes the synced position from the anchor, and may have only one intact slot. If that
    /// slot pointed into a deleted segment, recovery would conclude that acknowledged records are lost.
    pub(crate) fn anchor_past(&self, segment: u64) -> Result<(), EngineError> {
        let mut anchor = self.anchor.lock();
        let horizon = anchor.facts.horizon;
        let synced = *self.synced.lock();
        while synced.segment > segment && !anchor.is_past(segment) {
            self.gate.check()?;
            let written = anchor.write(horizon, synced);
            written.map_err(|error| self.refuse("write the anchor", &error))?;
        }
        invariant!(
            anchor.is_past(segment),
            "segment {segment} is deleted before the log is synced beyond it"
        );
        Ok(())
    }

    /// Returns whether either of the anchor file's two slots was damaged. If so, and `mends` is set, rewrites both.
    pub fn check_anchor(&self, mends: bool) -> Result<bool, EngineError> {
        let mut anchor = self.anchor.lock();
        if anchor.is_good().map_err(io_failure("read the anchor"))? {
            return Ok(false);
        }
        if mends {
            self.gate.check()?;
            let written = anchor.write_both();
            written.map_err(|error| self.refuse("write the anchor", &error))?;
        }
        Ok(true)
    }

    /// Whether both slots of the anchor file record the log's latest synced position.
    ///
    /// If another thread has locked the anchor, this returns `false` instead of waiting. The writer calls this before each
    /// commit, so it must not block.
    pub(crate) fn is_anchor_current(&self) -> bool {
        let anchor = self.anchor.try_lock();
        anchor.is_some_and(|anchor| anchor.holds_twice(anchor.facts.horizon, *self.synced.lock()))
    }
}

#[cfg(test)]
mod tests {
    use crate::disk::simulated::SimulatedDisk;
    use crate::testing::create;
    use ringfort_ring::hlc::Timestamp;

    #[test]
    fn the_writer_does_not_wait_for_a_busy_anchor() {
        let engine = create(&SimulatedDisk::new(1));
        let store = &engine.inner.store;
        assert_eq!(store.write_anchor(Timestamp(1)), Ok(()));
        assert!(store.is_anchor_current());
        let _busy = store.anchor.lock();
        engine.quiet();
        assert!(!store.is_anchor_current());
    }
}
