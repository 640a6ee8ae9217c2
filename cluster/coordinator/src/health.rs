//! Which nodes answer, as seen by this gateway. Used to ask the fast ones first, and to report readiness.
//!
//! Nothing here affects correctness: a suspect node's answer counts like any other.

use super::{BucketRef, Coordinator, ReadError};
use crate::readiness::{Outage, Readiness, TrafficGate};
use crate::view::{ClusterView, Place};
use parking_lot::Mutex;
use ringfort_jobs::report;
use ringfort_ring::capacity::{self, MemberState, PartitionCounts, is_standard};
use ringfort_ring::id::{DiskId, NodeId, PartitionId, Shard};
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_ring::quorum::Replica;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::manifest::KeyState;
use ringfort_wire::error::CallError;
use ringfort_wire::link::Pulse;
use ringfort_wire::locks::RwLock;
use ringfort_wire::message::{ClusterHealth, ClusterHealthRequest, NodeCondition, PingReply};
use ringfort_wire::task::boxed;
use ringfort_wire::timeline::micros;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a node stays suspect after it has failed to answer. While a node is suspect, other nodes are asked first.
const SUSPECT: Duration = Duration::from_secs(2);
/// How long repairs treat a disk as full after it has refused a row for lack of room.
const FULL: Duration = Duration::from_secs(30);
/// How long listings prefer other disks after a disk has failed to list its rows.
const UNLISTED: Duration = Duration::from_secs(30);
/// How often nodes are pinged.
const PING_EVERY: Duration = Duration::from_millis(500);
/// Once in this many rounds of pings, a control node is asked which disks are slow.
const ASK_SLOW_EVERY: u64 = 10;

/// The moment of its creation.
#[derive(derive_more::Deref)]
struct Began(Instant);

impl Default for Began {
    fn default() -> Self {
        Self(Instant::now())
    }
}

#[derive(Default)]
pub(super) struct Health {
    began: Began,
    /// When each node last answered, in microseconds since `began`.
    heard: RwLock<BTreeMap<NodeId, AtomicU64>>,
    failed: RwLock<HashMap<NodeId, Instant>>,
    /// Disks with slow syncs, as last reported by the control nodes.
    slow: RwLock<HashSet<DiskId>>,
    /// The disks that were late to respond to a request that other replicas had already answered, and when that last happened.
    late: RwLock<HashMap<DiskId, Instant>>,
    /// Disks that refused a repair for lack of room, and when.
    full: Mutex<HashMap<DiskId, Instant>>,
    /// Disks that could not list their rows, and when.
    unlisted: Mutex<HashMap<DiskId, Instant>>,
    readiness: Mutex<Option<Readiness>>,
    counted: RwLock<Option<CachedCounts>>,
    gate: Mutex<TrafficGate>,
    /// Each node's last answer to a ping.
    pings: Mutex<HashMap<NodeId, PingReply>>,
}

/// The cached numbers of healthy, degraded and unavailable partitions, with the inputs that they were computed from.
struct CachedCounts {
    view: Arc<ClusterView>,
    serving: HashSet<DiskId>,
    counts: PartitionCounts,
}

impl Health {
    /// Notes how a call went.
    pub(super) fn note<T>(&self, node: NodeId, reply: &Result<T, CallError>) {
        match reply {
            Ok(_) | Err(CallError::Refused(_)) => {
                let now_us = micros(self.began.elapsed());
                let renew = |heard: &AtomicU64| heard.store(now_us, Relaxed);
                if self.heard.read().get(&node).map(renew).is_none() {
                    renew(self.heard.write().entry(node).or_default());
                }
                if self.failed.read().contains_key(&node) {
                    self.failed.write().remove(&node);
                }
            }
            Err(CallError::Unreachable(_) | CallError::TimedOut) => {
                self.failed.write().insert(node, Instant::now());
            }
        }
    }

    /// Whether a replica is asked after the others: its node failed to answer a moment ago, or its disk is slow.
    pub(super) fn is_asked_last(&self, replica: Replica, node: NodeId) -> bool {
        self.is_suspect(node) || self.is_slow(replica.disk)
    }

    /// Whether the control nodes have reported slow syncs on a disk.
    pub(super) fn is_slow(&self, disk: DiskId) -> bool {
        self.slow.read().contains(&disk)
    }

    /// Records that a disk was late to respond to a request that other replicas had already answered.
    pub(super) fn note_late(&self, disk: DiskId) {
        self.late.write().insert(disk, Instant::now());
    }

    /// Whether the disk was recently late to respond to a request that other replicas had already answered.
    pub(super) fn is_late(&self, disk: DiskId) -> bool {
        self.late
            .read()
            .get(&disk)
            .is_some_and(|at| at.elapsed() < SUSPECT)
    }

    /// Records that a disk has refused a repair for lack of room.
    pub(super) fn note_full(&self, disk: DiskId) {
        self.full.lock().insert(disk, Instant::now());
    }

    /// Whether a disk has recently refused a repair for lack of room.
    pub(super) fn is_full(&self, disk: DiskId) -> bool {
        let full = self.full.lock();
        full.get(&disk).is_some_and(|at| at.elapsed() < FULL)
    }

    /// Notes that a disk could not list its rows.
    pub(super) fn note_unlisted(&self, disk: DiskId) {
        self.unlisted.lock().insert(disk, Instant::now());
    }

    /// Whether a disk could not list its rows a moment ago.
    pub(super) fn is_unlisted(&self, disk: DiskId) -> bool {
        let unlisted = self.unlisted.lock();
        unlisted
            .get(&disk)
            .is_some_and(|at| at.elapsed() < UNLISTED)
    }

    /// Counts the partitions by state. Reuses the last result if nothing has changed.
    fn count(&self, view: &Arc<ClusterView>, serving: &HashSet<DiskId>) -> PartitionCounts {
        if let Some(known) = self.counted.read().as_ref()
            && Arc::ptr_eq(&known.view, view)
            && known.serving == *serving
        {
            return known.counts;
        }
        let counts = count_partitions(&view.layout, serving);
        *self.counted.write() = Some(CachedCounts {
            view: Arc::clone(view),
            serving: serving.clone(),
            counts,
        });
        counts
    }

    /// Whether a majority of a partition's replicas is serving.
    pub(super) fn has_quorum(&self, place: &Place) -> bool {
        place
            .rule
            .holds(|replica| self.is_serving(&place.view, replica))
    }

    /// Whether a replica is likely to answer. All of these must hold:
    ///
    /// - The replica is not gone for good.
    /// - Its disk was serving at the last round of pings.
    /// - Its node has not just failed a call.
    pub(super) fn is_serving(&self, view: &ClusterView, replica: Replica) -> bool {
        let was_serving = self.was_serving(replica.disk);
        !is_gone(view, replica, was_serving)
            && was_serving != Some(false)
            && view.node(replica).is_some_and(|it| !self.is_suspect(it))
    }

    /// Whether a replica is gone for good, so that no read should wait for its data. Either its membership has ended, or its disk
    /// is out and was not serving at the last round of pings. The node's standing is ignored, because a node that is out may return.
    pub(super) fn is_gone(&self, view: &ClusterView, replica: Replica) -> bool {
        is_gone(view, replica, self.was_serving(replica.disk))
    }

    /// Whether a disk was serving at the last round of pings. Returns `None` before the first round.
    fn was_serving(&self, disk: DiskId) -> Option<bool> {
        let counted = self.counted.read();
        counted.as_ref().map(|known| known.serving.contains(&disk))
    }

    /// Whether the node failed to answer a moment ago.
    pub(super) fn is_suspect(&self, node: NodeId) -> bool {
        let failed = self.failed.read();
        failed.get(&node).is_some_and(|at| at.elapsed() < SUSPECT)
    }
}

fn is_gone(view: &ClusterView, replica: Replica, was_serving: Option<bool>) -> bool {
    view.layout.disk(replica.disk).is_none_or(|(_, disk)| {
        let is_out = disk.standing == DiskStanding::Out;
        replica.joined <= disk.given_up || is_out && was_serving != Some(true)
    })
}

impl Coordinator {
    /// Returns how many milliseconds ago each node of the layout last answered this process. [`Coordinator::watch_nodes`] pings
    /// the nodes every half second. A node that has never answered counts as silent since this process started.
    pub fn silences(&self) -> Vec<(NodeId, u64)> {
        let Some(layout) = self.layout() else {
            return Vec::new();
        };
        let health = &self.inner.health;
        let heard = health.heard.read();
        let silent_ms = |node: NodeId| {
            let since_us = heard.get(&node).map_or(0, |at| at.load(Relaxed));
            micros(health.began.elapsed()).saturating_sub(since_us) / 1_000
        };
        let nodes = layout.nodes.iter();
        nodes.map(|node| (node.id, silent_ms(node.id))).collect()
    }

    /// Whether requests can be served, as the last round of pings saw it.
    pub fn readiness(&self) -> Readiness {
        let known = self.inner.health.readiness.lock().clone();
        known.unwrap_or_else(|| Readiness::unready("starting: the nodes have not been asked yet"))
    }

    /// Pings the nodes every half second, until `shutdown` turns true.
    #[boxed]
    pub async fn watch_nodes(&self, mut shutdown: watch::Receiver<bool>) {
        let pulse = Pulse::new(self.environment().now_ms());
        for round in 0_u64.. {
            let readiness = self.ask_nodes().await;
            *self.inner.health.readiness.lock() = Some(readiness);
            if round.is_multiple_of(ASK_SLOW_EVERY) {
                self.ask_who_is_slow().await;
            }
            let (rows, chunks) = self.hints_waiting();
            report::progress((rows + chunks) as u64, None, "hints waiting");
            report::pass_finished();
            tokio::select! {
                () = pulse.wait(PING_EVERY) => {}
                changed = shutdown.wait_for(|stop| *stop) => {
                    // A dropped sender also means shutdown.
                    let _ = changed;
                    return;
                }
            }
        }
    }

    /// Waits until this process has the newest layout that any control node reports, so that an operator's latest change applies.
    ///
    /// # Errors
    /// If a newer layout exists, but does not arrive in time.
    #[boxed]
    pub async fn refresh_layout(&self) -> Result<(), ReadError> {
        let control = self.layout().map(|it| it.control_ids().0);
        let pings = control.into_iter().flatten().map(|node| self.probe(node));
        let replies = futures_util::future::join_all(pings).await;
        let versions = replies.iter().flatten().map(|it| it.layout_version);
        let newest = versions.max().unwrap_or(0);
        let within = self.inner.options.call_timeout;
        if self.await_layout(newest, within).await {
            return Ok(());
        }
        Err(ReadError::NotEnoughReplicas(format!(
            "version {newest} of the layout has not arrived"
        )))
    }

    /// Gets the slow disks from the first control node that answers. If none does, the old list stays.
    async fn ask_who_is_slow(&self) {
        if let Some(seen) = self.ask_control_set().await {
            *self.inner.health.slow.write() = seen.slow.into_iter().map(|(disk, _)| disk).collect();
        }
    }

    /// Returns the cluster's health, as seen by the first control node that answers.
    async fn ask_control_set(&self) -> Option<ClusterHealth> {
        let layout = self.layout()?;
        let (control, _) = layout.control_ids();
        let health = &self.inner.health;
        for node in control.into_iter().filter(|node| !health.is_suspect(*node)) {
            let call = self.ask_node(node, ClusterHealthRequest {});
            let reply = tokio::time::timeout(Duration::from_secs(1), call).await;
            if let Ok(Ok(reply)) = reply
                && let Some(seen) = reply.seen
            {
                return Some(seen);
            }
        }
        None
    }

    /// Pings a node for a readiness check. Returns `None` if the node is down, or takes more than a second to reply.
    ///
    /// A congested network link excuses a late reply. In that case, returns the node's previous reply.
    async fn probe(&self, node: NodeId) -> Option<PingReply> {
        let health = &self.inner.health;
        let call = self.ping(node);
        match tokio::time::timeout(Duration::from_secs(1), call).await {
            Ok(reply) => {
                let reply = reply.ok()?;
                health.pings.lock().insert(node, reply.clone());
                Some(reply)
            }
            Err(_) if self.inner.links.is_congested(node) => {
                health.pings.lock().get(&node).cloned()
            }
            Err(_) => {
                health.note::<()>(node, &Err(CallError::TimedOut));
                None
            }
        }
    }

    /// Classifies an outage in which some partitions for metadata or `STANDARD` chunks lack a quorum.
    async fn outage(
        &self,
        view: &Arc<ClusterView>,
        serving: &HashSet<DiskId>,
        silent: &[NodeId],
    ) -> Outage {
        let serves = |replica: Replica| serving.contains(&replica.disk);
        let catalog = view.place_shard(BucketRef::SYSTEM, Shard(0));
        let Some(catalog) = catalog else {
            return Outage::Catalog;
        };
        if !view.layout.is_available(catalog.partition, serves)
            && !self.can_read_catalog(&catalog, silent).await
        {
            return Outage::Catalog;
        }

        // Ask the control nodes whether they can reach the nodes that we cannot. If they can, and those nodes would restore a
        // quorum, the outage is local to this gateway, unless the other gateways are cut off too.
        let mut cut_off = self.ask_control_set().await.unwrap_or_default().nodes;
        cut_off.retain(|it| it.condition == NodeCondition::Up && silent.contains(&it.node));
        let serves_others = |replica| {
            serves(replica) || cut_off.iter().any(|it| Some(it.node) == view.node(replica))
        };
        let layout = &view.layout;
        let mut standard = (0..layout.partition_count())
            .map(PartitionId)
            .filter(|it| is_standard(layout, *it));
        if !cut_off.is_empty()
            && standard.any(|it| {
                !layout.is_available(it, serves) && layout.is_available(it, serves_others)
            })
            && self.does_another_reach_more().await
        {
            Outage::Local
        } else {
            Outage::Shared
        }
    }

    /// Whether the catalog can be read. Pings cannot tell, because they name only the disks that take writes.
    #[boxed]
    async fn can_read_catalog(&self, catalog: &Place, silent: &[NodeId]) -> bool {
        let answers = |replica| {
            catalog
                .view
                .node(replica)
                .is_some_and(|it| !silent.contains(&it))
        };
        if !catalog.rule.holds(answers) {
            return false;
        }
        // Nothing writes this key, so the replicas agree on it, and the read needs no repair.
        let key = ObjectKey::parse("readiness").expect("the key is short");
        let row = RowKey::object(BucketRef::SYSTEM.id, key);
        let read = self.read::<KeyState>(BucketRef::SYSTEM, &row, false);
        let read = tokio::time::timeout(Duration::from_secs(1), read).await;
        read.is_ok_and(|read| read.is_ok())
    }

    /// Whether a working gateway reaches more nodes than this one. That cannot be true of all gateways at once.
    async fn does_another_reach_more(&self) -> bool {
        let unheard = self.process_report().unheard.len();
        unheard > 0 && {
            let others = self.passing_gateways().await;
            others.iter().any(|it| it.unheard.len() < unheard)
        }
    }

    /// Runs one round of pings to all nodes, and returns this gateway's readiness.
    ///
    /// Also updates the metrics, and starts to repair the writes that reachable disks have missed.
    async fn ask_nodes(&self) -> Readiness {
        let Some(view) = self.view() else {
            return Readiness::unready(
                "the cluster has not formed yet: not all expected nodes have joined",
            );
        };

        let pings = view
            .layout
            .nodes
            .iter()
            .map(|node| async move { (node, self.probe(node.id).await) });
        let replies = futures_util::future::join_all(pings).await;
        if replies
            .iter()
            .flat_map(|(_, reply)| reply)
            .any(|reply: &PingReply| reply.layout_version > view.layout.version)
        {
            self.inner.layout_wanted.notify_one();
        }

        let serving: HashSet<DiskId> = replies
            .iter()
            .flat_map(|(_, reply)| reply)
            .filter(|reply| !reply.is_behind_horizon())
            .flat_map(|reply| reply.serving.iter().copied())
            .collect();
        self.deliver_hints(&serving);
        let (rows, chunks) = self.hints_waiting();
        crate::metrics::hints_waiting(rows, chunks);
        let counts = self.inner.health.count(&view, &serving);
        crate::metrics::partitions(counts);

        let takes_traffic = |outage| {
            self.inner
                .health
                .gate
                .lock()
                .observe(outage, Instant::now())
        };
        // Stay ready if the only unavailable partitions belong to storage classes other than `STANDARD`. All gateways see the
        // same outage. If they all became unready, the load balancer would cut off the `STANDARD` objects too.
        let lacking = counts.without_quorum;
        if lacking == counts.of_classes_without_quorum {
            let reason = match lacking {
                0 => "every partition has a quorum".to_owned(),
                _ => format!("only {lacking} partitions of storage classes lack a quorum"),
            };
            return Readiness {
                is_ready: true,
                takes_traffic: takes_traffic(Outage::None),
                reason,
            };
        }

        let (silent_ids, silent): (Vec<_>, Vec<_>) = replies
            .iter()
            .filter(|(_, reply)| reply.is_none())
            .map(|(node, _)| (node.id, node.name.as_str()))
            .unzip();
        let outage = self.outage(&view, &serving, &silent_ids).await;

        let detail = match outage {
            Outage::Catalog => ", including the one with the buckets and access keys",
            Outage::Local => " as seen from this gateway",
            Outage::None | Outage::Shared => "",
        };
        let wait_ms = replies
            .iter()
            .flat_map(|(_, reply)| reply)
            .filter(|reply| reply.is_behind_horizon())
            .map(|reply| reply.horizon_wait_ms)
            .max()
            .unwrap_or(0);
        Readiness {
            is_ready: false,
            takes_traffic: takes_traffic(outage),
            reason: format!(
                "{lacking} of {} partitions lack a quorum{detail}; nodes that do not answer: [{}]; longest wait after a restart: {wait_ms} ms",
                counts.whole + counts.degraded + lacking,
                silent.join(", "),
            ),
        }
    }
}

/// Counts partitions by how many of their members serve.
fn count_partitions(layout: &Layout, serving: &HashSet<DiskId>) -> PartitionCounts {
    capacity::count(layout, |_, member| {
        let disk = layout.disks.get(usize::from(member.disk));
        MemberState::up_if(disk.is_some_and(|it| serving.contains(&it.id)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::id::{ClusterId, Epoch};
    use ringfort_ring::layout::{DiskEntry, Member, Members, NodeEntry, Row};

    #[test]
    fn a_replica_on_a_slow_disk_is_asked_last() {
        let health = Health::default();
        let (node, disk) = (NodeId::from_u128(1), |number: u8| DiskId([number; 16]));
        let replica = |number| Replica {
            disk: disk(number),
            joined: Epoch(1),
        };
        health.slow.write().insert(disk(1));
        assert!(health.is_asked_last(replica(1), node));
        assert!(!health.is_asked_last(replica(2), node));
        health.note::<()>(node, &Err(CallError::TimedOut));
        assert!(health.is_asked_last(replica(2), node));
        health.note(node, &Ok(()));
        assert!(!health.is_asked_last(replica(2), node));
    }

    #[test]
    fn a_disk_that_is_out_is_not_gone_while_it_serves() {
        let disk = DiskId([1; 16]);
        let node = NodeEntry::new(
            NodeId::from_u128(1),
            String::new(),
            String::new(),
            String::new(),
        );
        let layout = Layout {
            nodes: vec![node],
            disks: vec![DiskEntry {
                standing: DiskStanding::Out,
                given_up: Epoch(1),
                ..DiskEntry::new(disk, 0, 1)
            }],
            ..Layout::new(ClusterId::from_u128(1), 1)
        };
        let view = Arc::new(ClusterView::new(Arc::new(layout), None));
        let health = Health::default();
        for (answers, joined, serves) in [(true, 2, true), (true, 1, false), (false, 2, false)] {
            health.count(&view, &HashSet::from_iter(answers.then_some(disk)));
            let replica = Replica {
                disk,
                joined: Epoch(joined),
            };
            assert_eq!(health.is_serving(&view, replica), serves);
            assert_eq!(health.is_gone(&view, replica), !serves);
        }
    }

    #[test]
    fn a_horizon_of_a_wrong_clock_is_not_waited_for() {
        let reply = |horizon_wait_ms| PingReply {
            clock_ms: 0,
            layout_version: 1,
            horizon_wait_ms,
            serving: Vec::new(),
        };
        let waited_for = [0, 1, 1_000, 3_600_000].map(|ms| reply(ms).is_behind_horizon());
        assert_eq!(waited_for, [false, true, true, false]);
    }

    #[test]
    fn partitions_are_counted_by_what_serves() {
        let members = |disks: &[u16]| -> Vec<Member> {
            let member = |disk: &u16| Member {
                disk: *disk,
                joined: Epoch(1),
            };
            disks.iter().map(member).collect()
        };
        let row = |members| Row {
            epoch: Epoch(1),
            members,
        };
        let disk = |number: u8| DiskId([number; 16]);
        let mut layout = Layout {
            nodes: vec![NodeEntry::new(
                NodeId::from_u128(1),
                String::new(),
                String::new(),
                String::new(),
            )],
            disks: (0..5)
                .map(|number| DiskEntry::new(disk(number), 0, 1))
                .collect(),
            rows: vec![
                row(Members::Stable(members(&[0, 1, 2]))),
                row(Members::Stable(members(&[0, 1, 4]))),
                row(Members::Stable(members(&[0, 3, 4]))),
                row(Members::Joint {
                    old: members(&[0, 1, 2]),
                    new: members(&[0, 3, 4]),
                }),
            ],
            ..Layout::new(ClusterId::from_u128(1), 3)
        };
        let serving = [disk(0), disk(1), disk(2)].into();
        let counted = PartitionCounts {
            whole: 1,
            degraded: 1,
            without_quorum: 2,
            of_classes_without_quorum: 0,
            moving: 1,
        };
        assert_eq!(count_partitions(&layout, &serving), counted);
        layout.disks[1].given_up = Epoch(1);
        let counted = PartitionCounts {
            whole: 0,
            without_quorum: 3,
            ..counted
        };
        assert_eq!(count_partitions(&layout, &serving), counted);
    }
}
