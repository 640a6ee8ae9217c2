//! Rewinds of a bucket to a point in time.

use super::bodies::PARTS;
use super::*;
use ringfort_admin_api::bucket_restore::{BucketRestorePage, BucketRestoreRequest};
use std::collections::BTreeMap;

impl Store {
    /// Rewinds one key per page.
    async fn rewind(&self, to_ms: u64) -> BucketRestorePage {
        let mut request = BucketRestoreRequest {
            to_ms,
            ..Default::default()
        };
        let mut all = BucketRestorePage::default();
        loop {
            let page = self
                .objects
                .rewind_page(&self.bucket, &request, Duration::ZERO, None)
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

    /// Runs steps on a key: `-ID` removes the version that was written with the body ID, `x` adds a delete marker, `-x` removes
    /// it, and any other word is written. Returns the time at the step `T`.
    async fn play(&self, key: &str, steps: &str) -> u64 {
        let (path, mut ids, mut marked_ms) = (format!("/bucket/{key}"), BTreeMap::new(), 0);
        for step in steps.split(' ') {
            pass_seconds(2).await;
            if step == "T" {
                marked_ms = self.now_ms();
            } else if let Some(removed) = step.strip_prefix('-') {
                let id: &String = &ids[removed];
                let query = [("versionId", id.as_str())];
                let answer = self.send(Method::DELETE, &path, &query, &[], "").await;
                assert_eq!(answer.status(), 204);
            } else {
                let answer = match step {
                    "x" => self.send(Method::DELETE, &path, &[], &[], "").await,
                    body => self.send(Method::PUT, &path, &[], &[], body).await,
                };
                assert!(answer.status().is_success());
                let id = answer.header("x-amz-version-id").unwrap_or("null");
                ids.insert(step, id.to_owned());
            }
        }
        marked_ms
    }

    /// What a rewind of one key does: `gone`, `unchanged`, `deleted` or the body that returns. The preview must agree.
    async fn outcome(&self, key: &str, to_ms: u64) -> String {
        let key = ObjectKey::parse(key).unwrap();
        let history = self.objects.history(&self.bucket, &key);
        let before = history.versions().await.unwrap();
        let mut request = BucketRestoreRequest {
            to_ms,
            prefix: key.to_string(),
            ..Default::default()
        };
        let mut pages = Vec::new();
        for is_preview in [true, false] {
            request.is_preview = is_preview;
            let page = self
                .objects
                .rewind_page(&self.bucket, &request, Duration::ZERO, None);
            let page = page.await.unwrap();
            pages.push((page.changes, page.failures));
        }
        assert_eq!(pages[0], pages[1]);
        match (pages[0].0.first(), pages[0].1.first()) {
            (Some(change), _) if change.version_id.is_none() => "deleted".to_owned(),
            (Some(_), _) => {
                let body = self.current(&format!("/bucket/{key}")).await.body;
                String::from_utf8_lossy(&body).into_owned()
            }
            (None, failure) => {
                assert_eq!(history.versions().await.unwrap(), before);
                assert!(failure.is_none_or(|it| it.is_version_gone), "{failure:?}");
                failure.map_or("unchanged", |_| "gone").to_owned()
            }
        }
    }

    async fn set_versioning(&mut self, versioning: Versioning) {
        let set = self.catalog.set_versioning(&self.bucket, versioning);
        set.await.unwrap();
        self.reload().await;
    }
}

#[test]
fn a_rewind_can_be_repeated_and_undone_and_outlives_its_source() {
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
        let undo_ms = store.rewind(DATE_MS).await.undo_ms.unwrap();
        assert_eq!(store.current("/bucket/note").await.status(), 404);
        assert_eq!(store.rewind(DATE_MS).await, BucketRestorePage::default());
        store.rewind(undo_ms).await;
        for path in [KEY, "/bucket/note"] {
            assert_eq!(store.current(path).await.body, "bad");
        }
        store.rewind(DATE_MS).await;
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
fn a_rewind_overwrites_no_write_that_it_has_not_seen() {
    on_store(async |mut store| {
        store
            .append_parts("good", described(&PARTS), streamed(&PARTS, 0))
            .await
            .unwrap();
        store.append_at("bad", DATE_MS + 1).await;
        store.open().await;
        let object = store.objects.object(&System, &store.bucket, &store.key);
        let mut rewind = Box::pin(store.rewind(DATE_MS));
        let chunks = store.stored().1;
        while store.stored().1 == chunks {
            tokio::time::timeout(Duration::from_millis(1), &mut rewind)
                .await
                .unwrap_err();
        }
        store.send(Method::PUT, KEY, &[], &[], "newer").await;
        assert_eq!(rewind.await.failures.len(), 1);
        assert_eq!(store.current(KEY).await.body, "newer");
        assert!(object.state().await.unwrap().rewrites().is_empty());
    });
}

#[test]
fn a_rewind_never_replaces_a_null_version() {
    on_store(async |mut store| {
        store.append(&["null"]).await;
        store.open().await;
        store.send(Method::PUT, KEY, &[], &[], "newer").await;
        store.set_versioning(Versioning::Suspended).await;
        let before = store.history().versions().await.unwrap();
        let request = BucketRestoreRequest {
            to_ms: DATE_MS,
            ..Default::default()
        };
        let page = store
            .objects
            .rewind_page(&store.bucket, &request, Duration::ZERO, None);
        let why = page.await.unwrap_err().describe();
        assert!(why.contains("while it is suspended"), "{why}");
        assert_eq!(store.history().versions().await.unwrap(), before);
    });
}

#[test]
fn a_rewind_skips_exactly_the_keys_whose_version_a_client_has_removed() {
    on_store(async |mut store| {
        store.open().await;
        let cases = [
            ("a T b -a", "gone"),
            ("a T b c -a", "gone"),
            ("a b T c -b", "gone"),
            ("a b T c d -b -c", "gone"),
            ("a b T -b", "gone"),
            ("a b T -b c", "gone"),
            ("a x T -x b", "gone"),
            ("a T x -a", "gone"),
            ("a T -a b", "gone"),
            ("a T b c -b", "a"),
            ("a T b c d -b", "a"),
            ("a b T c -a", "b"),
            ("a b -b T c", "a"),
            ("a x -x T b", "a"),
            ("a T b -b", "unchanged"),
            ("T a b -a", "deleted"),
            ("a -a T b", "deleted"),
            ("a x T b -a", "deleted"),
        ];
        for (number, (steps, expected)) in cases.into_iter().enumerate() {
            let key = format!("{number:02}");
            let to_ms = store.play(&key, steps).await;
            assert_eq!(store.outcome(&key, to_ms).await, expected, "{steps}");
        }
    });
}

#[test]
fn a_rewind_skips_keys_whose_null_version_was_overwritten() {
    on_store(async |mut store| {
        store.open().await;
        let kept_ms = store.play("over", "a T").await;
        store.set_versioning(Versioning::Suspended).await;
        let over_ms = store.play("over", "b T c").await;
        let below_ms = store.play("below", "a T").await;
        store.set_versioning(Versioning::Enabled).await;
        store.play("below", "b").await;
        store.set_versioning(Versioning::Suspended).await;
        store.play("below", "c").await;
        store.set_versioning(Versioning::Enabled).await;
        assert_eq!(store.outcome("below", below_ms).await, "gone");
        assert_eq!(store.outcome("over", over_ms).await, "gone");
        assert_eq!(store.outcome("over", kept_ms).await, "a");
    });
}

#[test]
fn a_rewind_tells_an_expired_version_from_a_new_key() {
    on_store(async |mut store| {
        // Its source may have had an older version.
        store.append_at("imported", DATE_MS + 1).await;
        store.open().await;
        let rules = "<LifecycleConfiguration><Rule><Filter></Filter><Status>Enabled</Status><NoncurrentVersionExpiration>\
            <NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>";
        let query = [("lifecycle", "")];
        let set = store.send(Method::PUT, "/bucket", &query, &[], rules).await;
        assert_eq!(set.status(), 200);
        store.reload().await;
        let day = Duration::from_millis(DAY_MS);
        store.objects = store.objects.clone().with_lifecycle_day(day);
        let to_ms = store.play("expired", "a T b").await;
        store.play("new", "a b").await;
        pass_seconds(5 * DAY_MS / 1_000).await;
        assert_eq!(store.outcome("expired", to_ms).await, "gone");
        assert_eq!(store.outcome("new", to_ms).await, "deleted");
        assert_eq!(store.outcome("k", DATE_MS).await, "gone");
    });
}
