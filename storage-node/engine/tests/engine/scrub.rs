//! Tests of the scrub, which reads the whole disk back. It must find any flipped bit in a live record, and say what the record
//! held. Once the record is rewritten, no later check may find damage.
use crate::support::*;
use bytes::Bytes;
use ringfort_engine::disk::simulated::{Random, SimulatedDisk};
use ringfort_engine::scrub::{CorruptRecord, Corruption, ScrubCursor};
use ringfort_engine::{Engine, EngineError, Mutation};
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Generation, PartitionId};
use ringfort_types::id::ChunkId;
use std::collections::BTreeMap;

/// What one complete scrub of a disk found.
#[derive(Debug, Default)]
pub(crate) struct Found {
    records: u64,
    pub(crate) rotten: Vec<Corruption>,
    /// The number of damaged ranges that hold no live record.
    places: u64,
    /// The segments with bytes that do not parse as records.
    pub(crate) bad_segments: Vec<u64>,
}

impl Found {
    fn is_nothing(&self) -> bool {
        self.rotten.is_empty() && self.bad_segments.is_empty()
    }

    fn rows(&self) -> Vec<String> {
        let rows = self.rotten.iter().filter_map(|it| match &it.record {
            CorruptRecord::Row { key, .. } => Some(key.key.as_str().to_owned()),
            _ => None,
        });
        rows.collect()
    }

    pub(crate) fn chunks(&self) -> Vec<ChunkId> {
        let chunks = self.rotten.iter().filter_map(|it| match &it.record {
            CorruptRecord::Chunk { id } => Some(*id),
            _ => None,
        });
        chunks.collect()
    }

    fn facts(&self) -> usize {
        let is_fact = |it: &&Corruption| it.record == CorruptRecord::Fact;
        self.rotten.iter().filter(is_fact).count()
    }
}

/// Scrubs the whole log, reading about `piece_bytes` in each step.
fn scrub_in(engine: &Engine, piece_bytes: u64) -> Found {
    let mut found = Found::default();
    let until = engine.newest_segment();
    let mut next = Some(ScrubCursor::default());
    let mut places = Vec::new();
    let mut bytes = 0;
    let expected = engine.bytes_from(ScrubCursor::default());
    while let Some(at) = next {
        let piece = now(engine.scrub_piece(at, until, piece_bytes)).unwrap();
        found.records += piece.records;
        bytes += piece.bytes;
        found.rotten.extend(piece.rotten);
        places.extend(piece.bad_places);
        assert!(piece.next.is_none_or(|next| next > at));
        next = piece.next;
    }
    assert_eq!(bytes, expected, "not every byte was read once");
    let held = now(engine.live_in(places.clone())).unwrap();
    for place in &places {
        found.bad_segments.push(place.segment);
        found.places += u64::from(!held.iter().any(|it| it.lies_in(place)));
    }
    found.rotten.extend(held);
    found
}

pub(crate) fn scrub(engine: &Engine) -> Found {
    scrub_in(engine, 10_000)
}

/// Returns a chunk whose digest matches its bytes.
pub(crate) fn whole_chunk(id: ChunkId, tag: u64, len: usize) -> Mutation {
    match chunk(id, tag, len) {
        Mutation::Chunk {
            id,
            partition,
            epoch,
            owner,
            data,
            ..
        } => Mutation::Chunk {
            id,
            partition,
            epoch,
            owner,
            digest: *blake3::hash(&data).as_bytes(),
            data,
        },
        other => other,
    }
}

/// Creates an engine that holds a mix of records: rows with and without bodies, overwritten rows, upload parts, chunks of one or
/// two checksum frames, and metadata values. Also returns the latest mutation for each item.
pub(crate) fn filled(disk: &SimulatedDisk) -> (Engine, BTreeMap<u64, Mutation>) {
    let engine = create(disk, options());
    let mut written = BTreeMap::new();
    let mut put = |number: u64, mutation: Mutation| {
        write(&engine, mutation.clone()).unwrap();
        written.insert(number, mutation);
    };

    for number in 0..12_u64 {
        let name = format!("k{number}");
        let body_len = if number % 3 == 0 { 0 } else { 700 };
        put(number, row(&object(&name), 100 + number, 900));
        put(number, row(&object(&name), 200 + number, body_len));
        put(
            100 + number,
            row(
                &part("multi", 1 + u16::try_from(number).unwrap()),
                300 + number,
                0,
            ),
        );
        let id = chunk_id(u8::try_from(number).unwrap() + 1);
        let len = if number % 4 == 0 { 70_000 } else { 3_000 };
        put(200 + number, whole_chunk(id, 400 + number, len));
    }

    let partition = PartitionId(5);
    put(
        300,
        Mutation::Floor {
            partition,
            ballot: ballot(7),
        },
    );
    put(
        301,
        Mutation::Bound {
            partition,
            bound: Timestamp(8),
        },
    );
    let epoch = Epoch(9);
    put(302, Mutation::Epoch { partition, epoch });
    put(303, Mutation::Joined { partition, epoch });
    put(304, Mutation::Synced { partition, epoch });
    put(
        305,
        Mutation::Generation {
            bucket: BUCKET,
            generation: Generation(4),
        },
    );
    write(
        &engine,
        Mutation::DeleteChunk {
            id: chunk_id(u8::MAX),
        },
    )
    .unwrap();
    (engine, written)
}

/// Asserts that the latest state of everything in `written` can be read back.
pub(crate) fn check_whole(engine: &Engine, written: &BTreeMap<u64, Mutation>) {
    for mutation in written.values() {
        match mutation {
            Mutation::Row {
                key,
                ballot,
                state,
                body,
                ..
            } => {
                let stored = read_row(engine, key).unwrap();
                assert_eq!((stored.ballot, &stored.state), (*ballot, state));
                assert_eq!(now(engine.body(&stored)).unwrap(), *body);
            }
            Mutation::Chunk { id, data, .. } => {
                assert_eq!(read_chunk(engine, *id).as_ref(), Some(data));
            }
            _ => {}
        }
    }

    let facts = engine.partition(PartitionId(5));
    assert_eq!((facts.floor, facts.bound), (ballot(7), Timestamp(8)));
    assert_eq!(
        (facts.epoch, facts.joined, facts.synced),
        (Epoch(9), Epoch(9), Epoch(9))
    );
    assert_eq!(engine.generation(BUCKET), Generation(4));
}

/// Repairs a rotten record from the index, or else writes it again as another replica would supply it.
pub(crate) fn mend(engine: &Engine, written: &BTreeMap<u64, Mutation>, rotten: &Corruption) {
    if let Some(mut commit) = engine.restate(rotten).unwrap() {
        while engine.step() {}
        commit.now().unwrap().unwrap();
    } else {
        let is_it = |mutation: &&Mutation| match (mutation, &rotten.record) {
            (Mutation::Row { key, .. }, CorruptRecord::Row { key: wanted, .. }) => key == wanted,
            (Mutation::Chunk { id, .. }, CorruptRecord::Chunk { id: wanted }) => id == wanted,
            _ => false,
        };
        let mutation = written.values().find(is_it).unwrap();
        write(engine, mutation.clone()).unwrap();
    }
    assert!(!engine.still_counts(rotten).unwrap(), "{rotten:?}");
}

pub(crate) fn leave(engine: &Engine, segments: &[u64]) {
    now(engine.checkpoint()).unwrap();
    now(engine.leave_segments(segments)).unwrap();
    for _ in 0..1000 {
        if engine.segments_left(segments) == 0 {
            return;
        }
        let report = now(engine.compact_once(1 << 20)).unwrap();
        assert!(report.rot.is_empty(), "{report:?}");
    }
    panic!("the segments are never left");
}

#[test]
fn what_is_well_is_read_whole_in_pieces_of_any_size() {
    let disk = SimulatedDisk::new(1);
    let (engine, written) = filled(&disk);
    let whole = scrub_in(&engine, u64::MAX);
    assert!(whole.is_nothing(), "{whole:?}");
    for piece_bytes in [1, 5_000, 100_000] {
        let pieces = scrub_in(&engine, piece_bytes);
        assert_eq!((pieces.is_nothing(), pieces.records), (true, whole.records));
    }
    assert!(!now(engine.check_anchor(false)).unwrap());
    now(engine.checkpoint()).unwrap();
    assert_eq!(now(engine.walk_index(None)).unwrap(), None);
    check_whole(&engine, &written);
}

/// Flips one bit anywhere in the log. A scrub must find it if it is in a live record. After the repair, neither a second scrub,
/// nor a start, nor a rebuild of the index finds any damage.
#[test]
fn any_one_bit_is_found_named_and_mended_for_good() {
    let mut random = Random::new(77);
    let mut kinds = [0_u64; 4];
    for round in 0..250 {
        let disk = SimulatedDisk::new(round);
        let (engine, written) = filled(&disk);
        engine.quiet();
        if round % 2 == 0 {
            now(engine.checkpoint()).unwrap();
        }

        let names = segments(&disk);
        // Sometimes damage the end of the log, because the few metadata records (`Entry::Fact`) are there and would rarely be hit
        // otherwise.
        let is_near_end = round % 5 == 1;
        let at = match is_near_end {
            true => names.len() - 1,
            false => usize::try_from(random.below(names.len() as u64)).unwrap(),
        };
        let len = disk.bytes(&names[at]).unwrap();
        let end = len.iter().rposition(|byte| *byte != 0).unwrap() as u64 + 1;
        let offset = if is_near_end {
            end - 1 - random.below((end - 4096).min(4_000))
        } else if round % 12 == 0 {
            random.below(72)
        } else {
            4096 + random.below(end - 4096)
        };
        assert!(disk.flip_bit(&names[at], offset, u8::try_from(random.below(8)).unwrap()));

        let found = scrub(&engine);
        kinds[0] += found.rows().len() as u64;
        kinds[1] += found.chunks().len() as u64;
        kinds[2] += found.facts() as u64;
        kinds[3] += found.places;
        // Even before the repair, a read must either return the correct bytes or fail.
        for mutation in written.values() {
            if let Mutation::Chunk { id, data, .. } = mutation {
                match now(engine.chunk(*id, 0..u32::MAX)) {
                    Ok(read) => assert_eq!(read.as_ref(), Some(data)),
                    Err(error) => {
                        assert!(matches!(error, EngineError::Corrupt { .. }));
                        assert!(
                            found.chunks().contains(id),
                            "{id} is rotten and was not found"
                        );
                    }
                }
            }
        }

        for rotten in &found.rotten {
            mend(&engine, &written, rotten);
        }
        leave(&engine, &found.bad_segments);
        check_whole(&engine, &written);
        let again = scrub(&engine);
        assert!(again.is_nothing(), "round {round}: {again:?}");

        engine.quiet();
        drop(engine);
        let (engine, report) = open(&disk, options());
        assert!(report.lost_partitions.is_empty() && report.lost_chunks.is_empty());
        check_whole(&engine, &written);
        engine.quiet();
        drop(engine);
        let (engine, report) = Engine::rebuild_index(shared(&disk), options()).unwrap();
        assert!(
            report.lost_partitions.is_empty(),
            "round {round}: {report:?}"
        );
        check_whole(&engine, &written);
    }
    assert!(kinds.iter().all(|count| *count > 2), "{kinds:?}");
}

/// Damages the key in a record's header, so the record no longer says which row it holds. The scrub must identify the row through
/// the index.
#[test]
fn a_record_without_a_readable_head_is_named_by_the_index() {
    let disk = SimulatedDisk::new(1);
    let (engine, written) = filled(&disk);
    let name = [&BUCKET.0[..], &[2, 0], b"k7"].concat();
    for (file, at) in find(&disk, &name) {
        // Damage both records of k7. The superseded one comes first, and the live one is in the same file or a later one.
        let bytes = disk.bytes(&file).unwrap();
        let from = usize::try_from(at).unwrap();
        for (offset, window) in bytes.windows(name.len()).enumerate().skip(from) {
            if window == name {
                assert!(disk.flip_bit(&file, offset as u64, 0));
            }
        }
    }
    let found = scrub(&engine);
    assert_eq!(found.rows(), ["k7"]);
    // `places` counts damaged ranges without live data. The superseded record of k7 is one such range. The count is zero if that
    // record adjoins the live one, because the two then form a single range.
    assert!(found.places <= 1, "{found:?}");
    for rotten in &found.rotten {
        mend(&engine, &written, rotten);
    }
    leave(&engine, &found.bad_segments);
    assert!(scrub(&engine).is_nothing());
    check_whole(&engine, &written);
}

/// A deleted row must stay deleted even if its removal record is damaged.
///
/// In this test, the row's old record lies in a segment that is never compacted. Suppose that the segment with the damaged
/// removal were simply deleted. The next rebuild of the index would restore the row, and repair would copy it to all other
/// replicas.
#[test]
fn a_removal_that_rots_still_removes() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    let fill = |numbers: std::ops::Range<u8>| {
        for number in numbers {
            let id = chunk_id(number);
            write(&engine, whole_chunk(id, 1, 4_500)).unwrap();
        }
    };
    let drop_row = |key: &str, at| Mutation::DropRow {
        key: object(key),
        ballot: ballot(at),
    };

    write(&engine, row(&object("deleted"), 10, 100)).unwrap();
    write(&engine, row(&object("again"), 50, 100)).unwrap();
    write(&engine, row(&object("kept"), 60, 100)).unwrap();
    fill(1..6);
    // Put the removals into another segment, with enough live chunks that it is not compacted for its garbage.
    write(&engine, drop_row("deleted", 10)).unwrap();
    write(&engine, drop_row("again", 50)).unwrap();
    write(&engine, row(&object("again"), 40, 100)).unwrap();
    fill(6..11);

    let first = segments(&disk).remove(0);
    let name = [&BUCKET.0[..], &[7, 0], b"deleted"].concat();
    let again = [&BUCKET.0[..], &[5, 0], b"again"].concat();
    for name in [name, again] {
        let (file, at) = find(&disk, &name)
            .into_iter()
            .find(|it| it.0 != first)
            .unwrap();
        assert!(disk.flip_bit(&file, at + 3, 1));
    }

    let found = scrub(&engine);
    assert!(found.rotten.is_empty() && !found.bad_segments.is_empty());
    now(engine.checkpoint()).unwrap();
    now(engine.leave_segments(&found.bad_segments)).unwrap();
    // Write a checkpoint after each step. Otherwise compaction would start on other segments while it waits for a checkpoint.
    assert!((0..1000).any(|_| {
        assert!(now(engine.compact_once(1 << 20)).unwrap().rot.is_empty());
        now(engine.checkpoint()).unwrap();
        engine.segments_left(&found.bad_segments) == 0
    }));
    assert!(segments(&disk).contains(&first), "it shows nothing");

    engine.quiet();
    drop(engine);
    let (engine, _) = Engine::rebuild_index(shared(&disk), options()).unwrap();
    let at = |key: &str| read_row(&engine, &object(key)).map(|row| row.ballot);
    assert_eq!(at("deleted"), None);
    assert_eq!(at("again"), Some(ballot(40)));
    assert_eq!(at("kept"), Some(ballot(60)));
}

#[test]
fn a_rotten_record_that_is_superseded_before_the_pass_comes_by_is_none() {
    let disk = SimulatedDisk::new(1);
    let (engine, _) = filled(&disk);
    for (file, at) in find(&disk, &pattern(202, 700)) {
        assert!(disk.flip_bit(&file, at + 300, 1));
    }
    write(&engine, row(&object("k1"), 900, 10)).unwrap();
    write(&engine, Mutation::DeleteChunk { id: chunk_id(2) }).unwrap();
    for (file, at) in find(&disk, &pattern(401, 3_000)) {
        assert!(disk.flip_bit(&file, at + 300, 1));
    }
    let found = scrub(&engine);
    assert!(found.is_nothing(), "{found:?}");
}

/// Simulates bytes that were corrupted in memory before they were written: the frame checksums match, but the digest does not.
#[test]
fn a_chunk_that_is_not_what_its_digest_says_is_rotten() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    write(&engine, whole_chunk(chunk_id(1), 20, 3_000)).unwrap();
    write(&engine, chunk(chunk_id(2), 20, 3_000)).unwrap();
    assert_eq!(scrub(&engine).chunks(), [chunk_id(2)]);
    write(&engine, whole_chunk(chunk_id(2), 20, 3_000)).unwrap();
    assert!(scrub(&engine).is_nothing());
}

#[test]
fn a_sector_that_cannot_be_read_is_rot_of_what_it_held() {
    let disk = SimulatedDisk::new(1);
    let (engine, written) = filled(&disk);
    let (file, at) = find(&disk, &pattern(401, 3_000)).remove(0);
    disk.fail_reads(&file, at + 1_000..at + 1_100);
    let found = scrub(&engine);
    assert!(found.chunks().contains(&chunk_id(2)), "{found:?}");
    for rotten in &found.rotten {
        mend(&engine, &written, rotten);
    }
    check_whole(&engine, &written);
}

/// Compaction moves records while the scrub reads them. The scrub must not report those as damaged, nor miss the real damage.
#[test]
fn a_pass_beside_writes_and_compaction_finds_the_rot_and_nothing_else() {
    for seed in 0..40 {
        let disk = SimulatedDisk::new(seed);
        let mut random = Random::new(seed);
        let (engine, _) = filled(&disk);
        let (file, at) = find(&disk, &pattern(411, 3_000)).remove(0);
        assert!(disk.flip_bit(&file, at + 77, 4));

        let until = engine.newest_segment();
        let mut next = Some(ScrubCursor::default());
        let mut rotten = Vec::new();
        let mut time = 1_000;
        while let Some(from) = next {
            let piece = now(engine.scrub_piece(from, until, 2_000)).unwrap();
            assert!(piece.bad_places.is_empty());
            rotten.extend(piece.rotten);
            next = piece.next;
            time += 1;
            let number = random.below(12);
            write(&engine, row(&object(&format!("k{number}")), time, 500)).unwrap();
            drop(now(engine.compact_once(4_000)).unwrap());
        }

        rotten.extend(now(engine.live_in(Vec::new())).unwrap());
        let wanted = CorruptRecord::Chunk { id: chunk_id(12) };
        assert!(rotten.iter().all(|it| it.record == wanted), "{rotten:?}");
        assert!(!rotten.is_empty(), "seed {seed}");
        for rotten in &rotten {
            assert!(engine.still_counts(rotten).unwrap());
        }
    }
}

#[test]
fn a_bad_slot_of_the_anchor_is_written_anew() {
    for offset in [30, 4096 + 30] {
        let disk = SimulatedDisk::new(1);
        let (engine, _) = filled(&disk);
        now(engine.record_horizon(Timestamp(77))).unwrap();
        assert!(disk.flip_bit("anchor", offset, 2));
        assert!(now(engine.check_anchor(false)).unwrap(), "only looked at");
        assert!(now(engine.check_anchor(true)).unwrap());
        assert!(!now(engine.check_anchor(true)).unwrap());
        drop(engine);
        disk.crash();
        let (engine, report) = open(&disk, options());
        assert!(!report.is_anchor_slot_bad);
        assert_eq!(engine.horizon_found(), Timestamp(77));
    }
}

#[test]
fn a_note_is_kept_and_a_damaged_one_is_none() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk, options());
    assert_eq!(engine.read_note(), None);
    now(engine.write_note(vec![1, 2, 3])).unwrap();
    now(engine.write_note(Bytes::from_static(b"ab").to_vec())).unwrap();
    assert_eq!(engine.read_note().unwrap(), b"ab");
    drop(engine);
    disk.crash();
    let (engine, _) = open(&disk, options());
    assert_eq!(engine.read_note().unwrap(), b"ab");
    assert!(disk.flip_bit("scrub", 17, 0));
    assert_eq!(engine.read_note(), None);
    now(engine.write_note(vec![7])).unwrap();
    assert_eq!(engine.read_note().unwrap(), [7]);
}
