//! Tests backup pins, and the restore of copies that were made while the disk was in use.

#![allow(clippy::unwrap_used, reason = "test code")]

mod auto;
mod catalog;
mod mirrors;
mod superseded;

use super::*;
use crate::disk::simulated::SimulatedDisk;
use crate::testing::{self, PARTITIONS, key, row, write, write_rows};
use crate::{Engine, EngineError, EngineOptions};
use futures_util::FutureExt as _;
use ringfort_ring::id::{Epoch, NodeId};
use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};

const ROWS: u32 = 200;
const UNTIL_MS: u64 = 100;
const AUTO: CopyKind = CopyKind::Auto(PinChoice::Held);
const TO_THE_PIN: CopyKind = CopyKind::Auto(PinChoice::At(0));
const KEEP_ALL: CopyKind = CopyKind::Auto(PinChoice::None);

fn select(disk: &SimulatedDisk, kind: CopyKind) -> Result<Selection, Refusal> {
    Selection::read(Arc::new(disk.clone()), kind)
}

fn now<T>(future: impl Future<Output = Result<T, EngineError>>) -> T {
    future.now_or_never().unwrap().unwrap()
}

fn options() -> EngineOptions {
    EngineOptions {
        segment_bytes: 24 << 10,
        reserve_bytes: 0,
        is_driven_by_caller: true,
        ..EngineOptions::default()
    }
}

fn open(disk: &SimulatedDisk) -> Result<Engine, EngineError> {
    Engine::open(Arc::new(disk.clone()), options()).map(|it| it.0)
}

fn layout() -> Layout {
    let node = NodeSpec {
        id: NodeId::from_u128(1),
        name: "n1".to_owned(),
        address: "a:1".to_owned(),
        zone: String::new(),
        disks: vec![DiskSpec {
            id: DiskId([1; 16]),
            capacity_bytes: 1,
        }],
    };
    let topology = Topology {
        cluster: ClusterId([2; 16]),
        replicas: 1,
        control: vec![node.id],
        nodes: vec![node],
    };
    ringfort_ring::assign::first_layout(&topology, PARTITIONS).unwrap()
}

fn restore(disk: &SimulatedDisk, kind: CopyKind) -> io::Result<Vec<String>> {
    DiskCopy::check(Arc::new(disk.clone()), kind)?.restore(&layout())
}

/// Overwrites three rows in four, and compacts. Returns the bytes freed.
fn churn(engine: &Engine, time: u64) -> u64 {
    write(
        engine,
        (0..ROWS)
            .filter(|it| it % 4 > 0)
            .map(|it| row(it, time, true)),
    );
    now(engine.checkpoint());
    (0..10)
        .map(|_| now(engine.compact_once(u64::MAX)).bytes_freed)
        .sum()
}

/// Simulates a backup of a disk in use: lists the files once, and copies them one by one, with writes and compaction in between.
fn copy_live(disk: &SimulatedDisk, engine: &Engine) -> SimulatedDisk {
    let copy = SimulatedDisk::new(2);
    for (time, name) in (2..).zip(disk.list().unwrap()) {
        churn(engine, time);
        if let Some(bytes) = disk.bytes(&name) {
            let file = copy.create(&name, 0).unwrap();
            file.write_all_at(0, &[IoSlice::new(&bytes)]).unwrap();
            file.sync().unwrap();
        }
    }
    copy.sync_directory().unwrap();
    copy
}

fn pinned() -> (SimulatedDisk, Engine) {
    let disk = SimulatedDisk::new(1);
    let engine = testing::create(&disk);
    write_rows(&engine, 0..ROWS);
    now(engine.pin(1, UNTIL_MS, None));
    (disk, engine)
}

/// How many rows still have their first value.
fn first_values(engine: &Engine) -> u32 {
    let rows = (0..ROWS).filter_map(|it| engine.row(&key(it)).unwrap());
    rows.map(|it| u32::from(it.ballot.time == Timestamp(1) && !it.state.is_empty()))
        .sum()
}

#[test]
fn a_pinned_copy_returns_to_its_pin_and_does_not_vote() {
    let (disk, engine) = pinned();
    disk.crash();
    drop(engine);
    let engine = open(&disk).unwrap();
    let copy = copy_live(&disk, &engine);
    for _ in 0..2 {
        assert!(restore(&copy, CopyKind::Pinned).unwrap().is_empty());
    }
    let restored = open(&copy).unwrap();
    assert_eq!(first_values(&restored), ROWS);
    assert!((0..PARTITIONS).all(|it| restored.lost_up_to(PartitionId(it)) == Some(Epoch(1))));
    drop(restored);
    assert!(
        restore(&copy, CopyKind::Pinned).is_err(),
        "it has run since"
    );

    assert_eq!(now(engine.unpin(2)).unwrap().state, PinState::Held);
    assert!(restore(&disk.copy_of_synced(), CopyKind::Pinned).is_err());
    assert!(churn(&engine, 99) > 0);
}

#[test]
fn what_was_written_after_the_pin_can_be_brought_back() {
    let (disk, engine) = pinned();
    churn(&engine, 2);
    let copy = disk.copy_of_synced();
    restore(&copy, CopyKind::Pinned).unwrap();
    for aside in copy.list().unwrap() {
        if let Some(name) = aside.strip_prefix("unpinned-") {
            copy.rename(&aside, name).unwrap();
        }
    }
    restore(&copy, KEEP_ALL).unwrap();
    assert_eq!(first_values(&open(&copy).unwrap()), ROWS / 4);
}

#[test]
fn a_copy_without_a_pin_loses_old_rows_but_opens() {
    let (disk, engine) = pinned();
    now(engine.unpin(2));
    let copy = copy_live(&disk, &engine);
    assert!(restore(&copy, CopyKind::Atomic).is_err());
    assert!(restore(&copy, KEEP_ALL).unwrap()[0].contains("is missing"));
    assert!(first_values(&open(&copy).unwrap()) < ROWS / 4);
}

#[test]
fn a_step_of_compaction_that_a_pin_overtakes_unlinks_nothing() {
    let (disk, engine) = pinned();
    churn(&engine, 2);
    for _ in 0..10 {
        drop(
            engine
                .inner
                .reclaimer
                .run_once(u64::MAX, &|| while engine.step() {}),
        );
    }
    restore(&disk.copy_of_synced(), CopyKind::Pinned).unwrap();
    now(engine.unpin(2));
    assert!(churn(&engine, 3) > 0);
    assert_eq!(first_values(&engine), ROWS / 4);
}

#[test]
fn a_pin_ends_with_its_time_or_at_the_reserve_and_a_restart_remembers() {
    for (now_ms, room, state) in [
        (UNTIL_MS, 1 << 30, PinState::Expired),
        (2, 1 << 19, PinState::Broken),
        (2, 1 << 30, PinState::Held),
    ] {
        let disk = SimulatedDisk::new(1);
        let engine = testing::create_with_reserve(&disk, 1 << 20);
        now(engine.pin(1, UNTIL_MS, None));
        assert_eq!(now(engine.pin(2, UNTIL_MS, None)).at_ms, 1);
        disk.set_capacity(Some(disk.used_bytes() + room));
        assert_eq!(engine.free_bytes_now(), room);
        now(engine.check_pin(now_ms));
        drop(engine);
        assert_eq!(now(open(&disk).unwrap().unpin(2)).unwrap().state, state);
    }
}

#[test]
fn damage_is_listed_and_never_passes_for_the_pin() {
    let (disk, engine) = pinned();
    now(engine.checkpoint());
    let name = &segment_name(3);
    let check = |lost: Range<u32>, damage: &dyn Fn(&SimulatedDisk)| {
        let copy = disk.copy_of_synced();
        damage(&copy);
        let writes = copy.operations();
        assert!(restore(&copy, CopyKind::Pinned).is_err());
        assert_eq!(copy.operations(), writes);
        assert!(restore(&copy, KEEP_ALL).unwrap()[0].contains(name));
        assert!(restore(&copy, CopyKind::Pinned).is_err());
        let (restored, report) = Engine::open(Arc::new(copy), options()).unwrap();
        assert_eq!(report.holes, []);
        assert!(lost.contains(&(ROWS - first_values(&restored))));
        assert!(churn(&restored, 2) > 0);
    };
    check(1..60, &|copy| copy.remove(name).unwrap());
    for len in [0, 10_000] {
        check(1..60, &|copy| {
            copy.open(name).unwrap().set_len(len).unwrap()
        });
    }
    // Flip a bit in a record's header, and then one in its payload.
    for offset in [8, 200] {
        check(1..2, &|copy| {
            assert!(copy.flip_bit(name, HEADER_LEN + offset, 0))
        });
    }
}

#[test]
fn an_interrupted_restore_can_be_repeated() {
    let (disk, engine) = pinned();
    churn(&engine, 2);
    for operations in 0.. {
        let copy = disk.copy_of_synced();
        copy.crash_after(operations);
        if restore(&copy, CopyKind::Pinned).is_ok() {
            break;
        }
        copy.crash();
        restore(&copy, CopyKind::Pinned).unwrap();
        assert_eq!(first_values(&open(&copy).unwrap()), ROWS);
    }
}

#[test]
fn a_damaged_row_is_restored_as_lost_and_hides_its_older_value() {
    let disk = SimulatedDisk::new(1);
    let engine = testing::create(&disk);
    write(&engine, [row(0, 1, true)]);
    write(&engine, [row(0, 2, true)]);
    engine.quiet();
    let at = engine
        .inner
        .store
        .row_of(&key(0))
        .unwrap()
        .unwrap()
        .location;
    let payload_at = at.position.offset + HEAD_LEN as u64 + u64::from(at.meta_len);
    let copy = disk.copy_of_synced();
    assert!(copy.flip_bit(&segment_name(at.position.segment), payload_at, 0));

    for _ in 0..2 {
        assert_eq!(restore(&copy, KEEP_ALL).unwrap().len(), 1);
    }
    let lost = open(&copy).unwrap().row(&key(0)).unwrap().unwrap();
    assert_eq!((lost.ballot.time, lost.state.len()), (Timestamp(2), 0));
}
