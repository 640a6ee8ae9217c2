//! `ringfort extract` on the disks that a cluster has written. A chunk has 4,000 bytes here.

#![allow(clippy::unwrap_used, reason = "test code")]

use crate::verify::Store;
use bytes::Bytes;
use http::Method;
use ringfort_engine::Engine;
use ringfort_engine::disk::Disk as _;
use ringfort_engine::disk::simulated::{Random, SimulatedDisk};
use ringfort_extract::report::Status;
use ringfort_kms::OfflineKeys;
use ringfort_ring::change::LayoutChange;
use ringfort_tests::clients::body;
use ringfort_tests::clients::copier::{Copier, Headers};
use ringfort_tests::clients::inventory::{Bodies, Inventory};
use ringfort_tests::whole::calm::{on_cluster, on_coded_cluster};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::extraction::{self, Extraction, all_keys, copy_disks};
use ringfort_tests::whole::rest::await_rest;
use std::time::Duration;
use tokio::time::sleep;

const SSE: &str = "x-amz-server-side-encryption";

fn content(name: &str, len: usize) -> Bytes {
    body::of(&body::id(name, len)).unwrap()
}

/// Writes 15 versions: inline and in chunks, encrypted, in parts, and linked to a deleted source.
pub(crate) async fn fill(cluster: &Cluster) -> Copier {
    for gateway in &cluster.gateways.0 {
        let mut gateway = gateway.lock();
        gateway.crash();
        gateway.config.part_bytes_min = 1;
        gateway.start();
    }
    Store::new(cluster).await;
    let client = Copier {
        clients: cluster.clients(2),
        gateway: 0,
    };
    let kinds: [Headers<'_>; 3] = [&[], &[(SSE, "AES256")], &[(SSE, "aws:kms")]];
    for (kind, headers) in kinds.into_iter().enumerate() {
        for len in [100, 9_500] {
            let name = format!("/plain/{kind}/{len}");
            for path in [&name, "/versioned/k"] {
                client
                    .send(Method::PUT, path, headers, content(&name, len))
                    .await
                    .unwrap();
            }
        }
    }
    let (upload, mut etags) = (client.begin("/plain/parts", &[]).await.unwrap(), Vec::new());
    for (number, part) in (1..).zip(content("parts", 12_000).chunks(5_000)) {
        etags.push(
            client
                .put_part(&upload, number, part.to_vec().into())
                .await
                .unwrap(),
        );
    }
    client.complete(&upload, &etags).await.unwrap();
    for (path, body) in [
        ("/plain/empty", Bytes::new()),
        ("/plain/source", content("source", 8_000)),
    ] {
        client.send(Method::PUT, path, &[], body).await.unwrap();
    }
    client
        .copy("/plain/source", "/plain/link", &[])
        .await
        .unwrap();
    for path in ["/plain/source", "/versioned/k"] {
        client
            .send(Method::DELETE, path, &[], Bytes::new())
            .await
            .unwrap();
    }
    await_rest(cluster, false).await.unwrap();
    client
}

pub(crate) async fn served(client: &Copier) -> Bodies {
    let buckets = vec!["plain".to_owned(), "versioned".to_owned()];
    Inventory::new(&client.clients, buckets)
        .read_all()
        .await
        .unwrap()
}

async fn extract(cluster: &Cluster, disks: &[SimulatedDisk]) -> Extraction {
    extraction::run(cluster, disks, all_keys(cluster))
        .await
        .unwrap()
}

async fn assert_whole(cluster: &Cluster, disks: &[SimulatedDisk], served: &Bodies) {
    let extracted = extract(cluster, disks).await;
    assert_eq!(extracted.differences(served), [""; 0]);
    assert!(extracted.summary.is_complete, "{:?}", extracted.summary);
}

#[test]
fn a_code_spares_any_of_its_disks_and_no_more() {
    for (nodes, code, k) in [(3, "2+1", 2), (6, "4+2", 4)] {
        on_coded_cluster(1, nodes, code, async move |cluster| {
            let served = served(&fill(&cluster).await).await;
            assert_eq!(served.len(), 15);
            let mut disks = copy_disks(&cluster);
            for _ in 0..nodes {
                disks.rotate_left(1);
                assert_whole(&cluster, &disks[..k], &served).await;
            }
            let alone = extract(&cluster, &disks[..1]).await.summary;
            assert!(!alone.is_complete && alone.objects < 15);
            assert_eq!(alone.missing_partitions > 0, nodes > 3);
        });
    }
}

#[test]
fn encrypted_versions_are_locked_without_their_keys() {
    on_cluster(2, async |cluster| {
        let served = served(&fill(&cluster).await).await;
        let disks = &copy_disks(&cluster)[..1];
        assert_whole(&cluster, disks, &served).await;
        let summary = extraction::run(&cluster, disks, OfflineKeys::default())
            .await
            .unwrap()
            .summary;
        assert_eq!(
            (summary.objects, summary.locked, summary.is_complete),
            (7, 8, false)
        );
    });
}

#[test]
fn a_list_of_chunks_is_read_from_its_own_chunks() {
    on_cluster(3, async |cluster| {
        Store::new(&cluster).await;
        let client = Copier {
            clients: cluster.clients(2),
            gateway: 0,
        };
        client
            .send(Method::PUT, "/plain/k", &[], content("long", 340 * 4_000))
            .await
            .unwrap();
        assert_whole(&cluster, &copy_disks(&cluster), &served(&client).await).await;
    });
}

#[test]
fn every_moment_of_a_move_has_all_objects() {
    on_coded_cluster(4, 4, "2+1", async |cluster| {
        let served = served(&fill(&cluster).await).await;
        let disk = Engine::id_in(&copy_disks(&cluster)[0]).unwrap();
        cluster
            .operator
            .change(LayoutChange::SetWeight { disk, bytes: 0 })
            .await
            .unwrap();
        for _ in 0..100 {
            let disks = copy_disks(&cluster);
            assert_whole(&cluster, &disks, &served).await;
            if extract(&cluster, &disks[..1]).await.objects.is_empty() {
                return assert_whole(&cluster, &disks[2..], &served).await;
            }
            sleep(Duration::from_secs(2)).await;
        }
        panic!("the disk keeps its rows");
    });
}

#[test]
fn an_old_copy_neither_undoes_an_overwrite_nor_hides_a_deletion() {
    on_cluster(5, async |cluster| {
        let client = fill(&cluster).await;
        let old = copy_disks(&cluster).remove(0);
        client
            .send(Method::PUT, "/plain/link", &[], content("new", 5_000))
            .await
            .unwrap();
        client
            .send(Method::DELETE, "/plain/empty", &[], Bytes::new())
            .await
            .unwrap();
        let served = served(&client).await;
        for days in 1..50 {
            let extracted = extract(&cluster, &[old.clone(), copy_disks(&cluster).remove(1)]).await;
            let differences = extracted.differences(&served);
            if !differences.is_empty() {
                return assert_eq!(
                    differences,
                    [r#"("/plain/empty", "null") is Uncertain, but not served"#]
                );
            }
            cluster.set_clocks(days * 86_400_000);
            sleep(cluster.world.limits.garbage.every).await;
        }
        panic!("the tombstone is never collected");
    });
}

#[test]
fn rot_never_gives_a_wrong_file_or_a_silent_gap() {
    on_coded_cluster(6, 3, "2+1", async |cluster| {
        let served = served(&fill(&cluster).await).await;
        let (mut random, mut lost) = (Random::new(6), 0);
        for _ in 0..10 {
            let disks = copy_disks(&cluster);
            for name in disks[0].list().unwrap().iter().filter(|it| *it != "anchor") {
                let len = disks[0].open(name).unwrap().len().unwrap();
                for _ in 0..len / 5_000 {
                    disks[0].flip_bit(name, random.below(len), 0);
                }
            }
            assert_eq!(
                extract(&cluster, &disks).await.differences(&served),
                [""; 0]
            );
            let mut short = extract(&cluster, &disks[..2]).await;
            short
                .objects
                .retain(|(it, _)| it.status != Status::Uncertain);
            assert_eq!(short.differences(&served).len() as u64, short.summary.lost);
            lost += short.summary.lost;
        }
        assert!(lost > 0);
    });
}
