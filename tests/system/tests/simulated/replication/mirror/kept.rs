//! Kept copies and unsent changes: what blocks a switch, and what a discard removes.

use super::*;
use ringfort_admin_api::client::AdminError;

#[test]
fn kept_copies_block_a_switch_until_they_are_discarded() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        // The second time, the follower has written what is erased.
        for has_switched in [false, true] {
            let writer = if has_switched { &there } else { &here };
            writer.send("PUT /bucket/undeleted", "good").await;
            let marker = writer.send("DELETE /bucket/undeleted", "").await;
            let object = writer.send("PUT /bucket/secret", "x").await;
            match has_switched {
                true => drop(switch(&there, false).await.unwrap()),
                false => here.catch_up().await,
            }
            erase(&here, "undeleted", &marker).await;
            erase(&here, "secret", &object).await;
            expect_refusal(&here, &["secret", "undeleted", "unsent bucket --erased"]).await;
            assert_eq!(there.read("secret").await, "x");
            assert_eq!(unsent(&there, true).await.unwrap(), ["secret", "undeleted"]);
            switch(&here, false).await.unwrap();
            assert_eq!(here.history().await, there.history().await);
        }
    });
}

/// The follower's clock is behind, so by the corrected dates its copy would be the later write.
#[test]
fn a_new_write_covers_the_kept_copy_of_a_null_version() {
    on_sites(false, async |here, there| {
        here.cluster.set_clocks(600_000);
        here.send("DELETE /bucket", "").await;
        here.send("PUT /bucket", "").await;
        here.send("PUT /bucket/key", "erased").await;
        pair(&here, &there).await;
        erase(&here, "key", "null").await;
        here.send("PUT /bucket/key", "new").await;
        here.catch_up().await;
        assert_eq!(there.read("key").await, "new");
    });
}

#[test]
fn a_version_that_the_follower_has_erased_returns_only_by_a_repair() {
    let mut settings = Settings::calm();
    settings.limits.coordinator.scan_page = 1;
    on_sites_with(settings, false, async |here, there| {
        for key in ["a", "b", "c"] {
            here.send(&format!("PUT /bucket/{key}"), "on an earlier page")
                .await;
        }
        let id = here.send("PUT /bucket/key", "x").await;
        pair(&here, &there).await;
        erase(&here, "key", &id).await;
        expect_refusal(&here, &["--force"]).await;
        switch(&here, true).await.unwrap();
        expect_refusal(&there, &["replication repair bucket"]).await;
        assert_eq!(here.read("key").await, "NoSuchKey");
        let request = CompareRequest {
            target: "peer-site".to_owned(),
            ..CompareRequest::default()
        };
        let page = there
            .replicator()
            .compare("bucket", &request)
            .await
            .unwrap();
        let kinds: Vec<_> = page.differences.iter().map(|it| it.kind).collect();
        assert_eq!(kinds, [DifferenceKind::Missing]);
        there.act(LinkAction::Repair).await;
        switch(&there, false).await.unwrap();
        assert_eq!(here.read("key").await, "x");
    });
}

#[test]
fn new_tags_on_a_kept_copy_do_not_make_it_a_lost_version() {
    on_sites(false, async |here, there| {
        let id = here.send("PUT /bucket/key", "old").await;
        here.send("PUT /bucket/key", "new").await;
        pair(&here, &there).await;
        erase(&here, "key", &id).await;
        switch(&here, false).await.unwrap();
        settle(&there).await;
        let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
        let line = format!("PUT /bucket/key?tagging&versionId={id}");
        there.send(&line, tags).await;
        settle(&there).await;
        assert!(there.wait().await);
        let faults = there.link().await.evidence.unwrap().faults;
        assert!(faults.is_empty(), "{faults:?}");
    });
}

#[test]
fn a_switch_warns_of_a_kept_copy_although_both_sites_have_as_many_versions() {
    on_sites(false, async |here, there| {
        let first = here.send("PUT /bucket/key", "first").await;
        let second = here.send("PUT /bucket/key", "second").await;
        here.send("PUT /bucket/key", "current").await;
        pair(&here, &there).await;
        for (leader, id) in [(&here, first), (&there, second)] {
            settle(leader).await;
            erase(leader, "key", &id).await;
            let warnings = switch(leader, false).await.unwrap();
            let has_warned = warnings.iter().any(|it| it.contains("older versions"));
            assert!(has_warned, "{warnings:?}");
        }
    });
}

#[test]
fn an_erasure_after_the_comparison_blocks_the_switch() {
    on_sites(false, async |here, there| {
        let id = here.send("PUT /bucket/key", "x").await;
        pair(&here, &there).await;
        pass_seconds(10).await;
        // The check lists the follower first, and then the comparison does.
        let (listed, mut listings) = (Arc::new(tokio::sync::Notify::new()), 0);
        let signal = Arc::clone(&listed);
        here.wire.misbehave(move |line| {
            listings += u32::from(line.contains("versions"));
            if listings == 2 {
                signal.notify_one();
            }
            Fate::Answered
        });
        let erasing = async {
            listed.notified().await;
            erase(&here, "key", &id).await;
        };
        tokio::join!(erasing, expect_refusal(&here, &["--erased"]));
        here.send("PUT /bucket/key", "again").await;
        switch(&here, false).await.unwrap();
    });
}

#[test]
fn unsent_changes_are_no_kept_copies() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket?ownershipControls", WITH_ACLS).await;
        for key in ["deleted", "opened"] {
            here.send(&format!("PUT /bucket/{key}"), "x").await;
        }
        set_acl(&here, "deleted", "public-read").await;
        pair(&here, &there).await;
        here.wire.cut();
        here.send("DELETE /bucket/deleted", "").await;
        here.send("PUT /bucket/new", "unsent").await;
        set_acl(&here, "opened", "public-read").await;
        promote(&there).await;
        here.wire.mend();
        pass_seconds(12).await;
        assert_eq!(
            unsent(&here, false).await.unwrap(),
            ["deleted", "new", "opened"]
        );
        let request = PostHandover { body: all(false) };
        let refused = there.cluster.admin(0).call(request).await;
        let Err(AdminError::Refused {
            status: 400,
            problem,
        }) = refused
        else {
            panic!("{refused:?}")
        };
        let command = problem.steps[0].command.as_deref();
        assert_eq!(command, Some("ringfort replication unsent bucket --keep"));
        here.replicator().keep_unsent("bucket").await.unwrap();
        assert!(unsent(&here, true).await.unwrap().is_empty());
        settle(&there).await;
        assert!(there.wait().await);
        assert_eq!(there.link().await.evidence.unwrap().extra_keys, 2);
        switch(&there, false).await.unwrap();
        settle(&here).await;
        assert_eq!(here.history().await, there.history().await);
        assert!(is_public(&there, "opened").await);
    });
}

#[test]
fn a_kept_change_stays_behind_a_marker_that_the_follower_has_removed() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/other", "x").await;
        pair(&here, &there).await;
        here.wire.cut();
        here.send("PUT /bucket/key", "unsent").await;
        pass_seconds(3).await;
        promote(&there).await;
        here.wire.mend();
        pass_seconds(12).await;
        here.replicator().keep_unsent("bucket").await.unwrap();
        let object = there.send("PUT /bucket/key", "later").await;
        let marker = there.send("DELETE /bucket/key", "").await;
        settle(&there).await;
        // As lifecycle rules would.
        erase(&there, "key", &object).await;
        erase(&there, "key", &marker).await;
        switch(&there, false).await.unwrap();
        settle(&here).await;
        for site in [&here, &there] {
            assert_eq!(site.read("key").await, "NoSuchKey");
        }
        assert_eq!(there.history().await.len(), 3);
    });
}

#[test]
fn a_discard_spares_what_was_erased_after_the_fetch() {
    on_sites(false, async |here, there| {
        let mut versions = Vec::new();
        for key in ["saved", "grown", "grown", "late"] {
            versions.push((key, here.send(&format!("PUT /bucket/{key}"), "x").await));
        }
        pair(&here, &there).await;
        for (key, id) in &versions[..2] {
            erase(&here, key, id).await;
        }
        let saved = list_unsent(&there, true, None).await.unwrap();
        for (key, id) in &versions[2..] {
            erase(&here, key, id).await;
        }
        for change in list_unsent(&there, true, Some(&saved)).await.unwrap() {
            assert_eq!(change.error.is_none(), change.key == "saved", "{change:?}");
        }
        assert_eq!(
            unsent(&there, true).await.unwrap(),
            ["grown", "grown", "late"]
        );
        assert_eq!(here.history().await, there.history().await);
    });
}
