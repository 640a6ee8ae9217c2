#![allow(clippy::unwrap_used, reason = "test code")]
//! Tests moves of partitions between real nodes in one process. A move must lose no acknowledged write, whichever node is down
//! afterwards.

mod chunks;
mod full;
mod left;
mod log_order;
mod memberships;
mod pools;
mod recovered;
mod stays;

use super::*;
use crate::repair::Leaver;
use crate::repair::testing::{Cluster, node_id};
use bytes::Bytes;
use futures_util::StreamExt;
use ringfort_coordinator::{
    BucketRef, Change, CoordinatorOptions, InlineBody, Proposed, StoredBody,
};
use ringfort_engine::{CachePolicy, Mutation};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Era, Generation};
use ringfort_ring::layout::{Member, Members, Row};
use ringfort_ring::register::acceptor::Claim;
use ringfort_types::id::{BucketId, ObjectKey, RowKey};
use ringfort_types::manifest::{BodyList, BodyOwner, BodyPlace, KeyState, ObjectHead};
use ringfort_wire::environment::Environment;
use ringfort_wire::local::LocalTransport;
use ringfort_wire::message::{
    AcceptReply, AcceptRequest, PrepareReply, PrepareRequest, ReadRequest, StoreChunkReply,
    StoreChunkRequest, SyncFactsRequest,
};
use tokio::sync::watch;

const PARTITIONS: u32 = 8;
const BUCKET: BucketRef = BucketRef {
    id: BucketId([3; 16]),
    generation: Generation(0),
    shard_count: 4,
    partition: None,
    latest_snapshot: None,
    sees_hidden: false,
};

/// Builds members from pairs of a disk's index and the epoch at which it joined.
fn members(of: &[(u16, u64)]) -> Vec<Member> {
    let member = |(disk, joined): &(u16, u64)| Member {
        disk: *disk,
        joined: Epoch(*joined),
    };
    of.iter().map(member).collect()
}

fn stable_on(disks: &[(u16, u64)]) -> Members {
    Members::Stable(members(disks))
}

fn moving_from(old: &[(u16, u64)], new: &[(u16, u64)]) -> Members {
    Members::Joint {
        old: members(old),
        new: members(new),
    }
}

impl Cluster {
    /// Four nodes of one disk each; the first three hold everything.
    async fn new() -> Self {
        Self::with_reserve(0).await
    }

    /// Like `new`, but the fourth disk keeps `reserve_bytes` free.
    async fn with_reserve(reserve_bytes: u64) -> Self {
        let options = CoordinatorOptions {
            inline_max_bytes: 1_000,
            chunk_bytes: 10_000,
            ..CoordinatorOptions::default()
        };
        let cluster = Self::open(4, &Environment::os(), options, |index, config| {
            config.engine.segment_bytes = 4 << 20;
            if index == 3 {
                config.engine.reserve_bytes = reserve_bytes;
            }
        })
        .await;
        let first = stable_on(&[(0, 1), (1, 1), (2, 1)]);
        cluster.take_in(1, first).await;
        cluster
    }

    fn layout(&self, version: u64, row: Members) -> Arc<Layout> {
        let row = Row {
            epoch: Epoch(version),
            members: row,
        };
        let rows = vec![row; usize::try_from(PARTITIONS).unwrap()];
        self.layout_of(version, rows)
    }

    /// Applies a layout in which every partition has the members `row`, on all disks and in the coordinator.
    async fn take_in(&self, version: u64, row: Members) -> Arc<Layout> {
        let layout = self.layout(version, row);
        self.take_in_all(&layout).await;
        layout
    }

    fn joiner(&self) -> Joiner {
        Joiner {
            transport: self.transport.clone(),
            coordinator: Arc::clone(&self.coordinator),
            repair: RateLimiter::new(u64::MAX),
            balance: RateLimiter::new(u64::MAX),
            totals: Arc::default(),
            fruitless_passes: Mutex::default(),
            window_bytes: 256 << 10,
            layouts: self.layouts.subscribe(),
        }
    }

    async fn put(&self, name: &str, body: &[u8]) {
        let operation = self.coordinator.operation(None);
        let key = ObjectKey::parse(name).unwrap();
        let owner = BodyOwner::Operation(operation.id);
        let chunk_owner = self.coordinator.chunk_owner(BUCKET, &key, owner).unwrap();
        let mut writer = self.coordinator.body_writer(chunk_owner, 1_000, None);
        writer.push(Bytes::copy_from_slice(body)).await.unwrap();
        let mut stored = writer.finish().await.unwrap();
        stored.keep();
        let (place, inline) = match stored.stored() {
            StoredBody::Inline(body) => (BodyPlace::INLINE, InlineBody::New(body.clone())),
            StoredBody::Chunks(chunks) => {
                let list = BodyList {
                    chunks: chunks.clone(),
                    ..BodyList::default()
                };
                (BodyPlace::chunks(list, None), InlineBody::None)
            }
        };
        let size = u64::try_from(body.len()).unwrap();
        let written: Proposed<KeyState, ()> = self
            .coordinator
            .propose(BUCKET, &row(name), &operation, |seen| Change::Write {
                state: state(seen.ballot, owner, size, place.clone()),
                body: inline.clone(),
                answer: Vec::new(),
            })
            .await
            .unwrap();
        assert!(matches!(written, Proposed::Written { .. }));
    }

    async fn delete(&self, name: &str) {
        let operation = self.coordinator.operation(None);
        let written: Proposed<KeyState, ()> = self
            .coordinator
            .propose(BUCKET, &row(name), &operation, |_| Change::Write {
                state: KeyState::default(),
                body: InlineBody::None,
                answer: Vec::new(),
            })
            .await
            .unwrap();
        assert!(matches!(written, Proposed::Written { .. }));
    }

    /// Returns an object's body, or `None` if there is no such object.
    async fn get(&self, name: &str) -> Option<Vec<u8>> {
        let row = row(name);
        let read = self.coordinator.read::<KeyState>(BUCKET, &row, true);
        let read = read.await.unwrap();
        let head = read.state.and_then(|state| state.head)?;
        let bytes = self
            .coordinator
            .read_body(BUCKET, &row, &head, read.body, 0..head.size);
        let pieces: Vec<_> = bytes.collect().await;
        let pieces: Vec<Bytes> = pieces.into_iter().map(Result::unwrap).collect();
        Some(pieces.concat())
    }

    fn partition_of(&self, name: &str) -> PartitionId {
        let key = ObjectKey::parse(name).unwrap();
        let owner = BodyOwner::Operation(self.coordinator.operation(None).id);
        let owner = self.coordinator.chunk_owner(BUCKET, &key, owner);
        owner.unwrap().partition
    }

    fn is_synced(&self, index: u16, layout: &Layout) -> bool {
        self.disk(index).learning(layout).is_empty()
    }
}

fn row(name: &str) -> RowKey {
    RowKey::object(BUCKET.id, ObjectKey::parse(name).unwrap())
}

fn state(version: Ballot, owner: BodyOwner, size: u64, body: BodyPlace) -> KeyState {
    let head = ObjectHead {
        version,
        owner,
        modified_ms: 0,
        size,
        etag: String::new(),
        headers: Vec::new(),
        metadata: Vec::new(),
        checksums: Vec::new(),
        part_count: 0,
        body,
        extensions: Default::default(),
    };
    KeyState {
        head: Some(Box::new(head)),
        ..KeyState::default()
    }
}

fn body(number: usize) -> Vec<u8> {
    let len = [17, 900, 4_000, 25_000][number % 4];
    let byte = u8::try_from(number % 251).unwrap();
    vec![byte; len + number]
}

fn name(number: usize) -> String {
    format!("k{number:03}")
}

/// Writes objects of various sizes, and deletes every seventh again.
async fn fill(cluster: &Cluster, numbers: std::ops::Range<usize>) {
    for number in numbers {
        cluster.put(&name(number), &body(number)).await;
        if number % 7 == 0 {
            cluster.delete(&name(number)).await;
        }
    }
}

async fn check(cluster: &Cluster, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let wanted = (number % 7 != 0).then(|| body(number));
        assert_eq!(cluster.get(&name(number)).await, wanted, "{number}");
    }
}

fn joint() -> Members {
    moving_from(&[(0, 1), (1, 1), (2, 1)], &[(0, 1), (1, 1), (3, 2)])
}

fn moved() -> Members {
    stable_on(&[(0, 1), (1, 1), (3, 2)])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_member_copies_what_is_chosen_and_the_old_one_can_go() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..40).await;
    let layout = cluster.take_in(2, joint()).await;
    assert_eq!(cluster.disk(3).learning(&layout).len(), 8);
    // Write during the move, both before and after the new member starts to vote.
    fill(&cluster, 40..50).await;
    let joined = cluster.joiner().join(cluster.disk(3), &layout).await;
    assert_eq!(joined, BatchOutcome::Idle);
    fill(&cluster, 50..60).await;
    assert!(cluster.is_synced(3, &layout));
    let layout = cluster.take_in(3, moved()).await;
    check(&cluster, 0..60).await;
    // Take down one old member, so that every read depends on the new member.
    cluster.transport.remove(node_id(0));
    check(&cluster, 0..60).await;

    let mut leaver = Leaver::new(Duration::ZERO);
    let joiner = cluster.joiner();
    let left = leaver.leave(cluster.disk(2), &layout, &joiner);
    // Disk 2 may delete its data although node 0 is down, because the other two members are a majority and have every chunk.
    let (rows, chunks) = left.await.unwrap();
    assert!(rows >= 50 && chunks > 0, "{rows} {chunks}");
    assert_eq!(cluster.disk(2).left_behind(&layout), []);
    assert_eq!(
        leaver
            .leave(cluster.disk(2), &layout, &joiner)
            .await
            .unwrap(),
        (0, 0)
    );
    check(&cluster, 0..60).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_state_comes_back_empty_and_copies_again() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..20).await;
    for number in 0..PARTITIONS {
        let lost = Mutation::Lost {
            partition: PartitionId(number),
            joined: Epoch(1),
        };
        cluster.disk(2).submit_for_test(lost).await;
    }
    // Let disk 2 rejoin as a new member. The disk must discard its old rows. A row that no other disk holds never reached a
    // majority, so that row must not reappear.
    let layout = cluster.take_in(
        2,
        moving_from(&[(0, 1), (1, 1), (2, 1)], &[(0, 1), (1, 1), (2, 2)]),
    );
    let layout = layout.await;
    let joined = cluster.joiner().join(cluster.disk(2), &layout).await;
    assert_eq!(joined, BatchOutcome::Idle);
    assert!(cluster.is_synced(2, &layout));
    let stable = stable_on(&[(0, 1), (1, 1), (2, 2)]);
    cluster.take_in(3, stable).await;
    cluster.transport.remove(node_id(1));
    check(&cluster, 0..20).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_state_keeps_its_rows_while_the_others_are_silent() {
    let cluster = Cluster::new().await;
    // Take one member down, so that every acknowledged row must be on disk 2.
    cluster.transport.remove(node_id(0));
    fill(&cluster, 0..8).await;
    for number in 0..PARTITIONS {
        let lost = Mutation::Lost {
            partition: PartitionId(number),
            joined: Epoch(1),
        };
        cluster.disk(2).submit_for_test(lost).await;
    }
    cluster.wake(0);
    let row = moving_from(&[(0, 1), (1, 1), (2, 1)], &[(0, 1), (1, 1), (2, 2)]);
    let layout = cluster.take_in(2, row).await;
    cluster.transport.remove(node_id(1));
    let engine = cluster.disk(2).engine();
    let occupied = || {
        let has_rows = |number: &u32| !engine.digest(PartitionId(*number)).rows.is_empty();
        (0..PARTITIONS).filter(has_rows).count()
    };
    let before = occupied();
    let joined = cluster.joiner().join(cluster.disk(2), &layout).await;
    assert_eq!(joined, BatchOutcome::Stuck);
    assert!(before > 0 && occupied() == before);
}

/// Only two of the three old members have a write. After the move, it must be readable from just the third old member and the
/// new one.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_a_bare_majority_holds_is_not_lost_by_the_move() {
    let cluster = Cluster::new().await;
    cluster.transport.remove(node_id(2));
    fill(&cluster, 0..12).await;
    cluster.wake(2);
    let row = moving_from(&[(0, 1), (1, 1), (2, 1)], &[(0, 1), (2, 1), (3, 2)]);
    let layout = cluster.take_in(2, row).await;
    // With one of the two holders down, the remaining old members disagree. The new member must not guess which is right.
    cluster.transport.remove(node_id(1));
    cluster.joiner().join(cluster.disk(3), &layout).await;
    cluster.wake(1);
    while !cluster.is_synced(3, &layout) {
        cluster.joiner().join(cluster.disk(3), &layout).await;
    }
    let stable = stable_on(&[(0, 1), (2, 1), (3, 2)]);
    cluster.take_in(3, stable).await;
    cluster.transport.remove(node_id(0));
    check(&cluster, 0..12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_minority_of_holders_nothing_is_copied_for_good() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..8).await;
    let layout = cluster.take_in(2, joint()).await;
    cluster.transport.remove(node_id(0));
    cluster.transport.remove(node_id(2));
    let joined = cluster.joiner().join(cluster.disk(3), &layout).await;
    assert_eq!(joined, BatchOutcome::Stuck);
    assert_eq!(cluster.disk(3).learning(&layout).len(), 8);
    assert!(cluster.disk(3).learning(&layout).iter().all(|one| {
        // The new member has not learned from the old ones which outdated writes to refuse, so it does not vote yet.
        cluster.disk(3).must_adopt(one)
    }));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_member_refuses_until_it_has_adopted_and_then_what_the_old_ones_might_have_promised_away()
 {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..8).await;
    let key = row(&name(1));
    let partition = cluster.partition_of(&name(1));
    // Have the old members promise a ballot. The write (Accept) with that ballot is delayed until after the move.
    let ballot = Ballot::last_at(cluster.coordinator.environment().tick());
    let claim = |epoch| Claim {
        epoch: Epoch(epoch),
        generation: Generation(0),
        ballot,
        born: None,
    };
    for index in 0..3 {
        let prepare = PrepareRequest {
            to: Replica {
                disk: cluster.disk(index).id(),
                joined: Epoch(1),
            },
            partition,
            key: key.clone(),
            claim: claim(1),
        };
        let reply = cluster.disk(index).prepare(prepare).await.unwrap();
        assert!(matches!(reply, PrepareReply::Promised { .. }), "{reply:?}");
    }
    let layout = cluster.take_in(2, joint()).await;
    let to = Replica {
        disk: cluster.disk(3).id(),
        joined: Epoch(2),
    };
    let read = ReadRequest {
        to,
        partition,
        epoch: Epoch(2),
        generation: Generation(0),
        key: key.clone(),
        wants_body: false,
    };
    assert!(cluster.disk(3).read(read.clone()).await.is_err());
    let joined = cluster.joiner().join(cluster.disk(3), &layout).await;
    assert_eq!(joined, BatchOutcome::Idle);
    assert!(cluster.disk(3).read(read).await.is_ok());
    let accept = AcceptRequest {
        to,
        partition,
        key,
        claim: claim(2),
        state: bytes_of(&KeyState::default()),
    };
    let reply = cluster.disk(3).accept(accept, Bytes::new()).await.unwrap();
    assert!(matches!(reply, AcceptReply::Refused(_)), "{reply:?}");
}

fn bytes_of(state: &KeyState) -> Bytes {
    state.encode()
}

/// Stores a chunk whose bytes are all 9, on the first disk only and in the first epoch.
async fn store_on_the_first(
    cluster: &Cluster,
) -> (ringfort_types::manifest::ChunkRef, StoreChunkRequest) {
    let data = Bytes::from(vec![9; 5_000]);
    let chunk = ringfort_types::manifest::ChunkRef {
        id: ringfort_types::id::ChunkId([8; 16]),
        len: 5_000,
        digest: *blake3::hash(&data).as_bytes(),
    };
    let disk = cluster.disk(0);
    let partition = disk.partition_of_chunk(chunk.id).unwrap();
    let operation = cluster.coordinator.operation(None);
    let owner = ringfort_types::manifest::ChunkOwner {
        bucket: BUCKET.id,
        partition,
        key: ObjectKey::parse("k").unwrap(),
        owner: BodyOwner::Operation(operation.id),
    };
    let request = StoreChunkRequest {
        to: Replica {
            disk: disk.id(),
            joined: Epoch(1),
        },
        partition,
        epoch: Epoch(1),
        chunk,
        owner,
    };
    let reply = disk
        .store_chunk(request.clone(), data, CachePolicy::Keep)
        .await
        .unwrap();
    assert_eq!(reply, StoreChunkReply::Stored);
    (chunk, request)
}

/// Corrupts one byte of the only record on a disk that contains 64 consecutive bytes of value 9.
#[allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the test rots a segment"
)]
pub(in crate::repair) fn rot_nines(folder: &std::path::Path) {
    use std::os::unix::fs::FileExt;
    let mut flipped = 0;
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let Ok(bytes) = std::fs::read(&path) else {
            continue;
        };
        if let Some(at) = bytes.windows(64).position(|bytes| bytes == [9; 64]) {
            let file = std::fs::File::options().write(true).open(&path).unwrap();
            let at = u64::try_from(at).unwrap() + 32;
            file.write_all_at(&[8], at).unwrap();
            flipped += 1;
        }
    }
    assert_eq!(flipped, 1);
}

/// Each disk keeps a generation counter for every bucket that was ever removed. A new member must receive them all, even if they
/// take several pages to list.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_member_adopts_the_generations_of_very_many_buckets() {
    let cluster = Cluster::new().await;
    let most = u32::try_from(SyncFactsRequest::GENERATIONS_MAX).unwrap();
    let bucket = |number: u32| BucketId(u128::from(number).to_be_bytes());
    let (first, last) = (1, 2 * most + 1);
    for index in 0..3 {
        let disk = cluster.disk(index);
        let raised = (first..=last).map(|number| {
            let (bucket, generation) = (bucket(number), Generation(1));
            disk.submit_for_test(Mutation::Generation { bucket, generation })
        });
        futures_util::future::join_all(raised).await;
    }
    let layout = cluster.take_in(2, joint()).await;
    let joined = cluster.joiner().join(cluster.disk(3), &layout).await;
    assert_eq!(joined, BatchOutcome::Idle);
    for number in [first, most, most + 1, last] {
        let held = cluster.disk(3).generation_of(bucket(number));
        assert_eq!(held, Generation(1), "{number}");
    }
}

/// If a disk's clock was once a year ahead, the disk has promised to refuse all ballots before that date. A new member must not
/// inherit that promise, or it would refuse normal writes for a year.
#[tokio::test(flavor = "multi_thread")]
async fn a_promise_far_ahead_is_not_handed_on() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..8).await;
    let now = Timestamp::from_ms(Environment::os().now_ms());
    let year = now.plus_ms(365 * 86_400_000);
    cluster.disk(0).promise_up_to_for_test(year).await;
    let layout = cluster.take_in(2, joint()).await;
    let joined = cluster.joiner().join(cluster.disk(3), &layout).await;
    assert_eq!(joined, BatchOutcome::Idle);
    for number in 0..PARTITIONS {
        let floor = cluster.disk(3).floor_for_test(PartitionId(number));
        assert!(floor.time >= now && floor.time < now.plus_ms(3_600_000));
    }
}

/// If a majority shared a wrong clock, it has promised ballots far in the future. A partition must be able to move without
/// waiting for that time.
#[tokio::test(flavor = "multi_thread")]
async fn a_move_does_not_wait_for_the_time_that_a_wrong_clock_has_shown() {
    let cluster = Cluster::new().await;
    fill(&cluster, 0..8).await;
    let now = Timestamp::from_ms(Environment::os().now_ms());
    let [day, year] = [1, 365].map(|days| now.plus_ms(days * 86_400_000));
    cluster.disk(0).promise_up_to_for_test(year).await;
    cluster.disk(1).promise_up_to_for_test(day).await;
    let layout = cluster.take_in(2, joint()).await;
    let joined = cluster.joiner().join(cluster.disk(3), &layout).await;
    assert_eq!(joined, BatchOutcome::Idle);
    assert!(cluster.is_synced(3, &layout));
    for number in 0..PARTITIONS {
        let floor = cluster.disk(3).floor_for_test(PartitionId(number));
        assert!(floor.time >= day && floor.time < year);
    }
}
