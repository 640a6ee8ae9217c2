//! The records of which file system a folder was on when it last held a store.
//!
//! Each path has its own small file in the state folder, so processes that share a home never write the same one. A record is only
//! evidence: deleting it loses nothing, and the next start writes it again.

use super::mounts::{FileSystem, MountTable, resolve};
use crate::folder;
use crate::server::{NESTED, around};
use ringfort_control::file::{self, FileError, Secrecy};
use rustix::fs::{Access, access};
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use twox_hash::XxHash64;

/// The state folder of the systemd units and of the images.
const SYSTEM_STATE: &str = "/var/lib/ringfort-state";
/// Where a user's records go if the state folder would vanish with the store's disk. The user's id follows.
const SPARE_STATE: &str = "/var/tmp/ringfort-state-";
/// With more records than this, a new one prunes the others.
const PRUNE_ABOVE: usize = 256;
/// How many records of missing file systems survive that.
const MISSING_MAX: usize = 128;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FolderRecord {
    pub(super) folder: PathBuf,
    pub(super) file_system: FileSystem,
    /// The id of the server's store, or of the node or gateway; `None` for a further disk.
    pub(super) owner: Option<String>,
}

#[cfg(test)]
ringfort_pins::pin_json!(FolderRecord, FileSystem);

impl FolderRecord {
    /// The files in `state` that have a record of this folder, and their contents; `None` for a damaged one. Blocks.
    pub(super) fn read(state: &Path, folder: &Path) -> Vec<(PathBuf, Option<Self>)> {
        let files = files_of(state, folder)
            .into_iter()
            .filter(|it| it.is_file());
        files.map(|it| (it.clone(), Self::load(&it))).collect()
    }

    /// Records a folder, unless its records are up to date. Blocks.
    pub(super) fn write(
        state: &Path,
        folder: &Path,
        file_system: FileSystem,
        owner: Option<String>,
    ) -> Result<(), FileError> {
        let record = Self {
            // JSON can hold only UTF-8.
            folder: resolve(folder).to_string_lossy().into_owned().into(),
            file_system,
            owner,
        };
        let mut outdated = files_of(state, folder);
        outdated.retain(|it| Self::load(it).as_ref() != Some(&record));
        for path in outdated {
            let json =
                serde_json::to_vec(&record).map_err(|it| file::damaged(&path, it.to_string()))?;
            file::create_folder(state)?;
            file::write_durably(&path, &json, Secrecy::Plain)?;
            prune(state)?;
        }
        Ok(())
    }

    fn load(path: &Path) -> Option<Self> {
        serde_json::from_slice(&file::read(path).ok()??).ok()
    }
}

/// Where the records are. `None` if there is no home, or if it lies in one of the store's `folders`, and would vanish with that.
pub(crate) fn state_folder(folders: &[PathBuf]) -> Option<PathBuf> {
    let chosen = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let state = match chosen.filter(|it| it.is_absolute()) {
        Some(chosen) => chosen.join("ringfort"),
        None if access(SYSTEM_STATE, Access::WRITE_OK).is_ok() => SYSTEM_STATE.into(),
        None => std::env::home_dir()?.join(".local/state/ringfort"),
    };
    let is_inside =
        |it: &PathBuf| std::path::absolute(around(it)).is_ok_and(|it| state.starts_with(it));
    (state.is_absolute() && !folders.iter().any(is_inside)).then_some(state)
}

fn spare_state_path() -> PathBuf {
    PathBuf::from(format!("{SPARE_STATE}{}", geteuid().as_raw()))
}

/// The second place for records, if it exists. `None` also if another user has taken its name, and could forge them. Blocks.
pub(super) fn spare_state_folder() -> Option<PathBuf> {
    let spare = spare_state_path();
    let found = spare.symlink_metadata().ok()?;
    (found.is_dir() && found.uid() == geteuid().as_raw()).then_some(spare)
}

/// Creates the [`spare_state_folder`] if it is missing, and returns it. Blocks.
#[allow(
    clippy::disallowed_methods,
    reason = "it opens a folder only to lock it"
)]
pub(super) fn claim_spare_state_folder() -> Option<PathBuf> {
    file::create_folder(&spare_state_path()).ok()?;
    let spare = spare_state_folder()?;
    // systemd's cleaner of old files spares a folder that is locked. The lock lasts as long as the process.
    std::mem::forget(File::open(&spare).map(|it| (it.try_lock_shared(), it)));
    Some(spare)
}

/// A folder has a record under the path that names it, and one under the path that its links lead to: either may be missing later.
fn files_of(state: &Path, folder: &Path) -> BTreeSet<PathBuf> {
    // Machines may share a home, but not their paths.
    let machine = file::read(Path::new("/etc/machine-id")).ok().flatten();
    let seed = XxHash64::oneshot(0, &machine.unwrap_or_default());
    let file_of = |path: PathBuf| {
        let path = PathBuf::from_iter(path.components());
        let hash = XxHash64::oneshot(seed, path.as_os_str().as_encoded_bytes());
        state.join(format!("{hash:016x}.json"))
    };
    let paths = std::path::absolute(folder)
        .into_iter()
        .chain([resolve(folder)]);
    paths.map(file_of).collect()
}

/// Bounds the records that short-lived stores leave. A store that exists always keeps its record. One that was deleted on purpose
/// needs none. Of the rest, the oldest go.
fn prune(state: &Path) -> Result<(), FileError> {
    let names = file::names_in(state)?.unwrap_or_default();
    if names.len() <= PRUNE_ABOVE {
        return Ok(());
    }
    let mounts = MountTable::read();
    let mut missing = Vec::new();
    for path in names.iter().map(|it| state.join(it)) {
        let record = FolderRecord::load(&path);
        let Some(record) = record.filter(|_| path.extension().is_some_and(|it| it == "json"))
        else {
            continue;
        };
        if folder::has_store(&record.folder) || folder::has_store(&record.folder.join(NESTED)) {
            continue;
        }
        match mounts.file_system(&record.folder) {
            Some(now) if now.is_same_as(&record.file_system) => drop(file::remove(&path)?),
            _ => missing.push(path),
        }
    }
    missing.sort_by_cached_key(|it| Reverse(it.metadata().and_then(|it| it.modified()).ok()));
    let mut oldest = missing.iter().skip(MISSING_MAX);
    oldest.try_for_each(|it| file::remove(it).map(drop))
}

#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn many_short_lived_stores_leave_few_records_and_evict_no_existing_one() {
        let top = tempfile::tempdir().unwrap();
        let at = |name: &str| top.path().canonicalize().unwrap().join(name);
        let state = at("state");
        let here = MountTable::read().file_system(&state).unwrap();
        let elsewhere = FileSystem {
            mount_point: at("disk"),
            ..here.clone()
        };
        let write = |name: &str, on: &FileSystem| {
            FolderRecord::write(&state, &at(name), on.clone(), None).unwrap();
        };
        let is_recorded =
            |name| matches!(FolderRecord::read(&state, &at(name))[..], [(_, Some(_))]);
        let write_many = |on: &FileSystem| {
            std::thread::scope(|threads| {
                for thread in 0..4 {
                    let names = (0..PRUNE_ABOVE / 3).map(move |it| format!("{thread}-{it}"));
                    threads.spawn(move || names.for_each(|it| write(&it, on)));
                }
            });
            assert!(state.read_dir().unwrap().count() <= PRUNE_ABOVE);
        };
        std::fs::create_dir(at("kept")).unwrap();
        std::fs::write(at("kept/server.json"), "").unwrap();
        write("kept", &here);
        write("disk/unmounted", &elsewhere);

        write_many(&here);
        assert!(is_recorded("kept") && is_recorded("disk/unmounted"));
        write_many(&elsewhere);
        assert!(is_recorded("kept"));
    }
}
