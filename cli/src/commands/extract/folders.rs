//! Finds the disks in and below the given folders. It reads no settings, which may be lost or name another machine's paths.

use crate::failure::Failure;
use ringfort_control::layout_store::look_at_layout;
use ringfort_control::{disk_layout, file};
use ringfort_engine::disk::read_only::ReadOnlyDisk;
use ringfort_extract::Source;
use ringfort_ring::layout::Layout;
use ringfort_server::server::{NESTED, store_folders};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

/// As in `node-1/disk1`.
const DEPTH_MAX: usize = 2;
/// Backup tools keep whole paths, as in `n1/var/lib/ringfort/disk1`.
const BACKUP_DEPTH_MAX: usize = 5;

#[derive(Default)]
pub(crate) struct Found {
    pub(crate) disks: Vec<Source>,
    /// All that were searched. They may hold keyrings.
    pub(crate) folders: Vec<PathBuf>,
    pub(crate) layouts: Vec<Layout>,
    /// How much has been read from all disks.
    pub(crate) read_bytes: Arc<AtomicU64>,
    is_backup: bool,
}

pub(crate) fn search(given: &[PathBuf], to: &Path) -> Result<Found, Failure> {
    let to = std::path::absolute(to).map_err(|error| Failure::usage(format!("--to: {error}")))?;
    let around_target = to.ancestors().find_map(|it| it.canonicalize().ok());
    let mut found = Found::default();
    for folder in given {
        let refusal = |why: &dyn std::fmt::Display| {
            Failure::usage(format!("--disk {}: {why}", folder.display()))
        };
        let real = folder.canonicalize().map_err(|error| refusal(&error))?;
        if around_target
            .as_ref()
            .is_some_and(|it| it.starts_with(&real))
        {
            return Err(refusal(
                &"--to lies inside it: write somewhere else, best to another device",
            ));
        }
        let disks_before = found.disks.len();
        found.visit(real, 0)?;
        if found.disks.len() == disks_before {
            return Err(refusal(
                &"it holds no disk, whose files are named segment-…: is it mounted?",
            ));
        }
    }
    Ok(found.without_repeats())
}

/// Like [`search`], but also takes data folders that hold no disk.
pub(crate) fn search_backup(given: &[PathBuf], scratch: &Path) -> Result<Found, Failure> {
    let resolve = |flag: &str, path: &Path| {
        let real = path.canonicalize();
        real.map_err(|error| Failure::usage(format!("{flag}{}: {error}", path.display())))
    };
    let scratch = resolve("--scratch ", scratch)?;
    let mut found = Found {
        is_backup: true,
        ..Found::default()
    };
    for folder in given {
        let refusal = |why: &str| Err(Failure::usage(format!("{} {why}", folder.display())));
        let real = resolve("", folder)?;
        if !real.is_dir() {
            return refusal("is not a folder. `ringfort backup show` verifies a metadata backup");
        }
        if scratch.starts_with(&real) {
            return refusal("contains the scratch folder: give another --scratch");
        }
        let before = found.disks.len() + found.layouts.len();
        found.visit(real, 0)?;
        if found.disks.len() + found.layouts.len() == before {
            return refusal("holds no copy: name the copies of the --data and --disk folders");
        }
    }
    if found.disks.is_empty() {
        return Err(Failure::usage(
            "found no disk: add the copies of the --disk folders",
        ));
    }
    Ok(found.without_repeats())
}

impl Found {
    fn without_repeats(mut self) -> Self {
        self.disks.sort_by(|one, other| one.name.cmp(&other.name));
        self.disks.dedup_by(|one, other| one.name == other.name);
        self
    }

    fn visit(&mut self, folder: PathBuf, depth: usize) -> Result<(), Failure> {
        // Beside a nested store lie MinIO's buckets, whose keys may have any name.
        let nested = folder.join(NESTED);
        if nested.is_dir()
            && !nested.is_symlink()
            && store_folders(std::slice::from_ref(&folder)).contains(&nested)
        {
            return self.visit(nested, depth);
        }
        let names = match file::names_in(&folder) {
            Ok(names) => names.unwrap_or_default(),
            Err(error) if depth == 0 => return Err(Failure::failed(error)),
            // A mount may hold other people's folders. If it was a disk, the report shows what is missing.
            Err(error) => {
                errln!("warning: going on without this folder: {error}");
                return Ok(());
            }
        };
        let names = || names.iter().map(|it| it.to_string_lossy());
        if names().any(|it| it == "anchor" || it.starts_with("segment-")) {
            let name = folder.display().to_string();
            let disk = ReadOnlyDisk::open(&folder)
                .map_err(|error| Failure::failed(format!("cannot read {name}: {error}")))?;
            self.disks.push(Source {
                name,
                disk: Arc::new(disk.counting(Arc::clone(&self.read_bytes))),
            });
        }
        // Hidden folders may be a file system's snapshots.
        for name in names().filter(|it| !it.starts_with('.') && it != "lost+found") {
            let below = folder.join(&*name);
            let may_enter = match self.is_backup {
                // A link in a backup may lead to the live store.
                true => depth < BACKUP_DEPTH_MAX && !below.is_symlink(),
                false => depth < DEPTH_MAX,
            };
            if may_enter && below.is_dir() {
                self.visit(below, depth + 1)?;
            }
        }
        for copy in [look_at_layout(&folder), disk_layout::read(&folder)] {
            match copy {
                Ok(layout) => self.layouts.extend(layout),
                Err(error) => errln!("warning: going on without this layout: {error}"),
            }
        }
        self.folders.push(folder);
        Ok(())
    }
}
