//! Decides how to handle a failure of the index or of a write: retry it, fail only that operation, or stop accepting writes on
//! this disk.

use super::{DOUBT_NAME, Store};
use crate::disk::{is_full, is_transient};
use crate::index::{IndexError, TRIES};
use crate::types::EngineError;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Store {
    /// Converts an index failure to the caller's error. Suspected damage is recorded for the next start.
    pub fn doubt(&self, error: IndexError) -> EngineError {
        let why = match error {
            IndexError::Full => return EngineError::Full,
            // The sync failed on a separate device that holds only the index. The log is unaffected, so rebuild the index instead
            // of declaring the disk's data lost.
            IndexError::Sync(why) if self.index.place().is_moved => why,
            IndexError::Sync(why) => {
                self.gate
                    .close(&format!("a sync of the index failed: {why}"));
                why
            }
            IndexError::Transient(message) => {
                return EngineError::io("use the index", message);
            }
            IndexError::Doubt(why) => why,
        };

        let mut doubt = self.index_doubt.lock();
        if doubt.is_none() {
            tracing::error!(disk = %self.disk_id, why, "the index may be damaged; the next start rebuilds it");
            *doubt = Some(why.clone());
            // Stop writing: without a reliable index, the engine cannot tell which of a key's rows has the highest ballot.
            let why = format!("the index may be damaged ({why}); the next start rebuilds it");
            self.gate.close_until_restart(&why);
            // Release the lock before writing the marker file. `Engine::stats` takes this lock too, and must not wait for the
            // disk.
            drop(doubt);
            let disk = Arc::clone(&self.disk);
            let note = move || {
                disk.create(DOUBT_NAME, 0)
                    .and_then(|_| disk.sync_directory())
            };
            let noted = self.watchdog.offload(note).and_then(|noted| noted);
            if let Err(error) = noted
                && error.kind() != std::io::ErrorKind::AlreadyExists
            {
                tracing::error!(disk = %self.disk_id, %error, "cannot note that the index may be damaged");
            }
        }

        EngineError::Corrupt {
            what: format!("the index: {why}"),
            place: crate::index::redb_index::INDEX_NAME.to_owned(),
        }
    }

    /// Runs `read` against the index. After a transient error, reopens the index file and tries again.
    ///
    /// One failed disk call makes the reads of all threads fail. Retrying is safe, because the reopened file has the same data.
    pub fn reading<T>(&self, read: impl Fn() -> Result<T, IndexError>) -> Result<T, EngineError> {
        let mut result = read();
        for _ in 1..TRIES {
            if !matches!(result, Err(IndexError::Transient(_))) {
                break;
            }
            let index = Arc::clone(&self.index);
            let Ok(revived) = self.watchdog.offload(move || index.reopen_if_failed()) else {
                break;
            };
            result = revived.and_then(|()| read());
        }
        result.map_err(|error| self.doubt(error))
    }

    /// Handles a failed write that touched no acknowledged data, and returns the error for the caller. If the disk is full or the
    /// error is transient, only this write fails. After any other error, the disk accepts no more writes.
    pub fn refuse(&self, what: &str, error: &std::io::Error) -> EngineError {
        if is_full(error) {
            self.counters.is_out_of_space.store(true, Ordering::Relaxed);
            EngineError::Full
        } else if is_transient(error) {
            EngineError::io(what, error.to_string())
        } else {
            self.gate.close(&format!("cannot {what}: {error}"))
        }
    }
}
