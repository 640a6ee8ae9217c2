//! How many bytes each partition takes on the node's disks.

use crate::node::Node;
use futures_util::future::join_all;
use ringfort_engine::{Engine, EngineError};
use ringfort_wire::message::PartitionSizesReply;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a request waits for a disk to count. The disk's index job finishes a longer count.
const COUNT_FOR: Duration = Duration::from_millis(300);

pub(super) async fn partition_sizes(node: &Node) -> PartitionSizesReply {
    // An old copy's data does not count.
    let disks = node.disks_open().into_iter().filter(|it| it.is_taken());
    let disks = disks.filter(|disk| disk.engine().unavailable().is_none());
    let counted = disks.map(|disk| async move {
        let engine = disk.engine();
        // Cancel safe: a piece that has begun is completed, and counted.
        if engine.are_sizes_counted().is_none()
            && let Ok(Err(error)) = timeout(COUNT_FOR, count_sizes(engine)).await
        {
            tracing::warn!(%error, disk = %disk.id(), "cannot count the sizes of partitions");
        }
        Some((disk.id(), engine.partition_sizes()?))
    });
    PartitionSizesReply {
        disks: join_all(counted).await.into_iter().flatten().collect(),
    }
}

/// Counts the sizes of a disk's partitions to the end.
pub(crate) async fn count_sizes(engine: &Engine) -> Result<(), EngineError> {
    let mut began = Instant::now();
    while engine.count_sizes_once().await? {
        // Client writes wait for each piece, so leave them half of the time.
        tokio::time::sleep(began.elapsed()).await;
        began = Instant::now();
    }
    Ok(())
}
