//! Whole buckets, rewritten by the gateways' job.

use super::*;
use crate::leases::{LongStep, skew_clocks};
use ringfort_admin_api::key_usage::{KeyUsagePage, KeyUsageRequest};
use ringfort_kms::KeyName;
use ringfort_rewrite::{RewriteAction, RewriteJob, RewriteProgress, Rewrites, key_usage_page};

impl Store {
    pub(super) async fn start(&self, action: RewriteAction) {
        Rewrites(&self.catalog)
            .start(&self.bucket, action)
            .await
            .unwrap()
            .unwrap();
    }

    pub(super) async fn await_end(&self) -> RewriteProgress {
        for _ in 0..300 {
            pass_seconds(1).await;
            let job = Rewrites(&self.catalog).list().await.unwrap().remove(0);
            if job.is_done {
                return job.progress;
            }
        }
        panic!(
            "the rewrite does not end: {:?}",
            Rewrites(&self.catalog).list().await
        );
    }

    /// Starts a rewrite, and ends each of its uploads as a competing job would. Returns the job once it has ended or paused.
    async fn contend(&self) -> RewriteJob {
        let network = &self.cluster.world.network;
        network.delay("StoreChunk", Duration::from_millis(500));
        self.start(RewriteAction::Encrypt).await;
        let (coordinator, row) = (self.objects.coordinator(), self.object().row());
        for _ in 0..1_000 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            let ended = coordinator.expire_rewrites(self.bucket.reference, &row, 0);
            ended.await.unwrap();
            let job = Rewrites(&self.catalog).list().await.unwrap().remove(0);
            if job.is_done || job.progress.last_error.is_some() {
                return job;
            }
        }
        panic!("the rewrite neither ends nor pauses");
    }

    /// The generations in use, each with its versions and uploads.
    async fn usage(&self) -> Vec<(Option<u32>, u64, u64)> {
        let (mut request, mut all) = (KeyUsageRequest::default(), KeyUsagePage::default());
        loop {
            let page = key_usage_page(&self.catalog, &request).await.unwrap();
            page.usage.into_iter().for_each(|usage| all.add(usage));
            request.cursor = page.next;
            if request.cursor.is_none() {
                return all
                    .usage
                    .iter()
                    .map(|it| (it.generation, it.versions, it.uploads))
                    .collect();
            }
        }
    }

    async fn listing(&self) -> Bytes {
        self.send(Method::GET, "/bucket", &[("versions", "")], "")
            .await
            .body
    }
}

#[test]
fn locked_versions_of_all_sizes_are_encrypted_and_then_rewrapped() {
    on_store(async |store| {
        let mut versions = Vec::new();
        // The largest has a chunk list that is itself stored in chunks.
        for len in [0, INLINE, CHUNKED, 1_400_000, 1_000] {
            let id = store.put(len).await;
            store.label(&id, "legal-hold", HOLD).await;
            versions.push((id, len));
        }
        store.send(Method::POST, KEY, &[("uploads", "")], "").await;
        let listing = store.listing().await;
        assert_eq!(store.usage().await, [(None, 5, 1)]);
        for (action, generation) in [(RewriteAction::Encrypt, 1), (RewriteAction::Rewrap, 2)] {
            for rewritten in [5, 0] {
                store.start(action).await;
                let progress = store.await_end().await;
                assert_eq!(
                    (progress.scanned, progress.rewritten, progress.last_error),
                    (5, rewritten, None)
                );
            }
            assert_eq!(
                store.usage().await,
                [(None, 0, 1), (Some(generation), 5, 0)]
            );
            store
                .catalog
                .kms()
                .rotate(&KeyName::master(), None, false)
                .await
                .unwrap();
        }
        assert_eq!(
            (store.listing().await, store.unencrypted_rows()),
            (listing, 0)
        );
        for (id, len) in versions {
            let read = store.get(&id).await;
            assert!(read.body == body(len), "{len} bytes");
            assert_eq!(read.header("x-amz-server-side-encryption"), Some("AES256"));
            assert_eq!(read.header("x-amz-object-lock-legal-hold"), Some("ON"));
        }
    });
}

#[test]
fn a_rewrite_pauses_in_an_outage_and_resumes_at_its_cursor_on_another_gateway() {
    on_store(async |store| {
        for _ in 0..20 {
            store.put(INLINE).await;
        }
        store.cluster.machines[2].lock().crash(false);
        store.start(RewriteAction::Reencrypt).await;
        pass_seconds(20).await;
        let paused = Rewrites(&store.catalog)
            .list()
            .await
            .unwrap()
            .remove(0)
            .progress;
        assert_eq!((paused.scanned, paused.retained), (16, 16));
        assert!(paused.last_error.unwrap().contains("replicas"));
        assert_eq!(
            Rewrites(&store.catalog)
                .start(&store.bucket, RewriteAction::Rewrap)
                .await,
            Ok(None)
        );
        for gateway in &store.cluster.gateways.0 {
            let mut gateway = gateway.lock();
            gateway.crash();
            gateway.start();
        }
        store.cluster.machines[2].lock().start().unwrap();
        let store = Store::open(store.cluster).await;
        let progress = store.await_end().await;
        assert_eq!(
            (progress.scanned, progress.rewritten, progress.last_error),
            (20, 20, None)
        );
        pass_seconds(30).await;
        assert_eq!(store.unencrypted_rows(), 0);
    });
}

#[test]
fn an_unreadable_version_is_reported_and_keeps_no_other_waiting() {
    on_store(async |store| {
        let (_, damaged) = (store.put(CHUNKED).await, store.put(CHUNKED).await);
        store.lose_chunk(&store.head(&damaged).await).await;
        store.start(RewriteAction::Encrypt).await;
        let progress = store.await_end().await;
        assert_eq!((progress.rewritten, progress.failed), (1, 1));
        assert!(progress.last_error.unwrap().contains("no intact copy"));
    });
}

#[test]
fn a_rewrite_waits_for_a_busy_key() {
    on_store(async |store| {
        store.put(CHUNKED).await;
        let job = store.contend().await;
        assert_eq!((job.is_done, job.progress.failed), (false, 0), "{job:?}");
        let progress = store.await_end().await;
        assert_eq!((progress.rewritten, progress.last_error), (1, None));
    });
}

#[test]
fn a_key_that_is_always_overwritten_holds_up_no_rewrite() {
    on_store(async |mut store| {
        store.send(Method::PUT, "/plain", &[], "").await;
        store.bucket = store.catalog.require_bucket("plain").await.unwrap();
        let put = || store.send(Method::PUT, "/plain/k", &[], body(CHUNKED));
        put().await;
        let overwrite = async {
            loop {
                put().await;
            }
        };
        let job: RewriteJob = tokio::select! {
            biased;
            job = store.contend() => job,
            never = overwrite => never,
        };
        assert_eq!((job.is_done, job.progress.failed), (true, 0), "{job:?}");
    });
}

#[test]
fn a_rewrite_waits_for_its_key_and_never_weakens_sse_kms() {
    on_store(async |store| {
        let set_default = async |default: &str| {
            let rule = format!(
                "<ApplyServerSideEncryptionByDefault>{default}</ApplyServerSideEncryptionByDefault>"
            );
            let document = format!(
                "<ServerSideEncryptionConfiguration><Rule>{rule}</Rule></ServerSideEncryptionConfiguration>"
            );
            store
                .send(Method::PUT, "/bucket", &[("encryption", "")], document)
                .await;
        };
        let id = store.put(CHUNKED).await;
        set_default("<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>late</KMSMasterKeyID>")
            .await;
        store.start(RewriteAction::Encrypt).await;
        pass_seconds(20).await;
        store
            .catalog
            .kms()
            .create(&KeyName::parse("late").unwrap(), None)
            .await
            .unwrap();
        assert_eq!(store.await_end().await.rewritten, 1);
        set_default("<SSEAlgorithm>AES256</SSEAlgorithm>").await;
        store.start(RewriteAction::Reencrypt).await;
        assert_eq!(store.await_end().await.rewritten, 1);
        assert_eq!(
            store.get(&id).await.header("x-amz-server-side-encryption"),
            Some("aws:kms")
        );
    });
}

#[test]
fn a_long_step_ends_despite_clocks_and_a_kill() {
    on_store(async |store| {
        let id = store.put(400_000).await;
        let network = &store.cluster.world.network;
        network.delay("StoreChunk", Duration::from_millis(1_500));
        skew_clocks(&store.cluster);
        store.start(RewriteAction::Encrypt).await;
        let step = LongStep {
            cluster: &store.cluster,
            job: "rewrite",
            item: "bucket",
            lease: Duration::from_secs(20),
        };

        step.check(async || {
            let store = Store::open(Arc::clone(&store.cluster)).await;
            Rewrites(&store.catalog)
                .list()
                .await
                .is_ok_and(|it| it[0].is_done)
        })
        .await;
        let store = Store::open(store.cluster).await;
        assert!(store.head(&id).await.body.envelope().is_some());
        assert!(store.get(&id).await.body == body(400_000));
    });
}

/// `kms retire` goes by the same usage.
#[test]
fn a_version_that_only_a_snapshot_shows_is_rewritten_and_uses_its_key() {
    on_store(async |store| {
        let id = store.put(CHUNKED).await;
        store
            .catalog
            .create_snapshot(&store.bucket, "one", false, None)
            .await
            .unwrap();
        let marker = store.send(Method::DELETE, KEY, &[], "").await;
        let marker = marker.header("x-amz-version-id").unwrap();
        let alias = "/bucket--one-s3alias";
        let listing = store.send(Method::GET, alias, &[], "").await.body;
        for (action, generation) in [
            (RewriteAction::Encrypt, 1),
            (RewriteAction::Rewrap, 2),
            (RewriteAction::Reencrypt, 3),
        ] {
            store.start(action).await;
            assert_eq!(store.await_end().await.rewritten, 1);
            assert_eq!(store.usage().await, [(Some(generation), 1, 0)]);
            let read = store
                .send(Method::GET, &format!("{alias}/k"), &[], "")
                .await;
            assert!(read.body == body(CHUNKED));
            let kms = store.catalog.kms();
            kms.rotate(&KeyName::master(), None, false).await.unwrap();
            // From here on it is hidden.
            for id in [marker, id.as_str()] {
                crate::stamps::erase(&store.objects, "k", id).await.unwrap();
            }
        }
        assert_eq!(store.send(Method::GET, alias, &[], "").await.body, listing);
    });
}
