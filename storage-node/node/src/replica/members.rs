//! The partitions that this disk is a member of: as which replica, in which epoch, and whether it votes.
//!
//! An epoch is durable before anything is answered in it, and nothing is ever answered in an older one
//! (docs/internals/design/moves.md). While a newer epoch is being written, the membership is closed. The epoch's record follows
//! everything admitted earlier in the log, so answers in the new epoch include all of that, durably. A sync that read while an Accept
//! of the old epoch was still queued would miss it.

use super::PoolSlot;
use parking_lot::{RwLock, RwLockReadGuard};
use ringfort_engine::partition_map::PartitionMap;
use ringfort_engine::{Commit, Engine, EngineError, Mutation, PartitionFacts};
use ringfort_ring::class::ChunkPlacement;
use ringfort_ring::id::{DiskId, Epoch, Era, PartitionId};
use ringfort_ring::layout::{DiskStanding, Layout, Members as RowMembers};
use ringfort_ring::quorum::Replica;
use ringfort_ring::recover::may_begin_alone;
use ringfort_ring::restore::merges;
use ringfort_types::id::ChunkId;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::SyncStatusReply;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, watch};

/// How long a request waits for a newer epoch to become durable: enough for a few fsyncs.
const OPENS_WITHIN: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Members {
    memberships: RwLock<PartitionMap<Membership>>,
    chunk_placement: RwLock<Option<ChunkPlacement>>,
    /// The memberships that a restore has made, and that do not vote yet. Locked after `memberships`.
    pub(super) unmerged: RwLock<BTreeMap<PartitionId, Replica>>,
    /// Notified when closed memberships open.
    opened: Notify,
    /// Layouts are applied one at a time.
    adopting: Mutex<()>,
    /// How many layouts have been applied.
    adopted: watch::Sender<u64>,
    /// This disk's progress as a new member, and the basis that it was computed from.
    progress: parking_lot::Mutex<Option<(Basis, Progress)>>,
}

/// This disk's place in a partition.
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
    /// A newer epoch is being written to disk.
    Closed,
    /// A new member that has not yet adopted the old members' floor, promise, bound and generations.
    New,
}

/// Held from a decision until its record has a place in the log, so that no epoch changes in between.
pub(super) struct LockedMemberships<'a>(RwLockReadGuard<'a, PartitionMap<Membership>>);

impl LockedMemberships<'_> {
    /// The epoch that the named replica answers in.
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

impl Members {
    /// Applies a layout: closes the memberships whose epoch rises, makes the epochs durable, and reopens the memberships. A
    /// partition that has already answered in a newer layout is not affected.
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
            if facts.epoch > row.epoch || (replica.is_none() && facts.joined == Epoch(0)) {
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
        self.close(&next);
        // Before any membership opens in the partitions of a new storage class.
        *self.chunk_placement.write() = Some(layout.chunk_placement());
        for commit in records(engine, layout, &rising, &next) {
            commit.await?;
        }
        for commit in end(engine, &ended) {
            match commit.await {
                // A disk that accepts no writes cannot vote anyway: it has no membership in this layout or a later one.
                Ok(_) | Err(EngineError::WritesClosed { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        {
            let mut memberships = self.memberships.write();
            for (partition, membership) in &mut next {
                // The new member may have adopted while the epochs were being written, and nothing would open its membership again.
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

    /// Closes every membership that is about to change.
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

    /// The partitions that a recovery gave this disk with no member to adopt from, each with its epoch and this disk's identity.
    /// The disk starts on its own there.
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

    /// Lets a new member vote, once it has durably adopted what it must.
    pub(super) fn open(&self, partition: PartitionId, epoch: Epoch, replica: Replica) -> bool {
        let mut memberships = self.memberships.write();
        let membership = memberships.get_mut(&partition);
        // A merge holds in any epoch.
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

    /// Waits until the partition's membership is not closed.
    ///
    /// # Errors
    /// `Unavailable` if its epoch does not become durable in time.
    pub(super) async fn settled(&self, partition: PartitionId) -> Result<(), NodeError> {
        if !self.is_closed(partition) {
            return Ok(());
        }
        let opens = async {
            loop {
                // Register before checking: the membership may open in between.
                let mut opened = std::pin::pin!(self.opened.notified());
                opened.as_mut().enable();
                if !self.is_closed(partition) {
                    return;
                }
                opened.await;
            }
        };
        // Boxed: it is rare, and would make the future of every request larger.
        Box::pin(tokio::time::timeout(OPENS_WITHIN, opens))
            .await
            .map_err(|_| {
                NodeError::new(
                    NodeErrorCode::Unavailable,
                    format!("partition {partition}: a newer layout is not durable yet"),
                )
            })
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

    pub(super) fn is_member(&self) -> bool {
        !self.memberships.read().is_empty()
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

    /// The epoch that the named replica answers in.
    pub(super) fn epoch_of(&self, to: Replica, partition: PartitionId) -> Result<Epoch, NodeError> {
        self.memberships().epoch_of(to, partition)
    }

    /// This disk's epoch and identity in a partition, whether it is voting or new; `None` if it has no membership there, or while the
    /// membership is closed.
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

    /// Whether the partition's chunks belong on this disk. False for a member that has not adopted yet: it will copy all chunks
    /// anyway, and if its move is cancelled first, nothing would ever clean up its chunks.
    pub(super) fn keeps_chunks(&self, partition: PartitionId) -> bool {
        let memberships = self.memberships.read();
        let membership = memberships.get(&partition);
        membership.is_some_and(|membership| membership.standing != Standing::New)
    }

    /// This disk's slot, if the partition belongs to a pool and the disk keeps its chunks.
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

    /// Adds this disk's progress as a new member. Called every second, so it inspects no partition unless something has changed.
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

    /// The partitions in which the layout names an identity of this disk that has ended, with the epoch at which that joined.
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

/// What determines a disk's role in its partitions: the role changes only if this does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Basis {
    layout: (Era, u64),
    fact_changes: u64,
    /// Memberships change a moment after the facts of their layout.
    adopted: u64,
}

/// A disk's progress in the partitions in which it is a new member.
#[derive(Debug, Default)]
struct Progress {
    synced: Vec<(DiskId, PartitionId, Epoch)>,
    learning: Vec<(DiskId, PartitionId, Epoch)>,
    /// Partitions in which its identity has ended.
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
            // While a disk refills a partition that it lost, its previous identity is still in the row, but has ended.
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

/// The join epoch of a disk's newest identity in a row; `disk` is its index.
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

/// A disk's newest identity in a row. While it rejoins a partition in which it lost state, the row also lists its old identity,
/// which has ended.
fn identity_in(layout: &Layout, partition: PartitionId, disk: DiskId) -> Option<Replica> {
    let members = layout.rule(partition)?.members();
    let own = members.into_iter().filter(|one| one.disk == disk);
    own.max_by_key(|one| one.joined)
}

/// The standing of a disk with these facts as that replica; `None` if it has already had a later identity. Only members that
/// joined when the partition was `created` may start empty.
fn standing(facts: &PartitionFacts, replica: Replica, created: Epoch) -> Option<Standing> {
    match facts.joined.cmp(&replica.joined) {
        std::cmp::Ordering::Equal => Some(Standing::Votes),
        std::cmp::Ordering::Less if replica.joined == created => Some(Standing::Votes),
        std::cmp::Ordering::Less => Some(Standing::New),
        std::cmp::Ordering::Greater => None,
    }
}

/// The epoch up to which a recovery has given up a disk's identities; 0 if none has.
fn given_up(layout: &Layout, disk: DiskId) -> Epoch {
    let entry = layout.disk(disk).map(|(_, entry)| entry);
    let entry = entry.filter(|entry| entry.standing == DiskStanding::Out);
    entry.map_or(Epoch(0), |entry| entry.given_up)
}

/// The records that end this disk's identities: it was given up, and must not vote again in a row that still names it.
fn end(engine: &Engine, ended: &[(PartitionId, Epoch)]) -> Vec<Commit> {
    let lost = ended.iter().map(|(partition, joined)| {
        engine.submit(Mutation::Lost {
            partition: *partition,
            joined: *joined,
        })
    });
    lost.collect()
}

/// The records that make rising epochs, and the identities of a partition's first members, durable.
fn records(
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
