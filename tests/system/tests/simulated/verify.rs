//! The check from objects to chunks, in the smallest pages that it can make.

#![allow(clippy::unwrap_used, reason = "test code")]

use bytes::Bytes;
use http::Method;
use ringfort_admin_api::bucket_restore::BucketRestoreRequest;
use ringfort_admin_api::verify::{VerifyReport, VerifyRequest};
use ringfort_gateway::Gateway;
use ringfort_objects::verify::{VerifyError, verify_page};
use ringfort_s3::names::BucketName;
use ringfort_tests::clients::client::{Client, Request, create_bucket};
use ringfort_tests::whole::calm::on_cluster;
use ringfort_tests::whole::cluster::Cluster;
use ringfort_types::id::{ObjectKey, RowKey};
use ringfort_types::manifest::{ChunkRef, KeyState};
use std::sync::Arc;
use std::time::Duration;

pub(crate) const INLINE: usize = 10;
/// More chunks than one page reads.
pub(crate) const CHUNKED: usize = 40_000;

/// A cluster with the buckets `plain` and `versioned`.
pub(crate) struct Store {
    pub(crate) client: Client,
    pub(crate) gateway: Arc<Gateway>,
}

impl Store {
    pub(crate) async fn new(cluster: &Cluster) -> Self {
        let clients = cluster.clients(1);
        let mut client = Client::new(&clients, Duration::from_secs(60));
        for bucket in ["plain", "versioned"] {
            create_bucket(&clients, bucket).await.unwrap();
        }
        let mut request = Request::new(Method::PUT, "/versioned");
        request.query = &[("versioning", "")];
        request.body =
            "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>".into();
        client.insist(request).await.unwrap();
        let gateway = Arc::clone(&cluster.gateways.0[0].lock().running.as_ref().unwrap().1);
        Self { client, gateway }
    }

    /// Returns the version's id.
    pub(crate) async fn put(&mut self, path: &str, len: usize) -> String {
        let mut request = Request::new(Method::PUT, path);
        request.body = Bytes::from(vec![7; len]);
        let answer = self.client.insist(request).await.unwrap();
        answer
            .header("x-amz-version-id")
            .unwrap_or("null")
            .to_owned()
    }

    pub(crate) async fn delete(&mut self, path: &str) {
        let request = Request::new(Method::DELETE, path);
        self.client.insist(request).await.unwrap();
    }

    pub(crate) async fn chunks(&self, bucket: &str, key: &str) -> Vec<ChunkRef> {
        let (name, coordinator) = (
            BucketName::parse(bucket).unwrap(),
            self.gateway.coordinator(),
        );
        let bucket = self.gateway.catalog().bucket_fresh(&name).await;
        let bucket = bucket.unwrap().unwrap().reference;
        let row = RowKey::object(bucket.id, ObjectKey::parse(key).unwrap());
        let read = coordinator.read::<KeyState>(bucket, &row, false).await;
        let head = read.unwrap().state.unwrap().head.unwrap();
        coordinator.body_list(&head.body).await.unwrap().chunks
    }

    /// Deletes the last chunk of an object from all replicas.
    pub(crate) async fn lose_chunk(&self, bucket: &str, key: &str) {
        let coordinator = self.gateway.coordinator();
        let last = self.chunks(bucket, key).await.pop().unwrap();
        coordinator.delete_chunks(vec![last], Duration::ZERO);
        tokio::time::sleep(Duration::from_secs(10)).await;
        coordinator.read_chunk(last, 0..1).await.unwrap_err();
    }
}

pub(crate) async fn verify(
    gateway: &Gateway,
    mut request: VerifyRequest,
) -> Result<VerifyReport, VerifyError> {
    let mut report = VerifyReport::default();
    loop {
        let page = verify_page(gateway.objects(), &request, Duration::ZERO).await?;
        report.add(page.report);
        request.cursor = page.next;
        if request.cursor.is_none() {
            return Ok(report);
        }
    }
}

fn only(bucket: &str) -> VerifyRequest {
    VerifyRequest {
        bucket: Some(bucket.to_owned()),
        ..VerifyRequest::default()
    }
}

#[test]
fn every_version_that_lacks_a_chunk_is_named_once() {
    on_cluster(1, async |cluster| {
        let mut store = Store::new(&cluster).await;
        for (key, len) in [("a", INLINE), ("b", CHUNKED), ("c", 0), ("d", CHUNKED)] {
            store.put(&format!("/plain/{key}"), len).await;
            store.put("/versioned/k", len).await;
        }
        let whole = verify(&store.gateway, VerifyRequest::default())
            .await
            .unwrap();
        assert!(whole.is_clean(), "{whole:?}");
        assert_eq!((whole.versions, whole.bytes_read), (8, 160_020));

        let older = store.put("/versioned/k", CHUNKED).await;
        store.lose_chunk("versioned", "k").await;
        store.delete("/versioned/k").await;
        store.lose_chunk("plain", "b").await;
        for is_quick in [false, true] {
            let request = VerifyRequest {
                is_quick,
                ..VerifyRequest::default()
            };
            let report = verify(&store.gateway, request).await.unwrap();
            let named = report.unreadable.iter();
            let named: Vec<_> = named
                .map(|it| [&*it.bucket, &*it.key, &*it.version_id])
                .collect();
            assert_eq!(named, [["plain", "b", "null"], ["versioned", "k", &*older]]);
            assert_eq!((report.versions, report.unchecked.len()), (9, 0));
        }
        let plain = verify(&store.gateway, only("plain")).await.unwrap();
        assert_eq!((plain.versions, plain.unreadable.len()), (4, 1));
        verify(&store.gateway, only("absent")).await.unwrap_err();
        let garbled = VerifyRequest {
            cursor: Some("ff".to_owned()),
            ..VerifyRequest::default()
        };
        assert!(matches!(
            verify(&store.gateway, garbled).await,
            Err(VerifyError::Cursor)
        ));
    });
}

#[test]
fn a_rewind_puts_no_lost_version_over_a_readable_one() {
    on_cluster(1, async |cluster| {
        let mut store = Store::new(&cluster).await;
        store.put("/versioned/k", CHUNKED).await;
        store.lose_chunk("versioned", "k").await;
        let mut request = BucketRestoreRequest {
            to_ms: store.gateway.coordinator().environment().now_ms(),
            ..BucketRestoreRequest::default()
        };
        verify(&store.gateway, only("versioned")).await.unwrap();
        tokio::time::sleep(Duration::from_secs(5)).await;
        store.put("/versioned/k", INLINE).await;

        let bucket = store.gateway.catalog().require_bucket("versioned").await;
        let (bucket, objects) = (bucket.unwrap(), store.gateway.objects());
        for is_preview in [true, false] {
            request.is_preview = is_preview;
            let page = objects.rewind_page(&bucket, &request, Duration::MAX, None);
            let page = page.await.unwrap();
            assert!(page.changes.is_empty() && page.failures[0].is_version_gone);
        }
    });
}

#[test]
fn an_object_that_is_deleted_while_it_is_read_is_not_named() {
    on_cluster(2, async |cluster| {
        let mut store = Store::new(&cluster).await;
        // So large that the deletion ends before the reads reach the last chunk, which is gone as after the grace period.
        store.put("/plain/k", 50 * CHUNKED).await;
        store.lose_chunk("plain", "k").await;
        let (gateway, mut request) = (Arc::clone(&store.gateway), only("plain"));
        let first = verify_page(gateway.objects(), &request, Duration::ZERO).await;
        request.cursor = first.unwrap().next;
        let rest = verify_page(gateway.objects(), &request, Duration::MAX);
        let (rest, ()) = tokio::join!(rest, async {
            tokio::time::sleep(Duration::from_millis(30)).await;
            store.delete("/plain/k").await;
        });
        assert_eq!(rest.unwrap().report, VerifyReport::default());

        store.delete("/plain").await;
        assert!(verify(&gateway, request).await.unwrap().is_clean());
    });
}
