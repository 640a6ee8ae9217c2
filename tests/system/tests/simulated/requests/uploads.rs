//! Who may do what with a multipart upload.

use super::client::{Client, Request, as_root, element, elements, request, statement};
use super::examples::{create_source, example};
use ringfort_catalog::Role;
use ringfort_s3::operation::Operation::{self, *};
use serde_json::json;
use std::time::Duration;

fn on(operation: Operation, upload: &str) -> Request {
    example(operation, "bucket", upload)
}

async fn start(client: &Client) -> String {
    element(
        &client.must(on(CreateMultipartUpload, "")).await,
        "UploadId",
    )
}

/// Checks that the client can neither list nor abort the upload.
async fn assert_shut_out(client: &Client, upload: &str) {
    for operation in [ListParts, AbortMultipartUpload] {
        assert_eq!(client.status(on(operation, upload)).await, 403);
    }
}

#[test]
fn parts_are_judged_by_what_their_upload_began_with() {
    as_root(async |root| {
        root.must(on(CreateBucket, "").header("x-amz-bucket-object-lock-enabled", "true"))
            .await;
        let (user, unfit) = (root.user("user").await, start(&root).await);
        for (key, value, header, sent) in [
            ("s3:x-amz-acl", "private", "x-amz-acl", "private"),
            (
                "s3:x-amz-grant-full-control",
                "id=root",
                "x-amz-grant-full-control",
                "id=root",
            ),
            (
                "s3:x-amz-storage-class",
                "STANDARD",
                "x-amz-storage-class",
                "STANDARD",
            ),
            ("s3:RequestObjectTag/a", "b", "x-amz-tagging", "a=b"),
            (
                "s3:object-lock-legal-hold",
                "ON",
                "x-amz-object-lock-legal-hold",
                "ON",
            ),
        ] {
            let allow = statement(
                "Allow",
                "s3:Put*",
                Some(json!({"StringEquals": {key: value}})),
            );
            let deny = statement(
                "Deny",
                "s3:Put*",
                Some(json!({"StringNotEquals": {key: value}})),
            );
            root.set_policy(&user, &[allow, deny]).await;
            let started = user
                .must(on(CreateMultipartUpload, "").header(header, sent))
                .await;
            let upload = element(&started, "UploadId");
            // The second Complete is a retry, after the upload's values are gone.
            for operation in [
                UploadPart,
                ListParts,
                CompleteMultipartUpload,
                CompleteMultipartUpload,
            ] {
                assert_eq!(user.status(on(operation, &unfit)).await, 403, "{key}");
                user.must(on(operation, &upload)).await;
            }
            assert_eq!(user.status(on(UploadPart, &upload)).await, 404, "{key}");
            root.set_policy(&user, &[statement("Allow", "s3:Get*", None)])
                .await;
            assert_eq!(user.status(on(CompleteMultipartUpload, &upload)).await, 403);
        }
    });
}

#[test]
fn an_uploader_lists_and_aborts_only_its_own_uploads() {
    as_root(async |root| {
        root.must(on(CreateBucket, "")).await;
        let (alice, bob) = (root.user("alice").await, root.user("bob").await);
        let put = || statement("Allow", "s3:PutObject", None);
        root.set_policy(&alice, &[put()]).await;
        root.set_policy(&bob, &[put()]).await;
        let (of_alice, of_bob) = (start(&alice).await, start(&bob).await);
        assert_shut_out(&bob, &of_alice).await;
        let rotated = root.key_of_user("alice").await;
        rotated.must(on(ListParts, &of_alice)).await;
        let abort = on(AbortMultipartUpload, &of_alice).header("amz-sdk-invocation-id", "one");
        rotated.must(abort.clone()).await;
        rotated.must(abort).await;
        root.set_policy(&bob, &[put(), statement("Deny", "s3:*Multipart*", None)])
            .await;
        assert_shut_out(&bob, &of_bob).await;
        root.set_policy(&bob, &[statement("Allow", "s3:GetObject", None)])
            .await;
        assert_shut_out(&bob, &of_bob).await;
    });
}

#[test]
fn a_public_bucket_does_not_share_its_uploads() {
    as_root(async |root| {
        create_source(&root).await;
        let public = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "*"}}"#;
        root.must(request("PUT /source?policy").body(public)).await;
        let create = on(CreateBucket, "").header("x-amz-object-ownership", "ObjectWriter");
        root.must(create.header("x-amz-acl", "public-read-write"))
            .await;
        let (guest, anonymous) = (
            root.with_key("guest", Role::ReadWrite).await,
            root.anonymous(),
        );
        let upload = start(&root).await;
        assert_shut_out(&guest, &upload).await;
        assert_shut_out(&anonymous, &upload).await;
        anonymous.must(on(PutObject, "")).await;
        for operation in [
            CopyObject,
            CreateMultipartUpload,
            UploadPart,
            UploadPartCopy,
            CompleteMultipartUpload,
        ] {
            assert_eq!(
                anonymous.status(on(operation, &upload)).await,
                403,
                "{operation:?}"
            );
        }
        for client in [&guest, &root.with_key("guest", Role::Admin).await, &root] {
            client
                .must(on(AbortMultipartUpload, &start(&guest).await))
                .await;
        }
    });
}

#[test]
fn uploads_of_a_key_are_listed_by_their_start() {
    as_root(async |root| {
        root.must(on(CreateBucket, "")).await;
        let mut started = Vec::new();
        for _ in 0..8 {
            started.push(start(&root).await);
            tokio::time::advance(Duration::from_millis(100)).await;
        }
        let listed = root.must(on(ListMultipartUploads, "")).await;
        assert_eq!(elements(&listed, "UploadId"), started);
    });
}

#[test]
fn only_a_composite_checksum_needs_one_on_every_part() {
    as_root(async |root| {
        root.must(on(CreateBucket, "")).await;
        for (algorithm, code) in [("SHA256", "InvalidRequest"), ("CRC64NVME", "")] {
            let create =
                on(CreateMultipartUpload, "").header("x-amz-checksum-algorithm", algorithm);
            let upload = element(&root.must(create).await, "UploadId");
            assert_eq!(root.send(on(UploadPart, &upload)).await.code(), code);
        }
    });
}
