//! Bodies move to a tier, and every reader finds them there.

use super::*;
use crate::verify::verify;
use futures_util::TryStreamExt as _;
use futures_util::future::join_all;
use ringfort_admin_api::verify::VerifyRequest;
use ringfort_objects::history::ReplicaBody;
use ringfort_rewrite::{RewriteAction, RoomBudget, rewrite_version};
use ringfort_tests::clients::document::Element;
use ringfort_tests::whole::stores::tier_store::{LATE_PUT, with_wrong_bit};

const SSE_C: [(&str, &str); 3] = [
    ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
    (
        "x-amz-server-side-encryption-customer-key",
        "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=",
    ),
    (
        "x-amz-server-side-encryption-customer-key-md5",
        "cLyPS3KoaSFGi/joRB3OUQ==",
    ),
];

impl Store {
    async fn check_range(&self, version: &Version, first: usize, last: usize) {
        let range = format!("bytes={first}-{last}");
        let read = self
            .send(&version.line("GET"), &[("range", &range)], "")
            .await;
        assert!(
            read.body == body(version.len).slice(first..=last),
            "{range}"
        );
    }

    async fn put_in_one_part(&self, key: &str, len: usize) -> Version {
        let begun = self
            .send(&format!("POST /bucket/{key}?uploads"), &[], "")
            .await;
        let upload = Element::parse(&begun.body)
            .unwrap()
            .text_of("UploadId")
            .to_owned();
        let uri = format!("/bucket/{key}?uploadId={upload}");
        let part = self
            .send(&format!("PUT {uri}&partNumber=1"), &[], body(len))
            .await;
        let parts = format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
            part.etag()
        );
        let done = self.send(&format!("POST {uri}"), &[], parts).await;
        Version {
            key: key.to_owned(),
            id: done.header("x-amz-version-id").unwrap().to_owned(),
            len,
        }
    }

    async fn unreadable(&self, is_quick: bool) -> usize {
        let request = VerifyRequest {
            is_quick,
            ..VerifyRequest::default()
        };
        let report = Box::pin(verify(&self.gateway(), request)).await.unwrap();
        report.unreadable.len()
    }
}

#[test]
fn every_kind_of_body_moves_as_ciphertext_and_reads_through() {
    on_store(SHORT_DAY_S, async |store| {
        let sse = [("x-amz-server-side-encryption", "AES256")];
        let versions = [
            store.put("private", 100, &[]).await,
            store.put("private", 101, &sse).await,
            store.put("private", CHUNKED, &sse).await,
            store.put("empty", 0, &[IN_TIER]).await,
            store.put_in_one_part("parts", LARGE).await,
        ];
        let secret = store.put("secret", CHUNKED, &SSE_C).await;
        let (large, before) = (&versions[4], store.head(&versions[4]).await);
        store
            .set_rules("bucket", &[("", &transition(0, TIER))])
            .await;
        for version in versions.iter().chain([&secret]) {
            store.await_tier(version, Some(TIER)).await;
        }
        until("free chunks", async || store.copies(&before) == 0).await;

        for version in &versions {
            store.check(version).await;
        }
        let read = store.send(&secret.line("GET"), &SSE_C, "").await;
        assert!(read.body == body(CHUNKED));
        assert_eq!(read.header(IN_TIER.0), Some(TIER));
        for (first, last) in [
            (0, 0),
            (3_999, 4_000),
            (255_000, 257_000),
            (256_000, LARGE - 1),
        ] {
            store.check_range(large, first, last).await;
        }
        let part = store.send("GET /bucket/parts?partNumber=1", &[], "").await;
        assert!(part.body == body(LARGE));
        assert_eq!(part.etag(), format!("\"{}\"", before.etag));
        let source = [("x-amz-copy-source", "/bucket/private")];
        store.send("PUT /bucket/copy", &source, "").await;
        assert!(store.send("GET /bucket/copy", &[], "").await.body == body(CHUNKED));
        assert_eq!(store.unreadable(false).await, 0);

        for (key, stored) in store.remote.objects.lock().iter() {
            let counts_up =
                |bytes: &[u8]| bytes.windows(2).all(|it| it[0].wrapping_add(1) == it[1]);
            assert!(!stored.windows(16).any(counts_up), "{key} is plaintext");
            assert!(!key.contains("private") && !key.contains("bucket"), "{key}");
        }
        store.send("DELETE /bucket?lifecycle", &[], "").await;
        store.tiers().set_draining(TIER, true).await.unwrap();
        store.await_empty_tier().await;
        store.tiers().remove_definition(TIER).await.unwrap();
        for version in &versions {
            store.check(version).await;
        }
        assert!(store.send(&secret.line("GET"), &SSE_C, "").await.body == body(CHUNKED));
        let part = store.send("HEAD /bucket/parts?partNumber=1", &[], "").await;
        assert_eq!(part.header("x-amz-mp-parts-count"), Some("1"));
    });
}

#[test]
fn ranges_begin_and_end_inside_the_frames_of_a_chunk() {
    let mut settings = Settings::calm();
    settings.limits.coordinator.chunk_bytes = 70_000;
    on_store_with(1, settings, LONG_DAY_S, async |store| {
        let version = store.put_in_tier("k", 200_000).await;
        let offsets = [0, 65_535, 65_536, 69_999, 70_000, 135_536, 199_999];
        for (at, first) in offsets.into_iter().enumerate() {
            for last in &offsets[at..] {
                store.check_range(&version, first, *last).await;
            }
        }
    });
}

#[test]
fn wrong_short_or_missing_objects_reach_no_client_and_are_never_recalled() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_tier("k", CHUNKED).await;
        let key = store.remote.keys().remove(0);
        let good = store.remote.objects.lock()[&key].clone();
        let swapped = [&good[4_016..8_032], &good[..4_016], &good[8_032..]].concat();
        let short = good.slice(..good.len() - 1);
        for wrong in [
            None,
            Some(short),
            Some(swapped.into()),
            Some(with_wrong_bit(&good)),
        ] {
            store.remote.objects.lock().clear();
            store
                .remote
                .objects
                .lock()
                .extend(wrong.map(|it| (key.clone(), it)));
            let read = store
                .try_ask(1, &version.line("GET"), &[], Bytes::new())
                .await;
            assert!(read.is_none_or(|it| it.status().is_server_error()));
            assert_eq!(store.unreadable(false).await, 1);
        }
        store.tiers().set_draining(TIER, true).await.unwrap();
        until("an error", async || {
            store.status().await.last_error.is_some()
        })
        .await;
        assert!(
            store
                .status()
                .await
                .last_error
                .unwrap()
                .contains("is damaged")
        );
        store.remote.objects.lock().insert(key, good);
        store.await_empty_tier().await;
        store.check(&version).await;
    });
}

#[test]
fn a_body_that_does_not_read_back_is_not_swapped_in() {
    on_store(LONG_DAY_S, async |store| {
        store.remote.behave(Behaviour::DamagesWrites);
        let version = store.put("k", CHUNKED, &[IN_TIER]).await;
        until("an attempt", async || !store.remote.keys().is_empty()).await;
        pass_seconds(3).await;
        store.remote.behave(Behaviour::Works);
        store.await_tier(&version, Some(TIER)).await;
        until("one object", async || store.remote.keys().len() == 1).await;
        store.check(&version).await;
    });
}

#[test]
fn a_damaged_attempt_that_lands_late_replaces_no_body() {
    on_store(LONG_DAY_S, async |store| {
        store.remote.behave(Behaviour::Flaky);
        let mut versions = Vec::new();
        for number in 0..80 {
            versions.push(store.put(&format!("k{number}"), 100, &[IN_TIER]).await);
        }
        until("the uploads", async || store.remote.keys().len() >= 80).await;
        store.remote.behave(Behaviour::Works);
        pass_seconds(LATE_PUT.as_secs() + 1).await;
        for version in &versions {
            store.await_tier(version, Some(TIER)).await;
            store.check(version).await;
        }
    });
}

#[test]
fn a_store_that_is_down_holds_up_only_its_own_objects() {
    on_store(SHORT_DAY_S, async |store| {
        let cold = store.put_in_tier("cold", CHUNKED).await;
        store.remote.behave(Behaviour::NeverAnswers);
        let line = cold.line("GET");
        let mut reads: Vec<_> = (0..40).map(|_| Box::pin(store.ask(&line, &[]))).collect();
        // Most give up their place among the gateway's requests early.
        let early = reads
            .iter_mut()
            .map(|it| tokio::time::timeout(Duration::from_secs(5), it));
        let refused: Vec<_> = join_all(early).await.into_iter().flatten().collect();
        assert_eq!(refused.len(), 24);
        assert!(refused.iter().all(|it| it.status() == 503));
        assert_eq!(store.ask(&line, &[]).await.status(), 503);
        store.send(&cold.line("HEAD"), &[], "").await;

        let mut waiting = Vec::new();
        for number in 0..10 {
            waiting.push(store.put(&format!("a{number}"), CHUNKED, &[]).await);
        }
        store.put("z", 100, &[]).await;
        let expiration = "<Expiration><Days>2</Days></Expiration>";
        store
            .set_rules("bucket", &[("a", &transition(0, TIER)), ("z", expiration)])
            .await;
        pass_seconds(4 * SHORT_DAY_S).await;
        assert_eq!(store.ask("GET /bucket/z", &[]).await.status(), 404);
        assert_eq!(store.status().await.moves_waiting, 10);
        store.check(&waiting[0]).await;

        // Attempts leave no growing pile of entries.
        assert!(store.status().await.bodies <= 21);
        store.remote.behave(Behaviour::Works);
        store.check(&cold).await;
        for version in &waiting {
            store.await_tier(version, Some(TIER)).await;
        }
    });
}

#[test]
fn a_body_moves_on_to_a_colder_tier_and_then_to_a_class_without_one() {
    on_store(SHORT_DAY_S, async |store| {
        // Both tiers have the same bucket and prefix, and must not scan each other.
        store.define("GLACIER_IR", definition()).await.unwrap();
        let version = store.put("k", CHUNKED, &[]).await;
        for (class, tier) in [("GLACIER_IR", true), (TIER, true), ("DEEP_ARCHIVE", false)] {
            store
                .set_rules("bucket", &[("", &transition(0, class))])
                .await;
            store.await_tier(&version, tier.then_some(class)).await;
            pass_seconds(2 * SHORT_DAY_S).await;
            assert_eq!(store.remote.keys().len(), usize::from(tier), "{class}");
            store.check(&version).await;
        }
    });
}

/// The download's holds never arrive, so nothing keeps its chunks.
#[test]
fn a_download_outlasts_the_moves_of_its_body() {
    on_store(LONG_DAY_S, async |store| {
        store
            .cluster
            .world
            .network
            .delay("HoldBodies", Duration::from_hours(24));
        let version = store.put_in_outage("k", LARGE, &[]).await;
        let (gateway, bucket) = (store.gateway(), store.bucket().await);
        let key = ObjectKey::parse("k").unwrap();
        let object = gateway.objects().object(&System, &bucket, &key);
        let found = object.find(None, true).await.unwrap();
        let mut download = object.read(&found, 0..LARGE as u64).await.unwrap();
        store.remote.behave(Behaviour::Works);
        until("free chunks", async || store.copies(&found.head) == 0).await;
        let mut read = Vec::new();
        while read.len() < 100_000 {
            read.extend(download.try_next().await.unwrap().unwrap());
        }
        store.tiers().set_draining(TIER, true).await.unwrap();
        store.await_empty_tier().await;
        while let Some(bytes) = download.try_next().await.unwrap() {
            read.extend(bytes);
        }
        assert!(read == body(version.len));
    });
}

#[test]
fn encrypting_or_reinstating_a_tiered_version_gives_it_a_body_of_its_own() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_tier("k", CHUNKED).await;
        let first = store.remote.keys().remove(0);
        let to_ms = store.head(&version).await.modified_ms;
        store.put("k", 100, &[]).await;
        let (gateway, bucket) = (store.gateway(), store.bucket().await);
        let request = ringfort_admin_api::bucket_restore::BucketRestoreRequest {
            to_ms,
            ..Default::default()
        };
        Box::pin(
            gateway
                .objects()
                .rewind_page(&bucket, &request, Duration::from_secs(60), None),
        )
        .await
        .unwrap();

        let (key, id) = (
            ObjectKey::parse("k").unwrap(),
            VersionId::Id(version.id.clone()),
        );
        let object = gateway.objects().object(&System, &bucket, &key);
        Box::pin(rewrite_version(
            object,
            &id,
            None,
            RewriteAction::Encrypt,
            &RoomBudget::default(),
        ))
        .await
        .unwrap();
        let current = store.send("HEAD /bucket/k", &[], "").await;
        assert_eq!(current.header("x-amz-storage-class"), None);
        until("a new body", async || {
            let keys = store.remote.keys();
            keys.len() == 1 && !keys.contains(&first)
        })
        .await;
        store.check(&version).await;
        assert!(store.send("GET /bucket/k", &[], "").await.body == body(CHUNKED));

        let (before, master) = (store.head(&version).await, ringfort_kms::KeyName::master());
        gateway
            .catalog()
            .kms()
            .rotate(&master, None, false)
            .await
            .unwrap();
        Box::pin(rewrite_version(
            object,
            &id,
            None,
            RewriteAction::Rewrap,
            &RoomBudget::default(),
        ))
        .await
        .unwrap();
        let after = store.head(&version).await;
        assert!(after.body != before.body && after.tiered() == before.tiered());
        store.check(&version).await;
    });
}

#[test]
fn replication_gets_the_same_ciphertext_from_the_tier_as_from_the_nodes() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_outage("k", CHUNKED, &SSE_C).await;
        let (gateway, bucket) = (store.gateway(), store.bucket().await);
        let key = ObjectKey::parse("k").unwrap();
        let object = gateway.objects().object(&System, &bucket, &key);
        let export = async || {
            let mut found = object.find(None, true).await.unwrap();
            let described = object.describe_replica(&mut found).await.unwrap();
            assert!(matches!(described.body, ReplicaBody::Sealed { .. }));
            let (length, sealed) = object
                .read_sealed_chunks(&found, 0..usize::MAX)
                .await
                .unwrap();
            (
                length,
                sealed.try_collect::<Vec<_>>().await.unwrap().concat(),
            )
        };
        let before = export().await;
        store.remote.behave(Behaviour::Works);
        store.await_tier(&version, Some(TIER)).await;
        assert!(export().await == before);
    });
}

#[test]
fn the_scan_moves_what_had_the_class_before_it_had_a_tier() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put("k", 100, &[(IN_TIER.0, "STANDARD_IA")]).await;
        store.define("STANDARD_IA", definition()).await.unwrap();
        store.await_tier(&version, Some("STANDARD_IA")).await;
        store.check(&version).await;
    });
}

#[test]
fn a_slow_clock_does_not_make_a_long_move_start_over() {
    on_store(LONG_DAY_S, async |store| {
        store.cluster.gateways.0[0]
            .lock()
            .clock
            .set_error_ms(-60_000);
        store.remote.behave(Behaviour::HoldsAnswers);
        let version = store.put("k", CHUNKED, &[IN_TIER]).await;
        pass_seconds(5).await;
        let sent = store.remote.keys();
        pass_seconds(25).await;
        assert_eq!(store.remote.keys(), sent);
        store.remote.behave(Behaviour::Works);
        store.await_tier(&version, Some(TIER)).await;
    });
}

#[test]
fn many_readers_wait_for_a_store_that_is_only_slow() {
    on_store(LONG_DAY_S, async |store| {
        let line = store.put_in_tier("k", CHUNKED).await.line("GET");
        // Each delay prepares the gateway for the next.
        for delay_ms in [3_000, 5_000, 9_000] {
            store.remote.behave(Behaviour::Slow(delay_ms));
            let reads = join_all((0..40).map(|_| Box::pin(store.ask(&line, &[])))).await;
            assert!(reads.iter().all(|it| it.status() == 200), "{delay_ms} ms");
        }
    });
}

#[test]
fn bodies_leave_full_disks() {
    on_store(SHORT_DAY_S, async |store| {
        let version = store.put("k", CHUNKED, &[]).await;
        let before = store.head(&version).await;
        store.cluster.leave_free(250_000);
        pass_seconds(10).await;
        for machine in &store.cluster.machines {
            assert!(machine.lock().running.as_ref().unwrap().node.engines()[0].is_full());
        }
        store
            .set_rules("bucket", &[("", &transition(0, TIER))])
            .await;
        store.await_tier(&version, Some(TIER)).await;
        until("free chunks", async || store.copies(&before) == 0).await;
        store.scan().await;
        store.check(&version).await;
    });
}

#[test]
fn a_body_with_a_new_name_asks_for_a_backup_that_begins_afterwards() {
    on_store(SHORT_DAY_S, async |store| {
        store.define("GLACIER_IR", definition()).await.unwrap();
        let version = store.put("k", CHUNKED, &[(IN_TIER.0, "GLACIER_IR")]).await;
        store.await_tier(&version, Some("GLACIER_IR")).await;
        let unsaved = async || store.status().await.unsaved_buckets;
        assert!(unsaved().await.is_empty());
        store
            .set_rules("bucket", &[("", &transition(0, TIER))])
            .await;
        until("a reminder", async || unsaved().await == ["bucket"]).await;

        let (gateway, bucket, tiers) = (store.gateway(), store.bucket().await, store.tiers());
        tiers.stores().begin_backup(&bucket.name).await.unwrap();
        let (key, id) = (ObjectKey::parse("k").unwrap(), VersionId::Id(version.id));
        let object = gateway.objects().object(&System, &bucket, &key);
        Box::pin(rewrite_version(
            object,
            &id,
            None,
            RewriteAction::Encrypt,
            &RoomBudget::default(),
        ))
        .await
        .unwrap();
        tiers.stores().end_backup(&bucket.name).await.unwrap();
        assert_eq!(unsaved().await, ["bucket"]);
        tiers.stores().begin_backup(&bucket.name).await.unwrap();
        tiers.stores().end_backup(&bucket.name).await.unwrap();
        assert!(unsaved().await.is_empty());
    });
}

#[test]
fn a_backup_before_the_way_back_keeps_the_reminder() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_tier("k", CHUNKED).await;
        let (gateway, bucket, tiers) = (store.gateway(), store.bucket().await, store.tiers());
        let back_up = async || {
            tiers.stores().begin_backup(&bucket.name).await.unwrap();
            let saved = [store.save(&version).await];
            Box::pin(tiers.stores().note_saved(&bucket, &saved))
                .await
                .unwrap();
            tiers.stores().end_backup(&bucket.name).await.unwrap();
            store.status().await.unsaved_buckets
        };
        // The body can be read, but cannot move back.
        store.remote.behave(Behaviour::Expires);
        let key = ObjectKey::parse("k").unwrap();
        let id = VersionId::parse(&version.id).unwrap();
        let object = gateway.objects().object(&System, &bucket, &key);
        Box::pin(rewrite_version(
            object,
            &id,
            None,
            RewriteAction::Encrypt,
            &RoomBudget::default(),
        ))
        .await
        .unwrap();
        assert_eq!(back_up().await, ["bucket"]);

        store.remote.behave(Behaviour::Works);
        store.scan().await;
        store.await_tier(&version, Some(TIER)).await;
        assert_eq!(store.status().await.unsaved_buckets, ["bucket"]);
        assert!(back_up().await.is_empty());
    });
}

#[test]
fn a_snapshot_keeps_a_body_that_moves_to_a_tier() {
    on_store(2, async |store| {
        let version = store.put("k", 10_000, &[]).await;
        let (gateway, bucket) = (store.gateway(), store.bucket().await);
        let catalog = gateway.catalog();
        let snapshot = catalog
            .create_snapshot(&bucket, "one", false, None)
            .await
            .unwrap();
        store.send("DELETE /bucket/k", &[], "").await;
        let expire = "<NoncurrentVersionExpiration><NoncurrentDays>2</NoncurrentDays></NoncurrentVersionExpiration>";
        // Both are due by the time that the rules are set.
        pass_seconds(8).await;
        store
            .set_rules("bucket", &[("k", &(transition(1, TIER) + expire))])
            .await;
        store.await_tier(&version, Some(TIER)).await;
        pass_seconds(6).await;
        let read = store.send("GET /bucket--one-s3alias/k", &[], "").await;
        assert!(read.body == body(version.len));
        catalog
            .delete_snapshot(&bucket, snapshot.generation)
            .await
            .unwrap();
        store.await_empty_tier().await;
    });
}

#[test]
fn a_hidden_body_stays_in_its_tier_until_a_drain_and_a_locked_one_is_not_hidden() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_tier("k", CHUNKED).await;
        let locked = store
            .put("locked", 1, &[("x-amz-object-lock-legal-hold", "ON")])
            .await;
        let (gateway, bucket) = (store.gateway(), store.bucket().await);
        gateway
            .catalog()
            .create_snapshot(&bucket, "one", false, None)
            .await
            .unwrap();
        store.put("locked", 2, &[]).await;
        let erase =
            async |it: &Version| crate::stamps::erase(gateway.objects(), &it.key, &it.id).await;
        erase(&version).await.unwrap();
        assert!(erase(&locked).await.unwrap_err().contains("object lock"));
        store.scan().await;
        pass_seconds(10).await;
        assert_eq!(store.remote.keys().len(), 1);
        store.tiers().set_draining(TIER, true).await.unwrap();
        store.await_empty_tier().await;
        let read = store.send("GET /bucket--one-s3alias/k", &[], "").await;
        assert!(read.body == body(version.len));
    });
}
