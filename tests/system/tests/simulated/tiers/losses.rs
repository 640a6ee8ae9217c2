//! A scan finds the bodies that a tier's store has lost, and only those.

use super::*;
use ringfort_tests::whole::stores::tier_store::with_wrong_bit;

impl Store {
    async fn missing(&self) -> Option<u64> {
        self.status().await.check.map(|it| it.missing)
    }

    /// Returns the version, and the store's keys for it.
    async fn put_and_locate(&self, key: &str, len: usize) -> (Version, Vec<String>) {
        let before = self.remote.keys();
        let version = self.put_in_tier(key, len).await;
        let mut keys = self.remote.keys();
        keys.retain(|it| !before.contains(it));
        (version, keys)
    }
}

#[test]
fn a_scan_finds_each_kind_of_loss_and_deletes_nothing() {
    on_store(LONG_DAY_S, async |store| {
        let mut keys = Vec::new();
        for (name, len) in [("a", CHUNKED), ("b", CHUNKED), ("c", CHUNKED), ("d", LARGE)] {
            let (_, mut own) = store.put_and_locate(name, len).await;
            keys.push(own.pop().unwrap());
        }
        store.put_in_tier("intact", LARGE).await;
        store.scan().await;
        assert_eq!(store.status().await.check.unwrap().intact, 5);

        let whole = store.remote.objects.lock().clone();
        let mut damaged = whole.clone();
        damaged.remove(&keys[0]);
        damaged.insert(keys[1].clone(), whole[&keys[1]].slice(..100));
        damaged.insert(keys[2].clone(), with_wrong_bit(&whole[&keys[2]]));
        // The list of the large body.
        damaged.remove(&keys[3]);
        store.remote.objects.lock().clone_from(&damaged);
        store.scan().await;
        assert_eq!(store.missing().await, Some(4));
        store.restart_gateways().await;
        pass_seconds(60).await;
        assert_eq!(store.missing().await, Some(4));
        let status = store.status().await;
        assert_eq!((status.bodies, status.last_error), (5, None));
        assert!(*store.remote.objects.lock() == damaged);

        *store.remote.objects.lock() = whole;
        until("the losses to end", async || {
            store.missing().await == Some(0)
        })
        .await;
    });
}

#[test]
fn snapshots_during_a_scan_are_no_failure_of_the_tier() {
    on_store(LONG_DAY_S, async |store| {
        for number in 0..40 {
            store.put_in_tier(&format!("key{number}"), CHUNKED).await;
        }
        let gateway = store.gateway();
        let catalog = gateway.catalog();
        for _ in 0..5 {
            store.tiers().request_scan(TIER).await.unwrap();
            while store.status().await.is_scanning {
                let bucket = store.bucket().await;
                let snapshot = catalog.create_snapshot(&bucket, "one", false, None);
                let generation = snapshot.await.unwrap().generation;
                catalog.delete_snapshot(&bucket, generation).await.unwrap();
            }
            let status = store.status().await;
            assert_eq!((status.failed, status.last_error), (0, None));
        }
    });
}

#[test]
fn snapshots_during_moves_are_no_failure_of_the_tier() {
    on_store(LONG_DAY_S, async |store| {
        let gateway = store.gateway();
        let catalog = gateway.catalog();
        let puts = async {
            for number in 0..150 {
                let line = format!("PUT /bucket/key{number}");
                let answer = store.try_ask(1, &line, &[IN_TIER], body(CHUNKED));
                // A snapshot can interrupt the client's write too.
                let status = answer.await.unwrap().status().as_u16();
                assert!(matches!(status, 200 | 503), "{line}: {status}");
            }
        };
        let snapshots = async {
            loop {
                let bucket = store.bucket().await;
                let snapshot = catalog.create_snapshot(&bucket, "one", false, None);
                let generation = snapshot.await.unwrap().generation;
                catalog.delete_snapshot(&bucket, generation).await.unwrap();
                assert_eq!(store.status().await.last_error, None);
            }
        };
        tokio::select! {
            biased;
            () = puts => {}
            () = snapshots => {}
        }
    });
}

#[test]
fn a_loss_ends_with_its_version() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_tier("key", CHUNKED).await;
        store.remote.objects.lock().clear();
        store.scan().await;
        assert_eq!(store.missing().await, Some(1));
        store.delete(&version).await;
        assert_eq!(store.missing().await, Some(0));
    });
}

#[test]
fn a_store_that_is_down_has_lost_nothing_and_is_scanned_again() {
    on_store(LONG_DAY_S, async |store| {
        store.put_in_tier("key", CHUNKED).await;
        store.remote.behave(Behaviour::RefusesConnections);
        store.scan().await;
        let status = store.status().await;
        assert!(status.failed > 0);
        assert_eq!(status.check.map(|it| (it.intact, it.missing)), Some((0, 0)));
        store.remote.behave(Behaviour::Works);
        until("a scan that succeeds", async || {
            store.status().await.failed == 0
        })
        .await;
    });
}
