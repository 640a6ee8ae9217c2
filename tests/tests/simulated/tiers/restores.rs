//! RestoreObject's temporary copies.

use super::*;
use ringfort_feed::Start;
use ringfort_s3::error::ErrorCode;
use ringfort_s3::event::event_name;
use ringfort_types::tier::TierRestore;

fn code(result: Result<RestoreOutcome, OperationError>) -> Option<ErrorCode> {
    match result {
        Err(OperationError::Refused(error)) => Some(error.code),
        _ => None,
    }
}

impl Store {
    async fn enable_feed(&self) {
        let (gateway, bucket) = (self.gateway(), self.bucket().await);
        let changed = gateway
            .catalog()
            .change_feed(&bucket, |feed| feed.is_enabled = true);
        Box::pin(changed).await.unwrap();
    }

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

        let (gateway, name) = (store.gateway(), BucketName::parse("bucket").unwrap());
        let mut watch = gateway
            .objects()
            .feeds()
            .watch(&name, Start::Oldest)
            .await
            .unwrap();
        let mut names = Vec::new();
        while let events @ [_, ..] = &watch.next(Duration::from_secs(1)).await.unwrap()[..] {
            names.extend(events.iter().map(|(it, _)| event_name(&it.event)));
        }
        let expected = ["Post", "Completed", "Post", "Delete"];
        assert_eq!(names, expected.map(|it| format!("s3:ObjectRestore:{it}")));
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
