//! Built-in keys reach every node, so that any survivor is enough.

#![allow(clippy::unwrap_used, reason = "test code")]

use ringfort_kms::{Encryption, KeyName, Kms};
use ringfort_tests::whole::calm::on_cluster;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_types::id::BucketId;
use std::time::Duration;

/// The keys of a gateway that has just started, and so has none cached.
fn restart_gateway(cluster: &Cluster) -> Kms {
    let mut machine = cluster.gateways.0[0].lock();
    machine.crash();
    machine.start();
    machine.running.as_ref().unwrap().1.catalog().kms().clone()
}

#[test]
fn a_node_that_missed_a_rotation_can_be_the_only_survivor() {
    on_cluster(1, async |cluster| {
        let kms = restart_gateway(&cluster);
        cluster.machines[2].lock().crash(true);
        kms.rotate(&KeyName::master(), None, false).await.unwrap();
        let wrapping = kms.wrap(&[7; 32], &Encryption::S3, BucketId([1; 16]));
        let envelope = wrapping.await.unwrap();
        cluster.machines[2].lock().start().unwrap();
        tokio::time::sleep(Duration::from_secs(10)).await;
        for machine in &cluster.machines {
            machine.lock().crash(true);
        }
        cluster.machines[2].lock().start().unwrap();
        let opened = restart_gateway(&cluster).open(&envelope, None).await;
        assert_eq!(opened.unwrap().as_bytes(), &[7; 32]);
    });
}
