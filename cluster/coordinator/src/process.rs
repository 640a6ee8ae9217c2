//! Reports the health of this process, and collects the reports of all other processes.

use crate::{Coordinator, JOB_REPORT_EVERY};
use futures_util::future::join_all;
use parking_lot::RwLock;
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_wire::error::CallError;
use ringfort_wire::message::{
    DiskFault, ListProcessesReply, ListProcessesRequest, ProcessReport, ProcessState,
};
use ringfort_wire::task::boxed;
use std::collections::BTreeMap;

/// A process reports the nodes that have not answered it for this long.
const UNHEARD_MS: u64 = 3_000;

pub(super) type Reporters = RwLock<Vec<Box<dyn Fn(&mut ProcessReport) + Send + Sync>>>;

impl Coordinator {
    /// Registers `fill`, with which a component adds its own fields to every health report. `fill` must not block, and must not
    /// own a clone of the coordinator.
    pub fn add_reporter(&self, fill: impl Fn(&mut ProcessReport) + Send + Sync + 'static) {
        self.inner.reporters.write().push(Box::new(fill));
    }

    /// The health of this process.
    pub fn process_report(&self) -> ProcessReport {
        let unheard = self
            .silences()
            .into_iter()
            .filter(|(_, ms)| *ms > UNHEARD_MS);
        let mut report = ProcessReport {
            unheard: unheard.map(|(node, _)| node).collect(),
            clock_ahead_ms: self.clock_ahead_ms().unwrap_or(0),
            failing_jobs: self.jobs().failing(),
            latencies: self.disk_latencies(),
            ..ProcessReport::default()
        };
        for fill in self.inner.reporters.read().iter() {
            fill(&mut report);
        }
        report
    }

    /// Returns the newest report of each process, sorted by name, and the faults of the nodes' disks.
    #[boxed]
    pub async fn process_reports(
        &self,
    ) -> (Vec<ProcessState>, BTreeMap<(NodeId, DiskId), DiskFault>) {
        self.merge_reports(self.ask_all_nodes(&ListProcessesRequest {}).await)
    }

    /// Returns the current reports of the gateways that pass their probes. It does not wait for silent nodes.
    #[boxed]
    pub async fn passing_gateways(&self) -> Vec<ProcessReport> {
        let heard = self.silences().into_iter().filter(|it| it.1 <= UNHEARD_MS);
        let asked = heard.map(|(node, _)| async move {
            (node, self.ask_node(node, ListProcessesRequest {}).await)
        });
        let (all, _) = self.merge_reports(join_all(asked).await);
        all.into_iter()
            .filter(|it| it.age_s <= JOB_REPORT_EVERY.as_secs())
            .map(|it| it.report)
            .filter(|it| it.s3.as_ref().is_some_and(|s3| s3.has_passed))
            .collect()
    }

    fn merge_reports(
        &self,
        replies: Vec<(NodeId, Result<ListProcessesReply, CallError>)>,
    ) -> (Vec<ProcessState>, BTreeMap<(NodeId, DiskId), DiskFault>) {
        let state = |(id, name), report| ProcessState {
            id,
            name,
            age_s: 0,
            report,
        };
        let layout = self.layout();
        let mut faults = BTreeMap::new();

        let own = self.inner.gateway.get().cloned();
        let mut all = Vec::from_iter(own.map(|it| state(it, self.process_report())));
        for (node, reply) in replies {
            let Ok(reply) = reply else { continue };
            faults.extend(reply.faults.iter().map(|it| ((node, it.0), it.1)));
            let id = reply.own.nodes.first().copied().unwrap_or(node);
            let entry = layout.as_ref().and_then(|it| it.node(id).or(it.node(node)));
            all.extend(entry.map(|(_, it)| state((id, it.name.clone()), reply.own)));
            all.extend(reply.gateways);
        }

        // Drop the reports of processes whose access to the cluster was revoked. For each remaining process, keep only its newest
        // report.
        all.retain(|it| {
            layout
                .as_ref()
                .is_none_or(|now| !now.revoked.contains(&it.id))
        });
        all.sort_by_key(|it| (it.id, it.age_s));
        all.dedup_by_key(|it| it.id);
        all.sort_by(|one, other| one.name.cmp(&other.name));
        (all, faults)
    }
}
