//! CopyObject and restores: what is linked, and that a link is as durable as an upload.

use super::*;
use ringfort_admin_api::bucket_restore::{BucketRestoreRequest, PostBucketRewind};
use ringfort_ring::change::LayoutChange;
use ringfort_ring::pool::PoolId;

#[test]
fn a_copy_moves_nothing_and_survives_its_source() {
    for settings in [Settings::calm(), coded()] {
        on_store_with(settings, async |store| {
            store.put(SOURCE, &[], BYTES).await;
            let etag = digest::etag(&content(BYTES));
            assert_eq!(store.copy(&[]).await, (etag, Traffic::only_links(4)));
            store.delete(SOURCE).await;
            assert_eq!(store.pieces(), 3 * 4);
            store.assert_reads(COPY, &[], BYTES).await;
            store.delete(COPY).await;
            assert_eq!(store.pieces(), 0);
        });
    }
}

#[test]
fn a_source_without_the_digests_is_read_and_still_linked() {
    on_store(async |store| {
        let sha256 = [("x-amz-checksum-algorithm", "SHA256")];
        store.put(SOURCE, &[], BYTES).await;
        let of_other_algorithm = store.copy(&sha256).await;
        store.upload(SOURCE, &[], 8_000).await;
        for (etag, traffic) in [of_other_algorithm, store.copy(&[]).await] {
            assert_eq!(etag, digest::etag(&content(BYTES)));
            assert_eq!((traffic.links, traffic.stores), (3 * 4, 0));
            assert!(traffic.fetches > 0);
        }
        store.assert_reads(COPY, &[], BYTES).await;
    });
}

#[test]
fn too_few_links_are_made_up_for_by_the_bytes() {
    for (settings, spare) in [(Settings::calm(), 1), (coded(), 0)] {
        on_store_with(settings, async move |store| {
            store.put(SOURCE, &[], BYTES).await;
            store.watch.lock().declining = spare;
            assert_eq!(store.copy(&[]).await.1.stores, 0);
            store.watch.lock().declining = spare + 1;
            assert_eq!(store.copy(&[]).await.1.stores, 3 * 4);
            store.delete(SOURCE).await;
            assert_eq!(store.pieces(), 3 * 4);
            store.assert_reads(COPY, &[], BYTES).await;
        });
    }
}

#[test]
fn a_copy_that_outlasts_its_source_asks_for_a_retry() {
    on_store(async |store| {
        store.put(SOURCE, &[], BYTES).await;
        store.watch.lock().declining = 3;
        for request in ["LinkChunk", "FetchChunk"] {
            store
                .cluster
                .world
                .network
                .delay(request, Duration::from_secs(4));
        }
        let deletion = async {
            sleep(Duration::from_millis(500)).await;
            store.delete(SOURCE).await;
        };
        let (copied, ()) = tokio::join!(store.client.copy(SOURCE, COPY, &[]), deletion);
        let refusal = format!("{:?}", copied.unwrap_err());
        assert!(refusal.contains("SlowDown"), "{refusal}");
    });
}

#[test]
fn only_long_chunks_link_and_only_into_their_pool() {
    on_store(async |store| {
        store.put(SOURCE, &[], 8_500).await;
        let (_, traffic) = store.copy(&[]).await;
        assert_eq!((traffic.links, traffic.stores), (3 * 2, 3));
        let change = LayoutChange::SetCode {
            class: None,
            code: "2+1".parse().ok(),
            zones: Vec::new(),
        };
        store.cluster.operator.change(change).await.unwrap();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(store.copy(&[]).await.1.links, 0);
        let head = store.head(COPY).await;
        let mut chunks = head.body.named_chunks();
        assert!(chunks.all(|it| PoolId::of_chunk(it.id.0).is_some()));
        store.put(SOURCE, &[], 8_500).await;
        assert_eq!(store.copy(&[]).await.1.links, 3 * 2);
        store.delete(SOURCE).await;
        store.assert_reads(COPY, &[], 8_500).await;
    });
}

#[test]
fn nothing_links_below_level_4() {
    on_store_with(Settings::calm_at(3), async |store| {
        store.upload(SOURCE, &[], 8_000).await;
        assert_eq!(store.head(SOURCE).await.part_digests(0), None);
        assert_eq!(store.copy(&[]).await.1.links, 0);
        store.assert_reads(COPY, &[], BYTES).await;
    });
}

#[test]
fn a_restore_links() {
    const VERSIONING: &str =
        "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    on_store(async |store| {
        store.configure(0, "/one", "versioning", VERSIONING).await;
        store.upload(SOURCE, KMS, 8_000).await;
        let body = BucketRestoreRequest {
            bucket: "one".to_owned(),
            to_ms: store.head(SOURCE).await.modified_ms + 1_000,
            ..BucketRestoreRequest::default()
        };
        sleep(Duration::from_secs(3)).await;
        store.put(SOURCE, &[], 100).await;
        let admin = store.cluster.admin(0);
        let (page, traffic) = store
            .traffic_of(admin.call(PostBucketRewind { body }))
            .await;
        assert_eq!(page.unwrap().changes.len(), 1);
        assert_eq!(traffic, Traffic::only_links(4));
        store.assert_reads(SOURCE, &[], BYTES).await;
    });
}
