//! The layout: an explicit, versioned table of which disks hold which partition (docs/internals/design/placement.md).
//!
//! Each partition has one entry, called a row, which lists the disks that hold it (its members). Rows refer to disks by 16-bit
//! index, so that a layout of 65,536 partitions stays small. A row's epoch is the layout version that last changed that row.

use crate::class::StorageClass;
use crate::id::{BootId, ClusterId, DiskId, Epoch, Era, NodeId, PartitionId};
use crate::invariant;
use crate::level::Level;
use crate::pool::{Pool, PoolState};
use crate::quorum::{QuorumRule, Replica};
use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

mod bytes;

/// One version of the layout: which disks hold which partitions.
///
/// Invariants, checked by [`Layout::check`]:
/// - at least one node, one disk, one row; ids are unique; every index points into its table;
/// - a row's members sit on distinct disks, and there are 1 to [`Layout::MAX_REPLICAS`] of them. A row of an erasure-coded pool
///   instead has one member per fragment, or none if the pool was dropped;
/// - no row's or member's epoch is above the layout's version, and no member joined after its row's epoch;
/// - the version is 1 or more, and `replicas` is 1, 3 or 5;
/// - this release supports the feature level;
/// - storage classes are distinct, and leave at least one standard partition;
/// - no listed node has a revoked certificate;
/// - the control set is 1, 3 or 5 distinct nodes of the table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Layout {
    /// The cluster that this layout belongs to.
    pub cluster: ClusterId,
    /// A counter that rises when an operator forces the cluster to continue after a loss, with `unsafe-recover`.
    pub era: Era,
    /// Incremented by every change, starting at 1.
    pub version: u64,
    /// The number of replicas that a partition should have: 1, 3 or 5. The design calls this N.
    pub replicas: u8,
    /// The feature level, which limits writes to the stored formats that every process can read. Never decreases.
    pub level: Level,
    /// The layout version that last changed `control`.
    pub control_epoch: Epoch,
    /// The control set: the 1, 3 or 5 nodes that vote on layout changes, as indexes into `nodes`.
    pub control: Vec<u16>,
    /// The previous value of `control` while that set of voters is being replaced, and otherwise empty. During the replacement,
    /// every layout change needs a majority of both sets.
    pub control_before: Vec<u16>,
    /// Whether an operator has paused the moves that only rebalance. Repair continues.
    pub is_balancing_paused: bool,
    /// The nodes.
    pub nodes: Vec<NodeEntry>,
    /// The disks of all nodes.
    pub disks: Vec<DiskEntry>,
    /// One entry per partition, indexed by partition id. The standard partitions come first, followed by those of storage classes
    /// and erasure-coded pools in order of creation.
    pub rows: Vec<Row>,
    /// The storage classes that an operator has defined, oldest first.
    pub classes: Vec<StorageClass>,
    /// Every erasure-coded pool that the cluster has ever had, by number.
    pub pools: Vec<Pool>,
    /// The nodes and gateways whose certificates are revoked.
    pub revoked: BTreeSet<NodeId>,
    /// When a restore or a recovery began to hold the deletions of background jobs, rounded down to the hour. `None` once an
    /// operator has released them.
    pub deletions_held_since_ms: Option<u64>,
}

/// A storage node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeEntry {
    /// The node's id.
    pub id: NodeId,
    /// The node's human-readable name.
    pub name: String,
    /// The address of the node's internode listener: `host:port`.
    pub address: String,
    /// The node's failure domain.
    pub zone: String,
    /// Whether the node is in service, in maintenance or out.
    pub standing: NodeStanding,
}

/// Whether a node is in service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum NodeStanding {
    /// The node is in service.
    #[default]
    In,
    /// The node is in maintenance: it keeps its partitions however long it is silent.
    Maintenance,
    /// The node was silent for too long, so its partitions move to other nodes. It goes back into service when it returns.
    Out,
}

/// Whether a disk is in service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum DiskStanding {
    /// The disk is in service.
    #[default]
    In,
    /// The disk is lost or can no longer be trusted. Its partitions move to other disks.
    ///
    /// If the disk works, it still votes in the partitions that have not moved yet. Only an operator can bring it back in.
    Out,
}

/// A disk of a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DiskEntry {
    /// The disk's id.
    pub id: DiskId,
    /// Index of the disk's node.
    pub node: u16,
    /// The disk's weight, in bytes, as set by an operator. A disk of weight 0 holds nothing: it is new, or drained.
    pub capacity_bytes: u64,
    /// The disk's weight before an operator last changed any weights. Aborting that change restores this value.
    pub capacity_before_bytes: u64,
    /// The size that the disk reported when it joined, in bytes.
    pub size_bytes: u64,
    /// Whether the disk is in service.
    pub standing: DiskStanding,
    /// A random id that reveals whether the disk was rolled back, for example to a backup. `None` if the disk has not started
    /// yet.
    ///
    /// The disk generates and stores a new id at each start. The layout records the id when the disk is admitted to vote. A
    /// backup from before that start lacks the id. So a disk that does not know the recorded id must have been rolled back.
    pub boot: Option<BootId>,
    /// The layout version at which the cluster last stopped trusting this disk's data, or 0 if that never happened. A typical
    /// cause is that the disk was rolled back to a backup.
    ///
    /// The disk may vote only in partitions that it joined after this version.
    pub given_up: Epoch,
}

impl NodeEntry {
    /// Creates the entry of a node that is in service.
    pub fn new(id: NodeId, name: String, address: String, zone: String) -> Self {
        Self {
            id,
            name,
            address,
            zone,
            standing: NodeStanding::In,
        }
    }
}

impl DiskEntry {
    /// Creates the entry of a disk that is in service, with its whole size as its weight.
    pub const fn new(id: DiskId, node: u16, capacity_bytes: u64) -> Self {
        Self {
            id,
            node,
            capacity_bytes,
            capacity_before_bytes: capacity_bytes,
            size_bytes: capacity_bytes,
            standing: DiskStanding::In,
            boot: None,
            given_up: Epoch(0),
        }
    }

    /// Whether `unsafe-recover` has declared this disk permanently lost.
    pub fn is_given_up(&self) -> bool {
        self.standing == DiskStanding::Out && crate::recover::begins_empty(self.given_up)
    }
}

/// A partition's entry in the layout.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Row {
    /// The layout version that last changed this row.
    pub epoch: Epoch,
    /// Who holds the partition.
    pub members: Members,
}

impl Row {
    /// Returns one member for each disk that may hold data of the partition, including disks that are leaving or joining.
    pub fn holders(&self) -> impl Iterator<Item = &Member> {
        let (old, new) = self.members.sets();
        let is_new = |member: &&Member| !old.iter().any(|other| other.disk == member.disk);
        old.iter().chain(new.iter().filter(is_new))
    }

    /// Returns the partition's members or, if it is moving, the members that it will have afterwards.
    pub fn wanted(&self) -> &[Member] {
        match &self.members {
            Members::Stable(members) | Members::Joint { new: members, .. } => members,
        }
    }

    /// Returns the partition's members or, if it is moving, the members from before the move. These already have the data, so
    /// they can vote without copying it first.
    pub fn deciders(&self) -> &[Member] {
        match &self.members {
            Members::Stable(members) | Members::Joint { old: members, .. } => members,
        }
    }

    /// The disks that a move adds, by index; none if the partition is not moving.
    pub fn newcomers(&self) -> impl Iterator<Item = usize> {
        let (old, new) = self.members.sets();
        let added = new.iter().filter(move |member| !old.contains(member));
        added.map(|member| usize::from(member.disk))
    }

    /// Whether the partition is moving.
    pub const fn is_joint(&self) -> bool {
        matches!(self.members, Members::Joint { .. })
    }
}

/// The disks that hold a partition: one set, or an old and a new set while the partition moves.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Members {
    /// One set; a quorum is a majority of it.
    Stable(Vec<Member>),
    /// The partition is moving: a quorum is a majority of each set.
    Joint {
        /// The members from before the move, including those that stay.
        old: Vec<Member>,
        /// The members that will hold the partition.
        new: Vec<Member>,
    },
}

impl Members {
    /// Returns the old and the new members of a moving partition. Otherwise returns the current members and an empty slice.
    pub fn sets(&self) -> (&[Member], &[Member]) {
        match self {
            Self::Stable(members) => (members, &[]),
            Self::Joint { old, new } => (old, new),
        }
    }
}

/// One of the disks that hold a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    /// Index into the layout's disks.
    pub disk: u16,
    /// The layout version at which the disk joined the partition (its join epoch). A disk that rejoins gets a new value, and so
    /// counts as a different replica.
    pub joined: Epoch,
}

/// Why a layout, or a change of one, was refused: a sentence for an operator.
#[derive(Clone, PartialEq, Eq, Debug, derive_more::Display, derive_more::From)]
#[from(&'static str, String)]
pub struct LayoutError(pub Cow<'static, str>);

impl core::error::Error for LayoutError {}

impl Layout {
    /// The maximum number of replicas of a partition.
    pub const MAX_REPLICAS: usize = 5;
    /// The most nodes that a layout may have.
    pub const MAX_NODES: usize = 65_535;
    /// The most disks that a layout may have.
    pub const MAX_DISKS: usize = 65_535;
    /// The most standard partitions that a layout may have.
    pub const MAX_PARTITIONS: usize = 65_536;

    /// Whether the feature level is below [`Level::OLDEST`]. The store then serves nothing until it has been raised.
    pub fn needs_raise(&self) -> bool {
        self.level < Level::OLDEST
    }

    /// Creates an empty layout: version 1 at [`Level::OLDEST`], with the first node as its control set.
    ///
    /// It fails [`Layout::check`] until the caller has added nodes, disks and rows.
    pub fn new(cluster: ClusterId, replicas: u8) -> Self {
        Self {
            cluster,
            era: Era(0),
            version: 1,
            replicas,
            level: Level::OLDEST,
            control_epoch: Epoch(1),
            control: alloc::vec![0],
            control_before: Vec::new(),
            is_balancing_paused: false,
            nodes: Vec::new(),
            disks: Vec::new(),
            rows: Vec::new(),
            classes: Vec::new(),
            pools: Vec::new(),
            revoked: BTreeSet::new(),
            deletions_held_since_ms: None,
        }
    }

    /// The number of all partitions, those of storage classes included. To map a key to its partition, use
    /// [`Layout::standard_partitions`].
    pub fn partition_count(&self) -> u32 {
        u32::try_from(self.rows.len()).unwrap_or(u32::MAX)
    }

    /// Returns a partition's entry. Returns `None` if the partition does not exist, or belonged to an erasure-coded pool that was
    /// dropped.
    pub fn row(&self, partition: PartitionId) -> Option<&Row> {
        let row = self.rows.get(usize::try_from(partition.0).ok()?)?;
        (!row.deciders().is_empty()).then_some(row)
    }

    /// Returns the rule that says which of a partition's replicas form a quorum in this layout.
    pub fn rule(&self, partition: PartitionId) -> Option<QuorumRule> {
        let row = self.row(partition)?;
        Some(match &row.members {
            Members::Stable(members) => QuorumRule::stable(self.replicas_of(members)),
            Members::Joint { old, new } => {
                QuorumRule::joint(self.replicas_of(old), self.replicas_of(new))
            }
        })
    }

    /// Returns the members that a moving partition had before the move, or `None` if the partition is not moving.
    pub fn old_members(&self, partition: PartitionId) -> Option<Vec<Replica>> {
        match &self.row(partition)?.members {
            Members::Stable(_) => None,
            Members::Joint { old, .. } => Some(self.replicas_of(old)),
        }
    }

    /// Returns the members that must copy a moving partition before the move may end. The list is empty if the partition is not
    /// moving.
    ///
    /// Normally only the joining members must copy. If the number of members changes, the members that stay must copy too
    /// (docs/internals/design/moves.md). For example, when three members shrink to one, the remaining member may have missed a
    /// write that the other two acknowledged.
    pub fn syncing_members(&self, partition: PartitionId) -> Vec<Replica> {
        match self.row(partition).map(|row| &row.members) {
            Some(Members::Joint { old, new }) => {
                let is_resized = old.len() != new.len();
                let mut syncing = new.clone();
                syncing.retain(|member| is_resized || !old.contains(member));
                self.replicas_of(&syncing)
            }
            _ => Vec::new(),
        }
    }

    /// The node with this id, with its index.
    pub fn node(&self, id: NodeId) -> Option<(usize, &NodeEntry)> {
        self.nodes
            .iter()
            .enumerate()
            .find(|(_, node)| node.id == id)
    }

    /// The disk with this id, with its index.
    pub fn disk(&self, id: DiskId) -> Option<(usize, &DiskEntry)> {
        self.disks
            .iter()
            .enumerate()
            .find(|(_, disk)| disk.id == id)
    }

    /// The node that a disk belongs to.
    pub fn node_of(&self, disk: DiskId) -> Option<&NodeEntry> {
        let entry = self.disks.iter().find(|entry| entry.id == disk)?;
        self.nodes.get(usize::from(entry.node))
    }

    /// Whether a node has a disk that is a member of a partition, or is to become one.
    pub fn is_holder(&self, node: NodeId) -> bool {
        let is_own = |member: &Member| {
            let disk = self.disks.get(usize::from(member.disk));
            let of = disk.and_then(|disk| self.nodes.get(usize::from(disk.node)));
            of.is_some_and(|of| of.id == node)
        };
        self.rows.iter().any(|row| row.holders().any(is_own))
    }

    /// Whether a disk is a member of a partition, or is to become one.
    pub fn has_partitions(&self, disk: DiskId) -> bool {
        let at = self.disk(disk).map(|(at, _)| at);
        let mut members = self.rows.iter().flat_map(Row::holders);
        members.any(|it| Some(usize::from(it.disk)) == at)
    }

    /// Whether a member is in service. Neither its disk nor its node may be marked out.
    ///
    /// The member must also have joined after `DiskEntry::given_up`, because the disk's earlier replicas are no longer trusted.
    pub fn takes_part(&self, member: &Member) -> bool {
        let entry = self.disks.get(usize::from(member.disk));
        entry.is_some_and(|entry| {
            let node = self.nodes.get(usize::from(entry.node));
            let is_node_in = node.is_some_and(|node| node.standing != NodeStanding::Out);
            is_node_in && entry.standing == DiskStanding::In && member.joined > entry.given_up
        })
    }

    /// Whether every partition on `disk` could be rebuilt from its other members. That takes a majority, or k members with a k+m
    /// erasure code. Otherwise giving up the disk loses data, which a person must decide.
    ///
    /// Storage classes with one replica are ignored, because their partitions can never be rebuilt. Such a class usually has
    /// partitions on every disk. If they counted, the result would always be false, and no lost disk could be replaced.
    pub fn can_lose(&self, disk: DiskId) -> bool {
        self.can_lose_beside(disk, |_, _| false)
    }

    /// Like [`Layout::can_lose`], but does not count members that have lost their state of a partition.
    pub fn can_lose_beside(
        &self,
        disk: DiskId,
        has_lost: impl Fn(PartitionId, Replica) -> bool,
    ) -> bool {
        let holds = |member: &Member| {
            let entry = self.disks.get(usize::from(member.disk));
            entry.is_some_and(|entry| entry.id == disk)
        };
        let has = |partition: u32, member: &Member| {
            let entry = self.disks.get(usize::from(member.disk));
            let disk = entry.map(|entry| entry.id);
            let joined = member.joined;
            disk.is_some_and(|disk| !has_lost(PartitionId(partition), Replica { disk, joined }))
        };

        (0_u32..).zip(&self.rows).all(|(partition, row)| {
            let deciding = row.deciders();
            let others = deciding.iter().filter(|member| !holds(member));
            let there = others.filter(|member| self.takes_part(member));
            let left = there.filter(|member| has(partition, member)).count();
            !deciding.iter().any(holds)
                || self.is_single_copy(PartitionId(partition))
                || left >= self.sources_min(PartitionId(partition), deciding)
        })
    }

    /// How many disks get partitions.
    pub fn weighted_disks(&self) -> usize {
        let disks = self.disks.iter();
        disks.filter(|disk| self.weight_bytes(disk) > 0).count()
    }

    /// A disk's effective weight in bytes: 0 if it or its node is marked out.
    pub fn weight_bytes(&self, disk: &DiskEntry) -> u64 {
        if self.is_disk_out(disk) {
            0
        } else {
            disk.capacity_bytes
        }
    }

    /// Whether a disk or its node is out.
    pub fn is_disk_out(&self, disk: &DiskEntry) -> bool {
        let node = self.nodes.get(usize::from(disk.node));
        let is_node_out = node.is_none_or(|node| node.standing == NodeStanding::Out);
        is_node_out || disk.standing == DiskStanding::Out
    }

    /// The ids of the nodes that decide the layout, and of the previous ones while a change is in progress.
    pub fn control_ids(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        let ids = |indexes: &[u16]| {
            let entries = indexes
                .iter()
                .filter_map(|at| self.nodes.get(usize::from(*at)));
            entries.map(|node| node.id).collect()
        };
        (ids(&self.control), ids(&self.control_before))
    }

    pub fn replicas_of(&self, members: &[Member]) -> Vec<Replica> {
        members
            .iter()
            .filter_map(|member| {
                let entry = self.disks.get(usize::from(member.disk))?;
                Some(Replica {
                    disk: entry.id,
                    joined: member.joined,
                })
            })
            .collect()
    }

    /// Asserts that every partition whose entry changed since `base` has this layout's version as its epoch.
    ///
    /// Replicas detect an outdated request only by its epoch. If members changed without a new epoch, a writer could collect its
    /// majority from the former members.
    pub(crate) fn assert_epochs_follow(&self, base: &Self) {
        // Compare disks by id, because removing a disk renumbers the others.
        let identity = |layout: &Self, member: &Member| {
            let disk = layout.disks.get(usize::from(member.disk));
            (disk.map(|disk| disk.id), member.joined)
        };
        let are_same = |before: &[Member], after: &[Member]| {
            let before = before.iter().map(|member| identity(base, member));
            before.eq(after.iter().map(|member| identity(self, member)))
        };
        let follows = |before: &Row, after: &Row| {
            let is_unchanged = before.epoch == after.epoch
                && are_same(before.deciders(), after.deciders())
                && are_same(before.wanted(), after.wanted());
            is_unchanged || after.epoch == Epoch(self.version)
        };

        let mut rows = base.rows.iter().zip(&self.rows);
        invariant!(
            rows.all(|(before, after)| follows(before, after)),
            "version {} changes a row without becoming its epoch",
            self.version
        );
    }

    /// Checks the invariants.
    ///
    /// # Errors
    /// A description of the first invariant that is violated.
    pub fn check(&self) -> Result<(), LayoutError> {
        crate::revocation::check(self)?;
        let fail = |what: &'static str| Err(LayoutError::from(what));
        if self.nodes.is_empty() || self.disks.is_empty() || self.rows.is_empty() {
            return fail("a layout needs a node, a disk and a partition");
        }
        if usize::try_from(self.standard_partitions()).unwrap_or(usize::MAX) > Self::MAX_PARTITIONS
        {
            return fail("too many partitions");
        }
        if self.nodes.len() > Self::MAX_NODES || self.disks.len() > Self::MAX_DISKS {
            return fail("too many nodes or disks");
        }

        let node_ids: BTreeSet<_> = self.nodes.iter().map(|node| node.id).collect();
        let disk_ids: BTreeSet<_> = self.disks.iter().map(|disk| disk.id).collect();
        if node_ids.len() != self.nodes.len() || disk_ids.len() != self.disks.len() {
            return fail("a node or disk is listed twice");
        }
        let is_node = |index: u16| usize::from(index) < self.nodes.len();
        if !self.disks.iter().all(|disk| is_node(disk.node)) {
            return fail("a disk names a node that is not listed");
        }

        let control: BTreeSet<_> = self.control.iter().copied().collect();
        if control.len() != self.control.len() || !matches!(control.len(), 1 | 3 | 5) {
            return fail("the control set is not 1, 3 or 5 distinct nodes");
        }
        if !control.iter().all(|index| is_node(*index)) {
            return fail("the control set names a node that is not listed");
        }
        let before: BTreeSet<_> = self.control_before.iter().copied().collect();
        if before.len() != self.control_before.len() || !matches!(before.len(), 0 | 1 | 3 | 5) {
            return fail("the control set before the change is not 1, 3 or 5 distinct nodes");
        }
        if !before.iter().all(|index| is_node(*index)) {
            return fail("the control set before the change names a node that is not listed");
        }

        if self.version == 0 || !matches!(self.replicas, 1 | 3 | 5) {
            return fail("the version is 0, or the number of replicas is not 1, 3 or 5");
        }
        if self.level > Level::NEWEST {
            return Err(format!(
                "the cluster is at feature level {}, but this release supports at most {}: start a newer release",
                self.level,
                Level::NEWEST
            )
            .into());
        }
        self.check_classes()?;
        crate::pool::check(self)?;
        if self.control_epoch.0 > self.version {
            return fail("the control set's epoch is above the layout's version");
        }

        for (number, row) in (0..).zip(&self.rows) {
            let sizes = match self.pool_of(PartitionId(number)) {
                None => 1..=Self::MAX_REPLICAS,
                Some(pool) if pool.state == PoolState::Dropped => 0..=0,
                Some(pool) => pool.code.width()..=pool.code.width(),
            };
            let sets: &[&Vec<Member>] = match &row.members {
                Members::Stable(members) => &[members],
                Members::Joint { old, new } => &[old, new],
            };
            if row.epoch.0 > self.version {
                return fail("a row's epoch is above the layout's version");
            }
            for set in sets {
                let distinct: BTreeSet<_> = set.iter().map(|member| member.disk).collect();
                if !sizes.contains(&set.len()) || distinct.len() != set.len() {
                    return fail("a row has no members, too many, or a duplicate");
                }
                for member in *set {
                    if usize::from(member.disk) >= self.disks.len() || member.joined > row.epoch {
                        return fail("a member is not listed, or joined after its row's epoch");
                    }
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
