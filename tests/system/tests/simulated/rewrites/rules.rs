//! What may happen between the steps of one rewrite.

use super::*;
use futures_util::TryStreamExt as _;
use ringfort_coordinator::{BodySwap, SwapOutcome};
use ringfort_objects::swap::RewriteOutcome::{OldBodyRetained, Rewritten};
use ringfort_rewrite::RewriteAction::{Encrypt, Reencrypt};
use ringfort_rewrite::{RoomBudget, rewrite_version};
use ringfort_types::id::RowKey;
use ringfort_types::manifest::KeyState;

impl Store {
    pub(super) fn row(&self) -> RowKey {
        RowKey::object(self.bucket.reference.id, self.key.clone())
    }

    /// Only the swap, without the checks before it and the release after it.
    async fn swap(&self, old: &ObjectHead, new: &ObjectHead) -> Option<SwapOutcome> {
        let swap = BodySwap {
            old,
            new,
            inline: Bytes::new(),
            class_change: None,
        };
        self.objects
            .coordinator()
            .swap_body(self.bucket.reference, &self.row(), &swap)
            .await
            .ok()
    }
}

#[test]
fn an_open_rewrite_is_hidden_and_outlasts_collection_labels_and_new_versions() {
    on_store(async |store| {
        let id = store.put(CHUNKED).await;
        let (old, staged) = (store.head(&id).await, store.stage(&id).await);
        let uploads = store
            .send(Method::GET, "/bucket", &[("uploads", "")], "")
            .await;
        assert!(!String::from_utf8_lossy(&uploads.body).contains("<Upload>"));
        store.label(&id, "tagging", TAGS).await;
        store.put(INLINE).await;
        store.label(&id, "legal-hold", HOLD).await;
        pass_seconds(30).await;
        assert_eq!(store.object().swap_in(staged).await.unwrap(), Rewritten);
        pass_seconds(30).await;
        let read = store.get(&id).await;
        assert_eq!(read.body, body(CHUNKED));
        assert_eq!(read.header("x-amz-tagging-count"), Some("1"));
        assert_eq!(read.header("x-amz-object-lock-legal-hold"), Some("ON"));
        assert_eq!(store.copies(&old), 0);
    });
}

#[test]
fn an_abandoned_rewrite_expires_and_cannot_be_swapped_in() {
    on_store(async |store| {
        let id = store.put(CHUNKED).await;
        let (old, staged) = (store.head(&id).await, store.stage(&id).await);
        pass_seconds(100).await;
        assert_eq!(store.copies(&staged.new), 0);
        assert_eq!(
            store.swap(&old, &staged.new).await,
            Some(SwapOutcome::Outdated)
        );
        assert_eq!(store.get(&id).await.body, body(CHUNKED));
    });
}

#[test]
fn a_late_swap_neither_undoes_another_rewrite_nor_revives_a_version() {
    on_store(async |store| {
        let id = store.put(CHUNKED).await;
        rewrite_version(store.object(), &id, None, Encrypt, &RoomBudget::default())
            .await
            .unwrap();
        let stale = store.head(&id).await;
        rewrite_version(store.object(), &id, None, Reencrypt, &RoomBudget::default())
            .await
            .unwrap();
        assert_eq!(
            store.swap(&stale, &stale).await,
            Some(SwapOutcome::Outdated)
        );
        let staged = store.stage(&id).await;
        store.delete(&id).await;
        store.object().swap_in(staged).await.unwrap_err();
        let state = store.object().state().await.unwrap();
        assert!(state.head.is_none() && state.rewrites().is_empty());
    });
}

#[test]
fn chunks_cannot_pass_to_another_owner() {
    on_store(async |store| {
        let id = store.put(CHUNKED).await;
        let (old, staged) = (store.head(&id).await, store.stage(&id).await);
        let mixed = ObjectHead {
            owner: staged.new.owner,
            ..old.clone()
        };
        assert_eq!(store.swap(&old, &mixed).await, None);
    });
}

#[test]
fn a_body_that_does_not_read_back_replaces_nothing() {
    on_store(async |store| {
        let id = store.put(CHUNKED).await;
        let staged = store.stage(&id).await;
        store.lose_chunk(&staged.new).await;
        store.object().swap_in(staged).await.unwrap_err();
        assert_eq!(store.get(&id).await.body, body(CHUNKED));
    });
}

#[test]
fn old_chunks_stay_while_a_replica_is_down() {
    on_store(async |store| {
        let id = store.put(CHUNKED).await;
        let (old, staged) = (store.head(&id).await, store.stage(&id).await);
        store.cluster.machines[2].lock().crash(false);
        assert_eq!(
            store.object().swap_in(staged).await.unwrap(),
            OldBodyRetained
        );
        pass_seconds(100).await;
        assert_eq!(store.copies(&old), 2);
        store.cluster.machines[2].lock().start().unwrap();
        pass_seconds(60).await;
        assert_eq!(
            (store.copies(&old), store.copies(&store.head(&id).await)),
            (0, 3)
        );
    });
}

#[test]
fn old_chunks_stay_while_a_replica_answers_but_lacks_the_swap() {
    on_store(async |store| {
        let id = store.put(CHUNKED).await;
        let staged = store.stage(&id).await;
        pass_seconds(1).await;
        store.cluster.machines[2].lock().disk.set_hung(true);
        assert_eq!(
            store.object().swap_in(staged).await.unwrap(),
            OldBodyRetained
        );
    });
}

#[test]
fn the_row_that_a_promotion_left_is_encrypted_too() {
    on_store(async |store| {
        let id = store.put(INLINE).await;
        let marker = store.send(Method::DELETE, KEY, &[], "").await;
        store
            .delete(&VersionId::Id(
                marker.header("x-amz-version-id").unwrap().to_owned(),
            ))
            .await;
        pass_seconds(1).await;
        assert_eq!(store.unencrypted_rows(), 6);
        rewrite_version(store.object(), &id, None, Encrypt, &RoomBudget::default())
            .await
            .unwrap();
        assert_eq!(store.unencrypted_rows(), 0);
        assert_eq!(store.get(&id).await.body, body(INLINE));
    });
}

#[test]
fn a_swapped_version_becomes_current_before_its_row_is_written() {
    on_store(async |store| {
        let (id, newest) = (store.put(INLINE).await, store.put(1).await);
        let (old, staged) = (store.head(&id).await, store.stage(&id).await);
        assert_eq!(
            store.swap(&old, &staged.new).await,
            Some(SwapOutcome::Swapped)
        );
        assert_eq!(store.get(&id).await.body, body(INLINE));
        let (mut request, query) = (
            Request::new(Method::DELETE, KEY),
            [("versionId", newest.as_str())],
        );
        request.query = &query;
        assert!(
            client(&store.cluster)
                .ask(0, request)
                .await
                .answer
                .unwrap()
                .status()
                .is_success()
        );
        pass_seconds(30).await;
        assert_eq!(store.get(&id).await.body, body(INLINE));
        assert_eq!(store.unencrypted_rows(), 0);
    });
}

#[test]
fn a_reader_never_pairs_an_inline_amendment_with_a_rewritten_row() {
    on_store(async |store| {
        let (id, _) = (store.put(INLINE).await, store.put(1).await);
        store.label(&id, "tagging", TAGS).await;
        let earlier = store.object().state().await.unwrap();
        rewrite_version(store.object(), &id, None, Encrypt, &RoomBudget::default())
            .await
            .unwrap();
        let (head, bucket) = (store.head(&id).await, store.bucket.reference);
        let row = RowKey::object(bucket.id, store.key.row_of(head.version));
        let later = store
            .objects
            .coordinator()
            .read::<KeyState>(bucket, &row, true)
            .await
            .unwrap();
        assert_eq!(
            *earlier
                .resolve_row(head.version, later.state)
                .unwrap()
                .head
                .unwrap(),
            head
        );
    });
}

/// The download's holds never arrive, so nothing keeps its chunks.
#[test]
fn a_download_outlasts_rewrites_but_not_a_deletion() {
    on_store(async |store| {
        store
            .cluster
            .world
            .network
            .delay("HoldBodies", Duration::from_hours(24));
        let (id, object) = (store.put(100_000).await, store.object());
        let version = object.find(Some(&id), true).await.unwrap();
        let mut download = object.read(&version, 7..99_000).await.unwrap();
        let doomed = object.read(&version, 0..100_000).await.unwrap();
        let mut read = Vec::new();
        for until in [40_000, usize::MAX] {
            rewrite_version(object, &id, None, Reencrypt, &RoomBudget::default())
                .await
                .unwrap();
            pass_seconds(10).await;
            while read.len() < until
                && let Some(bytes) = download.try_next().await.unwrap()
            {
                read.extend_from_slice(&bytes);
            }
        }
        assert_eq!(read, body(100_000)[7..99_000]);
        store.put(100_000).await;
        store.delete(&id).await;
        doomed.try_collect::<Vec<_>>().await.unwrap_err();
    });
}

#[test]
fn encrypting_draws_a_fresh_data_key() {
    on_store(async |store| {
        let id = store.put(CHUNKED).await;
        let bare = store.head(&id).await.body.key().unwrap().bare().unwrap();
        rewrite_version(store.object(), &id, None, Encrypt, &RoomBudget::default())
            .await
            .unwrap();
        let envelope =
            ringfort_kms::Envelope::decode(store.head(&id).await.body.envelope().unwrap()).unwrap();
        let fresh = store.catalog.kms().open(&envelope, None).await.unwrap();
        assert_ne!(fresh.as_bytes(), bare.data_key().as_bytes());
    });
}
