//! An application's limited key suffices for the headers that clients send out of habit, and gains nothing through them.

use super::client::{Client, Request, as_root, elements, request, statement};
use super::examples::{example, prepare};
use ringfort_s3::operation::Operation::*;
use serde_json::{Value, json};

const BYPASS: &str = "x-amz-bypass-governance-retention";

/// Each word is an action that is allowed, or denied if it begins with `-`.
fn rights(actions: &str) -> Vec<Value> {
    let each = |word: &str| match word.strip_prefix('-') {
        Some(name) => statement("Deny", &format!("s3:{name}"), None),
        None => statement("Allow", &format!("s3:{word}"), None),
    };
    actions.split(' ').map(each).collect()
}

async fn plain_user(root: &Client, name: &str, actions: &str) -> Client {
    let user = root.user(name).await;
    root.set_policy(&user, &rights(actions)).await;
    user
}

/// A user whose policy is set as `mc` does.
async fn minio_user(root: &Client, name: &str, actions: &str) -> Client {
    let user = root.user(name).await;
    let call = |path: &str| {
        request(&format!("PUT /minio/admin/v3/{path}")).header("user-agent", "madmin-go/3")
    };
    let policy = json!({"Version": "2012-10-17", "Statement": rights(actions)});
    let create = call("add-canned-policy").parameter("name", name);
    root.must(create.body(&policy.to_string())).await;
    let attach = call("set-user-or-group-policy").parameter("policyName", name);
    root.must(attach.parameter("userOrGroup", name)).await;
    user
}

fn uploads() -> [Request; 3] {
    [
        request("PUT /bucket/new"),
        request("POST /bucket/new?uploads"),
        request("PUT /bucket/new").header("x-amz-copy-source", "bucket/key"),
    ]
}

#[test]
fn a_header_that_names_the_default_needs_no_right() {
    as_root(async |root| {
        prepare(&root, GetObject, "bucket").await;
        let app = plain_user(&root, "app", "GetObject PutObject CreateBucket").await;
        let denied = plain_user(&root, "denied", "* -PutObjectAcl").await;
        let moved = minio_user(&root, "moved", "* -PutBucketPolicy").await;
        let mixed = minio_user(&root, "mixed", "* -PutBucketPolicy").await;
        root.set_policy(&mixed, &rights("-PutObjectAcl")).await;
        for (user, name, value, status) in [
            (&mixed, "x-amz-acl", "private", 403),
            (&app, "x-amz-acl", "private", 200),
            (&app, "x-amz-acl", "bucket-owner-full-control", 200),
            (&app, "x-amz-grant-full-control", "id=root", 200),
            (&app, "x-amz-acl", "public-read", 403),
            (&app, "x-amz-object-lock-legal-hold", "OFF", 200),
            (&app, "x-amz-object-lock-legal-hold", "ON", 403),
            (&denied, "x-amz-acl", "private", 403),
            (&moved, "x-amz-acl", "private", 200),
            (&moved, "x-amz-acl", "public-read", 403),
        ] {
            for upload in uploads().map(|it| it.header(name, value)) {
                assert_eq!(user.status(upload.clone()).await, status, "{upload:?}");
            }
        }
        let reset = request("PUT /bucket/key?acl").header("x-amz-acl", "private");
        assert_eq!(app.status(reset).await, 403);
        for (ownership, status) in [("ObjectWriter", 403), ("BucketOwnerEnforced", 200)] {
            let create = request("PUT /other").header("x-amz-object-ownership", ownership);
            assert_eq!(app.status(create).await, status);
        }
    });
}

#[test]
fn only_a_retention_in_the_way_needs_the_right_to_bypass_it() {
    as_root(async |root| {
        prepare(&root, GetObject, "bucket").await;
        let app = plain_user(&root, "app", "Delete* PutObjectRetention").await;
        for is_retained in [false, true] {
            let put = root.must(example(PutObject, "bucket", "")).await;
            let version = put.header("x-amz-version-id").unwrap();
            if is_retained {
                let retain = example(PutObjectRetention, "bucket", "");
                app.must(retain.header(BYPASS, "true")).await;
            }
            let entry = format!("<Object><Key>key</Key><VersionId>{version}</VersionId></Object>");
            for sent in [
                request("PUT /bucket/key?retention").body("<Retention/>"),
                request(&format!("DELETE /bucket/key?versionId={version}")),
                request("POST /bucket?delete").body(&format!("<Delete>{entry}</Delete>")),
            ] {
                let answer = app.send(sent.header(BYPASS, "true")).await;
                let expected = vec!["AccessDenied"; usize::from(is_retained)];
                assert_eq!(elements(&answer, "Code"), expected);
            }
        }
    });
}

/// The second gateway finds the right in its cached bucket, and learns of the new policy only from the nodes.
#[test]
fn a_revoked_right_to_bypass_deletes_nothing() {
    as_root(async |root| {
        prepare(&root, GetObject, "bucket").await;
        let put = root.must(example(PutObject, "bucket", "")).await;
        let version = put.header("x-amz-version-id").unwrap();
        let stale = root.through(1);
        stale.must(example(PutObjectRetention, "bucket", "")).await;
        let mut denial = statement("Deny", "s3:BypassGovernanceRetention", None);
        denial["Principal"] = json!("*");
        let policy = json!({"Statement": denial}).to_string();
        root.must(request("PUT /bucket?policy").body(&policy)).await;
        let delete = request(&format!("DELETE /bucket/key?versionId={version}"));
        assert_eq!(stale.status(delete.header(BYPASS, "true")).await, 403);
    });
}

#[test]
fn only_minios_policies_imply_tags_and_show_missing_keys() {
    as_root(async |root| {
        root.must(request("PUT /bucket")).await;
        let tagged = |it: Request| it.header("x-amz-tagging", "a=b");
        root.must(tagged(request("PUT /bucket/key"))).await;
        let plain = plain_user(&root, "plain", "GetObject PutObject").await;
        let moved = minio_user(&root, "moved", "GetObject PutObject").await;
        for (user, uploaded, missing) in [(&plain, 403, 403), (&moved, 200, 404)] {
            for upload in uploads() {
                assert_eq!(user.status(tagged(upload)).await, uploaded);
            }
            let copy = request("PUT /bucket/new").header("x-amz-copy-source", "bucket/none");
            for read in [request("HEAD /bucket/none"), copy] {
                assert_eq!(user.status(read).await, missing);
            }
            for operation in [GetObjectTagging, PutObjectTagging] {
                assert_eq!(user.status(example(operation, "bucket", "")).await, 403);
            }
        }
        let [.., copy] = uploads();
        let denied = minio_user(&root, "denied", "* -GetObjectTagging").await;
        assert_eq!(denied.status(copy).await, 403);
    });
}

#[test]
fn any_policy_can_deny_a_forced_removal_and_minios_must_allow_it() {
    as_root(async |root| {
        let forced = request("DELETE /bucket").header("x-minio-force-delete", "true");
        for (user, status) in [
            (minio_user(&root, "a", "* -ForceDeleteBucket").await, 403),
            (plain_user(&root, "b", "* -ForceDeleteBucket").await, 403),
            (minio_user(&root, "c", "Delete*").await, 403),
            (minio_user(&root, "d", "*Delete*").await, 204),
            (plain_user(&root, "e", "Delete*").await, 204),
        ] {
            root.must(request("PUT /bucket")).await;
            root.must(request("PUT /bucket/key")).await;
            assert_eq!(user.status(forced.clone()).await, status);
        }
    });
}

#[test]
fn a_bucket_policy_in_minios_spelling_shows_missing_keys_where_it_allows_reads() {
    as_root(async |root| {
        root.must(request("PUT /bucket")).await;
        let policy = json!({"statement": {
            "effect": "Allow", "principal": "*", "action": "s3:GetObject", "resource": "arn:aws:s3:::bucket/open/*",
            "condition": {"StringEquals": {"aws:PrincipalType": "Anonymous"}},
        }});
        let put = request("PUT /bucket?policy").body(&policy.to_string());
        assert_eq!(root.status(put.clone()).await, 400);
        root.must(put.header("user-agent", "MinIO (linux)")).await;
        for (line, status) in [("GET /bucket/open/a", 404), ("GET /bucket/a", 403)] {
            assert_eq!(root.anonymous().status(request(line)).await, status);
        }
    });
}
