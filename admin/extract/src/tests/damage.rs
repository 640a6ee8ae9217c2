//! Damage costs only what it has hit, and never passes for data.

use super::*;

fn two_chunks() -> TestDisk {
    let state = chunked(5, &[(1, "first"), (2, "second")]);
    TestDisk::with([
        chunk(1, "first"),
        chunk(2, "second"),
        row(key("k"), 5, &state, &[]),
    ])
}

/// Fills more than a segment, and names no object.
fn padding() -> impl Iterator<Item = Mutation> {
    (100..104).map(|id| chunk(id, &"-".repeat(9_000)))
}

#[test]
fn a_rotten_chunk_comes_from_another_disk_or_leaves_no_file() {
    let (one, other) = (two_chunks().rot("second"), two_chunks().rot("first"));
    let summary = check(&[&one], &[]);
    assert_eq!((summary.lost, summary.is_complete), (1, false));
    let summary = check(&[&one, &other], &["objects/b/k=firstsecond"]);
    assert_eq!((summary.lost, summary.damaged_places), (0, 1));
}

#[test]
fn wrong_bytes_with_a_good_checksum_are_passed_over() {
    let mut wrong = chunk(1, "first");
    if let Mutation::Chunk { data, .. } = &mut wrong {
        *data = "wrong".into();
    }
    let disk = TestDisk::with([wrong, chunk(2, "others")]);
    check(&[&disk, &two_chunks()], &["objects/b/k=firstsecond"]);
}

#[test]
fn a_body_of_another_size_is_lost() {
    let disk = TestDisk::with([row(key("k"), 1, &state(1, 9, BodyPlace::INLINE), b"short")]);
    assert_eq!(check(&[&disk], &[]).lost, 1);
}

#[test]
fn an_older_value_stands_in_under_a_marked_name_unless_it_was_deleted() {
    for newest in [
        two_chunks().rot("second"),
        TestDisk::with([put("k", 5, "newest")]).rot("newest"),
    ] {
        let older = TestDisk::with([put("k", 1, "oldest"), put("k", 2, "older")]);
        let summary = check(&[&newest, &older], &["uncertain/b/k%vnull=older"]);
        assert_eq!((summary.lost, summary.uncertain), (1, 1));
        older.write([delete("k", 3)]);
        check(&[&newest, &older], &[]);
    }
}

#[test]
fn a_removed_version_never_stands_in() {
    let disk = TestDisk::with([version(1, "one"), version(2, "two")].concat());
    disk.write([row(
        key("k"),
        4,
        &versioned(chunked(3, &[(1, "gone")]), Some(2)),
        &[],
    )]);
    check(&[&disk], &["uncertain/b/k%v1=one", "versions/b/k%v1=one"]);
}

#[test]
fn a_rewritten_version_is_read_from_its_earlier_chunks() {
    let disk = two_chunks();
    disk.write([row(key("k"), 6, &chunked(5, &[(3, "firstsecond")]), &[])]);
    assert!(check(&[&disk], &["objects/b/k=firstsecond"]).is_complete);
}

#[test]
fn a_hole_is_reported_and_skipped() {
    let disk = TestDisk::with([put("hidden", 1, "x"), put("k", 1, "after")]).rot("hidden");
    let summary = check(&[&disk], &["objects/b/k=after"]);
    assert_eq!((summary.damaged_places, summary.is_complete), (1, false));
}

#[test]
fn the_index_names_the_key_in_a_hole() {
    let disk = TestDisk::with([put("name", 1, "old"), put("name", 2, "new")]);
    disk.checkpoint();
    assert_eq!(
        check(&[&disk.rot("name")], &["uncertain/b/name%vnull=old"]).lost,
        1
    );
}

#[test]
fn a_torn_write_is_no_damage() {
    for torn in ["name", "unacknowledged"] {
        let disk = TestDisk::with([put("name", 1, "old")]);
        testing::write(&disk.engine, [put("name", 2, "unacknowledged")]);
        assert!(check(&[&disk.rot(torn)], &["objects/b/name=old"]).is_complete);
    }
}

#[test]
fn a_missing_short_or_unreadable_file_is_a_gap() {
    let harms: [fn(&SimulatedDisk, &str); 3] = [
        |disk, name| disk.remove(name).unwrap(),
        |disk, name| disk.open(name).unwrap().set_len(10).unwrap(),
        |disk, name| disk.fail_reads(name, 0..u64::MAX),
    ];
    for (harm, has_checkpoint) in harms.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        for file in 0..4 {
            let disk = TestDisk::with([put("k", 1, "kept")]);
            disk.write(
                padding()
                    .chain([chunk(1, "middle")])
                    .chain(padding())
                    .chain([chunk(2, "last")]),
            );
            if has_checkpoint {
                disk.checkpoint();
            }
            let names = [
                "anchor",
                "index.redb",
                &disk.find("middle").0,
                &disk.find("last").0,
            ];
            harm(&disk.files, names[file]);
            assert!(
                !check(&[&disk], &["objects/b/k=kept"]).is_complete,
                "{}",
                names[file]
            );
        }
    }
}

#[test]
fn a_compacted_segment_is_no_gap() {
    let disk = two_chunks();
    let (first, _) = disk.find("first");
    disk.write(padding().chain(padding()));
    while disk
        .engine
        .compact_once(u64::MAX)
        .now_or_never()
        .unwrap()
        .unwrap()
        .has_more
    {}
    assert_eq!(disk.files.bytes(&first), None);
    assert!(check(&[&disk], &["objects/b/k=firstsecond"]).is_complete);
}
