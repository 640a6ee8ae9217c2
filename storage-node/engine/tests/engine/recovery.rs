//! Tests of recovery: which torn writes it cuts off, which damage it reports, and when it gives up a disk.
use crate::holes::{flip, header_of};
use crate::reclaim::compact_all;
use crate::support::*;
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::{CorruptContent, Engine, EngineError, EngineOptions, Mutation};
use ringfort_ring::id::PartitionId;
use std::sync::Arc;

fn is_lost(result: Result<impl Sized, EngineError>) -> bool {
    matches!(result, Err(EngineError::Corrupt { .. }))
}

/// Returns a disk with a row, a chunk and another row, each in its own commit. Its engine has stopped without recording the last
/// synced position.
fn written() -> SimulatedDisk {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    write(&engine, row(&object("a"), 10, 3000)).unwrap();
    write(&engine, chunk(chunk_id(1), 20, 3000)).unwrap();
    write(&engine, row(&object("b"), 30, 3000)).unwrap();
    disk
}

/// Flips a bit in the middle of these bytes.
fn rot(disk: &SimulatedDisk, bytes: &[u8]) {
    let found = find(disk, bytes);
    assert!(!found.is_empty(), "the bytes are on the disk");
    // Damage every occurrence of the bytes. Recovery may have copied the record, and an intact copy would hide the damage.
    for (name, at) in found {
        assert!(disk.flip_bit(&name, at + bytes.len() as u64 / 2, 3));
    }
}

#[test]
fn a_bad_tail_above_the_known_synced_position_is_cut() {
    let disk = written();
    rot(&disk, &pattern(31, 3000));
    let (engine, report) = open(&disk, options());
    assert!(report.rot.is_empty() && report.records_moved == 0);
    assert!(read_row(&engine, &object("a")).is_some());
    assert!(read_row(&engine, &object("b")).is_none());
}

/// Returns a disk with `rows` synced rows after its last checkpoint, and options under which ten rows make a checkpoint due.
fn long_log(rows: u64) -> (SimulatedDisk, EngineOptions) {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    now(engine.checkpoint()).unwrap();
    for number in 1..=rows {
        write(
            &engine,
            row(&object(&format!("k{number}")), 10 * number, 300),
        )
        .unwrap();
    }
    engine.quiet();
    let options = EngineOptions {
        checkpoint_rows: 10,
        ..options()
    };
    (disk, options)
}

#[test]
fn a_start_waits_for_a_checkpoint_only_if_memory_runs_short() {
    for (rows, at_start) in [(35, 0), (55, 1)] {
        let (disk, options) = long_log(rows);
        let (engine, _) = open(&disk, options);
        assert_eq!(engine.stats().checkpoints, at_start);
        engine.step();
        assert_eq!(engine.stats().checkpoints, at_start + 1);
    }
}

/// Recovery must record any damage before it writes a checkpoint. This test's log is long enough to make a checkpoint due
/// earlier.
///
/// Recovery must not wait for that checkpoint either. The checkpoint thread is not running yet, so the start would hang.
#[test]
fn damage_is_recorded_before_any_checkpoint_however_long_the_log_is() {
    let (disk, options) = long_log(55);
    rot(&disk, &pattern(31, 300));
    let (engine, report) = open(&disk, options);
    assert!(matches!(report.rot[0].held, CorruptContent::Row { .. }));
    assert_eq!(engine.stats().checkpoints, 0);

    // A hole makes recovery append records. The only checkpoint follows them.
    let (disk, options) = long_log(55);
    flip(&disk, &header_of(&disk, "k3"));
    let (engine, report) = open(&disk, options);
    assert_eq!((report.holes.len(), engine.stats().checkpoints), (1, 1));
}

#[test]
fn the_same_bytes_below_it_are_rot_and_cost_only_their_row() {
    let disk = written();
    let (engine, _) = open(&disk, options());
    engine.quiet();
    drop(engine);

    rot(&disk, &pattern(31, 3000));
    let (engine, report) = open(&disk, options());
    assert!(report.lost_partitions.is_empty());
    assert!(
        report
            .rot
            .iter()
            .any(|rot| matches!(&rot.held, CorruptContent::Row { key, .. } if *key == object("b")))
    );
    assert!(read_row(&engine, &object("a")).is_some());

    // The row stays lost across checkpoints and restarts, until it is written again.
    now(engine.checkpoint()).unwrap();
    drop(engine);
    let (engine, _) = open(&disk, options());
    let lost = read_row(&engine, &object("b")).unwrap();
    assert_eq!((lost.ballot, lost.state.len()), (ballot(30), 0));
    write(&engine, row(&object("b"), 50, 10)).unwrap();
    assert_eq!(
        read_row(&engine, &object("b")).unwrap().state,
        pattern(50, 40)
    );
}

#[test]
fn a_rotten_record_before_a_later_commit_is_rot_without_any_anchor() {
    let disk = written();
    rot(&disk, &pattern(20, 3000));
    let (engine, report) = open(&disk, options());
    assert_eq!(report.lost_chunks, [chunk_id(1)]);
    assert!(report.lost_partitions.is_empty());
    assert!(read_chunk(&engine, chunk_id(1)).is_none());
    // Writing the chunk again, as repair would, makes it readable.
    write(&engine, chunk(chunk_id(1), 20, 3000)).unwrap();
    assert_eq!(read_chunk(&engine, chunk_id(1)).unwrap(), pattern(20, 3000));
}

#[test]
fn a_rotten_superseded_row_means_nothing() {
    let disk = written();
    let (engine, _) = open(&disk, options());
    write(&engine, row(&object("a"), 40, 10)).unwrap();
    write(&engine, Mutation::DeleteChunk { id: chunk_id(1) }).unwrap();
    engine.quiet();
    drop(engine);
    for (tag, len) in [(11, 3000), (20, 3000)] {
        rot(&disk, &pattern(tag, len));
    }
    let (_, report) = open(&disk, options());
    assert_eq!(report.rot.len(), 2);
    assert!(
        report
            .rot
            .iter()
            .all(|rot| rot.held == CorruptContent::Superseded)
    );
    assert!(report.lost_partitions.is_empty() && report.lost_chunks.is_empty());
}

#[test]
fn one_bad_anchor_slot_is_reported_and_two_end_the_disk() {
    let disk = written();
    assert!(disk.flip_bit("anchor", 30, 1));
    let (engine, report) = open(&disk, options());
    assert!(report.is_anchor_slot_bad);
    drop(engine);
    let disk = written();
    assert!(disk.flip_bit("anchor", 30, 1) && disk.flip_bit("anchor", 4096 + 30, 1));
    assert!(is_lost(Engine::open(shared(&disk), options())));
    assert!(Engine::exists(&disk).unwrap());
    let again = Engine::create(
        shared(&disk),
        DISK_ID,
        ringfort_ring::id::ClusterId([2; 16]),
        options(),
    );
    assert!(
        matches!(again, Err(EngineError::Io { .. })),
        "a lost disk was made anew"
    );
}

#[test]
fn rot_in_the_last_commit_is_no_tear_with_either_anchor_slot() {
    for slot in [0, 4096] {
        let disk = SimulatedDisk::new(1);
        let engine = create(&disk, options());
        write(&engine, row(&object("a"), 10, 3000)).unwrap();
        engine.quiet();
        write(&engine, row(&object("a"), 30, 3000)).unwrap();
        engine.quiet();
        drop(engine);
        disk.crash();

        rot(&disk, &pattern(31, 3000));
        assert!(disk.flip_bit("anchor", slot + 30, 1));
        let (engine, _) = open(&disk, options());
        let lost = read_row(&engine, &object("a")).unwrap();
        assert_eq!((lost.ballot, lost.state.len()), (ballot(30), 0), "{slot}");
    }
}

/// A disk must open even if its index is lost and one of the anchor file's two slots is damaged.
///
/// Recovery then learns from the remaining slot how far the log was synced. So neither slot may point into a deleted segment.
///
/// To provoke that, the test fills the segment that the start has recorded with garbage, and compacts it before the disk is idle.
#[test]
fn a_bad_anchor_slot_and_a_lost_index_cost_nothing_after_compaction() {
    for slot in [0, 4096] {
        let disk = written();
        let (engine, _) = open(&disk, options());
        for time in 40..60 {
            write(&engine, row(&object("a"), time, 3000)).unwrap();
        }
        let before = engine.stats().segments;
        compact_all(&engine);
        assert!(engine.stats().segments < before);
        drop(engine);
        disk.crash();
        assert!(disk.flip_bit("anchor", slot + 30, 1));
        disk.remove("index.redb").unwrap();
        let (engine, report) = open(&disk, options());
        assert!(report.is_anchor_slot_bad && report.lost_partitions.is_empty());
        assert!(read_row(&engine, &object("b")).is_some());
    }
}

/// Sequence numbers must not go backwards after a rebuild of the index.
///
/// Suppose that compaction deletes the records with the highest numbers, and a rebuild then continues from a lower number. A new
/// removal would look obsolete, so compaction would drop it. The next rebuild would bring the removed row back.
#[test]
fn a_row_removed_after_a_rebuild_stays_removed() {
    let disk = SimulatedDisk::new(1);
    let remove = |engine: &Engine, name: &str| {
        let (key, ballot) = (object(name), ballot(10));
        write(engine, Mutation::DropRow { key, ballot }).unwrap();
    };
    let stop = |engine: Engine| engine.quiet();
    let compact = || {
        let (engine, _) = open(&disk, options());
        compact_all(&engine);
        stop(engine);
    };
    let rebuild = || Engine::rebuild_index(shared(&disk), options()).unwrap().0;

    let engine = create(&disk, options());
    // Delete the empty first segment now. Below, compaction must drop the removal of "junk", because that record has the highest
    // sequence number. Compaction would keep the removal if this older segment still existed.
    compact_all(&engine);
    for (name, len) in [("stay", 4000), ("gone", 100), ("junk", 8000)] {
        write(&engine, row(&object(name), 10, len)).unwrap();
    }
    remove(&engine, "junk");
    stop(engine);
    compact();
    let engine = rebuild();
    remove(&engine, "gone");
    stop(engine);
    compact();

    let engine = rebuild();
    assert!(read_row(&engine, &object("stay")).is_some());
    assert!(read_row(&engine, &object("gone")).is_none());
}

/// Returns a disk whose first segment file is missing. That segment recorded that the disk had joined two partitions. The disk's
/// rows are spread over several segments.
fn without_its_first_segment() -> SimulatedDisk {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    for partition in [5, 6] {
        let partition = PartitionId(partition);
        let epoch = ringfort_ring::id::Epoch(2);
        write(&engine, Mutation::Joined { partition, epoch }).unwrap();
    }
    for number in 0..12 {
        let key = object(&format!("k{number}"));
        write(&engine, row(&key, 10 + number * 2, 6000)).unwrap();
    }
    now(engine.checkpoint()).unwrap();
    drop(engine);
    let (name, _) = find(&disk, &pattern(11, 6000)).remove(0);
    disk.remove(&name).unwrap();
    disk
}

/// A disk that has lost a row with a missing segment must stop voting in the row's partition.
///
/// To record the loss, the disk needs the epoch at which it joined the partition. In this test, the log record of that epoch is
/// in the missing segment too.
#[test]
fn a_partition_that_lost_a_row_with_its_segment_is_lost_as_what_it_was() {
    let disk = without_its_first_segment();
    let (engine, report) = open(&disk, options());
    assert_eq!(report.missing_segments.len(), 1);
    assert!(engine.partition(PartitionId(5)).is_lost());
    assert!(!engine.partition(PartitionId(6)).is_lost());
    now(engine.checkpoint()).unwrap();
    drop(engine);
    let (engine, report) = open(&disk, options());
    assert!(engine.partition(PartitionId(5)).is_lost());
    assert!(report.missing_segments.is_empty(), "told once");
    // The index still points into the missing segment. A read must return rather than wait for the file.
    assert!(read_row(&engine, &object("k0")).is_some());
}

/// If a segment is missing when the index is rebuilt, the disk must stop voting in all partitions. The segment may have held
/// removal records for any partition, so deleted data could come back anywhere.
///
/// A gap in the segment numbers does not reveal the loss, because compaction leaves such gaps too.
#[test]
fn an_index_built_anew_without_a_segment_ends_what_the_disk_was_everywhere() {
    let disk = without_its_first_segment();
    disk.create("index-doubt", 0).unwrap();
    let (engine, report) = open(&disk, crate::holes::in_layout(2));
    assert_eq!(report.missing_segments.len(), 1);
    let both = [PartitionId(5), PartitionId(6)];
    assert!(crate::holes::have_ended(&engine, 2));
    assert!(both.iter().all(|one| engine.partition(*one).is_lost()));
    drop(engine);
    // The missing segment is reported only once, but the partitions stay lost until the disk joins them again.
    let (engine, report) = Engine::rebuild_index(shared(&disk), options()).unwrap();
    assert!(report.missing_segments.is_empty());
    assert!(both.iter().all(|one| engine.partition(*one).is_lost()));
}

#[test]
fn a_missing_segment_is_named_by_the_index() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    for number in 0..12 {
        write(
            &engine,
            row(&object(&format!("k{number}")), 10 + number * 2, 6000),
        )
        .unwrap();
    }
    now(engine.checkpoint()).unwrap();
    drop(engine);
    let (name, _) = find(&disk, &pattern(11, 6000)).remove(0);
    disk.remove(&name).unwrap();
    let (engine, report) = open(&disk, options());
    assert_eq!(report.lost_partitions, [PartitionId(5)].into());
    assert!(!report.rot.is_empty());
    let lost = read_row(&engine, &object("k0")).unwrap();
    assert!(is_lost(now(engine.body(&lost))), "a lost body was served");
    let kept = read_row(&engine, &object("k11")).unwrap();
    assert_eq!(now(engine.body(&kept)).unwrap(), pattern(33, 6000));
}

/// When a segment is missing, its chunks must be taken out of the checksums that replicas compare. Otherwise this replica would
/// differ from the others forever, and the next scrub would find the index wrong and close the disk.
#[test]
fn the_chunks_of_a_missing_segment_are_in_no_sum() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    for number in 0..12 {
        let data = chunk(chunk_id(number), u64::from(number), 6000);
        write(&engine, data).unwrap();
    }
    now(engine.checkpoint()).unwrap();
    drop(engine);
    let (name, _) = find(&disk, &pattern(0, 6000)).remove(0);
    disk.remove(&name).unwrap();
    let (engine, report) = open(&disk, options());
    assert!(!report.lost_chunks.is_empty());
    let left = 12 - u64::try_from(report.lost_chunks.len()).unwrap();
    assert_eq!(engine.stats().chunks, left);
    assert_eq!(engine.wrong_digests(100).unwrap(), []);
    now(engine.checkpoint()).unwrap();
    assert_eq!(now(engine.walk_index(None)).unwrap(), None);
}

#[test]
fn without_a_layout_a_disk_waits_for_its_newest_segment() {
    let disk = written();
    let name = segments(&disk).pop().unwrap();
    disk.remove(&name).unwrap();
    assert!(is_lost(Engine::open(shared(&disk), options())));
}

#[test]
fn a_damaged_index_is_built_anew() {
    let disk = SimulatedDisk::new(3);
    let engine = create(&disk, options());
    for number in 0..40 {
        write(
            &engine,
            row(&object(&format!("k{number}")), 10 + number, 100),
        )
        .unwrap();
    }
    now(engine.checkpoint()).unwrap();
    drop(engine);

    let len = disk.bytes("index.redb").unwrap().len() as u64;
    let mut rebuilt = 0;
    for at in (0..len).step_by(997) {
        let copy = disk.copy_of_synced();
        assert!(copy.flip_bit("index.redb", at, 5));
        let (engine, report) = open(&copy, options());
        rebuilt += u32::from(report.index_rebuilt.is_some());
        let missing = (0..40)
            .filter(|number| !matches!(engine.row(&object(&format!("k{number}"))), Ok(Some(_))));
        if missing.count() > 0 {
            // The start did not notice the damage, but a read did. That must be reported, and the next start must rebuild the
            // index.
            assert!(engine.stats().index_doubt.is_some());
            drop(engine);
            let (engine, report) = open(&copy, options());
            assert!(report.index_rebuilt.is_some());
            rebuilt += 1;
            assert!(
                (0..40).all(|number| read_row(&engine, &object(&format!("k{number}"))).is_some())
            );
        }
    }
    assert!(rebuilt > 0);
}

#[test]
fn a_body_that_rots_later_is_not_served() {
    let disk = SimulatedDisk::new(4);
    let engine = create(&disk, options());
    write(&engine, row(&object("a"), 10, 500)).unwrap();
    write(&engine, chunk(chunk_id(1), 20, 150_000)).unwrap();

    rot(&disk, &pattern(11, 500));
    let stored = read_row(&engine, &object("a")).unwrap();
    assert!(is_lost(now(engine.body(&stored))));

    let (name, at) = find(&disk, &pattern(20, 150_000)).remove(0);
    assert!(disk.flip_bit(&name, at + 70_000, 1));
    // Each 64 KiB frame of a chunk has its own checksum. Only the second frame is damaged, so the others can still be read.
    assert!(is_lost(now(engine.chunk(chunk_id(1), 65_000..66_000))));
    let good = now(engine.chunk(chunk_id(1), 131_072..140_000))
        .unwrap()
        .unwrap();
    assert_eq!(good, pattern(20, 150_000)[131_072..140_000]);

    // Writing the chunk again repairs it, because the newer copy wins.
    write(&engine, chunk(chunk_id(1), 20, 150_000)).unwrap();
    assert_eq!(
        read_chunk(&engine, chunk_id(1)).unwrap(),
        pattern(20, 150_000)
    );

    // A sector that the disk refuses to read is rot too.
    let (name, at) = find(&disk, &pattern(20, 150_000)).pop().unwrap();
    disk.fail_reads(&name, at..at + 512);
    assert!(is_lost(now(engine.chunk(chunk_id(1), 0..10))));
}

/// Returns a stopped disk on which compaction has left gaps in the segment numbers.
///
/// The oldest segment still holds two rows and a chunk that were all removed later. One of the two rows was then written again
/// with a lower ballot.
fn compacted() -> SimulatedDisk {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    let put = |mutation: Mutation| write(&engine, mutation).unwrap();
    put(row(&object("again"), 50, 100));
    put(row(&object("gone"), 50, 100));
    put(chunk(chunk_id(9), 9, 100));
    for number in 0..4_u8 {
        put(chunk(chunk_id(number), u64::from(number), 4500));
    }
    for time in 1000..1010 {
        put(row(&object("filler"), time, 4000));
    }

    for name in ["again", "gone"] {
        let (key, ballot) = (object(name), ballot(50));
        put(Mutation::DropRow { key, ballot });
    }
    put(Mutation::DeleteChunk { id: chunk_id(9) });
    put(row(&object("again"), 40, 100));
    for time in 1010..1025 {
        put(row(&object("filler"), time, 4000));
    }

    now(engine.checkpoint()).unwrap();
    let before = segments(&disk);
    compact_all(&engine);
    now(engine.checkpoint()).unwrap();
    engine.quiet();
    drop(engine);
    disk.crash();

    let after = segments(&disk);
    let (oldest, _) = find(&disk, &pattern(9, 100)).remove(0);
    let has_gap = before.iter().any(|it| *it > oldest && !after.contains(it));
    assert!(has_gap, "{before:?} became {after:?}");
    disk
}

/// Returns options that make checkpoints frequent.
///
/// The disk from [`compacted`] has gaps in its segment numbers. With these options, a rebuild writes a checkpoint before it
/// reaches the first gap.
fn early_checkpoints() -> EngineOptions {
    EngineOptions {
        checkpoint_rows: 6,
        ..options()
    }
}

/// Opens the disk in the ordinary way, and checks that it holds what [`compacted`] left, and nothing else.
fn check_compacted(disk: &SimulatedDisk, case: &str) {
    let opened = Engine::open(shared(disk), options());
    let (engine, report) = opened.unwrap_or_else(|error| panic!("{case}: {error:?}"));
    assert!(report.lost_partitions.is_empty(), "{case}");
    assert!(report.missing_segments.is_empty(), "{case}");
    assert!(read_row(&engine, &object("gone")).is_none(), "{case}");
    for (name, time, len) in [("again", 40, 100), ("filler", 1024, 4000)] {
        let stored = read_row(&engine, &object(name)).expect(case);
        assert_eq!(stored.ballot, ballot(time), "{case}");
        assert_eq!(stored.state, pattern(time, 40), "{case}");
        let body = now(engine.body(&stored)).unwrap();
        assert_eq!(body, pattern(time + 1, len), "{case}");
    }
    assert_eq!(engine.scan_chunks(None, 100).unwrap().len(), 4, "{case}");
    for number in 0..4_u8 {
        let expected = Some(pattern(u64::from(number), 4500));
        assert_eq!(read_chunk(&engine, chunk_id(number)), expected, "{case}");
    }
}

/// An index rebuild that is interrupted leaves a checkpoint in the middle of the log. Compaction had deleted some of the segments
/// after that point, and the next start must not report those as missing.
#[test]
fn a_power_loss_at_any_step_of_a_rebuild_costs_nothing() {
    interrupt_at_every_step(&compacted(), Engine::rebuild_index);
}

/// With no index to protect, a start builds the new one under its final name.
#[test]
fn a_power_loss_while_a_lost_index_is_rebuilt_costs_nothing() {
    let disk = compacted();
    disk.remove("index.redb").unwrap();
    disk.sync_directory().unwrap();
    interrupt_at_every_step(&disk, Engine::open);
}

fn interrupt_at_every_step<T>(
    original: &SimulatedDisk,
    rebuild: impl Fn(Arc<dyn Disk>, EngineOptions) -> Result<T, EngineError>,
) {
    for after in 1..5_000 {
        let disk = original.copy_of_synced();
        disk.crash_after(after);
        let rebuilt = rebuild(shared(&disk), early_checkpoints());
        let is_over = !disk.is_down();
        assert!(rebuilt.is_ok() || !is_over, "step {after}");
        drop(rebuilt);
        disk.crash();
        check_compacted(&disk, &format!("power loss at step {after}"));
        if is_over {
            assert!(after > 10, "{after}");
            return;
        }
    }
    panic!("it never ends");
}

#[test]
fn a_rebuild_that_runs_out_of_space_costs_nothing() {
    const STEPS: u64 = 12;
    let original = compacted();
    let index_bytes = original.bytes("index.redb").unwrap().len() as u64;
    let log_bytes = original.used_bytes() - index_bytes;
    let mut failed = 0;
    for step in 0..=STEPS {
        let disk = original.copy_of_synced();
        let room = 3 * index_bytes * step / STEPS;
        disk.set_capacity(Some(log_bytes + room));
        failed += u32::from(Engine::rebuild_index(shared(&disk), early_checkpoints()).is_err());
        disk.kill();
        disk.set_capacity(None);
        check_compacted(&disk, &format!("{room} bytes for the index"));
    }
    assert!(failed > 0);
}
