//! Findings about disks, links and processors that make some calls much slower than others. Nodes time calls too, which tells a slow
//! disk from the rest.

use super::{disks, note};
use ringfort_admin_api::finding::FindingCode::{self, DiskLagging, LinkLagging, ProcessorsBusy};
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::{ClusterStatus, NodeState};
use ringfort_wire::message::DiskLatency;
use std::collections::{BTreeMap, BTreeSet};

/// A caller's figures can be this old. A node that has started since has not timed the same calls.
const CALLERS_REMEMBER_S: u64 = 30;

fn mean_ms(it: &DiskLatency) -> u64 {
    it.total_us / it.calls.max(1) / 1_000
}

/// Whether a node's `own` figures for a disk can explain what a caller has seen. They cover all callers, and one caller's few calls may
/// have been the slowest of them.
fn accounts_for(own: &DiskLatency, seen: &DiskLatency) -> bool {
    mean_ms(seen) < 3 * mean_ms(own)
        || (own.slow_calls >= seen.slow_calls && own.total_us >= seen.total_us)
}

/// Returns the name of a process that is short of CPU time, and that is `caller` or runs `node`.
fn busy_end<'a>(status: &'a ClusterStatus, caller: &str, node: &NodeState) -> Option<&'a str> {
    let mut busy = super::processes::running(status).filter(|it| it.report.is_short_of_cpu());
    busy.find(|it| it.name == caller || it.report.nodes.iter().any(|id| id.to_string() == node.id))
        .map(|it| it.name.as_str())
}

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let (mut series, mut at_node) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
    for process in super::processes::running(status) {
        for it in process.report.latencies.iter().filter(|it| it.calls > 0) {
            let equals = series.entry((!it.is_at_node, &it.kind)).or_default();
            equals.push((&process.name, it));
            at_node.extend(it.is_at_node.then_some(((it.disk, &it.kind), it)));
        }
    }
    let mut add = |code: FindingCode, about: &str, what| {
        findings.push(note(code, about, what, code.definition().remedy));
    };
    let (mut named, mut links) = (BTreeSet::new(), BTreeMap::<_, (bool, Vec<_>)>::new());
    let mut busy = BTreeMap::new();
    for ((_, kind), mut equals) in series {
        equals.sort_by_key(|it| mean_ms(it.1));
        let usual = mean_ms(equals[(equals.len() - 1) / 3].1).max(1);
        for (caller, it) in equals {
            // One hiccup must not be enough.
            if !it.is_slow(3) || mean_ms(it) < 5 * usual {
                continue;
            }
            let (id, mean) = (it.disk.to_string(), mean_ms(it));
            let mut nodes = status.nodes.iter();
            let found =
                nodes.find_map(|node| Some(node).zip(node.disks.iter().find(|it| it.id == id)));
            let Some((node, disk)) = found else { continue };
            let figures = format!("a {kind} takes {mean} ms, against {usual} ms elsewhere");
            let own = at_node.get(&(it.disk, kind));
            let is_disk = own.is_some_and(|own| accounts_for(own, it));
            if it.is_at_node && named.insert(it.disk) {
                let what = format!("{} is slow: {figures}.", disks::name(node, disk));
                add(DiskLagging, &id, what);
            } else if !named.contains(&it.disk) && !is_disk && *caller != node.name {
                if let Some(name) = busy_end(status, caller, node) {
                    busy.insert(name, format!("From {caller} to {}, {figures}.", node.name));
                    continue;
                }
                let (is_disk_timed, seen) = links.entry(&node.name).or_default();
                let has_restarted = node.uptime_s.is_some_and(|it| it < CALLERS_REMEMBER_S);
                *is_disk_timed |= own.is_some() && !has_restarted;
                seen.push(format!("From {caller}, {figures}."));
            }
        }
    }
    for (name, seen) in busy {
        add(
            ProcessorsBusy,
            name,
            format!("The processors of {name} are busy. {seen}"),
        );
    }
    for (name, (is_disk_timed, seen)) in links {
        let seen = seen[..seen.len().min(3)].join(" ");
        // A full link can keep the node's own figures from arriving, and a restart loses them.
        let what = match is_disk_timed {
            true => format!("The network to node {name} is slow, not its disks. {seen}"),
            false => {
                format!("The network to node {name} is slow, or that node or its disk is. {seen}")
            }
        };
        add(LinkLagging, name, what);
    }
}
