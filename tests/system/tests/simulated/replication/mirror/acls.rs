//! Owners and ACLs reach the paired site.

use super::*;

#[test]
fn acls_travel_in_order_and_only_to_the_paired_site() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket?ownershipControls", WITH_ACLS).await;
        let public = [("x-amz-acl", "public-read")];
        here.send_with("PUT /bucket/old", &public, "x").await;
        here.replicate(rule()).await;
        there.send("PUT /bucket?ownershipControls", WITH_ACLS).await;
        assert!(!is_public(&there, "old").await);
        here.act(LinkAction::Remove).await;
        pair(&here, &there).await;
        here.send_with("PUT /bucket/new", &public, "x").await;
        switch(&here, false).await.unwrap();
        assert!(is_public(&there, "old").await && is_public(&there, "new").await);

        settle(&there).await;
        there.wire.once("=ReplicateLabels", Fate::Held);
        for acl in ["public-read", "private"] {
            set_acl(&there, "new", acl).await;
            there.catch_up().await;
        }
        assert_eq!(there.wire.release().await, [200]);
        assert!(!is_public(&here, "new").await);
    });
}

#[test]
fn a_discarded_acl_gives_way_to_the_leaders() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket?ownershipControls", WITH_ACLS).await;
        here.send("PUT /bucket/private", "x").await;
        pair(&here, &there).await;
        here.send("PUT /bucket/public", "x").await;
        set_acl(&here, "public", "public-read").await;
        settle(&here).await;
        here.wire.cut();
        set_acl(&here, "private", "public-read").await;
        set_acl(&here, "public", "private").await;
        promote(&there).await;
        here.wire.mend();
        pass_seconds(12).await;

        let changes = list_unsent(&here, false, None).await.unwrap();
        assert_eq!(changes.len(), 2);
        let spared = list_unsent(&here, false, Some(&[])).await.unwrap();
        assert!(spared.iter().all(|it| it.error.is_some()));
        assert!(is_public(&here, "private").await);
        list_unsent(&here, false, Some(&changes)).await.unwrap();
        assert_eq!(list_unsent(&here, false, None).await.unwrap(), []);
        here.replicator().keep_unsent("bucket").await.unwrap();
        switch(&there, false).await.unwrap();
        settle(&here).await;
        for site in [&here, &there] {
            assert!(!is_public(site, "private").await && is_public(site, "public").await);
        }
    });
}

#[test]
fn one_pass_sends_the_acls_once_the_level_is_raised() {
    on_sites_with(Settings::calm_at(4), false, async |here, there| {
        here.send("PUT /bucket?ownershipControls", WITH_ACLS).await;
        here.send("PUT /bucket/key", "x").await;
        pair(&here, &there).await;
        set_acl(&here, "key", "public-read").await;
        settle(&here).await;
        assert!(!is_public(&there, "key").await);
        let raise = LayoutChange::SetLevel(Level(5));
        here.cluster.operator.change(raise).await.unwrap();
        pass_seconds(10).await;
        switch(&here, false).await.unwrap();
        assert!(is_public(&there, "key").await);
    });
}

#[test]
fn a_replica_from_before_the_upgrade_leaves_its_originals_acl_alone() {
    on_sites_with(Settings::calm_at(4), false, async |here, there| {
        here.send("PUT /bucket?ownershipControls", WITH_ACLS).await;
        here.send("PUT /bucket/key", "x").await;
        set_acl(&here, "key", "public-read").await;
        pair(&here, &there).await;
        switch(&here, false).await.unwrap();
        let raise = LayoutChange::SetLevel(Level(5));
        here.cluster.operator.change(raise).await.unwrap();
        pass_seconds(10).await;
        switch(&there, false).await.unwrap();
        assert!(is_public(&here, "key").await);
    });
}
