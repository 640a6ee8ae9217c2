//! The conductor: drives the layout towards what its tables ask for, and takes nodes and disks out that are gone.
//!
//! Every node of the control set runs one. The first that answers acts; the others watch, and step in if it fails to act. That
//! is a hint, not a guarantee: if two act at once, the control register orders them, and each step is judged on the layout that
//! it follows. A conductor knows only what nodes report about themselves and each other, which it asks for on each tick; it
//! keeps nothing that another conductor would need.

mod health;
mod pools;
mod reports;
mod space;
pub mod step;
#[cfg(test)]
mod testing;
mod view;

pub use view::ConductorView;

use crate::arrival::Arrival;
use crate::horizons::Horizons;
use crate::layout_store::LayoutStore;
use crate::plane::{ControlError, ControlPlane};
use health::HealthTracker;
use pools::RetiredPools;
use reports::Reports;
use ringfort_jobs::report;
use ringfort_ring::assign::{CopyReports, MoveProgress};
use ringfort_ring::id::{DiskId, NodeId};
use ringfort_ring::layout::{DiskStanding, Layout, Row};
use ringfort_ring::liveness::{self, Liveness, LivenessSettings, Verdict};
use ringfort_wire::environment::Environment;
use ringfort_wire::link::Pulse;
use ringfort_wire::message::{NodeHealthReply, NodeHealthRequest, SyncStatusRequest};
use ringfort_wire::transport::{BoxFuture, Transport, ask_node};
use space::SpaceSurvey;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use step::{Step, StepInputs, next_step};
use tokio::sync::watch;
use tokio::time::Instant;

/// How long a node has to report its state.
const ASK_WITHIN: Duration = Duration::from_secs(2);
/// How often nodes are asked what they measure.
const MEASURE_EVERY: Duration = Duration::from_secs(2);
/// How long a step may wait before the next node of the control set takes it.
const OVERDUE_AFTER: Duration = Duration::from_secs(15);
/// If the wall clock differs from the elapsed time by more milliseconds than this, it was changed.
const CLOCK_SET_MS: u64 = 1_000;
/// The most steps taken back to back: each needs the result of the one before.
const STEPS_MAX: usize = 4;

/// How a conductor behaves.
#[derive(Clone, Debug)]
pub struct ConductorSettings {
    /// The interval between checks of the nodes.
    pub every: Duration,
    /// How many rows move at a time.
    pub joint_max: usize,
    /// When a node is down, and when it is out.
    pub liveness: LivenessSettings,
}

impl Default for ConductorSettings {
    fn default() -> Self {
        Self {
            every: Duration::from_secs(1),
            joint_max: 512,
            liveness: LivenessSettings::default(),
        }
    }
}

/// Whether there was a step to take, with the layout version and the facts that this was found for. The check is repeated only
/// when they change, because it is slow on a large layout.
#[derive(Default)]
struct StepCheck(Option<(u64, StepInputs, bool)>);

impl StepCheck {
    fn finds_step(&mut self, layout: &Layout, facts: &StepInputs) -> bool {
        match &self.0 {
            Some((version, known, found)) if *version == layout.version && known == facts => *found,
            _ => {
                let found = next_step(layout, facts).is_some();
                self.0 = Some((layout.version, facts.clone(), found));
                found
            }
        }
    }
}

/// What a conductor has seen so far.
struct Observations {
    liveness: Liveness,
    /// The check as if every disk had room. While it finds nothing to do, free space does not matter.
    unlimited: StepCheck,
    /// The check with the real space.
    limited: StepCheck,
    survey: SpaceSurvey,
    progress: MoveProgress,
    /// Since when, and for which layout version, a step has been waiting for the conductors ahead of this one.
    owed_since: Option<(u64, Instant)>,
    tracker: HealthTracker,
    retired: RetiredPools,
    /// What nodes measured when they were last asked, and when to ask again.
    measured: BTreeMap<NodeId, NodeHealthReply>,
    measure_at: Option<Instant>,
    /// The disks that were left out of those measurements.
    absent: Vec<DiskId>,
    /// What the wall clock said at the last look, and when that was.
    clock: Option<(Instant, u64)>,
}

impl Observations {
    fn new(settings: &ConductorSettings) -> Self {
        Self {
            liveness: Liveness::new(settings.liveness),
            unlimited: StepCheck::default(),
            limited: StepCheck::default(),
            survey: SpaceSurvey::default(),
            progress: MoveProgress::default(),
            owed_since: None,
            tracker: HealthTracker::default(),
            retired: RetiredPools::default(),
            measured: BTreeMap::new(),
            measure_at: None,
            absent: Vec::new(),
            clock: None,
        }
    }

    /// Whether the wall clock was changed since the last check. If so, it cannot tell the age of anything that is remembered.
    fn was_clock_set(&mut self, now_ms: u64) -> bool {
        let before = self.clock.replace((Instant::now(), now_ms));
        before.is_some_and(|(at, then_ms)| {
            let passed_ms = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
            then_ms.saturating_add(passed_ms).abs_diff(now_ms) > CLOCK_SET_MS
        })
    }

    /// Whether there is a step to take. If partitions move or should, it first adds their obstacles to `facts`.
    async fn owes_step(
        &mut self,
        now_ms: u64,
        layout: &Layout,
        reports: &Reports,
        facts: &mut StepInputs,
        transport: &dyn Transport,
    ) -> bool {
        if !layout.rows.iter().any(Row::is_joint) && !self.unlimited.finds_step(layout, facts) {
            return false;
        }
        facts.obstacles.space = self.survey.space(layout, reports, transport).await;
        let copies = CopyReports {
            synced: &facts.synced,
            counters: &reports.copy_counters(),
        };
        let progress = &mut self.progress;
        facts.obstacles.failed_moves = progress.observe(now_ms, layout, copies, &facts.obstacles);
        self.limited.finds_step(layout, facts)
    }

    /// Whether the conductors ahead of this one have left a step for so long that they evidently cannot take it: a node may
    /// answer yet be unable to decide. If two act at once, the control register orders them.
    fn is_overdue(&mut self, version: u64, rank: usize) -> bool {
        let now = Instant::now();
        let since = match self.owed_since {
            Some((of, since)) if of == version => since,
            _ => now,
        };
        self.owed_since = Some((version, since));
        let rank = u32::try_from(rank).unwrap_or(u32::MAX);
        now.duration_since(since) >= OVERDUE_AFTER.saturating_mul(rank)
    }
}

/// Drives the layout. One per node.
#[derive(Clone)]
pub struct Conductor {
    node: NodeId,
    layouts: Arc<LayoutStore>,
    plane: ControlPlane,
    transport: Arc<dyn Transport>,
    environment: Environment,
    horizons: Arc<Horizons>,
    settings: ConductorSettings,
    view: Arc<ConductorView>,
    arrival: Option<Arrival>,
    pulse: Pulse,
}

impl Conductor {
    /// The conductor of a node.
    pub fn new(
        node: NodeId,
        layouts: Arc<LayoutStore>,
        plane: ControlPlane,
        transport: Arc<dyn Transport>,
        environment: Environment,
        horizons: Arc<Horizons>,
        settings: ConductorSettings,
    ) -> Self {
        Self {
            node,
            layouts,
            plane,
            transport,
            pulse: Pulse::new(environment.now_ms()),
            environment,
            horizons,
            settings,
            view: Arc::default(),
            arrival: None,
        }
    }

    /// Publishes what it sees to the given view.
    #[must_use]
    pub fn with_view(mut self, view: Arc<ConductorView>) -> Self {
        self.view = view;
        self
    }

    /// Makes it rest until its node has taken its place: a clone would judge the original's disks by its own.
    #[must_use]
    pub fn with_arrival(mut self, arrival: Option<Arrival>) -> Self {
        self.arrival = arrival;
        self
    }

    /// Watches and acts until `shutdown` turns true. Run it once. Boxed, so that it is compiled once here, not in each program.
    pub fn run(self, shutdown: watch::Receiver<bool>) -> BoxFuture<()> {
        Box::pin(self.watch(shutdown))
    }

    async fn watch(self, mut shutdown: watch::Receiver<bool>) {
        let mut observations = Observations::new(&self.settings);
        loop {
            tokio::select! {
                () = self.tick(&mut observations) => report::pass_finished(),
                _ = shutdown.wait_for(|stop| *stop) => return,
            }
            tokio::select! {
                () = self.pulse.wait(self.settings.every) => {}
                _ = shutdown.wait_for(|stop| *stop) => return,
            }
        }
    }

    async fn tick(&self, observations: &mut Observations) {
        for _ in 0..STEPS_MAX {
            let has_arrived =
                |layout: &Arc<Layout>| self.arrival.iter().all(|it| it.former(layout).is_none());
            // Until an older store is raised, its disks are closed. They must not be taken for missing.
            let layout = self.layouts.current().filter(|it| !it.needs_raise());
            let Some(layout) = layout.filter(has_arrived) else {
                return self.view.show(None);
            };
            let (control, _) = layout.control_ids();
            let Some(rank) = control.iter().position(|node| *node == self.node) else {
                return self.view.show(None);
            };
            let (reports, measured) = tokio::join!(
                self.ask(&layout),
                self.measure(&layout, observations.measure_at)
            );
            self.remember_horizons(&layout, &reports);
            let now_ms = self.environment.now_ms();
            if observations.was_clock_set(now_ms) {
                tracing::warn!("this machine's clock was changed: restarting failure detection");
                *observations = Observations::new(&self.settings);
            }
            reports.tell(&layout, &mut observations.liveness, now_ms);
            if let Some(measured) = measured {
                observations.measure_at = Some(self.pulse.after(Instant::now(), MEASURE_EVERY));
                tell_syncs(&measured, &mut observations.liveness, now_ms);
                observations.absent = absent_disks(
                    &layout,
                    &measured,
                    &observations.absent,
                    &observations.liveness,
                );
                observations
                    .liveness
                    .observe_absent(now_ms, &observations.absent);
                observations.measured = measured;
            }
            // Keep this for absent nodes too: room for their data is checked when they no longer answer.
            let (closed, used) = (reports.closed_disks(), observations.tracker.used_bytes());
            let known = liveness::Facts {
                lost: &closed,
                used_bytes: &used,
            };
            let verdicts = observations.liveness.tick(now_ms, &layout, &known);
            log(&layout, &verdicts);
            let (measured, liveness) = (&observations.measured, &observations.liveness);
            let seen = observations
                .tracker
                .look(now_ms, &layout, &reports, measured, liveness);
            self.view.show(Some(seen));
            self.view.show_overdue(liveness.overdue());
            let joint_max = self.settings.joint_max;
            let mut facts = reports.facts(&layout, &observations.liveness, verdicts, joint_max);
            facts.emptiness = observations
                .retired
                .survey(&layout, &reports, self.transport.as_ref())
                .await;
            let transport = self.transport.as_ref();
            let is_owed = observations.owes_step(now_ms, &layout, &reports, &mut facts, transport);
            if !is_owed.await {
                observations.owed_since = None;
                return;
            }
            let mut before_it = control.iter().take(rank);
            let is_first = !before_it.any(|node| reports.has(*node));
            if !is_first && !observations.is_overdue(layout.version, rank) {
                return;
            }
            match self.act(&facts).await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => {
                    tracing::warn!(%error, "cannot change the layout; trying again");
                    report::error(error);
                    return;
                }
            }
        }
    }

    /// Remembers what disks have promised, to check their later claims to be the same disk.
    fn remember_horizons(&self, layout: &Layout, reports: &Reports) {
        for (disk, horizon) in reports.horizons() {
            self.horizons.see(disk, horizon);
        }
        self.horizons.retain(|disk| layout.disk(disk).is_some());
    }

    async fn ask(&self, layout: &Layout) -> Reports {
        let asked = layout.nodes.iter().map(|node| async {
            let reply = ask_node(&*self.transport, node.id, SyncStatusRequest {}, ASK_WITHIN);
            Some((node.id, reply.await.ok()?))
        });
        let replies = futures_util::future::join_all(asked).await;
        Reports::new(replies.into_iter().flatten())
    }

    /// What the nodes measure, if it is time to ask.
    async fn measure(
        &self,
        layout: &Layout,
        due: Option<Instant>,
    ) -> Option<BTreeMap<NodeId, NodeHealthReply>> {
        if due.is_some_and(|at| Instant::now() < at) {
            return None;
        }
        let asked = layout.nodes.iter().map(|node| async {
            let reply = ask_node(&*self.transport, node.id, NodeHealthRequest {}, ASK_WITHIN);
            Some((node.id, reply.await.ok()?))
        });
        let replies = futures_util::future::join_all(asked).await;
        Some(replies.into_iter().flatten().collect())
    }

    /// Takes one step, if there is one to take.
    async fn act(&self, facts: &StepInputs) -> Result<bool, ControlError> {
        let mut taken: Option<Step> = None;
        self.plane
            .update(|layout| {
                taken = next_step(layout, facts);
                Ok::<_, std::convert::Infallible>(taken.as_ref().map(|step| step.layout.clone()))
            })
            .await?;
        if let Some(step) = &taken {
            tracing::info!(version = step.layout.version, what = %step.what, "changed the layout");
        }
        Ok(taken.is_some())
    }
}

/// The disks that hang or are missing. A node that misses an answer changes nothing, but one that is down is judged as a whole.
fn absent_disks(
    layout: &Layout,
    measured: &BTreeMap<NodeId, NodeHealthReply>,
    before: &[DiskId],
    liveness: &Liveness,
) -> Vec<DiskId> {
    let down = liveness.silent();
    let absent = layout.disks.iter().filter(|disk| {
        let node = layout.nodes.get(usize::from(disk.node));
        disk.standing == DiskStanding::In
            && node.is_some_and(|node| match measured.get(&node.id) {
                Some(reply) => reply.disks.iter().all(|it| it.disk != disk.id),
                None => before.contains(&disk.id) && !down.contains(&node.id),
            })
    });
    absent.map(|disk| disk.id).collect()
}

/// Reports how long each disk's syncs take, except for disks that had no writes.
fn tell_syncs(measured: &BTreeMap<NodeId, NodeHealthReply>, liveness: &mut Liveness, now_ms: u64) {
    for disk in measured.values().flat_map(|reply| &reply.disks) {
        if disk.syncs > 0 {
            liveness.observe_sync(now_ms, disk.disk, disk.sync_median_us.div_ceil(1_000));
        }
    }
}

/// Logs news about nodes and disks. Layout changes are logged when they are chosen.
fn log(layout: &Layout, verdicts: &[Verdict]) {
    let name = |id: &NodeId| {
        let entry = layout.nodes.iter().find(|node| node.id == *id);
        entry.map_or_else(|| id.to_string(), |node| node.name.clone())
    };
    for verdict in verdicts {
        match verdict {
            Verdict::Suspect(node) => {
                tracing::info!(node = name(node), "some nodes cannot reach a node");
            }
            Verdict::Down(node) => tracing::warn!(node = name(node), "a node is down"),
            Verdict::Returning(node) => tracing::info!(node = name(node), "a node answers again"),
            Verdict::Up(node) => tracing::info!(node = name(node), "a node is up"),
            Verdict::Held(node, brake) => {
                tracing::warn!(node = name(node), %brake, "a node is down, but its data is not rebuilt elsewhere");
            }
            Verdict::Slow(disk) => tracing::warn!(%disk, "a disk's fsyncs are slow"),
            Verdict::Quick(disk) => tracing::info!(%disk, "a disk's fsyncs are fast again"),
            Verdict::Out(_) | Verdict::BackIn(_) | Verdict::DiskOut(_) => {}
        }
    }
}
