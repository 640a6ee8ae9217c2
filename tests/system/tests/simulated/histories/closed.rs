//! A bucket from its creation by an import until it is opened or abandoned.

use super::bodies::PARTS;
use super::*;
use ringfort_catalog::failure::OperationError;
use ringfort_ring::register::lock::Lock;
use ringfort_types::locks::set_lock;
use ringfort_types::manifest::Extensions;

#[test]
fn clients_can_only_read_until_the_bucket_is_opened() {
    on_store(async |mut store| {
        store
            .catalog
            .delete_bucket(&store.bucket)
            .await
            .unwrap_err();
        store.append(&["a"]).await;
        let writes: [(Method, &str, Pairs<'_>, &str); 5] = [
            (Method::PUT, KEY, &[], "own"),
            (Method::PUT, KEY, &[("tagging", "")], TAGS),
            (Method::POST, KEY, &[("uploads", "")], ""),
            (Method::DELETE, KEY, &[("versionId", "a")], ""),
            (Method::PUT, "/bucket", &[("tagging", "")], TAGS),
        ];
        for (method, path, query, body) in writes.clone() {
            assert_eq!(
                store.send(method, path, query, &[], body).await.code(),
                "InvalidBucketState"
            );
        }
        assert_eq!(store.on_version(Method::GET, "a").await.body, "a");
        store.open().await;
        for (method, path, query, body) in writes {
            assert!(
                store
                    .send(method, path, query, &[], body)
                    .await
                    .status()
                    .is_success()
            );
        }
    });
}

#[test]
fn a_paused_importer_changes_nothing_after_a_fence_or_the_opening() {
    on_store(async |mut store| {
        let first = store.append(&["a"]).await[0];
        for is_opening in [false, true] {
            let paused = store.clone();
            let switch = async {
                pass_seconds(5).await;
                if is_opening {
                    store.open().await;
                } else {
                    store.bucket = store.catalog.fence_import(&store.bucket).await.unwrap();
                }
            };
            let (late, ()) = tokio::join!(
                paused.append_parts("b", described(&PARTS), streamed(&PARTS, 40)),
                Box::pin(switch)
            );
            assert!(matches!(
                late,
                Err(AppendError::Store(OperationError::BucketChanged))
            ));
            paused.history().remove(first).await.unwrap_err();
            let (catalog, stale) = (&paused.catalog, &paused.bucket);
            catalog
                .set_versioning(stale, Versioning::Suspended)
                .await
                .unwrap_err();
            catalog.open_bucket(stale).await.unwrap_err();
            catalog.abandon_bucket(stale).await.unwrap_err();
        }
        store
            .catalog
            .abandon_bucket(&store.bucket)
            .await
            .unwrap_err();
        assert_eq!(store.ids().await, ["a"]);
    });
}

#[test]
fn an_abandoned_bucket_goes_with_its_versions_and_aliases() {
    on_store(async |store| {
        store
            .append_parts("large", described(&PARTS), streamed(&PARTS, 0))
            .await
            .unwrap();
        store.append(&["a", "marker", "b"]).await;
        assert_eq!(store.on_version(Method::GET, "a").await.body, "a");
        for _ in 0..2 {
            store.catalog.abandon_bucket(&store.bucket).await.unwrap();
        }
        assert_eq!(
            store.on_version(Method::GET, "a").await.code(),
            "NoSuchBucket"
        );
        pass_seconds(180).await;
        assert_eq!(store.stored(), (0, 0));
    });
}

#[test]
fn locks_come_last_and_then_bind_the_importer_too() {
    on_store(async |mut store| {
        let held = store.append(&["a", "b"]).await[0];
        let hold = |labels: &mut Extensions| {
            set_lock(
                labels,
                &Lock {
                    retention: None,
                    legal_hold: Some(true),
                },
            )
        };
        store.history().relabel(held, hold).await.unwrap_err();
        store.enable_locks().await;
        store.history().relabel(held, hold).await.unwrap();
        store.history().remove(held).await.unwrap_err();
        store
            .catalog
            .abandon_bucket(&store.bucket)
            .await
            .unwrap_err();
        store.open().await;
        assert_eq!(store.on_version(Method::DELETE, "a").await.status(), 403);
    });
}

#[test]
fn lifecycle_rules_wait_for_the_opening_and_count_from_the_original_dates() {
    on_store(async |mut store| {
        for (id, age_days) in [("a", 900), ("b", 400), ("c", 20)] {
            store
                .append_at(id, store.now_ms() - age_days * DAY_MS)
                .await;
        }
        let rules = "<LifecycleConfiguration><Rule><ID>r</ID><Filter/><Status>Enabled</Status><Expiration><Days>10</Days></Expiration>\
            <NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>";
        store.send(Method::PUT, "/model", &[], &[], "").await;
        store
            .send(Method::PUT, "/model", &[("lifecycle", "")], &[], rules)
            .await;
        let model = store
            .catalog
            .bucket_fresh(&BucketName::parse("model").unwrap())
            .await
            .unwrap()
            .unwrap();
        store
            .catalog
            .set_lifecycle(&store.bucket, model.lifecycle.as_deref())
            .await
            .unwrap();
        store.reload().await;
        pass_seconds(60).await;
        assert_eq!(store.ids().await, ["a", "b", "c"]);
        store.open().await;
        pass_seconds(60).await;
        assert_eq!(store.ids().await[..2], ["b", "c"]);
        assert_eq!(
            store.send(Method::GET, KEY, &[], &[], "").await.code(),
            "NoSuchKey"
        );
    });
}
