//! Tests which dead rows a listing reports to their replicas, and what it does if only some replicas omit them.

use super::*;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::Shard;
use ringfort_ring::register::collect::Holding;
use ringfort_wire::message::{
    CompareListReply, NoteDeadRowsReply, ReadReply, SurveyTombstonesReply, VersionsSummary,
};

const ROWS: usize = 40;

/// What a replica does with the rows of a test.
#[derive(Clone, Copy)]
enum Replica {
    /// It sends them, with a ballot of this time.
    Sends(u64),
    /// It sends none, and gives this answer to a survey.
    Omits(Holding),
}
use Replica::{Omits, Sends};

/// What a listing has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
struct Outcome {
    has_reported: bool,
    has_read: bool,
}
const REPORTED: Outcome = Outcome {
    has_reported: true,
    has_read: false,
};
const READ: Outcome = Outcome {
    has_reported: false,
    has_read: true,
};

fn ballot(ms: u64) -> Ballot {
    Ballot::last_at(Timestamp::from_ms(ms))
}

/// Lists `count` keys with these `versions` from two replicas. The third is down.
async fn list(replicas: [Replica; 2], count: usize, versions: VersionsSummary) -> Outcome {
    let rig = Rig::new();
    let outcome = Arc::new(Mutex::new(Outcome::default()));
    let seen = Arc::clone(&outcome);
    rig.cluster.script(move |node, request| {
        let entry = |number: usize, ms| ListEntry::Version {
            key: row(&format!("{number:03}")).key,
            accepted: ballot(ms),
            versions: Box::new(versions.clone()),
            object: None,
            owner: None,
        };
        let (entries, holding) = match replicas.get(node) {
            Some(Sends(ms)) => ((0..count).map(|it| entry(it, *ms)).collect(), Holding::Same),
            Some(Omits(holding)) => (Vec::new(), *holding),
            None => return Some(gone()),
        };
        let response = match request {
            Request::List(_) => Response::List(ListReply::Page {
                entries,
                examined_to: None,
            }),
            Request::CompareList(_) => Response::CompareList(CompareListReply::Compared {
                differing: vec![Shard(0)],
                entries,
                examined_to: None,
            }),
            Request::SurveyTombstones(it) => {
                Response::SurveyTombstones(SurveyTombstonesReply::Held(vec![
                    holding;
                    it.rows.len()
                ]))
            }
            Request::NoteDeadRows(it) => {
                seen.lock().has_reported |= it.rows.len() == count;
                Response::NoteDeadRows(NoteDeadRowsReply {})
            }
            Request::Read(_) => {
                seen.lock().has_read = true;
                Response::Read(ReadReply::Row {
                    accepted: ballot(9),
                    state: Some(KeyState::default().encode()),
                })
            }
            _ => return None,
        };
        Some(Ok((response, Bytes::new())))
    });
    list_nothing(&rig).await;
    *outcome.lock()
}

/// Lists a bucket that has only dead rows, and waits for the reports.
async fn list_nothing(rig: &Rig) {
    let query = ListQuery {
        prefix: String::new(),
        after: After::Start,
        delimiter: None,
        limit: 10,
        what: ListWhat::Versions,
    };
    let page = rig.coordinator.list(BUCKET, &query).await.unwrap();
    assert!(page.entries.is_empty());
    // The paused clock advances only when the reports have nothing left to do.
    tokio::time::sleep(Duration::from_secs(1)).await;
}

async fn list_tombstones(replicas: [Replica; 2], count: usize) -> Outcome {
    list(replicas, count, VersionsSummary::default()).await
}

/// If one replica omitted a tombstone that was never chosen, it would seem to agree with another that has missed the PUT.
#[tokio::test(start_paused = true)]
async fn only_rows_that_a_majority_holds_at_one_ballot_are_reported() {
    assert_eq!(list_tombstones([Sends(1); 2], ROWS).await, REPORTED);
    for other in [Sends(2), Omits(Holding::Older), Omits(Holding::Newer)] {
        assert_eq!(list_tombstones([Sends(1), other], ROWS).await, READ);
    }
}

#[tokio::test(start_paused = true)]
async fn rows_that_one_replica_omits_cost_no_reads() {
    for count in [1, ROWS] {
        let replicas = [Sends(1), Omits(Holding::Same)];
        assert_eq!(list_tombstones(replicas, count).await, REPORTED);
    }
}

#[tokio::test(start_paused = true)]
async fn few_rows_get_no_reports() {
    assert_eq!(list_tombstones([Sends(1); 2], 5).await, Outcome::default());
}

#[tokio::test(start_paused = true)]
async fn a_key_with_a_hidden_version_is_not_dead() {
    let mut versions = VersionsSummary::default();
    versions
        .hidden
        .add(ballot(1), Default::default(), Generation(2));
    let outcome = list([Sends(1); 2], ROWS, versions);
    assert_eq!(outcome.await, Outcome::default());
}

/// Returns how many tombstones a listing reports. The first disk that it asks sends `lone` of them, and the second omits them all.
/// The third, which a majority does not need, has restarted and sends `2 * ROWS`.
async fn reported_after_restart(lone: usize) -> usize {
    let rig = Rig::new();
    let reported = Arc::new(Mutex::new(0));
    let seen = Arc::clone(&reported);
    let asked = Mutex::new(Vec::new());
    rig.cluster.script(move |node, request| {
        let entries = || {
            let mut asked = asked.lock();
            if !asked.contains(&node) {
                asked.push(node);
            }
            let turn = asked.iter().position(|it| *it == node).unwrap();
            let tombstone = |number: usize| ListEntry::Version {
                key: row(&format!("{number:03}")).key,
                accepted: ballot(1),
                versions: Box::default(),
                object: None,
                owner: None,
            };
            Vec::from_iter((0..[lone, 0, 2 * ROWS][turn]).map(tombstone))
        };
        let response = match request {
            Request::List(_) => Response::List(ListReply::Page {
                entries: entries(),
                examined_to: None,
            }),
            Request::CompareList(_) => Response::CompareList(CompareListReply::Compared {
                differing: vec![Shard(0)],
                entries: entries(),
                examined_to: None,
            }),
            Request::SurveyTombstones(it) => {
                let held = vec![Holding::Same; it.rows.len()];
                Response::SurveyTombstones(SurveyTombstonesReply::Held(held))
            }
            Request::NoteDeadRows(it) => {
                *seen.lock() = it.rows.len();
                Response::NoteDeadRows(NoteDeadRowsReply {})
            }
            _ => return None,
        };
        Some(Ok((response, Bytes::new())))
    });
    list_nothing(&rig).await;
    *reported.lock()
}

/// Other disks no longer send the rows that a restarted disk has forgotten. It learns them only for the shards that it is asked for.
#[tokio::test(start_paused = true)]
async fn uneven_runs_make_a_listing_ask_every_replica() {
    assert_eq!(reported_after_restart(5).await, 5);
    assert_eq!(reported_after_restart(ROWS).await, 2 * ROWS);
}
