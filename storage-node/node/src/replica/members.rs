//! Tracks which partitions this disk is a member of, and whether it votes in each. To *vote* is to take part in reads and writes.
//!
//! A partition's *epoch* is a number that rises when its members change (docs/internals/design/moves.md). Reads and writes carry
//! the epoch that their sender knows. The disk writes a new epoch to its log before serving it, and then refuses older epochs.
//! During that write, the membership is *closed* and requests wait.
//!
//! The log is written in order. So all writes of the old epoch are durable before the first reply in the new epoch. Otherwise a
//! new member could copy the partition, and miss a write that was still queued.

use super::PoolSlot;
use ringfort_engine::partition_map::PartitionMap;
use ringfort_engine::{Commit, Engine, EngineError, Mutation, PartitionFacts};
use ringfort_ring::class::ChunkPlacement;
use ringfort_ring::id::{DiskId, Epoch, Era, PartitionId};
use ringfort_ring::invariant;
use ringfort_ring::layout::{DiskStanding, Layout, Members as RowMembers};
use ringfort_ring::quorum::Replica;
use ringfort_ring::recover::may_begin_alone;
use ringfort_ring::restore::merges;
use ringfort_ring::salvage::CopyState;
use ringfort_types::id::ChunkId;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::locks::{RwLock, RwLockReadGuard};
use ringfort_wire::message::SyncStatusReply;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, watch};

/// How long a request waits while a change of its partition's members is being written to disk. This is enough for a few fsyncs.
const OPENS_WITHIN: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Members {
    memberships: RwLock<PartitionMap<Membership>>,
    chunk_placement: RwLock<Option<ChunkPlacement>>,
    /// The partitions in which this disk must merge restored backups before it votes. Lock this after `memberships`.
    pub(super) unmerged: RwLock<BTreeMap<PartitionId, Replica>>,
    /// Wakes the requests that wait while a new epoch is being written.
    opened: Notify,
    /// Held while a layout is applied, so that layouts are applied one at a time.
    adopting: Mutex<()>,
    /// How many layouts have been applied.
    adopted: watch::Sender<u64>,
    /// Caches this disk's progress in copying partitions. The cache is valid as long as the [`Basis`] is unchanged.
    progress: ringfort_wire::locks::Mutex<Option<(Basis, Progress)>>,
}

/// This disk's membership in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Membership {
    epoch: Epoch,
    replica: Replica,
    standing: Standing,
    slot: Option<PoolSlot>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Standing {
    Votes,
    /// The partition's members are changing. Requests wait until the new epoch (membership version) is written to disk.
    Closed,
    /// The disk is a new member, and does not vote until it has learned from the old members which outdated writes to refuse.
    New,
}

/// A lock that keeps this disk's memberships and their epochs (versions) from changing. A write takes it before checking its
/// epoch, and holds it until the write is queued in the log.
pub(super) struct LockedMemberships<'a>(RwLockReadGuard<'a, PartitionMap<Membership>>);

impl LockedMemberships<'_> {
    /// Returns the partition's current epoch. Fails unless this disk votes there now, and a request addressed to `to` is meant
    /// for it. For that, `to` must name this disk and the epoch in which it last joined the partition.
    pub(super) fn epoch_of(&self, to: Replica, partition: PartitionId) -> Result<Epoch, NodeError> {
        let not_member = |why: &str| {
            Err(NodeError::new(
                NodeErrorCode::NotMember,
                format!("partition {partition}: {why}"),
            ))
        };
        match self
            .0
            .get(&partition)
            .filter(|membership| membership.replica == to)
        {
            None => not_member("this disk is not a member with that identity"),
            Some(membership) => match membership.standing {
                Standing::Votes => Ok(membership.epoch),
                Standing::New => {
                    not_member("this disk is a new member and has not adopted its promises yet")
                }
                Standing::Closed => Err(NodeError::new(
                    NodeErrorCode::Unavailable,
                    format!("partition {partition}: a newer layout is being applied"),
                )),
            },
        }
    }
}

/// Whether the disk has ever been a member of the partition. Its data proves that too, because damage may hide the record of a join.
pub(super) fn was_member(engine: &Engine, partition: PartitionId) -> bool {
    engine.partition(partition).joined > Epoch(0)
        || !engine.digest(partition).rows.is_empty()
        || !engine.digest(partition).chunks.is_empty()
}

impl Members {
    /// Applies a layout to this disk's memberships.
    ///
    /// A partition's epoch rises when its members change. For each such partition, this suspends requests, stores the new epoch,
    /// and resumes serving. A stored epoch is never lowered.
    pub(super) async fn adopt(&self, engine: &Engine, layout: &Layout) -> Result<(), EngineError> {
        let _one_at_a_time = self.adopting.lock().await;

        let disk = engine.disk_id();
        let mut next = PartitionMap::default();
        let mut rising = Vec::new();
        let mut ended = Vec::new();
        let given_up = given_up(layout, disk);
        for number in 0..layout.partition_count() {
            let partition = PartitionId(number);
            let Some(row) = layout.row(partition) else {
                continue;
            };
            let facts = engine.partition(partition);
            let replica = identity_in(layout, partition, disk);
            if replica.is_some_and(|replica| replica.joined <= given_up) {
                if facts.joined > Epoch(0) && !facts.is_lost() {
                    ended.push((partition, facts.joined));
                }
                continue;
            }
            if facts.epoch > row.epoch || (replica.is_none() && !was_member(engine, partition)) {
                continue;
            }

            if facts.epoch < row.epoch {
                rising.push((partition, row.epoch));
            }
            if let Some(replica) = replica
                && let Some(standing) = standing(&facts, replica, layout.created(partition))
            {
                let membership = Membership {
                    epoch: row.epoch,
                    replica,
                    standing,
                    slot: PoolSlot::of(layout, partition, disk),
                };
                next.insert(partition, membership);
            }
        }

        // Stop admitting writes in the old epochs before the new epochs are queued in the log.
        self.close(&next);
        // Update the mapping from chunks to partitions first, because the partitions of a new storage class need it as soon as
        // they serve requests.
        *self.chunk_placement.write() = Some(layout.chunk_placement());

        for commit in submit_epochs_and_joins(engine, layout, &rising, &next) {
            commit.await?;
        }
        for commit in submit_endings(engine, &ended) {
            match commit.await {
                // A disk that accepts no writes cannot record that it has left these partitions. That is safe to ignore, because
                // neither this layout nor a later one lets it vote in them.
                Ok(_) | Err(EngineError::WritesClosed { .. }) => {}
                Err(error) => return Err(error),
            }
        }

        {
            let mut memberships = self.memberships.write();
            for (partition, membership) in &mut next {
                invariant!(
                    memberships
                        .get(partition)
                        .is_none_or(|old| old.epoch <= membership.epoch),
                    "the epoch of partition {partition} must not fall"
                );
                // This disk may have finished joining the partition since `next` was computed. `open` has then been called on the
                // map that `next` is about to replace, and is not called again. So grant the vote in `next` too.
                let has_joined =
                    || engine.partition(*partition).joined == membership.replica.joined;
                if membership.standing == Standing::New && has_joined() {
                    membership.standing = Standing::Votes;
                }
            }
            let new = next.iter().filter(|(_, it)| it.standing == Standing::New);
            let new = new.map(|(partition, it)| (*partition, it.replica));
            *self.unmerged.write() = new.filter(|(_, it)| merges(it.joined)).collect();
            *memberships = next;
        }

        self.adopted.send_modify(|count| *count += 1);
        self.opened.notify_waiters();
        Ok(())
    }

    /// Ends every membership, so that the disk stops answering.
    pub(super) fn leave_all(&self) {
        self.memberships.write().clear();
    }

    /// Suspends every membership that differs in `next`. Its requests wait until the new layout is applied.
    fn close(&self, next: &PartitionMap<Membership>) {
        for (partition, membership) in self.memberships.write().iter_mut() {
            let stays = next.get(partition).is_some_and(|next| {
                next.epoch == membership.epoch && next.replica == membership.replica
            });
            if !stays {
                membership.standing = Standing::Closed;
            }
        }
    }

    /// Returns the partitions in which this disk must start voting on its own, because `unsafe-recover` left no majority to
    /// copy from. Each comes with its epoch and this disk's identity in it.
    pub(super) fn to_begin(&self, layout: &Layout) -> Vec<(PartitionId, Epoch, Replica)> {
        let memberships = self.memberships.read();
        let new = memberships
            .iter()
            .filter(|(_, membership)| membership.standing == Standing::New);
        new.filter(|(partition, membership)| {
            let row = layout.row(**partition);
            row.is_some_and(|row| {
                row.epoch == membership.epoch && may_begin_alone(layout, row, membership.replica)
            })
        })
        .map(|(partition, membership)| (*partition, membership.epoch, membership.replica))
        .collect()
    }

    /// Lets a new member vote, and returns whether it does now. The caller must have durably recorded the join.
    pub(super) fn open(&self, partition: PartitionId, epoch: Epoch, replica: Replica) -> bool {
        let mut memberships = self.memberships.write();
        let membership = memberships.get_mut(&partition);
        // The disk has prepared its join for `epoch`, so it may vote only if the partition is still in that epoch. The exception
        // is a disk that has joined by merging restored backups, because that merge is valid in any epoch.
        let membership = membership.filter(|it| it.epoch == epoch || merges(replica.joined));
        match membership.filter(|it| it.replica == replica) {
            Some(membership) if membership.standing == Standing::New => {
                membership.standing = Standing::Votes;
                self.unmerged.write().remove(&partition);
                true
            }
            Some(membership) => membership.standing == Standing::Votes,
            None => false,
        }
    }

    /// Waits while a new epoch (membership version) of the partition is being written to disk.
    ///
    /// # Errors
    /// `Unavailable` if its epoch does not become durable in time.
    pub(super) async fn wait_while_closed(
        &self,
        engine: &Engine,
        partition: PartitionId,
    ) -> Result<(), NodeError> {
        if !self.is_closed(partition) {
            return Ok(());
        }
        let opens = async {
            loop {
                // Register for the notification before checking, so that one that is sent just after the check is not missed.
                let mut opened = std::pin::pin!(self.opened.notified());
                opened.as_mut().enable();
                if !self.is_closed(partition) {
                    return;
                }
                opened.await;
            }
        };
        // A disk that hangs or has failed stores no epoch. Its rebuild would otherwise wait for it once for every partition.
        //
        // Waiting is rare. Box this future, so that it does not make the future of every request larger.
        if engine.takes_writes()
            && Box::pin(tokio::time::timeout(OPENS_WITHIN, opens))
                .await
                .is_ok()
        {
            return Ok(());
        }
        let why = format!("partition {partition}: a newer layout is not durable yet");
        Err(NodeError::new(NodeErrorCode::Unavailable, why))
    }

    fn is_closed(&self, partition: PartitionId) -> bool {
        let memberships = self.memberships.read();
        let membership = memberships.get(&partition);
        membership.is_some_and(|membership| membership.standing == Standing::Closed)
    }

    /// The memberships, locked against changes.
    pub(super) fn memberships(&self) -> LockedMemberships<'_> {
        LockedMemberships(self.memberships.read())
    }

    /// The partition of a chunk; `None` before a layout is known.
    pub(super) fn partition_of_chunk(&self, chunk: ChunkId) -> Option<PartitionId> {
        let placement = self.chunk_placement.read();
        Some(placement.as_ref()?.partition_of(chunk.0))
    }

    /// Whether this disk has a partition that it has not lost, and need not merge first. A restored disk must merge all first.
    pub(super) fn has_any_to_serve(&self, engine: &Engine) -> bool {
        let memberships = self.memberships.read();
        let unmerged = self.unmerged.read();
        let is_restoring = unmerged
            .values()
            .any(|it| CopyState::of(it.joined).is_none());
        !is_restoring
            && memberships.iter().any(|(partition, it)| {
                !unmerged.contains_key(partition)
                    && engine.lost_up_to(*partition) < Some(it.replica.joined)
            })
    }

    /// The partitions in which this disk votes, and their epochs.
    pub(super) fn voting(&self) -> Vec<(PartitionId, Epoch)> {
        let memberships = self.memberships.read();
        let voting = memberships
            .iter()
            .filter(|(_, it)| it.standing == Standing::Votes);
        voting
            .map(|(partition, it)| (*partition, it.epoch))
            .collect()
    }

    /// Returns the partition's current epoch. Fails unless this disk votes there now, and a request addressed to `to` is meant
    /// for it. For that, `to` must name this disk and the epoch in which it last joined the partition.
    pub(super) fn epoch_of(&self, to: Replica, partition: PartitionId) -> Result<Epoch, NodeError> {
        self.memberships().epoch_of(to, partition)
    }

    /// Returns the partition's epoch and this disk's identity in it, even if the disk does not vote yet. Returns `None` if the
    /// disk is not a member, or while a new epoch is being written.
    pub(super) fn membership_in(&self, partition: PartitionId) -> Option<(Epoch, Replica)> {
        let memberships = self.memberships.read();
        let membership = memberships.get(&partition)?;
        (membership.standing != Standing::Closed).then_some((membership.epoch, membership.replica))
    }

    /// This disk's identity in a partition, if it is a member.
    pub(super) fn replica_in(&self, partition: PartitionId) -> Option<Replica> {
        let memberships = self.memberships.read();
        memberships
            .get(&partition)
            .map(|membership| membership.replica)
    }

    /// Whether this disk should fetch the partition's chunks when it finds them missing.
    ///
    /// A new member should not fetch until it votes. It will copy all chunks anyway. Also, a disk cleans up only partitions that
    /// it has once joined. If the move were cancelled before the join, the fetched chunks would stay behind.
    pub(super) fn keeps_chunks(&self, partition: PartitionId) -> bool {
        let memberships = self.memberships.read();
        let membership = memberships.get(&partition);
        membership.is_some_and(|membership| membership.standing != Standing::New)
    }

    /// Returns this disk's slot in an erasure-coded partition, which determines the fragments that it stores. Returns `None` if
    /// the partition is replicated, or the disk has not joined it.
    pub(super) fn slot_in(&self, partition: PartitionId) -> Option<PoolSlot> {
        let memberships = self.memberships.read();
        memberships
            .get(&partition)
            .filter(|membership| membership.standing != Standing::New)?
            .slot
    }

    pub(super) fn adoptions(&self) -> watch::Receiver<u64> {
        self.adopted.subscribe()
    }

    pub(super) fn basis(&self, engine: &Engine, layout: &Layout) -> Basis {
        Basis {
            layout: (layout.era, layout.version),
            fact_changes: engine.fact_changes(),
            adopted: *self.adopted.borrow(),
        }
    }

    /// Adds to `reply` which partitions this disk has copied, is copying or has lost. This is called every second, so the
    /// result is cached until something changes.
    pub(super) fn sync_status(
        &self,
        engine: &Engine,
        layout: &Layout,
        reply: &mut SyncStatusReply,
    ) {
        self.with_progress(engine, layout, |progress| {
            reply.synced.extend(&progress.synced);
            reply.learning.extend(&progress.learning);
            reply.lost.extend(&progress.lost);
        });
    }

    /// Returns the partitions in which the layout still lists this disk, although the disk has lost or given up its replica. Each
    /// comes with the epoch (layout version) at which that replica joined.
    pub(super) fn ended(&self, engine: &Engine, layout: &Layout) -> Vec<(PartitionId, Epoch)> {
        self.with_progress(engine, layout, |progress| {
            let lost = progress.lost.iter();
            lost.map(|(_, partition, joined)| (*partition, *joined))
                .collect()
        })
    }

    fn with_progress<T>(
        &self,
        engine: &Engine,
        layout: &Layout,
        read: impl FnOnce(&Progress) -> T,
    ) -> T {
        let basis = self.basis(engine, layout);
        let mut known = self.progress.lock();
        let progress = match known.take() {
            Some((of, progress)) if of == basis => progress,
            _ => Progress::of(engine, layout),
        };
        read(&known.insert((basis, progress)).1)
    }
}

/// The versions of everything that determines a disk's role in its partitions. While this value stays equal, no role has
/// changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Basis {
    layout: (Era, u64),
    fact_changes: u64,
    /// The number of layouts that the disk has applied.
    ///
    /// `fact_changes` alone is not enough. It rises when partition metadata is written, but the memberships in memory change a
    /// moment later. A result that was computed in between would never be seen as outdated.
    adopted: u64,
}

/// The moving partitions that a disk has copied (`synced`) or is still copying (`learning`), and the partitions that it has lost.
#[derive(Debug, Default)]
struct Progress {
    synced: Vec<(DiskId, PartitionId, Epoch)>,
    learning: Vec<(DiskId, PartitionId, Epoch)>,
    /// The partitions in which the layout still lists this disk, although the disk has lost or given up its replica.
    lost: Vec<(DiskId, PartitionId, Epoch)>,
}

impl Progress {
    fn of(engine: &Engine, layout: &Layout) -> Self {
        let mut progress = Self::default();
        let disk = engine.disk_id();
        let at = layout.disks.iter().position(|entry| entry.id == disk);
        let Some(at) = at.and_then(|at| u16::try_from(at).ok()) else {
            return progress;
        };

        for (number, row) in (0_u32..).zip(&layout.rows) {
            let partition = PartitionId(number);
            let Some(joined) = joined_at(&row.members, at) else {
                continue;
            };

            let is_over = engine
                .lost_up_to(partition)
                .is_some_and(|lost| lost >= joined);
            if is_over {
                progress.lost.push((disk, partition, joined));
            }
            // A disk that is refilling a lost partition appears twice in the layout, as an old and as a new member. Report the
            // old member as lost.
            if let RowMembers::Joint { old, .. } = &row.members {
                let before = old.iter().find(|member| member.disk == at);
                let before = before.filter(|member| member.joined < joined);
                let before = before.map(|member| (disk, partition, member.joined));
                progress.lost.extend(before);
            }

            let replica = Replica { disk, joined };
            if matches!(row.members, RowMembers::Stable(_))
                || !layout.syncing_members(partition).contains(&replica)
            {
                continue;
            }
            let facts = engine.partition(partition);
            let has_synced = facts.joined == joined && !is_over && facts.synced == row.epoch;
            let list = if has_synced {
                &mut progress.synced
            } else {
                &mut progress.learning
            };
            list.push((disk, partition, row.epoch));
        }

        progress
    }
}

/// Returns the epoch (layout version) at which a disk last joined a partition, or `None` if it is not among `members`. `disk` is
/// the disk's index in the layout.
fn joined_at(members: &RowMembers, disk: u16) -> Option<Epoch> {
    let sets: [&[ringfort_ring::layout::Member]; 2] = match members {
        RowMembers::Stable(members) => [members, &[]],
        RowMembers::Joint { old, new } => [old, new],
    };
    let own = sets
        .into_iter()
        .flatten()
        .filter(|member| member.disk == disk);
    own.map(|member| member.joined).max()
}

/// Returns a disk's identity as a member of a partition, or `None` if it is not one. While a disk is being refilled after losing
/// data, the layout lists it twice. This returns the entry that joined later.
fn identity_in(layout: &Layout, partition: PartitionId, disk: DiskId) -> Option<Replica> {
    let members = layout.rule(partition)?.members();
    let own = members.into_iter().filter(|one| one.disk == disk);
    own.max_by_key(|one| one.joined)
}

/// Decides whether a disk can vote in a partition as `replica`, or has to join first. `facts` is what the disk has stored about
/// the partition.
///
/// A disk that has been a member since the partition was `created` votes at once, because there is nothing to copy. Returns
/// `None` if `replica` is outdated, because the disk has since joined again.
fn standing(facts: &PartitionFacts, replica: Replica, created: Epoch) -> Option<Standing> {
    match facts.joined.cmp(&replica.joined) {
        std::cmp::Ordering::Equal => Some(Standing::Votes),
        std::cmp::Ordering::Less if replica.joined == created => Some(Standing::Votes),
        std::cmp::Ordering::Less => Some(Standing::New),
        std::cmp::Ordering::Greater => None,
    }
}

/// Returns the epoch at which `unsafe-recover` gave up this disk, or 0 if the disk has not been given up. The disk may no longer
/// vote in any partition that it joined at or before that epoch.
fn given_up(layout: &Layout, disk: DiskId) -> Epoch {
    let entry = layout.disk(disk).map(|(_, entry)| entry);
    let entry = entry.filter(|entry| entry.standing == DiskStanding::Out);
    entry.map_or(Epoch(0), |entry| entry.given_up)
}

/// Queues log records which say that this disk is no longer a replica of the `ended` partitions. A forced recovery has given the
/// disk up, so it must not vote again even where the layout still lists it.
fn submit_endings(engine: &Engine, ended: &[(PartitionId, Epoch)]) -> Vec<Commit> {
    let lost = ended.iter().map(|(partition, joined)| {
        engine.submit(Mutation::Lost {
            partition: *partition,
            joined: *joined,
        })
    });
    lost.collect()
}

/// Queues the log records for applying a layout. Each partition in `rising` gets an `Epoch` record. A newly created partition
/// gets a `Joined` record if this disk is one of its first members.
fn submit_epochs_and_joins(
    engine: &Engine,
    layout: &Layout,
    rising: &[(PartitionId, Epoch)],
    next: &PartitionMap<Membership>,
) -> Vec<Commit> {
    let mut commits = Vec::new();
    for (partition, epoch) in rising {
        commits.push(engine.submit(Mutation::Epoch {
            partition: *partition,
            epoch: *epoch,
        }));
    }
    for (partition, membership) in next {
        let created = layout.created(*partition);
        let is_first =
            membership.replica.joined == created && membership.standing == Standing::Votes;
        if is_first && engine.partition(*partition).joined < created {
            commits.push(engine.submit(Mutation::Joined {
                partition: *partition,
                epoch: created,
            }));
        }
    }
    commits
}
