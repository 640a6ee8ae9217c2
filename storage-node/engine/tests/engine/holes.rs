//! Tests of damage that nothing names, and of rebuilds that meet damage.

use crate::index_folder::{INDEX, put_index};
use crate::reclaim::compact_all;
use crate::support::*;
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::salvage::LogReader;
use ringfort_engine::testing::miscounted_segments;
use ringfort_engine::{Engine, EngineOptions, KnownLayout, Mutation};
use ringfort_ring::id::{Epoch, PartitionId};

pub(crate) const PARTITIONS: u32 = 12;
const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Returns the options of a disk that has applied this version of the layout.
pub(crate) fn in_layout(version: u64) -> EngineOptions {
    let layout = KnownLayout {
        version,
        partitions: PARTITIONS,
        is_alone: false,
    };
    EngineOptions {
        layout,
        ..options()
    }
}

pub(crate) fn join(engine: &Engine, version: u64) {
    let epoch = Epoch(version);
    let partitions = (0..PARTITIONS).map(PartitionId);
    let joins = partitions.map(|partition| Mutation::Joined { partition, epoch });
    ringfort_engine::testing::write(engine, joins);
}

/// Whether the identities of this version have ended. They must all share one fate.
pub(crate) fn have_ended(engine: &Engine, version: u64) -> bool {
    let has_ended = |it| engine.lost_up_to(PartitionId(it)) >= Some(Epoch(version));
    assert!((0..PARTITIONS).all(|it| has_ended(it) == has_ended(0)));
    has_ended(0)
}

/// Returns a stopped disk with rows and chunks in several segments.
fn filled(is_indexed: bool) -> SimulatedDisk {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, in_layout(1));
    now(engine.upgrade_index(None)).unwrap();
    join(&engine, 1);
    now(engine.checkpoint()).unwrap();
    for (number, name) in (0..).zip(NAMES) {
        write(&engine, row(&object(name), 10, 4_000)).unwrap();
        write(&engine, chunk(chunk_id(number), 50, 4_000)).unwrap();
    }
    if is_indexed {
        now(engine.checkpoint()).unwrap();
    }
    engine.quiet();
    disk
}

/// Returns the file and the offset of the key in a row's header.
pub(crate) fn header_of(disk: &SimulatedDisk, name: &str) -> (String, u64) {
    let len = u16::try_from(name.len()).unwrap().to_le_bytes();
    find(disk, &[&BUCKET.0[..], &len, name.as_bytes()].concat()).remove(0)
}

pub(crate) fn flip(disk: &SimulatedDisk, place: &(String, u64)) {
    assert!(disk.flip_bit(&place.0, place.1, 0));
}

fn absent(engine: &Engine) -> Vec<&'static str> {
    let is_absent = |name: &&str| read_row(engine, &object(name)).is_none();
    NAMES.into_iter().filter(is_absent).collect()
}

#[test]
fn a_hole_ends_every_identity_once_and_costs_no_other_record() {
    let disk = filled(false);
    let place = header_of(&disk, "c");
    flip(&disk, &place);
    // The log knows nothing of version 7, as if the hole had hidden it.
    let (engine, report) = open(&disk, in_layout(7));
    assert!(report.holes.len() == 1 && have_ended(&engine, 7));
    assert_eq!(absent(&engine), ["c"]);
    join(&engine, 8);
    drop(engine);

    put_index(&disk, None);
    let (engine, report) = open(&disk, in_layout(8));
    assert!(report.holes.is_empty() && !have_ended(&engine, 8));
    drop(engine);

    // The record reads again, but its key may have been deleted meanwhile.
    flip(&disk, &place);
    put_index(&disk, None);
    let (engine, _) = open(&disk, in_layout(8));
    assert!(absent(&engine).is_empty() && have_ended(&engine, 8));
}

#[test]
fn the_number_of_a_missing_newest_segment_is_not_reused() {
    let disk = filled(true);
    let newest = segments(&disk).into_iter().max().unwrap();
    disk.rename(&newest, "aside").unwrap();
    join(&open(&disk, in_layout(1)).0, 2);
    assert!(!segments(&disk).contains(&newest));
}

#[test]
fn no_power_loss_hides_a_lost_end() {
    let original = filled(false);
    let (name, at) = header_of(&original, "d");
    let file = original.open(&name).unwrap();
    file.set_len(at / 512 * 512).unwrap();
    file.sync().unwrap();
    for after in 1.. {
        let disk = original.copy_of_synced();
        disk.crash_after(after);
        let is_done = Engine::open(shared(&disk), in_layout(1)).is_ok();
        disk.crash();
        assert!(have_ended(&open(&disk, in_layout(1)).0, 1), "{after}");
        if is_done {
            return;
        }
    }
}

#[test]
fn no_power_loss_hides_a_lost_record_in_the_last_sector() {
    for fault in ["none", "flip", "cut"] {
        let original = filled(false);
        let (engine, _) = open(&original, in_layout(1));
        let rows = ["g", "h"].map(|name| row(&object(name), 10, 0));
        ringfort_engine::testing::write(&engine, rows);
        engine.quiet();
        drop(engine);

        let place = header_of(&original, "h");
        assert_eq!(place.1 / 512, header_of(&original, "g").1 / 512);
        let file = original.open(&place.0).unwrap();
        match fault {
            "flip" => flip(&original, &place),
            "cut" => file.set_len(place.1 / 64 * 64 - 64).unwrap(),
            _ => {}
        }
        file.sync().unwrap();
        for after in 1.. {
            let disk = original.copy_of_synced();
            disk.crash_after(after);
            let is_done = Engine::open(shared(&disk), in_layout(1)).is_ok();
            disk.crash();
            let has_ended = have_ended(&open(&disk, in_layout(1)).0, 1);
            assert_eq!(has_ended, fault != "none", "{fault} {after}");
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn compaction_leaves_a_hole_alone_while_the_disk_votes_nowhere() {
    let disk = filled(false);
    let (name, _) = header_of(&disk, "c");
    disk.open(&name).unwrap().set_len(4_200).unwrap();
    compact_all(&open(&disk, in_layout(1)).0);
    assert!(segments(&disk).contains(&name));
}

#[test]
fn a_bit_in_a_segments_header_padding_or_end_marker_costs_nothing() {
    let original = filled(false);
    let (name, _) = header_of(&original, "c");
    let len = original.bytes(&name).unwrap().len() as u64;
    for at in [0, 52, 60, len - 65, len - 64, len - 60, len - 48, len - 1] {
        let disk = original.copy_of_synced();
        assert!(disk.flip_bit(&name, at, 0));
        let (engine, _) = open(&disk, in_layout(1));
        assert!(
            absent(&engine).is_empty() && !have_ended(&engine, 1),
            "{at}"
        );
    }
}

#[test]
fn a_rebuild_keeps_the_index_that_names_the_damage() {
    for into in [0, 2_000] {
        let disk = filled(true);
        let (name, at) = header_of(&disk, "c");
        flip(&disk, &(name, at + into));
        let (engine, report) = Engine::rebuild_index(shared(&disk), in_layout(1)).unwrap();
        assert!(report.is_index_kept && report.index_rebuilt.is_none());
        assert!(!have_ended(&engine, 1) && disk.bytes("index-renewed").is_none());
        let damaged = read_row(&engine, &object("c")).unwrap();
        assert_eq!(damaged.state, pattern(10, 40));
    }
}

#[test]
fn an_interrupted_rebuild_leaves_a_trusted_index() {
    let original = filled(true);
    for after in 1.. {
        let disk = original.copy_of_synced();
        disk.crash_after(after);
        let is_done = Engine::rebuild_index(shared(&disk), in_layout(1)).is_ok();
        disk.crash();
        flip(&disk, &header_of(&disk, "c"));
        let (engine, report) = open(&disk, in_layout(1));
        assert_eq!(report.index_rebuilt, None, "{after}");
        assert!(absent(&engine).is_empty(), "{after}");
        if is_done {
            return;
        }
    }
}

#[test]
fn a_rebuild_that_meets_damage_does_not_disown_a_moved_index() {
    let disk = filled(true);
    let apart = EngineOptions {
        index_folder: Some(shared(&SimulatedDisk::new(2))),
        ..in_layout(1)
    };
    now(open(&disk, apart.clone()).0.upgrade_index(None)).unwrap();
    flip(&disk, &header_of(&disk, "c"));
    let refusal = Engine::rebuild_index(shared(&disk), in_layout(1)).unwrap_err();
    assert!(refusal.to_string().contains("--index-dir"), "{refusal}");
    assert_eq!(disk.bytes(INDEX), None);
    assert!(absent(&open(&disk, apart).0).is_empty());
}

#[test]
fn a_segment_that_returns_is_counted_and_read_again() {
    for (is_indexed, key) in [(true, "c"), (true, "f"), (false, "c"), (false, "f")] {
        let disk = filled(is_indexed);
        let (name, _) = header_of(&disk, key);
        disk.rename(&name, "aside").unwrap();
        let (engine, report) = open(&disk, in_layout(1));
        assert_eq!(report.missing_segments.len(), 1);
        now(engine.checkpoint()).unwrap();
        drop(engine);

        assert!(!segments(&disk).contains(&name), "its number was reused");
        disk.rename("aside", &name).unwrap();
        let (engine, _) = open(&disk, in_layout(1));
        assert_eq!(miscounted_segments(&engine), [0; 0]);
        compact_all(&engine);
        for (number, name) in (0..).zip(NAMES) {
            let stored = read_row(&engine, &object(name)).unwrap();
            assert_eq!(now(engine.body(&stored)).unwrap(), pattern(11, 4_000));
            assert!(read_chunk(&engine, chunk_id(number)).is_some());
        }
    }
}

/// Returns a stopped disk whose index covers the removal of "a", and the segment that holds the removal.
fn with_removal() -> (SimulatedDisk, String) {
    let disk = filled(true);
    let (engine, _) = open(&disk, in_layout(1));
    let (key, ballot) = (object("a"), ballot(10));
    write(&engine, Mutation::DropRow { key, ballot }).unwrap();
    let segment = segments(&disk).pop().unwrap();
    now(engine.checkpoint()).unwrap();
    engine.quiet();
    (disk, segment)
}

/// Starts the disk, writes a checkpoint, and stops before any compaction.
fn restart(disk: &SimulatedDisk) {
    let (engine, _) = open(disk, in_layout(1));
    now(engine.checkpoint()).unwrap();
    engine.quiet();
}

#[test]
fn a_missing_removal_is_written_again_or_else_is_a_hole() {
    for is_compacted in [false, true] {
        let (disk, removal) = with_removal();
        restart(&disk);
        disk.remove(&removal).unwrap();
        restart(&disk);

        let (engine, report) = Engine::rebuild_index(shared(&disk), in_layout(1)).unwrap();
        assert!(report.is_index_kept && !have_ended(&engine, 1));
        if is_compacted {
            compact_all(&engine);
        }
        drop(engine);
        let log = LogReader::open(shared(&disk)).unwrap().unwrap();
        assert_eq!(log.missing_segments().unwrap().is_empty(), is_compacted);
        drop(log);

        put_index(&disk, None);
        let (engine, _) = open(&disk, in_layout(1));
        assert_eq!(have_ended(&engine, 1), !is_compacted);
        assert_eq!(absent(&engine) == ["a"], is_compacted);
    }
}

#[test]
fn a_listed_hole_does_not_excuse_a_missing_removal() {
    let (disk, removal) = with_removal();
    disk.remove(&removal).unwrap();
    let (engine, _) = open(&disk, in_layout(1));
    assert!(have_ended(&engine, 1));
    join(&engine, 2);
    drop(engine);

    put_index(&disk, None);
    assert!(have_ended(&open(&disk, in_layout(2)).0, 2));
}

#[test]
fn a_rebuild_does_not_trust_the_rows_of_a_returned_segment() {
    // An old disk has no list of holes that remembers the segment. Only its index does.
    for (has_checkpoint, has_list) in [(true, true), (false, true), (true, false)] {
        let options = || in_layout(1);
        let (disk, _) = with_removal();
        let (name, _) = header_of(&disk, "a");
        disk.rename(&name, "aside").unwrap();
        let (engine, _) = open(&disk, options());
        if has_checkpoint {
            now(engine.checkpoint()).unwrap();
        }
        engine.quiet();
        drop(engine);
        disk.rename("aside", &name).unwrap();
        if !has_list {
            for list in disk
                .list()
                .unwrap()
                .iter()
                .filter(|it| it.starts_with("holes"))
            {
                disk.remove(list).unwrap();
            }
        }

        for _ in 0..2 {
            let (engine, report) = Engine::rebuild_index(shared(&disk), options()).unwrap();
            assert!(report.is_index_kept);
            now(engine.checkpoint()).unwrap();
        }
        compact_all(&open(&disk, options()).0);
        let (engine, report) = Engine::rebuild_index(shared(&disk), options()).unwrap();
        assert!(!report.is_index_kept && absent(&engine) == ["a"]);
    }
}

#[test]
fn a_segment_that_returns_while_the_index_is_lost_ends_every_identity() {
    let (disk, _) = with_removal();
    let (name, _) = header_of(&disk, "a");
    disk.rename(&name, "aside").unwrap();
    let (engine, _) = open(&disk, in_layout(1));
    // Until its next update, the inventory still waits for the segment.
    join(&engine, 2);
    drop(engine);

    put_index(&disk, None);
    disk.rename("aside", &name).unwrap();
    let (engine, _) = open(&disk, in_layout(2));
    assert!(have_ended(&engine, 2));
    join(&engine, 3);
    drop(engine);

    put_index(&disk, None);
    assert!(!have_ended(&open(&disk, in_layout(3)).0, 3));
}

#[test]
fn a_body_that_ends_in_zeros_does_not_pass_for_wiped() {
    // One bit anywhere before the zeros, or two bits in an earlier frame. Two bits in the frame where the zeros begin could be a
    // wiped block.
    for (len, places, is_hole) in [
        (67_000, &[66_000][..], false),
        (67_000, &[0, 9], false),
        (67_000, &[66_000, 66_009], true),
        (65_400, &[65_000, 65_009], true),
    ] {
        let disk = filled(true);
        let (engine, _) = open(&disk, in_layout(1));
        let mut tar = row(&object("tar"), 70, 0);
        if let Mutation::Row { body, .. } = &mut tar {
            *body = [&pattern(71, len)[..], &[0; 1_024]].concat().into();
        }
        write(&engine, tar).unwrap();
        engine.quiet();
        drop(engine);

        let (name, at) = find(&disk, &pattern(71, 16)).remove(0);
        for place in places {
            flip(&disk, &(name.clone(), at + place));
        }
        let (engine, report) = open(&disk, in_layout(1));
        assert_eq!(report.rot.len(), 1, "{places:?}");
        assert_eq!(have_ended(&engine, 1), is_hole, "{places:?}");
    }
}

#[test]
fn a_start_finds_rot_in_a_small_index() {
    let disk = filled(true);
    let state = pattern(10, 40);
    for (at, bytes) in (0..).zip(disk.bytes(INDEX).unwrap().windows(state.len())) {
        assert!(bytes != &state[..] || disk.flip_bit(INDEX, at, 0));
    }
    let (engine, report) = open(&disk, in_layout(1));
    assert!(report.index_rebuilt.is_some() && absent(&engine).is_empty());
}

#[test]
fn no_rot_in_a_small_index_outlasts_a_start_to_fail_a_checkpoint() {
    let whole = filled(true);
    let index = whole.bytes(INDEX).unwrap();
    for (block, bytes) in (0..).zip(index.chunks(4096)) {
        let Some(at) = bytes.iter().position(|it| *it != 0) else {
            continue;
        };
        let disk = whole.copy_of_synced();
        assert!(disk.flip_bit(INDEX, block * 4096 + at as u64, 0));
        let (engine, _) = open(&disk, in_layout(1));
        write(&engine, row(&object("g"), 10, 40)).unwrap();
        assert!(now(engine.checkpoint()).is_ok(), "block {block}");
    }
}

#[test]
fn a_bad_sector_just_below_the_checkpoint_is_no_hole() {
    let disk = filled(true);
    let name = segments(&disk).pop().unwrap();
    let last = disk.bytes(&name).unwrap().iter().rposition(|it| *it != 0);
    let last = last.unwrap() as u64;
    disk.spoil(&name, last..last + 1);
    assert!(!have_ended(&open(&disk, in_layout(1)).0, 1));
}

/// Returns a disk without an index, and the name of its segment that has a damaged header.
fn disk_with_a_hole() -> (SimulatedDisk, String) {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    join(&engine, 1);
    write(&engine, row(&object("c"), 10, 4_000)).unwrap();
    let place = header_of(&disk, "c");
    // Fill the rest of the segment with garbage.
    for time in 10..30 {
        write(&engine, row(&object("d"), time, 4_000)).unwrap();
    }
    drop(engine);
    put_index(&disk, None);
    flip(&disk, &place);
    (disk, place.0)
}

#[test]
fn an_unlisted_hole_outlasts_a_restart_until_the_disk_joins_again() {
    let (disk, segment) = disk_with_a_hole();
    assert!(have_ended(&open(&disk, options()).0, 1));
    // An old disk has no list of its holes.
    disk.remove("holes").unwrap();

    let (engine, _) = open(&disk, options());
    compact_all(&engine);
    assert!(segments(&disk).contains(&segment));
    join(&engine, 100);
    compact_all(&engine);
    assert!(!segments(&disk).contains(&segment));
}

#[test]
fn a_spare_disk_drops_its_holes_once_it_is_empty() {
    let (disk, segment) = disk_with_a_hole();
    let (engine, _) = open(&disk, options());
    let keeps_hole = |is_spare| {
        engine.set_spare(is_spare);
        now(engine.leave_segments(&Vec::from_iter(0..=engine.newest_segment()))).unwrap();
        compact_all(&engine);
        segments(&disk).contains(&segment)
    };

    assert!(keeps_hole(true), "the disk has a row");
    let key = object("d");
    let ballot = engine.row(&key).unwrap().unwrap().ballot;
    write(&engine, Mutation::DropRow { key, ballot }).unwrap();
    assert!(keeps_hole(false), "the disk has a partition");
    assert!(!keeps_hole(true));
}

#[test]
fn only_the_last_commit_of_a_busy_disk_can_pass_for_a_torn_write() {
    for (name, is_idle, is_hole) in [("x", false, true), ("y", true, true), ("y", false, false)] {
        let running = SimulatedDisk::new(1);
        let engine = create(&running, in_layout(1));
        join(&engine, 1);
        for key in ["x", "y"] {
            write(&engine, row(&object(key), 10, 100)).unwrap();
        }
        if is_idle {
            engine.quiet();
        }
        let disk = running.copy_of_synced();
        flip(&disk, &header_of(&disk, name));
        assert_eq!(
            have_ended(&open(&disk, in_layout(1)).0, 1),
            is_hole,
            "{name} {is_idle}"
        );
    }
}
