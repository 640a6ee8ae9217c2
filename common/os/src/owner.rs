//! Creates the files and folders of a store, so that a command run with `sudo` leaves nothing that the store's user cannot open.
//!
//! Root gives everything that it creates in another user's store to that user. It never changes the owner of an existing file. A
//! store that root has started stays root's, whoever owns the folder.

#![allow(clippy::disallowed_methods, reason = "calls to the file system")]

use rustix::fs::{Mode, OFlags};
use rustix::process::{getegid, geteuid};
use std::fs::{DirBuilder, File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::Path;

/// The name of the lock file in a folder.
pub const LOCK_FILE: &str = "lock";

/// The files whose owner is the store's user. Every data folder, disk and index folder has at least one.
const MARKERS: [&str; 4] = ["identity.json", "server.json", "anchor", LOCK_FILE];
const STICKY_BIT: u32 = 0o1000;

/// Creates a file for reading and writing.
///
/// # Errors
/// `AlreadyExists` if the name is taken, even by a link, or any other system error.
pub fn create_file(path: &Path, mode: u32) -> io::Result<File> {
    // Look first, because the new file may itself be a marker.
    let marker = foreign_marker(path);
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path)?;
    if let Some(marker) = marker {
        copy_owner(&marker, &file)?;
    }
    Ok(file)
}

/// Creates a folder whose parent exists.
///
/// # Errors
/// `AlreadyExists` if the name is taken, or any other system error.
pub fn create_folder(path: &Path, mode: u32) -> io::Result<()> {
    DirBuilder::new().mode(mode).create(path)?;
    let Some(marker) = foreign_marker(path) else {
        return Ok(());
    };
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let folder = File::from(rustix::fs::open(path, flags, Mode::empty())?);
    copy_owner(&marker, &folder)
}

/// Makes a data folder that has lost its files part of the store that owns `disk`, so that new files in it get that store's user.
/// A folder of root changes its owner only if it holds nothing of root's.
///
/// # Errors
/// Any system error.
pub fn adopt_folder(folder: &Path, disk: &Path) -> io::Result<()> {
    let lock = LOCK_FILE;
    let marker = foreign_marker(&disk.join(lock)).filter(|_| marker_in(folder).is_none());
    let Some(marker) = marker else {
        return Ok(());
    };

    let opened = File::open(folder)?;
    let found = opened.metadata()?;
    let mut is_free = found.uid() == 0 && found.mode() & STICKY_BIT == 0 && !folder.is_symlink();
    for entry in folder.read_dir()? {
        let entry = entry?;
        is_free &= entry.metadata()?.uid() == marker.uid() || entry.file_name() == "lost+found";
    }
    if is_free {
        copy_owner(&marker, &opened)?;
    }
    if is_free || found.uid() == marker.uid() {
        copy_owner(&marker, &create_file(&folder.join(lock), 0o600)?)?;
    }
    Ok(())
}

/// Returns a sentence that tells the operator how to give `folder` to this process's user.
pub fn chown_advice(folder: &Path) -> String {
    let uid = geteuid().as_raw();
    let gid = getegid().as_raw();
    let mut name = folder.to_string_lossy().into_owned();
    if name.contains(|it: char| !it.is_ascii_alphanumeric() && !"/._-".contains(it)) {
        name = format!("'{}'", name.replace('\'', r"'\''"));
    }
    let create = if folder.exists() {
        String::new()
    } else {
        format!("mkdir -p {name} && ")
    };
    format!(
        "If the folder is meant for this store, run `{create}chown -R {uid}:{gid} {name}` as root; for a container, do that to \
         the folder that is mounted there"
    )
}

/// Returns the marker of the store that contains `path`, if this process is root and the store is another user's.
fn foreign_marker(path: &Path) -> Option<Metadata> {
    if !geteuid().is_root() {
        return None;
    }

    let path = std::path::absolute(path).ok()?;
    let parent = path.parent()?;
    let folder = parent.metadata().ok()?;
    let marker = match marker_in(parent) {
        // In a shared folder such as /tmp, anybody could have left that file.
        Some(marker) => (folder.mode() & STICKY_BIT == 0).then_some(marker),
        None if folder.uid() == 0 => None,
        // A subfolder of a store has no marker of its own.
        None => {
            let nearest = parent.ancestors().skip(1).take(2).find_map(marker_in);
            nearest.filter(|marker| marker.uid() == folder.uid())
        }
    };
    marker.filter(|marker| marker.uid() != 0)
}

/// Returns the metadata of a file that marks `folder` as part of a store, if it has one.
pub fn marker_in(folder: &Path) -> Option<Metadata> {
    MARKERS
        .iter()
        .filter_map(|name| folder.join(name).symlink_metadata().ok())
        .find(Metadata::is_file)
}

fn copy_owner(from: &Metadata, to: &File) -> io::Result<()> {
    match fchown(to, Some(from.uid()), Some(from.gid())) {
        // Root may lack the capability, or the file system may have no owners. Root can still use the file, and a start that
        // cannot says what to `chown`.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        changed => changed,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt as _, chown};

    #[test]
    fn a_rebuilt_data_folder_gets_the_user_of_its_disk() {
        if !geteuid().is_root() {
            return;
        }
        for (folder_uid, has_file_of_root, expected) in [
            (0, false, [7, 7]),
            (7, true, [7, 7]),
            (0, true, [0, 0]),
            (8, false, [8, 0]),
        ] {
            let disk = tempfile::tempdir().unwrap();
            fchown(
                File::create(disk.path().join("anchor")).unwrap(),
                Some(7),
                None,
            )
            .unwrap();
            let data = tempfile::tempdir().unwrap();
            let at = |name: &str| data.path().join(name);
            chown(data.path(), Some(folder_uid), None).unwrap();
            if has_file_of_root {
                File::create(at("other")).unwrap();
            }

            adopt_folder(data.path(), disk.path()).unwrap();
            create_file(&at("new"), 0o600).unwrap();
            assert_eq!(
                [".", "new"].map(|it| at(it).metadata().unwrap().uid()),
                expected
            );
        }
    }

    #[test]
    fn root_gives_away_only_what_it_creates_in_another_users_store() {
        if !geteuid().is_root() {
            return;
        }
        for (folder_uid, mode, anchor_uid, expected) in [
            (7, 0o700, Some(7), 7),
            (0, 0o770, Some(7), 7),
            (7, 0o700, Some(0), 0),
            (7, 0o700, None, 0),
            (0, 0o1777, Some(7), 0),
        ] {
            let top = tempfile::tempdir().unwrap();
            let at = |name: &str| top.path().join(name);
            chown(top.path(), Some(folder_uid), None).unwrap();
            std::fs::set_permissions(top.path(), std::fs::Permissions::from_mode(mode)).unwrap();
            if anchor_uid.is_some() {
                fchown(File::create(at("anchor")).unwrap(), anchor_uid, None).unwrap();
            }

            create_file(&at("lock"), 0o600).unwrap();
            create_folder(&at("tls"), 0o700).unwrap();
            create_file(&at("tls/key"), 0o600).unwrap();
            let owners = ["lock", "tls", "tls/key"].map(|it| at(it).metadata().unwrap().uid());
            assert_eq!(owners, [expected; 3], "{folder_uid}, {anchor_uid:?}");
        }
    }
}
