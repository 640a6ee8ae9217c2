//! Tests restoring backups that contain damaged records.
//!
//! A scrub repairs a damaged chunk by writing a new record. The damaged record stays in the log, so later backups include it.
//! Restoring such a backup must succeed, and give the contents that the disk had when the backup began.
//!
//! The restore must be refused if a damaged record is still needed.

use super::*;
use crate::Mutation;
use crate::salvage::{LogItem, LogReader};
use crate::segment::location::Location;
use crate::types::CorruptContent;
use Step::*;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_types::id::ChunkId;

/// One event in the history of a disk that holds one row and a few chunks.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// Writes the row with this ballot.
    Row(u64),
    /// Removes the row, which has this ballot.
    DropRow(u64),
    Chunk(u8),
    /// `Link(a, b)` stores chunk `a` as a link that shares the bytes of chunk `b`.
    Link(u8, u8),
    Delete(u8),
    /// Marks the newest record: its payload will be damaged in the backup.
    Rot,
    /// Marks the newest record: its header will be damaged in the backup.
    RotHeader,
    /// Writes this batch of unrelated rows, which fills most of a segment. Writing a batch again makes garbage of the old one.
    Ballast(u32),
    NextSegment,
    /// Compacts this segment, which must be the one with the most garbage, and deletes its file.
    Compact(u64),
    /// Copies this segment's live records to the end of the log, but keeps the segment's file. This simulates a backup that
    /// begins just before compaction would delete the file.
    CopyForward(u64),
    /// Pins the disk's segments, which fixes the moment that the backup captures. Without this step, the disk is pinned after the
    /// last step.
    Pin,
}

/// The row's ballot and body, and the bytes of each chunk.
type Contents = (Option<(Ballot, Bytes)>, [Option<Bytes>; 3]);

fn id(number: u8) -> ChunkId {
    ChunkId([number; 16])
}

fn chunk(number: u8) -> Mutation {
    let mut chunk = testing::chunk(0);
    if let Mutation::Chunk { id: own, .. } = &mut chunk {
        *own = id(number);
    }
    chunk
}

fn contents(engine: &Engine) -> Contents {
    let row = engine.row(&key(0)).unwrap();
    let row = row.map(|it| (it.ballot, now(engine.body(&it))));
    (row, [1, 2, 3].map(|it| now(engine.chunk(id(it), 0..4))))
}

fn newest_record(disk: &SimulatedDisk) -> Location {
    let log = LogReader::open(Arc::new(disk.clone())).unwrap().unwrap();
    let mut newest = None;
    let mut visit = |item| {
        if let LogItem::Record(record) = item {
            newest = Some(record.location);
        }
        true
    };
    for segment in log.segments() {
        log.scan(segment, &mut visit).unwrap();
    }
    newest.unwrap()
}

fn compact(engine: &Engine, segment: u64) -> Result<(), EngineError> {
    engine.want_room();
    while engine.segments_left(&[segment]) > 0 {
        let drive = || while engine.step() {};
        let report = engine.inner.reclaimer.run_once(u64::MAX, &drive)?;
        assert_eq!(report.segment, Some(segment));
        // Without a checkpoint, compaction would empty other segments before it deletes this one.
        now(engine.checkpoint());
    }
    Ok(())
}

/// Plays `steps`. Returns the damaged backup, and what the disk held when it was pinned.
fn back_up(steps: &[Step]) -> (SimulatedDisk, Contents) {
    let disk = SimulatedDisk::new(1);
    let engine = testing::create(&disk);
    // A new disk leaves segment 1 empty, so the history begins in segment 2.
    compact(&engine, 1).unwrap();
    assert_eq!(engine.newest_segment(), 2);

    let mut flips = Vec::new();
    let mut pinned = None;
    for step in steps.iter().chain(&[Pin]) {
        match *step {
            Row(time) => write(&engine, [row(0, time, true)]),
            DropRow(time) => {
                let key = key(0);
                let ballot = Ballot::last_at(Timestamp(time));
                write(&engine, [Mutation::DropRow { key, ballot }]);
            }
            Chunk(number) => write(&engine, [chunk(number)]),
            Link(number, source) => write(&engine, [testing::link(id(number), &chunk(source))]),
            Delete(number) => write(&engine, [Mutation::DeleteChunk { id: id(number) }]),
            Rot => {
                let at = newest_record(&disk);
                assert!(at.payload_len > 0, "{steps:?}");
                flips.push((at.position, HEAD_LEN as u64 + u64::from(at.meta_len)));
            }
            RotHeader => flips.push((newest_record(&disk).position, 8)),
            Ballast(batch) => write_rows(&engine, batch * 30..(batch + 1) * 30),
            NextSegment => {
                let _closed = engine.inner.end_segment();
                while engine.step() {}
            }
            Compact(segment) => compact(&engine, segment).unwrap(),
            CopyForward(segment) => {
                now(engine.pin(1, UNTIL_MS, None));
                now(engine.leave_segments(&[segment]));
                compact(&engine, segment).unwrap_err();
                now(engine.unpin(2));
            }
            Pin => {
                now(engine.pin(1, UNTIL_MS, None));
                pinned.get_or_insert_with(|| contents(&engine));
            }
        }
    }

    let copy = disk.copy_of_synced();
    for (record, byte) in flips {
        assert!(copy.flip_bit(&segment_name(record.segment), record.offset + byte, 0));
    }
    (copy, pinned.unwrap())
}

/// Opens a restored disk, and checks that it serves `expected` and reports no loss.
fn check_serves(copy: &SimulatedDisk, expected: &Contents, steps: &[Step]) {
    let (engine, report) = Engine::open(Arc::new(copy.clone()), options()).unwrap();
    assert_eq!(contents(&engine), *expected, "{steps:?}");
    assert!(report.lost_chunks.is_empty(), "{steps:?}");
    for rot in report.rot {
        assert!(matches!(rot.held, CorruptContent::Superseded), "{steps:?}");
    }

    for _ in 0..10 {
        assert!(now(engine.compact_once(u64::MAX)).rot.is_empty());
    }
    assert_eq!(contents(&testing::reopen(engine, copy)), *expected);
}

#[track_caller]
fn accepts(steps: &[Step]) {
    let (copy, expected) = back_up(steps);
    for kind in [CopyKind::Pinned, AUTO, CopyKind::Pinned] {
        assert!(restore(&copy, kind).unwrap().is_empty());
    }
    check_serves(&copy, &expected, steps);
}

#[track_caller]
fn refuses(steps: &[Step]) {
    let (copy, _) = back_up(steps);
    let error = restore(&copy, CopyKind::Pinned).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    restore(&copy, KEEP_ALL).unwrap();
    assert!(restore(&copy, CopyKind::Pinned).is_err());
    open(&copy).unwrap();
}

#[test]
fn rot_in_a_replaced_or_removed_record_does_not_count() {
    accepts(&[Chunk(1), Rot, Chunk(1)]);
    accepts(&[Chunk(1), Rot, Delete(1)]);
    accepts(&[Chunk(1), Rot, Delete(1), Chunk(1)]);
    accepts(&[Chunk(1), Rot, NextSegment, Chunk(1)]);
    accepts(&[Chunk(1), Rot, Chunk(1), Rot, Chunk(1)]);
    accepts(&[Row(1), Rot, Row(2)]);
    accepts(&[Row(1), Rot, Row(1)]);
    accepts(&[Row(2), Row(1), Rot]);
    accepts(&[Row(2), Rot, DropRow(2)]);
    accepts(&[Row(2), Rot, DropRow(2), Row(1)]);
}

#[test]
fn rot_in_a_live_record_is_refused() {
    refuses(&[Chunk(1), Rot, Chunk(2)]);
    refuses(&[Chunk(1), Rot, Chunk(1), Rot]);
    refuses(&[Chunk(1), Delete(1), Chunk(1), Rot]);
    refuses(&[Chunk(1), Rot, Chunk(2), Rot, Chunk(1)]);
    refuses(&[Row(1), Row(2), Rot]);
    refuses(&[Row(2), Rot, Row(1)]);
    refuses(&[Row(2), DropRow(2), Row(1), Rot]);
}

#[test]
fn damage_that_cannot_be_identified_is_refused() {
    refuses(&[Chunk(1), RotHeader, Chunk(1)]);
    refuses(&[Chunk(1), Rot, Chunk(2), RotHeader, Chunk(1)]);
    refuses(&[Chunk(1), Rot, Delete(1), RotHeader]);
}

#[test]
fn a_record_after_the_pin_supersedes_nothing() {
    refuses(&[Chunk(1), Rot, Pin, Chunk(1)]);
    refuses(&[Chunk(1), Rot, Pin, Delete(1)]);
    refuses(&[Row(1), Rot, Pin, Row(2)]);
}

#[test]
fn a_payload_is_needed_while_a_link_shares_it() {
    refuses(&[Chunk(1), Rot, Link(2, 1), Delete(1)]);
    refuses(&[Chunk(1), Rot, Link(2, 1), Chunk(1)]);
    refuses(&[Chunk(1), Rot, Link(2, 1), Link(3, 2), Chunk(1), Chunk(2)]);
    accepts(&[Chunk(1), Rot, Link(2, 1), Chunk(1), Chunk(2)]);
    accepts(&[Chunk(1), Rot, Link(2, 1), Delete(1), Delete(2)]);
    accepts(&[Chunk(1), Rot, Link(2, 1), Chunk(1), Link(2, 1)]);
}

#[test]
fn a_record_and_its_compacted_copy_stand_in_for_each_other() {
    for first in [Chunk(1), Row(1)] {
        accepts(&[first, Rot, CopyForward(2)]);
        accepts(&[first, CopyForward(2), Rot]);
        refuses(&[first, Rot, CopyForward(2), Rot]);
        refuses(&[first, Ballast(1), NextSegment, Ballast(1), Compact(2), Rot]);
    }
    accepts(&[Chunk(1), Rot, Link(2, 1), CopyForward(2)]);
}

#[test]
fn a_removal_that_compaction_has_moved_applies_only_to_older_records() {
    let stays = [Row(9), Ballast(1), NextSegment];
    let compacted = [DropRow(9), Ballast(2), NextSegment];
    let removed = [&stays[..], &compacted, &[Ballast(2)]].concat();
    refuses(&[&removed[..], &[Row(1), Rot, Compact(3)]].concat());
    accepts(&[&removed[..], &[Row(1), Rot, Row(2), Compact(3)]].concat());
}

#[test]
fn a_restore_with_superseded_rot_can_be_interrupted() {
    let steps = [Chunk(1), Rot, Row(1), Rot, Chunk(1), Row(2)];
    for operations in 0.. {
        let (copy, expected) = back_up(&steps);
        copy.crash_after(operations);
        if restore(&copy, CopyKind::Pinned).is_ok() {
            break;
        }
        copy.crash();
        restore(&copy, CopyKind::Pinned).unwrap();
        check_serves(&copy, &expected, &steps);
    }
}
