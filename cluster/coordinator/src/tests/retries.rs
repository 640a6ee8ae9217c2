//! Tests that reads of chunks and parts keep retrying while nodes restart, but fail quickly when retrying cannot help.

use super::*;
use ringfort_wire::message::ReadPartsReply;

/// How many requests fail during a restart: eight attempts on three replicas, which take about a second.
const RESTART_REQUESTS: u32 = 24;

/// Scripts the replies by node and by the number of earlier requests. Returns the request counter.
fn script(
    rig: &Rig,
    reply: impl Fn(usize, u32) -> Option<Reply> + Send + Sync + 'static,
) -> Arc<AtomicU32> {
    let requests = Arc::new(AtomicU32::new(0));
    let counter = requests.clone();
    rig.cluster.script(move |node, request| match request {
        // A read that meets damage also asks for a check, which is no attempt.
        Request::VerifyChunk(_) => Some(gone()),
        _ => reply(node, counter.fetch_add(1, Ordering::Relaxed)),
    });
    requests
}

/// A cluster in which every replica holds `data` as its copy of the chunk.
fn rig_holding(data: &'static [u8]) -> Rig {
    let rig = Rig::new();
    for node in rig.cluster.nodes.lock().iter_mut() {
        node.chunks
            .insert(chunk(9, b"body").id, Bytes::from_static(data));
    }
    rig
}

async fn fetch(rig: &Rig) -> Result<Bytes, ReadError> {
    let chunk = chunk(9, b"body");
    rig.coordinator.read_chunk(chunk, 0..4).await
}

async fn parts(rig: &Rig) -> Result<(Vec<ListedPart>, bool), ReadError> {
    let upload = UploadRef {
        key: ObjectKey::parse("k").unwrap(),
        upload: UploadId([1; 16]),
    };
    rig.coordinator.parts(BUCKET, &upload, 0, 10).await
}

#[tokio::test(start_paused = true)]
async fn reading_parts_outlasts_a_restart() {
    let rig = Rig::new();
    script(&rig, |_, earlier| {
        if earlier < RESTART_REQUESTS {
            return Some(gone());
        }
        let reply = ReadPartsReply::Parts {
            rows: Vec::new(),
            is_complete: true,
        };
        Some(Ok((Response::ReadParts(reply), Bytes::new())))
    });
    assert_eq!(parts(&rig).await, Ok((Vec::new(), false)));
}

#[tokio::test(start_paused = true)]
async fn reading_a_chunk_outlasts_a_restart() {
    let rig = rig_holding(b"body");
    script(&rig, |_, earlier| (earlier < RESTART_REQUESTS).then(gone));
    assert_eq!(fetch(&rig).await.unwrap(), b"body"[..]);
}

#[tokio::test(start_paused = true)]
async fn unreachable_replicas_fail_a_read_long_before_its_deadline() {
    let rig = Rig::new();
    script(&rig, |_, _| Some(gone()));
    let began = Instant::now();
    let errors = [parts(&rig).await.err(), fetch(&rig).await.err()];
    for error in errors {
        assert!(matches!(error, Some(ReadError::NotEnoughReplicas(_))));
    }
    let deadline = CoordinatorOptions::default().operation_timeout;
    assert!(began.elapsed() < deadline / 2, "by the paused clock");
}

#[tokio::test(start_paused = true)]
async fn replicas_that_time_out_are_asked_for_a_chunk_until_the_deadline() {
    let rig = rig_holding(b"body");
    // The first 30 attempts time out on all three replicas. That takes over five seconds, by which time a read would have given
    // up on unreachable replicas.
    script(&rig, |_, earlier| {
        (earlier < 90).then_some(Err(CallError::TimedOut))
    });
    assert_eq!(fetch(&rig).await.unwrap(), b"body"[..]);
}

#[tokio::test(start_paused = true)]
async fn a_chunk_that_is_missing_everywhere_fails_as_soon_as_all_have_answered() {
    for failures in [0, 3] {
        let rig = Rig::new();
        let requests = script(&rig, move |_, earlier| (earlier < failures).then(gone));
        assert!(matches!(fetch(&rig).await, Err(ReadError::Corrupt(_))));
        assert_eq!(requests.load(Ordering::Relaxed), failures + 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_chunk_that_is_damaged_on_all_that_answer_fails_after_three_attempts() {
    let corrupt: Reply = Err(NodeError::new(NodeErrorCode::Corrupt, "bad checksum").into());
    // A reply of `None` lets the node send its copy, which has the wrong digest.
    for (replies, is_lost) in [
        ([None, None, Some(corrupt.clone())], true),
        ([Some(corrupt.clone()), Some(corrupt), Some(gone())], false),
    ] {
        let rig = rig_holding(b"bent");
        let requests = script(&rig, move |node, _| replies[node].clone());
        let error = fetch(&rig).await.unwrap_err();
        assert_eq!(matches!(error, ReadError::Corrupt(_)), is_lost, "{error}");
        assert_eq!(requests.load(Ordering::Relaxed), 9);
    }
}
