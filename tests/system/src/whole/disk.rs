//! Disks: the engine's own simulated one with its operations in the trace, and the driver that gives an engine its turns.
//!
//! Faults, each of which an engine must survive as `storage-node/engine/src/disk/simulated.rs` states: power loss between and
//! within operations, slow, hung and failing syncs, no room, rot.

use super::fault::Fault;
use super::network::Life;
use super::settings::DISK_BYTES;
use super::tally;
use super::trace::Trace;
use crate::random::Random;
use parking_lot::Mutex;
use ringfort_engine::Engine;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::disk::watchdog::IoKind;
use ringfort_engine::disk::{Disk, DiskFile};
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// A machine's disk. Clones are the same disk.
#[derive(Clone, Debug)]
pub struct MachineDisk {
    /// What it holds, and how it fails.
    pub platter: SimulatedDisk,
    /// A sync takes up to so long, in milliseconds.
    sync_max_ms: Arc<AtomicU64>,
    is_hung: watch::Sender<bool>,
    hung_calls: watch::Sender<Option<IoKind>>,
    is_unplugged: Arc<AtomicBool>,
    is_dead: Arc<AtomicBool>,
    is_cluttered: Arc<AtomicBool>,
    has_page_cache: Arc<AtomicBool>,
    /// A lie that the checkers must see: syncs do nothing, and say that they did.
    lies: Arc<AtomicBool>,
}

impl MachineDisk {
    /// An empty one, as quick as a good disk is.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            platter: SimulatedDisk::new(seed),
            sync_max_ms: Arc::new(AtomicU64::new(QUICK_MS)),
            is_hung: watch::Sender::new(false),
            hung_calls: watch::Sender::new(None),
            is_unplugged: Arc::default(),
            is_dead: Arc::default(),
            is_cluttered: Arc::default(),
            has_page_cache: Arc::default(),
            lies: Arc::default(),
        }
    }

    /// The disk as the engine of one process gets it.
    #[must_use]
    pub fn opened(&self, number: u8, trace: Trace, life: Life) -> Arc<dyn Disk> {
        Arc::new(Watched {
            disk: self.clone(),
            number,
            trace,
            life,
        })
    }

    /// Syncs take up to so long from now on, and reads pay for their seeks; `None`: as on a good disk.
    pub fn set_sync_max_ms(&self, most_ms: Option<u64>) {
        let seek_time = most_ms.map_or(Duration::ZERO, |_| SEEK_TIME);
        self.platter.set_seek_time(seek_time);
        let most_ms = most_ms.unwrap_or(QUICK_MS);
        self.sync_max_ms.store(most_ms, Ordering::Relaxed);
    }

    /// From now on, most of the log can be read without waiting.
    pub fn add_page_cache(&self) {
        self.has_page_cache.store(true, Ordering::Relaxed);
    }

    /// Makes its commits wait, and nothing else.
    pub fn set_hung(&self, is_hung: bool) {
        self.is_hung.send_replace(is_hung);
    }

    /// Makes all writes wait, as on a frozen file system, and with [`IoKind::Read`] all reads too. `None` ends that.
    pub fn hang(&self, calls: Option<IoKind>) {
        self.set_hung(calls.is_some());
        self.hung_calls.send_replace(calls);
    }

    pub(super) fn leave_free(&self, bytes: u64) {
        self.platter
            .set_capacity(Some(self.platter.used_bytes() + bytes));
    }

    /// The same for an engine, to which the bytes of its reserve file are free too.
    pub(super) fn leave_room(&self, bytes: u64) {
        let held = self.platter.open(RESERVE_FILE).and_then(|it| it.len());
        self.leave_free(bytes.saturating_sub(held.unwrap_or(0)));
    }

    pub(super) fn empty_reserve_file(&self) -> io::Result<()> {
        let file = self.platter.open(RESERVE_FILE)?;
        file.set_len(0)?;
        file.sync()
    }

    /// A power cut can undo a truncation. That cannot overfill a real disk, which reuses the blocks only once it is durable.
    pub(super) fn cut_power(&self) {
        let free_bytes = self.platter.free_bytes().unwrap_or(0);
        self.platter.crash();
        if self
            .platter
            .total_bytes()
            .is_ok_and(|it| it < self.platter.used_bytes())
        {
            self.leave_free(free_bytes);
        }
    }

    /// Another program's files leave only so many bytes free.
    pub(super) fn clutter(&self, free_bytes: u64) {
        self.is_cluttered.store(true, Ordering::Relaxed);
        self.leave_free(free_bytes);
    }

    /// Deletes those files, and returns whether there were any.
    pub(super) fn clear_clutter(&self) -> bool {
        let was_cluttered = self.is_cluttered.swap(false, Ordering::Relaxed);
        if was_cluttered {
            self.platter.set_capacity(Some(DISK_BYTES));
        }
        was_cluttered
    }

    /// Makes every call fail.
    pub(super) fn unplug(&self) {
        self.is_unplugged.store(true, Ordering::Relaxed);
    }

    /// Ends that, and any hang.
    pub(super) fn plug_in(&self) {
        self.is_unplugged.store(false, Ordering::Relaxed);
        self.hang(None);
    }

    /// Makes every call fail for good.
    pub(super) fn destroy(&self) {
        self.is_dead.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_dead(&self) -> bool {
        self.is_dead.load(Ordering::Relaxed)
    }

    /// Whether it answers calls.
    pub(super) fn works(&self) -> bool {
        self.is_connected() && !*self.is_hung.borrow()
    }

    /// Whether it is neither dead nor unplugged.
    pub(super) fn is_connected(&self) -> bool {
        self.connected().is_ok()
    }

    fn connected(&self) -> io::Result<&SimulatedDisk> {
        const EIO: i32 = 5;
        match self.is_dead() || self.is_unplugged.load(Ordering::Relaxed) {
            true => Err(io::Error::from_raw_os_error(EIO)),
            false => Ok(&self.platter),
        }
    }

    /// Syncs lie from now on.
    pub fn lie(&self) {
        self.lies.store(true, Ordering::Relaxed);
    }

    pub(super) fn lies(&self) -> bool {
        self.lies.load(Ordering::Relaxed)
    }
}

const RESERVE_FILE: &str = "reserve";
const QUICK_MS: u64 = 3;
const SEEK_TIME: Duration = Duration::from_millis(8);

/// Gives an engine its turns for as long as its process lives.
pub async fn drive(engine: Engine, disk: MachineDisk, life: Life, random: Arc<Mutex<Random>>) {
    const QUIET_AFTER: Duration = Duration::from_millis(50);
    let mut is_hung = disk.is_hung.subscribe();
    loop {
        if timeout(QUIET_AFTER, engine.has_work()).await.is_err() {
            drop(
                is_hung
                    .wait_for(|_| disk.hung_calls.borrow().is_none())
                    .await,
            );
            engine.quiet();
            engine.has_work().await;
        }
        let most_ms = disk.sync_max_ms.load(Ordering::Relaxed);
        let sync_ms = random.lock().between(0, most_ms);
        sleep(Duration::from_millis(sync_ms)).await;
        drop(is_hung.wait_for(|is_hung| !is_hung).await);
        if life.is_over() {
            return;
        }
        engine.step();
        // The power went in the middle of it: nobody hears what came of it.
        if disk.platter.is_down() {
            life.end();
            return;
        }
    }
}

/// Holds up an engine's calls whenever its disk hangs. A call cannot really block, because a run has only one thread.
pub(super) async fn hold_up(engine: Engine, disk: MachineDisk) {
    let mut hung_calls = disk.hung_calls.subscribe();
    loop {
        let calls = *hung_calls.borrow_and_update();
        let hang = async {
            if let Some(kind) = calls {
                engine.hang(kind).await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            _ = hung_calls.changed() => {}
            () = hang => {}
        }
    }
}

/// A disk whose operations are in the trace.
#[derive(Clone)]
struct Watched {
    disk: MachineDisk,
    number: u8,
    trace: Trace,
    life: Life,
}

impl std::fmt::Debug for Watched {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Watched({})", self.number)
    }
}

impl Watched {
    fn note(&self, what: &str, name: &str, place: [u64; 2]) {
        let [at, len] = place;
        let of: [&[u8]; 4] = [
            &[self.number],
            name.as_bytes(),
            &at.to_be_bytes(),
            &len.to_be_bytes(),
        ];
        let tell = || format!("disk {} {name} {at}+{len}", self.number);
        self.trace.note(what, &of, tell);
    }

    /// Tasks of a dead process may still run. Its open files fail by themselves, but it must not delete those of its successor.
    fn folder(&self) -> io::Result<&SimulatedDisk> {
        match self.life.is_over() {
            true => Err(io::Error::other("the process is dead")),
            false => self.disk.connected(),
        }
    }

    fn file(&self, name: &str, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(WatchedFile {
            disk: self.clone(),
            name: name.to_owned(),
            file,
        })
    }
}

impl Disk for Watched {
    fn create(&self, name: &str, len_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.note("create", name, [0, len_bytes]);
        let file = self.folder()?.create(name, len_bytes)?;
        Ok(self.file(name, file))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.folder()?.open(name)?;
        Ok(self.file(name, file))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.folder()?.list()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.note("remove", name, [0; 2]);
        self.folder()?.remove(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.note("rename", from, [0; 2]);
        self.folder()?.rename(from, to)
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.note("sync folder", "", [0; 2]);
        if self.disk.lies() {
            return Ok(());
        }
        self.folder()?.sync_directory()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.disk.platter.free_bytes()
    }

    fn total_bytes(&self) -> io::Result<u64> {
        self.disk.platter.total_bytes()
    }

    fn is_rotational(&self) -> bool {
        self.disk.platter.is_rotational()
    }

    fn simulated_time(&self) -> Duration {
        self.disk.platter.simulated_time()
    }
}

#[derive(Debug)]
struct WatchedFile {
    disk: Watched,
    name: String,
    file: Arc<dyn DiskFile>,
}

impl WatchedFile {
    fn connected(&self) -> io::Result<&dyn DiskFile> {
        self.disk.disk.connected()?;
        Ok(&*self.file)
    }
}

impl DiskFile for WatchedFile {
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.connected()?.read_exact_at(offset, into)
    }

    fn read_uncached_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.connected()?.read_uncached_at(offset, into)
    }

    fn read_cached_at(&self, offset: u64, into: &mut [u8]) -> bool {
        // Downloads must also meet a miss between two hits.
        let is_evicted = crate::random::mix(offset).is_multiple_of(8);
        self.disk.disk.has_page_cache.load(Ordering::Relaxed)
            && self.name.starts_with("segment")
            && !is_evicted
            && self.read_exact_at(offset, into).is_ok()
    }

    fn prefetch(&self, offset: u64, len: u64) {
        self.file.prefetch(offset, len);
    }

    fn write_all_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        let len = u64::try_from(len).unwrap_or(u64::MAX);
        self.disk.note("write", &self.name, [offset, len]);
        self.connected()?
            .write_all_at(offset, parts)
            .inspect_err(|error| {
                if self.name.starts_with("index") && error.kind() == io::ErrorKind::StorageFull {
                    tally::note_hit(Fault::FailedCheckpoint);
                }
            })
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.note("sync", &self.name, [0; 2]);
        if self.disk.disk.lies() {
            return Ok(());
        }
        self.connected()?.sync()
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.disk.note("cut", &self.name, [0, len_bytes]);
        self.connected()?.set_len(len_bytes)
    }
}
