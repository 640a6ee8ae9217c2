//! Tests of the index file under bit rot, power losses, and calls that fail while other threads read it.
use crate::scrub::{check_whole, filled, whole_chunk};
use crate::support::*;
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::{Engine, EngineError, EngineOptions, Mutation};
use ringfort_ring::id::ClusterId;
use std::sync::Arc;

/// Returns the offsets of the index file's non-empty blocks, except for redb's header.
fn blocks_in_use(disk: &SimulatedDisk) -> Vec<u64> {
    const BLOCK_LEN: usize = 4104;
    let bytes = disk.bytes("index.redb").unwrap();
    let blocks = (0..).zip(bytes.chunks(BLOCK_LEN)).skip(1);
    let used = blocks.filter(|(_, block)| block.iter().any(|byte| *byte != 0));
    used.map(|(number, _)| number * BLOCK_LEN as u64).collect()
}

/// Damages the index file while redb has all its pages cached, so ordinary reads would notice nothing until a restart. A scrub
/// must find the damage, and copying the index from the cache to a new file must repair it.
#[test]
fn rotten_blocks_of_the_index_are_copied_away_while_they_can_be_read() {
    let disk = SimulatedDisk::new(1);
    let (engine, written) = filled(&disk);
    now(engine.checkpoint()).unwrap();
    check_whole(&engine, &written);
    assert_eq!(now(engine.walk_index(None)).unwrap(), None);
    for block in blocks_in_use(&disk) {
        assert!(disk.flip_bit("index.redb", block + 9, 3));
    }
    let wrong = now(engine.walk_index(None)).unwrap().unwrap();
    assert!(wrong.contains("checksum"), "{wrong}");
    now(engine.renew_index(None)).unwrap();
    assert_eq!(now(engine.walk_index(None)).unwrap(), None);
    assert_eq!(engine.stats().index_doubt, None);
    write(&engine, row(&object("later"), 5_000, 10)).unwrap();
    now(engine.checkpoint()).unwrap();
    check_whole(&engine, &written);
    drop(engine);
    disk.crash();
    let (engine, report) = open(&disk, options());
    assert_eq!(report.index_rebuilt, None);
    check_whole(&engine, &written);
    assert!(read_row(&engine, &object("later")).is_some());
}

#[test]
fn a_rotten_header_of_the_index_is_found() {
    let disk = SimulatedDisk::new(1);
    let (engine, _) = filled(&disk);
    now(engine.checkpoint()).unwrap();
    assert!(disk.flip_bit("index.redb", 3_000, 3));
    assert!(now(engine.walk_index(None)).unwrap().is_some());
    now(engine.renew_index(None)).unwrap();
    assert_eq!(now(engine.walk_index(None)).unwrap(), None);
}

/// A power loss during a checkpoint can only tear blocks that were free, so nothing reads them afterwards. A scrub must not
/// report them as damage.
#[test]
fn blocks_that_a_power_loss_tore_are_no_rot() {
    let mut torn = 0;
    for after in 1..40 {
        let disk = SimulatedDisk::new(after);
        let (engine, written) = filled(&disk);
        now(engine.checkpoint()).unwrap();
        for number in 0..12 {
            let key = object(&format!("k{number}"));
            write(&engine, row(&key, 150, 10)).unwrap();
            write(&engine, row(&object(&format!("more{number}")), 900, 10)).unwrap();
        }
        disk.crash_after(after);
        drop(now(engine.checkpoint()));
        torn += u32::from(disk.is_down());
        drop(engine);
        disk.crash();
        let (engine, _) = open(&disk, options());
        assert_eq!(
            now(engine.walk_index(None)).unwrap(),
            None,
            "cut at {after}"
        );
        check_whole(&engine, &written);
    }
    assert!(torn > 5, "{torn}");
}

/// Checkpoints must continue while the index is copied to a new file, because writers may be waiting for them. The new file must
/// include the changes of those checkpoints.
#[test]
fn checkpoints_go_on_while_the_index_is_copied() {
    let disk = SimulatedDisk::new(1);
    let (engine, mut written) = filled(&disk);
    now(engine.checkpoint()).unwrap();

    let mut time = 1_000;
    let renewed = with_turns(engine.renew_index(None), || {
        for number in 0..12 {
            time += 1;
            let changed = row(&object(&format!("k{number}")), time, 100);
            write(&engine, changed.clone()).unwrap();
            written.insert(number, changed);
        }
        let id = chunk_id(u8::try_from(time % 200).unwrap());
        write(&engine, whole_chunk(id, time, 500)).unwrap();
        write(&engine, Mutation::DeleteChunk { id }).unwrap();
        now(engine.checkpoint()).unwrap();
        assert_eq!(engine.stats().table_rows, 0);
    });
    renewed.unwrap();
    assert!(time > 1_012, "nobody got a turn");

    // The deletes above may have removed some of the initial chunks.
    let chunks = engine.scan_chunks(None, 1_000).unwrap();
    written.retain(|_, mutation| match mutation {
        Mutation::Chunk { id, .. } => chunks.iter().any(|(one, _)| one == id),
        _ => true,
    });
    assert_eq!(now(engine.walk_index(None)).unwrap(), None);
    check_whole(&engine, &written);

    drop(engine);
    disk.crash();
    let (engine, report) = open(&disk, options());
    assert_eq!(report.index_rebuilt, None);
    check_whole(&engine, &written);
}

/// Writes some rows, and then tries a checkpoint on a disk that is full or fails a call. Returns whether the checkpoint failed.
fn fail_checkpoint(engine: &Engine, disk: &SimulatedDisk, time: u64, after: u64) -> bool {
    for number in 0..40 {
        let key = object(&format!("more{number}"));
        // The write is refused if an earlier sync has failed.
        drop(write(engine, row(&key, time, 10)));
    }
    match time % 2 {
        0 => disk.set_capacity(Some(disk.used_bytes())),
        _ => disk.fail_after(after),
    }
    let is_failed = now(engine.checkpoint()).is_err();
    disk.set_capacity(None);
    disk.fail_after(u64::MAX / 2);
    is_failed
}

/// Checkpoints may fail during a long read of the index. The reader must not conclude that the index or the disk is damaged.
#[test]
fn a_checkpoint_that_fails_disturbs_no_walk_and_no_copy() {
    let (mut failed, mut lost) = (0, 0);
    for after in 1..30 {
        let disk = SimulatedDisk::new(after);
        let (engine, written) = filled(&disk);
        now(engine.checkpoint()).unwrap();

        let mut time = 1_000;
        let mut disturb = || {
            time += 1;
            failed += u32::from(fail_checkpoint(&engine, &disk, time, after));
        };
        let renewed = with_turns(engine.renew_index(None), &mut disturb);
        // Let one checkpoint succeed, because eight failures in a row would close the disk.
        drop(now(engine.checkpoint()));
        // Stop injecting failures before `walk_index` runs out of attempts. Each failed checkpoint may cost it one attempt.
        let mut turns = 0;
        let walked = with_turns(engine.walk_index(None), || {
            turns += 1;
            if turns < 8 {
                disturb();
            }
        });

        let stats = engine.stats();
        if stats.is_lost {
            // The injected fault hit a sync, which rightly closes the disk.
            lost += 1;
            continue;
        }
        let is_transient = matches!(renewed, Err(EngineError::Full | EngineError::Io { .. }));
        assert!(renewed.is_ok() || is_transient, "{after}: {renewed:?}");
        assert_eq!(walked, Ok(None), "{after}");
        assert_eq!((stats.index_doubt, stats.writes_closed), (None, None));
        check_whole(&engine, &written);
    }
    assert!(failed > 50 && lost < 20, "{failed} {lost}");
}

#[test]
fn an_index_that_cannot_be_read_is_in_doubt_and_built_anew_at_the_next_start() {
    let disk = SimulatedDisk::new(1);
    let (engine, written) = filled(&disk);
    now(engine.checkpoint()).unwrap();
    engine.quiet();
    drop(engine);

    let without_cache = EngineOptions {
        index_cache_bytes: 0,
        ..options()
    };
    let (engine, _) = open(&disk, without_cache);
    for block in 1..disk.bytes("index.redb").unwrap().len() as u64 / 4104 {
        assert!(disk.flip_bit("index.redb", block * 4104 + 9, 1));
    }

    assert!(now(engine.walk_index(None)).unwrap().is_some());
    let refused = now(engine.renew_index(None));
    assert!(
        matches!(refused, Err(EngineError::Corrupt { .. })),
        "{refused:?}"
    );
    assert!(
        disk.list()
            .unwrap()
            .iter()
            .all(|name| name != "index-renewed")
    );

    engine.doubt_index("its blocks are rotten");
    let stats = engine.stats();
    let why = stats.writes_closed.unwrap();
    // `doctor` chooses its remedy by the first words.
    assert!(why.starts_with("the index may be damaged") && why.contains("restart the node"));
    assert!(!stats.is_lost);

    drop(engine);
    let (engine, report) = open(&disk, options());
    assert!(report.index_rebuilt.is_some() && report.lost_partitions.is_empty());
    check_whole(&engine, &written);
}

/// The power fails at many points while the index is copied, and while the copy replaces the old file.
#[test]
fn a_crash_while_the_index_is_copied_costs_nothing() {
    for after in (1..5_000).step_by(3) {
        let disk = SimulatedDisk::new(after);
        let (engine, written) = filled(&disk);
        now(engine.checkpoint()).unwrap();
        engine.quiet();

        disk.crash_after(after);
        let renewed = now(engine.renew_index(None));
        let is_over = renewed.is_ok();
        drop(engine);
        disk.crash();

        let (engine, report) = open(&disk, options());
        assert_eq!(report.index_rebuilt, None, "crash at operation {after}");
        assert!(
            disk.list()
                .unwrap()
                .iter()
                .all(|name| name != "index-renewed")
        );
        check_whole(&engine, &written);
        if is_over {
            assert!(after > 20, "{after}");
            return;
        }
    }
    panic!("it never ends");
}

/// With real threads, as in production: readers run the whole time while checkpoints fail, and never see an error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_reads_notices_no_checkpoint_that_fails() {
    let disk = SimulatedDisk::new(1);
    let options = EngineOptions {
        is_driven_by_caller: false,
        // So that each read goes to the disk.
        index_cache_bytes: 0,
        ..options()
    };
    let created = Engine::create(shared(&disk), DISK_ID, ClusterId([2; 16]), options);
    let engine = created.unwrap();
    let keys: Vec<_> = (0..100).map(|n| object(&format!("k{n}"))).collect();
    for key in &keys {
        engine.submit(row(key, 10, 0)).await.unwrap();
    }
    engine.checkpoint().await.unwrap();

    let writer = Arc::new(());
    let writers = Arc::downgrade(&writer);
    std::thread::scope(|threads| {
        for _ in 0..2 {
            threads.spawn(|| {
                while writers.strong_count() > 0 {
                    let is_there = |key| engine.row(key).unwrap().is_some();
                    assert!(keys.iter().all(is_there));
                }
            });
        }
        let handle = tokio::runtime::Handle::current();
        tokio::task::block_in_place(|| {
            handle.block_on(async {
                for time in 0..40 {
                    for n in 0..30 {
                        let key = object(&format!("other{n}"));
                        engine.submit(row(&key, 20 + time, 0)).await.unwrap();
                    }
                    disk.set_capacity(Some(disk.used_bytes()));
                    let refused = engine.checkpoint().await;
                    disk.set_capacity(None);
                    assert!(
                        matches!(refused, Ok(()) | Err(EngineError::Full)),
                        "{refused:?}"
                    );
                    engine.checkpoint().await.unwrap();
                    if time % 10 == 0 {
                        engine.renew_index(None).await.unwrap();
                    }
                }
            });
        });
        // Dropping this stops the readers. A panic drops it too, so the test cannot hang.
        drop(writer);
    });

    let stats = engine.stats();
    assert_eq!((stats.index_doubt, stats.writes_closed), (None, None));
}

#[tokio::test(start_paused = true)]
async fn a_scan_in_file_order_takes_few_seeks_and_notices_any_flipped_bit() {
    const SEEK: std::time::Duration = std::time::Duration::from_millis(8);
    for is_aligned in [false, true] {
        let disk = SimulatedDisk::new(1);
        let engine = ringfort_engine::testing::create(&disk);
        if is_aligned {
            engine.upgrade_index(None).await.unwrap();
        }
        ringfort_engine::testing::write_rows(&engine, 0..1_000);
        engine.checkpoint().await.unwrap();
        assert_eq!(
            engine.scan_index_file().await,
            Ok(false),
            "an SSD is walked"
        );

        disk.set_seek_time(SEEK);
        assert_eq!(engine.scan_index_file().await, Ok(is_aligned));
        if !is_aligned {
            continue;
        }
        assert!(disk.simulated_time() < 8 * SEEK);

        let bytes = disk.bytes("index.redb").unwrap();
        let key = bytes.windows(7).position(|it| it == b"photos/").unwrap();
        // Damage the file's magic, its first checksum, and a leaf page in turn.
        for at in [0, 4_096, key as u64] {
            for is_whole in [false, true] {
                assert!(disk.flip_bit("index.redb", at, 3));
                assert_eq!(engine.scan_index_file().await, Ok(is_whole), "{at}");
            }
        }

        let (file, zeros) = (disk.open("index.redb").unwrap(), [0; 4_096]);
        file.write_all_at(key as u64 / 4_096 * 4_096, &[std::io::IoSlice::new(&zeros)])
            .unwrap();
        assert_eq!(engine.scan_index_file().await, Ok(false));
    }
}
