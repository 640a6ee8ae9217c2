//! The write gate stops all writes to a disk after a failure, and remembers the reason. A closed gate stays closed until the
//! process ends.
//!
//! If the gate closes because a write or sync on the data disk failed, the disk's contents are unknown. The disk must then never
//! vote as the same replica again. A write that only lacked space or memory does not close the gate.
//!
//! If the gate closes for another reason, such as a damaged index, all acknowledged data is still there, and a restart is enough.

use super::types::EngineError;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Decides whether a disk accepts writes. The gate stays open until a failure makes further writes untrustworthy.
#[derive(Debug)]
pub struct WriteGate {
    why: OnceLock<String>,
    is_lost: AtomicBool,
}

impl WriteGate {
    pub fn new() -> Self {
        Self {
            why: OnceLock::new(),
            is_lost: AtomicBool::new(false),
        }
    }

    /// Stops all writes permanently, because written data may have been lost. If the gate is already closed, it keeps its earlier
    /// reason. Returns the error to report for the failed write.
    pub fn close(&self, why: &str) -> EngineError {
        self.is_lost.store(true, Ordering::Release);
        self.shut(why)
    }

    /// Stops all writes until the node restarts, for a failure that has lost no data. The error tells the operator to restart the
    /// node.
    pub(crate) fn close_until_restart(&self, why: &str) -> EngineError {
        self.shut(&format!("{why}; nothing is lost: restart the node"))
    }

    /// Whether the gate was closed permanently, because written data may be lost.
    pub fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Acquire)
    }

    fn shut(&self, why: &str) -> EngineError {
        if self.why.set(why.to_owned()).is_ok() {
            tracing::error!(why, "a disk no longer accepts writes");
        }
        EngineError::WritesClosed {
            why: why.to_owned(),
        }
    }

    /// Returns why the gate is closed, or `None` if it is open.
    pub fn why(&self) -> Option<String> {
        self.why.get().cloned()
    }

    pub fn check(&self) -> Result<(), EngineError> {
        match self.why() {
            None => Ok(()),
            Some(why) => Err(EngineError::WritesClosed { why }),
        }
    }
}
