//! Tests of failed syncs, failed writes and full disks.
use crate::support::*;
use ringfort_engine::disk::simulated::{DiskOperation, SimulatedDisk};
use ringfort_engine::{Engine, EngineError, EngineOptions, Mutation};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::PartitionId;
use ringfort_ring::register::versions::Versions;
use ringfort_types::id::RowKey;
use ringfort_types::manifest::KeyState;
use ringfort_types::rewrites::{OpenRewrite, Rewrites};
use std::io::ErrorKind;

#[test]
fn a_failed_sync_closes_the_disk_for_writes_for_ever() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    write(&engine, row(&object("a"), 10, 100)).unwrap();

    disk.fail_syncs("segment-");
    let refused = write(&engine, row(&object("b"), 20, 100));
    assert!(matches!(refused, Err(EngineError::WritesClosed { .. })));
    assert!(engine.stats().writes_closed.is_some());
    assert!(engine.stats().is_lost);
    // The unsynced row is not served, although it is in the page cache. The durable row is still readable.
    assert!(read_row(&engine, &object("b")).is_none());
    assert!(read_row(&engine, &object("a")).is_some());
    for refused in [
        write(&engine, row(&object("c"), 30, 0)),
        now(engine.record_horizon(Timestamp(5))),
        now(engine.checkpoint()),
    ] {
        assert!(matches!(refused, Err(EngineError::WritesClosed { .. })));
    }

    let operations = disk.operations();
    engine.quiet();
    assert_eq!(
        disk.operations(),
        operations,
        "a closed disk was written to"
    );
}

/// A transient error says nothing about the disk. The write that hits it is refused, and the next write succeeds.
#[test]
fn what_passes_refuses_a_change_and_leaves_the_disk_as_it_is() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    write(&engine, row(&object("a"), 10, 100)).unwrap();

    for (time, why) in (20_u64..).step_by(20).zip([
        ErrorKind::OutOfMemory,
        ErrorKind::Interrupted,
        ErrorKind::OutOfMemory,
    ]) {
        disk.refuse_next_write("segment-", why);
        let refused = write(&engine, row(&object("refused"), time, 100));
        assert!(
            matches!(refused, Err(EngineError::Io { .. })),
            "{refused:?}"
        );
        disk.refuse_next_write("anchor", why);
        let refused = now(engine.record_horizon(Timestamp(time)));
        assert!(
            matches!(refused, Err(EngineError::Io { .. })),
            "{refused:?}"
        );
        write(&engine, row(&object("b"), time + 10, 100)).unwrap();
        now(engine.record_horizon(Timestamp(time))).unwrap();
    }

    // Forbid opening files, and write until the engine needs a new segment and fails to create it.
    disk.set_files_max(Some(0));
    let mut times = (100..).step_by(2);
    while write(&engine, row(&object("b"), times.next().unwrap(), 4_000)).is_ok() {}
    let stats = engine.stats();
    assert_eq!((stats.writes_closed, stats.is_lost), (None, false));
    disk.set_files_max(None);
    write(&engine, row(&object("c"), 900, 4_000)).unwrap();

    drop(engine);
    disk.crash();
    let (engine, report) = open(&disk, options());
    assert!(report.rot.is_empty());
    assert!(read_row(&engine, &object("refused")).is_none());
    assert!(
        ["a", "b", "c"]
            .iter()
            .all(|name| read_row(&engine, &object(name)).is_some())
    );
}

/// After a failed sync, the page cache holds bytes that are marked clean but never reached the disk. Another sync does not store
/// them: they must be written again.
#[test]
fn what_a_failed_sync_left_in_the_page_cache_is_written_again() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    write(&engine, row(&object("a"), 10, 100)).unwrap();
    disk.fail_syncs("segment-");
    write(&engine, row(&object("b"), 20, 100)).unwrap_err();
    drop(engine);
    disk.kill();
    let (engine, report) = open(&disk, options());
    assert_eq!(report.records_moved, 1);
    assert!(read_row(&engine, &object("b")).is_some());
    drop(engine);
    disk.crash();
    let (engine, _) = open(&disk, options());
    assert!(
        read_row(&engine, &object("b")).is_some(),
        "answered from the page cache"
    );
}

#[test]
fn a_failed_sync_of_the_anchor_closes_too() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    disk.fail_syncs("anchor");
    let refused = now(engine.record_horizon(Timestamp(5)));
    assert!(matches!(refused, Err(EngineError::WritesClosed { .. })));
    assert!(write(&engine, row(&object("a"), 10, 0)).is_err());
}

/// Some file systems report a lack of space only at the sync. For a new segment that is harmless, because it holds no data yet.
#[test]
fn no_room_at_the_sync_of_a_new_segment_leaves_the_disk_open() {
    let cases: [(&[DiskOperation], bool); 5] = [
        // After a single failure, the retry with a smaller segment succeeds.
        (&[DiskOperation::SyncFile], true),
        (&[DiskOperation::SyncFolder], true),
        (&[DiskOperation::SyncFile, DiskOperation::SyncFile], false),
        (
            &[DiskOperation::SyncFolder, DiskOperation::SyncFolder],
            false,
        ),
        (&[DiskOperation::SyncFile, DiskOperation::Remove], false),
    ];
    for (refused, is_taken) in cases {
        let disk = SimulatedDisk::new(1);
        let engine = create(&disk, options());
        // No two of these rows fit into one segment.
        write(&engine, row(&object("a"), 10, 12_000)).unwrap();

        for call in refused {
            disk.refuse_next(*call, ErrorKind::StorageFull);
        }
        let written = write(&engine, row(&object("b"), 20, 12_000));
        assert_eq!(engine.stats().writes_closed, None, "{refused:?}");
        assert_eq!(written.is_ok(), is_taken, "{refused:?}: {written:?}");
        write(&engine, row(&object("c"), 30, 12_000)).unwrap();

        drop(engine);
        disk.crash();
        let (engine, report) = open(&disk, options());
        assert!(report.rot.is_empty());
        let found = ["a", "b", "c"].map(|name| read_row(&engine, &object(name)).is_some());
        assert_eq!(found, [true, is_taken, true], "{refused:?}");
    }
}

#[test]
fn a_full_disk_refuses_and_goes_on() {
    for spare in (0..30_000).step_by(1_500) {
        let disk = SimulatedDisk::new(spare);
        let engine = create(&disk, options());
        write(&engine, row(&object("first"), 1, 100)).unwrap();
        disk.set_capacity(Some(disk.used_bytes() + spare));

        let mut outcomes = Vec::new();
        for number in 0..14_u64 {
            let time = 10 + number * 2;
            let outcome = write(&engine, row(&object(&format!("k{number}")), time, 4000));
            assert!(
                outcome == Ok(()) || outcome == Err(EngineError::Full),
                "{outcome:?}"
            );
            outcomes.push(outcome.is_ok());
        }
        assert!(outcomes.contains(&false), "the disk never filled");
        assert_eq!(engine.stats().writes_closed, None);

        disk.set_capacity(None);
        write(&engine, row(&object("last"), 900, 4000)).unwrap();
        drop(engine);
        disk.crash();
        let (engine, report) = open(&disk, options());
        assert!(report.rot.is_empty());
        for (number, is_there) in outcomes.into_iter().enumerate() {
            let found = read_row(&engine, &object(&format!("k{number}")));
            assert_eq!(found.is_some(), is_there, "k{number} with {spare} spare");
        }
        assert!(read_row(&engine, &object("first")).is_some());
        assert!(read_row(&engine, &object("last")).is_some());
    }
}

/// Recovery on a full disk must lose no acknowledged row.
///
/// After a crash, recovery appends the last commit again, in case that commit was not synced. This test leaves too little room
/// for the copy. The engine must still open.
#[test]
fn a_start_without_room_loses_nothing() {
    let names = ["large", "tombstone", "small"];
    let (mut opened, mut in_place) = (0, 0);
    for (spare, is_synced) in (0..40_000)
        .step_by(500)
        .zip([true, false].into_iter().cycle())
    {
        let disk = SimulatedDisk::new(spare);
        let engine = create(&disk, options());
        write(&engine, row(&object("first"), 1, 100)).unwrap();

        if !is_synced {
            disk.fail_syncs("segment-");
        }
        let lens = [5_000, 0, 900];
        let commits: Vec<_> = names
            .iter()
            .zip(lens)
            .zip((10..).step_by(10))
            .map(|((name, len), time)| engine.submit(row(&object(name), time, len)))
            .collect();
        while engine.step() {}
        for mut commit in commits {
            assert_eq!(commit.now().unwrap().is_ok(), is_synced);
        }
        drop(engine);
        disk.kill();

        // The start frees the newest segment's preallocated space, so subtract that from the capacity.
        let reserved = options().segment_bytes;
        disk.set_capacity(Some((disk.used_bytes() + spare).saturating_sub(reserved)));
        let all_there = |engine: &Engine| {
            for (name, (time, len)) in names.iter().zip([(10, 5_000), (20, 0), (30, 900)]) {
                let row = read_row(engine, &object(name)).expect("an acknowledged row is gone");
                assert_eq!(now(engine.body(&row)).unwrap(), pattern(time + 1, len));
            }
        };
        let (engine, _) = open(&disk, options());
        all_there(&engine);
        opened += 1;
        in_place += u32::from(find(&disk, &pattern(11, 5_000)).len() == 1);
        engine.quiet();
        drop(engine);
        disk.crash();

        disk.set_capacity(None);
        let (engine, report) = open(&disk, options());
        assert!(report.rot.is_empty());
        all_there(&engine);
        assert!(read_row(&engine, &object("first")).is_some());
    }
    assert!(opened > in_place && in_place > 0, "{opened} {in_place}");
}

#[test]
fn a_refused_commit_does_not_come_back() {
    for seed in 0..32 {
        let disk = SimulatedDisk::new(seed);
        let engine = create(&disk, options());
        write(&engine, row(&object("first"), 1, 100)).unwrap();
        disk.fail_next_write("segment-");
        assert_eq!(
            write(&engine, row(&object("refused"), 10, 100)),
            Err(EngineError::Full)
        );
        if seed % 2 == 0 {
            write(&engine, row(&object("next"), 20, 10)).unwrap();
        }
        drop(engine);
        disk.crash();
        let (engine, _) = open(&disk, options());
        assert!(
            read_row(&engine, &object("refused")).is_none(),
            "seed {seed}"
        );
        assert!(read_row(&engine, &object("first")).is_some());
        assert_eq!(read_row(&engine, &object("next")).is_some(), seed % 2 == 0);
    }
}

#[test]
fn below_the_reserve_bodies_are_refused_and_deletes_go_through() {
    let disk = SimulatedDisk::new(1);
    let options = EngineOptions {
        reserve_bytes: 2 << 20,
        ..options()
    };
    let engine = create(&disk, options);
    write(&engine, chunk(chunk_id(1), 5, 1000)).unwrap();
    write(&engine, row(&object("versioned"), 10, 100)).unwrap();

    disk.set_capacity(Some(disk.used_bytes() + (15 << 16)));
    for refused in [chunk(chunk_id(2), 5, 10), row(&object("a"), 10, 10)] {
        // The engine checks its free space only now and then, so the first of these writes may succeed.
        drop(write(&engine, row(&object("probe"), 1, 9000)));
        drop(write(&engine, row(&object("probe"), 2, 9000)));
        drop(write(&engine, row(&object("probe"), 3, 9000)));
        assert_eq!(write(&engine, refused), Err(EngineError::Full));
    }
    assert!(engine.is_full());
    write(&engine, row(&object("tombstone"), 10, 0)).unwrap();

    // A full disk must accept the deletion of an older version. This holds even though the row that does so also carries the
    // current version's body.
    let (mut removal, mut key) = (row(&object("versioned"), 11, 100), KeyState::default());
    key.set_versions(Versions::default().remove(ballot(1), None).next);
    if let Mutation::Row { state, .. } = &mut removal {
        *state = key.encode();
    }
    write(&engine, removal).unwrap();
    write(&engine, Mutation::DeleteChunk { id: chunk_id(1) }).unwrap();
    write(
        &engine,
        Mutation::Floor {
            partition: PartitionId(1),
            ballot: ballot(3),
        },
    )
    .unwrap();
    assert_eq!(engine.partition(PartitionId(1)).floor, ballot(3));

    // Space is freed from outside. The engine must notice without any further write.
    disk.set_capacity(None);
    assert!(engine.free_bytes_now() > engine.reserve_bytes());
    assert!(!engine.is_full());
}

/// A rewrite changes how an object version is stored, and ends by updating the key's row. A full disk must accept that update.
/// Otherwise only the replicas with free space would hold the key's newest value.
#[test]
fn a_very_full_disk_takes_the_end_of_a_rewrite() {
    let disk = SimulatedDisk::new(1);
    let options = EngineOptions {
        reserve_bytes: 2 << 20,
        ..options()
    };
    let engine = create(&disk, options);

    let value = |time, rewrites: &Rewrites| {
        let (mut value, mut key) = (row(&object("k"), time, 100), KeyState::default());
        key.set_rewrites(rewrites);
        if let Mutation::Row { state, .. } = &mut value {
            *state = key.encode();
        }
        value
    };
    let (none, mut open) = (Rewrites::default(), Rewrites::default());
    open.begin(OpenRewrite {
        id: UPLOAD,
        version: ballot(1),
        renewed_ms: 0,
    });

    write(&engine, value(10, &none)).unwrap();
    disk.set_capacity(Some(disk.used_bytes() + (15 << 16)));
    assert!(engine.free_bytes_now() < engine.reserve_bytes() / 2);
    assert_eq!(write(&engine, value(11, &open)), Ok(()));
    assert_eq!(write(&engine, value(12, &none)), Ok(()));
    assert_eq!(write(&engine, value(13, &none)), Err(EngineError::Full));
}

#[test]
fn the_upper_half_of_the_reserve_is_for_repair() {
    let disk = SimulatedDisk::new(1);
    let options = EngineOptions {
        reserve_bytes: 2 << 20,
        ..options()
    };
    let engine = create(&disk, options);
    disk.set_capacity(Some(disk.used_bytes() + (3 << 19)));
    // Write enough to start a new segment, which makes the engine check its free space.
    for at in 1..10 {
        write(&engine, row(&object("probe"), at, 9000)).unwrap();
    }
    assert!(engine.is_full());
    write(&engine, chunk(chunk_id(2), 5, 10)).unwrap();
}

/// Deleting rows from a full disk must eventually free space.
///
/// Both the deletes and compaction write to the log, and both must leave room for a checkpoint. Without a checkpoint, no segment
/// can be deleted.
#[test]
fn a_full_disk_gives_back_the_room_of_what_is_deleted() {
    for deletes_at_once in [1, 50, 4_000] {
        let disk = SimulatedDisk::new(1);
        disk.set_capacity(Some(40 << 20));
        let options = EngineOptions {
            segment_bytes: 256 << 20,
            checkpoint_bytes: 2 << 20,
            reserve_bytes: 4 << 20,
            ..options()
        };
        let engine = create(&disk, options);

        let keys = (0..4_000).map(|number| object(&format!("k{number}")));
        let is_written = |key: &RowKey| write(&engine, row(key, 10, 9_000)).is_ok();
        let keys: Vec<_> = keys.take_while(is_written).collect();
        assert!(keys.len() > 1_000 && engine.is_full());

        let mut left = &keys[..keys.len() * 3 / 4];
        for round in 0.. {
            assert!(round < 10_000, "{} deletes do not go through", left.len());
            let at_once = &left[..left.len().min(deletes_at_once)];
            let is_deleted = |key: &&RowKey| write(&engine, row(key, 20, 0)).is_ok();
            left = &left[at_once.iter().take_while(is_deleted).count()..];
            let compacted = now(engine.compact_once(1 << 20));
            let has_more = compacted.is_ok_and(|report| report.has_more);
            if left.is_empty() && !has_more {
                break;
            }
        }

        assert!(!engine.is_full(), "{:?}", engine.stats());
        write(&engine, row(&object("after"), 10, 9_000)).unwrap();
    }
}

/// Deletes every fourth chunk of a full disk, as happens when data moves to newly added disks. Compaction must reclaim most of
/// that space, and not stop as soon as the disk no longer counts as full.
#[test]
fn a_full_disk_that_loses_a_quarter_gets_it_all_back() {
    let disk = SimulatedDisk::new(1);
    disk.set_capacity(Some(40 << 20));
    let options = EngineOptions {
        segment_bytes: 256 << 20,
        commit_bytes: 1 << 20,
        reserve_bytes: 4 << 20,
        ..options()
    };
    let engine = create(&disk, options);
    let mut stored = 0;
    while !engine.is_full() {
        write(&engine, chunk(chunk_id(stored), 5, 200_000)).unwrap();
        stored += 1;
    }
    for id in (0..stored).step_by(4).map(chunk_id) {
        write(&engine, Mutation::DeleteChunk { id }).unwrap();
    }
    let moved = engine.stats().garbage_bytes;
    while now(engine.compact_once(1 << 20)).unwrap().has_more {}
    let stats = engine.stats();
    assert!(stats.garbage_bytes < moved / 5, "of {moved}: {stats:?}");
    assert!(engine.free_bytes_now() > 2 * engine.reserve_bytes());
}

/// Raises the floors of `count` partitions in one batch. A new layout writes as many records of the same kind.
fn write_facts(engine: &Engine, count: u32) {
    let commits = Vec::from_iter((0..count).map(|number| {
        engine.submit(Mutation::Floor {
            partition: PartitionId(number),
            ballot: ballot(3),
        })
    }));
    while engine.step() {}
    for mut commit in commits {
        assert_eq!(commit.now(), Some(Ok(())));
    }
}

/// Segments shrank with the free space, until each spent a header of 4 KiB on a single record.
#[test]
fn the_last_bytes_go_to_records_rather_than_headers() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    // This chunk fills a segment of its own.
    write(&engine, chunk(chunk_id(1), 5, 30_000)).unwrap();
    disk.set_capacity(Some(disk.used_bytes() + (48 << 10)));
    write_facts(&engine, 128);
}

/// Space ran short after compaction had chosen a segment, and it copied until none was left. The disk could then record no layout,
/// so not even a drain emptied it.
#[test]
fn a_compaction_that_no_longer_fits_leaves_room_for_a_layout() {
    let disk = SimulatedDisk::new(1);
    let options = EngineOptions {
        segment_bytes: 512 << 10,
        reserve_bytes: 2 << 20,
        ..options()
    };
    let engine = create(&disk, options);
    for number in 0..240 {
        write(&engine, chunk(chunk_id(number), 5, 1_800)).unwrap();
    }
    for id in (0..160).map(chunk_id) {
        write(&engine, Mutation::DeleteChunk { id }).unwrap();
    }
    // Each large chunk fills a segment of its own, so the copies need a new one.
    write(&engine, chunk(chunk_id(240), 5, 600_000)).unwrap();
    disk.set_capacity(Some(disk.used_bytes() + (3 << 20)));
    // Compaction may first copy removal records, one in each step. Stop at the first chunk.
    assert!((0..300).any(|_| now(engine.compact_once(1)).unwrap().bytes_copied > 1_800));
    write(&engine, chunk(chunk_id(241), 5, 600_000)).unwrap();

    disk.set_capacity(Some(disk.used_bytes() + (150 << 10)));
    let compacted = now(engine.compact_once(1 << 20));
    assert_eq!(compacted.err(), Some(EngineError::Full));
    write_facts(&engine, 128);
}

#[test]
fn a_checkpoint_without_room_is_made_up_for_later() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    now(engine.checkpoint()).unwrap();
    for number in 0..60_u64 {
        write(
            &engine,
            row(&object(&format!("k{number}")), 10 + number, 600),
        )
        .unwrap();
    }
    for spare in 0..4 {
        disk.set_capacity(Some(disk.used_bytes() + spare * 4096));
        let full = now(engine.checkpoint());
        assert!(full == Ok(()) || full == Err(EngineError::Full), "{full:?}");
        assert!((0..60).all(|number| read_row(&engine, &object(&format!("k{number}"))).is_some()));
    }
    disk.set_capacity(None);
    now(engine.checkpoint()).unwrap();
    assert!((0..60).all(|number| read_row(&engine, &object(&format!("k{number}"))).is_some()));
    let stats = engine.stats();
    assert_eq!((stats.table_rows, stats.index_doubt), (0, None));
}
