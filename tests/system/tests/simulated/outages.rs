//! An outage of some nodes, disks or links stops only what depends on them.

#![allow(clippy::unwrap_used, reason = "test code")]

use crate::tiers::until;
use http::Method;
use ringfort_catalog::{Bucket, CatalogError, SnapshotSchedule};
use ringfort_coordinator::{BucketRef, WriteError};
use ringfort_engine::disk::watchdog::IoKind;
use ringfort_ring::id::{NodeId, Shard};
use ringfort_ring::placement::partition_of_shard;
use ringfort_s3::versioning::Versioning;
use ringfort_tests::clients::client::{Client, Request, create_bucket};
use ringfort_tests::clients::witness::watch;
use ringfort_tests::whole::calm::{on_cluster, on_cluster_with};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::settings::Settings;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const BUCKET: &str = "bucket";
const SMALL_AND_LARGE: [usize; 2] = [100, 9_500];
const MINUTE: Duration = Duration::from_secs(60);

fn holders(cluster: &Cluster, bucket: BucketRef, shard: u16) -> Vec<NodeId> {
    let layout = cluster.layout().unwrap();
    let partition = partition_of_shard(bucket.id.0, Shard(shard), layout.standard_partitions());
    let members = layout.rule(partition).unwrap().members().into_iter();
    members
        .map(|it| layout.node_of(it.disk).unwrap().id)
        .collect()
}

/// Gives a test a versioned bucket, and two nodes that are a majority for some of its keys, but not for the catalog.
fn on_six_nodes(test: impl AsyncFnOnce(Arc<Cluster>, Arc<Bucket>, Vec<NodeId>) + Send + 'static) {
    let settings = Settings {
        nodes: 6,
        ..Settings::calm()
    };
    on_cluster_with(1, settings, async |cluster| {
        create_bucket(&cluster.clients(1), BUCKET).await.unwrap();
        let gateway = cluster.gateways.running(0).unwrap();
        let catalog = gateway.catalog();
        let bucket = catalog.require_bucket(BUCKET).await.unwrap();
        catalog
            .set_versioning(&bucket, Versioning::Enabled)
            .await
            .unwrap();
        let bucket = catalog.require_bucket(BUCKET).await.unwrap();

        let of_catalog = holders(&cluster, BucketRef::SYSTEM, 0);
        let victims = (0..bucket.reference.shard_count)
            .map(|shard| holders(&cluster, bucket.reference, shard)[..2].to_vec())
            .find(|two| !two.iter().all(|it| of_catalog.contains(it)));
        sleep(Duration::from_secs(6)).await;
        Box::pin(test(cluster, bucket, victims.unwrap())).await;
    });
}

fn ready(cluster: &Cluster) -> [bool; 2] {
    [0, 1].map(|it| cluster.gateways.running(it).unwrap().takes_traffic().0)
}

/// Looks at the gateways twice a second, as a load balancer does.
async fn assert_for_a_minute(cluster: &Cluster, holds: fn([bool; 2]) -> bool) {
    for _ in 0..120 {
        assert!(holds(ready(cluster)), "{:?}", ready(cluster));
        sleep(MINUTE / 120).await;
    }
}

async fn assert_changes_are_refused(cluster: &Cluster, bucket: &Bucket) {
    let gateway = cluster.gateways.running(0).unwrap();
    let catalog = gateway.catalog();
    let changed = catalog.expire_older_versions(bucket, 1).await;
    let is_refused = matches!(
        changed,
        Err(CatalogError::Write(WriteError::NotEnoughReplicas(_)))
    );
    assert!(is_refused, "{changed:?}");
    assert!(
        catalog
            .create_snapshot(bucket, "one", false, None)
            .await
            .is_err()
    );
    assert!(catalog.prepare_closing(bucket).await.is_err());
    assert!(catalog.delete_bucket(bucket).await.is_err());
    assert_eq!(*catalog.require_bucket(BUCKET).await.unwrap(), *bucket);
}

#[test]
fn a_change_is_refused_right_after_two_nodes_have_died() {
    on_six_nodes(async |cluster, bucket, victims| {
        for machine in &cluster.machines {
            let mut machine = machine.lock();
            if victims.contains(&machine.id) {
                machine.crash(false);
            }
        }
        assert_changes_are_refused(&cluster, &bucket).await;
    });
}

/// The disks are idle, so nobody has noticed the fault. They answer pings and reads.
#[test]
fn a_change_is_refused_if_two_disks_can_only_read() {
    on_six_nodes(async |cluster, bucket, victims| {
        for machine in &cluster.machines {
            let machine = machine.lock();
            if victims.contains(&machine.id) {
                machine.disk.hang(Some(IoKind::Other));
            }
        }
        assert_changes_are_refused(&cluster, &bucket).await;
    });
}

#[test]
fn a_schedule_begins_no_snapshot_that_it_cannot_finish() {
    on_six_nodes(async |cluster, bucket, victims| {
        let gateway = cluster.gateways.running(0).unwrap();
        let catalog = gateway.catalog();
        let schedule = SnapshotSchedule {
            every_seconds: 10,
            keep: 1,
        };
        catalog
            .set_snapshot_schedule(&bucket, Some(schedule))
            .await
            .unwrap();
        let taken = async || {
            let bucket = catalog.require_bucket(BUCKET).await.unwrap();
            bucket.scheduled_snapshots().count()
        };
        for node in victims {
            for gateway in &cluster.gateways.0 {
                cluster.world.network.cut(gateway.lock().id(), node);
            }
        }
        sleep(MINUTE / 2).await;
        assert_eq!(taken().await, 0);
        cluster.world.network.mend();
        sleep(MINUTE).await;
        assert_ne!(taken().await, 0);
    });
}

#[test]
fn a_gateway_that_is_cut_off_leaves_only_while_another_reaches_more() {
    on_six_nodes(async |cluster, _, victims| {
        for (gateway, expected) in [(1, [true, false]), (0, [true, true])] {
            let id = cluster.gateways.0[gateway].lock().id();
            for node in &victims {
                cluster.world.network.cut(id, *node);
            }
            assert_for_a_minute(&cluster, |ready| ready[0]).await;
            assert_eq!(ready(&cluster), expected);
        }
    });
}

#[test]
fn gateways_stay_while_writes_hang_and_reads_work() {
    on_cluster(1, async |cluster| {
        let clients = cluster.clients(1);
        create_bucket(&clients, BUCKET).await.unwrap();
        let mut client = Client::new(&clients, MINUTE);
        client
            .demand(0, Request::new(Method::PUT, "/bucket/key"))
            .await
            .unwrap();
        sleep(MINUTE / 6).await;
        for machine in &cluster.machines[1..] {
            machine.lock().disk.hang(Some(IoKind::Other));
        }
        let uploads = watch(&clients, BUCKET, SMALL_AND_LARGE, MINUTE);
        tokio::join!(
            uploads,
            assert_for_a_minute(&cluster, |ready| ready.contains(&true))
        );
        assert_for_a_minute(&cluster, |ready| ready == [true, true]).await;
        client
            .demand(1, Request::new(Method::GET, "/bucket/key"))
            .await
            .unwrap();
    });
}

fn lose_large_messages(cluster: &Cluster, gateway: usize) {
    let id = cluster.gateways.0[gateway].lock().id();
    cluster.world.network.limit_payloads(id, 2_000);
}

#[test]
fn a_gateway_that_alone_fails_large_uploads_leaves_until_it_is_cured() {
    on_cluster(1, async |cluster| {
        let clients = cluster.clients(1);
        create_bucket(&clients, BUCKET).await.unwrap();
        lose_large_messages(&cluster, 1);
        // The other gateway is idle, and the last write here succeeds.
        let mut client = Client::new(&clients, MINUTE);
        for (bytes, succeeds) in [(9_500, false), (100, true)] {
            let mut put = Request::new(Method::PUT, "/bucket/key");
            put.body = vec![7; bytes].into();
            assert_eq!(client.demand(1, put).await.is_ok(), succeeds);
        }
        sleep(MINUTE / 2).await;

        let records = || {
            let machine = cluster.machines[0].lock();
            machine.running.as_ref().unwrap().node.engines()[0]
                .stats()
                .records
        };
        assert_for_a_minute(&cluster, |ready| ready == [true, false]).await;
        let before = records();
        assert_for_a_minute(&cluster, |ready| ready == [true, false]).await;
        assert_eq!(records(), before, "the probes must let the disks rest");

        cluster.world.network.mend();
        sleep(MINUTE / 6).await;
        assert_eq!(ready(&cluster), [true, true]);
    });
}

#[test]
fn gateways_that_all_fail_large_uploads_stay() {
    on_cluster(1, async |cluster| {
        let clients = cluster.clients(1);
        create_bucket(&clients, BUCKET).await.unwrap();
        until("the start", async || ready(&cluster) == [true, true]).await;
        for (gateway, expected) in [(1, [true, false]), (0, [true, true])] {
            lose_large_messages(&cluster, gateway);
            let uploads = watch(&clients, BUCKET, SMALL_AND_LARGE, MINUTE);
            tokio::join!(uploads, assert_for_a_minute(&cluster, |ready| ready[0]));
            assert_eq!(ready(&cluster), expected);
        }
    });
}

#[test]
fn uploads_that_fail_for_slow_disks_take_no_gateway_out() {
    on_cluster(1, async |cluster| {
        let clients = cluster.clients(1);
        create_bucket(&clients, BUCKET).await.unwrap();
        cluster.world.network.delay("StoreChunk", MINUTE);
        let mut put = Request::new(Method::PUT, "/bucket/key");
        put.body = vec![7; 9_500].into();
        assert!(
            Client::new(&clients, 5 * MINUTE)
                .demand(1, put)
                .await
                .is_err()
        );
        assert_for_a_minute(&cluster, |ready| ready == [true, true]).await;
    });
}
