//! Frames: the encoding of one message on a connection. No I/O: bytes in, bytes out.
//!
//! ```text
//!   0        3      4       6        7       8         16            20     24         28            32         36           40
//!   +--------+------+-------+--------+-------+---------+-------------+------+----------+-------------+----------+------------+------+---------+
//!   | "RFW"  | ver. | kind  | type   | zero  | id      | deadline ms | era  | body len | payload len | data crc | header crc | body | payload |
//!   | 3      | u8   | u16   | u8     | u8    | u64     | u32         | u32  | u32      | u32         | u32      | u32        | …    | …       |
//!   +--------+------+-------+--------+-------+---------+-------------+------+----------+-------------+----------+------------+------+---------+
//! ```
//!
//! Numbers are little-endian. *Header crc* is the CRC-32C of the 36 bytes before it; *data crc* that of the body and the payload
//! together, or of the body alone if the payload is a sealed or long chunk. Both are in the header, so a payload can be sent without a copy or a
//! trailer. A length is trusted only after the header's checksum and the limits ([`body_max`], [`PAYLOAD_MAX_BYTES`]) were checked.
//!
//! What a body means is left to `message/` and `hello.rs`.

use crate::crc;
use crate::file_range::FileRange;
use bytes::Bytes;
use ringfort_ring::id::Era;

/// The first bytes of every frame.
const MAGIC: [u8; 3] = *b"RFW";
/// The only version so far. A later release that changes the header speaks this one until both ends have said, in
/// their hello, that they know the new one.
const VERSION: u8 = 1;

const VERSION_AT: usize = MAGIC.len();
const KIND_AT: usize = VERSION_AT + size_of::<u8>();
const TYPE_AT: usize = KIND_AT + size_of::<u16>();
const ZERO_AT: usize = TYPE_AT + size_of::<u8>();
const ID_AT: usize = ZERO_AT + size_of::<u8>();
const DEADLINE_AT: usize = ID_AT + size_of::<u64>();
const ERA_AT: usize = DEADLINE_AT + size_of::<u32>();
const BODY_LEN_AT: usize = ERA_AT + size_of::<u32>();
const PAYLOAD_LEN_AT: usize = BODY_LEN_AT + size_of::<u32>();
const DATA_CRC_AT: usize = PAYLOAD_LEN_AT + size_of::<u32>();
const HEADER_CRC_AT: usize = DATA_CRC_AT + size_of::<u32>();
/// Bytes of a header.
pub const HEADER_BYTES: usize = HEADER_CRC_AT + size_of::<u32>();

/// The longest body, except for kinds that carry a layout.
pub const BODY_MAX_BYTES: u32 = 4 * 1024 * 1024;
/// The longest body of the kinds that carry a layout. One of 65,536 partitions with five members each takes up to 3 MiB,
/// and twice that while all of them move.
pub const LAYOUT_BODY_MAX_BYTES: u32 = 16 * 1024 * 1024;
/// The longest payload.
pub const PAYLOAD_MAX_BYTES: u32 = 8 * 1024 * 1024;

/// The longest chunk that has a checksum in its frame. Longer ones rely on TLS and on digests of their own.
pub const SUMMED_MAX_BYTES: usize = 128 * 1024;

/// The longest body of a message kind.
pub const fn body_max(kind: u16) -> u32 {
    match kind {
        21 | 24..=29 | 54 | 55 => LAYOUT_BODY_MAX_BYTES,
        _ => BODY_MAX_BYTES,
    }
}

/// What a frame is for. Numbers are on the wire and never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, strum::FromRepr)]
#[repr(u8)]
pub enum FrameType {
    /// The first frame of a connection. It identifies the end that opened it.
    Hello = 1,
    /// The reply to a hello. It identifies the other end.
    Welcome = 2,
    /// A request.
    Request = 3,
    /// The answer to a request.
    Response = 4,
    /// A refusal, of the request with this id, or (id 0) of the connection.
    Error = 5,
    /// The sender of the request with this id no longer waits for its answer.
    Cancel = 6,
    /// The sender is alive.
    Heartbeat = 7,
    /// Asks the peer to send no new requests on this connection.
    GoAway = 8,
}

impl FrameType {
    /// The number on the wire.
    pub const fn number(self) -> u8 {
        self as u8
    }
}

/// Why bytes are not a frame. After any of these the connection is out of sync and is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The peer speaks another protocol.
    #[error("not a Ringfort frame")]
    Magic,
    /// A newer release's frame.
    #[error("unknown frame version {0}")]
    Version(u8),
    /// The header was damaged in transit.
    #[error("the header fails its checksum")]
    HeaderChecksum,
    /// A frame of a type that this release does not know.
    #[error("unknown frame type {0}")]
    Type(u8),
    /// The body exceeds its limit.
    #[error("a body of {0} bytes is too long")]
    BodyTooLong(u32),
    /// The payload exceeds its limit.
    #[error("a payload of {0} bytes is too long")]
    PayloadTooLong(u32),
    /// Body or payload were damaged in transit.
    #[error("the body or payload fails its checksum")]
    DataChecksum,
}

/// A header that has been read and verified.
///
/// Invariants: `body_len` and `payload_len` are within their limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// What the frame is for.
    pub frame_type: FrameType,
    /// The request's kind; 0 if there is none.
    pub kind: u16,
    /// The request's id, unique among those in progress on one connection. 0 if there is none.
    pub id: u64,
    /// How much longer the caller will wait, in milliseconds. For requests only.
    pub deadline_ms: u32,
    /// The sender's era.
    pub era: Era,
    /// Bytes of the body.
    pub body_len: u32,
    /// Bytes of the payload.
    pub payload_len: u32,
    data_crc: u32,
}

/// A frame to send: the header and body in one buffer, and the payload uncopied.
#[derive(Clone, Debug, PartialEq)]
pub struct Frame {
    /// Header and body.
    pub head: Bytes,
    /// The payload.
    pub payload: Bytes,
    /// Whether the payload is ciphertext, which need not pass through TLS.
    pub is_sealed: bool,
    /// Takes the place of a sealed payload.
    pub file: Option<Box<FileRange>>,
}

/// A frame's header fields, without the lengths and checksums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Label {
    /// What the frame is for.
    pub frame_type: FrameType,
    /// The request's kind; 0 if there is none.
    pub kind: u16,
    /// The request's id; 0 if there is none.
    pub id: u64,
    /// How much longer the caller will wait, in milliseconds.
    pub deadline_ms: u32,
    /// The sender's era.
    pub era: Era,
}

impl Label {
    /// A frame that belongs to no request.
    pub const fn plain(frame_type: FrameType, era: Era) -> Self {
        Self {
            frame_type,
            kind: 0,
            id: 0,
            deadline_ms: 0,
            era,
        }
    }
}

impl Frame {
    /// Builds a frame.
    ///
    /// # Errors
    /// `BodyTooLong` or `PayloadTooLong`.
    pub fn new(label: Label, body: &[u8], payload: Bytes) -> Result<Self, FrameError> {
        Self::build(label, body, payload, None)
    }

    /// Builds a frame whose sealed payload is in a file. Only a connection with a bypass can send it.
    pub(crate) fn of_file(label: Label, body: &[u8], file: FileRange) -> Result<Self, FrameError> {
        Self::build(label, body, Bytes::new(), Some(Box::new(file)))
    }

    /// The bytes that it takes on a connection.
    pub(crate) fn wire_len(&self) -> usize {
        self.head.len()
            + self
                .file
                .as_ref()
                .map_or(self.payload.len(), |file| file.remaining())
    }

    fn build(
        label: Label,
        body: &[u8],
        payload: Bytes,
        file: Option<Box<FileRange>>,
    ) -> Result<Self, FrameError> {
        let payload_len = file.as_ref().map_or(payload.len(), |file| file.remaining());
        let body_len =
            limited(body.len(), body_max(label.kind)).map_err(FrameError::BodyTooLong)?;
        let payload_len =
            limited(payload_len, PAYLOAD_MAX_BYTES).map_err(FrameError::PayloadTooLong)?;
        let mut head = Vec::with_capacity(HEADER_BYTES + body.len());
        head.extend_from_slice(&MAGIC);
        head.push(VERSION);
        head.extend_from_slice(&label.kind.to_le_bytes());
        head.push(label.frame_type.number());
        head.push(0);
        head.extend_from_slice(&label.id.to_le_bytes());
        head.extend_from_slice(&label.deadline_ms.to_le_bytes());
        head.extend_from_slice(&label.era.0.to_le_bytes());
        head.extend_from_slice(&body_len.to_le_bytes());
        head.extend_from_slice(&payload_len.to_le_bytes());
        head.extend_from_slice(&data_crc(label.kind, body, &payload).to_le_bytes());
        let header_crc = crc32c::crc32c(&head);
        head.extend_from_slice(&header_crc.to_le_bytes());
        head.extend_from_slice(body);
        Ok(Self {
            head: head.into(),
            file,
            is_sealed: payload_len > 0 && carries_ciphertext(label.frame_type, label.kind),
            payload,
        })
    }

    /// A frame without body or payload.
    pub fn bare(label: Label) -> Self {
        Self::new(label, &[], Bytes::new()).expect("nothing is within every limit")
    }
}

impl Header {
    /// Reads a header.
    ///
    /// # Errors
    /// If it is not one, is damaged, or names a length above the limits.
    pub fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Self, FrameError> {
        if bytes[..VERSION_AT] != MAGIC {
            return Err(FrameError::Magic);
        }
        if bytes[VERSION_AT] != VERSION {
            return Err(FrameError::Version(bytes[VERSION_AT]));
        }
        if crc32c::crc32c(&bytes[..HEADER_CRC_AT]) != u32_at(bytes, HEADER_CRC_AT) {
            return Err(FrameError::HeaderChecksum);
        }
        let frame_type =
            FrameType::from_repr(bytes[TYPE_AT]).ok_or(FrameError::Type(bytes[TYPE_AT]))?;
        let header = Self {
            frame_type,
            kind: u16::from_le_bytes(array_at(bytes, KIND_AT)),
            id: u64::from_le_bytes(array_at(bytes, ID_AT)),
            deadline_ms: u32_at(bytes, DEADLINE_AT),
            era: Era(u32_at(bytes, ERA_AT)),
            body_len: u32_at(bytes, BODY_LEN_AT),
            payload_len: u32_at(bytes, PAYLOAD_LEN_AT),
            data_crc: u32_at(bytes, DATA_CRC_AT),
        };
        if header.body_len > body_max(header.kind) {
            return Err(FrameError::BodyTooLong(header.body_len));
        }
        if header.payload_len > PAYLOAD_MAX_BYTES {
            return Err(FrameError::PayloadTooLong(header.payload_len));
        }
        Ok(header)
    }

    /// See [`Frame::is_sealed`].
    pub fn is_sealed(&self) -> bool {
        self.payload_len > 0 && carries_ciphertext(self.frame_type, self.kind)
    }

    /// Checks the body and payload against the header's checksum.
    ///
    /// # Errors
    /// `DataChecksum`.
    pub fn check(&self, body: &[u8], payload: &[u8]) -> Result<(), FrameError> {
        if data_crc(self.kind, body, payload) == self.data_crc {
            Ok(())
        } else {
            Err(FrameError::DataChecksum)
        }
    }
}

/// The kinds that concern one register: Prepare, Accept, Read and Withdraw.
pub(crate) const OF_REGISTERS: [u16; 4] = [1, 2, 3, 63];

/// The kinds whose payload is a chunk, or a part of one: StoreChunk and FetchChunk, and their sealed forms.
const OF_CHUNKS: [u16; 4] = [10, 11, 14, 15];

const OF_SEALED_CHUNKS: [u16; 2] = [14, 15];

/// Only a StoreSealedChunk and the answer to a FetchSealedChunk do. Their receivers authenticate the payload themselves.
fn carries_ciphertext(frame_type: FrameType, kind: u16) -> bool {
    matches!(
        (frame_type, kind),
        (FrameType::Request, 14) | (FrameType::Response, 15)
    )
}

fn data_crc(kind: u16, body: &[u8], payload: &[u8]) -> u32 {
    let of_body = crc::append(0, body);
    // Damage to a sealed payload should reach the check of its MAC or tags, not end the connection.
    if OF_SEALED_CHUNKS.contains(&kind) {
        return of_body;
    }
    if OF_CHUNKS.contains(&kind) && payload.len() > SUMMED_MAX_BYTES {
        return of_body;
    }
    crc::append(of_body, payload)
}

fn limited(len: usize, max: u32) -> Result<u32, u32> {
    match u32::try_from(len) {
        Ok(len) if len <= max => Ok(len),
        Ok(len) => Err(len),
        Err(_) => Err(u32::MAX),
    }
}

fn array_at<const N: usize>(bytes: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    std::array::from_fn(|index| bytes[at + index])
}

fn u32_at(bytes: &[u8; HEADER_BYTES], at: usize) -> u32 {
    u32::from_le_bytes(array_at(bytes, at))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
