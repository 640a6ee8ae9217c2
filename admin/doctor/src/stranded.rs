//! The finding for partitions that damaged disks have left without a majority (docs/internals/design/restores.md).

use super::problem;
use ringfort_admin_api::finding::FindingCode;
use ringfort_admin_api::message::PartitionsStatus;
use ringfort_admin_api::redundancy::Stranded;
use ringfort_ring::id::DiskId;
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_ring::quorum::Replica;
use ringfort_ring::recover::Loss;
use ringfort_ring::salvage::stranded;
use ringfort_wire::message::SyncStatusReply;
use std::collections::BTreeSet;

/// Judges the reports of the nodes that answer, by the rule that `unsafe-recover` uses. Returns `None` if nothing is stranded.
pub fn find(layout: &Layout, reports: &[SyncStatusReply]) -> Option<Stranded> {
    let mut loss = Loss::default();
    for report in reports {
        let open = report.used.iter().map(|(disk, _)| *disk);
        loss.serving
            .extend(open.filter(|disk| report.closed.iter().all(|it| it.0 != *disk)));
        for &(disk, partition, joined) in &report.lost {
            loss.unwell.insert((partition, Replica { disk, joined }));
        }
    }
    let in_use = layout
        .disks
        .iter()
        .filter(|it| it.standing == DiskStanding::In);
    loss.disks = &BTreeSet::from_iter(in_use.map(|it| it.id)) - &loss.serving;
    let partitions = stranded(layout, &loss);
    if partitions.is_empty() {
        return None;
    }

    let mut damaged = BTreeSet::new();
    let mut missing = BTreeSet::new();
    for &partition in &partitions {
        for member in layout.replicas_of(layout.row(partition)?.deciders()) {
            if loss.disks.contains(&member.disk) {
                missing.insert(member.disk);
            } else if loss.unwell.contains(&(partition, member)) {
                damaged.insert(member.disk);
            }
        }
    }
    let what = format!(
        "{} of {} partitions have no quorum: damage has destroyed records on {}, and too few intact replicas are left to \
             tell what they held.",
        partitions.len(),
        layout.partition_count(),
        names(layout, &damaged)
    );
    // This step applies only if no member is missing. Otherwise the report shows the plan instead.
    let remedy = crate::planner::salvage(layout, "");
    let finding = problem(FindingCode::PartitionsWithoutQuorum, "", what, remedy)
        .risking("Requests for the keys of these partitions get 503, or a closed connection.");
    Some(Stranded {
        count: partitions.len() as u64,
        finding,
        missing,
    })
}

/// Corrects counts that take every open disk for a voter.
pub fn correct(stranded: &Stranded, counts: &mut PartitionsStatus) {
    let overlooked = stranded.count.saturating_sub(counts.without_quorum);
    let degraded = overlooked.min(counts.degraded);
    counts.without_quorum += overlooked;
    counts.degraded -= degraded;
    counts.whole = counts.whole.saturating_sub(overlooked - degraded);
}

fn names(layout: &Layout, disks: &BTreeSet<DiskId>) -> String {
    let names = disks.iter().filter_map(|disk| {
        let node = &layout.node_of(*disk)?.name;
        Some(format!("disk {:.8} of node {node}", disk.to_string()))
    });
    Vec::from_iter(names).join(", ")
}
