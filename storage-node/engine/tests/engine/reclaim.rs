//! Compaction keeps every live record, and really frees space.
use crate::scrub::{leave, mend, scrub};
use crate::support::*;
use ringfort_engine::disk::simulated::{DiskOperation, Random, SimulatedDisk};
use ringfort_engine::{CorruptContent, CorruptRange, Engine, EngineOptions, Mutation};
use std::collections::BTreeMap;
use std::io::ErrorKind;

pub(crate) fn compact_all(engine: &Engine) -> u64 {
    let mut freed = 0;
    for _ in 0..1000 {
        let report = now(engine.compact_once(10_000)).unwrap();
        assert!(report.rot.is_empty());
        freed += report.bytes_freed;
        if !report.has_more {
            return freed;
        }
    }
    panic!("compaction never ends");
}

#[test]
fn room_comes_back_and_nothing_is_lost() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    for round in 0..30_u64 {
        for number in 0..5_u8 {
            let time = 10 + round * 10 + u64::from(number);
            write(&engine, row(&object(&format!("k{number}")), time, 1500)).unwrap();
            write(&engine, chunk(chunk_id(number), time, 2000)).unwrap();
        }
    }
    write(
        &engine,
        Mutation::DropRow {
            key: object("k0"),
            ballot: ballot(300),
        },
    )
    .unwrap();
    write(&engine, Mutation::DeleteChunk { id: chunk_id(0) }).unwrap();

    let kept_open = read_row(&engine, &object("k1")).unwrap();
    let freed = compact_all(&engine);
    assert!(freed > 300_000, "{freed} bytes freed");
    // A row that was looked up before compaction stays readable, because it holds its segment's file open.
    assert_eq!(now(engine.body(&kept_open)).unwrap(), pattern(302, 1500));
    let stats = engine.stats();
    assert!(stats.garbage_bytes < stats.live_bytes, "{stats:?}");
    assert!(segments(&disk).len() < 6, "{:?}", segments(&disk));

    drop(engine);
    disk.crash();
    let rebuilt = disk.copy_of_synced();
    let (engine, _) = open(&disk, options());
    let (rebuilt, _) = Engine::rebuild_index(shared(&rebuilt), options()).unwrap();
    for engine in [&engine, &rebuilt] {
        assert!(
            read_row(engine, &object("k0")).is_none() && read_chunk(engine, chunk_id(0)).is_none()
        );
        for number in 1..5_u8 {
            let time = 300 + u64::from(number);
            let stored = read_row(engine, &object(&format!("k{number}"))).unwrap();
            assert_eq!(stored.ballot, ballot(time));
            assert_eq!(now(engine.body(&stored)).unwrap(), pattern(time + 1, 1500));
            assert_eq!(
                read_chunk(engine, chunk_id(number)).unwrap(),
                pattern(time, 2000)
            );
        }
    }
}

#[test]
fn small_records_are_copied_a_thousand_at_a_time() {
    let options = EngineOptions {
        segment_bytes: 4 << 20,
        commit_bytes: 4 << 20,
        ..options()
    };
    let engine = create(&SimulatedDisk::new(1), options);
    for number in 0..5_000 {
        drop(engine.submit(row(&object(&format!("k{number}")), 1, 0)));
    }
    for tag in 0..8 {
        write(&engine, chunk(chunk_id(0), tag, 500_000)).unwrap();
        write(&engine, Mutation::DeleteChunk { id: chunk_id(0) }).unwrap();
    }
    let before = engine.stats().commits;
    while now(engine.compact_once(u64::MAX)).unwrap().has_more {}
    assert_eq!(engine.stats().commits - before, 5);
}

/// A removal record must be kept while any older segment exists. So an old segment without garbage must eventually be compacted
/// too, or removal records would pile up forever.
#[test]
fn removals_do_not_pile_up_beside_a_cold_segment() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    for number in 0..4_u8 {
        write(&engine, chunk(chunk_id(number), 1, 4500)).unwrap();
    }
    let keys: Vec<_> = (0..1_500).map(|n| object(&format!("k{n}"))).collect();
    for key in &keys {
        write(&engine, row(key, 10, 0)).unwrap();
        let (key, ballot) = (key.clone(), ballot(10));
        write(&engine, Mutation::DropRow { key, ballot }).unwrap();
    }
    compact_all(&engine);
    let stats = engine.stats();
    assert!(stats.live_bytes < 80_000, "{stats:?}");
    drop(engine);
    let (engine, _) = Engine::rebuild_index(shared(&disk), options()).unwrap();
    assert!(keys.iter().all(|key| read_row(&engine, key).is_none()));
    assert_eq!(read_chunk(&engine, chunk_id(0)).unwrap(), pattern(1, 4500));
}

/// A row is removed, and written again with a lower ballot. Compaction then copies the removal to a position after the new row. A
/// rebuild that ordered records by position would lose the new row, or bring the removed one back.
#[test]
fn a_moved_removal_removes_only_what_was_before_it() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    let filler = |from: u64, to: u64| {
        for time in from..to {
            write(&engine, row(&object("filler"), time, 4000)).unwrap();
        }
    };

    // Give the first segment enough live data that it is not compacted.
    for number in 0..3_u8 {
        write(&engine, chunk(chunk_id(number), 1, 4500)).unwrap();
    }
    write(&engine, row(&object("a"), 50, 100)).unwrap();
    filler(1000, 1010);
    write(
        &engine,
        Mutation::DropRow {
            key: object("a"),
            ballot: ballot(50),
        },
    )
    .unwrap();
    filler(1010, 1018);
    // Keep the new row's segment from being compacted too.
    for number in 3..6_u8 {
        write(&engine, chunk(chunk_id(number), 1, 4500)).unwrap();
    }
    write(&engine, row(&object("a"), 40, 100)).unwrap();
    for number in 6..9_u8 {
        write(&engine, chunk(chunk_id(number), 1, 4500)).unwrap();
    }
    filler(1012, 1030);

    compact_all(&engine);
    drop(engine);
    let (engine, _) = Engine::rebuild_index(shared(&disk), options()).unwrap();
    assert_eq!(read_row(&engine, &object("a")).unwrap().ballot, ballot(40));
    assert!(
        !find(&disk, &pattern(51, 100)).is_empty(),
        "the removed row's bytes are gone: the test shows nothing"
    );
}

/// Compaction must keep a segment that holds an unreadable live row.
///
/// The test damages a row's header, so that scans skip the row. Only the segment's count of live bytes then shows that the row
/// exists.
///
/// The same segment holds removal records that are no longer live, because crash recovery has copied them elsewhere. Compaction
/// must not attribute the row's live bytes to those removals.
#[test]
fn a_live_record_beside_removals_that_were_written_again_keeps_its_segment() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    write(&engine, row(&object("rotten"), 10, 100)).unwrap();
    let dropped: Vec<_> = (0..20).map(|n| object(&format!("dropped{n}"))).collect();
    for key in &dropped {
        write(&engine, row(key, 10, 500)).unwrap();
    }

    let removals = dropped.iter().map(|key| {
        let (key, ballot) = (key.clone(), ballot(10));
        engine.submit(Mutation::DropRow { key, ballot })
    });
    let removals: Vec<_> = removals.collect();
    while engine.step() {}
    assert!(
        removals
            .into_iter()
            .all(|mut one| one.now().unwrap().is_ok())
    );

    drop(engine);
    disk.kill();
    let (engine, report) = open(&disk, options());
    assert_eq!(report.records_moved, 20);
    let name = [&BUCKET.0[..], &[6, 0], b"rotten"].concat();
    let (file, at) = find(&disk, &name).remove(0);
    assert!(disk.flip_bit(&file, at + 18, 1));

    let mut rot = Vec::new();
    for _ in 0..100 {
        let report = now(engine.compact_once(10_000)).unwrap();
        rot.extend(report.rot);
        if !report.has_more {
            break;
        }
    }
    assert!(
        segments(&disk).contains(&file),
        "a live row is gone with its segment"
    );
    let is_it = |rot: &CorruptRange| matches!(&rot.held, CorruptContent::Row { key, .. } if *key == object("rotten"));
    assert!(rot.iter().any(is_it), "{rot:?}");
    let row = read_row(&engine, &object("rotten")).unwrap();
    assert!(now(engine.body(&row)).is_err());

    // Once the row is written again, the damaged segment can be deleted.
    write(&engine, super::support::row(&object("rotten"), 20, 100)).unwrap();
    now(engine.leave_segments(&[1])).unwrap();
    compact_all(&engine);
    assert!(!segments(&disk).contains(&file));
    assert!(dropped.iter().all(|key| read_row(&engine, key).is_none()));
    drop(engine);
    let (engine, _) = Engine::rebuild_index(shared(&disk), options()).unwrap();
    assert!(dropped.iter().all(|key| read_row(&engine, key).is_none()));
    assert_eq!(
        read_row(&engine, &object("rotten")).unwrap().ballot,
        ballot(20)
    );
}

/// Damages the record that removed a row. Compaction must write that removal again before it deletes the damaged segment, or a
/// rebuild of the index would bring the row back.
#[test]
fn a_rotten_removal_is_made_anew_before_its_segment_goes() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    let filler = |from: u64, to: u64| {
        for time in from..to {
            write(&engine, row(&object("filler"), time, 4000)).unwrap();
        }
    };

    let key = object("deleted");
    write(&engine, row(&key, 10, 100)).unwrap();
    // Give the row's segment enough live data that it is not compacted.
    for number in 0..4_u8 {
        write(&engine, chunk(chunk_id(number), 1, 4500)).unwrap();
    }
    filler(1000, 1005);
    let ballot = ballot(10);
    write(&engine, Mutation::DropRow { key, ballot }).unwrap();
    filler(1005, 1020);

    let name = [&BUCKET.0[..], &[7, 0], b"deleted"].concat();
    let found = find(&disk, &name);
    assert_eq!(found.len(), 2, "one in each of two segments");
    assert!(disk.flip_bit(&found[1].0, found[1].1 + 18, 1));

    compact_all(&engine);
    let left = segments(&disk);
    assert!(left.contains(&found[0].0) && !left.contains(&found[1].0));
    drop(engine);
    let (engine, _) = Engine::rebuild_index(shared(&disk), options()).unwrap();
    assert!(read_row(&engine, &object("deleted")).is_none());
}

/// Removes the row `name`, which must have ballot 10. Filler rows around the removal make it the only live record of a finished
/// segment.
///
/// Call this when the current segment is half full.
fn remove_in_the_next_segment(engine: &Engine, name: &str) {
    write(engine, row(&object("filler"), 1000, 12_000)).unwrap();
    let (key, ballot) = (object(name), ballot(10));
    write(engine, Mutation::DropRow { key, ballot }).unwrap();
    write(engine, row(&object("filler"), 1001, 12_000)).unwrap();
}

/// A segment's deletion may fail, or a power loss may undo it. Until the segment is durably gone, compaction must keep the later
/// records that mark its rows as removed.
#[test]
fn a_segment_that_fails_to_go_keeps_the_removals_of_its_rows() {
    const PIECES: usize = 10;
    for (call, times) in [
        (DiskOperation::Remove, 1),
        (DiskOperation::SyncFolder, PIECES),
    ] {
        for seed in 0..32 {
            let disk = SimulatedDisk::new(seed);
            // Odd seeds use a reserve of half the disk, so that space counts as scarce. Compaction then deletes each segment
            // before it copies the next one.
            disk.set_capacity(Some(64 << 20));
            let settings = EngineOptions {
                reserve_bytes: (seed % 2) * (32 << 20),
                ..options()
            };
            let engine = create(&disk, settings);
            write(&engine, row(&object("deleted"), 10, 12_000)).unwrap();
            remove_in_the_next_segment(&engine, "deleted");
            for _ in 0..times {
                disk.refuse_next(call, ErrorKind::Other);
            }
            let failed = (0..PIECES).filter(|_| now(engine.compact_once(10_000)).is_err());
            assert_ne!(failed.count(), 0);
            drop(engine);
            disk.crash();
            let (engine, report) = Engine::rebuild_index(shared(&disk), options()).unwrap();
            assert!(report.missing_segments.is_empty());
            let found = read_row(&engine, &object("deleted"));
            assert!(found.is_none(), "{call:?}, seed {seed}");
        }
    }
}

#[test]
fn a_segment_that_fails_to_go_goes_later_and_is_copied_once() {
    for call in [DiskOperation::Remove, DiskOperation::SyncFolder] {
        let disk = SimulatedDisk::new(1);
        let engine = create(&disk, options());
        // The chunk keeps the row's segment alive, so compaction must copy the row's removal.
        write(&engine, chunk(chunk_id(1), 1, 12_000)).unwrap();
        write(&engine, row(&object("deleted"), 10, 100)).unwrap();
        compact_all(&engine);
        remove_in_the_next_segment(&engine, "deleted");
        let before = engine.stats();
        disk.refuse_next(call, ErrorKind::Other);
        now(engine.compact_once(10_000)).unwrap_err();
        assert!(compact_all(&engine) > 12_000, "{call:?}");
        let after = engine.stats();
        assert_eq!(after.records, before.records + 1, "{call:?}");
        assert_eq!(after.segments, before.segments - 1, "{call:?}");
        let durable = segments(&disk.copy_of_synced());
        assert_eq!(durable.len() as u64, after.segments, "{call:?}");
    }
}

/// Compaction must never delete a segment that holds a live record, even if the segment is damaged.
///
/// The test writes and removes rows, and kills the process so that recovery duplicates the last removals. It then flips one
/// random bit and compacts. Finally it repairs the damage, rebuilds the index, and checks every row.
#[test]
fn compaction_beside_rot_and_removals_written_again_takes_nothing_that_counts() {
    let mut rotten = 0;
    for seed in 0..300 {
        let mut random = Random::new(seed);
        let disk = SimulatedDisk::new(seed);
        let mut engine = create(&disk, options());
        let mut rows: BTreeMap<u64, Mutation> = BTreeMap::new();
        let mut time = 10;

        for _life in 0..3 {
            for _ in 0..40 {
                time += 1;
                let number = random.below(30);
                let len = usize::try_from(random.below(1_500)).unwrap();
                let new = row(&object(&format!("k{number}")), time, len);
                write(&engine, new.clone()).unwrap();
                rows.insert(number, new);
            }
            // Put all removals into the last commit before the process is killed.
            let mut commits = Vec::new();
            for number in 0..random.below(30) {
                if let Some(Mutation::Row { key, ballot, .. }) = rows.remove(&number) {
                    commits.push(engine.submit(Mutation::DropRow { key, ballot }));
                }
            }
            while engine.step() {}
            assert!(
                commits
                    .into_iter()
                    .all(|mut one| one.now().unwrap().is_ok())
            );
            drop(engine);
            disk.kill();
            engine = open(&disk, options()).0;
        }

        let names = segments(&disk);
        let name = &names[usize::try_from(random.below(names.len() as u64 - 1)).unwrap()];
        let written = disk.bytes(name).unwrap().len() as u64;
        let offset = 4_096 + random.below(written - 4_096);
        assert!(disk.flip_bit(name, offset, 3));
        while now(engine.compact_once(10_000)).unwrap().has_more {}
        let lost = now(engine.live_in(Vec::new())).unwrap();
        assert!(
            lost.is_empty(),
            "seed {seed}: {lost:?} went with its segment"
        );

        let found = scrub(&engine);
        rotten += found.rotten.len();
        for one in &found.rotten {
            mend(&engine, &rows, one);
        }
        leave(&engine, &found.bad_segments);
        engine.quiet();
        drop(engine);

        let (engine, _) = Engine::rebuild_index(shared(&disk), options()).unwrap();
        for number in 0..30 {
            let found = read_row(&engine, &object(&format!("k{number}")));
            let wanted = rows.get(&number).map(|row| match row {
                Mutation::Row { ballot, .. } => *ballot,
                _ => unreachable!("only rows are written"),
            });
            assert_eq!(
                found.map(|row| row.ballot),
                wanted,
                "seed {seed}: k{number}"
            );
        }
    }
    assert!(rotten > 10, "{rotten}");
}

#[test]
fn a_long_chunk_starts_on_a_page_and_reads_back_after_a_rebuild_of_the_index() {
    let (disk, len) = (SimulatedDisk::new(1), (2 << 20) + 512);
    let (engine, long) = (create(&disk, options()), chunk(chunk_id(1), 1, len));
    let Mutation::Chunk { data, .. } = long.clone() else {
        unreachable!();
    };
    write(&engine, long).unwrap();
    assert_eq!(find(&disk, &data[..32])[0].1 % 4096, 0);
    drop(engine);
    let (engine, _) = Engine::rebuild_index(shared(&disk), options()).unwrap();
    assert!(read_chunk(&engine, chunk_id(1)).unwrap() == data);
}

/// Each record gets its own segment, as on a full disk. Such a segment is mostly padding, but compaction must leave it alone,
/// because copying the record would only produce another such segment.
#[test]
fn padding_is_not_compacted_for_ever() {
    let options = EngineOptions {
        segment_bytes: 0,
        ..options()
    };
    let engine = create(&SimulatedDisk::new(1), options);
    for number in 0..20 {
        write(&engine, row(&object(&format!("k{number}")), 1, 0)).unwrap();
        compact_all(&engine);
    }
    assert_eq!(engine.stats().records, 20);
}

/// Compaction must come to an end on an idle disk.
///
/// With tiny steps, compaction copies each record in its own commit, and every commit is padded. So the new segments contain as
/// much padding as the old ones. Padding counts as garbage, but must not cause another round of copying.
#[test]
fn copies_are_not_copied_again_until_something_changes() {
    let engine = create(&SimulatedDisk::new(1), options());
    for number in 0..100 {
        write(&engine, row(&object(&format!("k{number}")), 1, 0)).unwrap();
    }
    assert!((0..200).any(|_| !now(engine.compact_once(1)).unwrap().has_more));
}

/// Fills `full_percent` of a disk's usable space (its capacity minus twice the reserve), overwrites at random, and deletes
/// everything. Returns the write amplification in tenths: 25 means 2.5 bytes logged for each byte overwritten.
fn cost_of_overwrites(full_percent: u64, overwrites: u64) -> u64 {
    const LEN: u16 = 32 << 10;
    let (disk, mut random) = (SimulatedDisk::new(1), Random::new(1));
    let options = EngineOptions {
        segment_bytes: 1 << 20,
        commit_bytes: 1 << 20,
        reserve_bytes: 4 << 20,
        index_folder: Some(shared(&SimulatedDisk::new(1))),
        ..options()
    };
    disk.set_capacity(Some(49 << 20));
    let engine = create(&disk, options);
    now(engine.upgrade_index(None)).unwrap();
    let (keys, bytes, mut time) = (
        (40 << 20) * full_percent / 100 / u64::from(LEN + 512),
        pattern(1, LEN.into()),
        0,
    );

    let mut put = |number: u64, len: u16| {
        time += 1;
        let mut new = row(&object(&format!("k{number}")), time, 0);
        if let Mutation::Row { body, .. } = &mut new {
            *body = bytes.slice(..usize::from(len));
        }
        write(&engine, new).unwrap();
        assert!(!engine.is_full());
        while now(engine.compact_once(1 << 20)).unwrap().has_more {}
        assert!(engine.free_bytes() > engine.reserve_bytes() * 3 / 2);
    };

    (0..keys).for_each(|number| put(number, LEN));
    (0..overwrites).for_each(|_| put(random.below(keys), LEN));
    let before = engine.stats().bytes_appended;
    (0..overwrites).for_each(|_| put(random.below(keys), LEN));
    let logged = engine.stats().bytes_appended - before;

    (0..keys).for_each(|number| put(number, 0));
    assert!(disk.used_bytes() < 3 << 20, "{:?}", engine.stats());
    logged * 10 / (overwrites * u64::from(LEN))
}

#[test]
fn compaction_waits_until_the_room_is_needed() {
    let tenths = cost_of_overwrites(85, 500);
    println!("{tenths} bytes logged for 10");
    assert!(tenths < 50);
}

#[test]
fn a_disk_that_is_95_percent_full_takes_overwrites_and_deletes() {
    let tenths = cost_of_overwrites(95, 150);
    assert!(tenths < 150, "{tenths}");
}

/// Twenty segments, each of which is three quarters garbage.
fn mostly_garbage(disk: &SimulatedDisk) -> Engine {
    let engine = create(disk, options());
    for number in 0..20 {
        write(&engine, chunk(chunk_id(number), 1, 4_000)).unwrap();
        write(
            &engine,
            row(&object("filler"), 10 + u64::from(number), 13_000),
        )
        .unwrap();
    }
    now(engine.checkpoint()).unwrap();
    engine
}

#[test]
fn segments_share_a_checkpoint_and_none_goes_before_it() {
    let disk = SimulatedDisk::new(1);
    let engine = mostly_garbage(&disk);
    let (before, mut freed) = (engine.stats().checkpoints, 0);
    for _ in 0..60 {
        freed += u64::from(now(engine.compact_once(10_000)).unwrap().bytes_freed > 0);
        let (copy, report) = open(&disk.copy_of_synced(), options());
        assert!(report.missing_segments.is_empty());
        assert!((0..20).all(|it| read_chunk(&copy, chunk_id(it)) == Some(pattern(1, 4_000))));
    }
    let checkpoints = engine.stats().checkpoints - before;
    assert!(freed >= 18 && checkpoints <= 5, "{freed}, {checkpoints}");
}

#[test]
fn a_disk_with_little_room_frees_each_segment_at_once() {
    let disk = SimulatedDisk::new(1);
    let engine = mostly_garbage(&disk);
    disk.set_capacity(Some(disk.used_bytes() + 150_000));
    assert!(now(engine.compact_once(10_000)).unwrap().bytes_freed > 0);
}

#[test]
fn garbage_that_waits_goes_once_room_is_wanted() {
    let disk = SimulatedDisk::new(1);
    let options = EngineOptions {
        segment_bytes: 1 << 20,
        ..options()
    };
    let engine = create(&disk, options);
    for number in 0..20 {
        write(&engine, chunk(chunk_id(number), 1, 700_000)).unwrap();
        write(&engine, chunk(chunk_id(99), 1, 300_000)).unwrap();
    }
    compact_all(&engine);
    disk.set_capacity(Some(disk.used_bytes() + (3 << 20)));
    assert_eq!(compact_all(&engine), 0);
    engine.want_room();
    compact_all(&engine);
    assert!(engine.free_bytes_now() > 5 << 20, "{:?}", engine.stats());
}
