//! Counts crashes. The folder's lock file lists the recent starts, in seconds since 1970, and a stop on request empties it.

use crate::folder::probe;
use ringfort_control::file::{self, FolderLock};
use ringfort_coordinator::Coordinator;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::time::Instant;

const REMEMBERED_S: u64 = 3_600;
const REMEMBERED_MAX: usize = 100;

/// The record of starts. It holds the folder's lock.
pub(super) struct Starts(Arc<FolderLock>, PathBuf);

impl Starts {
    /// Adds this start, and reports those that followed a crash.
    pub(super) fn record(lock: FolderLock, data: &Path, coordinator: &Coordinator) -> Self {
        let (now_s, began) = (coordinator.environment().now_ms() / 1_000, Instant::now());
        let note = probe::one(&data.join("lock"), |path| file::read(path).ok()?);
        let note = note.flatten().unwrap_or_default();
        let note = String::from_utf8_lossy(&note);
        let mut starts: Vec<u64> = note.lines().filter_map(|it| it.parse().ok()).collect();
        starts.drain(..starts.len().saturating_sub(REMEMBERED_MAX));
        starts.push(now_s);
        let record = Self(Arc::new(lock), data.to_owned());
        record.write(starts.iter().map(|it| it.to_string() + "\n").collect());
        coordinator.add_reporter(move |report| {
            let ages = starts[1..].iter().filter_map(|it| now_s.checked_sub(*it));
            let ages = ages.map(|it| it + began.elapsed().as_secs());
            report.crashes_s_ago = ages.filter(|it| *it < REMEMBERED_S).collect();
        });
        record
    }

    /// The process stops on purpose.
    pub(super) fn forget(&self) {
        self.write(String::new());
    }

    fn write(&self, note: String) {
        let lock = Arc::clone(&self.0);
        let written = probe::one(&self.1, move |_| lock.set_note(&note));
        if let Err(error) = written.unwrap_or_else(|| Err(std::io::ErrorKind::TimedOut.into())) {
            tracing::warn!(%error, "cannot record this start or stop, so `ringfort doctor` may miscount crashes");
        }
    }
}
