//! Deletes files and folders of MinIO's drives, and never follows a link. Every call blocks.

#![allow(
    clippy::disallowed_methods,
    reason = "MinIO's files need no sync for each deletion"
)]

use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::path::Path;

/// Deletes a file of a drive, if it exists.
pub(super) fn remove_inside(drive: &Path, file: &str) -> io::Result<()> {
    let path = drive.canonicalize()?.join(file);
    let removed = path.canonicalize().and_then(|real| match real == path {
        true => fs::remove_file(real),
        false => Ok(()),
    });
    match removed {
        Err(why) if why.kind() != ErrorKind::NotFound => Err(io::Error::other(format!(
            "cannot delete {}: {why}",
            path.display()
        ))),
        _ => Ok(()),
    }
}

/// Deletes everything in a folder but links.
pub(super) fn empty(folder: &Path) -> io::Result<()> {
    let mut entries = folder.read_dir()?.filter(|_| !folder.is_symlink());
    entries.try_for_each(|it| prune(&it?.path(), &mut |_, _| true).map(drop))
}

/// Deletes the files below `path` that `may_go` accepts, and the folders without files. Returns whether `path` is gone.
pub(super) fn prune(
    path: &Path,
    may_go: &mut dyn FnMut(&Path, &Metadata) -> bool,
) -> io::Result<bool> {
    let found = match path.symlink_metadata() {
        Err(why) if why.kind() == ErrorKind::NotFound => return Ok(true),
        found => found?,
    };
    if found.is_file() && may_go(path, &found) {
        return fs::remove_file(path).map(|()| true);
    } else if !found.is_dir() {
        return Ok(false);
    }
    let is_empty = prune_inside(path, may_go)?;
    if is_empty {
        fs::remove_dir(path)?;
    }
    Ok(is_empty)
}

/// Prunes the entries of `path`, if it is a folder. Returns whether none is left.
pub(super) fn prune_inside(
    path: &Path,
    may_go: &mut dyn FnMut(&Path, &Metadata) -> bool,
) -> io::Result<bool> {
    let mut is_empty = true;
    if path.is_dir() && !path.is_symlink() {
        for entry in path.read_dir()? {
            is_empty &= prune(&entry?.path(), may_go)?;
        }
    }
    Ok(is_empty)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_deleted_through_a_link() {
        let top = tempfile::tempdir().unwrap();
        let at = |name: &str| top.path().join(name);
        for folder in ["drive/bucket/key", "outside"] {
            std::fs::create_dir_all(at(folder).join("empty")).unwrap();
            std::fs::write(at(folder).join("xl.meta"), "").unwrap();
        }
        std::os::unix::fs::symlink(at("outside"), at("drive/bucket/link")).unwrap();
        for key in ["key", "link", "absent", "../../outside"] {
            remove_inside(&at("drive"), &format!("bucket/{key}/xl.meta")).unwrap();
        }
        assert!(!prune(&at("drive/bucket"), &mut |_, _| true).unwrap());
        assert!(!at("drive/bucket/key").exists());
        assert!(at("outside/xl.meta").exists() && at("outside/empty").exists());
    }
}
