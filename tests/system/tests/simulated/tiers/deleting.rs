//! What is deleted from a tier, what is spared, and when a tier can be removed.

use super::*;
use ringfort_tests::whole::stores::tier_store::with_wrong_bit;
use tokio::time::{Instant, timeout};

#[test]
fn a_deleted_body_goes_after_the_grace_period_without_a_scan() {
    on_store(LONG_DAY_S, async |store| {
        let (large, kept) = (
            store.put_in_tier("k", LARGE).await,
            store.put_in_tier("k", 100).await,
        );
        let status = store.status().await;
        assert_eq!((status.bodies, status.bytes), (2, LARGE as u64 + 100));
        store.delete(&large).await;
        pass_seconds(3).await;
        assert_eq!(store.remote.keys().len(), 4);
        store.remote.behave(Behaviour::RefusesConnections);
        pass_seconds(10).await;
        store.remote.behave(Behaviour::Works);
        until("one object", async || store.remote.keys().len() == 1).await;
        store.check(&kept).await;

        store.send("PUT /plain", &[], "").await;
        store.send("PUT /plain/k", &[IN_TIER], body(CHUNKED)).await;
        until("two objects", async || store.remote.keys().len() == 2).await;
        pass_seconds(2).await;
        store.send("PUT /plain/k", &[], "new").await;
        store.delete(&kept).await;
        store.await_empty_tier().await;
    });
}

#[test]
fn the_scan_deletes_what_was_missed_and_nothing_of_anybody_else() {
    on_store(LONG_DAY_S, async |store| {
        let kept = store.put_in_tier("kept", LARGE).await;
        let mut expected = store.remote.keys();
        let late = store.put_in_tier("late", 100).await;
        let objects = store.remote.objects.lock().clone();
        store.delete(&late).await;
        until("its deletion", async || store.status().await.bodies == 1).await;
        store.remote.objects.lock().extend(objects);

        store.send("PUT /plain", &[], "").await;
        store.send("PUT /plain/k", &[IN_TIER], body(CHUNKED)).await;
        let forgotten = store.put_in_tier("forgotten", CHUNKED).await;
        store.delete(&forgotten).await;
        store.send("DELETE /plain/k", &[], "").await;
        store.send("DELETE /plain", &[], "").await;
        store.restart_gateways().await;
        store.send("PUT /plain", &[], "").await;

        // A copy of this cluster has the same folder.
        let (own, id) = (store.cluster.world.cluster.to_string(), "ab".repeat(16));
        let key = |cluster: &str, era: u32| format!("site/{cluster}/{TIER}/{era}/ab/{id}.0");
        for key in [key(&id, 0), key(&own, 0), key(&own, 1)] {
            store.remote.objects.lock().insert(key.clone(), body(1));
            expected.push(key);
        }
        expected.sort();
        assert_eq!(store.remote.keys().len(), expected.len() + 3);
        store.scan().await;
        pass_seconds(10).await;
        assert_eq!(store.remote.keys(), expected);
        assert_eq!(store.status().await.stranded, 1);
        store.check(&kept).await;
    });
}

#[test]
fn a_body_on_its_way_is_spared_and_keeps_its_tier() {
    on_store(LONG_DAY_S, async |store| {
        store.remote.behave(Behaviour::HoldsAnswers);
        let version = store.put("k", CHUNKED, &[IN_TIER]).await;
        until("an attempt", async || !store.remote.keys().is_empty()).await;
        let sent = store.remote.keys();
        store.scan().await;
        pass_seconds(10).await;
        assert!(matches!(
            store.tiers().remove_definition(TIER).await,
            Err(DefinitionError::InUse(_))
        ));
        store.remote.behave(Behaviour::Works);
        store.await_tier(&version, Some(TIER)).await;
        assert_eq!(store.remote.keys(), sent);
        store.check(&version).await;
    });
}

#[test]
fn a_removal_that_is_paused_at_any_step_takes_no_body_with_it() {
    on_store(LONG_DAY_S, async |store| {
        let other = Arc::clone(
            &store.cluster.gateways.0[1]
                .lock()
                .running
                .as_ref()
                .unwrap()
                .1,
        );
        let (tiers, began) = (other.tiers(), Instant::now());
        tiers.remove_definition(TIER).await.unwrap();
        let (duration, mut refused) = (began.elapsed(), 0);
        for step in (1..12).step_by(2) {
            store.define(TIER, definition()).await.unwrap();
            let mut removal = tiers.remove_definition(TIER);
            let is_over = timeout(duration * step / 16, &mut removal).await.is_ok();
            pass_seconds(1).await;
            if is_over || store.tiers().set_draining(TIER, false).await.is_err() {
                continue;
            }
            let version = store.put("k", 100, &[IN_TIER]).await;
            store.await_tier(&version, Some(TIER)).await;
            assert!(removal.await.is_err(), "step {step}");
            refused += 1;
            store.check(&version).await;
            store.delete(&version).await;
            store.await_empty_tier().await;
        }
        assert!(refused > 3, "{refused}");
    });
}

#[test]
fn a_removal_notices_a_body_that_arrives_after_its_first_look() {
    on_store(LONG_DAY_S, async |store| {
        let tiers = store.tiers();
        // The body arrives later in each round, until it falls between the two looks.
        for pause_ms in (2..).step_by(2) {
            let (before, _) = tiers.definitions().open(TIER).await.unwrap();
            let mut removal = tiers.remove_definition(TIER);
            let pause = Duration::from_millis(pause_ms);
            assert!(timeout(pause, &mut removal).await.is_err());
            let version = store.put("k", 100, &[IN_TIER]).await;
            pass_seconds(3).await;
            let outcome = removal.await;
            assert!(matches!(outcome, Err(DefinitionError::InUse(_))));
            store.check(&version).await;
            if tiers.definitions().open(TIER).await.unwrap().0 != before {
                break;
            }
            store.delete(&version).await;
            store.await_empty_tier().await;
        }
    });
}

#[test]
fn a_tier_in_use_keeps_its_place() {
    on_store(LONG_DAY_S, async |store| {
        let with = |endpoint: &str, prefix: &str| TierDefinition {
            endpoint: endpoint.to_owned(),
            prefix: prefix.to_owned(),
            ..definition()
        };
        store
            .define(TIER, with("http://cold.test", "other/"))
            .await
            .unwrap();
        let version = store.put_in_tier("k", CHUNKED).await;
        let (gateway, (before, _)) = (
            store.gateway(),
            store.tiers().definitions().open(TIER).await.unwrap(),
        );
        store.tiers().set_draining(TIER, false).await.unwrap();
        let definitions = gateway.catalog().definitions::<TierDefinition>();
        definitions.swap(&before, None).await.unwrap_err();
        let moved = store.define(TIER, definition()).await;
        assert!(matches!(moved, Err(DefinitionError::InUse(_))));
        let elsewhere = store
            .define(TIER, with("http://empty.test", "other/"))
            .await;
        assert!(matches!(elsewhere, Err(DefinitionError::Invalid(_))));
        store
            .define(TIER, with("http://renamed.test", "other/"))
            .await
            .unwrap();
        store.check(&version).await;
        assert!(matches!(
            store.define("COLD", definition()).await,
            Err(DefinitionError::Invalid(_))
        ));
    });
}

#[test]
fn an_account_without_the_offer_keeps_its_bodies_in_the_cluster() {
    on_store(SHORT_DAY_S, async |store| {
        let nobody = AllowedAccounts::Only(vec!["other".to_owned()]);
        let key = ringfort_catalog::NewKey {
            id: None,
            secret: None,
            name: "other".to_owned(),
            role: ringfort_catalog::Role::Admin,
            buckets: None,
            owner: Some("other".to_owned()),
        };
        store.gateway().catalog().create_key(key).await.unwrap();
        store.define_for(nobody, TIER, definition()).await.unwrap();
        let version = store.put("k", CHUNKED, &[IN_TIER]).await;
        store.scan().await;
        pass_seconds(3).await;
        assert!(store.remote.keys().is_empty());
        store.check(&version).await;
    });
}

#[test]
fn a_tier_whose_store_is_gone_gets_another_once_its_versions_are_deleted() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_tier("k", CHUNKED).await;
        store.remote.behave(Behaviour::RefusesConnections);
        store.delete(&version).await;
        let other = TierDefinition {
            prefix: "other/".to_owned(),
            ..definition()
        };
        store.define(TIER, other).await.unwrap();
        store.remote.behave(Behaviour::Works);
        until("no bodies", async || store.status().await.bodies == 0).await;
        store.tiers().remove_definition(TIER).await.unwrap();
    });
}

#[test]
fn a_partial_copy_of_the_store_is_refused_and_a_wrong_place_can_be_corrected() {
    on_store(LONG_DAY_S, async |store| {
        let mut versions = Vec::new();
        for len in 100..104 {
            versions.push(store.put_in_tier("k", len).await);
        }
        let copy = TierDefinition {
            prefix: "copy/".to_owned(),
            ..definition()
        };
        let move_to_copy = |key: &str| {
            let mut objects = store.remote.objects.lock();
            let bytes = objects.remove(key).unwrap();
            objects.insert(key.replace("site/", "copy/"), bytes);
        };
        let keys = store.remote.keys();
        move_to_copy(&keys[0]);
        let partial = store.define(TIER, copy.clone()).await;
        assert!(matches!(partial, Err(DefinitionError::Invalid(_))));
        keys[1..].iter().for_each(|key| move_to_copy(key));
        store.define(TIER, copy).await.unwrap();
        for version in &versions {
            store.check(version).await;
        }
    });
}

#[test]
fn a_move_whose_gateway_has_died_does_not_keep_the_tier() {
    let mut settings = Settings::calm();
    settings.limits.garbage.orphan_age = Duration::from_secs(LONG_DAY_S);
    on_store_with(1, settings, LONG_DAY_S, async |store| {
        store.remote.behave(Behaviour::HoldsAnswers);
        let version = store.put("k", CHUNKED, &[IN_TIER]).await;
        until("an attempt", async || !store.remote.keys().is_empty()).await;
        store.tiers().set_draining(TIER, true).await.unwrap();
        store.restart_gateways().await;
        store.remote.behave(Behaviour::Works);
        store.await_empty_tier().await;
        store.tiers().remove_definition(TIER).await.unwrap();
        store.check(&version).await;
    });
}

#[test]
fn a_recall_says_that_it_waits_for_a_replica() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_tier("k", CHUNKED).await;
        store.cluster.machines[2].lock().crash(false);
        store.tiers().set_draining(TIER, true).await.unwrap();
        store.await_error("all replicas").await;
        assert_eq!(store.remote.keys().len(), 1);
        store.cluster.machines[2].lock().start().unwrap();
        store.await_empty_tier().await;
        store.check(&version).await;
    });
}

#[test]
fn a_copy_of_the_store_with_the_right_lengths_and_wrong_bytes_is_refused() {
    on_store(LONG_DAY_S, async |store| {
        store.put_in_tier("k", 100).await;
        let (key, bytes) = store.remote.objects.lock().pop_first().unwrap();
        let damaged = (key.replace("site/", "copy/"), with_wrong_bit(&bytes));
        store.remote.objects.lock().extend([damaged]);
        let copy = TierDefinition {
            prefix: "copy/".to_owned(),
            ..definition()
        };
        let refused = store.define(TIER, copy).await;
        assert!(matches!(refused, Err(DefinitionError::Invalid(_))));
    });
}

/// The ledger knows the bucket by the name that it had.
#[test]
fn a_bucket_that_has_moved_aside_keeps_its_bodies() {
    on_store(LONG_DAY_S, async |store| {
        store.put_in_tier("key", CHUNKED).await;
        let (gateway, bucket) = (store.gateway(), store.bucket().await);
        let (catalog, stored) = (gateway.catalog(), store.remote.keys());
        let closing = catalog.prepare_closing(&bucket).await.unwrap();
        catalog.commit_mirrored(closing).await.unwrap();
        catalog.settle_closed_copy(&bucket, "other").await.unwrap();
        store.scan().await;
        pass_seconds(90).await;
        assert_eq!(store.remote.keys(), stored);
    });
}
