//! Reports how much data the requested buckets hold on each of the node's disks.

use crate::node::Node;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{DiskUsage, UsageReply, UsageRequest};

pub(super) fn usage(node: &Node, request: &UsageRequest) -> Result<UsageReply, NodeError> {
    if request.buckets.len() > UsageRequest::MAX {
        return Err(NodeError::new(
            NodeErrorCode::Malformed,
            "too many buckets in one request",
        ));
    }

    let mut disks = Vec::new();
    // Skip disks whose start the cluster has not confirmed. They may be rolled-back snapshots with outdated data.
    for disk in node.disks_open().into_iter().filter(|it| it.is_confirmed()) {
        let engine = disk.engine();
        if engine.unavailable().is_some() {
            continue;
        }

        let held = request.buckets.iter().map(|bucket| {
            let by_partition = engine.usage(*bucket)?.into_iter();
            let by_partition = by_partition.filter(|(it, _)| !engine.partition(*it).is_lost());
            Some(by_partition.map(|(partition, usage)| (*bucket, partition, usage)))
        });
        if let Some(held) = held.collect::<Option<Vec<_>>>() {
            disks.push(DiskUsage {
                disk: disk.id(),
                held: held.into_iter().flatten().collect(),
            });
        }
    }
    Ok(UsageReply { disks })
}
