use super::policies::statement;
use super::{bucket, skipped, with_request};
use crate::{BucketPlan, Dialect};
use ringfort_catalog::testing::OneNode;
use ringfort_catalog::{Bucket, Catalog};
use ringfort_policy::Verdict;
use ringfort_s3::versioning::Versioning;
use serde_json::json;
use std::sync::Arc;

pub(super) async fn import(
    catalog: &Catalog,
    dialect: Dialect,
    documents: &[(&str, &str)],
) -> (BucketPlan, Arc<Bucket>) {
    let documents = documents
        .iter()
        .map(|(name, text)| ((*name).to_owned(), text.as_bytes().to_vec()))
        .collect();
    let before = bucket(catalog, "one").await;
    let plan = BucketPlan::new(catalog, &before.name, "root", dialect, &documents)
        .await
        .unwrap();
    plan.finish(catalog, &before).await.unwrap();
    (plan, bucket(catalog, "one").await)
}

pub(super) fn policy(statements: &[(&str, &str)]) -> String {
    let with_principal = |(principal, written): &(&str, &str)| {
        let mut statement = statement(written);
        statement["Principal"] = json!({"AWS": [principal]});
        statement
    };
    let statements = Vec::from_iter(statements.iter().map(with_principal));
    json!({"Version": "2012-10-17", "Statement": statements}).to_string()
}

#[tokio::test(start_paused = true)]
async fn minios_bucket_policy_applies_to_anonymous_requests_only() {
    let text = policy(&[
        ("*", "Allow s3:* one/*"),
        ("*", "Deny s3:GetObject,s3:ListBucket one/secret*"),
        ("ann", "Allow s3:* one"),
    ]);
    let (_, bucket) = import(
        &OneNode::default().catalog(),
        Dialect::Minio,
        &[("policy", &text)],
    )
    .await;
    let judge = |request| {
        with_request(request, |request| {
            bucket.policy.as_ref().unwrap().rules.judge(request)
        })
    };
    assert!(matches!(
        judge("GetObject one/k aws:PrincipalType=Anonymous"),
        Verdict::Allowed(..)
    ));
    assert!(matches!(
        judge("GetObjectVersion one/secret aws:PrincipalType=Anonymous"),
        Verdict::Denied(_)
    ));
    assert_eq!(
        judge("ListBucket one aws:PrincipalType=Anonymous"),
        Verdict::Silent
    );
    assert_eq!(
        judge("GetObject one/k aws:PrincipalType=User"),
        Verdict::Silent
    );
}

#[tokio::test(start_paused = true)]
async fn grants_to_the_sources_identities_stay_behind() {
    let (catalog, public) = (
        OneNode::default().catalog(),
        ("*", "Allow s3:GetObject one/*"),
    );
    for (other, kept) in [
        (public, 2),
        (("123456789012", "Allow s3:* one/*"), 1),
        (("123456789012", "Deny s3:* one/*"), 0),
    ] {
        let (plan, bucket) = import(
            &catalog,
            Dialect::S3,
            &[("policy", &policy(&[public, other]))],
        )
        .await;
        assert_eq!(
            bucket
                .policy
                .as_ref()
                .map_or(0, |it| it.rules.statements.len()),
            kept
        );
        assert_eq!(plan.omissions.len(), 2 - kept);
    }
    let grants = [
        "<ID>me</ID>",
        "<ID>you</ID>",
        "<URI>http://acs.amazonaws.com/groups/global/AllUsers</URI>",
    ]
    .map(|grantee| {
        format!("<Grant><Grantee>{grantee}</Grantee><Permission>READ</Permission></Grant>")
    })
    .concat();
    let acl = format!(
        "<AccessControlPolicy><Owner><ID>me</ID></Owner><AccessControlList>{grants}</AccessControlList></AccessControlPolicy>"
    );
    let (plan, bucket) = import(&catalog, Dialect::S3, &[("acl", &acl)]).await;
    assert_eq!(
        (plan.omissions.len(), bucket.sharing.list.grants().len()),
        (1, 2)
    );
    let (_, bucket) = import(
        &catalog,
        Dialect::S3,
        &[("acl", &acl), ("publicAccessBlock", "<cut")],
    )
    .await;
    assert!(!bucket.sharing.list.is_public());
}

#[tokio::test(start_paused = true)]
async fn a_condition_that_means_something_else_here_grants_nothing_and_is_reported() {
    let catalog = OneNode::default().catalog();
    // The effect, the key, how many statements are kept, and how many items are skipped.
    for (effect, key, kept, lost) in [
        ("Allow", "aws:SourceVpce", 1, 1),
        ("Allow", "aws:PrincipalOrgID", 1, 1),
        ("Allow", "aws:PrincipalTag/team", 1, 1),
        ("Deny", "AWS:sourcevpce", 1, 2),
        ("Deny", "aws:RequestedRegion", 1, 2),
        (
            "Deny",
            "s3:x-amz-server-side-encryption-aws-kms-key-id",
            1,
            2,
        ),
        ("Deny", "s3:ExistingObjectTag/team", 2, 0),
        ("Allow", "aws:Referer", 2, 0),
    ] {
        let text = policy(&[
            ("*", "Allow s3:GetObject one/*"),
            ("*", &format!("{effect} s3:* one/*")),
        ]);
        let mut document: serde_json::Value = serde_json::from_str(&text).unwrap();
        document["Statement"][1]["Condition"] = json!({"StringNotEquals": {key: "x"}});
        let (plan, bucket) =
            import(&catalog, Dialect::S3, &[("policy", &document.to_string())]).await;
        let statements = &bucket.policy.as_ref().unwrap().rules.statements;
        assert_eq!(
            (statements.len(), skipped(&plan.omissions).len()),
            (kept, lost),
            "{effect} {key}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn public_grants_can_be_withheld_unless_they_are_known_to_be_as_at_the_source() {
    let catalog = OneNode::default().catalog();
    let text = policy(&[
        ("*", "Allow s3:GetObject one/*"),
        ("*", "Deny s3:DeleteObject one/*"),
    ]);
    let acl = "<AccessControlPolicy><AccessControlList><Grant><Grantee><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI>\
        </Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>";
    let block = "<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls>\
        <RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>";
    let documents = [
        ("acl", acl),
        ("policy", text.as_str()),
        ("publicAccessBlock", block),
    ];
    for (dialect, documents, what) in [
        (Dialect::S3, &documents[..1], Some("its ACL")),
        (Dialect::S3, &documents[1..2], Some("its policy")),
        (Dialect::S3, &documents[..], None),
        (Dialect::Minio, &documents[1..2], None),
    ] {
        let (plan, _) = import(&catalog, dialect, documents).await;
        assert_eq!(plan.public_access.map(|it| it.what), what);
    }
    let (mut plan, public) = import(&catalog, Dialect::S3, &documents[..2]).await;
    plan.keep_private();
    plan.finish(&catalog, &public).await.unwrap();
    let private = bucket(&catalog, "one").await;
    let rules = &private.policy.as_ref().unwrap().rules;
    assert!(!rules.is_public() && !private.sharing.list.is_public());
    assert_eq!(rules.statements.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_lifecycle_rule_never_loses_part_of_its_filter() {
    let expire = "<Expiration><Days>2</Days></Expiration>";
    let rules = [
        format!("<ID>and</ID><Filter><And><Prefix> a&amp;</Prefix></And></Filter>{expire}"),
        format!("<ID>both</ID><Prefix>b</Prefix><Filter/>{expire}"),
        format!("<ID>unknown</ID><Filter><Suffix>c</Suffix></Filter>{expire}"),
        "<ID>all</ID><Expiration><Days>2</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>".to_owned(),
        "<ID>tier</ID><Transition><Days>1</Days><StorageClass>WARM</StorageClass></Transition>".to_owned(),
        "<NoncurrentVersionExpiration><NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration>".to_owned(),
    ];
    let rules = rules
        .map(|rule| format!("<Rule><Status>Enabled</Status>{rule}</Rule>"))
        .concat();
    let text = format!(
        "<LifecycleConfiguration>{rules}<ExpiryUpdatedAt>2025</ExpiryUpdatedAt></LifecycleConfiguration>"
    );
    let (plan, bucket) = import(
        &OneNode::default().catalog(),
        Dialect::Minio,
        &[("lifecycle", &text)],
    )
    .await;
    let rules = bucket.lifecycle.as_ref().unwrap().rules.iter();
    let kept: Vec<_> = rules
        .map(|rule| (rule.id.as_str(), rule.filter.prefix.as_deref()))
        .collect();
    assert_eq!(
        kept,
        [
            ("and", Some(" a&")),
            ("both", Some("b")),
            ("all", None),
            ("imported-6", None)
        ]
    );
    assert_eq!(
        skipped(&plan.omissions),
        ["unknown", "all", "tier"].map(|id| format!("bucket one: lifecycle rule {id}"))
    );
}

#[tokio::test(start_paused = true)]
async fn defaults_for_new_objects_are_off_while_objects_are_copied() {
    let lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>\
        <Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
    let encryption = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm>\
        <KMSMasterKeyID>gone</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
    let documents = [
        ("object-lock", lock),
        ("encryption", encryption),
        (
            "versioning",
            "<VersioningConfiguration><Status>Enabled</Status><ExcludeFolders>true</ExcludeFolders></VersioningConfiguration>",
        ),
        (
            "replication",
            "<ReplicationConfiguration><Rule></Rule></ReplicationConfiguration>",
        ),
        ("website", "<ListBucketResult/>"),
        (
            "quota",
            r#"{"quota": 1024, "size": 0, "quotatype": "hard"}"#,
        ),
    ];
    let catalog = OneNode::default().catalog();
    let (plan, finished) = import(&catalog, Dialect::Minio, &documents).await;
    assert_eq!(
        skipped(&plan.omissions),
        ["replication", "encryption", "versioning"].map(|name| format!("bucket one: {name}"))
    );
    assert!(finished.lock.unwrap().default.is_some() && finished.settings.encryption.is_some());
    assert_eq!(
        (finished.versioning, finished.quota.bytes),
        (Versioning::Enabled, Some(1024))
    );
    plan.prepare(&catalog, &finished).await.unwrap();
    let prepared = bucket(&catalog, "one").await;
    assert!(prepared.lock.unwrap().default.is_none() && prepared.settings.encryption.is_none());
    assert_eq!(prepared.quota.bytes, None);
}

#[tokio::test(start_paused = true)]
async fn another_pass_takes_back_public_access_and_expiry() {
    let policy = r#"{"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::one/*"}]}"#;
    let lifecycle = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>\
        <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    let catalog = OneNode::default().catalog();
    let documents = [("policy", policy), ("lifecycle", lifecycle)];
    let (plan, finished) = import(&catalog, Dialect::S3, &documents).await;
    assert!(finished.policy.is_some() && finished.lifecycle.is_some());
    plan.prepare(&catalog, &finished).await.unwrap();
    let prepared = bucket(&catalog, "one").await;
    assert!(prepared.policy.is_none() && prepared.lifecycle.is_none());
}
