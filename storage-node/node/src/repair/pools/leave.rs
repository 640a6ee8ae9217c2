//! Checks whether a disk may delete its pieces of an erasure-coded partition that has moved away. A piece is a fragment or a
//! whole copy of a chunk.
//!
//! The disk first sends the current members any pieces that they lack. This matters if the disk was out of service during the
//! move. It may then hold the one fragment that makes a chunk readable again.

use super::plan::{Step, pool_slot};
use super::rebuilder::{Inventory, PoolPartition, Rebuilder};
use crate::repair::owners::OwnerCache;
use ringfort_engine::EngineError;
use ringfort_engine::compare::LeafMasks;
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::Layout;
use ringfort_ring::merkle::Leaves;
use ringfort_ring::piece::PieceId;
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkRef;
use ringfort_wire::message::DigestsRequest;
use std::collections::BTreeMap;

impl Rebuilder<'_> {
    /// Sends the members of an erasure-coded partition the fragments and whole copies that they lack. Called after this disk has
    /// left the partition. Returns whether the disk may now delete the partition's data.
    pub(crate) async fn hand_over(
        &self,
        layout: &Layout,
        id: PartitionId,
    ) -> Result<bool, EngineError> {
        let Some(partition) = PoolPartition::of(layout, id) else {
            // The partition no longer exists, because its pool (set of erasure-coded partitions) has been dropped.
            return Ok(true);
        };

        let doubtful = self.doubtful_leaves(&partition).await.unwrap_or(u32::MAX);
        let doubtful = LeafMasks::from([(id, doubtful)]);
        let mut owners = OwnerCache::new(&self.joiner.coordinator, self.disk);
        let mut after = None;
        let mut may_delete = true;
        loop {
            let scanned = self.disk.chunks_in(&doubtful, after).await?;
            for (id, _) in scanned.found {
                let Some(id) = PieceId::parse(id.0) else {
                    continue;
                };
                let mut inventory = self.survey(&partition, id).await;
                let is_wanted = !inventory.survey.recipients(id.piece()).is_empty();
                match self
                    .release(&partition, id, &mut inventory, &mut owners)
                    .await
                {
                    Ok(true) | Err(EngineError::Corrupt { .. }) => {}
                    // A member does not answer, so this disk must keep this piece and probably most others. Give up now rather
                    // than check them all, because the disk cannot copy new partitions during this check.
                    Ok(false) if inventory.survey.awaits_member() && !is_wanted => {
                        return Ok(false);
                    }
                    Ok(false) => may_delete = false,
                    Err(error) => return Err(error),
                }
            }

            after = scanned.examined;
            if after.is_none() {
                return Ok(may_delete);
            }
        }
    }

    /// Returns a bit mask of the leaves whose chunks must be checked one by one. Returns `None` if a member does not answer.
    ///
    /// A leaf is a subdivision of the partition, with its own checksum. A leaf must be checked if the members disagree on that
    /// checksum, or if no member has the same checksum as this disk.
    async fn doubtful_leaves(&self, partition: &PoolPartition<'_>) -> Option<u32> {
        let mut members = Vec::new();
        for slot in partition.slots.wanted() {
            let replicas = vec![(slot.replica, partition.id, partition.epoch)];
            let mut reply = self
                .ask(partition, slot.replica, DigestsRequest { replicas })
                .await?;
            let sums = Leaves::from_sums(&reply.digests.pop()??.chunks)?;
            members.push((pool_slot(&partition.slots, partition.id, slot), sums));
        }
        let own = self.disk.engine().digest(partition.id).chunks;
        let mut unmatched = u32::MAX;
        let mut differing = 0;
        for ((slot, sums), (next, next_sums)) in members.iter().zip(members.iter().cycle().skip(1))
        {
            unmatched &= own.differing(sums);
            differing |= slot.difference(sums, *next, next_sums).occupied();
        }
        Some(unmatched | differing)
    }

    /// Sends a fragment or whole copy of a chunk to the members that need it, and returns whether this disk may now delete it.
    async fn release(
        &self,
        partition: &PoolPartition<'_>,
        id: PieceId,
        inventory: &mut Inventory<'_>,
        owners: &mut OwnerCache<'_>,
    ) -> Result<bool, EngineError> {
        let engine = self.disk.engine();
        let piece = id.piece();
        let id = ChunkId(id.to_bytes());
        let survey = &inventory.survey;
        let recipients = survey.recipients(piece);
        if recipients.is_empty() && survey.may_release(piece) {
            return Ok(true);
        }

        let Some(facts) = engine.chunk_facts(id).await? else {
            return Ok(true);
        };
        // This disk may delete its piece if the chunk is unreferenced and the members hold none of the chunk's pieces. If a
        // member does hold a piece, the chunk's write may still be in progress. Only garbage collection can rule that out.
        // During a deletion hold, the members take over even an unreferenced piece.
        if survey.held.is_empty()
            && owners.is_wanted(id, &facts.owner).await == Some(false)
            && self.joiner.coordinator.deletion_hold().await.is_none()
        {
            return Ok(true);
        }

        let len = facts.len_bytes;
        let digest = facts.digest;
        for to in recipients {
            let Some(data) = engine.chunk(id, 0..len).await? else {
                return Ok(true);
            };
            let copy = (ChunkRef { id, len, digest }, facts.owner.clone(), data);
            self.send_piece(partition, inventory, to, copy).await;
        }

        // The members rebuild no piece of an unreferenced chunk, so it would not count as stored until it is collected, which can
        // take a day. But its write may still be in progress. So this disk completes the chunk, instead of giving up its piece.
        if !inventory.survey.may_release(piece)
            && !inventory.survey.awaits_member()
            && owners.is_wanted(id, &facts.owner).await == Some(false)
        {
            self.complete(partition, inventory).await;
        }
        Ok(inventory.survey.may_release(piece))
    }

    /// Makes the pieces that the members lack, and sends them there. After a failure, the next handover tries again.
    async fn complete(&self, partition: &PoolPartition<'_>, inventory: &mut Inventory<'_>) {
        let mut fetched = BTreeMap::new();
        for to in partition.members() {
            if !inventory.survey.silent.contains(&to)
                && let Step::Make { piece, from } = inventory.survey.next_step(to)
                && let Ok(Some(made)) = self
                    .make_piece(partition, inventory, piece, &from, &mut fetched)
                    .await
            {
                self.send_piece(partition, inventory, to, made).await;
            }
        }
    }
}
