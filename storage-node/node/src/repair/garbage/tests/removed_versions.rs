//! Tests that garbage collection frees the rows of removed object versions if no gateway has done so.

use super::*;
use ringfort_ring::ballot::Ballot;
use ringfort_ring::hlc::Timestamp;
use ringfort_ring::register::versions::{Version, Versions};

#[tokio::test]
async fn the_row_of_a_removed_version_below_a_live_object_is_freed() {
    let mut cluster = Collected::new().await;
    let [old, new] = [1, 2].map(|ms| Ballot::last_at(Timestamp::from_ms(ms)));
    let key = row(BUCKET.id, "k");
    let left = RowKey::object(BUCKET.id, key.key.row_of(old));
    for (row, id, removed) in [(&left, old, None), (&key, new, Some(old))] {
        let operation = cluster.coordinator().operation(None);
        let mut state = state(BodyOwner::Operation(operation.id), BodyPlace::INLINE, 4);
        let newest = Some(Version {
            id,
            is_null: false,
            made_ms: 1,
        });
        state.set_versions(Versions {
            newest,
            null: None,
            removed,
        });
        let body = InlineBody::New(Bytes::from_static(b"body"));
        cluster
            .propose(BUCKET, row, &operation, state, body)
            .await
            .unwrap();
    }
    for disk in cluster.disks() {
        disk.checkpoint().await.unwrap();
    }
    cluster.collect(1).await;
    for (row, body) in [(&left, ""), (&key, "body")] {
        let read = cluster.coordinator().read::<KeyState>(BUCKET, row, true);
        assert_eq!(read.await.unwrap().body, body);
    }
}
