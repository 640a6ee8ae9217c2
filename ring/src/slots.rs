//! The members of an erasure-coded partition, and when a chunk counts as stored on them
//! (docs/internals/design/erasure-coding.md).
//!
//! A member's position in the partition's list of disks is its *slot*. The member in slot n holds fragment n of every chunk.

use crate::code::Code;
use crate::id::{DiskId, PartitionId};
use crate::layout::{Layout, Member};
use crate::pool::PoolState;
use crate::quorum::Replica;
use crate::tolerance::{Tolerance, domain_sizes};
use alloc::vec::Vec;

/// The disks of an erasure-coded partition, and which fragment of each chunk they hold, according to one layout version.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Slots {
    code: Code,
    old: SlotSet,
    new: Option<SlotSet>,
    sources_min: usize,
    is_closed: bool,
}

/// A member of an erasure-coded partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Slot {
    /// Which fragment of each chunk this member holds.
    pub index: u8,
    /// The member's identity.
    pub replica: Replica,
    /// Whether the member is in service: neither its disk nor its node is marked out, and its data has not been declared
    /// untrustworthy.
    pub takes_part: bool,
    node: usize,
    /// Identifies the member's zone, by the index of the first slot in that zone.
    zone: usize,
}

/// What a member has durably stored of a chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Held {
    /// The whole chunk, not split into fragments.
    Whole,
    /// The fragment with this index.
    Fragment(u8),
}

/// One set of members of a coded partition, with one member for each fragment index.
#[derive(Clone, PartialEq, Eq, Debug)]
struct SlotSet {
    slots: Vec<Slot>,
    /// The failures that a chunk must be able to survive before its write is acknowledged.
    ///
    /// In a cluster with 3 replicas, that is the loss of one disk, node or zone. With 5 replicas, it is two. The requirement is
    /// lowered if the chunk could not meet it even with all fragments stored.
    promised: Tolerance,
}

impl Layout {
    /// The members of an erasure-coded partition; `None` if it is replicated, or does not exist.
    #[must_use]
    pub fn slots(&self, partition: PartitionId) -> Option<Slots> {
        let pool = self.pool_of(partition)?;
        let row = self.row(partition)?;
        let set = |members| SlotSet::new(self, pool.code, members);
        Some(Slots {
            code: pool.code,
            old: set(row.deciders()),
            new: row.is_joint().then(|| set(row.wanted())),
            sources_min: self.sources_min(partition, row.deciders()),
            is_closed: pool.state == PoolState::Closed,
        })
    }
}

impl Slots {
    /// The partition's erasure code.
    pub const fn code(&self) -> Code {
        self.code
    }

    /// Returns the members, ordered by fragment index. If the partition is moving, these are the members from before the move.
    #[must_use]
    pub fn old(&self) -> &[Slot] {
        &self.old.slots
    }

    /// Returns the members, ordered by fragment index. If the partition is moving, these are the members that it will have
    /// afterwards.
    #[must_use]
    pub fn wanted(&self) -> &[Slot] {
        &self.new.as_ref().unwrap_or(&self.old).slots
    }

    /// Every member once: the old ones, then the newcomers.
    pub fn all(&self) -> impl Iterator<Item = &Slot> {
        let pairs = self.old().iter().zip(self.wanted());
        let replaced = pairs.filter(|(old, new)| old.replica != new.replica);
        self.old().iter().chain(replaced.map(|(_, new)| new))
    }

    /// Returns which fragment of each chunk `disk` holds, or `None` if it is not a member.
    pub fn index_of(&self, disk: DiskId) -> Option<u8> {
        Some(self.all().find(|slot| slot.replica.disk == disk)?.index)
    }

    /// Whether the partition is moving.
    pub const fn is_joint(&self) -> bool {
        self.new.is_some()
    }

    /// Whether the pool is about to be dropped, so that no new chunk may be acknowledged in it.
    pub const fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Returns how many old members a new member must reach in order to copy the partition. This is k, the number of fragments
    /// needed to decode a chunk, unless `unsafe-recover` left fewer members.
    pub const fn sources_min(&self) -> usize {
        self.sources_min
    }

    /// Whether enough of a chunk is stored to acknowledge its write. `held` lists what each member has stored.
    ///
    /// The chunk must stay readable after any failures that the partition is required to survive. Reading needs either the whole
    /// chunk or k fragments. Fragment n counts only if member number n holds it.
    ///
    /// During a move, the old and the new members must each pass this test.
    pub fn is_stored(&self, held: &[(Replica, Held)]) -> bool {
        let stores = |set: &SlotSet| set.stores(self.code, held);
        stores(&self.old) && self.new.as_ref().is_none_or(stores)
    }

    /// Whether an acknowledged chunk could exist solely on the members that satisfy `is_such`. During a move, only the old
    /// members are considered.
    pub(crate) fn may_be_only_on(&self, is_such: impl Fn(&Slot) -> bool) -> bool {
        let such = self.old().iter().filter(|slot| is_such(slot));
        let held: Vec<_> = such.map(|slot| (slot.replica, Held::Whole)).collect();
        self.old.stores(self.code, &held)
    }
}

impl SlotSet {
    fn new(layout: &Layout, code: Code, members: &[Member]) -> Self {
        let slots = code.indexes().zip(members).filter_map(|(index, member)| {
            let (node, zone) = layout.domains_of(member);
            let is_in_zone = |other| layout.domains_of(other).1 == zone;
            Some(Slot {
                index,
                replica: Replica {
                    disk: layout.disks.get(usize::from(member.disk))?.id,
                    joined: member.joined,
                },
                takes_part: layout.takes_part(member),
                node: node.into(),
                zone: members.iter().position(is_in_zone)?,
            })
        });
        Self {
            slots: slots.collect(),
            promised: Tolerance::promised(layout, members, code.k()),
        }
    }

    fn stores(&self, code: Code, held: &[(Replica, Held)]) -> bool {
        let has_whole = |slot: &&Slot| held.contains(&(slot.replica, Held::Whole));
        let has_fragment =
            |slot: &&Slot| held.contains(&(slot.replica, Held::Fragment(slot.index)));
        let wholes: Vec<_> = self.slots.iter().filter(has_whole).collect();
        let fragments: Vec<_> = self.slots.iter().filter(has_fragment).collect();
        // Assume the worst case. The failures first hit every disk, node or zone that has the whole chunk, and then those with
        // the most fragments.
        let survives = |failures: usize, domain: fn(&Slot) -> usize| {
            let lost = || wholes.iter().map(|slot| domain(slot));
            let Some(failures) = failures.checked_sub(domain_sizes(lost()).len()) else {
                return true;
            };
            let others = fragments.iter().map(|slot| domain(slot));
            let others = domain_sizes(others.filter(|other| lost().all(|it| it != *other)));
            others.iter().skip(failures).sum::<usize>() >= code.k()
        };
        survives(self.promised.disks, |slot| slot.index.into())
            && survives(self.promised.nodes, |slot| slot.node)
            && survives(self.promised.zones, |slot| slot.zone)
    }
}
