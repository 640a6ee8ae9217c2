//! The engine's public types: inputs, outputs and errors.

use crate::disk::Disk;
use crate::segment::location::BodyLocation;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Generation, PartitionId};
use ringfort_types::id::{BucketId, ChunkId, RowKey};
pub use ringfort_types::manifest::ChunkOwner;
use ringfort_wire::file_range::FileRange;
use ringfort_wire::message::LinkObstacle;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Whether a record stays in the page cache after it is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CachePolicy {
    /// Keep the record cached, because it is likely to be read soon.
    Keep,
    /// Bypass the cache, because the record is old or readers ask another replica first.
    Bypass,
}

/// One change, stored as one record: it survives a crash entirely or not at all.
#[derive(Clone, Debug)]
pub enum Mutation {
    /// An accepted state of one register. For each key the highest ballot wins, regardless of order.
    Row {
        /// The partition that the key belongs to.
        partition: PartitionId,
        /// The partition's epoch when the row was accepted.
        epoch: Epoch,
        /// The register.
        key: RowKey,
        /// The ballot at which the state was accepted.
        ballot: Ballot,
        /// Opaque state that [`Engine::row`](crate::Engine::row) returns to the layer above. Kept in the index.
        state: Bytes,
        /// The inline body, which may be empty. It is stored only in the log, not in the index.
        body: Bytes,
    },
    /// Removes a row if it has exactly this ballot. Otherwise succeeds without effect.
    DropRow {
        /// The register.
        key: RowKey,
        /// The ballot that the row must have to be removed.
        ballot: Ballot,
    },
    /// One immutable chunk. If it is written again (a repair), the newer copy wins.
    Chunk {
        /// The chunk.
        id: ChunkId,
        /// The partition that the chunk belongs to.
        partition: PartitionId,
        /// The partition's epoch when the chunk was accepted.
        epoch: Epoch,
        /// The chunk's owner.
        owner: ChunkOwner,
        /// The digest of `data`, as the sender computed it. Stored but not verified here.
        digest: [u8; 32],
        /// The bytes.
        data: Bytes,
    },
    /// A chunk that shares the bytes of another chunk, and stays readable if that one is deleted. A link counts against free
    /// space like a whole chunk. Releases below feature level 4 cannot read links.
    Link {
        /// The new chunk.
        id: ChunkId,
        /// The partition of both chunks.
        partition: PartitionId,
        /// The partition's epoch when the link was accepted.
        epoch: Epoch,
        /// The new chunk's owner.
        owner: ChunkOwner,
        /// The digest of both chunks.
        digest: [u8; 32],
        /// The chunk that has the bytes. It may be a link itself.
        source: ChunkId,
    },
    /// Removes a chunk. Removing a missing one is not an error.
    DeleteChunk {
        /// The chunk.
        id: ChunkId,
    },
    /// Raises a partition's floor: the ballot at or below which the replica refuses everything. A lower value changes nothing.
    Floor {
        /// The partition.
        partition: PartitionId,
        /// The floor.
        ballot: Ballot,
    },
    /// Raises a partition's birth bound: the replica refuses new writes that began before this time. A lower value changes
    /// nothing.
    Bound {
        /// The partition.
        partition: PartitionId,
        /// The bound.
        bound: Timestamp,
    },
    /// Raises a partition's epoch: the version of the layout that last changed its members. A lower value changes nothing.
    Epoch {
        /// The partition.
        partition: PartitionId,
        /// The epoch.
        epoch: Epoch,
    },
    /// Records the epoch at which this disk joined a partition (its identity there); a lower one changes nothing.
    Joined {
        /// The partition.
        partition: PartitionId,
        /// The join epoch.
        epoch: Epoch,
    },
    /// Records that this disk, a new member of a moving partition, has finished copying the partition's data. A lower epoch than
    /// the stored one changes nothing.
    Synced {
        /// The partition.
        partition: PartitionId,
        /// The partition's epoch in which the copying finished.
        epoch: Epoch,
    },
    /// Records that this disk must no longer vote in a partition, until it joins again at an epoch later than `joined`
    /// (docs/internals/design/moves.md).
    Lost {
        /// The partition.
        partition: PartitionId,
        /// The newest join epoch to end.
        joined: Epoch,
    },
    /// Raises a bucket's generation; a lower one changes nothing.
    Generation {
        /// The bucket.
        bucket: BucketId,
        /// The generation.
        generation: Generation,
    },
}

/// What a replica durably stores for one register, as written by [`Mutation::Row`].
#[derive(Clone, Debug)]
pub struct StoredRow {
    /// The ballot at which the row was accepted.
    pub ballot: Ballot,
    /// The partition's epoch when the row was accepted.
    pub epoch: Epoch,
    /// The partition that the key belongs to.
    pub partition: PartitionId,
    /// The state.
    pub state: Bytes,
    /// The location of the inline body. It holds the segment file open, so the body stays readable while this value lives. Do not
    /// keep rows for long: the space of an open file cannot be freed.
    pub body: BodyLocation,
}

/// The metadata stored with a chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkFacts {
    /// The partition that the chunk belongs to.
    pub partition: PartitionId,
    /// The partition's epoch when the chunk was accepted.
    pub epoch: Epoch,
    /// The chunk's owner.
    pub owner: ChunkOwner,
    /// The digest of the bytes, as the sender computed it.
    pub digest: [u8; 32],
    /// Length of the bytes.
    pub len_bytes: u32,
}

/// A range of an encrypted chunk, whose checksums have not been verified.
#[derive(Debug)]
pub enum Ciphertext {
    /// In memory.
    Bytes(Bytes),
    /// A range of the segment file that is loaded in the page cache, and can be sent without a copy.
    File(FileRange),
}

/// What a partition replica holds besides rows. Values that were never written are zero.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PartitionFacts {
    /// The ballot at or below which the replica refuses everything.
    pub floor: Ballot,
    /// The birth bound: the replica refuses new writes that began before this time.
    pub bound: Timestamp,
    /// The newest epoch adopted.
    pub epoch: Epoch,
    /// The epoch at which this disk joined.
    pub joined: Epoch,
    /// The partition's newest epoch in which this disk finished copying as a new member (docs/internals/design/moves.md).
    pub synced: Epoch,
    /// The highest join epoch under which this disk may no longer vote, if any.
    pub lost: Option<Epoch>,
}

impl PartitionFacts {
    /// Whether this disk has lost its current identity in the partition, and so must not vote there.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.lost.is_some_and(|lost| lost >= self.joined)
    }
}

/// Size limits and behaviour of one engine.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// Maximum bytes preallocated for a segment file (default 256 MiB); less while the disk holds little data. A larger record
    /// gets a larger file.
    pub segment_bytes: u64,
    /// Maximum bytes in one group commit (default 16 MiB), doubled while a spinning disk streams. A larger record gets its own commit.
    pub commit_bytes: u64,
    /// Log bytes after which a checkpoint is due (default 1 GiB); fewer on a disk with less room.
    pub checkpoint_bytes: u64,
    /// Index changes after which a checkpoint is due (default 100,000).
    pub checkpoint_rows: usize,
    /// Size of the in-memory table at which a checkpoint is due (default 24 MiB).
    pub checkpoint_table_bytes: usize,
    /// The number of free bytes below which the disk [is full](crate::Engine::is_full) (default 1 GiB). Repair may use the first
    /// half of this reserve. After that, all chunks and bodies are refused. Deletes, rows without a body and facts still succeed
    /// as long as they leave room for compaction.
    pub reserve_bytes: u64,
    /// Whether [`EngineOptions::fitted_to`] lowers the reserve of a small disk (default false).
    pub fits_reserve: bool,
    /// Cache of the index file, in bytes (default 8 MiB).
    pub index_cache_bytes: usize,
    /// A separate folder for this disk's index, usually on an SSD. [`Engine::upgrade_index`](crate::Engine::upgrade_index) moves
    /// the index there.
    pub index_folder: Option<Arc<dyn Disk>>,
    /// A value that is drawn at random for each start, so that clones of a disk can tell their indexes apart.
    pub boot: [u8; 16],
    /// Bytes that [`Engine::reserve`](crate::Engine::reserve) hands out at a time (default 32 MiB).
    pub queue_bytes: u32,
    /// Maximum concurrent reads of bodies and chunks (default 32). Lookups and scans of the index each have the same limit.
    pub reads_at_once: usize,
    /// Maximum open files of finished segments (default 256).
    pub segments_open: usize,
    /// How many removals an index rebuild keeps in memory at once, if it needs to (default 2,000,000, about 100 MB).
    pub removals_at_once: usize,
    /// How long a starting node waits for another of its disks to open, before it serves without the remaining ones (default 10
    /// s).
    pub awaited_for: Duration,
    /// How long a call may take before the disk counts as hung (default 30 s).
    pub hung_after: Duration,
    /// How long a disk must be unused before routine jobs [let it spin down](crate::Engine::is_resting) (default: never).
    pub rests_after: Option<Duration>,
    /// How long a listing or a scan works before it answers with what it has (default 1 s).
    pub scan_time: Duration,
    /// Whether to sync at all (default true). Turn off only for benchmarks: a crash may then lose acknowledged writes.
    pub is_durable: bool,
    /// Starts no threads: the caller drives the engine with [`Engine::step`](crate::Engine::step), and everything runs on
    /// the caller's thread. For simulations, which must be deterministic.
    pub is_driven_by_caller: bool,
    /// How long each read occupies a read slot in a caller-driven engine, on the runtime's clock (default zero).
    pub driven_read_takes: Duration,
}

/// How the reserve is divided. Writes that use space must leave some for those that free it, or none could ever be freed.
impl EngineOptions {
    /// Adapts the options to a disk of `total_bytes`. If `fits_reserve` is set, the reserve shrinks to an eighth of the disk, but
    /// not below 64 MiB, which leaves room for compacting a whole chunk.
    #[must_use]
    pub fn fitted_to(mut self, total_bytes: u64) -> Self {
        if self.fits_reserve {
            self.reserve_bytes = self.reserve_bytes.min((total_bytes / 8).max(64 << 20));
        }
        self
    }

    /// Returns how many bytes a write of a body or chunk must leave free. This is half the reserve, because repair may use the
    /// other half.
    pub(crate) fn left_by_bodies(&self) -> u64 {
        self.reserve_bytes / 2
    }

    /// Returns how many bytes deletes and other small rows must leave free. Compaction needs that room, because it copies up to a
    /// whole segment before it frees one. If compaction has nothing to reclaim, only more deletes can help, so they may use its
    /// room.
    pub(crate) fn left_by_small_rows(&self, is_reclaiming: bool) -> u64 {
        match is_reclaiming {
            true => self.reserve_bytes / 8 * 3,
            false => self.left_by_compaction(),
        }
    }

    /// Bytes that compaction must leave free: a segment cannot be removed without a checkpoint.
    pub(crate) fn left_by_compaction(&self) -> u64 {
        self.reserve_bytes / 8
    }

    /// The maximum size of a new segment: on a full disk, the live data of any segment must fit in the reserve. Large disks get
    /// larger segments, to stay within the limit on open files.
    pub(crate) fn segment_bytes_max(&self, free: u64) -> u64 {
        match self.reserve_bytes / 4 {
            0 => self.segment_bytes,
            quarter => self.segment_bytes.min(quarter.max(free / 2048)),
        }
    }

    /// Returns the maximum size of a new segment on a disk that holds `stored` bytes, so that preallocation grows with the data.
    /// A whole chunk always fits.
    pub(crate) const fn segment_bytes_beside(stored: u64) -> u64 {
        const LEAST: u64 = 5 << 20;
        if stored / 2 > LEAST {
            stored / 2
        } else {
            LEAST
        }
    }
}

impl Default for EngineOptions {
    fn default() -> Self {
        const MIB: u64 = 1 << 20;
        Self {
            segment_bytes: 256 * MIB,
            commit_bytes: 16 * MIB,
            checkpoint_bytes: 1024 * MIB,
            checkpoint_rows: 100_000,
            checkpoint_table_bytes: 24 << 20,
            reserve_bytes: 1024 * MIB,
            fits_reserve: false,
            index_cache_bytes: 8 << 20,
            index_folder: None,
            boot: [0; 16],
            queue_bytes: 32 << 20,
            reads_at_once: 32,
            segments_open: 256,
            removals_at_once: 2_000_000,
            awaited_for: Duration::from_secs(10),
            hung_after: Duration::from_secs(30),
            rests_after: None,
            scan_time: Duration::from_secs(1),
            is_durable: true,
            is_driven_by_caller: false,
            driven_read_takes: Duration::ZERO,
        }
    }
}

/// An engine failure. The variant says how far the disk can still be trusted.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EngineError {
    /// Bytes on the disk differ from what was written. On open, the disk's identity is lost. On a read, this body or chunk must
    /// come from another replica.
    #[error("corrupt: {what} at {place}")]
    Corrupt {
        /// What was being read.
        what: String,
        /// File and offset.
        place: String,
    },
    /// A system call failed. No data is known to be lost.
    #[error("cannot {what}: {message}")]
    Io {
        /// What was tried.
        what: String,
        /// The system's error message.
        message: String,
    },
    /// Out of space. This change did not happen; the engine keeps running.
    #[error("the disk is full")]
    Full,
    /// A link to another chunk was refused. The engine keeps running, and the caller can store the chunk's bytes instead.
    #[error("cannot link to the chunk: {}", .0.name())]
    NotLinked(LinkObstacle),
    /// A sync failed, or the engine was shut down. This change may or may not survive, and no more are accepted.
    #[error("writes are closed: {why}")]
    WritesClosed {
        /// The reason.
        why: String,
    },
}

impl EngineError {
    /// Whether the disk is closed for writes. That was logged when it closed, so callers need not log every attempt.
    pub const fn is_writes_closed(&self) -> bool {
        matches!(self, Self::WritesClosed { .. })
    }
}

/// A byte range that could not be read back at startup, and what it held.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CorruptRange {
    /// Segment number.
    pub segment: u64,
    /// First byte.
    pub offset: u64,
    /// Length in bytes.
    pub len_bytes: u64,
    /// What the range held.
    pub held: CorruptContent,
}

/// What a corrupt range held.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CorruptContent {
    /// A register's newest accepted state, so this replica of its partition is lost.
    Row {
        /// The partition.
        partition: PartitionId,
        /// The register.
        key: RowKey,
        /// The ballot of the lost state.
        ballot: Ballot,
    },
    /// A chunk, which must be fetched again.
    Chunk {
        /// The partition.
        partition: PartitionId,
        /// The chunk.
        id: ChunkId,
    },
    /// No live data.
    Superseded,
}

/// What recovery found and did while opening the disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Records read above the checkpoint.
    pub records_replayed: u64,
    /// The number of records at the end of the log that were appended again, because they may not have been synced.
    pub records_moved: u64,
    /// Bytes truncated from a torn tail. They were never acknowledged.
    pub bytes_cut: u64,
    /// Why the index was rebuilt from the segments, if it was.
    pub index_rebuilt: Option<String>,
    /// Whether one of the anchor's two slots was unreadable, after a torn write or corruption. That slot may have held a higher
    /// promise horizon, so the caller should derive the horizon from the current time.
    pub is_anchor_slot_bad: bool,
    /// Corrupt ranges and what they held.
    pub rot: Vec<CorruptRange>,
    /// The numbers of segments whose files were missing.
    pub missing_segments: Vec<u64>,
    /// Partitions in which this disk must no longer vote, found at this start or an earlier one.
    pub lost_partitions: BTreeSet<PartitionId>,
    /// Chunks to fetch again.
    pub lost_chunks: Vec<ChunkId>,
}

/// Statistics of one engine, for metrics and `status`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EngineStats {
    /// Object registers.
    pub rows: u64,
    /// Part registers.
    pub parts: u64,
    /// Chunks.
    pub chunks: u64,
    /// Bytes of live records. A link counts as a whole chunk.
    pub live_bytes: u64,
    /// Bytes that compaction could free.
    pub garbage_bytes: u64,
    /// Segment files.
    pub segments: u64,
    /// As [`Engine::free_bytes`](crate::Engine::free_bytes).
    pub free_bytes: u64,
    /// The disk's total capacity at the last check.
    pub total_bytes: u64,
    /// Queued changes.
    pub queue_items: u64,
    /// Queued bytes.
    pub queue_bytes: u64,
    /// Group commits since start.
    pub commits: u64,
    /// Records appended since start.
    pub records: u64,
    /// Bytes appended since start.
    pub bytes_appended: u64,
    /// Checkpoints since start.
    pub checkpoints: u64,
    /// Index changes since the last checkpoint.
    pub table_rows: u64,
    /// Why writes are closed, if they are.
    pub writes_closed: Option<String>,
    /// Whether writes are closed permanently: a write or sync failed, so the disk must not return with the same identity.
    /// Otherwise a restart reopens them.
    pub is_lost: bool,
    /// Why the index will be rebuilt at the next start, if it will.
    pub index_doubt: Option<String>,
}

/// What one step of compaction did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactReport {
    /// The segment worked on.
    pub segment: Option<u64>,
    /// Bytes of live records copied forward.
    pub bytes_copied: u64,
    /// Bytes returned to the file system.
    pub bytes_freed: u64,
    /// Whether there is more to do now.
    pub has_more: bool,
    /// Corrupt records that could not be copied. Their segment is kept.
    pub rot: Vec<CorruptRange>,
}
