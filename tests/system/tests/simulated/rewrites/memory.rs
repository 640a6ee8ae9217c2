//! Ciphertext on its way elsewhere counts towards the gateway's memory for bodies.

use super::*;
use futures_util::{FutureExt as _, TryStreamExt as _};
use ringfort_coordinator::Reservation;
use ringfort_types::manifest::ChunkRef;
use tokio::task::unconstrained;
use tokio::time::timeout;

impl Store {
    /// Takes the memory for as many of these chunks as there is.
    fn take_memory(&self, chunk: &ChunkRef) -> Vec<Reservation> {
        let coordinator = self.objects.coordinator();
        let take = || unconstrained(coordinator.reserve_whole(chunk)).now_or_never();
        std::iter::from_fn(take).collect()
    }

    /// Checks that `work` does not end without memory for `chunk`, and then lets it have that.
    async fn starve<T>(&self, chunk: &ChunkRef, work: impl Future<Output = T>) -> T {
        pass_seconds(3).await;
        let (taken, mut work) = (self.take_memory(chunk), Box::pin(work));
        let waited = timeout(Duration::from_secs(5), &mut work).await;
        assert!(waited.is_err(), "it needs no memory");
        drop(taken);
        work.await
    }
}

#[test]
fn a_relocation_waits_for_memory_to_copy_and_to_read_back() {
    on_store(async |store| {
        let (id, object) = (store.put(CHUNKED).await, store.object());
        let version = object.find(Some(&id), true).await.unwrap();
        let chunk = *version.head.body.named_chunks().next().unwrap();
        let staged = store.starve(&chunk, object.stage_relocation(version)).await;
        let swapping = Box::pin(object.swap_in(staged.unwrap()));
        store.starve(&chunk, swapping).await.unwrap();
        assert_eq!(store.get(&id).await.body, body(CHUNKED));
    });
}

#[test]
fn a_sealed_replica_takes_memory_but_never_waits_for_it() {
    on_store(async |store| {
        let (id, object) = (store.put(CHUNKED).await, store.object());
        let version = object.find(Some(&id), true).await.unwrap();
        let chunk = *version.head.body.named_chunks().next().unwrap();
        let export = async || {
            let (_, sealed) = object
                .read_sealed_chunks(&version, 0..usize::MAX)
                .await
                .unwrap();
            sealed.try_collect::<Vec<_>>().await.unwrap()
        };
        pass_seconds(3).await;
        let room = store.take_memory(&chunk).len();
        let unsent = export().await;
        let taken = store.take_memory(&chunk);
        assert!(taken.len() < room);
        assert_eq!(export().await.concat(), unsent.concat());
    });
}
