//! The temporary folder for the store of a dry run.

use crate::failure::Failure;
use ringfort_wire::environment::Environment;
use std::path::PathBuf;

/// Dropping it deletes the folder.
pub(super) struct Scratch(pub(super) PathBuf);

impl Scratch {
    pub(super) fn create(environment: &Environment) -> Result<Self, Failure> {
        let name = format!("ringfort-{}", hex::encode(environment.random_id()));
        let path = std::env::temp_dir().join(name);
        match ringfort_os::owner::create_folder(&path, 0o700) {
            Ok(()) => Ok(Self(path)),
            Err(why) => Err(Failure::failed(format!(
                "cannot create {} ({why}): set TMPDIR to a writable folder",
                path.display()
            ))),
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, folder = %self.0.display(), "cannot delete the dry run's store");
        }
    }
}
