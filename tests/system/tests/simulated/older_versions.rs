//! Holds, removals and expiry of older versions, in batches and while others write the key.

#![allow(clippy::unwrap_used, reason = "test code")]

use bytes::Bytes;
use http::{Method, StatusCode};
use ringfort_s3::names::BucketName;
use ringfort_tests::clients::client::{Answer, Client, Request};
use ringfort_tests::clients::document::Element;
use ringfort_tests::model::digest::md5_base64;
use ringfort_tests::whole::calm::{on_cluster, on_cluster_with};
use ringfort_tests::whole::cluster::Cluster;
use ringfort_tests::whole::settings::Settings;
use ringfort_types::id::{ObjectKey, RowKey};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(3);
const KEY: &str = "/bucket/k";

/// Sends a request once, to the first gateway. It must succeed.
async fn send(
    client: &mut Client,
    method: Method,
    path: &str,
    query: &[(&str, &str)],
    body: &str,
) -> Answer {
    let mut request = Request::new(method, path);
    let md5 = md5_base64(body.as_bytes());
    let headers = [("content-md5", md5.as_str())];
    request.headers = &headers;
    request.query = query;
    request.body = Bytes::copy_from_slice(body.as_bytes());
    let answer = client.ask(0, request).await.answer.unwrap();
    assert!(answer.status().is_success(), "{query:?}: {:?}", answer.body);
    answer
}

/// Creates a bucket with object lock, and so many versions of the key, every third one in chunks. Their ids come newest first.
async fn with_versions(cluster: &Cluster, count: usize) -> (Client, Vec<String>) {
    let mut client = Client::new(&cluster.clients(1), TIMEOUT);
    let mut request = Request::new(Method::PUT, "/bucket");
    request.headers = &[("x-amz-bucket-object-lock-enabled", "true")];
    client.insist(request).await.unwrap();
    let mut ids = Vec::new();
    for index in (0..count).rev() {
        let body = index
            .to_string()
            .repeat(if index % 3 == 0 { 1_001 } else { 1 });
        let answer = send(&mut client, Method::PUT, KEY, &[], &body).await;
        ids.insert(0, answer.header("x-amz-version-id").unwrap().to_owned());
    }
    (client, ids)
}

async fn hold(client: &mut Client, id: &str) {
    let (query, on) = (
        [("legal-hold", ""), ("versionId", id)],
        "<LegalHold><Status>ON</Status></LegalHold>",
    );
    send(client, Method::PUT, KEY, &query, on).await;
}

fn ids_in(answer: &Answer, element: &str) -> Vec<String> {
    let root = Element::parse(&answer.body).unwrap();
    root.all(element)
        .map(|it| it.text_of("VersionId").to_owned())
        .collect()
}

#[test]
fn older_versions_are_held_deleted_and_expired_while_both_gateways_write_the_key() {
    on_cluster(1, async |cluster| {
        for gateway in &cluster.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.crash();
            gateway.config.lifecycle_day = DAY;
            gateway.start();
        }
        let (mut client, ids) = with_versions(&cluster, 60).await;
        let write = async |gateway: usize| {
            let mut client = Client::new(&cluster.clients(2), TIMEOUT);
            loop {
                let mut request = Request::new(Method::PUT, KEY);
                request.body = Bytes::from_static(b"new");
                client.ask(gateway, request).await;
            }
        };
        let work = async {
            for (held, deleted) in ids[1..11].iter().zip(&ids[11..]) {
                hold(&mut client, held).await;
                send(
                    &mut client,
                    Method::DELETE,
                    KEY,
                    &[("versionId", deleted)],
                    "",
                )
                .await;
            }
            let rules = "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status><NoncurrentVersionExpiration>\
                         <NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>";
            send(
                &mut client,
                Method::PUT,
                "/bucket",
                &[("lifecycle", "")],
                rules,
            )
            .await;
            tokio::time::sleep(DAY * 4).await;
        };
        tokio::select! {
            biased;
            () = work => {}
            () = write(0) => {}
            () = write(1) => {}
        }
        let query = [
            ("versions", ""),
            ("key-marker", "k"),
            ("version-id-marker", &ids[0]),
        ];
        let listed = send(&mut client, Method::GET, "/bucket", &query, "").await;
        assert_eq!(ids_in(&listed, "Version"), ids[1..11]);
    });
}

#[test]
fn a_batch_removes_all_but_the_held_version_which_becomes_current() {
    on_cluster(2, async |cluster| {
        let (mut client, mut ids) = with_versions(&cluster, 80).await;
        let held = ids[40].clone();
        hold(&mut client, &held).await;
        // Leaves gaps in the chain of predecessors.
        ids[..45].reverse();
        let entries = ids
            .iter()
            .map(|id| format!("<Object><Key>k</Key><VersionId>{id}</VersionId></Object>"));
        let document = format!("<Delete>{}</Delete>", entries.collect::<String>());
        let answer = send(
            &mut client,
            Method::POST,
            "/bucket",
            &[("delete", "")],
            &document,
        )
        .await;
        ids.retain(|id| *id != held);
        assert_eq!(ids_in(&answer, "Deleted"), ids);
        assert_eq!(ids_in(&answer, "Error"), [held.as_str()]);
        let listed = send(&mut client, Method::GET, "/bucket", &[("versions", "")], "").await;
        assert_eq!(ids_in(&listed, "Version"), [held]);
        let current = send(&mut client, Method::GET, KEY, &[], "").await;
        assert_eq!(current.body, "40");
        assert_eq!(current.header("x-amz-object-lock-legal-hold"), Some("ON"));
        for id in &ids {
            let (mut request, query) = (
                Request::new(Method::HEAD, KEY),
                [("versionId", id.as_str())],
            );
            request.query = &query;
            assert_eq!(
                client.ask(1, request).await.answer.unwrap().status(),
                StatusCode::NOT_FOUND
            );
        }
    });
}

#[test]
fn ten_clients_delete_the_versions_of_one_key_newest_first() {
    on_cluster(3, async |cluster| {
        let (mut client, ids) = with_versions(&cluster, 101).await;
        let delete = async |first| {
            let mut client = Client::new(&cluster.clients(2), TIMEOUT);
            for id in ids[..100].iter().skip(first).step_by(10) {
                send(&mut client, Method::DELETE, KEY, &[("versionId", id)], "").await;
            }
        };
        futures_util::future::join_all((0..10).map(&delete)).await;
        assert_eq!(
            send(&mut client, Method::GET, KEY, &[], "").await.body,
            "100"
        );
    });
}

/// Below half of its reserve, a disk takes a small body only together with a removal. The tidied value has none.
#[test]
fn a_key_on_two_very_full_disks_stays_readable_when_one_of_them_fails() {
    let settings = Settings {
        reserve_bytes: 64 << 20,
        ..Settings::calm()
    };
    on_cluster_with(4, settings, async |cluster| {
        let (mut client, ids) = with_versions(&cluster, 2).await;
        send(&mut client, Method::PUT, KEY, &[], "small").await;
        for machine in &cluster.machines[..2] {
            let platter = machine.lock().disk.platter.clone();
            platter.set_capacity(Some(platter.used_bytes() + (30 << 20)));
            let engines = machine.lock().running.as_ref().unwrap().node.engines();
            while engines[0].has_room_for_copies() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
        let query = [("versionId", ids[1].as_str())];
        send(&mut client, Method::DELETE, KEY, &query, "").await;
        let catalog = {
            let gateway = cluster.gateways.0[0].lock();
            gateway.running.as_ref().unwrap().1.catalog().clone()
        };
        let name = BucketName::parse("bucket").unwrap();
        let bucket = catalog
            .bucket_fresh(&name)
            .await
            .unwrap()
            .unwrap()
            .reference;
        let key = RowKey::object(bucket.id, ObjectKey::parse("k").unwrap());
        let tidied = catalog.coordinator().tidy_key(bucket, &key).await;
        cluster.machines[0].lock().crash(false);
        let current = send(&mut client, Method::GET, KEY, &[], "").await;
        assert_eq!(current.body, "small");
        tidied.unwrap();
    });
}
