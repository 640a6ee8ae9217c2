//! What a recovery does to reads and writes, and the loss to which an operator consents (docs/internals/design/previews.md).

use super::{Recoverer, RecoveryForecast};
use futures_util::future::join_all;
use ringfort_ring::capacity::MemberState;
use ringfort_ring::consent::{Availability, PreviewId};
use ringfort_ring::id::{DiskId, PartitionId};
use ringfort_ring::layout::{Layout, Member};
use ringfort_ring::recover::Fate;
use ringfort_ring::salvage::CopyState;
use ringfort_wire::message::NodeHealthRequest;
use std::collections::BTreeSet;

impl Recoverer {
    /// Counts the partitions before and after. All `working` disks serve afterwards, but only the `confirmed` ones serve now.
    pub(super) async fn preview_effect(
        &self,
        forecast: &mut RecoveryForecast,
        working: &BTreeSet<DiskId>,
        confirmed: &BTreeSet<DiskId>,
    ) {
        let nodes = working.iter().filter_map(|it| forecast.base.node_of(*it));
        let nodes = BTreeSet::from_iter(nodes.map(|it| it.id));
        let asked = Vec::from_iter(nodes.iter().map(|it| self.ask(*it, NodeHealthRequest {})));
        let replies = join_all(asked).await.into_iter().flatten();
        let with_room = replies.flat_map(|it| it.disks).filter(|it| !it.is_full);
        let mut with_room = BTreeSet::from_iter(with_room.map(|it| it.disk));
        // The disks of an older store are still closed, and must not be reported as full.
        with_room.extend(working.iter().filter(|_| forecast.base.needs_raise()));

        let unwell = &forecast.loss.unwell;
        let count = |layout: &Layout, serving: &BTreeSet<DiskId>| {
            Availability::of(layout, |partition, member| {
                let replica = layout.replicas_of(&[*member]).pop();
                let replica = replica.filter(|it| !unwell.contains(&(partition, *it)));
                match replica.filter(|it| serving.contains(&it.disk)) {
                    Some(it) if with_room.contains(&it.disk) => MemberState::Complete,
                    Some(_) => MemberState::Full,
                    None => MemberState::Down,
                }
            })
        };
        forecast.before = count(&forecast.base, &(working & confirmed));
        forecast.after = count(&forecast.recovery.layout, working);
    }
}

impl RecoveryForecast {
    /// The partitions that may lose acknowledged writes, each with its fate.
    pub fn at_risk(&self) -> impl Iterator<Item = (PartitionId, Fate)> {
        let fates = self.recovery.fates.iter().copied();
        (0..)
            .map(PartitionId)
            .zip(fates)
            .filter(|(_, fate)| fate.may_lose())
    }

    /// Identifies the loss. It leaves out the partitions that lose nothing, because those keep moving while the operator reads.
    pub fn preview_id(&self) -> PreviewId {
        let next = &self.recovery.layout;
        let copy = |member: &Member| {
            let disk = next.disks.get(usize::from(member.disk)).map(|it| it.id);
            (disk, CopyState::of(member.joined))
        };
        let mut loss = vec![format!("{} {}", self.base.cluster, self.base.era.0)];
        for (partition, fate) in self.at_risk() {
            let row = next.row(partition).filter(|_| fate != Fate::Empty);
            let copies = Vec::from_iter(row.iter().flat_map(|it| it.deciders()).map(copy));
            loss.push(format!("{partition:?} {fate:?} {copies:?}"));
        }
        loss.extend(self.disks_given_up());
        loss.extend_from_slice(&self.access_keys);
        for mark in self.marks() {
            loss.push(format!("{:?} {:?}", mark.pinned_at_ms, mark.rows));
        }
        PreviewId::new(&loss, self.after.unreadable.len())
    }
}
