//! Tests of the engine in a real folder, with real threads.
#![allow(
    clippy::disallowed_methods,
    reason = "a measurement by hand takes real time; no test depends on it"
)]

use crate::support::{BUCKET, ballot, chunk, chunk_id, object, pattern, row};
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::os::OsDisk;
use ringfort_engine::{Ciphertext, Engine, EngineError, EngineOptions, Mutation, testing};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_types::data_key::DataKey;
use ringfort_wire::message::Delivery;
use ringfort_wire::seal::ChunkSealer;
use std::io::IoSlice;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Instant;

fn options() -> EngineOptions {
    ringfort_ring::invariant::enable();
    EngineOptions {
        segment_bytes: 8 << 20,
        checkpoint_rows: 500,
        reserve_bytes: 0,
        ..EngineOptions::default()
    }
}

fn disk(folder: &std::path::Path) -> Arc<dyn Disk> {
    Arc::new(OsDisk::open(folder).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_from_the_page_cache_is_verified() {
    let folder = tempfile::tempdir().unwrap();
    let (id, cluster) = (DiskId([1; 16]), ClusterId([2; 16]));
    let disk = disk(folder.path());
    let engine = Engine::create(Arc::clone(&disk), id, cluster, options()).unwrap();
    let key = object("k");
    engine.submit(row(&key, 10, 4_000)).await.unwrap();
    let stored = engine.row(&key).unwrap().unwrap();
    assert_eq!(engine.body(&stored).await.unwrap(), pattern(11, 4_000));

    // Damage the middle of the newest segment's first record.
    let mut names = disk.list().unwrap().into_iter();
    let segment = disk
        .open(&names.rfind(|name| name.starts_with("segment-")).unwrap())
        .unwrap();
    segment
        .write_all_at(6_000, &[IoSlice::new(b"rotten")])
        .unwrap();
    let body = engine.body(&stored).await;
    assert!(matches!(body, Err(EngineError::Corrupt { .. })), "{body:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_frees_a_segment_that_was_being_sent() {
    let folder = tempfile::tempdir().unwrap();
    let (id, cluster) = (DiskId([1; 16]), ClusterId([2; 16]));
    let disk = disk(folder.path());
    let engine = Engine::create(Arc::clone(&disk), id, cluster, options()).unwrap();
    let mut sealer = ChunkSealer::new(&DataKey::new([7; 32]), [1; 16], 1 << 20);
    sealer.push(&vec![5; 1 << 20]);
    let mut stored = testing::chunk(1);
    let Mutation::Chunk {
        id, digest, data, ..
    } = &mut stored
    else {
        unreachable!();
    };
    (*data, *digest, _) = sealer.finish();
    let id = *id;
    engine.submit(stored).await.unwrap();
    // A restart closes the segment.
    drop(engine);
    let (engine, _) = Engine::open(Arc::clone(&disk), options()).unwrap();
    let mut paths = disk
        .list()
        .unwrap()
        .into_iter()
        .filter(|name| name.starts_with("segment-"))
        .map(|name| folder.path().join(name));
    let path = paths
        .find(|it| it.metadata().unwrap().len() > 1 << 20)
        .unwrap();
    let observer = std::fs::File::open(&path).unwrap();
    let len = || observer.metadata().unwrap().len();
    let before = len();

    let sending = engine
        .sealed_chunk(id, 0..1 << 20, Delivery::File)
        .await
        .unwrap();
    assert!(matches!(sending, Some(Ciphertext::File(_))));
    engine.submit(Mutation::DeleteChunk { id }).await.unwrap();
    while engine.compact_once(1 << 20).await.unwrap().has_more {}
    assert!(!path.exists());
    drop(sending);
    assert_eq!(len(), before, "the sender had to free it");
    engine.compact_once(1 << 20).await.unwrap();
    assert_eq!(len(), 0, "it was not freed in steps");
}

#[tokio::test]
async fn disks_with_the_same_writes_end_their_segments_at_different_places() {
    let mut lengths = Vec::new();
    for id in [1, 3] {
        let folder = tempfile::tempdir().unwrap();
        let (disk, id, cluster) = (disk(folder.path()), DiskId([id; 16]), ClusterId([2; 16]));
        let options = EngineOptions {
            segment_bytes: 16 << 20,
            ..options()
        };
        let engine = Engine::create(Arc::clone(&disk), id, cluster, options).unwrap();
        // Segments grow with the log, and have their full size after 32 MiB.
        for number in 0..13 {
            let mut stored = testing::chunk(number);
            if let Mutation::Chunk { data, .. } = &mut stored {
                *data = vec![5; 4 << 20].into();
            }
            engine.submit(stored).await.unwrap();
        }
        let mut names = disk.list().unwrap().into_iter();
        let newest = names.rfind(|name| name.starts_with("segment-")).unwrap();
        let len = folder.path().join(newest).metadata().unwrap().len();
        assert!(((12 << 20)..=(16 << 20)).contains(&len), "{len}");
        lengths.push(len);
    }
    assert_ne!(lengths[0], lengths[1]);
}

#[tokio::test]
async fn rows_that_are_submitted_in_groups_need_no_later_write() {
    let folder = tempfile::tempdir().unwrap();
    let (id, cluster) = (DiskId([1; 16]), ClusterId([2; 16]));
    let engine = Engine::create(disk(folder.path()), id, cluster, options()).unwrap();
    for time in 10..30 {
        let keys = ["a", "b", "c"].map(object);
        for commit in keys
            .each_ref()
            .map(|key| engine.submit_in_group(row(key, time, 10)))
        {
            commit.await.unwrap();
        }
        for key in keys {
            assert_eq!(
                engine.row(&key).unwrap().unwrap().ballot.time,
                Timestamp(time)
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_keeps_everything() {
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("disk");
    let engine = Engine::create(
        disk(&folder),
        DiskId([1; 16]),
        ClusterId([2; 16]),
        options(),
    )
    .unwrap();

    let writes = (0..2_000_u64).map(|number| {
        let engine = engine.clone();
        tokio::spawn(async move {
            let _permit = engine.reserve(4096).await.unwrap();
            let key = object(&format!("k{number:05}"));
            engine.submit(row(&key, 10 + number, 700)).await.unwrap();
            assert!(
                engine.row(&key).unwrap().is_some(),
                "acknowledged before it could be read"
            );
        })
    });
    for write in writes.collect::<Vec<_>>() {
        write.await.unwrap();
    }

    engine.submit(chunk(chunk_id(1), 5, 4 << 20)).await.unwrap();
    engine.record_horizon(Timestamp(99)).await.unwrap();
    engine.checkpoint().await.unwrap();
    while engine.compact_once(1 << 20).await.unwrap().has_more {}
    drop(engine);

    let (engine, report) = Engine::open(disk(&folder), options()).unwrap();
    assert_eq!(engine.horizon_found(), Timestamp(99));
    assert_eq!(
        (report.records_moved, report.bytes_cut),
        (0, 0),
        "a clean stop leaves no doubt"
    );
    let rows = engine
        .scan_objects(BUCKET, Bound::Unbounded, 5_000)
        .unwrap();
    assert_eq!(rows.len(), 2_000);
    for (number, (key, stored)) in (0..).zip(rows) {
        assert_eq!(key.as_str(), format!("k{number:05}"));
        assert_eq!(stored.ballot, ballot(10 + number));
        assert_eq!(
            engine.body(&stored).await.unwrap(),
            pattern(11 + number, 700)
        );
    }

    let part = engine
        .chunk(chunk_id(1), 100_000..3_000_000)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(part, pattern(5, 4 << 20)[100_000..3_000_000]);
    let facts = engine.chunk_facts(chunk_id(1)).await.unwrap().unwrap();
    assert_eq!((facts.len_bytes, facts.digest), (4 << 20, [5; 32]));
}

/// A fresh file system contains `lost+found`, but can still become a disk. A folder with unrelated files is refused, and is not
/// mistaken for a disk.
#[test]
fn a_fresh_mount_becomes_a_disk() {
    let mount = tempfile::tempdir().unwrap();
    std::fs::create_dir(mount.path().join("lost+found")).unwrap();
    let make = || {
        let disk = disk(mount.path());
        assert!(!Engine::exists(&*disk).unwrap());
        Engine::create(disk, DiskId([1; 16]), ClusterId([2; 16]), options())
    };
    std::fs::write(mount.path().join("notes.txt"), "mine").unwrap();
    let refusal = make().unwrap_err().to_string();
    assert!(
        refusal.contains("notes.txt: name an empty folder"),
        "{refusal}"
    );
    std::fs::remove_file(mount.path().join("notes.txt")).unwrap();
    drop(make().unwrap());
    let disk = disk(mount.path());
    assert!(Engine::exists(&*disk).unwrap());
    Engine::open(disk, options()).unwrap();
}

/// Measures throughput, without asserting:
/// `cargo test -p ringfort-engine --release --test engine -- --ignored --nocapture throughput`.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement"]
async fn throughput() {
    const ROWS: u64 = 40_000;
    const AT_ONCE: u64 = 64;
    let parent = match std::env::var_os("RINGFORT_BENCH_FOLDER") {
        Some(folder) => tempfile::tempdir_in(folder).unwrap(),
        None => tempfile::tempdir().unwrap(),
    };
    let engine = Engine::create(
        disk(&parent.path().join("disk")),
        DiskId([1; 16]),
        ClusterId([2; 16]),
        EngineOptions::default(),
    )
    .unwrap();
    let start = Instant::now();
    let workers = (0..AT_ONCE).map(|worker| {
        let engine = engine.clone();
        tokio::spawn(async move {
            for number in 0..ROWS / AT_ONCE {
                let key = object(&format!(
                    "{:016x}",
                    (worker * 1_000_003 + number).wrapping_mul(0x9e37_79b9_7f4a_7c15)
                ));
                engine.submit(row(&key, 10 + number, 4096)).await.unwrap();
            }
        })
    });
    for worker in workers.collect::<Vec<_>>() {
        worker.await.unwrap();
    }
    let took = start.elapsed();
    println!(
        "{ROWS} rows of 4 KiB, {AT_ONCE} at once: {:.0} a second; {:?}",
        ROWS as f64 / took.as_secs_f64(),
        engine.stats()
    );

    let data = pattern(3, 4 << 20);
    let start = Instant::now();
    let mut waiting = std::collections::VecDeque::new();
    for number in 0..256_u64 {
        let mut id = [0; 16];
        id[..8].copy_from_slice(&number.to_le_bytes());
        let permit = engine.reserve(4 << 20).await.unwrap();
        let mut mutation = chunk(chunk_id(0), 0, 0);
        if let ringfort_engine::Mutation::Chunk {
            id: chunk,
            data: bytes,
            ..
        } = &mut mutation
        {
            chunk.0 = id;
            *bytes = data.clone();
        }
        waiting.push_back((engine.submit(mutation), permit));
        if waiting.len() >= 8 {
            let (commit, _permit) = waiting.pop_front().unwrap();
            commit.await.unwrap();
        }
    }
    for (commit, _permit) in waiting {
        commit.await.unwrap();
    }
    let took = start.elapsed();
    println!(
        "1 GiB of 4 MiB chunks: {:.0} MB/s",
        (1_u64 << 30) as f64 / 1e6 / took.as_secs_f64()
    );
}
