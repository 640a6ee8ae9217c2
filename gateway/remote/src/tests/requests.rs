use super::{ENDPOINT, OBJECT, config, error, ok, parameter, reply, script, serve};
use crate::{ObjectRef, RemoteError};
use ringfort_http_client::HttpError;
use tokio::time::Instant;

#[test]
fn an_endpoint_is_an_origin() {
    for (given, origin) in [
        ("https://Host:443/", "https://host"),
        ("http://[::1]:9000", "http://[::1]:9000"),
    ] {
        assert_eq!(config(given).route().unwrap().origin, origin);
    }
    for given in [
        "",
        "host:9000",
        "ftp://host",
        "http://host/b",
        "http://host?a",
        "http://host:1@host",
        "http://host:99999",
    ] {
        assert!(config(given).route().is_err(), "{given}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_goes_out_unchanged_with_the_session_token() {
    let (store, sent) = script(vec![ok(
        "<Tagging><TagSet><Tag><Key> a&amp;&#13;</Key><Value/></Tag></TagSet></Tagging>",
    )]);
    let tags = store
        .object_tags(ObjectRef {
            key: "/a/.././/é +%?#",
            ..OBJECT
        })
        .await;
    assert_eq!(tags.unwrap(), [(" a&\r".to_owned(), String::new())]);
    let sent = sent.lock();
    assert_eq!(sent[0].uri().path(), "/b//a/.././/%C3%A9%20%2B%25%3F%23");
    assert_eq!(sent[0].headers()["x-amz-security-token"], "token");
}

#[tokio::test(start_paused = true)]
async fn transient_failures_are_retried() {
    let (store, _) = script(vec![
        Err(HttpError::TimedOut),
        reply(502, &[], "<html>Bad Gateway"),
        error(200, "InternalError"),
        error(200, "SlowDown"),
        reply(429, &[("retry-after", "30")], ""),
        ok("<Tagging><TagSet>"),
        ok("<Tagg"),
        ok("{"),
        ok("<Tagging/>"),
    ]);
    let start = Instant::now();
    assert_eq!(
        store.bucket_setting("b", "tagging").await.unwrap().unwrap(),
        "<Tagging/>"
    );
    assert!(start.elapsed().as_secs() >= 30);
}

#[tokio::test(start_paused = true)]
async fn retries_end() {
    for (status, attempts) in [(500, 8), (503, 23), (403, 1), (501, 1)] {
        let (store, sent) = serve(ENDPOINT, move |_| error(status, "No"));
        let error = store.list_buckets().await.unwrap_err();
        assert_eq!(matches!(error, RemoteError::Unavailable(_)), attempts > 1);
        assert_eq!(sent.lock().len(), attempts);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_missing_setting_is_unset() {
    for unset in [
        error(404, "NoSuchTagSet"),
        reply(404, &[], ""),
        error(501, "NotImplemented"),
        reply(204, &[], ""),
        ok("<ListBucketResult/>"),
    ] {
        assert_eq!(
            script(vec![unset]).0.bucket_setting("b", "tagging").await,
            Ok(None)
        );
    }
    for failure in [
        error(404, "NoSuchBucket"),
        reply(404, &[], "404 page not found"),
        error(403, "AccessDenied"),
        error(200, "AccessDenied"),
        ok(""),
    ] {
        assert!(
            script(vec![failure])
                .0
                .bucket_setting("b", "tagging")
                .await
                .is_err()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_bare_404_does_not_turn_versions_or_locks_off() {
    for setting in ["versioning", "object-lock"] {
        let (store, _) = script(vec![reply(404, &[], "")]);
        let answer = store.bucket_setting("b", setting).await;
        assert!(matches!(answer, Err(RemoteError::Unavailable(_))));
    }
}

#[tokio::test(start_paused = true)]
async fn the_region_and_the_time_are_learned_once() {
    let (store, sent) = script(vec![
        reply(400, &[], "<Error><Region>garage</Region></Error>"),
        reply(403, &[("date", "Tue, 01 Jan 2030 00:00:00 GMT")], ""),
        ok("<ListAllMyBucketsResult/>"),
        ok("{}"),
    ]);
    store.list_buckets().await.unwrap();
    store.bucket_setting("b", "policy").await.unwrap();
    assert!(
        sent.lock()[3].headers()["authorization"]
            .to_str()
            .unwrap()
            .contains("id/20300101/garage/")
    );
}

#[test]
fn only_aws_changes_its_host_with_the_region() {
    for (endpoint, region, origin) in [
        (
            "https://s3.amazonaws.com",
            "eu-west-1",
            "https://s3.eu-west-1.amazonaws.com",
        ),
        (
            "https://s3.amazonaws.com",
            "theirs.s3.eu-west-1",
            "https://s3.amazonaws.com",
        ),
        (ENDPOINT, "eu-west-1", ENDPOINT),
    ] {
        assert_eq!(
            config(endpoint)
                .route()
                .unwrap()
                .to_region(region)
                .unwrap()
                .origin,
            origin
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_redirect_leads_to_no_other_server_or_object() {
    for (location, is_followed) in [
        ("https://store.invalid:443/b/k?acl", true),
        ("/moved/b/k", true),
        ("/b/other", false),
        ("//other.invalid/b/k", false),
        ("http://store.invalid/b/k", false),
        ("https://store.invalid:1/b/k", false),
        ("https://other.invalid/b/k", false),
    ] {
        let (store, sent) = script(vec![
            reply(307, &[("location", location)], ""),
            ok("<Acl/>"),
        ]);
        assert_eq!(
            store.object_setting(OBJECT, "acl").await.is_ok(),
            is_followed,
            "{location}"
        );
        assert_eq!(sent.lock().len(), 1 + usize::from(is_followed));
        assert!(
            sent.lock()
                .iter()
                .all(|request| parameter(request, "versionId") == "v1")
        );
    }
}
