//! Finds the machine and the drives that hold a folder, so that reports can tell which disks fail together.
//!
//! The answer comes from Linux's `/proc` and `/sys`, which containers share with their host. On other systems, everything is
//! unknown. Nothing here sees through a hypervisor, a RAID controller or a storage network.

use crate::mounts::{Mount, unescape};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// How many layers of loop devices and overlays are followed. The limit ends a cycle.
const LAYERS_MAX: u8 = 8;

/// Where a folder is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hardware {
    /// The kernel's boot id, which all processes and containers of a machine share. Empty if it is unknown.
    pub machine: String,
    /// The drives that hold the folder's bytes, such as `sda`. A file server is `//ADDRESS`. Empty if any of them is unknown.
    pub devices: BTreeSet<String>,
}

impl Hardware {
    /// Looks the folder up. Blocks, for ever if its disk hangs.
    pub fn of(folder: &Path) -> Self {
        Self::seen_from(Path::new("/"), folder)
    }

    /// `root` is the folder that holds `proc` and `sys`.
    fn seen_from(root: &Path, folder: &Path) -> Self {
        let kernel = Kernel { root };
        Self {
            machine: read(&root.join("proc/sys/kernel/random/boot_id")).unwrap_or_default(),
            devices: kernel.devices_of(folder, LAYERS_MAX).unwrap_or_default(),
        }
    }
}

/// The kernel's tables. Each method returns `None` if they do not tell.
struct Kernel<'a> {
    root: &'a Path,
}

impl Kernel<'_> {
    fn devices_of(&self, path: &Path, layers: u8) -> Option<BTreeSet<String>> {
        let layers = layers.checked_sub(1)?;
        let table = read(&self.root.join("proc/self/mountinfo"))?;
        let mount = mount_holding(&table, path)?;
        let named = |name: String| Some(BTreeSet::from([name]));
        match mount.kind.as_str() {
            "btrfs" => self.drives_of_all(&self.btrfs_members(&mount.source)?, layers),
            // A container cannot see this folder of its host, so the device of its root file system stays unknown.
            "overlay" => self.devices_of(&unescape(mount.option("upperdir=")?), layers),
            "zfs" => named(format!("zfs:{}", mount.source.split('/').next()?)),
            "tmpfs" => named(format!("tmpfs:{}", mount.device)),
            "nfs" | "nfs4" | "cifs" | "smb3" => named(format!("//{}", mount.option("addr=")?)),
            _ => self.drives_of(&self.root.join("sys/dev/block").join(mount.device), layers),
        }
    }

    /// Follows a block device, given by its folder in sysfs, down to whole drives.
    fn drives_of(&self, block: &Path, layers: u8) -> Option<BTreeSet<String>> {
        let block = block.canonicalize().ok()?;
        if block.join("partition").exists() {
            return self.drives_of(block.parent()?, layers);
        }
        if let Some(file) = read(&block.join("loop/backing_file")) {
            return self.devices_of(Path::new(&file), layers);
        }
        // LVM, dm-crypt, software RAID and bcache list the devices below them here.
        match &entries(&block.join("slaves"))[..] {
            [] => Some(BTreeSet::from([block.file_name()?.to_str()?.to_owned()])),
            below => self.drives_of_all(below, layers),
        }
    }

    fn drives_of_all(&self, blocks: &[PathBuf], layers: u8) -> Option<BTreeSet<String>> {
        let mut drives = BTreeSet::new();
        for block in blocks {
            drives.extend(self.drives_of(block, layers)?);
        }
        Some(drives)
    }

    /// Returns all block devices of the Btrfs that was mounted from `source`. It compares names, because a container has no
    /// device files.
    fn btrfs_members(&self, source: &str) -> Option<Vec<PathBuf>> {
        let name = source.rsplit('/').next()?;
        let is_source = |block: &PathBuf| {
            block.ends_with(name) || read(&block.join("dm/name")).is_some_and(|it| it == name)
        };
        let file_systems = entries(&self.root.join("sys/fs/btrfs"));
        let mut members = file_systems.iter().map(|it| entries(&it.join("devices")));
        members.find(|blocks| blocks.iter().any(is_source))
    }
}

/// Finds the mount that holds `path`.
///
/// The device's number goes first, because a later mount may cover one with a longer path. But a subvolume of Btrfs has a number
/// that no line has, so the longest path decides otherwise.
fn mount_holding(table: &str, path: &Path) -> Option<Mount> {
    let path = path.canonicalize().ok()?;
    let device = rustix::fs::stat(&path).ok()?.st_dev;
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let number = format!("{major}:{minor}");
    let mounts = table.lines().filter_map(Mount::parse);
    let above = mounts.filter(|it| path.starts_with(&it.point));
    above.max_by_key(|it| (it.device == number, it.point.as_os_str().len()))
}

#[allow(clippy::disallowed_methods, reason = "only real disks ask")]
fn read(file: &Path) -> Option<String> {
    let bytes = std::fs::read(file).ok()?;
    Some(String::from_utf8_lossy(&bytes).trim_end().to_owned())
}

/// A missing folder has no entries.
fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    entries.map(|it| it.path()).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests;
