//! Asks the nodes how much room their disks have, and how large the partitions are. It does so only while partitions move or
//! wait to.

use super::ASK_WITHIN;
use super::reports::Reports;
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_ring::space::{DiskReport, Space};
use ringfort_wire::message::{
    Call, NodeHealthRequest, NodeStatusRequest, PartitionSizesRequest, disk_reports,
};
use ringfort_wire::transport::{Transport, ask_node};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long a survey is used while the layout stays the same.
const FRESH_FOR: Duration = Duration::from_secs(2);

/// The last survey, with the layout version and the time that it was made for.
#[derive(Default)]
pub(super) struct SpaceSurvey(Option<(u64, Instant, Space)>);

impl SpaceSurvey {
    /// The space for this layout. A new version always needs a new survey: moves that have ended no longer have room set aside,
    /// so the free space must show them.
    pub(super) async fn space(
        &mut self,
        layout: &Layout,
        reports: &Reports,
        transport: &dyn Transport,
    ) -> Space {
        if let Some((version, at, space)) = &self.0
            && *version == layout.version
            && at.elapsed() < FRESH_FOR
        {
            return space.clone();
        }
        let answering = layout.nodes.iter().filter(|node| reports.has(node.id));
        let asked = answering.map(|node| reports_of(layout, node.id, transport));
        let answers = futures_util::future::join_all(asked).await;
        // A disk whose room is not known gets nothing new.
        let unknown = layout.disks.iter().map(|it| (it.id, DiskReport::default()));
        let mut disks: BTreeMap<DiskId, DiskReport> = unknown.collect();
        disks.extend(answers.into_iter().flatten().flatten());
        let space = Space::new(layout, &disks);
        self.0 = Some((layout.version, Instant::now(), space.clone()));
        space
    }
}

async fn reports_of(
    layout: &Layout,
    node: NodeId,
    transport: &dyn Transport,
) -> Option<Vec<(DiskId, DiskReport)>> {
    let (status, health, sizes) = tokio::join!(
        ask(transport, node, NodeStatusRequest {}),
        ask(transport, node, NodeHealthRequest {}),
        ask(transport, node, PartitionSizesRequest {})
    );
    Some(disk_reports(layout, &status?, &health?, sizes.as_ref()))
}

async fn ask<C: Call>(transport: &dyn Transport, node: NodeId, request: C) -> Option<C::Reply> {
    ask_node(transport, node, request, ASK_WITHIN).await.ok()
}
