//! A planned switch of a pair changes nothing that clients read of objects, or it is refused.

use super::*;
use ringfort_admin_api::failover::{
    HandoverOutcome, PostHandover, PostPromotion, PostUnsentPage, RoleChange, UnsentChange,
    UnsentRequest,
};
use ringfort_admin_api::rewrite::{PostRewrite, RewriteKind, StartRewrite};
use ringfort_admin_api::site::{AddSite, ExistingItems, InviteSite, SiteOptions};
use ringfort_replication::Gate as _;
use ringfort_ring::change::LayoutChange;
use ringfort_ring::level::Level;
use ringfort_types::form::ExtensionTag;
use ringfort_types::id::ObjectKey;

const UNTIL: &str = "x-amz-object-lock-retain-until-date";
const OLDER_VERSIONS: &str =
    "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>";
const WITH_ACLS: &str = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";

async fn pair(leader: &Site, follower: &Site) {
    pair_with(leader, follower, false).await;
}

async fn pair_with(leader: &Site, follower: &Site, version_deletes: bool) {
    let request = InviteSite {
        existing: Some(ExistingItems::Keep),
    };
    let invited = follower.gateway().sites().invite(&request).await.unwrap();
    let request = AddSite {
        requires_schedule: false,
        invitation: Some(invited.invitation),
        options: SiteOptions {
            peer_url: "http://follower.test".to_owned(),
            own_url: "http://leader.test".to_owned(),
            version_deletes,
            ..SiteOptions::default()
        },
    };
    leader.gateway().sites().add(&request).await.unwrap();
    settle(leader).await;
}

async fn settle(leader: &Site) {
    leader.gateway().sites().sync(false).await.unwrap();
    leader.catch_up().await;
}

fn all(force: bool) -> RoleChange {
    RoleChange {
        all: true,
        force,
        ..RoleChange::default()
    }
}

/// The error is the refusal.
async fn switch(leader: &Site, force: bool) -> Result<(), String> {
    let (admin, mut last) = (leader.cluster.admin(0), None);
    for _ in 0..30 {
        let handover = admin.call(PostHandover { body: all(force) }).await.unwrap();
        if handover.is_refused || handover.outcome == HandoverOutcome::Done {
            return handover.why.map_or(Ok(()), Err);
        }
        last = handover.why;
        pass_seconds(1).await;
    }
    panic!("{last:?}");
}

async fn expect_refusal(leader: &Site, words: &[&str]) {
    let why = switch(leader, false).await.unwrap_err();
    assert!(words.iter().all(|it| why.contains(it)), "{why}");
}

async fn promote(follower: &Site) {
    let request = PostPromotion { body: all(false) };
    follower.cluster.admin(0).call(request).await.unwrap();
}

/// The keys of the unsent changes, or of the kept copies, which it discards.
async fn unsent(follower: &Site, erased: bool) -> Result<Vec<String>, String> {
    let mut changes = list_unsent(follower, erased, None).await?;
    if erased {
        changes = list_unsent(follower, erased, Some(&changes)).await?;
    }
    Ok(changes.into_iter().map(|it| it.key).collect())
}

/// Discards what is `saved`.
async fn list_unsent(
    follower: &Site,
    erased: bool,
    saved: Option<&[UnsentChange]>,
) -> Result<Vec<UnsentChange>, String> {
    let (mut changes, mut after) = (Vec::new(), None);
    loop {
        let (bucket, body) = (
            "bucket".to_owned(),
            UnsentRequest {
                after,
                discard: saved.is_some(),
                erased,
                is_saved: false,
                saved: saved.map(|all| all.iter().map(|it| it.receipt.clone()).collect()),
            },
        );
        let page = follower
            .cluster
            .admin(0)
            .call(PostUnsentPage { bucket, body })
            .await;
        let page = page.map_err(|it| it.to_string())?;
        changes.extend(page.changes);
        after = page.next;
        if after.is_none() {
            return Ok(changes);
        }
    }
}

async fn erase(site: &Site, key: &str, id: &str) {
    site.send(&format!("DELETE /bucket/{key}?versionId={id}"), "")
        .await;
}

async fn is_public(site: &Site, key: &str) -> bool {
    site.read(&format!("{key}?acl")).await.contains("AllUsers")
}

async fn set_acl(site: &Site, key: &str, acl: &str) {
    site.send_with(&format!("PUT /bucket/{key}?acl"), &[("x-amz-acl", acl)], "")
        .await;
}

async fn set_default_retention(site: &Site, years: u32) {
    let lock = format!(
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Years>{years}</Years></DefaultRetention></Rule></ObjectLockConfiguration>"
    );
    site.send("PUT /bucket?object-lock", &lock).await;
}

#[test]
fn a_rolled_back_leader_gets_its_own_writes_back() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/tagged", "old").await;
        pair(&here, &there).await;
        let machines = || here.cluster.machines.iter();
        let images: Vec<_> = machines().map(|it| it.lock().image().unwrap()).collect();
        here.send("PUT /bucket/new", "new").await;
        settle(&here).await;
        for (machine, image) in machines().zip(images) {
            machine.lock().restore(image).unwrap();
        }
        here.restart_gateways().await;
        pass_seconds(15).await;
        assert!(
            unsent(&there, true)
                .await
                .unwrap_err()
                .contains("rolled back")
        );

        promote(&there).await;
        here.gateway().sites().remove().await.unwrap();
        pair(&there, &here).await;
        assert_eq!(here.read("new").await, "new");
    });
}

#[test]
fn a_rolled_back_follower_gets_later_labels_again() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/tagged", "old").await;
        pair(&here, &there).await;
        let machines = || there.cluster.machines.iter();
        let images: Vec<_> = machines().map(|it| it.lock().image().unwrap()).collect();
        here.send("PUT /bucket/tagged?tagging", TAGS).await;
        here.send("PUT /bucket/new", "new").await;
        settle(&here).await;
        for (machine, image) in machines().zip(images) {
            machine.lock().restore(image).unwrap();
        }
        there.restart_gateways().await;
        pass_seconds(15).await;
        there.gateway().sites().remove().await.unwrap();
        pair(&here, &there).await;
        assert_eq!(here.history().await, there.history().await);
    });
}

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
                true => switch(&there, false).await.unwrap(),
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
        here.replicator().keep_unsent("bucket").await.unwrap();
        assert!(unsent(&here, true).await.unwrap().is_empty());
        settle(&there).await;
        there
            .replicator()
            .check_copies("bucket", None)
            .await
            .unwrap();
        assert_eq!(there.link().await.evidence.unwrap().extra_keys, 2);
        switch(&there, false).await.unwrap();
        settle(&here).await;
        assert_eq!(here.history().await, there.history().await);
        assert!(is_public(&there, "opened").await);
    });
}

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
fn the_followers_rules_spare_what_an_older_leader_may_have_lost() {
    on_sites_with(Settings::calm_at(4), false, async |here, there| {
        let mut ids = Vec::new();
        for body in ["replaced", "shared", "lost", "lost too"] {
            ids.push(here.send("PUT /bucket/key", body).await);
        }
        pair(&here, &there).await;
        // Without announcements, a rollback looks the same.
        for at in [0, 2, 3] {
            erase(&here, "key", &ids[at]).await;
        }
        let read = async |at: usize| there.read(&format!("key?versionId={}", ids[at])).await;
        there.expire(OLDER_VERSIONS).await;
        pass_seconds(25).await;
        assert_eq!([read(0).await, read(2).await], ["NoSuchVersion", "lost"]);
        let raise = LayoutChange::SetLevel(Level(5));
        here.cluster.operator.change(raise).await.unwrap();
        pass_seconds(20).await;
        assert_eq!([read(1).await, read(2).await], ["shared", "NoSuchVersion"]);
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

/// Only the gate tells a request the follower's revision.
#[test]
fn labels_and_erasures_pass_the_gate_like_versions() {
    on_sites(false, async |here, there| {
        let old = here.send("PUT /bucket/key", "old").await;
        here.send("PUT /bucket/key", "new").await;
        pair_with(&here, &there, true).await;
        here.wire.requests.lock().clear();
        here.send("PUT /bucket/key?tagging", TAGS).await;
        erase(&here, "key", &old).await;
        here.catch_up().await;
        let mut changes = here.wire.requests.lock().clone();
        changes.retain(|it| it.contains("/bucket/key") && !it.contains("ListReplicas"));
        let have_passed = changes.iter().all(|it| it.contains("site-revision"));
        assert!(changes.len() >= 2 && have_passed, "{changes:?}");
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

#[test]
fn replicas_get_neither_a_quotas_refusal_nor_the_leaders_default_retention() {
    on_sites(false, async |here, there| {
        for key in ["a", "b"] {
            here.send(&format!("PUT /bucket/{key}"), "xx").await;
        }
        set_default_retention(&here, 7).await;
        let (gateway, quota) = (
            here.gateway(),
            ringfort_catalog::Quota {
                bytes: Some(1),
                objects: None,
            },
        );
        let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
        gateway
            .catalog()
            .set_bucket_quota(&bucket, quota)
            .await
            .unwrap();
        pair(&here, &there).await;
        assert_eq!(here.history().await, there.history().await);

        // As an earlier release has left it.
        let gateway = there.gateway();
        let copy = async || gateway.catalog().require_bucket("bucket").await.unwrap();
        let (bucket, tag) = (copy().await, ExtensionTag::optional(143));
        gateway
            .catalog()
            .set_setting(&bucket, tag, None)
            .await
            .unwrap();
        settle(&here).await;
        assert!(copy().await.pairing.has_leader_lock);
    });
}

#[test]
fn a_followers_own_default_retention_locks_replicas() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        set_default_retention(&there, 1).await;
        settle(&here).await;
        here.send("PUT /bucket/key", "x").await;
        here.catch_up().await;
        assert_ne!(there.header("key", UNTIL).await, "");
    });
}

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
fn a_rewrite_at_the_leader_blocks_a_switch_until_the_follower_has_had_one() {
    on_sites(false, async |here, there| {
        let encrypt = async |site: &Site| {
            let (action, bucket) = (RewriteKind::Reencrypt, Some("bucket".to_owned()));
            let body = StartRewrite { action, bucket };
            site.cluster
                .admin(0)
                .call(PostRewrite { body })
                .await
                .unwrap();
            pass_seconds(15).await;
        };
        here.send("PUT /bucket/key", "x").await;
        pair(&here, &there).await;
        encrypt(&here).await;
        expect_refusal(&here, &["rewrite encrypt bucket"]).await;
        encrypt(&there).await;
        let kms = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
        here.send("PUT /bucket?encryption", kms).await;
        encrypt(&here).await;
        expect_refusal(&here, &["--reencrypt"]).await;
        encrypt(&there).await;
        switch(&here, false).await.unwrap();
        assert_eq!(here.history().await, there.history().await);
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

/// Rolls `lost` back to before a write, so many seconds after that has reached the follower.
async fn lose_a_write((leader, follower): (&Site, &Site), lost: &Site, seconds: u64) {
    leader.send("PUT /bucket/key", "old").await;
    pass_seconds(12).await;
    // So that no comparison is due for a while.
    leader.gateway().sites().sync(false).await.unwrap();
    let machines = || lost.cluster.machines.iter();
    let images: Vec<_> = machines().map(|it| it.lock().image().unwrap()).collect();
    leader.send("PUT /bucket/key", "new").await;
    while leader.header("key", STATUS).await != "COMPLETED" {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    pass_seconds(seconds).await;
    leader.wire.cut();
    follower.wire.cut();
    for (machine, image) in machines().zip(images) {
        machine.lock().restore(image).unwrap();
    }
    lost.restart_gateways().await;
    pass_seconds(10).await;
}

#[test]
fn a_short_rollback_of_the_leader_is_noticed() {
    on_sites(false, async |here, there| {
        pair_with(&here, &there, true).await;
        lose_a_write((&here, &there), &here, 0).await;
        here.wire.mend();
        // A new write must not cover up the loss.
        let refusal = here.gateway().sites().announce().await.unwrap_err();
        assert!(refusal.contains("rolled back"), "{refusal}");
        there.wire.mend();
        let refusal = unsent(&there, true).await.unwrap_err();
        assert!(refusal.contains("rolled back"), "{refusal}");

        // Nor may lifecycle rules go by what the leader lacks.
        let bucket = there
            .gateway()
            .catalog()
            .require_bucket("bucket")
            .await
            .unwrap();
        let keys = [ObjectKey::parse("key").unwrap()].into();
        assert!(
            there
                .replicator()
                .absent_at_leader(&bucket, keys)
                .await
                .is_err()
        );
        pass_seconds(15).await;
        assert_eq!(
            [here.read("key").await, there.read("key").await],
            ["old", "new"]
        );
    });
}

#[test]
fn a_short_rollback_of_the_follower_is_noticed() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        lose_a_write((&here, &there), &there, 7).await;
        here.wire.mend();
        let refusal = here.gateway().sites().check_peer().await.unwrap_err();
        assert!(refusal.contains("rolled back"), "{refusal}");
    });
}

#[test]
fn what_a_promoted_site_may_have_lost_is_discarded_only_once_it_is_saved() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        lose_a_write((&here, &there), &there, 0).await;
        promote(&there).await;
        here.wire.mend();
        there.wire.mend();
        pass_seconds(12).await;
        let request = UnsentRequest {
            discard: true,
            erased: true,
            ..UnsentRequest::default()
        };
        let refusal = here.replicator().unsent_page("bucket", &request).await;
        assert!(refusal.is_err_and(|it| it.to_string().contains("--fetch")));
        assert_eq!(here.read("key").await, "new");
        let request = UnsentRequest {
            is_saved: true,
            ..request
        };
        here.replicator()
            .unsent_page("bucket", &request)
            .await
            .unwrap();
        assert_eq!(here.read("key").await, "old");
    });
}

#[test]
fn a_plain_original_blocks_the_switch_back_from_its_encrypted_replica() {
    const DEFAULT: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/key", "x").await;
        here.send("PUT /bucket?encryption", DEFAULT).await;
        pair(&here, &there).await;
        switch(&here, false).await.unwrap();
        expect_refusal(&there, &["rewrite encrypt bucket --wait"]).await;
        let (action, bucket) = (RewriteKind::Encrypt, Some("bucket".to_owned()));
        let body = StartRewrite { action, bucket };
        here.cluster
            .admin(0)
            .call(PostRewrite { body })
            .await
            .unwrap();
        pass_seconds(15).await;
        switch(&there, false).await.unwrap();
        assert_eq!(here.history().await, there.history().await);
    });
}

#[test]
fn a_forced_switch_leaves_a_refused_deletion_behind_but_no_version() {
    on_sites(false, async |here, there| {
        let is_done = async |force| {
            let handover = here.replicator().fail_over(&all(force)).await.unwrap();
            handover.outcome == HandoverOutcome::Done
        };
        pair_with(&here, &there, true).await;
        set_default_retention(&there, 1).await;
        settle(&here).await;
        let locked = here.send("PUT /bucket/key", "locked").await;
        let marker = here.send("DELETE /bucket/key", "").await;
        here.catch_up().await;
        erase(&here, "key", &locked).await;
        erase(&here, "key", &marker).await;
        here.until(|it| it.parked_keys == 1).await;
        assert!(!is_done(false).await);
        assert_eq!(there.read("key").await, "locked");

        here.wire
            .misbehave(|line| match line.contains("/bucket/new") {
                true => Fate::Dropped,
                false => Fate::Answered,
            });
        here.send("PUT /bucket/new", "x").await;
        here.until(|it| it.parked_keys == 2).await;
        assert!(!is_done(true).await);
        here.wire.mend();
        here.act(LinkAction::Retry).await;
        switch(&here, true).await.unwrap();
        assert_eq!(
            [there.read("key").await, there.read("new").await],
            ["locked", "x"]
        );
    });
}

#[test]
fn only_level_5_has_a_grace_period_after_a_switch() {
    // The second site is at level 5.
    on_sites_with(Settings::calm_at(4), false, async |here, there| {
        pair(&here, &there).await;
        for (old, status) in [(&here, 409), (&there, 503)] {
            switch(old, false).await.unwrap();
            assert_eq!(
                old.ask("PUT /bucket/key", &[], "x").await.status().as_u16(),
                status
            );
        }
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

#[test]
fn a_forced_switch_passes_a_deletion_that_was_refused_in_the_background() {
    on_sites(false, async |here, there| {
        pair_with(&here, &there, true).await;
        let id = here.send("PUT /bucket/key", "x").await;
        here.catch_up().await;
        // Each try of the link's run hangs, so only transfers see the refusal.
        let mut fates = [Fate::Hung, Fate::Refused].into_iter().cycle();
        here.wire
            .misbehave(move |line| match line.contains("=ReplicateDelete") {
                true => fates.next().unwrap(),
                false => Fate::Answered,
            });
        erase(&here, "key", &id).await;
        here.until(|it| it.parked_keys == 1).await;
        switch(&here, true).await.unwrap();
        assert_eq!(there.read("key").await, "x");
    });
}

const HALF_DONE: [&str; 4] = ["a", "b", "c", "d"];

fn cut_gateways_from(site: &Site, node: usize) {
    let node = site.cluster.machines[node].lock().id;
    for gateway in &site.cluster.gateways.0 {
        site.cluster.world.network.cut(gateway.lock().id(), node);
    }
}

/// Switches while writes lie only on the first node, which is slow or away. Afterwards, reads choose what is left of them.
async fn switch_amid_writes(here: &Site, there: &Site, is_away: bool) {
    pair(here, there).await;
    here.send("PUT /bucket/warm", "x").await;
    here.catch_up().await;
    let (network, writer) = (&here.cluster.world.network, &here.cluster.gateways.0[1]);
    let [holder, others @ ..] = [0, 1, 2].map(|at: usize| here.cluster.machines[at].lock().id);
    network.delay("Accept", Duration::from_millis(200));
    let interrupt = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        for node in others {
            network.cut(writer.lock().id(), node);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    let lines = HALF_DONE.map(|key| format!("PUT /bucket/{key}"));
    let writes = futures_util::future::join_all(lines.iter().map(|it| here.send(it, "late")));
    tokio::select! {
        biased;
        () = interrupt => writer.lock().crash(),
        ids = writes => panic!("a minority has acknowledged {ids:?}"),
    }
    network.mend();
    writer.lock().start();
    // No repair may come before the switch.
    for node in others {
        network.cut(holder, node);
        network.cut(node, holder);
    }
    match is_away {
        true => cut_gateways_from(here, 0),
        false => network.slow_down(holder, Duration::from_millis(100)),
    }
    pass_seconds(3).await;
    switch(here, false).await.unwrap();
    network.mend();
    pass_seconds(3).await;
    cut_gateways_from(here, 2);
    for key in HALF_DONE {
        here.read(key).await;
    }
    network.mend();
    settle(there).await;
}

#[test]
fn a_switch_decides_a_write_that_lies_on_one_replica() {
    on_sites(false, async |here, there| {
        switch_amid_writes(&here, &there, false).await;
        assert_eq!(here.history().await, there.history().await);
    });
}

#[test]
fn a_write_on_a_replica_that_has_missed_the_switch_is_reported() {
    on_sites(false, async |here, there| {
        switch_amid_writes(&here, &there, true).await;
        assert_eq!(unsent(&here, false).await.unwrap(), HALF_DONE);
        let replicator = there.replicator();
        replicator.check_copies("bucket", None).await.unwrap();
        assert_eq!(there.link().await.evidence.unwrap().extra_keys, 4);
    });
}
