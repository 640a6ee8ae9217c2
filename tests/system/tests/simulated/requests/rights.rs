//! One operation gives no way around the permission of another, and policies can spell values in their own way.

use super::client::{as_root, elements, request, statement};
use super::examples::{create_source, example, prepare};
use ringfort_catalog::{BucketPolicy, Role};
use ringfort_policy::Policy;
use ringfort_s3::operation::Operation::*;
use serde_json::json;

#[test]
fn only_an_admin_key_creates_a_bucket_with_acls() {
    as_root(async |root| {
        let writer = root.with_key("root", Role::ReadWrite).await;
        for (ownership, status) in [("ObjectWriter", 403), ("BucketOwnerEnforced", 200)] {
            let create =
                example(CreateBucket, "bucket", "").header("x-amz-object-ownership", ownership);
            assert_eq!(writer.status(create).await, status);
        }
    });
}

#[test]
fn reads_show_locks_and_tags_only_with_their_permissions() {
    as_root(async |root| {
        let head = prepare(&root, HeadObject, "bucket").await;
        for change in [PutObjectRetention, PutObjectLegalHold, PutObjectTagging] {
            root.must(example(change, "bucket", "")).await;
        }
        let user = root.user("user").await;
        let restricted = [
            ("s3:GetObjectRetention", "x-amz-object-lock-mode"),
            (
                "s3:GetObjectRetention",
                "x-amz-object-lock-retain-until-date",
            ),
            ("s3:GetObjectLegalHold", "x-amz-object-lock-legal-hold"),
            ("s3:GetObjectTagging", "x-amz-tagging-count"),
        ];
        for (allowed, _) in restricted {
            let policy = ["s3:GetObject", allowed].map(|action| statement("Allow", action, None));
            root.set_policy(&user, &policy).await;
            let answer = user.must(head.clone()).await;
            for (needed, header) in restricted {
                assert_eq!(
                    answer.header(header).is_some(),
                    needed == allowed,
                    "{header}"
                );
            }
        }
    });
}

#[test]
fn policies_spell_sources_and_grants_in_any_usual_way() {
    as_root(async |root| {
        create_source(&root).await;
        root.with_key("guest", Role::ReadOnly).await;
        let copy = prepare(&root, CopyObject, "bucket")
            .await
            .header("x-amz-grant-read", "id=root,id=guest");
        let user = root.user("user").await;
        for (key, value, status) in [
            ("s3:x-amz-copy-source", "/source/*", 200),
            ("s3:x-amz-copy-source", "source/a b", 200),
            ("s3:x-amz-copy-source", "source/a", 403),
            ("s3:x-amz-grant-read", "id=\"guest\", id=root", 200),
            ("s3:x-amz-grant-read", "id=root,id=guest,id=third", 403),
            ("s3:x-amz-grant-read", "id=root*", 403),
        ] {
            let deny = statement(
                "Deny",
                "s3:PutObject",
                Some(json!({"StringNotLike": {key: value}})),
            );
            root.set_policy(&user, &[statement("Allow", "s3:*", None), deny])
                .await;
            assert_eq!(user.status(copy.clone()).await, status, "{value}");
        }
    });
}

#[test]
fn versions_deleted_together_need_the_permission_to_bypass_governance() {
    as_root(async |root| {
        let delete = prepare(&root, DeleteObjects, "bucket").await;
        let mut entries = Vec::new();
        for _ in 0..2 {
            let put = root.must(example(PutObject, "bucket", "")).await;
            root.must(example(PutObjectRetention, "bucket", "")).await;
            let version = put.header("x-amz-version-id").unwrap();
            entries.push(format!(
                "<Object><Key>key</Key><VersionId>{version}</VersionId></Object>"
            ));
        }
        let delete = delete
            .header("x-amz-bypass-governance-retention", "TRUE")
            .body(&format!("<Delete>{}</Delete>", entries.concat()));
        let user = root.user("user").await;
        for (allowed, denials) in [("s3:Delete*", 2), ("s3:*", 0)] {
            root.set_policy(&user, &[statement("Allow", allowed, None)])
                .await;
            let answer = user.must(delete.clone()).await;
            assert_eq!(elements(&answer, "Code"), vec!["AccessDenied"; denials]);
        }
    });
}

#[test]
fn a_denial_that_can_never_match_is_refused_unless_it_is_stored() {
    as_root(async |root| {
        root.must(request("PUT /bucket")).await;
        let condition = json!({"StringLike": {"s3:prefix": "private/*"}});
        let mut dead = statement("Deny", "s3:GetObject", Some(condition));
        dead["Principal"] = json!("*");
        let text = json!({"Statement": dead}).to_string();
        let put = request("PUT /bucket?policy").body(&text);
        assert_eq!(root.send(put.clone()).await.code(), "MalformedPolicy");

        let (gateway, rules) = (root.gateway(), Policy::parse(&text, "bucket").unwrap());
        let catalog = gateway.catalog();
        let rules = catalog.admit_policy(rules, None).await.unwrap();
        let bucket = catalog.require_bucket("bucket").await.unwrap();
        let imported = BucketPolicy { text, rules };
        catalog.set_policy(&bucket, Some(&imported)).await.unwrap();
        root.must(put).await;
        let mut sound = statement("Deny", "s3:DeleteObject", None);
        sound["Principal"] = json!("*");
        let edited = json!({"Statement": [sound, dead]}).to_string();
        root.must(request("PUT /bucket?policy").body(&edited)).await;
    });
}
