//! The target folder, selections, and runs that continue.

use super::*;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::panic::{AssertUnwindSafe, catch_unwind};

#[test]
fn every_key_gets_a_private_file_inside_the_folder() {
    let disk = TestDisk::with(["../../x", "a", "a/", "a/b", "c"].map(|it| put(it, 1, it)));
    disk.write([delete("c/d", 1)]);
    let output = Output::new();
    let files = [
        "objects/b/%2E%2E/%2E%2E/x=../../x",
        "objects/b/a%file=a",
        "objects/b/a/%=a/",
        "objects/b/a/b=a/b",
        "objects/b/c=c",
    ];
    assert!(output.check(&[&disk], &files).is_complete);
    for (path, mode) in [
        ("objects/b/c", 0o600),
        ("report.jsonl", 0o600),
        ("objects", 0o700),
    ] {
        let found = fs::metadata(output.options.to.join(path)).unwrap();
        assert_eq!(found.permissions().mode() & 0o777, mode);
    }
}

#[test]
fn nothing_is_overwritten_or_written_through_a_link() {
    let disk = TestDisk::with([put("k", 1, "one"), put("link/x", 1, "x")]);
    let output = Output::new();
    output.check(&[&disk], &["objects/b/k=one", "objects/b/link/x=x"]);
    let (bucket, outside) = (
        output.options.to.join("objects/b"),
        output.parent.path().join("outside"),
    );
    fs::write(bucket.join("k"), "own").unwrap();
    fs::remove_dir_all(bucket.join("link")).unwrap();
    fs::create_dir(&outside).unwrap();
    symlink(outside, bucket.join("link")).unwrap();
    assert_eq!(output.check(&[&disk], &["objects/b/k=own"]).blocked, 2);
}

/// The file of a key that the added disk has deleted would pass for current.
#[test]
fn a_folder_takes_the_files_of_one_set_of_disks() {
    let (old, empty) = (TestDisk::with([put("k", 1, "one")]), TestDisk::with([]));
    let later = TestDisk::with([put("k", 1, "one"), delete("k", 2)]);
    let output = Output::new();
    for disks in [[&old, &empty], [&empty, &old]] {
        output.check(&disks, &["objects/b/k=one"]);
    }
    let refusal = output
        .watch(&[&old, &empty, &later], &mut |_| ())
        .unwrap_err();
    assert!(refusal.to_string().contains("give a new --to"));
}

#[test]
fn a_folder_with_other_files_and_an_unknown_bucket_are_refused() {
    let (disk, mut output) = (TestDisk::with([]), Output::new());
    output.options.buckets = vec!["c".to_owned()];
    for why in ["no bucket c", "holds other files"] {
        let refusal = output.watch(&[&disk], &mut |_| ()).unwrap_err();
        assert!(refusal.to_string().contains(why), "{refusal}");
        output.options.to.pop();
    }
}

#[test]
fn a_later_run_copies_only_what_is_missing() {
    let (disk, mut output) = (
        TestDisk::with([put("a", 1, "first"), put("b", 1, "x")]),
        Output::new(),
    );
    output.options.prefix = "a".to_owned();
    output.check(&[&disk], &["objects/b/a=first"]);
    output.options.prefix.clear();
    let summary = output.watch(&[&disk], &mut |event| {
        assert!(!matches!(event, Event::Copying(2..)))
    });
    assert_eq!(summary.unwrap().bytes, 6);
    assert!(output.options.to.join("report-1.jsonl").exists());
}

#[test]
fn a_run_continues_wherever_it_was_interrupted() {
    let disks = [
        &TestDisk::with([put("a", 1, "one")]),
        &TestDisk::with([put("b", 1, "two")]),
    ];
    for last in 1..100 {
        let (output, mut events) = (Output::new(), 0);
        let run = || {
            output.watch(&disks, &mut |_| {
                events += 1;
                assert!(events < last, "interrupted");
            })
        };
        if catch_unwind(AssertUnwindSafe(run)).is_ok() {
            return assert!(last > 6);
        }
        assert!(!output.options.to.join("report.jsonl").exists());
        assert!(
            output
                .check(&disks, &["objects/b/a=one", "objects/b/b=two"])
                .is_complete
        );
    }
    panic!("no run has ended");
}

#[test]
fn the_index_of_a_listing_serves_until_a_disk_changes() {
    let (disk, mut output) = (TestDisk::with([put("k", 1, "one")]), Output::new());
    output.options.is_listing = true;
    let [first, second] = [(); 2].map(|()| {
        let before = disk.files.reads();
        assert_eq!(output.check(&[&disk], &[]).objects, 1);
        disk.files.reads() - before
    });
    assert!(second < first);
    disk.write([put("k", 2, "two")]);
    output.options.is_listing = false;
    output.check(&[&disk], &["objects/b/k=two"]);
}
