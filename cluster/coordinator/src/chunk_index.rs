//! Finds the chunks that hold a range of a body, and caches long chunk lists.
//!
//! A long list is itself stored in chunks. Without the cache, each range would fetch and decode all of it, and a download in
//! ranges would take quadratic time. Chunks never change, so a list that is cached under its own chunks is never stale.
//!
//! A cached list does not prove that the stored one is intact. So whatever verifies a body uses [`Coordinator::body_list`], or
//! reads the whole body. Both bypass the cache.

use super::{Coordinator, ReadError};
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{DefaultHashBuilder, OptionsBuilder, Weighter};
use ringfort_types::id::ChunkId;
use ringfort_types::manifest::{BodyList, BodyPlace, ChunkRef};
use ringfort_wire::task::boxed;
use std::ops::Range;
use std::sync::Arc;

/// About how much memory a part takes, with its checksums.
const PART_BYTES: usize = 256;

/// A body's list, with the offset of each chunk.
#[derive(Clone)]
pub struct ChunkIndex {
    /// The body's chunks and parts.
    pub list: Arc<BodyList>,
    /// Where each chunk's plaintext begins in the body, and finally the body's size.
    offsets: Arc<[u64]>,
}

impl ChunkIndex {
    /// Indexes the list of a body of `size` bytes. Fails if the chunks do not add up to that.
    pub(super) fn new(place: &BodyPlace, list: BodyList, size: u64) -> Result<Self, ReadError> {
        let mut offsets = Vec::with_capacity(list.chunks.len() + 1);
        let mut total = 0;
        offsets.push(total);
        for len in list.chunks.iter().map_while(|chunk| place.plain_len(chunk)) {
            total += u64::from(len);
            offsets.push(total);
        }
        if total != size || offsets.len() <= list.chunks.len() {
            let why = format!("its chunks hold {total} of {size} bytes");
            return Err(ReadError::Corrupt(why));
        }
        Ok(Self {
            list: Arc::new(list),
            offsets: offsets.into(),
        })
    }

    /// Splits a range of the body into the chunks that it touches, each with the range that is needed of that chunk's plaintext.
    pub(super) fn pieces(&self, range: Range<u64>) -> impl Iterator<Item = (ChunkRef, Range<u32>)> {
        let first = self.offsets[1..].partition_point(|end| *end <= range.start);
        let spans = self.offsets[first..].windows(2);
        spans
            .zip(&self.list.chunks[first..])
            .map_while(move |(span, chunk)| {
                let within =
                    |offset: u64| u32::try_from(offset.clamp(span[0], span[1]) - span[0]).ok();
                let wanted = within(range.start)?..within(range.end)?;
                (!wanted.is_empty()).then_some((*chunk, wanted))
            })
    }

    /// Returns the positions of the chunks that lie wholly within `range`, and the bytes that they hold. `None` if there are none.
    pub fn whole_chunks(&self, range: &Range<u64>) -> Option<(Range<usize>, Range<u64>)> {
        let first = self.offsets.partition_point(|start| *start < range.start);
        let end = self.offsets[1..].partition_point(|end| *end <= range.end);
        (first < end).then(|| (first..end, self.offsets[first]..self.offsets[end]))
    }
}

/// The indexes of recently used bodies, under the ids of the chunks that hold their lists.
pub(super) struct IndexCache(Cache<Vec<ChunkId>, ChunkIndex, Footprint>);

#[derive(Clone)]
struct Footprint;

impl<K> Weighter<K, ChunkIndex> for Footprint {
    fn weight(&self, _: &K, index: &ChunkIndex) -> u64 {
        let chunks = index.list.chunks.capacity() * size_of::<ChunkRef>();
        (chunks + size_of_val(&*index.offsets) + index.list.parts.len() * PART_BYTES) as u64
    }
}

impl IndexCache {
    pub(super) fn new(bytes_max: usize) -> Self {
        // With a single shard, one long list may use the whole budget.
        let options = OptionsBuilder::new()
            .shards(1)
            .estimated_items_capacity(bytes_max / BodyList::INLINE_MAX_BYTES)
            .weight_capacity(bytes_max as u64)
            .build()
            .expect("both capacities are set");
        let hasher = DefaultHashBuilder::default();
        Self(Cache::with_options(
            options,
            Footprint,
            hasher,
            DefaultLifecycle::default(),
        ))
    }
}

impl Coordinator {
    /// Indexes a body of `size` bytes by its stored list.
    pub(super) async fn read_index(
        &self,
        place: &BodyPlace,
        size: u64,
    ) -> Result<ChunkIndex, ReadError> {
        ChunkIndex::new(place, self.body_list(place).await?, size)
    }

    /// Returns the index of a body of `size` bytes, from the cache if possible.
    ///
    /// # Errors
    /// As [`Self::data_chunks`].
    #[boxed]
    pub async fn cached_index(
        &self,
        place: &BodyPlace,
        size: u64,
    ) -> Result<ChunkIndex, ReadError> {
        if !place.has_external_list() {
            return self.read_index(place, size).await;
        }
        let IndexCache(cache) = &self.inner.index_cache;
        let ids = Vec::from_iter(place.named_chunks().map(|chunk| chunk.id));
        if let Some(index) = cache.get(&ids) {
            return Ok(index);
        }
        // Concurrent misses do not wait for each other. A download is polled only as fast as its client reads, so one stalled
        // client could hold up the others.
        let index = self.read_index(place, size).await?;
        cache.insert(ids, index.clone());
        Ok(index)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "test code")]
    use super::*;

    fn index(size: u64) -> Result<ChunkIndex, ReadError> {
        let chunk = |len| ChunkRef {
            id: ChunkId([0; 16]),
            len,
            digest: [0; 32],
        };
        let list = BodyList {
            chunks: [10, 11, 5].map(chunk).into(),
            parts: Vec::new(),
        };
        ChunkIndex::new(&BodyPlace::INLINE, list, size)
    }

    #[test]
    fn a_range_is_cut_into_parts_of_chunks() {
        assert!(index(25).is_err());
        let index = index(26).unwrap();
        let cut =
            |range| Vec::from_iter(index.pieces(range).map(|(chunk, part)| (chunk.len, part)));
        assert_eq!(cut(0..26), [(10, 0..10), (11, 0..11), (5, 0..5)]);
        assert_eq!(cut(9..11), [(10, 9..10), (11, 0..1)]);
        assert_eq!(cut(10..21), [(11, 0..11)]);
        assert_eq!(cut(3..3), []);
        assert_eq!(cut(25..99), [(5, 4..5)]);
        assert_eq!(cut(26..99), []);
    }

    #[test]
    fn only_uncut_chunks_are_whole() {
        let index = index(26).unwrap();
        let whole = |range| index.whole_chunks(&range);
        assert_eq!(whole(0..26), Some((0..3, 0..26)));
        assert_eq!(whole(1..25), Some((1..2, 10..21)));
        assert_eq!(whole(10..21), Some((1..2, 10..21)));
        assert_eq!(
            [1..20, 10..10, 22..26, 27..30].map(whole),
            [None, None, None, None]
        );
    }
}
