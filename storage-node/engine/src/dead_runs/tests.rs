//! Tests which rows a disk lets listings skip.

use super::*;
use crate::disk::simulated::{Random, SimulatedDisk};
use crate::index::rows::object_key;
use crate::testing::{self, BUCKET, write};
use crate::{Engine, EngineOptions, Mutation};
use ListWhat::{Objects, Uploads, Versions};
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::{ClusterId, DiskId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const TOMBSTONE: &[u8] = &[1, 0, 0, 0, 0];
const BUDGET: usize = 10_000;

fn key(name: &str) -> Vec<u8> {
    object_key(BUCKET, name.as_bytes())
}

fn learn(runs: &mut DeadRuns, what: ListWhat, start: &str, end: &str) {
    runs.begin_search(what, BUDGET);
    runs.end_search(&[key(start)..key(end)]);
}

#[test]
fn a_row_that_arrives_during_a_search_is_left_out() {
    let mut runs = DeadRuns::default();
    runs.begin_search(Objects, BUDGET);
    runs.note_arrival(&key("m"), TOMBSTONE);
    runs.end_search(&[key("a")..key("z")]);
    let ends = ["b", "m", "n"].map(|it| runs.end_of(Objects, &key(it)));
    assert_eq!(ends, [Some(key("m")), None, Some(key("z"))]);

    runs.begin_search(Versions, BUDGET);
    for _ in 0..100 {
        runs.note_arrival(&key("m"), TOMBSTONE);
    }
    runs.end_search(&[key("a")..key("z")]);
    assert_eq!(runs.end_of(Versions, &key("b")), None, "too many arrivals");
}

#[test]
fn a_row_splits_the_runs_of_the_listings_that_send_it() {
    let check = |name: &str, state: &[u8], expected: [bool; 3]| {
        let is_split = [Objects, Uploads, Versions].map(|what| {
            let mut runs = DeadRuns::default();
            learn(&mut runs, what, "a", "z");
            runs.note_arrival(&key(name), state);
            runs.end_of(what, &key(name)).is_none()
        });
        assert_eq!(is_split, expected, "{name:?} with {state:?}");
    };
    check("m", TOMBSTONE, [true, false, true]);
    check("m\0ff", TOMBSTONE, [false, false, true]);
    // A key with an open upload, and a lost row.
    check("m", &[1, 0, 1], [true; 3]);
    check("m", &[], [true; 3]);
}

#[test]
fn a_run_that_is_in_use_survives_the_fragments_of_another() {
    let mut runs = DeadRuns::default();
    learn(&mut runs, Objects, "a", "b");
    learn(&mut runs, Objects, "c", "d");
    for number in 0..1_000 {
        assert_eq!(runs.end_of(Objects, &key("a1")), Some(key("b")));
        runs.note_arrival(&key(&format!("c{number}")), TOMBSTONE);
        assert!(runs.runs[Objects as usize].len() * ENTRY_BYTES <= BUDGET);
    }
}

/// Creates an engine whose scans never run out of time.
fn engine() -> Engine {
    let options = EngineOptions {
        segment_bytes: 1 << 20,
        reserve_bytes: 0,
        scan_time: Duration::from_secs(3_600),
        is_driven_by_caller: true,
        ..EngineOptions::default()
    };
    let disk = Arc::new(SimulatedDisk::new(1));
    Engine::create(disk, DiskId([1; 16]), ClusterId([2; 16]), options).unwrap()
}

fn ballot(time: u64) -> Ballot {
    Ballot::last_at(Timestamp(time))
}

async fn report(engine: &Engine, numbers: Range<u32>, time: u64) {
    let rows = numbers.map(|it| (testing::key(it).key, ballot(time)));
    engine
        .note_dead_rows(BUCKET, Objects, rows.collect())
        .await
        .unwrap();
}

/// Returns the numbers of the rows that a listing sends, and how many runs it skips.
fn list(engine: &Engine) -> (BTreeSet<u32>, usize) {
    let mut sent = BTreeSet::new();
    let mut ends = vec![Vec::new()];
    for row in engine
        .list_objects(BUCKET, Unbounded, None, 10_000, false)
        .unwrap()
    {
        if row.key.as_bytes() >= ends.last().unwrap().as_slice() {
            match engine.dead_run_end(BUCKET, Objects, &row) {
                Some(end) => ends.push(end),
                None => _ = sent.insert(row.key.as_str()[7..15].parse().unwrap()),
            }
        }
    }
    (sent, ends.len() - 1)
}

#[tokio::test]
async fn reports_in_any_order_make_one_run() {
    let engine = engine();
    write(&engine, (0..=400).map(|it| testing::row(it, 1, it == 400)));
    for first in [100, 300, 0, 200] {
        report(&engine, first..first + 100, 1).await;
    }
    assert_eq!(list(&engine), (BTreeSet::from([400]), 1));
}

#[tokio::test]
async fn exactly_the_rows_that_were_reported_at_their_ballot_are_skipped() {
    let engine = engine();
    let mut random = Random::new(1);
    // Rows with an even time are tombstones.
    let mut times: BTreeMap<u32, u64> = BTreeMap::new();
    let mut sent = BTreeSet::new();
    for now in 10..600 {
        let first = u32::try_from(random.below(60)).unwrap();
        let numbers = first..first + u32::try_from(random.below(30)).unwrap();
        match (random.below(8), times.get(&first).copied()) {
            (0, Some(time)) => {
                let key = testing::key(first);
                write(
                    &engine,
                    [Mutation::DropRow {
                        key,
                        ballot: ballot(time),
                    }],
                );
                times.remove(&first);
                sent.remove(&first);
            }
            (1..=5, Some(time)) if time % 2 == 0 => {
                report(&engine, numbers.clone(), time).await;
                sent.retain(|it| !numbers.contains(it) || times[it] != time);
            }
            (step, _) => {
                let numbers = numbers.step_by(if step == 7 { 7 } else { 1 });
                write(
                    &engine,
                    numbers
                        .clone()
                        .map(|it| testing::row(it, now, now % 2 == 1)),
                );
                times.extend(numbers.clone().map(|it| (it, now)));
                sent.extend(numbers);
            }
        }
        assert_eq!(list(&engine).0, sent, "at {now}");
    }
}
