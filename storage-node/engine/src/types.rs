//! The engine's public types: inputs, outputs and errors.

use crate::disk::Disk;
use crate::scrub::CorruptLocation;
use crate::segment::file::HEADER_LEN;
use crate::segment::location::BodyLocation;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, Generation, PartitionId};
use ringfort_ring::layout::Layout;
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
    /// Bypass the cache, because the record is unlikely to be read soon: it holds old data, or readers ask another replica first.
    Bypass,
}

/// One change, stored as one record: it survives a crash entirely or not at all.
#[derive(Clone, Debug)]
pub enum Mutation {
    /// Stores the value that this replica has accepted for one object key or upload part. If a key is written several times, the
    /// row with the highest Paxos ballot wins, regardless of the order of the writes.
    Row {
        /// The partition that the key belongs to.
        partition: PartitionId,
        /// The partition's epoch (membership version) when the row was accepted.
        epoch: Epoch,
        /// The object key or upload part that the row belongs to.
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
        /// The key of the row to remove.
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
        /// The partition's epoch (membership version) when the chunk was accepted.
        epoch: Epoch,
        /// The write or multipart upload that created the chunk.
        owner: ChunkOwner,
        /// The digest of `data`, as the sender computed it. Stored but not verified here.
        digest: [u8; 32],
        /// The bytes.
        data: Bytes,
    },
    /// A chunk that shares the bytes of another chunk, and stays readable if that one is deleted. A link counts against free
    /// space like a whole chunk.
    Link {
        /// The new chunk.
        id: ChunkId,
        /// The partition of the new chunk. `source` must be in the same partition.
        partition: PartitionId,
        /// The partition's epoch (membership version) when the link was accepted.
        epoch: Epoch,
        /// The write or multipart upload that creates the new chunk.
        owner: ChunkOwner,
        /// The digest of the shared bytes. It must equal the digest of `source`.
        digest: [u8; 32],
        /// The chunk that has the bytes. It may be a link itself.
        source: ChunkId,
    },
    /// Removes a chunk. Removing a missing one is not an error.
    DeleteChunk {
        /// The chunk.
        id: ChunkId,
    },
    /// Raises a partition's *floor*. The replica refuses every proposal whose ballot is at or below the floor. A value below the
    /// stored one changes nothing.
    Floor {
        /// The partition.
        partition: PartitionId,
        /// The new floor: proposals with this ballot or a lower one are refused.
        ballot: Ballot,
    },
    /// Raises a partition's birth bound: the replica refuses new writes that began before this time. A lower value changes
    /// nothing.
    Bound {
        /// The partition.
        partition: PartitionId,
        /// The new bound: writes that began before this time are refused.
        bound: Timestamp,
    },
    /// Raises a partition's *epoch*, the version number of its membership. The epoch comes from the last cluster layout that
    /// changed the partition's disks. A value below the stored one changes nothing.
    Epoch {
        /// The partition.
        partition: PartitionId,
        /// The epoch.
        epoch: Epoch,
    },
    /// Records the epoch (membership version) at which this disk joined a partition. That epoch distinguishes this replica from
    /// earlier ones on the same disk. A value below the stored one changes nothing.
    Joined {
        /// The partition.
        partition: PartitionId,
        /// The partition's epoch (membership version) at which this disk joined it.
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
        /// The disk must not vote if it joined the partition at this epoch or an earlier one.
        joined: Epoch,
    },
    /// Raises a bucket's *generation*: a counter that rises when the bucket is removed or a setting that governs requests
    /// changes. A value below the stored one changes nothing.
    Generation {
        /// The bucket.
        bucket: BucketId,
        /// The generation.
        generation: Generation,
    },
}

/// What a replica durably stores for one object key or upload part, as written by [`Mutation::Row`].
#[derive(Clone, Debug)]
pub struct StoredRow {
    /// The ballot at which the row was accepted.
    pub ballot: Ballot,
    /// The partition's epoch (membership version) when the row was accepted.
    pub epoch: Epoch,
    /// The partition that the key belongs to.
    pub partition: PartitionId,
    /// The row's encoded value, without the inline body. The layer above the engine interprets it.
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
    /// The partition's epoch (membership version) when the chunk was accepted.
    pub epoch: Epoch,
    /// The write or multipart upload that created the chunk.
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

/// The metadata that a disk stores for one partition. Values that were never written are zero.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PartitionFacts {
    /// The replica refuses every proposal in this partition whose ballot is at or below this one.
    pub floor: Ballot,
    /// The birth bound: the replica refuses new writes that began before this time.
    pub bound: Timestamp,
    /// The partition's newest epoch (membership version) that this disk has adopted.
    pub epoch: Epoch,
    /// The epoch (membership version) at which this disk joined the partition.
    pub joined: Epoch,
    /// The latest epoch in which this disk finished copying the partition's data from the other replicas. A disk copies that data
    /// when it becomes a member of the partition (docs/internals/design/moves.md).
    pub synced: Epoch,
    /// The latest epoch for which this disk's replica was marked as lost, for example after data loss. `None` if that never
    /// happened. The disk may vote only if `joined` is later than this epoch.
    pub lost: Option<Epoch>,
}

impl PartitionFacts {
    /// Whether this disk's current replica of the partition is marked as lost, for example after data loss. If so, the disk must
    /// not vote until it has joined the partition again.
    pub fn is_lost(&self) -> bool {
        self.lost.is_some_and(|lost| lost >= self.joined)
    }
}

/// What recovery needs to know of the last layout that a disk has applied.
#[derive(Clone, Copy, Debug, Default)]
pub struct KnownLayout {
    /// The layout's version. The disk has joined no partition in a later epoch.
    pub version: u64,
    /// The number of partitions.
    pub partitions: u32,
    /// Whether the layout keeps only one replica, so that no other disk can repair this one.
    pub is_alone: bool,
}

impl From<&Layout> for KnownLayout {
    fn from(layout: &Layout) -> Self {
        Self {
            version: layout.version,
            partitions: layout.partition_count(),
            is_alone: layout.replicas == 1,
        }
    }
}

/// Size limits and behaviour of one engine.
#[derive(Clone, Debug)]
pub struct EngineOptions {
    /// Maximum bytes preallocated for a segment file (default 256 MiB); less while the disk holds little data. A larger record
    /// gets a larger file.
    pub segment_bytes: u64,
    /// Maximum bytes in one group commit (default 16 MiB), doubled while large uploads are being written to a spinning disk. A
    /// larger record gets its own commit.
    pub commit_bytes: u64,
    /// Log bytes after which a checkpoint is due (default 1 GiB); fewer on a disk with less room.
    pub checkpoint_bytes: u64,
    /// Index changes after which a checkpoint is due (default 100,000).
    pub checkpoint_rows: usize,
    /// Size of the in-memory table at which a checkpoint is due (default 24 MiB).
    pub checkpoint_table_bytes: usize,
    /// The size of the free-space reserve (default 1 GiB). With less free space than this, the disk [is
    /// full](crate::Engine::is_full), and clients' chunks and bodies are refused.
    ///
    /// Repair may go on writing chunks and bodies until half of the reserve is used.
    ///
    /// Small writes succeed as long as they leave room for compaction. These are deletes, rows without a body, and metadata such
    /// as epochs.
    pub reserve_bytes: u64,
    /// Whether [`EngineOptions::fitted_to`] lowers the reserve of a small disk (default false).
    pub fits_reserve: bool,
    /// Whether the last part of the reserve is an allocated file, which other programs cannot take (default false; true in a node).
    pub keeps_reserve_file: bool,
    /// Cache of the index file, in bytes (default 8 MiB).
    pub index_cache_bytes: usize,
    /// A separate folder for this disk's index, usually on an SSD. [`Engine::upgrade_index`](crate::Engine::upgrade_index) moves
    /// the index there.
    pub index_folder: Option<Arc<dyn Disk>>,
    /// A value that is drawn at random for each start. The id that marks this start's checkpoints is derived from it, so a disk
    /// can recognise an index that was written by a clone of that disk.
    pub boot: [u8; 16],
    /// Tells recovery which identities to end if damage may hide some of them.
    pub layout: KnownLayout,
    /// The capacity of the write queue: how many bytes callers of [`Engine::reserve`](crate::Engine::reserve) may hold in total
    /// (default 32 MiB).
    pub queue_bytes: u32,
    /// Maximum concurrent reads of bodies and chunks (default 32). Lookups and scans of the index each have the same limit.
    pub reads_at_once: usize,
    /// Maximum open files of finished segments (default 256).
    pub segments_open: usize,
    /// How many removed keys a rebuild of the index may track in memory (default 2,000,000, about 100 MB). If it needs more, it
    /// makes further passes over the log.
    pub removals_at_once: usize,
    /// How long a starting node waits for its slow disks to open (default 10 s). If no further disk opens within this time, the
    /// node starts serving with the disks that are open.
    pub awaited_for: Duration,
    /// How long a call may take before the disk counts as hung (default 30 s).
    pub hung_after: Duration,
    /// How long a disk must be unused before routine jobs [let it spin down](crate::Engine::is_resting) (default: never).
    pub rests_after: Option<Duration>,
    /// How long a listing or a scan works before it returns a partial result (default 1 s).
    pub scan_time: Duration,
    /// Whether to sync at all (default true). Turn off only for benchmarks: a crash may then lose acknowledged writes.
    pub is_durable: bool,
    /// Starts no threads: the caller drives the engine with [`Engine::step`](crate::Engine::step), and everything runs on
    /// the caller's thread. For simulations, which must be deterministic.
    pub is_driven_by_caller: bool,
    /// The simulated duration of each read if `is_driven_by_caller` is set (default zero). For this long on the runtime's clock,
    /// the read counts against `reads_at_once`.
    pub driven_read_takes: Duration,
}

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

    /// Returns how many bytes must stay free when a body or chunk is written: half of `reserve_bytes`.
    ///
    /// This limit is meant for repair. Clients are already refused when less than the whole reserve is free.
    pub(crate) fn left_by_bodies(&self) -> u64 {
        self.reserve_bytes / 2
    }

    /// Returns the maximum size of a new segment on a disk with `free` bytes left. Segments are kept small enough that a full
    /// disk can compact one within its reserved space. Disks with much free space get larger segments, to stay within the limit
    /// on open files.
    ///
    /// A segment is preallocated, so it takes only an eighth of the free space, and leaves the rest to files such as the index.
    /// Of the very last bytes it takes up to half, because the headers of ever smaller segments would use them up.
    pub(crate) fn segment_bytes_max(&self, free: u64) -> u64 {
        let share = (8 * HEADER_LEN).clamp(free / 8, free / 2);
        let most = self.segment_bytes.min(share);
        match self.reserve_bytes / 4 {
            0 => most,
            quarter => most.min(quarter.max(free / 2048)),
        }
    }

    /// Returns the maximum size of a new segment on a disk that already holds `stored` bytes. Segments are preallocated, so a
    /// disk with little data gets small ones. The result is always large enough for one chunk.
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
            keeps_reserve_file: false,
            index_cache_bytes: 8 << 20,
            index_folder: None,
            boot: [0; 16],
            layout: KnownLayout::default(),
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
    /// Bytes on the disk differ from what was written. If opening a disk returns this, the disk must not vote as the same replica
    /// again. If a read finds a damaged body or chunk, that must be fetched from another replica. If it finds a damaged index,
    /// the next start rebuilds the index.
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
    /// A chunk could not be stored as a link that shares another chunk's bytes. The engine keeps running, and the caller can
    /// store the bytes themselves instead.
    #[error("cannot link to the chunk: {}", .0.name())]
    NotLinked(LinkObstacle),
    /// The disk accepts no writes. This change may or may not survive.
    ///
    /// After a failure, such as a failed sync, or a shutdown, this engine never accepts writes again. A disk that only hangs or
    /// cannot be reached accepts them again once it responds.
    #[error("writes are closed: {why}")]
    WritesClosed {
        /// The reason.
        why: String,
    },
}

impl EngineError {
    /// The error for a failure to do `what`, such as "open the index".
    pub(crate) fn io(what: impl Into<String>, message: impl Into<String>) -> Self {
        Self::Io {
            what: what.into(),
            message: message.into(),
        }
    }

    /// Whether the disk is closed for writes. That was logged when it closed, so callers need not log every attempt.
    pub const fn is_writes_closed(&self) -> bool {
        matches!(self, Self::WritesClosed { .. })
    }
}

/// A byte range that crash recovery or compaction could not read back, and what it held.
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
    /// The current row of a key. The index keeps its ballot, and another replica must supply its value.
    Row {
        /// The partition.
        partition: PartitionId,
        /// The row's key.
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
    /// The number of log records after the last checkpoint that were replayed.
    pub records_replayed: u64,
    /// The number of records at the end of the log that were appended again, because they may not have been synced.
    pub records_moved: u64,
    /// The number of bytes cut from the end of the log as a torn write, not counting records of which only the payload was bad.
    pub bytes_cut: u64,
    /// Why the index was rebuilt from the segments, if it was.
    pub index_rebuilt: Option<String>,
    /// Whether a requested rebuild found damage in the log, and therefore kept the old index.
    pub is_index_kept: bool,
    /// Newly found damage whose records nothing can name. It has ended the disk's identity in every partition.
    pub holes: Vec<CorruptLocation>,
    /// Whether one of the anchor file's two slots was unreadable, after a torn write or corruption.
    ///
    /// Each slot stores the promise horizon: an upper bound on the timestamps of the ballots that the disk has promised. Earlier
    /// releases wrote a new horizon to only one slot, which may be the unreadable one. The caller should therefore derive a new
    /// horizon from the current time.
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
    /// The number of rows for objects and their versions.
    pub rows: u64,
    /// The number of rows for parts of multipart uploads.
    pub parts: u64,
    /// Chunks.
    pub chunks: u64,
    /// Bytes of live records. Bytes that several chunks share count once for each chunk.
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
    /// Whether the disk may have lost data because a write or sync failed. Such a disk accepts no more writes, and must not vote
    /// as the same replica again.
    ///
    /// If writes are closed and this is false, a restart reopens them.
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
