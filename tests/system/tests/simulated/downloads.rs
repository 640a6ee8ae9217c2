//! A download finishes whatever becomes of its object. The grace period is 5 s here, and orphans are old after 60 s.

#![allow(clippy::unwrap_used, reason = "test code")]

use crate::tiers::{LARGE, LONG_DAY_S, Store, body, on_store, pass_seconds, until};
use futures_util::TryStreamExt as _;
use ringfort_coordinator::BodyStream;
use ringfort_objects::System;
use ringfort_s3::names::BucketName;
use ringfort_types::id::ObjectKey;
use std::sync::Arc;

/// Far more chunks than are read ahead.
const LONG: usize = 60_000;

impl Store {
    /// Begins a download through the first gateway. Changes go through the second.
    async fn begin_download(&self, bucket: &str, key: &str) -> BodyStream {
        let (gateway, name) = (self.gateway(), BucketName::parse(bucket).unwrap());
        let bucket = gateway.catalog().bucket_fresh(&name).await;
        let (bucket, key) = (bucket.unwrap().unwrap(), ObjectKey::parse(key).unwrap());
        let object = gateway.objects().object(&System, &bucket, &key);
        let version = Box::pin(object.find(None, true)).await.unwrap();
        let reading = Box::pin(object.read(&version, 0..version.head.size));
        reading.await.unwrap()
    }

    fn nodes(&self) -> Vec<Arc<ringfort_storage_node::node::Node>> {
        let machines = self.cluster.machines.iter();
        machines
            .map(|it| Arc::clone(&it.lock().running.as_ref().unwrap().node))
            .collect()
    }

    pub(crate) fn chunks(&self) -> u64 {
        let engines = self.nodes().into_iter().flat_map(|it| it.engines());
        engines.map(|it| it.stats().chunks).sum()
    }
}

async fn finish(download: BodyStream, len: usize) {
    let pieces: Vec<_> = download.try_collect().await.unwrap();
    assert!(pieces.concat() == body(len), "{len} bytes");
}

#[test]
fn a_slow_download_finishes_and_then_the_space_returns() {
    on_store(LONG_DAY_S, async |store| {
        store.send("PUT /plain", &[], "").await;
        store.send("PUT /plain/replaced", &[], body(LONG)).await;
        let older = store.put("older", LONG + 1, &[]).await;
        pass_seconds(2).await;
        let held = store.chunks();
        store.send("PUT /plain/unread", &[], body(LONG)).await;
        let replaced = store.begin_download("plain", "replaced").await;
        let removed = store.begin_download("bucket", "older").await;

        store.send("PUT /plain/replaced", &[], "new").await;
        store.send("DELETE /plain/unread", &[], "").await;
        store.put("older", 1, &[]).await;
        store.delete(&older).await;
        pass_seconds(8).await;
        assert_eq!(store.chunks(), held, "only what nobody reads has gone");

        // A node that stops runs all deletions that wait. Garbage collection then asks for them again.
        for node in store.nodes() {
            node.shutdown().await;
        }
        store.cluster.gateways.0[1].lock().crash();
        store.cluster.gateways.0[1].lock().start();
        pass_seconds(80).await;
        finish(replaced, LONG).await;
        finish(removed, LONG + 1).await;
        until("no chunks", async || store.chunks() == 0).await;
    });
}

#[test]
fn a_download_that_dies_with_its_gateway_holds_nothing() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put("k", LONG, &[]).await;
        let _download = store.begin_download("bucket", "k").await;
        store.delete(&version).await;
        pass_seconds(10).await;
        assert!(store.chunks() > 0);
        store.cluster.gateways.0[0].lock().crash();
        pass_seconds(7).await;
        assert_eq!(store.chunks(), 0);
    });
}

#[test]
fn downloads_outlast_a_move_to_a_tier_and_a_deletion_there() {
    on_store(LONG_DAY_S, async |store| {
        let version = store.put_in_outage("k", LARGE, &[]).await;
        let from_cluster = store.begin_download("bucket", "k").await;
        store.end_outage(&version).await;
        let from_tier = store.begin_download("bucket", "k").await;
        store.delete(&version).await;
        pass_seconds(20).await;
        finish(from_cluster, LARGE).await;
        finish(from_tier, LARGE).await;
        store.await_empty_tier().await;
        until("no chunks", async || store.chunks() == 0).await;
    });
}
