//! The order and the cost of a walk, and what it reports.

use super::fixture::Fixture;
use crate::{Walk, meta_path};
use ringfort_fuzz::random::Random;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

fn with_keys(keys: &BTreeSet<String>) -> Fixture {
    let single = Fixture::load("single");
    let file = single.drives[0].get("bodies/empty/xl.meta");
    for key in keys {
        single.drives[0].put(&meta_path("keys", key), &file);
    }
    single
}

pub(super) fn failed_keys(walk: Walk) -> Vec<String> {
    let failed = walk.filter(|it| it.versions.is_err());
    failed.map(|it| it.key).collect()
}

#[test]
fn any_prefix_and_marker_give_the_sorted_keys() {
    let mut random = Random::new(1);
    let mut draw = |longest: usize| -> String {
        let pieces = ["a", "a/", "-", "-/", "0", "_", "é"];
        let length = 1 + random.index(longest);
        (0..length).map(|_| random.pick(&pieces)).collect()
    };
    let keys: BTreeSet<String> = (0..200).map(|_| draw(4)).collect();
    let volume = with_keys(&keys).volume();
    for _ in 0..100 {
        let after = draw(4);
        for prefix in [String::new(), draw(2)] {
            let found = volume.walk("keys", &prefix, Some(&after)).map(|it| it.key);
            let expected = keys
                .iter()
                .filter(|it| **it > after && it.starts_with(&prefix));
            assert_eq!(Vec::from_iter(found), Vec::from_iter(expected.cloned()));
        }
    }
}

#[test]
fn a_wide_folder_costs_the_same_for_each_key() {
    let keys = (0..2000).map(|it| format!("wide/{it:04}")).collect();
    let single = with_keys(&keys);
    let volume = single.volume();
    let cost = || single.drives[0].cost.swap(0, Ordering::Relaxed);
    assert_eq!(volume.walk("keys", "", None).count(), 2000);
    assert!(cost() < 4 * 2000 + 20);
    assert_eq!(volume.walk("keys", "", Some("wide/1998")).count(), 1);
    assert!(cost() < 2000 + 20);
}

#[test]
fn an_unreadable_folder_is_reported_and_the_walk_goes_on() {
    let single = Fixture::load("single");
    *single.drives[0].denied.lock().unwrap() = Some("names/a");
    let walk = |after: Option<&str>| single.volume().walk("names", "a", after);
    let keys = Vec::from_iter(walk(None).map(|it| it.key));
    assert_eq!(keys, ["a", "a-b", "a/", "a0", "a_"]);
    assert_eq!(failed_keys(walk(None)), ["a/"]);
    assert_eq!(failed_keys(walk(Some("a/b"))), ["a/b\0"]);
    assert!(failed_keys(walk(Some("a/b\0"))).is_empty());
}

#[test]
fn files_that_are_no_objects_are_reported() {
    let single = Fixture::load("single");
    let strays = ["a/photo.jpg", "old/xl.json", "part.1"];
    for name in strays {
        single.drives[0].put(&format!("names/{name}"), b"");
    }
    assert_eq!(failed_keys(single.volume().walk("names", "", None)), strays);
}

#[test]
fn what_the_host_leaves_behind_is_ignored() {
    let single = with_keys(&BTreeSet::from(["a/.DS_Store".to_owned()]));
    let buckets = single.volume().buckets().unwrap();
    for path in [
        "keys/.DS_Store",
        "keys/a/Thumbs.db",
        "@eaDir/x",
        "#recycle/x",
    ] {
        single.drives[0].put(path, b"");
    }
    assert_eq!(single.volume().buckets().unwrap(), buckets);
    let keys = single.volume().walk("keys", "", None).map(|it| it.key);
    assert_eq!(Vec::from_iter(keys), ["a/.DS_Store"]);
}
