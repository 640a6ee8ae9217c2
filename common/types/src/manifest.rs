//! What a register holds: a key's state, a part's state, and the list of an object's chunks.
//!
//! Encoded as one version byte and a postcard body. Readers know every version ever written. Fields added later (versions, tags,
//! retention, encryption, erasure coding) travel in [`Extensions`]. Those that a reader must not ignore are a [`ExtensionTag`], which
//! raises the version byte (see [`crate::form`]).

use crate::access_list::access_list;
use crate::compressed::PACKED_SIZE;
use crate::data_key::{KEY_ORIGIN, UPLOAD_KEY};
use crate::extensions::Extension;
pub use crate::extensions::Extensions;
use crate::form::{ExtensionTag, check_forms, check_version, version_of};
use crate::history_gaps::HISTORY_GAPS_TAG;
use crate::id::{BucketId, ChunkId, ObjectKey, OperationId, UploadId};
use crate::locks::read_lock;
use crate::sealed::sealed_len;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::PartitionId;
use ringfort_ring::register::operations::RecentOperations;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// The tag of the extension that names replaced chunks.
const REPLACED: Extension<Vec<ChunkRef>> = Extension::new(ExtensionTag::optional(1));

pub use crate::body_place::BodyPlace;

/// Why a state cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The value is empty.
    #[error("an empty value")]
    Empty,
    /// Written by a newer release.
    #[error("format version {0} is newer than this release")]
    Version(u8),
    /// Holds something that a newer release wrote and that must not be ignored.
    #[error("it holds form {0:#06x}, which came after this release")]
    Form(u16),
    /// The body does not match its version.
    #[error("malformed: {0:?}")]
    Malformed(Malformed),
    /// The body names a kind of value that its version does not have.
    #[error("malformed: an unknown variant")]
    UnknownVariant,
}

/// Why postcard could not read a value from a slice.
pub type Malformed = postcard::DeserializerError<postcard::UnexpectedEnd, std::convert::Infallible>;

/// The value of one key's register.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct KeyState {
    /// The object, or nothing (a tombstone).
    pub head: Option<Box<ObjectHead>>,
    /// Open multipart uploads, oldest first.
    pub uploads: Vec<OpenUpload>,
    /// Ended uploads, oldest first, kept to answer retries.
    pub ended: Vec<EndedUpload>,
    /// The recent operations that produced this value.
    pub operations: RecentOperations,
    /// Fields added by later releases.
    pub extensions: Extensions,
}

#[cfg(test)]
ringfort_pins::pin!(
    "register-state",
    types: [KeyState, PartState, BodyList],
    extensions: [REPLACED],
);

/// An object's metadata and the location of its body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectHead {
    /// The ballot of the proposal that first made this version; it stays through identity rounds.
    pub version: Ballot,
    /// Who owns its chunks.
    pub owner: BodyOwner,
    /// Last-Modified, milliseconds since 1970.
    pub modified_ms: u64,
    /// Bytes of the body.
    pub size: u64,
    /// The ETag without quotes.
    pub etag: String,
    /// Standard headers as they are returned (lower-case name, value): `content-type`, `cache-control`, ….
    pub headers: Vec<(String, String)>,
    /// User metadata: lower-case name without `x-amz-meta-`, value.
    pub metadata: Vec<(String, String)>,
    /// Checksums of the whole object.
    pub checksums: Vec<StoredChecksum>,
    /// For a multipart object: how many parts it has. Zero: it was put in one piece.
    pub part_count: u16,
    /// Where the body is, and its key.
    pub body: BodyPlace,
    /// Fields added by later releases.
    pub extensions: Extensions,
}

/// Who owns an object's chunks, fixed for life (docs/internals/design/garbage.md).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum BodyOwner {
    /// Written by one PUT or Copy.
    Operation(OperationId),
    /// Written by the parts of an upload.
    Upload(UploadId),
}

/// A checksum as stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredChecksum {
    /// The algorithm.
    pub algorithm: ChecksumKind,
    /// Whether it is a checksum of the parts' checksums.
    pub is_composite: bool,
    /// The digest, raw.
    pub value: Vec<u8>,
}

/// S3's additional checksums. Discriminants are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum ChecksumKind {
    /// CRC-32 (ISO-HDLC).
    Crc32 = 0,
    /// CRC-32C (Castagnoli).
    Crc32c = 1,
    /// CRC-64/NVME.
    Crc64Nvme = 2,
    /// SHA-1.
    Sha1 = 3,
    /// SHA-256.
    Sha256 = 4,
    /// SHA-512.
    Sha512 = 5,
    /// MD5.
    Md5 = 6,
    /// XXH64.
    XxHash64 = 7,
    /// XXH3 with 64 bits.
    XxHash3 = 8,
    /// XXH3 with 128 bits.
    XxHash128 = 9,
}

/// The chunks of a body, in order, and the parts that it was made of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct BodyList {
    /// The chunks.
    pub chunks: Vec<ChunkRef>,
    /// For a multipart object: its parts, in ascending order.
    pub parts: Vec<PartSummary>,
}

impl BodyList {
    /// Above this many encoded bytes the list is stored as chunks itself.
    pub const INLINE_MAX_BYTES: usize = 16 * 1024;
}

/// One immutable chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkRef {
    /// Its id, which also determines its partition.
    pub id: ChunkId,
    /// Its stored length in bytes, 1 to [`ChunkRef::MAX_BYTES`].
    pub len: u32,
    /// BLAKE3 of its bytes or, if it is sealed, a [`crate::sealed::ChunkSeal`].
    pub digest: [u8; 32],
}

impl ChunkRef {
    /// The most of a body that one chunk holds.
    pub const PLAIN_MAX_BYTES: u32 = 4 * 1024 * 1024;
    /// The largest chunk, as stored.
    pub const MAX_BYTES: u32 = sealed_len(Self::PLAIN_MAX_BYTES);
}

/// A part of a completed multipart object, for GET with `partNumber` and GetObjectAttributes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartSummary {
    /// 1 to 10,000.
    pub number: u16,
    /// Bytes.
    pub size: u64,
    /// Its checksums.
    pub checksums: Vec<StoredChecksum>,
}

/// A multipart upload that is open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenUpload {
    /// Its id.
    pub id: UploadId,
    /// When it was created, milliseconds since 1970.
    pub initiated_ms: u64,
    /// Who created it: an access key's owner.
    pub initiator: String,
    /// Standard headers for the completed object.
    pub headers: Vec<(String, String)>,
    /// User metadata for the completed object.
    pub metadata: Vec<(String, String)>,
    /// The checksum that the client chose, and whether it is composite.
    pub checksum: Option<(ChecksumKind, bool)>,
    /// Fields added by later releases.
    pub extensions: Extensions,
}

/// A multipart upload that has ended, kept to answer retries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedUpload {
    /// Its id.
    pub id: UploadId,
    /// When it ended, milliseconds since 1970.
    pub ended_ms: u64,
    /// How it ended.
    pub how: UploadEnd,
}

impl EndedUpload {
    /// How long it is remembered. Until then, repeating the same Complete gets the same answer.
    pub const KEPT_MS: u64 = 7 * 24 * 60 * 60 * 1000;
}

/// How an upload ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UploadEnd {
    /// Aborted.
    Aborted,
    /// Completed, with this answer.
    Completed {
        /// The object's ETag.
        etag: String,
        /// The object's version.
        version: Ballot,
        /// The object's checksums.
        checksums: Vec<StoredChecksum>,
        /// Digest of the list of parts that the request named: a different list is a different request.
        parts_digest: [u8; 16],
    },
}

/// The value of one part's register.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct PartState {
    /// The part, or nothing.
    pub part: Option<PartHead>,
    /// The recent operations that produced this value.
    pub operations: RecentOperations,
    /// Fields added by later releases.
    pub extensions: Extensions,
}

/// A part of an open upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct PartHead {
    /// When it was uploaded, milliseconds since 1970.
    pub modified_ms: u64,
    /// Bytes.
    pub size: u64,
    /// MD5 of its bytes.
    pub md5: [u8; 16],
    /// Its checksums.
    pub checksums: Vec<StoredChecksum>,
    /// Its bytes.
    pub chunks: Vec<ChunkRef>,
    /// Fields added by later releases.
    pub extensions: Extensions,
}

/// Who wrote a chunk; fixed for life, and stored with it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ChunkOwner {
    /// The bucket.
    pub bucket: BucketId,
    /// The key's partition, which never changes: whoever holds the chunk can ask for its owner.
    pub partition: PartitionId,
    /// The key.
    pub key: ObjectKey,
    /// The operation or upload.
    pub owner: BodyOwner,
}

/// A value whose version byte says what its reader must understand.
trait HasExtensions {
    /// All extensions in it.
    fn extensions(&self) -> impl Iterator<Item = &Extensions>;
    /// Whether it holds a sealed body, which raises the version byte as a form does.
    fn is_sealed(&self) -> bool {
        false
    }
    /// Rejects forms that cannot be decoded.
    fn check(&self) -> Result<(), DecodeError> {
        Ok(())
    }
}

impl HasExtensions for KeyState {
    fn extensions(&self) -> impl Iterator<Item = &Extensions> {
        let of_head = self.head.iter().map(|head| &head.extensions);
        let of_uploads = self.uploads.iter().map(|upload| &upload.extensions);
        of_head.chain(of_uploads).chain([&self.extensions])
    }

    fn is_sealed(&self) -> bool {
        self.head.iter().any(|head| head.body.key().is_some())
    }

    fn check(&self) -> Result<(), DecodeError> {
        if let Some(head) = &self.head {
            read_lock(&head.extensions)?;
            head.extensions.get(PACKED_SIZE)?;
            head.check_tier()?;
        }
        for upload in &self.uploads {
            upload.extensions.get(UPLOAD_KEY)?;
            upload.extensions.get(KEY_ORIGIN)?;
        }
        for extensions in self.extensions() {
            access_list(extensions)?;
        }
        for (_, head) in self.read_overrides()?.amended() {
            check_forms([&head.extensions], ExtensionTag::ALL)?;
            read_lock(&head.extensions)?;
            access_list(&head.extensions)?;
            head.extensions.get(PACKED_SIZE)?;
            head.check_tier()?;
        }
        self.extensions.get(crate::rewrites::REWRITES)?;
        self.read_outbox()?;
        self.read_merges()?;
        self.read_stamp()?;
        self.extensions.get(crate::stamp::HIDDEN)?;
        self.noted_versions().map(drop)
    }
}

impl HasExtensions for PartState {
    fn extensions(&self) -> impl Iterator<Item = &Extensions> {
        let of_part = self.part.iter().map(|part| &part.extensions);
        of_part.chain([&self.extensions])
    }
}

impl HasExtensions for BodyList {
    fn extensions(&self) -> impl Iterator<Item = &Extensions> {
        std::iter::empty()
    }
}

/// The lowest version byte of a state that holds a sealed body.
const SEALED_VERSION: u8 = 4;

fn encode<T: Serialize + HasExtensions>(value: &T) -> Bytes {
    // Room for most values, so that the vector does not grow byte by byte.
    let mut bytes = Vec::with_capacity(384);
    let least = if value.is_sealed() { SEALED_VERSION } else { 1 };
    bytes.push(version_of(value.extensions()).max(least));
    postcard::to_extend(value, &mut bytes)
        .expect("serialising plain data to a vector does not fail");
    Bytes::from(bytes)
}

fn decode<T: DeserializeOwned + HasExtensions>(
    bytes: &[u8],
    known: &[ExtensionTag],
) -> Result<T, DecodeError> {
    let (version, body) = bytes.split_first().ok_or(DecodeError::Empty)?;
    check_version(*version)?;
    let value: T = postcard::from_bytes(body).map_err(DecodeError::Malformed)?;
    check_forms(value.extensions(), known)?;
    value.check()?;
    Ok(value)
}

macro_rules! codec {
    ($($name:ident),*) => {$(
        impl $name {
            /// The bytes that are stored and sent.
            pub fn encode(&self) -> Bytes {
                encode(self)
            }

            /// Reads what [`Self::encode`] wrote.
            ///
            /// # Errors
            /// If the version is unknown, or the bytes are incomplete.
            pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
                decode(bytes, ExtensionTag::ALL)
            }
        }
    )*};
}

codec!(KeyState, PartState, BodyList);

impl KeyState {
    /// Whether it has no object and no open upload. Such a row counts as a tombstone.
    pub fn is_tombstone(&self) -> bool {
        self.head.is_none() && self.uploads.is_empty()
    }

    /// Whether the whole row may be dropped once it is old enough (docs/internals/design/garbage.md): it is a tombstone that carries
    /// nothing. Ended uploads keep it while they are remembered, and so does any extension but the gaps in its history and its
    /// former copy cursors.
    pub fn is_collectable(&self, now_ms: u64) -> bool {
        let is_over =
            |ended: &EndedUpload| now_ms.saturating_sub(ended.ended_ms) >= EndedUpload::KEPT_MS;
        let expendable = [HISTORY_GAPS_TAG.tag(), ExtensionTag::FORMER_CURSORS.tag()];
        self.is_tombstone()
            && self.ended.iter().all(is_over)
            && self.extensions.iter().all(|it| expendable.contains(&it.0))
    }

    /// Whether an upload is open.
    pub fn has_open(&self, upload: UploadId) -> bool {
        self.uploads.iter().any(|open| open.id == upload)
    }
}

impl PartState {
    /// The most replaced chunks to remember. Any more are left to orphan collection.
    const REPLACED_MAX: usize = 8_192;

    /// Replaces the part. The old part's chunks are kept and remembered, because a Complete may be using them.
    pub fn replace(&mut self, part: PartHead) {
        let before = self.part.replace(part).map(|before| before.chunks);
        let mut replaced = self.replaced();
        replaced.extend(before.unwrap_or_default());
        replaced.truncate(Self::REPLACED_MAX);
        self.extensions.set(
            REPLACED,
            Some(&replaced).filter(|chunks| !chunks.is_empty()),
        );
    }

    /// Whether replacing the part would leave more chunks behind than the state can name.
    pub fn would_forget_chunks(&self) -> bool {
        let own = self.part.as_ref().map_or(0, |part| part.chunks.len());
        self.replaced().len() + own > Self::REPLACED_MAX
    }

    /// The bytes of the part, and of those that it has replaced.
    pub fn bytes_held(&self) -> u64 {
        let replaced = self
            .replaced()
            .into_iter()
            .map(|chunk| u64::from(chunk.plain_len()));
        replaced.fold(
            self.part.as_ref().map_or(0, |part| part.size),
            u64::saturating_add,
        )
    }

    /// The chunks of the parts that this one has replaced.
    pub fn replaced(&self) -> Vec<ChunkRef> {
        self.extensions
            .get(REPLACED)
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    /// Whether the whole row may be dropped once it is old enough: it names no part and no chunks, and carries nothing.
    pub fn is_collectable(&self) -> bool {
        self.part.is_none() && self.extensions.is_empty()
    }

    /// Leaves nothing but the operations: the part's upload has ended.
    pub fn clear(&mut self) {
        self.part = None;
        self.extensions.set(REPLACED, None);
    }
}

#[cfg(test)]
mod tests;
