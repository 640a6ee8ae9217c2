//! Parses the lines of Linux's `/proc/self/mountinfo`.

use std::path::PathBuf;

/// A line of `/proc/self/mountinfo`.
pub struct Mount {
    pub id: String,
    /// The id of the mount that holds the mount point.
    pub parent: String,
    /// `MAJOR:MINOR`.
    pub device: String,
    /// The folder of the file system that appears at the mount point.
    pub root: PathBuf,
    pub point: PathBuf,
    /// The type of the file system.
    pub kind: String,
    pub source: String,
    /// Those of the file system. They name a subvolume of Btrfs.
    pub options: String,
}

impl Mount {
    /// Returns `None` if the line lacks a field.
    pub fn parse(line: &str) -> Option<Self> {
        let (mount, file_system) = line.split_once(" - ")?;
        let (mut mount, mut file_system) = (mount.split(' '), file_system.split(' '));
        Some(Self {
            id: mount.next()?.to_owned(),
            parent: mount.next()?.to_owned(),
            device: mount.next()?.to_owned(),
            root: unescape(mount.next()?),
            point: unescape(mount.next()?),
            kind: file_system.next()?.to_owned(),
            source: file_system.next()?.to_owned(),
            options: file_system.next()?.to_owned(),
        })
    }

    /// The value of the option that begins with `prefix`.
    pub(crate) fn option(&self, prefix: &str) -> Option<&str> {
        let mut options = self.options.split(',');
        options.find_map(|it| it.strip_prefix(prefix))
    }
}

/// Decodes a path of this table or of `/etc/fstab`. Both write their separators in octal where a path contains them.
pub fn unescape(path: &str) -> PathBuf {
    let plain =
        |path: String, it: char| path.replace(&format!("\\{:03o}", u32::from(it)), &it.to_string());
    " \t\n,\\".chars().fold(path.to_owned(), plain).into()
}
