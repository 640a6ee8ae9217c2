//! A request whose host names one of the caller's buckets does not reach another.

use super::client::{Client, Request, as_root, element, request};
use ringfort_catalog::Role;
use std::time::Duration;
use tokio::time::sleep;

fn at(host: &str, line: &str) -> Request {
    request(line).header("host", host)
}

async fn is_refused(client: &Client, sent: Request) -> bool {
    let answer = client.send(sent).await;
    let is_advised = String::from_utf8_lossy(&answer.body).contains("--base-domain");
    assert!(is_advised || answer.status().is_success(), "{answer:?}");
    answer.status().is_client_error()
}

#[test]
fn a_request_for_the_bucket_in_the_host_reaches_no_other() {
    as_root(async |root| {
        for bucket in ["photos", "my.photos", "logs", "empty"] {
            root.must(request(&format!("PUT /{bucket}"))).await;
        }
        root.must(request("PUT /logs/a").body("a log")).await;
        let upload = element(
            &root.must(request("POST /logs/a?uploads")).await,
            "UploadId",
        );
        for host in [
            "photos.localhost:9000",
            "photos.store.localhost",
            "my.photos.localhost",
        ] {
            for sent in [
                at(host, "PUT /logs/a").body("a photo"),
                at(host, "PUT /logs/a").header("x-amz-copy-source", "logs/a"),
                at(host, "GET /logs/a"),
                at(host, "DELETE /logs/a"),
                at(host, "POST /logs/a?uploads"),
                at(host, &format!("PUT /logs/a?partNumber=1&uploadId={upload}")).body("x"),
                at(host, &format!("DELETE /logs/a?uploadId={upload}")),
                at(host, "POST /logs").field("key", "a"),
                at(host, "GET /logs"),
                at(host, "DELETE /empty"),
                at(host, "PUT /new"),
                at(host, "GET /"),
                at(host, "GET /?list-type=2"),
                at(host, "PUT /"),
            ] {
                assert!(is_refused(&root, sent.clone()).await, "{sent:?}");
            }
        }
        assert_eq!(root.must(request("GET /logs/a")).await.body, "a log");
        assert_eq!(root.status(request("HEAD /empty")).await, 200);
        assert_eq!(root.status(request("HEAD /new")).await, 404);
        // The path names the same bucket.
        root.must(at("photos.localhost", "PUT /photos/key").body("x"))
            .await;
        root.must(request("GET /photos/key")).await;
    });
}

#[test]
fn no_bucket_disables_an_endpoint_for_others_or_under_another_name() {
    as_root(async |root| {
        root.must(request("PUT /logs")).await;
        let tenant = root.with_key("tenant", Role::Admin).await;
        tenant.must(request("PUT /files")).await;
        assert!(!is_refused(&root, at("files.localhost", "GET /logs")).await);
        assert!(is_refused(&tenant, at("files.localhost", "GET /")).await);
        assert!(!is_refused(&tenant, at("files.example.com", "GET /")).await);

        root.reconfigure(|it| it.public_host = Some("files.localhost".to_owned()))
            .await;
        assert!(!is_refused(&tenant, at("files.localhost", "GET /")).await);
        assert!(is_refused(&root, at("logs.files.localhost", "GET /")).await);
        root.reconfigure(|it| it.base_domains = vec!["localhost".to_owned()])
            .await;
        root.must(at("logs.localhost", "PUT /files/a").body("x"))
            .await;
        root.must(request("GET /logs/files/a")).await;
    });
}

#[test]
fn every_gateway_notices_a_new_bucket_and_a_deleted_one() {
    as_root(async |root| {
        let (other, list) = (root.through(1), at("photos.localhost", "GET /"));
        for (change, expected) in [
            ("GET /", false),
            ("PUT /photos", true),
            ("DELETE /photos", false),
        ] {
            root.must(request(change)).await;
            assert_eq!(is_refused(&root, list.clone()).await, expected, "{change}");
            sleep(Duration::from_secs(1)).await;
            assert_eq!(is_refused(&other, list.clone()).await, expected, "{change}");
            assert_eq!(is_refused(&root, list.clone()).await, expected, "{change}");
        }
    });
}
