#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;
use crate::Engine;
use crate::Mutation;
use crate::disk::simulated::{Random, SimulatedDisk};
use crate::testing::{BUCKET, create, write};
use crate::testing::{checkpoint_without_sums, reopen};
use bytes::Bytes;
use futures_util::FutureExt;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::Epoch;
use ringfort_ring::id::Generation;
use ringfort_ring::id::PartitionId;
use ringfort_ring::register::versions::Version;
use ringfort_types::id::{ObjectKey, OperationId};
use ringfort_types::manifest::{BodyOwner, BodyPlace, ObjectHead, OpenUpload, PartHead};
use ringfort_types::merge::Merges;
use ringfort_wire::message::Usage;
use std::collections::BTreeMap;
use std::collections::HashMap;

const PARTITION: PartitionId = PartitionId(3);
/// What compression saves in each version.
const SAVED_BYTES: u64 = 1;

fn at(time: u64) -> Ballot {
    Ballot::last_at(Timestamp(time))
}

fn head(version: u64, size: u64) -> Option<Box<ObjectHead>> {
    let mut head = Box::new(ObjectHead {
        version: at(version),
        owner: BodyOwner::Operation(OperationId {
            id: [1; 16],
            born: Timestamp(1),
        }),
        modified_ms: 1,
        size,
        etag: String::new(),
        headers: Vec::new(),
        metadata: Vec::new(),
        checksums: Vec::new(),
        part_count: 0,
        body: BodyPlace::INLINE,
        extensions: Default::default(),
    });
    head.set_packed_size(Some(size - SAVED_BYTES));
    Some(head)
}

fn upload(number: u64) -> UploadId {
    UploadId([u8::try_from(number).unwrap(); 16])
}

fn open(number: u64) -> OpenUpload {
    OpenUpload {
        id: upload(number),
        initiated_ms: 1,
        initiator: String::new(),
        headers: Vec::new(),
        metadata: Vec::new(),
        checksum: None,
        extensions: Default::default(),
    }
}

/// The latest state of every row, from which the expected usage is computed by S3's rules.
#[derive(Default)]
struct Model {
    keys: HashMap<ObjectKey, KeyState>,
    versions: HashMap<(ObjectKey, Ballot), u64>,
    parts: HashMap<(ObjectKey, UploadId, u16), u64>,
}

impl Model {
    fn usage(&self) -> Usage {
        let mut usage = Usage::default();
        let mut add = |objects, bytes| usage += Usage { objects, bytes };
        for head in self.keys.values().filter_map(|it| it.head.as_ref()) {
            add(1, head.size);
        }
        for ((key, id), size) in &self.versions {
            let Some(state) = self.keys.get(key) else {
                continue;
            };
            let is_charged = state.extensions.bytes(UNCHARGED.tag()).is_none();
            let is_visible = state.has_noted_versions() && state.counts_row(*id);
            if is_visible || (state.hides(*id) && is_charged) {
                add(1, *size);
            }
        }
        for ((key, upload, _), size) in &self.parts {
            if self.keys.get(key).is_some_and(|it| it.has_open(*upload)) {
                add(0, *size);
            }
        }
        usage
    }

    /// Changes a random row. Clients, repair and garbage collection together may change rows in any order.
    fn change(&mut self, random: &mut Random, ballots: &mut HashMap<RowKey, Ballot>) -> Mutation {
        let key =
            ObjectKey::parse(["a", "a!", "b"][usize::try_from(random.below(3)).unwrap()]).unwrap();
        let (id, size) = (1 + random.below(6), 1 + random.below(1_000));
        let (row, state) = match random.below(4) {
            0 => {
                let number = u16::try_from(1 + random.below(3)).unwrap();
                let upload = upload(random.below(3));
                let part = PartState {
                    part: random.chance(3, 4).then(|| PartHead {
                        modified_ms: 1,
                        size,
                        md5: [0; 16],
                        checksums: Vec::new(),
                        chunks: Vec::new(),
                        extensions: Default::default(),
                    }),
                    ..PartState::default()
                };
                let held = part.part.as_ref().map_or(0, |part| part.size);
                self.parts.insert((key.clone(), upload, number), held);
                (RowKey::part(BUCKET, key, upload, number), part.encode())
            }
            1 => {
                let is_there = random.chance(3, 4);
                match is_there {
                    true => self.versions.insert((key.clone(), at(id)), size),
                    false => self.versions.remove(&(key.clone(), at(id))),
                };
                let state = KeyState {
                    head: head(id, size).filter(|_| is_there),
                    ..KeyState::default()
                };
                (RowKey::object(BUCKET, key.row_of(at(id))), state.encode())
            }
            _ => {
                let mut state = KeyState {
                    head: head(id, size).filter(|_| random.chance(3, 4)),
                    uploads: (0..3).filter(|_| random.chance(1, 2)).map(open).collect(),
                    ..KeyState::default()
                };
                if random.chance(3, 4) {
                    state.set_versions(Versions {
                        newest: random.chance(4, 5).then_some(Version {
                            id: at(id),
                            is_null: false,
                            made_ms: 1,
                        }),
                        null: None,
                        removed: random.chance(1, 2).then(|| at(1 + random.below(6))),
                    });
                }
                state.set_merges(&Merges {
                    reserved: random.chance(1, 3).then(|| at(1 + random.below(6))),
                    ..Merges::default()
                });
                let mut hidden = state.hidden();
                for id in (1..=6).filter(|_| random.chance(1, 6)) {
                    hidden.add(at(id), state.stamp(), Generation(1));
                }
                let uncharged = random.chance(1, 2).then_some(&());
                state.extensions.set(UNCHARGED, uncharged);
                state.set_hidden(&hidden);
                self.keys.insert(key.clone(), state.clone());
                (RowKey::object(BUCKET, key), state.encode())
            }
        };

        let ballot = ballots.entry(row.clone()).or_insert(Ballot::ZERO);
        *ballot = at(ballot.time.0 + 1);
        Mutation::Row {
            partition: PARTITION,
            epoch: Epoch(1),
            key: row,
            ballot: *ballot,
            state,
            body: Bytes::new(),
        }
    }

    /// Takes a row away altogether.
    fn drop_row(&mut self, row: &RowKey) {
        let key = row.key.without_version();
        match (row.part, row.key.split().1) {
            (Some(part), _) => drop(self.parts.remove(&(key, part.upload, part.number))),
            (None, Some(id)) => drop(self.versions.remove(&(key, id))),
            (None, None) => drop(self.keys.remove(&key)),
        }
    }
}

fn counted(engine: &Engine) -> Option<Usage> {
    let by_partition = engine.usage(BUCKET)?;
    assert!(
        by_partition
            .iter()
            .all(|(partition, _)| *partition == PARTITION)
    );
    let usage = by_partition.first().map_or_else(Usage::default, |it| it.1);
    let saved = engine
        .usage(BUCKET.savings())?
        .first()
        .map_or(0, |it| it.1.bytes);
    assert_eq!(saved, usage.objects * SAVED_BYTES);
    Some(usage)
}

#[test]
fn what_is_counted_is_what_the_rows_hold_whatever_comes_in_which_order() {
    for seed in 0..60 {
        let mut random = Random::new(seed);
        let disk = SimulatedDisk::new(seed);
        let mut engine = create(&disk);
        let (mut model, mut ballots) = (Model::default(), HashMap::new());
        for step in 0..150 {
            let mutation = model.change(&mut random, &mut ballots);
            write(&engine, [mutation]);
            if random.chance(1, 8) {
                let rows: BTreeMap<_, _> = ballots.iter().collect();
                let at = usize::try_from(random.below(rows.len() as u64)).unwrap();
                let (row, ballot) = rows.into_iter().nth(at).unwrap();
                let (key, ballot) = (row.clone(), *ballot);
                model.drop_row(&key);
                write(&engine, [Mutation::DropRow { key, ballot }]);
            }
            if random.chance(1, 20) {
                engine.checkpoint().now_or_never().unwrap().unwrap();
            }
            // Force a recount partway through, while writes continue.
            if step == 50 {
                checkpoint_without_sums(&engine);
            }
            if step == 50 || random.chance(1, 100) {
                engine = reopen(engine, &disk);
                assert!(step > 50 || counted(&engine).is_some() == (step < 50));
            }
            if step > 50 && random.chance(1, 3) {
                let limit = 1 + usize::try_from(random.below(4)).unwrap();
                engine.inner.store.count_on(limit).unwrap();
            }
            if let Some(usage) = counted(&engine) {
                assert_eq!(usage, model.usage(), "seed {seed}, step {step}");
            }
        }

        engine.count_sums().now_or_never().unwrap().unwrap();
        engine.checkpoint().now_or_never().unwrap().unwrap();
        let engine = reopen(engine, &disk);
        assert_eq!(counted(&engine), Some(model.usage()), "seed {seed}");
    }
}

#[test]
fn a_version_that_a_repair_brings_into_a_run_of_tombstones_is_counted() {
    let engine = create(&SimulatedDisk::new(0));
    let (key, mut time) = (ObjectKey::parse("k").unwrap(), 0);
    let mut put = |row: ObjectKey, id: Option<u64>| {
        let mut state = KeyState::default();
        if let Some(id) = id {
            state.head = head(id, 1);
            let version = Version {
                id: at(id),
                is_null: false,
                made_ms: 1,
            };
            state.set_versions(Versions::default().put(version).next);
        }
        time += 1;
        let row = Mutation::Row {
            partition: PARTITION,
            epoch: Epoch(1),
            key: RowKey::object(BUCKET, row),
            ballot: at(time),
            state: state.encode(),
            body: Bytes::new(),
        };
        write(&engine, [row]);
        counted(&engine).unwrap().objects
    };

    for id in 2..100 {
        put(key.row_of(at(id)), None);
    }
    assert_eq!(put(key.clone(), Some(100)), 1);
    assert_eq!(put(key.row_of(at(50)), Some(50)), 2);
    assert_eq!(put(key.clone(), Some(1)), 1);
    assert_eq!(put(key.clone(), Some(30)), 1);
    assert_eq!(put(key, Some(101)), 2);
}
