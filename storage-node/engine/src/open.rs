//! Creating and opening a disk.

use super::anchor::{ANCHOR_NAME, Anchor, AnchorFacts};
use super::index::redb_index::{INDEX_NAME, RENEWED_NAME};
use super::limits::Limits;
use super::reclaim::Compactor;
use super::recovery::{self, RecoveredEngine, io_failure};
use super::segment::file::{HEADER_LEN, SegmentFile, segment_name, segment_number};
use super::segment::scan::{ScanItem, Scanner};
use super::types::{EngineError, EngineOptions, RecoveryReport};
use super::{Engine, Inner};
use crate::disk::Disk;
use crate::disk::sectors::confirming;
use crate::disk::watchdog::Watchdog;
use crate::disk::watched::WatchedDisk;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, DiskId};
use ringfort_wire::locks::Mutex;
use std::io;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The number of a new disk's first segment.
const FIRST: u64 = 1;

/// Whether a file could be left over from a creation that a crash interrupted.
fn is_creation_file(name: &str) -> bool {
    name == ANCHOR_NAME || segment_number(name) == Some(FIRST)
}

fn in_use(name: &str) -> EngineError {
    EngineError::io(
        "create a new disk",
        format!("its folder holds {name}: name an empty folder, or move that away"),
    )
}

impl Engine {
    /// Creates a disk in an empty folder, and opens it. Blocks. Resumes a creation that a crash interrupted.
    ///
    /// # Errors
    /// `Io` if the folder holds anything else, or a system call fails.
    pub fn create(
        disk: Arc<dyn Disk>,
        disk_id: DiskId,
        cluster: ClusterId,
        options: EngineOptions,
    ) -> Result<Self, EngineError> {
        if Self::exists(&*disk)? {
            return Err(in_use("a disk"));
        }

        let cannot = || io_failure("create a new disk");
        let names = disk.list().map_err(cannot())?;
        if let Some(name) = names.iter().find(|name| !is_creation_file(name)) {
            return Err(in_use(name));
        }
        for name in names {
            // These are leftovers of an interrupted creation. `exists` has checked that they hold no data.
            disk.remove(&name).map_err(cannot())?;
        }
        disk.sync_directory().map_err(cannot())?;

        let least = HEADER_LEN;
        let first =
            SegmentFile::create(&*disk, disk_id, cluster, FIRST, 1, 0, least).map_err(cannot())?;
        let facts = AnchorFacts {
            counter: 0,
            disk_id,
            cluster,
            horizon: Timestamp::ZERO,
            synced: first.begin(),
        };
        Anchor::create(&*disk, facts).map_err(cannot())?;

        Self::open(disk, options).map(|(engine, _)| engine)
    }

    /// Whether the folder holds a Ringfort disk, even a damaged one. If so, the caller must open that disk rather than create a
    /// new one. Unrelated files are ignored. Blocks.
    ///
    /// # Errors
    /// `Io` if a system call fails.
    pub fn exists(disk: &dyn Disk) -> Result<bool, EngineError> {
        let cannot = || io_failure("inspect the data folder");
        let names = disk.list().map_err(cannot())?;
        let is_of_a_disk = |name: &String| {
            is_creation_file(name) || segment_number(name).is_some() || name == INDEX_NAME
        };

        if !names.iter().any(is_of_a_disk) {
            return Ok(false);
        }
        if !names.iter().all(|name| is_creation_file(name)) {
            return Ok(true);
        }
        if names.iter().any(|name| name == ANCHOR_NAME)
            && Anchor::open(disk).map_err(cannot())?.is_some()
        {
            return Ok(true);
        }

        if names.iter().any(|name| *name == segment_name(FIRST)) {
            // The anchor file is the last file that a new disk gets. So if it is missing and the first segment is empty, creation
            // was interrupted. If the segment holds data, this is a used disk that has lost its anchor file.
            let file = disk.open(&segment_name(FIRST)).map_err(cannot())?;
            let file = SegmentFile::open(file, DiskId::default(), ClusterId::default(), FIRST)
                .map_err(cannot())?;
            let mut scanner = Scanner::new(&file, 0, false).map_err(cannot())?;
            let first = scanner.next().map_err(cannot())?;
            return Ok(!matches!(first, Some(ScanItem::End { .. })));
        }
        Ok(false)
    }

    /// Returns the id of the disk in a folder, without opening it. Returns `None` if there is no disk or its id is unreadable.
    /// Blocks.
    pub fn id_in(disk: &dyn Disk) -> Option<DiskId> {
        let anchor = Anchor::open(disk).ok().flatten();
        anchor.map(|anchor| anchor.facts.disk_id)
    }

    /// Returns the disk and cluster ids from a folder's anchor file. Returns `None` if that file is missing or corrupt. Blocks.
    ///
    /// # Errors
    /// `Io` if a system call fails.
    pub fn ids_of(disk: &dyn Disk) -> Result<Option<(DiskId, ClusterId)>, EngineError> {
        match Anchor::open(disk) {
            Ok(anchor) => Ok(anchor.map(|it| (it.facts.disk_id, it.facts.cluster))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io_failure("read the anchor")(error)),
        }
    }

    /// Opens a disk, running recovery and replaying the log. Blocks.
    ///
    /// # Errors
    /// `Corrupt` if the disk's identity is lost; `Io` if a system call fails.
    pub fn open(
        disk: Arc<dyn Disk>,
        options: EngineOptions,
    ) -> Result<(Self, RecoveryReport), EngineError> {
        Self::open_watched(disk, &Watchdog::new(options.hung_after), &options, None)
    }

    /// Opens a disk under the caller's watchdog. If the index must be rebuilt, `rebuild` says why.
    pub fn open_watched(
        disk: Arc<dyn Disk>,
        watchdog: &Arc<Watchdog>,
        options: &EngineOptions,
        rebuild: Option<String>,
    ) -> Result<(Self, RecoveryReport), EngineError> {
        let watched = |disk| -> Arc<dyn Disk> {
            // The watchdog is the inner layer, so that it times each attempt to read a bad sector on its own.
            confirming(Arc::new(WatchedDisk {
                disk,
                watchdog: Arc::clone(watchdog),
                bulk_files: &[INDEX_NAME, RENEWED_NAME],
            }))
        };
        let disk = watched(disk);
        let options = &EngineOptions {
            index_folder: options.index_folder.clone().map(watched),
            ..options.clone()
        };

        if rebuild.is_none() && options.index_folder.is_none() && Self::is_index_moved(&*disk)? {
            return Err(EngineError::io(
                "open it",
                "its index has moved: it needs its --index-dir",
            ));
        }

        match recovery::open(&disk, watchdog, options, rebuild) {
            Err(EngineError::Full) => Err(EngineError::io(
                "open it",
                "the disk is full, or its --index-dir if it has one; nothing is lost: free some space and start the node again",
            )),
            opened => Self::start(opened?),
        }
    }

    /// Opens a disk and rebuilds its index from the segments alone. Blocks while it reads the whole disk.
    ///
    /// If the log is damaged, the disk [keeps a trusted index](RecoveryReport::is_index_kept) instead.
    ///
    /// # Errors
    /// As [`Engine::open`].
    pub fn rebuild_index(
        disk: Arc<dyn Disk>,
        options: EngineOptions,
    ) -> Result<(Self, RecoveryReport), EngineError> {
        let why = "a rebuild was requested".to_owned();
        Self::open_watched(
            disk,
            &Watchdog::new(options.hung_after),
            &options,
            Some(why),
        )
    }

    fn start(opened: RecoveredEngine) -> Result<(Self, RecoveryReport), EngineError> {
        let RecoveredEngine {
            store,
            queue,
            checkpointer,
            writer,
            report,
        } = opened;
        let options = store.options.clone();
        // Recovery rewrites the anchor file but never raises the promise horizon in it, so this is still the value from before
        // the restart.
        let horizon_found = store.anchor.lock().facts.horizon;
        let room = usize::try_from(options.queue_bytes).unwrap_or(Semaphore::MAX_PERMITS);
        let reclaimer = Compactor::new(
            Arc::clone(&store),
            Arc::clone(&queue),
            Arc::clone(&checkpointer),
        );
        // Request a checkpoint if replaying the log has already put enough changes in memory.
        checkpointer.note_appended(0);
        store.refill_reserve();

        let inner = Inner {
            queue,
            reclaimer,
            writer: Mutex::new(None),
            threads: Mutex::new(Vec::new()),
            room: Arc::new(Semaphore::new(room)),
            rows_room: Arc::new(Semaphore::new(room)),
            limits: Limits::new(options.reads_at_once),
            horizon_found,
            prefetched_to: Mutex::default(),
            used_at: Mutex::new(tokio::time::Instant::now()),
            checkpointer: Arc::clone(&checkpointer),
            store,
        };

        if options.is_driven_by_caller {
            *inner.writer.lock() = Some(writer);
        } else {
            let spawn = |name: &str, run: Box<dyn FnOnce() + Send>| {
                std::thread::Builder::new()
                    .name(name.to_owned())
                    .spawn(run)
                    .map_err(io_failure("start a thread"))
            };
            let write = spawn("engine-writer", Box::new(move || writer.run()))?;
            inner.threads.lock().push(write);
            let check = spawn("engine-index", Box::new(move || checkpointer.run()))?;
            inner.threads.lock().push(check);
        }

        let engine = Self {
            inner: Arc::new(inner),
        };
        Ok((engine, report))
    }
}
