//! Tests of listings in which one replica sends its rows, and another compares them with its own.

use super::*;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::id::Shard;
use ringfort_types::manifest::{EndedUpload, OpenUpload, UploadEnd};
use ringfort_wire::glance::mentions_uploads;
use ringfort_wire::message::{
    CompareListReply, ListRequest, ReadReply, SPARSE_LISTING, UploadSummary,
};
use std::sync::Mutex as StdMutex;

pub(super) const KEYS: [&str; 4] = ["a", "b", "c", "d"];

/// Returns a cluster that holds four keys, and a log of the names of the requests that listings make.
pub(super) async fn rig() -> (Rig, Arc<StdMutex<Vec<&'static str>>>) {
    let rig = Rig::new();
    for key in KEYS {
        rig.put(key, "x").await.unwrap();
    }
    until(|| {
        let nodes = rig.cluster.nodes.lock();
        nodes.iter().all(|node| node.rows.len() == KEYS.len())
    })
    .await;
    let asked = Arc::new(StdMutex::new(Vec::new()));
    let log = asked.clone();
    rig.cluster.script(move |_, request| {
        log.lock().unwrap().push(request.name());
        None
    });
    (rig, asked)
}

pub(super) async fn list(rig: &Rig) -> Vec<String> {
    list_in(rig, BUCKET).await
}

pub(super) async fn list_in(rig: &Rig, bucket: BucketRef) -> Vec<String> {
    let query = ListQuery {
        prefix: String::new(),
        after: After::Start,
        delimiter: None,
        limit: 10,
        what: ListWhat::Objects,
    };
    let page = rig.coordinator.list(bucket, &query).await.unwrap();
    assert!(!page.is_truncated);
    page.entries.iter().map(|it| it.name().to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn equal_replicas_show_their_rows_once() {
    let (rig, asked) = rig().await;
    assert_eq!(list(&rig).await, KEYS);
    assert_eq!(*asked.lock().unwrap(), ["List", "CompareList"]);
}

/// The row must be listed no matter which replica sends its rows and which compares them.
#[tokio::test(start_paused = true)]
async fn a_row_that_one_replica_has_missed_is_shown() {
    let (rig, _) = rig().await;
    for _ in 0..30 {
        rig.cluster.nodes.lock()[0].rows.remove(&row("b"));
        assert_eq!(list(&rig).await, KEYS);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_refuses_to_compare_leaves_it_to_the_others() {
    let (rig, _) = rig().await;
    let refused = Arc::new(StdMutex::new(0));
    let count = refused.clone();
    rig.cluster.script(move |node, request| {
        let is_refused = node == 1 && matches!(request, Request::CompareList(_) | Request::List(_));
        *count.lock().unwrap() += u32::from(is_refused);
        is_refused.then(|| Err(NodeError::new(NodeErrorCode::Io, "no").into()))
    });
    for _ in 0..30 {
        assert_eq!(list(&rig).await, KEYS);
    }
    // The disk refuses only twice, both times for the same page. It refuses when it is first picked, and again when the listing
    // falls back to asking all replicas. Later listings avoid the disk.
    assert_eq!(*refused.lock().unwrap(), 2);
}

fn open_upload() -> OpenUpload {
    OpenUpload {
        id: UploadId([1; 16]),
        initiated_ms: 1,
        initiator: String::new(),
        headers: Vec::new(),
        metadata: Vec::new(),
        checksum: None,
        extensions: Default::default(),
    }
}

fn ended_upload() -> EndedUpload {
    EndedUpload {
        id: UploadId([1; 16]),
        ended_ms: 2,
        how: UploadEnd::Aborted,
    }
}

/// The stages of a key during the life of a multipart upload. Each stage's discriminant is used as the time of its ballot.
#[derive(Clone, Copy)]
enum Stage {
    Before = 1,
    Open,
    Ended,
    Forgotten,
}

impl Stage {
    fn value(self) -> (Ballot, KeyState) {
        let mut state = KeyState::default();
        match self {
            Self::Open => state.uploads.push(open_upload()),
            Self::Ended => state.ended.push(ended_upload()),
            Self::Before | Self::Forgotten => {}
        }
        (Ballot::last_at(Timestamp::from_ms(self as u64)), state)
    }
}

/// Lists multipart uploads, and returns the number of entries and the number of Read requests that the listing needed.
///
/// Each element of `keys` gives one key's stage on each of the three replicas. The third replica fails list requests, but serves
/// reads. All writes fail.
async fn list_uploads(keys: Vec<[Stage; 3]>) -> (usize, u32) {
    let rig = Rig::new();
    let reads = Arc::new(AtomicU32::new(0));
    let counted = reads.clone();
    rig.cluster.script(move |node, request| {
        let entries = |list: &ListRequest| {
            let sends_all = list.examine_limit & SPARSE_LISTING == 0;
            let rows = keys.iter().map(|stages| stages[node].value()).enumerate();
            rows.filter(|(_, (_, state))| sends_all || mentions_uploads(&state.encode()))
                .map(|(number, (accepted, state))| ListEntry::Row {
                    key: row(&format!("{number:04}")).key,
                    accepted,
                    object: None,
                    uploads: state.uploads.iter().map(UploadSummary::from).collect(),
                })
                .collect()
        };
        let response = match request {
            Request::List(_) | Request::CompareList(_) if node == 2 => {
                return Some(Err(NodeError::new(NodeErrorCode::Io, "no").into()));
            }
            Request::List(list) => Response::List(ListReply::Page {
                entries: entries(list),
                examined_to: None,
            }),
            Request::CompareList(compare) => Response::CompareList(CompareListReply::Compared {
                differing: vec![Shard(0)],
                entries: entries(&compare.list),
                examined_to: None,
            }),
            Request::Read(read) => {
                counted.fetch_add(1, Ordering::SeqCst);
                let number: usize = read.key.key.as_str().parse().unwrap();
                let (accepted, state) = keys[number][node].value();
                let state = Some(state.encode());
                Response::Read(ReadReply::Row { accepted, state })
            }
            _ => return Some(gone()),
        };
        Some(Ok((response, Bytes::new())))
    });
    let query = ListQuery {
        prefix: String::new(),
        after: After::Start,
        delimiter: None,
        limit: 10,
        what: ListWhat::Uploads,
    };
    let page = rig.coordinator.list(BUCKET, &query).await.unwrap();
    (page.entries.len(), reads.load(Ordering::SeqCst))
}

#[tokio::test(start_paused = true)]
async fn a_row_of_uploads_that_one_replica_omits_is_read() {
    use Stage::{Before, Ended, Forgotten, Open};
    for (stages, expected) in [
        ([Before, Open, Open], (1, true)),
        ([Open, Forgotten, Forgotten], (0, true)),
        // The first two replicas alone do not show whether the upload's end has reached a majority, so a read is needed.
        ([Before, Ended, Ended], (0, true)),
        ([Open, Open, Before], (1, false)),
        ([Before, Forgotten, Forgotten], (0, false)),
    ] {
        let (entries, reads) = list_uploads(vec![stages]).await;
        assert_eq!((entries, reads > 0), expected);
    }
}

/// A key must keep its record of an ended upload until a majority is known to have stored that record.
///
/// When listing uploads, a replica omits keys that record no upload. Suppose that only replica A stores the upload's end, and
/// then drops the record. Replica B has missed the upload altogether. Both A and B would omit the key, although the upload is
/// still open.
#[tokio::test(start_paused = true)]
async fn the_end_of_an_upload_is_forgotten_only_once_it_is_known_to_be_chosen() {
    let rig = Rig::new();
    let write_without = async |absent: usize, stage: Stage| {
        rig.cluster
            .script(move |node, _| (node == absent).then(gone));
        let write = |_: Seen<'_, KeyState>| Change::<_, ()>::Write {
            state: stage.value().1,
            body: InlineBody::None,
            answer: Vec::new(),
        };
        let (key, operation) = (row("k"), rig.coordinator.operation(None));
        let proposed = rig.coordinator.propose(BUCKET, &key, &operation, write);
        let Ok(Proposed::Written { state, .. }) = proposed.await else {
            panic!("not written");
        };
        mentions_uploads(&state.encode())
    };
    assert!(write_without(2, Stage::Ended).await);
    assert!(write_without(0, Stage::Forgotten).await);
    assert!(!write_without(0, Stage::Forgotten).await);
}
