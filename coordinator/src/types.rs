//! What the coordinator is asked, and what it answers.

use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{Generation, PartitionId};
use ringfort_ring::register::lock::Held;
use ringfort_ring::register::operations::{OperationRecord, RecentOperations};
use ringfort_ring::register::versions::Version;
use ringfort_wire::id::{BucketId, InvocationDigest, OperationId, RowKey, UploadId};
use ringfort_wire::manifest::{BodyOwner, ChunkRef, DecodeError, KeyState, PartState};
use ringfort_wire::message::{ObjectSummary, UploadSummary};
use tokio::time::Instant;

/// A bucket, as every request to its rows must name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BucketRef {
    /// Its id.
    pub id: BucketId,
    /// The generation of its rules that the request was judged by.
    pub generation: Generation,
    /// K, the number of its index shards.
    pub shard_count: u16,
    /// Where its rows are taken to be, whatever K says: for repair, which knows a row's partition and not its bucket.
    pub partition: Option<PartitionId>,
}

impl BucketRef {
    /// The bucket that holds buckets and access keys.
    pub const SYSTEM: Self = Self {
        id: BucketId::SYSTEM,
        generation: Generation(0),
        shard_count: 1,
        partition: None,
    };

    /// The bucket of a row as a replica knows it: by the row's partition and the generation that it holds.
    #[must_use]
    pub fn of_row(id: BucketId, generation: Generation, partition: PartitionId) -> Self {
        Self {
            id,
            generation,
            shard_count: 1,
            partition: Some(partition),
        }
    }
}

/// The state of a row after repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mended {
    /// Whoever answers has it.
    Whole,
    /// A disk that is behind has no room for it.
    NoRoom,
}

/// One client operation, the same over all attempts of the coordinator.
#[derive(Clone, Debug)]
pub struct OperationContext {
    /// Its identity.
    pub id: OperationId,
    /// What makes an SDK's retry of the same invocation known; `None` where the client named none.
    pub invocation: Option<InvocationDigest>,
    /// When the answer is owed at the latest.
    pub deadline: Instant,
}

/// A register's state: a key's or a part's.
pub trait RegisterState: Clone + Default + Send + Sync + 'static {
    /// The bytes that are stored.
    fn encode_state(&self) -> Bytes;
    /// Reads them.
    ///
    /// # Errors
    /// If they are not of a known version, or not whole.
    fn decode_state(bytes: &[u8]) -> Result<Self, DecodeError>;
    /// Which operations made it.
    fn operations(&self) -> &RecentOperations;
    /// Which operations made it.
    fn operations_mut(&mut self) -> &mut RecentOperations;
    /// Whether an inline body belongs to it: its length in bytes.
    fn inline_len(&self) -> u64;
    /// Whether it holds something that the value before it does not, and that is more than a note.
    fn adds_to(&self, before: Option<&Self>) -> bool;
    /// It is chosen: the time that replicas had to wait for is past.
    fn end_wait(&mut self);
    /// Holds it against the lock of the value that it is to take the place of.
    ///
    /// # Errors
    /// What is locked would be gone.
    fn keep_lock(&mut self, before: &Self, now_ms: u64) -> Result<(), Held>;
}

macro_rules! register_state {
    ($name:ident, $inline:expr, $adds:expr, $end_wait:expr, $keep_lock:expr) => {
        impl RegisterState for $name {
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
                let inline: fn(&$name) -> u64 = $inline;
                inline(self)
            }
            fn adds_to(&self, before: Option<&Self>) -> bool {
                let adds: fn(&$name, Option<&$name>) -> bool = $adds;
                adds(self, before)
            }
            fn end_wait(&mut self) {
                let end_wait: fn(&mut $name) = $end_wait;
                end_wait(self);
            }
            fn keep_lock(&mut self, before: &Self, now_ms: u64) -> Result<(), Held> {
                let keep_lock: fn(&mut $name, &$name, u64) -> Result<(), Held> = $keep_lock;
                keep_lock(self, before, now_ms)
            }
        }
    };
}

register_state!(
    KeyState,
    |state| {
        use ringfort_wire::manifest::BodyPlace;
        match &state.head {
            Some(head) if head.body == BodyPlace::Inline => head.size,
            _ => 0,
        }
    },
    |state, before| {
        let version = |state: &KeyState| state.head.as_ref().map(|head| head.version);
        let is_new_head = state.head.is_some() && version(state) != before.and_then(version);
        let uploads_before = before.map_or(0, |before| before.uploads.len());
        let labels = |state: &KeyState| {
            let extensions = state.head.iter().flat_map(|head| &head.extensions);
            extensions.map(|(_, bytes)| bytes.len()).sum::<usize>()
        };
        is_new_head
            || state.uploads.len() > uploads_before
            || labels(state) > before.map_or(0, labels)
    },
    KeyState::end_wait,
    KeyState::keep_lock
);
register_state!(
    PartState,
    |_| 0,
    |state, _| state.part.is_some(),
    |_| {},
    |_, _, _| Ok(())
);

/// What a proposal finds, inside the round.
#[derive(Debug)]
pub struct Seen<'a, S> {
    /// The value; `None` over the empty register.
    pub state: Option<&'a S>,
    /// The ballot of the attempt: what is written now is written at this ballot. A new version's id.
    pub ballot: Ballot,
    /// The ballot at which the value seen was accepted; zero over the empty register.
    pub accepted: Ballot,
}

impl<S> Seen<'_, S> {
    /// When this write takes place, for people, in milliseconds since 1970: never before the one that it replaces, of
    /// `before_ms`. It goes by the ballot, as the order of writes does, unless that was asked for and is no clock's.
    #[must_use]
    pub fn written_ms(&self, now_ms: u64, before_ms: u64) -> u64 {
        let written_ms = match self.ballot.is_asked() {
            true => now_ms,
            false => self.ballot.time.ms(),
        };
        written_ms.max(before_ms)
    }
}

/// What a proposal makes of what it finds. Evaluated again in each attempt.
#[derive(Debug)]
pub enum Change<S, R> {
    /// Write this value. Its `operations` are filled in by the coordinator, which carries the seen value's on and
    /// adds this one; `answer` is kept with it, for the answer to a retry.
    Write {
        /// The new value.
        state: S,
        /// The inline body beside it.
        body: InlineBody,
        /// What a retry of the same invocation is told.
        answer: Vec<u8>,
    },
    /// Write these rows of versions first, then what follows, which is a [`Change::Write`]. An attempt does so only where the
    /// value seen is known to be chosen; where it is not, that comes first.
    WriteBehind {
        /// The rows, in the key's partition.
        rows: Vec<RowWrite>,
        /// The new value.
        then: Box<Change<S, R>>,
    },
    /// A condition fails, or there is nothing to do: write nothing and answer this, once it is definite.
    Refuse(R),
}

/// The row of a version as it is to be, whatever it was.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowWrite {
    /// Which.
    pub row: RowKey,
    /// Its encoded state.
    pub state: Bytes,
    /// The inline body beside it; kept: that of the key's value.
    pub body: InlineBody,
}

/// Which inline body goes with a new value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InlineBody {
    /// None, or an empty one.
    None,
    /// This one.
    New(Bytes),
    /// The one of the value seen: the head stays what it is.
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
        /// What was kept for the answer, and the ballot that applied it.
        record: OperationRecord,
        /// The value now.
        state: S,
    },
    /// The refusal is definite: nothing was written.
    Refused(R),
}

/// Why a write has no definite answer of its own.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Nothing was written: too few replicas answer.
    #[error("not enough replicas: {0}")]
    NotEnoughReplicas(String),
    /// Nothing was written: concurrent writes kept winning.
    #[error("nothing was written: concurrent writes kept winning")]
    Conflict,
    /// Nothing was written, and nothing will be under this identity: the operation began so long ago that its chunks
    /// count as left behind. Start over, with a new identity and new chunks.
    #[error("the operation took too long")]
    TooOld,
    /// It may have happened, once.
    #[error("the outcome is unknown: {0}")]
    OutcomeUnknown(String),
    /// Nothing was written: the bucket has changed since the request was judged. Look it up again.
    #[error("the bucket has changed")]
    BucketChanged,
    /// Nothing was written: the replicas' disks are full.
    #[error("the disks are full")]
    Full,
    /// Nothing was written: a version that would be gone is locked.
    #[error("the version is locked")]
    Locked,
    /// Nothing was written: what is stored cannot be read by this release.
    #[error("cannot read stored data: {0}")]
    Corrupt(String),
}

/// Why a read has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// Too few replicas answer.
    #[error("not enough replicas: {0}")]
    NotEnoughReplicas(String),
    /// The bucket has changed since the request was judged. Look it up again.
    #[error("the bucket has changed")]
    BucketChanged,
    /// No replica has good bytes.
    #[error("no intact copy: {0}")]
    Corrupt(String),
}

/// A row as a read answers it.
#[derive(Clone, Debug)]
pub struct ReadRow<S> {
    /// The chosen ballot; zero over the empty register.
    pub ballot: Ballot,
    /// The value; `None` over the empty register.
    pub state: Option<S>,
    /// The inline body, where there is one and it was wanted.
    pub body: Bytes,
}

/// A body that is on its majorities, and that no register names yet.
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
    /// Only keys that begin so.
    pub prefix: String,
    /// Only keys behind this position.
    pub after: ringfort_wire::message::After,
    /// Folds keys; `None` or not empty.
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
        /// Its open uploads, by rising id.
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

/// A page of a listing: entries in byte order, every one judged like a GET.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListPage {
    /// The entries.
    pub entries: Vec<Listed>,
    /// Whether there is more.
    pub is_truncated: bool,
    /// Where it goes on, if that is not behind the last entry: everything before was looked at.
    pub next: Option<ringfort_wire::message::After>,
}

/// Which versions to list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionQuery {
    /// Only keys that begin so.
    pub prefix: String,
    /// Only versions behind this position.
    pub after: AfterVersion,
    /// Folds keys; `None` or not empty.
    pub delimiter: Option<String>,
    /// At most this many entries, 1 to 1,000.
    pub limit: usize,
}

/// A position in the order of versions: by key, those of one key from the newest to the oldest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AfterVersion {
    /// Behind all versions of this key, or at another place between keys.
    Key(ringfort_wire::message::After),
    /// Behind this version of a key.
    Version(ringfort_wire::id::ObjectKey, Ballot),
}

/// One entry of a page of versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListedVersion {
    /// A version.
    Version {
        /// Its key.
        key: String,
        /// The version.
        version: Version,
        /// Whether it is the newest of its key.
        is_latest: bool,
        /// What a listing says of the object, and who owns its chunks; `None`: a delete marker.
        object: Option<(ObjectSummary, BodyOwner)>,
    },
    /// Keys folded by the delimiter.
    Prefix(String),
}

/// A page of versions, every one judged like a GET.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionPage {
    /// The entries.
    pub entries: Vec<ListedVersion>,
    /// If there may be more: the key and version, or the common prefix, after which it begins. A page that found only removed
    /// versions in its time has no entries, and names how far it got.
    pub next: Option<(String, Option<Ballot>)>,
}

/// A part of an open upload as a read answers it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedPart {
    /// 1 to 10,000.
    pub number: u16,
    /// The part.
    pub part: ringfort_wire::manifest::PartHead,
    /// The chunks of the parts that it has replaced.
    pub replaced: Vec<ChunkRef>,
}

/// Which upload of which key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadRef {
    /// The key.
    pub key: ringfort_wire::id::ObjectKey,
    /// The upload.
    pub upload: UploadId,
}
