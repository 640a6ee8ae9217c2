//! Restores of snapshots: their room, their source, and what they find of hidden versions.

use super::*;
use ringfort_admin_api::bucket_restore::{BucketRestorePage, BucketRestoreRequest};
use ringfort_catalog::{Quota, SnapshotSchedule};
use ringfort_objects::history::{KeyRange, Moment};

impl Store {
    /// Rewinds about one key to the snapshot `good`.
    async fn page(&self, after: Option<String>, is_preview: bool) -> BucketRestorePage {
        self.page_within(after, is_preview, Some(u64::MAX)).await
    }

    async fn page_within(
        &self,
        after: Option<String>,
        is_preview: bool,
        free_bytes: Option<u64>,
    ) -> BucketRestorePage {
        let request = BucketRestoreRequest {
            snapshot: Some("good".to_owned()),
            is_preview,
            after,
            ..BucketRestoreRequest::default()
        };
        let (objects, bucket) = (self.gateway.objects(), self.bucket().await);
        objects
            .rewind_page(&bucket, &request, Duration::ZERO, free_bytes)
            .await
            .unwrap()
    }

    /// The last page, with the failures of all.
    async fn finish(&self, after: Option<String>, is_preview: bool) -> BucketRestorePage {
        let mut page = self.page(after, is_preview).await;
        while page.next.is_some() {
            let mut next = self.page(page.next, is_preview).await;
            next.failures.extend(page.failures);
            page = next;
        }
        page
    }

    async fn allow_objects(&self, objects: Option<u64>) {
        let (bucket, quota) = (
            self.bucket().await,
            Quota {
                objects,
                bytes: None,
            },
        );
        self.gateway
            .catalog()
            .set_bucket_quota(&bucket, quota)
            .await
            .unwrap();
        sleep(Duration::from_secs(2)).await;
    }

    /// Purges `k` and `old` after the scheduled snapshot `good`, and adds `a`.
    async fn suffer_a_purge(&self) -> Snapshot {
        let (id, bucket) = (self.put("k", "1").await, self.bucket().await);
        let snapshot = self
            .gateway
            .catalog()
            .create_snapshot(&bucket, "good", true, None)
            .await;
        self.erase("k", &id).await;
        self.erase("old", "null").await;
        self.put("a", "new").await;
        snapshot.unwrap()
    }

    async fn bodies(&self) -> [String; 3] {
        [
            self.current("a").await,
            self.current("k").await,
            self.current("old").await,
        ]
    }
}

#[test]
fn a_restore_checks_its_room_first_and_deletes_last() {
    on_store(async |store| {
        store.suffer_a_purge().await;
        store.allow_objects(Some(4)).await;
        assert!(
            store
                .finish(None, true)
                .await
                .warning
                .unwrap()
                .contains("quota")
        );
        assert!(
            store.finish(None, false).await.failures[0]
                .reason
                .contains("quota")
        );
        assert_eq!(store.bodies().await, ["new", "", ""]);

        // The room runs out on the way.
        store.allow_objects(None).await;
        let first = store.page(None, false).await;
        store.allow_objects(Some(1)).await;
        assert_eq!(store.finish(first.next, false).await.failures.len(), 1);
        assert_eq!(store.bodies().await, ["new", "1", ""]);

        store.allow_objects(Some(5)).await;
        assert_eq!(store.finish(None, true).await.warning, None);
        assert_eq!(store.finish(None, false).await.failures, []);
        assert_eq!(store.bodies().await, ["", "1", "null"]);
    });
}

#[test]
fn a_restore_that_exceeds_the_free_space_changes_nothing() {
    on_store(async |store| {
        store.suffer_a_purge().await;
        let restore = async |is_preview, free_bytes| {
            let mut page = store.page_within(None, is_preview, free_bytes).await;
            while page.next.is_some() {
                page = store.page_within(page.next, is_preview, None).await;
            }
            page
        };
        assert!(
            restore(true, None)
                .await
                .warning
                .unwrap()
                .contains("unknown")
        );
        let warning = restore(true, Some(4)).await.warning.unwrap();
        assert!(warning.contains("exceed the free space"), "{warning}");
        assert_eq!(restore(false, Some(4)).await.failures[0].reason, warning);
        assert_eq!(store.bodies().await, ["new", "", ""]);
        restore(false, Some(5)).await;
        assert_eq!(store.bodies().await, ["", "1", "null"]);
    });
}

#[test]
fn a_restore_keeps_its_source_until_it_succeeds_or_has_been_idle_for_a_day() {
    for is_abandoned in [false, true] {
        on_store(async move |store| {
            store.suffer_a_purge().await;
            let (catalog, stale) = (store.gateway.catalog(), store.bucket().await);
            let first = store.page(None, false).await;
            for name in ["later", "latest"] {
                catalog
                    .create_snapshot(&stale, name, true, None)
                    .await
                    .unwrap();
            }
            let schedule = SnapshotSchedule {
                every_seconds: 10_000_000,
                keep: 1,
            };
            catalog
                .set_snapshot_schedule(&stale, Some(schedule))
                .await
                .unwrap();
            let prune = async || {
                catalog
                    .prune_snapshot(&stale, false)
                    .await
                    .unwrap()
                    .map(|it| it.name)
            };
            assert_eq!(
                [prune().await, prune().await],
                [Some("later".to_owned()), None]
            );
            match is_abandoned {
                true => store.cluster.set_clocks(25 * 3_600_000),
                false => assert_eq!(store.finish(first.next, false).await.failures, []),
            }
            assert_eq!(prune().await.as_deref(), Some("good"));
        });
    }
}

#[test]
fn a_comparison_finds_hidden_versions_and_names_what_a_date_cannot_tell() {
    on_store(async |store| {
        let expired = store.put("thinned", "1").await;
        sleep(Duration::from_secs(1)).await;
        let at_ms = store.gateway.coordinator().environment().now_ms();
        sleep(Duration::from_secs(1)).await;
        store.put("thinned", "").await;
        store.remove("thinned", &expired).await.unwrap();
        let snapshot = store.suffer_a_purge().await;
        let (objects, bucket) = (store.gateway.objects(), store.bucket().await);
        let all = KeyRange {
            prefix: "",
            after: None,
        };
        let since = async |from| {
            objects
                .diff_page(&bucket, from, Moment::Now, all)
                .await
                .unwrap()
        };
        let changes = since(Moment::Snapshot(snapshot.generation)).await.changes;
        let changes = changes.iter().map(|it| format!("{:?} {}", it.kind, it.key));
        assert_eq!(
            Vec::from_iter(changes),
            ["Added a", "Deleted k", "Deleted old"]
        );
        assert_eq!(since(Moment::Date(at_ms)).await.unknown, ["old", "thinned"]);
    });
}
