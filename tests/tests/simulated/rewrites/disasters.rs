//! Rewrites when disks are full, and when a majority is lost for good.

use super::*;
use ringfort_catalog::RewriteAction::Encrypt;
use ringfort_control::recover::Wanted;
use ringfort_objects::rewrite::RewriteOutcome::{OldBodyRetained, Rewritten};

impl Store {
    /// Crashes all nodes but the third, and runs `unsafe-recover` there.
    async fn recover_from_the_third_node(&self) {
        let mut wanted = Wanted::default();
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
    }

    async fn check(&self, id: &VersionId, len: usize, is_encrypted: bool) {
        let read = self.get(id).await;
        assert!(read.body == body(len), "{len} bytes");
        let encryption = read.header("x-amz-server-side-encryption");
        assert_eq!(encryption.is_some(), is_encrypted, "{len} bytes");
    }
}

#[test]
fn a_rewrite_waits_while_the_disks_are_full_and_loses_nothing() {
    on_store(async |store| {
        let mut versions = Vec::new();
        for len in [INLINE, CHUNKED, CHUNKED] {
            versions.push((store.put(len).await, len));
        }
        let staged = store.stage(&versions[1].0).await;
        store.start(Encrypt).await;
        let machines = store.cluster.machines.iter();
        let platters: Vec<_> = machines.map(|it| it.lock().disk.platter.clone()).collect();
        for platter in &platters {
            platter.set_capacity(Some(platter.used_bytes() + 100_000));
        }
        while store.engines().iter().any(|it| it.has_room_for_copies()) {
            pass_seconds(1).await;
        }
        // Whether or not this swap finds room, its version must stay readable.
        drop(store.object().swap_in(staged).await);
        pass_seconds(100).await;
        let job = store.catalog.rewrites().await.unwrap().remove(0);
        assert!(!job.is_done, "{job:?}");
        for (id, len) in &versions {
            assert!(store.get(id).await.body == body(*len), "{len} bytes");
        }
        for platter in &platters {
            platter.set_capacity(Some(1 << 30));
        }
        assert_eq!(store.await_end().await.failed, 0);
        pass_seconds(100).await;
        for (id, len) in &versions {
            store.check(id, *len, true).await;
        }
        assert_eq!(store.unencrypted_rows(), 0);
    });
}

#[test]
fn a_survivor_that_missed_the_swap_still_has_the_old_body() {
    on_store(async |store| {
        let id = store.put(CHUNKED).await;
        let (old, staged) = (store.head(&id).await, store.stage(&id).await);
        let new = staged.head().clone();
        pass_seconds(1).await;
        store.cluster.machines[2].lock().crash(false);
        let outcome = store.object().swap_in(staged).await.unwrap();
        assert_eq!(outcome, OldBodyRetained);
        pass_seconds(100).await;
        store.recover_from_the_third_node().await;
        pass_seconds(100).await;
        store.check(&id, CHUNKED, false).await;
        assert_eq!((store.copies(&old), store.copies(&new)), (1, 0));
        let outcome = store.object().rewrite(&id, Encrypt).await.unwrap();
        assert_eq!(outcome, Rewritten);
        store.check(&id, CHUNKED, true).await;
    });
}

#[test]
fn a_job_ends_after_a_recovery_that_interrupts_it() {
    on_store(async |store| {
        let mut versions = Vec::new();
        for len in [INLINE, CHUNKED].repeat(6) {
            versions.push((store.put(len).await, len));
        }
        let before = store.unencrypted_rows();
        store.start(Encrypt).await;
        while store.unencrypted_rows() > before * 2 / 3 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        assert_ne!(store.unencrypted_rows(), 0);
        store.recover_from_the_third_node().await;
        assert_eq!(store.await_end().await.failed, 0);
        pass_seconds(100).await;
        for (id, len) in &versions {
            store.check(id, *len, true).await;
        }
        assert_eq!(store.unencrypted_rows(), 0);
    });
}
