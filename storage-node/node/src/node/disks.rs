//! The disks of a node. They are opened in parallel, and each serves as soon as it is open.
//!
//! Opening may take hours if an index is rebuilt, or forever if a disk hangs. So a node normally starts without its slow disks. A
//! new node does wait, because it must tell the cluster which disks it has.
//!
//! A disk of an older store stays closed until the store has been [raised](ringfort_control::raise), because opening it may write
//! formats that the old release misreads. A restored disk opens at once: the restore needs it, and raises the store.
//!
//! With the engine option `is_driven_by_caller`, the disks are opened one at a time, on the caller's thread.

use super::{NodeConfig, NodeStartError, OpenDisk};
use crate::folders::{Held, forget_new_disk, look_into, says_new};
use crate::replica::DiskReplica;
use crate::replica::start::Start;
use ringfort_control::disk_layout::{self, is_pending};
use ringfort_control::file::{self, FileError, Secrecy};
use ringfort_engine::disk::Disk;
use ringfort_engine::disk::os::NEW_DISK;
use ringfort_engine::disk::watchdog::{DiskCondition, IoKind, Watchdog};
use ringfort_engine::{DeleteRoom, Engine, EngineError, RecoveryReport};
use ringfort_ring::id::{BootId, DiskId};
use ringfort_ring::layout::Layout;
use ringfort_ring::level::Level;
use ringfort_wire::blocking::spawn_blocking;
use ringfort_wire::environment::Environment;
use ringfort_wire::locks::Mutex;
use ringfort_wire::message::{DiskFault, DiskPlace};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// Called for each opened disk before it becomes visible.
pub(super) type OnOpen = Arc<dyn Fn(&DiskReplica) + Send + Sync>;

/// The initial pause between attempts to open a disk's folder. If the folder holds a disk, each failure doubles the pause.
const RETRY_MIN: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(32);

/// One folder, and the result of opening it.
pub(super) struct Slot {
    folder: PathBuf,
    /// The disk's id. If the folder already held a disk, the id is known before opening finishes.
    id: OnceLock<DiskId>,
    is_restored: OnceLock<bool>,
    /// Whether an attempt has left the disk closed until the store is raised.
    was_deferred: AtomicBool,
    disk: OnceLock<DiskReplica>,
    /// The machine and the devices that the last attempt found. A failed attempt may have seen a bare mount point.
    hardware: Mutex<Option<(String, Vec<String>)>>,
    /// Why the last attempt failed.
    failure: Mutex<Option<NodeStartError>>,
    watchdog: Arc<Watchdog>,
}

impl Slot {
    /// The disk, if it is open.
    pub(super) fn disk(&self) -> Option<&DiskReplica> {
        self.disk.get()
    }

    /// Where the disk is, if it is open and not simulated.
    pub(super) fn place(&self) -> Option<DiskPlace> {
        let disk = self.disk()?.id();
        let (machine, devices) = self.hardware.lock().clone()?;
        Some(DiskPlace {
            disk,
            machine,
            devices,
        })
    }

    /// Ends a line about the disk with its folder. `doctor` reads the folder from there, so keep this form.
    pub(super) fn with_folder(&self, why: &str) -> String {
        format!("{why} (folder: {})", self.folder.display())
    }

    fn failure(&self) -> Option<NodeStartError> {
        self.failure.lock().clone()
    }

    /// Whether the first attempt to open the disk has ended.
    fn is_settled(&self) -> bool {
        self.failure().is_some() || self.disk().is_some()
    }

    /// Whether the disk was left closed until the store is raised, and has neither opened nor failed since.
    pub(super) fn is_deferred(&self) -> bool {
        self.was_deferred.load(Ordering::Acquire) && !self.is_settled()
    }

    /// Returns the disk's id if the first attempt to open it is still running and does not hang.
    pub(super) fn opening(&self) -> Option<DiskId> {
        let is_busy = !self.is_settled() && self.watchdog.condition() == DiskCondition::Responsive;
        self.id.get().copied().filter(|_| is_busy)
    }

    /// Advances the watchdog that detects when this disk hangs.
    pub(super) fn tick(&self) {
        if let Some(disk) = self.disk() {
            disk.engine().tick();
        } else if let Some(why) = self.watchdog.tick(false).and_then(|it| it.reason()) {
            tracing::error!(folder = %self.folder.display(), why, "cannot open a disk");
        }
    }

    /// Why the disk is unavailable, for an operator; `None` if it is open.
    pub(super) fn trouble(&self) -> Option<(Option<DiskId>, DiskFault, String)> {
        if self.disk().is_some() {
            return None;
        }
        let folder = self.folder.display();
        let hang = self.watchdog.condition().reason();
        let fault = match (&hang, self.failure(), self.id.get()) {
            (Some(_), ..) => DiskFault::Unresponsive,
            (_, None, _) if self.is_restored.get() == Some(&true) => DiskFault::Restored,
            (_, None, _) => DiskFault::Opening,
            (_, Some(NodeStartError::IndexAway(_)), _) => DiskFault::IndexAway,
            (_, Some(NodeStartError::Folder { .. }), None) => DiskFault::NotMounted,
            _ => DiskFault::Failed,
        };
        let why = match hang.or_else(|| self.failure().map(|it| it.to_string())) {
            Some(why) => format!("cannot open {folder}: {why}"),
            None if self.is_deferred() => format!(
                "{folder} opens once the store has feature level {}",
                Level::OLDEST
            ),
            None => format!(
                "{folder} is still being opened: its index is being rebuilt, or the disk hangs; the node's log says which"
            ),
        };
        Some((self.id.get().copied(), fault, why))
    }
}

/// All disks, in the configured order.
pub(super) struct Disks {
    slots: Vec<Slot>,
    opener: Opener,
    /// Notified after each attempt to open a folder.
    settled: watch::Sender<()>,
}

/// Everything needed to open a disk.
struct Opener {
    open: OpenDisk,
    config: NodeConfig,
    environment: Environment,
    on_open: OnOpen,
    layouts: watch::Receiver<Option<Arc<Layout>>>,
}

impl Disks {
    /// Opens all disks, and blocks until that is done. A node that is already in the layout stops waiting when no further disk
    /// has opened for a while.
    ///
    /// # Errors
    /// If none can be opened, or one belongs to another cluster.
    pub(super) fn open(
        open: OpenDisk,
        config: &NodeConfig,
        environment: &Environment,
        on_open: OnOpen,
        layouts: watch::Receiver<Option<Arc<Layout>>>,
    ) -> Result<Arc<Self>, NodeStartError> {
        let slots = config.disks.iter().map(|folder| Slot {
            folder: folder.clone(),
            id: OnceLock::new(),
            is_restored: OnceLock::new(),
            was_deferred: AtomicBool::new(false),
            disk: OnceLock::new(),
            hardware: Mutex::default(),
            failure: Mutex::default(),
            watchdog: Watchdog::new(config.engine.hung_after),
        });
        let named = layouts.borrow().clone();
        let is_member = named.is_some_and(|layout| layout.node(config.id).is_some());
        let disks = Arc::new(Self {
            slots: slots.collect(),
            opener: Opener {
                open,
                config: config.clone(),
                environment: environment.clone(),
                on_open,
                layouts,
            },
            settled: watch::Sender::new(()),
        });

        if config.engine.is_driven_by_caller {
            for slot in &disks.slots {
                disks.settle(slot, disks.opener.open(slot));
            }
        } else {
            let patience = is_member.then_some(config.engine.awaited_for);
            disks.open_side_by_side(patience);
        }
        disks.check_may_start()?;
        Ok(disks)
    }

    fn open_side_by_side(self: &Arc<Self>, patience: Option<Duration>) {
        let (told, heard) = mpsc::channel();
        for (at, slot) in self.slots.iter().enumerate() {
            let disks = Arc::clone(self);
            let told = told.clone();
            let run = move || {
                disks.try_open(at);
                drop(disks);
                // Sending fails if the node has stopped waiting for this disk and started without it. That is harmless.
                let _ = told.send(());
            };
            let thread = std::thread::Builder::new().name("open-disk".to_owned());
            if let Err(error) = thread.spawn(run) {
                self.settle(slot, Err(in_folder(&slot.folder, error)));
            }
        }
        drop(told);

        loop {
            let next = match patience {
                Some(patience) => heard.recv_timeout(patience),
                None => heard.recv().map_err(RecvTimeoutError::from),
            };
            match next {
                Ok(()) => {}
                Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout) => break,
            }
        }

        for slot in self
            .slots
            .iter()
            .filter(|it| !it.is_settled() && !it.is_deferred())
        {
            let folder = slot.folder.display();
            tracing::warn!(%folder, "a disk is slow to open; serving without it until it is ready");
        }
    }

    /// Tries once to open the folder with index `at`, and records the result. Blocks.
    fn try_open(&self, at: usize) {
        let slot = &self.slots[at];
        let opened = catch_unwind(AssertUnwindSafe(|| self.opener.open(slot)));
        let opened = opened.unwrap_or_else(|_| {
            let why = "opening it panicked, which is a bug: the node's log says where";
            Err(in_folder(&slot.folder, why))
        });
        self.settle(slot, opened);
    }

    /// Opens a deferred folder once the store is raised. Tries a folder again until its disk is open, or turns out to be corrupt.
    pub(super) async fn reopen(self: &Arc<Self>, at: usize) {
        let slot = &self.slots[at];
        let mut pause = RETRY_MIN;
        if self.opener.config.engine.is_driven_by_caller {
            return;
        }
        self.until(|| slot.is_settled() || slot.is_deferred()).await;
        if slot.is_deferred() {
            let mut layouts = self.opener.layouts.clone();
            let is_raised = layouts
                .wait_for(|it| !needs_raise(it.as_deref()))
                .await
                .is_ok();
            let disks = Arc::clone(self);
            if !is_raised || spawn_blocking(move || disks.try_open(at)).await.is_err() {
                // The process is ending.
                return;
            }
        }
        while let Some(failure) = slot.failure() {
            if let NodeStartError::Disk {
                error: EngineError::Corrupt { .. },
                ..
            } = failure
            {
                return;
            }
            tokio::time::sleep(pause).await;
            let disks = Arc::clone(self);
            if spawn_blocking(move || disks.try_open(at)).await.is_err() {
                // The process is ending.
                return;
            }
            if slot.id.get().is_some() {
                pause = (pause * 2).min(RETRY_MAX);
            }
        }
    }

    fn settle(&self, slot: &Slot, outcome: Result<Option<DiskReplica>, NodeStartError>) {
        match outcome {
            Ok(None) => slot.was_deferred.store(true, Ordering::Release),
            Ok(Some(disk)) => {
                tracing::info!(disk = %disk.id(), folder = %slot.folder.display(), "opened a disk");
                // `set` fails only if the value is already set. That is harmless here, because a disk is opened successfully only
                // once.
                let _ = slot.id.set(disk.id());
                drop(slot.disk.set(disk));
                *slot.failure.lock() = None;
            }
            Err(error) => {
                if slot.failure.lock().replace(error.clone()).as_ref() != Some(&error) {
                    tracing::error!(%error, "cannot open a disk; continuing with the others");
                }
            }
        }
        self.settled.send_replace(());
    }

    /// Infers the id of an unmounted disk. That works only if exactly one folder has no known disk, and exactly one of the
    /// node's disks in the layout has not been found.
    pub(super) fn only_missing(&self) -> Option<DiskId> {
        let config = &self.opener.config;
        let mut unknown = self.slots.iter().filter(|slot| slot.id.get().is_none());
        let is_awaited = config.awaited.contains(&unknown.next()?.folder);
        let layout = self.opener.layouts.borrow().clone()?;
        let (node, _) = layout.node(config.id)?;
        let mut missing = layout.disks.iter().filter(|disk| {
            let is_found = self.slots.iter().any(|it| it.id.get() == Some(&disk.id));
            usize::from(disk.node) == node && disk.capacity_bytes > 0 && !is_found
        });
        let id = missing.next()?.id;
        (is_awaited && unknown.next().is_none() && missing.next().is_none()).then_some(id)
    }

    /// Fails if the node must not start: a disk belongs to another cluster, or all disks have failed to open.
    fn check_may_start(&self) -> Result<(), NodeStartError> {
        let failed = || self.slots.iter().filter_map(Slot::failure);
        let is_anothers =
            |error: &NodeStartError| matches!(error, NodeStartError::OtherCluster { .. });
        if let Some(error) = failed().find(is_anothers) {
            return Err(error);
        }
        match failed().next() {
            Some(error) if failed().count() == self.slots.len() => Err(error),
            _ => Ok(()),
        }
    }

    pub(super) fn slots(&self) -> &[Slot] {
        &self.slots
    }

    /// The open disks.
    pub(super) fn iter(&self) -> impl Iterator<Item = &DiskReplica> {
        self.slots.iter().filter_map(Slot::disk)
    }

    /// Waits for a folder's disk to open, which may never happen.
    pub(super) async fn when_open(&self, slot: &'_ Slot) -> DiskReplica {
        self.until(|| slot.disk().is_some()).await;
        slot.disk().cloned().expect("a disk stays open")
    }

    async fn until(&self, is_so: impl Fn() -> bool) {
        let mut settled = self.settled.subscribe();
        // Waiting cannot fail, because `self` owns the sender.
        let _ = settled.wait_for(|()| is_so()).await;
    }

    /// Removes the new-disk marker of each disk that the layout names. Blocks.
    pub(super) fn forget_new(&self, layout: &Layout) {
        for slot in &self.slots {
            if slot
                .disk()
                .is_some_and(|disk| layout.disk(disk.id()).is_some())
            {
                forget_new_disk(&slot.folder);
            }
        }
    }

    /// If any disk was deferred, waits as [`Disks::open`] does for a member of the layout, and fails as it does.
    pub(super) async fn await_deferred(&self) -> Result<(), NodeStartError> {
        if !self
            .slots
            .iter()
            .any(|it| it.was_deferred.load(Ordering::Acquire))
        {
            return Ok(());
        }
        let patience = self.opener.config.engine.awaited_for;
        if tokio::time::timeout(patience, self.when_settled())
            .await
            .is_err()
        {
            tracing::warn!("a disk is slow to open; serving without it until it is ready");
        }
        self.check_may_start()
    }

    /// Resolves once every folder has been opened or has failed to open.
    pub(super) async fn when_settled(&self) {
        self.until(|| self.slots.iter().all(Slot::is_settled)).await;
    }
}

fn needs_raise(layout: Option<&Layout>) -> bool {
    layout.is_some_and(Layout::needs_raise)
}

fn in_folder(folder: &Path, why: impl std::fmt::Display) -> NodeStartError {
    NodeStartError::Folder {
        folder: folder.display().to_string(),
        message: why.to_string(),
    }
}

impl Opener {
    /// Checks that an absent disk has returned to its folder, and fails otherwise. Without the disk, the folder may be a bare
    /// mount point, so nothing must be created there.
    fn check_returned(&self, slot: &Slot) -> Result<(), NodeStartError> {
        let layout = self.layouts.borrow().clone();
        let why = match slot
            .watchdog
            .watch(IoKind::Read, || look_into(&slot.folder))
        {
            Held::Disk(id) if layout.is_some_and(|it| it.disk(id).is_some()) => return Ok(()),
            // Go on, because the attempt to open the disk gives a more precise error.
            Held::Unknown => return Ok(()),
            Held::Disk(id) => {
                format!("it holds disk {id}, which is not in the layout: restart the node")
            }
            Held::NewDisk { .. } => {
                "it is marked as a new disk: restart the node to use it".to_owned()
            }
            Held::Nothing => format!(
                "it is empty or missing: mount its file system. If the disk was replaced, create an empty file {}/{NEW_DISK} \
                 and start the node again",
                slot.folder.display()
            ),
        };
        Err(in_folder(&slot.folder, why))
    }

    /// Opens the folder for the disk's index under `--index-dir`. Returns `None` if the index is kept on the disk itself.
    ///
    /// Fails if the index was moved to that folder, but the folder is missing. Rebuilding an index may take days, so an operator
    /// must first declare the index lost.
    fn index_folder(
        &self,
        slot: &Slot,
        id: DiskId,
        is_moved: bool,
    ) -> Result<Option<Arc<dyn Disk>>, NodeStartError> {
        let Some(parent) = &self.config.index_dir else {
            if is_moved {
                return Err(NodeStartError::IndexAway(format!(
                    "the index of disk {id} has moved: give --index-dir at every start, or bring the index back with `ringfort node \
                     rebuild-index`"
                )));
            }
            return Ok(None);
        };

        let folder = parent.join(id.to_string());
        let opened = slot.watchdog.watch(IoKind::Other, || {
            if is_moved && !folder.is_dir() && !says_new(parent) {
                return Err(format!(
                    "it is missing: mount its file system. If that device was replaced, create an empty file {}/{NEW_DISK}, \
                     and the index is rebuilt. No object is lost",
                    parent.display()
                ));
            }
            let opened = (self.open)(&folder).map_err(|error| error.to_string())?;
            self.claim_index(&folder, &slot.folder, id).map(|()| opened)
        });

        let away = |why| format!("cannot use the index folder {}: {why}", folder.display());
        opened
            .map(Some)
            .map_err(away)
            .map_err(NodeStartError::IndexAway)
    }

    /// Marks the folder `index` as belonging to the disk at the path `disk`.
    ///
    /// Fails if the current owner is a disk with the same id at another path. One disk is then a clone of the other, and must not
    /// overwrite the other's index.
    fn claim_index(&self, index: &Path, disk: &Path, id: DiskId) -> Result<(), String> {
        let note = index.join("owner");
        let own = disk.as_os_str().as_encoded_bytes();
        let noted = file::read(&note)
            .map_err(|error| format!("{error}. If that file is damaged, run `rm {note:?}`"))?;
        let owner = PathBuf::from(&*String::from_utf8_lossy(&noted.unwrap_or_default()));
        if owner == disk || !index.is_dir() {
            return Ok(());
        }
        if !self.config.disks.contains(&owner) && look_into(&owner) == Held::Disk(id) {
            return Err(format!(
                "it belongs to the disk in {owner:?}: give this copy its own --index-dir, or delete {note:?} if it replaces that disk"
            ));
        }
        file::write_durably(&note, own, Secrecy::Plain).map_err(|error| error.to_string())
    }

    /// Records a start in the disk's folder. A store's sole disk resumes its last start instead if it has no room for that, or for
    /// the layout that would confirm it.
    fn note_start(&self, folder: &Path, engine: &Engine, boot: BootId) -> Result<Start, FileError> {
        let last = match self.layouts.borrow().as_ref().map(|it| &it.disks[..]) {
            Some([only]) if only.id == engine.disk_id() => only.boot,
            _ => None,
        };
        let resume = || last.map_or(Ok(None), |last| Start::resume(folder, boot, last));
        if engine.delete_room() == DeleteRoom::Spent
            && let Some(start) = resume()?
        {
            return Ok(start);
        }
        match Start::note(folder, boot) {
            Err(error) if error.lacks_space() => resume()?.ok_or(error),
            noted => noted,
        }
    }

    /// Returns `None` if the disk must stay closed until the store is raised. Nothing is written to it then.
    fn open(&self, slot: &Slot) -> Result<Option<DiskReplica>, NodeStartError> {
        let folder = &slot.folder;
        let config = &self.config;
        let name = folder.display().to_string();
        let may_create = !config.awaited.contains(folder) && !slot.is_settled();
        if !may_create {
            self.check_returned(slot)?;
        }

        let disk = slot.watchdog.watch(IoKind::Other, || (self.open)(folder));
        let disk = disk.map_err(|error| in_folder(folder, error))?;
        let hardware = slot.watchdog.watch(IoKind::Other, || disk.hardware());
        *slot.hardware.lock() = hardware.map(|it| (it.machine, Vec::from_iter(it.devices)));

        let fail = |error| NodeStartError::Disk {
            folder: name.clone(),
            error,
        };
        let other_cluster = |found| NodeStartError::OtherCluster {
            folder: name.clone(),
            found,
            wanted: config.cluster,
        };

        let total_bytes = disk
            .total_bytes()
            .map_err(|error| in_folder(folder, error))?;
        let mut options = config.engine.clone().fitted_to(total_bytes);
        let boot = BootId(self.environment.random_id());
        options.boot = boot.0;
        let applied = slot
            .watchdog
            .watch(IoKind::Read, || disk_layout::read(folder));
        // If the disk's own copy is missing or damaged, the node's layout is at least as new.
        let applied = applied.unwrap_or_default().map(Arc::new);
        let layout = applied.or_else(|| self.layouts.borrow().clone());
        options.layout = layout.as_deref().map(Into::into).unwrap_or_default();

        let exists = Engine::exists(disk.as_ref()).map_err(fail)?;
        let ids = match exists {
            true => Engine::ids_of(disk.as_ref()).map_err(fail)?,
            false => None,
        };
        if let Some((id, cluster)) = ids {
            // An earlier attempt may have set these values already.
            let _ = slot.id.set(id);
            let _ = slot.is_restored.set(is_pending(folder).unwrap_or(false));
            if cluster != config.cluster {
                return Err(other_cluster(cluster));
            }
        }
        if needs_raise(self.layouts.borrow().as_deref()) && slot.is_restored.get() != Some(&true) {
            return Ok(None);
        }

        let (engine, report) = if exists {
            if let Some((id, _)) = ids {
                let is_moved = Engine::is_index_moved(disk.as_ref()).map_err(fail)?;
                options.index_folder = self.index_folder(slot, id, is_moved)?;
            }
            // The engine warns of missing and damaged files, but does not know their folder.
            let _span = tracing::error_span!("open", folder = %name).entered();
            Engine::open_watched(disk, &slot.watchdog, &options, None).map_err(fail)?
        } else if !may_create {
            return Err(in_folder(folder, "it holds no disk"));
        } else {
            let id = DiskId(self.environment.random_id());
            options.index_folder = self.index_folder(slot, id, false)?;
            let engine = Engine::create(disk, id, config.cluster, options).map_err(fail)?;
            (engine, RecoveryReport::default())
        };

        // Write this start's id to the folder last. A successful open shows that no other process is using the folder.
        let start = slot
            .watchdog
            .watch(IoKind::Other, || self.note_start(folder, &engine, boot));
        let start = start.map_err(|error| in_folder(folder, error))?;

        let disk = DiskReplica::new(
            engine,
            report,
            self.environment.clone(),
            config.max_clock_skew_ms,
            start,
        )
        .map_err(fail)?;
        (self.on_open)(&disk);
        Ok(Some(disk))
    }
}
