//! For every S3 operation: the events that it adds to its bucket's feed.

use super::client::{as_root, elements, request, statement};
use super::examples::{create_source, example, operations, prepare};
use ringfort_feed::{Start, Watch};
use ringfort_s3::event::event_name;
use ringfort_s3::names::BucketName;
use ringfort_s3::operation::Operation::{self, *};
use ringfort_types::event::Event;
use std::time::Duration;

fn expected(operation: Operation) -> Option<&'static str> {
    Some(match operation {
        PutObject => "s3:ObjectCreated:Put",
        PostObject => "s3:ObjectCreated:Post",
        CopyObject => "s3:ObjectCreated:Copy",
        CompleteMultipartUpload => "s3:ObjectCreated:CompleteMultipartUpload",
        DeleteObject | DeleteObjects => "s3:ObjectRemoved:DeleteMarkerCreated",
        PutObjectTagging => "s3:ObjectTagging:Put",
        DeleteObjectTagging => "s3:ObjectTagging:Delete",
        PutObjectRetention => "s3:ObjectRetention:Put",
        PutObjectLegalHold => "s3:ObjectLegalHold:Put",
        PutObjectAcl => "s3:ObjectAcl:Put",
        _ => return None,
    })
}

async fn next_events(watch: &mut Watch) -> Vec<Event> {
    tokio::time::sleep(Duration::from_millis(150)).await;
    let events = watch.next(Duration::ZERO).await.unwrap();
    events.into_iter().map(|(it, _)| it.event).collect()
}

#[test]
fn exactly_the_changes_to_objects_have_events_that_name_their_request() {
    as_root(async |root| {
        create_source(&root).await;
        let feeds = root.gateway().objects().feeds().clone();
        let changes = operations()
            .into_iter()
            .filter(|it| it.is_write() && ![CreateBucket, DeleteBucket].contains(it));
        for (number, operation) in changes.enumerate() {
            let bucket = format!("bucket{number}");
            let change = prepare(&root, operation, &bucket).await;
            if operation == DeleteObjectTagging {
                root.must(example(PutObjectTagging, &bucket, "")).await;
            }
            let mut watch = feeds
                .watch(&BucketName::parse(&bucket).unwrap(), Start::Now)
                .await
                .unwrap();
            let answer = root.must(change).await;
            let events = next_events(&mut watch).await;
            let found: Vec<_> = events
                .iter()
                .map(|it| (event_name(it), it.source.request_id.as_str()))
                .collect();
            let wanted = expected(operation).zip(answer.header("x-amz-request-id"));
            assert_eq!(found, wanted.as_slice(), "{operation:?}");
            assert!(events.iter().all(|it| !it.source.principal.is_empty()));
        }
    });
}

#[test]
fn each_removed_version_has_one_event_and_a_missing_one_has_none() {
    as_root(async |root| {
        let (put, mut ids) = (prepare(&root, PutObject, "bucket").await, Vec::new());
        for _ in 0..3 {
            ids.push(
                root.must(put.clone())
                    .await
                    .header("x-amz-version-id")
                    .unwrap()
                    .to_owned(),
            );
        }
        let feeds = root.gateway().objects().feeds().clone();
        let mut watch = feeds
            .watch(&BucketName::parse("bucket").unwrap(), Start::Now)
            .await
            .unwrap();
        let entries: Vec<_> = ids
            .iter()
            .map(|id| format!("<Object><Key>key</Key><VersionId>{id}</VersionId></Object>"))
            .collect();
        let delete =
            request("POST /bucket?delete").body(&format!("<Delete>{}</Delete>", entries.concat()));
        root.must(delete.clone()).await;
        let mut events = next_events(&mut watch).await;
        assert!(events.is_sorted_by(|one, other| one.id < other.id));
        assert!(
            events
                .iter()
                .all(|it| event_name(it) == "s3:ObjectRemoved:Delete")
        );
        events.sort_by_key(|it| it.version);
        assert_eq!(
            events
                .into_iter()
                .filter_map(|it| it.version_id)
                .collect::<Vec<_>>(),
            ids
        );
        root.must(delete).await;
        assert_eq!(root.status(put.header("if-none-match", "*")).await, 412);
        assert_eq!(next_events(&mut watch).await, []);
    });
}

#[test]
fn a_listener_needs_the_permission_to_list_its_prefix() {
    as_root(async |root| {
        let listen = prepare(&root, ListenBucketNotification, "bucket").await;
        let elsewhere = serde_json::json!({"StringNotLike": {"s3:prefix": "home/*"}});
        let policy = [
            statement("Allow", "s3:List*", None),
            statement("Deny", "s3:ListBucket", Some(elsewhere)),
        ];
        let user = root.user("user").await;
        root.set_policy(&user, &policy).await;
        assert_eq!(user.status(listen.clone()).await, 403);
        assert_eq!(user.status(listen.parameter("prefix", "home/")).await, 200);
    });
}

/// Listeners get metadata by the same rule.
#[test]
fn the_permission_to_list_shows_no_metadata() {
    as_root(async |root| {
        root.must(request("PUT /bucket")).await;
        let put = request("PUT /bucket/a").header("x-amz-meta-colour", "red");
        root.must(put.body("a")).await;
        let user = root.user("user").await;
        let policy = [statement("Allow", "s3:List*", None)];
        root.set_policy(&user, &policy).await;
        for (client, count) in [(&root, 1), (&user, 0)] {
            let list = request("GET /bucket?list-type=2").parameter("metadata", "true");
            let answer = client.must(list).await;
            assert_eq!(elements(&answer, "X-Amz-Meta-Colour").len(), count);
        }
    });
}
