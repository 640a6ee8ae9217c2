//! Real folders, with links and special files.

#![expect(clippy::disallowed_methods, reason = "the tests arrange real files")]

use super::fixture::{Fixture, archive, assert_fails, body, current};
use super::walks::failed_keys;
use crate::{LocalDrive, Volume};
use std::fs;
use std::io::ErrorKind::InvalidData;
use std::sync::Arc;
use tempfile::TempDir;

fn unpack() -> (TempDir, Volume) {
    let folder = tempfile::tempdir().unwrap();
    archive("single").unpack(&folder).unwrap();
    let drive = LocalDrive::new(&folder.path().join("0")).unwrap();
    (folder, Volume::open(vec![Arc::new(drive)], None).unwrap())
}

#[test]
fn a_real_folder_gives_minios_answers() {
    let (folder, volume) = unpack();
    fs::create_dir(folder.path().join("0/names/d/xl.meta")).unwrap();
    Fixture::load("single").check(&volume);
}

#[test]
fn no_link_or_name_leads_out_of_the_drive() {
    let (folder, volume) = unpack();
    let large = current(&volume, "bodies", "large");
    let part = large.files().remove(0);
    for (index, path) in ["locked", "names/d", "bodies/small/xl.meta", &part]
        .iter()
        .enumerate()
    {
        let inside = folder.path().join("0").join(path);
        let outside = folder.path().join(format!("outside-{index}"));
        fs::rename(&inside, &outside).unwrap();
        std::os::unix::fs::symlink(outside, inside).unwrap();
    }
    assert!(volume.buckets().unwrap().contains(&"locked".to_owned()));
    assert_eq!(failed_keys(volume.walk("locked", "", None)), [""]);
    assert_eq!(failed_keys(volume.walk("names", "", None)), ["d", "d/"]);
    assert_fails(body(&volume, &large), InvalidData, "symbolic link");
    for (key, words) in [("small", "link"), ("../../outside-0/key", "leads out")] {
        assert_fails(volume.history("bodies", key).versions, InvalidData, words);
    }
    let absolute = folder.path().join("answers.json");
    assert!(
        volume.drives[&0]
            .open(absolute.to_str().unwrap(), 0)
            .is_err()
    );
}

#[test]
#[cfg(target_os = "linux")]
fn a_fifo_and_a_name_that_is_not_utf_8_are_reported() {
    use rustix::fs::{CWD, FileType, Mode, mknodat};
    use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _};

    let (folder, volume) = unpack();
    let names = folder.path().join("0/names");
    for name in ["d/xl.meta", "pipe"] {
        mknodat(CWD, names.join(name), FileType::Fifo, Mode::RWXU, 0).unwrap();
    }
    fs::create_dir(names.join(OsStr::from_bytes(b"\xff"))).unwrap();
    let failed = failed_keys(volume.walk("names", "", None));
    assert_eq!(failed, ["d", "pipe", "\u{fffd}"]);
    assert!(volume.history("names", "pipe/key").versions.is_err());
    assert!(volume.drives[&0].list("names/pipe").is_err());
}
