//! Pauses a rewrite that takes more disk space before any disk is nearly full, so that clients can still write. A rewrite that
//! frees space, or takes the same, goes on until the disks are full.

use ringfort_catalog::failure::OperationError;
use ringfort_coordinator::Coordinator;
use ringfort_objects::ObjectHandle;
use ringfort_ring::capacity::free_bytes;
use ringfort_ring::space::DiskSpace;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::message::{NodeHealthRequest, disk_reports};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::OnceCell;

/// The bytes of objects that one step of a rewrite may still add. The step's first version that grows measures them.
#[derive(Default)]
pub struct RoomBudget(OnceCell<AtomicU64>);

impl RoomBudget {
    /// Charges a version that is about to get a new body, if that body may take more space than the old one. With `is_reencoded`,
    /// the new body is written from the plaintext, so it may lose its compression, and it leaves its tier.
    pub(crate) async fn charge(
        &self,
        object: ObjectHandle<'_>,
        head: &ObjectHead,
        is_reencoded: bool,
    ) -> Result<(), OperationError> {
        let (coordinator, bucket) = (object.coordinator(), object.bucket);
        let plan = coordinator.plan_relocation(bucket.reference, head).await?;
        let widens = plan.is_some_and(|it| it.disk_bytes_after > it.disk_bytes_before);
        let expands = is_reencoded && (head.saved_bytes() > 0 || head.tiered().is_some());
        if !widens && !expands {
            return Ok(());
        }

        let measured = || async { AtomicU64::new(measure(coordinator).await.unwrap_or(0)) };
        let budget = self.0.get_or_init(measured).await;
        let take = |left: u64| left.checked_sub(head.size);
        if budget.try_update(Relaxed, Relaxed, take).is_ok() {
            return Ok(());
        }
        let why = format!(
            "the rewrite of {0} needs more room, and waits so that clients can still write: free space, add a disk, or end it with `ringfort rewrite cancel {0}`",
            bucket.name
        );
        Err(S3Error::with_message(ErrorCode::ServiceUnavailable, why).into())
    }
}

/// How many bytes of objects fit before a disk is nearly full. A disk that takes no writes gets none of them, so it sets no limit.
async fn measure(coordinator: &Coordinator) -> Option<u64> {
    let layout = coordinator.layout()?;
    let mut reports = BTreeMap::new();
    for (node, status) in coordinator.node_statuses().await {
        if let Ok(status) = status
            && let Ok(health) = coordinator.ask_node(node, NodeHealthRequest {}).await
        {
            reports.extend(disk_reports(&layout, &status, &health, None));
        }
    }
    let spare = free_bytes(&layout, |disk| {
        let report = reports.get(&disk.id)?;
        // Leave out what other programs store, or a large shared file system would never have room.
        let size_bytes = report.live_bytes?.saturating_add(report.space.free_bytes);
        let spare_bytes = report.space.spare_bytes(size_bytes).unwrap_or(0);
        (report.space != DiskSpace::UNUSABLE).then_some(spare_bytes)
    });
    spare.into_iter().min()
}
