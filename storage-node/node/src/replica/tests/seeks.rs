//! Tests how long requests take on a spinning disk, measured in the simulated disk's own time.

use super::*;
use ringfort_engine::Mutation;
use ringfort_engine::testing::{chunk, write};
use std::time::Duration;

/// The time of one seek on a disk with a long queue.
const SEEK: Duration = Duration::from_millis(100);
/// The time within which a reply must be ready, given that callers time out after five seconds.
const IN_TIME: Duration = Duration::from_secs(4);
const ROWS: usize = 1_000;

fn name(number: usize) -> String {
    format!("{:03}/{number:0200}", number / 10)
}

/// Returns a replica whose rows have to be looked up in the index file. Each has a body of 3,000 bytes.
async fn cold(index_cache_bytes: usize) -> Rig {
    let rig = Rig::with(EngineOptions {
        index_cache_bytes,
        is_driven_by_caller: true,
        scan_time: EngineOptions::default().scan_time,
        ..options()
    })
    .await;
    let rows = (0..ROWS).map(|number| Mutation::Row {
        partition: PARTITION,
        epoch: Epoch(1),
        key: row(&name(number)),
        ballot: ballot(1),
        state: KeyState::default().encode(),
        body: vec![7; 3_000].into(),
    });
    write(rig.replica.engine(), rows);
    // Add partitions that hold chunks but no rows. All rows are still in `PARTITION`. So the engine must still treat a scan of
    // `PARTITION` as a scan of all rows, not of a small share.
    write(rig.replica.engine(), (0..16).map(chunk));
    rig.replica.engine().checkpoint().await.unwrap();
    rig
}

async fn timed<T>(rig: &Rig, work: impl Future<Output = T>) -> (T, Duration) {
    rig.disk.set_seek_time(SEEK);
    let before = rig.disk.simulated_time();
    (work.await, rig.disk.simulated_time() - before)
}

#[tokio::test(start_paused = true)]
async fn a_slow_listing_answers_with_what_it_has() {
    let rig = cold(0).await;
    let (mut after, mut found) = (Some(After::Start), Vec::new());
    while let Some(from) = after {
        let mut request = list_request(&rig, "", None, 1_000);
        request.after = from;
        let ((page, next), took) = timed(&rig, names(&rig, request)).await;
        assert!(took < IN_TIME, "{took:?}");
        found.extend(page);
        after = next;
    }
    assert!(
        found
            .into_iter()
            .eq((0..ROWS).map(|it| format!("-{}", name(it))))
    );
}

#[tokio::test(start_paused = true)]
async fn a_slow_scan_answers_with_what_it_has() {
    let (rig, mut found) = (cold(0).await, Vec::new());
    let mut request = ScanRowsRequest {
        wanted: vec![LeafSet {
            to: rig.to(),
            partition: PARTITION,
            epoch: Epoch(1),
            leaves: u32::MAX,
        }],
        after: None,
        limit: 1_000,
    };
    while found.is_empty() || request.after.is_some() {
        let (reply, took) = timed(&rig, rig.replica.scan_rows(request.clone())).await;
        assert!(took < IN_TIME, "{took:?}");
        let reply = reply.unwrap();
        found.extend(reply.rows.into_iter().map(|(key, ..)| key));
        request.after = reply.examined;
    }
    assert!(found.into_iter().eq((0..ROWS).map(|it| row(&name(it)))));
}

fn every_other_row(rig: &Rig) -> FetchRowsRequest {
    let rows = (0..100).map(|it| (rig.to(), PARTITION, Epoch(1), row(&name(2 * it))));
    FetchRowsRequest {
        rows: rows.collect(),
    }
}

#[tokio::test(start_paused = true)]
async fn slow_lookups_end_a_fetch_early() {
    let rig = cold(0).await;
    let (reply, took) = timed(&rig, rig.replica.fetch_rows(every_other_row(&rig))).await;
    assert!(
        took < IN_TIME && reply.unwrap().0.rows[0].is_some(),
        "{took:?}"
    );
    let records = (0..ROWS).map(|it| RecordName::Row(row(&name(it))));
    let (positions, took) = timed(&rig, rig.replica.engine().locate(records.collect())).await;
    assert!(took < IN_TIME && positions.unwrap()[0] > 0, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn nearby_bodies_cost_one_seek() {
    let rig = cold(8 << 20).await;
    // Fetch the rows once to load the index into the cache, so that the timed fetch reads only the bodies from disk.
    rig.replica.fetch_rows(every_other_row(&rig)).await.unwrap();
    let (reply, took) = timed(&rig, rig.replica.fetch_rows(every_other_row(&rig))).await;
    assert_eq!((reply.unwrap().1.len(), took), (300_000, SEEK));
}
