//! Lifecycle rules on whole clusters with short days: exactly what they say is deleted, whoever dies meanwhile.

#![allow(clippy::unwrap_used, reason = "test code")]

use crate::leases::{LongStep, skew_clocks};
use bytes::Bytes;
use http::{Method, StatusCode};
use ringfort_tests::clients::client::{Answer, Client, Request, create_bucket};
use ringfort_tests::clients::document::Element;
use ringfort_tests::whole::calm::on_cluster;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_wire::environment::WallClock as _;
use std::collections::BTreeSet;
use std::time::Duration;

const DAY: Duration = Duration::from_secs(600);
const PATIENCE: Duration = Duration::from_secs(60);

/// Has all gateways count days of ten minutes.
fn shorten_days(cluster: &Cluster) {
    set_day(cluster, DAY);
}

pub(crate) fn set_day(cluster: &Cluster, day: Duration) {
    for gateway in &cluster.gateways.0 {
        let mut gateway = gateway.lock();
        gateway.crash();
        gateway.config.lifecycle_day = day;
        gateway.start();
    }
}

/// Sends a request to any gateway until it succeeds.
async fn send(
    client: &mut Client,
    method: Method,
    path: &str,
    query: &[(&str, &str)],
    body: &str,
) -> Answer {
    let mut request = Request::new(method, path);
    request.query = query;
    request.body = Bytes::copy_from_slice(body.as_bytes());
    client.insist(request).await.unwrap()
}

async fn put(client: &mut Client, path: &str) -> Answer {
    send(client, Method::PUT, path, &[], "body").await
}

async fn set_rules(client: &mut Client, bucket: &str, rules: &str) {
    let body = format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>");
    send(client, Method::PUT, bucket, &[("lifecycle", "")], &body).await;
}

async fn keep_versions(client: &mut Client, bucket: &str) {
    let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    let versioning = [("versioning", "")];
    send(client, Method::PUT, bucket, &versioning, enabled).await;
}

/// The texts of `name` in all elements `of` a listing.
async fn list(
    client: &mut Client,
    bucket: &str,
    query: &[(&str, &str)],
    of: &str,
    name: &str,
) -> Vec<String> {
    let answer = send(client, Method::GET, bucket, query, "").await;
    let root = Element::parse(&answer.body).unwrap();
    assert_eq!(root.text_of("IsTruncated"), "false");
    let entries = root.children.iter().filter(|entry| entry.name == of);
    entries
        .map(|entry| entry.text_of(name).to_owned())
        .collect()
}

async fn keys(client: &mut Client, bucket: &str) -> BTreeSet<String> {
    let listed = list(client, bucket, &[("list-type", "2")], "Contents", "Key").await;
    listed.into_iter().collect()
}

/// Waits until a key is gone.
async fn await_gone(client: &mut Client, gateway: usize, path: &str) {
    for _ in 0..20_000 {
        let asked = client.ask(gateway, Request::new(Method::HEAD, path));
        if asked.await.answer.unwrap().status() == StatusCode::NOT_FOUND {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("{path} stays");
}

/// Waits until the midnight that comes after so many others.
async fn await_midnight(cluster: &Cluster, others: u32) {
    let now = Duration::from_millis(cluster.client_clock.now_ms());
    let since = now.as_millis() % DAY.as_millis();
    let since = Duration::from_millis(u64::try_from(since).unwrap());
    tokio::time::sleep(DAY * (others + 1) - since).await;
}

/// The gateway that applies the rules is killed twice. Meanwhile some objects are written anew, and others lose the tag that a
/// rule asks for.
#[test]
fn exactly_the_right_objects_expire_though_whoever_removes_them_is_killed_twice() {
    on_cluster(1, async |cluster| {
        shorten_days(&cluster);
        let clients = cluster.clients(1);
        let mut client = Client::new(&clients, PATIENCE);
        create_bucket(&clients, "bucket").await.unwrap();
        set_rules(
            &mut client,
            "/bucket",
            "<Rule><Filter><Tag><Key>temporary</Key><Value>yes</Value></Tag></Filter><Status>Enabled</Status>\
             <Expiration><Days>1</Days></Expiration></Rule>",
        )
        .await;
        let (mut stay, mut go) = (BTreeSet::new(), Vec::new());
        for number in 0..500 {
            let key = format!("k{number:03}");
            let path = format!("/bucket/{key}");
            let is_temporary = number % 4 != 0;
            let mut request = Request::new(Method::PUT, &path);
            if is_temporary {
                request.headers = &[("x-amz-tagging", "temporary=yes")];
            }
            let answer = client.insist(request).await.unwrap();
            assert_eq!(answer.header("x-amz-expiration").is_some(), is_temporary);
            match is_temporary {
                true => go.push(key),
                false => drop(stay.insert(key)),
            }
        }
        // Only one gateway runs at a time, so it is the one that removes.
        let gateway = |number: usize| cluster.gateways.0[number].lock();
        gateway(1).crash();
        await_midnight(&cluster, 1).await;
        let mut next_to_go = "/bucket/k001".to_owned();
        for (killed, next) in [(0, 1), (1, 0)] {
            await_gone(&mut client, killed, &next_to_go).await;
            gateway(killed).crash();
            gateway(next).start();
            let left = keys(&mut client, "/bucket").await;
            assert!(left.len() > stay.len() + 200, "killed too late");
            let first = left.difference(&stay).next().unwrap();
            next_to_go = format!("/bucket/{first}");
        }
        // The last one has looked at all of them by now, and removes one after the other.
        await_gone(&mut client, 0, &next_to_go).await;
        for (number, key) in go.iter().rev().take(10).enumerate() {
            let path = format!("/bucket/{key}");
            match number % 2 {
                0 => drop(put(&mut client, &path).await),
                _ => {
                    let tagging = [("tagging", "")];
                    send(&mut client, Method::DELETE, &path, &tagging, "").await;
                }
            }
            stay.insert(key.clone());
        }
        await_midnight(&cluster, 0).await;
        assert_eq!(keys(&mut client, "/bucket").await, stay);
    });
}

#[test]
fn a_large_bucket_does_not_keep_the_others_waiting() {
    on_cluster(4, async |cluster| {
        shorten_days(&cluster);
        cluster.gateways.0[1].lock().crash();
        let clients = cluster.clients(1);
        let mut client = Client::new(&clients, PATIENCE);
        let rule = |prefix: &str| {
            format!(
                "<Rule><Filter><Prefix>{prefix}</Prefix></Filter><Status>Enabled</Status>\
                 <Expiration><Days>1</Days></Expiration></Rule>"
            )
        };
        // Each prefix takes a page, as a thousand objects do.
        let prefixes: Vec<String> = (0..100).map(|number| format!("{number:02}/")).collect();
        for (bucket, prefixes) in [("/large", &prefixes[..]), ("/small", &prefixes[..1])] {
            create_bucket(&clients, &bucket[1..]).await.unwrap();
            let rules: String = prefixes.iter().map(|prefix| rule(prefix)).collect();
            set_rules(&mut client, bucket, &rules).await;
            for prefix in prefixes {
                put(&mut client, &format!("{bucket}/{prefix}k")).await;
            }
        }
        await_midnight(&cluster, 1).await;
        await_gone(&mut client, 0, "/small/00/k").await;
        assert!(keys(&mut client, "/large").await.len() > 20);
        await_gone(&mut client, 0, "/large/99/k").await;
        assert_eq!(keys(&mut client, "/large").await, BTreeSet::new());
    });
}

/// Each write changes the value by which the versions are judged. Those that stay take longer to be looked through than it is
/// until the next one.
#[test]
fn older_versions_of_a_key_that_is_written_all_the_time_go() {
    on_cluster(3, async |cluster| {
        shorten_days(&cluster);
        let clients = cluster.clients(1);
        let mut client = Client::new(&clients, PATIENCE);
        create_bucket(&clients, "bucket").await.unwrap();
        keep_versions(&mut client, "/bucket").await;
        set_rules(
            &mut client,
            "/bucket",
            "<Rule><Filter><Tag><Key>temporary</Key><Value>yes</Value></Tag></Filter><Status>Enabled</Status>\
             <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>",
        )
        .await;
        let mut request = Request::new(Method::PUT, "/bucket/k");
        request.headers = &[("x-amz-tagging", "temporary=yes")];
        let oldest = client.insist(request).await.unwrap();
        let oldest = oldest.header("x-amz-version-id").unwrap();
        for _ in 0..60 {
            put(&mut client, "/bucket/k").await;
        }
        await_midnight(&cluster, 1).await;
        for _ in 0..1_000 {
            put(&mut client, "/bucket/k").await;
            let mut request = Request::new(Method::HEAD, "/bucket/k");
            let query = [("versionId", oldest)];
            request.query = &query;
            let answer = client.ask(0, request).await.answer.unwrap();
            if answer.status() == StatusCode::NOT_FOUND {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("it stays");
    });
}

#[test]
fn older_versions_delete_markers_and_uploads_go_by_their_rules() {
    on_cluster(2, async |cluster| {
        shorten_days(&cluster);
        let clients = cluster.clients(1);
        let mut client = Client::new(&clients, PATIENCE);
        create_bucket(&clients, "bucket").await.unwrap();
        keep_versions(&mut client, "/bucket").await;
        set_rules(
            &mut client,
            "/bucket",
            "<Rule><Filter/><Status>Enabled</Status><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker>\
             </Expiration><NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>\
             <NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration>\
             <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>\
             <Rule><Filter><Prefix>gone/</Prefix></Filter><Status>Enabled</Status><NoncurrentVersionExpiration>\
             <NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>\
             <Rule><Filter><Prefix>old/</Prefix></Filter><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>",
        )
        .await;
        let mut ids = Vec::new();
        for _ in 0..6 {
            let answer = put(&mut client, "/bucket/many").await;
            ids.push(answer.header("x-amz-version-id").unwrap().to_owned());
        }
        // What is locked stays, though its time has come.
        let lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
        let query = [("object-lock", "")];
        send(&mut client, Method::PUT, "/bucket", &query, lock).await;
        let held = put(&mut client, "/bucket/gone/held").await;
        let held = held.header("x-amz-version-id").unwrap().to_owned();
        let query = [("legal-hold", ""), ("versionId", held.as_str())];
        let hold = "<LegalHold><Status>ON</Status></LegalHold>";
        send(&mut client, Method::PUT, "/bucket/gone/held", &query, hold).await;
        put(&mut client, "/bucket/gone/held").await;
        put(&mut client, "/bucket/gone/k").await;
        send(&mut client, Method::DELETE, "/bucket/gone/k", &[], "").await;
        put(&mut client, "/bucket/old/k").await;
        let uploads = [("uploads", "")];
        send(&mut client, Method::POST, "/bucket/up", &uploads, "").await;
        let versions = [("versions", "")];
        let all = list(&mut client, "/bucket", &versions, "Version", "VersionId").await;
        assert_eq!(all.len(), 10);
        // The version below a marker goes on the first day, and the marker on the next.
        tokio::time::sleep(4 * DAY).await;
        let left = list(&mut client, "/bucket", &versions, "Version", "VersionId").await;
        assert_eq!(left[1], held);
        assert_eq!(left[2..5], [ids[5].clone(), ids[4].clone(), ids[3].clone()]);
        let keys = list(&mut client, "/bucket", &versions, "Version", "Key").await;
        let of_held = ["gone/held", "gone/held"];
        assert_eq!(keys[..2], of_held);
        assert_eq!(keys[2..], ["many", "many", "many", "old/k"]);
        let markers = list(&mut client, "/bucket", &versions, "DeleteMarker", "Key").await;
        assert_eq!(markers, ["old/k"]);
        let open = list(&mut client, "/bucket", &uploads, "Upload", "Key").await;
        assert_eq!(open, [] as [String; 0]);
        let gone = client
            .ask(0, Request::new(Method::GET, "/bucket/old/k"))
            .await;
        assert_eq!(gone.answer.unwrap().status(), StatusCode::NOT_FOUND);
    });
}

const SHORT_DAY: Duration = Duration::from_secs(10);
const NONCURRENT_FOR_A_DAY: &str = "<Rule><Filter/><Status>Enabled</Status><NoncurrentVersionExpiration>\
    <NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>";

async fn with_versioned_bucket(cluster: &Cluster) -> Client {
    set_day(cluster, SHORT_DAY);
    let clients = cluster.clients(1);
    let mut client = Client::new(&clients, PATIENCE);
    create_bucket(&clients, "bucket").await.unwrap();
    keep_versions(&mut client, "/bucket").await;
    client
}

async fn put_version(client: &mut Client, path: &str) -> String {
    let answer = put(client, path).await;
    answer.header("x-amz-version-id").unwrap().to_owned()
}

async fn is_gone(client: &mut Client, path: &str, id: &str) -> bool {
    let mut request = Request::new(Method::HEAD, path);
    let query = [("versionId", id)];
    request.query = &query;
    client.ask(0, request).await.answer.unwrap().status() == StatusCode::NOT_FOUND
}

#[test]
fn overwriting_the_null_version_does_not_restart_the_age_of_older_ones() {
    on_cluster(5, async |cluster| {
        let mut client = with_versioned_bucket(&cluster).await;
        set_rules(&mut client, "/bucket", NONCURRENT_FOR_A_DAY).await;
        let oldest = put_version(&mut client, "/bucket/k").await;
        let suspended =
            "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
        let versioning = [("versioning", "")];
        send(&mut client, Method::PUT, "/bucket", &versioning, suspended).await;
        // Its time as the current version does not count.
        tokio::time::sleep(3 * SHORT_DAY).await;
        let mut gone = Vec::new();
        for _ in 0..4 {
            put(&mut client, "/bucket/k").await;
            tokio::time::sleep(SHORT_DAY * 9 / 10).await;
            gone.push(is_gone(&mut client, "/bucket/k", &oldest).await);
        }
        assert_eq!((gone[0], gone[3]), (false, true));
    });
}

#[test]
fn rules_get_past_long_runs_of_removed_versions() {
    on_cluster(6, async |cluster| {
        let mut client = with_versioned_bucket(&cluster).await;
        // Tombstones stay while a replica is away.
        cluster.machines[2].lock().crash(false);
        cluster.gateways.0[1].lock().crash();
        let oldest = put_version(&mut client, "/bucket/k").await;
        // One run of keys without versions, and one within a key.
        let emptied = (0..25).map(|number| format!("/bucket/a{number}"));
        for path in emptied.chain(vec!["/bucket/k".to_owned(); 45]) {
            let id = put_version(&mut client, &path).await;
            send(
                &mut client,
                Method::DELETE,
                &path,
                &[("versionId", &id)],
                "",
            )
            .await;
        }
        let newest = put_version(&mut client, "/bucket/k").await;
        cluster.world.network.list_slowly();
        set_rules(&mut client, "/bucket", NONCURRENT_FOR_A_DAY).await;
        for _ in 0..60 {
            tokio::time::sleep(SHORT_DAY).await;
            if is_gone(&mut client, "/bucket/k", &oldest).await {
                assert!(!is_gone(&mut client, "/bucket/k", &newest).await);
                return;
            }
        }
        panic!("it stays");
    });
}

#[test]
fn a_long_step_ends_despite_clocks_and_a_kill() {
    on_cluster(1, async |cluster| {
        shorten_days(&cluster);
        let clients = cluster.clients(1);
        let mut client = Client::new(&clients, PATIENCE);
        create_bucket(&clients, "bucket").await.unwrap();
        put(&mut client, "/bucket/old").await;
        await_midnight(&cluster, 2).await;
        cluster.world.network.delay("List", Duration::from_secs(2));
        skew_clocks(&cluster);
        let rule =
            "<Rule><Filter/><Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>";
        set_rules(&mut client, "/bucket", rule).await;
        let step = LongStep {
            cluster: &cluster,
            job: "lifecycle",
            item: "bucket",
            lease: Duration::from_millis(833),
        };

        step.check(async || {
            let asked = client
                .ask(0, Request::new(Method::HEAD, "/bucket/old"))
                .await;
            asked
                .answer
                .is_ok_and(|it| it.status() == StatusCode::NOT_FOUND)
        })
        .await;
    });
}
