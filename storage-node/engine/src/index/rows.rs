//! How the index encodes rows. Keys are laid out so that their byte order is the order of S3 listings.
//!
//! ```text
//! objects: key := bucket 16 ‖ object key
//! parts:   key := bucket 16 ‖ key length 2 (big-endian) ‖ object key ‖ upload 16 ‖ number 2 (big-endian)
//! value := partition 4, epoch 8, ballot 24, sequence 8, location 24, state ‖ crc32c over key and value
//! ```

use super::{
    IndexError, LOCATION_LEN, add_checksum, doubt, get_location, put_location, strip_checksum,
};
use crate::segment::location::Location;
use crate::segment::record_format::FieldReader;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_types::id::{BucketId, ObjectKey, RowKey, UploadId};

/// Selects one of the index's two tables of rows: that of objects, or that of the parts of multipart uploads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum RowTable {
    Objects,
    Parts,
}

/// A row as the index holds it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RowEntry {
    pub partition: PartitionId,
    pub epoch: Epoch,
    pub ballot: Ballot,
    pub(crate) sequence: u64,
    pub(crate) location: Location,
    pub state: Bytes,
}

impl RowEntry {
    /// Returns the value that decides between two rows for the same key. The higher ballot wins, and at equal ballots the later
    /// write.
    pub(crate) fn rank(&self) -> (Ballot, u64) {
        (self.ballot, self.sequence)
    }

    pub(super) fn encode(&self, key: &[u8]) -> Vec<u8> {
        let mut to = Vec::with_capacity(48 + LOCATION_LEN + self.state.len());
        to.extend_from_slice(&self.partition.0.to_le_bytes());
        to.extend_from_slice(&self.epoch.0.to_le_bytes());
        to.extend_from_slice(&self.ballot.to_bytes());
        to.extend_from_slice(&self.sequence.to_le_bytes());
        put_location(&mut to, &self.location);
        to.extend_from_slice(&self.state);
        add_checksum(key, to)
    }

    pub(super) fn decode(key: &[u8], stored: &[u8]) -> Result<Self, IndexError> {
        let mut from = FieldReader(strip_checksum(key, stored)?);
        let mut read = || {
            Some(Self {
                partition: PartitionId(from.u32()?),
                epoch: Epoch(from.u64()?),
                ballot: Ballot::from_bytes(from.array()?),
                sequence: from.u64()?,
                location: get_location(&mut from)?,
                state: Bytes::copy_from_slice(from.0),
            })
        };
        read().ok_or_else(|| doubt("a row is too short"))
    }
}

/// The partition, ballot and state in a row's value, without verifying its checksum.
pub(super) fn glance(stored: &[u8]) -> Option<(PartitionId, Ballot, &[u8])> {
    let (value, _) = stored.split_last_chunk::<4>()?;
    let mut from = FieldReader(value);
    let partition = PartitionId(from.u32()?);
    from.u64()?;
    let ballot = Ballot::from_bytes(from.array()?);
    Some((partition, ballot, from.0.get(8 + LOCATION_LEN..)?))
}

/// Returns the index table that holds a row, and the row's encoded key in that table.
pub(crate) fn index_key(key: &RowKey) -> (RowTable, Vec<u8>) {
    match key.part {
        None => (
            RowTable::Objects,
            object_key(key.bucket, key.key.as_bytes()),
        ),
        Some(part) => (
            RowTable::Parts,
            part_key(key.bucket, &key.key, part.upload, part.number),
        ),
    }
}

pub(crate) fn object_key(bucket: BucketId, key: &[u8]) -> Vec<u8> {
    [&bucket.0[..], key].concat()
}

pub(crate) fn part_key(
    bucket: BucketId,
    key: &ObjectKey,
    upload: UploadId,
    number: u16,
) -> Vec<u8> {
    // A key is at most 1,024 bytes.
    let len = u16::try_from(key.as_bytes().len()).unwrap_or(u16::MAX);
    [
        &bucket.0[..],
        &len.to_be_bytes(),
        key.as_bytes(),
        &upload.0,
        &number.to_be_bytes(),
    ]
    .concat()
}

/// Decodes a key of the index's `objects` table, and returns the part after the bucket id. That part names an object or one of
/// its older versions. Returns `None` if the bytes are invalid.
fn object_of(bytes: &[u8]) -> Option<ObjectKey> {
    let key = bytes.get(size_of::<BucketId>()..)?;
    ObjectKey::parse_row(std::str::from_utf8(key).ok()?)
}

/// Like [`object_of`], but reuses the allocation of `bytes`. Only the key of an object's older version, which contains a zero
/// byte, is copied.
pub(crate) fn into_object(mut bytes: Vec<u8>) -> Option<ObjectKey> {
    if bytes.get(size_of::<BucketId>()..)?.contains(&0) {
        return object_of(&bytes);
    }
    bytes.drain(..size_of::<BucketId>());
    ObjectKey::parse(String::from_utf8(bytes).ok()?)
}

/// Decodes an index key of `table`; the inverse of `index_key`. Returns `None` if the bytes are invalid.
pub(crate) fn row_key(table: RowTable, bytes: &[u8]) -> Option<RowKey> {
    let mut from = FieldReader(bytes);
    let bucket = BucketId(from.array()?);
    let text = |bytes: &[u8]| ObjectKey::parse(std::str::from_utf8(bytes).ok()?);
    Some(match table {
        RowTable::Objects => RowKey::object(bucket, object_of(bytes)?),
        RowTable::Parts => {
            let len = usize::from(u16::from_be_bytes(from.array()?));
            let (key, rest) = from.0.split_at_checked(len)?;
            let mut from = FieldReader(rest);
            let upload = UploadId(from.array()?);
            RowKey::part(
                bucket,
                text(key)?,
                upload,
                u16::from_be_bytes(from.array()?),
            )
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_the_same_whether_its_bytes_are_kept_or_copied() {
        let own = ObjectKey::parse("a").expect("a legal key");
        let row = own.row_of(Ballot::ZERO);
        let read = |key: &[u8]| into_object(object_key(BucketId::SYSTEM, key));
        assert_eq!(read(own.as_bytes()), Some(own));
        assert_eq!(read(row.as_bytes()), Some(row));
        for wrong in [&b""[..], b"a\0b", b"\xff", &[b'k'; 1_025]] {
            assert_eq!(read(wrong), None);
        }
        assert_eq!(into_object(vec![1; 15]), None);
    }
}
