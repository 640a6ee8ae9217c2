//! MinIO's extensions and its rule for leading slashes reach nothing that plain requests could not.

use super::client::{Client, Request, as_root, elements, request, statement};
use ringfort_feed::Start;
use ringfort_s3::event::event_name;
use ringfort_s3::names::BucketName;
use serde_json::json;
use std::time::Duration;

const VERSIONED: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

/// Each file contains its name.
fn batch(names: &str) -> Request {
    let mut archive = tar::Builder::new(Vec::new());
    for name in names.split(' ') {
        let mut header = tar::Header::new_ustar();
        header.set_size(name.len() as u64);
        archive
            .append_data(&mut header, name, name.as_bytes())
            .unwrap();
    }
    request("PUT /app/batch.tar")
        .header("x-amz-meta-snowball-auto-extract", "true")
        .body(&String::from_utf8(archive.into_inner().unwrap()).unwrap())
}

fn forced(path: &str) -> Request {
    request(&format!("DELETE /{path}")).header("x-minio-force-delete", "true")
}

/// The key of each version.
async fn contents(root: &Client) -> String {
    elements(&root.must(request("GET /app?versions")).await, "Key").join(" ")
}

/// A user who may do everything, except to `dir/secret`.
async fn limited_user(root: &Client) -> Client {
    let user = root.user("limited").await;
    let denial =
        json!({"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::app/dir/secret"});
    root.set_policy(&user, &[statement("Allow", "s3:*", None), denial])
        .await;
    user
}

#[test]
fn one_denied_object_stops_a_batch_or_a_forced_delete_before_it_begins() {
    as_root(async |root| {
        root.must(request("PUT /app")).await;
        let user = limited_user(&root).await;
        assert_eq!(user.status(batch("dir/a dir/secret")).await, 403);
        assert_eq!(contents(&root).await, "");
        root.must(batch("dir/a dir/secret")).await;
        for path in ["app", "app/dir", "app/dir/"] {
            assert_eq!(user.status(forced(path)).await, 403);
        }
        assert_eq!(contents(&root).await, "dir/a dir/secret");
        root.must(forced("app")).await;
        assert_eq!(root.through(1).status(request("HEAD /app")).await, 404);
    });
}

#[test]
fn a_forced_delete_takes_all_versions_of_one_folder_but_none_beside_a_snapshot() {
    as_root(async |root| {
        root.must(request("PUT /app")).await;
        root.must(batch("dir dir.txt dir/a dir2/a")).await;
        root.must(request("PUT /app?versioning").body(VERSIONED))
            .await;
        root.take("app", "one").await;
        root.must(batch("dir dir/b/c")).await;
        root.must(request("DELETE /app/dir/a")).await;
        let before = contents(&root).await;
        assert_eq!(root.send(forced("app")).await.code(), "InvalidBucketState");
        assert_eq!(root.send(forced("app/dir")).await.code(), "InvalidRequest");
        assert_eq!(contents(&root).await, before);
        root.drop_snapshot("app", "one").await;
        root.through(1).must(forced("app/dir")).await;
        assert_eq!(contents(&root).await, "dir.txt dir2/a");
    });
}

#[test]
fn each_object_of_a_batch_or_a_forced_delete_has_an_event() {
    as_root(async |root| {
        root.must(request("PUT /app")).await;
        let (feeds, name) = (
            root.gateway().objects().feeds().clone(),
            BucketName::parse("app").unwrap(),
        );
        let mut watch = feeds.watch(&name, Start::Now).await.unwrap();
        for (change, wanted) in [
            (batch("d/a d/b"), "s3:ObjectCreated:Put"),
            (forced("app/d"), "s3:ObjectRemoved:Delete"),
        ] {
            root.must(change).await;
            let mut names = Vec::new();
            while names.len() < 2 {
                let events = watch.next(Duration::from_secs(60)).await.unwrap();
                assert!(!events.is_empty());
                names.extend(events.iter().map(|(it, _)| event_name(&it.event)));
            }
            assert_eq!(names, [wanted; 2]);
        }
    });
}

#[test]
fn a_dropped_slash_names_the_same_object_everywhere_and_lifts_no_denial() {
    as_root(async |root| {
        // This gateway has looked before the rule was recorded.
        assert_eq!(root.through(1).read("app//a").await, "NoSuchBucket");
        let catalog = root.gateway().catalog().clone();
        catalog.drop_leading_slashes().await.unwrap();
        catalog.settle_keys().await.unwrap();
        root.must(request("PUT /app")).await;
        root.must(batch("dir/secret")).await;
        let user = limited_user(&root).await.through(1);
        for (key, is_allowed) in [("/dir/secret", false), ("//dir/open", true)] {
            for sent in [
                request("POST /app").field("key", key),
                request(&format!("PUT /app/{key}")),
                request(&format!("GET /app/{key}")),
                request("PUT /app//copy").header("x-amz-copy-source", &format!("app/{key}")),
            ] {
                let code = user.send(sent.clone()).await.code();
                assert_eq!(code == "AccessDenied", !is_allowed, "{sent:?}");
            }
        }
        assert_eq!(contents(&root).await, "copy dir/open dir/secret");
        let both = "<Delete><Object><Key>/copy</Key></Object><Object><Key>/dir/secret</Key></Object></Delete>";
        user.must(request("POST /app?delete").body(both)).await;
        assert_eq!(contents(&root).await, "dir/open dir/secret");
    });
}
