//! What `cluster restore` does to a node's own folder, and what the marks of all disks say about a backup.

use crate::acceptor::ControlAcceptor;
use crate::file::{self, FileError};
use crate::{checksummed, horizons, recovery};
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::Layout;
use ringfort_wire::message::{Preparation, RestoreMark};
use std::path::Path;

/// Makes the node abstain, because it has forgotten promises. It also forgets the disks' horizons, which may be newer than the
/// copies of those disks. Blocks.
///
/// # Errors
/// I/O errors.
pub fn mark(folder: &Path) -> Result<(), FileError> {
    ControlAcceptor::mark_lost(folder)?;
    recovery::forget_foreign(folder)?;
    let horizons = folder.join(horizons::FILE_NAME);
    file::remove(&horizons)?;
    file::remove(&file::beside(&horizons, checksummed::SECOND)).map(drop)
}

/// How many partitions have no quorum among these copies. Those from before and after a move do not add up: they may hold the
/// same fragment, or have missed the same write.
pub fn short_partitions(layout: &Layout, marks: &[&RestoreMark]) -> u64 {
    let short = (0..layout.partition_count()).filter_map(|number| {
        let id = PartitionId(number);
        let members = layout.row(id)?.deciders();
        let holders = (marks.iter()).filter_map(|it| Some(&it.rows.get(&id)?.holders));
        let sets = Vec::from_iter(holders.map(|it| &it[..members.len().min(it.len())]));
        let alike = sets.iter().map(|a| sets.iter().filter(|b| a == *b).count());
        (alike.max().unwrap_or(0) < layout.sources_min(id, members)).then_some(id)
    });
    short.count() as u64
}

/// Whether `cluster restore` has prepared any of these copies without `--atomic` or `--to-pin`.
pub(crate) fn is_auto(marks: &[&RestoreMark]) -> bool {
    marks.iter().any(|it| it.preparation != Preparation::Manual)
}

/// All warnings of a merge.
pub fn warnings(layout: &Layout, marks: &[&RestoreMark]) -> Vec<String> {
    [gaps(layout, marks), risks(marks)].concat()
}

/// What may go wrong even if no copy is missing.
pub fn risks(marks: &[&RestoreMark]) -> Vec<String> {
    let mut warnings = Vec::new();
    if marks
        .iter()
        .any(|it| it.preparation == Preparation::AutoWithHoles)
    {
        let why = "some copies have holes: a key whose newest record is in no other copy may roll back, vanish or return. \
                   Afterwards, check your buckets, access keys and locks";
        warnings.push(why.to_owned());
    }
    warnings
}

/// Why these copies may lack data that is older than all of them.
pub fn gaps(layout: &Layout, marks: &[&RestoreMark]) -> Vec<String> {
    let mut warnings = Vec::new();
    if let count @ 1.. = short_partitions(layout, marks) {
        let why = "partitions lack copies, or moved between them: objects of any age may be LOST";
        warnings.push(format!("{count} {why}"));
    }
    if (marks.iter()).any(|it| it.pinned_at_ms != marks[0].pinned_at_ms) {
        let why = "the copies are not all from one pin: what changed between them may be LOST";
        warnings.push(why.to_owned());
    }
    warnings
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use ringfort_ring::id::{ClusterId, DiskId, NodeId};
    use ringfort_ring::topology::{DiskSpec, NodeSpec, Topology};

    /// The nodes n1 to n3, with one disk each and three replicas.
    pub(crate) fn three_nodes() -> Layout {
        let nodes = Vec::from_iter((1..=3).map(|it| NodeSpec {
            id: NodeId::from_u128(it),
            name: format!("n{it}"),
            address: format!("n{it}:1"),
            zone: format!("n{it}"),
            disks: vec![DiskSpec {
                id: DiskId::from_u128(it),
                capacity_bytes: 1 << 30,
            }],
        }));
        let topology = Topology {
            cluster: ClusterId::from_u128(7),
            replicas: 3,
            control: nodes.iter().map(|it| it.id).collect(),
            nodes,
        };
        ringfort_ring::assign::first_layout(&topology, 4).unwrap()
    }
}
