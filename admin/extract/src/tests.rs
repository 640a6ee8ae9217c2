//! Each rule on disks whose records the test has chosen. Real clusters write the disks in `tests/system` and `compat-tests`.

#![allow(clippy::disallowed_methods, reason = "test code")]

mod damage;
mod folder;
mod merge;
mod pins;

use crate::report::Summary;
use crate::{Event, ExtractError, ExtractOptions, Source, extract};
use bytes::Bytes;
use futures_util::FutureExt as _;
use ringfort_engine::disk::Disk as _;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::testing::{self, BUCKET};
use ringfort_engine::{ChunkOwner, Engine, Mutation};
use ringfort_kms::OfflineKeys;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_ring::register::versions::{Version, Versions};
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, RowKey, UploadId};
use ringfort_types::manifest::{
    BodyList, BodyOwner, BodyPlace, ChunkRef, Extensions, KeyState, ObjectHead,
};
use std::fs;
use std::path::Path;
use std::sync::Arc;

const PARTITION: PartitionId = PartitionId(0);
const OWNER: BodyOwner = BodyOwner::Upload(UploadId([1; 16]));

/// A member of the only partition, with the bucket `b`.
struct TestDisk {
    files: SimulatedDisk,
    engine: Engine,
}

impl TestDisk {
    fn with(mutations: impl IntoIterator<Item = Mutation>) -> Self {
        let files = SimulatedDisk::new(1);
        let disk = Self {
            engine: testing::create(&files),
            files,
        };
        let record = [&[1][..], &BUCKET.0].concat();
        let name = RowKey::object(BucketId::SYSTEM, key("bucket/b").key);
        let joined = Mutation::Joined {
            partition: PARTITION,
            epoch: Epoch(1),
        };
        disk.write([
            joined,
            row(name, 1, &state(1, record.len(), BodyPlace::INLINE), &record),
        ]);
        disk.write(mutations);
        disk
    }

    fn write(&self, mutations: impl IntoIterator<Item = Mutation>) {
        for mutation in mutations {
            testing::write(&self.engine, [mutation]);
        }
        self.engine.quiet();
    }

    fn checkpoint(&self) {
        self.engine.checkpoint().now_or_never().unwrap().unwrap();
    }

    /// The last place in the log that has this text.
    fn find(&self, text: &str) -> (String, u64) {
        let names = self.files.list().unwrap().into_iter();
        let found = names
            .filter(|it| it.starts_with("segment"))
            .rev()
            .find_map(|name| {
                let bytes = self.files.bytes(&name)?;
                Some((
                    name,
                    bytes
                        .windows(text.len())
                        .rposition(|it| it == text.as_bytes())? as u64,
                ))
            });
        found.unwrap()
    }

    fn rot(self, text: &str) -> Self {
        let (name, offset) = self.find(text);
        assert!(self.files.flip_bit(&name, offset, 0));
        self
    }
}

fn ballot(time: u64) -> Ballot {
    Ballot::last_at(Timestamp(time))
}

fn key(name: &str) -> RowKey {
    RowKey::object(BUCKET, ObjectKey::parse(name).unwrap())
}

fn state(time: u64, size: usize, body: BodyPlace) -> KeyState {
    let head = ObjectHead {
        version: ballot(time),
        owner: OWNER,
        modified_ms: 1_000,
        size: size as u64,
        etag: String::new(),
        headers: Vec::new(),
        metadata: Vec::new(),
        checksums: Vec::new(),
        part_count: 0,
        body,
        extensions: Extensions::new(),
    };
    KeyState {
        head: Some(Box::new(head)),
        ..KeyState::default()
    }
}

fn row(key: RowKey, time: u64, state: &KeyState, body: &[u8]) -> Mutation {
    Mutation::Row {
        partition: PARTITION,
        epoch: Epoch(1),
        key,
        ballot: ballot(time),
        state: state.encode(),
        body: Bytes::copy_from_slice(body),
    }
}

fn put(name: &str, time: u64, body: &str) -> Mutation {
    row(
        key(name),
        time,
        &state(time, body.len(), BodyPlace::INLINE),
        body.as_bytes(),
    )
}

fn delete(name: &str, time: u64) -> Mutation {
    row(key(name), time, &KeyState::default(), &[])
}

fn drop_row(name: &str, time: u64) -> Mutation {
    Mutation::DropRow {
        key: key(name),
        ballot: ballot(time),
    }
}

fn chunk(id: u8, text: &str) -> Mutation {
    Mutation::Chunk {
        id: ChunkId([id; 16]),
        partition: PARTITION,
        epoch: Epoch(1),
        owner: ChunkOwner {
            bucket: BUCKET,
            partition: PARTITION,
            key: key("k").key,
            owner: OWNER,
        },
        digest: blake3::hash(text.as_bytes()).into(),
        data: text.to_owned().into(),
    }
}

fn chunked(time: u64, chunks: &[(u8, &str)]) -> KeyState {
    let reference = |(id, text): &(u8, &str)| ChunkRef {
        id: ChunkId([*id; 16]),
        len: text.len().try_into().unwrap(),
        digest: blake3::hash(text.as_bytes()).into(),
    };
    let list = BodyList {
        chunks: chunks.iter().map(reference).collect(),
        parts: Vec::new(),
    };
    state(
        time,
        chunks.iter().map(|it| it.1.len()).sum(),
        BodyPlace::chunks(list, None),
    )
}

/// The same object as a version, whose id is its time.
fn versioned(mut state: KeyState, removed: Option<u64>) -> KeyState {
    let id = state.head.as_ref().unwrap().version;
    let newest = Some(Version {
        id,
        is_null: false,
        made_ms: 1_000,
    });
    state.set_versions(Versions {
        newest,
        null: None,
        removed: removed.map(ballot),
    });
    state.set_original_id(Some(&id.time.0.to_string()));
    state
}

/// A version of `k` as the key's value, and then in its own row.
fn version(time: u64, body: &str) -> [Mutation; 2] {
    let state = versioned(state(time, body.len(), BodyPlace::INLINE), None);
    let own = RowKey::object(BUCKET, key("k").key.row_of(ballot(time)));
    [key("k"), own].map(|at| row(at, time, &state, body.as_bytes()))
}

struct Output {
    options: ExtractOptions,
    parent: tempfile::TempDir,
}

impl Output {
    fn new() -> Self {
        let parent = tempfile::tempdir().unwrap();
        let options = ExtractOptions {
            to: parent.path().join("out"),
            has_versions: true,
            skips_syncs: true,
            ..ExtractOptions::default()
        };
        Self { options, parent }
    }

    fn watch(
        &self,
        disks: &[&TestDisk],
        observe: &mut dyn FnMut(Event<'_>),
    ) -> Result<Summary, ExtractError> {
        let source = |disk: &&TestDisk| Source {
            name: "disk".to_owned(),
            disk: Arc::new(disk.files.clone()),
        };
        let sources: Vec<_> = disks.iter().map(source).collect();
        let writes = || disks.iter().map(|it| it.files.operations()).sum::<u64>();
        let before = writes();
        let ended =
            extract(&sources, &self.options, OfflineKeys::default(), observe).now_or_never();
        assert_eq!(writes(), before, "a disk was written to");
        ended.unwrap()
    }

    /// `files` are all files but the reports, as `PATH=CONTENT`.
    #[track_caller]
    fn check(&self, disks: &[&TestDisk], files: &[&str]) -> Summary {
        let summary = self.watch(disks, &mut |_| ()).unwrap();
        assert_eq!(files_in(&self.options.to, ""), files, "{summary:?}");
        summary
    }
}

fn files_in(folder: &Path, prefix: &str) -> Vec<String> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let name = format!("{prefix}{}", entry.file_name().display());
        if entry.path().is_dir() {
            files.extend(files_in(&entry.path(), &format!("{name}/")));
        } else if !name.starts_with("report") && prefix != ".extract/" {
            files.push(format!(
                "{name}={}",
                fs::read_to_string(entry.path()).unwrap()
            ));
        }
    }
    files.sort();
    files
}

#[track_caller]
fn check(disks: &[&TestDisk], files: &[&str]) -> Summary {
    Output::new().check(disks, files)
}
