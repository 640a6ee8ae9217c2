//! Decides at startup which folders hold a node's disks. If the node's own folder has moved, the disk folders inside it are
//! looked for at the new path.
//!
//! A disk whose data is still needed is never given up silently. Two rules guard against file systems that are merely unmounted:
//! - If a disk's folder is now empty or missing, no new disk is created there automatically. An operator must first add the
//!   marker file [`NEW_DISK`]. The marker lies on the new file system, so it is seen only while that is mounted. The node removes
//!   the marker once the new disk is in the layout.
//! - A disk that is not in the layout never replaces a missing disk automatically. An earlier start may have created it in the
//!   bare mount point, while the real disk was unmounted.
//!
//! For how a new disk enters the layout, see `entries` in `cluster/control`.

use ringfort_control::file;
use ringfort_engine::Engine;
use ringfort_engine::disk::os::{NEW_DISK, NOT_OF_A_DISK, OsDisk};
use ringfort_ring::class::ClassName;
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::{DiskEntry, DiskStanding, Layout};
use std::path::{Path, PathBuf};

/// What a folder holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Held {
    /// A disk.
    Disk(DiskId),
    /// The folder is empty or missing.
    Nothing,
    /// No disk, and an operator has marked the folder as a new disk.
    NewDisk {
        /// Whether the marker also declares the previous disk lost. That disk is then replaced even if too few other disks hold
        /// its data.
        is_lost: bool,
    },
    /// The folder cannot be read, or holds an incomplete disk.
    Unknown,
}

/// A disk of this node that is in service according to the layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CountedOn {
    /// The disk.
    pub id: DiskId,
    /// Whether enough other disks hold this disk's data.
    pub can_be_lost: bool,
    /// A storage class for which this disk holds the only replicas, if there is one.
    pub single_copies: Option<ClassName>,
}

/// What is known about a node's disks before any of them is opened.
pub struct DiskFolders<'a> {
    /// The node's own folder.
    pub data: &'a Path,
    /// The disk folders that the operator has given for this start.
    pub named: &'a [PathBuf],
    /// The disk folders that the node used at earlier starts.
    pub remembered: &'a [PathBuf],
    /// Where the node's own folder was when `remembered` was recorded. Earlier releases did not record this.
    pub data_then: Option<&'a Path>,
    /// Whether data is replicated across disks. Only then is it useful to start while a disk is missing.
    pub is_replicated: bool,
    /// The disks of this node that are in service according to the layout.
    pub counted_on: Vec<CountedOn>,
    /// Tells whether the layout lists a disk at all, in service or not.
    pub is_known: &'a dyn Fn(DiskId) -> bool,
    /// Inspects a folder.
    pub look: &'a dyn Fn(&Path) -> Held,
    /// Whether a folder is marked as a new disk.
    pub says_new: &'a dyn Fn(&Path) -> bool,
}

/// Why a node refuses to start with these folders. The caller adds what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FoldersError {
    /// The operator has left out a disk folder that the node used before.
    #[error(
        "this node also has the disk folder {}",
        .0.display()
    )]
    LeftOut(PathBuf),
    /// A disk is not where it was.
    #[error(
        "{folder} {}, but disk {disk} of this node was there: is its file system mounted?",
        if *.is_there { "is empty" } else { "is missing" },
        folder = .folder.display(),
    )]
    Gone {
        /// The folder.
        folder: PathBuf,
        /// Whether the folder exists.
        is_there: bool,
        /// The disk.
        disk: DiskId,
    },
    /// A folder holds a different disk than before.
    #[error(
        "{folder} contains disk {found}, which is not in the layout, and disk {disk} of this node is missing: is the file system \
         of {folder} mounted?",
        folder = .folder.display(),
    )]
    Strange {
        /// The folder.
        folder: PathBuf,
        /// The disk found there.
        found: DiskId,
        /// The disk that is missing.
        disk: DiskId,
    },
    /// The old disk cannot be replaced yet, because too few other disks hold its data. For example, the replacement for another
    /// disk may still be filling up.
    #[error("disk {disk} of this node cannot be replaced now: too few others hold its data")]
    Needed {
        /// The new disk's folder.
        folder: PathBuf,
        /// The old disk.
        disk: DiskId,
    },
    /// A new disk would replace one that holds the only replicas of a storage class.
    #[error("disk {disk} of this node holds the only replicas of objects of the class {class}")]
    SingleCopies {
        /// The new disk's folder.
        folder: PathBuf,
        /// The old disk.
        disk: DiskId,
        /// The class.
        class: ClassName,
    },
}

impl DiskFolders<'_> {
    /// Returns the disk folders to open. Folders that the node has used before come first.
    ///
    /// # Errors
    /// If the choice would discard a disk.
    pub fn choose(&self) -> Result<Vec<PathBuf>, FoldersError> {
        let had = self.earlier();
        let left_out = had.iter().find(|folder| !self.named.contains(folder));
        let folders: Vec<PathBuf> = match left_out {
            None => {
                let further = self.named.iter().filter(|folder| !had.contains(folder));
                had.iter().chain(further).cloned().collect()
            }
            Some(_) if self.named.is_empty() => had.clone(),
            // An earlier folder was left out, but the named folders hold all of the disks. So the disks have only moved.
            Some(_) if self.missing_from(self.named).is_empty() => self.named.to_vec(),
            Some(folder) => return Err(FoldersError::LeftOut(folder.clone())),
        };

        let missing = self.missing_from(&folders);
        let Some(disk) = missing.first() else {
            return Ok(folders);
        };

        let holds = |wanted: Held| move |folder: &&PathBuf| (self.look)(folder) == wanted;
        let awaited = self.awaited(&folders);
        let mut empty = had.iter().filter(holds(Held::Nothing));
        if let Some(folder) = empty.find(|folder| !awaited.contains(folder)) {
            return Err(FoldersError::Gone {
                folder: folder.clone(),
                is_there: folder.is_dir(),
                disk: disk.id,
            });
        }

        // Count the folders that could explain a missing disk: they are unreadable, unmounted or marked as a replacement.
        let explains = |folder: &&PathBuf| {
            (self.look)(folder) == Held::Unknown
                || awaited.contains(folder)
                || (self.says_new)(folder)
        };
        let explained = folders.iter().filter(explains).count();
        let strange = had.iter().find_map(|folder| match (self.look)(folder) {
            Held::Disk(found) if !(self.is_known)(found) && !(self.says_new)(folder) => {
                Some((folder, found))
            }
            _ => None,
        });
        if let Some((folder, found)) = strange.filter(|_| missing.len() > explained) {
            return Err(FoldersError::Strange {
                folder: folder.clone(),
                found,
                disk: disk.id,
            });
        }

        let needed = missing.iter().find(|disk| !disk.can_be_lost);
        let new = folders.iter().find(holds(Held::NewDisk { is_lost: false }));
        let single = missing
            .iter()
            .find_map(|disk| Some((disk.id, disk.single_copies?)));
        match (new.cloned(), needed, single) {
            (Some(folder), Some(&CountedOn { id: disk, .. }), _) => {
                Err(FoldersError::Needed { folder, disk })
            }
            (Some(folder), None, Some((disk, class))) => Err(FoldersError::SingleCopies {
                folder,
                disk,
                class,
            }),
            _ => Ok(folders),
        }
    }

    /// Returns the folders in `chosen` that the node should wait for, because they seem to be unmounted. Such a folder used to
    /// hold a disk, and is now empty or unreadable.
    ///
    /// A folder is returned only if the node can start without it.
    pub fn awaited(&self, chosen: &[PathBuf]) -> Vec<PathBuf> {
        let has_disk = self.missing_from(chosen).len() < self.counted_on.len();
        let is_away = |folder: &PathBuf| match (self.look)(folder) {
            Held::Nothing => has_disk && self.is_replicated,
            Held::Unknown => !self.counted_on.is_empty(),
            Held::Disk(_) | Held::NewDisk { .. } => false,
        };
        let had = self.earlier().into_iter();
        had.filter(|it| chosen.contains(it))
            .filter(is_away)
            .collect()
    }

    /// Returns the current paths of the disk folders that the node used before.
    fn earlier(&self) -> Vec<PathBuf> {
        let mut had = Vec::new();
        for folder in self.remembered {
            let now = self.found_now(folder);
            // Two remembered folders are always two different disks. If both now map to the same path, the second keeps its old
            // path.
            had.push(if had.contains(&now) {
                folder.clone()
            } else {
                now
            });
        }
        had
    }

    /// Returns the node's disks that are in service but in none of these folders.
    fn missing_from(&self, folders: &[PathBuf]) -> Vec<CountedOn> {
        let held: Vec<Held> = folders.iter().map(|folder| (self.look)(folder)).collect();
        let mut missing = self.counted_on.clone();
        missing.retain(|disk| !held.contains(&Held::Disk(disk.id)));
        missing
    }

    /// Returns the current path of a disk folder that was used at an earlier start. For example, if the node's own folder has
    /// moved from `/old` to `/new`, then `/old/disk1` is now `/new/disk1`.
    fn found_now(&self, folder: &Path) -> PathBuf {
        if let Some(then) = self.data_then {
            return match folder.strip_prefix(then) {
                Ok(inside) => self.data.join(inside),
                Err(_) => folder.to_owned(),
            };
        }
        // The node's previous folder is unknown, because earlier releases did not record it. To detect a move, look for a disk
        // folder of the same name inside the node's current folder.
        let Some(inside) = folder.file_name().map(|name| self.data.join(name)) else {
            return folder.to_owned();
        };
        let there = (self.look)(folder);
        let here = (self.look)(&inside);
        let is_moved = match (there, here) {
            (Held::Disk(there), Held::Disk(here)) => there == here,
            (_, Held::Disk(_)) => true,
            // There is no disk at the remembered path. If that path is relative, the working directory may have changed, so
            // assume that the disk folder was inside the node's own folder.
            (Held::Nothing, _) => folder.is_relative(),
            _ => false,
        };
        if is_moved { inside } else { folder.to_owned() }
    }
}

/// Returns the disks of `node` that are in service according to the layout. Emptying one of them would lose a copy of some
/// data.
pub fn counted_on(layout: Option<&Layout>, node: NodeId) -> Vec<CountedOn> {
    let Some((layout, (index, _))) = layout.and_then(|layout| Some((layout, layout.node(node)?)))
    else {
        return Vec::new();
    };
    let disks = layout
        .disks
        .iter()
        .filter(|disk| usize::from(disk.node) == index && disk.standing == DiskStanding::In);
    let counted_on = |disk: &DiskEntry| CountedOn {
        id: disk.id,
        can_be_lost: layout.can_lose(disk.id),
        single_copies: layout.single_copies_on(disk.id),
    };
    disks.map(counted_on).collect()
}

/// Inspects a folder without creating anything in it. Blocks.
pub fn look_into(folder: &Path) -> Held {
    let Ok(names) = file::names_in(folder) else {
        return Held::Unknown;
    };
    let names = names.unwrap_or_default();
    let nothing = || match names.iter().any(|name| name == NEW_DISK) {
        true => Held::NewDisk {
            is_lost: says_lost(&folder.join(NEW_DISK)),
        },
        false => Held::Nothing,
    };
    if names
        .iter()
        .all(|name| NOT_OF_A_DISK.iter().any(|it| name == it))
    {
        return nothing();
    }

    let Ok(disk) = OsDisk::open(folder) else {
        return Held::Unknown;
    };
    match Engine::id_in(&disk) {
        Some(id) => Held::Disk(id),
        // Creating a disk in this folder was interrupted, so the folder still counts as empty.
        None if Engine::exists(&disk) == Ok(false) => nothing(),
        None => Held::Unknown,
    }
}

/// Whether a folder is marked as a new disk. Blocks.
pub fn says_new(folder: &Path) -> bool {
    file::read(&folder.join(NEW_DISK)).is_ok_and(|said| said.is_some())
}

fn says_lost(new_disk: &Path) -> bool {
    let said = file::read(new_disk).ok().flatten();
    said.is_some_and(|said| said.trim_ascii() == b"lost")
}

/// Removes the file that marks a folder as a new disk. Call this once the disk is in the layout. Blocks.
pub(crate) fn forget_new_disk(folder: &Path) {
    if let Err(error) = file::remove(&folder.join(NEW_DISK)) {
        // Not fatal: the disk is healthy and keeps serving.
        tracing::error!(%error, "cannot remove this file; remove it by hand, or the folder counts as a new disk again");
    }
}

#[cfg(test)]
mod tests;
