//! New addresses and lost system disks cost no rebuild, and copies of a machine displace nothing.

#![allow(clippy::unwrap_used, reason = "test code")]

use crate::extract::{fill, served};
use ringfort_ring::change::LayoutChange;
use ringfort_ring::id::NodeId;
use ringfort_ring::layout::{DiskStanding, Layout};
use ringfort_tests::whole::calm::{on_cluster, on_cluster_with};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::network::OPERATOR;
use ringfort_tests::whole::node::Machine;
use ringfort_tests::whole::rest::await_rest;
use ringfort_tests::whole::settings::Settings;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// In simulated time: several times what a move takes.
const A_WHILE: Duration = Duration::from_secs(12);

fn start_all(cluster: &Cluster) {
    for machine in &cluster.machines {
        let mut machine = machine.lock();
        if machine.running.is_none() {
            machine.start().unwrap();
        }
    }
}

async fn rest(cluster: &Cluster) -> Arc<Layout> {
    start_all(cluster);
    await_rest(cluster, false).await.unwrap();
    cluster.layout().unwrap()
}

/// Starts a machine, and returns why it has exited or still waits.
async fn obstacle(machine: &mut Machine) -> String {
    machine.start().unwrap();
    sleep(A_WHILE).await;
    let advice = machine.running.as_ref().unwrap().node.arrival_advice();
    machine.refusal.get().cloned().or(advice).unwrap()
}

async fn clone_of_n1(cluster: &Cluster) -> Machine {
    rest(cluster).await;
    cluster.machines[0].lock().duplicate("clone:9010")
}

/// Restarts n1, which outdates its copies, and leaves it stopped.
async fn outdate(cluster: &Cluster) -> Arc<Layout> {
    cluster.machines[0].lock().crash(false);
    let layout = rest(cluster).await;
    cluster.machines[0].lock().crash(false);
    layout
}

#[test]
fn moves_and_reinstalls_copy_nothing() {
    for (nodes, code) in [(3, None), (4, "2+1".parse().ok())] {
        let settings = Settings {
            nodes,
            code,
            ..Settings::calm()
        };
        on_cluster_with(1, settings, async |cluster| {
            let client = fill(&cluster).await;
            let (bodies, before) = (served(&client).await, rest(&cluster).await);
            cluster.move_one(1);
            rest(&cluster).await;
            cluster.move_all();
            rest(&cluster).await;
            for machine in 0..3 {
                cluster.reinstall(machine);
                let after = rest(&cluster).await;
                assert!(after.revoked.contains(&before.nodes[machine].id));
                assert_eq!(after.rows, before.rows);
            }
            sleep(A_WHILE).await;
            assert!(served(&client).await == bodies);
        });
    }
}

#[test]
fn two_nodes_swap_their_addresses() {
    on_cluster(2, async |cluster| {
        let (before, addresses) = (rest(&cluster).await, cluster.addresses());
        for (at, other) in [(0, 1), (1, 0)] {
            let mut machine = cluster.machines[at].lock();
            machine.crash(false);
            machine.moved_from = Some(addresses[at].clone());
            machine.address.clone_from(&addresses[other]);
        }
        assert_eq!(rest(&cluster).await.rows, before.rows);
    });
}

#[test]
fn moved_nodes_vote_only_if_this_move_is_confirmed() {
    on_cluster(3, async |cluster| {
        rest(&cluster).await;
        cluster.move_all();
        let before = rest(&cluster).await;
        // The flags of the first move stay.
        cluster
            .machines
            .iter()
            .for_each(|it| it.lock().crash(false));
        cluster.renumber();
        start_all(&cluster);
        sleep(A_WHILE).await;
        assert_eq!(cluster.layout().unwrap().version, before.version);
    });
}

#[test]
fn a_clone_exits_while_its_original_runs() {
    on_cluster(4, async |cluster| {
        let mut clone = clone_of_n1(&cluster).await;
        let before = cluster.layout();
        clone.moved_from = Some("n1:9010".into());
        assert!(obstacle(&mut clone).await.contains("still runs at n1:9010"));
        assert_eq!(cluster.layout(), before);
    });
}

#[test]
fn an_old_copy_neither_moves_nor_starts_over() {
    on_cluster(5, async |cluster| {
        let mut clone = clone_of_n1(&cluster).await;
        let before = outdate(&cluster).await;
        clone.moved_from = Some("n1:9010".into());
        assert!(obstacle(&mut clone).await.contains("old copy"));
        assert_eq!(cluster.layout().unwrap().disks, before.disks);
        assert_eq!(rest(&cluster).await.rows, before.rows);
    });
}

#[test]
fn a_peer_gets_no_calls_for_a_node_that_answers() {
    on_cluster(6, async |cluster| {
        let mut clone = clone_of_n1(&cluster).await;
        outdate(&cluster).await;
        obstacle(&mut clone).await;
        cluster.machines[1].lock().crash(false);
        cluster.machines[1].lock().peers = vec![clone.address.clone()];
        let disk = rest(&cluster).await.disks[0].id;
        sleep(A_WHILE).await;
        // Only n2 can be asked, and it needs the vote of n1.
        cluster.machines[2].lock().crash(false);
        let operator = NodeId::from_u128(OPERATOR.into());
        cluster.world.network.cut(operator, clone.id);
        let change = LayoutChange::SetWeight {
            disk,
            bytes: 1 << 24,
        };
        cluster.operator.change(change).await.unwrap();
    });
}

#[test]
fn a_clone_without_the_disk_ends_no_replica() {
    on_cluster(7, async |cluster| {
        let mut clone = clone_of_n1(&cluster).await;
        let before = outdate(&cluster).await;
        clone.exchange_disk();
        assert!(obstacle(&mut clone).await.contains("without its disks"));
        assert_eq!(rest(&cluster).await.rows, before.rows);
        let view = clone.running.as_ref().unwrap().node.conductor_view();
        assert!(view.seen().is_none());

        // The operator says that the original is gone.
        cluster.machines[0].lock().crash(false);
        clone.crash(false);
        clone.moved_from = Some("n1:9010".into());
        *cluster.machines[0].lock() = clone;
        let old = before.disks.iter().position(|it| it.node == 0).unwrap();
        assert_eq!(rest(&cluster).await.disks[old].standing, DiskStanding::Out);
    });
}

#[test]
fn only_its_own_token_replaces_a_node_and_only_a_silent_one() {
    on_cluster(8, async |cluster| {
        let mut clone = clone_of_n1(&cluster).await;
        let before = cluster.layout().unwrap();
        for (replaces, why) in [
            (Some("n1"), "still answers"),
            (None, "--replace n1"),
            (Some("n2"), "--name n2"),
        ] {
            clone.reinstall(cluster.node_token(replaces).unwrap());
            assert!(obstacle(&mut clone).await.contains(why), "{why}");
            cluster.machines[0].lock().crash(false);
        }
        clone.reinstall(cluster.node_token(Some("n1")).unwrap());
        clone.exchange_disk();
        assert!(obstacle(&mut clone).await.contains("none of the disks"));
        assert_eq!(rest(&cluster).await.nodes, before.nodes);
    });
}

#[test]
fn an_old_copy_replaces_nobody_and_the_right_disk_still_can() {
    on_cluster(9, async |cluster| {
        let mut clone = clone_of_n1(&cluster).await;
        let before = outdate(&cluster).await;
        clone.reinstall(cluster.node_token(Some("n1")).unwrap());
        assert!(obstacle(&mut clone).await.contains("old copy"));
        let after = cluster.layout().unwrap();
        assert_eq!(after.disks, before.disks);
        assert!(after.revoked.is_empty() && after.nodes[0].name == "n1");
        clone.crash(false);
        cluster.reinstall(0);
        assert_eq!(rest(&cluster).await.rows, before.rows);
    });
}
