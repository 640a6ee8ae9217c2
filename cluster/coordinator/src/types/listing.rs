//! The queries and pages of listings.

use ringfort_ring::ballot::Ballot;
use ringfort_ring::register::stamp::Stamp;
use ringfort_ring::register::versions::Version;
use ringfort_types::manifest::{BodyOwner, ChunkRef};
use ringfort_wire::message::{ObjectSummary, UploadSummary};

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
    Version(FoundVersion),
    /// Keys folded by the delimiter.
    Prefix(String),
}

/// A version, as a listing shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundVersion {
    /// Its key.
    pub key: String,
    /// The version.
    pub version: Version,
    /// The id that it had in another store.
    pub original_id: Option<String>,
    /// Whether it is the newest of its key.
    pub is_latest: bool,
    /// The object's summary and the owner of its chunks. `None` for a delete marker.
    pub object: Option<(ObjectSummary, BodyOwner)>,
    /// Which snapshots hold it.
    pub stamp: Stamp,
}

impl VersionPage {
    /// Takes out the entries that are versions.
    pub fn take_versions(&mut self) -> impl Iterator<Item = FoundVersion> {
        self.entries.drain(..).filter_map(|entry| match entry {
            ListedVersion::Version(it) => Some(it),
            ListedVersion::Prefix(_) => None,
        })
    }
}

impl ListedVersion {
    /// What a page that ends with it continues after.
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
