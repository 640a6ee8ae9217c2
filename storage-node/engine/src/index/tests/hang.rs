//! A checkpoint can hang in any disk call, while redb holds any of its locks. Readers run on async workers, and must not wait for it.
//!
//! This test stops checkpoints at each of their calls, and reads the index from another thread meanwhile. It also guards the proof
//! in docs/internals/design/disks.md against a new version of redb.
#![allow(clippy::unwrap_used, reason = "test code")]

use crate::disk::simulated::SimulatedDisk;
use crate::disk::{Disk, DiskFile};
use crate::testing::{BUCKET, create, key, row, write, write_rows};
use crate::{Engine, EngineOptions};
use ringfort_wire::locks::Mutex;
use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::ops::Bound;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

/// Ends a test that would otherwise hang for ever.
const PATIENCE: Duration = Duration::from_secs(60);
const CHECKPOINTER: &str = "checkpointer";

/// A disk call that waits until this value is dropped.
struct HungCall {
    name: &'static str,
    _resume: mpsc::Sender<()>,
}

/// A folder or file that, while it has a sender, reports each call of the checkpointer and lets other threads only read.
#[derive(Debug)]
struct Hanging<T>(T, Arc<Mutex<Option<mpsc::Sender<HungCall>>>>);

impl<T> Hanging<T> {
    fn call(&self, name: &'static str) -> &T {
        let Some(calls) = self.1.lock().clone() else {
            return &self.0;
        };
        if thread::current().name() == Some(CHECKPOINTER) {
            let (_resume, resumed) = mpsc::channel();
            drop(calls.send(HungCall { name, _resume }));
            assert_eq!(
                resumed.recv_timeout(PATIENCE),
                Err(mpsc::RecvTimeoutError::Disconnected),
                "a reader waits for a hung {name}"
            );
        } else {
            assert_eq!(name, "read", "a reader must only read");
        }
        &self.0
    }
}

impl Disk for Hanging<SimulatedDisk> {
    fn create(&self, name: &str, len_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        self.0.create(name, len_bytes)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Hanging(self.0.open(name)?, Arc::clone(&self.1))))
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
        self.call("statvfs").free_bytes()
    }

    fn total_bytes(&self) -> io::Result<u64> {
        self.0.total_bytes()
    }
}

impl DiskFile for Hanging<Arc<dyn DiskFile>> {
    fn read_exact_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.call("read").read_exact_at(offset, into)
    }

    fn write_all_at(&self, offset: u64, parts: &[IoSlice<'_>]) -> io::Result<()> {
        self.call("write").write_all_at(offset, parts)
    }

    fn sync(&self) -> io::Result<()> {
        self.call("sync").sync()
    }

    fn len(&self) -> io::Result<u64> {
        self.call("len").len()
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.call("resize").set_len(len_bytes)
    }
}

#[test]
fn readers_go_on_wherever_a_checkpoint_hangs() {
    const OLD_ROWS: u32 = 1_000;
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk);
    write_rows(&engine, 0..OLD_ROWS);
    engine.inner.checkpointer.run_one().unwrap();
    // The cache is small enough to be always full, and large enough to buffer writes.
    let options = EngineOptions {
        index_cache_bytes: 64 << 10,
        ..engine.inner.store.options.clone()
    };
    drop(engine);
    let disk = Arc::new(Hanging(disk, Arc::default()));
    let (engine, _) = Engine::open(disk.clone(), options).unwrap();

    let mut hung = BTreeSet::new();
    let mut snapshots = vec![engine.inner.store.index.snapshot().unwrap()];
    let mut numbers = (0..OLD_ROWS).cycle().step_by(137);
    let mut read = || {
        let key = key(numbers.next().unwrap());
        assert!(engine.row(&key).unwrap().is_some());
        let from = Bound::Included(key.key.as_bytes());
        assert_eq!(engine.scan_objects(BUCKET, from, 1).unwrap().len(), 1);
    };
    for (round, rows) in (1..).zip([20, 20, 20, 200]) {
        write_rows(&engine, round * OLD_ROWS..round * OLD_ROWS + rows);
        snapshots.insert(0, engine.inner.store.index.snapshot().unwrap());
        let (sender, calls) = mpsc::channel();
        *disk.1.lock() = Some(sender);
        thread::scope(|scope| {
            let checkpoint = || {
                let written = engine.inner.checkpointer.run_one();
                *disk.1.lock() = None;
                written.unwrap();
            };
            let thread = thread::Builder::new().name(CHECKPOINTER.to_owned());
            thread.spawn_scoped(scope, checkpoint).unwrap();
            for call in calls {
                hung.insert(call.name);
                read();
                // A scan that began before the previous checkpoint ends in the middle of this one.
                if call.name == "sync" {
                    snapshots.truncate(1);
                }
            }
        });
        let before = disk.0.operations();
        (0..50).for_each(|_| read());
        assert_eq!(disk.0.operations(), before, "a reader has written");
    }
    assert_eq!(
        Vec::from_iter(hung),
        ["len", "read", "resize", "statvfs", "sync", "write"]
    );
}

/// Readers keep the pages that a checkpoint replaces. The file must still hold only two versions of each page.
#[test]
fn a_large_checkpoint_reuses_the_pages_that_the_last_one_replaced() {
    let disk = SimulatedDisk::new(1);
    let engine = create(&disk);
    let mut options = engine.inner.store.options.clone();
    options.index_cache_bytes = 4 << 20;
    drop(engine);
    let (engine, _) = Engine::open(Arc::new(disk.clone()), options).unwrap();
    let written = [1, 2, 3, 4].map(|time| {
        write(&engine, (0..2_000).map(|number| row(number, time, true)));
        engine.inner.checkpointer.run_one().unwrap();
        let file = disk.bytes(super::super::redb_index::INDEX_NAME).unwrap();
        file.chunks(4_096).filter(|it| **it != [0; 4_096]).count()
    });
    assert!(written[3] < written[1] * 5 / 4, "{written:?}");
}
