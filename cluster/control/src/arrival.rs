//! A node that starts at a new address, or with the disks of a node that it replaces, may be a copy of one that still runs. It
//! changes the layout only once its disks have passed their claims (docs/internals/design/moves.md).

use crate::follow::AskLayout;
use crate::{entries, replacement};
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::{Layout, NodeEntry};

/// How often an address is tried before it counts as silent.
const PROBES: usize = 3;

/// Where a node has started.
#[derive(Clone, Debug)]
pub struct Arrival {
    /// The node.
    pub node: NodeId,
    /// Where other processes reach it.
    pub address: String,
    /// The address that it has left for good, according to an operator.
    pub moved_from: Option<String>,
}

/// What the claims of a node's disks have shown. The greatest value among its disks counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskProof {
    /// The layout relies on none of them.
    Missing,
    /// They are the newest copies.
    Passed,
    /// The control set has not decided yet.
    Undecided,
    /// Another copy has run since.
    Outdated,
}

impl Arrival {
    /// The entry that still stands in this node's place: the node that it replaces, or its own with another address.
    pub fn former<'a>(&self, layout: &'a Layout) -> Option<&'a NodeEntry> {
        let (_, own) = layout.node(self.node)?;
        let moved = (own.address != self.address).then_some(own);
        replacement::predecessor(layout, &own.name).or(moved)
    }

    fn is_confirmed(&self, former: &NodeEntry) -> bool {
        former.id == self.node && self.moved_from.as_ref() == Some(&former.address)
    }

    /// Whether its acceptor may vote. A clone and its original could each complete a majority.
    pub(crate) fn may_vote(&self, layout: &Layout) -> bool {
        let is_sole = layout.control_ids() == (vec![self.node], Vec::new());
        let own = layout.node(self.node).map(|(_, own)| own);
        is_sole || own.is_none_or(|own| own.address == self.address || self.is_confirmed(own))
    }

    /// The layout in which the node has taken its place, if it may do so now.
    pub(crate) fn next(&self, layout: &Layout, proof: DiskProof) -> Option<Layout> {
        let former = self.former(layout)?;
        let is_proven = match proof {
            DiskProof::Passed => true,
            DiskProof::Missing => self.is_confirmed(former),
            DiskProof::Undecided | DiskProof::Outdated => false,
        };
        if !is_proven && layout.nodes.len() > 1 {
            None
        } else if former.id == self.node {
            entries::readdress(layout, self.node, &self.address)
        } else {
            replacement::hand_over(layout, former.id, self.node)
        }
    }

    /// Why the node has not taken its place yet, and what helps. `None` if it has.
    pub fn advice(&self, layout: &Layout, proof: DiskProof) -> Option<String> {
        let former = self.former(layout)?;
        let (name, old, new) = (&former.name, &former.address, &self.address);
        let own = &layout.node(self.node)?.1.name;
        Some(match (former.id == self.node, proof) {
            (true, DiskProof::Outdated) => format!(
                "{name} cannot move from {old} to {new}: a disk there is an old copy. If that machine is a clone or a trial \
                 restore, stop it. If the original is lost, restart it with an empty disk in that one's place, and with \
                 `--moved-from {old}`"
            ),
            (true, DiskProof::Missing) if !self.is_confirmed(former) => format!(
                "{name} cannot move from {old} to {new} without its disks: mount them. If they are lost, restart it with \
                 `--moved-from {old}`"
            ),
            (true, _) => format!(
                "{name} needs a majority of the control set to move from {old} to {new}. If other nodes have moved too, or are \
                 down, and this is no clone, run it with `--moved-from {old}` and a `--peer HOST:PORT` for each new address"
            ),
            (false, DiskProof::Outdated | DiskProof::Missing) => format!(
                "{name} is not replaced: the disks at {new} are missing, or one is an old copy. Restart that node with the disks \
                 that {name} used last, or stop it and run `ringfort layout apply --remove {own}`"
            ),
            (false, _) => format!(
                "{name} is replaced once the control set has confirmed its disks: start the nodes that are down"
            ),
        })
    }

    /// Checks that the node displaces nobody. Call it before the node serves: both addresses may lead to this process.
    ///
    /// # Errors
    /// A sentence that says who answers.
    pub async fn check_alone(&self, layout: &Layout, ask: &AskLayout) -> Result<(), String> {
        let Some(former) = self.former(layout) else {
            return Ok(());
        };
        let (name, old, new) = (&former.name, &former.address, &self.address);
        for _ in 0..PROBES {
            let (there, here) =
                tokio::join!(ask(old.clone(), u64::MAX), ask(new.clone(), u64::MAX));
            if there.is_ok_and(|(node, _)| node == former.id) {
                return Err(format!(
                    "node {name} still runs at {old}, so this is a copy of it. To move the node, stop it there first. To try out \
                     a copy, use a network from which it cannot reach the cluster"
                ));
            }
            if here.is_ok() {
                return Err(format!(
                    "another node answers at {new}: give this one its own --listen or --advertise"
                ));
            }
        }
        Ok(())
    }
}
