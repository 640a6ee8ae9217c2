//! A [`Disk`] backed by a real folder.
//!
//! A [`FolderLock`] keeps other processes out until this one exits.
//!
//! New files are preallocated with `fallocate` where supported. File contents are synced with `fdatasync`, and file names with an
//! `fsync` of the folder.
//!
//! Listings omit subfolders and hidden files, such as `lost+found`. Those belong to the file system or a desktop, never to the
//! engine.

#![allow(clippy::disallowed_methods, reason = "a disk on the file system")]

use crate::disk::direct::{DirectFile, write_parts_at};
use crate::disk::removed::RemovalFlags;
use crate::disk::reserve::RESERVE_FILE;
use crate::disk::{Disk, DiskFile};
use ringfort_os::hardware::Hardware;
use ringfort_os::lock::{FolderLock, LOCK_FILE};
use ringfort_os::owner;
use ringfort_wire::file_range::FileRange;
use rustix::fs::{FlockOperation, flock, fstatvfs};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

/// The file that an operator creates to mark an empty folder as a new disk.
pub const NEW_DISK: &str = "new-disk";
/// The file that is written to see whether an idle disk responds.
pub(crate) const PROBE_FILE: &str = "probe";
/// Names that may appear in a data folder but hold none of the engine's data. Most file systems have `lost+found` in their root.
pub const NOT_OF_A_DISK: [&str; 5] = [LOCK_FILE, NEW_DISK, PROBE_FILE, RESERVE_FILE, "lost+found"];

/// A deleted file's space is freed by truncating it in steps of this size, which is one huge page.
///
/// Smaller steps are unsafe. After `sendfile` returns, a socket may still be sending from the file's cached pages. A cut inside a
/// huge page zeroes the rest of that page, so the socket would send zeros.
static FREED_AT_ONCE_BYTES: LazyLock<u64> = LazyLock::new(|| {
    const LARGEST_HUGE_PAGE_BYTES: u64 = 512 << 20;
    let told = std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/hpage_pmd_size");
    let bytes = told.ok().and_then(|text| text.trim().parse().ok());
    bytes.map_or(LARGEST_HUGE_PAGE_BYTES, NonZeroU64::get)
});

/// Raises this process's limit on open files and sockets to the hard limit: most systems default to 1,024. If the system refuses,
/// the limit stays as it is.
pub fn raise_files_max() {
    // macOS has no hard limit, but may refuse more than this.
    const OPEN_MAX: u64 = 10_240;
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum.or(limit.current.map(|now| now.max(OPEN_MAX))),
        ..limit
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, files = limit.current, "cannot raise the limit of open files");
    }
}

/// A data folder, locked for as long as this value lives.
#[derive(Debug)]
pub struct OsDisk {
    folder: PathBuf,
    directory: File,
    is_rotational: bool,
    removals: RemovalFlags,
    _lock: FolderLock,
}

impl OsDisk {
    /// Creates the folder if it is missing (its parent must exist), and locks it.
    ///
    /// # Errors
    /// `WouldBlock` if another process holds the folder, or any other system error.
    pub fn open(folder: &Path) -> io::Result<Self> {
        if !folder.is_dir() {
            owner::create_folder(folder, 0o777)?;
            // Sync the parent folder. Otherwise a crash could lose the new folder's directory entry, and with it all files
            // inside, even synced ones.
            if let Some(parent) = folder.parent() {
                let parent = if parent.as_os_str().is_empty() {
                    Path::new(".")
                } else {
                    parent
                };
                File::open(parent)?.sync_all()?;
            }
        }

        let lock = FolderLock::try_lock(folder).map_err(|error| with_remedy(folder, error))?;
        let Some(lock) = lock else {
            let why = format!("{} is in use by another process", folder.display());
            return Err(io::Error::new(io::ErrorKind::WouldBlock, why));
        };

        let directory = File::open(folder)?;
        Ok(Self {
            is_rotational: ringfort_os::is_rotational(
                Path::new("/sys/dev/block"),
                directory.metadata()?.dev(),
            ),
            directory,
            folder: folder.to_path_buf(),
            removals: RemovalFlags::default(),
            _lock: lock,
        })
    }

    fn path(&self, name: &str) -> io::Result<PathBuf> {
        if name.is_empty() || name.contains('/') || name.starts_with('.') {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "not a valid name for a file in a data folder",
            ));
        }
        self.check_mounted()?;
        Ok(self.folder.join(name))
    }

    /// Fails if the path no longer leads to the folder that was opened. After a lazy unmount, for example, it leads to the
    /// underlying file system. The error is transient, because the disk has lost nothing.
    fn check_mounted(&self) -> io::Result<()> {
        let own = self.directory.metadata()?;
        match std::fs::metadata(&self.folder) {
            Ok(found) if (found.dev(), found.ino()) == (own.dev(), own.ino()) => Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Err(io::Error::new(
                io::ErrorKind::WouldBlock,
                format!(
                    "{} was unmounted, moved or removed; if it is back, restart the node",
                    self.folder.display()
                ),
            )),
        }
    }
}

/// Says what to `chown`, if the system has denied access to a file in `folder`.
fn with_remedy(folder: &Path, error: io::Error) -> io::Error {
    if rustix::io::Errno::from_io_error(&error) != Some(rustix::io::Errno::ACCESS) {
        return error;
    }
    let message = format!("{error}. {}", owner::chown_advice(folder));
    io::Error::new(error.kind(), message)
}

impl Disk for OsDisk {
    fn create(&self, name: &str, len_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        let path = self.path(name)?;
        let file = owner::create_file(&path, 0o600).map_err(|it| with_remedy(&self.folder, it))?;
        if len_bytes > 0
            && let Err(error) = ringfort_os::preallocate(&file, len_bytes)
        {
            // Best effort: the caller gets the first error, and an empty file is harmless.
            drop(std::fs::remove_file(&path));
            return Err(error);
        }
        let direct = DirectFile::open(&path, len_bytes);
        Ok(Arc::new(OsFile::new(file, direct, &self.removals)?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .open(self.path(name)?)
            .map_err(|error| with_remedy(&self.folder, error))?;
        Ok(Arc::new(OsFile::new(file, None, &self.removals)?))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        list_files(&self.folder)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path(name)?;
        self.removals.unlink(&path, || std::fs::remove_file(&path))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let from = self.path(from)?;
        let to = self.path(to)?;
        self.removals.unlink(&to, || std::fs::rename(&from, &to))
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.directory.sync_all()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let facts = fstatvfs(&self.directory)?;
        Ok(facts.f_bavail.saturating_mul(facts.f_frsize))
    }

    fn total_bytes(&self) -> io::Result<u64> {
        let facts = fstatvfs(&self.directory)?;
        Ok(facts.f_blocks.saturating_mul(facts.f_frsize))
    }

    fn is_rotational(&self) -> bool {
        self.is_rotational
    }

    fn hardware(&self) -> Option<Hardware> {
        Some(Hardware::of(&self.folder))
    }
}

pub(super) fn list_files(folder: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if let Ok(name) = entry.file_name().into_string()
            && !NOT_OF_A_DISK.contains(&name.as_str())
            && !name.starts_with('.')
            && !entry.file_type()?.is_dir()
        {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

#[derive(Debug)]
struct OsFile {
    /// Whether the engine has removed the file. This is dropped before `file`, so that it cannot outlive the inode number.
    is_removed: Arc<AtomicBool>,
    file: Arc<File>,
    /// The handle for direct writes. Only newly created files have one, because the log never appends to any others.
    direct: Option<DirectFile>,
}

impl OsFile {
    fn new(file: File, direct: Option<DirectFile>, removals: &RemovalFlags) -> io::Result<Self> {
        // The shared lock marks the file as in use. Dropping a handle of a deleted file truncates that file, unless another
        // handle holds this lock (see `free_in_steps`).
        flock(&file, FlockOperation::NonBlockingLockShared)?;
        // Only the file's owner may ask for this. Reads work without it.
        drop(ringfort_os::keep_access_time(&file));
        Ok(Self {
            is_removed: removals.watch(&file)?,
            file: Arc::new(file),
            direct,
        })
    }
}

impl Drop for OsFile {
    fn drop(&mut self) {
        // Free a deleted file's space only if nothing else shares this handle. A response may still be sending bytes from it.
        if self.is_removed.load(Ordering::Acquire)
            && let Some(file) = Arc::get_mut(&mut self.file)
            && let Err(error) = free_in_steps(file)
        {
            tracing::debug!(%error, "cannot free a removed file in steps; closing it frees the rest");
        }
    }
}

/// Frees a deleted file's blocks gradually, by truncating it in steps. Does nothing if the file still has a name or another
/// handle.
///
/// Just closing the file would free all its blocks at once. Some file systems discard (TRIM) freed blocks immediately, and every
/// sync on the device would wait for that large discard.
fn free_in_steps(file: &File) -> io::Result<()> {
    let facts = file.metadata()?;
    if facts.nlink() > 0 || flock(file, FlockOperation::NonBlockingLockExclusive).is_err() {
        return Ok(());
    }
    let mut steps = (0..facts.len().div_ceil(*FREED_AT_ONCE_BYTES)).rev();
    steps.try_for_each(|step| file.set_len(step * *FREED_AT_ONCE_BYTES))
}

impl DiskFile for OsFile {
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(into, offset)
    }

    fn read_uncached_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        super::uncached::read_uncached_at(&self.file, offset, into)
    }

    fn load_range(&self, offset: u64, len: usize) -> Option<FileRange> {
        FileRange::load(&self.file, offset, len)
    }

    fn prefetch(&self, offset: u64, len: u64) {
        // The read that follows reports any error.
        drop(ringfort_os::prefetch(&self.file, offset, len));
    }

    fn read_cached_at(&self, offset: u64, into: &mut [u8]) -> bool {
        ringfort_os::read_cached_at(&self.file, offset, into)
    }

    fn write_all_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        write_parts_at(&self.file, offset, parts)
    }

    fn write_uncached_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        let cached = |offset, parts: &[IoSlice<'_>]| self.write_all_at(offset, parts);
        match &self.direct {
            Some(direct) => direct.write_all_at(offset, parts, cached),
            None => cached(offset, parts),
        }
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.file.set_len(len_bytes)
    }

    fn allocated_bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.blocks() * 512)
    }

    fn allocate(&self, offset: u64, len_bytes: u64) -> io::Result<()> {
        ringfort_os::allocate(&self.file, offset, len_bytes)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "test code")]
    use super::*;

    #[test]
    fn a_folder_is_held_by_one_at_a_time() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("disk");
        let first = OsDisk::open(&folder).unwrap();
        let second = OsDisk::open(&folder).unwrap_err();
        assert_eq!(second.kind(), io::ErrorKind::WouldBlock);
        drop(first);
        OsDisk::open(&folder).unwrap();
    }

    #[test]
    fn nothing_is_created_where_the_folder_used_to_be() {
        let parent = tempfile::tempdir().unwrap();
        let [folder, away] = ["disk", "away"].map(|name| parent.path().join(name));
        let disk = OsDisk::open(&folder).unwrap();
        std::fs::rename(&folder, &away).unwrap();
        std::fs::create_dir(&folder).unwrap();
        assert!(crate::disk::is_transient(&disk.create("a", 0).unwrap_err()));
        std::fs::rename(&away, &folder).unwrap();
        disk.create("a", 0).unwrap();
    }

    #[test]
    fn a_process_may_open_as_many_files_as_it_is_allowed() {
        let limit = getrlimit(Resource::Nofile);
        let most = limit.maximum.expect("the kernel bounds it");
        let fewer = Rlimit {
            current: Some(most - 1),
            ..limit
        };
        setrlimit(Resource::Nofile, fewer).unwrap();
        raise_files_max();
        assert_eq!(getrlimit(Resource::Nofile).current, Some(most));
    }

    #[test]
    fn what_a_file_system_puts_into_its_root_is_not_listed() {
        let parent = tempfile::tempdir().unwrap();
        for folder in ["lost+found", "System Volume Information", ".Trash-0"] {
            std::fs::create_dir(parent.path().join(folder)).unwrap();
        }
        std::fs::write(parent.path().join(".nfs0001"), "").unwrap();
        let disk = OsDisk::open(parent.path()).unwrap();
        assert!(disk.list().unwrap().is_empty());
        disk.create("anchor", 0).unwrap();
        assert_eq!(disk.list().unwrap(), ["anchor"]);
    }

    #[test]
    fn a_removed_file_is_emptied_only_when_nothing_can_read_it() {
        const LEN: u64 = (4 << 20) + 1;
        let folder = tempfile::tempdir().unwrap();
        let disk = OsDisk::open(folder.path()).unwrap();
        let [path, link] = ["a", "link"].map(|name| folder.path().join(name));
        let len_after = |meanwhile: &dyn Fn(&dyn DiskFile) -> Box<dyn std::any::Any>| {
            let file = disk.create("a", LEN).unwrap();
            let (observer, _kept) = (File::open(&path).unwrap(), meanwhile(&*file));
            disk.remove("a").unwrap();
            drop(file);
            observer.metadata().unwrap().len()
        };
        assert_eq!(len_after(&|_| Box::new(())), 0);
        assert_eq!(len_after(&|file| Box::new(file.load_range(0, 1))), LEN);
        let handle = || disk.open("a").unwrap();
        assert_eq!(len_after(&|_| Box::new(handle())), LEN);
        assert_eq!(len_after(&|_| Box::new(handle().load_range(0, 1))), LEN);
        assert_eq!(
            len_after(&|_| Box::new(std::fs::hard_link(&path, &link))),
            LEN
        );
    }

    #[test]
    fn a_link_count_of_zero_alone_truncates_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let disk = OsDisk::open(folder.path()).unwrap();
        let path = folder.path().join("a");
        let _earlier = disk.create("a", 4096).unwrap();
        disk.remove("a").unwrap();

        let file = disk.create("a", 4096).unwrap();
        let observer = File::open(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        drop(file);
        assert_eq!(observer.metadata().unwrap().len(), 4096);
    }

    #[test]
    fn many_parts_are_written_one_behind_the_other() {
        let parent = tempfile::tempdir().unwrap();
        let disk = OsDisk::open(&parent.path().join("disk")).unwrap();
        let file = disk.create("a", 4096).unwrap();
        let bytes: Vec<u8> = (0..5000_u32).map(|n| n.to_le_bytes()[0]).collect();
        let parts: Vec<IoSlice<'_>> = bytes.chunks(2).map(IoSlice::new).collect();
        file.write_all_at(100, &parts).unwrap();
        file.sync().unwrap();

        let mut back = vec![0; bytes.len()];
        disk.open("a")
            .unwrap()
            .read_exact_at(100, &mut back)
            .unwrap();
        assert_eq!(back, bytes);
        let behind_the_end = file.read_exact_at(4000, &mut [0; 3000]);
        assert_eq!(
            behind_the_end.unwrap_err().kind(),
            io::ErrorKind::UnexpectedEof
        );

        // The bytes were just written, so they are cached. But not every file system supports cache-only reads.
        let mut cached = vec![0; bytes.len()];
        assert!(!file.read_cached_at(100, &mut cached) || cached == bytes);
        assert!(!file.read_cached_at(101, &mut cached));

        // The root of a file system has this folder, which listings must omit.
        std::fs::create_dir(parent.path().join("disk/lost+found")).unwrap();
        assert_eq!(disk.list().unwrap(), ["a"]);
        disk.create("a", 0).unwrap_err();
        disk.create("../a", 0).unwrap_err();
    }
}
