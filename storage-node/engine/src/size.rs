//! A manual benchmark of what a disk with three million small rows costs its node. It asserts nothing. The first run fills a
//! folder with about 2.5 GB and exits without shutting the engine down; if it is interrupted, the next run continues filling.
//! Later runs take the measurements.
//!
//! `RINGFORT_FOLDER=/a/folder cargo test -p ringfort-engine --release --lib -- --ignored --nocapture three_million`
#![allow(clippy::unwrap_used, reason = "test code")]
#![allow(
    clippy::disallowed_methods,
    reason = "a measurement by hand takes real time"
)]

use super::anchor::ANCHOR_NAME;
use super::compare::LeafMasks;
use super::testing::key;
use super::{Engine, EngineOptions, Mutation};
use crate::disk::Disk;
use crate::disk::os::OsDisk;
use bytes::Bytes;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, DiskId, Epoch, PartitionId};
use ringfort_ring::merkle::LEAVES;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

const ROWS: u32 = 3_000_000;
/// The number of partitions in a cluster. The rows spread over all of them, as they would with many buckets.
const PARTITIONS: u32 = 4_096;

/// Returns the CPU time that all threads have used.
fn cpu() -> Duration {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap();
    let of = |task: std::io::Result<std::fs::DirEntry>| {
        let said = std::fs::read_to_string(task.ok()?.path().join("schedstat")).ok()?;
        said.split(' ').next()?.parse::<u64>().ok()
    };
    Duration::from_nanos(tasks.filter_map(of).sum())
}

fn memory() -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS"));
    line.unwrap().split_whitespace().skip(1).collect()
}

fn say<T>(what: &str, run: impl FnOnce() -> T) -> T {
    let (began, before) = (Instant::now(), cpu());
    let done = run();
    let (took, cpu) = (began.elapsed(), cpu().saturating_sub(before));
    let files = std::fs::read_dir("/proc/self/fd").unwrap().count();
    println!(
        "{what}: {took:.1?}, processor {cpu:.1?}, memory {}, {files} files",
        memory()
    );
    done
}

fn open(folder: &Path) -> Arc<dyn Disk> {
    Arc::new(OsDisk::open(folder).unwrap())
}

fn row(number: u32, time: u64) -> Mutation {
    Mutation::Row {
        partition: PartitionId(number.wrapping_mul(0x9e37_79b9) % PARTITIONS),
        epoch: Epoch(1),
        key: key(number),
        ballot: Ballot::last_at(Timestamp(time)),
        state: Bytes::from_static(&[1; 100]),
        body: Bytes::from_static(&[5; 100]),
    }
}

/// Makes the calls that a comparison of replicas makes: reads all checksums, then the rows of the leaves that differ.
fn sweep(engine: &Engine, differing: &LeafMasks) -> usize {
    for partition in 0..PARTITIONS {
        engine.digest(PartitionId(partition));
    }
    let (mut count, mut after) = (0, None);
    while !differing.is_empty() {
        let piece = engine.scan_row_leaves(differing, after.as_ref(), 4_000, 1_000);
        let piece = piece.unwrap();
        count += piece.found.len();
        after = piece.examined;
        if after.is_none() {
            break;
        }
    }
    count
}

fn pass_for_garbage(engine: &Engine) -> usize {
    let (mut count, mut after) = (0, None);
    loop {
        let walked = engine.walk_rows(after, 1_000, &BTreeSet::new()).unwrap();
        count += walked.found.len();
        after = walked.examined;
        if after.is_none() {
            return count;
        }
    }
}

fn options() -> EngineOptions {
    EngineOptions {
        segment_bytes: 2 << 20,
        is_durable: false,
        ..EngineOptions::default()
    }
}

/// Writes the rows that are not there yet.
async fn fill(engine: &Engine) {
    let there = u32::try_from(engine.stats().rows).unwrap();
    let (began, before) = (Instant::now(), cpu());
    for first in (there..ROWS).step_by(10_000) {
        let commits: Vec<_> = (first..ROWS.min(first + 10_000))
            .map(|number| engine.submit(row(number, 1)))
            .collect();
        for commit in commits {
            commit.await.unwrap();
        }
    }
    println!(
        "{} rows written: {:.1?}, processor {:.1?}",
        ROWS - there,
        began.elapsed(),
        cpu().saturating_sub(before)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a measurement"]
async fn three_million_rows() {
    let folder = std::env::var_os("RINGFORT_FOLDER").expect("RINGFORT_FOLDER names a folder");
    let folder = Path::new(&folder);
    let engine = say("start", || match folder.join(ANCHOR_NAME).exists() {
        true => Engine::open(open(folder), options()).unwrap().0,
        false => {
            let ids = (DiskId([1; 16]), ClusterId([2; 16]));
            Engine::create(open(folder), ids.0, ids.1, options()).unwrap()
        }
    });
    if engine.stats().rows < u64::from(ROWS) {
        fill(&engine).await;
        println!("the disk is full and its process ends: run this again to measure");
        std::process::abort();
    }

    println!(
        "  {} segments, index {} MB",
        engine.stats().segments,
        std::fs::metadata(folder.join("index.redb")).unwrap().len() >> 20,
    );

    say("sweep, nothing differs", || {
        sweep(&engine, &LeafMasks::new())
    });
    let one = LeafMasks::from([(PartitionId(7), 1 << (LEAVES - 1))]);
    let named = say("sweep, one row differs", || sweep(&engine, &one));
    println!("  {named} rows in its leaf");
    let met = say("pass for garbage, nothing deleted", || {
        pass_for_garbage(&engine)
    });
    println!("  {met} rows met");

    let (began, before) = (Instant::now(), cpu());
    for _ in 0..12 {
        engine.compact_once(16 << 20).await.unwrap();
    }
    sweep(&engine, &LeafMasks::new());
    println!(
        "what an idle minute asks: {:.1?}, processor {:.1?}",
        began.elapsed(),
        cpu().saturating_sub(before)
    );
}
