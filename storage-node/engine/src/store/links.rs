//! Finds the links that point at a given log record. A link is a chunk that shares the bytes of another chunk.

use super::Store;
use crate::index::chunks::ChunkEntry;
use crate::index::links::LinkKey;
use crate::segment::location::Position;
use crate::types::EngineError;
use ringfort_types::id::ChunkId;
use std::ops::Bound;

impl Store {
    /// Returns the first live link whose key is greater than `after`. A link is a chunk that shares another chunk's bytes.
    ///
    /// Returns `None` if no more links point into the segment `after.target.segment`.
    pub(crate) fn next_link(
        &self,
        mut after: LinkKey,
    ) -> Result<Option<(LinkKey, ChunkEntry)>, EngineError> {
        let segment = after.target.segment;
        while let Some(link) = self.next_listed_link(after)?
            && link.target.segment == segment
        {
            let chunk = self.chunk(link.id)?;
            if let Some(chunk) = chunk.filter(|it| LinkKey::of(link.id, it) == Some(link)) {
                return Ok(Some((link, chunk)));
            }
            after = link;
        }
        Ok(None)
    }

    /// Returns the first link key greater than `after`, looking both in memory and in the index file.
    ///
    /// The key may be stale: its chunk may have been removed or replaced since.
    fn next_listed_link(&self, after: LinkKey) -> Result<Option<LinkKey>, EngineError> {
        self.reading(|| {
            // Look in memory first, and then in the index file. Checkpoints move links from memory to the file, so the opposite
            // order could miss a link.
            let in_memory = {
                let state = self.state.read();
                let tables = [Some(&state.active), state.frozen.as_deref()];
                let behind = (Bound::Excluded(after), Bound::Unbounded);
                let tables = tables.into_iter().flatten();
                let firsts = tables.filter_map(|table| table.links.range(behind).next());
                firsts.min().copied()
            };
            let below = self.index.snapshot()?.links(after, 1)?;
            Ok(below.into_iter().chain(in_memory).min())
        })
    }

    /// Returns the ids of the live chunks that link to the record at `target` to share its bytes.
    pub(crate) fn links_to(&self, target: Position) -> Result<Vec<ChunkId>, EngineError> {
        let mut ids = Vec::new();
        let mut after = LinkKey::before(target);
        while let Some((link, _)) = self.next_link(after)?
            && link.target == target
        {
            ids.push(link.id);
            after = link;
        }
        Ok(ids)
    }

    /// Notes that a segment has damaged bytes.
    pub(crate) fn note_rot(&self, segment: u64) {
        let mut state = self.state.write();
        state.segments.change(segment, |it| it.has_rot = true);
    }
}
