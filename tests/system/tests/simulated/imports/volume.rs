//! The import of a volume that a real MinIO has written.

use super::{FINISH, Stores, on_stores, pass_seconds, request};
use ringfort_admin_api::import::{ImportConsent, ImportSeverity, ImportState};
use ringfort_import::{ImportError, Imports, VOLUME_IMPORT};
use ringfort_tests::whole::stores::volume::RecordedVolume;
use std::time::Duration;

fn on_volume(test: impl AsyncFnOnce(Stores, RecordedVolume) + Send + 'static) {
    on_stores(false, async |stores| {
        RecordedVolume::create_key(&stores.cluster).await.unwrap();
        test(stores, RecordedVolume::small()).await;
    });
}

fn forbid(volume: &RecordedVolume, prefix: Option<&'static str>) {
    for drive in &volume.drives {
        *drive.forbidden.lock() = prefix;
    }
}

impl Stores {
    /// The takeover succeeds, and everything that is expected has arrived.
    async fn complete(&self, volume: &RecordedVolume) {
        let outcome = volume.take_over(&self.cluster).await;
        assert_eq!(outcome, Ok(None), "{}", self.losses().await);
        volume.compare(&self.cluster).await.unwrap();
    }

    /// The takeover stops before locks and identities. Returns the consent that it asks for.
    async fn refuse(&self, volume: &RecordedVolume) -> String {
        let missing = volume.take_over(&self.cluster).await.unwrap();
        assert!(volume.import(&self.cluster).unwrap().open().await.is_err());
        assert!(!self.ask("PUT /names/probe", "").await.status().is_success());
        assert_eq!(self.ask("GET /locked?object-lock", "").await.status(), 404);
        missing.unwrap()
    }

    /// The skipped and failed items.
    async fn losses(&self) -> String {
        let (mut items, mut next) = (Vec::new(), Some(0));
        while let Some(page) = next {
            let report = Imports(&self.catalog())
                .report(VOLUME_IMPORT, page)
                .await
                .unwrap();
            items.extend(report.items);
            next = report.next_page;
        }
        items.retain(|it| it.severity != ImportSeverity::Note);
        format!("{items:?}")
    }

    /// Leaves a takeover running in this state, at this bucket.
    async fn reach(&self, volume: &RecordedVolume, state: ImportState, bucket: Option<&str>) {
        tokio::select! {
            outcome = volume.take_over(&self.cluster) => panic!("it has ended early: {outcome:?}"),
            () = self.await_state(state, bucket) => {}
        }
    }

    async fn await_state(&self, state: ImportState, bucket: Option<&str>) {
        loop {
            let info = Imports(&self.catalog()).info(VOLUME_IMPORT).await;
            let buckets = self.catalog().list_buckets().await.unwrap();
            let has_bucket =
                bucket.is_none_or(|name| buckets.iter().any(|it| it.name.as_str() == name));
            if has_bucket && info.is_ok_and(|it| it.state == state) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    async fn check_attributes(&self) {
        for (path, name, value) in [
            ("bodies/small", "x-amz-meta-colour", "red"),
            ("bodies/small", "x-amz-tagging-count", "1"),
            ("locked/key", "x-amz-object-lock-mode", "GOVERNANCE"),
            ("sealed/small", "x-amz-server-side-encryption", "AES256"),
            ("sealed/kms", "x-amz-server-side-encryption", "aws:kms"),
            ("sealed/part?partNumber=1", "x-amz-mp-parts-count", "1"),
        ] {
            let answer = self.ask(&format!("GET /{path}"), "").await;
            assert_eq!(answer.header(name), Some(value), "{path}");
        }
        let key = self.catalog().access_key("alice").await.unwrap();
        assert_eq!(key.unwrap().secret, "alice-secret");
    }
}

#[test]
fn everything_arrives_although_the_process_dies_in_each_phase() {
    on_volume(async |stores, volume| {
        for (state, bucket) in [
            (ImportState::Copying, Some("history")),
            (ImportState::Copying, Some("sealed")),
            (ImportState::Comparing, None),
            (ImportState::Opening, None),
        ] {
            stores.reach(&volume, state, bucket).await;
            stores.restart_gateways().await;
        }
        let import = volume.import(&stores.cluster).unwrap();
        assert_eq!(import.copy().await.unwrap().info.copied.versions, 0);
        tokio::select! {
            outcome = import.open() => panic!("it has ended early: {outcome:?}"),
            () = stores.await_state(ImportState::Opening, None) => {}
        }
        stores.restart_gateways().await;
        stores.complete(&volume).await;
        stores.check_attributes().await;
    });
}

#[test]
fn a_resumed_pass_asks_about_what_an_earlier_process_has_found() {
    on_volume(async |stores, mut volume| {
        forbid(&volume, Some("names/d/"));
        volume.expect_missing("names/d/");
        let outcome = volume.import(&stores.cluster).unwrap().inspect().await;
        volume.attempt_ms = Some(1);
        for (state, bucket) in [
            (ImportState::Copying, Some("sealed")),
            (ImportState::Comparing, None),
        ] {
            stores.reach(&volume, state, bucket).await;
            stores.restart_gateways().await;
        }
        volume.consent = stores.refuse(&volume).await;
        assert_eq!(
            outcome.unwrap().missing_consent,
            Some(volume.consent.clone())
        );
        let info = Imports(&stores.catalog()).info(VOLUME_IMPORT).await;
        assert_eq!(info.unwrap().pass, 1);
        stores.complete(&volume).await;
    });
}

#[test]
fn a_full_disk_is_an_error_that_no_consent_covers() {
    on_volume(async |stores, _| {
        let leave_free = |bytes: u64| {
            for machine in stores.cluster.machines.iter() {
                let platter = machine.lock().disk.platter.clone();
                platter.set_capacity(Some(platter.used_bytes() + bytes));
            }
        };
        let volume = RecordedVolume::whole();
        leave_free(900_000);
        volume.take_over(&stores.cluster).await.unwrap_err();
        assert!(
            volume
                .import(&stores.cluster)
                .unwrap()
                .open()
                .await
                .is_err()
        );
        leave_free(1 << 30);
        pass_seconds(30).await;
        stores.complete(&volume).await;
        let part = stores.ask("GET /bodies/parts.txt?partNumber=2", "").await;
        assert_eq!(part.body.len(), 100);
    });
}

#[test]
fn a_finished_takeover_never_runs_again() {
    on_volume(async |stores, mut volume| {
        volume.delete("bodies/relabelled");
        stores.complete(&volume).await;
        for key in ["empty", "small", "small.txt", ""] {
            stores.send(&format!("DELETE /bodies/{key}"), "").await;
        }
        volume.expect_missing("bodies/");
        let (catalog, client) = (stores.catalog(), stores.source_client());
        let (request, consent) = (request(), ImportConsent::default());
        let replaced = Imports(&catalog).start(VOLUME_IMPORT, &request, &consent, &client, None);
        assert!(matches!(replaced.await, Err(ImportError::Conflict(_))));
        stores.complete(&volume).await;
        assert_eq!(stores.ask("GET /bodies/small", "").await.status(), 404);
    });
}

#[test]
fn no_other_process_continues_it() {
    on_volume(async |stores, volume| {
        stores
            .reach(&volume, ImportState::Copying, Some("history"))
            .await;
        stores.restart_gateways().await;
        let catalog = stores.catalog();
        let consent = ImportConsent::default();
        assert!(
            Imports(&catalog)
                .change(VOLUME_IMPORT, FINISH, &consent)
                .await
                .is_err()
        );
        pass_seconds(30).await;
        let info = Imports(&catalog).info(VOLUME_IMPORT).await.unwrap();
        assert_eq!((info.state, info.error), (ImportState::Copying, None));
    });
}

#[test]
fn each_thing_that_cannot_be_read_needs_its_own_consent() {
    on_volume(async |stores, mut volume| {
        for folder in [
            "names/d/",
            ".minio.sys/config/iam/users/",
            ".minio.sys/config/config.json/",
            ".minio.sys/buckets/history/",
        ] {
            forbid(&volume, Some(folder));
            volume.consent = stores.refuse(&volume).await;
            let losses = stores.losses().await;
            assert!(losses.contains(folder.trim_end_matches('/')), "{losses}");
        }
        assert_eq!(stores.ask("GET /history", "").await.status(), 404);
        forbid(&volume, None);
        stores.complete(&volume).await;
    });
}

#[test]
fn the_dry_run_gives_the_code_that_the_copy_needs() {
    on_volume(async |stores, mut volume| {
        forbid(&volume, Some("names/d/"));
        volume.expect_missing("names/d/");
        let outcome = volume.import(&stores.cluster).unwrap().inspect().await;
        assert_eq!(stores.ask("GET /names", "").await.status(), 404);
        volume.consent = outcome.unwrap().missing_consent.unwrap();
        stores.complete(&volume).await;
    });
}

#[test]
fn a_rotten_body_is_named_and_never_stored() {
    on_volume(async |stores, mut volume| {
        for drive in &volume.drives[1..] {
            for (path, bytes) in drive.files.lock().iter_mut() {
                if path.ends_with("part.3") {
                    bytes[40] ^= 1;
                }
            }
        }
        volume.consent = stores.refuse(&volume).await;
        assert!(stores.losses().await.contains(r#"key: Some("part")"#));
        volume.expect_missing("sealed/part/");
        stores.complete(&volume).await;
    });
}

#[test]
fn a_missing_or_wrong_kms_key_copies_nothing() {
    on_volume(async |stores, mut volume| {
        for key in [
            None,
            Some("test:BAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="),
        ] {
            volume.kms_key = key;
            let why = volume.take_over(&stores.cluster).await.unwrap_err();
            assert!(why.contains("MINIO_KMS_SECRET_KEY"), "{why}");
            assert_eq!(stores.ask("GET /names", "").await.status(), 404);
        }
    });
}

#[test]
fn a_running_minio_is_noticed_and_the_next_attempt_follows_it() {
    on_volume(async |stores, mut volume| {
        let import = volume.import(&stores.cluster).unwrap();
        let (outcome, ()) = tokio::join!(import.copy(), async {
            stores
                .await_state(ImportState::Copying, Some("names"))
                .await;
            volume.delete("bodies/small/");
            volume.delete("bodies/empty/");
        });
        assert!(outcome.unwrap_err().to_string().contains("stop MinIO"));
        assert!(import.open().await.is_err());
        volume.delete("history/");
        stores.complete(&volume).await;
        assert_eq!(stores.ask("GET /history", "").await.status(), 404);
    });
}

#[test]
fn a_copy_stays_when_its_original_becomes_unreadable() {
    on_volume(async |stores, mut volume| {
        stores.reach(&volume, ImportState::Comparing, None).await;
        stores.restart_gateways().await;
        forbid(&volume, Some("names/d/"));
        volume.consent = stores.refuse(&volume).await;
        stores.complete(&volume).await;
    });
}
