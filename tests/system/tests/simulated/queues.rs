//! An item that fails for good holds up no other. The modules of the other jobs have their own tests of this rule.

#![allow(clippy::unwrap_used, reason = "test code")]

use crate::tiers::{CHUNKED, on_store, pass_seconds, until};
use crate::verify::Store;
use bytes::Bytes;
use ringfort_admin_api::damage::{DamageQuery, PostDamageList};
use ringfort_coordinator::{BucketRef, Coordinator};
use ringfort_engine::Mutation;
use ringfort_ring::ballot::Ballot;
use ringfort_tests::whole::calm::on_cluster;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_types::id::{BucketId, ObjectKey, RowKey};
use std::time::Duration;

/// Replaces a row with a lost row, on every disk that holds it.
pub(crate) async fn lose_row(cluster: &Cluster, bucket: BucketId, key: &str) {
    let key = RowKey::object(bucket, ObjectKey::parse(key).unwrap());
    lose(cluster, &key).await;
}

/// Loses a row of a bucket with versioning, and stores its placeholder as `damage accept` does.
pub(crate) async fn give_up_row(
    cluster: &Cluster,
    coordinator: &Coordinator,
    bucket: BucketRef,
    key: ObjectKey,
) {
    let row = RowKey::object(bucket.id, key);
    lose(cluster, &row).await;
    let stored = coordinator.store_placeholder(bucket, &row, true);
    stored.await.unwrap();
}

async fn lose(cluster: &Cluster, key: &RowKey) {
    // The last write reaches its slowest replica, and its event is published.
    pass_seconds(1).await;
    let machines = cluster.machines.iter();
    let engines = machines.flat_map(|it| it.lock().running.as_ref().unwrap().node.engines());
    let lost = engines.filter_map(|engine| {
        let row = engine.row(key).unwrap()?;
        Some(engine.submit(Mutation::Row {
            partition: row.partition,
            epoch: row.epoch,
            key: key.clone(),
            ballot: Ballot::last_at(row.ballot.time),
            state: Bytes::new(),
            body: Bytes::new(),
        }))
    });
    let commits: Vec<_> = lost.collect();
    assert_eq!(commits.len(), 3, "{key:?}");
    for commit in commits {
        commit.await.unwrap();
    }
}

async fn is_logged(cluster: &Cluster, key: &str) -> bool {
    let body = DamageQuery::default();
    let page = cluster.admin(1).call(PostDamageList { body }).await;
    page.unwrap().versions.iter().any(|it| it.key == key)
}

#[test]
fn lifecycle_rules_pass_an_object_whose_tags_are_lost() {
    on_store(10, async |store| {
        for key in ["a", "a", "b"] {
            store.put(key, 10, &[("x-amz-tagging", "old=yes")]).await;
        }
        lose_row(&store.cluster, store.bucket().await.reference.id, "a").await;
        let rules = "<LifecycleConfiguration><Rule><Filter><Tag><Key>old</Key><Value>yes</Value></Tag></Filter>\
                     <Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
        store.send("PUT /bucket?lifecycle", &[], rules).await;
        until("the expiry", async || {
            store.ask("HEAD /bucket/b", &[]).await.status() == 404
        })
        .await;
        until("the report", async || is_logged(&store.cluster, "a").await).await;
    });
}

#[test]
fn walks_over_all_buckets_pass_one_whose_record_is_lost() {
    on_cluster(1, async |cluster| {
        let mut store = Store::new(&cluster).await;
        store.put("/versioned/b", CHUNKED).await;
        store.lose_chunk("versioned", "b").await;
        lose_row(&cluster, BucketId::SYSTEM, "bucket/plain").await;
        for gateway in &cluster.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.crash();
            gateway.config.verification.period = Duration::from_secs(30);
            gateway.start();
        }
        pass_seconds(3).await;
        for key in ["b", "bucket/plain"] {
            until(key, async || is_logged(&cluster, key).await).await;
        }
        let gateway = cluster.gateways.running(0).unwrap();
        gateway.catalog().buckets_with_snapshots().await.unwrap();
    });
}
