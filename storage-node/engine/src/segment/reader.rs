//! Reads payloads back, verifying each 64 KiB frame's checksum before returning any of its bytes. Only encrypted chunks can be
//! read unverified, because decryption verifies them.

use super::location::Location;
use super::record_format::{
    Entry, FRAME_LEN, HEAD_LEN, RecordHeader, frame_count, frame_sum, head_crc, named_crc,
};
use crate::disk::DiskFile;
use crate::disk::sectors::proves_damage;
use crate::types::{Ciphertext, EngineError};
use bytes::Bytes;
use ringfort_ring::invariant;
use ringfort_types::fragment::FragmentSeal;
use ringfort_types::sealed::ChunkSeal;
use ringfort_wire::buffers::Buffer;
use std::ops::Range;

/// A record up to this length is read in one call.
const ONE_READ_LEN: usize = 256 << 10;

pub(crate) fn corrupt(what: &str, location: &Location) -> EngineError {
    EngineError::Corrupt {
        what: what.to_owned(),
        place: format!(
            "segment {:016x} offset {}",
            location.position.segment, location.position.offset
        ),
    }
}

fn io_error(what: &str, location: &Location, error: &std::io::Error) -> EngineError {
    // The file is too short or a sector is unreadable: this copy is bad, but another replica's may be good.
    if proves_damage(error) {
        return corrupt(what, location);
    }
    EngineError::io(format!("read {what}"), error.to_string())
}

fn to_usize(len: u32) -> usize {
    usize::try_from(len).unwrap_or(usize::MAX)
}

/// Reads and verifies a record's entry, without its payload.
pub(crate) fn read_meta(
    file: &dyn DiskFile,
    salt: &[u8; 16],
    location: &Location,
    what: &str,
) -> Result<Entry, EngineError> {
    let mut front = vec![0; HEAD_LEN + to_usize(location.meta_len)];
    file.read_exact_at(location.position.offset, &mut front)
        .map_err(|error| io_error(what, location, &error))?;
    let (head, fields, _) =
        judge_front(salt, location, &front).ok_or_else(|| corrupt(what, location))?;
    Entry::decode(head.kind, fields).ok_or_else(|| corrupt(what, location))
}

fn judge_front<'a>(
    salt: &[u8; 16],
    location: &Location,
    front: &'a [u8],
) -> Option<(RecordHeader, &'a [u8], &'a [u8])> {
    let (head_bytes, meta) = front.split_first_chunk::<HEAD_LEN>()?;
    let meta = meta.get(..to_usize(location.meta_len))?;
    let head = RecordHeader::decode(head_bytes)?;
    let is_ours = head.meta_len() == location.meta_len
        && head.payload_len == location.payload_len
        && head_crc(salt, head_bytes, meta) == named_crc(head_bytes);
    let (fields, sums) = meta.split_at_checked(to_usize(head.fields_len))?;
    is_ours.then_some((head, fields, sums))
}

/// Reads a range of a record's payload, and verifies its checksums.
pub(crate) fn read_payload(
    file: &dyn DiskFile,
    salt: &[u8; 16],
    location: &Location,
    range: Range<u32>,
    what: &str,
) -> Result<Bytes, EngineError> {
    let front_len = HEAD_LEN + to_usize(location.meta_len);
    let payload_len = to_usize(location.payload_len);
    let range = to_usize(range.start)..to_usize(range.end).min(payload_len);
    if range.is_empty() {
        return Ok(Bytes::new());
    }
    let frames = range.start / FRAME_LEN..range.end.div_ceil(FRAME_LEN);
    let bytes_from = frames.start * FRAME_LEN;
    let bytes_to = (frames.end * FRAME_LEN).min(payload_len);
    let at = location.position.offset;
    let read = |offset, len| {
        let mut bytes = Buffer::to_overwrite(len);
        match file.read_exact_at(offset, &mut bytes) {
            Ok(()) => Ok(bytes.freeze()),
            Err(error) => Err(io_error(what, location, &error)),
        }
    };

    // Use a single read if the range starts in the payload's first frame, or ends near the start of the record. Otherwise read
    // the record's head and the wanted frames separately, to skip the bytes between them.
    let (front, payload) = if bytes_from == 0 || front_len + bytes_to <= ONE_READ_LEN {
        let mut front = read(at, front_len + bytes_to)?;
        let payload = front.split_off(front_len).slice(bytes_from..);
        (front, payload)
    } else {
        let payload_at = at + (front_len + bytes_from) as u64;
        (
            read(at, front_len)?,
            read(payload_at, bytes_to - bytes_from)?,
        )
    };
    if !is_intact(salt, location, &front, frames.start, &payload) {
        return Err(corrupt(what, location));
    }
    Ok(payload.slice(range.start - bytes_from..range.end - bytes_from))
}

/// Reads a range of an encrypted chunk. The bytes are not verified here, because decryption will detect any damage.
///
/// Returns `None` if the chunk is not encrypted. The caller sends the result without TLS, so it must never get plaintext.
pub(crate) fn read_ciphertext(
    file: &dyn DiskFile,
    salt: &[u8; 16],
    location: &Location,
    range: Range<u32>,
    accepts_file: bool,
) -> Result<Option<Ciphertext>, EngineError> {
    let what = "a chunk";
    let entry = read_meta(file, salt, location, what)?;
    if !matches!(entry, Entry::Chunk { .. }) {
        return Err(corrupt(what, location));
    }
    let Some((at, len)) = locate_ciphertext(&entry, location, &range) else {
        return Ok(None);
    };
    if accepts_file && let Some(loaded) = file.load_range(at, len) {
        return Ok(Some(Ciphertext::File(loaded)));
    }
    let mut bytes = Buffer::to_overwrite(len);
    file.read_exact_at(at, &mut bytes)
        .map_err(|error| io_error(what, location, &error))?;
    Ok(Some(Ciphertext::Bytes(bytes.into_unique())))
}

/// Like [`read_ciphertext`], but only from the page cache. Returns `None` otherwise, and on any error.
pub(crate) fn read_cached_ciphertext(
    file: &dyn DiskFile,
    salt: &[u8; 16],
    location: &Location,
    range: &Range<u32>,
) -> Option<Bytes> {
    let mut front = vec![0; HEAD_LEN + to_usize(location.meta_len)];
    let is_read = file.read_cached_at(location.position.offset, &mut front);
    let (head, fields, _) = judge_front(salt, location, &front).filter(|_| is_read)?;
    let (at, len) = locate_ciphertext(&Entry::decode(head.kind, fields)?, location, range)?;
    let mut bytes = Buffer::to_overwrite(len);
    file.read_cached_at(at, &mut bytes)
        .then(|| bytes.into_unique())
}

/// Returns the offset in the file and the length of a range of a payload, if the record holds an encrypted chunk or fragment.
fn locate_ciphertext(
    entry: &Entry,
    location: &Location,
    range: &Range<u32>,
) -> Option<(u64, usize)> {
    let Entry::Chunk { digest, .. } = entry else {
        return None;
    };
    let is_sealed = ChunkSeal::parse(digest, location.payload_len).is_some()
        || FragmentSeal::parse(digest, location.payload_len).is_some();
    let start = HEAD_LEN + to_usize(location.meta_len) + to_usize(range.start);
    let len = (range.start..range.end.min(location.payload_len)).len();
    is_sealed.then_some((location.position.offset + start as u64, len))
}

/// Returns the verified payload of a small record from byte `from` on, if it is in the page cache. Returns `None` otherwise, and
/// on any error. The caller then falls back to [`read_payload`], which reports the error.
pub(crate) fn read_cached(
    file: &dyn DiskFile,
    salt: &[u8; 16],
    location: &Location,
    from: u32,
) -> Option<Bytes> {
    let front_len = HEAD_LEN + to_usize(location.meta_len);
    let len = front_len + to_usize(location.payload_len);
    let mut record = (len <= ONE_READ_LEN).then(|| Buffer::to_overwrite(len))?;
    let is_read = file.read_cached_at(location.position.offset, &mut record);
    let (front, payload) = record.split_at(front_len);
    (is_read && is_intact(salt, location, front, 0, payload))
        .then(|| record.freeze().slice(front_len + to_usize(from)..))
}

/// Whether `front` (a record's head and metadata) and `frames` (its payload from frame number `first` on) match their checksums.
fn is_intact(
    salt: &[u8; 16],
    location: &Location,
    front: &[u8],
    first: usize,
    frames: &[u8],
) -> bool {
    let Some((_, _, sums)) = judge_front(salt, location, front) else {
        return false;
    };
    invariant!(
        sums.len() == 4 * to_usize(frame_count(location.payload_len)),
        "the record at {location:?} does not have one checksum per frame"
    );
    let wanted = sums.as_chunks::<4>().0.iter().skip(first);
    for (frame, sum) in frames.chunks(FRAME_LEN).zip(wanted) {
        if frame_sum(frame).to_le_bytes() != *sum {
            return false;
        }
    }
    true
}
