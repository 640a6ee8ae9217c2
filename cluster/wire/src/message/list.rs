//! Listing a bucket, and raising its generation: requests to all of a node's shards at once.

use super::summary::{self, ObjectSummary, UploadSummary};
use super::versions::VersionsSummary;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{DiskId, Epoch, Generation, PartitionId, Shard};
use ringfort_ring::quorum::Replica;
use ringfort_ring::register::acceptor::Refusal;
use ringfort_types::id::{BucketId, ObjectKey};
use ringfort_types::manifest::BodyOwner;
use serde::{Deserialize, Serialize};

/// One shard of the bucket on one replica of the node asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardClaim {
    /// The shard.
    pub shard: Shard,
    /// Its partition.
    pub partition: PartitionId,
    /// The addressed replica.
    pub to: Replica,
    /// The row's epoch, as the caller knows it.
    pub epoch: Epoch,
}

/// A flag in [`ListRequest::examine_limit`]: a listing of uploads may omit the rows that [mention
/// none](crate::glance::mentions_uploads).
pub const SPARSE_LISTING: u32 = 1 << 31;
/// A flag in [`ListRequest::examine_limit`]: end the page after [`BRIEF_DEAD_ROWS`] consecutive dead rows, even if they belong to
/// shards that were not requested.
pub const BRIEF_LISTING: u32 = 1 << 30;
/// The number of consecutive dead rows that ends a [brief](BRIEF_LISTING) page.
pub const BRIEF_DEAD_ROWS: usize = 256;

/// List rows in the byte order of their keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListRequest {
    /// The bucket.
    pub bucket: BucketId,
    /// Its generation, as the caller knows it.
    pub generation: Generation,
    /// K, the number of the bucket's shards.
    pub shard_count: u16,
    /// The shards wanted.
    pub shards: Vec<ShardClaim>,
    /// Only keys with this prefix.
    pub prefix: String,
    /// Only keys after this position.
    pub after: After,
    /// Keys that contain it after the prefix are folded into one entry. Not empty.
    pub delimiter: Option<String>,
    /// At most this many entries.
    pub limit: u32,
    /// At most this many rows are examined, whether or not they match. The highest bits are [`SPARSE_LISTING`] and
    /// [`BRIEF_LISTING`].
    pub examine_limit: u32,
    /// What counts as live.
    pub what: ListWhat,
}

/// A position in the order of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum After {
    /// Before the first key.
    Start,
    /// After this key, which is excluded.
    Key(String),
    /// At this text: a key equal to it is shown.
    At(String),
    /// After every key with this prefix.
    Prefix(String),
}

/// What to list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListWhat {
    /// Rows with an object.
    Objects,
    /// Rows with an open upload.
    Uploads,
    /// Rows with a version, including the rows of older versions.
    Versions,
}

/// The answer to a List.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListReply {
    /// What was found.
    Page {
        /// In the byte order of key or prefix.
        entries: Vec<ListEntry>,
        /// How far the scan got: everything at or before this key (as [`After::Key`] or [`After::Prefix`]) was examined. `None`:
        /// to the end.
        examined_to: Option<After>,
    },
    /// A shard's claim was refused; nothing was listed.
    Refused {
        /// Which one.
        shard: Shard,
        /// Why.
        refusal: Refusal,
    },
}

/// One entry of a listing. Rows come in the byte order of their keys, with a prefix at the position of its witness.
///
/// Every examined row is included, even dead ones, except those covered by an earlier [`ListEntry::Prefix`]. Under a common
/// prefix, dead rows are included up to the first live one, which is the witness; the rest are skipped. With
/// [`SPARSE_LISTING`], only rows that mention an upload count. Rows that a [`NoteDeadRowsRequest`] has named may be omitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListEntry {
    /// A row, live or not: a tombstone hides an older live row of another replica.
    Row {
        /// The key.
        key: ObjectKey,
        /// Its durable ballot.
        accepted: Ballot,
        /// Its object, or `None` for a tombstone.
        #[serde(with = "summary::object")]
        object: Option<ObjectSummary>,
        /// Its open uploads (only in a listing of uploads).
        uploads: Vec<UploadSummary>,
    },
    /// Keys folded by the delimiter, and a live one among them as their witness.
    Prefix {
        /// The key up to and including the delimiter.
        prefix: String,
        /// The first live key of this node under the prefix, after the requested position.
        witness: ObjectKey,
        /// The witness row's durable ballot.
        accepted: Ballot,
    },
    /// A row, live or not, in a listing of versions.
    Version {
        /// The key, or that of an older version's row.
        key: ObjectKey,
        /// Its durable ballot.
        accepted: Ballot,
        /// Its versions; empty for a tombstone. Boxed, because it would otherwise make every entry 50% larger.
        versions: Box<VersionsSummary>,
        /// Its object, or `None` for a delete marker or a tombstone.
        #[serde(with = "summary::object")]
        object: Option<ObjectSummary>,
        /// Who owns the chunks of the object.
        owner: Option<BodyOwner>,
    },
}

impl ListEntry {
    /// An upper bound on its encoded size, used to limit pages.
    pub fn bytes_at_most(&self) -> usize {
        /// Tags, lengths, numbers and a ballot, at their longest.
        const FIXED: usize = 96;
        match self {
            Self::Row {
                key,
                object,
                uploads,
                ..
            } => {
                let object = object.as_ref().map_or(0, ObjectSummary::bytes_at_most);
                let uploads = uploads.iter().map(UploadSummary::bytes_at_most);
                FIXED + key.as_bytes().len() + object + uploads.sum::<usize>()
            }
            Self::Prefix {
                prefix, witness, ..
            } => FIXED + prefix.len() + witness.as_bytes().len(),
            Self::Version {
                key,
                object,
                versions,
                ..
            } => {
                /// Ids of three versions and an owner.
                const IDS: usize = 160;
                let object = object.as_ref().map_or(0, ObjectSummary::bytes_at_most);
                FIXED + IDS + key.as_bytes().len() + object + versions.extra_bytes_at_most()
            }
        }
    }
}

/// The common prefix that a key is folded into: the key up to and including the first delimiter after `prefix`. `None` if it is
/// not folded.
pub fn common_prefix<'a>(key: &'a str, prefix: &str, delimiter: Option<&str>) -> Option<&'a str> {
    let delimiter = delimiter?;
    let rest = key.strip_prefix(prefix)?;
    let end = prefix.len() + rest.find(delimiter)? + delimiter.len();
    Some(&key[..end])
}

/// These rows are chosen, and one kind of listing shows nothing for them. The disk may omit them from such listings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteDeadRowsRequest {
    /// The addressed disk.
    pub disk: DiskId,
    /// The bucket.
    pub bucket: BucketId,
    /// The kind of listing.
    pub what: ListWhat,
    /// Each row's key, and the ballot at which a majority has held it.
    pub rows: Vec<(ObjectKey, Ballot)>,
}

/// The answer to a NoteDeadRows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteDeadRowsReply {}

/// Hold a bucket's generation on these replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaiseRequest {
    /// The bucket.
    pub bucket: BucketId,
    /// The generation to hold, if it is higher than the one held.
    pub generation: Generation,
    /// The addressed shards and replicas.
    pub shards: Vec<ShardClaim>,
}

/// The answer to a Raise: given when every Accept admitted under an older generation is durable or dropped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaiseReply {
    /// One for each shard of the request: `None` if the generation is held, otherwise why not.
    pub refusals: Vec<Option<Refusal>>,
}
