//! Failure detection: decides when a node is suspect, down, out of service, or back in service (docs/internals/design/moves.md).
//!
//! This is a state machine. Nodes report how long others have been silent ([`Liveness::observe`]), disks report how long their
//! syncs take ([`Liveness::observe_sync`]), and [`Liveness::tick`] returns the verdicts. The state is not stored anywhere else: a
//! node that takes over the monitoring starts with no history, and is as cautious as if everything had just started.
//!
//! - *suspect*: at least half of the reporters have not heard from the node recently. Requests avoid it;
//! - *down*: enough reporters, in distinct zones if there are several, have not heard from it for long, and they outnumber those
//!   that have;
//! - *out*: down for so long that its partitions go to others, unless a safety check ([`Brake`]) prevents that;
//! - *returning*: heard again, but not yet for long enough. The more often a node has flapped, the longer that takes.
//!
//! A verdict holds for the layout version that [`Liveness::tick`] was given. A caller that acts on [`Verdict::Out`] must propose
//! it as the very next version, and drop the verdict if another change gets that version. This ensures that the safety checks
//! know of every node that is about to be marked out.

use crate::id::{DiskId, NodeId};
use crate::layout::{DiskEntry, DiskStanding, Layout, NodeEntry, NodeStanding};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

mod absent;
mod brakes;
mod evidence;
mod settings;
mod slow;

pub use brakes::Brake;
pub use settings::LivenessSettings;

use absent::AbsentDisks;
use brakes::Brakes;
use evidence::{Evidence, Reports};
use slow::SlowDisk;

/// A conclusion drawn from the observations.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// At least half of the reporters do not hear this node, so requests should avoid it. Reported once.
    Suspect(NodeId),
    /// The node is down. Reported once.
    Down(NodeId),
    /// The node is heard again after it was down, and is watched until it is up. Reported once.
    Returning(NodeId),
    /// The node is up again. Reported once.
    Up(NodeId),
    /// The caller should mark the node out, so that its partitions move to other nodes. Reported on every tick until the layout
    /// shows the change.
    Out(NodeId),
    /// The node has been down long enough to be marked out, but a safety check prevents that. Reported once for each reason.
    Held(NodeId, Brake),
    /// The node is marked out, but has been reachable for long enough that the caller should put it back in service. Reported on
    /// every tick until the layout shows the change.
    BackIn(NodeId),
    /// The disk is lost or has been absent for too long, so the caller should mark it out. Reported on every tick until the
    /// layout shows the change.
    DiskOut(DiskId),
    /// The disk's syncs are slow: route around it. This alone never marks it out. Reported once.
    Slow(DiskId),
    /// The disk's syncs are fast again. Reported once.
    Quick(DiskId),
}

/// A node's health.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Health {
    /// The other nodes hear from the node.
    Up,
    /// At least half of the reporters have not heard from the node recently.
    Suspect,
    /// Enough reporters have not heard from the node for a long time.
    Down,
    /// The node answers again, but not yet for long enough to count as up.
    Returning,
}

/// A node's state, for display.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NodeState {
    /// The node's health.
    pub health: Health,
    /// When the node entered this state, by the clock passed to `tick`. If it is down, when it was last heard.
    pub since_ms: u64,
    /// For a node that is down, when it is due to be marked out. For a returning node, when it will count as up.
    pub due_ms: Option<u64>,
    /// How often the node went down recently.
    pub flaps: u32,
    /// The safety check, if any, that keeps the node from being marked out. If the node has not been down for long enough yet,
    /// this is the check that would apply.
    pub held: Option<Brake>,
}

/// What the caller knows about the disks, as input to [`Liveness::tick`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Facts<'a> {
    /// Disks that can no longer be trusted: a sync failed, the disk was rolled back to an older state, or it has bit rot that
    /// cannot be pinpointed.
    pub lost: &'a [DiskId],
    /// How many bytes each disk holds, if known. If the list is empty, nodes are marked out without a check of free space, and
    /// absent disks are not marked out at all.
    pub used_bytes: &'a [(DiskId, u64)],
}

/// The failure detector. It collects reports about nodes and disks, and turns them into verdicts.
#[derive(Clone, Debug)]
pub struct Liveness {
    settings: LivenessSettings,
    watched: BTreeMap<NodeId, Watched>,
    disks: BTreeMap<DiskId, SlowDisk>,
    absent: AbsentDisks,
    overdue: BTreeSet<DiskId>,
    /// The nodes for which `tick` returned `Verdict::Out` at layout version `proposed_for`. The safety checks treat them as out
    /// until the version changes, because the caller may be applying those verdicts.
    proposed: BTreeSet<NodeId>,
    proposed_for: u64,
    last_tick_ms: Option<u64>,
}

#[derive(Clone, Debug)]
struct Watched {
    reports: Reports,
    health: Health,
    since_ms: u64,
    /// When the node was last heard from before its latest outage.
    silent_since_ms: u64,
    /// When the node went down. A brief return does not reset this, so that a flapping node is eventually marked out.
    down_since_ms: u64,
    /// Since when the node has been continuously observed to be down.
    confirmed_since_ms: u64,
    flaps: u32,
    last_flap_ms: u64,
    held: Option<Brake>,
    /// The safety check that would keep this node from being marked out, once it has been down for long enough.
    would_hold: Option<Brake>,
    was_out: bool,
    /// When the node first appeared in the layout; `None` if that was before monitoring started.
    joined_ms: Option<u64>,
    /// Whether the node has appeared in a layout passed to `tick`.
    is_known: bool,
}

impl Liveness {
    /// A state machine with no observations yet.
    pub fn new(settings: LivenessSettings) -> Self {
        Self {
            settings,
            watched: BTreeMap::new(),
            disks: BTreeMap::new(),
            absent: AbsentDisks::default(),
            overdue: BTreeSet::new(),
            proposed: BTreeSet::new(),
            proposed_for: 0,
            last_tick_ms: None,
        }
    }

    /// Records how long `reporter` has not heard from `about`.
    pub fn observe(&mut self, now_ms: u64, reporter: NodeId, about: NodeId, silent_ms: u64) {
        let watched = self.watched.entry(about);
        let watched = watched.or_insert_with(|| Watched::new(now_ms));
        watched.reports.take(now_ms, reporter, silent_ms);
    }

    /// Records a disk's median sync time since its last report.
    pub fn observe_sync(&mut self, now_ms: u64, disk: DiskId, median_ms: u64) {
        let slow = self.disks.entry(disk).or_default();
        slow.take(now_ms, median_ms, &self.settings);
    }

    /// Records all the disks that hang or are missing although their node answers.
    pub fn observe_absent(&mut self, now_ms: u64, disks: &[DiskId]) {
        self.absent.observe(now_ms, disks);
    }

    /// A node's state; `None` if nothing was heard about it.
    pub fn node(&self, node: NodeId) -> Option<NodeState> {
        let watched = self.watched.get(&node)?;
        Some(NodeState {
            health: watched.health,
            since_ms: match watched.health {
                Health::Down => watched.silent_since_ms,
                _ => watched.since_ms,
            },
            due_ms: watched.due_ms(&self.settings),
            flaps: watched.flaps,
            held: watched.held.or(watched.would_hold),
        })
    }

    /// Whether a disk's syncs are slow.
    pub fn is_slow(&self, disk: DiskId) -> bool {
        self.disks.get(&disk).is_some_and(SlowDisk::is_slow)
    }

    /// The nodes that are down, for [`crate::assign::Limits::silent`].
    pub fn silent(&self) -> Vec<NodeId> {
        let down = |(_, watched): &(&NodeId, &Watched)| watched.health == Health::Down;
        let nodes = self.watched.iter().filter(down);
        nodes.map(|(id, _)| *id).collect()
    }

    /// The disks that had been absent for too long at the last tick, for [`crate::assign::Obstacles::overdue`].
    pub const fn overdue(&self) -> &BTreeSet<DiskId> {
        &self.overdue
    }

    /// Returns the verdicts for everything observed so far. Call it about once a second.
    pub fn tick(&mut self, now_ms: u64, layout: &Layout, facts: &Facts<'_>) -> Vec<Verdict> {
        let mut verdicts = Vec::new();
        let is_first = self.last_tick_ms.is_none();
        let last = self.last_tick_ms.replace(now_ms).unwrap_or(now_ms);
        if now_ms.saturating_sub(last) > self.settings.report_ttl_ms {
            // Monitoring was interrupted, so restart the timers that need continuous observation.
            for watched in self.watched.values_mut() {
                watched.restart(now_ms);
            }
            self.absent = AbsentDisks::default();
        }

        self.watched.retain(|id, _| layout.node(*id).is_some());
        let known: BTreeSet<DiskId> = layout.disks.iter().map(|disk| disk.id).collect();
        self.disks.retain(|id, _| known.contains(id));

        for node in &layout.nodes {
            let watched = self.watched.entry(node.id);
            let watched = watched.or_insert_with(|| Watched::new(now_ms));
            if !watched.is_known && !is_first {
                watched.joined_ms = Some(now_ms);
            }
            watched.is_known = true;
        }

        // Judge the nodes.
        let evidence = self.judge(now_ms, layout);
        for node in &layout.nodes {
            let is_out = node.standing == NodeStanding::Out;
            let watched = self.watched.entry(node.id);
            let watched = watched.or_insert_with(|| Watched::new(now_ms));
            watched.note_standing(now_ms, is_out);
            let evidence = evidence.get(&node.id).copied().unwrap_or_default();
            let change = watched.step(now_ms, evidence, &self.settings);
            verdicts.extend(change.map(|health| match health {
                Health::Up => Verdict::Up(node.id),
                Health::Suspect => Verdict::Suspect(node.id),
                Health::Down => Verdict::Down(node.id),
                Health::Returning => Verdict::Returning(node.id),
            }));
            if is_out && watched.health == Health::Up {
                verdicts.push(Verdict::BackIn(node.id));
            }
        }
        self.put_out(now_ms, layout, facts, &evidence, &mut verdicts);

        // Judge the disks: lost ones, absent ones, and then slow ones.
        for disk in &layout.disks {
            if disk.standing == DiskStanding::In && facts.lost.contains(&disk.id) {
                verdicts.push(Verdict::DiskOut(disk.id));
            }
        }

        let is_silent = |it: &Watched| matches!(it.health, Health::Suspect | Health::Down);
        let silent = self.watched.iter().filter(|(_, it)| is_silent(it));
        let silent = silent.map(|(id, _)| *id).collect();
        let (out, overdue) = self
            .absent
            .judge(now_ms, layout, facts, &silent, &self.settings);
        self.overdue = overdue;
        self.add_overdue_nodes(layout);
        verdicts.extend(out.map(Verdict::DiskOut));

        for (id, disk) in &mut self.disks {
            verdicts.extend(disk.change(now_ms, &self.settings).map(|is_slow| {
                if is_slow {
                    Verdict::Slow(*id)
                } else {
                    Verdict::Quick(*id)
                }
            }));
        }
        verdicts
    }

    /// Finds the down nodes that cannot be marked out for lack of space, and adds their disks to `self.overdue`. The replicated
    /// partitions of overdue disks are rebuilt elsewhere.
    ///
    /// Does nothing unless the `STANDARD` class is erasure-coded. With an erasure code, replicated partitions hold little more
    /// than metadata, so rebuilding them needs little space.
    fn add_overdue_nodes(&mut self, layout: &Layout) {
        let is_held = |disk: &&DiskEntry| {
            let node = layout.nodes.get(usize::from(disk.node));
            let watched = node.and_then(|node| self.watched.get(&node.id));
            watched.is_some_and(|it| it.held == Some(Brake::TooFewBytes))
        };
        if layout.standard_code().is_some() {
            let held = layout.disks.iter().filter(is_held);
            self.overdue.extend(held.map(|disk| disk.id));
        }
    }

    fn judge(&self, now_ms: u64, layout: &Layout) -> BTreeMap<NodeId, Evidence> {
        let is_down = |id: NodeId| {
            let watched = self.watched.get(&id);
            watched.is_some_and(|watched| watched.health == Health::Down)
        };
        let nodes = layout.nodes.iter().filter_map(|node| {
            let watched = self.watched.get(&node.id)?;
            // A node cannot have been silent for longer than it has been in the cluster, so cap the reports at `most_ms`. If the
            // join time is in the future, the clock was set back, and no cap applies.
            let joined_ms = watched.joined_ms.filter(|joined_ms| *joined_ms <= now_ms);
            let most_ms = joined_ms.map_or(u64::MAX, |joined_ms| now_ms.saturating_sub(joined_ms));
            let reports = &watched.reports;
            let evidence =
                reports.judge(now_ms, node.id, most_ms, layout, &is_down, &self.settings);
            Some((node.id, evidence))
        });
        nodes.collect()
    }

    /// Adds [`Verdict::Out`] for each node that has been down long enough, or [`Verdict::Held`] if a safety check prevents that.
    fn put_out(
        &mut self,
        now_ms: u64,
        layout: &Layout,
        facts: &Facts<'_>,
        evidence: &BTreeMap<NodeId, Evidence>,
        verdicts: &mut Vec<Verdict>,
    ) {
        if self.proposed_for != layout.version {
            self.proposed.clear();
            self.proposed_for = layout.version;
        }

        let is_due = |id: NodeId| {
            let watched = self.watched.get(&id);
            let is_seen_down = evidence.get(&id).is_some_and(|evidence| evidence.is_down);
            is_seen_down && watched.is_some_and(|watched| watched.is_due(now_ms, &self.settings))
        };
        let nodes = layout.nodes.iter().enumerate();
        let mut due: Vec<(bool, u64, NodeId, usize)> = nodes
            .filter(|(_, node)| node.standing == NodeStanding::In && is_due(node.id))
            .map(|(index, node)| {
                let since = self.watched.get(&node.id).map(|one| one.down_since_ms);
                let is_new = !self.proposed.contains(&node.id);
                (is_new, since.unwrap_or(now_ms), node.id, index)
            })
            .collect();

        let mut held = BTreeMap::new();
        let waits = |node: &NodeEntry| {
            let health = self.watched.get(&node.id).map(|watched| watched.health);
            node.standing == NodeStanding::In
                && health == Some(Health::Down)
                && due.iter().all(|(.., id, _)| *id != node.id)
        };
        let nodes = layout.nodes.iter().enumerate();
        let waiting: Vec<(NodeId, usize)> = nodes
            .filter(|(_, node)| waits(node))
            .map(|(index, node)| (node.id, index))
            .collect();

        let mut would_hold = BTreeMap::new();
        if !due.is_empty() || !waiting.is_empty() {
            // Handle first the nodes that already got an `Out` verdict, because the caller may be applying it.
            due.sort_unstable();
            let silent = self.silent();
            let mut brakes = Brakes::new(layout, facts, &silent, &self.proposed);
            for (is_new, _, id, index) in due {
                let brake = if is_new {
                    brakes.check(index, &self.settings)
                } else {
                    None
                };
                if let Some(brake) = brake {
                    held.insert(id, brake);
                    continue;
                }
                if is_new && !brakes.is_needed(index) {
                    continue;
                }
                brakes.count_out(index);
                self.proposed.insert(id);
                verdicts.push(Verdict::Out(id));
            }
            for (id, index) in waiting {
                would_hold.extend(brakes.check(index, &self.settings).map(|brake| (id, brake)));
            }
        }

        for (id, watched) in &mut self.watched {
            let brake = held.get(id).copied();
            if let Some(brake) = brake.filter(|brake| watched.held != Some(*brake)) {
                verdicts.push(Verdict::Held(*id, brake));
            }
            watched.held = brake;
            watched.would_hold = would_hold.get(id).copied();
        }
    }
}

impl Watched {
    const fn new(now_ms: u64) -> Self {
        Self {
            reports: Reports::new(),
            health: Health::Up,
            since_ms: now_ms,
            silent_since_ms: now_ms,
            down_since_ms: now_ms,
            confirmed_since_ms: now_ms,
            flaps: 0,
            last_flap_ms: 0,
            held: None,
            would_hold: None,
            was_out: false,
            joined_ms: None,
            is_known: false,
        }
    }

    /// Restarts the timers that need continuous observation, after a gap in monitoring.
    const fn restart(&mut self, now_ms: u64) {
        self.confirmed_since_ms = now_ms;
        if matches!(self.health, Health::Down) {
            // The node may have come back in the meantime, so let fresh reports decide whether it is down, and for how long.
            self.health = Health::Suspect;
        }
        if matches!(self.health, Health::Returning) {
            self.since_ms = now_ms;
        }
    }

    /// Records whether the layout lists the node as out. A node that was just marked out must be heard steadily before it is up
    /// again, even if it seemed healthy.
    const fn note_standing(&mut self, now_ms: u64, is_out: bool) {
        if is_out && !self.was_out && !matches!(self.health, Health::Down) {
            self.health = Health::Returning;
            self.since_ms = now_ms;
        }
        self.was_out = is_out;
    }

    fn step(
        &mut self,
        now_ms: u64,
        evidence: Evidence,
        settings: &LivenessSettings,
    ) -> Option<Health> {
        let next = match self.health {
            Health::Up | Health::Suspect if evidence.is_down => {
                let longer_ms = evidence.agreed_ms.saturating_sub(settings.down_after_ms);
                self.down_since_ms = now_ms.saturating_sub(longer_ms);
                self.went_down(now_ms, evidence, settings);
                Health::Down
            }
            Health::Up if evidence.is_suspect => Health::Suspect,
            Health::Suspect if evidence.is_heard => Health::Up,
            Health::Down if evidence.is_heard => Health::Returning,
            Health::Returning if evidence.is_down => {
                self.went_down(now_ms, evidence, settings);
                Health::Down
            }
            Health::Returning if !evidence.is_heard => {
                self.since_ms = now_ms;
                Health::Returning
            }
            Health::Returning => {
                let steady_ms = settings.steady_for(self.flaps);
                if now_ms.saturating_sub(self.since_ms) < steady_ms {
                    return None;
                }
                Health::Up
            }
            other => other,
        };

        if next == self.health {
            return None;
        }
        self.health = next;
        self.since_ms = now_ms;
        Some(next)
    }

    fn went_down(&mut self, now_ms: u64, evidence: Evidence, settings: &LivenessSettings) {
        self.silent_since_ms = now_ms.saturating_sub(evidence.agreed_ms);
        let quiet_ms = now_ms.saturating_sub(self.last_flap_ms);
        let forgotten = quiet_ms / settings.flap_forget_ms.max(1);
        let forgotten = u32::try_from(forgotten).unwrap_or(u32::MAX);
        self.flaps = self.flaps.saturating_sub(forgotten).saturating_add(1);
        self.last_flap_ms = now_ms;
        self.confirmed_since_ms = now_ms;
    }

    /// Returns when a node that is down is due to be marked out, or when a returning node will be up.
    fn due_ms(&self, settings: &LivenessSettings) -> Option<u64> {
        match self.health {
            Health::Up | Health::Suspect => None,
            Health::Down => Some(self.down_since_ms.saturating_add(settings.out_after_ms)),
            Health::Returning => {
                let steady_ms = settings.steady_for(self.flaps);
                Some(self.since_ms.saturating_add(steady_ms))
            }
        }
    }

    /// Whether the node has been down long enough to be marked out.
    fn is_due(&self, now_ms: u64, settings: &LivenessSettings) -> bool {
        self.health == Health::Down
            && now_ms.saturating_sub(self.down_since_ms) >= settings.out_after_ms
            && now_ms.saturating_sub(self.confirmed_since_ms) >= settings.down_after_ms
    }
}

#[cfg(test)]
mod tests;
