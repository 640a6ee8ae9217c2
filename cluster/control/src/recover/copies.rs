//! Asks the disks whether they are restored copies, and what they held.

use super::{Recoverer, RecoveryForecast, name};
use futures_util::future::join_all;
use ringfort_ring::id::{DiskId, NodeId, PartitionId};
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_ring::recover::Loss;
use ringfort_wire::message::{DiskFault, ListProcessesRequest, SurveyCopyReply, SurveyCopyRequest};
use ringfort_wire::message::{RestoreMark, SurveyPreparationRequest};
use std::collections::{BTreeMap, BTreeSet};

pub(super) type Copies = BTreeMap<DiskId, SurveyCopyReply>;

impl RecoveryForecast {
    /// The marks of the copies that wait for the merge.
    pub fn marks(&self) -> Vec<&RestoreMark> {
        pending_marks(&self.copies)
    }
}

pub(super) fn pending_marks(copies: &Copies) -> Vec<&RestoreMark> {
    let marks = copies.values().map(|it| &it.mark);
    marks.filter(|it| it.is_pending).collect()
}

impl Recoverer {
    /// Whether `cluster restore` has marked any disk, even one that is still being opened.
    pub(super) async fn is_any_marked(&self, left: &[NodeId]) -> bool {
        let asked = Vec::from_iter(left.iter().map(|it| self.ask(*it, ListProcessesRequest {})));
        let replies = join_all(asked).await.into_iter().flatten();
        (replies.flat_map(|it| it.faults)).any(|(_, fault)| fault == DiskFault::Restored)
    }

    /// The disks that answer, of the nodes that are left.
    pub(super) async fn copies(&self, base: &Layout, left: &[NodeId]) -> Copies {
        let all = &Vec::from_iter((0..base.partition_count()).map(PartitionId));
        let asked = base.disks.iter().map(|entry| async move {
            let (disk, mut whole) = (entry.id, None::<SurveyCopyReply>);
            let node = base.node_of(disk).filter(|it| left.contains(&it.id))?;
            for some in all.chunks(2_048) {
                let partitions = some.to_vec();
                let request = SurveyCopyRequest { disk, partitions };
                let mut reply = self.ask(node.id, request).await.ok()?;
                let rows = std::mem::take(&mut reply.mark.rows);
                let joined = std::mem::take(&mut reply.joined);
                let whole = whole.get_or_insert(reply);
                whole.mark.rows.extend(rows);
                whole.joined.extend(joined);
            }
            let mut whole = whole?;
            if whole.mark.is_pending {
                whole.mark.preparation = self
                    .ask(node.id, SurveyPreparationRequest { disk })
                    .await
                    .ok()?;
            }
            Some((disk, whole))
        });
        let answers = join_all(Vec::from_iter(asked)).await;
        answers.into_iter().flatten().collect()
    }
}

/// What keeps the disks from being merged.
pub(super) fn unready(
    base: &Layout,
    loss: &Loss,
    copies: &Copies,
    working: &BTreeSet<DiskId>,
) -> Vec<String> {
    let obstacles = base.disks.iter().filter_map(|disk| {
        let (id, node) = (disk.id, base.node_of(disk.id)?.id);
        let name = name(base, node);
        let unprepared = || {
            format!("disk {id} is not prepared: stop {name}, run `ringfort cluster restore` there with the other nodes' flags, and start it again")
        };
        match copies.get(&id) {
            _ if loss.takes_node(node) => None,
            _ if copies.values().any(|it| it.mark.revoked.contains(&node)) => Some(format!(
                "one of the copies has revoked {name}: stop it, and give it up"
            )),
            _ if disk.standing == DiskStanding::Out || loss.disks.contains(&id) => None,
            Some(copy) => (!copy.mark.is_pending).then(unprepared),
            // Before an older store is raised, only prepared disks open.
            None if base.needs_raise() && working.contains(&id) => Some(unprepared()),
            None => Some(format!(
                "disk {id} of {name} is not open: wait while its index is rebuilt, or give it up if it is lost. If the copy is \
                 from before {name} was reinstalled, empty its --data folder but for the disks, copy `layout`, `authority.*` and \
                 `admin-token` there from the newest copy, and repeat `ringfort cluster restore` with --disk"
            )),
        }
    });
    obstacles.collect()
}
