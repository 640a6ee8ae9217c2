//! Chunks in the index.
//!
//! ```text
//! key := chunk id 16
//! value := partition 4, epoch 8, sequence 8, location 24, [digest 32, owner, [location of a link's own record 24]] ‖ crc32c over key and value
//! ```

use super::{IndexError, add_checksum, doubt, get_location, put_location, strip_checksum};
use crate::segment::location::Location;
use crate::segment::record_format::{Entry, FieldReader, put_owner};
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::ChunkOwner;

/// A chunk as the index holds it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChunkEntry {
    pub partition: PartitionId,
    pub epoch: Epoch,
    pub(crate) sequence: u64,
    /// The record that holds the chunk's bytes.
    pub(crate) location: Location,
    /// Set only if this chunk is a link, which shares the bytes of another chunk. This field then locates the small log record
    /// that created the link, and `location` locates the other chunk's record with the bytes.
    pub(crate) link: Option<Location>,
    /// The chunk's digest and owner, duplicated from its log record so that garbage collection need not read that record, which
    /// may be damaged. Is `None` in entries written by Ringfort's first release, which does not know this field.
    pub described: Option<([u8; 32], ChunkOwner)>,
}

impl ChunkEntry {
    /// Returns the key that decides between two entries for one chunk: the higher rank wins. At equal sequence numbers, an entry
    /// with its own bytes beats a link (which shares another chunk's bytes). This tie arises because compaction keeps the
    /// sequence number when it replaces a link with a full copy.
    pub(crate) const fn rank(&self) -> (u64, bool) {
        (self.sequence, self.link.is_none())
    }

    /// Returns the location of the log record that was written for this chunk id. If the chunk is a link (it shares another
    /// chunk's bytes), that is the link's small record, not the one with the bytes.
    pub(crate) fn own_record(&self) -> Location {
        self.link.unwrap_or(self.location)
    }

    /// Returns the log records that this chunk needs: the one with its bytes and, if it only links to another chunk's bytes, the
    /// record of that link.
    pub(crate) fn records(&self) -> impl Iterator<Item = Location> + use<> {
        std::iter::once(self.location).chain(self.link)
    }

    /// Builds a log entry that stores this chunk with its own bytes, rather than as a link to another chunk. That needs the
    /// chunk's digest and owner. Returns `None` if this index entry lacks them, as entries written by Ringfort's first release
    /// do.
    pub(crate) fn to_whole(&self, id: ChunkId) -> Option<Entry> {
        let (digest, owner) = self.described.clone()?;
        Some(Entry::Chunk {
            id,
            partition: self.partition,
            epoch: self.epoch,
            digest,
            owner,
        })
    }

    /// Reconstructs the log entry of a link (a chunk that shares another chunk's bytes) from its index entry. Returns `None`
    /// unless this chunk is a link that was logged at `at`.
    pub(crate) fn link_at(&self, id: ChunkId, at: Location) -> Option<Entry> {
        let (digest, owner) = self.described.clone().filter(|_| self.link == Some(at))?;
        Some(Entry::Link {
            id,
            partition: self.partition,
            epoch: self.epoch,
            digest,
            owner,
            target: self.location,
        })
    }

    pub(super) fn encode(&self, id: ChunkId) -> Vec<u8> {
        let mut to = Vec::with_capacity(192);
        to.extend_from_slice(&self.partition.0.to_le_bytes());
        to.extend_from_slice(&self.epoch.0.to_le_bytes());
        to.extend_from_slice(&self.sequence.to_le_bytes());
        put_location(&mut to, &self.location);
        if let Some((digest, owner)) = &self.described {
            to.extend_from_slice(digest);
            put_owner(&mut to, owner);
            if let Some(link) = &self.link {
                put_location(&mut to, link);
            }
        }
        add_checksum(&id.0, to)
    }

    pub(super) fn decode(id: &[u8], stored: &[u8]) -> Result<Self, IndexError> {
        let mut from = FieldReader(strip_checksum(id, stored)?);
        let mut read = || {
            Some(Self {
                partition: PartitionId(from.u32()?),
                epoch: Epoch(from.u64()?),
                sequence: from.u64()?,
                location: get_location(&mut from)?,
                described: match from.0 {
                    [] => None,
                    _ => Some((from.array()?, from.owner()?)),
                },
                link: match from.0 {
                    [] => None,
                    _ => Some(get_location(&mut from)?),
                },
            })
        };
        read().ok_or_else(|| doubt("a chunk is too short"))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_types::id::{BucketId, ObjectKey, UploadId};
    use ringfort_types::manifest::BodyOwner;

    #[test]
    fn an_entry_extends_the_form_of_the_first_release() {
        let id = ChunkId([1; 16]);
        let first = ChunkEntry::decode(&id.0, &add_checksum(&id.0, vec![2; 44])).unwrap();
        assert_eq!(first.described, None);
        let owner = ChunkOwner {
            bucket: BucketId([3; 16]),
            partition: PartitionId(4),
            key: ObjectKey::parse("key").unwrap(),
            owner: BodyOwner::Upload(UploadId([5; 16])),
        };
        let entry = ChunkEntry {
            described: Some(([6; 32], owner)),
            ..first
        };
        let encoded = entry.encode(id);
        assert!(encoded.starts_with(&[2; 44]));
        assert_eq!(ChunkEntry::decode(&id.0, &encoded).unwrap(), entry);
        let link = ChunkEntry {
            link: Some(entry.location),
            ..entry
        };
        let longer = link.encode(id);
        assert_eq!(longer[encoded.len() - 4..longer.len() - 4], [2; 24]);
        assert_eq!(ChunkEntry::decode(&id.0, &longer).unwrap(), link);
    }
}
