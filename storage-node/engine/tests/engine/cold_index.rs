//! Tests that log replay, checkpoints and compaction prefetch an uncached index, instead of waiting for one seek per page.

use crate::support::*;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_engine::disk::{Disk, DiskFile};
use ringfort_engine::{Engine, EngineOptions, testing};
use ringfort_wire::locks::Mutex;
use std::collections::{HashMap, HashSet};
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::thread::{self, ThreadId};
use std::time::Duration;

#[derive(Debug, Default)]
struct PageCache {
    pages: HashSet<u64>,
    seeks: HashMap<ThreadId, usize>,
    /// Whether the cache is too small to keep the pages of large reads.
    is_small: bool,
    /// Whether the engine is being opened. While this is set, each sync empties the cache.
    ///
    /// With debug assertions, redb reads all its pages when it opens. The index would otherwise be cached before the test begins.
    is_opening: bool,
}

/// Wraps a folder or a file, and simulates a seek for each read that misses the `PageCache`.
#[derive(Debug)]
struct Seeking<T>(T, Arc<Mutex<PageCache>>);

impl Disk for Seeking<SimulatedDisk> {
    fn create(&self, name: &str, len_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.0.create(name, len_bytes)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Seeking(self.0.open(name)?, Arc::clone(&self.1))))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.0.sync_directory()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.0.free_bytes()
    }

    fn total_bytes(&self) -> io::Result<u64> {
        self.0.total_bytes()
    }
}

impl DiskFile for Seeking<Arc<dyn DiskFile>> {
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let pages = offset / 4_096..(offset + into.len() as u64).div_ceil(4_096);
        let mut cache = self.1.lock();
        if !pages.clone().all(|it| cache.pages.contains(&it)) {
            *cache.seeks.entry(thread::current().id()).or_default() += 1;
            let kept = if cache.is_small { 1 } else { usize::MAX };
            cache.pages.extend(pages.take(kept));
            drop(cache);
            thread::sleep(Duration::from_millis(1));
        }
        self.0.read_exact_at(offset, into)
    }

    fn write_all_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        self.1.lock().pages.insert(offset / 4_096);
        self.0.write_all_at(offset, parts)
    }

    fn sync(&self) -> io::Result<()> {
        let mut cache = self.1.lock();
        if cache.is_opening {
            cache.pages.clear();
            cache.seeks.clear();
        }
        self.0.sync()
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.0.set_len(len_bytes)
    }
}

#[tokio::test]
async fn no_thread_seeks_for_each_change() {
    const CHANGES: u64 = 400;
    for is_small in [false, true] {
        let (disk, cache) = (SimulatedDisk::new(1), Arc::<Mutex<PageCache>>::default());
        cache.lock().is_small = is_small;
        let mut options = EngineOptions {
            segment_bytes: 5 << 20,
            commit_bytes: 5 << 20,
            index_folder: Some(Arc::new(Seeking(SimulatedDisk::new(1), Arc::clone(&cache)))),
            ..options()
        };
        let engine = create(&disk, options.clone());
        engine.upgrade_index(None).await.unwrap();

        let key = |number: u64| object(&format!("{number:05}{:0200}", 0));
        testing::write(&engine, (0..10 * CHANGES).map(|it| row(&key(it), 1, 0)));
        engine.checkpoint().await.unwrap();
        // Write large bodies and then overwrite them with empty ones, so that compaction has garbage to reclaim.
        for (time, len) in [(2, 8_000), (3, 0)] {
            testing::write(
                &engine,
                (0..CHANGES).map(|it| row(&key(10 * it), time, len)),
            );
        }
        engine.quiet();
        drop(engine);

        let check = |what: &str| {
            let mut cache = cache.lock();
            let (most, all) = (cache.seeks.values().max(), cache.seeks.values().sum());
            let waits = if is_small { *most.unwrap() } else { all };
            assert!(waits < 100, "{what}: {:?}", cache.seeks);
            cache.pages.clear();
            cache.seeks.clear();
        };

        (options.is_driven_by_caller, options.index_cache_bytes) = (false, 0);
        cache.lock().is_opening = true;
        let (engine, _) = Engine::open(shared(&disk), options).unwrap();
        cache.lock().is_opening = false;
        check("replay");
        engine.checkpoint().await.unwrap();
        check("checkpoint");
        while engine.compact_once(u64::MAX).await.unwrap().has_more {}
        assert!(engine.stats().records > CHANGES);
        check("compaction");
    }
}
