//! The index, stored in a redb file. This module reopens the file after a failed disk call, and can copy the index to a new file
//! while it is in use.

use super::chunks::ChunkEntry;
use super::place::IndexPlace;
use super::prefetch::WantedEntry;
use super::redb_handle::{DatabaseHandle, failed};
use super::redb_snapshot::RedbSnapshot;
use super::renewal::IndexRewrite;
use super::rows::{RowEntry, RowTable};
use super::{IndexBatch, IndexError};
use crate::disk::open_or_create_durably;
use crate::pin::remove_if_there;
use ringfort_types::id::ChunkId;
use ringfort_wire::locks::{Mutex, MutexGuard, RwLock};
use std::io;
use std::sync::Arc;

pub(crate) const INDEX_NAME: &str = "index.redb";
/// The name of the temporary file into which the index is copied. A complete copy replaces the index file. A copy that a crash
/// has left behind is discarded.
pub(crate) const RENEWED_NAME: &str = "index-renewed";

/// The open index file.
///
/// Lock order: `writing`, `renewal`, `handle`.
#[derive(derive_more::Debug)]
#[debug("RedbIndex {{ .. }}")]
pub struct RedbIndex {
    place: RwLock<IndexPlace>,
    /// The folder and format for the next copy of the index. It does not change while a copy is in progress.
    target: RwLock<IndexPlace>,
    /// The file's name, which is temporary until a rebuild has finished.
    name: Mutex<&'static str>,
    cache_bytes: usize,
    /// Held while writing or opening the file.
    writing: Mutex<()>,
    renewal: Mutex<Option<IndexRewrite>>,
    /// The open database. Is `None` after a failed call, until the file is reopened.
    handle: RwLock<Option<Arc<DatabaseHandle>>>,
}

impl RedbIndex {
    /// Opens the file, or creates an empty one.
    pub(crate) fn open(place: IndexPlace, cache_bytes: usize) -> Result<Self, IndexError> {
        Self::open_as(INDEX_NAME, place, cache_bytes)
    }

    /// Like [`Self::open`], for a file that has another name until [`Self::install`].
    pub(crate) fn open_as(
        name: &'static str,
        place: IndexPlace,
        cache_bytes: usize,
    ) -> Result<Self, IndexError> {
        // Create the file only here, never when reopening: a file that vanishes later must not be taken for an empty index.
        open_or_create_durably(&*place.folder, name).map_err(failed("open its file"))?;
        let index = Self {
            name: Mutex::new(name),
            target: RwLock::new(place.clone()),
            place: RwLock::new(place),
            cache_bytes,
            writing: Mutex::new(()),
            renewal: Mutex::new(None),
            handle: RwLock::new(None),
        };
        index.reopen_if_failed()?;
        Ok(index)
    }

    /// Like [`Self::any_handle`], but never one whose writes stay in memory.
    pub(super) fn handle_to_write(&self) -> Result<Arc<DatabaseHandle>, IndexError> {
        let overlay = self.handle.write().take_if(|it| it.is_overlay());
        if let Some(overlay) = overlay {
            overlay.end();
        }
        self.any_handle()
    }

    /// Opens the file for reading alone. redb writes when it opens a file, which a full copy-on-write file system refuses. The
    /// caller must hold `writing`.
    fn open_overlay(&self) -> Result<(), IndexError> {
        let file = self.place().folder.open(*self.name.lock());
        let file = file.map_err(failed("open its file"))?;
        let handle = DatabaseHandle::open_in_overlay(&file, self.cache_bytes)?;
        *self.handle.write() = Some(Arc::new(handle));
        Ok(())
    }

    /// The handle, reopening the file if necessary. The caller must hold `writing`.
    fn any_handle(&self) -> Result<Arc<DatabaseHandle>, IndexError> {
        if let Some(handle) = &*self.handle.read() {
            return Ok(Arc::clone(handle));
        }
        let place = self.place();
        let name = *self.name.lock();
        let file = place.folder.open(name).map_err(failed("open its file"))?;
        let handle = DatabaseHandle::open(file, self.cache_bytes, place.is_aligned)?;
        let handle = Arc::new(handle);
        *self.handle.write() = Some(Arc::clone(&handle));
        Ok(handle)
    }

    /// Discards a handle after a failed call. The caller must hold `writing`.
    fn give_up(&self, handle: &DatabaseHandle) {
        handle.end();
        *self.handle.write() = None;
    }

    fn handle_to_read(&self) -> Result<Arc<DatabaseHandle>, IndexError> {
        let handle = self.handle.read().clone();
        let closed = || IndexError::Transient("the index must be reopened".to_owned());
        handle.ok_or_else(closed)
    }

    fn begin_renewal(&self) -> Result<IndexRewrite, IndexError> {
        let target = self.target.read().clone();
        remove_if_there(&*target.folder, RENEWED_NAME)
            .map_err(failed("remove an unfinished copy"))?;
        if target.is_moved && !self.place().is_moved {
            remove_if_there(&*target.folder, INDEX_NAME).map_err(failed("remove an old file"))?;
        }
        let handle = self.handle.read().clone();
        let len = handle.map_or(Ok(0), |handle| handle.file_len());
        let free = target.folder.free_bytes().unwrap_or(u64::MAX);
        if free < len.map_err(failed("measure its file"))? {
            return Err(IndexError::Full);
        }
        let file = target.folder.create(RENEWED_NAME, 0).map_err(|error| {
            if crate::disk::is_full(&error) {
                return IndexError::Full;
            }
            failed("make a copy")(error)
        })?;
        IndexRewrite::begin(file, self.cache_bytes, target.is_aligned)
    }

    fn abandon(&self, renewal: &mut Option<IndexRewrite>) {
        if let Some(renewal) = renewal.take() {
            renewal.abandon();
            // Ignore a failure to remove the partly written file. The next attempt to copy the index, or the next start, removes
            // it.
            drop(remove_if_there(&*self.target.read().folder, RENEWED_NAME));
        }
    }

    /// Replaces the index file with `renewed`, a complete copy of it.
    ///
    /// The caller passes in the guards `writing` and `renewal`. While these are held, no checkpoint can be written and no other
    /// copy can begin.
    fn replace_by(
        &self,
        renewed: DatabaseHandle,
        writing: MutexGuard<'_, ()>,
        renewal: MutexGuard<'_, Option<IndexRewrite>>,
    ) -> Result<(), IndexError> {
        let source = self.place();
        let target = self.target.read().clone();
        let put_in_place = || -> io::Result<()> {
            target.folder.rename(RENEWED_NAME, INDEX_NAME)?;
            if target.is_moved != source.is_moved {
                target.folder.sync_directory()?;
                source.folder.remove(INDEX_NAME)?;
            }
            Ok(())
        };
        put_in_place().map_err(failed("put the copy in place"))?;
        *self.place.write() = target;
        // From here on the copy is the index. A crash may leave either file under the name, but their contents are equal.
        let before = self.handle.write().replace(Arc::new(renewed));
        if let Some(before) = &before {
            before.end_writes();
        }
        let synced = source.folder.sync_directory();
        // Release the locks first. Closing the old file frees its blocks, and checkpoints need not wait for that.
        drop(writing);
        drop(renewal);
        drop(before);
        synced.map_err(|error| IndexError::Sync(format!("the folder was not synced: {error}")))
    }

    /// Takes a snapshot for reading. Never waits for a writer.
    pub fn snapshot(&self) -> Result<RedbSnapshot, IndexError> {
        Ok(self.handle_to_read()?.snapshot())
    }

    /// Returns a row, as of the last finished checkpoint or a later one. Never waits for a writer.
    pub fn row(&self, table: RowTable, key: &[u8]) -> Result<Option<RowEntry>, IndexError> {
        let handle = self.handle_to_read()?;
        handle.open_tables().row(table, key)
    }

    /// Like [`Self::row`], for a chunk.
    pub fn chunk(&self, id: ChunkId) -> Result<Option<ChunkEntry>, IndexError> {
        let handle = self.handle_to_read()?;
        handle.open_tables().chunk(id)
    }

    /// Reopens the file after a [transient](IndexError::Transient) error, if necessary.
    pub fn reopen_if_failed(&self) -> Result<(), IndexError> {
        let is_well = |handle: &Arc<DatabaseHandle>| !handle.has_failed();
        if self.handle.read().as_ref().is_some_and(is_well) {
            return Ok(());
        }
        let _writing = self.writing.lock();
        let failed = self.handle.read().clone().filter(|it| !is_well(it));
        if let Some(handle) = failed {
            self.give_up(&handle);
        }
        match self.any_handle() {
            // The overlay may be misled by a write that was cut short, so its failure proves no damage.
            Err(IndexError::Full) => self.open_overlay().map_err(|error| {
                IndexError::Transient(format!("the disk is full: free some space ({error:?})"))
            }),
            opened => opened.map(drop),
        }
    }

    /// Takes a snapshot that reads from the file rather than from the index's cache, so that damage in the file is noticed.
    pub fn reread(&self) -> Result<RedbSnapshot, IndexError> {
        let _writing = self.writing.lock();
        let handle = self.any_handle()?;
        let held = handle.snapshot();
        let reread = Arc::new(handle.reread(self.cache_bytes)?);
        Ok(reread.snapshot().holding(held))
    }

    /// Writes atomically and durably. Blocks; for the checkpoint thread only.
    pub fn write(&self, changes: &IndexBatch<'_>) -> Result<(), IndexError> {
        let _writing = self.writing.lock();
        let handle = self.handle_to_write()?;
        // The index may be in the middle of being copied to a new file. This lock pauses the copying until the checkpoint is in
        // both files.
        //
        // Otherwise the copying could carry an entry's new value into the new file before the checkpoint gets there. The
        // checkpoint would then not find the entry's old value in that file. It needs the old value to know what to remove from
        // derived tables such as `links`.
        let mut renewal = self.renewal.lock();
        let written = handle.write(changes);
        if written.is_err() {
            self.give_up(&handle);
        } else if let Some(renewal) = &mut *renewal {
            renewal.take_in(changes);
        }
        written
    }

    /// Runs one step of rebuilding the stale secondary lists, and returns whether more steps are needed.
    ///
    /// A step removes or adds about `entries` list entries. Entries are added only if `has_room` is set.
    ///
    /// The call blocks, and checkpoints wait for it.
    pub fn list_on(&self, entries: usize, has_room: bool) -> Result<bool, IndexError> {
        if self.snapshot()?.has_lists()? {
            return Ok(false);
        }
        let _writing = self.writing.lock();
        let handle = self.handle_to_write()?;
        let listed = handle.list_on(entries, has_room);
        if listed.is_err() {
            self.give_up(&handle);
        }
        listed
    }

    /// Runs one step of copying the index to a new file, and returns whether there is more to do. The last step replaces the old
    /// file with the new one. Checkpoints continue between steps, and are written to both files. Blocks.
    pub fn renew_on(&self) -> Result<bool, IndexError> {
        let mut slot = self.renewal.lock();
        let renewal = match &mut *slot {
            Some(renewal) => renewal,
            none => none.insert(self.begin_renewal()?),
        };
        // Hold the `renewal` lock from taking the snapshot until this step has been copied. Otherwise a checkpoint could write to
        // the new file in between, and the snapshot's older entries would overwrite the checkpoint's.
        let copied = renewal.copy_on(|| self.snapshot());
        let may_go_on = renewal.may_go_on();
        drop(slot);
        match copied {
            Ok(false) => {}
            Err(IndexError::Transient(_)) if may_go_on => {
                self.reopen_if_failed()?;
                return Ok(true);
            }
            other => return other,
        }

        let writing = self.writing.lock();
        let mut slot = self.renewal.lock();
        // Check again that the copy in `slot` is complete. While the lock was released, another caller may have installed our
        // copy and started a new one.
        match slot.take_if(|it| it.is_complete()) {
            Some(renewal) => self
                .replace_by(renewal.finish()?, writing, slot)
                .map(|()| false),
            None => Ok(true),
        }
    }

    /// Sets the folder and format of the new file into which [`Self::renew_on`] copies the index. Any copy in progress is
    /// abandoned.
    pub fn renew_into(&self, place: IndexPlace) {
        let mut renewal = self.renewal.lock();
        self.abandon(&mut renewal);
        *self.target.write() = place;
    }

    /// Durably gives a rebuilt index its final name, which replaces the old index.
    pub fn install(&self) -> Result<(), IndexError> {
        let name = std::mem::replace(&mut *self.name.lock(), INDEX_NAME);
        if name == INDEX_NAME {
            return Ok(());
        }
        let folder = self.place().folder;
        let renamed = folder.rename(name, INDEX_NAME);
        (renamed.and_then(|()| folder.sync_directory())).map_err(failed("put its file in place"))
    }

    pub fn place(&self) -> IndexPlace {
        self.place.read().clone()
    }

    /// Returns whether every block in one piece of the index file matches its checksum. Unused blocks are checked too.
    ///
    /// Pieces have a fixed size, and `piece` is the number of the one to check. Returns `None` if that piece lies past the end of
    /// the file. Returns `Some(false)` also if the piece cannot be read, or if the file has the older, unaligned format.
    pub fn is_piece_whole(&self, piece: usize) -> Option<bool> {
        let _writing = self.writing.lock();
        let file = self.handle_to_read().ok().and_then(|it| it.aligned.clone());
        let checked = file.and_then(|it| it.is_piece_whole(piece).ok());
        // `checked` is `None` if a read failed, or if the file has the older, unaligned format. Report the piece as not intact,
        // so that the caller walks the B-trees instead.
        //
        // The walk reads only the blocks that are in use, so it shows whether an unreadable block matters. The older format
        // always needs the walk, because there a block that was wiped to zeros looks like one that was never written.
        checked.unwrap_or(Some(false))
    }

    /// Tries an empty commit whose writes stay in memory. That reads redb's own tables, which no snapshot shows. Blocks.
    pub fn try_commit(&self) -> Result<(), IndexError> {
        let _writing = self.writing.lock();
        let overlay = self.handle_to_read()?.reread(self.cache_bytes)?;
        overlay.free_replaced_pages()
    }

    /// The length of the file, and whether it is [aligned](super::aligned).
    pub fn file_facts(&self) -> Result<(u64, bool), IndexError> {
        let handle = self.handle_to_read()?;
        let len = handle.file_len().map_err(failed("measure its file"))?;
        Ok((len, handle.aligned.is_some()))
    }

    /// [Prefetches](super::prefetch) the given entries, which must be sorted. With `None`, reads the whole file if it is small. Blocks.
    pub fn prefetch(&self, entries: Option<&[WantedEntry<'_>]>) -> Result<(), IndexError> {
        let handle = self.handle_to_read()?;
        let Some(entries) = entries else {
            handle.read_whole(usize::MAX);
            return Ok(());
        };
        handle.prefetch(entries)
    }

    /// Stops copying the index to a new file, and discards the partly written file.
    pub fn stop_renewal(&self) {
        self.abandon(&mut self.renewal.lock());
    }
}

impl Drop for RedbIndex {
    fn drop(&mut self) {
        // If a reader is still active, revoke its access. It could otherwise keep reading after the next process has taken over
        // the file.
        if let Some(handle) = self.handle.get_mut()
            && Arc::strong_count(handle) > 1
        {
            handle.end();
        }
    }
}
