//! Quotas, default retention and encryption at the follower.

use super::*;
use ringfort_admin_api::rewrite::{PostRewrite, RewriteKind, StartRewrite};
use ringfort_types::form::ExtensionTag;

const UNTIL: &str = "x-amz-object-lock-retain-until-date";

#[test]
fn replicas_get_neither_a_quotas_refusal_nor_the_leaders_default_retention() {
    on_sites(false, async |here, there| {
        for key in ["a", "b"] {
            here.send(&format!("PUT /bucket/{key}"), "xx").await;
        }
        set_default_retention(&here, 7).await;
        let (gateway, quota) = (
            here.gateway(),
            ringfort_catalog::Quota {
                bytes: Some(1),
                objects: None,
            },
        );
        let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
        gateway
            .catalog()
            .set_bucket_quota(&bucket, quota)
            .await
            .unwrap();
        pair(&here, &there).await;
        assert_eq!(here.history().await, there.history().await);

        // A stored copy may lack the mark.
        let gateway = there.gateway();
        let copy = async || gateway.catalog().require_bucket("bucket").await.unwrap();
        let (bucket, tag) = (copy().await, ExtensionTag::optional(143));
        gateway
            .catalog()
            .set_setting(&bucket, tag, None)
            .await
            .unwrap();
        settle(&here).await;
        assert!(copy().await.pairing.has_leader_lock);
    });
}

#[test]
fn a_followers_own_default_retention_locks_replicas() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        set_default_retention(&there, 1).await;
        settle(&here).await;
        here.send("PUT /bucket/key", "x").await;
        here.catch_up().await;
        assert_ne!(there.header("key", UNTIL).await, "");
    });
}

#[test]
fn a_rewrite_at_the_leader_blocks_a_switch_until_the_follower_has_had_one() {
    on_sites(false, async |here, there| {
        let encrypt = async |site: &Site| {
            let (action, bucket) = (RewriteKind::Reencrypt, Some("bucket".to_owned()));
            let body = StartRewrite { action, bucket };
            site.cluster
                .admin(0)
                .call(PostRewrite { body })
                .await
                .unwrap();
            pass_seconds(15).await;
        };
        here.send("PUT /bucket/key", "x").await;
        pair(&here, &there).await;
        encrypt(&here).await;
        expect_refusal(&here, &["rewrite encrypt bucket"]).await;
        here.send("PUT /bucket?encryption", MISTYPED_KEY).await;
        expect_refusal(&here, &["KMS key is unusable", "typo does not exist"]).await;
        here.send("DELETE /bucket?encryption", "").await;
        settle(&here).await;
        encrypt(&there).await;
        let kms = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
        here.send("PUT /bucket?encryption", kms).await;
        encrypt(&here).await;
        expect_refusal(&here, &["--reencrypt"]).await;
        encrypt(&there).await;
        switch(&here, false).await.unwrap();
        assert_eq!(here.history().await, there.history().await);
    });
}

const ENCRYPTED: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault><BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>";

#[test]
fn objects_from_before_the_leaders_encryption_setting_arrive_as_they_are() {
    on_sites(false, async |here, there| {
        for body in ["x".to_owned(), "x".repeat(1_100_000)] {
            here.send("PUT /bucket/plain", &body).await;
            here.send_with("PUT /bucket/sealed", &SSE_C, &body).await;
        }
        here.send("PUT /bucket?encryption", ENCRYPTED).await;
        here.send("PUT /bucket/encrypted", "x").await;
        pair(&here, &there).await;
        assert_eq!(here.history().await, there.history().await);

        switch(&here, false).await.unwrap();
        let refused = there.ask("PUT /bucket/sealed", &SSE_C, "x").await;
        assert_eq!(refused.code(), "AccessDenied");
        switch(&there, false).await.unwrap();
    });
}

#[test]
fn a_followers_own_default_encrypts_replicas_and_stops_a_switch() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        there.send("PUT /bucket?encryption", ENCRYPTED).await;
        settle(&here).await;
        here.send("PUT /bucket/key", "x").await;
        here.catch_up().await;
        let encryption = there.header("key", "x-amz-server-side-encryption").await;
        assert_eq!(encryption, "AES256");

        here.send("PUT /bucket?encryption", ENCRYPTED).await;
        settle(&here).await;
        switch(&here, true).await.unwrap();
        expect_refusal(&there, &["rewrite encrypt bucket"]).await;
    });
}
