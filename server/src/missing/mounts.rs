//! Which file system a path is on, and which ones `/etc/fstab` expects. Other systems than Linux list no mounts here.

use ringfort_control::file;
use ringfort_os::mounts::{Mount, unescape};
use rustix::fs::{major, minor, statvfs};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The types whose `f_fsid` comes from the disk. Others derive it from the device's number, or draw it at each mount.
const WITH_LASTING_FSID: [&str; 5] = ["ext2", "ext3", "ext4", "btrfs", "zfs"];
/// As many links as Linux follows.
const LINKS_MAX: usize = 40;

/// A mounted file system, described only by what survives a reboot and a recreated container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileSystem {
    pub(super) mount_point: PathBuf,
    /// The folder of the file system that appears at the mount point. For a container's volume, it tells the host's disks apart.
    pub(super) root: PathBuf,
    /// Its type.
    pub(super) kind: String,
    /// `None` if it has no lasting id, or the system does not show it.
    pub(super) id: Option<String>,
}

impl FileSystem {
    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        let has_other_id = self.id.iter().zip(&other.id).any(|(own, it)| own != it);
        (&self.mount_point, &self.root, &self.kind)
            == (&other.mount_point, &other.root, &other.kind)
            && !has_other_id
    }
}

impl fmt::Display for FileSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}", self.mount_point.display(), self.kind)?;
        if let Some(id) = &self.id {
            write!(f, " {id}")?;
        }
        if self.root != Path::new("/") {
            write!(f, ", from {}", self.root.display())?;
        }
        f.write_str(")")
    }
}

/// Whether `mount` only shows again what `below` has at that place. systemd makes such a mount for each of a unit's `ReadWritePaths`,
/// also on a bare mount point.
fn repeats(mount: &Mount, below: &Mount) -> bool {
    let inside = mount.point.strip_prefix(&below.point);
    (&mount.device, &mount.options) == (&below.device, &below.options)
        && inside.is_ok_and(|it| below.root.join(it) == mount.root)
}

fn lasting_id(mount: &Mount) -> Option<String> {
    if WITH_LASTING_FSID.contains(&mount.kind.as_str()) {
        return Some(format!("{:016x}", statvfs(&mount.point).ok()?.f_fsid));
    }
    let links = Path::new("/dev/disk/by-uuid");
    let number = |device| format!("{}:{}", major(device), minor(device));
    let mut names = file::names_in(links).ok()??.into_iter();
    let own = names.find(|name| {
        let found = links.join(name).metadata();
        found.is_ok_and(|it| number(it.rdev() as _) == mount.device)
    });
    own?.into_string().ok()
}

/// The mounts that this process sees, and those that it should see.
pub(crate) struct MountTable {
    mounts: Vec<Mount>,
    /// The mount points of `/etc/fstab`.
    expected: Vec<PathBuf>,
}

impl MountTable {
    /// Blocks.
    pub(crate) fn read() -> Self {
        let text = |path: &str| {
            let bytes = file::read(Path::new(path)).unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot check whether the data folders are mounted");
                None
            });
            String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
        };
        Self::parse(&text("/proc/self/mountinfo"), &text("/etc/fstab"))
    }

    fn parse(mountinfo: &str, fstab: &str) -> Self {
        let mount_point = |line: &str| {
            let mut fields = line.split_whitespace();
            let (source, point) = (fields.next()?, fields.next()?);
            // A folder that is bound onto itself has the same files either way.
            let counts = !source.starts_with('#') && point.starts_with('/') && source != point;
            counts.then(|| unescape(point))
        };
        Self {
            mounts: mountinfo.lines().filter_map(Mount::parse).collect(),
            expected: fstab.lines().filter_map(mount_point).collect(),
        }
    }

    /// Where something is mounted.
    pub(crate) fn points(&self) -> impl Iterator<Item = &Path> {
        self.mounts.iter().map(|it| it.point.as_path())
    }

    /// The file system of a resolved path, which need not exist. Blocks.
    pub(super) fn file_system(&self, path: &Path) -> Option<FileSystem> {
        self.holder(path).map(|mount| FileSystem {
            mount_point: mount.point.clone(),
            root: mount.root.clone(),
            kind: mount.kind.clone(),
            id: lasting_id(mount),
        })
    }

    /// The mount point of `/etc/fstab` that should hold a resolved path, if it is not mounted. Blocks.
    pub(super) fn unmounted_above(&self, path: &Path) -> Option<PathBuf> {
        let holder = self.holder(path)?;
        // Resolving a mount point that is in use would touch its disk, which may hang.
        let is_unused = |point: &&PathBuf| self.points().all(|it| it != *point);
        let is_missing = |point: &Path| path.starts_with(point) && !holder.point.starts_with(point);
        let mut expected = self.expected.iter();
        let found = expected.find(|it| is_missing(it) || is_unused(it) && is_missing(&resolve(it)));
        found.cloned()
    }

    /// Descends from mount to mount as the kernel does, because a later mount hides those below its mount point.
    fn holder(&self, path: &Path) -> Option<&Mount> {
        let mut above = Vec::from_iter(self.mounts.iter().filter(|it| path.starts_with(&it.point)));
        above.sort_by_key(|it| it.point.as_os_str().len());
        let is_child = |it: &Mount, of: &Mount| it.parent == of.id && it.id != of.id;
        let has_parent = |it: &Mount| above.iter().any(|parent| is_child(it, parent));
        let top = above.iter().find(|it| !has_parent(it))?;
        let chain = std::iter::successors(Some(top), |of| above.iter().find(|it| is_child(it, of)));
        // `autofs` stands in for a file system that is not mounted.
        let chain = chain.copied().filter(|it| it.kind != "autofs");
        chain.reduce(|below, it| if repeats(it, below) { below } else { it })
    }
}

/// The absolute path without symbolic links. Unlike `canonicalize`, it also follows a link to a folder that is missing. Blocks.
pub(crate) fn resolve(path: &Path) -> PathBuf {
    let mut path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    for _ in 0..LINKS_MAX {
        let found = path.ancestors().find_map(|above| {
            let rest = path.strip_prefix(above).ok()?;
            match above.canonicalize() {
                Ok(real) => Some((real.join(rest), true)),
                Err(_) => Some((
                    above
                        .with_file_name("")
                        .join(above.read_link().ok()?)
                        .join(rest),
                    false,
                )),
            }
        });
        let Some((next, is_final)) = found else { break };
        path = next.components().collect();
        if is_final {
            break;
        }
    }
    path
}

#[allow(clippy::unwrap_used, reason = "test code")]
#[cfg(test)]
mod tests {
    use super::*;

    const SYSTEM: &str = "20 1 8:1 / / rw shared:1 - xfs /dev/sda1 rw\n";
    const DISK: &str = "21 20 8:17 / /srv/disk\\0401 rw - xfs /dev/sdb1 rw\n";
    const FSTAB: &str = "# /dev/sdc /srv xfs\nUUID=1 / xfs\n/dev/sdb1\t/srv/disk\\0401/  xfs nofail\n/swap none swap\n";
    const DATA: &str = "/srv/disk 1/data";

    fn file_system(mountinfo: &str) -> FileSystem {
        let found = MountTable::parse(mountinfo, "").file_system(Path::new(DATA));
        // The machine's own disks may have these numbers.
        FileSystem {
            id: None,
            ..found.unwrap()
        }
    }

    fn is_unmounted(mounts: &[&str]) -> bool {
        let table = MountTable::parse(&mounts.concat(), FSTAB);
        assert_eq!(table.unmounted_above(Path::new("/srv/disk 10")), None);
        let found = table.unmounted_above(Path::new(DATA));
        let holder = file_system(&mounts.concat()).mount_point;
        assert_eq!(found.is_some(), holder != Path::new("/srv/disk 1"));
        found.is_some()
    }

    #[test]
    fn only_a_visible_mount_of_another_folder_counts_as_mounted() {
        assert!(!is_unmounted(&[SYSTEM, DISK]) && !is_unmounted(&[DISK, SYSTEM]));
        assert!(is_unmounted(&[SYSTEM]));
        let by_systemd = "22 20 8:1 /srv/disk\\0401 /srv/disk\\0401 rw - xfs /dev/sda1 rw\n";
        assert!(is_unmounted(&[SYSTEM, by_systemd]));
        let automatic = "22 20 0:40 / /srv/disk\\0401 rw - autofs systemd-1 rw\n";
        assert!(is_unmounted(&[SYSTEM, automatic]));
        let covering = "22 20 0:40 / /srv rw - tmpfs  rw\n";
        assert!(is_unmounted(&[SYSTEM, DISK, covering]));
        let bound = "22 20 8:1 /other /srv/disk\\0401 rw - xfs /dev/sda1 rw\n";
        assert!(!is_unmounted(&[SYSTEM, bound]));
        let top = "20 1 0:30 /@ / rw - btrfs /dev/sda1 rw,subvolid=256\n";
        let subvolume =
            "21 20 0:30 /@/srv/disk\\0401 /srv/disk\\0401 rw - btrfs /dev/sda1 rw,subvolid=257\n";
        assert!(!is_unmounted(&[top, subvolume]));
    }

    #[test]
    fn a_file_system_stays_the_same_when_its_numbers_change_or_a_unit_binds_it() {
        let first = file_system(&[SYSTEM, DISK].concat());
        let is_same = |mounts: &[&str]| first.is_same_as(&file_system(&mounts.concat()));
        assert!(is_same(&[
            SYSTEM,
            "35 20 8:33 / /srv/disk\\0401 rw - xfs /dev/sdc1 rw\n"
        ]));
        let by_systemd = "22 21 8:17 /data /srv/disk\\0401/data rw - xfs /dev/sdb1 rw\n";
        assert!(is_same(&[SYSTEM, DISK, by_systemd]));
        // A container's volume, while the host's disk is not mounted.
        assert!(!is_same(&[
            SYSTEM,
            "21 20 8:1 /mnt/b /srv/disk\\0401 rw - xfs /dev/sda1 rw\n"
        ]));

        let with_id = |id: &str| FileSystem {
            id: Some(id.to_owned()),
            ..first.clone()
        };
        assert!(with_id("a").is_same_as(&first) && !with_id("a").is_same_as(&with_id("b")));
    }

    #[test]
    fn a_link_is_followed_to_a_folder_that_is_missing() {
        let top = tempfile::tempdir().unwrap();
        let at = |name: &str| top.path().canonicalize().unwrap().join(name);
        let link = |name, to: &Path| std::os::unix::fs::symlink(to, at(name)).unwrap();
        link("first", Path::new("second/below"));
        link("second", &at("disk"));
        link("circle", Path::new("circle"));
        assert_eq!(resolve(&at("./first/data/")), at("disk/below/data"));
        assert_eq!(resolve(&at("circle")), at("circle"));
    }
}
