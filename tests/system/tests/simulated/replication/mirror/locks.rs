//! The follower stores the leader's lock, or refuses and reports it.

use super::*;
use ringfort_admin_api::site::{DeleteSiteSchedule, GetSite, PutSiteMirror, PutSiteSchedule};
use ringfort_admin_api::snapshot::{GetSnapshots, SnapshotSchedule};
use ringfort_types::form::ExtensionTag;

const BYPASS: [(&str, &str); 1] = [("x-amz-bypass-governance-retention", "true")];
const SOFT: &str = "GOVERNANCE";
const HARD: &str = "COMPLIANCE";
const NONE: &str = "<Retention></Retention>";

async fn schedule(site: &Site) {
    let body = SnapshotSchedule {
        every_seconds: 3600,
        keep: 2,
    };
    let admin = site.cluster.admin(0);
    admin.call(PutSiteSchedule { body }).await.unwrap();
}

async fn consent(site: &Site) {
    schedule(site).await;
    let status = site.cluster.admin(0).call(PutSiteMirror {}).await;
    assert!(status.unwrap().is_mirror);
}

async fn retain(site: &Site, key: &str, document: &str) {
    let line = format!("PUT /bucket/{key}?retention");
    site.send_with(&line, &BYPASS, document).await;
}

async fn hold(site: &Site, key: &str, document: &str) {
    site.send(&format!("PUT /bucket/{key}?legal-hold"), document)
        .await;
}

/// Writes an object whose body is its key, with a retention until 2080 or else a legal hold.
async fn put_locked(site: &Site, key: &str, mode: Option<&str>) {
    site.send(&format!("PUT /bucket/{key}"), key).await;
    match mode {
        Some(mode) => retain(site, key, &retention(mode, 2080)).await,
        None => hold(site, key, HOLD).await,
    }
}

/// Releases and erases the current versions. The follower hears nothing until they are gone.
async fn purge(site: &Site, keys: &[&str]) {
    site.wire.cut();
    for key in keys {
        hold(site, key, NO_HOLD).await;
        let id = site.header(key, "x-amz-version-id").await;
        let line = format!("DELETE /bucket/{key}?versionId={id}");
        site.send_with(&line, &BYPASS, "").await;
    }
    site.wire.mend();
}

async fn expect_lock(site: &Site, key: &str, mode: &str, year: u32) {
    let found = site.read(&format!("{key}?retention")).await;
    assert!(
        found.contains(mode) && found.contains(&format!(">{year}-")),
        "{key}: {found}"
    );
}

/// Lets the leader try again, and waits until only so many keys fail.
async fn expect_refused(leader: &Site, keys: u64) {
    leader.act(LinkAction::Retry).await;
    pass_seconds(15).await;
    leader.until(|it| it.parked_keys == keys).await;
    if keys == 0 {
        leader.catch_up().await;
    }
}

/// Accepts the leader's locks, and returns the keys for which that has worked.
async fn accept(follower: &Site, key: Option<&str>) -> Vec<String> {
    let request = UnsentRequest {
        locks: true,
        discard: true,
        key: key.map(str::to_owned),
        ..UnsentRequest::default()
    };
    let page = follower.replicator().unsent_page("bucket", &request).await;
    let accepted = page
        .unwrap()
        .changes
        .into_iter()
        .filter(|it| it.error.is_none());
    accepted.map(|it| it.key).collect()
}

async fn keep_unsent(follower: &Site) {
    let bucket = "bucket".to_owned();
    let keep = ringfort_admin_api::failover::PostUnsentKept { bucket };
    follower.cluster.admin(0).call(keep).await.unwrap();
}

#[test]
fn a_weaker_retention_is_refused_until_the_followers_operator_agrees() {
    on_sites(false, async |here, there| {
        let keys = ["erased", "free", "short", "strict"];
        for key in keys {
            put_locked(&here, key, Some(SOFT)).await;
        }
        pair_with(&here, &there, true).await;
        // Neither the leader's consent nor a schedule alone counts.
        consent(&here).await;
        schedule(&there).await;
        retain(&here, "free", NONE).await;
        retain(&here, "short", &retention(SOFT, 2070)).await;
        retain(&here, "strict", &retention(HARD, 2070)).await;
        here.send("PUT /bucket/short?tagging", TAGS).await;
        purge(&here, &["erased"]).await;
        expect_refused(&here, 4).await;
        for key in keys {
            expect_lock(&there, key, SOFT, 2080).await;
        }
        assert!(there.read("short?tagging").await.contains("b c"));
        expect_refusal(&here, &["unsent bucket --locks"]).await;

        assert_eq!(accept(&there, Some("strict")).await, ["strict"]);
        expect_refused(&here, 3).await;
        expect_lock(&there, "strict", HARD, 2070).await;
        consent(&there).await;
        expect_refused(&here, 0).await;
        assert_eq!(here.history().await, there.history().await);

        // The original follows its copy in the same way, also after a change that it did not make.
        switch(&here, false).await.unwrap();
        for year in [2065, 2060] {
            retain(&there, "short", &retention(SOFT, year)).await;
            there.catch_up().await;
            expect_lock(&here, "short", SOFT, year).await;
        }
        assert!(unsent(&here, false).await.unwrap().is_empty());
    });
}

#[test]
fn a_released_hold_travels_with_its_erasure() {
    on_sites(false, async |here, there| {
        put_locked(&here, "key", None).await;
        pair_with(&here, &there, true).await;
        purge(&here, &["key"]).await;
        here.catch_up().await;
        assert_eq!(there.read("key").await, "NoSuchKey");
    });
}

#[test]
fn a_delayed_message_does_not_unlock() {
    on_sites(false, async |here, there| {
        put_locked(&here, "key", Some(SOFT)).await;
        pair_with(&here, &there, true).await;
        consent(&there).await;
        here.wire.once("=ReplicateLabels", Fate::Held);
        retain(&here, "key", NONE).await;
        here.catch_up().await;
        retain(&here, "key", &retention(SOFT, 2090)).await;
        here.catch_up().await;
        assert_eq!(here.wire.release().await, [200]);
        expect_lock(&there, "key", SOFT, 2090).await;
    });
}

#[test]
fn a_retention_without_a_stamp_neither_unlocks_its_copy_nor_spreads() {
    on_sites(false, async |here, there| {
        put_locked(&here, "short", Some(SOFT)).await;
        pair_with(&here, &there, true).await;
        here.wire.cut();
        retain(&here, "short", &retention(SOFT, 2070)).await;
        let remove = |it: &mut Extensions| it.set_bytes(ExtensionTag::RETENTION_STAMP, None);
        here.edit_stored("short", remove).await;
        here.wire.mend();
        here.send("PUT /bucket/short?tagging", TAGS).await;
        expect_refused(&here, 0).await;
        expect_lock(&there, "short", SOFT, 2080).await;

        switch(&here, true).await.unwrap();
        there.send("DELETE /bucket/short?tagging", "").await;
        there.catch_up().await;
        expect_lock(&here, "short", SOFT, 2070).await;
    });
}

#[test]
fn an_erasure_lifts_no_lock_that_was_never_sent() {
    on_sites(false, async |here, there| {
        let keys = ["hard", "held", "soft"];
        for key in keys {
            here.send(&format!("PUT /bucket/{key}"), key).await;
        }
        pair_with(&here, &there, true).await;
        consent(&here).await;
        here.wire.cut();
        hold(&here, "held", HOLD).await;
        retain(&here, "soft", &retention(SOFT, 2080)).await;
        retain(&here, "hard", &retention(HARD, 2080)).await;
        promote(&there).await;
        here.wire.mend();
        pass_seconds(20).await;
        settle(&there).await;

        purge(&there, &keys).await;
        expect_refused(&there, 3).await;
        assert_eq!(unsent(&here, false).await.unwrap(), keys);
        keep_unsent(&here).await;
        expect_refusal(&there, &["--locks --discard"]).await;
        assert_eq!(accept(&here, None).await, ["held", "soft"]);
        expect_refused(&there, 1).await;
        expect_lock(&here, "hard", HARD, 2080).await;
        expect_refusal(&there, &["wait until they end"]).await;
    });
}

#[test]
fn a_removed_retention_stays_unsent_when_the_leaders_hold_arrives() {
    on_sites(false, async |here, there| {
        put_locked(&here, "key", Some(SOFT)).await;
        pair_with(&here, &there, true).await;
        switch(&here, false).await.unwrap();
        there.wire.cut();
        retain(&there, "key", NONE).await;
        promote(&here).await;
        hold(&here, "key", HOLD).await;
        there.wire.mend();
        pass_seconds(20).await;
        settle(&here).await;

        assert!(there.read("key?legal-hold").await.contains("ON"));
        assert_eq!(unsent(&there, false).await.unwrap(), ["key"]);
        let listed = list_unsent(&there, false, None).await.unwrap();
        list_unsent(&there, false, Some(&listed)).await.unwrap();
        expect_lock(&there, "key", SOFT, 2080).await;
    });
}

#[test]
fn a_refused_erasure_ends_with_its_term() {
    on_sites(false, async |here, there| {
        put_locked(&here, "key", Some(SOFT)).await;
        pair_with(&here, &there, true).await;
        purge(&here, &["key"]).await;
        expect_refused(&here, 1).await;
        promote(&there).await;
        pass_seconds(20).await;
        settle(&there).await;
        there.act(LinkAction::Repair).await;
        switch(&there, false).await.unwrap();
        assert_eq!(here.read("key").await, "key");

        // Both sites have the same lock again, so no step could end a refusal. With consent, the copy would be erased.
        assert!(accept(&there, None).await.is_empty());
        expect_refused(&here, 0).await;
        consent(&there).await;
        expect_refused(&here, 0).await;
        assert_eq!(here.history().await, there.history().await);
    });
}

#[test]
fn a_refusal_names_an_erased_version_whose_arrival_was_never_recorded() {
    on_sites(false, async |here, there| {
        pair_with(&here, &there, true).await;
        let mut has_arrived = false;
        here.wire.misbehave(move |line| {
            if has_arrived {
                return Fate::Dropped;
            }
            has_arrived = line.contains("/bucket/key");
            match has_arrived {
                true => Fate::Unanswered,
                false => Fate::Answered,
            }
        });
        let held = [("x-amz-object-lock-legal-hold", "ON")];
        here.send_with("PUT /bucket/key", &held, "key").await;
        pass_seconds(20).await;
        let id = there.header("key", "x-amz-version-id").await;
        promote(&there).await;
        here.wire.mend();
        pass_seconds(20).await;
        settle(&there).await;
        purge(&there, &["key"]).await;
        expect_refused(&there, 1).await;
        keep_unsent(&here).await;

        assert!(accept(&here, None).await.is_empty());
        let step =
            format!("`ringfort replication unsent bucket --locks --version-id={id} --discard`");
        expect_refusal(&there, &[&step]).await;
        let request = UnsentRequest {
            locks: true,
            discard: true,
            version_id: Some(id),
            ..UnsentRequest::default()
        };
        let page = here.replicator().unsent_page("bucket", &request).await;
        assert_eq!(page.unwrap().changes.len(), 1);
        there.act(LinkAction::Repair).await;
        switch(&there, false).await.unwrap();
        assert_eq!(here.read("key").await, "NoSuchKey");
    });
}

/// The old leader's unsent labels once survived a discard, and came into force with the switch back.
#[test]
fn a_discard_takes_the_leaders_tags_and_locks_or_says_what_stays() {
    on_sites(false, async |here, there| {
        put_locked(&here, "held", None).await;
        for key in ["freed", "hard", "older"] {
            put_locked(&here, key, Some(SOFT)).await;
        }
        let older = here.header("older", "x-amz-version-id").await;
        here.send("PUT /bucket/older", "newer").await;
        pair_with(&here, &there, true).await;
        here.wire.cut();
        hold(&here, "held", NO_HOLD).await;
        retain(&here, "freed", NONE).await;
        retain(&here, "hard", &retention(HARD, 2090)).await;
        here.send("PUT /bucket/hard?tagging", TAGS).await;
        let tag_older = format!("PUT /bucket/older?tagging&versionId={older}");
        here.send(&tag_older, TAGS).await;
        promote(&there).await;
        here.wire.mend();
        pass_seconds(20).await;
        settle(&there).await;

        let listed = list_unsent(&here, false, None).await.unwrap();
        assert_eq!(listed.len(), 4);
        let mut failed = list_unsent(&here, false, Some(&listed)).await.unwrap();
        failed.retain(|it| it.error.is_some());
        assert!(failed.len() == 1 && failed[0].key == "hard", "{failed:?}");
        assert!(!here.read("hard?tagging").await.contains("b c"));
        assert_eq!(unsent(&here, false).await.unwrap(), ["hard"]);
        let admin = there.cluster.admin(0);
        let refused = admin.call(PostHandover { body: all(false) }).await;
        assert!(format!("{refused:?}").contains("never sent"), "{refused:?}");

        // This is what the error advises.
        retain(&there, "hard", &retention(HARD, 2090)).await;
        there.catch_up().await;
        let listed = list_unsent(&here, false, None).await.unwrap();
        let discarded = list_unsent(&here, false, Some(&listed)).await.unwrap();
        assert!(discarded.iter().all(|it| it.error.is_none()));
        assert_eq!(unsent(&here, false).await.unwrap(), [""; 0]);
        keep_unsent(&here).await;
        let before = there.history().await;
        assert_eq!(switch(&there, false).await.unwrap(), [""; 0]);
        settle(&here).await;
        assert_eq!(here.history().await, before);
        assert_eq!(there.history().await, before);

        // The discarded stamps must not outweigh later changes.
        hold(&here, "held", NO_HOLD).await;
        here.send(&tag_older, TAGS).await;
        here.catch_up().await;
        assert_eq!(here.history().await, there.history().await);
    });
}

#[test]
fn a_tag_is_unsent_even_if_the_arrival_of_its_object_was_never_recorded() {
    on_sites(false, async |here, there| {
        pair_with(&here, &there, true).await;
        let put = async || drop(here.send("PUT /bucket/key", "x").await);
        land_unrecorded((&here, &there), "/bucket/key", put).await;
        here.send("PUT /bucket/key?tagging", TAGS).await;
        promote(&there).await;
        here.wire.mend();
        pass_seconds(20).await;
        let listed = list_unsent(&here, false, None).await.unwrap();
        assert_eq!(listed.len(), 1);
        list_unsent(&here, false, Some(&listed)).await.unwrap();
        assert_eq!(here.history().await, there.history().await);
    });
}

#[test]
fn an_unsent_compliance_retention_gets_a_step_that_works() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/key", "x").await;
        pair_with(&here, &there, true).await;
        here.wire.cut();
        retain(&here, "key", &retention(HARD, 2080)).await;
        promote(&there).await;
        here.wire.mend();
        pass_seconds(20).await;
        settle(&there).await;
        keep_unsent(&here).await;
        retain(&there, "key", &retention(SOFT, 2090)).await;
        expect_refused(&there, 1).await;

        let why = switch(&there, false).await.unwrap_err();
        assert!(
            why.contains("compliance retentions") && !why.contains("--discard"),
            "{why}"
        );
        retain(&there, "key", &retention(HARD, 2080)).await;
        there.act(LinkAction::Repair).await;
        switch(&there, false).await.unwrap();
    });
}

#[test]
fn an_erasure_does_not_lift_the_followers_own_default() {
    const VAULT: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Years>1</Years></DefaultRetention></Rule></ObjectLockConfiguration>";
    on_sites(false, async |here, there| {
        pair_with(&here, &there, true).await;
        consent(&there).await;
        there.send("PUT /bucket?object-lock", VAULT).await;
        here.send("PUT /bucket/key", "key").await;
        here.catch_up().await;
        // The receiving gateway still had the bucket's earlier settings in its cache.
        assert!(there.read("key?retention").await.contains(SOFT));
        // A longer retention from the leader must not open the way.
        retain(&here, "key", &retention(SOFT, 2080)).await;
        here.catch_up().await;
        purge(&here, &["key"]).await;
        expect_refused(&here, 1).await;
        assert_eq!(there.read("key").await, "key");
    });
}

#[test]
fn consent_needs_erasures_and_a_schedule_and_ends_with_the_pairing() {
    on_sites(false, async |here, there| {
        let admin = there.cluster.admin(0);
        let refusal = async || admin.call(PutSiteMirror {}).await.unwrap_err().to_string();
        let pair_again = async || {
            for site in [&here, &there] {
                site.gateway().sites().remove().await.unwrap();
            }
            pair_with(&here, &there, true).await;
        };
        pair(&here, &there).await;
        assert!(refusal().await.contains("--version-deletes"));
        pair_again().await;
        assert!(refusal().await.contains("site schedule"));
        consent(&there).await;
        assert!(!admin.call(DeleteSiteSchedule {}).await.unwrap().is_mirror);
        consent(&there).await;
        pair_again().await;
        assert!(!admin.call(GetSite {}).await.unwrap().is_mirror);
    });
}

/// The key is an `admin` key with the governance bypass. It works at both sites, because keys follow.
#[test]
fn a_stolen_key_takes_nothing_from_the_followers_snapshots_and_compliance_locks() {
    on_sites(false, async |here, there| {
        let erasable = ["plain", "held", "soft", "soft"];
        here.send("PUT /bucket/plain", "plain").await;
        put_locked(&here, "held", None).await;
        for _ in 0..2 {
            put_locked(&here, "soft", Some(SOFT)).await;
        }
        put_locked(&here, "hard", Some(HARD)).await;
        pair_with(&here, &there, true).await;
        // Only the follower locks this one, so the leader does send its erasure.
        set_default_retention(&there, 1).await;
        here.send("PUT /bucket/vault", "vault").await;
        here.catch_up().await;
        consent(&here).await;
        consent(&there).await;
        pass_seconds(60).await;
        let name = "bucket".to_owned();
        let listed = there.cluster.admin(0).call(GetSnapshots { name }).await;
        let alias = listed.unwrap().snapshots.remove(0).alias;
        let vault = there.read("vault?retention").await;

        retain(&here, "vault", &retention(SOFT, 2080)).await;
        expect_refused(&here, 1).await;
        purge(&here, &erasable).await;
        purge(&here, &["vault"]).await;
        let id = here.header("hard", "x-amz-version-id").await;
        for site in [&here, &there] {
            for (line, body) in [
                (format!("DELETE /bucket/hard?versionId={id}"), ""),
                ("PUT /bucket/hard?retention".to_owned(), NONE),
                (format!("DELETE /{alias}/soft"), ""),
                (format!("DELETE /{alias}"), ""),
                ("DELETE /bucket".to_owned(), ""),
            ] {
                let answer = site.ask(&line, &BYPASS, body).await;
                assert!(answer.status().is_client_error(), "{line}: {answer:?}");
            }
        }
        let rule = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>";
        here.expire(rule).await;
        there.expire(rule).await;
        pass_seconds(60).await;
        expect_refused(&here, 1).await;

        for key in erasable {
            assert_eq!(there.read(key).await, "NoSuchKey");
        }
        for key in ["plain", "held", "soft", "hard", "vault"] {
            let saved = there
                .send_with(&format!("GET /{alias}/{key}"), &[], "")
                .await;
            assert_eq!(saved.body, key.as_bytes());
        }
        expect_lock(&there, "hard", HARD, 2080).await;
        assert_eq!(there.read("vault?retention").await, vault);
    });
}

/// The pair would add its rule again, but the new link would know nothing of the erasure.
#[test]
fn no_client_ends_the_link_that_owes_an_erasure() {
    on_sites(false, async |here, there| {
        pair_with(&here, &there, true).await;
        let rules = here.ask("GET /bucket?replication", &[], "").await.body;
        let disabled = String::from_utf8_lossy(&rules).replace("Enabled", "Disabled");
        for (method, document) in [("DELETE", ""), ("PUT", disabled.as_str())] {
            let id = here.send("PUT /bucket/key", "x").await;
            here.catch_up().await;
            here.wire.cut();
            here.send(&format!("{method} /bucket?replication"), document)
                .await;
            assert_eq!(
                here.ask("GET /bucket?replication", &[], "").await.body,
                rules
            );
            erase(&here, "key", &id).await;
            here.wire.mend();
            expect_refused(&here, 0).await;
            assert_eq!(here.history().await, there.history().await);
        }
    });
}
