//! RestoreObject's temporary copies.

use super::*;
use ringfort_catalog::failure::refusal;
use ringfort_s3::error::ErrorCode;
use ringfort_tests::whole::stores::tier_store::with_wrong_bit;
use ringfort_types::tier::TierRestore;

fn code(result: Result<RestoreOutcome, OperationError>) -> Option<ErrorCode> {
    match result {
        Err(OperationError::Refused(error)) => Some(error.code),
        _ => None,
    }
}

impl Store {
    async fn await_copy(&self, version: &Version) -> ObjectHead {
        until("a copy", async || {
            self.head(version).await.only_tiered().is_none()
        })
        .await;
        self.head(version).await
    }

    async fn await_expiry(&self, version: &Version) {
        until("its expiry", async || {
            self.head(version).await.tier_restore().is_none()
        })
        .await;
    }
}

#[test]
fn a_restore_outlives_its_gateway_is_extended_and_expires() {
    on_store(SHORT_DAY_S, async |store| {
        let archive = TierDefinition {
            requires_restore: true,
            ..definition()
        };
        store.define(TIER, archive).await.unwrap();
        let version = store.put_in_tier("k", CHUNKED).await;
        let newer = store.put("k", 100, &[]).await;
        assert_eq!(
            code(store.restore(&newer, 1).await),
            Some(ErrorCode::InvalidObjectState)
        );
        assert_eq!(
            store.ask(&version.line("GET"), &[]).await.code(),
            "InvalidObjectState"
        );
        let source = format!("/bucket/k?versionId={}", version.id);
        let copied = store
            .ask("PUT /bucket/copy", &[("x-amz-copy-source", &source)])
            .await;
        assert_eq!(copied.status(), 403);
        store.enable_feed().await;

        store.remote.behave(Behaviour::NeverAnswers);
        assert_eq!(
            store.restore(&version, 1).await.unwrap(),
            RestoreOutcome::Started
        );
        assert_eq!(
            code(store.restore(&version, 1).await),
            Some(ErrorCode::RestoreAlreadyInProgress)
        );
        pass_seconds(2).await;
        store.restart_gateways().await;
        store.remote.behave(Behaviour::Works);
        let restored = store.await_copy(&version).await;
        assert_eq!(
            store.restore(&version, 4).await.unwrap(),
            RestoreOutcome::Extended
        );

        store.remote.behave(Behaviour::RefusesConnections);
        store.check(&version).await;
        store.remote.behave(Behaviour::Works);
        // One fast clock must not end it early.
        store.cluster.gateways.0[0]
            .lock()
            .clock
            .set_error_ms(600_000);
        pass_seconds(3 * SHORT_DAY_S).await;
        store.check(&version).await;
        store.cluster.gateways.0[0].lock().clock.set_error_ms(0);

        store.await_expiry(&version).await;
        until("free chunks", async || store.copies(&restored) == 0).await;
        assert_eq!(store.ask(&version.line("GET"), &[]).await.status(), 403);
        store.define(TIER, definition()).await.unwrap();
        store.check(&version).await;

        let names = store.event_names().await;
        let expected = ["Post", "Completed", "Post", "Delete"];
        assert_eq!(names, expected.map(|it| format!("s3:ObjectRestore:{it}")));
    });
}

/// Such disks take a new expiry, which needs no room, but not its task.
#[test]
fn an_extension_on_very_full_disks_admits_that_it_may_be_applied() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_tier("k", CHUNKED).await;
        store.restore(&version, 1).await.unwrap();
        let before = store.await_copy(&version).await;
        pass_seconds(60).await;
        store.cluster.leave_free(120_000);
        pass_seconds(10).await;
        let told = refusal(&store.restore(&version, 4).await.unwrap_err());
        assert_ne!(
            store.head(&version).await.tier_restore(),
            before.tier_restore()
        );
        assert!(told.message.contains("may have been applied"), "{told:?}");
    });
}

#[test]
fn a_copy_stays_if_the_tier_has_lost_the_body() {
    on_store(SHORT_DAY_S, async |store| {
        let version = store.put_in_tier("k", CHUNKED).await;
        store.restore(&version, 1).await.unwrap();
        store.await_copy(&version).await;
        store.remote.objects.lock().clear();
        store.await_expiry(&version).await;
        store.await_tier(&version, Some(TIER)).await;
        store.check(&version).await;
    });
}

#[test]
fn a_restore_during_the_move_keeps_the_body_in_the_cluster_for_its_days() {
    on_store(SHORT_DAY_S, async |store| {
        store.remote.behave(Behaviour::HoldsAnswers);
        let version = store.put("k", CHUNKED, &[IN_TIER]).await;
        until("an attempt", async || !store.remote.keys().is_empty()).await;
        assert_eq!(
            store.restore(&version, 2).await.unwrap(),
            RestoreOutcome::Started
        );
        store.remote.behave(Behaviour::Works);
        pass_seconds(SHORT_DAY_S + 5).await;
        let head = store.head(&version).await;
        assert!(matches!(
            head.tier_restore(),
            Some(TierRestore::Ready { .. })
        ));
        assert_eq!(head.tiered(), None);
        store.await_tier(&version, Some(TIER)).await;
        store.check(&version).await;
    });
}

#[test]
fn the_tier_stands_in_for_a_restored_copy_that_is_lost() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_tier("k", CHUNKED).await;
        store.restore(&version, 1).await.unwrap();
        let copy = store.await_copy(&version).await;
        let last = *copy.body.named_chunks().next_back().unwrap();
        store
            .gateway()
            .coordinator()
            .delete_chunks(vec![last], Duration::ZERO);
        pass_seconds(10).await;
        store.check(&version).await;
        store.tiers().set_draining(TIER, true).await.unwrap();
        store.await_empty_tier().await;
        store.check(&version).await;
    });
}

/// Each piece keeps its length, and the gateways have the list in their caches.
#[test]
fn a_copy_stays_if_any_piece_in_the_tier_has_a_wrong_bit() {
    on_store(SHORT_DAY_S, async |store| {
        let version = store.put_in_tier("k", LARGE).await;
        for piece in [".1", ".list"] {
            store.restore(&version, 1).await.unwrap();
            let name = store.await_copy(&version).await.tiered().unwrap().name;
            for (key, bytes) in store.remote.objects.lock().iter_mut() {
                if key.ends_with(piece) {
                    *bytes = with_wrong_bit(bytes);
                }
            }
            store.await_expiry(&version).await;
            store.await_tier(&version, Some(TIER)).await;
            assert_ne!(store.head(&version).await.tiered().unwrap().name, name);
            store.check(&version).await;
        }
    });
}

#[test]
fn no_copy_is_given_up_for_a_body_that_the_store_will_expire() {
    on_store(SHORT_DAY_S, async |store| {
        let restored = store.put_in_tier("restored", CHUNKED).await;
        store.remote.behave(Behaviour::Expires);
        // The scan alone notices the rule, and reads go on.
        store.await_error("lifecycle rule").await;
        store.check(&restored).await;

        store.restore(&restored, 1).await.unwrap();
        store.await_copy(&restored).await;
        let new = store.put("new", CHUNKED, &[IN_TIER]).await;
        pass_seconds(4 * SHORT_DAY_S).await;
        assert!(store.head(&restored).await.has_restored_copy());
        assert_eq!(store.head(&new).await.tiered(), None);

        store.remote.behave(Behaviour::Works);
        store.await_expiry(&restored).await;
        store.await_tier(&new, Some(TIER)).await;
    });
}
