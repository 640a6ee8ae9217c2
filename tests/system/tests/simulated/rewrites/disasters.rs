//! Rewrites when disks are full, and when a majority is lost for good.

use super::*;
use ringfort_control::recover::RecoveryOptions;
use ringfort_kms::KeyName;
use ringfort_objects::swap::RewriteOutcome::{OldBodyRetained, Rewritten};
use ringfort_rewrite::RewriteAction::{Encrypt, Rewrap};
use ringfort_rewrite::{Rewrites, RoomBudget, rewrite_version};
use ringfort_tests::whole::hold;
use ringfort_types::manifest::KeyState;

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
    }

    /// Sets the free space of all disks, and waits until their nodes know whether they are full.
    async fn leave_free(&self, bytes: u64) {
        self.cluster.leave_free(bytes);
        let is_unaware =
            |it: &ringfort_engine::Engine| it.is_full() != (bytes < it.reserve_bytes());
        while self.engines().iter().any(is_unaware) {
            pass_seconds(1).await;
        }
    }

    async fn key_state(&self) -> Option<KeyState> {
        let (coordinator, row) = (self.objects.coordinator(), self.row());
        let read = coordinator.read(self.bucket.reference, &row, false).await;
        read.unwrap().state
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
        store.cluster.leave_free(100_000);
        while store.engines().iter().any(|it| it.has_room_for_copies()) {
            pass_seconds(1).await;
        }
        // Whether or not this swap finds room, its version must stay readable.
        drop(store.object().swap_in(staged).await);
        pass_seconds(100).await;
        let job = Rewrites(&store.catalog).list().await.unwrap().remove(0);
        assert!(!job.is_done, "{job:?}");
        for (id, len) in &versions {
            assert!(store.get(id).await.body == body(*len), "{len} bytes");
        }
        store.cluster.leave_free(1 << 30);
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
        let new = staged.new.clone();
        pass_seconds(1).await;
        store.cluster.machines[2].lock().crash(false);
        let outcome = store.object().swap_in(staged).await.unwrap();
        assert_eq!(outcome, OldBodyRetained);
        pass_seconds(100).await;
        store.recover_from_the_third_node().await;
        pass_seconds(100).await;
        store.check(&id, CHUNKED, false).await;
        assert_eq!((store.copies(&old), store.copies(&new)), (1, 1));
        hold::release(&store.cluster).await.unwrap();
        pass_seconds(100).await;
        assert_eq!((store.copies(&old), store.copies(&new)), (1, 0));
        let outcome = rewrite_version(store.object(), &id, None, Encrypt, &RoomBudget::default())
            .await
            .unwrap();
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

#[test]
fn a_rewrite_of_older_versions_leaves_the_reserve_to_deletes() {
    let settings = Settings {
        reserve_bytes: 64 << 20,
        ..Settings::calm()
    };
    on_store_with(settings, async |store| {
        let mut versions = Vec::new();
        for len in [INLINE, CHUNKED, CHUNKED, CHUNKED] {
            versions.push((store.put(len).await, len));
        }
        store.send(Method::DELETE, KEY, &[], "").await;
        for action in [Encrypt, Rewrap] {
            let staged = store.stage(&versions[1].0).await;
            let unused = staged.new.clone();
            store.leave_free(48 << 20).await;
            let refused = store.object().swap_in(staged).await.unwrap_err();
            assert_eq!(refused.describe(), "the disks are full");
            // Just past the grace period: garbage collection would take longer.
            pass_seconds(6).await;
            assert_eq!(store.copies(&unused), 0);

            let before = store.key_state().await;
            store.start(action).await;
            pass_seconds(20).await;
            let job = Rewrites(&store.catalog).list().await.unwrap().remove(0);
            let paused = (job.progress.rewritten, job.progress.last_error.as_deref());
            assert_eq!(paused, (0, Some("the disks are full")), "{action:?}");
            assert!(store.key_state().await == before, "{action:?} has written");

            let (doomed, _) = versions.remove(1);
            let head = store.head(&doomed).await;
            store.delete(&doomed).await;
            pass_seconds(15).await;
            assert_eq!(store.copies(&head), 0);

            store.leave_free(1 << 30).await;
            let progress = store.await_end().await;
            assert_eq!(
                (progress.rewritten, progress.last_error),
                (versions.len() as u64, None)
            );
            for (id, len) in &versions {
                store.check(id, *len, true).await;
            }
            let (kms, master) = (store.catalog.kms(), KeyName::master());
            kms.rotate(&master, None, false).await.unwrap();
        }
    });
}
