//! Asks the nodes which machines and devices hold their disks.

use ringfort_admin_api::hardware::DiskHardware;
use ringfort_coordinator::Coordinator;
use ringfort_ring::id::DiskId;
use ringfort_wire::message::ListHardwareRequest;
use std::collections::BTreeMap;

/// Returns the reports of the nodes that answer. Release 0.6.0 refuses the request.
#[ringfort_wire::task::boxed]
pub async fn gather(coordinator: &Coordinator) -> BTreeMap<DiskId, DiskHardware> {
    let replies = coordinator.ask_all_nodes(&ListHardwareRequest {}).await;
    let answered = replies.into_iter().filter_map(|(_, reply)| reply.ok());
    let reports = answered.flat_map(|reply| reply.disks).map(|it| {
        let (machine, devices) = (it.machine, it.devices);
        (it.disk, DiskHardware { machine, devices })
    });
    reports.collect()
}
