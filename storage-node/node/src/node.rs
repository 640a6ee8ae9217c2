//! A storage node: its disks, and the jobs that maintain them.

mod arrival;
mod compaction;
mod disks;
mod index_upkeep;
mod jobs;
mod late_writes;
mod monitor;
mod progress;
mod readmit;
mod rounds;
mod tasks;
mod traffic;

pub(crate) use compaction::make_room;

use crate::repair::{
    GarbagePace, GarbageTotals, JoinPace, JoinTotals, ScrubBoard, ScrubPace, SweepBoard, SweepPace,
    SweepTotals, read_scrub_state,
};
use crate::replica::DiskReplica;
use disks::{Disks, OnOpen, Slot};
use ringfort_control::arrival::Arrival;
use ringfort_control::conductor::ConductorView;
use ringfort_coordinator::{CallTimer, Coordinator};
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::os::OsDisk;
use ringfort_engine::{Engine, EngineError, EngineOptions};
use ringfort_ring::id::{ClusterId, DiskId, NodeId};
use ringfort_ring::layout::Layout;
use ringfort_wire::environment::Environment;
use ringfort_wire::error::{NodeError, NodeErrorCode};
use ringfort_wire::link::Pulse;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{
    DiskFault, DiskScrub, DiskStatus, JobStatus, ListHardwareReply, ProcessReport,
    ReportJobsRequest, ReportTrafficRequest, Request, StartScrubReply, StartScrubRequest,
    TrafficHistory,
};
use ringfort_wire::{audit::AuditBoard, trace::TraceBoard};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// The latest report of each gateway, and when it arrived.
pub(crate) type GatewayReports =
    Mutex<BTreeMap<NodeId, (Instant, ReportJobsRequest, Option<ProcessReport>)>>;

/// A node's configuration.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The node's id.
    pub id: NodeId,
    /// The node's human-readable name.
    pub name: String,
    /// The cluster that the node's disks must belong to.
    pub cluster: ClusterId,
    /// The folders of the node's disks. An empty or missing folder becomes a new disk, unless it is in `awaited`.
    pub disks: Vec<PathBuf>,
    /// The folders in `disks` that seem to be unmounted. The node writes nothing there until a disk of the layout appears.
    pub awaited: Vec<PathBuf>,
    /// A folder on a faster device, in which each disk gets a subfolder for its index.
    pub index_dir: Option<PathBuf>,
    /// How far ahead of this node's clock the timestamp (ballot) of a write may be, in milliseconds (default 500).
    pub max_clock_skew_ms: u64,
    /// The engine's settings.
    pub engine: EngineOptions,
    /// The pace of sweeps, which compare this node's replicas with others and repair the differences.
    pub sweep: SweepPace,
    /// The limits on bandwidth and memory for copying partitions to this node.
    pub join: JoinPace,
    /// How disks are scrubbed.
    pub scrub: ScrubPace,
    /// How garbage is collected.
    pub garbage: GarbagePace,
}

/// Opens the disk in a folder, for exclusive use.
pub type OpenDisk = Arc<dyn Fn(&Path) -> io::Result<Arc<dyn Disk>> + Send + Sync>;

/// Opens a real folder as a disk.
pub(crate) fn open_os_disk(folder: &Path) -> io::Result<Arc<dyn Disk>> {
    Ok(Arc::new(OsDisk::open(folder)?))
}

/// Why a node cannot start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NodeStartError {
    /// The storage engine cannot open a disk. This stops the node only if all its other disks have failed too.
    #[error("disk {folder}: {error}")]
    Disk {
        /// The folder.
        folder: String,
        /// What is wrong with the disk.
        error: EngineError,
    },
    /// A folder cannot be used.
    #[error("disk {folder}: {message}")]
    Folder {
        /// The folder.
        folder: String,
        /// What is wrong with the folder.
        message: String,
    },
    /// A disk is intact, but the folder of its index cannot be used.
    #[error("{0}")]
    IndexAway(String),
    /// A folder belongs to another cluster.
    #[error(
        "disk {folder} belongs to cluster {found}, not to {wanted}: give this node its own folder"
    )]
    OtherCluster {
        /// The folder.
        folder: String,
        /// The cluster that the disk belongs to.
        found: ClusterId,
        /// The cluster of this node.
        wanted: ClusterId,
    },
    /// No disk is configured.
    #[error("a node needs at least one disk: name a folder with --disk")]
    NoDisk,
}

/// A storage node. Cheap to clone.
#[derive(Clone, derive_more::Debug)]
#[debug("Node({})", inner.config.name)]
pub struct Node {
    inner: Arc<Inner>,
}

struct Inner {
    config: NodeConfig,
    environment: Environment,
    layout: watch::Receiver<Option<Arc<Layout>>>,
    disks: Arc<Disks>,
    sweeps: Mutex<SweepTotals>,
    sweep_board: SweepBoard,
    progress: Mutex<progress::RepairProgress>,
    conductor_view: Arc<ConductorView>,
    arrival: OnceLock<Arrival>,
    joins: Arc<Mutex<JoinTotals>>,
    /// The coordinator through which the node's repairs read and write. It is set once the node runs.
    coordinator: OnceLock<Arc<Coordinator>>,
    scrubs: Arc<Mutex<ScrubBoard>>,
    scrub_ordered: Notify,
    traffic: Arc<Mutex<TrafficHistory>>,
    traces: Mutex<TraceBoard>,
    audit: Mutex<AuditBoard>,
    garbage: Mutex<GarbageTotals>,
    gateway_reports: GatewayReports,
    started: Instant,
    pulse: Pulse,
}

impl Node {
    /// Opens the node's disks in parallel, and blocks while they recover from their logs. Creates a disk in each empty folder
    /// that is not in `config.awaited`.
    ///
    /// A node that is already in the layout does not wait long for a slow disk. That disk starts serving when it is open.
    /// The disks of an older store open later, once it has been raised: see [`Node::await_deferred_disks`].
    ///
    /// # Errors
    /// If no disk can be opened, or one belongs to another cluster. One bad disk among good ones is reported by
    /// [`Node::disk_statuses`], and the others serve.
    pub fn open(
        config: NodeConfig,
        environment: Environment,
        layout: watch::Receiver<Option<Arc<Layout>>>,
    ) -> Result<Arc<Self>, NodeStartError> {
        Self::open_on(Arc::new(open_os_disk), config, environment, layout)
    }

    /// As [`Node::open`], but opens the disks through `open`, which may simulate them. Each disk still needs a real folder,
    /// because the id of its latest start is stored in a file there.
    ///
    /// # Errors
    /// As [`Node::open`].
    pub fn open_on(
        open: OpenDisk,
        config: NodeConfig,
        environment: Environment,
        layout: watch::Receiver<Option<Arc<Layout>>>,
    ) -> Result<Arc<Self>, NodeStartError> {
        if config.disks.is_empty() {
            return Err(NodeStartError::NoDisk);
        }

        let every_ms = u64::try_from(config.scrub.every.as_millis()).unwrap_or(u64::MAX);
        let scrubs = Arc::<Mutex<ScrubBoard>>::default();
        let board = Arc::clone(&scrubs);
        let on_open: OnOpen = Arc::new(move |disk| {
            let kept = read_scrub_state(disk.engine());
            board.lock().load_saved(disk.id(), kept, every_ms);
        });

        let disks = Disks::open(open, &config, &environment, on_open, layout.clone())?;
        Ok(Arc::new(Self {
            inner: Arc::new(Inner {
                config,
                pulse: Pulse::new(environment.now_ms()),
                environment,
                layout,
                disks,
                sweeps: Mutex::default(),
                sweep_board: SweepBoard::default(),
                progress: Mutex::default(),
                conductor_view: Arc::default(),
                arrival: OnceLock::new(),
                joins: Arc::default(),
                coordinator: OnceLock::new(),
                scrubs,
                scrub_ordered: Notify::new(),
                traffic: Arc::default(),
                traces: Mutex::default(),
                audit: Mutex::default(),
                garbage: Mutex::default(),
                gateway_reports: GatewayReports::default(),
                started: Instant::now(),
            }),
        }))
    }

    /// Waits for the disks that [`Node::open`] has left closed until the store is raised, but not long for a slow one.
    ///
    /// # Errors
    /// As [`Node::open`].
    pub async fn await_deferred_disks(&self) -> Result<(), NodeStartError> {
        self.inner.disks.await_deferred().await
    }

    /// Returns the id of each open disk, and the size of its file system in bytes. The size serves as the disk's weight in the
    /// layout.
    pub fn disks(&self) -> Vec<(DiskId, u64)> {
        self.inner
            .disks
            .iter()
            .map(|disk| (disk.id(), disk.status().total_bytes))
            .collect()
    }

    /// Returns the storage engines of the open disks. A simulation needs them to run the engines step by step (see
    /// [`EngineOptions::is_driven_by_caller`](ringfort_engine::EngineOptions::is_driven_by_caller)).
    pub fn engines(&self) -> Vec<Engine> {
        let disks = self.inner.disks.iter();
        disks.map(|disk| disk.engine().clone()).collect()
    }

    /// Returns how many of the node's disks are not open, because opening failed or is slow.
    pub fn failed_folders(&self) -> usize {
        let slots = self.inner.disks.slots().iter();
        slots.filter(|slot| slot.disk().is_none()).count()
    }

    /// Returns the folders of the node's disks.
    pub fn folders(&self) -> &[PathBuf] {
        &self.inner.config.disks
    }

    /// The node's id.
    pub fn id(&self) -> NodeId {
        self.inner.config.id
    }

    /// The status of all disks, including those that could not be opened.
    pub fn disk_statuses(&self) -> Vec<DiskStatus> {
        let slots = self.inner.disks.slots().iter();
        let open = slots.clone().filter_map(|slot| {
            let mut status = slot.disk()?.status();
            status.writes_closed = status.writes_closed.map(|why| slot.with_folder(&why));
            if status.free_bytes / 2 < slot.disk()?.engine().reserve_bytes() {
                status.recovery.push(slot.with_folder("space is short"));
            }
            Some(status)
        });
        let failed = slots.filter_map(|slot| {
            let (id, _, why) = slot.trouble()?;
            Some((id, slot.with_folder(&why)))
        });
        let failed = failed.map(|(id, why)| DiskStatus {
            id: id
                .or_else(|| self.inner.disks.only_missing())
                .unwrap_or_default(),
            writes_closed: Some(why),
            ..DiskStatus::default()
        });
        open.chain(failed).collect()
    }

    /// Returns the machine and the devices of each open disk.
    pub(crate) fn list_hardware(&self) -> ListHardwareReply {
        let slots = self.inner.disks.slots().iter();
        let disks = slots.filter_map(disks::Slot::place).collect();
        ListHardwareReply { disks }
    }

    /// Returns each disk that accepts no writes, with the reason.
    pub(crate) fn disk_faults(&self) -> Vec<(DiskId, DiskFault)> {
        let disks = &self.inner.disks;
        let layout = self.layout();
        let owner = |disk| Some(layout.as_ref()?.node_of(disk)?.id);
        let open = disks.iter().filter_map(|disk| match disk.fault()?.0 {
            _ if owner(disk.id()).is_some_and(|it| it != self.id()) => {
                Some((disk.id(), DiskFault::Misplaced))
            }
            fault => Some((disk.id(), fault)),
        });
        let id = |id: Option<DiskId>| id.or_else(|| disks.only_missing()).unwrap_or_default();
        let failed = disks.slots().iter().filter_map(Slot::trouble);
        open.chain(failed.map(|it| (id(it.0), it.1))).collect()
    }

    /// Returns what the node's sweeps (comparisons with other replicas) have found and repaired since it started.
    pub fn sweep_totals(&self) -> SweepTotals {
        *self.inner.sweeps.lock()
    }

    /// Returns the status of the running sweep, and of those that an operator has requested.
    pub(crate) fn sweep_board(&self) -> &SweepBoard {
        &self.inner.sweep_board
    }

    /// Returns the shared view of the cluster's health. It is updated by the conductor, the job that moves partitions between
    /// disks.
    pub fn conductor_view(&self) -> Arc<ConductorView> {
        Arc::clone(&self.inner.conductor_view)
    }

    pub(crate) fn max_clock_skew_ms(&self) -> u64 {
        self.inner.config.max_clock_skew_ms
    }

    /// Returns how much the node's disks have copied for new partitions since the node started.
    pub fn join_totals(&self) -> JoinTotals {
        *self.inner.joins.lock()
    }

    /// Returns the progress and findings of each disk's scrub.
    pub fn scrub_status(&self) -> Vec<DiskScrub> {
        let every = self.inner.config.scrub.every;
        let every_ms = u64::try_from(every.as_millis()).unwrap_or(u64::MAX);
        let mut disks = self.inner.scrubs.lock().status();
        for disk in &mut disks {
            if let Some(pass) = disk.current.as_ref().filter(|it| it.is_mending) {
                disk.next_ms = pass.started_ms.saturating_add(every_ms);
            }
        }
        disks
    }

    /// Orders a scrub of every open disk.
    pub(crate) fn start_scrub(&self, request: &StartScrubRequest) -> StartScrubReply {
        let mut board = self.inner.scrubs.lock();
        let ordered = self.inner.disks.iter().map(|disk| {
            let id = disk.id();
            let number = board.order(id, request.bytes_per_s, request.is_mending);
            (id, number)
        });
        let passes = ordered.collect();
        drop(board);
        self.inner.scrub_ordered.notify_waiters();
        StartScrubReply { passes }
    }

    /// Records a gateway's report of client traffic. This process slows its background work while clients are active.
    pub(crate) fn note_traffic(&self, report: &ReportTrafficRequest) {
        let now_ms = self.inner.environment.now_ms();
        let sum = self.inner.traffic.lock().record(report, now_ms).clone();
        if let Some(coordinator) = self.inner.coordinator.get() {
            coordinator.clients().note(&sum);
        }
    }

    pub(crate) fn traces(&self) -> &Mutex<TraceBoard> {
        &self.inner.traces
    }

    pub(crate) fn audit(&self) -> &Mutex<AuditBoard> {
        &self.inner.audit
    }

    pub(crate) fn coordinator(&self) -> Option<&Arc<Coordinator>> {
        self.inner.coordinator.get()
    }

    pub(crate) fn time_served(&self, request: &Request) -> Option<CallTimer> {
        self.inner.coordinator.get()?.time_served(request)
    }

    /// The S3 traffic that gateways have reported.
    pub(crate) fn traffic(&self) -> &Mutex<TrafficHistory> {
        &self.inner.traffic
    }

    /// What garbage collection has found and done since the node started.
    pub fn garbage_totals(&self) -> GarbageTotals {
        *self.inner.garbage.lock()
    }

    pub(crate) fn garbage_pace(&self) -> &GarbagePace {
        &self.inner.config.garbage
    }

    pub(crate) fn disk(&self, id: DiskId) -> Result<&DiskReplica, NodeError> {
        self.inner
            .disks
            .iter()
            .find(|disk| disk.id() == id)
            .ok_or_else(|| {
                NodeError::new(
                    NodeErrorCode::NotMember,
                    format!("disk {id} does not belong to this node"),
                )
            })
    }

    pub(crate) fn disks_open(&self) -> Vec<&DiskReplica> {
        self.inner.disks.iter().collect()
    }

    /// Returns the disks that were found, but stay closed until the store is raised.
    pub(crate) fn disks_deferred(&self) -> impl Iterator<Item = DiskId> {
        let slots = self.inner.disks.slots().iter();
        slots
            .filter(|it| it.is_deferred())
            .filter_map(Slot::opening)
    }

    /// Returns the disks that are still being opened, except for those that hang.
    pub(crate) fn disks_opening(&self) -> Vec<DiskId> {
        let slots = self.inner.disks.slots().iter();
        slots.filter_map(Slot::opening).collect()
    }

    /// Lets all open disks serve, without asking the cluster to confirm that they are not outdated copies.
    #[cfg(test)]
    pub(crate) fn confirm_disks_for_test(&self) {
        for disk in self.inner.disks.iter() {
            let done = disk.start().finish((ringfort_ring::id::Era(0), 0));
            done.expect("the folder can be written");
        }
    }

    pub(crate) fn layout(&self) -> Option<Arc<Layout>> {
        self.inner.layout.borrow().clone()
    }

    pub(crate) fn environment(&self) -> &Environment {
        &self.inner.environment
    }

    /// Nodes that have not answered this one for a second or more, and for how long, in milliseconds.
    pub(crate) fn silences(&self) -> Vec<(NodeId, u64)> {
        let coordinator = self.inner.coordinator.get();
        let mut silences = coordinator.map(|one| one.silences()).unwrap_or_default();
        silences.retain(|(_, silent_ms)| *silent_ms >= 1_000);
        silences
    }

    /// Returns the status of all background jobs in this process. The list is empty until the node runs.
    pub(crate) fn job_statuses(&self) -> Vec<JobStatus> {
        let coordinator = self.inner.coordinator.get();
        coordinator
            .map(|it| it.jobs().statuses())
            .unwrap_or_default()
    }

    pub(crate) fn process_report(&self) -> ProcessReport {
        let coordinator = self.inner.coordinator.get();
        let report = coordinator.map(|it| it.process_report());
        report.unwrap_or_default()
    }

    pub(crate) fn gateway_reports(&self) -> &GatewayReports {
        &self.inner.gateway_reports
    }

    pub(crate) fn uptime_s(&self) -> u64 {
        self.inner.started.elapsed().as_secs()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests;
