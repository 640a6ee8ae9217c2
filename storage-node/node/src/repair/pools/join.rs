//! Fills a new member of an erasure-coded partition with its share of the data. That share is one fragment or whole copy of each
//! chunk.
//!
//! Every chunk that any member lists is included, even if no object refers to it. The chunk's writer may be about to commit.

use super::plan::{Step, has_heard_enough};
use super::rebuilder::{Inventory, PoolPartition, REBUILT_AT_ONCE, RebuildError, Rebuilder};
use crate::repair::join::window::{Holder, Stretch, Wanted, Window};
use crate::replica::Learning;
use futures_util::future::{FutureExt as _, join_all};
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::Layout;
use ringfort_ring::piece::{PieceId, chunk_of};
use ringfort_ring::quorum::Replica;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{ChunkOwner, ChunkRef};
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{FindPiecesReply, LeafSet, RecordName, ScanChunksRequest};
use std::collections::BTreeMap;
use tokio::time::Instant;

/// The number of pieces (fragments or whole chunks) in one page of a member's listing. Up to two pages per member are buffered.
const PAGE: u16 = if cfg!(test) { 3 } else { 500 };
/// The estimated memory for the description of one chunk.
const INVENTORY_BYTES: usize = 3 << 10;

/// The pieces (fragments or whole chunks) that one member has listed so far, in the order of their ids.
struct Listing {
    member: Replica,
    pieces: Vec<(ChunkRef, ChunkOwner)>,
    state: ListingState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ListingState {
    /// Everything up to this id has been listed.
    Open(ChunkId),
    Finished,
    Silent,
    /// The member has lost or given up its replica, so there is no point in waiting for it.
    Ended,
}

/// The partitions that could not be copied completely, each with its first error. Their moves must not end yet.
type Failures = Mutex<BTreeMap<PartitionId, String>>;

/// An erasure-coded chunk for which this disk has yet to store its fragment or whole copy.
struct ChunkToTake<'p> {
    partition: &'p PoolPartition<'p>,
    learning: &'p Learning,
    listed: Inventory<'p>,
    /// The id of one fragment or whole copy that will be read for this chunk. Its position on the source disk decides when the
    /// chunk is fetched, so that the disk avoids seeks.
    ///
    /// The chunk's other fragments were written at the same time, so this order suits their disks too.
    leading: ChunkId,
}

impl Wanted for ChunkToTake<'_> {
    const AT_ONCE: usize = REBUILT_AT_ONCE;

    fn name(&self) -> RecordName {
        RecordName::Chunk(self.leading)
    }
}

fn note(failed: &Failures, partition: PartitionId, outcome: Result<(), String>) {
    if let Err(why) = outcome {
        failed.lock().entry(partition).or_insert(why);
    }
}

impl Rebuilder<'_> {
    /// Stores this disk's share of every chunk in the erasure-coded partitions in `learning`.
    ///
    /// Returns the partitions that are still incomplete, each with the reason. If one chunk cannot be rebuilt, the other chunks
    /// of its partition are still tried.
    pub(crate) async fn join(
        &self,
        layout: &Layout,
        learning: &BTreeMap<PartitionId, Learning>,
    ) -> BTreeMap<PartitionId, String> {
        let failed = Failures::default();
        let mut partitions = Vec::new();
        for (id, one) in learning {
            match PoolPartition::of(layout, *id) {
                Some(partition) => partitions.push((partition, one)),
                None => note(&failed, *id, Err("it belongs to no pool".to_owned())),
            }
        }
        let mut window = Window::new();
        for (partition, one) in &partitions {
            let listed = self.list_into(&mut window, partition, one, &failed).await;
            note(&failed, partition.id, listed);
        }
        self.take_window(&mut window, &failed).await;
        failed.into_inner()
    }

    async fn take_window<'p>(&self, window: &mut Window<ChunkToTake<'p>>, failed: &Failures) {
        let copy = |_, chunks: Stretch<ChunkToTake<'p>>| {
            let taking = async move {
                for (_, one) in chunks {
                    let taken = match self.joiner.is_outdated(one.learning) {
                        true => Err("the layout has changed".to_owned()),
                        false => self.take(one.partition, one.learning.own, one.listed).await,
                    };
                    note(failed, one.partition.id, taken);
                }
                // Return no chunks to be retried on another disk, because `take` has already tried all sources.
                (Stretch::new(), false)
            };
            taking.boxed()
        };
        let own = self.disk.id();
        self.joiner.transfer(own, self.limiter, window, copy).await;
    }

    /// Lists a partition's chunks, and adds those that this disk lacks to `window`. Whenever the window is full, copies its
    /// chunks.
    async fn list_into<'p>(
        &self,
        window: &mut Window<ChunkToTake<'p>>,
        partition: &'p PoolPartition<'p>,
        learning: &'p Learning,
        failed: &Failures,
    ) -> Result<(), String> {
        let listing = |member| Listing {
            member,
            pieces: Vec::new(),
            state: ListingState::Open(ChunkId::default()),
        };
        let mut listings: Vec<_> = partition.members().into_iter().map(listing).collect();

        let mut outcome = Ok(());
        while let Some(reached) = listed_by_all(&listings) {
            join_all(
                listings
                    .iter_mut()
                    .map(|it| self.list_more(partition, it, reached)),
            )
            .await;

            let listed = members_in(&listings, |it| {
                matches!(it, ListingState::Open(_) | ListingState::Finished)
            });
            let silent = members_in(&listings, |it| it == ListingState::Silent);
            if !listed.contains(&learning.own) {
                return Err("the layout has changed".to_owned());
            }
            if !has_heard_enough(&partition.slots, &listed, &silent) {
                outcome = outcome.and(Err(
                    "too few of its members listed their fragments".to_owned()
                ));
            }

            for listed in take_listed(partition, &mut listings) {
                self.joiner.note_step(self.disk.id());
                let (member, leading) = match listed.survey.next_step(learning.own) {
                    Step::Done => continue,
                    Step::Make { .. } if !self.disk.has_room_for_copies() => {
                        return Err(RebuildError::NoRoom.to_string());
                    }
                    Step::Make { mut from, .. } => {
                        from.sort_by_key(|(member, _)| member.disk);
                        let (member, piece) = from[0];
                        let (source, _) = &listed.described[&piece];
                        (member, source.id)
                    }
                    Step::Wait | Step::Skip => (learning.own, ChunkId::default()),
                };
                let node = partition.layout.node_of(member.disk);
                let holder = Holder {
                    disk: member.disk,
                    node: node.ok_or("a member has no node")?.id,
                };
                let chunk = ChunkToTake {
                    partition,
                    learning,
                    listed,
                    leading,
                };
                window.push(chunk, INVENTORY_BYTES, vec![holder]);
            }

            if window.is_full(self.joiner.window_bytes) {
                self.take_window(window, failed).await;
            }
        }
        outcome
    }

    /// Fetches the next page of a member's listing. Does nothing if the listing is already a page ahead of `reached`, the
    /// position of the slowest member's listing.
    async fn list_more(
        &self,
        partition: &PoolPartition<'_>,
        listing: &mut Listing,
        reached: ChunkId,
    ) {
        let (ListingState::Open(after), to) = (listing.state, listing.member) else {
            return;
        };
        if after > reached && listing.pieces.len() >= usize::from(PAGE) {
            return;
        }

        let wanted = vec![LeafSet {
            to,
            partition: partition.id,
            epoch: partition.epoch,
            leaves: u32::MAX,
        }];
        let request = ScanChunksRequest {
            wanted,
            after: Some(after),
            limit: PAGE,
        };
        listing.state = match self.ask(partition, to, request).await {
            Some(reply) if reply.refused.is_empty() => {
                listing.pieces.extend(reply.chunks);
                reply
                    .examined
                    .map_or(ListingState::Finished, ListingState::Open)
            }
            // A refused scan gives no reason, so ask separately whether the member has lost its replica.
            Some(_) => match self.find_pieces(partition, to, ChunkId::default()).await {
                Some(FindPiecesReply::Ended) => ListingState::Ended,
                _ => ListingState::Silent,
            },
            None => ListingState::Silent,
        };
    }

    /// Stores what this disk should hold of one chunk, or leaves the chunk out if it cannot be rebuilt.
    async fn take(
        &self,
        partition: &PoolPartition<'_>,
        own: Replica,
        mut listed: Inventory<'_>,
    ) -> Result<(), String> {
        let chunk = listed.survey.chunk;
        let mut repaired = Box::pin(self.repair_chunk(partition, own, &mut listed)).await;
        if matches!(
            repaired,
            Err(RebuildError::Unavailable | RebuildError::Unrecoverable)
        ) {
            // The listings may be minutes old, so ask the members again before giving up on the chunk.
            let mut fresh = self.survey(partition, chunk).await;
            repaired = Box::pin(self.repair_chunk(partition, own, &mut fresh)).await;
        }

        match repaired {
            Ok(bytes) => {
                let mut totals = self.joiner.totals.lock();
                totals.chunks += u64::from(bytes > 0);
                totals.bytes += bytes;
            }
            // Queue the chunk for repair, which reports it as lost if an object needs it.
            Err(RebuildError::Unrecoverable) => self.disk.rebuilds().add(chunk, Instant::now()),
            Err(error) => return Err(format!("chunk {}: {error}", ChunkId(chunk.to_bytes()))),
        }
        Ok(())
    }
}

/// Returns the chunk id that the slowest unfinished listing has reached, or `None` if all listings have ended.
fn listed_by_all(listings: &[Listing]) -> Option<ChunkId> {
    let open = listings.iter().filter_map(|listing| match listing.state {
        ListingState::Open(after) => Some(after),
        ListingState::Finished | ListingState::Silent | ListingState::Ended => None,
    });
    open.min()
}

fn members_in(listings: &[Listing], state: fn(ListingState) -> bool) -> Vec<Replica> {
    listings
        .iter()
        .filter(|it| state(it.state))
        .map(|it| it.member)
        .collect()
}

/// Removes the fully listed chunks from `listings`. Returns an inventory for each, which says what each member holds of the
/// chunk.
///
/// A chunk is fully listed once every member's listing has reached the chunk's id. No fragment can come later, because the
/// fragments' ids sort before the chunk's id.
fn take_listed<'p>(
    partition: &'p PoolPartition<'_>,
    listings: &mut [Listing],
) -> Vec<Inventory<'p>> {
    let reached = listed_by_all(listings);
    let mut chunks = BTreeMap::new();
    for listing in listings {
        let passed = listing
            .pieces
            .partition_point(|(piece, _)| reached.is_none_or(|id| chunk_of(piece.id.0) <= id.0));
        for (piece, owner) in listing.pieces.drain(..passed) {
            if let Some(id) = PieceId::parse(piece.id.0) {
                let inventory = chunks
                    .entry(id.chunk())
                    .or_insert_with(|| Inventory::new(partition, id));
                inventory.add(listing.member, piece, owner);
            }
        }
    }
    chunks.into_values().collect()
}
