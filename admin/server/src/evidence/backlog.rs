//! Asks the nodes what they have left to repair.

use ringfort_admin_api::message::ClusterStatus;
use ringfort_admin_api::redundancy::{DiskBacklogState, RepairProgress};
use ringfort_coordinator::Coordinator;
use ringfort_ring::id::NodeId;
use ringfort_wire::message::{BacklogReply, BacklogRequest};

/// The answers of the nodes that give one.
pub(crate) struct Backlogs(Vec<(NodeId, BacklogReply)>);

impl Backlogs {
    pub(crate) async fn gather(coordinator: &Coordinator) -> Self {
        let replies = coordinator.ask_all_nodes(&BacklogRequest {}).await;
        let answered = replies
            .into_iter()
            .filter_map(|(id, it)| Some((id, it.ok()?)));
        Self(answered.collect())
    }

    pub(crate) fn lost_chunks_of(&self, node: NodeId) -> u64 {
        let replies = self.0.iter().filter(|(id, _)| *id == node);
        replies
            .flat_map(|(_, it)| &it.disks)
            .map(|it| it.lost_chunks)
            .sum()
    }

    pub(crate) fn add_to(self, status: &mut ClusterStatus) {
        for (id, reply) in self.0 {
            let id = id.to_string();
            let Some(node) = status.nodes.iter_mut().find(|node| node.id == id) else {
                continue;
            };
            node.repair = Some(RepairProgress {
                is_first_start: reply.is_first_start,
                has_caught_up: reply.has_caught_up,
                sweep_every_s: reply.sweep_every_s,
                unswept_s: reply.unswept_s,
                sweeps_failing_s: reply.sweeps_failing_s,
                moves_idle_s: reply.moves_idle_s,
            });
            for backlog in reply.disks {
                let id = backlog.disk.to_string();
                let Some(disk) = node.disks.iter_mut().find(|disk| disk.id == id) else {
                    continue;
                };
                // Nobody is fetching a lost chunk.
                disk.missing_chunks = disk.missing_chunks.saturating_sub(backlog.lost_chunks);
                disk.backlog = Some(DiskBacklogState {
                    owed_chunks: backlog.owed_chunks,
                    idle_s: backlog.idle_s,
                    lost_chunks: backlog.lost_chunks,
                    owed_in: backlog.owed_in,
                    ended_in: backlog.ended_in,
                });
            }
        }
    }
}
