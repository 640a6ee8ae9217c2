//! Bad sectors cost only the records in them, and a loose cable costs nothing.

use crate::scrub::{scrub, whole_chunk};
use crate::support::*;
use ringfort_engine::disk::sectors::confirming;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::disk::{Disk, is_bad_sector};
use ringfort_engine::salvage::{LogItem, LogReader};
use ringfort_engine::scrub::ScrubCursor;
use ringfort_engine::{Engine, EngineError, EngineOptions, Mutation};
use std::io::IoSlice;

const CHUNKS: u8 = 40;
const CHUNK_LEN: usize = 20_000;
const VICTIM: u8 = 25;

/// A disk with large folios, whose chunks lie in closed segments.
struct Rig {
    disk: SimulatedDisk,
    engine: Engine,
    /// The file and offset of the middle of the chunk `VICTIM`.
    file: String,
    at: u64,
}

fn large_segments() -> EngineOptions {
    EngineOptions {
        segment_bytes: 400 << 10,
        ..options()
    }
}

impl Rig {
    fn new() -> Self {
        let disk = SimulatedDisk::new(1);
        disk.set_folio_bytes(2 << 20);
        let engine = create(&disk, large_segments());
        for number in 0..CHUNKS {
            write(
                &engine,
                whole_chunk(chunk_id(number), number.into(), CHUNK_LEN),
            )
            .unwrap();
        }
        write(&engine, whole_chunk(chunk_id(CHUNKS), 99, 399 << 10)).unwrap();
        now(engine.checkpoint()).unwrap();
        let (file, start) = find(&disk, &pattern(VICTIM.into(), 64)).remove(0);
        let at = start + CHUNK_LEN as u64 / 2;
        Self {
            disk,
            engine,
            file,
            at,
        }
    }

    fn with_bad_bytes(len: u64) -> Self {
        let rig = Self::new();
        rig.disk.spoil(&rig.file, rig.at..rig.at + len);
        rig
    }

    /// Reads all chunks, and returns those that are reported as corrupt.
    fn lost(&self) -> Vec<u8> {
        let is_lost = |number: &u8| match now(self.engine.chunk(chunk_id(*number), 0..u32::MAX)) {
            Err(EngineError::Corrupt { .. }) => true,
            read => {
                assert!(read.unwrap().unwrap() == pattern((*number).into(), CHUNK_LEN));
                false
            }
        };
        (0..CHUNKS).filter(is_lost).collect()
    }

    fn compact(&self) {
        while now(self.engine.compact_once(1 << 20)).unwrap().has_more {}
    }

    fn has_file(&self) -> bool {
        segments(&self.disk).contains(&self.file)
    }
}

#[test]
fn one_folio_condemns_no_intact_neighbour() {
    let rig = Rig::with_bad_bytes(1);
    assert_eq!(scrub(&rig.engine).chunks(), [chunk_id(VICTIM)]);
    assert_eq!(rig.lost(), [VICTIM]);

    let log = LogReader::open(shared(&rig.disk)).unwrap().unwrap();
    let mut unreadable = 0;
    for segment in log.segments() {
        let mut count = |item| {
            let is_good = matches!(item, LogItem::Record(it) if log.read(&it.location).is_ok());
            unreadable += u32::from(!is_good);
            true
        };
        log.scan(segment, &mut count).unwrap();
    }
    assert_eq!(unreadable, 1);
}

#[test]
fn a_bad_range_is_not_hit_again_until_a_retry_is_due() {
    let rig = Rig::with_bad_bytes(128 << 10);
    let found = scrub(&rig.engine).chunks().len();
    assert!((7..=8).contains(&found), "{found}");
    assert_eq!(rig.lost().len(), found);
    rig.compact();
    let hits = rig.disk.bad_hits();
    assert!(hits <= 2 * 33 + 5, "{hits}");
    assert_eq!(rig.lost().len(), found);
    scrub(&rig.engine);
    assert_eq!(rig.disk.bad_hits(), hits);

    rig.disk.heal();
    rig.engine.retry_bad_sectors();
    assert!(rig.lost().is_empty());
}

#[test]
fn a_scrub_reads_no_further_into_a_chunk_than_its_first_bad_sector() {
    let rig = Rig::new();
    let (file, at) = find(&rig.disk, &pattern(99, 64)).remove(0);
    rig.disk.spoil(&file, at + 100_000..at + 380_000);
    assert_eq!(scrub(&rig.engine).chunks(), [chunk_id(CHUNKS)]);
    assert!(rig.disk.bad_hits() <= 5, "{}", rig.disk.bad_hits());
}

#[test]
fn a_loose_cable_during_a_start_cuts_nothing_off_the_log() {
    let original = SimulatedDisk::new(1);
    let engine = create(&original, options());
    write(&engine, whole_chunk(chunk_id(1), 1, 9_000)).unwrap();
    let counted = original.copy_of_synced();
    let _engine = open(&counted, options());

    for first in 0..counted.reads() {
        for count in [2, 5, u64::from(u32::MAX)] {
            let disk = original.copy_of_synced();
            disk.fail_later_reads(first, count);
            let opened = Engine::open(shared(&disk), options());
            disk.fail_next_reads(0);
            let (engine, report) = match opened {
                Err(EngineError::Io { .. }) => open(&disk, options()),
                opened => opened.unwrap_or_else(|error| panic!("{first}+{count}: {error}")),
            };
            let is_intact = report.holes.is_empty() && report.rot.is_empty();
            assert!(
                is_intact && report.bytes_cut == 0,
                "{first}+{count}: {report:?}"
            );
            assert!(read_chunk(&engine, chunk_id(1)) == Some(pattern(1, 9_000)));
        }
    }
}

#[test]
fn a_read_gets_the_neighbours_moved_and_the_file_stays_until_the_repair() {
    let rig = Rig::with_bad_bytes(1);
    assert_eq!(rig.lost(), [VICTIM]);
    rig.compact();
    assert!(rig.has_file());
    rig.disk.spoil(&rig.file, 0..u64::MAX);
    assert_eq!(rig.lost(), [VICTIM]);

    let repair = whole_chunk(chunk_id(VICTIM), VICTIM.into(), CHUNK_LEN);
    write(&rig.engine, repair).unwrap();
    rig.compact();
    assert!(!rig.has_file() && rig.lost().is_empty());
}

#[test]
fn a_scrub_sees_past_the_cache_and_the_cached_copy_is_saved() {
    let rig = Rig::new();
    rig.disk.spoil_behind_cache(&rig.file, rig.at..rig.at + 1);
    let found = scrub(&rig.engine);
    assert_eq!((found.bad_segments.len(), found.rotten.len()), (1, 0));
    rig.compact();
    rig.disk.drop_cache();
    assert!(!rig.has_file() && rig.lost().is_empty());
}

#[test]
fn an_uncached_check_covers_every_kind_of_file() {
    let rig = Rig::new();
    rig.disk.spoil_behind_cache(&rig.file, rig.at..rig.at + 1);
    rig.disk.spoil_behind_cache("anchor", 0..1);
    rig.disk.spoil_behind_cache("index.redb", 0..1);
    let bypass = rig.engine.bypass_cache();
    assert_eq!(rig.lost(), [VICTIM]);
    assert_eq!(now(rig.engine.check_anchor(false)), Ok(true));
    assert!(now(rig.engine.walk_index(None)).unwrap().is_some());
    drop(bypass);
    assert!(rig.lost().is_empty());
}

#[test]
fn a_loose_cable_damages_nothing() {
    let rig = Rig::new();
    assert!(rig.lost().is_empty());
    for reads in 1..60 {
        rig.disk.fail_next_reads(reads);
        assert_ne!(now(rig.engine.check_anchor(true)), Ok(true), "{reads}");
        rig.disk.fail_next_reads(reads);
        let read = now(rig.engine.chunk(chunk_id(VICTIM), 0..10));
        assert!(
            matches!(read, Ok(_) | Err(EngineError::Io { .. })),
            "{reads}"
        );
        rig.disk.fail_next_reads(reads);
        let piece = now(rig.engine.scrub_piece(ScrubCursor::default(), 9, 1)).unwrap_or_default();
        assert!(
            piece.bad_places.is_empty() && piece.rotten.is_empty(),
            "{reads}"
        );
    }
    rig.disk.fail_next_reads(0);
    assert!(rig.lost().is_empty());
}

#[test]
fn compaction_goes_on_beside_a_segment_that_cannot_be_opened() {
    let mut rig = Rig::new();
    let before = segments(&rig.disk);
    for id in (0..=CHUNKS).map(chunk_id) {
        write(&rig.engine, Mutation::DeleteChunk { id }).unwrap();
    }
    now(rig.engine.checkpoint()).unwrap();
    drop(rig.engine);
    rig.engine = open(&rig.disk, large_segments()).0;
    rig.disk.rename(&rig.file, "away").unwrap();
    let number = u64::from_str_radix(&rig.file["segment-".len()..], 16).unwrap();
    now(rig.engine.leave_segments(&[number])).unwrap();

    let steps = Vec::from_iter((0..30).map(|_| now(rig.engine.compact_once(1 << 20))));
    assert!(steps[0].is_err() && steps[29].is_err());
    let after = segments(&rig.disk);
    assert!(
        before[..before.len() - 1]
            .iter()
            .all(|it| !after.contains(it))
    );
    rig.disk.rename("away", &rig.file).unwrap();
    rig.compact();
    assert!(!rig.has_file());
}

#[test]
fn a_bad_sector_under_a_small_write_closes_no_disk() {
    let rig = Rig::new();
    rig.disk.spoil("anchor", 0..1);
    assert_eq!(now(rig.engine.check_anchor(true)), Ok(true));
    assert_eq!(now(rig.engine.check_anchor(false)), Ok(false));

    write(&rig.engine, whole_chunk(chunk_id(50), 50, 100)).unwrap();
    let (file, at) = find(&rig.disk, &pattern(50, 100)).remove(0);
    rig.disk.spoil(&file, at..at + 1);
    write(&rig.engine, whole_chunk(chunk_id(51), 51, 100)).unwrap();
    assert_eq!(
        read_chunk(&rig.engine, chunk_id(51)),
        Some(pattern(51, 100))
    );
    assert_eq!(scrub(&rig.engine).chunks(), [chunk_id(50)]);
}

#[test]
fn only_written_bytes_show_that_a_device_works() {
    let disk = SimulatedDisk::new(1);
    let folder = confirming(shared(&disk));
    let file = folder.create("alone", 5 << 20).unwrap();
    disk.spoil("alone", 4096..4 << 20);
    let is_confirmed = || is_bad_sector(&file.read_exact_at(2 << 20, &mut [0]).unwrap_err());
    assert!(!is_confirmed());
    file.write_all_at(0, &[IoSlice::new(b"written")]).unwrap();
    assert!(is_confirmed());
}
