//! What the disks really hold, and what follows for the `replicated` line. Pure.

use crate::margin::{self, is_damaged};
use ringfort_admin_api::damage::DamageState;
use ringfort_admin_api::message::ClusterStatus;
use ringfort_ring::layout::Layout;

/// Completes `replication` and `capacity`, once the nodes' reports and the damage log are in the status.
pub fn assess_redundancy(status: &mut ClusterStatus, layout: &Layout) {
    count_damage(status);
    margin::assess(status, layout);
}

pub(crate) fn count_damage(status: &mut ClusterStatus) {
    let backlogs = status.disks().filter_map(|(_, disk)| disk.backlog.as_ref());
    let reported: u64 = backlogs.map(|it| it.lost_chunks).sum();
    let lost_chunks = match status.are_losses_accepted() {
        true => 0,
        false => reported,
    };
    let damaged = status
        .disks()
        .filter(|(_, disk)| disk.partitions > 0 && is_damaged(status, disk));
    let damaged_disks = damaged.count() as u64;
    let losses = status.damage.iter().flat_map(DamageState::losses);
    let lost_versions = losses.map(|group| group.versions).sum();
    let state = &mut status.replication;
    state.lost_versions = lost_versions;
    (state.lost_chunks, state.damaged_disks) = (lost_chunks, damaged_disks);
    if let Some(damage) = state.damage() {
        state.is_whole = false;
        state.sentence = match state.partitions_short {
            0 => damage,
            _ => format!("{} {damage}", state.sentence),
        };
    } else if state.is_whole && status.damage.as_ref().is_some_and(|it| it.has_accepted) {
        state.sentence += " Accepted losses are left out.";
    }
}
