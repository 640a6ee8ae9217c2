//! The default and the setting, against a cluster of one node in memory.

use super::*;
use crate::Sharing;
use crate::testing::OneNode;
use ringfort_ring::level::Level;
use ringfort_s3::names::BucketName;
use std::sync::Arc;

async fn create(catalog: &Catalog, name: &str) -> Arc<Bucket> {
    let sharing = Sharing::new(Default::default(), "root");
    let parsed = BucketName::parse(name).unwrap();
    let created = catalog.create_sharded_bucket(&parsed, "root", None, &sharing);
    created.await.unwrap();
    catalog.require_bucket(name).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_default_waits_for_its_level_and_spreads_only_to_buckets_without_a_setting() {
    let (node, on) = (OneNode::default(), Some(Compression::On));
    let mut given = Protections::default();
    given.set_default_compression(Compression::On);
    let old = Catalog::new(node.coordinator_at(Level(6)), "us-east-1").stating(given);
    let early = create(&old, "early").await;
    assert_eq!(early.compression, None);
    assert!(old.set_compression(&early, on).await.is_err());
    assert!(old.spread_default_compression().await.is_err());

    let raised = node.catalog();
    let (late, off) = (create(&raised, "late").await, Some(Compression::Off));
    assert!(late.compresses(false) && !late.compresses(true));
    raised.set_compression(&late, off).await.unwrap();
    raised.spread_default_compression().await.unwrap();
    let buckets = raised.list_buckets().await.unwrap();
    assert_eq!(
        Vec::from_iter(buckets.iter().map(|it| it.compression)),
        [on, off]
    );
}

#[tokio::test(start_paused = true)]
async fn a_lost_record_of_the_default_stops_no_new_bucket() {
    let node = OneNode::default();
    let first = node.catalog();
    first
        .set_default_compression("test", Compression::On)
        .await
        .unwrap();
    node.lose(crate::protections::REGISTER);
    assert_eq!(create(&node.catalog(), "new").await.compression, None);
}
