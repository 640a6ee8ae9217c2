//! Lets a scrub ask the device itself, instead of the page cache or the memory of bad sectors.

use crate::Engine;
use crate::disk::sectors::SectorMemory;
use std::sync::Arc;
use tokio::time::Instant;

/// While this guard lives, all reads of a disk and of its index bypass the page cache.
#[derive(Debug)]
pub struct CacheBypass(Vec<Arc<SectorMemory>>);

impl Drop for CacheBypass {
    fn drop(&mut self) {
        self.0.iter().for_each(|it| it.end_bypass());
    }
}

impl Engine {
    /// Makes all reads bypass the page cache until the guard is dropped. The cache can hold bytes that a failed sync never wrote.
    pub fn bypass_cache(&self) -> CacheBypass {
        let memories = Vec::from_iter(self.sector_memories().cloned());
        memories.iter().for_each(|it| it.begin_bypass());
        CacheBypass(memories)
    }

    /// Lets the next read of each known bad sector reach the device, to see whether the sector has healed.
    pub fn retry_bad_sectors(&self) {
        self.sector_memories()
            .for_each(|it| it.retry_all(Instant::now()));
    }

    fn sector_memories(&self) -> impl Iterator<Item = &Arc<SectorMemory>> {
        let store = &self.inner.store;
        let folders = store.options.index_folder.iter().chain([&store.disk]);
        folders.filter_map(|it| it.sector_memory())
    }
}
