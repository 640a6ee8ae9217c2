//! Tests garbage collection in buckets that were removed, were lost in a forced recovery, or exist again.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_bucket_leaves_nothing_and_one_that_is_there_loses_nothing() {
    const LEN: usize = 100 << 10;
    let mut cluster = Collected::new().await;
    let live = BucketRef {
        id: BucketId([4; 16]),
        generation: Generation(2),
        ..BUCKET
    };
    for (name, bucket) in [("bucket/gone", BUCKET), ("bucket/live", live)] {
        let record = [&[1][..], &bucket.id.0, b"record"].concat();
        cluster.put(BucketRef::SYSTEM, name, &record).await;
    }
    // Raise the live bucket's generation counter, as a cancelled removal would. The collector then suspects that it was removed.
    cluster
        .coordinator()
        .raise(live, Generation(2))
        .await
        .unwrap();
    let upload = UploadId([9; 16]);
    for bucket in [BUCKET, live] {
        let operation = cluster.coordinator().operation(None);
        let begun = with_upload(upload);
        let key = row(bucket.id, "k");
        let begin = cluster.propose(bucket, &key, &operation, begun, InlineBody::None);
        begin.await.unwrap();
        cluster
            .store(bucket, "k", BodyOwner::Upload(upload), LEN)
            .await;
    }
    let raised = BucketRef {
        generation: Generation(1),
        ..BUCKET
    };
    cluster
        .coordinator()
        .raise(raised, Generation(1))
        .await
        .unwrap();
    let deleting = cluster.collect(3).await;
    assert_eq!((deleting.rows_buried, deleting.chunks_deleted), (0, 0));
    cluster.delete(BucketRef::SYSTEM, "bucket/gone").await;
    let gone = cluster.collect(3).await;
    assert_eq!(
        (gone.rows_buried, gone.chunks_deleted, gone.failed),
        (1, 2, 0)
    );
    cluster.pass(AGE + Duration::from_secs(2));
    cluster.collect(3).await;
    // Each disk keeps only what belongs to the live bucket: the row that defines it, the row of its key, and its upload's two
    // chunks.
    cluster.comes_to_chunks([2; 3]).await;
    assert_eq!(cluster.sizes(), [(2, 2); 3]);
    let key = row(live.id, "k");
    let read = cluster.coordinator().read::<KeyState>(live, &key, false);
    assert!(read.await.unwrap().state.unwrap().has_open(upload));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_objects_of_a_bucket_whose_settings_have_changed_are_not_all_read() {
    let mut cluster = Collected::new().await;
    // This setting also limits how many rows the collector reads in one step.
    cluster.collector.pace.tombstones_at_once = 10;
    let changed = BucketRef {
        generation: Generation(1),
        ..BUCKET
    };
    let record = [&[1][..], &BUCKET.id.0, b"record"].concat();
    cluster.put(BucketRef::SYSTEM, "bucket/b", &record).await;
    let raised = cluster.coordinator().raise(changed, Generation(1));
    raised.await.unwrap();
    for number in 0..100 {
        cluster.put(changed, &format!("k{number}"), b"value").await;
    }
    let read = cluster.collect(1).await.rows_read;
    assert!((1..=30).contains(&read), "{read}");
    cluster.delete(BucketRef::SYSTEM, "bucket/b").await;
    assert_eq!(cluster.collect(3).await.rows_buried, 100);
}

/// A forced recovery may continue with replicas that missed the removal of a bucket. The bucket then exists again, and new
/// writes to it must not be collected.
#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_that_comes_back_keeps_what_is_written_to_it() {
    let mut cluster = Collected::new().await;
    let name = "bucket/back";
    let record = [&[1][..], &BUCKET.id.0, b"record"].concat();
    cluster.put(BucketRef::SYSTEM, name, &record).await;
    cluster.put(BUCKET, "old", b"value").await;
    let at = |generation| BucketRef {
        generation: Generation(generation),
        ..BUCKET
    };
    let raised = cluster.coordinator().raise(at(1), Generation(1));
    raised.await.unwrap();
    cluster.delete(BucketRef::SYSTEM, name).await;
    assert_eq!(cluster.collect(3).await.rows_buried, 1);

    cluster.put(BucketRef::SYSTEM, name, &record).await;
    let raised = cluster.coordinator().raise(at(2), Generation(2));
    raised.await.unwrap();
    cluster.put(at(2), "new", b"value").await;
    let report = cluster.collect(3).await;
    assert_eq!((report.rows_buried, report.failed), (0, 0));
    let key = row(BUCKET.id, "new");
    let read = cluster.coordinator().read::<KeyState>(at(2), &key, true);
    assert_eq!(read.await.unwrap().body, "value");
}

/// If a forced recovery loses the list of buckets, every bucket looks removed. The collector must keep the data of a bucket that
/// was merely lost from the list. It must still delete the data of a bucket that really was removed.
#[tokio::test(flavor = "multi_thread")]
async fn what_a_lost_bucket_holds_is_kept_and_what_a_removed_one_held_is_not() {
    let mut cluster = Collected::new().await;
    let first = first_generation(Era(1)).0;
    let bucket = |id, generation| BucketRef {
        id: BucketId([id; 16]),
        generation: Generation(generation),
        ..BUCKET
    };
    let (lost, removed) = (bucket(5, 2), bucket(6, first + 1));
    for bucket in [lost, removed] {
        let raised = cluster.coordinator().raise(bucket, bucket.generation);
        raised.await.unwrap();
        cluster.put(bucket, "k", b"value").await;
    }
    let layout = Layout {
        era: Era(1),
        version: ringfort_ring::recover::first_version(Era(1)),
        ..Layout::clone(&cluster.layout)
    };
    cluster.layout = Arc::new(layout);
    // Simulate garbage collection that began before a forced recovery: publish the new layout, but collect with the old one. Such
    // a pass cannot tell a bucket that the recovery lost from one that a user removed, so it must delete nothing.
    let before = cluster.layouts.send_replace(Some(cluster.layout.clone()));
    let recovered = std::mem::replace(&mut cluster.layout, before.unwrap());
    assert_eq!(cluster.collect(3).await.rows_buried, 0);
    cluster.layout = recovered;
    for disk in cluster.disks() {
        disk.adopt_layout(&cluster.layout).await.unwrap();
    }
    assert_eq!(cluster.collect(3).await.rows_buried, 1);
    let key = row(lost.id, "k");
    let read = cluster.coordinator().read::<KeyState>(lost, &key, true);
    assert_eq!(read.await.unwrap().body, "value");
}
