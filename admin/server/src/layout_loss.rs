//! What a layout change gives up (docs/internals/design/previews.md).

use crate::AdminState;
use crate::error::ApiError;
use crate::evidence::status;
use crate::handler::off_thread;
use ringfort_admin_api::change::short_id;
use ringfort_admin_api::effect::{LAST_COPIES, PartitionEffect};
use ringfort_admin_api::message::ClusterStatus;
use ringfort_doctor::margin::member_states;
use ringfort_ring::capacity::MemberState;
use ringfort_ring::consent::{Availability, PreviewId};
use ringfort_ring::id::PartitionId;
use ringfort_ring::layout::{DiskEntry, DiskStanding, Layout};
use ringfort_ring::plan::preview;
use std::sync::Arc;

/// The loss of a change that takes disks out, removes them, or lowers a number of replicas.
pub(crate) struct LayoutLoss {
    pub(crate) given_up: Vec<String>,
    pub(crate) effect: PartitionEffect,
    pub(crate) id: PreviewId,
}

/// Assesses the step from `layout` to `next`. Returns `None` if it gives up nothing.
pub(crate) async fn assess(
    state: &AdminState,
    layout: &Arc<Layout>,
    next: &Layout,
) -> Result<Option<LayoutLoss>, ApiError> {
    if !layout.disks.iter().any(|it| leaves(layout, next, it)) && thinned(layout, next) == 0 {
        return Ok(None);
    }
    let status = Box::pin(status::observe(state)).await;
    let layout = Arc::clone(layout);
    let next = next.clone();
    off_thread(move || Some(judge(&status, &layout, next))).await
}

fn judge(status: &ClusterStatus, layout: &Layout, mut next: Layout) -> LayoutLoss {
    let leaving = layout.disks.iter().filter(|it| leaves(layout, &next, it));
    let leaving = Vec::from_iter(leaving.map(|it| it.id));
    let mut given_up = Vec::new();
    for disk in &leaving {
        let node = layout.node_of(*disk).map_or("?", |it| &it.name);
        given_up.push(format!("disk {} of {node}", short_id(*disk)));
    }
    let is_log_read = status.damage.as_ref().is_some_and(|it| it.error.is_none());
    if next.disks.len() < layout.disks.len() && (status.may_need_old_disks() || !is_log_read) {
        given_up.push(LAST_COPIES.to_owned());
    }
    if let count @ 1.. = thinned(layout, &next) {
        given_up.push(format!("some replicas of {count} partitions"));
        next = preview(layout, &next, |_| 0).outcome;
    }

    let before = Availability::of(layout, member_states(status, layout));
    // A disk that is out may still serve, but the operator is about to do without it.
    let state_of = member_states(status, &next);
    let after = Availability::of(&next, |partition, member| {
        match next.disks.get(usize::from(member.disk)) {
            Some(disk) if !leaving.contains(&disk.id) => state_of(partition, member),
            _ => MemberState::Down,
        }
    });
    let loss = (layout.era.0, next.replicas, &given_up);
    let id = PreviewId::new(&loss, after.unreadable.len());
    LayoutLoss {
        effect: PartitionEffect::new(&before, &after, id),
        given_up,
        id,
    }
}

/// Whether `next` removes a disk of `layout`, or takes it or its node out.
fn leaves(layout: &Layout, next: &Layout, disk: &DiskEntry) -> bool {
    next.disk(disk.id).is_none_or(|(_, after)| {
        (next.is_disk_out(after) && !layout.is_disk_out(disk))
            || (after.standing == DiskStanding::Out && disk.standing == DiskStanding::In)
    })
}

/// Counts the partitions that get fewer replicas.
fn thinned(layout: &Layout, next: &Layout) -> usize {
    let all = (0..layout.partition_count()).map(PartitionId);
    all.filter(|it| next.replicas_wanted(*it) < layout.replicas_wanted(*it))
        .count()
}
