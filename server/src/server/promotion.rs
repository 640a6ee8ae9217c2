//! Makes a further folder of a server its first one, once the old first disk is drained (docs/internals/design/previews.md).
//!
//! ```text
//! FOLDER/*        -> FOLDER/disk1.moving/* -> FOLDER/disk1/*
//! FOLDER/store/*  -> FOLDER/*
//! ```
//!
//! Files are only renamed, and the next start finishes an interrupted promotion. The result is an ordinary first folder.

use super::folders::{ANCHOR, FOLDER, check_further, has_copy};
use crate::failure::Failure;
use crate::folder::{self, remembered_path};
use crate::node::NodeArgs;
use ringfort_control::acceptor::ControlAcceptor;
use ringfort_control::disk_layout;
use ringfort_control::file::{self, FileError, Secrecy};
use ringfort_control::layout_store::look_at_layout;
use ringfort_engine::disk::os::NOT_OF_A_DISK;
use ringfort_os::reserve::RESERVE_FILE;
use ringfort_ring::layout::Layout;
use ringfort_storage_node::folders::{Held, look_into};
use std::ffi::OsString;
use std::path::{Path, PathBuf};

const STAGING: &str = "disk1.moving";
const MADE: &str = "server.json";

/// Whether a folder has only a further disk's copy of the server's own files.
pub(super) fn is_candidate(folder: &Path) -> bool {
    has_copy(folder) && !folder.join(MADE).exists()
}

/// Whether the promotion of a folder has begun, or has finished. The folder can then no longer be a further disk.
pub(super) fn has_begun(folder: &Path) -> bool {
    let has_moved = folder.join("disk1").join(ANCHOR).exists() && !folder.join(ANCHOR).exists();
    folder.join(FOLDER).exists() && (has_moved || folder.join(STAGING).exists())
}

/// Refuses to promote the first of `folders` unless the server needs no other folders. Blocks.
pub(super) fn check(folders: &[PathBuf]) -> Result<(), Failure> {
    check_further(&folders[1..])?;
    let first = &folders[0];
    if has_begun(first) {
        return Ok(());
    }
    let layout = look_at_layout(&first.join(FOLDER)).map_err(Failure::start)?;
    let held = folder::probe::each(folders, look_into);
    let held = Vec::from_iter(held.into_iter().map(|it| it.unwrap_or(Held::Unknown)));
    let advice = match layout {
        Some(layout) if is_complete(&layout, &held) => return Ok(()),
        Some(layout) if layout.nodes.len() == 1 => "drain its disk, and stop the server",
        _ => "stop the server, and copy that folder to another disk",
    };
    Err(Failure::usage(format!(
        "{} is a further disk of a server: name the first folder of that server before it. To do without the first folder, {advice}",
        first.display()
    )))
}

/// Whether `held` has every disk that holds or gets data. In a cluster, the first folder also has the node's vote.
fn is_complete(layout: &Layout, held: &[Held]) -> bool {
    let mut disks = layout.disks.iter();
    layout.nodes.len() == 1
        && matches!(held[0], Held::Disk(_))
        && disks.all(|disk| {
            let is_drained = layout.weight_bytes(disk) == 0 && !layout.has_partitions(disk.id);
            is_drained || held.contains(&Held::Disk(disk.id))
        })
}

/// Promotes the first of `folders`, which have passed [`check`]. Blocks.
pub(super) fn promote(folders: &[PathBuf]) -> Result<(), Failure> {
    let first = &folders[0];
    let _lock = folder::open(first)?;
    let refusal = |error| folder::with_remedy(first, error);
    move_disk(first).map_err(refusal)?;

    let copy = first.join(FOLDER);
    let path = remembered_path(&copy);
    if let Some(mut kept) = folder::read_json::<NodeArgs>(&path)? {
        let (data, disks) = super::store::named(folders)?;
        kept.data = Some(data);
        kept.disk = disks;
        folder::write_json(&path, &kept, Secrecy::Plain)?;
    }
    move_own_files(&copy, first).map_err(refusal)?;
    tracing::warn!(folder = %first.display(), "this is now the server's first folder; the old one is no longer used");
    Ok(())
}

fn move_disk(first: &Path) -> Result<(), FileError> {
    let disk = first.join("disk1");
    if disk.join(ANCHOR).exists() {
        return Ok(());
    }
    let staging = first.join(STAGING);
    file::create_folder(&staging)?;
    let mut names = file::names_in(first)?.unwrap_or_default();
    names.retain(|name| name == RESERVE_FILE || NOT_OF_A_DISK.iter().all(|it| name != it));
    names.retain(|name| name == disk_layout::FOLDER || !first.join(name).is_dir());
    // The anchor leaves first, so that no release can open half a disk after a crash.
    let (anchor, rest): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| name == ANCHOR);
    move_durably(&anchor, first, &staging)?;
    move_durably(&rest, first, &staging)?;
    file::rename(&staging, &disk)?;
    file::sync_folder(first)
}

fn move_own_files(copy: &Path, first: &Path) -> Result<(), FileError> {
    let mut names = file::names_in(copy)?.unwrap_or_default();
    names.retain(|name| name != "lock" && !name.to_string_lossy().starts_with(MADE));
    move_durably(&names, copy, first)?;
    ControlAcceptor::reset(first)?;
    // This file ends the promotion.
    move_durably(&[MADE.into()], copy, first)
}

/// Moves files, and syncs both folders. Otherwise a power cut could undo this step, and keep the next one.
fn move_durably(names: &[OsString], from: &Path, to: &Path) -> Result<(), FileError> {
    for name in names {
        file::rename(&from.join(name), &to.join(name))?;
    }
    file::sync_folder(to)?;
    file::sync_folder(from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::id::{ClusterId, DiskId};
    use ringfort_ring::layout::DiskEntry;

    #[test]
    fn the_old_first_folder_cannot_start_once_a_promotion_has_begun() {
        let parent = tempfile::tempdir().unwrap();
        let folders = ["old", "new"].map(|name| parent.path().join(name));
        let new = &folders[1];
        let is_refused = || {
            let found = crate::server::home::ServerHome::find(&folders, true);
            found.is_err_and(|it| it.message.contains("has replaced"))
        };
        file::create_folder(&new.join(FOLDER)).unwrap();
        file::write_durably(&new.join(ANCHOR), b"", Secrecy::Plain).unwrap();
        assert!(!is_refused());
        file::create_folder(&new.join(STAGING)).unwrap();
        assert!(is_refused());
        move_disk(new).unwrap();
        assert!(is_refused());
    }

    #[test]
    fn only_a_lone_server_with_all_its_data_is_promoted() {
        let mut layout = crate::server::spare::tests::layout(ClusterId::from_u128(7));
        let [holder, empty] = [1, 2].map(DiskId::from_u128);
        layout.disks.push(DiskEntry::new(empty, 0, 0));
        layout.disks[0].capacity_bytes = 0;
        assert!(is_complete(&layout, &[Held::Disk(holder)]));
        assert!(!is_complete(&layout, &[Held::Disk(empty)]));
        layout.nodes.push(layout.nodes[0].clone());
        assert!(!is_complete(&layout, &[Held::Disk(holder)]));
    }
}
