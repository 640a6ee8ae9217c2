//! What background work may do to a spinning disk.

#![allow(clippy::unwrap_used, reason = "test code")]

use crate::verify::{CHUNKED, Store};
use ringfort_admin_api::health::GetDiagnosis;
use ringfort_engine::disk::Disk as _;
use ringfort_engine::disk::simulated::SimulatedDisk;
use ringfort_ring::id::{Epoch, PartitionId};
use ringfort_ring::quorum::Replica;
use ringfort_ring::restore::ANY_EPOCH;
use ringfort_storage_node::node::Node;
use ringfort_tests::whole::calm::on_cluster_with;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::rest::await_scrubbed;
use ringfort_tests::whole::settings::Settings;
use ringfort_tests::whole::traffic::Traffic;
use ringfort_types::id::Payload;
use ringfort_wire::message::{FetchChunkRequest, Request};
use ringfort_wire::transport::{Lane, Peer, Service as _};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const SEEK: Duration = Duration::from_millis(8);

fn first_machine(cluster: &Cluster) -> (Arc<Node>, SimulatedDisk) {
    let machine = cluster.machines[0].lock();
    let node = Arc::clone(&machine.running.as_ref().unwrap().node);
    (node, machine.disk.platter.clone())
}

#[test]
fn beside_clients_a_scrub_gets_a_tenth_of_a_disk_and_a_rebuild_half() {
    check_shares(Traffic::BUSY, 40..65);
}

#[test]
fn beside_a_trickle_a_rebuild_gets_the_whole_disk() {
    check_shares(Traffic::Steady(10), 80..130);
}

fn check_shares(traffic: Traffic, repair_percent: Range<u128>) {
    let mut settings = Settings::calm();
    (settings.limits.traffic, settings.has_tiny_segments) = (Some(traffic), true);
    on_cluster_with(1, settings, async move |cluster| {
        let mut store = Store::new(&cluster).await;
        store.put("/plain/a", 5 * CHUNKED).await;
        let (node, platter) = first_machine(&cluster);
        let until_scrubbing = async |wanted| {
            while node.scrub_status()[0].current.is_some() != wanted {
                sleep(SEEK).await;
            }
        };
        let mark = || (Instant::now(), platter.simulated_time());
        let percent_since = |(at, busy): (Instant, Duration)| {
            (platter.simulated_time() - busy).as_millis() * 100 / at.elapsed().as_millis()
        };
        platter.set_seek_time(SEEK);
        until_scrubbing(true).await;
        let began = mark();
        sleep(Duration::from_secs(1)).await;
        let percent = percent_since(began);
        assert!((5..20).contains(&percent), "{percent} %");
        until_scrubbing(false).await;

        let (disk, joined) = (node.disks()[0].0, ANY_EPOCH);
        let chunks = store.chunks("plain", "a").await;
        for (lane, wanted) in [(Lane::Repair, repair_percent), (Lane::Chunks, 80..130)] {
            platter.set_seek_time(SEEK);
            let began = mark();
            for chunk in chunks.iter().rev() {
                let request = Request::FetchChunk(FetchChunkRequest {
                    to: Replica { disk, joined },
                    partition: PartitionId(0),
                    epoch: Epoch(0),
                    id: chunk.id,
                    from: 0,
                    len: chunk.len,
                });
                let handle = || node.handle(Peer::Node(node.id()), request, Payload::new());
                lane.enter(handle).await.unwrap();
            }
            let percent = percent_since(began);
            assert!(wanted.contains(&percent), "{lane:?}: {percent} %");
        }
    });
}

#[test]
fn indexes_vouch_for_chunks_unless_they_are_lost_or_beside_damage() {
    for code in [None, Some("2+1".parse().unwrap())] {
        let settings = Settings {
            code,
            ..Settings::calm()
        };
        on_cluster_with(2, settings, async |cluster| {
            let mut store = Store::new(&cluster).await;
            store.put("/plain/a", CHUNKED).await;
            store.lose_chunk("plain", "a").await;
            let chunks = store.chunks("plain", "a").await;
            let indexed = async || store.gateway.coordinator().indexed_chunks(&chunks).await;
            let kept = chunks[..chunks.len() - 1].iter().map(|it| it.id);
            assert_eq!(indexed().await, kept.collect());
            for machine in &cluster.machines {
                let engines = machine.lock().running.as_ref().unwrap().node.engines();
                let mut ids = engines[0].pieces_of(chunks[0].id).unwrap();
                engines[0]
                    .note_damaged(ids.pop().unwrap_or(chunks[0].id))
                    .await
                    .unwrap();
            }
            assert!(!indexed().await.contains(&chunks[0].id));
        });
    }
}

#[test]
fn an_unused_disk_is_left_alone_until_a_client_or_an_operator_wakes_it() {
    let mut settings = Settings::calm();
    settings.limits.rests_after = Some(Duration::from_secs(10));
    settings.limits.garbage.tombstone_age = Duration::from_secs(3_600);
    on_cluster_with(3, settings, async |cluster| {
        let mut store = Store::new(&cluster).await;
        store.put("/plain/a", CHUNKED).await;
        let (node, platter) = first_machine(&cluster);
        // Each pass reads its tombstone, which outlives the test.
        store.put("/plain/gone", 1).await;
        store.delete("/plain/gone").await;
        let resting = async || {
            let report = cluster.admin(1).call(GetDiagnosis {}).await.unwrap();
            let findings = report.findings.iter();
            findings.filter(|it| it.code == "disk-resting").count()
        };
        let scrubs = || node.scrub_status()[0].last.as_ref().unwrap().number;
        let mut rows_read = 0;
        for is_ordered in [false, true] {
            // A disk that was woken first does its routine work.
            for _ in 0..30 {
                sleep(Duration::from_secs(2)).await;
                if resting().await == 3 {
                    break;
                }
            }
            let garbage = node.garbage_totals().all;
            assert!(garbage.rows_read > rows_read, "a disk in use is collected");
            rows_read = garbage.rows_read;
            sleep(Duration::from_secs(20)).await;
            let before = (platter.operations(), scrubs());
            assert_eq!(resting().await, 3);
            sleep(Duration::from_secs(30)).await;
            assert_eq!((platter.operations(), scrubs()), before);
            assert_eq!(node.garbage_totals().all, garbage);
            if is_ordered {
                await_scrubbed(&cluster).await.unwrap();
            } else {
                store.put("/plain/b", CHUNKED).await;
                sleep(Duration::from_secs(8)).await;
            }
            assert_eq!((scrubs(), resting().await), (before.1 + 1, 0));
        }
        store.put("/plain/small", 1).await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(resting().await, 3);
        let get = ringfort_tests::clients::client::Request::new(http::Method::GET, "/plain/small");
        store.client.insist(get).await.unwrap();
        assert!(resting().await < 3);
    });
}
