//! Counts crashes. The folder's lock file lists the recent starts, in seconds since 1970, and a stop on request empties it.

use crate::folder::probe;
use ringfort_control::file::{self, FolderLock};
use ringfort_coordinator::Coordinator;
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::time::Instant;

const REMEMBERED_S: u64 = 3_600;
const REMEMBERED_MAX: usize = 100;
/// The folder's disk may hang.
const WRITTEN_WITHIN: Duration = Duration::from_secs(1);

/// The record of starts. It holds the folder's lock.
pub(super) struct Starts(Arc<FolderLock>);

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
        let record = Self(Arc::new(lock));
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
        let (lock, (done, written)) = (Arc::clone(&self.0), mpsc::channel());
        let thread = std::thread::Builder::new().spawn(move || done.send(lock.set_note(&note)));
        let wait = |_| {
            written
                .recv_timeout(WRITTEN_WITHIN)
                .map_err(std::io::Error::other)?
        };
        if let Err(error) = thread.and_then(wait) {
            tracing::warn!(%error, "cannot record this start or stop, so `ringfort doctor` may miscount crashes");
        }
    }
}
