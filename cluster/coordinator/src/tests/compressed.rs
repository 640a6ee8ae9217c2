//! Tests of compressed bodies with blocks, frames and chunks of their real sizes.

use super::*;
use crate::fake::layout;
use futures_util::TryStreamExt as _;
use ringfort_ring::level::Level;
use ringfort_wire::compression::pack;
use ringfort_wire::seal::ChunkSealer;
use std::ops::Range;

const KIB: usize = 1 << 10;
const CHUNK: usize = 4 << 20;

/// Shrinks to about half.
fn text(len: usize) -> Bytes {
    let digits = plaintext(len).into_iter().map(|byte| b'a' + byte % 16);
    digits.collect()
}

async fn write(rig: &Rig, plain: &Bytes) -> (ObjectHead, Bytes) {
    let coordinator = &rig.coordinator;
    let writer = coordinator.body_writer(owner(), 128 * KIB, Some(rig.bare_key()));
    let mut writer = writer.packed(coordinator.packing());
    writer.expect(plain.len() as u64);
    for piece in plain.chunks(300_001) {
        writer.push(plain.slice_ref(piece)).await.unwrap();
    }
    let mut body = writer.finish().await.unwrap();
    let (placed, inline) = body.place().await.unwrap();
    body.keep();
    let mut head = rig.head_of(placed.place().clone(), plain.len() as u64);
    head.set_packed_size(placed.packed_size());
    assert_eq!(head.inline_len(), inline.len() as u64);
    (head, inline)
}

async fn read(
    rig: &Rig,
    (head, inline): &(ObjectHead, Bytes),
    range: Range<usize>,
) -> Result<Vec<u8>, ReadError> {
    let range = range.start as u64..range.end as u64;
    let body = rig
        .coordinator
        .read_body(BUCKET, &row("k"), head, inline.clone(), range);
    Ok(body.try_collect::<Vec<_>>().await?.concat())
}

#[tokio::test(start_paused = true)]
async fn ranges_meet_every_boundary_however_little_memory_there_is() {
    let plain = Bytes::from([text(CHUNK), plaintext(CHUNK), text(300 * KIB)].concat());
    let rig = Rig::new();
    let object = write(&rig, &plain).await;
    let chunks = object.0.body.named_chunks();
    assert_eq!(
        Vec::from_iter(chunks.map(ChunkRef::is_compressed)),
        [true, false, true]
    );
    assert!((CHUNK / 2..CHUNK * 6 / 10).contains(&object.0.saved_bytes().try_into().unwrap()));

    let mut held = Vec::new();
    for _ in 0..2 {
        for edge in [
            64 * KIB,
            128 * KIB,
            256 * KIB,
            CHUNK,
            2 * CHUNK,
            2 * CHUNK + 256 * KIB,
        ] {
            for range in [
                edge - 1..edge,
                edge..edge + 1,
                edge - 1..edge + 1,
                edge - 60_000..edge + 40_000,
            ] {
                assert!(read(&rig, &object, range.clone()).await.unwrap() == plain[range]);
            }
        }
        for range in [0..plain.len(), 1..plain.len() - 1] {
            assert!(read(&rig, &object, range.clone()).await.unwrap() == plain[range]);
        }
        held.extend(std::iter::from_fn(|| {
            rig.coordinator.try_reserve_buffer(256 * KIB)
        }));
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_compressed_below_level_7_and_what_is_says_so() {
    for (level, len) in [(6, 5 * KIB), (7, 5 * KIB), (6, 200 * KIB), (7, 200 * KIB)] {
        let (rig, plain) = (Rig::new(), text(len));
        let level = Level(level);
        rig.layout
            .send_replace(Some(Arc::new(RingLayout { level, ..layout() })));
        let object = write(&rig, &plain).await;
        assert_eq!(read(&rig, &object, 1..len).await.unwrap(), plain[1..]);
        assert_eq!(object.0.saved_bytes() > 0, level == Level(7));
        let state = KeyState {
            head: Some(Box::new(object.0)),
            ..KeyState::default()
        };
        let needed = ringfort_types::form::level_of(&state.encode()).unwrap();
        assert_eq!(needed == Level(7), level == Level(7));
    }
}

#[tokio::test(start_paused = true)]
async fn an_authentic_chunk_with_a_bad_block_is_reported_and_never_imported() {
    let (rig, plain) = (Rig::new(), text(600 * KIB));
    let key = rig.bare_key();
    let mut packed = pack(&plain, rig.coordinator.packing().unwrap())
        .unwrap()
        .to_vec();
    *packed.last_mut().unwrap() ^= 1;
    let mut sealer = ChunkSealer::compressed(key.data_key(), [1; 16], packed.len(), plain.len());
    sealer.push(&packed);
    let (stored, digest, _) = sealer.finish();
    let mut writer = rig.coordinator.body_writer(owner(), 0, Some(key));
    writer.push_sealed(digest, stored.clone()).await.unwrap();
    let body = writer.finish().await.unwrap();
    let (placed, inline) = body.place().await.unwrap();
    let object = (
        rig.head_of(placed.place().clone(), plain.len() as u64),
        inline,
    );

    assert_eq!(read(&rig, &object, 5..10).await.unwrap(), plain[5..10]);
    assert_eq!(rig.coordinator.suspicions_waiting(), 0);
    let failed = read(&rig, &object, 0..plain.len()).await;
    assert!(matches!(failed, Err(ReadError::Corrupt(_))));
    assert_eq!(rig.coordinator.suspicions_waiting(), 1);

    let sent = [chunk_prefix(&body.chunks()[0]), stored].concat();
    let mut writer = rig.coordinator.body_writer(owner(), 0, None);
    let imported = writer
        .import_sealed(&mut IncomingChunk::default(), &sent)
        .await;
    assert_eq!(imported, Ok(None));
}
