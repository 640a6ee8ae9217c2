#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]

use super::*;

/// Three disks, named `a`, `b` and `c`.
struct Disks(tempfile::TempDir);

fn layout(version: u64) -> Layout {
    crate::layout_store::tests::layout(7, version, "a:1")
}

impl Disks {
    fn new() -> Self {
        let disks = Self(tempfile::tempdir().unwrap());
        disks.start("abc").unwrap();
        disks
    }

    fn mirror_folder(&self, name: char) -> MirrorFolder {
        let folder = self.0.path().join(name.to_string());
        MirrorFolder {
            marker: folder.with_extension("mounted"),
            folder,
        }
    }

    fn mount(&self, names: &str) {
        for name in "abc".chars() {
            let marker = self.mirror_folder(name).marker;
            if names.contains(name) {
                std::fs::write(marker, "").unwrap();
            } else {
                file::remove(&marker).unwrap();
            }
        }
    }

    fn newest(&self, names: &str) -> LayoutCopy {
        let read = |name| LayoutCopy::read(&self.mirror_folder(name).folder).unwrap();
        let copies: Vec<_> = names.chars().filter_map(read).collect();
        LayoutCopy::newest(copies.iter()).unwrap_or_else(|| LayoutCopy::first(layout(1)))
    }

    fn start(&self, names: &str) -> Result<Mirror, FileError> {
        self.start_from(names, self.newest(names))
    }

    fn start_from(&self, names: &str, base: LayoutCopy) -> Result<Mirror, FileError> {
        self.mount(names);
        let mirror_folders = "abc".chars().map(|name| self.mirror_folder(name)).collect();
        let home = self.mirror_folder(names.chars().next().unwrap()).folder;
        let mirror = Mirror::begin(mirror_folders, &home, NodeId::from_u128(1), base)?;
        let is_busy = |it: &mut State| it.outcomes.iter().any(|(tried, _)| *tried < it.round);
        mirror
            .shared
            .changed
            .wait_while(&mut mirror.shared.state.lock(), is_busy);
        Ok(mirror)
    }
}

#[test]
fn any_two_disks_know_the_last_layout() {
    let disks = Disks::new();
    for (version, names) in (1..).zip(["bc", "ab", "ac", "bc", "ac"]) {
        assert_eq!(disks.newest(names).layout.version, version);
        disks
            .start(names)
            .unwrap()
            .write(&layout(version + 1))
            .unwrap();
        let is_first = disks.newest(names).vote() == Vote::InFirstFolder;
        assert_eq!(is_first, names.starts_with('a'));
    }
    disks.start("a").unwrap_err();
}

#[test]
fn a_layout_that_reached_one_disk_does_not_displace_a_later_one() {
    let disks = Disks::new();
    let mirror = disks.start("abc").unwrap();
    disks.mount("a");
    mirror.write(&layout(3)).unwrap_err();
    drop(mirror);
    disks.start("bc").unwrap().write(&layout(2)).unwrap();
    assert_eq!(disks.newest("ab").layout.version, 2);
}

#[test]
fn disks_that_are_mounted_during_a_start_keep_their_newer_layout() {
    let disks = Disks::new();
    disks.start("bc").unwrap().write(&layout(2)).unwrap();
    for _ in 0..3 {
        disks.start_from("abc", disks.newest("a")).unwrap_err();
    }
    assert_eq!(disks.newest("abc").layout.version, 2);
}

#[test]
fn a_second_process_gets_no_majority() {
    let disks = Disks::new();
    let _running = disks.start("abc").unwrap();
    let refusal = disks.start("abc").unwrap_err().to_string();
    assert!(refusal.contains("another process"), "{refusal}");
}
