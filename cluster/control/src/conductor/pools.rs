//! Asks the members of retired pools whether they still hold chunks.

use super::ASK_WITHIN;
use super::reports::Reports;
use ringfort_ring::id::{DiskId, Epoch, PartitionId};
use ringfort_ring::layout::Layout;
use ringfort_ring::pool::{Pool, PoolId, PoolState};
use ringfort_ring::quorum::Replica;
use ringfort_wire::message::{DigestsRequest, PinRequest, PinState};
use ringfort_wire::transport::{Transport, ask_node};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long a pool is left alone after it is retired, so that writes in progress need not start over. Safety does not depend on it.
const GRACE: Duration = Duration::from_secs(30);
const ASK_EVERY: Duration = Duration::from_secs(5);

/// Whether a member holds nothing of a partition, in an epoch of its row. Members that did not answer are left out.
pub(super) type Emptiness = BTreeMap<(Replica, PartitionId, Epoch), bool>;

/// What a conductor knows of the retired pools.
#[derive(Default)]
pub(super) struct RetiredPools(BTreeMap<PoolId, Survey>);

struct Survey {
    due: Instant,
    /// The partition that last held chunks. While it does, no other needs to be asked.
    occupied: PartitionId,
    found: Emptiness,
}

impl RetiredPools {
    /// Asks about the pools that are due, and returns the latest answers.
    pub(super) async fn survey(
        &mut self,
        layout: &Layout,
        reports: &Reports,
        transport: &dyn Transport,
    ) -> Emptiness {
        let retired = || {
            layout
                .live_pools()
                .filter(|pool| pool.state != PoolState::Current)
        };
        self.0.retain(|id, _| retired().any(|pool| pool.id == *id));
        let mut found = Emptiness::new();
        for pool in retired().collect::<Vec<_>>() {
            let survey = self.0.entry(pool.id).or_insert_with(|| Survey {
                due: Instant::now() + GRACE,
                occupied: PartitionId(pool.first),
                found: Emptiness::new(),
            });
            if survey.due <= Instant::now() {
                survey.repeat(layout, pool, reports, transport).await;
                survey.due = Instant::now() + ASK_EVERY;
            }
            found.extend(&survey.found);
        }
        found
    }
}

impl Survey {
    async fn repeat(
        &mut self,
        layout: &Layout,
        pool: &Pool,
        reports: &Reports,
        transport: &dyn Transport,
    ) {
        let all: Vec<_> = pool.partition_ids().collect();
        // All are asked twice: repair may move a chunk from a member that has yet to answer to one that already has.
        for partitions in [vec![self.occupied], all.clone(), all] {
            self.found = ask(layout, &partitions, reports, transport).await;
            if let Some(((_, partition, _), _)) =
                self.found.iter().find(|(_, is_empty)| !**is_empty)
            {
                self.occupied = *partition;
                return;
            }
        }
    }
}

async fn ask(
    layout: &Layout,
    partitions: &[PartitionId],
    reports: &Reports,
    transport: &dyn Transport,
) -> Emptiness {
    let mut by_disk: BTreeMap<DiskId, Vec<_>> = BTreeMap::new();
    for partition in partitions {
        let Some((row, rule)) = layout.row(*partition).zip(layout.rule(*partition)) else {
            continue;
        };
        for replica in rule.members() {
            by_disk
                .entry(replica.disk)
                .or_default()
                .push((replica, *partition, row.epoch));
        }
    }
    let mut calls = Vec::new();
    for (disk, replicas) in &by_disk {
        // Waiting for a silent node would delay failure detection.
        let Some(node) = layout
            .node_of(*disk)
            .map(|node| node.id)
            .filter(|node| reports.has(*node))
        else {
            continue;
        };
        for batch in replicas.chunks(DigestsRequest::MAX) {
            calls.push(async move {
                let request = DigestsRequest {
                    replicas: batch.to_vec(),
                };
                let reply = ask_node(transport, node, request, ASK_WITHIN).await;
                // A pinned disk keeps the chunks that it has deleted, and a restore needs their pool.
                let pins = ask_node(transport, node, PinRequest::Show, ASK_WITHIN).await;
                let (_, pin) = pins.ok()?.disks.into_iter().find(|it| it.0 == *disk)?;
                if pin.ok()?.is_some_and(|it| it.state == PinState::Held) {
                    return Some(Vec::from_iter(batch.iter().map(|it| (*it, false))));
                }
                let answers = batch.iter().zip(reply.ok()?.digests);
                let answers =
                    answers.filter_map(|(asked, digest)| Some((*asked, digest?.chunks.is_empty())));
                Some(answers.collect::<Vec<_>>())
            });
        }
    }
    futures_util::future::join_all(calls)
        .await
        .into_iter()
        .flatten()
        .flatten()
        .collect()
}
