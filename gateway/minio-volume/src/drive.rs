//! The only way to a volume's files.

use crate::error::{at, damaged, ensure};
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, open, openat, statat};
use rustix::io::Errno;
use std::fmt;
use std::fs::File;
use std::io::{Read, Result, Seek as _, SeekFrom};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

/// One of MinIO's folders. Paths are relative to it, and have no final slash. Errors call a drive by its `Debug` form.
pub trait Drive: Send + Sync + fmt::Debug {
    /// The entries of a folder, in any order. The drive's own folder is `""`.
    fn list(&self, folder: &str) -> Result<Vec<DirEntry>>;

    /// Reads a file from `offset` on.
    fn open(&self, file: &str, offset: u64) -> Result<Box<dyn Read + Send>>;
}

/// A name in a folder.
#[derive(Clone, Debug)]
pub struct DirEntry {
    pub name: String,
    /// A symbolic link counts too: it may stand for a whole bucket, so the failure to list it must be reported.
    pub is_folder: bool,
}

/// A folder on this machine. No name or symbolic link leads out of it.
pub struct LocalDrive {
    path: PathBuf,
    root: OwnedFd,
}

impl LocalDrive {
    /// Opens the folder. The operator chose `path`, so it may pass through links.
    pub fn new(path: &Path) -> Result<Self> {
        let root = open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
        let root = root.map_err(|error| at(path.display(), error.into()))?;
        let path = path.to_owned();
        Ok(Self { path, root })
    }

    /// Opens one name at a time, because `NOFOLLOW` guards only the last name of a path. Without `NONBLOCK`, opening a FIFO would
    /// wait for a writer.
    fn descend(&self, path: &str) -> Result<OwnedFd> {
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let mut opened = self.root.try_clone()?;
        for name in path.split_terminator('/') {
            ensure(name != "..", "the name leads out of its folder")?;
            opened = match openat(&opened, name, OFlags::RDONLY | flags, Mode::empty()) {
                Err(Errno::LOOP) => return Err(damaged("symbolic links are not followed")),
                other => other?,
            };
        }
        Ok(opened)
    }
}

impl Drive for LocalDrive {
    fn list(&self, folder: &str) -> Result<Vec<DirEntry>> {
        let folder = self.descend(folder)?;
        let mut entries = Vec::new();
        for entry in Dir::read_from(&folder)? {
            let entry = entry?;
            let name = entry.file_name();
            let mut kind = entry.file_type();
            if kind == FileType::Unknown {
                let status = statat(&folder, name, AtFlags::SYMLINK_NOFOLLOW)?;
                kind = FileType::from_raw_mode(status.st_mode);
            }
            // A name that is not UTF-8 cannot be a key. The walk reports it as a stray file.
            let is_folder = (kind.is_dir() || kind.is_symlink()) && name.to_str().is_ok();
            let name = name.to_string_lossy().into_owned();
            entries.push(DirEntry { name, is_folder });
        }
        entries.retain(|it| it.name != "." && it.name != "..");
        Ok(entries)
    }

    fn open(&self, file: &str, offset: u64) -> Result<Box<dyn Read + Send>> {
        let mut file = File::from(self.descend(file)?);
        let kind = file.metadata()?.file_type();
        if kind.is_dir() {
            // The key `a/xl.meta` has a folder where the key `a` would have its file.
            return Err(Errno::NOENT.into());
        }
        ensure(kind.is_file(), "it is not a regular file")?;
        file.seek(SeekFrom::Start(offset))?;
        Ok(Box::new(file))
    }
}

impl fmt::Debug for LocalDrive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path.display())
    }
}
