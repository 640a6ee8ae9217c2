//! A segment file: its name, its header, its salt.
//!
//! ```text
//! segment-<number, 16 hexadecimal digits>
//! header (4096 bytes) :=  0  8  magic "RFSEGMNT"
//!                         8  4  version (1)
//!                        12 16  disk id
//!                        28 16  cluster id
//!                        44  8  number
//!                        52  8  first sequence: no change with a lower one was first written in a segment from here on
//!                        60  8  number of the segment begun before this one
//!                        68  4  crc32c of the bytes before
//! records from 4096, each at a multiple of 64, each commit at a multiple of 512; then zeros
//! ```
//!
//! Numbers rise and are never reused.

use super::location::Position;
use super::record_format::FieldReader;
use crate::disk::handle_cache::FileHandleCache;
use crate::disk::sectors::proves_damage;
use crate::disk::{Disk, DiskFile, sync_failed};
use ringfort_ring::id::{ClusterId, DiskId};
use std::io::{self, IoSlice};
use std::sync::Arc;

pub(crate) const HEADER_LEN: u64 = 4096;
/// The length of a header's fields and checksum.
const USED_LEN: usize = 72;
const MAGIC: [u8; 8] = *b"RFSEGMNT";
const VERSION: u32 = 1;
const PREFIX: &str = "segment-";

/// A segment file and its header. The newest segment's file stays open for writing. The others are opened on demand.
#[derive(Debug)]
pub struct SegmentFile {
    pub number: u64,
    pub(crate) first_sequence: u64,
    /// The number of the segment that was begun before this one. For segments older than the last checkpoint, the header is
    /// not read and this is 0.
    pub previous: u64,
    pub(crate) salt: [u8; 16],
    pub file: Arc<dyn DiskFile>,
}

/// The file's name.
pub(crate) fn segment_name(number: u64) -> String {
    format!("{PREFIX}{number:016x}")
}

/// Parses the segment number from a file name.
pub(crate) fn segment_number(name: &str) -> Option<u64> {
    let digits = name.strip_prefix(PREFIX)?;
    let number = u64::from_str_radix(digits, 16).ok()?;
    (segment_name(number) == name).then_some(number)
}

/// Derives the salt that is mixed into the checksums of a segment's records.
///
/// Clients do not know the salt, so they cannot upload bytes that a scan would mistake for a record. The salt is derived rather
/// than stored, so that it survives damage to the segment's header.
pub(crate) fn salt(disk: DiskId, cluster: ClusterId, number: u64) -> [u8; 16] {
    let mut hasher = blake3::Hasher::new_derive_key("ringfort segment record salt, version 1");
    hasher.update(&disk.0);
    hasher.update(&cluster.0);
    hasher.update(&number.to_le_bytes());
    let mut salt = [0; 16];
    salt.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    salt
}

impl SegmentFile {
    /// Creates the file, durably. On failure, removes it again if the disk allows.
    pub fn create(
        disk: &dyn Disk,
        disk_id: DiskId,
        cluster: ClusterId,
        number: u64,
        first_sequence: u64,
        previous: u64,
        len_bytes: u64,
    ) -> io::Result<Self> {
        let name = segment_name(number);
        let file = disk.create(&name, len_bytes.max(HEADER_LEN))?;

        let mut header = Vec::with_capacity(USED_LEN);
        header.extend_from_slice(&MAGIC);
        header.extend_from_slice(&VERSION.to_le_bytes());
        header.extend_from_slice(&disk_id.0);
        header.extend_from_slice(&cluster.0);
        header.extend_from_slice(&number.to_le_bytes());
        header.extend_from_slice(&first_sequence.to_le_bytes());
        header.extend_from_slice(&previous.to_le_bytes());
        header.extend_from_slice(&crc32c::crc32c(&header).to_le_bytes());

        let durable = file
            .write_all_at(0, &[IoSlice::new(&header)])
            .and_then(|()| file.sync().map_err(sync_failed))
            .and_then(|()| disk.sync_directory().map_err(sync_failed));
        if let Err(error) = durable {
            // Free the name for the next attempt. Ignore a failure to do so: a file without records is harmless, and the caller
            // needs the first error.
            drop(disk.remove(&name));
            return Err(error);
        }

        Ok(Self {
            number,
            first_sequence,
            previous,
            salt: salt(disk_id, cluster, number),
            file,
        })
    }

    /// Opens a segment and reads its header. If the header is corrupt, the records stay readable, and `first_sequence` is set to
    /// 0. That value is safe, because it makes compaction assume that the segment may hold records of any age.
    pub fn open(
        file: Arc<dyn DiskFile>,
        disk_id: DiskId,
        cluster: ClusterId,
        number: u64,
    ) -> io::Result<Self> {
        let header = read_header(|into| file.read_exact_at(0, into))?;
        let (first_sequence, previous) =
            decode_header(&header, disk_id, cluster, number).unwrap_or((0, 0));
        Ok(Self {
            number,
            first_sequence,
            previous,
            salt: salt(disk_id, cluster, number),
            file,
        })
    }

    /// Describes a segment from its entry in the index, without reading its header. The file is opened by the first read.
    pub fn listed(
        files: &Arc<FileHandleCache>,
        disk_id: DiskId,
        cluster: ClusterId,
        number: u64,
        first_sequence: u64,
    ) -> Self {
        Self {
            number,
            first_sequence,
            previous: 0,
            salt: salt(disk_id, cluster, number),
            file: files.file(segment_name(number)),
        }
    }

    /// The same segment with a different file handle.
    fn with(&self, file: Arc<dyn DiskFile>) -> Self {
        Self { file, ..*self }
    }

    /// The same segment with a read-only handle.
    pub(crate) fn to_read(&self, files: &Arc<FileHandleCache>) -> Self {
        self.with(files.file(segment_name(self.number)))
    }

    /// The same segment with a writable handle.
    pub(crate) fn to_write(&self, disk: &dyn Disk) -> io::Result<Self> {
        Ok(self.with(disk.open(&segment_name(self.number))?))
    }

    /// Whether the segment's header can be read from the disk, and agrees with the values in `self`.
    pub(crate) fn is_header_good(&self, disk_id: DiskId, cluster: ClusterId) -> io::Result<bool> {
        let header = read_header(|into| self.file.read_uncached_at(0, into))?;
        let said = decode_header(&header, disk_id, cluster, self.number);
        Ok(said.is_some_and(|(first_sequence, _)| first_sequence == self.first_sequence))
    }

    /// Where records begin.
    pub fn begin(&self) -> Position {
        self.at(HEADER_LEN)
    }

    pub(crate) fn at(&self, offset: u64) -> Position {
        let segment = self.number;
        Position { segment, offset }
    }
}

/// Returns the ids of the disk and the cluster from a segment's header, or `None` if the header is damaged.
pub(crate) fn ids_in_header(file: &dyn DiskFile, number: u64) -> Option<(DiskId, ClusterId)> {
    const IDS_AT: usize = MAGIC.len() + size_of::<u32>();
    let header = read_header(|into| file.read_exact_at(0, into)).ok()?;
    let mut from = FieldReader(&header[IDS_AT..]);
    let disk_id = DiskId(from.array()?);
    let cluster = ClusterId(from.array()?);
    decode_header(&header, disk_id, cluster, number).map(|_| (disk_id, cluster))
}

/// Returns the used part of a header, or zeros if it lies in a bad sector or the file is too short.
fn read_header(read: impl FnOnce(&mut [u8]) -> io::Result<()>) -> io::Result<[u8; USED_LEN]> {
    let mut header = [0; USED_LEN];
    match read(&mut header) {
        Err(error) if proves_damage(&error) => Ok([0; USED_LEN]),
        read => read.map(|()| header),
    }
}

fn decode_header(
    header: &[u8; USED_LEN],
    disk_id: DiskId,
    cluster: ClusterId,
    number: u64,
) -> Option<(u64, u64)> {
    let (said, crc) = header.split_at(68);
    if crc != crc32c::crc32c(said).to_le_bytes() {
        return None;
    }
    let mut from = FieldReader(said);
    let is_ours = from.array()? == MAGIC
        && from.u32()? == VERSION
        && from.array()? == disk_id.0
        && from.array()? == cluster.0
        && from.u64()? == number;
    is_ours.then_some((from.u64()?, from.u64()?))
}
