//! A node's own file system: a small ext4 on a loop device, that can lose power, fill up and become read-only.

use super::sandbox::ROOT;
use super::tool;
use std::fs::{File, create_dir_all, remove_file};
use std::path::{Path, PathBuf};

/// Its size. Files are sparse: only what is written takes memory.
const BYTES: u64 = 3 << 30;

/// Ends file systems as a power loss does: what was synced is there at the next mount, what was not is gone, and until then
/// everything fails. `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`: the journal is not written either. Perl is part
/// of every Debian, and makes the call without `unsafe`.
const SHUTDOWN: &str = r#"for (@ARGV) { open(my $folder, "<", $_) or die "$_: $!"; push @folders, $folder }
for (@folders) { my $flags = pack("L", 2); defined ioctl($_, 0x8004587D, $flags) or die "EXT4_IOC_SHUTDOWN: $!" }"#;

/// A file system with less has no room for anything.
const FULL_BELOW_BYTES: u64 = 1 << 20;

fn free_bytes(at: &Path) -> Result<u64, String> {
    let said = tool::run(&format!("df --output=avail -B1 {}", at.display()))?;
    let free = said
        .lines()
        .nth(1)
        .and_then(|line| line.trim().parse().ok());
    free.ok_or_else(|| format!("df says {said}"))
}

/// A disk.
#[derive(Debug)]
pub struct Disk {
    image: PathBuf,
    /// Where it is mounted.
    pub at: PathBuf,
    /// Whether only mounting it again makes it usable.
    is_broken: bool,
}

impl Disk {
    /// Makes and mounts one.
    ///
    /// # Errors
    /// The system refuses.
    pub fn make(name: &str) -> Result<Self, String> {
        let disk = Self {
            image: format!("{ROOT}/{name}.img").into(),
            at: format!("{ROOT}/{name}").into(),
            is_broken: false,
        };
        let file = File::create(&disk.image).map_err(|error| error.to_string())?;
        file.set_len(BYTES).map_err(|error| error.to_string())?;
        create_dir_all(&disk.at).map_err(|error| error.to_string())?;
        let image = disk.image.display();
        tool::run(&format!(
            "mkfs.ext4 -q -F -m 0 -E lazy_itable_init=0,nodiscard {image}"
        ))?;
        disk.mount()?;
        Ok(disk)
    }

    fn mount(&self) -> Result<(), String> {
        // With `discard`, what is deleted takes no memory any more.
        let (image, at) = (self.image.display(), self.at.display());
        tool::run(&format!(
            "mount -o loop,discard,errors=remount-ro {image} {at}"
        ))
        .map(drop)
    }

    /// These lose power in the same instant. Nothing may run on them afterwards.
    ///
    /// # Errors
    /// The kernel does not have what it takes.
    pub fn lose_power(disks: &mut [&mut Self]) -> Result<(), String> {
        let mut command = std::process::Command::new("perl");
        command.args(["-e", SHUTDOWN]);
        for disk in disks.iter_mut() {
            command.arg(&disk.at);
            disk.is_broken = true;
        }
        tool::output(&mut command).map(drop)
    }

    /// It becomes read-only, as after an error of the device.
    ///
    /// # Errors
    /// The system refuses.
    pub fn refuse_writes(&mut self) -> Result<(), String> {
        self.is_broken = true;
        tool::run(&format!("mount -o remount,abort {}", self.at.display())).map(drop)
    }

    /// Somebody else fills it to the last block.
    ///
    /// # Errors
    /// The system refuses.
    pub fn fill(&self) -> Result<(), String> {
        let free = free_bytes(&self.at)?;
        // The file system's own notes need room too: it takes all there is, and fails for the rest.
        let filled = tool::run(&format!("fallocate -l {free} {}", self.filler().display()));
        match free_bytes(&self.at)? {
            left if left < FULL_BELOW_BYTES => Ok(()),
            left => Err(format!(
                "{left} bytes are left: {}",
                filled.err().unwrap_or_default()
            )),
        }
    }

    /// Whether only mounting it again makes it usable: nothing may run on it then.
    #[must_use]
    pub fn is_broken(&self) -> bool {
        self.is_broken
    }

    /// All is well again; what was synced is there.
    ///
    /// # Errors
    /// The system refuses, or something still uses it.
    pub fn mend(&mut self) -> Result<(), String> {
        if self.is_broken {
            tool::run(&format!("umount {}", self.at.display()))?;
            self.mount()?;
            self.is_broken = false;
        }
        match remove_file(self.filler()) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.to_string()),
            _ => Ok(()),
        }
    }

    /// The folder of a process.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.at.join("data")
    }

    fn filler(&self) -> PathBuf {
        Path::new(&self.at).join("somebody-elses")
    }
}
