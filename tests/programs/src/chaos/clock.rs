//! A process's clock, moved while it runs, by libfaketime. The monotonic clock goes on as ever, as it does when a real
//! clock is set. A process keeps its clock until it dies: one that was wrong must do without a restart.

use super::sandbox::ROOT;
use std::fs::{read_dir, read_to_string, rename, write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A clock.
#[derive(Debug)]
pub struct Clock {
    library: PathBuf,
    file: PathBuf,
}

impl Clock {
    /// A clock that is right, for the next start of a process.
    ///
    /// # Errors
    /// libfaketime is not installed.
    pub fn new(name: &str) -> Result<Self, String> {
        const LIBRARY: &str = "faketime/libfaketimeMT.so.1";
        let folders = read_dir("/usr/lib").map_err(|error| error.to_string())?;
        let library = folders
            .flatten()
            .map(|folder| folder.path().join(LIBRARY))
            .chain([Path::new("/usr/lib").join(LIBRARY)])
            .find(|library| library.is_file())
            .ok_or("libfaketime is not installed")?;
        let clock = Self {
            library,
            file: format!("{ROOT}/{name}.clock").into(),
        };
        clock.set(0)?;
        Ok(clock)
    }

    /// Waits until a process has it: the loader only warns where it cannot load the library.
    ///
    /// # Errors
    /// It never does.
    pub fn await_taken(process: u32) -> Result<(), String> {
        let give_up = Instant::now() + Duration::from_secs(10);
        loop {
            let maps = read_to_string(format!("/proc/{process}/maps")).unwrap_or_default();
            if maps.contains("libfaketime") {
                return Ok(());
            }
            if Instant::now() > give_up {
                return Err("libfaketime is not taken".to_owned());
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// From now on it is ahead by so much, or behind.
    ///
    /// # Errors
    /// The system refuses.
    pub fn set(&self, ahead_ms: i64) -> Result<(), String> {
        let sign = if ahead_ms < 0 { '-' } else { '+' };
        let ahead = ahead_ms.unsigned_abs();
        let text = format!("{sign}{}.{:03}\n", ahead / 1_000, ahead % 1_000);
        // Whoever reads it reads all of it.
        let next = self.file.with_extension("next");
        write(&next, text)
            .and_then(|()| rename(&next, &self.file))
            .map_err(|error| format!("{}: {error}", self.file.display()))
    }

    /// What a process is started with.
    #[must_use]
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        let on = || "1".to_owned();
        vec![
            ("LD_PRELOAD", self.library.display().to_string()),
            ("FAKETIME_TIMESTAMP_FILE", self.file.display().to_string()),
            // In seconds: to read the file at each look at the clock would take most of a process's time.
            ("FAKETIME_CACHE_DURATION", on()),
            ("NO_FAKE_STAT", on()),
            // By both its names.
            ("DONT_FAKE_MONOTONIC", on()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", on()),
        ]
    }
}
