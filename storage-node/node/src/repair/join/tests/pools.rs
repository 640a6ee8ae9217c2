//! Tests repair in one erasure-coded partition, with two data fragments and one parity fragment.

use super::*;
use ringfort_erasure::{Fragment, finish_and_encode};
use ringfort_ring::level::Level;
use ringfort_ring::piece::{Piece, PieceId};
use ringfort_types::data_key::DataKey;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkOwner;
use ringfort_wire::seal::ChunkSealer;

const CODED: PartitionId = PartitionId(PARTITIONS);
const FIRST: [(u16, u64); 3] = [(0, 2), (1, 2), (2, 2)];

struct CodedCluster {
    cluster: Cluster,
    layout: Arc<Layout>,
    /// The write or upload that is recorded as having stored the test's chunks. No object refers to them.
    owner: ChunkOwner,
}

impl CodedCluster {
    /// Creates a cluster in which disks 0, 1 and 2 store fragments 0, 1 and 2.
    async fn new() -> Self {
        let cluster = Cluster::new().await;
        let mut layout =
            Arc::unwrap_or_clone(cluster.layout(2, stable_on(&[(0, 1), (1, 1), (2, 1)])));
        layout.level = Level::NEWEST;
        let mut layout = layout.with_first_code(Code::new(2, 1).unwrap()).unwrap();
        layout.rows[CODED.0 as usize].members = stable_on(&FIRST);
        let layout = Arc::new(layout);
        cluster.take_in_all(&layout).await;
        let owner = BodyOwner::Operation(cluster.coordinator.operation(None).id);
        let key = ObjectKey::parse("coded").unwrap();
        let owner = cluster
            .coordinator
            .chunk_owner(BUCKET, &key, owner)
            .unwrap();
        Self {
            cluster,
            layout,
            owner,
        }
    }

    /// Generates chunks of the partition in id order. Each item has the chunk's three fragments, followed by a whole copy.
    fn chunks(&self) -> impl Iterator<Item = Vec<Fragment>> {
        let placement = self.layout.chunk_placement();
        let ids =
            (1_u128..).map(|n| PieceId::new((n << 48).to_be_bytes(), 0, Piece::Whole).to_bytes());
        ids.filter(move |id| placement.partition_of(*id) == CODED)
            .map(|id| {
                let mut sealer = ChunkSealer::new(&DataKey::new([7; 32]), id, 100);
                sealer.push(&[1; 100]);
                let (chunk, data, mut pieces) =
                    finish_and_encode(Code::new(2, 1).unwrap(), ChunkId(id), sealer).unwrap();
                pieces.push((chunk, data));
                pieces
            })
    }

    async fn store(&self, disk: u16, (piece, data): &Fragment) {
        let disk = self.cluster.disk(disk);
        disk.keep_copy(CODED, Epoch(2), piece, &self.owner, data.clone())
            .await
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_member_merges_listings_whose_pages_end_at_different_chunks() {
    let coded = CodedCluster::new().await;
    let chunks: Vec<_> = coded.chunks().take(20).collect();
    let holdings: [&[(u16, usize)]; 4] =
        [&[(0, 0), (1, 1)], &[(0, 0), (0, 3)], &[(2, 2)], &[(0, 3)]];
    for (pieces, held) in chunks.iter().zip(holdings.into_iter().cycle()) {
        for (disk, piece) in held {
            coded.store(*disk, &pieces[*piece]).await;
        }
    }
    let (cluster, mut layout) = (&coded.cluster, (*coded.layout).clone());
    layout.version = 3;
    layout.rows[CODED.0 as usize] = Row {
        epoch: Epoch(3),
        members: moving_from(&FIRST, &[(0, 2), (1, 2), (3, 3)]),
    };
    let layout = Arc::new(layout);
    cluster.take_in_all(&layout).await;
    assert_eq!(
        cluster.joiner().join(cluster.disk(3), &layout).await,
        BatchOutcome::Idle
    );
    for pieces in chunks {
        let (fragment, data) = &pieces[2];
        let stored = cluster
            .disk(3)
            .engine()
            .chunk(fragment.id, 0..fragment.len)
            .await;
        assert_eq!(stored.unwrap().as_ref(), Some(data));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_remains_of_a_failed_write_do_not_count_as_missing() {
    let coded = CodedCluster::new().await;
    let pieces = coded.chunks().next().unwrap();
    let (disk, joiner, chunk) = (coded.cluster.disk(2), coded.cluster.joiner(), pieces[3].0);
    let rebuilder = Rebuilder::new(&joiner, disk, &joiner.repair);
    let run_queue = async || {
        disk.rebuilds().rank(PieceId::parse(chunk.id.0).unwrap(), 0);
        Box::pin(rebuilder.run_queue(&coded.layout)).await;
    };
    coded.store(0, &pieces[0]).await;
    assert!(disk.note_chunk(chunk, coded.owner.clone()));
    run_queue().await;
    assert!(!disk.note_chunk(chunk, coded.owner.clone()));
    assert_eq!(disk.rebuilds().len(), 0);

    coded.store(1, &pieces[1]).await;
    run_queue().await;
    assert!(disk.engine().has_chunk(pieces[2].0.id).unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn fragments_are_rebuilt_in_the_order_of_their_sources_logs() {
    let coded = CodedCluster::new().await;
    let mut chunks: Vec<_> = coded.chunks().take(20).collect();
    chunks.reverse();
    for pieces in &chunks {
        tokio::join!(coded.store(0, &pieces[0]), coded.store(1, &pieces[1]));
    }
    let (cluster, mut layout) = (&coded.cluster, (*coded.layout).clone());
    layout.version = 3;
    layout.rows[CODED.0 as usize] = Row {
        epoch: Epoch(3),
        members: moving_from(&FIRST, &[(0, 2), (1, 2), (3, 3)]),
    };
    let layout = Arc::new(layout);
    cluster.take_in_all(&layout).await;
    let (joiner, requests) = cluster.scripted(|_, _| None);
    joiner.join(cluster.disk(3), &layout).await;
    assert_eq!(joiner.totals.lock().pools.fragments, 20);
    for disk in [0_u16, 1] {
        let log: Vec<_> = chunks.iter().map(|it| it[usize::from(disk)].0.id).collect();
        log_order::assert_follows(&log_order::fetched_chunks(&requests, disk), &log);
    }
}

/// Damage has hidden a fragment's deletion on a former member, and the record of its join. A recovery then renews the partition,
/// and no later move changes its epoch. Nothing else would ever free the fragment.
#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_strands_no_piece_on_a_former_member() {
    for is_held in [true, false] {
        let coded = CodedCluster::new().await;
        let cluster = &coded.cluster;
        let fragment = coded.chunks().next().unwrap().remove(2);
        coded.store(3, &fragment).await;
        let mut layout = (*coded.layout).clone();
        layout.era = Era(1);
        layout.version = ringfort_ring::recover::first_version(layout.era);
        layout.rows[CODED.0 as usize].epoch = Epoch(layout.version);
        layout.deletions_held_since_ms = is_held.then_some(0);
        let layout = Arc::new(layout);
        cluster.take_in_all(&layout).await;

        let joiner = cluster.joiner();
        let mut leaver = Leaver::new(Duration::ZERO);
        let left = leaver.leave(cluster.disk(3), &layout, &joiner);
        assert_eq!(left.await.unwrap(), (0, 1));
        let is_handed_over = cluster.disk(2).engine().has_chunk(fragment.0.id);
        assert_eq!(is_handed_over.unwrap(), is_held);
    }
}
