//! Reports how much data the requested buckets hold on each of the node's disks.

use crate::node::Node;
use crate::replica::DiskReplica;
use ringfort_types::catalog::first_generation;
use ringfort_types::id::BucketId;
use ringfort_wire::error::NodeError;
use ringfort_wire::message::{DiskUsage, UsageReply, UsageRequest};

pub(super) fn usage(node: &Node, request: &UsageRequest) -> Result<UsageReply, NodeError> {
    if request.buckets.len() > UsageRequest::MAX {
        return Err(NodeError::malformed("too many buckets in one request"));
    }

    let mut disks = Vec::new();
    // Skip disks whose start the cluster has not confirmed. They may be rolled-back snapshots with outdated data.
    for disk in node.disks_open().into_iter().filter(|it| it.is_confirmed()) {
        let engine = disk.engine();
        if engine.unavailable().is_some() {
            continue;
        }

        let buckets = match request.buckets.is_empty() {
            true => &unraised(node, disk),
            false => &request.buckets,
        };
        let held = buckets.iter().map(|bucket| {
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

/// Returns the buckets that have objects on a disk, and that nothing has raised in this era. So nobody has deleted them since.
fn unraised(node: &Node, disk: &DiskReplica) -> Vec<BucketId> {
    let first = first_generation(node.layout().map(|it| it.era).unwrap_or_default());
    let all = disk.engine().buckets_with_objects().into_iter();
    let unraised = all.filter(|it| !it.may_use_reserve() && disk.generation_of(*it) <= first);
    let mut unraised = Vec::from_iter(unraised);
    // A recovery raises the buckets that it has kept to exactly `first`. They must not crowd out the lost ones.
    unraised.sort_by_cached_key(|it| disk.generation_of(*it));
    unraised.truncate(UsageRequest::MAX);
    unraised
}
