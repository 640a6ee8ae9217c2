//! Operations as values: small enough to print, and complete enough to do again.

use super::condition::{ReadCondition, Tag, Validator, WriteCondition};
use super::digest::{Algorithm, Kind, Promise};
use super::expected::Refusal;
use super::labels::{self, Labels, Tags};
use super::range::Range;
use crate::texture;
use bytes::Bytes;

/// The keys of a test: close to each other, and each of them odd in some way.
pub const KEYS: [&str; 16] = [
    "a",
    "a/",
    "a/b",
    "a//b",
    "a/b/c",
    "a/b/d",
    "ab",
    "/a",
    "../a",
    "b c+d%20",
    "b?x=1&y#z",
    "\u{e9}",
    "e\u{301}",
    "c\u{1}<&>\"'\r\n\t",
    "~*!()@:,;=$",
    "\u{ffff}\u{1f600}",
];

/// How many buckets a test knows.
pub const BUCKETS: usize = 2;

/// A place for an object, by the numbers of its bucket and key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct At {
    /// Below [`BUCKETS`].
    pub bucket: usize,
    /// Of [`KEYS`].
    pub key: usize,
}

impl At {
    /// The key's text.
    #[must_use]
    pub fn key(self) -> &'static str {
        KEYS[self.key]
    }
}

/// A body: so many bytes that follow from the first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Content {
    /// Its first byte.
    pub first: u8,
    /// Its length.
    pub len: usize,
}

impl Content {
    /// The bytes. Any few of them in a row tell where they are, for the first 64 KiB. Bodies differ in how well they shrink.
    #[must_use]
    pub fn bytes(self) -> Bytes {
        let mut block = Vec::with_capacity(1 << 16);
        for row in 0..=u8::MAX {
            block.extend((0..=u8::MAX).map(|column| match column % 4 {
                0 => row.wrapping_mul(7).wrapping_add(self.first),
                _ => column.wrapping_add(self.first),
            }));
        }
        let mut body = block.repeat(self.len / block.len() + 1);
        body.truncate(self.len);
        if let Some(rest) = body.get_mut(1..) {
            texture::vary(rest, (self.len as u64) << 8 | u64::from(self.first));
        }
        body.into()
    }
}

/// Headers that are stored with an object.
pub type Described = Vec<(&'static str, &'static str)>;

/// Which version a request names. Every object is its own only one.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum Version {
    /// None.
    #[default]
    Latest,
    /// `null`, the one that there is.
    Null,
    /// One that never was.
    Unknown,
}

impl Version {
    /// The id.
    #[must_use]
    pub fn id(self) -> Option<&'static str> {
        match self {
            Self::Latest => None,
            Self::Null => Some("null"),
            Self::Unknown => Some("AZ5n1PPUjOCMHLyyfq0ayjoZ5RZLfVQK"),
        }
    }
}

/// What a copy takes over.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Directive {
    /// All, as nothing else is said.
    Implied,
    /// All, whatever headers come with the request.
    Copy(Described),
    /// The bytes, and these headers.
    Replace(Described),
}

/// Which listing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Listing {
    /// ListObjects.
    Objects,
    /// ListObjectsV2.
    ObjectsV2 {
        /// `fetch-owner`.
        shows_owner: bool,
    },
    /// ListObjectVersions.
    Versions,
}

/// What a listing is to show. All of its pages are asked for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shown {
    /// `prefix`.
    pub prefix: Option<&'static str>,
    /// `delimiter`.
    pub delimiter: Option<&'static str>,
    /// `max-keys` or `max-uploads`.
    pub max: Option<usize>,
    /// `start-after`, `marker` or `key-marker`.
    pub after: Option<&'static str>,
    /// `encoding-type=url`.
    pub is_encoded: bool,
}

/// Which parts are to be shown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShownParts {
    /// How many a page.
    pub max: Option<usize>,
    /// Behind this number.
    pub after: Option<usize>,
}

/// How an object is read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Read {
    /// HEAD, not GET.
    pub is_head: bool,
    /// `versionId`.
    pub version: Version,
    /// What is demanded of it.
    pub condition: ReadCondition,
    /// `Range`.
    pub range: Option<Range>,
    /// `If-Range`.
    pub if_range: Option<Validator>,
    /// `partNumber`.
    pub part: Option<usize>,
    /// `x-amz-checksum-mode`.
    pub shows_checksum: bool,
    /// `response-…`: headers that the answer is to have.
    pub overrides: Described,
}

/// An operation. Uploads have the number that their Create gave them.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(
    missing_docs,
    reason = "they are S3's operations, and their parameters S3's"
)]
pub enum Operation {
    /// The same request a second time, as an SDK sends it that has missed the first answer.
    Twice(Box<Operation>),
    CreateBucket {
        bucket: usize,
    },
    HeadBucket {
        bucket: usize,
    },
    DeleteBucket {
        bucket: usize,
    },
    ListBuckets {
        max: Option<usize>,
    },
    Put {
        at: At,
        body: Content,
        described: Described,
        labels: Labels,
        promise: Promise,
        condition: WriteCondition,
    },
    GetTags {
        at: At,
        version: Version,
    },
    SetTags {
        at: At,
        version: Version,
        /// None: they are deleted.
        tags: Option<Tags>,
    },
    GetBucketTags {
        bucket: usize,
    },
    SetBucketTags {
        bucket: usize,
        /// None: they are deleted.
        tags: Option<Tags>,
    },
    Get {
        at: At,
        read: Read,
    },
    Attributes {
        at: At,
        version: Version,
        parts: ShownParts,
    },
    Delete {
        at: At,
        version: Version,
        condition: WriteCondition,
    },
    DeleteMany {
        bucket: usize,
        keys: Vec<(usize, Option<Tag>)>,
        version: Version,
        is_quiet: bool,
    },
    Copy {
        from: At,
        to: At,
        directive: Directive,
        /// A storage class. To name one is change enough for a copy in place.
        class: Option<&'static str>,
        /// What it has instead of its source's.
        tags: Option<Tags>,
        algorithm: Option<Algorithm>,
        source: ReadCondition,
        condition: WriteCondition,
    },
    List {
        bucket: usize,
        listing: Listing,
        shown: Shown,
    },
    CreateUpload {
        at: At,
        upload: usize,
        described: Described,
        labels: Labels,
        kind: Option<Kind>,
    },
    UploadPart {
        upload: usize,
        number: usize,
        body: Content,
        promise: Promise,
    },
    CopyPart {
        upload: usize,
        number: usize,
        from: At,
        range: Option<(usize, usize)>,
    },
    Complete {
        upload: usize,
        parts: Vec<(usize, Tag)>,
        /// Whether the list names the parts' checksums too.
        names_checksums: bool,
        /// What is said of the object's size: the truth or not.
        size: Option<bool>,
        condition: WriteCondition,
    },
    Abort {
        upload: usize,
    },
    ListParts {
        upload: usize,
        parts: ShownParts,
        is_encoded: bool,
    },
    ListUploads {
        bucket: usize,
        shown: Shown,
    },
}

impl Operation {
    /// Whether the answer has no body.
    #[must_use]
    pub fn is_head(&self) -> bool {
        match self {
            Self::HeadBucket { .. } => true,
            Self::Get { read, .. } => read.is_head,
            _ => false,
        }
    }

    /// The upload that it begins.
    #[must_use]
    pub fn opens(&self) -> Option<usize> {
        match self {
            Self::Twice(once) => once.opens(),
            Self::CreateUpload { upload, .. } => Some(*upload),
            _ => None,
        }
    }

    /// What is wrong with the request by itself, whatever there is.
    #[must_use]
    pub fn fault(&self) -> Option<Refusal> {
        let unknown = |condition: &WriteCondition| {
            let is_known = condition.is_known();
            (!is_known).then_some((501, "NotImplemented"))
        };
        match self {
            Self::Twice(once) => once.fault(),
            // Of several faults, the one in a header is reported.
            Self::Copy { condition, .. } | Self::Complete { condition, .. }
                if !condition.is_known() =>
            {
                unknown(condition)
            }
            Self::Put {
                promise, condition, ..
            } => unknown(condition).or(promise.refusal()),
            Self::Get { read, .. } if read.range.is_some() && read.part.is_some() => {
                Some((400, "InvalidRequest"))
            }
            Self::Get {
                read: Read { version, .. },
                ..
            }
            | Self::Attributes { version, .. } => {
                (*version == Version::Unknown).then_some((404, "NoSuchVersion"))
            }
            Self::GetTags { version, .. } | Self::SetTags { version, .. } => {
                labels::fault(*version)
            }
            Self::Delete {
                version, condition, ..
            } => {
                let asks = *version == Version::Unknown && *condition != WriteCondition::None;
                unknown(condition).or(asks.then_some((404, "NoSuchVersion")))
            }
            Self::Copy {
                from,
                to,
                directive: Directive::Implied | Directive::Copy(_),
                class: None,
                ..
            } if from == to => Some((400, "InvalidRequest")),
            Self::CreateUpload {
                kind: Some(kind), ..
            } => (!kind.is_known()).then_some((400, "InvalidRequest")),
            Self::Complete { parts, .. } if parts.is_empty() => Some((400, "MalformedXML")),
            Self::Complete { parts, .. } if parts.windows(2).any(|two| two[0].0 >= two[1].0) => {
                Some((400, "InvalidPartOrder"))
            }
            _ => None,
        }
    }
}
