//! Chunks: when they count as stored, where they are read from, and when they are deleted.

use super::*;

#[tokio::test]
async fn a_list_of_chunks_that_nobody_kept_is_deleted() {
    let rig = Rig::new();
    let owner = owner();
    let list = BodyList {
        chunks: vec![chunk(9, b"body"); 1_000],
        parts: Vec::new(),
    };
    let chunks = || {
        let nodes = rig.cluster.nodes.lock();
        nodes.iter().map(|node| node.chunks.len()).sum::<usize>()
    };
    let mut kept = rig
        .coordinator
        .body_place(&owner, list.clone(), None)
        .await
        .unwrap();
    assert!(kept.place().has_external_list());
    kept.keep();
    drop(kept);
    let dropped = rig
        .coordinator
        .body_place(&owner, list, None)
        .await
        .unwrap();
    until(|| chunks() == 6).await;
    drop(dropped);
    until(|| chunks() == 3).await;
}

#[tokio::test]
async fn a_replica_that_lacks_a_chunk_is_told_so() {
    let rig = Rig::new();
    let chunk = chunk(9, b"body");
    let has = |index: usize| rig.cluster.nodes.lock()[index].noted.contains(&chunk.id);
    let disks = [1, 2, 3].map(|n| DiskId([n; 16]));
    let mut order = [0, 1, 2];
    order.sort_by_key(|index| ringfort_ring::placement::read_rank(chunk.id.0, disks[*index]));
    let [first, second, last] = order;
    rig.cluster.nodes.lock()[last]
        .chunks
        .insert(chunk.id, Bytes::from_static(b"body"));
    assert_eq!(
        rig.read_chunk(chunk).await,
        [Ok(Bytes::from_static(b"body"))]
    );
    rig.coordinator.deliver_hints(&disks.into());
    until(|| has(first) && has(second)).await;
    assert!(!has(last));
}

/// The coordinator must check a chunk's digest itself. A node verifies what it reads from disk, but the bytes can be corrupted
/// after that.
#[tokio::test]
async fn a_chunk_that_is_not_what_its_digest_says_is_read_from_another_replica() {
    let rig = Rig::new();
    let chunk = chunk(9, b"body");
    let mut sent = [b"bent", b"body", b"BODY"];
    // Rotate the three contents among the nodes, so that each content is once on the replica that is read first.
    for _ in 0..3 {
        sent.rotate_left(1);
        for (node, data) in rig.cluster.nodes.lock().iter_mut().zip(sent) {
            node.chunks.insert(chunk.id, Bytes::from_static(data));
        }
        assert_eq!(
            rig.read_chunk(chunk).await,
            [Ok(Bytes::from_static(b"body"))]
        );
    }
}

/// An upload must fail if only one replica has stored a chunk, because losing that disk would lose the object.
#[tokio::test(start_paused = true)]
async fn a_body_of_which_one_replica_alone_has_a_chunk_is_not_stored() {
    let rig = Rig::new();
    rig.cluster.script(|node, request| {
        let is_refused = node != 2 && matches!(request, Request::StoreChunk(_));
        is_refused.then(gone)
    });
    let mut writer = rig.coordinator.body_writer(owner(), 0, None);
    writer.push(Bytes::from_static(b"body")).await.unwrap();
    let stored = writer.finish().await;
    assert!(matches!(stored, Err(WriteError::NotEnoughReplicas(_))));
}

#[tokio::test]
async fn ranges_use_a_cached_list_but_whole_reads_notice_that_it_is_lost() {
    use futures_util::TryStreamExt as _;
    let rig = Rig::new();
    let read = |head: &ObjectHead, range| {
        let body = rig
            .coordinator
            .read_body(BUCKET, &row("k"), head, Bytes::new(), range);
        body.try_collect::<Vec<_>>()
    };
    // Both bodies have the same owner and size, as after a rewrite.
    for (number, bytes) in [(8, b"body"), (9, b"else")] {
        let data = chunk(number, bytes);
        for node in &mut *rig.cluster.nodes.lock() {
            node.chunks.insert(data.id, Bytes::from_static(bytes));
        }
        let list = BodyList {
            chunks: vec![data; 400],
            parts: Vec::new(),
        };
        let placed = rig
            .coordinator
            .body_place(&owner(), list, None)
            .await
            .unwrap();
        let head = rig.head_of(placed.place().clone(), 1_600);
        assert_eq!(read(&head, 4..8).await.unwrap().concat(), bytes);

        let list = head.body.named_chunks().next().unwrap().id;
        until(|| {
            rig.cluster
                .nodes
                .lock()
                .iter()
                .all(|it| it.chunks.contains_key(&list))
        })
        .await;
        for node in &mut *rig.cluster.nodes.lock() {
            node.chunks.remove(&list);
        }
        assert_eq!(read(&head, 800..804).await.unwrap().concat(), bytes);
        assert!(read(&head, 0..1_600).await.is_err());
        assert!(
            rig.coordinator
                .data_chunks(&head.body, 1_600)
                .await
                .is_err()
        );
    }
}
