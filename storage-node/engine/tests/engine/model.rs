//! Applies random mutations to both the engine and a simple model, and compares the two. The power may fail at any operation,
//! even during recovery.
//!
//! Every acknowledged change must survive. An unacknowledged change must be wholly present or wholly absent after the restart,
//! and must then stay that way. Each key must hold the row with the highest ballot, also after a rebuild of the index. A chunk
//! that links to another chunk's bytes must stay readable whatever happens to the other chunk. Deleting everything must free all
//! space.

mod damage;

use crate::index_folder::{INDEX, put_index};
use crate::reclaim::compact_all;
use crate::support::*;
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::simulated::{Random, SimulatedDisk};
use ringfort_engine::scrub::ScrubCursor;
use ringfort_engine::testing::{indexed_sizes, link, miscounted_segments};
use ringfort_engine::{Engine, EngineError, EngineOptions, Mutation};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, DiskId, Generation, PartitionId};
use ringfort_types::id::RowKey;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

const KEYS: u64 = 6;
const CHUNKS: u8 = 7;

/// The states that a row, chunk or fact may be in, given that unacknowledged changes may or may not have happened.
#[derive(Clone, Debug)]
struct Possible<T>(BTreeSet<T>);

impl<T: Ord + Clone> Possible<T> {
    fn only(state: T) -> Self {
        Self(BTreeSet::from([state]))
    }

    /// Applies a change to every possible state. Unless the change `is_sure`, the old states remain possible too.
    fn change(&mut self, is_sure: bool, change: impl Fn(&T) -> T) {
        let mut changed: BTreeSet<T> = self.0.iter().map(change).collect();
        if !is_sure {
            changed.extend(self.0.iter().cloned());
        }
        self.0 = changed;
    }
}

#[derive(Clone, Debug)]
struct Model {
    /// The possible ballots and body lengths of each row.
    rows: BTreeMap<RowKey, Possible<Option<(Ballot, usize)>>>,
    /// The possible contents of each chunk: the tag that generates its bytes, and its length.
    chunks: BTreeMap<u8, Possible<Option<(u64, usize)>>>,
    floor: Possible<Ballot>,
    bound: Possible<Timestamp>,
    generation: Possible<Generation>,
    horizon: Timestamp,
    horizon_tried: Timestamp,
    /// How many links were acknowledged.
    links: u64,
    /// Whether most changes are of chunks and links.
    prefers_chunks: bool,
}

#[derive(Clone, Debug)]
enum Change {
    Row(RowKey, Ballot, usize),
    Drop(RowKey, Ballot),
    Chunk(u8, u64, usize),
    /// Stores a chunk as a link to another chunk's bytes. The fields are the new chunk's id, the tag that generates the bytes,
    /// their length, and the other chunk's id.
    Link(u8, u64, usize, u8),
    DeleteChunk(u8),
    Floor(Ballot),
    Bound(Timestamp),
    Generation(Generation),
}

impl Model {
    fn new() -> Self {
        let keys = (0..KEYS).map(key);
        Self {
            rows: keys.map(|key| (key, Possible::only(None))).collect(),
            chunks: (0..CHUNKS).map(|id| (id, Possible::only(None))).collect(),
            floor: Possible::only(Ballot::ZERO),
            bound: Possible::only(Timestamp::ZERO),
            generation: Possible::only(Generation(0)),
            horizon: Timestamp::ZERO,
            horizon_tried: Timestamp::ZERO,
            links: 0,
            prefers_chunks: false,
        }
    }

    fn change(&mut self, change: &Change, is_sure: bool) {
        match change {
            Change::Row(key, ballot, len) => {
                let row = self.rows.get_mut(key).unwrap();
                row.change(is_sure, |old| match old {
                    Some((higher, _)) if higher > ballot => *old,
                    _ => Some((*ballot, *len)),
                });
            }
            Change::Drop(key, ballot) => {
                let row = self.rows.get_mut(key).unwrap();
                row.change(is_sure, |old| old.filter(|(held, _)| held != ballot));
            }
            Change::Chunk(id, tag, len) | Change::Link(id, tag, len, _) => {
                self.links += u64::from(is_sure && matches!(change, Change::Link(..)));
                let chunk = self.chunks.get_mut(id).unwrap();
                chunk.change(is_sure, |_| Some((*tag, *len)));
            }
            Change::DeleteChunk(id) => {
                self.chunks.get_mut(id).unwrap().change(is_sure, |_| None);
            }
            Change::Floor(floor) => self.floor.change(is_sure, |old| *old.max(floor)),
            Change::Bound(bound) => self.bound.change(is_sure, |old| *old.max(bound)),
            Change::Generation(new) => self.generation.change(is_sure, |old| *old.max(new)),
        }
    }

    /// Updates the model with a change's outcome. A change that failed may still have happened, except for a refused link.
    fn note(&mut self, change: &Change, outcome: &Result<(), EngineError>) {
        if !matches!(outcome, Err(EngineError::NotLinked(_))) {
            self.change(change, outcome.is_ok());
        }
    }
}

fn key(number: u64) -> RowKey {
    if number % 3 == 2 {
        part("k", u16::try_from(number).unwrap())
    } else {
        object(&format!("k{number}"))
    }
}

fn partition_of_facts() -> PartitionId {
    PartitionId(11)
}

fn random_change(random: &mut Random, step: u64, model: &Model) -> Change {
    let key = key(random.below(KEYS));
    let len_max = if random.chance(1, 4) { 9_000 } else { 300 };
    let len = usize::try_from(random.below(len_max)).unwrap();
    // Mostly rising ballots, some from the past.
    let time = 1 + step * 4 - random.below(step * 4 + 1).min(random.below(12));
    let id = u8::try_from(random.below(u64::from(CHUNKS))).unwrap();

    let kind = match model.prefers_chunks && random.chance(3, 4) {
        true => [6, 6, 8, 13, 13, 13][usize::try_from(random.below(6)).unwrap()],
        false => random.below(16),
    };
    match kind {
        0..5 => {
            // Add random low bits so that ballots rarely collide. The real protocol never gives two values the same ballot.
            Change::Row(key, ballot(time * 64 + random.below(64)), len)
        }
        5 => {
            let held = model.rows[&key].0.iter().flatten().next_back();
            let held = held.map_or(ballot(1), |(ballot, _)| *ballot);
            Change::Drop(
                key,
                if random.chance(3, 4) {
                    held
                } else {
                    ballot(time)
                },
            )
        }
        6 | 7 => Change::Chunk(id, step * 100 + random.below(100), len * 3),
        8 | 9 | 12 => Change::DeleteChunk(id),
        13.. => {
            // Pick any stored chunk as the link's source, even another link or the chunk `id` itself. Changes that are queued
            // earlier may replace or remove that source before the link is written.
            let held = model.chunks.iter().flat_map(|(source, possible)| {
                possible
                    .0
                    .iter()
                    .flatten()
                    .map(move |held| (*source, *held))
            });
            let held = Vec::from_iter(held);
            let at = usize::try_from(random.below(held.len() as u64)).unwrap();
            let (source, (tag, len)) = held.get(at).copied().unwrap_or((0, (0, len)));
            Change::Link(id, tag, len, source)
        }
        10 => Change::Floor(ballot(time)),
        _ if random.chance(1, 2) => Change::Bound(Timestamp(time)),
        _ => Change::Generation(Generation(random.below(step + 1))),
    }
}

/// Returns a chunk whose digest is unique to its tag and length.
fn distinct_chunk(id: u8, tag: u64, len: usize) -> Mutation {
    let mut stored = chunk(chunk_id(id), tag, len);
    if let Mutation::Chunk { digest, .. } = &mut stored {
        digest[..8].copy_from_slice(&tag.to_le_bytes());
        digest[8..16].copy_from_slice(&(len as u64).to_le_bytes());
    }
    stored
}

fn mutation_of(change: &Change) -> Mutation {
    match change {
        Change::Row(key, ballot, len) => row(key, ballot.time.0, *len),
        Change::Drop(key, ballot) => Mutation::DropRow {
            key: key.clone(),
            ballot: *ballot,
        },
        Change::Chunk(id, tag, len) => distinct_chunk(*id, *tag, *len),
        Change::Link(id, tag, len, source) => {
            link(chunk_id(*id), &distinct_chunk(*source, *tag, *len))
        }
        Change::DeleteChunk(id) => Mutation::DeleteChunk { id: chunk_id(*id) },
        Change::Floor(ballot) => Mutation::Floor {
            partition: partition_of_facts(),
            ballot: *ballot,
        },
        Change::Bound(bound) => Mutation::Bound {
            partition: partition_of_facts(),
            bound: *bound,
        },
        Change::Generation(generation) => Mutation::Generation {
            bucket: BUCKET,
            generation: *generation,
        },
    }
}

/// An engine's contents, read through its public methods. The bytes have been verified.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Held {
    rows: BTreeMap<RowKey, Option<(Ballot, usize)>>,
    chunks: BTreeMap<u8, Option<(u64, usize)>>,
    floor: Ballot,
    bound: Timestamp,
    generation: Generation,
}

fn held(engine: &Engine, model: &Model) -> Held {
    let mut rows = BTreeMap::new();
    for key in model.rows.keys() {
        let found = read_row(engine, key).map(|stored| {
            let time = stored.ballot.time.0;
            assert_eq!(stored.state, pattern(time, 40));
            let body = now(engine.body(&stored)).unwrap();
            assert_eq!(body, pattern(time + 1, body.len()));
            (stored.ballot, body.len())
        });
        rows.insert(key.clone(), found);
    }

    let mut chunks = BTreeMap::new();
    for (id, possible) in &model.chunks {
        let found = read_chunk(engine, chunk_id(*id)).map(|bytes| {
            // The bytes must match one of the states that the model allows for this chunk.
            let states = possible.0.iter().flatten();
            let mut fitting =
                states.filter(|(tag, len)| *len == bytes.len() && bytes == pattern(*tag, *len));
            *fitting
                .next()
                .expect("a chunk holds bytes that nobody wrote")
        });
        assert_eq!(engine.has_chunk(chunk_id(*id)).unwrap(), found.is_some());
        chunks.insert(*id, found);
    }

    let facts = engine.partition(partition_of_facts());
    let held = Held {
        rows,
        chunks,
        floor: facts.floor,
        bound: facts.bound,
        generation: engine.generation(BUCKET),
    };
    check_lists(engine, &held);
    held
}

/// Asserts that listings, counts and checksums agree with the single reads in `held`.
fn check_lists(engine: &Engine, held: &Held) {
    let rows: Vec<_> = held.rows.iter().filter(|(_, row)| row.is_some()).collect();
    let (parts, objects): (Vec<_>, Vec<_>) =
        rows.into_iter().partition(|(key, _)| key.part.is_some());
    let listed = engine.scan_objects(BUCKET, Bound::Unbounded, 100).unwrap();
    let listed: Vec<_> = listed
        .into_iter()
        .map(|(key, row)| (key, row.ballot))
        .collect();
    let mut wanted: Vec<_> = objects
        .iter()
        .map(|(key, row)| (key.key.clone(), row.unwrap().0))
        .collect();
    wanted.sort();
    assert_eq!(listed, wanted);

    // List again, with one row per page.
    let mut paged = Vec::new();
    let mut from: Bound<Vec<u8>> = Bound::Unbounded;
    loop {
        let bound = match &from {
            Bound::Excluded(key) => Bound::Excluded(&key[..]),
            _ => Bound::Unbounded,
        };
        let page = engine.scan_objects(BUCKET, bound, 1).unwrap();
        let Some((key, row)) = page.into_iter().next() else {
            break;
        };
        from = Bound::Excluded(key.as_bytes().to_vec());
        paged.push((key, row.ballot));
    }
    assert_eq!(paged, wanted);

    let listed_parts = engine
        .scan_parts(BUCKET, &part("k", 1).key, UPLOAD, 0, 100)
        .unwrap();
    assert_eq!(listed_parts.len(), parts.len());
    let chunks = held.chunks.values().flatten().count();
    assert_eq!(engine.scan_chunks(None, 100).unwrap().len(), chunks);

    for page in [1, 7, 1_000] {
        assert_eq!(engine.wrong_digests(page).unwrap(), [], "pages of {page}");
    }
    assert_eq!(now(engine.walk_index(None)), Ok(None));
    assert_eq!(miscounted_segments(engine), [0; 0]);
    assert_eq!(engine.partition_sizes(), Some(indexed_sizes(engine)));
    let stats = engine.stats();
    assert_eq!(
        (stats.rows, stats.parts, stats.chunks),
        (objects.len() as u64, parts.len() as u64, chunks as u64)
    );
}

/// Asserts that the space accounting leaves room to give every link (a chunk that shares another chunk's bytes) its own copy.
fn check_space(engine: &Engine, disk: &SimulatedDisk, held: &Held) {
    let written = engine.bytes_from(ScrubCursor::default());
    let claimed = written + (disk.free_bytes().unwrap() - engine.free_bytes_now());
    let stats = engine.stats();
    assert_eq!(stats.live_bytes + stats.garbage_bytes, claimed);
    let lengths = held.chunks.values().flatten().map(|(_, len)| *len as u64);
    assert!(stats.live_bytes >= lengths.sum());
}

/// Asserts that the engine's contents, `held`, are among the states that the model considers possible. Then makes them the
/// model's only possible state.
fn settle(model: &mut Model, held: &Held, seed: u64) {
    for (key, found) in &held.rows {
        let possible = model.rows.get_mut(key).unwrap();
        assert!(
            possible.0.contains(found),
            "seed {seed}: {key:?} is {found:?}, not one of {possible:?}"
        );
        *possible = Possible::only(*found);
    }

    for (id, found) in &held.chunks {
        let possible = model.chunks.get_mut(id).unwrap();
        assert!(
            possible.0.contains(found),
            "seed {seed}: chunk {id} is {found:?}, not one of {possible:?}"
        );
        *possible = Possible::only(*found);
    }

    assert!(
        model.floor.0.contains(&held.floor),
        "seed {seed}: floor {held:?}"
    );
    assert!(
        model.bound.0.contains(&held.bound),
        "seed {seed}: bound {held:?}"
    );
    assert!(
        model.generation.0.contains(&held.generation),
        "seed {seed}: generation {held:?}"
    );

    model.floor = Possible::only(held.floor);
    model.bound = Possible::only(held.bound);
    model.generation = Possible::only(held.generation);
}

fn act(engine: &Engine, disk: &SimulatedDisk, model: &mut Model, random: &mut Random, step: u64) {
    match random.below(16) {
        0 => drop(now(engine.checkpoint())),
        1 | 2 => {
            // Small steps leave a segment half compacted while other changes arrive.
            let most = if random.chance(1, 2) { 3 } else { 20_000 };
            if let Ok(report) = now(engine.compact_once(random.below(most))) {
                assert!(report.rot.is_empty() || disk.is_down(), "{report:?}");
            }
        }
        3 => engine.quiet(),
        4 => {
            let wanted = Timestamp(step * 10);
            model.horizon_tried = model.horizon_tried.max(wanted);
            if now(engine.record_horizon(wanted)).is_ok() {
                model.horizon = model.horizon.max(wanted);
            }
        }
        _ => {
            // Submit several changes before the writer's next step, so that they share a commit if they fit.
            let group = 1 + random.below(5);
            let changes: Vec<_> = (0..group)
                .map(|n| {
                    let change = random_change(random, step * 8 + n, model);
                    let commit = engine.submit(mutation_of(&change));
                    (change, commit)
                })
                .collect();
            while engine.step() {}
            for (change, mut commit) in changes {
                let outcome = commit.now().expect("driven to its end");
                model.note(&change, &outcome);
            }
        }
    }
}

/// Runs one seed through four crashes. Returns the number of steps, segments and links.
fn run(seed: u64) -> (u64, usize, u64) {
    let mut random = Random::new(seed.wrapping_mul(0x5851_f42d_4c95_7f2d));
    let disk = SimulatedDisk::new(seed);
    let few = |random: &mut Random, most| usize::try_from(1 + random.below(most)).unwrap();
    let options = EngineOptions {
        checkpoint_rows: 2 + few(&mut random, 40),
        segment_bytes: random.below(6) * (4 << 10),
        segments_open: few(&mut random, 3),
        removals_at_once: few(&mut random, 3),
        ..options()
    };
    // Allow only the files that the engine needs: the index, the anchor, the current and the next segment, and those being read.
    disk.set_files_max(Some(6 + options.segments_open));
    let mut engine = create(&disk, options.clone());
    let mut model = Model::new();
    model.prefers_chunks = random.chance(1, 2);
    let mut step = 1;

    for _life in 0..4 {
        let operations_max = match (random.chance(1, 3), model.prefers_chunks) {
            (true, _) => 15,
            (false, false) => 150,
            // Allow enough operations to link, delete and compact before the next crash.
            (false, true) => 400,
        };
        disk.crash_after(1 + random.below(operations_max));
        for _ in 0..60 {
            if disk.is_down() {
                break;
            }
            act(&engine, &disk, &mut model, &mut random, step);
            step += 1;
        }

        drop(engine);
        // If only the process dies, its unsynced bytes stay in the page cache. The next process sees them, but a later power loss
        // may still drop them.
        if random.chance(1, 3) {
            disk.kill();
        } else {
            disk.crash();
        }

        // Often the power goes again while the disk is being opened.
        while random.chance(1, 3) {
            disk.crash_after(1 + random.below(25));
            let opened = Engine::open(shared(&disk), options.clone());
            assert!(opened.is_ok() || disk.is_down(), "seed {seed}: {opened:?}");
            drop(opened);
            disk.crash();
        }

        let opened = Engine::open(shared(&disk), options.clone());
        let (opened, report) = opened.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        engine = opened;
        assert!(report.rot.is_empty(), "seed {seed}: {report:?}");
        assert!(report.lost_partitions.is_empty() && report.lost_chunks.is_empty());
        let horizon = engine.horizon_found();
        assert!(horizon >= model.horizon && horizon <= model.horizon_tried);
        let found = held(&engine, &model);
        settle(&mut model, &found, seed);
        check_space(&engine, &disk, &found);

        if random.chance(1, 3) {
            drop(engine);
            disk.crash();
            engine = open(&disk, options.clone()).0;
            assert_eq!(
                held(&engine, &model),
                found,
                "seed {seed}: what was seen after a start is gone"
            );
        }
        if random.chance(1, 3) {
            let copy = disk.copy_of_synced();
            let (rebuilt, _) = Engine::rebuild_index(shared(&copy), options.clone()).unwrap();
            assert_eq!(
                held(&rebuilt, &model),
                found,
                "seed {seed}: a rebuild tells another story"
            );
        }
    }

    let segments = segments(&disk).len();
    compact_all(&engine);
    engine.quiet();
    check_damaged_row(&engine, &disk.copy_of_synced(), seed);
    drop(engine);
    disk.set_files_max(None);
    delete_all(&disk, &mut model, seed);
    (step, segments, model.links)
}

/// Damages every record of one row's value in `copy`, which is a copy of the disk of `intact`. Through replays, a rebuild,
/// compactions and power cuts, every key must keep its ballot, and no read may return wrong bytes.
fn check_damaged_row(intact: &Engine, copy: &SimulatedDisk, seed: u64) {
    let Some(victim) = read_row(intact, &key(seed % KEYS)) else {
        return;
    };
    // A row's state follows its key and one checksum.
    let name = key(seed % KEYS);
    let key_end = name.part.map_or_else(
        || [name.key.as_bytes(), &[0]].concat(),
        |it| it.number.to_le_bytes().to_vec(),
    );
    for segment in segments(copy) {
        let bytes = copy.bytes(&segment).unwrap();
        for at in 4..bytes.len() {
            if bytes[at..].starts_with(&victim.state) && bytes[..at - 4].ends_with(&key_end) {
                assert!(copy.flip_bit(&segment, at as u64 + seed % 40, 1));
            }
        }
    }

    for round in 0..3 {
        if round == 1 {
            put_index(copy, None);
        }
        copy.crash_after(1 + (seed + round) % 25);
        drop(Engine::open(shared(copy), options()));
        copy.crash();
        let (engine, report) = open(copy, options());
        assert!(report.lost_partitions.is_empty(), "seed {seed}");
        for key in (0..KEYS).map(key) {
            let rows = [intact, &engine].map(|it| read_row(it, &key));
            let [Some(before), Some(after)] = &rows else {
                assert!(rows.iter().all(Option::is_none), "seed {seed}: {rows:?}");
                continue;
            };
            assert_eq!(after.ballot, before.ballot, "seed {seed}");
            if key == name {
                assert!(
                    after.state.is_empty() || (round == 0 && after.state == before.state),
                    "seed {seed}"
                );
            } else {
                assert_eq!(after.state, before.state, "seed {seed}");
                assert_eq!(now(engine.body(after)), now(intact.body(before)));
            }
        }
        now(engine.leave_segments(&Vec::from_iter(0..=engine.newest_segment()))).unwrap();
        while now(engine.compact_once(u64::MAX)).unwrap().has_more {}
        drop(engine);
        copy.crash();
    }
}

/// Deletes every row and chunk. Asserts that the log then holds little more than the removal records, and that rebuilding the
/// index brings nothing back.
fn delete_all(disk: &SimulatedDisk, model: &mut Model, seed: u64) {
    let (engine, _) = open(disk, options());
    let rows = held(&engine, model).rows.into_iter();
    let rows = rows.filter_map(|(key, row)| Some(Change::Drop(key, row?.0)));
    for change in rows.chain((0..CHUNKS).map(Change::DeleteChunk)) {
        write(&engine, mutation_of(&change)).unwrap();
        model.change(&change, true);
    }
    compact_all(&engine);
    let stats = engine.stats();
    let claimed = stats.live_bytes + stats.garbage_bytes;
    assert!(
        claimed < 2 * options().segment_bytes,
        "seed {seed}: {stats:?}"
    );
    assert_eq!(engine.free_bytes_now(), disk.free_bytes().unwrap());
    let found = held(&engine, model);
    settle(model, &found, seed);
    drop(engine);
    let (rebuilt, _) = Engine::rebuild_index(shared(disk), options()).unwrap();
    assert_eq!(held(&rebuilt, model), found, "seed {seed}");
}

/// Restarts the engine often, with few changes in between, so that compaction deletes even the newest records.
///
/// Some restarts rebuild the index. Before some, one of the anchor file's two slots is damaged.
fn run_short_lives(seed: u64) {
    let mut random = Random::new(seed.wrapping_mul(0x5851_f42d_4c95_7f2d));
    let disk = SimulatedDisk::new(seed);
    let mut engine = create(&disk, options());
    let mut model = Model::new();
    // A large chunk keeps its segment, and the small rows in it, from being compacted.
    let rows = (0..KEYS).map(|number| Change::Row(key(number), ballot(1), 50));
    let chunks = [
        Change::Chunk(0, 1, 8_000),
        Change::Chunk(1, 2, 8_000),
        Change::Link(2, 2, 8_000, 1),
        Change::DeleteChunk(1),
    ];
    let mut changes: Vec<_> = rows.chain(chunks).collect();

    for life in 1..8 {
        for change in changes {
            let outcome = write(&engine, mutation_of(&change));
            assert!(matches!(outcome, Ok(()) | Err(EngineError::NotLinked(_))));
            model.note(&change, &outcome);
        }
        if random.chance(2, 3) {
            compact_all(&engine);
        }

        engine.quiet();
        drop(engine);
        disk.crash();
        if random.chance(1, 3) {
            assert!(disk.flip_bit("anchor", random.below(2) * 4096 + 30, 1));
        }
        let opened = match random.chance(1, 2) {
            true => Engine::rebuild_index(shared(&disk), options()),
            false => Engine::open(shared(&disk), options()),
        };
        (engine, _) = opened.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        let found = held(&engine, &model);
        settle(&mut model, &found, seed);

        changes = match random.below(5) {
            0 => vec![random_change(&mut random, life, &model)],
            1 | 2 => vec![Change::Drop(key(random.below(KEYS)), ballot(1))],
            3 => vec![Change::Link(3, 2, 8_000, 2), Change::DeleteChunk(2)],
            _ => Vec::new(),
        };
    }
}

/// Removes rows and writes them again with any ballot, while segments are abandoned as after a scrub has found damage.
///
/// Compaction then repeats the removals that the abandoned segment may have held. If the row has since been written again with a
/// lower ballot, the repeated removal gets that row's own sequence number. A rebuild of the index must still keep the row.
fn run_with_abandoned_segments(seed: u64) {
    let mut random = Random::new(seed.wrapping_mul(0x5851_f42d_4c95_7f2d));
    let disk = SimulatedDisk::new(seed);
    let mut engine = create(&disk, options());
    let mut model = Model::new();

    for life in 0..CHUNKS {
        // A large chunk keeps its segment, and the removed rows in it, from being compacted.
        let mut changes = vec![Change::Chunk(life, 1, 8_000)];
        for key in (0..KEYS).map(key) {
            if let Some(held) = read_row(&engine, &key).filter(|_| random.chance(1, 2)) {
                changes.push(Change::Drop(key.clone(), held.ballot));
            }
            if random.chance(1, 2) {
                changes.push(Change::Row(key, ballot(1 + random.below(1_000)), 50));
            }
        }
        for change in changes {
            write(&engine, mutation_of(&change)).unwrap();
            model.change(&change, true);
        }

        let abandoned = Vec::from_iter((1..50).filter(|_| random.chance(1, 4)));
        now(engine.leave_segments(&abandoned)).unwrap();
        compact_all(&engine);

        drop(engine);
        disk.crash();
        (engine, _) = Engine::rebuild_index(shared(&disk), options()).unwrap();
        let found = held(&engine, &model);
        settle(&mut model, &found, seed);
    }
}

/// A disk, and the device for its index.
struct Devices {
    disk: SimulatedDisk,
    ssd: SimulatedDisk,
    uses_ssd: bool,
}

impl Devices {
    fn options(&self, random: &mut Random) -> EngineOptions {
        EngineOptions {
            checkpoint_rows: usize::try_from(4 + random.below(30)).unwrap(),
            segment_bytes: (1 + random.below(5)) * (4 << 10),
            index_folder: self.uses_ssd.then(|| shared(&self.ssd)),
            boot: u128::from(random.next_u64()).to_le_bytes(),
            ..options()
        }
    }

    fn copy(&self) -> Self {
        Self {
            disk: self.disk.copy_of_synced(),
            ssd: self.ssd.copy_of_synced(),
            uses_ssd: self.uses_ssd,
        }
    }

    fn index(&self) -> Option<Vec<u8>> {
        self.disk.bytes(INDEX).or_else(|| self.ssd.bytes(INDEX))
    }

    fn fail_one_within(&self, operations: u64, random: &mut Random) {
        let fails_ssd = self.uses_ssd && random.chance(1, 3);
        let device = if fails_ssd { &self.ssd } else { &self.disk };
        device.crash_after(1 + random.below(operations));
    }

    fn is_down(&self) -> bool {
        self.disk.is_down() || self.ssd.is_down()
    }

    fn restart(&self, random: &mut Random) {
        let keeps_power = random.chance(1, 3);
        for device in [&self.disk, &self.ssd] {
            if keeps_power {
                device.kill()
            } else {
                device.crash()
            }
        }
    }

    /// Returns an index file that this disk must not trust: that of a clone that has diverged, or of another disk.
    fn strange_index(&self, model: &Model, random: &mut Random, step: u64) -> Option<Vec<u8>> {
        let mut other = self.copy();
        let options = other.options(random);
        let engine = if random.chance(2, 3) {
            open(&other.disk, options).0
        } else {
            other.disk = SimulatedDisk::new(step);
            Engine::create(
                shared(&other.disk),
                DiskId([8; 16]),
                ClusterId([2; 16]),
                options,
            )
            .unwrap()
        };
        for _ in 0..random.below(10) {
            act(&engine, &other.disk, &mut model.clone(), random, step);
        }
        now(engine.checkpoint()).unwrap();
        other.index()
    }
}

/// Checks that a disk keeps all its records and its right to vote, whatever happens to its index.
///
/// The run upgrades or moves the index while injecting faults into the data disk and the index's device. Between starts, it may
/// delete the index or swap in a wrong one. A wrong index is outdated, or comes from a clone or from another disk.
fn run_with_wrong_indexes(seed: u64) {
    let random = &mut Random::new(seed.wrapping_mul(0x5851_f42d_4c95_7f2d));
    let devices = Devices {
        disk: SimulatedDisk::new(seed),
        ssd: SimulatedDisk::new(!seed),
        uses_ssd: random.chance(2, 3),
    };
    let disk = &devices.disk;
    let mut engine = create(disk, devices.options(random));
    let (mut model, mut indexes, mut is_upgraded, mut step) = (Model::new(), vec![None], false, 1);
    model.prefers_chunks = random.chance(1, 2);

    for _life in 0..5 {
        devices.fail_one_within(300, random);
        for _ in 0..30 {
            let (kind, mut turn) = (random.below(24), || {
                step += 1;
                act(&engine, disk, &mut model, random, step);
            });
            match kind {
                _ if devices.is_down() => break,
                0..3 => is_upgraded |= with_turns(engine.upgrade_index(None), turn).is_ok(),
                3 => indexes.push(devices.copy().index()),
                4 => drop(now(engine.compact_once(u64::MAX))),
                _ => turn(),
            }
        }

        devices.restart(random);
        drop(engine);
        if random.chance(1, 4) {
            indexes.push(devices.strange_index(&model, random, step));
        }
        if is_upgraded && random.chance(1, 2) {
            let back = usize::try_from(random.below(4)).unwrap();
            let index = indexes.iter().nth_back(back).filter(|_| back < 3);
            let is_on_ssd = devices.uses_ssd && random.chance(7, 8);
            put_index(
                if is_on_ssd { &devices.ssd } else { disk },
                index.and_then(Option::as_deref),
            );
        }

        while random.chance(1, 3) {
            devices.fail_one_within(50, random);
            let opened = Engine::open(shared(disk), devices.options(random));
            assert!(opened.is_ok() || devices.is_down(), "{opened:?}");
            devices.restart(random);
        }

        let report;
        (engine, report) = open(disk, devices.options(random));
        assert!(
            report.rot.is_empty() && report.missing_segments.is_empty(),
            "{report:?}"
        );
        assert!(report.lost_partitions.is_empty() && report.lost_chunks.is_empty());
        let found = held(&engine, &model);
        settle(&mut model, &found, seed);
    }
}

#[test]
fn a_lost_stale_or_strange_index_loses_nothing() {
    for_each_seed(25, run_with_wrong_indexes);
}

/// Calls `check` with consecutive seeds, starting at 0. Environment variables control the run.
///
/// `RINGFORT_SEEDS` (default 1,000), divided by `divisor`, is the number of seeds.
///
/// `RINGFORT_MINUTES` sets a duration instead. The first seed is then taken from the clock.
///
/// `RINGFORT_SEED` sets the first seed in either case.
fn for_each_seed(divisor: u64, mut check: impl FnMut(u64)) {
    let number = |name: &str| {
        std::env::var(name)
            .ok()
            .and_then(|it| it.parse::<u64>().ok())
    };
    let time = number("RINGFORT_MINUTES").map(|minutes| Duration::from_secs(60 * minutes));
    let fresh = time.map(|_| SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() << 20);
    let first = number("RINGFORT_SEED").or(fresh).unwrap_or(0);
    let count = number("RINGFORT_SEEDS").unwrap_or(1_000).div_ceil(divisor);
    let (began, mut seed) = (Instant::now(), first);
    while time.map_or(seed < first + count, |time| began.elapsed() < time) {
        let checked = catch_unwind(AssertUnwindSafe(|| check(seed)));
        assert!(
            checked.is_ok(),
            "repeat with RINGFORT_SEED={seed} RINGFORT_SEEDS=1"
        );
        seed += 1;
    }
    println!("{} seeds from {first}, 0 failures", seed - first);
}

#[test]
fn nothing_acknowledged_is_lost_wherever_the_power_goes() {
    let mut links = 0;
    for_each_seed(1, |seed| links += run(seed).2);
    println!("{links} links");
}

#[test]
fn restarts_and_rebuilds_change_nothing() {
    for_each_seed(4, run_short_lives);
}

#[test]
fn a_rebuild_keeps_every_row_after_segments_were_abandoned() {
    for_each_seed(25, run_with_abandoned_segments);
}

#[test]
fn the_same_seed_gives_the_same_disk() {
    let runs = || Vec::from_iter((0..12).map(run));
    let first = runs();
    assert_eq!(first, runs());
    assert!(first.iter().any(|(.., links)| *links > 0));
}
