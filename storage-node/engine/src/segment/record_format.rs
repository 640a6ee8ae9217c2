//! The byte format of a segment's records. Only this module encodes and decodes it.
//!
//! ```text
//! record  := head ‖ fields ‖ frame sums ‖ payload ‖ zeros up to a multiple of 64
//! head    :=  0  4  magic "RFr1"
//!             4  1  kind (never reused)
//!             5  1  version of the format (1)
//!             6  2  flags: bit 0 = copied forward by compaction or recovery, with its old sequence
//!             8  8  sequence: the order of changes on this disk; a copy keeps it
//!            16  4  length of fields
//!            20  4  length of payload
//!            24 16  position synced before this commit: segment, offset
//!            40 20  zero, reserved
//!            60  4  crc32c over salt ‖ head[0..60] ‖ fields ‖ frame sums
//! fields  := by kind, below; a reader ignores what follows the fields it knows (room for later ones). Zeros may follow
//!            them, to start a Chunk's payload on a page, or to end a commit on one
//! sums    := crc32c of each 64 KiB frame of the payload
//! payload := Row: state ‖ inline body.  Chunk: its bytes.  Others: nothing.
//! ```
//!
//! All numbers little-endian, except inside a ballot (24 bytes that sort). The salt is the segment's own (see
//! `segment::file`), so that bytes which a client stored, if a scan ever lands among them, cannot pass for a record.
//!
//! | kind | fields |
//! |---|---|
//! | 1 Row | partition 4, epoch 8, ballot 24, state length 4, row key |
//! | 2 DropRow | ballot 24, row key |
//! | 3 Chunk | id 16, partition 4, epoch 8, digest 32, owner |
//! | 4 DeleteChunk | id 16 |
//! | 5 Floor | partition 4, ballot 24 |
//! | 6 Bound, 7 Epoch, 9 Joined, 10 Lost, 13 Synced | partition 4, number 8 (for Lost: the join epoch plus one) |
//! | 8 Generation | bucket 16, number 8 |
//! | 15 EndMarker | nothing: the segment ends here |
//! | 16 Link | as Chunk, then the location of the Chunk record that has its bytes |
//!
//! `row key := bucket 16, key length 2, key, part? 1 (upload 16, number 2)`;
//! `owner := 1, bucket 16, partition 4, key length 2, key, operation 16, born 8`, or `2, …, upload 16`; the partition is the
//! key's. `location := segment 8, offset 8, meta length 4, payload length 4`.

pub(crate) mod entry;

pub(crate) use entry::{Entry, FactKey, number, split};

use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_types::id::{BucketId, ChunkId, ObjectKey, OperationId, PartKey, RowKey, UploadId};
use ringfort_wire::crc::{self, FrameSums};

use ringfort_types::manifest::{BodyOwner, ChunkOwner};

use super::location::{Location, Position};

/// Records begin at multiples of this.
pub(crate) const RECORD_ALIGN: u64 = 64;
/// Each group commit begins at a multiple of this size, so no two commits share a sector of 512 bytes. They may share the 4 KiB sectors
/// of most drives, which a power cut can destroy. So a disk without another replica ends each commit on a page.
pub(crate) const COMMIT_ALIGN: u64 = 512;
/// Length of the fixed head.
pub(crate) const HEAD_LEN: usize = 64;
/// Payload bytes covered by one checksum.
pub(crate) const FRAME_LEN: usize = FrameSums::FRAME_BYTES;
const FRAME_LEN_U32: u32 = 64 << 10;
/// The maximum length of the fields. A larger value means corruption.
pub(crate) const FIELDS_LEN_MAX: usize = 16 << 10;

pub(crate) const MAGIC: [u8; 4] = *b"RFr1";
const VERSION: u8 = 1;
const FLAG_COPY: u16 = 1;
const CRC_AT: usize = HEAD_LEN - 4;

/// The fixed head, decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordHeader {
    pub kind: u8,
    pub version: u8,
    pub(crate) is_copy: bool,
    pub(crate) sequence: u64,
    pub(crate) fields_len: u32,
    pub(crate) payload_len: u32,
    pub synced: Position,
}

impl RecordHeader {
    /// Decodes a head. Returns `None` if the magic or a length is invalid. Does not verify the checksum.
    pub fn decode(bytes: &[u8; HEAD_LEN]) -> Option<Self> {
        let mut from = FieldReader(bytes);
        if from.array::<4>()? != MAGIC {
            return None;
        }
        let [kind, version] = from.array()?;
        let head = Self {
            kind,
            version,
            is_copy: u16::from_le_bytes(from.array()?) & FLAG_COPY != 0,
            sequence: from.u64()?,
            fields_len: from.u32()?,
            payload_len: from.u32()?,
            synced: Position {
                segment: from.u64()?,
                offset: from.u64()?,
            },
        };
        (usize::try_from(head.fields_len).ok()? <= FIELDS_LEN_MAX).then_some(head)
    }

    /// Returns the length of the metadata between the head and the payload: the record's fields, and one checksum for each 64 KiB
    /// frame of the payload.
    pub(crate) fn meta_len(&self) -> u32 {
        self.fields_len + 4 * frame_count(self.payload_len)
    }
}

/// The number of frames in a payload.
pub(crate) fn frame_count(payload_len: u32) -> u32 {
    payload_len.div_ceil(FRAME_LEN_U32)
}

/// Bytes that a record takes, padding included.
pub(crate) fn record_len(meta_len: u32, payload_len: u32) -> u64 {
    (HEAD_LEN as u64 + u64::from(meta_len) + u64::from(payload_len)).next_multiple_of(RECORD_ALIGN)
}

/// Computes the salted checksum of everything before a record's payload: its head and its metadata.
pub(crate) fn head_crc(salt: &[u8; 16], head: &[u8; HEAD_LEN], meta: &[u8]) -> u32 {
    let crc = crc32c::crc32c(salt);
    let crc = crc32c::crc32c_append(crc, &head[..CRC_AT]);
    crc32c::crc32c_append(crc, meta)
}

/// The checksum stored in a head.
pub(crate) fn named_crc(head: &[u8; HEAD_LEN]) -> u32 {
    let mut crc = [0; 4];
    crc.copy_from_slice(&head[CRC_AT..]);
    u32::from_le_bytes(crc)
}

/// The CRC-32C of a frame.
pub(crate) fn frame_sum(frame: &[u8]) -> u32 {
    crc::append(0, frame)
}

/// Returns the offset of the byte in `frame` in which one flipped bit explains why the frame does not have the checksum `sum`.
///
/// Other damage passes for one bit with a probability of `8 * frame.len() / 2^32`: at most 1 in 8,192.
pub(crate) fn flipped_byte(frame: &[u8], sum: u32) -> Option<usize> {
    const POLYNOMIAL: u32 = 0x82f6_3b78;
    // A CRC is linear: the change that a bit causes depends only on its distance from the end.
    let difference = frame_sum(frame) ^ sum;
    let mut change: u32 = 1;
    let bit = (0..8 * frame.len()).rfind(|_| {
        change = (change >> 1) ^ ((change & 1) * POLYNOMIAL);
        change == difference
    });
    bit.map(|bit| bit / 8)
}

impl Entry {
    fn kind(&self) -> u8 {
        match self {
            Self::Row { .. } => 1,
            Self::DropRow { .. } => 2,
            Self::Chunk { .. } => 3,
            Self::DeleteChunk { .. } => 4,
            Self::Fact { key, .. } => match key {
                FactKey::Floor(_) => 5,
                FactKey::Bound(_) => 6,
                FactKey::Epoch(_) => 7,
                FactKey::Generation(_) => 8,
                FactKey::Joined(_) => 9,
                FactKey::Lost(_) => 10,
                FactKey::Synced(_) => 13,
            },
            Self::EndMarker => 15,
            Self::Link { .. } => 16,
        }
    }

    /// The entry's fields.
    pub(crate) fn encode_fields(&self) -> Vec<u8> {
        let mut to = Vec::with_capacity(128);
        match self {
            Self::Row {
                partition,
                epoch,
                ballot,
                state_len,
                key,
            } => {
                to.extend_from_slice(&partition.0.to_le_bytes());
                to.extend_from_slice(&epoch.0.to_le_bytes());
                to.extend_from_slice(&ballot.to_bytes());
                to.extend_from_slice(&state_len.to_le_bytes());
                put_row_key(&mut to, key);
            }
            Self::DropRow { key, ballot } => {
                to.extend_from_slice(&ballot.to_bytes());
                put_row_key(&mut to, key);
            }
            Self::Chunk {
                id,
                partition,
                epoch,
                digest,
                owner,
            }
            | Self::Link {
                id,
                partition,
                epoch,
                digest,
                owner,
                ..
            } => {
                to.extend_from_slice(&id.0);
                to.extend_from_slice(&partition.0.to_le_bytes());
                to.extend_from_slice(&epoch.0.to_le_bytes());
                to.extend_from_slice(digest);
                put_owner(&mut to, owner);
                if let Self::Link { target, .. } = self {
                    put_location(&mut to, target);
                }
            }
            Self::DeleteChunk { id } => to.extend_from_slice(&id.0),
            Self::Fact { key, value } => match key {
                FactKey::Floor(partition) => {
                    to.extend_from_slice(&partition.0.to_le_bytes());
                    to.extend_from_slice(&value.to_bytes());
                }
                FactKey::Bound(partition)
                | FactKey::Epoch(partition)
                | FactKey::Joined(partition)
                | FactKey::Lost(partition)
                | FactKey::Synced(partition) => {
                    to.extend_from_slice(&partition.0.to_le_bytes());
                    to.extend_from_slice(&value.time.0.to_le_bytes());
                }
                FactKey::Generation(bucket) => {
                    to.extend_from_slice(&bucket.0);
                    to.extend_from_slice(&value.time.0.to_le_bytes());
                }
            },
            Self::EndMarker => {}
        }
        to
    }

    /// Decodes the fields of a record of this kind. Returns `None` if they are invalid.
    pub fn decode(kind: u8, fields: &[u8]) -> Option<Self> {
        let mut from = FieldReader(fields);
        let from = &mut from;
        Some(match kind {
            1 => Self::Row {
                partition: PartitionId(from.u32()?),
                epoch: Epoch(from.u64()?),
                ballot: Ballot::from_bytes(from.array()?),
                state_len: from.u32()?,
                key: from.row_key()?,
            },
            2 => Self::DropRow {
                ballot: Ballot::from_bytes(from.array()?),
                key: from.row_key()?,
            },
            3 => Self::Chunk {
                id: ChunkId(from.array()?),
                partition: PartitionId(from.u32()?),
                epoch: Epoch(from.u64()?),
                digest: from.array()?,
                owner: from.owner()?,
            },
            4 => Self::DeleteChunk {
                id: ChunkId(from.array()?),
            },
            5 => Self::Fact {
                key: FactKey::Floor(PartitionId(from.u32()?)),
                value: Ballot::from_bytes(from.array()?),
            },
            6 | 7 | 9 | 10 | 13 => {
                let partition = PartitionId(from.u32()?);
                let key = match kind {
                    6 => FactKey::Bound(partition),
                    7 => FactKey::Epoch(partition),
                    9 => FactKey::Joined(partition),
                    10 => FactKey::Lost(partition),
                    _ => FactKey::Synced(partition),
                };
                Self::Fact {
                    key,
                    value: number(from.u64()?),
                }
            }
            8 => Self::Fact {
                key: FactKey::Generation(BucketId(from.array()?)),
                value: number(from.u64()?),
            },
            15 => Self::EndMarker,
            16 => Self::Link {
                id: ChunkId(from.array()?),
                partition: PartitionId(from.u32()?),
                epoch: Epoch(from.u64()?),
                digest: from.array()?,
                owner: from.owner()?,
                target: get_location(from)?,
            },
            _ => return None,
        })
    }
}

/// A record ready to be written: everything before the payload.
#[derive(Debug)]
pub(crate) struct EncodedRecord {
    pub front: Vec<u8>,
    pub(crate) meta_len: u32,
    pub(crate) payload_len: u32,
}

/// Pads `fields` with zeros, so that the record's payload starts at a multiple of `align` in the file. `offset` is where the
/// record begins.
pub(crate) fn align_payload(fields: &mut Vec<u8>, offset: u64, payload_len: usize, align: usize) {
    let front_len = HEAD_LEN + fields.len() + 4 * payload_len.div_ceil(FRAME_LEN);
    let padding = (offset + front_len as u64).wrapping_neg() % align as u64;
    fields.resize(fields.len() + usize::try_from(padding).unwrap_or(0), 0);
}

/// The fields of a record's head that tell crash recovery how the record relates to the rest of the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogOrder {
    pub sequence: u64,
    /// Whether the record is a copy of an earlier one, written by compaction, a scrub or crash recovery.
    pub is_copy: bool,
    /// The position up to which the log was synced when the record was written.
    pub synced: Position,
}

/// Encodes everything before the payload that has these checksums.
pub(crate) fn encode(
    salt: &[u8; 16],
    entry: &Entry,
    fields: &[u8],
    order: LogOrder,
    payload: &FrameSums,
) -> Option<EncodedRecord> {
    let LogOrder {
        sequence,
        is_copy,
        synced,
    } = order;
    let payload_len = u32::try_from(payload.covered_bytes()).ok()?;
    let fields_len = u32::try_from(fields.len()).ok()?;

    let mut head = [0; HEAD_LEN];
    head[..4].copy_from_slice(&MAGIC);
    head[4] = entry.kind();
    head[5] = VERSION;
    head[6..8].copy_from_slice(&u16::from(is_copy).to_le_bytes());
    head[8..16].copy_from_slice(&sequence.to_le_bytes());
    head[16..20].copy_from_slice(&fields_len.to_le_bytes());
    head[20..24].copy_from_slice(&payload_len.to_le_bytes());
    head[24..32].copy_from_slice(&synced.segment.to_le_bytes());
    head[32..40].copy_from_slice(&synced.offset.to_le_bytes());

    let sums = payload.as_slice();
    let mut front = Vec::with_capacity(HEAD_LEN + fields.len() + 4 * sums.len());
    front.extend_from_slice(&head);
    front.extend_from_slice(fields);
    for sum in sums {
        front.extend_from_slice(&sum.to_le_bytes());
    }

    let crc = head_crc(salt, &head, &front[HEAD_LEN..]);
    front[CRC_AT..HEAD_LEN].copy_from_slice(&crc.to_le_bytes());
    Some(EncodedRecord {
        meta_len: u32::try_from(front.len() - HEAD_LEN).ok()?,
        payload_len,
        front,
    })
}

impl Location {
    /// Bytes that the record takes in its segment.
    pub(crate) fn record_len(&self) -> u64 {
        record_len(self.meta_len, self.payload_len)
    }
}

/// Whether this release knows a head's format version.
pub(crate) fn is_known_version(version: u8) -> bool {
    version == VERSION
}

fn put_key(to: &mut Vec<u8>, key: &ObjectKey) {
    let len = u16::try_from(key.as_bytes().len()).unwrap_or(u16::MAX);
    to.extend_from_slice(&len.to_le_bytes());
    to.extend_from_slice(key.as_bytes());
}

fn put_row_key(to: &mut Vec<u8>, key: &RowKey) {
    to.extend_from_slice(&key.bucket.0);
    put_key(to, &key.key);
    match key.part {
        None => to.push(0),
        Some(part) => {
            to.push(1);
            to.extend_from_slice(&part.upload.0);
            to.extend_from_slice(&part.number.to_le_bytes());
        }
    }
}

pub(crate) fn put_owner(to: &mut Vec<u8>, owner: &ChunkOwner) {
    to.push(match owner.owner {
        BodyOwner::Operation(_) => 1,
        BodyOwner::Upload(_) => 2,
    });
    to.extend_from_slice(&owner.bucket.0);
    to.extend_from_slice(&owner.partition.0.to_le_bytes());
    put_key(to, &owner.key);
    match owner.owner {
        BodyOwner::Operation(operation) => {
            to.extend_from_slice(&operation.id);
            to.extend_from_slice(&operation.born.0.to_le_bytes());
        }
        BodyOwner::Upload(upload) => to.extend_from_slice(&upload.0),
    }
}

pub(crate) fn put_location(to: &mut Vec<u8>, location: &Location) {
    to.extend_from_slice(&location.position.segment.to_le_bytes());
    to.extend_from_slice(&location.position.offset.to_le_bytes());
    to.extend_from_slice(&location.meta_len.to_le_bytes());
    to.extend_from_slice(&location.payload_len.to_le_bytes());
}

pub(crate) fn get_location(from: &mut FieldReader<'_>) -> Option<Location> {
    Some(Location {
        position: Position {
            segment: from.u64()?,
            offset: from.u64()?,
        },
        meta_len: from.u32()?,
        payload_len: from.u32()?,
    })
}

/// Reads fields from the front of a byte slice. Each method returns `None` if too few bytes remain.
pub(crate) struct FieldReader<'a>(pub(crate) &'a [u8]);

impl FieldReader<'_> {
    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*array)
    }

    pub(crate) fn u32(&mut self) -> Option<u32> {
        Some(u32::from_le_bytes(self.array()?))
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        Some(u64::from_le_bytes(self.array()?))
    }

    fn key(&mut self) -> Option<ObjectKey> {
        let len = usize::from(u16::from_le_bytes(self.array()?));
        let (text, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        ObjectKey::parse_row(std::str::from_utf8(text).ok()?)
    }

    fn row_key(&mut self) -> Option<RowKey> {
        let bucket = BucketId(self.array()?);
        let key = self.key()?;
        let part = match self.array::<1>()? {
            [0] => None,
            [1] => Some(PartKey {
                upload: UploadId(self.array()?),
                number: u16::from_le_bytes(self.array()?),
            }),
            _ => return None,
        };
        Some(RowKey { bucket, key, part })
    }

    pub(crate) fn owner(&mut self) -> Option<ChunkOwner> {
        let tag = self.array::<1>()?;
        Some(ChunkOwner {
            bucket: BucketId(self.array()?),
            partition: PartitionId(self.u32()?),
            key: self.key()?,
            owner: match tag {
                [1] => BodyOwner::Operation(OperationId {
                    id: self.array()?,
                    born: Timestamp(self.u64()?),
                }),
                [2] => BodyOwner::Upload(UploadId(self.array()?)),
                _ => return None,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    mod pins;
}
