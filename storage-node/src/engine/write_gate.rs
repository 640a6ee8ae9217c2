//! The gate that closes a disk for writes, once and until the process ends, with a reason that everybody can read.
//!
//! Two kinds of reasons: after a failed write or sync nobody knows what the disk holds, so it must not come back as what it
//! was. Anything else, the next start makes good: everything acknowledged is there.

use super::types::EngineError;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::watch;

/// Open until something happened after which a write could not be trusted.
#[derive(Debug)]
pub(crate) struct WriteGate {
    why: watch::Sender<Option<String>>,
    is_lost: AtomicBool,
}

impl WriteGate {
    pub(crate) fn new() -> Self {
        Self {
            why: watch::Sender::new(None),
            is_lost: AtomicBool::new(false),
        }
    }

    /// Closes for ever: what was written may not be there. The first reason stays. Answers the error for whoever was writing.
    pub(crate) fn close(&self, why: &str) -> EngineError {
        self.is_lost.store(true, Ordering::Release);
        self.shut(why)
    }

    /// Closes until the next start of the node, which cures it; the reason says so.
    pub(crate) fn close_until_restart(&self, why: &str) -> EngineError {
        self.shut(&format!("{why}; nothing is lost: restart the node"))
    }

    /// Whether it was closed for ever.
    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Acquire)
    }

    fn shut(&self, why: &str) -> EngineError {
        let closed_now = self.why.send_if_modified(|slot| {
            let is_first = slot.is_none();
            if is_first {
                *slot = Some(why.to_owned());
            }
            is_first
        });
        if closed_now {
            tracing::error!(why, "a disk no longer accepts writes");
        }
        EngineError::WritesClosed {
            why: why.to_owned(),
        }
    }

    /// The reason, if it is closed.
    pub(crate) fn why(&self) -> Option<String> {
        self.why.borrow().clone()
    }

    pub(crate) fn check(&self) -> Result<(), EngineError> {
        match self.why() {
            None => Ok(()),
            Some(why) => Err(EngineError::WritesClosed { why }),
        }
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Option<String>> {
        self.why.subscribe()
    }
}
