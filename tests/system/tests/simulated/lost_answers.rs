//! What clients are told, and find later, where the nodes did what they were asked and nobody heard of it.

#![allow(clippy::unwrap_used, reason = "test code")]

use bytes::Bytes;
use http::{Method, StatusCode};
use ringfort_tests::clients::client::{Client, Request, create_bucket};
use ringfort_tests::whole::calm::on_cluster;
use std::time::Duration;

/// Longer than a request may take.
const PATIENCE: Duration = Duration::from_secs(120);

#[test]
fn a_write_that_may_have_happened_keeps_its_chunks() {
    on_cluster(1, async |cluster| {
        let clients = cluster.clients(1);
        create_bucket(&clients, "bucket").await.unwrap();
        let mut client = Client::new(&clients, PATIENCE);
        let body = Bytes::from(vec![7; 20_000]);
        let put = Request {
            body: body.clone(),
            ..Request::new(Method::PUT, "/bucket/k")
        };
        cluster.world.network.lose_answers("Accept");
        let answer = client.ask(0, put).await.answer.unwrap();
        assert!(answer.status().is_server_error(), "{}", answer.status());
        cluster.world.network.mend();
        // Whatever was given up is deleted by then.
        tokio::time::sleep(Duration::from_secs(60)).await;
        let found = client
            .insist(Request::new(Method::GET, "/bucket/k"))
            .await
            .unwrap();
        assert_eq!(found.status(), StatusCode::OK);
        assert_eq!(found.body, body);
    });
}
