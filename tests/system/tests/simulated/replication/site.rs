//! A whole site that follows another.

mod kept;
mod switch;

use super::*;
use crate::queues::lose_row;
use ringfort_admin_api::failover::RoleChange;
use ringfort_admin_api::setup::{ApplySetup, PostSetup};
use ringfort_admin_api::site::{self, AddSite, InviteSite, SiteInfo, SiteOptions, SiteRole};
use ringfort_admin_api::snapshot::{GetSnapshots, PutSnapshotSchedule, SnapshotSchedule};
use ringfort_catalog::{NewKey, Role};
use ringfort_s3::versioning::Versioning;
use ringfort_types::id::BucketId;

const ROUTE: &str = "/_ringfort/site";
const PUBLIC: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*"}}"#;
const CORS: &str = "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>";

/// The second site follows the first.
fn on_pair(test: impl AsyncFnOnce(Site, Site) + Send + 'static) {
    on_sites(false, async |here, there| {
        pair_up(&here, &there, site::ExistingItems::Keep).await;
        Box::pin(test(here, there)).await;
    });
}

async fn pair_up(here: &Site, there: &Site, existing: impl Into<Option<site::ExistingItems>>) {
    let request = InviteSite {
        existing: existing.into(),
    };
    let invited = there.gateway().sites().invite(&request).await.unwrap();
    let request = AddSite {
        requires_schedule: false,
        invitation: Some(invited.invitation),
        options: SiteOptions {
            peer_url: "http://second.test".to_owned(),
            own_url: "http://first.test".to_owned(),
            ..SiteOptions::default()
        }
        .into(),
    };
    here.gateway().sites().add(&request).await.unwrap();
    here.sync().await;
}

async fn eventually(what: &str, is_reached: impl AsyncFn() -> bool) {
    for _ in 0..300 {
        if is_reached().await {
            return;
        }
        pass_seconds(1).await;
    }
    panic!("{what} has not happened");
}

impl Site {
    async fn sync(&self) {
        self.gateway().sites().sync().await.unwrap();
    }

    async fn pairing(&self) -> SiteInfo {
        self.gateway().sites().status().await.unwrap().site.unwrap()
    }

    async fn problems(&self) -> Vec<(site::SiteDifferenceKind, String)> {
        let differences = self.pairing().await.differences.into_iter();
        let problems = differences.filter(|it| it.kind.is_problem());
        problems.map(|it| (it.kind, it.name)).collect()
    }

    async fn new_key(&self) -> String {
        let (gateway, new) = (self.gateway(), NewKey::drawn(Role::ReadWrite));
        gateway.catalog().create_key(new).await.unwrap().id
    }

    async fn revoke(&self, id: &str) {
        self.gateway().catalog().delete_key(id).await.unwrap();
    }

    async fn accepts_key(&self, id: &str) -> bool {
        self.gateway()
            .catalog()
            .access_key(id)
            .await
            .unwrap()
            .is_some()
    }

    async fn setting(&self, query: &str) -> Bytes {
        self.send_with(&format!("GET /bucket?{query}"), &[], "")
            .await
            .body
    }
}

#[test]
fn new_buckets_settings_and_keys_follow_by_themselves() {
    on_pair(async |here, there| {
        let key = here.new_key().await;
        here.send("PUT /bucket?policy", PUBLIC).await;
        here.send("PUT /bucket?cors", CORS).await;
        here.send("PUT /later", "").await;
        here.send("PUT /later/key", "body").await;
        let has_object = async || there.ask("GET /later/key", &[], "").await.body == "body";
        eventually("the copy", has_object).await;
        assert!(there.accepts_key(&key).await);
        for query in ["policy", "cors", "object-lock"] {
            assert_eq!(here.setting(query).await, there.setting(query).await);
        }
        let refused = there.ask("PUT /later/key", &[], "").await;
        assert_eq!(refused.code(), "InvalidBucketState");
        // An administrator's key is enough for replicas, but not for identities.
        assert_eq!(
            there.ask(&format!("POST {ROUTE}"), &[], "").await.code(),
            "AccessDenied"
        );

        here.sync().await;
        assert!(
            ringfort_doctor::site::is_confirmed(&here.pairing().await)
                && ringfort_doctor::site::is_confirmed(&there.pairing().await)
        );
        pass_seconds(15).await;
        here.wire.requests.lock().clear();
        pass_seconds(12).await;
        assert!(
            !here
                .wire
                .requests
                .lock()
                .iter()
                .any(|it| it.contains(ROUTE))
        );
    });
}

#[test]
fn objects_wait_for_earlier_revocations() {
    on_pair(async |here, there| {
        let key = here.new_key().await;
        here.send("PUT /bucket?policy", PUBLIC).await;
        here.sync().await;
        for name in ["after-key", "after-policy"] {
            here.wire.misbehave(|line| match line.contains(ROUTE) {
                true => Fate::Dropped,
                false => Fate::Answered,
            });
            match name {
                "after-key" => here.revoke(&key).await,
                _ => drop(here.send("DELETE /bucket?policy", "").await),
            }
            here.send(&format!("PUT /bucket/{name}"), "secret").await;
            pass_seconds(15).await;
            assert_eq!(there.read(name).await, "NoSuchKey");
            here.wire.mend();
            eventually("the copy", async || there.read(name).await == "secret").await;
            assert!(!there.accepts_key(&key).await);
        }
        let policy = async || there.ask("GET /bucket?policy", &[], "").await.code();
        assert_eq!(policy().await, "NoSuchBucketPolicy");
        // On a sound line, an object would be faster than the next comparison.
        for name in ["one", "two", "three"] {
            here.send("PUT /bucket?policy", PUBLIC).await;
            here.sync().await;
            here.send("DELETE /bucket?policy", "").await;
            here.send(&format!("PUT /bucket/{name}"), "secret").await;
            while there.read(name).await != "secret" {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            assert_eq!(policy().await, "NoSuchBucketPolicy");
        }
    });
}

#[test]
fn slow_comparisons_leave_commands_their_turn() {
    on_pair(async |here, _there| {
        here.wire.misbehave(|line| match line.contains(ROUTE) {
            true => Fate::Delayed(Duration::from_millis(5_100)),
            false => Fate::Answered,
        });
        let writes = async {
            for number in 0..1_000 {
                here.send(&format!("PUT /bucket/{number}"), "body").await;
                pass_seconds(2).await;
            }
        };
        let commands = async {
            for _ in 0..3 {
                pass_seconds(25).await;
                here.wire.requests.lock().clear();
                here.sync().await;
                // Two for the running comparison, two for the command's own, and the link's greetings beside them.
                let requests = here.wire.requests.lock();
                let calls = requests.iter().filter(|it| it.contains(ROUTE)).count();
                assert!(calls <= 8, "the command was overtaken: {calls} calls");
            }
        };
        tokio::select! {
            biased;
            () = Box::pin(commands) => {}
            () = Box::pin(writes) => panic!("the commands do not end"),
        }
    });
}

#[test]
fn a_late_offer_brings_no_key_back() {
    on_pair(async |here, there| {
        here.sync().await;
        let mut is_repeated = true;
        here.wire.misbehave(move |line| {
            is_repeated ^= line.contains(ROUTE);
            match line.contains(ROUTE) && !is_repeated {
                true => Fate::Held,
                false => Fate::Answered,
            }
        });
        let key = here.new_key().await;
        eventually("the key", async || there.accepts_key(&key).await).await;
        here.wire.mend();
        here.revoke(&key).await;
        here.sync().await;
        here.wire.cut();
        assert!(here.wire.release().await.contains(&200));
        assert!(!there.accepts_key(&key).await);
    });
}

#[test]
fn the_old_sites_return_undoes_no_revocation() {
    on_pair(async |here, there| {
        let (revoked_there, revoked_here) = (here.new_key().await, here.new_key().await);
        here.sync().await;
        here.wire.cut();
        there.wire.cut();
        here.revoke(&revoked_here).await;
        there.gateway().sites().promote().await.unwrap();
        let all = RoleChange {
            all: true,
            ..RoleChange::default()
        };
        there.replicator().promote(&all).await.unwrap();
        there.revoke(&revoked_there).await;
        let (unsent, new) = (here.new_key().await, there.new_key().await);
        here.send("PUT /bucket?policy", PUBLIC).await;

        here.wire.mend();
        assert!(here.gateway().sites().overwrite(&[]).await.is_err());
        assert_eq!(here.pairing().await.role, SiteRole::Following);
        assert!(!there.accepts_key(&revoked_there).await && !there.accepts_key(&unsent).await);
        assert_eq!(
            there.ask("GET /bucket?policy", &[], "").await.code(),
            "NoSuchBucketPolicy"
        );

        there.wire.mend();
        eventually("the way back", async || {
            here.pairing().await.differences.len() > 1
        })
        .await;
        assert!(here.accepts_key(&new).await);
        assert!(!here.accepts_key(&revoked_there).await && !here.accepts_key(&revoked_here).await);
        let changed = ["bucket/bucket".to_owned(), format!("key/{revoked_here}")];
        assert_eq!(
            here.problems().await,
            changed.map(|it| (site::SiteDifferenceKind::Changed, it))
        );
    });
}

#[test]
fn writes_to_an_old_leaders_buckets_without_a_link_are_reported() {
    on_pair(async |here, there| {
        here.sync().await;
        here.wire.cut();
        here.act(LinkAction::Remove).await;
        here.send("PUT /bucket/lost", "unsent").await;
        here.send("PUT /later", "").await;
        there.gateway().sites().promote().await.unwrap();
        let all = RoleChange {
            all: true,
            ..RoleChange::default()
        };
        there.replicator().promote(&all).await.unwrap();
        there.sync().await;
        here.wire.mend();
        let is_counted = async || {
            let role = here.replicator().roles().await.unwrap().pop();
            let unsent = role.and_then(|it| it.unsent);
            unsent.is_some_and(|it| it.changes == 1)
        };
        eventually("the count", is_counted).await;
        let findings = ringfort_doctor::site::diagnose(&there.pairing().await);
        assert!(findings.iter().any(|it| it.code == "site-buckets-unsent"));
    });
}

#[test]
fn a_copy_gets_its_versioning_back() {
    on_pair(async |here, there| {
        let suspended =
            "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
        here.send("PUT /later", "").await;
        here.sync().await;
        there.send("PUT /later?versioning", suspended).await;
        here.sync().await;
        let copy = there.gateway().catalog().require_bucket("later").await;
        assert_eq!(copy.unwrap().versioning, Versioning::Enabled);
    });
}

#[test]
fn a_quota_stays_its_accounts_or_an_operators() {
    on_pair(async |here, there| {
        let (leader, follower) = (here.gateway(), there.gateway());
        let (leader, follower) = (leader.catalog(), follower.catalog());
        let quota = ringfort_catalog::Quota {
            bytes: Some(1 << 30),
            objects: None,
        };
        for is_own in [true, false] {
            let bucket = leader.require_bucket("bucket").await.unwrap();
            match is_own {
                true => leader.set_own_bucket_quota(&bucket, quota).await.unwrap(),
                false => leader.set_bucket_quota(&bucket, quota).await.unwrap(),
            }
            here.sync().await;
            let copy = follower.require_bucket("bucket").await.unwrap();
            assert_eq!(copy.quota, quota);
            assert_eq!(follower.has_own_quota(&copy).await.unwrap(), is_own);
        }
    });
}

#[test]
fn only_the_leader_prunes() {
    on_pair(async |here, there| {
        let request = |prune| PostSetup {
            body: ApplySetup {
                setup: serde_json::json!({}),
                prune,
                dry_run: true,
                agreed: None,
            },
        };
        let (leader, follower) = (here.cluster.admin(0), there.cluster.admin(0));
        leader.call(request(true)).await.unwrap();
        follower.call(request(false)).await.unwrap();
        let refused = follower.call(request(true)).await.unwrap_err();
        assert!(refused.to_string().contains("at the leading site"));
    });
}

#[test]
fn the_sites_schedule_covers_a_new_bucket_and_outlasts_its_deletion() {
    on_pair(async |here, there| {
        let (gateway, admin) = (there.gateway(), there.cluster.admin(0));
        let schedule = ringfort_catalog::SnapshotSchedule {
            every_seconds: 10,
            keep: 2,
        };
        for site in [&here, &there] {
            site.gateway()
                .catalog()
                .set_site_schedule(Some(schedule))
                .await
                .unwrap();
        }
        here.send("PUT /later", "").await;
        here.sync().await;
        let id = here.send("PUT /later/key", "body").await;
        let written_ms = gateway.coordinator().environment().now_ms();
        let list = async || {
            admin
                .call(GetSnapshots {
                    name: "later".to_owned(),
                })
                .await
                .unwrap()
        };
        eventually("a complete snapshot", async || {
            list()
                .await
                .snapshots
                .pop()
                .is_some_and(|it| it.complete_before_ms > Some(written_ms))
        })
        .await;
        here.send(&format!("DELETE /later/key?versionId={id}"), "")
            .await;
        here.send("DELETE /later", "").await;
        here.sync().await;
        let left = there.kept_copy("later").await.unwrap();
        pass_seconds(25).await;
        let bucket = there.kept_copy("later").await.unwrap();
        assert!(
            left.snapshots
                .generations()
                .eq(bucket.snapshots.generations())
        );
        let view = bucket.at_snapshot(bucket.snapshots.list.last().unwrap());
        let key = ringfort_types::id::ObjectKey::parse("key").unwrap();
        let object = gateway
            .objects()
            .object(&ringfort_objects::System, &view, &key);
        assert_eq!(object.find(None, false).await.unwrap().head.size, 4);
    });
}

#[test]
fn each_site_has_its_own_snapshots_and_schedule() {
    on_pair(async |here, there| {
        let name = || "bucket".to_owned();
        for (site, keep) in [(&there, 5), (&here, 1)] {
            let body = SnapshotSchedule {
                every_seconds: 3600,
                keep,
            };
            let admin = site.cluster.admin(0);
            admin
                .call(PutSnapshotSchedule { name: name(), body })
                .await
                .unwrap();
        }
        here.send("PUT /bucket?cors", CORS).await;
        here.sync().await;
        let admin = there.cluster.admin(0);
        let list = async || admin.call(GetSnapshots { name: name() }).await.unwrap();
        eventually("the follower's snapshot", async || {
            list().await.snapshots.len() == 1
        })
        .await;
        assert_eq!(list().await.schedule.unwrap().keep, 5);
        assert!(ringfort_doctor::site::is_confirmed(&here.pairing().await));
    });
}

#[test]
fn erasures_begin_to_follow_only_with_schedules() {
    on_sites(false, async |here, there| {
        let existing = Some(site::ExistingItems::Keep);
        let invite = InviteSite { existing };
        let invited = there.gateway().sites().invite(&invite).await.unwrap();
        let request = AddSite {
            invitation: Some(invited.invitation),
            options: SiteOptions {
                peer_url: "http://second.test".to_owned(),
                own_url: "http://first.test".to_owned(),
                version_deletes: true,
                ..SiteOptions::default()
            }
            .into(),
            requires_schedule: true,
        };
        let (leader, follower) = (here.gateway(), there.gateway());
        let own = ringfort_catalog::SnapshotSchedule {
            every_seconds: 60,
            keep: 3,
        };
        leader.catalog().set_site_schedule(Some(own)).await.unwrap();
        leader.sites().add(&request).await.unwrap();
        assert_eq!(leader.catalog().site_schedule().await, Ok(Some(own)));
        let given = follower.catalog().site_schedule().await.unwrap().unwrap();
        assert_eq!((given.every_seconds, given.keep), (3_600, 72));

        // A pair whose operator has ended the schedule stays as it is.
        follower.catalog().set_site_schedule(None).await.unwrap();
        leader.sites().add(&request).await.unwrap();
        let mut keeping = request.clone();
        keeping.options = serde_json::from_str(r#"{"version_deletes": false}"#).unwrap();
        leader.sites().add(&keeping).await.unwrap();
        let refused = leader.sites().add(&request).await.unwrap_err();
        assert!(refused.to_string().contains("site schedule"));
        assert!(!here.pairing().await.options.version_deletes);
        assert_eq!(follower.catalog().site_schedule().await, Ok(None));
    });
}

#[test]
fn a_lost_record_at_either_site_holds_up_no_other_item() {
    on_pair(async |here, there| {
        let keys = [here.new_key().await, here.new_key().await];
        for line in ["PUT /one", "PUT /two"] {
            here.send(line, "").await;
        }
        here.sync().await;
        let mut lost = Vec::new();
        for (site, key, bucket) in [(&here, &keys[0], "one"), (&there, &keys[1], "two")] {
            for name in [format!("key/{key}"), format!("bucket/{bucket}")] {
                lose_row(&site.cluster, BucketId::SYSTEM, &name).await;
                lost.push((site::SiteDifferenceKind::Refused, name));
            }
        }

        let later = here.new_key().await;
        here.send("PUT /bucket/key", "body").await;
        eventually("the copy", async || there.read("key").await == "body").await;
        assert!(there.accepts_key(&later).await);
        assert!(there.accepts_key(&keys[0]).await, "a loss is no deletion");
        let problems = here.problems().await;
        assert!(lost.iter().all(|it| problems.contains(it)), "{problems:?}");
    });
}

#[test]
fn a_follower_reports_a_comparison_that_fails_there() {
    on_pair(async |here, there| {
        const LEDGER: &str = "replication/site/ledger";
        lose_row(&there.cluster, BucketId::SYSTEM, LEDGER).await;
        for _ in 0..2 {
            here.gateway().sites().sync().await.unwrap_err();
        }
        assert_eq!(there.problems().await.len(), 1);
        assert!(!ringfort_doctor::site::is_confirmed(&there.pairing().await));
    });
}
