//! Tells from their files what the folders of `--data` are, and refuses those that do not fit together.

use crate::failure::Failure;
use crate::folder::{has_store, probe};
use crate::settings::whole_folders;
use crate::start_advice::lost_server_files;
use ringfort_engine::disk::os::NEW_DISK;
use std::path::{Path, PathBuf};

/// Where a further disk has copies of the server's own files.
pub(super) const FOLDER: &str = "store";
/// Each disk has this file.
pub(super) const ANCHOR: &str = "anchor";

/// A store that has taken over MinIO's volume is in this subfolder of each named folder. No bucket can have its name.
pub const NESTED: &str = ".ringfort";

/// The store's folders, for a command that is given these as `--data`. Blocks.
pub fn store_folders(listed: &[PathBuf]) -> Vec<PathBuf> {
    let named = whole_folders(listed);
    locate_store(&named).unwrap_or(named)
}

/// The folders of the store that the `named` ones contain, if they contain one. Blocks.
pub(super) fn locate_store(named: &[PathBuf]) -> Option<Vec<PathBuf>> {
    let is_nested = |folder: &Path| match has_store(folder) {
        true => Some(false),
        false => has_store(&folder.join(NESTED)).then_some(true),
    };
    // A disk that is still spinning up may hold the store, so "there is none" needs every disk's answer.
    let prompt = named.iter().find_map(|it| probe::one(it, is_nested)?);
    match prompt.or_else(|| named.iter().find_map(|it| is_nested(it)))? {
        true => Some(nested(named)),
        false => Some(named.to_vec()),
    }
}

pub(super) fn nested(named: &[PathBuf]) -> Vec<PathBuf> {
    named.iter().map(|it| around(it).join(NESTED)).collect()
}

/// The folder that contains a nested store, or else the store's own.
pub(crate) fn around(store: &Path) -> PathBuf {
    let parent = store.parent().filter(|_| store.ends_with(NESTED));
    parent.unwrap_or(store).to_owned()
}

/// Refuses folders in the wrong order: a further disk cannot be the first folder, nor the other way round.
pub(super) fn check_order(folders: &[PathBuf]) -> Result<(), Failure> {
    let first = &folders[0];
    let is_further = is_disk(first) || has_copy(first);
    if is_further && !first.join("server.json").exists() {
        return Err(Failure::usage(format!(
            "{} is a further disk of a server: name the first folder of that server before it",
            first.display()
        )));
    }
    check_further(&folders[1..])
}

/// Refuses a first folder among the further ones.
pub(super) fn check_further(further: &[PathBuf]) -> Result<(), Failure> {
    let is_first = |folder: &&PathBuf| {
        let files = ["server.json", "membership.json"];
        files.iter().any(|name| folder.join(name).exists())
    };
    match further.iter().find(is_first) {
        None => Ok(()),
        Some(folder) => Err(Failure::usage(format!(
            "{} is the first folder of a server or a node: name it first, or give an empty folder as a further disk",
            folder.display()
        ))),
    }
}

/// Refuses to create a store where the folders say that there was one. Looks only at names: another process may use them.
pub(super) fn check_new(folders: &[PathBuf]) -> Result<(), Failure> {
    let first = &folders[0];
    let further = &folders[1..];
    // If another folder has a spare copy of the store's files, the start will recover them from it.
    if further.iter().any(|folder| has_copy(folder)) {
        return Ok(());
    }
    let disk = first.join("disk1");
    if is_disk(&disk) {
        return Err(Failure::usage(format!(
            "{0} is a disk of a store, but {1} does not contain that store's own files",
            disk.display(),
            first.display()
        ))
        .with_steps(lost_server_files(first)));
    }
    if let Some(new) = [&disk, first]
        .into_iter()
        .find(|it| it.join(NEW_DISK).exists())
    {
        return Err(Failure::usage(format!(
            "{}/{NEW_DISK} says that a disk of a store was replaced, but not of which store: name the store's other folders \
             with --data, too. To create a new store, remove the file",
            new.display()
        )));
    }
    match further.iter().find(|folder| is_disk(folder)) {
        None => Ok(()),
        Some(folder) => Err(Failure::usage(format!(
            "{} is a disk of another store: name the first folder of that store before it, or give an empty folder",
            folder.display()
        ))),
    }
}

fn is_disk(folder: &Path) -> bool {
    folder.join(ANCHOR).exists()
}

/// Whether a further folder has copies of a store's own files.
pub(super) fn has_copy(folder: &Path) -> bool {
    folder.join(FOLDER).join("server.json").exists()
}
