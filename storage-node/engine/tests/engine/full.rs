//! A full disk is no dead end: tests of the reserve file, and of starts without any room.
#![allow(clippy::disallowed_methods, reason = "one test uses a real folder")]
use crate::support::*;
use ringfort_engine::disk::Disk as _;
use ringfort_engine::disk::os::OsDisk;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::{DeleteRoom, Engine, EngineError, EngineOptions, Mutation};
use ringfort_os::reserve::STEP_BYTES;
use ringfort_ring::id::ClusterId;
use ringfort_types::id::{BucketId, ObjectKey, RowKey};
use ringfort_wire::message::PinState;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

const MIB: u64 = 1 << 20;

fn with_file() -> EngineOptions {
    EngineOptions {
        segment_bytes: 256 * MIB,
        commit_bytes: MIB,
        reserve_bytes: 1024 * MIB,
        keeps_reserve_file: true,
        ..options()
    }
}

/// Another program takes every free byte.
fn clutter(disk: &SimulatedDisk) {
    disk.set_capacity(Some(disk.used_bytes()));
}

fn held(disk: &SimulatedDisk) -> u64 {
    disk.open("reserve").unwrap().len().unwrap()
}

fn compact(engine: &Engine) {
    while now(engine.compact_once(MIB)).is_ok_and(|it| it.has_more) {}
}

#[test]
fn a_disk_starts_and_deletes_however_often_another_program_takes_the_room() {
    let disk = SimulatedDisk::new(1);
    let mut engine = create(&disk, with_file());
    for number in 0..120 {
        write(&engine, chunk(chunk_id(number), 5, 200_000)).unwrap();
    }
    now(engine.probe(false)).unwrap();

    for round in 0..12 {
        drop(engine);
        disk.crash();
        clutter(&disk);
        engine = open(&disk, with_file()).0;
        clutter(&disk);
        assert_eq!(engine.delete_room(), DeleteRoom::Enough, "round {round}");

        let before = held(&disk);
        let upload = write(&engine, chunk(chunk_id(200), 5, 2_000_000));
        assert_eq!((upload, held(&disk)), (Err(EngineError::Full), before));
        let key = RowKey::object(BucketId::SYSTEM, ObjectKey::parse("key/revoked").unwrap());
        write(&engine, row(&key, 10 + u64::from(round), 300)).unwrap();

        for id in (round * 10..round * 10 + 10).map(chunk_id) {
            assert!(read_chunk(&engine, id).is_some());
            write(&engine, row(&object(&format!("{id:?}")), 10, 0)).unwrap();
            write(&engine, Mutation::DeleteChunk { id }).unwrap();
            clutter(&disk);
        }
        compact(&engine);
    }
    assert!(
        disk.used_bytes() - held(&disk) < 6 * MIB,
        "{:?}",
        engine.stats()
    );
}

/// The program has taken blocks that the reserve gave back for compaction, so too few are left for deletes.
#[test]
fn compaction_frees_a_nearly_empty_segment_after_another_program_took_its_room() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, with_file());
    for number in 0..40 {
        write(&engine, chunk(chunk_id(number), 5, 200_000)).unwrap();
    }
    for id in (1..40).map(chunk_id) {
        write(&engine, Mutation::DeleteChunk { id }).unwrap();
    }
    drop(engine);
    let engine = open(&disk, with_file()).0;
    now(engine.probe(false)).unwrap();

    let left = held(&disk) / 4 / STEP_BYTES * STEP_BYTES - STEP_BYTES;
    disk.open("reserve").unwrap().set_len(left).unwrap();
    clutter(&disk);
    now(engine.probe(false)).unwrap();
    assert_eq!(engine.delete_room(), DeleteRoom::Spent);

    compact(&engine);
    now(engine.probe(false)).unwrap();
    assert_eq!(engine.delete_room(), DeleteRoom::Enough);
    assert!(read_chunk(&engine, chunk_id(0)).is_some());
}

/// Jobs keep writing to the catalog while a log takes every byte that becomes free.
#[test]
fn background_writes_do_not_feed_the_reserve_to_another_program() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, with_file());
    engine.set_alone(true);
    let lease = RowKey::object(BucketId::SYSTEM, ObjectKey::parse("lease").unwrap());
    clutter(&disk);
    now(engine.probe(false)).unwrap();
    for time in 10..200 {
        clutter(&disk);
        write(&engine, row(&lease, time, 100)).unwrap();
    }
    assert!(held(&disk) > 3 * MIB, "{}", held(&disk));
}

/// Another program takes each freed byte before the write can.
#[test]
fn one_write_does_not_spend_the_whole_reserve() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, with_file());
    write(&engine, row(&object("deleted"), 10, 0)).unwrap();
    disk.set_capacity(Some(0));
    assert_eq!(now(engine.checkpoint()), Err(EngineError::Full));
    assert!((2 * MIB..4 * MIB).contains(&held(&disk)), "{}", held(&disk));

    // The file still has bytes, but they are of no use.
    let delete = |time| write(&engine, row(&object("deleted"), time, 0));
    assert!((11..100_000).any(|time| delete(time) == Err(EngineError::Full)));
    assert_eq!(engine.delete_room(), DeleteRoom::Spent);
    disk.set_capacity(None);
    now(engine.probe(false)).unwrap();
    assert_eq!(engine.delete_room(), DeleteRoom::Enough);
}

/// The removals of a drained disk's rows need more room than it has, and so does one checkpoint for all of them.
#[test]
fn a_full_disk_can_drop_all_its_rows() {
    let disk = SimulatedDisk::new(1);
    disk.set_capacity(Some(64 * MIB));
    let options = EngineOptions {
        reserve_bytes: 8 * MIB,
        checkpoint_rows: 2_000,
        ..with_file()
    };
    let engine = create(&disk, options);
    let name = |number: u32| format!("{:08x}", number.wrapping_mul(0x9e37_79b9)).repeat(120);
    let mut keys = Vec::new();
    for number in 0.. {
        now(engine.probe(false)).unwrap();
        let key = object(&name(number));
        if engine.is_full() || write(&engine, row(&key, 10, 0)).is_err() {
            break;
        }
        keys.push(key);
    }
    assert!(keys.len() > 8_000, "{}", keys.len());
    clutter(&disk);

    for key in keys {
        let drop_row = || Mutation::DropRow {
            key: key.clone(),
            ballot: ballot(10),
        };
        if write(&engine, drop_row()).is_err() {
            compact(&engine);
            assert_eq!(write(&engine, drop_row()), Ok(()), "{:?}", engine.stats());
        }
        // The node's job looks for garbage now and then.
        if engine.stats().rows.is_multiple_of(200) {
            drop(now(engine.compact_once(1)));
        }
    }
    compact(&engine);
    assert!(!engine.is_full(), "{:?}", engine.stats());
}

/// No file can grow, whatever the disk frees. The power fails at each step of catching up.
#[test]
fn a_disk_without_any_room_serves_reads_and_catches_up_later() {
    for seed in 0..48 {
        let disk = SimulatedDisk::new(seed);
        let engine = create(&disk, options());
        now(engine.upgrade_index(None)).unwrap();
        let keys = Vec::from_iter((0..20).map(|number| object(&format!("k{number}"))));
        for (at, key) in keys.iter().enumerate() {
            write(&engine, row(key, 10, 3_000)).unwrap();
            if at == 10 {
                now(engine.checkpoint()).unwrap();
            }
        }
        disk.crash_after(1 + seed % 2);
        drop(write(&engine, row(&object("cut short"), 10, 3_000)));
        drop(engine);
        disk.kill();
        let all_there = |engine: &Engine| {
            for key in &keys {
                let found = read_row(engine, key).unwrap();
                assert_eq!(now(engine.body(&found)).unwrap(), pattern(11, 3_000));
            }
        };

        disk.set_capacity(Some(0));
        let (engine, _) = open(&disk, options());
        all_there(&engine);
        let was_seen = read_row(&engine, &object("cut short")).is_some();
        let later = || row(&object("later"), 20, 100);
        assert_eq!(write(&engine, later()), Err(EngineError::Full));
        assert_eq!(now(engine.checkpoint()), Err(EngineError::Full));
        assert_eq!(engine.stats().writes_closed, None);

        disk.set_capacity(None);
        disk.crash_after(1 + seed / 2);
        let is_written = write(&engine, later()).is_ok();
        assert!(is_written || disk.is_down());
        assert!(is_written || seed < 47, "the last seed must get through");
        drop(now(engine.checkpoint()));
        drop(engine);
        disk.crash();

        let (engine, report) = open(&disk, options());
        assert!(
            report.rot.is_empty() && report.holes.is_empty(),
            "{report:?}"
        );
        assert_eq!(report.index_rebuilt, None);
        all_there(&engine);
        assert!(!was_seen || read_row(&engine, &object("cut short")).is_some());
        assert!(!is_written || read_row(&engine, &object("later")).is_some());
    }
}

#[test]
fn a_full_disk_keeps_a_pin_until_deletes_need_the_room() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, with_file());
    clutter(&disk);
    assert_eq!(engine.free_bytes_now(), 4 * MIB);
    now(engine.pin(1, 100, None)).unwrap();
    let state = || now(engine.check_pin(2)).unwrap().unwrap().state;
    assert_eq!(state(), PinState::Held);

    let mut time = 10;
    while state() == PinState::Held {
        write(&engine, row(&object("deleted"), time, 0)).unwrap();
        time += 1;
    }
    assert_eq!(state(), PinState::Broken);
    assert!(time > 1_000, "the pin broke after {time} deletes");
    write(&engine, row(&object("deleted"), time, 0)).unwrap();
}

#[cfg(target_os = "linux")]
#[test]
fn a_backup_sees_an_empty_file_and_its_copy_becomes_a_reserve_again() {
    let folder = tempfile::tempdir().unwrap();
    let disk = || Arc::new(OsDisk::open(folder.path()).unwrap());
    let path = folder.path().join("reserve");
    let is_whole = || {
        let found = path.metadata().unwrap();
        found.len() == 0 && (found.blocks() * 512).abs_diff(4 * MIB) <= STEP_BYTES
    };
    drop(Engine::create(disk(), DISK_ID, ClusterId([2; 16]), with_file()).unwrap());
    assert!(is_whole());

    // A copy of a whole file is empty, and one of a partly spent file may be sparse.
    for len_bytes in [0, 3 * MIB] {
        std::fs::remove_file(&path).unwrap();
        let copy = std::fs::File::create(&path).unwrap();
        copy.set_len(len_bytes).unwrap();
        drop(Engine::open(disk(), with_file()).unwrap());
        assert!(is_whole(), "{len_bytes}");
    }
}
