//! Tests of encrypted bodies: nodes never see the plaintext, and readers reject a wrong key or tampered bytes.

use super::*;
use futures_util::TryStreamExt as _;
use ringfort_types::manifest::PartSummary;
use std::ops::Range;

const FRAME: usize = 64 << 10;
const STORED_FRAME: usize = FRAME + 16;
const MIB: usize = 1 << 20;

fn rig(chunk_bytes: usize) -> Rig {
    Rig::with(CoordinatorOptions {
        chunk_bytes,
        ..CoordinatorOptions::default()
    })
}

struct Object {
    head: ObjectHead,
    inline: Bytes,
}

impl Object {
    async fn write(rig: &Rig, plain: &Bytes, key: Option<BodyKey>) -> Self {
        let mut writer = rig.coordinator.body_writer(owner(), 1_000, key);
        writer.expect(plain.len() as u64);
        for piece in plain.chunks(50_000) {
            writer.push(plain.slice_ref(piece)).await.unwrap();
        }
        let mut body = writer.finish().await.unwrap();
        let (mut placed, inline) = body.place().await.unwrap();
        body.keep();
        placed.keep();
        let has_all = |node: &crate::fake::FakeNode| {
            body.chunks()
                .iter()
                .all(|it| node.chunks.contains_key(&it.id))
        };
        until(|| rig.cluster.nodes.lock().iter().all(has_all)).await;
        Self {
            head: rig.head_of(placed.place().clone(), plain.len() as u64),
            inline,
        }
    }

    fn stream(&self, rig: &Rig, range: Range<usize>, key: Option<&BodyKey>) -> BodyStream {
        let (range, key) = (
            range.start as u64..range.end as u64,
            key.map(|key| key.data_key().clone()),
        );
        rig.coordinator.read_body_with_key(
            BUCKET,
            &row("k"),
            &self.head,
            self.inline.clone(),
            range,
            key,
        )
    }

    async fn read(&self, rig: &Rig, range: Range<usize>, key: Option<&BodyKey>) -> Option<Vec<u8>> {
        let pieces: Result<Vec<Bytes>, _> = self.stream(rig, range, key).try_collect().await;
        pieces.ok().map(|pieces| pieces.concat())
    }
}

#[tokio::test(start_paused = true)]
async fn an_encrypted_body_of_any_shape_needs_its_key_and_leaves_no_plaintext() {
    // The cases: an inline body, one chunk, several chunks, and so many that their list needs chunks of its own.
    for (chunk_bytes, len) in [
        (MIB, 1_000),
        (MIB, 1_001),
        (2 * FRAME, 5 * FRAME + 1),
        (20, 8_000),
    ] {
        let (rig, plain) = (rig(chunk_bytes), plaintext(len));
        let [key, other] =
            [(); 2].map(|()| BodyKey::wrapped(rig.coordinator.new_data_key(), vec![1]));
        let object = Object::write(&rig, &plain, Some(key.clone())).await;
        assert_eq!(object.head.body.key(), Some(key.stored()));
        assert_eq!(object.head.body.has_external_list(), chunk_bytes == 20);
        assert_eq!(object.head.inline_len(), object.inline.len() as u64);
        for range in [0..len, 1..2, len / 3..len - 1] {
            assert!(object.read(&rig, range.clone(), Some(&key)).await.unwrap() == plain[range]);
        }
        assert_eq!(object.read(&rig, 0..1, None).await, None);
        assert_eq!(object.read(&rig, 0..1, Some(&other)).await, None);
        let nodes = rig.cluster.nodes.lock();
        for stored in nodes[0].chunks.values().chain([&object.inline]) {
            assert!(!stored.windows(16).any(|bytes| *bytes == plain[..16]));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn tampered_frames_are_read_from_another_replica_or_not_at_all() {
    let (rig, plain) = (rig(2 * FRAME), plaintext(4 * FRAME));
    let object = Object::write(&rig, &plain, Some(rig.bare_key())).await;
    let ids: Vec<_> = object.head.body.named_chunks().map(|it| it.id).collect();
    let [good, next] = [0, 1].map(|at| rig.cluster.nodes.lock()[0].chunks[&ids[at]].clone());
    let (first, second) = good.split_at(STORED_FRAME);
    let mut flipped = good.to_vec();
    flipped[STORED_FRAME + 9_000] ^= 1;
    let mut order = [0_u8, 1, 2];
    order.sort_by_key(|node| ringfort_ring::placement::read_rank(ids[0].0, DiskId([node + 1; 16])));
    for bad in [
        flipped,
        [second, first].concat(),
        first.repeat(2),
        first.to_vec(),
        next.to_vec(),
    ] {
        for (range, damaged) in [
            (0..4 * FRAME, 2),
            (FRAME..FRAME + 1, 2),
            (FRAME..FRAME + 1, 3),
        ] {
            for (rank, node) in order.into_iter().enumerate() {
                let node = &mut rig.cluster.nodes.lock()[usize::from(node)];
                let copy = if rank < damaged {
                    bad.clone().into()
                } else {
                    good.clone()
                };
                node.chunks.insert(ids[0], copy);
                node.verified.clear();
            }
            let read = object.read(&rig, range.clone(), None).await;
            assert!(read.as_deref() == (damaged < 3).then_some(&plain[range]));
            let is_told = |node: &u8| {
                rig.cluster.nodes.lock()[usize::from(*node)]
                    .verified
                    .contains(&ids[0])
            };
            until(|| order[..damaged].iter().all(is_told)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn chunks_and_a_key_that_disagree_are_neither_completed_nor_read() {
    let (rig, plain) = (rig(MIB), plaintext(2_000));
    let key = Some(rig.bare_key());
    for (written, named) in [(key.clone(), None), (None, key)] {
        let mut object = Object::write(&rig, &plain, written).await;
        let mut list = object.head.body.embedded_list().unwrap();
        list.parts.push(PartSummary {
            number: 1,
            size: 2_000,
            checksums: Vec::new(),
        });
        let named = named.map(|key| key.stored().clone());
        object.head.body = BodyPlace::chunks(list.clone(), named.clone());
        assert_eq!(object.read(&rig, 0..10, None).await, None);
        assert!(
            rig.coordinator
                .body_place(&owner(), list, named)
                .await
                .is_err()
        );
    }
}
