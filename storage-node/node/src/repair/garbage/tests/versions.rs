//! Tests garbage collection of the chunks of an object's older versions.

use super::*;
use ringfort_coordinator::{Owned, behind_rows};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::versions::{self, Version};

const LEN: usize = 1_000;

impl Collected {
    /// Applies `next` to the value of the key `k`, writes the result, and returns its ballot.
    async fn change_versions(
        &self,
        next: impl Fn(KeyState, Ballot) -> (KeyState, versions::Change) + Sync,
    ) -> Ballot {
        let (key, operation) = (row(BUCKET.id, "k"), self.coordinator().operation(None));
        let decide = |seen: Seen<'_, KeyState>| {
            let (mut state, change) = next(seen.state.cloned().unwrap_or_default(), seen.ballot);
            state.set_versions(change.next);
            let write = Change::<_, ()>::Write {
                state,
                body: InlineBody::None,
                answer: Vec::new(),
            };
            behind_rows(&key, &seen, &change, write)
        };
        let done = self.coordinator().propose(BUCKET, &key, &operation, decide);
        let Proposed::Written { ballot, .. } = done.await.unwrap() else {
            panic!("the value was not written");
        };
        self.await_all_replicas(&key).await;
        ballot
    }

    /// Adds a version with one chunk.
    async fn put_version(&self, owner: BodyOwner) -> Ballot {
        let body = BodyPlace::chunks(self.store(BUCKET, "k", owner, LEN).await, None);
        self.change_versions(|before, id| {
            let version = Version {
                id,
                is_null: false,
                made_ms: 0,
            };
            let change = before.versions().put(version);
            (state(owner, body.clone(), LEN), change)
        })
        .await
    }

    async fn owned(&self, owner: BodyOwner) -> Owned {
        let key = ObjectKey::parse("k").unwrap();
        let owner = self.coordinator().chunk_owner(BUCKET, &key, owner).unwrap();
        let owned = self.coordinator().owned(&owner, Generation(0));
        owned.await.unwrap()
    }
}

fn upload(n: u8) -> BodyOwner {
    BodyOwner::Upload(UploadId([n; 16]))
}

/// The collector must keep the chunks of a version that is dated before the start of its own write. That happens if a clock is
/// set back during the write.
///
/// A search that went back only to the write's start would miss the version, and the chunks would look unreferenced.
#[tokio::test(flavor = "multi_thread")]
async fn a_version_that_is_older_than_its_operation_keeps_its_chunks() {
    let mut cluster = Collected::new().await;
    let mut operation = cluster.coordinator().operation(None).id;
    operation.born = operation.born.plus_ms(30_000);
    let owner = BodyOwner::Operation(operation);
    cluster.put_version(owner).await;
    for n in 0..10 {
        cluster.put_version(upload(n)).await;
    }
    assert!(matches!(cluster.owned(owner).await, Owned::Chunks(_)));
    cluster.pass(2 * AGE);
    let report = cluster.collect(3).await;
    assert_eq!((report.chunks_deleted, report.failed), (0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_version_loses_its_chunks_although_a_search_has_seen_it() {
    let mut cluster = Collected::new().await;
    let oldest = cluster.put_version(upload(0)).await;
    for n in 1..10 {
        cluster.put_version(upload(n)).await;
    }
    assert!(matches!(cluster.owned(upload(0)).await, Owned::Chunks(_)));
    let remove = |before: KeyState, _| {
        let change = before.versions().remove(oldest, None);
        (before, change)
    };
    cluster.change_versions(remove).await;
    cluster.pass(2 * AGE);
    cluster.collect(3).await;
    cluster.comes_to_chunks([9; 3]).await;
}

/// A transport that counts the requests for pages of a listing.
struct CountedListings(Arc<LocalTransport>, AtomicU64);

impl Transport for CountedListings {
    fn send(
        &self,
        node: NodeId,
        lane: Lane,
        request: Request,
        payload: Payload,
        deadline: Duration,
    ) -> BoxFuture<Result<(Response, Payload), CallError>> {
        let is_listing = matches!(request, Request::List(_));
        self.1.fetch_add(u64::from(is_listing), Ordering::SeqCst);
        self.0.send(node, lane, request, payload, deadline)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_not_listed_again_for_each_of_its_versions() {
    let mut cluster = Collected::new().await;
    for n in 0..30 {
        cluster.put_version(upload(n)).await;
    }
    let counted = Arc::new(CountedListings(cluster.transport.clone(), 0.into()));
    let (_sender, layout) = tokio::sync::watch::channel(Some(cluster.layout.clone()));
    cluster.collector.coordinator = Arc::new(Coordinator::new(
        counted.clone(),
        layout,
        cluster.collector.environment.clone(),
        CoordinatorOptions::default(),
    ));
    for n in 0..30 {
        assert!(matches!(cluster.owned(upload(n)).await, Owned::Chunks(_)));
    }
    let listings = counted.1.load(Ordering::SeqCst);
    assert!((1..10).contains(&listings), "{listings}");
}
