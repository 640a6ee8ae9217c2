//! The coordinator's request, result and error types.

use crate::ClockBounds;
use crate::rounds::Rounds;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{Generation, PartitionId};
use ringfort_ring::register::lock::Held;
use ringfort_ring::register::operations::{OperationRecord, RecentOperations};
use ringfort_ring::register::stamp::Stamp;
use ringfort_ring::register::versions::Version;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::{BucketId, InvocationDigest, OperationId, RowKey, UploadId};
use ringfort_types::labels::storage_class;
use ringfort_types::locks::{lock, set_lock};
use ringfort_types::manifest::{BodyOwner, ChunkRef, DecodeError, KeyState, ObjectHead, PartState};
use ringfort_wire::error::{DISKS_FULL, NO_QUORUM};
use ringfort_wire::message::{ObjectSummary, UploadSummary};
use std::borrow::Cow;
use tokio::time::Instant;

/// A bucket, as every request to its rows must name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketRef {
    /// Its id.
    pub id: BucketId,
    /// The generation of the bucket's rules that the request was checked against.
    pub generation: Generation,
    /// K, the number of its index shards.
    pub shard_count: u16,
    /// Overrides the partition that K would give. Used by repair, which knows a row's partition but not its bucket.
    pub partition: Option<PartitionId>,
    /// Its newest snapshot. While it has one, versions are stamped.
    pub latest_snapshot: Option<Generation>,
}

impl BucketRef {
    /// The bucket that holds buckets and access keys.
    pub const SYSTEM: Self = Self {
        id: BucketId::SYSTEM,
        generation: Generation(0),
        shard_count: 1,
        partition: None,
        latest_snapshot: None,
    };

    /// The bucket of a row as a replica knows it: by the row's partition and the generation that it holds.
    #[must_use]
    pub fn of_row(id: BucketId, generation: Generation, partition: PartitionId) -> Self {
        Self {
            id,
            generation,
            shard_count: 1,
            partition: Some(partition),
            latest_snapshot: None,
        }
    }
}

/// Tells a proposal whether it may go on after its bucket has changed.
pub trait BucketFollower: Sync {
    /// The bucket as it is now, unless the change affects what the proposal decides or whether it is allowed.
    fn follow(&self) -> BoxFuture<'_, Option<BucketRef>>;
}

/// The state of a row after repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairOutcome {
    /// Every replica that answers has it.
    Whole,
    /// A lagging replica's disk has no room for it.
    NoRoom,
}

/// One client operation. It stays the same across all of the coordinator's attempts.
#[derive(Clone, Debug)]
pub struct OperationContext {
    /// Its identity.
    pub id: OperationId,
    /// Identifies an SDK's retries of the same invocation. `None` if the client sent no id.
    pub invocation: Option<InvocationDigest>,
    /// Whether it may remove versions under governance retention.
    pub bypasses_governance: bool,
    /// The bucket's snapshots, in ascending order. If they do not match the bucket, no version can be removed.
    pub snapshots: Vec<Generation>,
    /// Whether the value remembers it for retries. Bookkeeping that is safe to repeat must not push out the records of clients.
    pub is_recorded: bool,
    /// The deadline for the answer.
    pub deadline: Instant,
}

/// A register's state: a key's or a part's.
pub trait RegisterState: Rounds + Clone + Default + Send + Sync + 'static {
    /// The bytes that are stored.
    fn encode_state(&self) -> Bytes;
    /// Decodes the stored bytes.
    ///
    /// # Errors
    /// If their version is unknown, or they are incomplete.
    fn decode_state(bytes: &[u8]) -> Result<Self, DecodeError>;
    /// The recent operations that produced it.
    fn operations(&self) -> &RecentOperations;
    /// The recent operations that produced it.
    fn operations_mut(&mut self) -> &mut RecentOperations;
    /// The length of its inline body in bytes, or 0 if it has none.
    fn inline_len(&self) -> u64;
    /// Whether it stores something that the previous value does not, apart from bookkeeping.
    fn adds_to(&self, before: Option<&Self>) -> bool;
    /// Called once the value is chosen: the time that replicas had to wait for has passed.
    fn end_wait(&mut self);
    /// Called if the value that this one replaces may not be chosen: carries over what must not be forgotten until it is.
    fn keep_undecided(&mut self, before: &Self);
    /// Checks this value against the lock on the value that it replaces.
    ///
    /// # Errors
    /// If the write would remove a locked version.
    fn keep_lock(&mut self, before: &Self, now_ms: u64, may_bypass: bool) -> Result<(), Held>;
    /// Whether it loses what the snapshot shows of the value that it replaces.
    fn drops_from(&self, _snapshot: Generation, _before: &Self) -> bool {
        false
    }
}

impl RegisterState for KeyState {
    fn encode_state(&self) -> Bytes {
        self.encode()
    }

    fn decode_state(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(bytes)
    }

    fn operations(&self) -> &RecentOperations {
        &self.operations
    }

    fn operations_mut(&mut self) -> &mut RecentOperations {
        &mut self.operations
    }

    fn inline_len(&self) -> u64 {
        self.head.as_ref().map_or(0, |head| head.inline_len())
    }

    fn adds_to(&self, before: Option<&Self>) -> bool {
        let version = |state: &KeyState| state.head.as_ref().map(|head| head.version);
        // A version that becomes current again is stored already.
        if before
            .zip(version(self))
            .is_some_and(|(before, id)| before.has_noted_versions() && before.counts_row(id))
        {
            return false;
        }
        let is_new_head = self.head.is_some() && version(self) != before.and_then(version);
        let uploads_before = before.map_or(0, |before| before.uploads.len());
        let heads = self
            .head
            .as_ref()
            .zip(before.and_then(|it| it.head.as_ref()));
        is_new_head
            || self.uploads.len() > uploads_before
            || heads.is_some_and(|(new, old)| change_needs_room(old, new, None))
    }

    fn end_wait(&mut self) {
        Self::end_wait(self);
    }

    /// A listing of uploads omits rows that mention none, so the last mention may go only once its end is chosen (DESIGN 4.15).
    fn keep_undecided(&mut self, before: &Self) {
        if self.ended.is_empty() {
            self.ended.extend(before.ended.last().cloned());
        }
    }

    fn keep_lock(&mut self, before: &Self, now_ms: u64, may_bypass: bool) -> Result<(), Held> {
        let mut before = Cow::Borrowed(before);
        if may_bypass && let Some(head) = &mut before.to_mut().head {
            let left = lock(&head.extensions).without_governance();
            set_lock(&mut head.extensions, &left);
        }
        Self::keep_lock(self, &before, now_ms)
    }

    fn drops_from(&self, snapshot: Generation, before: &Self) -> bool {
        Self::drops_from(self, snapshot, before)
    }
}

/// Whether full disks refuse this change to a version, because it must not use up the reserve that deletions need.
/// The extension `exempt` may grow. So may the records of label changes, or a full disk would refuse to release a legal hold.
pub(crate) fn change_needs_room(
    old: &ObjectHead,
    new: &ObjectHead,
    exempt: Option<ExtensionTag>,
) -> bool {
    let records = [
        ExtensionTag::TAG_STAMP,
        ExtensionTag::HOLD_STAMP,
        ExtensionTag::EARLIER_TAGS,
    ];
    let labels = |head: &ObjectHead| -> usize {
        let counted = head
            .extensions
            .iter()
            .filter(|(tag, _)| records.iter().chain(&exempt).all(|it| it.tag() != *tag));
        counted.map(|(_, bytes)| bytes.len()).sum()
    };
    // Such a body has found its room elsewhere, and frees the old one.
    let has_moved = new.owner != old.owner
        && (storage_class(&new.extensions) != storage_class(&old.extensions)
            || new.only_tiered().is_some());
    !has_moved && (new.body != old.body || labels(new) > labels(old))
}

impl RegisterState for PartState {
    fn encode_state(&self) -> Bytes {
        self.encode()
    }

    fn decode_state(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode(bytes)
    }

    fn operations(&self) -> &RecentOperations {
        &self.operations
    }

    fn operations_mut(&mut self) -> &mut RecentOperations {
        &mut self.operations
    }

    fn inline_len(&self) -> u64 {
        0
    }

    fn adds_to(&self, _before: Option<&Self>) -> bool {
        self.part.is_some()
    }

    fn end_wait(&mut self) {}

    fn keep_undecided(&mut self, _before: &Self) {}

    fn keep_lock(&mut self, _before: &Self, _now_ms: u64, _may_bypass: bool) -> Result<(), Held> {
        Ok(())
    }
}

/// What a proposal finds, inside the round.
#[derive(Debug)]
pub struct Seen<'a, S> {
    /// The value; `None` for the empty register.
    pub state: Option<&'a S>,
    /// The attempt's ballot. Anything written now is written at this ballot, and a new version gets it as its id.
    pub ballot: Ballot,
    /// The ballot at which the value seen was accepted; zero for the empty register.
    pub accepted: Ballot,
    /// The version rows that [`Change::ReadRows`] has asked for since this value was seen.
    pub rows: &'a [FoundRow],
    /// The time by the replicas' clocks. Unknown in the system bucket, where nothing expires.
    pub clocks: ClockBounds,
    /// The generation with which this attempt stamps versions; `None` if the bucket has no snapshots.
    pub generation: Option<Generation>,
}

impl<S> Seen<'_, S> {
    /// The time that users see for this write, in milliseconds since 1970. It is never earlier than `before_ms`, the time of the
    /// write that it replaces. Like the order of writes it follows the ballot, unless replicas asked for that ballot and it does
    /// not come from a clock. If the replicas' clocks disagree with it, theirs count.
    #[must_use]
    pub fn written_ms(&self, now_ms: u64, before_ms: u64) -> u64 {
        let written_ms = match self.ballot.is_asked() {
            true => now_ms,
            false => self.ballot.time.ms(),
        };
        self.clocks.correct(written_ms).max(before_ms)
    }

    /// Whether a majority of the replicas agrees that this time has come. By promising, they have compared the ballot with their
    /// clocks, unless they asked for it.
    #[must_use]
    pub fn has_reached(&self, time_ms: u64) -> bool {
        if self.ballot.is_asked() {
            self.clocks.has_reached(time_ms)
        } else {
            time_ms <= self.ballot.time.ms()
        }
    }
}

/// What a proposal decides to do with the value seen. Evaluated again in each attempt.
#[derive(Debug)]
pub enum Change<S, R> {
    /// Write this value. The coordinator fills in its `operations`: those of the value seen, plus this one. `answer` is stored
    /// with it so that a retry can be answered.
    Write {
        /// The new value.
        state: S,
        /// Its inline body.
        body: InlineBody,
        /// The answer for a retry of the same invocation.
        answer: Vec<u8>,
    },
    /// Write these version rows first, and then `then`, which is a [`Change::Write`]. An attempt does this only if the value seen
    /// is known to be chosen. Otherwise it settles that value first.
    WriteBehind {
        /// The rows, in the key's partition.
        rows: Vec<RowWrite>,
        /// Whether a row carries the change itself, because the feature level allows no overrides. A rival may overwrite that row
        /// unless this very attempt is chosen. So no retry recognises the write; it is applied again.
        is_in_place: bool,
        /// Whether full disks refuse the write, even if [`RegisterState::adds_to`] finds nothing new in the value.
        needs_room: bool,
        /// The new value.
        then: Box<Change<S, R>>,
    },
    /// A condition fails, or there is nothing to do: write nothing and answer this, once it is definite.
    Refuse(R),
    /// Read these version rows, and then decide again in the same attempt.
    ReadRows(Vec<RowRead>),
}

/// A version's row that a decision needs.
#[derive(Clone, Copy, Debug)]
pub struct RowRead {
    /// The version.
    pub id: Ballot,
    /// Whether it needs the inline body too.
    pub body: BodyNeed,
}

/// How much a reader needs a row's inline body, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BodyNeed {
    /// Not at all.
    None,
    /// It does without if no replica can supply the body now.
    IfIntact,
    /// The read fails without it.
    Required,
}

/// A version's row as a proposal has read it.
#[derive(Debug)]
pub struct FoundRow {
    /// The version.
    pub id: Ballot,
    /// The row's value; `None` for the empty register.
    pub state: Option<KeyState>,
    /// Its inline body; `None` if it has one that was not read.
    pub body: Option<Bytes>,
    /// What the read asked for.
    pub asked: BodyNeed,
}

/// The new contents of a version's row, regardless of what it held before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowWrite {
    /// The row to write.
    pub row: RowKey,
    /// Its encoded state.
    pub state: Bytes,
    /// Its inline body. `Keep` means the body of the key's value.
    pub body: InlineBody,
}

/// Which inline body goes with a new value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InlineBody {
    /// None, or an empty one.
    None,
    /// A new body.
    New(Bytes),
    /// The body of the value seen: the head does not change.
    Keep,
}

/// How a proposal ended.
#[derive(Debug)]
pub enum Proposed<S, R> {
    /// The new value is chosen.
    Written {
        /// At this ballot.
        ballot: Ballot,
        /// The new value.
        state: S,
        /// The value that it replaced.
        replaced: Option<S>,
    },
    /// This operation, or an earlier try of the same invocation, had been applied already.
    AlreadyDone {
        /// The stored answer, and the ballot that applied the operation.
        record: OperationRecord,
        /// The current value.
        state: S,
    },
    /// The refusal is definite: nothing was written.
    Refused(R),
}

/// Why a write failed, or has no known outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Nothing was written: too few replicas answer.
    #[error("{NO_QUORUM}: {0}")]
    NotEnoughReplicas(String),
    /// Nothing was written: concurrent writes kept winning.
    #[error("nothing was written: concurrent writes kept winning")]
    Conflict,
    /// Nothing was written, and nothing will be under this identity: the operation began so long ago that its chunks count as
    /// abandoned. Start over, with a new identity and new chunks.
    #[error("the operation took too long")]
    TooOld,
    /// It may have happened, once.
    #[error("the outcome is unknown: {0}")]
    OutcomeUnknown(String),
    /// Nothing was written: the bucket has changed since the request was checked. Look it up again.
    #[error("the bucket has changed")]
    BucketChanged,
    /// Nothing was written: the replicas' disks are full.
    #[error("{DISKS_FULL}")]
    Full,
    /// Nothing was written: the write would remove a locked version.
    #[error("the version is locked")]
    Locked,
    /// Nothing was written: this release cannot read the stored data.
    #[error("cannot read stored data: {0}")]
    Corrupt(String),
}

/// Why a read failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Too few replicas answer.
    #[error("{NO_QUORUM}: {0}")]
    NotEnoughReplicas(String),
    /// The bucket has changed since the request was checked. Look it up again.
    #[error("the bucket has changed")]
    BucketChanged,
    /// No replica has an intact copy.
    #[error("no intact copy: {0}")]
    Corrupt(String),
    /// The tier that holds the body cannot be reached.
    #[error("{0}")]
    TierUnavailable(String),
}

impl From<WriteError> for ReadError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::BucketChanged => Self::BucketChanged,
            WriteError::Corrupt(why) => Self::Corrupt(why),
            other => Self::NotEnoughReplicas(other.to_string()),
        }
    }
}

impl From<ReadError> for WriteError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::BucketChanged => Self::BucketChanged,
            ReadError::Corrupt(why) => Self::Corrupt(why),
            ReadError::NotEnoughReplicas(why) | ReadError::TierUnavailable(why) => {
                Self::NotEnoughReplicas(why)
            }
        }
    }
}

/// A row as returned by a read.
#[derive(Clone, Debug)]
pub struct ReadRow<S> {
    /// The chosen ballot; zero for the empty register.
    pub ballot: Ballot,
    /// The value; `None` for the empty register.
    pub state: Option<S>,
    /// The inline body, if there is one and it was requested.
    pub body: Bytes,
}

/// A stored body that no register refers to yet. Each of its chunks is on a majority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredBody {
    /// Small: it rides with the Accept.
    Inline(Bytes),
    /// In chunks.
    Chunks(Vec<ChunkRef>),
}

/// What to list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListQuery {
    /// Only keys with this prefix.
    pub prefix: String,
    /// Only keys after this position.
    pub after: ringfort_wire::message::After,
    /// Folds keys into common prefixes. Never empty.
    pub delimiter: Option<String>,
    /// At most this many entries, 1 to 1,000.
    pub limit: usize,
    /// Objects or uploads.
    pub what: ringfort_wire::message::ListWhat,
}

/// One entry of a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listed {
    /// An object.
    Object {
        /// Its key.
        key: String,
        /// What a listing says of it.
        summary: ObjectSummary,
    },
    /// A key with open uploads.
    Uploads {
        /// The key.
        key: String,
        /// Its open uploads, in ascending order of id.
        uploads: Vec<UploadSummary>,
    },
    /// A key with versions.
    Versions(String),
    /// Keys folded by the delimiter.
    Prefix(String),
}

impl Listed {
    /// The key or prefix.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Object { key, .. }
            | Self::Uploads { key, .. }
            | Self::Versions(key)
            | Self::Prefix(key) => key,
        }
    }
}

/// A page of a listing: entries in byte order, each as consistent as a GET.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListPage {
    /// The entries.
    pub entries: Vec<Listed>,
    /// Whether there is more.
    pub is_truncated: bool,
    /// Where to continue, if not after the last entry. Everything before this position was examined.
    pub next: Option<ringfort_wire::message::After>,
}

/// Which versions to list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionQuery {
    /// Only keys with this prefix.
    pub prefix: String,
    /// Only versions after this position.
    pub after: AfterVersion,
    /// Folds keys into common prefixes. Never empty.
    pub delimiter: Option<String>,
    /// At most this many entries, 1 to 1,000.
    pub limit: usize,
}

/// A position in the order of versions: by key, then from newest to oldest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AfterVersion {
    /// After all versions of this key, or at some other position between keys.
    Key(ringfort_wire::message::After),
    /// After this version of a key.
    Version(ringfort_types::id::ObjectKey, Ballot),
}

/// One entry of a page of versions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "nearly all entries are versions")]
pub enum ListedVersion {
    /// A version.
    Version {
        /// Its key.
        key: String,
        /// The version.
        version: Version,
        /// The id that it had in another store.
        original_id: Option<String>,
        /// Whether it is the newest of its key.
        is_latest: bool,
        /// The object's summary and the owner of its chunks. `None` for a delete marker.
        object: Option<(ObjectSummary, BodyOwner)>,
        /// Which snapshots hold it.
        stamp: Stamp,
    },
    /// Keys folded by the delimiter.
    Prefix(String),
}

impl ListedVersion {
    /// What a page that ends with it continues after.
    pub(crate) fn position(&self) -> (String, Option<Ballot>) {
        match self {
            Self::Version { key, version, .. } => (key.clone(), Some(version.id)),
            Self::Prefix(prefix) => (prefix.clone(), None),
        }
    }
}

/// A page of versions, each as consistent as a GET.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionPage {
    /// The entries.
    pub entries: Vec<ListedVersion>,
    /// Set if there may be more: the key and version, or the common prefix, to continue after. A page that timed out after
    /// finding only removed versions has no entries, and this says how far it got.
    pub next: Option<(String, Option<Ballot>)>,
}

/// A part of an open upload, as returned by a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedPart {
    /// 1 to 10,000.
    pub number: u16,
    /// The part.
    pub part: ringfort_types::manifest::PartHead,
    /// The chunks of the parts that it has replaced.
    pub replaced: Vec<ChunkRef>,
}

/// Identifies an upload of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadRef {
    /// The key.
    pub key: ringfort_types::id::ObjectKey,
    /// The upload.
    pub upload: UploadId,
}
