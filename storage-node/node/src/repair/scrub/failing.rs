#![allow(clippy::unwrap_used, reason = "test code")]
//! Tests that one failing step costs a scrub neither the rest of the disk nor what it has found.

use super::*;
use crate::replica::start::Start;
use ringfort_coordinator::CoordinatorOptions;
use ringfort_engine::RecoveryReport;
use ringfort_engine::disk::Disk as _;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::salvage::LogReader;
use ringfort_engine::testing::{chunk, create, reopen, write, write_rows};
use ringfort_wire::local::LocalTransport;

#[tokio::test(start_paused = true)]
async fn a_scrub_passes_a_failing_segment_and_keeps_its_findings() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk);
    (0..20).for_each(|batch| write_rows(&engine, batch * 10..batch * 10 + 10));
    // These chunks do not match their digests.
    write(&engine, (0..200).map(chunk));
    engine.checkpoint().await.unwrap();
    let engine = reopen(engine, &disk);
    let environment = Environment::os();
    let start = Start::confirmed_for_test();
    let replica = DiskReplica::new(
        engine,
        RecoveryReport::default(),
        environment.clone(),
        500,
        start,
    )
    .unwrap();
    disk.rename(&LogReader::file_name(2), "away").unwrap();

    let (_layouts, shown) = tokio::sync::watch::channel(None);
    let options = CoordinatorOptions::default();
    let coordinator = Coordinator::new(LocalTransport::new(), shown, environment.clone(), options);
    let scrubber = Scrubber {
        coordinator: Arc::new(coordinator),
        environment,
        pace: ScrubPace::default(),
        hurries: true,
        board: &Mutex::default(),
        ordered: &Notify::new(),
        turn: &tokio::sync::Mutex::default(),
    };
    let mut pending = scrubber.scrub_disk(&replica, UnderWay::default()).await;
    let mut last = scrubber.board.lock().status().remove(0).last.unwrap();
    assert_eq!(last.counts.rotten_chunks, 200);
    assert!(last.trouble.unwrap().contains("incomplete"));

    disk.set_unplugged(true);
    pending.settle(&replica, &mut last.counts).unwrap_err();
    assert_eq!((pending.left(), last.counts.mended), (200, 0));
}
