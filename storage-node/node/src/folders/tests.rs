//! Tests that a node finds its disks after its folder has moved, and never gives up a disk just because it is absent.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]

use super::*;
use ringfort_engine::EngineOptions;
use ringfort_ring::id::ClusterId;
use std::collections::BTreeMap;
use std::sync::Arc;

fn disk(id: u128) -> DiskId {
    DiskId::from_u128(id)
}

struct Case<'a> {
    named: &'a [&'a str],
    remembered: &'a [&'a str],
    data_then: Option<&'a str>,
    /// What each folder holds. All other folders are empty.
    held: &'a [(&'a str, Held)],
}

/// Returns the folders that a node opens if the layout lists the disks `counted_on` as in service. The node's own folder is
/// `/now`.
fn chosen(case: &Case<'_>, counted_on: &[u128]) -> Result<Vec<String>, FoldersError> {
    chosen_where(case, counted_on, &[])
}

/// Like `chosen`, with the folders in `new` marked as new disks. The layout knows all disks with ids below 10.
fn chosen_where(
    case: &Case<'_>,
    counted_on: &[u128],
    new: &[&str],
) -> Result<Vec<String>, FoldersError> {
    let paths = |texts: &[&str]| texts.iter().map(PathBuf::from).collect::<Vec<_>>();
    let held: BTreeMap<PathBuf, Held> = case.held.iter().map(|(at, it)| (at.into(), *it)).collect();
    let folders = DiskFolders {
        data: Path::new("/now"),
        named: &paths(case.named),
        remembered: &paths(case.remembered),
        data_then: case.data_then.map(Path::new),
        counted_on: counted_on
            .iter()
            .map(|id| CountedOn {
                id: disk(*id),
                // Disk 3 holds data that no other disk has.
                can_be_lost: *id != 3,
                single_copies: None,
            })
            .collect(),
        is_replicated: false,
        is_known: &|it| it < disk(10),
        look: &|folder| held.get(folder).copied().unwrap_or(Held::Nothing),
        says_new: &|folder| {
            let is_empty = matches!(held.get(folder), Some(Held::NewDisk { .. }));
            is_empty || new.iter().any(|it| Path::new(it) == folder)
        },
    };
    let chosen = folders.choose()?;
    Ok(chosen.iter().map(|it| it.display().to_string()).collect())
}

const ONE: Held = Held::Disk(DiskId(1_u128.to_be_bytes()));
const TWO: Held = Held::Disk(DiskId(2_u128.to_be_bytes()));
const NEW: Held = Held::NewDisk { is_lost: false };

#[test]
fn a_disk_inside_the_nodes_folder_goes_where_that_goes() {
    // This release records where the node's own folder was (the first case). Earlier releases recorded only the disk's path as it
    // was typed, which may be relative.
    for (remembered, data_then) in [
        ("/then/disk1", Some("/then")),
        ("/then/disk1", None),
        ("n1/disk1", None),
        ("./disk1", None),
    ] {
        let case = Case {
            named: &[],
            remembered: &[remembered],
            data_then,
            held: &[("/now/disk1", ONE)],
        };
        assert_eq!(chosen(&case, &[1]).unwrap(), ["/now/disk1"], "{remembered}");
        // A copy of the disk that remains at the old path is ignored.
        let copied = Case {
            held: &[("/now/disk1", ONE), (remembered, ONE)],
            ..case
        };
        assert_eq!(
            chosen(&copied, &[1]).unwrap(),
            ["/now/disk1"],
            "{remembered}"
        );
    }
}

#[test]
fn a_disk_elsewhere_stays_there() {
    for data_then in [Some("/then"), None] {
        let case = Case {
            named: &[],
            remembered: &["/then/disk1", "/mnt/b"],
            data_then,
            held: &[("/now/disk1", ONE), ("/mnt/b", TWO)],
        };
        assert_eq!(chosen(&case, &[1, 2]).unwrap(), ["/now/disk1", "/mnt/b"]);
    }
    // `/mnt/b/disk1` is unmounted. The node must not assume that it has moved to `/now/disk1`, which has the same name but holds
    // another disk.
    let named_alike = Case {
        named: &[],
        remembered: &["n1/disk1", "/mnt/b/disk1"],
        data_then: None,
        held: &[("/now/disk1", ONE)],
    };
    let refusal = chosen(&named_alike, &[1, 2]).unwrap_err().to_string();
    assert!(refusal.contains("/mnt/b/disk1 is missing"), "{refusal}");
}

#[test]
fn a_folder_that_held_a_disk_is_not_made_a_new_one_in_silence() {
    let case = Case {
        named: &[],
        remembered: &["/mnt/a", "/mnt/b"],
        data_then: Some("/now"),
        held: &[("/mnt/b", TWO)],
    };
    let refusal = chosen(&case, &[1, 2]).unwrap_err().to_string();
    assert!(refusal.contains("/mnt/a is missing"), "{refusal}");
    // Naming the empty folder explicitly and adding a third folder makes no difference: the disk is reported missing.
    let named = Case {
        named: &["/mnt/a", "/mnt/b", "/mnt/c"],
        ..case
    };
    assert!(matches!(
        chosen(&named, &[1, 2]),
        Err(FoldersError::Gone { .. })
    ));
    // The node starts if the folder is marked as a new disk, or if the layout has given up the old disk.
    let said = Case {
        held: &[("/mnt/a", NEW), ("/mnt/b", TWO)],
        ..case
    };
    assert_eq!(chosen(&said, &[1, 2]).unwrap(), ["/mnt/a", "/mnt/b"]);
    // A disk cannot be replaced while too few others hold its data, as when an earlier replacement is still being filled.
    let refusal = chosen(&said, &[3, 2]).unwrap_err().to_string();
    assert!(refusal.contains("cannot be replaced now"), "{refusal}");
    let lost = Case {
        held: &[("/mnt/a", Held::NewDisk { is_lost: true }), ("/mnt/b", TWO)],
        ..case
    };
    assert_eq!(chosen(&lost, &[3, 2]).unwrap(), ["/mnt/a", "/mnt/b"]);
    assert_eq!(chosen(&case, &[2]).unwrap(), ["/mnt/a", "/mnt/b"]);
    // An unreadable disk does not count as missing.
    let unread = Case {
        held: &[("/mnt/a", Held::Unknown), ("/mnt/b", TWO)],
        ..case
    };
    assert_eq!(chosen(&unread, &[1, 2]).unwrap(), ["/mnt/a", "/mnt/b"]);
}

/// If a folder holds an unknown disk instead of the expected one, the node must refuse to start. The unknown disk may have been
/// created in the bare mount point while the right disk was unmounted.
#[test]
fn a_disk_that_the_layout_does_not_name_takes_no_place_in_silence() {
    let stranger = Held::Disk(disk(10));
    let case = Case {
        named: &[],
        remembered: &["/mnt/a", "/mnt/b"],
        data_then: Some("/now"),
        held: &[("/mnt/a", ONE), ("/mnt/b", stranger)],
    };
    let refusal = chosen(&case, &[1, 2]).unwrap_err().to_string();
    assert!(
        refusal.contains("file system of /mnt/b mounted"),
        "{refusal}"
    );
    let both = ["/mnt/a", "/mnt/b"];
    // The unknown disk is accepted if its folder is marked as new, or if no disk is missing.
    assert_eq!(chosen_where(&case, &[1, 2], &["/mnt/b"]).unwrap(), both);
    assert_eq!(chosen(&case, &[1]).unwrap(), both);
    // If the other folder is marked as new or is unreadable, that accounts for one missing disk. It does not account for two.
    for other in [NEW, Held::Unknown] {
        let explained = Case {
            held: &[("/mnt/a", other), ("/mnt/b", stranger)],
            ..case
        };
        assert_eq!(chosen(&explained, &[1]).unwrap(), both);
        assert!(chosen(&explained, &[1, 2]).is_err());
    }
}

#[test]
fn a_further_folder_is_a_new_disk_and_a_disk_may_have_moved_to_another_one() {
    let case = Case {
        named: &["/mnt/c", "/mnt/a"],
        remembered: &["/mnt/a"],
        data_then: Some("/now"),
        held: &[("/mnt/a", ONE)],
    };
    assert_eq!(chosen(&case, &[1]).unwrap(), ["/mnt/a", "/mnt/c"]);
    let moved = Case {
        named: &["/mnt/c"],
        held: &[("/mnt/c", ONE)],
        ..case
    };
    assert_eq!(chosen(&moved, &[1]).unwrap(), ["/mnt/c"]);
    let left_out = Case {
        named: &["/mnt/c"],
        ..case
    };
    let refusal = chosen(&left_out, &[1]).unwrap_err();
    assert_eq!(refusal, FoldersError::LeftOut("/mnt/a".into()));
}

#[test]
fn a_look_into_a_folder_makes_nothing_and_tells_a_disk() {
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("disk");
    assert_eq!(look_into(&folder), Held::Nothing);
    assert!(!folder.exists());
    std::fs::create_dir_all(folder.join("lost+found")).unwrap();
    assert_eq!(look_into(&folder), Held::Nothing);
    std::fs::write(folder.join("new-disk"), "").unwrap();
    assert_eq!(look_into(&folder), NEW);
    std::fs::write(folder.join("new-disk"), "lost\n").unwrap();
    assert_eq!(look_into(&folder), Held::NewDisk { is_lost: true });
    // After a power cut during the disk's creation, the folder still counts as a new disk.
    std::fs::write(folder.join("anchor"), "").unwrap();
    assert_eq!(look_into(&folder), Held::NewDisk { is_lost: true });
    let os = Arc::new(OsDisk::open(&folder).unwrap());
    let options = EngineOptions::default();
    drop(Engine::create(os, disk(1), ClusterId::from_u128(7), options).unwrap());
    assert_eq!(look_into(&folder), ONE);
    forget_new_disk(&folder);
    assert!(!folder.join("new-disk").exists());
    std::fs::write(folder.join("anchor"), "rot").unwrap();
    assert_eq!(look_into(&folder), Held::Unknown);
}

#[test]
fn a_node_starts_without_a_disk_if_it_has_another() {
    let remembered = ["/mnt/a", "/mnt/b"].map(PathBuf::from);
    let awaited = |held: [Held; 2], counted_on: &[u128]| {
        let counted = |id: &u128| CountedOn {
            id: disk(*id),
            can_be_lost: true,
            single_copies: None,
        };
        let folders = DiskFolders {
            data: Path::new("/now"),
            named: &[],
            remembered: &remembered,
            data_then: Some(Path::new("/now")),
            is_replicated: true,
            counted_on: counted_on.iter().map(counted).collect(),
            is_known: &|_| true,
            look: &|folder| held[usize::from(folder.ends_with("b"))],
            says_new: &|_| false,
        };
        folders.choose().map(|chosen| folders.awaited(&chosen))
    };
    for away in [Held::Nothing, Held::Unknown] {
        assert_eq!(awaited([away, TWO], &[1, 2]).unwrap(), remembered[..1]);
        // The folder may be a bare mount point, so the node must not create a new disk in it, even if its old disk is no longer
        // in service.
        assert_eq!(awaited([away, TWO], &[2]).unwrap(), remembered[..1]);
    }
    assert!(awaited([NEW, TWO], &[1, 2]).unwrap().is_empty());
    assert!(awaited([Held::Nothing; 2], &[]).unwrap().is_empty());
    awaited([Held::Nothing; 2], &[1, 2]).unwrap_err();
}
