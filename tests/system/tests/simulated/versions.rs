//! Older versions on whole clusters: what is stored of them stays, whatever is written in front.

#![allow(clippy::unwrap_used, reason = "test code")]

use bytes::Bytes;
use http::{Method, StatusCode};
use ringfort_tests::clients::client::{Client, Request, create_bucket};
use ringfort_tests::clients::document::Element;
use ringfort_tests::whole::calm::on_cluster;
use ringfort_tests::whole::cluster::Cluster;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);
/// Several chunks here, which the collection of garbage looks at by themselves.
const BODY: &[u8] = &[7; 5_000];
/// So long that several collections look at chunks whose write is old enough.
const LONG: Duration = Duration::from_secs(300);

async fn set_versioning(client: &mut Client, status: &str) {
    let document =
        format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
    let mut request = Request::new(Method::PUT, "/bucket");
    request.query = &[("versioning", "")];
    request.body = Bytes::from(document);
    client.insist(request).await.unwrap();
}

/// Writes the one key; the id of its new version, if it has one.
async fn put(client: &mut Client) -> Option<String> {
    let mut request = Request::new(Method::PUT, "/bucket/k");
    request.body = Bytes::from_static(BODY);
    let answer = client.insist(request).await.unwrap();
    answer.header("x-amz-version-id").map(str::to_owned)
}

#[test]
fn garbage_collection_leaves_the_chunks_of_a_version_behind_a_null_one() {
    on_cluster(3, async |cluster| {
        let clients = cluster.clients(1);
        let mut client = Client::new(&clients, PATIENCE);
        create_bucket(&clients, "bucket").await.unwrap();
        set_versioning(&mut client, "Enabled").await;
        let first = put(&mut client).await.unwrap();
        set_versioning(&mut client, "Suspended").await;
        put(&mut client).await;
        tokio::time::sleep(LONG).await;
        let mut request = Request::new(Method::GET, "/bucket/k");
        let query = [("versionId", first.as_str())];
        request.query = &query;
        let answer = client.ask(0, request).await.answer.unwrap();
        assert_eq!(answer.status(), StatusCode::OK);
        assert_eq!(answer.body, BODY);
    });
}

async fn remove(client: &mut Client, id: &str) {
    let mut request = Request::new(Method::DELETE, "/bucket/k");
    let query = [("versionId", id)];
    request.query = &query;
    let answer = client.ask(0, request).await.answer.unwrap();
    assert_eq!(answer.status(), StatusCode::NO_CONTENT);
}

/// Creates the bucket and so many versions of the key. Their ids come newest first.
async fn with_versions(cluster: &Cluster, count: usize) -> (Client, Vec<String>) {
    let clients = cluster.clients(1);
    let mut client = Client::new(&clients, PATIENCE);
    create_bucket(&clients, "bucket").await.unwrap();
    set_versioning(&mut client, "Enabled").await;
    let mut ids = Vec::new();
    for _ in 0..count {
        ids.insert(0, put(&mut client).await.unwrap());
    }
    (client, ids)
}

/// Up to two versions of the key, and the marker of the next page.
async fn page(client: &mut Client, marker: Option<String>) -> (Vec<String>, Option<String>) {
    let mut query = vec![("versions", ""), ("max-keys", "2")];
    if let Some(marker) = &marker {
        query.extend([("key-marker", "k"), ("version-id-marker", marker)]);
    }
    let mut request = Request::new(Method::GET, "/bucket");
    request.query = &query;
    let answer = client.ask(0, request).await.answer.unwrap();
    assert_eq!(answer.status(), StatusCode::OK);
    let root = Element::parse(&answer.body).unwrap();
    let ids = root
        .all("Version")
        .map(|it| it.text_of("VersionId").to_owned());
    let next = root.child("NextVersionIdMarker");
    (ids.collect(), next.map(|it| it.text.clone()))
}

/// This is how SDKs empty a bucket. The version after the marker has become the current one by the next request.
#[test]
fn a_client_that_deletes_each_page_sees_every_version() {
    on_cluster(4, async |cluster| {
        let (mut client, ids) = with_versions(&cluster, 7).await;
        let (mut seen, mut marker) = (Vec::new(), None);
        while seen.is_empty() || marker.is_some() {
            let listed;
            (listed, marker) = page(&mut client, marker).await;
            for id in &listed {
                remove(&mut client, id).await;
            }
            seen.extend(listed);
        }
        assert_eq!(seen, ids);
    });
}

#[test]
fn removed_newer_versions_slow_down_neither_removals_nor_listings() {
    on_cluster(5, async |cluster| {
        let (mut client, kept) = with_versions(&cluster, 1).await;
        // Tombstones stay while a replica is away.
        cluster.machines[2].lock().crash(false);
        cluster.world.network.list_slowly();
        for round in 0..16 {
            let mut two = [put(&mut client).await, put(&mut client).await];
            two.rotate_left(round % 2);
            for id in two {
                let began = tokio::time::Instant::now();
                remove(&mut client, &id.unwrap()).await;
                // Simulated time: each row that a listing examines takes a second.
                let rows = began.elapsed().as_secs();
                assert!(rows < 10, "round {round} examined {rows} rows");
            }
        }
        assert_eq!(page(&mut client, None).await, (kept, None));
    });
}

#[test]
fn a_listing_continues_through_a_long_run_of_removed_versions() {
    on_cluster(6, async |cluster| {
        let (mut client, mut ids) = with_versions(&cluster, 60).await;
        cluster.machines[2].lock().crash(false);
        for id in ids.drain(1..59) {
            remove(&mut client, &id).await;
        }
        cluster.world.network.list_slowly();
        let (mut pages, mut marker) = (Vec::new(), None);
        while pages.is_empty() || marker.is_some() {
            let listed;
            (listed, marker) = page(&mut client, marker).await;
            pages.push(listed);
        }
        assert!(pages[1].is_empty());
        assert_eq!(pages.concat(), ids);
    });
}
