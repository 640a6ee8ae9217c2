//! The cluster's health as metrics: nodes of the control set report what they see, and every node reports its disks.

use super::float;
use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};
use ringfort_storage_node::node::Node;
use ringfort_wire::message::{ClusterHealth, NodeCondition};
use std::sync::Arc;

/// Partitions with fewer replicas that are available and complete than they should have.
const SHORT_PARTITIONS: &str = "ringfort_replication_short_partitions";
/// Replicas that they lack.
const SHORT_REPLICAS: &str = "ringfort_replication_short_replicas";
/// About how many bytes these hold.
const SHORT_BYTES: &str = "ringfort_replication_short_bytes";
/// For how long something is lacking.
const SHORT_SECONDS: &str = "ringfort_replication_short_seconds";
/// Partitions that lack a majority.
const WITHOUT_QUORUM: &str = "ringfort_replication_without_quorum";
/// Bytes per second copied to repair that.
const MENDING: &str = "ringfort_replication_mending_bytes_per_second";
/// Seconds until it is repaired.
const LEFT_SECONDS: &str = "ringfort_replication_left_seconds";
/// Nodes that have not compared since the last one was away, or found something when they did.
const UNCOMPARED: &str = "ringfort_replication_uncompared_nodes";
/// How many nodes are how.
const NODES: &str = "ringfort_nodes";
/// The median time of a disk's last syncs.
const SYNC_MEDIAN: &str = "ringfort_disk_sync_median_seconds";
/// Syncs of a disk.
const SYNCS: &str = "ringfort_disk_commits_total";
/// 1: the disk takes no new bodies.
const DISK_FULL: &str = "ringfort_disk_full";
/// Disks whose syncs take long.
const SLOW_DISKS: &str = "ringfort_slow_disks";

/// Describes them, once a process.
pub(crate) fn describe() {
    describe_gauge!(SHORT_PARTITIONS, "Partitions that lack replicas.");
    describe_gauge!(SHORT_REPLICAS, "Missing replicas.");
    describe_gauge!(
        SHORT_BYTES,
        Unit::Bytes,
        "Estimated size of the missing replicas."
    );
    describe_gauge!(
        SHORT_SECONDS,
        Unit::Seconds,
        "How long replicas have been missing, as far as this node knows; 0: none is missing."
    );
    describe_gauge!(
        WITHOUT_QUORUM,
        "Partitions without a majority: their keys return 503."
    );
    describe_gauge!(MENDING, "Repair speed over the last 30 seconds.");
    describe_gauge!(
        LEFT_SECONDS,
        Unit::Seconds,
        "Estimated time until all replicas are rebuilt; 0: none is missing; -1: unknown, because nothing is being copied or \
         the repair is waiting for a node."
    );
    describe_gauge!(
        UNCOMPARED,
        "Nodes that have not compared their data with other replicas since a node was last unavailable, or that are \
         repairing differences."
    );
    describe_gauge!(
        NODES,
        "Nodes, as a node of the control set sees them. Labels: `condition` (`up`, `suspect`, `down`, `returning`)."
    );
    describe_gauge!(
        SYNC_MEDIAN,
        Unit::Seconds,
        "Median fsync time of the last ten seconds, per 2 MiB for large commits; 0 if there was no fsync. Labels: `disk`."
    );
    describe_counter!(SYNCS, "Group commits, each with one fsync. Labels: `disk`.");
    describe_gauge!(
        DISK_FULL,
        "1: less than the reserve is free, and the disk accepts no new object data. Labels: `disk`."
    );
    describe_gauge!(SLOW_DISKS, "Disks with slow fsyncs.");
}

/// Reads them from the process' nodes.
pub(crate) fn read(nodes: &[Arc<Node>]) {
    for node in nodes {
        for disk in node.disk_healths() {
            let id = disk.disk.to_string();
            let median_s = float(disk.sync_median_us) / 1e6;
            gauge!(SYNC_MEDIAN, "disk" => id.clone()).set(median_s);
            gauge!(DISK_FULL, "disk" => id).set(if disk.is_full { 1.0 } else { 0.0 });
        }
        for (disk, commits) in node.commits() {
            counter!(SYNCS, "disk" => disk.to_string()).absolute(commits);
        }
    }
    if !nodes.is_empty() {
        let seen = nodes.iter().filter_map(|node| node.conductor_view().seen());
        read_newest(seen);
    }
}

/// Zeros if there is no view: a node that has left the control set must not keep showing what it saw last.
fn read_newest(seen: impl Iterator<Item = ClusterHealth>) {
    read_view(&seen.max_by_key(|seen| seen.at_ms).unwrap_or_default());
}

fn read_view(seen: &ClusterHealth) {
    let it = &seen.replication;
    gauge!(SHORT_PARTITIONS).set(it.partitions_short);
    gauge!(SHORT_REPLICAS).set(float(it.replicas_short));
    gauge!(SHORT_BYTES).set(float(it.bytes_short));
    let since = it
        .since_ms
        .map_or(0, |since_ms| seen.at_ms.saturating_sub(since_ms));
    gauge!(SHORT_SECONDS).set(float(since) / 1e3);
    gauge!(WITHOUT_QUORUM).set(it.without_quorum);
    gauge!(MENDING).set(float(it.bytes_per_s));
    let left = match (it.partitions_short, it.left_s) {
        (0, _) => 0.0,
        (_, Some(left_s)) => float(left_s),
        (_, None) => -1.0,
    };
    gauge!(LEFT_SECONDS).set(left);
    let waiting = it.uncompared.len() + it.differing.len();
    gauge!(UNCOMPARED).set(float(u64::try_from(waiting).unwrap_or(u64::MAX)));
    let slow = u64::try_from(seen.slow.len()).unwrap_or(u64::MAX);
    gauge!(SLOW_DISKS).set(float(slow));
    for (condition, name) in [
        (NodeCondition::Up, "up"),
        (NodeCondition::Suspect, "suspect"),
        (NodeCondition::Down, "down"),
        (NodeCondition::Returning, "returning"),
    ] {
        let nodes = seen.nodes.iter().filter(|node| node.condition == condition);
        let count = u64::try_from(nodes.count()).unwrap_or(u64::MAX);
        gauge!(NODES, "condition" => name).set(float(count));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metrics_exporter_prometheus::PrometheusBuilder;
    use ringfort_ring::id::DiskId;

    #[test]
    fn a_node_that_has_left_the_control_set_shows_nothing_old() {
        let recorder = PrometheusBuilder::new().build_recorder();
        let shows = |seen: Option<ClusterHealth>, line: &str| {
            metrics::with_local_recorder(&recorder, || read_newest(seen.into_iter()));
            let shown = recorder.handle().render();
            assert!(shown.lines().any(|it| it == line), "no {line} in {shown}");
        };
        let mut seen = ClusterHealth::default();
        seen.replication.partitions_short = 7;
        seen.slow = vec![(DiskId::from_u128(1), 0)];
        shows(Some(seen), "ringfort_replication_short_partitions 7");
        shows(None, "ringfort_replication_short_partitions 0");
        shows(None, "ringfort_slow_disks 0");
    }
}
