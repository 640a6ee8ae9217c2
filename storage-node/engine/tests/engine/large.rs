//! Tests of what a disk with many segments costs in open files, reads at startup, and memory.

use crate::support::*;
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::os::OsDisk;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::{Engine, EngineOptions};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::ClusterId;
use std::sync::Arc;
use std::time::Duration;

const ROWS: u64 = 600;

fn small_segments() -> EngineOptions {
    EngineOptions {
        segment_bytes: 16 << 10,
        segments_open: 4,
        ..options()
    }
}

/// Writes each row twice, the second time with a smaller body.
fn write_rows(engine: &Engine) {
    for (time, len) in [(10, 3_000), (10_000, 1_000)] {
        for number in 0..ROWS {
            let key = object(&format!("k{number}"));
            write(engine, row(&key, time + number * 2, len)).unwrap();
        }
    }
}

fn check_rows(engine: &Engine) {
    for number in 0..ROWS {
        let stored = read_row(engine, &object(&format!("k{number}"))).expect("a row is gone");
        let body = now(engine.body(&stored)).unwrap();
        assert_eq!(body, pattern(10_001 + number * 2, 1_000));
    }
}

/// A 16 TB disk has over 60,000 segments, but by default a process may open only 1,024 files.
#[test]
fn hundreds_of_segments_need_few_files() {
    let disk = SimulatedDisk::new(1);
    disk.set_files_max(Some(12));
    let engine = create(&disk, small_segments());
    write_rows(&engine);
    assert!(segments(&disk).len() > 250);
    check_rows(&engine);
    while now(engine.compact_once(1 << 20)).unwrap().has_more {}
    let left = segments(&disk).len();
    assert!((50..200).contains(&left), "{left} segments");
    check_rows(&engine);
    drop(engine);
    disk.crash();
    check_rows(&open(&disk, small_segments()).0);
    disk.kill();
    let (engine, _) = Engine::rebuild_index(shared(&disk), small_segments()).unwrap();
    check_rows(&engine);
}

/// A start must not open the segments that are older than the last checkpoint, because the index already describes them. Opening
/// every file would take a large spinning disk many minutes.
#[test]
fn a_start_opens_no_segment_below_the_checkpoint() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, small_segments());
    write_rows(&engine);
    now(engine.checkpoint()).unwrap();
    drop(engine);
    disk.kill();
    let before = disk.opened();
    let (engine, _) = open(&disk, small_segments());
    let opened = disk.opened() - before;
    assert!(
        opened < 20,
        "{opened} of {} files",
        disk.list().unwrap().len()
    );
    check_rows(&engine);
}

/// `record_horizon` and compaction must not queue behind slow reads.
///
/// Clients' writes would be delayed too: they may wait for `record_horizon`, and on a full disk they wait for compaction.
#[tokio::test(start_paused = true)]
async fn what_writes_wait_for_does_not_stand_behind_reads() {
    let disk = SimulatedDisk::new(1);
    let options = EngineOptions {
        reads_at_once: 2,
        driven_read_takes: Duration::from_millis(10),
        ..options()
    };
    let engine = create(&disk, options);
    write(&engine, chunk(chunk_id(1), 5, 1_000)).unwrap();
    let reads = (0..50).map(|_| engine.chunk(chunk_id(1), 0..10));
    let mut reads = futures_util::future::join_all(reads);
    assert!(futures_util::poll!(&mut reads).is_pending());
    now(engine.record_horizon(Timestamp(5))).unwrap();
    now(engine.compact_once(1_000)).unwrap();
    let read = reads.await;
    assert!(read.iter().all(|bytes| bytes.as_ref().unwrap().is_some()));
}

/// Measures, without asserting, how long a disk with 60,000 segments (16 TB) takes to open. Uses a folder in memory.
/// `cargo test -p ringfort-engine --release --test engine -- --ignored --nocapture sixty_thousand`.
#[test]
#[ignore = "a measurement"]
#[allow(
    clippy::disallowed_methods,
    reason = "a measurement by hand takes real time"
)]
fn a_start_with_sixty_thousand_segments() {
    const SEGMENTS: u64 = 60_000;
    let folder = tempfile::tempdir_in("/dev/shm").unwrap();
    let options = EngineOptions {
        segment_bytes: 8 << 10,
        checkpoint_rows: usize::MAX / 8,
        checkpoint_table_bytes: usize::MAX / 8,
        ..options()
    };
    let disk = || -> Arc<dyn Disk> { Arc::new(OsDisk::open(folder.path()).unwrap()) };
    let engine = Engine::create(disk(), DISK_ID, ClusterId([2; 16]), options.clone()).unwrap();
    for number in 0..SEGMENTS {
        let key = object(&format!("k{number}"));
        write(&engine, row(&key, 10, 1_500)).unwrap();
    }
    now(engine.checkpoint()).unwrap();
    let segments = engine.stats().segments;
    drop(engine);
    let began = std::time::Instant::now();
    let (engine, _) = Engine::open(disk(), options).unwrap();
    println!("{segments} segments: open after {:?}", began.elapsed());
    assert!(read_row(&engine, &object("k7")).is_some());
}
