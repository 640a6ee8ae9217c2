//! Restores to a point in time.

use super::bodies::PARTS;
use super::*;
use ringfort_admin::bucket_restore::{BucketRestorePage, BucketRestoreRequest};

impl Store {
    /// Restores one key per page.
    async fn restore(&self, to_ms: u64) -> BucketRestorePage {
        let mut request = BucketRestoreRequest {
            to_ms,
            ..Default::default()
        };
        let mut all = BucketRestorePage::default();
        loop {
            let page = self
                .objects
                .restore_page(&self.bucket, &request, Duration::ZERO)
                .await
                .unwrap();
            all.changes.extend(page.changes);
            all.failures.extend(page.failures);
            all.undo_ms = all.undo_ms.or(page.undo_ms);
            request.after = page.next;
            if request.after.is_none() {
                return all;
            }
        }
    }

    async fn current(&self, path: &str) -> Answer {
        self.send(Method::GET, path, &[], &[], "").await
    }
}

#[test]
fn a_restore_can_be_repeated_and_undone_and_outlives_its_source() {
    on_store(async |mut store| {
        store
            .append_parts("good", described(&PARTS), streamed(&PARTS, 0))
            .await
            .unwrap();
        store.open().await;
        for path in [KEY, "/bucket/note"] {
            store.send(Method::PUT, path, &[], &[], "bad").await;
        }
        pass_seconds(1).await;
        let undo_ms = store.restore(DATE_MS).await.undo_ms.unwrap();
        assert_eq!(store.current("/bucket/note").await.status(), 404);
        assert_eq!(store.restore(DATE_MS).await, BucketRestorePage::default());
        store.restore(undo_ms).await;
        for path in [KEY, "/bucket/note"] {
            assert_eq!(store.current(path).await.body, "bad");
        }
        store.restore(DATE_MS).await;
        store.on_version(Method::DELETE, "good").await;
        pass_seconds(100).await;
        assert_eq!(store.current(KEY).await.body, PARTS.concat());
        let part = store
            .send(Method::GET, KEY, &[("partNumber", "2")], &[], "")
            .await;
        assert_eq!(part.body, PARTS[1]);
    });
}

#[test]
fn a_restore_overwrites_no_write_that_it_has_not_seen() {
    on_store(async |mut store| {
        store
            .append_parts("good", described(&PARTS), streamed(&PARTS, 0))
            .await
            .unwrap();
        store.append_at("bad", DATE_MS + 1).await;
        store.open().await;
        let object = store.objects.object(&System, &store.bucket, &store.key);
        let mut restore = Box::pin(store.restore(DATE_MS));
        let chunks = store.stored().1;
        while store.stored().1 == chunks {
            tokio::time::timeout(Duration::from_millis(1), &mut restore)
                .await
                .unwrap_err();
        }
        store.send(Method::PUT, KEY, &[], &[], "newer").await;
        assert_eq!(restore.await.failures.len(), 1);
        assert_eq!(store.current(KEY).await.body, "newer");
        assert!(object.state().await.unwrap().rewrites().is_empty());
    });
}

#[test]
fn a_restore_never_replaces_a_null_version() {
    on_store(async |mut store| {
        store.append(&["null"]).await;
        store.open().await;
        store
            .catalog
            .set_versioning(&store.bucket, Versioning::Suspended)
            .await
            .unwrap();
        store.reload().await;
        let request = BucketRestoreRequest::default();
        store
            .objects
            .restore_page(&store.bucket, &request, Duration::ZERO)
            .await
            .unwrap_err();
    });
}
