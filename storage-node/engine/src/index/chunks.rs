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
    /// The location of the small log record that created this chunk as a link, or `None` for an ordinary chunk.
    ///
    /// A link shares the bytes of another chunk. For a link, `location` points at that other chunk's record.
    pub(crate) link: Option<Location>,
    /// The chunk's digest and owner. They are also in the chunk's log record, but garbage collection needs them even if that
    /// record is damaged.
    ///
    /// This is `None` in entries of the oldest form.
    pub described: Option<([u8; 32], ChunkOwner)>,
}

impl ChunkEntry {
    /// Returns this entry's rank. Of two entries for the same chunk, the one with the higher rank wins.
    ///
    /// The higher sequence number wins. Two entries have the same number when compaction has replaced a link (a pointer to
    /// another chunk's bytes) with a full copy. The `bool` is true for the full copy, which therefore wins that tie.
    pub(crate) const fn rank(&self) -> (u64, bool) {
        (self.sequence, self.link.is_none())
    }

    /// Returns the location of the log record that created this chunk.
    ///
    /// Usually that record holds the chunk's bytes. If the chunk is a link, the record only points at another chunk's bytes.
    pub(crate) fn own_record(&self) -> Location {
        self.link.unwrap_or(self.location)
    }

    /// Returns the locations of the log records that this chunk needs.
    ///
    /// The first record holds the bytes. If the chunk is a link to another chunk's bytes, the link's own record follows.
    pub(crate) fn records(&self) -> impl Iterator<Item = Location> + use<> {
        std::iter::once(self.location).chain(self.link)
    }

    /// Builds an ordinary `Entry::Chunk` for this chunk, even if the chunk is now a link to another chunk's bytes.
    ///
    /// Returns `None` if the index does not have the chunk's digest and owner. Entries of the oldest form lack them.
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

    /// Reconstructs this chunk's `Entry::Link`, the log entry that points at another chunk's bytes.
    ///
    /// Returns `None` if this chunk is not a link, or if the link's record is not at `at`.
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
