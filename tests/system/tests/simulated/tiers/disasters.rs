//! Tiers after a majority or the whole cluster is lost.

use super::*;
use ringfort_control::recover::RecoveryOptions;
use ringfort_coordinator::BucketRef;
use ringfort_tests::whole::many::quick_folder;
use ringfort_tests::whole::trace::Trace;
use ringfort_tiers::Adoption;
use ringfort_types::id::{BucketId, RowKey};
use ringfort_types::manifest::KeyState;

const LEDGER: BucketRef = BucketRef {
    id: BucketId::TIER_LEDGER,
    shard_count: 16,
    ..BucketRef::SYSTEM
};

impl Store {
    /// Crashes all nodes but the third, and runs `unsafe-recover` there.
    async fn recover_from_the_third_node(&self) {
        let mut wanted = RecoveryOptions::default();
        for machine in &self.cluster.machines[..2] {
            machine.lock().crash(true);
            wanted.nodes.insert(machine.lock().id);
        }
        let recoverer = {
            let mut survivor = self.cluster.machines[2].lock();
            if survivor.running.is_none() {
                survivor.start().unwrap();
            }
            Arc::clone(&survivor.running.as_ref().unwrap().recoverer)
        };
        pass_seconds(5).await;
        recoverer.carry_out(&wanted).await.unwrap();
        pass_seconds(20).await;
        ringfort_tests::whole::hold::release(&self.cluster)
            .await
            .unwrap();
    }

    /// Leaves a register as a survivor has it that had missed all its writes.
    async fn lose_row(&self, bucket: BucketRef, key: &str) {
        let row = RowKey::object(bucket.id, ObjectKey::parse(key).unwrap());
        assert!(
            self.gateway()
                .coordinator()
                .empty_key(bucket, &row)
                .await
                .unwrap()
        );
        pass_seconds(1).await;
    }

    /// What a metadata backup holds of a version.
    pub(super) async fn save(&self, version: &Version) -> KeyState {
        let (gateway, bucket) = (self.gateway(), self.bucket().await.reference);
        let key = ObjectKey::parse(version.key.as_str()).unwrap();
        let id = self.head(version).await.version;
        let read = gateway.coordinator().read_version(bucket, &key, id).await;
        KeyState::decode(&read.unwrap().unwrap().encode()).unwrap()
    }

    async fn set_quota(&self, bytes: Option<u64>) {
        let (gateway, bucket) = (self.gateway(), self.bucket().await);
        let quota = ringfort_catalog::Quota {
            bytes,
            ..Default::default()
        };
        gateway
            .catalog()
            .set_bucket_quota(&bucket, quota)
            .await
            .unwrap();
    }

    async fn adopt(&self, key: &str, saved: &KeyState) -> Result<Adoption, String> {
        let (gateway, key) = (self.gateway(), ObjectKey::parse(key).unwrap());
        loop {
            let bucket = self.bucket().await;
            let object = gateway.objects().object(&System, &bucket, &key);
            match Box::pin(gateway.tiers().handle(object).adopt_tiered(saved)).await {
                Err(OperationError::BucketChanged) => {}
                adopted => return adopted.map_err(|error| error.describe()),
            }
        }
    }
}

#[test]
fn a_survivor_that_missed_the_recall_still_finds_the_body_in_the_tier() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_tier("k", CHUNKED).await;
        store.cluster.machines[2].lock().crash(false);
        store.tiers().set_draining(TIER, true).await.unwrap();
        store.await_tier(&version, None).await;
        store.scan().await;
        pass_seconds(20).await;
        store.recover_from_the_third_node().await;
        assert!(store.head(&version).await.tiered().is_some());
        store.check(&version).await;
    });
}

#[test]
fn a_survivor_that_missed_the_transition_still_has_the_chunks() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_outage("k", CHUNKED, &[]).await;
        pass_seconds(1).await;
        store.cluster.machines[2].lock().crash(false);
        store.remote.behave(Behaviour::Works);
        store.await_tier(&version, Some(TIER)).await;
        pass_seconds(20).await;
        store.remote.behave(Behaviour::RefusesConnections);
        store.recover_from_the_third_node().await;
        store.check(&version).await;
    });
}

#[test]
fn a_recovery_strands_the_bodies_of_lost_versions_and_a_backup_brings_them_back() {
    on_store(LONG_DAY_S, async |store| {
        let lost = store.put_in_tier("lost", CHUNKED).await;
        let deleted = store.put_in_tier("deleted", CHUNKED).await;
        let (saved, saved_deleted) = (store.save(&lost).await, store.save(&deleted).await);
        store.lose_row(store.bucket().await.reference, "lost").await;
        store.recover_from_the_third_node().await;
        store.scan().await;
        store.delete(&deleted).await;
        pass_seconds(10).await;
        assert_eq!(
            (store.status().await.stranded, store.remote.keys().len()),
            (1, 1)
        );

        assert_eq!(
            store.adopt("deleted", &saved_deleted).await,
            Ok(Adoption::Missing)
        );
        // An adoption that fails halfway must leave the body as it was.
        store.set_quota(Some(1)).await;
        assert!(store.adopt("lost", &saved).await.is_err());
        store.scan().await;
        pass_seconds(10).await;
        store.set_quota(None).await;
        assert_eq!(store.adopt("lost", &saved).await, Ok(Adoption::Added));
        store.scan().await;
        pass_seconds(10).await;
        store.check(&lost).await;
        store.delete(&lost).await;
        store.await_empty_tier().await;
    });
}

#[test]
fn a_recovery_that_loses_an_entry_neither_frees_its_body_nor_its_tier() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_tier("k", LARGE).await;
        let id = store.head(&version).await.tiered().unwrap().name.id;
        store
            .lose_row(LEDGER, &format!("body/{TIER}/{id}/{LARGE}"))
            .await;
        // The scan needs this body's list, so it cannot write the entry yet.
        store.remote.behave(Behaviour::RefusesConnections);
        store.restart_gateways().await;
        store.recover_from_the_third_node().await;
        assert!(matches!(
            store.tiers().remove_definition(TIER).await,
            Err(DefinitionError::InUse(_))
        ));
        store.remote.behave(Behaviour::Works);
        store.scan().await;
        assert_eq!(store.status().await.bodies, 1);
        store.check(&version).await;
        store.tiers().set_draining(TIER, true).await.unwrap();
        store.await_empty_tier().await;
        store.check(&version).await;
    });
}

#[test]
fn a_new_cluster_reads_the_bodies_of_a_backup_and_never_deletes_them() {
    on_store(SHORT_DAY_S, async |old| {
        let versions = [
            old.put_in_tier("k", LARGE).await,
            old.put_in_tier("k", 100).await,
        ];
        let local = old.put("k", 200, &[]).await;
        let mut saved = Vec::new();
        for version in versions.iter().chain([&local]) {
            saved.push(old.save(version).await);
        }
        let stored = old.remote.keys();

        let (folder, trace) = (
            tempfile::tempdir_in(quick_folder()).unwrap(),
            Trace::new(false),
        );
        let cluster = Cluster::new(2, &Settings::calm(), folder.path(), &trace, None);
        cluster.form().await.unwrap();
        let new = Store::open(Arc::new(cluster), Arc::clone(&old.remote), SHORT_DAY_S).await;
        new.scan().await;
        new.enable_feed().await;
        for of_tiered in [Adoption::Added, Adoption::Skipped] {
            for (state, outcome) in saved.iter().zip([of_tiered, of_tiered, Adoption::Missing]) {
                assert_eq!(new.adopt("k", state).await, Ok(outcome));
                assert_eq!(old.adopt("k", state).await, Ok(Adoption::Skipped));
            }
        }
        // The old cluster's consumers would take the restore for changes of its objects.
        new.put("written", 100, &[]).await;
        assert_eq!(new.event_names().await, ["s3:ObjectCreated:Put"]);
        // No marker hides what a cluster has kept.
        old.delete(&local).await;
        assert_eq!(old.adopt("k", &saved[2]).await, Ok(Adoption::Missing));
        old.send("GET /bucket/k", &[], "").await;
        assert_eq!(new.ask("GET /bucket/k", &[]).await.status(), 404);
        // Its own folder is empty, so only the old cluster's can show the rule.
        new.remote.behave(Behaviour::Expires);
        new.await_error("lifecycle rule").await;
        new.remote.behave(Behaviour::Works);
        new.scan().await;
        assert!(matches!(
            new.tiers().remove_definition(TIER).await,
            Err(DefinitionError::InUse(_))
        ));
        new.check(&versions[0]).await;
        new.delete(&versions[0]).await;
        new.tiers().set_draining(TIER, true).await.unwrap();
        until("an empty ledger", async || new.status().await.bodies == 0).await;
        new.check(&versions[1]).await;
        assert_eq!(old.remote.keys(), stored);
        old.check(&versions[0]).await;
    });
}
