//! Drives that are stale, damaged or absent.

use super::fixture::{Fixture, assert_fails, body, current};
use std::io::ErrorKind::{InvalidData, Unsupported};

const SMALL: &str = "bodies/small/xl.meta";

#[test]
fn any_two_of_four_drives_suffice() {
    let set = Fixture::load("set");
    for pair in [[0, 1], [2, 0], [0, 3], [1, 2], [3, 1], [2, 3]] {
        let volume = set.open(pair).unwrap();
        assert_eq!(volume.absent_drives(), 2);
        set.check(&volume);
    }
}

#[test]
fn the_drives_must_form_one_set() {
    let mut set = Fixture::load("set");
    assert_fails(set.open([2]), InvalidData, "only 1 of MinIO's 4 drives");
    assert_fails(set.open([0, 1, 1]), InvalidData, "the same drive");
    set.drives[3].remove("");
    assert_eq!(set.volume().absent_drives(), 1);
    assert_fails(set.open([3]), InvalidData, "no drive has");
    set.drives.extend(Fixture::load("single").drives);
    assert_fails(set.open([1, 2, 4]), Unsupported, "several pools");
}

#[test]
fn one_pool_of_several_is_refused() {
    let pools = Fixture::load("pools");
    assert_fails(pools.open([0, 1]), Unsupported, "with several pools");
    assert_fails(pools.open([2, 3]), Unsupported, "with several pools");
}

#[test]
fn a_stale_drive_revives_nothing() {
    let set = Fixture::load("set");
    for drive in &set.drives[1..] {
        drive.remove("history/key/");
        drive.remove("locked/");
    }
    for volume in [set.volume(), set.open(0..3).unwrap()] {
        let history = volume.walk("history", "", None).next().unwrap();
        assert_eq!((history.versions.unwrap().len(), history.leftovers), (0, 5));
        assert!(!volume.buckets().unwrap().contains(&"locked".to_owned()));
    }
}

#[test]
fn a_stale_or_damaged_drive_hides_nothing() {
    let set = Fixture::load("set");
    set.drives[0].remove("names/");
    set.drives[0].flip(SMALL, 100);
    set.drives[1].put("history/key/xl.meta", b"");
    set.check(&set.volume());
}

#[test]
fn a_write_that_may_have_been_acknowledged_is_no_leftover() {
    let set = Fixture::load("set");
    set.drives[0].remove("bodies/");
    let half = set.open([0, 1]).unwrap();
    assert!(half.buckets().unwrap().contains(&"bodies".to_owned()));
    let versions = half.history("bodies", "small").versions;
    assert_fails(versions, InvalidData, "too few drives");
}

#[test]
fn a_damaged_file_is_not_a_missing_key() {
    let single = Fixture::load("single");
    single.drives[0].flip(SMALL, 100);
    let versions = single.volume().history("bodies", "small").versions;
    assert_fails(versions, InvalidData, "small/xl.meta: its checksum");
}

#[test]
fn stale_tags_are_outvoted_but_their_shard_still_serves() {
    let set = Fixture::load("set");
    set.drives[0].rewrite(SMALL, b"a=b", b"a=c");
    set.drives[1].flip(SMALL, set.drives[1].get(SMALL).len() - 1);
    let volume = set.open(0..3).unwrap();
    let version = current(&volume, "bodies", "small");
    assert_eq!(version.metadata["x-amz-tagging"], "a=b");
    assert_eq!(body(&volume, &version).unwrap(), b"hello");

    let undecided = set.open(0..2).unwrap().history("bodies", "small");
    assert_fails(undecided.versions, InvalidData, "disagree");
}

#[test]
fn of_two_writes_with_half_the_drives_each_the_later_counts() {
    let set = Fixture::load("set");
    for drive in &set.drives[..2] {
        drive.put(SMALL, &drive.get("bodies/empty/xl.meta"));
    }
    let history = set.volume().history("bodies", "small");
    let sizes = Vec::from_iter(history.versions.unwrap().iter().map(|it| it.size));
    assert_eq!((sizes, history.leftovers), (vec![5], 1));
}

#[test]
fn files_from_another_drive_are_not_taken_for_this_drives_shard() {
    for (from, to) in (0..16_usize).map(|it| (it / 4, it % 4)) {
        let set = Fixture::load("set");
        let path = "locked/key/xl.meta";
        set.drives[to].put(path, &set.drives[from].get(path));
        let volume = set.volume();
        let version = current(&volume, "locked", "key");
        assert_eq!(body(&volume, &version).unwrap(), b"kept");
    }
}
