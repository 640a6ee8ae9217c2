//! How far each disk was seen to have promised, as the members of the control set remember it.
//!
//! A disk's promise horizon is durable and never decreases. A disk that claims to be the newest copy of itself with a lower
//! horizon than was seen is an old copy, even if it was copied while running and so knows the last start
//! (docs/internals/design/disks.md). Every conductor sees each disk's horizon about once a second and stores it every
//! `KEEP_EVERY`; what happens in between is the residual risk described in `docs/reference/s3.md`.

use crate::checksummed;
use crate::file::{self, FileError, Kind, Secrecy};
use ringfort_jobs::report;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::DiskId;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::locks::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};

pub(crate) const FILE_NAME: &str = "horizons";
const FORMAT_VERSION: u8 = 1;

/// How often the horizons are written, if they have changed.
const KEEP_EVERY: Duration = Duration::from_secs(2);

/// What this process has seen.
#[derive(Debug)]
pub struct Horizons {
    path: PathBuf,
    seen: Mutex<SeenHorizons>,
    /// Told when there is something new to write.
    risen: Notify,
}

#[derive(Debug, Default)]
struct SeenHorizons {
    of: BTreeMap<DiskId, Timestamp>,
    is_kept: bool,
}

#[derive(Serialize, Deserialize)]
struct SavedHorizons {
    of: Vec<(DiskId, Timestamp)>,
}

#[cfg(test)]
ringfort_pins::pin!("file-horizons", types: [SavedHorizons]);

impl Horizons {
    /// Loads the horizons from a folder. Blocks. A damaged file is started over: the other members remember them too.
    ///
    /// # Errors
    /// I/O errors.
    pub fn open(folder: &Path) -> Result<Self, FileError> {
        let path = folder.join(FILE_NAME);
        let kept = match checksummed::read(&path, Secrecy::Plain, |bytes| decode(&path, bytes)) {
            Ok(kept) => kept.map_or_else(Vec::new, |kept| kept.of),
            Err(FileError::Damaged { why, .. }) => {
                tracing::error!(path = %path.display(), %why, "the list of the disks' horizons is damaged; starting a new one");
                Vec::new()
            }
            Err(error) => return Err(error),
        };
        let seen = SeenHorizons {
            of: kept.into_iter().collect(),
            is_kept: true,
        };
        Ok(Self {
            path,
            seen: Mutex::new(seen),
            risen: Notify::new(),
        })
    }

    /// Records how far a disk has promised; a lower value than before is ignored.
    pub fn see(&self, disk: DiskId, horizon: Timestamp) {
        let mut seen = self.seen.lock();
        let known = seen.of.entry(disk).or_default();
        if horizon > *known {
            *known = horizon;
            seen.is_kept = false;
            self.risen.notify_one();
        }
    }

    /// The highest horizon seen of a disk; zero: none.
    pub fn of(&self, disk: DiskId) -> Timestamp {
        self.seen.lock().of.get(&disk).copied().unwrap_or_default()
    }

    /// Forgets disks that the layout does not name.
    pub fn retain(&self, is_named: impl Fn(DiskId) -> bool) {
        self.seen.lock().of.retain(|disk, _| is_named(*disk));
    }

    /// Writes what was seen, where it has changed. Blocks.
    ///
    /// # Errors
    /// I/O errors; it is tried again with the next call.
    pub fn keep(&self) -> Result<(), FileError> {
        let kept = {
            let mut seen = self.seen.lock();
            if seen.is_kept {
                return Ok(());
            }
            seen.is_kept = true;
            SavedHorizons {
                of: seen.of.iter().map(|(disk, at)| (*disk, *at)).collect(),
            }
        };
        let body = postcard::to_vec(&kept).expect("what was seen is plain data");
        let framed = file::frame(Kind::Horizons, FORMAT_VERSION, &body);
        let written = checksummed::write(&self.path, &framed, Secrecy::Plain);
        if written.is_err() {
            self.seen.lock().is_kept = false;
        }
        written
    }

    /// Waits until there is something to write.
    async fn when_unsaved(&self) {
        let is_kept = || self.seen.lock().is_kept;
        while is_kept() {
            self.risen.notified().await;
        }
    }

    /// Keeps what is seen until `shutdown` turns true, and once more then.
    pub async fn keep_up(self: Arc<Self>, mut shutdown: watch::Receiver<bool>) {
        let mut ends = false;
        while !ends {
            let due = async {
                tokio::time::sleep(KEEP_EVERY).await;
                self.when_unsaved().await;
            };
            tokio::select! {
                () = due => {}
                _ = shutdown.wait_for(|stop| *stop) => ends = true,
            }
            let own = Arc::clone(&self);
            let stored =
                spawn_blocking(move || own.keep().map_err(|error| error.to_string())).await;
            if let Err(error) = stored.unwrap_or_else(|error| Err(error.to_string())) {
                tracing::warn!(%error, "cannot store the disks' horizons");
                report::error(error);
            }
            report::pass_finished();
        }
    }
}

fn decode(path: &Path, bytes: &[u8]) -> Result<SavedHorizons, FileError> {
    file::decode(Kind::Horizons, &[FORMAT_VERSION], path, bytes)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    fn disk(number: u128) -> DiskId {
        DiskId::from_u128(number)
    }

    #[test]
    fn only_a_horizon_that_rises_wakes_the_keeper() {
        let folder = tempfile::tempdir().unwrap();
        let horizons = Horizons::open(folder.path()).unwrap();
        horizons.see(disk(1), Timestamp(5));
        horizons.keep().unwrap();
        let mut unkept = std::pin::pin!(horizons.when_unsaved());
        horizons.see(disk(1), Timestamp(5));
        assert!(unkept.as_mut().now_or_never().is_none());
        horizons.see(disk(1), Timestamp(6));
        assert!(unkept.now_or_never().is_some());
    }

    #[test]
    fn what_was_seen_only_rises_and_outlives_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let horizons = Horizons::open(folder.path()).unwrap();
        horizons.see(disk(1), Timestamp(5));
        horizons.see(disk(1), Timestamp(4));
        horizons.see(disk(2), Timestamp(7));
        horizons.keep().unwrap();
        horizons.see(disk(1), Timestamp(9));
        let again = Horizons::open(folder.path()).unwrap();
        assert_eq!(
            (again.of(disk(1)), again.of(disk(2))),
            (Timestamp(5), Timestamp(7))
        );
        assert_eq!(again.of(disk(3)), Timestamp::ZERO);
        horizons.keep().unwrap();
        let again = Horizons::open(folder.path()).unwrap();
        assert_eq!(again.of(disk(1)), Timestamp(9));
        again.retain(|id| id == disk(2));
        assert_eq!(again.of(disk(1)), Timestamp::ZERO);
    }
}
