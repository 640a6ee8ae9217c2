#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;
use futures_util::FutureExt as _;

const MIB: usize = 1 << 20;

fn piece(tag: usize, len: usize) -> Bytes {
    let mut bytes = vec![0; len];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&tag.to_le_bytes());
    hasher.finalize_xof().fill(&mut bytes);
    bytes.into()
}

fn schedule_of<const N: usize>(spread: usize) -> (Schedule, [StreamId; N]) {
    let mut schedule = Schedule::new(32 * MIB, spread, Arc::default());
    let ids = [(); N].map(|()| schedule.open(Md5::default()));
    (schedule, ids)
}

fn push(schedule: &mut Schedule, id: StreamId, len: usize) {
    schedule.push(id, &[Bytes::from(vec![0; len])]);
}

fn first_batch(schedule: &mut Schedule) -> Vec<Lane> {
    let mut batch = Vec::new();
    if schedule.start_hasher() {
        schedule.exchange(&mut batch);
    }
    batch
}

#[test]
fn a_stream_with_a_hasher_to_itself_is_hashed_as_it_arrives() {
    let (mut schedule, [only]) = schedule_of(1);
    push(&mut schedule, only, MIB / 4);
    assert_eq!(first_batch(&mut schedule).len(), 1);

    let (mut schedule, ids) = schedule_of::<3>(4);
    for id in ids {
        push(&mut schedule, id, MIB / 4);
        assert_eq!(first_batch(&mut schedule).len(), 1);
    }
}

#[test]
fn bursts_that_follow_each_other_are_hashed_together() {
    let (mut schedule, ids) = schedule_of::<3>(1);
    for (id, lanes) in ids.into_iter().zip([0, 0, 3]) {
        push(&mut schedule, id, 4 * MIB - MIB / 2);
        assert!(schedule.poll_ready(id, Waker::noop()).is_ready());
        assert_eq!(first_batch(&mut schedule).len(), lanes);
    }
}

#[test]
fn tiny_pieces_count_with_the_buffers_that_they_keep() {
    let (mut schedule, [only]) = schedule_of(1);
    schedule.push(only, &vec![Bytes::from_static(b"x"); 2000]);
    assert!(schedule.poll_ready(only, Waker::noop()).is_pending());
}

#[test]
fn tiny_pieces_do_not_make_the_batches_of_others_tiny() {
    let (mut schedule, [tiny, other]) = schedule_of(1);
    schedule.push(tiny, &vec![Bytes::from_static(b"xyz"); 2000]);
    push(&mut schedule, other, MIB);
    let batch = first_batch(&mut schedule);
    let lengths = batch.iter().map(|it| it.pieces.concat().len());
    assert_eq!(Vec::from_iter(lengths), [6000, 128 << 10]);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_upload_holds_up_no_other() {
    let pool = Md5Pool::new(MIB);
    let join = || pool.join(Md5::default());
    let (_stalled, busy, bytes) = (join(), join(), [piece(1, MIB)]);
    let upload = async {
        assert!(busy.update(&bytes).now_or_never().is_none());
        busy.update(&bytes).await;
        busy.finish().await.unwrap().hashed_bytes()
    };
    let hashed = tokio::time::timeout(std::time::Duration::from_millis(1), upload).await;
    assert_eq!(hashed.unwrap(), 2 << 20);
}

#[tokio::test]
async fn any_number_of_uploads_join_and_share_one_limit_on_memory() {
    let pool = Md5Pool::new(100 * MIB);
    let mut uploads = Vec::from_iter((0..1_000).map(|_| pool.join(Md5::default())));
    assert_eq!(
        pool.groups.lock().len(),
        1_000_usize.div_ceil(GROUP_STREAMS_MAX)
    );
    let (last, bytes) = (uploads.pop().unwrap(), [piece(1, MIB / 4)]);
    assert!(last.update(&bytes).now_or_never().is_none());
    uploads.clear();
    assert!(last.update(&bytes).now_or_never().is_some());
    let again = pool.join(Md5::default());
    assert!(Arc::ptr_eq(&again.group, &pool.groups.lock()[0]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn uploads_that_come_and_go_get_their_own_digests() {
    let pool = Arc::new(Md5Pool::new(MIB));
    let mut uploads = tokio::task::JoinSet::new();
    for number in 0..120 {
        let pool = Arc::clone(&pool);
        uploads.spawn(async move {
            let (pooled, mut alone) = (pool.join(Md5::default()), Md5::default());
            for turn in 0..number % 30 {
                let bytes = piece(number * 100 + turn, (number * 7919 + turn * 331) % 40_000);
                alone.update(&bytes);
                pooled.update(&[bytes]).await;
            }
            // Every fourth upload is abandoned instead, perhaps while it is being hashed.
            if number % 4 != 3 {
                assert_eq!(pooled.finish().await.unwrap().finish(), alone.finish());
            }
        });
    }
    uploads.join_all().await;
}
