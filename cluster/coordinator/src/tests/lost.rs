//! Tests of rows whose value some replicas, or all, cannot read.

use super::*;
use ringfort_ring::id::PartitionId;

impl Rig {
    /// Returns a cluster in which every replica holds "one" under the key `k`.
    async fn holding_one() -> Self {
        let rig = Self::new();
        rig.put_on_all("one").await;
        rig
    }

    fn lose(&self, loss: Loss, nodes: &[usize]) {
        for node in nodes {
            let mut all = self.cluster.nodes.lock();
            let held = all[*node].rows.get_mut(&row("k")).unwrap();
            held.body.clear();
            if loss == Loss::Value {
                held.state.clear();
            }
        }
    }

    /// Returns a cluster that has lost the value of `k`. A rival's write arrives just before the search for an intact copy.
    async fn with_a_rival_for(loss: Loss) -> Self {
        let rig = Self::holding_one().await;
        let nodes = rig.cluster.nodes.clone();
        let older = nodes.lock()[0].rows.clone();
        rig.put("k", "two").await.unwrap();
        until(|| {
            nodes
                .lock()
                .iter()
                .all(|it| it.rows[&row("k")].body == "two")
        })
        .await;
        let newer = nodes.lock()[0].rows.clone();
        for node in nodes.lock().iter_mut() {
            node.rows.clone_from(&older);
        }
        rig.lose(loss, &[0, 1, 2]);

        let write = std::sync::Once::new();
        rig.cluster.script(move |_, request| {
            if matches!(request, Request::Read(read) if read.wants_body) {
                write.call_once(|| {
                    for node in nodes.lock().iter_mut() {
                        node.rows.clone_from(&newer);
                    }
                });
            }
            None
        });
        rig
    }

    async fn body_of_k(&self) -> Result<Bytes, ReadError> {
        Ok(self
            .coordinator
            .read::<KeyState>(BUCKET, &row("k"), true)
            .await?
            .body)
    }

    fn ballots_of_k(&self) -> [Ballot; 3] {
        self.cluster
            .nodes
            .lock()
            .each_ref()
            .map(|it| it.rows[&row("k")].slot.durable)
    }
}

#[tokio::test(start_paused = true)]
async fn one_intact_copy_serves_and_repairs_the_others() {
    for loss in [Loss::Body, Loss::Value] {
        for damaged in [[0, 1], [0, 2], [1, 2]] {
            let rig = Rig::holding_one().await;
            rig.lose(loss, &damaged);
            assert_eq!(rig.body_of_k().await.unwrap(), "one");

            // That read may have begun a repair, so start afresh.
            let rig = Rig::holding_one().await;
            rig.lose(loss, &damaged);
            assert_eq!(
                rig.coordinator.rewrite_row(BUCKET, &row("k")).await,
                Ok(None)
            );
            until(|| {
                rig.cluster
                    .nodes
                    .lock()
                    .iter()
                    .all(|it| it.rows[&row("k")].body == "one")
            })
            .await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_value_fails_a_read_at_once_and_stays_untouched() {
    for loss in [Loss::Body, Loss::Value] {
        let rig = Rig::holding_one().await;
        rig.lose(loss, &[0, 1, 2]);
        let before = rig.ballots_of_k();
        let calls = Arc::new(AtomicU32::new(0));
        let count = calls.clone();
        rig.cluster.script(move |_, _| {
            count.fetch_add(1, Ordering::SeqCst);
            None
        });
        assert_eq!(rig.body_of_k().await, Err(loss.into()));
        assert_eq!(calls.load(Ordering::SeqCst), 6);
        assert_eq!(rig.coordinator.suspicions_waiting(), 1);
        assert_eq!(
            rig.coordinator.rewrite_row(BUCKET, &row("k")).await,
            Ok(Some(loss))
        );
        assert_eq!(rig.ballots_of_k(), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rival_that_replaces_a_lost_value_fails_nobody() {
    for loss in [Loss::Body, Loss::Value] {
        let rig = Rig::with_a_rival_for(loss).await;
        assert_eq!(rig.coordinator.find_loss(BUCKET, &row("k")).await, Ok(None));

        let rig = Rig::with_a_rival_for(loss).await;
        assert_eq!(rig.body_of_k().await.unwrap(), "two");
    }

    let rig = Rig::with_a_rival_for(Loss::Value).await;
    rig.put("k", "three").await.unwrap();
    assert_eq!(rig.body_of_k().await.unwrap(), "three");
}

#[tokio::test(start_paused = true)]
async fn nothing_is_lost_while_a_replica_is_silent() {
    for loss in [Loss::Body, Loss::Value] {
        let rig = Rig::holding_one().await;
        rig.lose(loss, &[0, 1]);
        rig.cluster.script(|node, _| (node == 2).then(gone));
        assert!(matches!(
            rig.body_of_k().await,
            Err(ReadError::NotEnoughReplicas(_))
        ));
        assert!(
            rig.coordinator
                .record_loss(BUCKET, &row("k"))
                .await
                .is_err()
        );
        rig.cluster.script(|_, _| None);
        assert_eq!(rig.body_of_k().await.unwrap(), "one");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stale_replica_never_stands_in_for_a_lost_value() {
    for loss in [Loss::Body, Loss::Value] {
        let rig = Rig::holding_one().await;
        rig.cluster.script(|node, _| (node == 2).then(gone));
        rig.put("k", "two").await.unwrap();
        until(|| rig.coordinator.hints_waiting().0 == 1).await;
        rig.lose(loss, &[0, 1]);
        rig.cluster.script(|_, _| None);
        assert_eq!(rig.body_of_k().await, Err(loss.into()));
        rig.coordinator.repair_row(BUCKET, &row("k")).await.unwrap();
        until(|| rig.ballots_of_k()[0] == rig.ballots_of_k()[2]).await;
        assert_eq!(rig.body_of_k().await, Err(loss.into()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_value_that_was_never_chosen_gives_way() {
    for only in 0..3 {
        let rig = Rig::holding_one().await;
        let chosen = rig.cluster.nodes.lock()[0].rows[&row("k")].clone();
        rig.put("k", "two").await.unwrap();
        until(|| !rig.ballots_of_k().contains(&chosen.slot.durable)).await;
        for other in (0..3).filter(|it| *it != only) {
            rig.cluster.nodes.lock()[other]
                .rows
                .insert(row("k"), chosen.clone());
        }
        rig.lose(Loss::Value, &[only]);
        rig.coordinator.repair_row(BUCKET, &row("k")).await.unwrap();
        assert_eq!(rig.body_of_k().await.unwrap(), "one");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_row_keeps_its_chunks_and_is_replaced_only_with_consent() {
    let rig = Rig::holding_one().await;
    rig.lose(Loss::Value, &[0, 1, 2]);
    let owner = ChunkOwner {
        bucket: BUCKET.id,
        partition: PartitionId(0),
        key: row("k").key,
        owner: BodyOwner::Upload(UploadId([1; 16])),
    };
    let owned = async || rig.coordinator.owned(&owner, Generation(0)).await.unwrap();
    assert_eq!(owned().await, Owned::OpenUpload);
    assert!(matches!(
        rig.put("k", "two").await,
        Err(WriteError::Corrupt(_))
    ));

    rig.coordinator
        .store_placeholder(BUCKET, &row("k"), false)
        .await
        .unwrap();
    assert_eq!(rig.body_of_k().await, Err(Loss::Body.into()));
    rig.put("k", "two").await.unwrap();
    assert_eq!(owned().await, Owned::Nothing);
    // A late consent must not touch the new value.
    rig.coordinator
        .store_placeholder(BUCKET, &row("k"), false)
        .await
        .unwrap();
    assert_eq!(rig.body_of_k().await.unwrap(), "two");
}
