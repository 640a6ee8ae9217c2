//! Who must agree on a layout: a majority of each of several sets of nodes.

use crate::id::NodeId;
use crate::layout::Layout;
use crate::quorum::{Verdict, majority};
use alloc::vec::Vec;

/// Sets of nodes, each with its quorum size. A node counts once in each set.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ControlSets {
    sets: Vec<Set>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Set {
    /// Sorted, without duplicates.
    members: Vec<NodeId>,
    enough: usize,
}

impl ControlSets {
    /// Returns the nodes that vote on `layout`: its control set and, while that set is being replaced, the previous one. A
    /// decision needs a majority of each.
    pub fn of(layout: &Layout) -> Self {
        let (control, before) = Self::ids(layout);
        let mut sets = Self::default();
        for members in [control, before] {
            if !members.is_empty() {
                let enough = majority(members.len());
                sets.add(members, enough);
            }
        }
        sets
    }

    /// The sorted ids of a layout's control set and of the one before it.
    pub fn ids(layout: &Layout) -> (Vec<NodeId>, Vec<NodeId>) {
        let (control, before) = layout.control_ids();
        (sorted(control), sorted(before))
    }

    /// Adds a set, with a quorum of `enough` members.
    pub fn add(&mut self, members: Vec<NodeId>, enough: usize) {
        let set = Set {
            members: sorted(members),
            enough,
        };
        if !self.sets.contains(&set) {
            self.sets.push(set);
        }
    }

    /// The union of two lists of sets.
    #[must_use]
    pub fn and(mut self, others: &Self) -> Self {
        for set in &others.sets {
            if !self.sets.contains(set) {
                self.sets.push(set.clone());
            }
        }
        self
    }

    /// The nodes of all sets, without duplicates.
    pub fn members(&self) -> Vec<NodeId> {
        sorted(
            self.sets
                .iter()
                .flat_map(|set| &set.members)
                .copied()
                .collect(),
        )
    }

    /// Whether a node is in any of the sets.
    pub fn contains(&self, node: NodeId) -> bool {
        self.sets.iter().any(|set| set.members.contains(&node))
    }

    /// Returns whether every set has reached its quorum, or still can. `yes` and `no` say how each node has answered.
    pub fn verdict(&self, yes: impl Fn(NodeId) -> bool, no: impl Fn(NodeId) -> bool) -> Verdict {
        let mut verdict = Verdict::Reached;
        for set in &self.sets {
            let agreed = set.members.iter().filter(|node| yes(**node)).count();
            let left = set.members.iter().filter(|node| !no(**node)).count();
            if left < set.enough {
                return Verdict::Impossible;
            }
            if agreed < set.enough {
                verdict = Verdict::Pending;
            }
        }
        verdict
    }
}

fn sorted(mut ids: Vec<NodeId>) -> Vec<NodeId> {
    ids.sort_unstable();
    ids.dedup();
    ids
}
