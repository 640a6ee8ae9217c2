//! Pinned backups: their extraction, and the check that predicts their restore.

use super::*;
use crate::CheckOptions;
use crate::report::Line;
use ringfort_engine::restore::{CopyKind, DiskCopy, PinChoice};
use ringfort_ring::layout::Layout;

impl TestDisk {
    fn pinned(self, at_ms: u64) -> Self {
        let pinning = self.engine.pin(at_ms, u64::MAX, None);
        pinning.now_or_never().unwrap().unwrap();
        self
    }
}

/// Returns the check's verdict on each version and lost record.
fn predict(disks: &[&TestDisk]) -> Result<Vec<String>, ExtractError> {
    let scratch = tempfile::tempdir().unwrap();
    let options = CheckOptions {
        scratch: scratch.path().to_owned(),
        pin: PinChoice::Held,
        layouts: Vec::new(),
    };
    let sources = Vec::from_iter(disks.iter().map(|it| Source {
        name: "disk".to_owned(),
        disk: Arc::new(it.files.clone()),
    }));
    let writes = || disks.iter().map(|it| it.files.operations()).sum::<u64>();
    let before = writes();
    let mut lines = Vec::new();
    crate::check(&sources, &options, None, &mut |event| match event {
        Event::Reported(Line::Object(it)) => lines.push(format!("{} {:?}", it.key, it.status)),
        Event::Reported(Line::LostRecord { name }) => lines.push(name.clone()),
        _ => {}
    })
    .now_or_never()
    .unwrap()?;
    assert_eq!(writes(), before, "a disk was written to");
    assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
    Ok(lines)
}

fn with_chunk() -> TestDisk {
    TestDisk::with([
        chunk(1, "large body"),
        row(key("k"), 2, &chunked(2, &[(1, "large body")]), &[]),
    ])
}

#[test]
fn writes_after_the_pin_do_not_count_even_if_the_index_names_them() {
    let disk = TestDisk::with([put("hole-key", 2, "x"), put("k", 2, "pinned")]).pinned(1_000);
    disk.write([delete("k", 3), put("later", 3, "later")]);
    disk.checkpoint();
    let mut output = Output::new();
    output.options.pin = Some(PinChoice::Held);
    assert!(
        output
            .check(&[&disk], &["objects/b/hole-key=x", "objects/b/k=pinned"])
            .is_complete
    );
    assert_eq!(
        predict(&[&disk.rot("hole-key")]).unwrap(),
        ["hole-key Lost", "k Intact"]
    );
}

#[test]
fn copies_of_different_pins_are_refused() {
    assert!(predict(&[&with_chunk().pinned(1_000), &with_chunk().pinned(2_000)]).is_err());
    assert!(predict(&[&with_chunk().pinned(1_000), &with_chunk()]).is_err());
}

#[test]
fn a_body_needs_a_copy_that_is_neither_rotten_nor_deleted() {
    let rotten = with_chunk().rot("large body");
    let deleted = with_chunk();
    deleted.write([Mutation::DeleteChunk {
        id: ChunkId([1; 16]),
    }]);
    assert_eq!(predict(&[&rotten, &deleted]).unwrap(), ["k Lost"]);
    assert_eq!(
        predict(&[&rotten, &deleted, &with_chunk()]).unwrap(),
        ["k Intact"]
    );

    check(&[&deleted], &["objects/b/k=large body"]);
    let deleted = deleted.rot("large body");
    assert!(check(&[&deleted, &with_chunk()], &["objects/b/k=large body"]).is_complete);
}

#[test]
fn neither_an_older_value_nor_a_placeholder_passes_for_a_version() {
    let placeholder = KeyState::placeholder(&key("p").key, ballot(2));
    let disk = TestDisk::with([
        put("k", 2, "older"),
        put("k", 3, "newest"),
        row(key("p"), 2, &placeholder, &[]),
    ]);
    assert_eq!(
        predict(&[&disk.rot("newest")]).unwrap(),
        ["k Lost", "p Lost"]
    );
}

#[test]
fn a_lost_record_of_a_bucket_loses_its_objects_but_a_deleted_one_does_not() {
    let name = || RowKey::object(BucketId::SYSTEM, key("bucket/b").key);
    let disk = TestDisk::with([
        put("k", 2, "x"),
        row(name(), 3, &state(3, 8, BodyPlace::INLINE), b"settings"),
    ]);
    assert_eq!(
        predict(&[&disk.rot("settings")]).unwrap(),
        ["bucket/b", "k Lost"]
    );
    let disk = TestDisk::with([put("k", 2, "x"), row(name(), 3, &KeyState::default(), &[])]);
    assert!(predict(&[&disk]).unwrap().is_empty());
}

/// A restore marks every partition as lost, but keeps the data. It also pads holes, so that a scan no longer sees them.
#[test]
fn a_restored_disk_still_covers_its_partitions_and_reports_its_holes() {
    // Only without a pin does the extraction read the segment in which the restore ends the disk's votes. Such a copy
    // never counts as complete.
    for (has_pin, has_hole) in [(true, false), (true, true), (false, false), (false, true)] {
        let disk = TestDisk::with([delete("hole-key", 2), put("k", 2, "x")]);
        let disk = if has_pin { disk.pinned(1_000) } else { disk };
        let disk = if has_hole { disk.rot("hole-key") } else { disk };
        let kind = CopyKind::Auto(PinChoice::Held);
        let copy = DiskCopy::check(Arc::new(disk.files.clone()), kind).unwrap();
        let mut layout = Layout::new(copy.ids().1, 1);
        layout.version = 5;
        layout.rows.push(ringfort_ring::layout::Row {
            epoch: Epoch(1),
            members: ringfort_ring::layout::Members::Stable(Vec::new()),
        });
        copy.restore(&layout).unwrap();
        let summary = check(&[&disk], &["objects/b/k=x"]);
        assert_eq!(
            (summary.missing_partitions, summary.is_complete),
            (0, has_pin && !has_hole)
        );
    }
}

#[test]
fn a_record_in_a_hole_is_predicted_from_its_second_copy() {
    for is_removed in [false, true] {
        let disk = TestDisk::with([]).pinned(500);
        disk.engine.unpin(600).now_or_never().unwrap().unwrap();
        disk.engine.set_alone(true);
        let name = || RowKey::object(BucketId::SYSTEM, key("bucket/b").key);
        disk.write([row(name(), 2, &KeyState::default(), &[])]);
        let disk = disk.pinned(700);
        disk.engine.unpin(800).now_or_never().unwrap().unwrap();

        // Without this record, the bucket would count as deleted.
        let record = [&[1][..], &BUCKET.0].concat();
        disk.write([row(
            name(),
            3,
            &state(3, record.len(), BodyPlace::INLINE),
            &record,
        )]);
        let (segment, _) = disk.find("bucket/b");
        let disk = disk.pinned(900);
        disk.engine.unpin(950).now_or_never().unwrap().unwrap();
        disk.write([put("k", 4, "x")]);
        let mut disk = disk.pinned(1_000);
        match is_removed {
            true => disk.files.remove(&segment).unwrap(),
            false => disk = disk.rot("bucket/b"),
        }
        assert_eq!(predict(&[&disk]).unwrap(), ["k Intact"]);
    }
}
