//! `ringfort trace` explains slow and failed requests. They go through one gateway, and the operator asks the other.

#![allow(clippy::unwrap_used, reason = "test code")]

use futures_util::future::join_all;
use http::Method;
use ringfort_admin_api::trace::GetTrace;
use ringfort_tests::clients::client::{Answer, Client, Request, create_bucket};
use ringfort_tests::whole::calm::on_cluster;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_wire::message::{TracePage, TraceTotals};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::sleep;

async fn put(cluster: &Cluster, path: &str, bytes: usize) -> Answer {
    let mut client = Client::new(&cluster.clients(1), Duration::from_secs(90));
    let mut request = Request::new(Method::PUT, path);
    request.body = vec![7; bytes].into();
    client.ask(1, request).await.answer.unwrap()
}

/// Gives the gateways time to report, and then to learn of a new watch.
async fn read(cluster: &Cluster, query: &Value) -> TracePage {
    sleep(Duration::from_secs(2)).await;
    let query = serde_json::from_value(query.clone()).unwrap();
    let page = cluster.admin(0).call(GetTrace { query }).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    page
}

fn assert_mostly(totals: &TraceTotals, wait: &str) {
    assert!(totals.shares().starts_with(wait), "{totals:?}");
}

#[test]
fn a_slow_request_names_its_disk_even_after_its_gateway_has_died() {
    on_cluster(1, async |cluster| {
        create_bucket(&cluster.clients(1), "photos").await.unwrap();
        cluster.machines[1].lock().crash(false);
        let slow = cluster.machines[2].lock().disk.clone();
        slow.set_hung(true);
        let cure = async {
            sleep(Duration::from_secs(2)).await;
            slow.set_hung(false);
        };
        let (answer, ()) = tokio::join!(put(&cluster, "/photos/a", 200_000), cure);
        sleep(Duration::from_secs(2)).await;
        cluster.gateways.0[1].lock().crash();
        let page = read(&cluster, &json!({"id": answer.header("x-amz-request-id")})).await;
        let (request, layout) = (&page.requests[0], cluster.layout().unwrap());
        let node = layout.node(cluster.machines[2].lock().id).unwrap().1;
        assert!(request.slowest_disk.starts_with(&node.name), "{request:?}");
        assert!(request.slowest_call_us > 1_500_000, "{request:?}");
        assert_mostly(&request.totals, "storage");
        assert!(!page.warnings.is_empty());
    });
}

#[test]
fn a_hot_key_shows_in_the_sums() {
    on_cluster(2, async |cluster| {
        create_bucket(&cluster.clients(1), "photos").await.unwrap();
        let query = json!({"watch": "w", "by": "key"});
        read(&cluster, &query).await;
        join_all((0..20).map(|_| put(&cluster, "/photos/hot", 10))).await;
        put(&cluster, "/photos/cold", 10).await;
        let sums = read(&cluster, &query).await.sums;
        assert_eq!(
            (sums["photos/hot"].requests, sums["photos/hot"].bytes),
            (20, 200)
        );
        assert_mostly(&sums["photos/hot"], "same_key");
        assert_mostly(&sums["photos/cold"], "storage");
    });
}

#[test]
fn a_503_names_a_wrong_clock_and_silent_disks() {
    on_cluster(3, async |cluster| {
        create_bucket(&cluster.clients(1), "photos").await.unwrap();
        let explain = async || {
            let answer = put(&cluster, "/photos/a", 1).await;
            let query = json!({"id": answer.header("x-amz-request-id"), "status": "5xx"});
            let cause = read(&cluster, &query).await.requests.remove(0).cause;
            (String::from_utf8(answer.body.to_vec()).unwrap(), cause)
        };
        cluster.gateways.0[1].lock().clock.set_error_ms(30_000);
        let (told, cause) = explain().await;
        assert!(
            told.contains("clock is ahead") && cause.contains("clock is ahead"),
            "{told} {cause}"
        );
        cluster.gateways.0[1].lock().clock.set_error_ms(0);
        cluster.machines[1].lock().crash(false);
        cluster.machines[2].lock().crash(false);
        let (told, cause) = explain().await;
        assert!(told.contains("Not enough replicas answer"), "{told}");
        assert_eq!(
            cause.split_once("calls to").unwrap().1.matches('/').count(),
            2,
            "{cause}"
        );
    });
}
