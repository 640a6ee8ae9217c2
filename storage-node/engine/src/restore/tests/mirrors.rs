//! Tests copies that are updated in place and never lose a file, and what the inventory tells about stops and starts.

use super::*;
use crate::Mutation;
use crate::inventory::INVENTORY_NAMES;
use crate::salvage::LogReader;
use crate::types::KnownLayout;
use ringfort_ring::ballot::Ballot;

/// Does what rsync without `--delete` does, for the files that `is_copied` selects.
fn update_some(mirror: &SimulatedDisk, disk: &SimulatedDisk, is_copied: impl Fn(&str) -> bool) {
    for name in disk.list().unwrap().iter().filter(|it| is_copied(it)) {
        replace_file(mirror, name, &disk.bytes(name).unwrap()).unwrap();
    }
}

fn update(mirror: &SimulatedDisk, disk: &SimulatedDisk) {
    update_some(mirror, disk, |_| true);
}

pub(super) fn with_inventory() -> (SimulatedDisk, Engine) {
    let disk = SimulatedDisk::new(1);
    let engine = testing::create(&disk);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    runtime
        .unwrap()
        .block_on(engine.upgrade_index(None))
        .unwrap();
    write_rows(&engine, 0..ROWS);
    (disk, engine)
}

fn stop(engine: Engine) {
    now(engine.checkpoint());
    now(engine.note_stop());
}

fn verify(disk: &SimulatedDisk) -> DiskCopy {
    DiskCopy::check(Arc::new(disk.clone()), AUTO).unwrap()
}

/// Removes the rows that `churn` leaves alone, and compacts until neither they nor their removals are in the log.
fn remove_and_forget(disk: &SimulatedDisk, engine: &Engine) {
    let removal = |it| Mutation::DropRow {
        key: key(it),
        ballot: Ballot::last_at(Timestamp(1)),
    };
    write(engine, (0..ROWS).step_by(4).map(removal));
    for time in 2..12 {
        churn(engine, time);
    }
    // The first pass copies the removals, because older segments are left.
    for _ in 0..2 {
        now(engine.leave_segments(&Vec::from_iter(0..=engine.newest_segment())));
        while now(engine.compact_once(u64::MAX)).has_more {}
    }
    let log = LogReader::open(Arc::new(disk.clone())).unwrap().unwrap();
    for segment in log.segments() {
        let is_removal =
            |it| matches!(it, LogItem::Record(it) if matches!(*it.entry, Entry::DropRow { .. }));
        let scanned = log.scan(segment, &mut |item| {
            assert!(!is_removal(item));
            true
        });
        scanned.unwrap();
    }
}

/// Returns a mirror that still has the segments of removed rows.
fn mirror_with_strays(is_stopped: bool) -> SimulatedDisk {
    let (disk, engine) = with_inventory();
    let mirror = disk.copy_of_synced();
    remove_and_forget(&disk, &engine);
    if is_stopped {
        stop(engine);
    }
    update(&mirror, &disk);
    mirror
}

fn assert_has_no_removed_row(engine: &Engine) {
    assert_eq!(
        (first_values(engine), engine.stats().rows),
        (0, u64::from(ROWS / 4 * 3))
    );
}

fn erase_notes(disk: &SimulatedDisk) {
    let mut inventory = crate::inventory::Inventory::read(disk).unwrap().unwrap();
    inventory.notes = None;
    inventory.write(disk).unwrap();
}

#[test]
fn starts_rebuilds_and_restores_agree_on_the_log() {
    for (is_stopped, has_notes) in [(true, true), (false, true), (true, false)] {
        let mirror = mirror_with_strays(is_stopped);
        if !has_notes {
            erase_notes(&mirror);
        }
        assert_eq!(verify(&mirror).is_whole(), is_stopped && has_notes);
        assert_eq!(verify(&mirror).is_gapless(), has_notes);
        for way in ["start", "rebuild", "restore", "atomic"] {
            let copy = mirror.copy_of_synced();
            match way {
                "start" => drop(open(&copy).unwrap()),
                "restore" => assert_eq!(restore(&copy, AUTO).unwrap(), [""; 0]),
                _ => copy.remove(INDEX_NAME).unwrap(),
            }
            if way == "atomic" {
                restore(&copy, CopyKind::Atomic).unwrap();
            }
            let (engine, report) =
                Engine::rebuild_index(Arc::new(copy.clone()), options()).unwrap();
            assert_eq!(report.holes, [], "{way}");
            assert_has_no_removed_row(&engine);
            let aside = format!("stale-{}", segment_name(3));
            assert!(copy.bytes(&aside).is_some(), "{way}");
        }
    }
}

#[test]
fn an_interrupted_restore_revives_nothing_and_a_repeated_one_is_whole() {
    let mirror = mirror_with_strays(true);
    for operations in 0.. {
        let copy = mirror.copy_of_synced();
        copy.crash_after(operations);
        let is_finished = restore(&copy, AUTO).is_ok();
        copy.crash();
        assert!(!is_finished || verify(&copy).is_whole());
        restore(&copy, AUTO).unwrap();
        assert_has_no_removed_row(&open(&copy).unwrap());
        if is_finished {
            break;
        }
    }
}

#[test]
fn without_an_inventory_every_file_counts_and_nothing_is_whole() {
    let mirror = mirror_with_strays(true);
    for name in INVENTORY_NAMES {
        assert!(verify(&mirror).is_whole());
        assert!(mirror.flip_bit(name, 10, 0));
    }
    let copy = verify(&mirror);
    assert!(copy.selection().lacks_list() && !copy.is_gapless());
    assert!(copy.selection().kept.contains(&3));
}

#[test]
fn a_stopped_copy_that_lacks_its_last_write_is_not_whole() {
    let (disk, engine) = with_inventory();
    let mirror = disk.copy_of_synced();
    write(&engine, [row(0, 2, true)]);
    stop(engine);
    // The newest segment has kept its size, and perhaps its time.
    update_some(&mirror, &disk, |it| INVENTORY_NAMES.contains(&it));
    assert!(!verify(&mirror).holes().is_empty());
}

#[test]
fn an_inventory_that_is_newer_than_the_segments_sets_none_aside() {
    // An early anchor protects the segments by itself.
    for is_anchor_late in [false, true] {
        let (disk, engine) = with_inventory();
        let copy = disk.copy_of_synced();
        remove_and_forget(&disk, &engine);
        update_some(&copy, &disk, |it| {
            INVENTORY_NAMES.contains(&it) || (is_anchor_late && it == ANCHOR_NAME)
        });
        assert!(!restore(&copy, AUTO).unwrap().is_empty());
        assert_eq!(first_values(&open(&copy).unwrap()), ROWS);
    }
}

#[test]
fn segments_after_a_stop_count_only_if_they_continue_the_log() {
    let (disk, engine) = with_inventory();
    stop(engine);
    let backup = disk.copy_of_synced();
    let engine = open(&disk).unwrap();
    write_rows(&engine, ROWS..2 * ROWS);
    let is_segment = |it: &str| it.starts_with("segment-");

    for is_abandoned in [false, true] {
        let mirror = backup.copy_of_synced();
        update_some(&mirror, &disk, is_segment);
        if is_abandoned {
            update(&mirror, &backup);
        }
        let restored = mirror.copy_of_synced();
        assert_eq!(restore(&restored, AUTO).unwrap(), [""; 0]);
        for copy in [mirror, restored] {
            let rows = if is_abandoned { ROWS } else { 2 * ROWS };
            assert_eq!(open(&copy).unwrap().stats().rows, u64::from(rows));
        }
    }
}

/// A snapshot, or a stopped backup of an earlier release, is copied over a folder whose log is longer.
#[test]
fn segments_after_one_in_use_need_a_choice() {
    for has_notes in [true, false] {
        let (disk, engine) = with_inventory();
        engine.quiet();
        let last = engine.newest_segment();
        let backup = disk.copy_of_synced();
        if !has_notes {
            erase_notes(&backup);
        }
        write_rows(&engine, ROWS..2 * ROWS);
        let folder = disk.copy_of_synced();
        update(&folder, &backup);
        let refusal = select(&folder, AUTO).unwrap_err();
        assert!(matches!(refusal, Refusal::Leftovers(it) if it == segment_name(last)));

        let kept = folder.copy_of_synced();
        restore(&kept, KEEP_ALL).unwrap();
        assert!(
            open(&kept)
                .unwrap()
                .row(&key(2 * ROWS - 1))
                .unwrap()
                .is_some()
        );

        for number in last + 1..=engine.newest_segment() {
            folder.remove(&segment_name(number)).unwrap();
        }
        assert_eq!(restore(&folder, AUTO).unwrap(), [""; 0]);
        assert_eq!(open(&folder).unwrap().stats().rows, u64::from(ROWS));
    }
}

#[test]
fn a_torn_copy_keeps_its_later_segments_unasked() {
    let (disk, engine) = with_inventory();
    engine.quiet();
    let last = segment_name(engine.newest_segment());
    let earlier = disk.copy_of_synced();
    write_rows(&engine, ROWS..2 * ROWS);
    engine.quiet();

    // Either the anchor is older than the segments, or one segment is older than the anchor.
    for early in [ANCHOR_NAME, last.as_str()] {
        let copy = disk.copy_of_synced();
        update_some(&copy, &earlier, |it| it == early);
        restore(&copy, AUTO).unwrap();
        assert!(
            open(&copy)
                .unwrap()
                .row(&key(2 * ROWS - 1))
                .unwrap()
                .is_some()
        );
    }
}

#[test]
fn the_pin_of_an_earlier_copy_undoes_nothing() {
    let (disk, engine) = with_inventory();
    now(engine.pin(1, u64::MAX, None));
    let mirror = disk.copy_of_synced();
    drop(engine);
    restore(&disk, AUTO).unwrap();
    let engine = open(&disk).unwrap();
    churn(&engine, 2);
    stop(engine);

    // A full disk deletes its pin's files, instead of overwriting them.
    update_some(&mirror, &disk, |it| !it.starts_with("pin"));
    assert_eq!(open(&mirror.copy_of_synced()).unwrap().booted_pin(), None);
    restore(&mirror, AUTO).unwrap();
    let restored = open(&mirror).unwrap();
    assert_eq!(
        (first_values(&restored), restored.booted_pin()),
        (ROWS / 4, None)
    );
}

/// A stopped backup is copied over a folder that has crashed while pinned. The folder keeps its pin and its later segments.
#[test]
fn a_pin_beyond_the_end_of_the_log_is_left_over() {
    let (disk, engine) = with_inventory();
    stop(engine);
    let backup = disk.copy_of_synced();
    let engine = open(&disk).unwrap();
    write_rows(&engine, ROWS..2 * ROWS);
    now(engine.pin(1, u64::MAX, None));
    let folder = disk.copy_of_synced();
    // Within one second, rsync tells files apart only by their size.
    let with_old_anchor = folder.copy_of_synced();
    let has_other_size =
        |it: &str| backup.bytes(it).map(|it| it.len()) != disk.bytes(it).map(|it| it.len());
    update_some(&with_old_anchor, &backup, has_other_size);
    assert!(verify(&with_old_anchor).is_whole());

    update(&folder, &backup);
    assert_eq!(open(&folder.copy_of_synced()).unwrap().booted_pin(), None);
    for operations in 0.. {
        let copy = folder.copy_of_synced();
        copy.crash_after(operations);
        let is_finished = restore(&copy, AUTO).is_ok();
        copy.crash();
        assert_eq!(select(&copy, AUTO).unwrap().returns_to_ms(), None);
        if is_finished {
            assert!(verify(&copy).is_whole());
            assert_eq!(open(&copy).unwrap().stats().rows, u64::from(ROWS));
            break;
        }
    }
}

#[test]
fn the_pin_of_another_store_undoes_nothing() {
    let (disk, engine) = with_inventory();
    let other = Layout::new(ClusterId([3; 16]), 1);
    now(engine.pin(1, u64::MAX, Some(other)));
    assert_eq!(select(&disk, AUTO).unwrap().returns_to_ms(), None);
}

#[test]
fn only_writes_after_a_start_with_the_pin_need_consent() {
    let (disk, engine) = with_inventory();
    now(engine.pin(1, u64::MAX, None));
    churn(&engine, 2);
    let engine = testing::reopen(engine, &disk);
    assert_eq!(select(&disk, AUTO).unwrap().returns_to_ms(), Some(1));

    write(&engine, [row(0, 3, true)]);
    drop(testing::reopen(engine, &disk));
    // Neither a further start nor a restore that has kept the write counts as consent.
    for _ in 0..2 {
        let preview = select(&disk, AUTO).unwrap_err().to_string();
        assert!(
            preview.ends_with("(records: 1), such as to \"photos/00000000.jpg\""),
            "{preview}"
        );
        restore(&disk, KEEP_ALL).unwrap();
    }
    restore(&disk, TO_THE_PIN).unwrap();
    assert_eq!(first_values(&open(&disk).unwrap()), ROWS);
}

/// A release without notes omits every segment without live records, even one that compaction cannot have deleted yet.
#[test]
fn a_segment_that_the_anchor_has_not_passed_is_no_stray() {
    let (disk, engine) = with_inventory();
    let anchor = disk.bytes(ANCHOR_NAME).unwrap();
    let emptied = engine.newest_segment() + 2;
    for time in 2..4 {
        write(&engine, (0..ROWS).map(|it| row(it, time, true)));
    }
    engine.inner.store.update_inventory().unwrap();
    let copy = disk.copy_of_synced();
    replace_file(&copy, ANCHOR_NAME, &anchor).unwrap();
    erase_notes(&copy);
    copy.remove(INDEX_NAME).unwrap();
    let listed = crate::inventory::Inventory::read(&copy).unwrap().unwrap();
    assert!(!listed.segments.contains(&emptied));

    restore(&copy, CopyKind::Atomic).unwrap();
    assert!(copy.bytes(&segment_name(emptied)).is_some());
    assert_eq!(Engine::open(Arc::new(copy), options()).unwrap().1.holes, []);
}

#[test]
fn a_lost_segment_counts_only_until_the_disk_has_gone_on_without_it() {
    let in_layout = |disk: &SimulatedDisk| {
        let layout = KnownLayout {
            version: 1,
            partitions: PARTITIONS,
            is_alone: false,
        };
        let options = EngineOptions {
            layout,
            ..options()
        };
        Engine::open(Arc::new(disk.clone()), options).unwrap()
    };
    for has_index in [true, false] {
        let (disk, engine) = with_inventory();
        stop(engine);
        let mirror = disk.copy_of_synced();
        disk.remove(&segment_name(3)).unwrap();
        if !has_index {
            disk.remove(INDEX_NAME).unwrap();
        }
        stop(in_layout(&disk).0);
        update(&mirror, &disk);
        assert!(verify(&mirror).selection().kept.contains(&3));

        let (engine, _) = in_layout(&disk);
        let epoch = Epoch(5);
        let partitions = (0..PARTITIONS).map(PartitionId);
        write(
            &engine,
            partitions.map(|partition| Mutation::Joined { partition, epoch }),
        );
        write(&engine, (0..ROWS).step_by(4).map(|it| row(it, 1, true)));
        remove_and_forget(&disk, &engine);
        stop(engine);
        update(&mirror, &disk);

        for way in ["start", "start without an index", "restore"] {
            let copy = mirror.copy_of_synced();
            match way {
                "start" => {}
                "restore" => drop(restore(&copy, AUTO).unwrap()),
                _ => copy.remove(INDEX_NAME).unwrap(),
            }
            let (engine, report) = in_layout(&copy);
            assert_eq!(report.holes, [], "{way}");
            assert_has_no_removed_row(&engine);
        }
    }
}
