//! The index's table of links (chunks that share another chunk's bytes), sorted by the record that they point at. A segment does
//! not know which links point into it, so compaction and scrubs look them up here.
//!
//! ```text
//! key := segment 8, offset 8 (both big-endian), chunk id 16
//! value := crc32c over the key
//! ```

use super::chunks::ChunkEntry;
use super::{IndexError, add_checksum, doubt, strip_checksum};
use crate::segment::location::Position;
use crate::segment::record_format::FieldReader;
use ringfort_types::id::ChunkId;

/// A key in the index's table of links. A link is a chunk that shares another chunk's bytes.
///
/// `target` is the position of the shared bytes, and `id` is the link's own chunk id. Keys sort in the same order as their
/// encodings.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LinkKey {
    pub target: Position,
    pub id: ChunkId,
}

impl LinkKey {
    /// Returns a key that sorts just before all links to `target`.
    ///
    /// The key uses the offset one byte before `target`. Records are aligned, so no real link has that offset.
    pub(crate) fn before(target: Position) -> Self {
        let offset = target.offset.saturating_sub(1);
        Self {
            target: Position { offset, ..target },
            id: ChunkId([0; 16]),
        }
    }

    /// Returns a chunk's key in the table of links, or `None` if the chunk has its own bytes instead of linking to another
    /// chunk's.
    pub(crate) fn of(id: ChunkId, chunk: &ChunkEntry) -> Option<Self> {
        let target = chunk.location.position;
        chunk.link.map(|_| Self { target, id })
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let Position { segment, offset } = self.target;
        [
            &segment.to_be_bytes()[..],
            &offset.to_be_bytes(),
            &self.id.0,
        ]
        .concat()
    }

    pub(super) fn decode(key: &[u8], stored: &[u8]) -> Result<Self, IndexError> {
        strip_checksum(key, stored)?;
        let mut from = FieldReader(key);
        let mut read = || {
            Some(Self {
                target: Position {
                    segment: u64::from_be_bytes(from.array()?),
                    offset: u64::from_be_bytes(from.array()?),
                },
                id: ChunkId(from.array()?),
            })
        };
        read().ok_or_else(|| doubt("a link's key is too short"))
    }
}

/// Updates the table of links (chunks that share another chunk's bytes) after a chunk has changed. `old` is the chunk's previous
/// encoded entry.
pub(super) fn update(
    links: &mut redb::Table<'_, &'static [u8], &'static [u8]>,
    id: ChunkId,
    old: Option<&[u8]>,
    new: Option<&ChunkEntry>,
) -> Result<(), redb::Error> {
    // If the chunk's old entry cannot be decoded, we cannot work out which key to remove from `links`. A stale key may then
    // remain. Readers skip stale keys, and the next scrub finds them.
    let old = old.and_then(|old| ChunkEntry::decode(&id.0, old).ok());
    if let Some(link) = old.and_then(|old| LinkKey::of(id, &old)) {
        links.remove(&link.encode()[..])?;
    }
    if let Some(link) = new.and_then(|new| LinkKey::of(id, new)) {
        let key = link.encode();
        links.insert(&key[..], &add_checksum(&key, Vec::new())[..])?;
    }
    Ok(())
}
