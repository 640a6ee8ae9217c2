//! Tells a missing store from a first start, so that a disk that is not mounted never becomes an empty store.
//!
//! Two things outside a folder can say that it lies on the wrong file system: the [`record`] of earlier starts, and `/etc/fstab`.
//! Without either, an empty folder is a new one. docs/internals/design/disks.md has the reasons for each rule.

mod mounts;
mod record;
mod verdict;

pub(crate) use mounts::{MountTable, resolve};
pub(crate) use record::state_folder;

use crate::failure::Failure;
use crate::folder::{self, probe, remembered_path};
use crate::node::NodeArgs;
use crate::server::around;
use crate::settings::absolute;
use crate::start_advice::missing_store;
use record::{FolderRecord, claim_spare_state_folder, spare_state_folder};
use ringfort_control::layout_store::look_at_layout;
use ringfort_control::mirror::is_majority;
use ringfort_storage_node::folders::says_new;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use verdict::{Absence, Content, FolderFacts, judge};

/// The folders of an existing store whose file system is missing. The process starts without them if it can, and never creates a
/// disk in one.
#[derive(Default)]
pub struct MissingFolders {
    away: Vec<(PathBuf, Absence)>,
    /// How many disks the process has had.
    disk_count: usize,
}

impl MissingFolders {
    /// Refuses the `named` folders, the process's own first, if a start would put something new on the wrong file system. `home`
    /// has the settings of earlier starts, if there were any. Writes nothing. Blocks.
    pub fn find(named: &[PathBuf], home: &Path) -> Result<Self, Failure> {
        // The start reports damaged settings.
        let kept = folder::read_json::<NodeArgs>(&remembered_path(home));
        let kept = kept.ok().flatten().unwrap_or_default();
        let named = named.iter().map(|it| absolute(it));
        let mut folders = named.collect::<Result<Vec<_>, _>>()?;
        if folders.len() == 1 {
            // A disk inside the process's own folder moves with it.
            let is_inside = |disk: &Path| kept.data.iter().any(|it| disk.starts_with(it));
            folders.extend(kept.disk.iter().filter(|it| !is_inside(it)).cloned());
            refuse_copy(&folders, kept.data.as_deref())?;
        }
        if kept.data.is_none() {
            // A first start puts a disk there, which may have a mount of its own.
            folders.extend(folders.first().map(|it| it.join("disk1")));
        }

        let states = Vec::from_iter(
            state_folder(&folders)
                .into_iter()
                .chain(spare_state_folder()),
        );
        let found = probe::each(&folders, move |it| look_at(it, &states));
        let (mut away, mut refused) = (Vec::new(), Vec::new());
        for (at, (folder, facts)) in folders.into_iter().zip(found).enumerate() {
            // A folder that hangs is mounted.
            let Some(facts) = facts else { continue };
            let Some(absence) = judge(&facts) else {
                continue;
            };
            let is_known = kept.data.iter().chain(&kept.disk).any(|it| *it == folder);
            match facts.content {
                // The node knows its disks by their ids.
                Content::Store(_) if at > 0 => {}
                Content::Nothing if is_known => away.push((folder, absence)),
                _ => refused.push((folder, absence)),
            }
        }
        let disk_count = kept.disk.len();
        refuse(&refused).map(|()| Self { away, disk_count })
    }

    /// Adds those of the `disks` that are away to the `awaited` ones.
    pub(crate) fn await_among(&self, disks: &[PathBuf], awaited: &mut Vec<PathBuf>) {
        for (folder, _) in self.away.iter().filter(|(it, _)| disks.contains(it)) {
            if !awaited.contains(folder) {
                awaited.push(folder.clone());
            }
        }
    }

    /// For `--check`, which opens no disk: refuses if too few are left for a start. A server passes its `first` folder, because it
    /// needs most of its folders. A node needs one disk.
    pub(crate) fn check_enough(&self, home: &Path, first: Option<&Path>) -> Result<(), Failure> {
        let left = self.disk_count.saturating_sub(self.away.len());
        let is_enough = match first.map(absolute).transpose()? {
            Some(first) => {
                let has_first = self.away.iter().all(|(it, _)| *it != first);
                is_majority(left, self.disk_count, has_first)
            }
            None => left > 0,
        };
        let is_replicated = || matches!(look_at_layout(home), Ok(Some(it)) if it.replicas > 1);
        match self.away.first() {
            Some((_, absence)) if !is_enough || !is_replicated() => Err(Failure::failed(format!(
                "{}, and the process cannot start without that disk: mount it",
                absence.why
            ))),
            _ => Ok(()),
        }
    }
}

/// Refuses the first of the `folders` if it is a copy of the `original` one, and would open the others only because it remembers them.
/// They are still the original's disks. Blocks.
fn refuse_copy(folders: &[PathBuf], original: Option<&Path>) -> Result<(), Failure> {
    let identity = |folder: &Path| {
        let found = folder
            .metadata()
            .ok()
            .filter(|_| remembered_path(folder).exists());
        found.map(|it| (it.dev(), it.ino()))
    };
    let (Some(original), [own, disk, ..]) = (original.filter(|it| *it != folders[0]), folders)
    else {
        return Ok(());
    };
    match [original, own].map(|it| probe::one(it, identity).flatten()) {
        [Some(then), Some(now)] if then != now => Err(Failure::usage(format!(
            "{} is a copy of {}, so it would change that store's disk {}: name all folders that the copy should use, a server's with \
             --data and a node's with --disk",
            own.display(),
            original.display(),
            disk.display()
        ))),
        _ => Ok(()),
    }
}

/// Refuses an empty folder below a mount point of `/etc/fstab` that is not mounted. For folders that get no record. Blocks.
pub(crate) fn check_mounted(folder: &Path) -> Result<(), Failure> {
    let facts = probe::one(folder, |it| {
        (!it.exists() || folder::holds_no_data(&resolve(it))).then(|| look_at(it, &[]))
    });
    let absence = facts.flatten().as_ref().and_then(judge);
    refuse(&Vec::from_iter(absence.map(|it| (folder.to_owned(), it))))
}

/// Records the file system of each folder that holds a store's files. A process starts even if that fails. Blocks.
pub fn record(folders: &[PathBuf]) {
    let state = state_folder(folders);
    let written = probe::each(folders, move |folder| {
        let facts = look_at(folder, &[]);
        // The record of a disk that is away must stay.
        let Content::Store(owner) = facts.content else {
            return Ok(());
        };
        let file_system = facts.file_system.ok_or("the system lists no mounts")?;
        // A record on the store's own disk would be missing just when it is needed.
        let point = &file_system.mount_point;
        let is_safe = |it: &PathBuf| point.parent().is_none() || !resolve(it).starts_with(point);
        let state = state
            .clone()
            .filter(is_safe)
            .or_else(claim_spare_state_folder);
        let state = state.ok_or("there is no state folder")?;
        FolderRecord::write(&state, &around(folder), file_system, owner)
            .map_err(|it| it.to_string())
    });
    if let Some(why) = written.into_iter().flatten().find_map(Result::err) {
        tracing::info!(
            %why,
            "cannot record the file systems of the data folders, so a later start may not notice a missing one: set XDG_STATE_HOME \
             to a writable folder outside them, or give a server --store-id"
        );
    }
}

/// Gathers the facts about a folder, with its records in the folders `states`. Blocks.
fn look_at(folder: &Path, states: &[PathBuf]) -> FolderFacts {
    // This comes before the list of mounts, because it triggers an automatic mount.
    let content = content_of(folder);
    let folder = around(folder);
    let resolved = resolve(&folder);
    let mounts = MountTable::read();
    FolderFacts {
        content,
        file_system: mounts.file_system(&resolved),
        unmounted: mounts.unmounted_above(&resolved),
        records: Vec::from_iter(states.iter().flat_map(|it| FolderRecord::read(it, &folder))),
        folder,
        resolved,
    }
}

fn content_of(folder: &Path) -> Content {
    if folder::has_store(folder) {
        let id_in = |(file, key): (&str, &str)| {
            let json = folder::read_json::<serde_json::Value>(&folder.join(file)).ok()??;
            Some(json.get(key)?.as_str()?.to_owned())
        };
        let files = [("server.json", "cluster"), ("identity.json", "id")];
        return Content::Store(files.into_iter().find_map(id_in));
    }
    match says_new(folder) || says_new(&folder.join("disk1")) {
        true => Content::NewDisk,
        false => Content::Nothing,
    }
}

/// Fails unless the list is empty. One step overrides the refusal for all of its folders.
fn refuse(refused: &[(PathBuf, Absence)]) -> Result<(), Failure> {
    let Some((folder, first)) = refused.first() else {
        return Ok(());
    };
    let absences = || refused.iter().map(|(_, it)| it);
    let records = absences().flat_map(|it| &it.records).collect();
    let mount_points = absences().flat_map(|it| &it.unmounted).collect();
    // Not a usage error: a supervisor must try again, because the file system may be mounted in a moment.
    Err(Failure::failed(&first.why).with_steps(missing_store(folder, &mount_points, &records)))
}
