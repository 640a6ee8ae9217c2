//! The queries and pages of listings.

use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::stamp::Stamp;
use ringfort_ring::register::versions::Version;
use ringfort_types::manifest::{BodyOwner, ChunkRef};
use ringfort_wire::message::{After, ListWhat, ObjectSummary, UploadSummary};

/// What to list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListQuery {
    /// Only keys with this prefix.
    pub prefix: String,
    /// Only keys after this position.
    pub after: After,
    /// Folds keys into common prefixes. Never empty.
    pub delimiter: Option<String>,
    /// At most this many entries, 1 to 1,000.
    pub limit: usize,
    /// Whether to list objects, open uploads, or keys with versions.
    pub what: ListWhat,
}

impl ListQuery {
    /// A query that folds no keys into common prefixes.
    pub fn flat(what: ListWhat, prefix: &str, after: After, limit: usize) -> Self {
        Self {
            prefix: prefix.to_owned(),
            after,
            delimiter: None,
            limit,
            what,
        }
    }
}

/// One entry of a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listed {
    /// An object.
    Object {
        /// The object's key.
        key: String,
        /// The object's size, ETag and other listed attributes.
        summary: ObjectSummary,
    },
    /// A key with open uploads.
    Uploads {
        /// The key.
        key: String,
        /// The key's open uploads, in ascending order of id.
        uploads: Vec<UploadSummary>,
    },
    /// A key with versions.
    Versions(String),
    /// A common prefix, which stands for all the keys that the delimiter groups under it.
    Prefix(String),
}

impl Listed {
    /// The key or prefix.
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
    /// Whether more entries may follow this page.
    pub is_truncated: bool,
    /// Where the next page starts, if this page timed out: everything before this position was examined. If `None`, continue
    /// after the last entry.
    pub next: Option<After>,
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

impl VersionQuery {
    /// A query that folds no keys into common prefixes.
    pub const fn flat(prefix: String, after: AfterVersion, limit: usize) -> Self {
        Self {
            prefix,
            after,
            delimiter: None,
            limit,
        }
    }
}

/// A position in the order of versions: by key, then from newest to oldest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AfterVersion {
    /// After all versions of this key, or at some other position between keys.
    Key(After),
    /// After this version of a key.
    Version(ringfort_types::id::ObjectKey, Ballot),
}

/// One entry of a page of versions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "nearly all entries are versions")]
pub enum ListedVersion {
    /// A version.
    Version(FoundVersion),
    /// A common prefix, which stands for all the keys that the delimiter groups under it.
    Prefix(String),
}

/// A version, as a listing shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundVersion {
    /// The key that the version belongs to.
    pub key: String,
    /// The version.
    pub version: Version,
    /// The id that the version had in another store, if it was imported or replicated from one.
    pub original_id: Option<String>,
    /// Whether this is the newest version of its key.
    pub is_latest: bool,
    /// The object's summary and the write or upload that stored its chunks. `None` for a delete marker.
    pub object: Option<(ObjectSummary, BodyOwner)>,
    /// The bucket's generations in which the version was written and replaced. They determine which snapshots contain the
    /// version, because each snapshot starts a new generation.
    pub stamp: Stamp,
}

impl VersionPage {
    /// Empties the page, and yields its versions without the common prefixes.
    pub fn take_versions(&mut self) -> impl Iterator<Item = FoundVersion> {
        self.entries.drain(..).filter_map(|entry| match entry {
            ListedVersion::Version(it) => Some(it),
            ListedVersion::Prefix(_) => None,
        })
    }
}

impl ListedVersion {
    /// Returns the marker for continuing after this entry: its key and version id, or its common prefix.
    pub(crate) fn position(&self) -> (String, Option<Ballot>) {
        match self {
            Self::Version(it) => (it.key.clone(), Some(it.version.id)),
            Self::Prefix(prefix) => (prefix.clone(), None),
        }
    }
}

/// A page of versions, each as consistent as a GET.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionPage {
    /// The entries.
    pub entries: Vec<ListedVersion>,
    /// The position after which the next page starts: a key and version, or a common prefix. `None` if the listing is complete.
    ///
    /// Even an empty page can have a next page. That happens if the listing times out after finding only removed versions.
    pub next: Option<(String, Option<Ballot>)>,
}

/// A part of an open upload, as returned by a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedPart {
    /// The part number, from 1 to 10,000.
    pub number: u16,
    /// The part.
    pub part: ringfort_types::manifest::PartHead,
    /// The chunks of earlier uploads of the same part number, which this part has replaced.
    pub replaced: Vec<ChunkRef>,
}
