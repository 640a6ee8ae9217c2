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
        store.slow_copies();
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

impl Store {
    /// Makes every copy read its source's bytes, and so slowly that a deleted source's chunks are gone first.
    fn slow_copies(&self) {
        self.watch.lock().declining = 3;
        for request in ["LinkChunk", "FetchChunk"] {
            let network = &self.cluster.world.network;
            network.delay(request, Duration::from_secs(4));
        }
    }

    /// Writes two versions of the source. Returns a request that restores the first, and that version's id.
    async fn overwrite_source(&self) -> (BucketRestoreRequest, String) {
        const VERSIONING: &str =
            "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        self.configure(0, "/one", "versioning", VERSIONING).await;
        self.upload(SOURCE, KMS, 8_000).await;
        let head = self.client.send(Method::HEAD, SOURCE, &[], Bytes::new());
        let head = head.await.unwrap();
        let first = head.header("x-amz-version-id").unwrap().to_owned();
        let request = BucketRestoreRequest {
            bucket: "one".to_owned(),
            to_ms: self.head(SOURCE).await.modified_ms + 1_000,
            ..BucketRestoreRequest::default()
        };
        sleep(Duration::from_secs(3)).await;
        self.put(SOURCE, &[], 100).await;
        (request, first)
    }
}

#[test]
fn a_restore_that_outlasts_its_source_reports_no_damage() {
    on_store(async |store| {
        let (body, first) = store.overwrite_source().await;
        store.slow_copies();
        let erasure = async {
            sleep(Duration::from_millis(500)).await;
            let request = Request {
                query: &[("versionId", &first)],
                ..Request::new(Method::DELETE, SOURCE)
            };
            let mut client = Client::new(&store.client.clients, Duration::from_secs(30));
            client.demand(0, request).await.unwrap();
        };
        let admin = store.cluster.admin(0);
        let (page, ()) = tokio::join!(admin.call(PostBucketRewind { body }), erasure);
        let page = format!("{:?}", page.unwrap());
        assert!(page.contains("deleted during the copy"), "{page}");
    });
}

#[test]
fn a_restore_links() {
    on_store(async |store| {
        let (body, _) = store.overwrite_source().await;
        let admin = store.cluster.admin(0);
        let (page, traffic) = store
            .traffic_of(admin.call(PostBucketRewind { body }))
            .await;
        assert_eq!(page.unwrap().changes.len(), 1);
        assert_eq!(traffic, Traffic::only_links(4));
        store.assert_reads(SOURCE, &[], BYTES).await;
    });
}
