//! Lists the background jobs and the health of a node's process, and keeps the reports of gateways in memory.

use crate::node::Node;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::message::{
    GatewayJobs, ListJobsReply, ListProcessesReply, ProcessReport, ProcessState, ReportJobsReply,
    ReportJobsRequest,
};
use ringfort_wire::transport::Peer;
use std::time::Duration;
use tokio::time::Instant;

/// A gateway that has been silent this long is no longer listed.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);
/// The maximum size of one gateway's report, so that it cannot make the list of all reports too large to send.
const REPORT_MAX_BYTES: usize = 32 << 10;

pub(super) fn list(node: &Node) -> ListJobsReply {
    let reports = node.gateway_reports().lock();
    let recent = reports
        .iter()
        .filter(|(_, (at, ..))| at.elapsed() < FORGOTTEN_AFTER);
    let gateways = recent.map(|(id, (at, report, _))| GatewayJobs {
        id: *id,
        age_s: at.elapsed().as_secs(),
        report: report.clone(),
    });
    ListJobsReply {
        jobs: node.job_statuses(),
        gateways: gateways.collect(),
    }
}

pub(super) fn list_processes(node: &Node) -> ListProcessesReply {
    let own = node.process_report();
    let faults = node.disk_faults();
    let reports = node.gateway_reports().lock();
    let gateways = reports.iter().filter_map(|(id, (at, jobs, report))| {
        Some(ProcessState {
            id: *id,
            name: jobs.name.clone(),
            age_s: at.elapsed().as_secs(),
            report: report.clone().filter(|_| at.elapsed() < FORGOTTEN_AFTER)?,
        })
    });
    ListProcessesReply {
        own,
        faults,
        gateways: gateways.collect(),
    }
}

pub(super) fn record(
    node: &Node,
    peer: &Peer,
    report: ReportJobsRequest,
    health: Option<ProcessReport>,
) -> Result<ReportJobsReply, NodeError> {
    let Peer::Gateway(id) = peer else {
        return Err(NodeError::new(
            NodeErrorCode::Unauthorised,
            "only gateways report their jobs",
        ));
    };
    if !postcard::to_vec(&(&report, &health)).is_ok_and(|bytes| bytes.len() <= REPORT_MAX_BYTES) {
        return Err(NodeError::malformed("the report is too large"));
    }
    let mut reports = node.gateway_reports().lock();
    reports.retain(|_, (at, ..)| at.elapsed() < FORGOTTEN_AFTER);
    reports.insert(*id, (Instant::now(), report, health));
    Ok(ReportJobsReply {})
}
