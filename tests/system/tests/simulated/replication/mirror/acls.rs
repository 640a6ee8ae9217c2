//! Owners and ACLs reach the paired site.

use super::*;
use ringfort_types::form::ExtensionTag;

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

/// Pairs the sites, with one public object.
async fn pair_with_public_key(here: &Site, there: &Site) {
    here.send("PUT /bucket?ownershipControls", WITH_ACLS).await;
    here.send("PUT /bucket/key", "x").await;
    set_acl(here, "key", "public-read").await;
    pair(here, there).await;
}

/// Leaves the pair as it may be stored: the copy lacks its ACL, and the leader's link has no record of sending any.
async fn forget_acls(leader: &Site, holder_of_copy: &Site) {
    let remove = |it: &mut Extensions| it.set_bytes(ExtensionTag::ACCESS_LIST, None);
    holder_of_copy.edit_stored("key", remove).await;
    assert!(!is_public(holder_of_copy, "key").await);
    let gateway = leader.gateway();
    let clear = |record: &mut Option<(bool, usize, Vec<ObjectKey>)>| record.take().is_some();
    let cleared = gateway
        .catalog()
        .update_replication_record("mirror/bucket/peer-site/bucket", clear);
    assert!(cleared.await.unwrap());
}

#[test]
fn one_pass_sends_the_acls_that_copies_lack() {
    on_sites(false, async |here, there| {
        pair_with_public_key(&here, &there).await;
        pass_seconds(90).await;
        forget_acls(&here, &there).await;
        switch(&here, false).await.unwrap();
        assert!(is_public(&there, "key").await);
    });
}

#[test]
fn a_replica_without_an_acl_leaves_that_of_its_original_alone() {
    on_sites(false, async |here, there| {
        pair_with_public_key(&here, &there).await;
        switch(&here, false).await.unwrap();
        settle(&there).await;
        forget_acls(&there, &there).await;
        switch(&there, true).await.unwrap();
        assert!(is_public(&here, "key").await);
    });
}
