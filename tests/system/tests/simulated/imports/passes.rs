//! Passes over a source that behaves.

use super::*;
use ringfort_s3::names::BucketName;

const TAGS: &str = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";

#[test]
fn later_passes_follow_the_source_and_locks_come_last() {
    on_stores(true, async |stores| {
        let held = stores.send("PUT /source/a b+é", "one").await;
        let middle = stores.send("PUT /source/a b+é", &"two".repeat(4000)).await;
        stores.send("DELETE /source/a b+é", "").await;
        let last = stores.send("PUT /source/z", "").await;
        stores
            .send(
                &format!("PUT /source/a b+é?legal-hold&versionId={held}"),
                HOLD,
            )
            .await;
        let info = stores.start().await;
        assert_eq!(
            (info.state, info.total.versions, info.copied.bytes),
            (ImportState::Ready, 4, 12_003)
        );
        stores.check_equal().await;
        let is_held = async || {
            stores
                .ask(&format!("HEAD /bucket/a b+é?versionId={held}"), "")
                .await
                .header("x-amz-object-lock-legal-hold")
                == Some("ON")
        };
        assert!(!is_held().await && !stores.is_open().await);

        stores
            .send(&format!("DELETE /source/a b+é?versionId={middle}"), "")
            .await;
        stores
            .send(&format!("DELETE /source/z?versionId={last}"), "")
            .await;
        stores
            .send(&format!("PUT /source/a b+é?tagging&versionId={held}"), TAGS)
            .await;
        stores.send("PUT /source/a b+é", "three").await;
        let info = stores.run(FINISH).await;
        assert_eq!(
            (
                info.state,
                info.copied.versions,
                info.deleted,
                info.relabelled
            ),
            (ImportState::Done, 1, 2, 1)
        );
        assert_eq!(info.failed + info.skipped, 0);
        stores.check_equal().await;
        assert!(is_held().await && stores.is_open().await);
    });
}

#[test]
fn a_new_object_costs_one_request_and_an_overwritten_one_is_replaced() {
    on_stores(false, async |stores| {
        for key in ["a", "b", "c"] {
            stores.send(&format!("PUT /source/{key}"), "old").await;
        }
        stores.start().await;
        let requests = stores
            .source
            .requests
            .lock()
            .iter()
            .filter(|it| it.starts_with("/bucket/c"))
            .count();
        assert_eq!(requests, 1);
        stores.send("PUT /source/a", "new").await;
        stores.send("DELETE /source/b", "").await;
        assert_eq!(stores.run(SYNC).await.copied.versions, 1);
        stores.check_equal().await;
        stores
            .send(
                "PUT /source?versioning",
                "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
            )
            .await;
        stores.send("PUT /source/a", "newer").await;
        assert_eq!(stores.run(FINISH).await.state, ImportState::Done);
        stores.check_equal().await;
    });
}

#[test]
fn a_bucket_that_exists_is_left_alone() {
    on_stores(false, async |stores| {
        stores.send("PUT /source/theirs", "1").await;
        stores.send("PUT /bucket", "").await;
        stores.send("PUT /bucket/ours", "2").await;
        let before = stores.contents("bucket").await;
        assert_eq!(stores.start().await.failed, 0);
        assert_eq!(stores.reported(ImportSeverity::Skipped).await, [""]);
        stores
            .run(ImportAction::Cancel {
                delete_buckets: Some(true),
            })
            .await;
        assert_eq!(stores.contents("bucket").await, before);
    });
}

#[test]
fn an_acl_that_shares_an_object_is_reported() {
    on_stores(false, async |stores| {
        let ownership = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
        stores
            .send("PUT /source?ownershipControls", ownership)
            .await;
        stores.send("PUT /source/private", "").await;
        let mut put = Request::new(Method::PUT, "/source/public");
        put.headers = &[("x-amz-acl", "public-read")];
        stores.client().insist(put).await.unwrap();
        stores.start().await;
        stores.run(FINISH).await;
        assert_eq!(stores.reported(ImportSeverity::Skipped).await, ["public"]);
        stores.check_equal().await;
    });
}

#[test]
fn a_dry_run_reports_and_creates_nothing() {
    on_stores(true, async |stores| {
        stores.send("PUT /source/kms", "12345").await;
        stores.send("POST /source/open?uploads", "").await;
        stores.source.misbehave(|_, response| {
            response
                .headers_mut()
                .insert("x-amz-server-side-encryption", "aws:kms".parse().unwrap());
            response.headers_mut().insert(
                "x-amz-server-side-encryption-aws-kms-key-id",
                "unknown".parse().unwrap(),
            );
        });
        stores
            .begin(StartImport {
                dry_run: true,
                ..request()
            })
            .await;
        let info = stores.settled().await;
        assert_eq!((info.state, info.total.bytes), (ImportState::Done, 5));
        assert_eq!(stores.reported(ImportSeverity::Failed).await, ["kms"]);
        assert_eq!(stores.reported(ImportSeverity::Skipped).await, ["open"]);
        assert_eq!(stores.ask("HEAD /bucket", "").await.status(), 404);
    });
}

#[test]
fn the_credentials_are_sealed_and_end_with_the_import() {
    on_stores(true, async |stores| {
        let catalog = stores.catalog();
        stores.send("PUT /source/a", "1").await;
        for (delete_buckets, status) in [(true, 404), (false, 200)] {
            stores.start().await;
            assert_eq!(catalog.unfinished_imports().await.unwrap(), [NAME]);
            assert!(
                !catalog
                    .count_credentials()
                    .await
                    .unwrap()
                    .contains_key(&None)
            );
            assert!(
                Imports(&catalog)
                    .change(
                        NAME,
                        ImportAction::Cancel {
                            delete_buckets: None
                        },
                        &ImportConsent::default()
                    )
                    .await
                    .is_err()
            );
            stores
                .run(ImportAction::Cancel {
                    delete_buckets: Some(delete_buckets),
                })
                .await;
            pass_seconds(3).await;
            assert!(catalog.unfinished_imports().await.unwrap().is_empty());
            assert_eq!(stores.ask("GET /bucket/a", "").await.status(), status);
        }
        assert!(stores.is_open().await);
    });
}

#[test]
fn each_pass_shuts_out_earlier_workers() {
    on_stores(false, async |stores| {
        let catalog = stores.catalog();
        stores.start().await;
        let stale = catalog
            .bucket_fresh(&BucketName::parse("bucket").unwrap())
            .await
            .unwrap()
            .unwrap();
        stores.run(SYNC).await;
        assert!(catalog.open_bucket(&stale).await.is_err());
    });
}
