//! MinIO's text of a bucket's policy, and the versions that translations reach.

use super::buckets::{import, policy};
use super::identities::{destination, export};
use super::policies::statement;
use super::{bucket, with_request};
use crate::bucket_policy::{shown, translate};
use crate::{Dialect, apply_identities, set_anonymous};
use ringfort_access::authorization::identity::IdentityDecision;
use ringfort_access::authorization::judge;
use ringfort_access::authorization::minio_versions::IS_CURRENT;
use ringfort_catalog::testing::OneNode;
use ringfort_catalog::{Bucket, BucketPolicy, Catalog, IdentityKind};
use ringfort_policy::{Policy, Verdict};
use ringfort_s3::dialect::Dialect::{Aws, Minio};
use ringfort_s3::versioning::Versioning;
use serde_json::{Value, json};
use std::sync::Arc;

const ENABLED: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const ABOUT_VERSIONS: [&str; 2] = ["GetObjectVersion one/k", "ListBucketVersions one"];

fn download() -> String {
    policy(&[
        ("*", "Allow s3:GetBucketLocation,s3:ListBucket one"),
        ("*", "Allow s3:GetObject one/*"),
    ])
}

fn is_public(bucket: &Bucket, request: &str) -> bool {
    let request = format!("{request} aws:PrincipalType=Anonymous");
    matches!(
        with_request(&request, |it| judge(bucket, None, it).0),
        Verdict::Allowed(..)
    )
}

fn public_versions(bucket: &Bucket) -> [bool; 2] {
    ABOUT_VERSIONS.map(|it| is_public(bucket, it))
}

fn parsed(text: String) -> BucketPolicy {
    let rules = Policy::parse(&text, "one").unwrap();
    BucketPolicy { text, rules }
}

/// Sets a policy as `mc` does.
async fn edit(catalog: &Catalog, text: &str) -> Arc<Bucket> {
    let before = bucket(catalog, "one").await;
    let translated = translate(Minio, &before, text, true).unwrap().unwrap();
    let policy = parsed(translated.document);
    catalog
        .set_translated_policy(&before, &policy, &translated.source)
        .await
        .unwrap();
    bucket(catalog, "one").await
}

/// Sets a policy as other clients do.
async fn replace(catalog: &Catalog, text: Option<String>) -> Arc<Bucket> {
    let before = bucket(catalog, "one").await;
    catalog
        .set_policy(&before, text.map(parsed).as_ref())
        .await
        .unwrap();
    bucket(catalog, "one").await
}

/// A public bucket as 0.6.0 has imported it: with the translation alone.
async fn without_source(catalog: &Catalog, more: Option<Value>) -> Arc<Bucket> {
    let (_, imported) = import(catalog, Dialect::Minio, &[("policy", &download())]).await;
    let mut stored: Value = imported.policy.as_ref().unwrap().text.parse().unwrap();
    stored["Statement"].as_array_mut().unwrap().extend(more);
    replace(catalog, None).await;
    replace(catalog, Some(stored.to_string())).await
}

fn for_everyone(written: &str) -> Value {
    let mut statement = statement(written);
    statement["Principal"] = json!("*");
    statement
}

#[tokio::test(start_paused = true)]
async fn minios_clients_read_minios_text_until_another_client_changes_the_policy() {
    let catalog = OneNode::default().catalog();
    let (_, imported) = import(&catalog, Dialect::Minio, &[("policy", &download())]).await;
    assert_eq!(
        (shown(Minio, &imported), shown(Aws, &imported)),
        (Some(download()), None)
    );

    let unchanged = replace(&catalog, imported.policy.as_ref().map(|it| it.text.clone())).await;
    assert_eq!(shown(Minio, &unchanged), Some(download()));
    let idle = policy(&[("ann", "Allow s3:* one/*")]);
    let edited = edit(&catalog, &idle).await;
    assert!(shown(Minio, &edited) == Some(idle) && !is_public(&edited, "GetObject one/k"));
    assert_eq!(
        shown(Minio, &*replace(&catalog, Some(download())).await),
        None
    );
}

#[tokio::test(start_paused = true)]
async fn a_policy_keeps_its_dialect_while_minios_clients_edit_it() {
    let catalog = OneNode::default().catalog();
    let is_translated = |dialect, bucket: &Bucket, follows_minio| {
        translate(dialect, bucket, &download(), follows_minio).map(|it| it.is_some())
    };
    let bare = bucket(&catalog, "one").await;
    assert_eq!(is_translated(Minio, &bare, true), Ok(true));
    assert_eq!(is_translated(Minio, &bare, false), Ok(false));
    assert_eq!(is_translated(Aws, &bare, true), Ok(false));

    let denial = "Deny s3:DeleteObject one/*";
    let native = replace(&catalog, Some(policy(&[("*", denial)]))).await;
    assert_eq!(is_translated(Minio, &native, true), Ok(false));
    assert_eq!(
        is_translated(Minio, &*without_source(&catalog, None).await, false),
        Ok(true)
    );
    let mixed = without_source(&catalog, Some(for_everyone(denial))).await;
    assert!(is_translated(Minio, &mixed, true).is_err());

    let nobodys = json!({"Version": "2012-10-17", "Statement": statement(denial)});
    for wrong in [
        "{",
        "{}",
        &nobodys.to_string(),
        &policy(&[("*", "Deny s3:GetObjekt one/*")]),
    ] {
        assert!(translate(Minio, &bare, wrong, true).is_err(), "{wrong}");
    }
}

#[tokio::test(start_paused = true)]
async fn any_client_that_repeats_minios_text_keeps_its_translation() {
    let catalog = OneNode::default().catalog();
    let statements = [
        ("*", "Allow s3:Get* one/*"),
        ("*", "Deny s3:GetObject one/secret"),
        ("ann", "Deny s3:GetObject one/*"),
    ];
    let translated = edit(&catalog, &policy(&statements[..2])).await;
    for (count, is_kept) in [(1, false), (2, true), (3, false)] {
        let again = translate(Aws, &translated, &policy(&statements[..count]), false);
        assert_eq!(again.unwrap().is_some(), is_kept, "{count} statements");
    }
}

#[tokio::test(start_paused = true)]
async fn mc_can_revoke_a_translation_without_a_source() {
    let catalog = OneNode::default().catalog();
    let old = without_source(&catalog, None).await;
    let back: Value = shown(Minio, &old).unwrap().parse().unwrap();
    assert_eq!(back, download().parse::<Value>().unwrap());

    let repeated = without_source(&catalog, Some(back["Statement"][0].clone())).await;
    assert_eq!(shown(Minio, &repeated), shown(Minio, &old));

    let old = without_source(&catalog, Some(for_everyone("Allow s3:GetObject one/*"))).await;
    let back = shown(Minio, &old).unwrap().parse().unwrap();
    assert_eq!(set_anonymous(back, "one", "", None), None);
}

#[tokio::test(start_paused = true)]
async fn strangers_reach_versions_only_where_minio_had_them() {
    let catalog = OneNode::default().catalog();
    let (_, plain) = import(&catalog, Dialect::Minio, &[("policy", &download())]).await;
    assert_eq!(public_versions(&plain), [true; 2]);
    catalog
        .set_versioning(&plain, Versioning::Enabled)
        .await
        .unwrap();
    for versioned in [
        bucket(&catalog, "one").await,
        edit(&catalog, &download()).await,
    ] {
        assert_eq!(public_versions(&versioned), [false; 2]);
        assert!(is_public(&versioned, "GetObject one/k"));
        assert!(is_public(
            &versioned,
            &format!("GetObjectVersion one/k {IS_CURRENT}=true")
        ));
    }
    assert_eq!(
        public_versions(&*without_source(&catalog, None).await),
        [false; 2]
    );
    let native = for_everyone("Allow s3:GetObjectVersion one/*");
    assert_eq!(
        public_versions(&*without_source(&catalog, Some(native)).await),
        [true, false]
    );

    let documents = [("policy", &*download()), ("versioning", ENABLED)];
    let (_, versioned) = import(&catalog, Dialect::Minio, &documents).await;
    catalog.keep_versions(&versioned).await.unwrap();
    assert_eq!(
        public_versions(&*edit(&catalog, &download()).await),
        [true; 2]
    );
}

#[tokio::test(start_paused = true)]
async fn versions_that_nobody_asked_for_stay_out_of_reach() {
    let catalog = OneNode::default().catalog();
    let (plain, asked) = (bucket(&catalog, "one").await, bucket(&catalog, "two").await);
    let user = json!({"secretKey": "secret123", "status": "enabled"});
    let own = |written| json!({"Version": "2012-10-17", "Statement": [statement(written)]});
    let tables = json!({
        "policies": {"read": own("Allow s3:GetObject,s3:ListBucket *"), "all": own("Allow s3:* *")},
        "users": {"reader": user, "owner": user},
        "user_mappings": {"reader": {"policy": "read"}, "owner": {"policy": "all"}},
    });
    let names = ["one", "two"].map(str::to_owned);
    apply_identities(&catalog, &export(&tables), &destination("a", &names))
        .await
        .unwrap();
    catalog.keep_versions(&plain).await.unwrap();
    catalog
        .set_versioning(&asked, Versioning::Enabled)
        .await
        .unwrap();

    let allows = async |id: &str, name: &str, request: &str| {
        let (key, bucket) = (
            catalog.access_key(id).await.unwrap(),
            bucket(&catalog, name).await,
        );
        let own = with_request(request, |it| judge(&bucket, key.as_deref(), it).1);
        matches!(own, IdentityDecision::Allowed(_))
    };
    for request in ABOUT_VERSIONS {
        assert!(!allows("reader", "one", request).await && allows("owner", "one", request).await);
        assert!(allows("reader", "two", &request.replace("one", "two")).await);
    }
    assert_eq!(
        public_versions(&*edit(&catalog, &download()).await),
        [false; 2]
    );

    let (whose, native) = (
        ("root", IdentityKind::User, "reader"),
        own("Allow s3:GetObjectVersion one/*"),
    );
    catalog
        .put_inline(whose, "history", &native.to_string())
        .await
        .unwrap();
    catalog.settle_keys().await.unwrap();
    assert!(allows("reader", "one", ABOUT_VERSIONS[0]).await);
}

#[tokio::test(start_paused = true)]
async fn silos_reading_is_named_and_outlasts_an_edit() {
    let text = policy(&[("*", "Allow s3:DeleteObject one/*")]);
    for (dialect, is_wide) in [(Dialect::Minio, true), (Dialect::Silo, false)] {
        let catalog = OneNode::default().catalog();
        let (plan, imported) = import(
            &catalog,
            dialect,
            &[("policy", &text), ("versioning", ENABLED)],
        )
        .await;
        assert_eq!(
            plan.omissions.iter().any(|it| it.reason.contains("Silo")),
            is_wide
        );
        for bucket in [imported, edit(&catalog, &text).await] {
            assert!(is_public(&bucket, "DeleteObject one/k"));
            assert_eq!(is_public(&bucket, "DeleteObjectVersion one/k"), is_wide);
        }
    }
}
