//! An imported version has another store's id, but is no replica.

use super::*;
use ringfort_admin_api::failover::UnsentKind;
use ringfort_catalog::{CreateOutcome, Sharing};
use ringfort_objects::history::ForeignVersion;
use ringfort_s3::names::{BucketName, VersionId};
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::ObjectKey;

/// Replaces the bucket with an imported one that has one delete marker.
async fn import_marker(site: &Site) {
    site.send("DELETE /bucket", "").await;
    let gateway = site.gateway();
    let catalog = gateway.catalog();
    let name = BucketName::parse("bucket").unwrap();
    let sharing = Sharing::new(ObjectOwnership::default(), "root");
    let created =
        catalog.create_closed_bucket(&name, "root", "test", Versioning::Enabled, &sharing);
    let CreateOutcome::New(bucket) = created.await.unwrap() else {
        panic!("the bucket was deleted");
    };
    let key = ObjectKey::parse("deleted").unwrap();
    let marker = ForeignVersion {
        id: VersionId::Id("foreign".to_owned()),
        modified_ms: 1_000,
        after: None,
        merge: None,
    };
    let history = gateway.objects().history(&bucket, &key);
    Box::pin(history.append_marker::<()>(&marker))
        .await
        .unwrap();
    catalog.open_bucket(&bucket).await.unwrap();
}

#[test]
fn an_imported_marker_that_never_arrived_is_unsent_and_not_erased() {
    on_sites(false, async |here, there| {
        import_marker(&here).await;
        here.wire
            .misbehave(|line| match line.contains("/bucket/deleted") {
                true => Fate::Refused,
                false => Fate::Answered,
            });
        begin_pair(&here, &there, false).await;
        here.gateway().sites().sync().await.unwrap();
        here.until(|it| it.parked_keys == 1).await;
        promote(&there).await;
        here.wire.mend();
        pass_seconds(20).await;

        let unsent = list_unsent(&here, false, None).await.unwrap();
        let kinds = Vec::from_iter(unsent.iter().map(|it| it.kind));
        assert_eq!(kinds, [UnsentKind::DeleteMarker]);
        assert_eq!(list_unsent(&here, true, None).await.unwrap(), []);

        here.replicator().keep_unsent("bucket").await.unwrap();
        switch(&there, false).await.unwrap();
        settle(&here).await;
        assert_eq!(there.history().await.len(), 1);
    });
}

#[test]
fn a_copy_lists_milliseconds_if_the_imported_bucket_does() {
    on_sites(false, async |here, there| {
        import_marker(&here).await;
        for key in ["one", "two"] {
            here.send(&format!("PUT /bucket/{key}"), "x").await;
        }
        let dates = here.contents(&["LastModified"]).await;
        assert!(dates.iter().any(|it| !it.contains(".000Z")), "{dates:?}");
        pair(&here, &there).await;
        for (leader, follower) in [(&here, &there), (&there, &here)] {
            switch(leader, false).await.unwrap();
            assert_eq!(follower.contents(&["LastModified"]).await, dates);
            settle(follower).await;
        }
    });
}
