//! The copies of buckets that the leader has deleted.

use super::*;
use ringfort_admin_api::clone::{PostClone, StartClone};
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_catalog::Bucket;

impl Site {
    pub(super) async fn kept_copy(&self, former_name: &str) -> Option<Arc<Bucket>> {
        let buckets = self.gateway().catalog().list_buckets().await.unwrap();
        let was_named = |it: &Arc<Bucket>| it.kept.iter().any(|it| it.former_name == former_name);
        buckets.into_iter().find(was_named)
    }
}

/// The follower keeps the erased object.
async fn fill_and_delete_bucket(here: &Site, there: &Site) {
    let version = here.send("PUT /bucket/key", "old").await;
    eventually("the copy", async || there.read("key").await == "old").await;
    let erase = format!("DELETE /bucket/key?versionId={version}");
    here.send(&erase, "").await;
    here.send("DELETE /bucket", "").await;
}

#[test]
fn a_recreated_bucket_follows_and_the_old_copy_is_kept() {
    on_pair(async |here, there| {
        here.send("PUT /empty", "").await;
        fill_and_delete_bucket(&here, &there).await;
        for line in ["DELETE /empty", "PUT /bucket"] {
            here.send(line, "").await;
        }
        here.send("PUT /bucket?policy", PUBLIC).await;
        here.sync().await;
        assert_eq!(here.problems().await, []);
        here.send("PUT /bucket/other", "new").await;
        eventually("the copy", async || there.read("other").await == "new").await;
        assert_eq!(there.read("key").await, "NoSuchKey");
        let empty = there.ask("GET /empty", &[], "").await;
        assert!(empty.code() == "NoSuchBucket" && there.kept_copy("empty").await.is_none());

        let kept = there.kept_copy("bucket").await.unwrap();
        let name = kept.name.as_str();
        let notes = here.pairing().await.differences;
        assert!(notes.iter().any(|it| it.name.ends_with(name)), "{notes:?}");
        assert_eq!(notes.len(), 1, "{notes:?}");
        for line in [format!("GET /{name}/key"), format!("DELETE /{name}?policy")] {
            assert_eq!(there.ask(&line, &[], "").await.code(), "AccessDenied");
        }

        // An operator gives the objects back to their owner.
        let (gateway, admin) = (there.gateway(), there.cluster.admin(0));
        let taken = gateway
            .catalog()
            .create_snapshot(&kept, "last", false, None);
        taken.await.unwrap();
        let body = StartClone {
            source: name.to_owned(),
            snapshot: "last".to_owned(),
            bucket: "saved".to_owned(),
            prefix: String::new(),
        };
        admin.call(PostClone { body }).await.unwrap();
        let is_saved = async || there.ask("GET /saved/key", &[], "").await.body == "old";
        eventually("the clone", is_saved).await;
    });
}

#[test]
fn a_locked_bucket_of_the_old_leader_moves_out_of_the_way() {
    on_sites(false, async |here, there| {
        pair_up(&here, &there, None).await;
        here.wire.cut();
        there.wire.cut();
        let lock = [("x-amz-bucket-object-lock-enabled", "true")];
        for name in ["twice", "once"] {
            here.send_with(&format!("PUT /{name}"), &lock, "").await;
        }
        here.send("PUT /twice/key", "unsent").await;
        here.send("PUT /twice/key?retention", &retention("COMPLIANCE", 2100))
            .await;
        there.gateway().sites().promote().await.unwrap();
        there.send("PUT /twice", "").await;
        here.wire.mend();
        there.wire.mend();
        there.sync().await;
        let conflict = (
            site::SiteDifferenceKind::Conflict,
            "bucket/twice".to_owned(),
        );
        assert_eq!(there.problems().await, [conflict]);

        let own = here.gateway().catalog().require_bucket("twice").await;
        for (site, name, why) in [
            (&there, "twice", "only the follower"),
            (&here, "once", "not in the way"),
            (&here, "bucket", "not in the way"),
        ] {
            let refused = site.gateway().sites().move_aside(name).await.unwrap_err();
            assert!(refused.to_string().contains(why), "{refused}");
        }
        let gateway = here.gateway();
        let new_name = gateway.sites().move_aside("twice").await.unwrap();
        assert_eq!(gateway.sites().move_aside("twice").await.unwrap(), None);
        let kept = here.kept_copy("twice").await.unwrap();
        assert_eq!(new_name.as_deref(), Some(kept.name.as_str()));
        assert_eq!(kept.reference.id, own.unwrap().reference.id);

        there.sync().await;
        assert_eq!(there.problems().await, []);
        there.send("PUT /twice/key", "new").await;
        let has_arrived = async || here.ask("GET /twice/key", &[], "").await.body == "new";
        eventually("the copy", has_arrived).await;
    });
}

#[test]
fn a_late_replica_stays_out_of_the_next_bucket_of_that_name() {
    on_pair(async |here, there| {
        here.sync().await;
        here.wire.once("=ReplicateObject", Fate::Held);
        let id = here.send("PUT /bucket/late", "old").await;
        pass_seconds(10).await;
        here.send(&format!("DELETE /bucket/late?versionId={id}"), "")
            .await;
        for line in ["DELETE /bucket", "PUT /bucket"] {
            here.send(line, "").await;
        }
        here.sync().await;
        here.send("PUT /bucket/other", "new").await;
        eventually("the copy", async || there.read("other").await == "new").await;

        assert_eq!(here.wire.release().await, [503]);
        assert_eq!(there.read("late").await, "NoSuchKey");
    });
}

/// A client created the bucket again at the new leader, and got the closed copy. Its policy opened that, and it never replicated.
#[test]
fn a_bucket_that_is_recreated_after_a_switch_is_new_and_has_a_copy() {
    on_pair(async |here, there| {
        fill_and_delete_bucket(&here, &there).await;
        here.gateway().sites().hand_over().await.unwrap();
        there.send("PUT /bucket", "").await;
        there.send("PUT /bucket?policy", PUBLIC).await;
        there.send("PUT /bucket/other", "new").await;
        eventually("the copy", async || here.read("other").await == "new").await;
        assert_eq!(there.read("key").await, "NoSuchKey");
        let buckets = here.gateway().catalog().list_buckets().await.unwrap();
        assert_eq!(buckets.len(), 1, "a kept copy does not follow");

        let body = ApplySetup {
            setup: serde_json::json!({ "accounts": { OPERATORS_ACCOUNT: {} } }),
            prune: true,
            dry_run: true,
            agreed: None,
        };
        let plan = there.cluster.admin(0).call(PostSetup { body }).await;
        let plan = serde_json::to_string(&plan.unwrap()).unwrap();
        assert!(!plan.contains("-kept-"), "{plan}");

        let all = RoleChange {
            all: true,
            ..RoleChange::default()
        };
        let back = there.replicator().fail_over(&all).await.unwrap();
        assert!(
            !back.roles.is_empty() && back.staying.is_empty(),
            "{back:?}"
        );
    });
}

#[test]
fn a_leader_moves_the_closed_copies_of_an_earlier_release_and_replicates_the_reopened() {
    on_sites(false, async |here, there| {
        let gateway = here.gateway();
        let catalog = gateway.catalog();
        for name in ["closed", "reopened"] {
            here.send(&format!("PUT /{name}"), "").await;
            let copy = catalog.require_bucket(name).await.unwrap();
            let closing = catalog.prepare_closing(&copy).await.unwrap();
            catalog.commit_mirrored(closing).await.unwrap();
        }
        here.send("DELETE /reopened?policy", "").await;
        here.send("PUT /reopened/key", "used").await;
        pair_up(&here, &there, site::ExistingItems::Keep).await;
        assert!(here.kept_copy("closed").await.is_some());
        let has_copy = async || there.ask("GET /reopened/key", &[], "").await.body == "used";
        eventually("the copy", has_copy).await;
    });
}

#[test]
fn only_an_empty_copy_expires_and_only_with_consent() {
    on_pair(async |here, there| {
        let gateway = there.gateway();
        let catalog = gateway.catalog();
        let schedule = ringfort_catalog::SnapshotSchedule {
            every_seconds: 10,
            keep: 3,
        };
        catalog.set_site_schedule(Some(schedule)).await.unwrap();
        for line in ["PUT /early", "PUT /late"] {
            here.send(line, "").await;
        }
        here.sync().await;
        eventually("the snapshots", async || {
            let buckets = catalog.list_buckets().await.unwrap();
            buckets.iter().all(|it| !it.snapshots.list.is_empty())
        })
        .await;
        let is_whole = async |name: &'static str| {
            let copy = there.kept_copy(name).await;
            copy.is_some_and(|it| !it.snapshots.list.is_empty())
        };

        fill_and_delete_bucket(&here, &there).await;
        here.send("DELETE /early", "").await;
        here.sync().await;
        pass_seconds(50).await;
        assert!(is_whole("early").await, "nobody has consented");

        here.send("DELETE /late", "").await;
        here.sync().await;
        let pair = catalog.site_secret().await.unwrap().unwrap().fingerprint();
        catalog.set_site_mirror(Some(pair)).await.unwrap();
        pass_seconds(20).await;
        assert!(is_whole("late").await, "its snapshots are too young");
        for name in ["early", "late"] {
            eventually(name, async || there.kept_copy(name).await.is_none()).await;
        }
        assert!(is_whole("bucket").await, "it holds an object");
    });
}
