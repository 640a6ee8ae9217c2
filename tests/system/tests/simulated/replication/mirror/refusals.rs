//! What stops a switch besides a missing version, and whose waiver passes it.

use super::*;
use ringfort_admin_api::failover::Handover;
use ringfort_admin_api::kms::{CreateKmsKey, KmsSource, PostKmsKey};
use ringfort_admin_api::site::PutSiteSchedule;
use ringfort_admin_api::snapshot::SnapshotSchedule;
use ringfort_admin_api::step::StepSite;
use ringfort_catalog::{NewKey, Quota, Role};

const PUBLIC: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*"}}"#;

async fn try_once(leader: &Site, body: RoleChange) -> Handover {
    leader
        .cluster
        .admin(0)
        .call(PostHandover { body })
        .await
        .unwrap()
}

/// Checks that a switch is refused, with exactly this command before the fallbacks.
async fn expect_step(leader: &Site, site: StepSite, command: &str) {
    expect_steps(leader, &[(Some(site), Some(command))]).await;
}

async fn expect_steps(leader: &Site, expected: &[(Option<StepSite>, Option<&str>)]) {
    let refusal = try_once(leader, all(false)).await;
    let steps = refusal.steps.iter().take_while(|it| !it.is_fallback);
    let steps = Vec::from_iter(steps.map(|it| (it.site, it.command.as_deref())));
    assert_eq!(steps, expected, "{refusal:?}");
}

fn waiving(accounts: &[&str]) -> RoleChange {
    RoleChange {
        force_accounts: accounts.iter().map(|it| (*it).to_owned()).collect(),
        ..all(false)
    }
}

async fn allow_one_object(site: &Site) {
    let gateway = site.gateway();
    let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
    let quota = Quota {
        bytes: None,
        objects: Some(1),
    };
    gateway
        .catalog()
        .set_bucket_quota(&bucket, quota)
        .await
        .unwrap();
}

#[test]
fn a_changed_policy_stops_a_switch_and_its_remedy_keeps_a_revocation() {
    on_sites(false, async |here, there| {
        let (leader, follower) = (here.gateway(), there.gateway());
        let key = leader.catalog().create_key(NewKey::drawn(Role::ReadWrite));
        let key = key.await.unwrap().id;
        pair(&here, &there).await;
        there.send("PUT /bucket?policy", PUBLIC).await;
        follower.catalog().delete_key(&key).await.unwrap();

        expect_step(
            &here,
            StepSite::Leader,
            &format!("ringfort key delete {key}"),
        )
        .await;
        leader.catalog().delete_key(&key).await.unwrap();
        let revive = "ringfort site sync --overwrite --revive=bucket/bucket";
        leader.sites().overwrite(&[]).await.unwrap();
        expect_step(&here, StepSite::Leader, revive).await;
        let named = ["bucket/bucket".to_owned()];
        leader.sites().overwrite(&named).await.unwrap();
        switch(&here, false).await.unwrap();
        assert_eq!(
            there.ask("GET /bucket?policy", &[], "").await.code(),
            "NoSuchBucketPolicy"
        );
        assert_eq!(follower.catalog().access_key(&key).await, Ok(None));
    });
}

#[test]
fn a_waiver_covers_no_other_account_even_beyond_the_listed_differences() {
    on_sites(false, async |here, there| {
        let names = Vec::from_iter((0..101).map(|it| format!("tenant{it:03}")));
        let names = Vec::from_iter(names.iter().map(String::as_str));
        let limit = async |site: &Site, objects| {
            let quota = Quota {
                bytes: None,
                objects,
            };
            for name in &names {
                site.gateway()
                    .catalog()
                    .set_account_quota(name, quota)
                    .await
                    .unwrap();
            }
        };
        limit(&here, Some(1)).await;
        pair(&here, &there).await;
        limit(&there, Some(2)).await;
        let why = switch_with(&here, waiving(&names[..100]))
            .await
            .unwrap_err();
        assert!(why.starts_with("account/tenant100 "), "{why}");
        switch_with(&here, waiving(&names)).await.unwrap();
    });
}

/// The status and `doctor` show only the report.
#[test]
fn a_hundred_changes_push_no_refusal_out_of_the_report() {
    const ENCRYPTION: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>main</KMSMasterKeyID></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
    on_sites(false, async |here, there| {
        let (leader, follower) = (here.gateway(), there.gateway());
        let mut keys = Vec::new();
        for _ in 0..100 {
            let key = leader.catalog().create_key(NewKey::drawn(Role::ReadWrite));
            keys.push(key.await.unwrap().id);
        }
        pair(&here, &there).await;
        for key in &keys {
            follower.catalog().delete_key(key).await.unwrap();
        }
        let body = CreateKmsKey {
            name: "main".to_owned(),
            source: Some(KmsSource::BuiltIn),
        };
        let admin = here.cluster.admin(0);
        admin.call(PostKmsKey { body }).await.unwrap();
        here.send("PUT /bucket?encryption", ENCRYPTION).await;
        leader.sites().sync().await.unwrap();
        let site = leader.sites().status().await.unwrap().site.unwrap();
        assert!(site.differences_omitted > 0);
        assert!(
            site.differences
                .iter()
                .any(|it| it.name == "settings/bucket")
        );
    });
}

#[test]
fn no_waiver_hides_a_bucket_without_a_copy() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        there.send("PUT /taken", "").await;
        there.send("PUT /taken/key", "x").await;
        here.send("PUT /taken", "").await;
        // Any client can imitate the policy of a closed copy.
        let policy = PUBLIC.replace("bucket/*", "taken/NoLongerFollows");
        here.send("PUT /taken?policy", &policy).await;
        let refusal = try_once(&here, waiving(&["root"])).await;
        assert_eq!(refusal.outcome, HandoverOutcome::Blocked);
        assert!(refusal.why.unwrap().contains("taken has no copy"));
        let why = switch(&here, true).await.unwrap_err();
        assert!(why.contains("lacks taken"), "{why}");
    });
}

#[test]
fn hidden_versions_fill_no_quota_after_a_switch() {
    on_sites(false, async |here, there| {
        allow_one_object(&here).await;
        let id = here.send("PUT /bucket/monday", "x").await;
        pair_with(&here, &there, true).await;
        let body = SnapshotSchedule {
            every_seconds: 10,
            keep: 72,
        };
        there
            .cluster
            .admin(0)
            .call(PutSiteSchedule { body })
            .await
            .unwrap();
        pass_seconds(60).await;
        erase(&here, "monday", &id).await;
        switch(&here, false).await.unwrap();
        let copy = there.gateway().catalog().require_bucket("bucket").await;
        assert!(copy.unwrap().snapshots.notes.has_hidden);
        // The hidden version stays exempt under a newer one.
        let id = there.send("PUT /bucket/monday", "x").await;
        there.send("DELETE /bucket/monday", "").await;
        erase(&there, "monday", &id).await;
        pass_seconds(10).await;
        there.send("PUT /bucket/tuesday", "x").await;
        assert_eq!(
            there.ask("PUT /bucket/more", &[], "x").await.code(),
            "QuotaExceeded"
        );
    });
}

#[test]
fn a_quota_that_kept_copies_exhaust_stops_a_switch() {
    on_sites(false, async |here, there| {
        allow_one_object(&here).await;
        let id = here.send("PUT /bucket/key", "x").await;
        here.send("DELETE /bucket/key", "").await;
        pair(&here, &there).await;
        erase(&here, "key", &id).await;
        let command = "ringfort replication unsent bucket --erased --fetch FOLDER --discard";
        // A look at the follower's own quota comes before anything is deleted.
        let follower = Some(StepSite::Follower);
        expect_steps(&here, &[(follower, None), (follower, Some(command))]).await;
        unsent(&there, true).await.unwrap();
        switch(&here, false).await.unwrap();
        there.send("PUT /bucket/key", "x").await;
    });
}

#[test]
fn a_lock_that_only_the_follower_has_stops_a_switch() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        set_default_retention(&there, 1).await;
        settle(&here).await;
        here.send("PUT /bucket/key", "x").await;
        here.catch_up().await;
        here.gateway().sites().overwrite(&[]).await.unwrap();
        expect_refusal(&here, &["--locks", "--force-account=root"]).await;
        switch_with(&here, waiving(&["other"])).await.unwrap_err();
        switch_with(&here, waiving(&["root"])).await.unwrap();
    });
}

#[test]
fn object_lock_that_only_the_follower_has_gets_a_step_that_works() {
    const ENABLED: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
    on_sites(false, async |here, there| {
        here.send("PUT /plain", "").await;
        pair(&here, &there).await;
        there.send("PUT /plain?object-lock", ENABLED).await;
        here.gateway().sites().overwrite(&[]).await.unwrap();
        expect_refusal(&here, &["At the leader, enable object lock for plain."]).await;
        here.send("PUT /plain?object-lock", ENABLED).await;
        switch(&here, false).await.unwrap();
    });
}

#[test]
fn a_kms_key_that_both_sites_lack_stops_no_switch() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        here.send("PUT /bucket?encryption", MISTYPED_KEY).await;
        switch(&here, false).await.unwrap();
        let copied = there.ask("GET /bucket?encryption", &[], "").await;
        assert!(String::from_utf8_lossy(&copied.body).contains("typo"));

        // Uploads now work only at the leader.
        let body = CreateKmsKey {
            name: "typo".to_owned(),
            source: Some(KmsSource::BuiltIn),
        };
        there
            .cluster
            .admin(0)
            .call(PostKmsKey { body })
            .await
            .unwrap();
        expect_refusal(&there, &["no KMS key typo"]).await;
    });
}

/// The second site erases an old version, and the first keeps it. Once the first leads again, its copy lacks that version.
#[test]
fn a_returned_kept_copy_has_a_warning_and_a_remedy() {
    on_sites(false, async |here, there| {
        let id = here.send("PUT /bucket/key", "old").await;
        pair(&here, &there).await;
        assert!(switch(&here, false).await.unwrap().is_empty());
        there.send("PUT /bucket/key", "new").await;
        erase(&there, "key", &id).await;
        assert!(switch(&there, false).await.unwrap()[0].contains("older versions"));
        pass_seconds(30).await;
        let step = try_once(&here, all(false)).await.steps.remove(0);
        assert!(step.command.unwrap().contains("replication repair bucket"));
        here.act(LinkAction::Repair).await;
        switch(&here, false).await.unwrap();
        assert_eq!(here.history().await, there.history().await);
    });
}
