//! Scrubs the index: reads all of it back from the disk.
//!
//! redb's page cache can hide a damaged block until the next restart. So the scrub walks the index with an empty cache.
//!
//! The walk skips unused blocks. A power loss may have left them half written, but they are always rewritten before use.
//!
//! If the scrub finds damage, every entry may still be readable from the cache or from intact blocks. The index is then repaired
//! by copying it to a new file. Otherwise the next start rebuilds the index from the segments.

use crate::budget::next_turn;
use crate::disk::watchdog::in_task;
use crate::index::digest::{Digest, term};
use crate::index::facts::TableCounts;
use crate::index::links::LinkKey;
use crate::index::lists::{LeafEntry, ListKind, may_hold_garbage};
use crate::index::prefetch::SMALL_INDEX_BYTES;
use crate::index::redb_index::RedbIndex;
use crate::index::redb_snapshot::RedbSnapshot;
use crate::index::rows::RowTable;
use crate::index::{IndexError, PIECE_BYTES, RowList, TRIES, doubt};
use crate::segment::location::Position;
use crate::types::EngineError;
use crate::{Engine, Inner};
use ringfort_ring::id::PartitionId;
use ringfort_ring::merkle::{Leaves, chunk_term};
use ringfort_types::id::ChunkId;
use ringfort_wire::glance::{has_outbox, mentions_uploads};
use std::collections::HashMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The number of entries that one step of the walk checks.
const PAGE: usize = 4_000;
/// The approximate overhead of an entry in the file, excluding its key and state.
const ENTRY_BYTES: usize = 100;

/// A walk through one whole snapshot of the index.
struct IndexScan {
    snapshot: RedbSnapshot,
    stage: Stage,
    counts: TableCounts,
    digests: HashMap<PartitionId, Digest>,
    /// A running checksum that verifies the list `bare`, which holds the rows that may contain garbage.
    ///
    /// The scan adds each row that belongs on the list, and subtracts each row that is on it. A correct list gives zero.
    bare: Leaves,
    /// A running checksum that verifies the list `uploads`, which holds the rows that mention uploads.
    ///
    /// The scan adds each row that belongs on the list, and subtracts each row that is on it. A correct list gives zero.
    uploads: Leaves,
    /// A running checksum that verifies the list `outboxes`, which holds the rows with unpublished events.
    ///
    /// The scan adds each row that belongs on the list, and subtracts each row that is on it. A correct list gives zero.
    outboxes: Leaves,
    /// A running checksum that verifies the `links` table against the `chunks` table.
    ///
    /// The scan adds a CRC for each chunk that is a link, and subtracts a CRC for each entry of `links`. If the tables agree, the
    /// result is zero.
    links: u32,
    /// The approximate number of bytes that the last step read.
    bytes: u64,
}

enum Stage {
    Rows(RowTable, Option<Vec<u8>>),
    Chunks(Option<ChunkId>),
    Links(LinkKey),
    Rest,
    Lists(Option<LeafEntry>),
    ListedRows(RowList, Option<Vec<u8>>),
    Done,
}

/// Verifies a small index at a start, when damage costs only a short rebuild. Found later, it would close the disk until a restart.
pub(crate) fn check_small_index(index: &RedbIndex) -> Result<(), IndexError> {
    const BYTES_MAX: u64 = 64 << 20;
    let (len, is_aligned) = index.file_facts()?;
    let mut pieces = (0..).map_while(|piece| index.is_piece_whole(piece));
    if len > BYTES_MAX || !is_aligned || pieces.all(|is_whole| is_whole) {
        return Ok(());
    }
    // The bad block may be unused.
    let mut walk = IndexScan::new(index.snapshot()?);
    while !matches!(walk.stage, Stage::Done) {
        walk.step()?;
    }
    index.try_commit()
}

impl IndexScan {
    fn new(snapshot: RedbSnapshot) -> Self {
        Self {
            snapshot,
            stage: Stage::Rows(RowTable::Objects, None),
            counts: TableCounts::default(),
            digests: HashMap::new(),
            bare: Leaves::default(),
            uploads: Leaves::default(),
            outboxes: Leaves::default(),
            links: 0,
            bytes: 0,
        }
    }

    /// Advances by one page.
    fn step(&mut self) -> Result<(), IndexError> {
        self.bytes = 0;
        self.stage = match &self.stage {
            Stage::Rows(table, after) => self.rows(*table, after.clone())?,
            Stage::Chunks(after) => self.chunks(*after)?,
            Stage::Links(after) => self.links(*after)?,
            Stage::Rest => {
                self.rest()?;
                match self.snapshot.has_lists()? {
                    true => Stage::Lists(None),
                    false => Stage::ListedRows(RowList::Outboxes, None),
                }
            }
            Stage::Lists(after) => self.lists(after.clone())?,
            Stage::ListedRows(list, after) => self.listed_rows(*list, after.clone())?,
            Stage::Done => Stage::Done,
        };
        Ok(())
    }

    fn rows(&mut self, table: RowTable, after: Option<Vec<u8>>) -> Result<Stage, IndexError> {
        let from = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let page = self.snapshot.rows(table, (from, Bound::Unbounded), PAGE)?;
        let mut last = after.clone();
        for (key, row) in &page {
            if last.as_ref().is_some_and(|last| last >= key) {
                return Err(doubt("rows are out of order"));
            }
            let digest = self.digests.entry(row.partition).or_default();
            let term = term(table, key, row.ballot);
            digest.rows.add(term);
            if table == RowTable::Objects && may_hold_garbage(&row.state) {
                self.bare.add(term);
            }
            if table == RowTable::Objects && mentions_uploads(&row.state) {
                self.uploads.add(term);
            }
            if table == RowTable::Objects && has_outbox(&row.state) {
                self.outboxes.add(term);
            }
            self.bytes += (ENTRY_BYTES + key.len() + row.state.len()) as u64;
            last = Some(key.clone());
        }

        let count = page.len() as u64;
        match table {
            RowTable::Objects => self.counts.objects += count,
            RowTable::Parts => self.counts.parts += count,
        }
        Ok(match (page.len() < PAGE, table) {
            (false, _) => Stage::Rows(table, last),
            (true, RowTable::Objects) => Stage::Rows(RowTable::Parts, None),
            (true, RowTable::Parts) => Stage::Chunks(None),
        })
    }

    fn chunks(&mut self, after: Option<ChunkId>) -> Result<Stage, IndexError> {
        let page = self.snapshot.chunks(after, PAGE)?;
        let mut last = after;
        for (id, chunk) in &page {
            if last.is_some_and(|last| last >= *id) {
                return Err(doubt("chunks are out of order"));
            }
            let digest = self.digests.entry(chunk.partition).or_default();
            digest.chunks.add(chunk_term(id.0));
            if let Some(link) = LinkKey::of(*id, chunk) {
                self.links = self.links.wrapping_add(crc32c::crc32c(&link.encode()));
            }
            last = Some(*id);
        }
        self.counts.chunks += page.len() as u64;
        self.bytes += (ENTRY_BYTES * page.len()) as u64;
        Ok(if page.len() < PAGE {
            Stage::Links(LinkKey::before(Position::default()))
        } else {
            Stage::Chunks(last)
        })
    }

    fn links(&mut self, after: LinkKey) -> Result<Stage, IndexError> {
        let page = self.snapshot.links(after, PAGE)?;
        for link in &page {
            self.links = self.links.wrapping_sub(crc32c::crc32c(&link.encode()));
        }
        self.bytes += (ENTRY_BYTES * page.len()) as u64;
        match page.get(PAGE - 1) {
            Some(last) => Ok(Stage::Links(*last)),
            None if self.links == 0 => Ok(Stage::Rest),
            None => Err(doubt("the list of links does not match the chunks")),
        }
    }

    /// Checks that the index's metadata tables are readable, and that the stored entry counts and partition checksums match those
    /// that this scan has computed.
    fn rest(&mut self) -> Result<(), IndexError> {
        self.snapshot.facts()?;
        self.snapshot.segments()?;
        self.snapshot.sums()?;
        let Some(checkpoint) = self.snapshot.checkpoint()? else {
            return Ok(());
        };
        if checkpoint.counts != self.counts {
            return Err(doubt("its number of entries does not match"));
        }
        self.sums()
    }

    /// Checks the next page of the table `leaves`, which lists all rows and chunks by hash bucket. After the last page, the
    /// checksums computed from its entries must equal the partitions' stored checksums.
    fn lists(&mut self, after: Option<LeafEntry>) -> Result<Stage, IndexError> {
        let mut page = self.snapshot.listed(after.as_ref(), PAGE)?;
        for LeafEntry { leaf, key, ballot } in &page {
            let digest = self.digests.entry(leaf.partition).or_default();
            match leaf.kind {
                ListKind::Object => digest.rows.add(term(RowTable::Objects, key, *ballot)),
                ListKind::Part => digest.rows.add(term(RowTable::Parts, key, *ballot)),
                ListKind::Chunk => {
                    let id = key[..]
                        .try_into()
                        .map_err(|_| doubt("a chunk's key is not valid"))?;
                    digest.chunks.add(chunk_term(id));
                }
            }
            self.bytes += (ENTRY_BYTES + key.len()) as u64;
        }
        if page.len() == PAGE {
            return Ok(Stage::Lists(page.pop()));
        }
        self.sums()?;
        Ok(Stage::ListedRows(RowList::Bare, None))
    }

    fn listed_rows(&mut self, list: RowList, after: Option<Vec<u8>>) -> Result<Stage, IndexError> {
        let (unlisted, name, next) = match list {
            RowList::Bare => (
                &mut self.bare,
                "rows without an object",
                Stage::ListedRows(RowList::Uploads, None),
            ),
            RowList::Uploads => (
                &mut self.uploads,
                "uploads",
                Stage::ListedRows(RowList::Outboxes, None),
            ),
            RowList::Outboxes => (&mut self.outboxes, "outboxes", Stage::Done),
        };

        let from = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut page = self
            .snapshot
            .listed_rows(list, (from, Bound::Unbounded), PAGE)?;
        for (key, row) in &page {
            unlisted.remove(term(RowTable::Objects, key, row.ballot));
            self.bytes += (ENTRY_BYTES + key.len() + row.state.len()) as u64;
        }

        if page.len() == PAGE {
            return Ok(Stage::ListedRows(list, page.pop().map(|(key, _)| key)));
        }
        match unlisted.is_empty() {
            true => Ok(next),
            false => Err(doubt(&format!(
                "the list of {name} does not match the rows"
            ))),
        }
    }

    /// Checks that each partition's stored checksums equal those that this scan has computed.
    fn sums(&mut self) -> Result<(), IndexError> {
        for (partition, kept) in self.snapshot.digests()? {
            if self.digests.remove(&partition).unwrap_or_default() != kept {
                return Err(doubt("a partition's sums do not match its entries"));
            }
        }
        let is_empty = |digest: &Digest| *digest == Digest::default();
        if !self.digests.values().all(is_empty) {
            return Err(doubt("a partition has entries but no sums"));
        }
        Ok(())
    }
}

/// A guard that abandons an unfinished copy of the index when it is dropped.
struct RewriteInProgress<'a>(&'a Inner);

impl Drop for RewriteInProgress<'_> {
    fn drop(&mut self) {
        let store = &self.0.store;
        let index = Arc::clone(&store.index);
        // Ignore the error if the disk hangs. The next attempt to copy the index, or the next start, removes the unfinished file.
        drop(in_task(|| {
            store.watchdog.offload(move || index.stop_renewal())
        }));
    }
}

impl Engine {
    /// Verifies the index file's blocks in file order. Runs only on a spinning disk, where this order saves seeks.
    ///
    /// Returns `true` if the caller may skip the more thorough [`Engine::walk_index`]. That requires that all blocks are intact,
    /// and that no record is in a missing segment.
    ///
    /// A small file always gives `false`. This scan leaves such a file in the page cache, so the walk is cheap. The result is
    /// also `false` if the disk does not spin, or if the file has the older, unaligned format.
    ///
    /// # Errors
    /// `Io` if the disk does not respond.
    pub async fn scan_index_file(&self) -> Result<bool, EngineError> {
        let store = &self.inner.store;
        let mut piece = 0;
        let small_bytes = SMALL_INDEX_BYTES.min(64 * store.options.index_cache_bytes as u64);
        while store.does_seek() && store.index.place().folder.is_rotational() {
            let check = move |it: &Inner| Ok(it.store.index.is_piece_whole(piece));
            match self.blocking(check).await? {
                Some(true) => piece += 1,
                Some(false) => break,
                None => {
                    let is_complete =
                        store.gone.is_empty() || store.counters.has_all_segments.load(Relaxed);
                    return Ok(is_complete && (piece * PIECE_BYTES) as u64 > small_bytes);
                }
            }
            next_turn().await;
        }
        Ok(false)
    }

    /// Verifies the whole index file as it is on disk. Returns a description of the problem, or `None` if there is none.
    ///
    /// The checks cover the order and number of entries, and the checksums of blocks, values and partitions. If `bytes_per_s` is
    /// given, reading is throttled to about that rate.
    ///
    /// The walk holds a snapshot, whose pages checkpoints cannot reuse. So the file may grow during the walk.
    ///
    /// # Errors
    /// `Io` if the disk does not respond. `WritesClosed` if the engine stops.
    pub async fn walk_index(
        &self,
        bytes_per_s: Option<u64>,
    ) -> Result<Option<String>, EngineError> {
        let mut passing = String::new();
        for _ in 0..TRIES {
            match self.walk_index_once(bytes_per_s).await? {
                Ok(()) => return Ok(None),
                Err(IndexError::Transient(why)) => passing = why,
                Err(error) => return Ok(Some(in_words(error))),
            }
        }
        Err(EngineError::io("read the index back", passing))
    }

    async fn walk_index_once(
        &self,
        bytes_per_s: Option<u64>,
    ) -> Result<Result<(), IndexError>, EngineError> {
        let begun = self.blocking(|inner| Ok(inner.begin_walk())).await?;
        let mut walk = match begun {
            Ok(walk) => walk,
            Err(error) => return Ok(Err(error)),
        };

        while !matches!(walk.stage, Stage::Done) {
            let (back, step) = self
                .blocking(move |_| {
                    let step = walk.step();
                    Ok((walk, step))
                })
                .await?;
            if let Err(error) = step {
                // Do not report damage if the index was reopened during the walk. The snapshot's pages may have been overwritten
                // since, so the error proves nothing.
                return Ok(Err(match back.snapshot.is_over() {
                    true => IndexError::Transient(in_words(error)),
                    false => error,
                }));
            }

            walk = back;
            throttle(walk.bytes, bytes_per_s).await;
        }
        Ok(Ok(()))
    }

    /// Copies the index to a new file, which then replaces the old one. Checkpoints continue meanwhile. If `bytes_per_s` is
    /// given, copying is throttled to about that rate.
    ///
    /// # Errors
    /// `Corrupt` if the index cannot be read. The old file then stays, and the disk stays open until the caller uses
    /// [`Engine::doubt_index`].
    /// `Full` if there is no room for a copy. `Io` if the disk does not respond. `WritesClosed`.
    pub async fn renew_index(&self, bytes_per_s: Option<u64>) -> Result<(), EngineError> {
        let _renewing = RewriteInProgress(&self.inner);
        let copy_on = |inner: &Inner| {
            inner.store.gate.check()?;
            inner.store.index.renew_on().map_err(|error| match error {
                IndexError::Doubt(why) => EngineError::Corrupt {
                    what: format!("the index: {why}"),
                    place: crate::index::redb_index::INDEX_NAME.to_owned(),
                },
                other => inner.store.doubt(other),
            })
        };
        while self.blocking(copy_on).await? {
            next_turn().await;
            throttle(PIECE_BYTES as u64, bytes_per_s).await;
        }
        Ok(())
    }

    /// Marks the index as untrustworthy: the disk stops accepting writes, and the index is rebuilt at the next start.
    pub fn doubt_index(&self, why: &str) {
        in_task(|| self.inner.store.doubt(doubt(why)));
    }
}

impl Inner {
    fn begin_walk(&self) -> Result<IndexScan, IndexError> {
        self.store.index.reread().map(IndexScan::new)
    }
}

/// Yields to other tasks, for as long as `bytes` take at the given rate.
async fn throttle(bytes: u64, bytes_per_s: Option<u64>) {
    match bytes_per_s {
        None => tokio::task::yield_now().await,
        Some(rate) => {
            let us = bytes.saturating_mul(1_000_000) / rate.max(1);
            tokio::time::sleep(Duration::from_micros(us)).await;
        }
    }
}

fn in_words(error: IndexError) -> String {
    match error {
        IndexError::Doubt(why) | IndexError::Sync(why) | IndexError::Transient(why) => why,
        IndexError::Full => "the disk is full".to_owned(),
    }
}
