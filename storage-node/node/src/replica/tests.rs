#![allow(clippy::unwrap_used, reason = "test code")]
//! A replica on a simulated disk. The submodules use it to test the rules in docs/internals/design/register.md.

mod chunks;
mod compared;
mod contention;
mod full_disks;
mod garbage;
mod links;
mod listings;
mod locks;
mod long_keys;
mod looks;
mod register;
mod seeks;

use super::*;
use futures_util::poll;
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::{EngineOptions, FoundRow, RowLookup};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, Epoch, Incarnation, NodeId, Shard};
use ringfort_ring::layout::{DiskEntry, Member, Members as RowMembers, NodeEntry, Row};
use ringfort_ring::register::acceptor::Claim;
use ringfort_types::id::{ObjectKey, Payload, RowKey};
use ringfort_types::manifest::{BodyOwner, BodyPlace, KeyState, ObjectHead};
use ringfort_wire::environment::{OsEntropy, WallClock};
use ringfort_wire::message::*;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};

const PARTITION: PartitionId = PartitionId(0);
const START_MS: u64 = 1_800_000_000_000;

struct HandClock(AtomicU64);

impl WallClock for HandClock {
    fn now_ms(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

struct Rig {
    disk: SimulatedDisk,
    clock: Arc<HandClock>,
    replica: DiskReplica,
}

fn options() -> EngineOptions {
    EngineOptions {
        segment_bytes: 1 << 20,
        reserve_bytes: 0,
        // Never end a scan for lack of time, so that page sizes do not depend on the machine's load.
        scan_time: std::time::Duration::from_secs(3_600),
        ..EngineOptions::default()
    }
}

/// Returns a layout with one partition, whose only member is `disk`.
pub(crate) fn layout(disk: DiskId) -> Layout {
    Layout {
        nodes: vec![NodeEntry::new(
            NodeId::from_u128(1),
            "n1".into(),
            String::new(),
            String::new(),
        )],
        disks: vec![DiskEntry::new(disk, 0, 1)],
        rows: vec![Row {
            epoch: Epoch(1),
            members: RowMembers::Stable(vec![Member {
                disk: 0,
                joined: Epoch(1),
            }]),
        }],
        ..Layout::new(ClusterId::from_u128(7), 1)
    }
}

impl Rig {
    async fn new() -> Self {
        Self::with(options()).await
    }

    async fn with(options: EngineOptions) -> Self {
        Self::on_disk(DiskId::from_u128(5), options).await
    }

    async fn on_disk(id: DiskId, options: EngineOptions) -> Self {
        ringfort_ring::invariant::enable();
        let disk = SimulatedDisk::new(1);
        let clock = Arc::new(HandClock(AtomicU64::new(START_MS)));
        let is_driven = options.is_driven_by_caller;
        let engine = Engine::create(
            Arc::new(disk.clone()) as Arc<dyn Disk>,
            id,
            ClusterId::from_u128(7),
            options,
        )
        .unwrap();
        let replica = Self::replica(engine, RecoveryReport::default(), &clock, is_driven).await;
        Self {
            disk,
            clock,
            replica,
        }
    }

    async fn replica(
        engine: Engine,
        report: RecoveryReport,
        clock: &Arc<HandClock>,
        is_driven: bool,
    ) -> DiskReplica {
        let environment = Environment::new(clock.clone(), Arc::new(OsEntropy));
        let start = Start::confirmed_for_test();
        let replica = DiskReplica::new(engine, report, environment, 500, start).unwrap();
        let engine = replica.engine().clone();
        let driven = async {
            if is_driven {
                loop {
                    engine.has_work().await;
                    engine.step();
                }
            }
            std::future::pending::<()>().await;
        };
        let layout = layout(replica.id());
        tokio::select! {
            adopted = replica.adopt_layout(&layout) => adopted.unwrap(),
            () = driven => {}
        }
        replica
    }

    /// Simulates a power cut, and opens the disk again with only the data that was synced.
    async fn crash(self) -> Self {
        let Self {
            disk,
            clock,
            replica,
        } = self;
        let disk = disk.copy_of_synced();
        drop(replica);
        let (engine, report) =
            Engine::open(Arc::new(disk.clone()) as Arc<dyn Disk>, options()).unwrap();
        let replica = Self::replica(engine, report, &clock, false).await;
        Self {
            disk,
            clock,
            replica,
        }
    }

    fn pass_ms(&self, ms: u64) {
        self.clock.0.fetch_add(ms, Ordering::SeqCst);
    }

    fn to(&self) -> Replica {
        Replica {
            disk: self.replica.id(),
            joined: Epoch(1),
        }
    }

    async fn prepare(&self, name: &str, claim: Claim) -> PrepareReply {
        let request = PrepareRequest {
            to: self.to(),
            partition: PARTITION,
            key: row(name),
            claim,
        };
        self.replica.prepare(request).await.unwrap()
    }

    async fn accept(&self, name: &str, claim: Claim, body: &str) -> AcceptReply {
        let request = AcceptRequest {
            to: self.to(),
            partition: PARTITION,
            key: row(name),
            claim,
            state: state(claim.ballot, body.len()),
        };
        let body = Payload::copy_from_slice(body.as_bytes());
        self.replica.accept(request, body).await.unwrap()
    }

    async fn read(&self, name: &str, generation: u64) -> (ReadReply, Payload) {
        let request = ReadRequest {
            to: self.to(),
            partition: PARTITION,
            epoch: Epoch(1),
            generation: Generation(generation),
            key: row(name),
            wants_body: true,
        };
        self.replica.read(request).await.unwrap()
    }
}

fn row(name: &str) -> RowKey {
    RowKey::object(BucketId([3; 16]), ObjectKey::parse(name).unwrap())
}

fn ballot(ms: u64) -> Ballot {
    Ballot {
        time: Timestamp::from_ms(START_MS + ms),
        incarnation: Incarnation([1; 16]),
    }
}

fn claim(ballot: Ballot) -> Claim {
    Claim {
        epoch: Epoch(1),
        generation: Generation(0),
        ballot,
        born: None,
    }
}

fn state(version: Ballot, len: usize) -> bytes::Bytes {
    KeyState {
        head: Some(Box::new(ObjectHead {
            version,
            owner: BodyOwner::Upload(ringfort_types::id::UploadId([0; 16])),
            modified_ms: 0,
            size: u64::try_from(len).unwrap(),
            etag: String::new(),
            headers: Vec::new(),
            metadata: Vec::new(),
            checksums: Vec::new(),
            part_count: 0,
            body: BodyPlace::INLINE,
            extensions: Default::default(),
        })),
        ..KeyState::default()
    }
    .encode()
}

fn refusal(reply: PrepareReply) -> Reason {
    match reply {
        PrepareReply::Refused(refusal) => refusal.reason,
        PrepareReply::Promised { .. } => panic!("promised"),
    }
}

fn promised(reply: PrepareReply) -> Ballot {
    match reply {
        PrepareReply::Promised { accepted, .. } => accepted,
        PrepareReply::Refused(refusal) => panic!("{refusal:?}"),
    }
}

fn list_request(rig: &Rig, prefix: &str, delimiter: Option<&str>, limit: u32) -> ListRequest {
    ListRequest {
        bucket: BucketId([3; 16]),
        generation: Generation(0),
        shard_count: 1,
        shards: vec![ShardClaim {
            shard: Shard(0),
            partition: PARTITION,
            to: rig.to(),
            epoch: Epoch(1),
        }],
        prefix: prefix.to_owned(),
        after: After::Start,
        delimiter: delimiter.map(str::to_owned),
        limit,
        examine_limit: 10_000,
        what: ListWhat::Objects,
    }
}

async fn names(rig: &Rig, request: ListRequest) -> (Vec<String>, Option<After>) {
    let page = list::list(std::slice::from_ref(&rig.replica), request);
    match page.await.unwrap() {
        ListReply::Page {
            entries,
            examined_to,
        } => {
            let names = entries.into_iter().map(|entry| match entry {
                ListEntry::Row {
                    key,
                    object: Some(_),
                    ..
                } => key.as_str().to_owned(),
                ListEntry::Row { key, .. } => format!("-{key}"),
                ListEntry::Prefix {
                    prefix, witness, ..
                } => format!("{prefix}>{witness}"),
                ListEntry::Version { key, object, .. } => {
                    let (own, version) = key.split();
                    let version = version.map_or(0, |id| id.time.ms() - START_MS);
                    format!("{}{own}@{version}", if object.is_some() { "" } else { "-" })
                }
            });
            (names.collect(), examined_to)
        }
        refused @ ListReply::Refused { .. } => panic!("{refused:?}"),
    }
}
