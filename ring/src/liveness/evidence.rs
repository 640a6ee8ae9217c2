//! Combines the other nodes' reports on how long one node has been silent.

use super::LivenessSettings;
use crate::id::NodeId;
use crate::layout::{Layout, NodeStanding};
use alloc::collections::{BTreeMap, BTreeSet};

/// The latest report on one node's silence from each node that watches it.
#[derive(Clone, Debug)]
pub(super) struct Reports(BTreeMap<NodeId, Report>);

#[derive(Clone, Copy, Debug)]
struct Report {
    at_ms: u64,
    silent_ms: u64,
}

/// What the recent reports say about one node. If there are none, all flags are false.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Evidence {
    /// Most reporters have heard from the node recently.
    pub(super) is_heard: bool,
    /// At least half of the reporters have not heard from the node recently.
    pub(super) is_suspect: bool,
    /// Enough reporters have not heard from the node for `down_after_ms`, and they outnumber those that still hear it.
    pub(super) is_down: bool,
    /// How long the node has been silent, in milliseconds: the minimum over the reporters that consider it down. Zero if the node
    /// is not down.
    pub(super) agreed_ms: u64,
}

impl Reports {
    pub(super) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(super) fn take(&mut self, at_ms: u64, reporter: NodeId, silent_ms: u64) {
        self.0.insert(reporter, Report { at_ms, silent_ms });
    }

    /// Sums up the reports about the node `about`. Each reported silence is capped at `silent_most_ms`.
    ///
    /// Reports from nodes that are themselves down are ignored, because the reporter's own network may be at fault.
    ///
    /// There is one exception. After an outage of the whole network, every node is considered down. All reports would be ignored,
    /// so no node could ever count as up again. Therefore, if all reporters are down, a report of having heard from `about` does
    /// count.
    pub(super) fn judge(
        &self,
        now_ms: u64,
        about: NodeId,
        silent_most_ms: u64,
        layout: &Layout,
        is_down: &impl Fn(NodeId) -> bool,
        settings: &LivenessSettings,
    ) -> Evidence {
        let others = layout.nodes.iter().filter(|node| node.id != about);
        let fresh = |reporter: NodeId| {
            let report = self.0.get(&reporter).copied();
            let report = report
                .filter(|report| now_ms.saturating_sub(report.at_ms) <= settings.report_ttl_ms);
            report.map(|report| Report {
                silent_ms: report.silent_ms.min(silent_most_ms),
                ..report
            })
        };
        let is_anyone_up = others
            .clone()
            .any(|node| !is_down(node.id) && fresh(node.id).is_some());

        let mut zones_of_all = BTreeSet::new();
        let mut zones = BTreeSet::new();
        let mut hearing = 0_usize;
        let mut missing = 0_usize;
        let mut agreeing = 0_usize;
        let mut agreed_ms = u64::MAX;
        for node in others {
            if node.standing != NodeStanding::Out {
                zones_of_all.insert(node.zone.as_str());
            }
            let Some(report) = fresh(node.id) else {
                continue;
            };
            if is_down(node.id) {
                let hears = report.silent_ms < settings.suspect_after_ms;
                hearing += usize::from(hears && !is_anyone_up);
                continue;
            }
            if report.silent_ms < settings.suspect_after_ms {
                hearing += 1;
            } else {
                missing += 1;
            }
            if report.silent_ms >= settings.down_after_ms {
                agreeing += 1;
                zones.insert(node.zone.as_str());
                agreed_ms = agreed_ms.min(report.silent_ms);
            }
        }

        let (reporters, distinct_zones) = if layout.nodes.len() < 3 {
            (1, 1)
        } else {
            (2, zones_of_all.len().min(2))
        };
        let is_down = agreeing >= reporters && zones.len() >= distinct_zones && agreeing > hearing;
        Evidence {
            is_heard: hearing > missing,
            is_suspect: missing > 0 && missing >= hearing,
            is_down,
            agreed_ms: if is_down { agreed_ms } else { 0 },
        }
    }
}
