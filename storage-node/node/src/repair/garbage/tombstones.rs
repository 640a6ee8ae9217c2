//! Drops the old tombstones of one partition (docs/internals/design/garbage.md), in three steps:
//!
//! 1. Check that all members hold the tombstones.
//! 2. Raise each member's floor to the tombstones' highest ballot. Writes with ballots up to the floor are refused, so no
//!    delayed write can bring a key back.
//! 3. Remove the tombstones' rows.
//!
//! [`collect`] in `ring` decides what may be dropped. This module sends the requests.

use super::pass::Collector;
use futures_util::future::join_all;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{Epoch, NodeId, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::quorum::{QuorumRule, Replica};
use ringfort_ring::register::collect::{self, Holding, Verdict};
use ringfort_types::id::RowKey;
use ringfort_wire::message::{
    DropRowsReply, DropRowsRequest, PingRequest, RaiseFloorReply, RaiseFloorRequest,
    SurveyTombstonesReply, SurveyTombstonesRequest, TOMBSTONES_MAX,
};

/// Rows and the ballots of their tombstones.
pub(super) type Tombstones = Vec<(RowKey, Ballot)>;

/// The outcome for one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DropOutcome {
    /// The drop succeeded on all members. Holds the number of rows dropped.
    Rows(u64),
    /// The drop must be tried again later, because a member is unreachable or lacks a tombstone, or the layout has changed.
    /// Some members may have dropped the rows already.
    Waits,
    /// Nothing was dropped, because the keys have been written again.
    Nothing,
}

/// The members of a partition, and the epoch to send in every request to them.
struct Members {
    partition: PartitionId,
    epoch: Epoch,
    rule: QuorumRule,
    nodes: Vec<(Replica, NodeId)>,
}

impl Members {
    /// Looks up the members in the layout. Returns `None` while the partition is moving.
    fn of(layout: &Layout, partition: PartitionId) -> Option<Self> {
        let row = layout.row(partition)?;
        let rule = layout.rule(partition)?;
        if rule.is_joint() {
            return None;
        }
        let nodes = rule
            .members()
            .into_iter()
            .map(|member| Some((member, layout.node_of(member.disk)?.id)))
            .collect::<Option<Vec<_>>>()?;
        Some(Self {
            partition,
            epoch: row.epoch,
            rule,
            nodes,
        })
    }
}

pub(super) async fn collect_partition(
    collector: &Collector,
    layout: &Layout,
    partition: PartitionId,
    rows: &Tombstones,
) -> DropOutcome {
    let Some(members) = Members::of(layout, partition) else {
        return DropOutcome::Waits;
    };

    let asked = members.nodes.iter().map(|(member, node)| async {
        let held = survey(collector, &members, *member, *node, rows).await?;
        Some((*member, held))
    });
    let answers: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    if answers.len() < members.nodes.len() {
        return DropOutcome::Waits;
    }

    let (floor, rows) = match collect::judge(&members.rule, rows, &answers) {
        Verdict::Collect { floor, rows } => (floor, rows),
        Verdict::Behind => return DropOutcome::Waits,
        Verdict::No => return DropOutcome::Nothing,
    };
    if !raise_on_all(collector, &members, floor).await {
        return DropOutcome::Waits;
    }

    // Drop the tombstones on all members at once. The members then differ only briefly, so background repair rarely notices.
    //
    // If a member misses the request, repair copies that member's tombstones back to the others. A later pass drops them again.
    let dropped = members
        .nodes
        .iter()
        .map(|(member, node)| drop_on(collector, &members, *member, *node, &rows));
    let dropped = join_all(dropped).await;
    match dropped.iter().flatten().copied().max() {
        Some(count) if dropped.iter().all(Option::is_some) => DropOutcome::Rows(count),
        _ => DropOutcome::Waits,
    }
}

/// Raises a partition's floor, the ballot up to which it refuses writes, without dropping any row. Returns whether all members
/// have raised it.
pub(super) async fn raise_floor(
    collector: &Collector,
    layout: &Layout,
    partition: PartitionId,
    floor: Ballot,
) -> bool {
    let Some(members) = Members::of(layout, partition) else {
        return false;
    };
    // Check first that all members are reachable, because the new floor is useful only if all of them store it. Without this
    // check, every pass would write in vain for as long as one member is down.
    for (_, node) in &members.nodes {
        if collector.ask(*node, PingRequest {}).await.is_err() {
            return false;
        }
    }
    raise_on_all(collector, &members, floor).await
}

async fn raise_on_all(collector: &Collector, members: &Members, floor: Ballot) -> bool {
    let raised = members.nodes.iter().map(|(member, node)| async {
        let is_raised = raise(collector, members, *member, *node, floor).await;
        is_raised.then_some(*member)
    });
    let raised: Vec<Replica> = join_all(raised).await.into_iter().flatten().collect();
    collect::is_on_all(&members.rule, &raised)
}

async fn survey(
    collector: &Collector,
    members: &Members,
    to: Replica,
    node: NodeId,
    rows: &Tombstones,
) -> Option<Vec<Holding>> {
    let mut held = Vec::with_capacity(rows.len());
    for some in rows.chunks(TOMBSTONES_MAX) {
        let request = SurveyTombstonesRequest {
            to,
            partition: members.partition,
            epoch: members.epoch,
            rows: some.to_vec(),
        };
        match collector.ask(node, request).await {
            Ok(SurveyTombstonesReply::Held(more)) if more.len() == some.len() => held.extend(more),
            Ok(_) | Err(_) => return None,
        }
    }
    Some(held)
}

async fn raise(
    collector: &Collector,
    members: &Members,
    to: Replica,
    node: NodeId,
    floor: Ballot,
) -> bool {
    let request = RaiseFloorRequest {
        to,
        partition: members.partition,
        epoch: members.epoch,
        floor,
    };
    match collector.ask(node, request).await {
        Ok(RaiseFloorReply::Raised) => true,
        Ok(RaiseFloorReply::Refused(_)) => false,
        Err(error) => {
            tracing::debug!(%error, %node, "cannot raise a floor");
            false
        }
    }
}

async fn drop_on(
    collector: &Collector,
    members: &Members,
    to: Replica,
    node: NodeId,
    rows: &Tombstones,
) -> Option<u64> {
    let mut dropped = 0;
    for some in rows.chunks(TOMBSTONES_MAX) {
        let request = DropRowsRequest {
            to,
            partition: members.partition,
            epoch: members.epoch,
            rows: some.to_vec(),
        };
        match collector.ask(node, request).await {
            Ok(DropRowsReply::Dropped(count)) => dropped += u64::from(count),
            Ok(DropRowsReply::Refused(_)) | Err(_) => return None,
        }
    }
    Some(dropped)
}
