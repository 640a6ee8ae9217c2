//! Tests of an index on a separate device. That device may fail, fill up, be rolled back to an older state, or hold another
//! disk's index.

use crate::reclaim::compact_all;
use crate::support::*;
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::salvage::LogReader;
use ringfort_engine::{Engine, EngineError, EngineOptions};
use std::io::IoSlice;

pub(crate) const INDEX: &str = "index.redb";
const KEYS: u64 = 12;

pub(crate) fn with_folder(ssd: &SimulatedDisk) -> EngineOptions {
    EngineOptions {
        index_folder: Some(shared(ssd)),
        ..options()
    }
}

/// Replaces or removes the index in a folder.
pub(crate) fn put_index(folder: &SimulatedDisk, bytes: Option<&[u8]>) {
    drop(folder.remove(INDEX));
    if let Some(bytes) = bytes {
        let file = folder.create(INDEX, 0).unwrap();
        file.write_all_at(0, &[IoSlice::new(bytes)]).unwrap();
        file.sync().unwrap();
    }
    folder.sync_directory().unwrap();
}

fn fill(engine: &Engine, time: u64) {
    for number in 0..KEYS {
        write(engine, row(&object(&format!("k{number}")), time, 5_000)).unwrap();
    }
}

/// Opens the disk, checks what [`fill`] wrote, and returns whether the index was rebuilt.
fn reopens(disk: &SimulatedDisk, options: EngineOptions, time: u64) -> bool {
    let (engine, report) = open(disk, options);
    assert!(report.lost_partitions.is_empty() && report.missing_segments.is_empty());
    for number in 0..KEYS {
        let found = read_row(&engine, &object(&format!("k{number}"))).unwrap();
        assert_eq!(now(engine.body(&found)).unwrap(), pattern(time + 1, 5_000));
    }
    assert_eq!(now(engine.walk_index(None)), Ok(None));
    report.index_rebuilt.is_some()
}

fn unmoved(seed: u64) -> (Engine, SimulatedDisk, SimulatedDisk) {
    let (disk, ssd) = (SimulatedDisk::new(seed), SimulatedDisk::new(seed));
    let engine = create(&disk, with_folder(&ssd));
    fill(&engine, 10);
    now(engine.checkpoint()).unwrap();
    (engine, disk, ssd)
}

fn moved() -> (Engine, SimulatedDisk, SimulatedDisk) {
    let (engine, disk, ssd) = unmoved(1);
    now(engine.upgrade_index(None)).unwrap();
    (engine, disk, ssd)
}

#[test]
fn nothing_changes_its_format_or_place_before_the_upgrade() {
    let (engine, disk, ssd) = unmoved(1);
    fill(&engine, 20);
    compact_all(&engine);
    now(engine.renew_index(None)).unwrap();
    assert!(disk.bytes(INDEX).unwrap().starts_with(b"redb"));
    assert!(disk.bytes("inventory").is_none() && ssd.list().unwrap().is_empty());
    now(engine.upgrade_index(None)).unwrap();
    assert!(ssd.bytes(INDEX).unwrap().starts_with(b"RFINDEX2") && disk.bytes(INDEX).is_none());
    let before = (disk.reads(), disk.operations(), ssd.operations());
    now(engine.upgrade_index(None)).unwrap();
    assert!(read_row(&engine, &object("k1")).is_some());
    assert_eq!((disk.reads(), disk.operations(), ssd.operations()), before);
}

#[test]
fn a_power_loss_in_a_move_or_in_compaction_costs_no_rebuild() {
    for after in 1.. {
        let (engine, disk, ssd) = unmoved(after);
        fill(&engine, 20);
        disk.crash_after(after);
        drop(now(engine.upgrade_index(None)));
        while now(engine.compact_once(u64::MAX)).is_ok_and(|it| it.has_more) {}
        let is_done = !disk.is_down();
        ssd.crash();
        disk.crash();
        drop(engine);
        assert!(!reopens(&disk, with_folder(&ssd), 20), "{after}");
        if is_done {
            return assert!(after > 10 && disk.bytes(INDEX).is_none());
        }
    }
}

#[test]
fn a_power_loss_in_a_checkpoint_condemns_no_aligned_block() {
    for after in 1.. {
        let disk = SimulatedDisk::new(after);
        let engine = create(&disk, options());
        now(engine.upgrade_index(None)).unwrap();
        fill(&engine, 10);
        now(engine.checkpoint()).unwrap();
        fill(&engine, 20);
        disk.crash_after(after);
        let is_done = now(engine.checkpoint()).is_ok();
        disk.crash();
        drop(engine);
        assert!(!reopens(&disk, options(), 20), "{after}");
        if is_done {
            return assert!(disk.bytes(INDEX).unwrap().starts_with(b"RFINDEX2"));
        }
    }
}

#[test]
fn a_scrub_finds_and_mends_rot_in_the_checksums() {
    for offset in [0, 4096] {
        let (engine, _, ssd) = moved();
        assert!(ssd.flip_bit(INDEX, offset, 1));
        assert!(now(engine.walk_index(None)).unwrap().is_some());
        now(engine.renew_index(None)).unwrap();
        assert_eq!(now(engine.walk_index(None)), Ok(None));
    }
}

#[test]
fn without_its_folder_a_disk_waits_for_an_operator() {
    let (engine, disk, ssd) = moved();
    drop(engine);
    let before = disk.operations();
    let refusal = Engine::open(shared(&disk), options()).unwrap_err();
    assert!(refusal.to_string().contains("--index-dir"), "{refusal}");
    assert_eq!(disk.operations(), before);
    let (engine, _) = Engine::rebuild_index(shared(&disk), options()).unwrap();
    fill(&engine, 20);
    drop(engine);
    assert!(!reopens(&disk, options(), 20));
    // Moving the index again replaces the outdated file in the index folder.
    now(open(&disk, with_folder(&ssd)).0.upgrade_index(None)).unwrap();
    assert!(!reopens(&disk, with_folder(&ssd), 20) && disk.bytes(INDEX).is_none());
}

#[test]
fn an_index_from_before_a_compaction_is_rebuilt() {
    let (engine, disk, ssd) = moved();
    fill(&engine, 15);
    now(engine.checkpoint()).unwrap();
    let stale = ssd.copy_of_synced();
    fill(&engine, 20);
    compact_all(&engine);
    drop(engine);
    assert!(reopens(&disk, with_folder(&stale), 20));
}

#[test]
fn the_index_of_a_copy_is_rebuilt() {
    let (engine, disk, ssd) = moved();
    drop(engine);
    let copy = (disk.copy_of_synced(), ssd.copy_of_synced());
    for (disk, ssd, time) in [(&disk, &ssd, 20), (&copy.0, &copy.1, 30)] {
        let mut options = with_folder(ssd);
        options.boot = [time; 16];
        let (engine, _) = open(disk, options);
        fill(&engine, time.into());
        now(engine.checkpoint()).unwrap();
    }
    assert!(reopens(&disk, with_folder(&copy.1), 20));
}

#[test]
fn a_disk_that_is_behind_its_index_does_not_vote() {
    let (engine, disk, ssd) = moved();
    // Start a new segment with a large row, so that the row "later" fits into the same segment. The disk image `earlier` then has
    // every segment file, and lacks only the end of the last one.
    write(&engine, row(&object("first"), 20, 15_000)).unwrap();
    let earlier = disk.copy_of_synced();
    write(&engine, row(&object("later"), 20, 0)).unwrap();
    assert_eq!(segments(&earlier), segments(&disk));
    now(engine.checkpoint()).unwrap();
    drop(engine);
    let (_, report) = open(&earlier, with_folder(&ssd));
    assert_eq!((report.holes.len(), report.lost_partitions.len()), (1, 1));
}

#[test]
fn a_lost_index_hides_no_lost_segment() {
    let (engine, disk, _) = moved();
    // Write more segments. The inventory file does not list them yet, but their loss must be noticed too.
    fill(&engine, 20);
    engine.quiet();
    drop(engine);

    for (number, name) in (1..).zip(segments(&disk)) {
        let disk = disk.copy_of_synced();
        let is_empty = disk.bytes(&name).unwrap().len() < 5_000;
        disk.remove(&name).unwrap();
        assert!(disk.flip_bit(
            ["inventory", "inventory.copy"][usize::from(number % 2 == 0)],
            55,
            1
        ));

        let reader = LogReader::open(shared(&disk)).unwrap().unwrap();
        assert_eq!(
            reader.missing_segments(),
            Ok(Vec::from_iter((!is_empty).then_some(number)))
        );
        let opened = Engine::open(shared(&disk), with_folder(&SimulatedDisk::new(1)));
        assert_eq!(
            matches!(opened, Err(EngineError::Corrupt { .. })),
            !is_empty,
            "{name}"
        );
    }
    assert!(reopens(&disk, with_folder(&SimulatedDisk::new(1)), 20));
}

#[test]
fn a_segment_whose_loss_is_recorded_leaves_the_inventory() {
    let (engine, disk, ssd) = moved();
    drop(engine);
    disk.remove(&segments(&disk)[1]).unwrap();
    let (_, report) = Engine::rebuild_index(shared(&disk), with_folder(&ssd)).unwrap();
    assert_eq!(
        (report.missing_segments.len(), report.lost_partitions.len()),
        (1, 1)
    );
}

#[test]
fn a_failed_device_closes_the_disk_but_ends_no_identity() {
    let (engine, disk, ssd) = moved();
    fill(&engine, 20);
    ssd.fail_syncs("");
    now(engine.checkpoint()).unwrap_err();
    assert!(!engine.takes_writes() && !engine.stats().is_lost);
    assert!(engine.is_moved_index_failing());
    drop(engine);
    assert!(reopens(&disk, with_folder(&SimulatedDisk::new(1)), 20));
}

#[test]
fn a_full_device_is_named() {
    let (engine, _, ssd) = moved();
    ssd.set_capacity(Some(0));
    for number in 0..1_500 {
        drop(engine.submit(row(&object(&format!("{number:01000}")), 1, 0)));
    }
    while engine.step() {}
    let refusal = now(engine.checkpoint()).unwrap_err();
    assert!(
        refusal.to_string().contains("--index-dir is full"),
        "{refusal}"
    );
    assert!(engine.is_moved_index_failing());
    ssd.set_capacity(None);
    now(engine.checkpoint()).unwrap();
    assert!(!engine.is_moved_index_failing());
}

#[test]
fn a_hang_is_not_blamed_on_the_disk_alone() {
    let alone = create(&SimulatedDisk::new(1), options());
    for (engine, has_folder) in [(moved().0, true), (alone, false)] {
        drop(engine.submit(row(&object("waits"), 20, 0)));
        for _ in 0..40 {
            engine.tick();
        }
        let why = engine.unavailable().unwrap();
        assert_eq!(why.contains("--index-dir"), has_folder, "{why}");
        while engine.step() {}
        engine.tick();
        assert_eq!(engine.unavailable(), None);
    }
}

#[test]
fn a_damaged_index_on_its_own_disk_blames_no_other_device() {
    let (engine, ..) = unmoved(1);
    engine.doubt_index("a test");
    assert!(!engine.takes_writes() && !engine.is_moved_index_failing());
}
