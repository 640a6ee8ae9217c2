//! The disks of a node. They are opened in parallel, and each serves as soon as it is open.
//!
//! Opening may take hours if an index is rebuilt, or forever if a disk hangs. Only a node that is not in a layout yet waits for
//! all of them, because it is about to announce its disks. Caller-driven disks are opened one at a time, on the caller's thread.

use super::{NodeConfig, NodeStartError, OpenDisk};
use crate::engine::{Engine, RecoveryReport};
use crate::folders::forget_new_disk;
use crate::replica::DiskReplica;
use crate::replica::start::Start;
use ringfort_ring::id::{BootId, DiskId};
use ringfort_ring::layout::Layout;
use ringfort_wire::environment::Environment;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// Called for each opened disk before it becomes visible.
pub(super) type OnOpen = Arc<dyn Fn(&DiskReplica) + Send + Sync>;

/// One folder, and the result of opening it.
#[derive(Default)]
pub(super) struct Slot {
    folder: PathBuf,
    /// Known before opening finishes, if the folder already held a disk.
    id: OnceLock<DiskId>,
    outcome: OnceLock<Result<DiskReplica, NodeStartError>>,
}

impl Slot {
    /// The disk, if it is open.
    pub(super) fn disk(&self) -> Option<&DiskReplica> {
        self.outcome.get().and_then(|outcome| outcome.as_ref().ok())
    }

    /// Why the disk is unavailable, for an operator; `None` if it is open.
    pub(super) fn trouble(&self) -> Option<(DiskId, String)> {
        let folder = self.folder.display();
        let why = match self.outcome.get() {
            Some(Ok(_)) => return None,
            Some(Err(error)) => format!("cannot open {folder}: {error}"),
            None => format!(
                "{folder} is still being opened: its index is being rebuilt, or the disk hangs; the node's log says which"
            ),
        };
        Some((self.id.get().copied().unwrap_or_default(), why))
    }
}

/// All disks, in the configured order.
pub(super) struct Disks {
    slots: Vec<Slot>,
    /// How many folders have been opened or have failed to open.
    settled: watch::Sender<usize>,
}

/// Everything needed to open a disk.
#[derive(Clone)]
struct Opener {
    open: OpenDisk,
    config: Arc<NodeConfig>,
    environment: Environment,
    on_open: OnOpen,
}

impl Disks {
    /// Opens all disks. Blocks until that is done, or until none of the remaining ones has finished for a long time.
    ///
    /// # Errors
    /// If none can be opened, or one belongs to another cluster.
    pub(super) fn open(
        open: OpenDisk,
        config: &NodeConfig,
        environment: &Environment,
        on_open: OnOpen,
        is_member: bool,
    ) -> Result<Arc<Self>, NodeStartError> {
        let slots = config.disks.iter().map(|folder| Slot {
            folder: folder.clone(),
            ..Slot::default()
        });
        let disks = Arc::new(Self {
            slots: slots.collect(),
            settled: watch::Sender::new(0),
        });
        let opener = Opener {
            open,
            config: Arc::new(config.clone()),
            environment: environment.clone(),
            on_open,
        };
        if config.engine.is_driven_by_caller {
            for slot in &disks.slots {
                disks.settle(slot, opener.open(slot));
            }
        } else {
            let patience = is_member.then_some(config.engine.awaited_for);
            disks.open_side_by_side(&opener, patience);
        }
        disks.judge()?;
        Ok(disks)
    }

    fn open_side_by_side(self: &Arc<Self>, opener: &Opener, patience: Option<Duration>) {
        let (told, heard) = mpsc::channel();
        for (at, slot) in self.slots.iter().enumerate() {
            let (disks, opener, told) = (Arc::clone(self), opener.clone(), told.clone());
            let run = move || {
                let slot = &disks.slots[at];
                let opened = catch_unwind(AssertUnwindSafe(|| opener.open(slot)));
                let opened = opened.unwrap_or_else(|_| {
                    let why = "opening it panicked, which is a bug: the node's log says where";
                    Err(in_folder(&slot.folder, why))
                });
                disks.settle(slot, opened);
                // The receiver is gone if the node is already serving.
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
            .filter(|slot| slot.outcome.get().is_none())
        {
            let folder = slot.folder.display();
            tracing::warn!(%folder, "a disk is slow to open; serving without it until it is ready");
        }
    }

    fn settle(&self, slot: &Slot, outcome: Result<DiskReplica, NodeStartError>) {
        match &outcome {
            Ok(disk) => {
                tracing::info!(disk = %disk.id(), folder = %slot.folder.display(), "opened a disk");
            }
            Err(error) => tracing::error!(%error, "cannot open a disk; continuing with the others"),
        }
        // Each folder is opened once.
        drop(slot.outcome.set(outcome));
        self.settled.send_modify(|settled| *settled += 1);
    }

    /// Whether the node may start.
    fn judge(&self) -> Result<(), NodeStartError> {
        let failed = || {
            let outcomes = self.slots.iter().filter_map(|slot| slot.outcome.get());
            outcomes.filter_map(|outcome| outcome.as_ref().err())
        };
        let is_anothers =
            |error: &&NodeStartError| matches!(error, NodeStartError::OtherCluster { .. });
        if let Some(error) = failed().find(is_anothers) {
            return Err(error.clone());
        }
        match failed().next() {
            Some(error) if failed().count() == self.slots.len() => Err(error.clone()),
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

    /// Waits for a folder's disk to open; `None` if it cannot be opened.
    pub(super) async fn when_open(&self, slot: &'_ Slot) -> Option<DiskReplica> {
        let mut settled = self.settled.subscribe();
        // The sender lives as long as this value.
        let _ = settled.wait_for(|_| slot.outcome.get().is_some()).await;
        slot.disk().cloned()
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

    /// Resolves once every folder has been opened or has failed to open.
    pub(super) async fn when_settled(&self) {
        let mut settled = self.settled.subscribe();
        // As above.
        let _ = settled
            .wait_for(|settled| *settled == self.slots.len())
            .await;
    }
}

fn in_folder(folder: &Path, why: impl std::fmt::Display) -> NodeStartError {
    NodeStartError::Folder {
        folder: folder.display().to_string(),
        message: why.to_string(),
    }
}

impl Opener {
    fn open(&self, slot: &Slot) -> Result<DiskReplica, NodeStartError> {
        let (folder, config) = (&slot.folder, &self.config);
        let name = folder.display().to_string();
        let disk = (self.open)(folder).map_err(|error| in_folder(folder, error))?;
        let fail = |error| NodeStartError::Disk {
            folder: name.clone(),
            error,
        };
        let other_cluster = |found| NodeStartError::OtherCluster {
            folder: name.clone(),
            found,
            wanted: config.cluster,
        };
        let options = config.engine.clone();
        let (engine, report) = if Engine::exists(disk.as_ref()).map_err(fail)? {
            if let Some((id, cluster)) = Engine::ids_of(disk.as_ref()).map_err(fail)? {
                // Each folder is opened once.
                let _ = slot.id.set(id);
                if cluster != config.cluster {
                    return Err(other_cluster(cluster));
                }
            }
            Engine::open(disk, options).map_err(fail)?
        } else {
            let id = DiskId(self.environment.random_id());
            let engine = Engine::create(disk, id, config.cluster, options).map_err(fail)?;
            (engine, RecoveryReport::default())
        };
        // Done last, so that nothing is written to a folder that another process is using.
        let start = Start::note(folder, BootId(self.environment.random_id()));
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
        Ok(disk)
    }
}
