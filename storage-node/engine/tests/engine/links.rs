//! Tests of links: chunks that share the stored bytes of another chunk, their source.
//!
//! A link must stay readable after its source is deleted, and must be charged as much space as a full copy. The engine must
//! refuse to link to bytes that it knows to be damaged.

use crate::reclaim::compact_all;
use crate::scrub::{scrub, whole_chunk};
use crate::support::*;
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::testing::{link, miscounted_segments};
use ringfort_engine::{Engine, EngineError, EngineOptions, Mutation};
use ringfort_ring::id::PartitionId;
use ringfort_wire::message::LinkObstacle;

const LEN: usize = 3_000;
/// The first two segments that hold anything.
const FIRST: u64 = 2;
const SECOND: u64 = 3;

/// A new disk, without the empty segment that it is created with.
fn new_engine(disk: &SimulatedDisk) -> Engine {
    let engine = create(disk, options());
    compact_all(&engine);
    engine
}

/// Returns chunk 1, which the tests link to.
fn source() -> Mutation {
    whole_chunk(chunk_id(1), 1, LEN)
}

fn link_as(engine: &Engine, number: u8) -> Result<(), EngineError> {
    write(engine, link(chunk_id(number), &source()))
}

fn delete(engine: &Engine, number: u8) {
    let id = chunk_id(number);
    write(engine, Mutation::DeleteChunk { id }).unwrap();
}

/// Fills the current segment with garbage until the writer begins the next one.
fn roll(engine: &Engine) {
    let segment = engine.newest_segment();
    while engine.newest_segment() == segment {
        write(engine, chunk(chunk_id(99), 99, 2_000)).unwrap();
        delete(engine, 99);
    }
}

/// Returns an engine whose first segment holds chunk 1. Its second segment holds chunks 2 and 3, which are links to the bytes of
/// chunk 1. The writer has moved on from both segments.
fn linked(disk: &SimulatedDisk) -> Engine {
    let engine = new_engine(disk);
    write(&engine, source()).unwrap();
    roll(&engine);
    link_as(&engine, 2).unwrap();
    link_as(&engine, 3).unwrap();
    roll(&engine);
    engine.quiet();
    engine
}

#[track_caller]
fn assert_holds(engine: &Engine, numbers: &[u8]) {
    let held = engine.scan_chunks(None, 100).unwrap();
    assert_eq!(Vec::from_iter(held.iter().map(|it| it.0.0[0])), numbers);
    for (id, _) in held {
        assert_eq!(read_chunk(engine, id).unwrap(), pattern(1, LEN));
    }
    assert_eq!(miscounted_segments(engine), [0; 0]);
}

fn rebuilt(disk: &SimulatedDisk) -> Engine {
    let copy = disk.copy_of_synced();
    Engine::rebuild_index(shared(&copy), options()).unwrap().0
}

fn damage_source(disk: &SimulatedDisk) {
    let (file, at) = find(disk, &pattern(1, LEN)).remove(0);
    assert!(disk.flip_bit(&file, at + 100, 0));
}

#[test]
fn a_link_survives_its_source_and_its_segment() {
    for is_checkpointed in [false, true] {
        let disk = SimulatedDisk::new(1);
        let engine = linked(&disk);
        if is_checkpointed {
            now(engine.checkpoint()).unwrap();
        }
        let before = engine.stats().bytes_appended;
        let of_link = link(chunk_id(4), &whole_chunk(chunk_id(3), 1, LEN));
        write(&engine, of_link).unwrap();
        assert!(engine.stats().bytes_appended - before <= 256);
        delete(&engine, 1);
        delete(&engine, 3);
        assert_holds(&rebuilt(&disk), &[2, 4]);
        // Compact in the smallest possible steps.
        while now(engine.compact_once(1)).unwrap().has_more {}
        assert_eq!(engine.segments_left(&[FIRST, SECOND]), 0);
        assert_holds(&engine, &[2, 4]);
        assert_holds(&rebuilt(&disk), &[2, 4]);
        now(engine.checkpoint()).unwrap();
        assert_eq!(now(engine.walk_index(None)), Ok(None));
    }
}

#[test]
fn a_link_outlives_the_segment_of_its_own_record() {
    let disk = SimulatedDisk::new(1);
    let engine = new_engine(&disk);
    write(&engine, source()).unwrap();
    // This large live chunk keeps the first segment from being compacted.
    write(&engine, chunk(chunk_id(9), 9, 14_000)).unwrap();
    roll(&engine);
    link_as(&engine, 2).unwrap();
    roll(&engine);
    compact_all(&engine);
    assert_eq!(
        [FIRST, SECOND].map(|it| engine.segments_left(&[it])),
        [1, 0]
    );
    delete(&engine, 9);
    assert_holds(&rebuilt(&disk), &[1, 2]);
    assert_eq!(find(&disk, &pattern(1, LEN)).len(), 1);
}

#[test]
fn only_an_indexed_chunk_of_that_partition_and_digest_is_linked() {
    let engine = new_engine(&SimulatedDisk::new(1));
    let refused = |obstacle| Err(EngineError::NotLinked(obstacle));
    let mut stored = engine.submit(source());
    assert_eq!(link_as(&engine, 2), refused(LinkObstacle::Missing));
    assert_eq!(stored.now(), Some(Ok(())));
    let other_bytes = link(chunk_id(2), &whole_chunk(chunk_id(1), 2, LEN));
    let mut elsewhere = link(chunk_id(2), &source());
    if let Mutation::Link { partition, .. } = &mut elsewhere {
        *partition = PartitionId(7);
    }
    for wrong in [other_bytes, elsewhere] {
        assert_eq!(write(&engine, wrong), refused(LinkObstacle::Different));
    }
    assert_holds(&engine, &[1]);
}

#[test]
fn a_removal_right_behind_a_link_removes_it() {
    let engine = new_engine(&SimulatedDisk::new(1));
    write(&engine, source()).unwrap();
    let mut made = engine.submit(link(chunk_id(2), &source()));
    delete(&engine, 2);
    assert_eq!(made.now(), Some(Ok(())));
    assert_holds(&engine, &[1]);
}

#[test]
fn nothing_links_into_a_segment_that_is_being_compacted() {
    let engine = new_engine(&SimulatedDisk::new(1));
    write(&engine, source()).unwrap();
    roll(&engine);
    assert!(now(engine.compact_once(0)).unwrap().has_more);
    let refused = EngineError::NotLinked(LinkObstacle::Compacting);
    assert_eq!(link_as(&engine, 2), Err(refused));
    compact_all(&engine);
    link_as(&engine, 2).unwrap();
    assert_holds(&engine, &[1, 2]);
}

#[test]
fn a_link_to_a_missing_segment_is_absent() {
    for has_index in [true, false] {
        let disk = SimulatedDisk::new(1);
        now(linked(&disk).checkpoint()).unwrap();
        disk.remove(&segments(&disk)[0]).unwrap();
        if !has_index {
            disk.remove("index.redb").unwrap();
        }
        let (engine, report) = open(&disk, options());
        assert_eq!(report.lost_chunks.len(), if has_index { 3 } else { 0 });
        assert_holds(&engine, &[]);
    }
}

#[test]
fn the_index_replaces_the_lost_record_of_a_link() {
    let disk = SimulatedDisk::new(1);
    now(linked(&disk).checkpoint()).unwrap();
    disk.remove(&segments(&disk)[1]).unwrap();
    let (engine, report) = open(&disk, options());
    assert!(report.lost_chunks.is_empty());
    now(engine.checkpoint()).unwrap();
    for number in [2, 3] {
        let read = read_chunk(&rebuilt(&disk), chunk_id(number));
        assert_eq!(read.unwrap(), pattern(1, LEN));
    }
}

#[test]
fn a_scrub_rewrites_the_damaged_record_of_a_link() {
    let disk = SimulatedDisk::new(1);
    let engine = linked(&disk);
    let (file, at) = find(&disk, &chunk_id(3).0).remove(0);
    assert!(disk.flip_bit(&file, at, 0));
    let found = scrub(&engine);
    assert_eq!(found.chunks(), [chunk_id(3)]);
    let mut rewritten = engine.restate(&found.rotten[0]).unwrap().unwrap();
    while engine.step() {}
    assert_eq!(rewritten.now(), Some(Ok(())));
    assert_eq!(engine.still_counts(&found.rotten[0]), Ok(false));
    now(engine.leave_segments(&found.bad_segments)).unwrap();
    compact_all(&engine);
    assert_holds(&rebuilt(&disk), &[1, 2, 3]);
}

#[test]
fn a_scrub_finds_every_id_of_damaged_bytes_and_none_is_linked_again() {
    let disk = SimulatedDisk::new(1);
    let engine = linked(&disk);
    damage_source(&disk);
    assert_eq!(scrub(&engine).chunks(), [2, 3, 1].map(chunk_id));
    let refused = EngineError::NotLinked(LinkObstacle::Damaged);
    assert_eq!(link_as(&engine, 4), Err(refused));
    delete(&engine, 1);
    assert_eq!(scrub(&engine).chunks(), [2, 3].map(chunk_id));
}

#[test]
fn damaged_bytes_keep_their_segment_until_their_links_are_repaired() {
    let disk = SimulatedDisk::new(1);
    let engine = linked(&disk);
    delete(&engine, 1);
    engine.quiet();
    damage_source(&disk);
    let copy = disk.copy_of_synced();
    let (_, report) = Engine::rebuild_index(shared(&copy), options()).unwrap();
    assert_eq!(report.lost_chunks, [2, 3].map(chunk_id));
    let steps = (0..10).map(|_| now(engine.compact_once(10_000)).unwrap());
    assert_eq!(steps.map(|step| step.rot.len()).sum::<usize>(), 2);
    assert_eq!(engine.segments_left(&[FIRST]), 1);
    for number in [2, 3] {
        write(&engine, whole_chunk(chunk_id(number), 1, LEN)).unwrap();
    }
    now(engine.leave_segments(&[FIRST])).unwrap();
    compact_all(&engine);
    assert_eq!(engine.segments_left(&[FIRST]), 0);
    assert_holds(&rebuilt(&disk), &[2, 3]);
}

#[test]
fn a_copy_of_the_index_has_the_links() {
    let disk = SimulatedDisk::new(1);
    let engine = linked(&disk);
    now(engine.checkpoint()).unwrap();
    now(engine.renew_index(None)).unwrap();
    assert_eq!(now(engine.walk_index(None)), Ok(None));
    compact_all(&engine);
    assert_holds(&engine, &[1, 2, 3]);
}

/// A disk must accept no more links than it could store as full copies.
///
/// A link is a chunk that shares another chunk's bytes. It becomes a full copy when it is compacted or transferred to another
/// disk.
#[test]
fn a_disk_full_of_links_can_be_written_out_and_all_its_space_returns() {
    const BYTES: u64 = 100_000;
    let options = EngineOptions {
        reserve_bytes: 8 * BYTES,
        ..options()
    };
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options.clone());
    let source = chunk(chunk_id(1), 1, 100_000);
    write(&engine, source.clone()).unwrap();
    now(engine.checkpoint()).unwrap();
    disk.set_capacity(Some(disk.used_bytes() + 28 * BYTES));
    let free = engine.free_bytes_now();
    // Submit all links at once, so that they share commits.
    let commits = Vec::from_iter((2..60).map(|it| engine.submit(link(chunk_id(it), &source))));
    while engine.step() {}
    let outcomes = Vec::from_iter(commits.into_iter().map(|mut it| it.now().unwrap()));
    let links = outcomes.iter().filter(|it| it.is_ok()).count() as u64;
    assert!((19..=20).contains(&links), "{links}");
    assert_eq!(outcomes.last(), Some(&Err(EngineError::Full)));
    assert!(engine.is_full());
    assert!(engine.stats().live_bytes > (links + 1) * BYTES);
    assert!(engine.stats().free_bytes < free - (links - 1) * BYTES);
    let copy = disk.copy_of_synced();
    let (restarted, _) = open(&copy, options);
    let claimed = copy.free_bytes().unwrap() - restarted.free_bytes_now();
    assert!(claimed > (links - 1) * BYTES, "{claimed}");

    delete(&engine, 1);
    let all = Vec::from_iter(1..engine.newest_segment());
    now(engine.leave_segments(&all)).unwrap();
    compact_all(&engine);
    assert_eq!(engine.segments_left(&all), 0);
    assert_eq!(engine.stats().chunks, links);
    for number in 2..60 {
        delete(&engine, number);
    }
    compact_all(&engine);
    assert!(engine.stats().live_bytes < 5_000);
    assert!(engine.stats().garbage_bytes < 2 * BYTES);
    assert_eq!(engine.free_bytes_now(), disk.free_bytes().unwrap());
    assert!(!engine.is_full());
}
