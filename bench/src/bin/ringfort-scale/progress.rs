//! How far a run is, and what it has reported, kept in a file.

use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Progress {
    #[serde(skip)]
    file: PathBuf,
    /// For each batch that is written, the id of its first version; empty without versioning.
    pub(crate) batches: Vec<String>,
    pub(crate) has_rule: bool,
    pub(crate) kills: u32,
    pub(crate) is_done: bool,
    pub(crate) lines: Vec<String>,
}

impl Progress {
    pub(crate) fn open(folder: &Path) -> Result<Self, String> {
        let file = folder.join("progress.json");
        let read = || -> std::io::Result<Self> {
            std::fs::create_dir_all(folder)?;
            match std::fs::read(&file) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
                bytes => Ok(serde_json::from_slice(&bytes?)?),
            }
        };
        let progress = read().map_err(|error| format!("{}: {error}", file.display()))?;
        Ok(Self { file, ..progress })
    }

    /// Prints a result. After the next [`Progress::save`], a run that continues this one prints it again.
    pub(crate) fn report(&mut self, line: String) {
        println!("{line}");
        self.lines.push(line);
    }

    pub(crate) fn save(&self) -> Result<(), String> {
        let write = || -> std::io::Result<()> {
            let next = self.file.with_extension("next");
            std::fs::write(&next, serde_json::to_vec(self)?)?;
            std::fs::rename(&next, &self.file)
        };
        write().map_err(|error| format!("{}: {error}", self.file.display()))
    }
}
