//! Buckets that are removed and made anew while something else goes on: what a client is told holds.

#![allow(clippy::unwrap_used, reason = "test code")]

use bytes::Bytes;
use http::{Method, StatusCode};
use ringfort_ring::change::LayoutChange;
use ringfort_s3::versioning::Versioning;
use ringfort_tests::clients::client::{Client, Request, create_bucket};
use ringfort_tests::whole::calm::on_cluster;
use ringfort_tests::whole::cluster::Cluster;
use std::time::Duration;

/// Longer than the longest removal here.
const PATIENCE: Duration = Duration::from_secs(600);

/// What a gateway says in the end: a 503 is asked again, as every client does.
async fn status(client: &mut Client, gateway: usize, method: Method, path: &str) -> StatusCode {
    let mut request = Request::new(method.clone(), path);
    if method == Method::PUT && path[1..].contains('/') {
        request.body = Bytes::from_static(b"body");
    }
    loop {
        let answer = client.ask(gateway, request.clone()).await.answer.unwrap();
        if answer.status() != StatusCode::SERVICE_UNAVAILABLE {
            return answer.status();
        }
        println!("{method} {path}: {}", String::from_utf8_lossy(&answer.body));
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Has every partition hold so many replicas, and waits until it does.
async fn resize(cluster: &Cluster, replicas: u8) {
    let change = LayoutChange::SetReplicas(replicas);
    cluster.operator.change(change).await.unwrap();
    let is_there = || {
        cluster.layout().is_some_and(|layout| {
            let mut rows = layout.rows.iter();
            rows.all(|row| !row.is_joint() && row.wanted().len() == usize::from(replicas))
        })
    };
    for _ in 0..1_200 {
        if is_there() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    panic!("the partitions do not get {replicas} replicas");
}

/// A node is away while buckets are removed and made anew, and a gateway remembers the old ones. Then N goes from 3 to 1, and
/// for some of the keys the one member that stays is the node that was away. It has to know that the old buckets are gone.
#[test]
fn a_gateway_that_remembers_a_removed_bucket_writes_nothing_into_it_when_n_falls() {
    on_cluster(1, async |cluster| {
        let clients = cluster.clients(1);
        let mut client = Client::new(&clients, PATIENCE).with_passing_buckets();
        let buckets: Vec<String> = (0..12).map(|number| format!("/bucket{number}")).collect();
        for bucket in &buckets {
            create_bucket(&clients, &bucket[1..]).await.unwrap();
            // The first gateway has it in mind from now on.
            let asked = status(&mut client, 0, Method::GET, &format!("{bucket}/k")).await;
            assert_eq!(asked, StatusCode::NOT_FOUND);
        }
        cluster.machines[2].lock().crash(false);
        for bucket in &buckets {
            let removed = status(&mut client, 1, Method::DELETE, bucket).await;
            assert_eq!(removed, StatusCode::NO_CONTENT);
            assert_eq!(
                status(&mut client, 1, Method::PUT, bucket).await,
                StatusCode::OK
            );
        }
        cluster.machines[2].lock().start().unwrap();
        resize(&cluster, 1).await;
        for bucket in &buckets {
            let key = format!("{bucket}/k");
            assert_eq!(
                status(&mut client, 0, Method::PUT, &key).await,
                StatusCode::OK
            );
            assert_eq!(
                status(&mut client, 1, Method::GET, &key).await,
                StatusCode::OK,
                "{key}"
            );
        }
        resize(&cluster, 3).await;
        for bucket in &buckets {
            let key = format!("{bucket}/k");
            assert_eq!(
                status(&mut client, 0, Method::GET, &key).await,
                StatusCode::OK,
                "{key}"
            );
        }
    });
}

/// Deleted keys keep their rows for a day. A bucket that held very many of them is removed all the same, though to look
/// through them takes longer than any other request may.
#[test]
fn a_bucket_full_of_deleted_keys_can_be_removed() {
    on_cluster(2, async |cluster| {
        let clients = cluster.clients(1);
        let mut client = Client::new(&clients, PATIENCE).with_passing_buckets();
        create_bucket(&clients, "bucket").await.unwrap();
        for number in 0..40 {
            let key = format!("/bucket/k{number}");
            assert_eq!(
                status(&mut client, 0, Method::PUT, &key).await,
                StatusCode::OK
            );
            let deleted = status(&mut client, 0, Method::DELETE, &key).await;
            assert_eq!(deleted, StatusCode::NO_CONTENT);
        }
        // Otherwise garbage collection would drop the rows during the first scan.
        cluster.world.network.lose_answers("SurveyTombstones");
        cluster.world.network.list_slowly();
        // At the first try.
        let removal = client.ask(0, Request::new(Method::DELETE, "/bucket"));
        let removed = removal.await.answer.unwrap();
        assert_eq!(removed.status(), StatusCode::NO_CONTENT);
        cluster.world.network.mend();
        assert_eq!(
            status(&mut client, 1, Method::HEAD, "/bucket").await,
            StatusCode::NOT_FOUND
        );
    });
}

#[test]
fn buckets_are_listed_while_one_cannot_finish_a_change() {
    on_cluster(1, async |cluster| {
        let (clients, gateway) = (cluster.clients(1), cluster.gateways.running(0).unwrap());
        create_bucket(&clients, "stuck").await.unwrap();
        let catalog = gateway.catalog();
        let bucket = catalog.require_bucket("stuck").await.unwrap();
        cluster.world.network.lose_answers("Raise");
        let changed = catalog.set_versioning(&bucket, Versioning::Enabled).await;
        assert!(changed.is_err());
        let mut client = Client::new(&clients, PATIENCE);
        let listed = client.demand(0, Request::new(Method::GET, "/")).await;
        assert!(String::from_utf8_lossy(&listed.unwrap().body).contains("stuck"));
    });
}
