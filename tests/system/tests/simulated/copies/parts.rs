//! UploadPartCopy: which ranges link, and which key their upload gets.

use super::*;
use futures_util::future::try_join_all;

const OTHER: &str = "/one/other";

impl Store {
    /// Copies [`BYTES`] in parts, all at once and through both gateways. Returns the ETag.
    async fn copy_in_parts(
        &self,
        (from, to): (&str, &str),
        headers: Headers<'_>,
        part_len: usize,
    ) -> (String, Traffic) {
        let upload = &self.client.begin(to, headers).await.unwrap();
        let parts = (1..).zip(ranges(BYTES, part_len));
        let parts = parts.map(|(number, range): (usize, _)| async move {
            let client = self.client.through(number % 2);
            client.copy_part(upload, number, from, range).await
        });
        let (etags, traffic) = self.traffic_of(try_join_all(parts)).await;
        let completed = self.client.complete(upload, &etags.unwrap()).await;
        self.assert_reads(to, &[], BYTES).await;
        (completed.unwrap(), traffic)
    }
}

#[test]
fn a_copy_in_the_parts_of_its_source_reads_nothing() {
    on_store_with(coded(), async |store| {
        for headers in [&[][..], S3] {
            let linked = (
                store.upload(SOURCE, headers, 8_000).await,
                Traffic::only_links(4),
            );
            for paths in [(SOURCE, OTHER), (OTHER, COPY)] {
                assert_eq!(store.copy_in_parts(paths, headers, 8_000).await, linked);
            }
            let (source, copy) = (store.head(SOURCE).await, store.head(COPY).await);
            assert_eq!(source.body.key() == copy.body.key(), headers.is_empty());
            assert_eq!(copy.checksums.len(), 1);
        }
        store.delete(SOURCE).await;
        store.delete(OTHER).await;
        store.assert_reads(COPY, &[], BYTES).await;
        assert_eq!(store.pieces(), 3 * 4);
    });
}

#[test]
fn other_ranges_link_their_whole_chunks_and_seal_the_cut_ones() {
    on_store(async |store| {
        store.upload(SOURCE, &[], 8_000).await;
        let (etag, traffic) = store.copy_in_parts((SOURCE, COPY), &[], 9_000).await;
        let body = content(BYTES);
        assert_eq!(
            etag,
            digest::etag_of_parts(&[&body[..9_000], &body[9_000..]])
        );
        assert_eq!((traffic.links, traffic.stores), (3 * 3, 3 * 2));
        let (_, traffic) = store.copy_in_parts((SOURCE, COPY), &[], 3_000).await;
        assert_eq!(traffic.links, 0);
    });
}

/// Appends by UploadPartCopy leave such a body. Its list of chunks would grow until no part could hold it.
#[test]
fn a_copy_joins_many_short_chunks() {
    on_store(async |store| {
        let (client, body) = (&store.client, content(BYTES));
        let (upload, mut etags) = (client.begin(SOURCE, &[]).await.unwrap(), Vec::new());
        let appended = (8_000..BYTES).step_by(125).map(|start| start..start + 125);
        for (number, range) in (1..).zip(std::iter::once(0..8_000).chain(appended)) {
            let part = client.put_part(&upload, number, body.slice(range));
            etags.push(part.await.unwrap());
        }
        client.complete(&upload, &etags).await.unwrap();
        let (_, traffic) = store.copy_in_parts((SOURCE, COPY), &[], BYTES).await;
        assert_eq!((traffic.links, traffic.stores), (0, 3 * 4));
    });
}

#[test]
fn parts_link_only_without_encryption_or_with_sse_s3_on_both_sides() {
    on_store(async |store| {
        let plain: Headers<'_> = &[];
        for (from, to) in [(KMS, KMS), (plain, S3), (KMS, plain)] {
            store.put(SOURCE, from, BYTES).await;
            let (_, traffic) = store.copy_in_parts((SOURCE, COPY), to, 8_000).await;
            assert_eq!(traffic.links, 0, "{from:?} to {to:?}");
        }
    });
}

#[test]
fn a_copy_in_parts_of_an_encrypted_source_is_encrypted() {
    on_store(async |store| {
        let plain: Headers<'_> = &[];
        for (from, links) in [(plain, 3 * 4), (S3, 3 * 4), (KMS, 0)] {
            store.put(SOURCE, from, BYTES).await;
            let (_, traffic) = store.copy_in_parts((SOURCE, COPY), plain, 8_000).await;
            let is_encrypted = store.head(COPY).await.body.envelope().is_some();
            assert_eq!((is_encrypted, traffic.links), (from != plain, links));
        }
    });
}

#[test]
fn an_encrypted_source_joins_no_unencrypted_part() {
    on_store(async |store| {
        let client = &store.client;
        store.put(SOURCE, S3, BYTES).await;
        for (headers, is_refused) in [(&[][..], true), (S3, false)] {
            let upload = client.begin(COPY, headers).await.unwrap();
            client.put_part(&upload, 1, content(BYTES)).await.unwrap();
            let copied = client.copy_part(&upload, 2, SOURCE, 0..BYTES).await;
            let refusal = copied.err().map(|it| it.contains("InvalidRequest"));
            assert_eq!(refusal, is_refused.then_some(true));
        }
    });
}

#[test]
fn the_first_part_decides_the_key_of_all() {
    on_store(async |store| {
        let (client, body) = (&store.client, content(BYTES));
        store.put(SOURCE, &[], BYTES).await;
        store.put(OTHER, &[], BYTES).await;

        let upload = client.begin(COPY, &[]).await.unwrap();
        let first = client.put_part(&upload, 1, body.slice(..8_000)).await;
        let second = client.copy_part(&upload, 2, SOURCE, 8_000..BYTES);
        let (second, traffic) = store.traffic_of(second).await;
        assert_eq!(traffic.links, 0);
        client
            .complete(&upload, &[first.unwrap(), second.unwrap()])
            .await
            .unwrap();
        store.assert_reads(COPY, &[], BYTES).await;

        // Both parts find the key undecided, and each offers that of its source.
        let upload = client.begin(COPY, &[]).await.unwrap();
        let network = &store.cluster.world.network;
        network.delay("Prepare", Duration::from_millis(100));
        let both = try_join_all([
            client.copy_part(&upload, 1, SOURCE, 0..8_000),
            client.copy_part(&upload, 2, OTHER, 8_000..BYTES),
        ]);
        let (etags, traffic) = store.traffic_of(both).await;
        assert_eq!((traffic.links, traffic.stores), (3 * 2, 3 * 2));
        client.complete(&upload, &etags.unwrap()).await.unwrap();
        store.assert_reads(COPY, &[], BYTES).await;
    });
}

/// Complete reads the upload, then its parts. A part that arrives in between has a key that it has not seen.
#[test]
fn a_completion_never_joins_a_part_with_an_earlier_key() {
    on_store(async |store| {
        let client = &store.client;
        store.put(SOURCE, &[], BYTES).await;
        let upload = client.begin(COPY, &[]).await.unwrap();
        let etags = [digest::etag(&content(BYTES))];
        let network = &store.cluster.world.network;
        network.delay("ReadParts", Duration::from_secs(1));
        let part = async {
            sleep(Duration::from_millis(100)).await;
            client.copy_part(&upload, 1, SOURCE, 0..BYTES).await
        };
        let (early, part) =
            tokio::join!(Box::pin(client.complete(&upload, &etags)), Box::pin(part));
        assert_eq!(part.unwrap(), etags[0]);
        assert!(early.unwrap_err().contains("InvalidPart"));
        client.complete(&upload, &etags).await.unwrap();
        store.assert_reads(COPY, &[], BYTES).await;
    });
}
