//! Idle jobs read nothing, and still find what another gateway has written.

#![allow(clippy::unwrap_used, reason = "test code")]

use ringfort_catalog::{CachedPoll, NewKey, Role};
use ringfort_tests::clients::client::create_bucket;
use ringfort_tests::whole::calm::on_cluster;
use std::cell::Cell;
use std::time::Duration;
use tokio::time::sleep;

#[test]
fn a_poll_reads_only_after_a_change_even_if_one_replica_has_missed_it() {
    on_cluster(1, async |cluster| {
        // The writes of a new cluster's jobs.
        sleep(Duration::from_secs(6)).await;
        let (clients, writer) = (cluster.clients(1), cluster.gateways.0[0].lock().id());
        let reader = cluster.gateways.running(1).unwrap();
        let (poll, reads) = (CachedPoll::default(), Cell::new(0));
        let count_buckets = async || {
            let query = async {
                reads.set(reads.get() + 1);
                reader.catalog().bucket_revisions().await
            };
            poll.get(reader.catalog(), query).await.unwrap().len()
        };
        assert_eq!([count_buckets().await, count_buckets().await], [0, 0]);
        assert_eq!(reads.get(), 1);
        let behind = cluster.machines[0].lock().id;
        cluster.world.network.cut(writer, behind);
        for count in 1..=12 {
            create_bucket(&clients, &format!("bucket-{count}"))
                .await
                .unwrap();
            assert_eq!(count_buckets().await, count);
        }
    });
}

#[test]
fn a_gateway_that_has_rested_refuses_a_key_that_was_deleted_meanwhile() {
    on_cluster(1, async |cluster| {
        let [admin, resting] = [0, 1].map(|it| cluster.gateways.running(it).unwrap());
        let key = NewKey {
            id: None,
            secret: None,
            name: "brief".to_owned(),
            role: Role::Admin,
            buckets: None,
            owner: None,
        };
        let id = admin.catalog().create_key(key).await.unwrap().id.clone();
        let works = async || resting.catalog().access_key(&id).await.unwrap().is_some();
        for pause_s in [1, 6] {
            assert!(works().await);
            sleep(Duration::from_secs(pause_s)).await;
        }
        let changes = resting.catalog().key_changes();
        admin.catalog().delete_key(&id).await.unwrap();
        assert!(!changes.has_changed().unwrap(), "its cache does not rest");
        assert!(!works().await);
    });
}
