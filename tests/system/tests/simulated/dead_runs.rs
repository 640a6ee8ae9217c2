//! What listings cost after many deletions, counted in the rows and requests that cross the network.

#![allow(clippy::unwrap_used, reason = "test code")]

use bytes::Bytes;
use futures_util::future::join_all;
use http::Method;
use ringfort_tests::clients::client::{Client, Request, create_bucket};
use ringfort_tests::clients::document::Element;
use ringfort_tests::whole::calm::on_cluster_with;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::settings::Settings;
use std::time::Duration;
use tokio::time::sleep;

type Query = &'static [(&'static str, &'static str)];

const OBJECTS: Query = &[("prefix", "queue/")];
const FOLDERS: Query = &[("delimiter", "/"), ("list-type", "2")];
const LIVE: &str = "queue/next";

fn settings(nodes: u8) -> Settings {
    let mut settings = Settings {
        nodes,
        ..Settings::calm()
    };
    // Tombstones stay throughout.
    settings.limits.garbage.every = Duration::from_secs(86_400);
    settings
}

async fn call(
    cluster: &Cluster,
    method: Method,
    path: &str,
    query: &[(&str, &str)],
    body: &'static str,
) -> Bytes {
    let mut client = Client::new(&cluster.clients(1), Duration::from_secs(60));
    let request = Request {
        query,
        body: Bytes::from(body),
        ..Request::new(method, path)
    };
    client.insist(request).await.unwrap().body
}

async fn change(cluster: &Cluster, method: Method, key: &str) {
    call(cluster, method, &format!("/spool/{key}"), &[], "").await;
}

/// Writes and deletes `count` keys before the live one.
async fn work_off(cluster: &Cluster, count: usize) {
    change(cluster, Method::PUT, LIVE).await;
    let keys: Vec<String> = (0..count).map(|it| format!("queue/{it:05}")).collect();
    for some in keys.chunks(50) {
        for method in [Method::PUT, Method::DELETE] {
            join_all(some.iter().map(|key| change(cluster, method.clone(), key))).await;
        }
    }
    sleep(Duration::from_secs(1)).await;
}

async fn list(cluster: &Cluster, query: Query) -> Vec<String> {
    let page = Element::parse(&call(cluster, Method::GET, "/spool", query, "").await).unwrap();
    let keys = page
        .all("Contents")
        .chain(page.all("Version"))
        .chain(page.all("Upload"));
    let folders = page.all("CommonPrefixes").map(|it| it.text_of("Prefix"));
    keys.map(|it| it.text_of("Key"))
        .chain(folders)
        .map(str::to_owned)
        .collect()
}

/// Polls until every disk has had its chance to learn. Further polls must then need no reports, and next to no rows.
async fn assert_cheap(cluster: &Cluster, query: Query, expected: &[&str]) {
    const POLLS: usize = 20;
    let poll = async || {
        for _ in 0..POLLS {
            assert_eq!(list(cluster, query).await, expected);
        }
        cluster.world.network.carried()
    };
    let before = poll().await;
    let after = poll().await;
    assert_eq!(after.dead_row_reports, before.dead_row_reports, "{query:?}");
    let rows = (after.listed - before.listed) / POLLS;
    assert!(rows < 10, "{query:?} costs {rows} rows");
}

async fn restart(cluster: &Cluster, nodes: usize) {
    for machine in cluster.machines.iter().take(nodes) {
        machine.lock().crash(false);
    }
    cluster.start_nodes().unwrap();
    sleep(Duration::from_secs(10)).await;
}

#[test]
fn a_queue_is_cheap_to_list_and_shows_a_key_that_returns() {
    for is_versioned in [false, true] {
        on_cluster_with(1, settings(3), async move |cluster| {
            create_bucket(&cluster.clients(1), "spool").await.unwrap();
            if is_versioned {
                let enabled =
                    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
                call(
                    &cluster,
                    Method::PUT,
                    "/spool",
                    &[("versioning", "")],
                    enabled,
                )
                .await;
            }
            work_off(&cluster, 60).await;
            cluster.machines[2].lock().crash(false);
            assert_cheap(&cluster, FOLDERS, &["queue/"]).await;
            assert_cheap(&cluster, OBJECTS, &[LIVE]).await;
            match is_versioned {
                true => assert_eq!(list(&cluster, &[("versions", "")]).await.len(), 61),
                false => assert_cheap(&cluster, &[("versions", "")], &[LIVE]).await,
            }

            change(&cluster, Method::PUT, "queue/00030").await;
            restart(&cluster, 0).await;
            assert_cheap(&cluster, OBJECTS, &["queue/00030", LIVE]).await;
        });
    }
}

#[test]
fn ended_uploads_are_skipped_too() {
    on_cluster_with(2, settings(3), async |cluster| {
        const UPLOADS: Query = &[("uploads", "")];
        create_bucket(&cluster.clients(1), "spool").await.unwrap();
        for number in 10..40 {
            let path = format!("/spool/{number}");
            let begun = call(&cluster, Method::POST, &path, UPLOADS, "").await;
            let begun = Element::parse(&begun).unwrap();
            let upload = [("uploadId", begun.text_of("UploadId"))];
            call(&cluster, Method::DELETE, &path, &upload, "").await;
        }
        assert_cheap(&cluster, UPLOADS, &[]).await;
        call(&cluster, Method::POST, "/spool/25", UPLOADS, "").await;
        assert_cheap(&cluster, UPLOADS, &["25"]).await;
    });
}

/// With five nodes, a listing asks a disk for only some of its shards. A restarted disk must learn about the others too, or its
/// runs stay so short that they exceed their budget.
#[test]
fn listings_share_one_scan_and_a_restarted_disk_catches_up() {
    const DELETED: usize = 4_000;
    on_cluster_with(3, settings(5), async |cluster| {
        create_bucket(&cluster.clients(1), "spool").await.unwrap();
        work_off(&cluster, DELETED).await;
        let before = cluster.world.network.carried().listed;
        for keys in join_all((0..12).map(|_| list(&cluster, OBJECTS))).await {
            assert_eq!(keys, [LIVE]);
        }
        let rows = cluster.world.network.carried().listed - before;
        assert!(rows < 5 * DELETED, "twelve listings cost {rows} rows");
        assert_cheap(&cluster, OBJECTS, &[LIVE]).await;

        restart(&cluster, 2).await;
        assert_cheap(&cluster, OBJECTS, &[LIVE]).await;
    });
}
