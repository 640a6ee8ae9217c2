//! Clones of snapshots, and rewinds to them. The source `bucket` has object lock.

#![allow(clippy::unwrap_used, reason = "test code")]

use crate::tiers::{CHUNKED, LONG_DAY_S, Store, body, on_store, pass_seconds, until};
use ringfort_admin_api::bucket_restore::{BucketRestoreRequest, PostBucketRewind};
use ringfort_admin_api::client::AdminError;
use ringfort_admin_api::clone::{
    CancelClone, CloneInfo, CloneState, GetClone, GetClones, PostClone, PostCloneCancel, StartClone,
};
use ringfort_admin_api::message::GetStatus;
use ringfort_admin_api::quota::{PutAccountQuota, QuotaInfo};
use ringfort_catalog::{Snapshot, SnapshotSchedule};
use ringfort_doctor::diagnose;
use ringfort_tests::whole::stores::tier_store::Behaviour;

const PUBLIC: &str = r#"{"Version": "2012-10-17", "Statement": {"Effect": "Allow", "Principal": "*",
    "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*"}}"#;

impl Store {
    async fn take_snapshot(&self) -> Snapshot {
        let (gateway, bucket) = (self.gateway(), self.bucket().await);
        let taken = gateway
            .catalog()
            .create_snapshot(&bucket, "then", true, None);
        taken.await.unwrap()
    }

    async fn start_clone(&self, name: &str) -> Result<CloneInfo, AdminError> {
        let body = StartClone {
            source: "bucket".to_owned(),
            snapshot: "then".to_owned(),
            bucket: name.to_owned(),
            prefix: String::new(),
        };
        self.cluster.admin(1).call(PostClone { body }).await
    }

    async fn clone_info(&self) -> CloneInfo {
        let name = "branch".to_owned();
        self.cluster.admin(1).call(GetClone { name }).await.unwrap()
    }

    async fn await_clone(&self) -> CloneInfo {
        until("the clone's end", async || {
            self.clone_info().await.state != CloneState::Running
        })
        .await;
        self.clone_info().await
    }

    async fn cancel_clone(&self, keeps_bucket: bool) -> Result<CloneInfo, AdminError> {
        let (name, body) = ("branch".to_owned(), CancelClone { keeps_bucket });
        let admin = self.cluster.admin(1);
        admin.call(PostCloneCancel { name, body }).await
    }

    async fn clone_findings(&self) -> Vec<String> {
        let status = self.cluster.admin(1).call(GetStatus {}).await.unwrap();
        let codes = diagnose(&status).into_iter().map(|it| it.code);
        codes.filter(|it| it.starts_with("clone-")).collect()
    }

    async fn status_of(&self, line: &str) -> u16 {
        self.ask(line, &[]).await.status().as_u16()
    }

    /// Starts a clone that copies `a`, and then waits for the tier that has `b`.
    async fn start_waiting_clone(&self) -> Snapshot {
        self.put("a", CHUNKED, &[]).await;
        self.put_in_tier("b", CHUNKED + 1).await;
        let snapshot = self.take_snapshot().await;
        self.remote.behave(Behaviour::RefusesConnections);
        self.start_clone("branch").await.unwrap();
        until("an error", async || self.clone_info().await.error.is_some()).await;
        assert_eq!(self.clone_findings().await, ["clone-waiting"]);
        snapshot
    }
}

#[test]
fn a_clone_has_the_snapshots_objects_and_none_of_its_rights_or_locks() {
    on_store(LONG_DAY_S, async |store| {
        let labels = [
            ("x-amz-object-lock-legal-hold", "ON"),
            ("x-amz-tagging", "a=b"),
            ("x-amz-server-side-encryption", "aws:kms"),
        ];
        let sizes = [("empty", 0), ("small", 100), ("large", 100_000)];
        for (key, len) in sizes {
            store.put(key, len, &labels).await;
        }
        store.put("gone", 1, &[]).await;
        store.send("DELETE /bucket/gone", &[], "").await;
        store.send("PUT /bucket?policy", &[], PUBLIC).await;
        store.take_snapshot().await;
        store.put("large", 7, &[]).await;
        store.put("later", 7, &[]).await;
        store.send("DELETE /bucket/small", &[], "").await;

        store.start_clone("bucket").await.unwrap_err();
        store.start_clone("branch").await.unwrap();
        let clone = store.await_clone().await;
        assert_eq!((clone.state, clone.objects), (CloneState::Done, 3));
        assert_eq!((clone.bytes, clone.bytes_total), (100_100, Some(100_100)));
        for (key, len) in sizes {
            let read = store.send(&format!("GET /branch/{key}"), &[], "").await;
            assert!(read.body == body(len), "{key}");
            let shown = [labels[0].0, "x-amz-tagging-count", labels[2].0].map(|it| read.header(it));
            assert_eq!(shown, [None, Some("1"), Some("aws:kms")]);
        }
        for absent in ["/gone", "/later", "?policy"] {
            assert_eq!(store.status_of(&format!("GET /branch{absent}")).await, 404);
        }
        store.send("PUT /branch/small", &[], "mine").await;
        assert_eq!(store.start_clone("branch").await.unwrap(), clone);
        store.cancel_clone(false).await.unwrap_err();
        assert_eq!(store.send("GET /branch/small", &[], "").await.body, "mine");
    });
}

#[test]
fn a_clone_is_closed_until_it_is_complete_and_outlasts_restarts() {
    on_store(LONG_DAY_S, async |store| {
        store.start_waiting_clone().await;
        assert_eq!(store.status_of("PUT /branch/b").await, 409);
        assert_eq!(store.status_of("DELETE /branch/a").await, 409);
        store.restart_gateways().await;
        assert_eq!(store.clone_info().await.objects, 1);
        store.remote.behave(Behaviour::Works);
        let clone = store.await_clone().await;
        assert_eq!((clone.state, clone.objects), (CloneState::Done, 2));
        assert!(store.send("GET /branch/b", &[], "").await.body == body(CHUNKED + 1));
        let versions = store.send("GET /branch?versions", &[], "").await.body;
        let versions = String::from_utf8_lossy(&versions);
        assert_eq!(versions.matches("<Version>").count(), 2);
        pass_seconds(1).await;
        let listed = store.cluster.admin(1).call(GetClones {}).await;
        assert_eq!(listed.unwrap().clones, []);
    });
}

#[test]
fn a_clone_keeps_its_source_and_has_readable_objects() {
    on_store(LONG_DAY_S, async |store| {
        store.start_waiting_clone().await;
        let (gateway, bucket) = (store.gateway(), store.bucket().await);
        let (catalog, schedule) = (
            gateway.catalog(),
            SnapshotSchedule {
                every_seconds: 86_400,
                keep: 1,
            },
        );
        catalog
            .create_snapshot(&bucket, "later", true, None)
            .await
            .unwrap();
        catalog
            .set_snapshot_schedule(&bucket, Some(schedule))
            .await
            .unwrap();
        assert_eq!(catalog.prune_snapshot(&bucket, false).await, Ok(None));
        store.remote.behave(Behaviour::Works);
        assert_eq!(store.await_clone().await.state, CloneState::Done);
        let copy = store.send("HEAD /branch/b", &[], "").await;
        assert_eq!(copy.header("x-amz-storage-class"), None);
        until("the pin's end", async || {
            catalog
                .prune_snapshot(&bucket, false)
                .await
                .unwrap()
                .is_some()
        })
        .await;
    });
}

#[test]
fn a_clone_whose_snapshot_is_deleted_stops_and_can_be_kept() {
    on_store(LONG_DAY_S, async |store| {
        let snapshot = store.start_waiting_clone().await;
        let (gateway, bucket) = (store.gateway(), store.bucket().await);
        let deleted = gateway
            .catalog()
            .delete_snapshot(&bucket, snapshot.generation);
        deleted.await.unwrap();
        // Another snapshot of the same name is not the one that it began with.
        store.take_snapshot().await;
        assert_eq!(store.await_clone().await.state, CloneState::Incomplete);
        assert_eq!(store.clone_findings().await, ["clone-incomplete"]);
        store.start_clone("branch").await.unwrap_err();
        store.cancel_clone(true).await.unwrap();
        assert_eq!(store.clone_info().await.state, CloneState::Cancelled);
        assert!(store.clone_findings().await.is_empty());
        assert!(store.send("GET /branch/a", &[], "").await.body == body(CHUNKED));
        store.send("PUT /branch/b", &[], "mine").await;
    });
}

#[test]
fn a_clone_names_what_it_cannot_copy_and_stops_at_a_quota() {
    on_store(LONG_DAY_S, async |store| {
        store.put_in_tier("lost", CHUNKED).await;
        store.put("other", 100, &[]).await;
        store.take_snapshot().await;
        let admin = store.cluster.admin(1);
        let set_quota = async |objects| {
            let body = QuotaInfo {
                objects,
                bytes: None,
            };
            let name = "root".to_owned();
            admin.call(PutAccountQuota { name, body }).await.unwrap();
            pass_seconds(12).await;
        };
        set_quota(Some(2)).await;
        store.start_clone("branch").await.unwrap();
        let clone = store.await_clone().await;
        assert_eq!((clone.state, clone.objects), (CloneState::Incomplete, 0));

        set_quota(None).await;
        let bodies = std::mem::take(&mut *store.remote.objects.lock());
        store.start_clone("branch").await.unwrap();
        let clone = store.await_clone().await;
        assert_eq!((clone.state, clone.objects), (CloneState::Incomplete, 1));
        assert_eq!((clone.failed, clone.failures[0].key.as_str()), (1, "lost"));
        assert_eq!(store.status_of("PUT /branch/k").await, 409);

        *store.remote.objects.lock() = bodies;
        store.start_clone("branch").await.unwrap();
        let clone = store.await_clone().await;
        assert_eq!((clone.state, clone.objects), (CloneState::Done, 2));
    });
}

#[test]
fn a_cancelled_clone_goes_with_its_bucket_and_its_chunks() {
    on_store(LONG_DAY_S, async |store| {
        store.start_waiting_clone().await;
        pass_seconds(8).await;
        let both = store.chunks();
        store.cancel_clone(false).await.unwrap();
        assert_eq!(store.status_of("GET /branch").await, 404);
        until("half the chunks", async || store.chunks() == both / 2).await;
        assert!(store.send("GET /bucket/a", &[], "").await.body == body(CHUNKED));
    });
}

#[test]
fn a_prefix_returns_to_a_snapshot() {
    on_store(LONG_DAY_S, async |store| {
        for key in ["in/changed", "in/deleted", "in/same", "outside"] {
            store.put(key, CHUNKED, &[]).await;
        }
        store.take_snapshot().await;
        for key in ["in/changed", "in/new", "outside"] {
            store.put(key, 1, &[]).await;
        }
        store.send("DELETE /bucket/in/deleted", &[], "").await;
        let admin = store.cluster.admin(1);
        let rewind = async |snapshot: &str, is_preview| {
            let body = BucketRestoreRequest {
                bucket: "bucket".to_owned(),
                snapshot: Some(snapshot.to_owned()),
                prefix: "in/".to_owned(),
                is_preview,
                ..BucketRestoreRequest::default()
            };
            admin.call(PostBucketRewind { body }).await
        };
        rewind("other", false).await.unwrap_err();
        let preview = rewind("then", true).await.unwrap();
        assert_eq!((preview.changes.len(), preview.unchanged), (3, 1));
        assert_eq!(store.status_of("GET /bucket/in/new").await, 200);
        assert_eq!(
            rewind("then", false).await.unwrap().changes,
            preview.changes
        );
        assert_eq!(rewind("then", false).await.unwrap().unchanged, 4);
        assert_eq!(store.status_of("GET /bucket/in/new").await, 404);
        for (key, len) in [
            ("in/changed", CHUNKED),
            ("in/deleted", CHUNKED),
            ("outside", 1),
        ] {
            let read = store.send(&format!("GET /bucket/{key}"), &[], "").await;
            assert!(read.body == body(len), "{key}");
        }
    });
}
