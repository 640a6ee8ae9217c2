//! Whether the moves that a change of the layout needs are done. Pure: `layout apply --wait` only polls and presents this.

use crate::planner::needs_operator;
use crate::{COMES_BACK_IN, quorum_obstacle};
use ringfort_admin_api::change::WantedChange;
use ringfort_admin_api::figures::{bytes, quoted, span};
use ringfort_admin_api::layout::{LayoutPlan, no_room};
use ringfort_admin_api::message::{ClusterStatus, DiskState, NodeState};
use ringfort_admin_api::step::in_words;
use std::time::Duration;

/// For how long moves may make no progress for no known reason.
const STALL_PATIENCE: Duration = Duration::from_secs(300);
/// For how long an obstacle may last. A node restarts in that time, and disks free the space of partitions that have left.
const OBSTACLE_PATIENCE: Duration = Duration::from_secs(90);
/// For how long there may be nowhere to move to. A node that has just joined announces its disks in that time.
const DEAD_END_PATIENCE: Duration = Duration::from_secs(20);

/// What a command waits for.
#[derive(Clone, Copy, Debug)]
pub struct MoveGoal<'a> {
    /// What it has changed. No change at all waits until every partition is complete, and where it belongs.
    pub changes: &'a [WantedChange],
    /// The version of the layout that has these changes; 0 without any.
    pub version: u64,
    /// The ids of the nodes that these changes give up. A name would also match a node's replacement.
    pub nodes_out: &'a [String],
}

/// What one look at the cluster means for a [`MoveGoal`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveVerdict {
    /// The goal is confirmed.
    Done,
    /// Data is being copied.
    Moving {
        /// What is left, for people.
        summary: String,
        /// The replicas that are left.
        left: u64,
    },
    /// Nothing is being copied. The wait fails if that lasts for `patience` and `left` does not change.
    Blocked {
        /// Why the goal is not reached, and what to do.
        why: String,
        /// The work that is left, in any unit.
        left: u64,
        /// For how long this may last.
        patience: Duration,
    },
}

impl MoveGoal<'_> {
    /// The goal of a wait without a change.
    pub const ALL_MOVED: Self = Self {
        changes: &[],
        version: 0,
        nodes_out: &[],
    };

    /// Judges a plan without changes, and a status that was requested after it. Both must be requested after the change.
    pub fn judge(&self, plan: &LayoutPlan, status: &ClusterStatus) -> MoveVerdict {
        let checks = [
            Self::outdated,
            Self::undone,
            Self::unmoved,
            Self::closed,
            Self::stranded,
            Self::incomplete,
            Self::not_emptied,
        ];
        let mut verdicts = checks.into_iter().filter_map(|it| it(self, plan, status));
        verdicts.next().unwrap_or(MoveVerdict::Done)
    }

    fn has(&self, is_such: fn(&WantedChange) -> bool) -> bool {
        self.changes.is_empty() || self.changes.iter().any(is_such)
    }

    fn places_data(&self) -> bool {
        use WantedChange::{Control, Level, Maintenance, Pause, Remove, Revoke};
        self.has(|it| {
            !matches!(
                it,
                Control { .. }
                    | Level { .. }
                    | Maintenance { .. }
                    | Pause
                    | Remove { .. }
                    | Revoke { .. }
            )
        })
    }

    /// Whether the operator is about to do without a disk.
    fn empties_disks(&self) -> bool {
        use WantedChange::{Drain, Out, Weight};
        self.has(|it| matches!(it, Drain { .. } | Out { .. } | Weight { bytes: 0, .. }))
    }

    fn gives_up(&self, node: &NodeState) -> bool {
        self.nodes_out.contains(&node.id)
    }

    fn outdated(&self, plan: &LayoutPlan, status: &ClusterStatus) -> Option<MoveVerdict> {
        let nodes = status.nodes.iter().filter(|it| it.watch.standing != "out");
        let versions = nodes.filter_map(|node| node.layout_version);
        let newest = versions
            .chain([self.version, status.layout_version])
            .max()?;
        // While partitions move there is a new version every second.
        let wanted = if plan.replicas > 0 {
            self.version
        } else {
            newest
        };
        (plan.version < wanted).then(|| {
            let why = format!(
                "the process that answers does not have version {wanted} of the layout: check its connection to the control set"
            );
            blocked(why, plan.version, OBSTACLE_PATIENCE)
        })
    }

    /// A node that answers comes back in by itself, and keeps its partitions.
    fn undone(&self, _: &LayoutPlan, status: &ClusterStatus) -> Option<MoveVerdict> {
        let mut nodes = status.nodes.iter();
        let node = nodes.find(|it| self.gives_up(it) && it.watch.standing != "out")?;
        let why = format!(
            "node {} has come back in, and is in use again. Only a drain empties it: `ringfort layout plan --drain {}` shows whether the others can take its data",
            node.name,
            quoted(&node.name)
        );
        Some(blocked(why, 0, DEAD_END_PATIENCE))
    }

    fn unmoved(&self, plan: &LayoutPlan, status: &ClusterStatus) -> Option<MoveVerdict> {
        let left = plan.replicas + status.partitions.moving;
        if left == 0 {
            let waiting = plan.replicas_without_room;
            return (waiting > 0 && self.places_data()).then(|| {
                blocked(
                    format!("{}. {}", no_room(waiting), advice(status)),
                    0,
                    OBSTACLE_PATIENCE,
                )
            });
        }
        let (summary, left) = (left_in_words(plan), plan.replicas);
        let is_copying = |node: &NodeState| {
            let idle_s = node.repair.as_ref().and_then(|it| it.moves_idle_s);
            idle_s.is_some_and(|idle_s| idle_s < 10)
        };
        if status.replication.bytes_per_s > 0 || status.nodes.iter().any(is_copying) {
            return Some(MoveVerdict::Moving { summary, left });
        }
        Some(match obstacle(status) {
            Some(obstacle) => blocked(format!("{summary}. {obstacle}"), left, OBSTACLE_PATIENCE),
            None => {
                let why = format!(
                    "{summary}. Nothing is being copied: if that lasts, `ringfort jobs --errors` says why"
                );
                blocked(why, left, STALL_PATIENCE)
            }
        })
    }

    /// A plan moves nothing to a disk that has failed or hangs, so an empty plan does not show that a new disk is in use.
    fn closed(&self, _: &LayoutPlan, status: &ClusterStatus) -> Option<MoveVerdict> {
        let adds = self.has(|it| matches!(it, WantedChange::Use { .. }));
        status.disks().find_map(|(node, disk)| {
            let is_due = disk.partitions == 0 && disk.weight_bytes > 0 && !is_out(node, disk);
            let cause = disk.writes_closed.as_ref().filter(|_| adds && is_due)?;
            let (id, name) = (disk.short_id(), &node.name);
            let why = format!("disk {id} of {name} takes no partitions: {cause}");
            Some(blocked(why, 0, OBSTACLE_PATIENCE))
        })
    }

    /// Nothing is left that can move, but something has to.
    fn stranded(&self, plan: &LayoutPlan, status: &ClusterStatus) -> Option<MoveVerdict> {
        if !self.places_data() {
            return None;
        }
        let must_leave = |(node, disk): &(&NodeState, &DiskState)| {
            disk.partitions > 0 && (disk.weight_bytes == 0 || is_out(node, disk))
        };
        // A drained disk is named before one that is out.
        let holder = status
            .disks()
            .filter(must_leave)
            .min_by_key(|(node, disk)| is_out(node, disk));
        let (what, left) = match holder {
            Some((node, disk)) => (
                format!(
                    "disk {} of {} still has {} partitions, and no other disk can take them",
                    disk.short_id(),
                    node.name,
                    disk.partitions
                ),
                disk.partitions,
            ),
            None if plan.after.incomplete > 0 => (
                format!(
                    "{} partitions lack a member, and no disk can take its place",
                    plan.after.incomplete
                ),
                plan.after.incomplete,
            ),
            None => return None,
        };
        if let Some(node) = returning_node(status).filter(|it| !self.gives_up(it)) {
            let why = format!(
                "{what}. Node {} is out, but answers: wait, {COMES_BACK_IN}",
                node.name
            );
            return Some(blocked(why, left, OBSTACLE_PATIENCE));
        }
        let remedy = obstacle(status).unwrap_or_else(|| advice(status));
        Some(blocked(
            format!("{what}. {remedy}"),
            left,
            DEAD_END_PATIENCE,
        ))
    }

    /// Every partition is in its place, but a member lacks data.
    fn incomplete(&self, _: &LayoutPlan, status: &ClusterStatus) -> Option<MoveVerdict> {
        if !self.places_data() {
            return None;
        }
        if let Some(loss) = status.replication.loss()
            && self.empties_disks()
            && status.may_need_old_disks()
        {
            let why = format!("the partitions have moved, but keep the old disks. {loss}");
            return Some(blocked(why, 0, DEAD_END_PATIENCE));
        }
        let partitions = &status.partitions;
        let short = (partitions.total - partitions.whole.min(partitions.total))
            .max(status.replication.partitions_short);
        if self.changes.is_empty() && short > 0 {
            let remedy = obstacle(status).unwrap_or_else(|| advice(status));
            let why = format!("{short} partitions lack a replica or a fragment. {remedy}");
            return Some(blocked(why, short, OBSTACLE_PATIENCE));
        }
        let owed = |disk: &DiskState| match &disk.backlog {
            Some(backlog) => backlog.owed_chunks,
            None => disk.missing_chunks,
        };
        let members = || status.disks().filter(|(_, disk)| disk.partitions > 0);
        let (node, disk) = members().find(|(_, disk)| owed(disk) > 0)?;
        let why = format!(
            "the partitions have moved, but disk {} of {} still lacks {} chunks: if that lasts, `ringfort doctor` says why",
            disk.short_id(),
            node.name,
            owed(disk)
        );
        let left = members().map(|(_, disk)| owed(disk)).sum();
        Some(blocked(why, left, OBSTACLE_PATIENCE))
    }

    /// A drained disk deletes its data only once it has found all of it on the new members.
    fn not_emptied(&self, _: &LayoutPlan, status: &ClusterStatus) -> Option<MoveVerdict> {
        let (node, disk) = status.disks().find(|(node, disk)| {
            let is_drained = disk.is_in_layout && disk.weight_bytes == 0 && !is_out(node, disk);
            self.empties_disks() && is_drained && disk.rows + disk.chunks > 0
        })?;
        let why = format!(
            "disk {} of {} keeps {} rows and {} chunks until it has found them on their new disks. {}",
            disk.short_id(),
            node.name,
            disk.rows,
            disk.chunks,
            obstacle(status).unwrap_or_else(|| "Keep it running".to_owned())
        );
        Some(blocked(why, disk.rows + disk.chunks, OBSTACLE_PATIENCE))
    }
}

const fn blocked(why: String, left: u64, patience: Duration) -> MoveVerdict {
    MoveVerdict::Blocked {
        why,
        left,
        patience,
    }
}

fn is_out(node: &NodeState, disk: &DiskState) -> bool {
    node.watch.standing == "out" || disk.standing == "out"
}

/// A node that is out but answers, and whose partitions will count again once it is back in.
fn returning_node(status: &ClusterStatus) -> Option<&NodeState> {
    let (node, _) = status.disks().find(|(node, disk)| {
        let is_returning = node.is_reachable && node.watch.standing == "out";
        is_returning && disk.standing == "in" && disk.partitions > 0
    })?;
    Some(node)
}

/// The plan, without its last full stop.
fn advice(status: &ClusterStatus) -> String {
    match needs_operator(status) {
        true => in_words(&status.steps).trim_end_matches('.').to_owned(),
        false => "`ringfort doctor` says what to do".to_owned(),
    }
}

/// What is likely to hold moves up, and what to do about it.
fn obstacle(status: &ClusterStatus) -> Option<String> {
    if status.replication.is_balancing_paused {
        return Some("Moves are paused: run `ringfort layout resume`".to_owned());
    }
    // Nothing is copied without a quorum, and taking a node out restores none.
    if let Some(obstacle) = quorum_obstacle(status) {
        return Some(format!("{obstacle}. {}", advice(status)));
    }
    let awaited = || {
        let disks = status.disks().filter(|(node, disk)| !is_out(node, disk));
        disks.filter(|(_, disk)| disk.partitions > 0 || disk.weight_bytes > 0)
    };
    if let Some((node, _)) = awaited().find(|(node, _)| !node.is_reachable) {
        return Some(format!(
            "Node {} does not answer. {}",
            node.name,
            advice(status)
        ));
    }
    let is_full = |disk: &DiskState| disk.health.as_ref().is_some_and(|it| it.is_full);
    let (node, disk) = awaited().find(|(_, disk)| disk.writes_closed.is_some() || is_full(disk))?;
    Some(format!(
        "Disk {} of {} {}. {}",
        disk.short_id(),
        node.name,
        if is_full(disk) {
            "is full"
        } else {
            "takes no writes"
        },
        advice(status)
    ))
}

/// What is left to move, for people.
pub fn left_in_words(plan: &LayoutPlan) -> String {
    format!(
        "{} partitions still have to move: {} replicas, {}, about {}",
        plan.partitions,
        plan.replicas,
        bytes(plan.bytes),
        span(plan.seconds)
    )
}
