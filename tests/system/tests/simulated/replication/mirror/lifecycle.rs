//! Lifecycle rules spare what the other site shows.

use super::*;

const OLDER_VERSIONS: &str =
    "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>";

#[test]
fn the_followers_rules_spare_what_the_leader_has() {
    on_sites(false, async |here, there| {
        let mut ids = Vec::new();
        for body in ["old", "good", "bad"] {
            ids.push(here.send("PUT /bucket/key", body).await);
        }
        pair(&here, &there).await;
        erase(&here, "key", &ids[0]).await;
        erase(&here, "key", &ids[2]).await;
        let read = async |at: usize| there.read(&format!("key?versionId={}", ids[at])).await;
        there.wire.cut();
        there.expire(OLDER_VERSIONS).await;
        pass_seconds(25).await;
        assert_eq!([read(0).await, read(1).await], ["old", "good"]);
        there.wire.mend();
        pass_seconds(20).await;
        assert_eq!([read(0).await, read(1).await], ["NoSuchVersion", "good"]);
    });
}

#[test]
fn the_rules_of_a_leader_that_is_cut_off_spare_what_the_follower_shows() {
    on_sites(false, async |here, there| {
        let replaced = here.send("PUT /bucket/overwritten", "replaced").await;
        for key in ["deleted", "hidden", "overwritten"] {
            here.send(&format!("PUT /bucket/{key}"), "shared").await;
        }
        here.send("PUT /bucket/hidden?legal-hold", HOLD).await;
        here.send("DELETE /bucket/hidden", "").await;
        pair(&here, &there).await;
        pass_seconds(60).await;
        here.catch_up().await;
        here.wire.cut();
        here.send("DELETE /bucket/deleted", "").await;
        here.send("DELETE /bucket/hidden", "").await;
        here.send("PUT /bucket/overwritten", "unsent").await;
        here.expire(OLDER_VERSIONS).await;
        pass_seconds(40).await;
        let replaced = format!("overwritten?versionId={replaced}");
        assert_eq!(here.read(&replaced).await, "NoSuchVersion");

        promote(&there).await;
        here.wire.mend();
        pass_seconds(12).await;
        let request = UnsentRequest {
            discard: true,
            ..UnsentRequest::default()
        };
        let page = here.replicator().unsent_page("bucket", &request).await;
        assert_eq!(page.unwrap().changes.len(), 3);
        for key in ["deleted", "hidden", "overwritten"] {
            assert_eq!(here.read(key).await, there.read(key).await, "{key}");
        }
    });
}

#[test]
fn the_leaders_rules_wait_for_a_kept_change_to_arrive() {
    on_sites(false, async |here, there| {
        let mut shared = Vec::new();
        for key in ["deleted", "overwritten"] {
            let id = here.send(&format!("PUT /bucket/{key}"), "shared").await;
            shared.push(format!("{key}?versionId={id}"));
        }
        pair(&here, &there).await;
        here.wire.cut();
        here.send("DELETE /bucket/deleted", "").await;
        here.send("PUT /bucket/overwritten", "unsent").await;
        promote(&there).await;
        here.wire.mend();
        pass_seconds(12).await;
        here.replicator().keep_unsent("bucket").await.unwrap();
        settle(&there).await;
        here.wire.misbehave(|line| {
            match line.contains("=ReplicateDeleteMarker") || line.contains("=ReplicateObject") {
                true => Fate::Dropped,
                false => Fate::Answered,
            }
        });
        switch(&there, false).await.unwrap();
        here.gateway().sites().sync().await.unwrap();
        here.expire(OLDER_VERSIONS).await;
        pass_seconds(20).await;
        for version in &shared {
            assert_eq!(here.read(version).await, "shared");
        }

        here.wire.mend();
        here.act(LinkAction::Retry).await;
        settle(&here).await;
        pass_seconds(20).await;
        assert_eq!(there.read("deleted").await, "NoSuchKey");
        assert_eq!(there.read("overwritten").await, "unsent");
        for version in &shared {
            assert_eq!(here.read(version).await, "NoSuchVersion");
        }
    });
}

#[test]
fn an_erasure_uncovers_the_same_version_at_a_follower_that_has_expired_it() {
    on_sites(false, async |here, there| {
        let good = here.send("PUT /bucket/key", "good").await;
        let bad = here.send("PUT /bucket/key", "bad").await;
        pair_with(&here, &there, true).await;
        // Only this site has short days.
        here.expire(OLDER_VERSIONS).await;
        pass_seconds(20).await;
        let good = format!("key?versionId={good}");
        assert_eq!(here.read(&good).await, "NoSuchVersion");
        switch(&here, false).await.unwrap();
        settle(&there).await;
        erase(&there, "key", &bad).await;
        there.catch_up().await;
        assert_eq!(here.read("key").await, "good");
        assert_eq!(here.history().await, there.history().await);
    });
}

#[test]
fn what_a_deleted_rule_has_expired_at_one_site_is_reported_and_repaired() {
    on_sites(false, async |here, there| {
        let old = here.send("PUT /bucket/key", "old").await;
        here.send("PUT /bucket/key", "new").await;
        pair(&here, &there).await;
        switch(&here, false).await.unwrap();
        settle(&there).await;
        // Once that site has sent labels for it, it knows that this one has the version.
        let old = format!("key?versionId={old}");
        let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
        let line = format!("PUT /bucket/{old}&tagging");
        there.send(&line, tags).await;
        switch(&there, false).await.unwrap();
        settle(&here).await;
        // Only this site has short days.
        here.expire(OLDER_VERSIONS).await;
        pass_seconds(20).await;
        assert_eq!(here.read(&old).await, "NoSuchVersion");
        here.send("DELETE /bucket?lifecycle", "").await;
        switch(&here, false).await.unwrap();
        settle(&there).await;
        assert!(!there.wait().await);
        there.act(LinkAction::Repair).await;
        assert!(there.wait().await);
        assert_eq!(here.read(&old).await, "old");
    });
}

#[test]
fn an_expiry_reaches_the_site_that_wrote_the_object() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/key", "x").await;
        pair(&here, &there).await;
        switch(&here, false).await.unwrap();
        settle(&there).await;
        let requests = there.wire.requests.lock().clone();
        assert!(
            requests.iter().all(|it| !it.contains("/bucket/key")),
            "{requests:?}"
        );
        there
            .expire("<Expiration><Days>1</Days></Expiration>")
            .await;
        pass_seconds(16).await;
        settle(&there).await;
        assert_eq!(here.read("key").await, "NoSuchKey");
    });
}

/// The link is down while the object expires, so no event names its marker, as after an upgrade.
#[test]
fn a_copy_sends_no_expiry_that_was_kept_back() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/key", "x").await;
        pair(&here, &there).await;
        switch(&here, false).await.unwrap();
        settle(&there).await;
        there.wire.cut();
        there.act(LinkAction::Remove).await;
        there
            .expire("<Expiration><Days>1</Days></Expiration>")
            .await;
        pass_seconds(16).await;
        there.wire.mend();
        settle(&there).await;
        assert_eq!(here.read("key").await, "x");
        expect_refusal(&there, &["replication repair bucket"]).await;
        there.act(LinkAction::Repair).await;
        switch(&there, false).await.unwrap();
        assert_eq!(here.read("key").await, "NoSuchKey");
    });
}

/// The leader's rules remove an object and then its marker in the same way.
#[test]
fn a_discard_brings_back_no_object_that_the_new_leader_has_removed() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        let object = here.send("PUT /bucket/key", "expired").await;
        let marker = here.send("DELETE /bucket/key", "").await;
        here.catch_up().await;
        there.wire.cut();
        promote(&there).await;
        let gateway = there.gateway();
        for id in [&object, &marker] {
            crate::stamps::erase(gateway.objects(), "key", id)
                .await
                .unwrap();
        }
        assert_eq!(there.history().await.len(), 0);
        there.wire.mend();
        pass_seconds(20).await;

        assert_eq!(list_unsent(&here, false, None).await.unwrap(), []);
        assert_eq!(here.read("key").await, "NoSuchKey");
    });
}
