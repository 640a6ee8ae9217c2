//! A *pin* lets a backup tool copy a disk's files while the disk is in use. Pinning starts a new segment, lists all earlier
//! segments in a file, and pauses compaction.
//!
//! The listed segments then neither change nor vanish, and together they hold the disk's state at the moment of the pin.
//!
//! When a pin ends, its file is overwritten rather than deleted. Otherwise a backup tool that never deletes files, such as rsync
//! without `--delete`, would keep the old file, and a later backup would appear to be pinned.
//!
//! A disk that starts with a held pin may be a snapshot that has booted before its restore. So that pin no longer expires. A pin
//! that expires or breaks keeps its list, because a restore can use it for as long as the segments exist.

use crate::Engine;
use crate::disk::Disk;
use crate::inventory::{RecordedStart, read_file};
use crate::recovery::io_failure;
use crate::restore::RECORDED_HOLES_NAME;
use crate::restore::lost_rows::LOST_ROWS_NAME;
use crate::store::Store;
use crate::types::EngineError;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::ClusterId;
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_types::extensions::encode;
use ringfort_wire::locks::{Mutex, MutexGuard};
use ringfort_wire::message::{PinState, PinStatus};
use std::io::{self, IoSlice};
use std::sync::atomic::{AtomicBool, Ordering};

const PIN_NAME: &str = "pin";
const COPY_NAME: &str = "pin.copy";
const MAGIC: &[u8] = b"RFPIN001";

/// The contents of the file `pin`, which lists the segments that are kept unchanged for a backup.
#[derive(Clone, Debug)]
pub(crate) struct PinFile {
    pub(crate) status: PinStatus,
    pub(crate) horizon: Timestamp,
    /// The numbers of the pinned segments, in ascending order.
    pub(crate) segments: Vec<u64>,
    pub(crate) layout: Option<Layout>,
}

#[cfg(test)]
ringfort_pins::pin!("file-pin", types: [(PinStatus, Timestamp, Vec<u64>, Option<Layout>)]);

/// What a disk's other files say about its log. A pin that contradicts them is left over from an earlier copy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogFacts {
    pub(crate) cluster: ClusterId,
    pub(crate) start: Option<RecordedStart>,
    /// The log's last segment, if strays lie beyond it.
    pub(crate) end: Option<u64>,
}

impl PinFile {
    /// Whether a disk with these files has a pin, even a damaged one.
    pub(crate) fn is_among(names: &[String]) -> bool {
        names.iter().any(|it| it == PIN_NAME || it == COPY_NAME)
    }

    /// Reads the disk's pin. Returns `None` if both of its files are missing or damaged.
    pub(crate) fn read(disk: &dyn Disk) -> io::Result<Option<Self>> {
        for name in [PIN_NAME, COPY_NAME] {
            if let Some(pin) = read_file(disk, name)?.and_then(|it| Self::decode(&it)) {
                return Ok(Some(pin));
            }
        }
        Ok(None)
    }

    /// Whether the pin is another store's, or the log has ended before it, or the disk has since started without it.
    pub(crate) fn is_stale(&self, log: LogFacts) -> bool {
        // The pin itself has begun the segment after its last one.
        let begun = self.segments.last().map(|last| last + 1);
        let is_without = |it: &RecordedStart| it.pin_at_ms != Some(self.status.at_ms);
        let restarted = log.start.filter(is_without).map(|it| it.segment);
        (self.layout.as_ref()).is_some_and(|it| it.cluster != log.cluster)
            || log.end.is_some_and(|end| Some(end) < begun)
            || begun.is_some_and(|begun| restarted > Some(begun))
    }

    /// Returns the segments of the disk's pin, if that is held.
    pub(crate) fn held_segments(disk: &dyn Disk, log: LogFacts) -> io::Result<Vec<u64>> {
        let is_held = |it: &Self| it.status.state == PinState::Held && !it.is_stale(log);
        let held = Self::read(disk)?.filter(is_held);
        Ok(held.map(|it| it.segments).unwrap_or_default())
    }

    /// A pin that no restore can return to.
    fn ended(status: PinStatus) -> Self {
        Self {
            status,
            horizon: Timestamp::ZERO,
            segments: Vec::new(),
            layout: None,
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (crc, body) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
        let body = (*crc == crc32c::crc32c(body).to_le_bytes()).then_some(body)?;
        let (status, horizon, segments, layout) = postcard::from_bytes(body).ok()?;
        Some(Self {
            status,
            horizon,
            segments,
            layout,
        })
    }

    pub(crate) fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        let body = encode(&(self.status, self.horizon, &self.segments, &self.layout));
        let crc = crc32c::crc32c(&body).to_le_bytes();
        let bytes = [MAGIC, &crc, &body].concat();
        // The copy changes first, so that it never holds a pin that has ended.
        replace_file(disk, COPY_NAME, &bytes)?;
        replace_file(disk, PIN_NAME, &bytes)
    }

    /// Ends whatever pin the disk has, and forgets its time.
    pub(crate) fn dismiss(disk: &dyn Disk) -> io::Result<()> {
        let ended = Self::ended(PinStatus {
            at_ms: 0,
            until_ms: 0,
            disks: 0,
            state: PinState::Dismissed,
        });
        ended.write(disk).or_else(|_| Self::remove(disk))
    }

    fn remove(disk: &dyn Disk) -> io::Result<()> {
        remove_if_there(disk, COPY_NAME)?;
        remove_if_there(disk, PIN_NAME).and_then(|()| disk.sync_directory())
    }
}

/// Replaces a small file, atomically and durably.
pub(crate) fn replace_file(disk: &dyn Disk, name: &str, bytes: &[u8]) -> io::Result<()> {
    let next = format!("{name}-next");
    remove_if_there(disk, &next)?;
    let file = disk.create(&next, 0)?;
    file.write_all_at(0, &[IoSlice::new(bytes)])?;
    file.sync()?;
    disk.rename(&next, name)?;
    disk.sync_directory()
}

pub(crate) fn remove_if_there(disk: &dyn Disk, name: &str) -> io::Result<()> {
    match disk.remove(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// The status of an open disk's most recent backup pin, which may have ended.
#[derive(Debug)]
pub(crate) struct PinSlot {
    /// Locked while the pin changes and while compaction unlinks a segment, so that the two never overlap.
    changing: Mutex<()>,
    status: Mutex<Option<PinStatus>>,
    /// The time of the pin that the disk started with, if that was held or broken.
    booted_with_ms: Option<u64>,
    /// Whether the disk has had room for uploads since it was pinned or opened.
    has_had_room: AtomicBool,
}

impl PinSlot {
    pub(crate) fn load(
        disk: &dyn Disk,
        names: &[String],
        log: LogFacts,
    ) -> Result<Self, EngineError> {
        let has_file = PinFile::is_among(names);
        let pin = has_file.then(|| PinFile::read(disk)).transpose();
        let pin = pin.map_err(io_failure("read a pin"))?;
        let status = pin
            .flatten()
            .filter(|it| !it.is_stale(log))
            .map(|it| it.status);
        // If the disk was just restored from a backup, end the backup's pin. Otherwise an operator could restore to that
        // pin a second time, which would undo all writes made from now on.
        let status = status.filter(|it| it.state != PinState::Restored);
        // Without the record of a restore's holes, any pin would pass for whole.
        let has_holes = names.iter().any(|it| it == RECORDED_HOLES_NAME);
        let status = status.filter(|_| !has_holes);
        if has_file && status.is_none() {
            PinFile::dismiss(disk).map_err(io_failure("end a pin"))?;
        }
        let is_of_restore =
            |it: &&String| [LOST_ROWS_NAME, RECORDED_HOLES_NAME].contains(&it.as_str());
        for name in names.iter().filter(is_of_restore) {
            let removed = remove_if_there(disk, name);
            removed.map_err(io_failure("remove the record of a restore's holes"))?;
        }
        Ok(Self {
            booted_with_ms: status.filter(awaits_unpin).map(|it| it.at_ms),
            has_had_room: AtomicBool::new(false),
            changing: Mutex::new(()),
            status: Mutex::new(status),
        })
    }

    pub(crate) fn at_ms(&self) -> Option<u64> {
        self.status.lock().map(|it| it.at_ms)
    }

    pub(crate) fn held(&self) -> Option<PinStatus> {
        self.status.lock().filter(|it| it.state == PinState::Held)
    }

    /// Returns a guard that stops backups from pinning the segments. Compaction holds the guard while it deletes a segment.
    ///
    /// Fails if the segments are already pinned. That happens when a backup begins in the middle of a compaction step.
    pub(crate) fn exclude(&self) -> Result<MutexGuard<'_, ()>, EngineError> {
        let changing = self.changing.lock();
        match self.held() {
            None => Ok(changing),
            Some(_) => Err(io_failure("unlink a segment")(io::Error::other(
                "it is pinned",
            ))),
        }
    }
}

/// Whether a pin that a disk has started with still waits for the operator. It cannot expire, but a lack of space breaks it.
fn awaits_unpin(pin: &PinStatus) -> bool {
    matches!(pin.state, PinState::Held | PinState::Broken)
}

impl Store {
    /// Ends the backup pin, so that compaction can resume. `next` receives the pin's status and returns its final state, or
    /// `None` to leave the pin unchanged. Returns the previous status.
    fn end_pin(
        &self,
        next: impl Fn(PinStatus) -> Option<PinState>,
    ) -> Result<Option<PinStatus>, EngineError> {
        let _changing = self.pin.changing.lock();
        let was = *self.pin.status.lock();
        if let Some(mut status) = was
            && let Some(state) = next(status)
        {
            status.state = state;
            let mut ended = PinFile::ended(status);
            if matches!(state, PinState::Expired | PinState::Broken)
                && let Some(held) = PinFile::read(&*self.disk).map_err(io_failure("read a pin"))?
            {
                ended = PinFile { status, ..held };
            }

            // A full disk may have no room for the new file. Delete the old one then, so that compaction can resume.
            let written = ended
                .write(&*self.disk)
                .or_else(|_| PinFile::remove(&*self.disk));
            written.map_err(io_failure("end a pin"))?;
            *self.pin.status.lock() = Some(status);
            tracing::info!(disk = %self.disk_id, ?state, "a backup's pin has ended");
        }
        Ok(was)
    }
}

impl Engine {
    /// Pins the segments that hold all writes acknowledged so far, which keeps them unchanged while a backup copies them. Returns
    /// the new pin's status. If the disk is already pinned, returns the status of the existing pin instead.
    ///
    /// # Errors
    /// `Full`, `WritesClosed`, `Io`.
    pub async fn pin(
        &self,
        at_ms: u64,
        until_ms: u64,
        layout: Option<Layout>,
    ) -> Result<PinStatus, EngineError> {
        if self.free_bytes() < self.inner.store.left_for_deletes() {
            return Err(EngineError::Full);
        }
        self.on_a_thread(move |inner| {
            let store = &inner.store;
            let _changing = store.pin.changing.lock();
            if let Some(held) = store.pin.held() {
                return Ok(held);
            }

            // Close the active segment, so that every acknowledged write is in a file that no longer changes.
            let mut closed = inner.end_segment().done;
            while inner.step() {}
            let closed = match store.options.is_driven_by_caller {
                true => closed.try_recv().ok(),
                false => closed.blocking_recv().ok(),
            };
            closed.ok_or_else(crate::stopped)??;

            // Pin every segment except the new active one. A copy is not whole while it lacks the removals of a missing segment.
            let mut segments: Vec<u64> = store.state.read().segments.keys().copied().collect();
            segments.pop();
            segments.extend(&store.state.read().lost_removals);
            segments.sort_unstable();
            // Record in the anchor file that the pinned segments are fully synced. If the node restarts during the backup,
            // recovery rewrites every end marker that is not known to be synced. That would change a file while the backup reads
            // it.
            store.anchor_past(segments.last().copied().unwrap_or(0))?;

            let disks = layout.iter().flat_map(|it| &it.disks);
            let status = PinStatus {
                disks: disks.filter(|it| it.standing != DiskStanding::Out).count() as u64,
                at_ms,
                until_ms,
                state: PinState::Held,
            };
            let horizon = store.anchor.lock().facts.horizon;
            let pin = PinFile {
                status,
                horizon,
                segments,
                layout,
            };
            pin.write(&*store.disk).map_err(io_failure("write a pin"))?;
            let has_room = store.unclaimed_bytes() >= store.options.reserve_bytes;
            store.pin.has_had_room.store(has_room, Ordering::Relaxed);
            *store.pin.status.lock() = Some(status);
            Ok(status)
        })
        .await
    }

    /// Returns the pin that the disk has started with, until the operator ends it. Such a disk may be a backup that has booted.
    pub fn booted_pin(&self) -> Option<PinStatus> {
        let slot = &self.inner.store.pin;
        let status = *slot.status.lock();
        status.filter(|it| awaits_unpin(it) && Some(it.at_ms) == slot.booted_with_ms)
    }

    /// Ends the pin that the disk has started with, because the rest of its cluster has gone on without that pin.
    ///
    /// # Errors
    /// `Io`.
    pub async fn dismiss_pin(&self, at_ms: u64) -> Result<(), EngineError> {
        let next = move |pin: PinStatus| (pin.at_ms == at_ms).then_some(PinState::Dismissed);
        self.on_a_thread(move |inner| inner.store.end_pin(next).map(drop))
            .await
    }

    /// Ends the backup pin (which pauses compaction) if it has expired or the disk has become full. Returns the status of the most
    /// recent pin, even if it has ended.
    ///
    /// A disk that was full already loses no upload to its pin. It keeps the pin until deletes need the room.
    ///
    /// # Errors
    /// `Io`.
    pub async fn check_pin(&self, now_ms: u64) -> Result<Option<PinStatus>, EngineError> {
        let store = &self.inner.store;
        let had_room = store
            .pin
            .has_had_room
            .fetch_or(!self.is_full(), Ordering::Relaxed);
        let is_full = (had_room && self.is_full()) || self.free_bytes() < store.left_for_deletes();
        let may_expire = self.booted_pin().is_none();
        let next = move |pin: PinStatus| match pin.state {
            PinState::Held if now_ms >= pin.until_ms && may_expire => Some(PinState::Expired),
            PinState::Held if is_full => Some(PinState::Broken),
            _ => None,
        };
        if self.inner.store.pin.held().and_then(next).is_some() {
            self.on_a_thread(move |inner| inner.store.end_pin(next))
                .await?;
        }
        Ok(*self.inner.store.pin.status.lock())
    }

    /// Ends the backup pin, so that compaction can resume. Returns its previous status, which tells the caller whether the pin
    /// held throughout the backup.
    ///
    /// # Errors
    /// `Io`.
    pub async fn unpin(&self, now_ms: u64) -> Result<Option<PinStatus>, EngineError> {
        self.check_pin(now_ms).await?;
        let next = |pin: PinStatus| match pin.state {
            PinState::Held => Some(PinState::Released),
            PinState::Expired | PinState::Broken => Some(PinState::Dismissed),
            _ => None,
        };
        self.on_a_thread(move |inner| inner.store.end_pin(next))
            .await
    }
}
