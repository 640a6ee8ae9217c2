//! How much buckets hold, according to the counts of each of the node's disks.

use crate::node::Node;
use crate::replica::node_error;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{DiskUsage, UsageReply, UsageRequest};
use std::time::Duration;
use tokio::time::Instant;

/// How long a request lets a disk continue an unfinished count. The next request resumes it.
const COUNT_FOR: Duration = Duration::from_secs(1);

pub(super) async fn usage(node: &Node, request: &UsageRequest) -> Result<UsageReply, NodeError> {
    if request.buckets.len() > UsageRequest::MAX {
        return Err(NodeError::new(
            NodeErrorCode::Malformed,
            "too many buckets in one request",
        ));
    }
    let until = Instant::now() + COUNT_FOR;
    let mut disks = Vec::new();
    // An old copy's data does not count.
    for disk in node.disks_open().into_iter().filter(|it| it.is_taken()) {
        let engine = disk.engine();
        if engine.unavailable().is_some() {
            continue;
        }
        let mut began = Instant::now();
        while engine.count_once().await.map_err(node_error)? && began < until {
            // Client writes wait for each piece, so leave them half of the time.
            tokio::time::sleep(began.elapsed()).await;
            began = Instant::now();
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
