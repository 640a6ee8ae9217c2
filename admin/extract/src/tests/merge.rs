//! Which values count.

use super::*;

#[test]
fn the_highest_ballot_wins_on_any_disk() {
    let stale = TestDisk::with([
        put("a", 1, "old"),
        put("b", 1, "deleted"),
        put("c", 1, "only"),
    ]);
    let fresh = TestDisk::with([put("a", 3, "new"), put("a", 2, "late"), delete("b", 2)]);
    for disks in [[&stale, &fresh], [&fresh, &stale]] {
        assert!(check(&disks, &["objects/b/a=new", "objects/b/c=only"]).is_complete);
    }
}

#[test]
fn a_removal_applies_to_earlier_records_of_its_own_disk() {
    let left = TestDisk::with([put("k", 5, "moved"), drop_row("k", 5)]);
    check(&[&left], &[]);
    check(
        &[&left, &TestDisk::with([put("k", 5, "moved")])],
        &["objects/b/k=moved"],
    );
    left.write([put("k", 4, "back")]);
    check(&[&left], &["objects/b/k=back"]);
}

#[test]
fn a_link_reads_its_own_disk_after_its_source_is_deleted() {
    let source = chunk(1, "shared");
    let link = testing::link(ChunkId([2; 16]), &source);
    let linked = TestDisk::with([
        source,
        link,
        Mutation::DeleteChunk {
            id: ChunkId([1; 16]),
        },
    ]);
    let other = TestDisk::with([
        chunk(3, "others"),
        row(key("k"), 1, &chunked(1, &[(2, "shared")]), &[]),
    ]);
    assert!(check(&[&other, &linked], &["objects/b/k=shared"]).is_complete);
}

#[test]
fn a_row_below_the_floor_of_a_later_copy_is_uncertain() {
    let floor = || Mutation::Floor {
        partition: PARTITION,
        ballot: ballot(5),
    };
    let stale = TestDisk::with([put("a", 1, "gone"), put("b", 9, "missed")]);
    let later = TestDisk::with([floor()]);
    let summary = check(
        &[&stale, &later],
        &["objects/b/b=missed", "uncertain/b/a%vnull=gone"],
    );
    assert_eq!((summary.uncertain, summary.is_complete), (1, false));
    // It took part in that collection, so it had every tombstone.
    stale.write([floor()]);
    check(
        &[&stale, &later],
        &["objects/b/a=gone", "objects/b/b=missed"],
    );
}

#[test]
fn the_value_of_a_key_decides_which_versions_count() {
    let disk = TestDisk::with([version(1, "one"), version(2, "two"), version(3, "new")].concat());
    disk.write([row(
        key("k"),
        4,
        &versioned(state(3, 3, BodyPlace::INLINE), Some(2)),
        b"new",
    )]);
    let mut output = Output::new();
    output.options.has_versions = false;
    output.check(&[&disk], &["objects/b/k=new"]);
    assert!(check(&[&disk], &["objects/b/k=new", "versions/b/k%v1=one"]).is_complete);
}

#[test]
fn versions_without_their_key_are_uncertain() {
    let disk = TestDisk::with([version(1, "one"), version(2, "two")].map(|[_, own]| own));
    assert_eq!(
        check(&[&disk], &["uncertain/b/k%v1=one", "uncertain/b/k%v2=two"]).lost,
        1
    );
}

#[test]
fn a_bucket_without_a_record_goes_by_its_id() {
    let disk = TestDisk::with([put("k", 1, "kept")]).rot("bucket/b");
    assert_eq!(
        check(&[&disk], &[&format!("objects/{BUCKET}/k=kept")]).unnamed_buckets,
        1
    );
    disk.write([delete("k", 2)]);
    assert_eq!(check(&[&disk], &[]).unnamed_buckets, 0);
}

#[test]
fn a_partition_without_a_replica_is_a_gap() {
    let disk = TestDisk::with([Mutation::Lost {
        partition: PARTITION,
        joined: Epoch(1),
    }]);
    let summary = check(&[&disk], &[]);
    assert_eq!(
        (summary.missing_partitions, summary.is_complete),
        (1, false)
    );
}
