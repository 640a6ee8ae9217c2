//! A switch needs a follower with the leader's process settings, all its bodies, its keys, and room.

use super::*;
use crate::verify::verify;
use ringfort_admin_api::damage::DamageQuery;
use ringfort_admin_api::failover::UnsentRead;
use ringfort_admin_api::replication::Arrival;
use ringfort_admin_api::verify::VerifyRequest;
use ringfort_catalog::Protections;
use ringfort_gateway::config::GatewayConfig;
use ringfort_s3::names::VersionId;
use ringfort_s3::ownership::ObjectOwnership;

type Change = fn(&mut GatewayConfig);

async fn reconfigure(site: &Site, change: Change) {
    for gateway in &site.cluster.gateways.0 {
        change(&mut gateway.lock().config);
    }
    site.restart_gateways().await;
}

/// Deletes the last chunk of a version from every replica, and lets `verify` find that.
async fn lose_body(site: &Site, key: &str, id: Option<&str>) {
    let (gateway, key) = (site.gateway(), ObjectKey::parse(key).unwrap());
    let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
    let id = id.map(|it| VersionId::parse(it).unwrap());
    let object = gateway.objects().object(&System, &bucket, &key);
    let head = object.find(id.as_ref(), false).await.unwrap().head;
    let coordinator = gateway.coordinator();
    let mut chunks = coordinator.body_list(&head.body).await.unwrap().chunks;
    coordinator.delete_chunks(vec![chunks.pop().unwrap()], Duration::ZERO);
    pass_seconds(10).await;
    verify(&gateway, VerifyRequest::default()).await.unwrap();
    pass_seconds(5).await;
}

async fn damaged(site: &Site) -> usize {
    let page = site.gateway().damage().list(&DamageQuery::default()).await;
    page.unwrap().versions.len()
}

async fn accept_losses(site: &Site) {
    let (gateway, query) = (site.gateway(), DamageQuery::default());
    gateway.damage().accept(&query, &|_| ()).await.unwrap();
}

/// The outcome of `replication show --wait`, given half a minute.
async fn is_confirmed(leader: &Site) -> bool {
    let mut position = None;
    for _ in 0..30 {
        let checked = leader.replicator().check_copies("bucket", position).await;
        let checked = checked.unwrap();
        match checked.arrival() {
            Arrival::Waiting(_) => position = Some(checked.position),
            ended => return matches!(ended, Arrival::Confirmed),
        }
        pass_seconds(1).await;
    }
    false
}

#[test]
fn each_setting_that_clients_can_see_stops_a_switch_until_both_sites_have_it() {
    let settings: [(&str, Change); _] = [
        ("--allow-any-region", |it| it.allow_any_region = true),
        ("--region", |it| it.protections.set("region", "eu-west-1")),
        ("--ldap-keys-last", |it| {
            it.protections.set("ldap-keys-last", "1h");
        }),
        ("--allow-anonymous-kms", |it| it.allow_anonymous_kms = true),
        ("--allow-signature-v2", |it| it.allow_signature_v2 = true),
        ("--cors-origin", |it| it.cors_origins = vec!["*".to_owned()]),
        ("--default-object-ownership", |it| {
            it.default_object_ownership = ObjectOwnership::ObjectWriter;
        }),
        ("--website-listen", |it| {
            (it.visible_flags).insert("website-listen".to_owned(), "true".to_owned());
        }),
        ("MinIO's command line", |it| it.ignore_disabled_acls = true),
    ];
    on_sites(false, async move |here, there| {
        pair(&here, &there).await;
        let mut sites = [&here, &there];
        for (name, change) in settings {
            reconfigure(sites[0], change).await;
            expect_refusal(sites[0], &[&format!("{name} is ")]).await;
            reconfigure(sites[1], change).await;
            switch(sites[0], false).await.unwrap();
            sites.reverse();
            settle(sites[0]).await;
        }
    });
}

#[test]
fn the_default_encryption_follows_unless_the_follower_has_a_setting() {
    const NAME: &str = Protections::DEFAULT_ENCRYPTION;
    on_sites(false, async |here, there| {
        let is_on = async || {
            let gateway = there.gateway();
            let recorded = gateway.catalog().stored_protections().await;
            recorded.unwrap().get(NAME).is_some()
        };
        pair(&here, &there).await;
        reconfigure(&here, |it| it.protections.set(NAME, "AES256")).await;
        pass_seconds(20).await;
        assert!(is_on().await);

        reconfigure(&there, |it| it.protections.set(NAME, "none")).await;
        pass_seconds(5).await;
        expect_refusal(&here, &["--default-encryption is "]).await;
        assert!(!is_on().await);
        reconfigure(&there, |it| it.protections.set(NAME, "AES256")).await;
        switch(&here, false).await.unwrap();
    });
}

#[test]
fn a_setting_that_is_recorded_but_not_given_differs_from_one_that_never_was() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        reconfigure(&there, |it| it.protections.set("ldap-keys-last", "1h")).await;
        reconfigure(&there, |it| it.protections = Protections::default()).await;
        expect_refusal(&here, &["1h (recorded, but not given)"]).await;
        reconfigure(&there, |it| it.protections.set("ldap-keys-last", "none")).await;
        switch(&here, false).await.unwrap();
    });
}

#[test]
fn a_gateway_that_the_leader_never_talks_to_is_compared_too() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        let other = &there.cluster.gateways.0[1];
        other.lock().config.allow_signature_v2 = true;
        there.restart_gateways().await;
        expect_refusal(&here, &["but false or true at the follower"]).await;
        other.lock().crash();
        pass_seconds(20).await;
        switch(&here, false).await.unwrap();
    });
}

#[test]
fn a_follower_takes_the_id_attribute_that_the_leader_has_learnt_unless_it_has_another() {
    const NAME: &str = Protections::LDAP_ID_ATTRIBUTE;
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        // Each site may ask another server.
        reconfigure(&here, |it| it.protections.set("ldap-url", "ldap://a")).await;
        reconfigure(&there, |it| it.protections.set("ldap-url", "ldap://b")).await;
        let catalog = here.gateway().catalog().clone();
        catalog.learn_id_attribute("entryUUID").await.unwrap();
        switch(&here, false).await.unwrap();
        let recorded = there.gateway().catalog().stored_protections().await;
        assert_eq!(recorded.unwrap().get(NAME), Some("entryUUID"));

        settle(&there).await;
        reconfigure(&here, |it| it.protections.set(NAME, "uid")).await;
        expect_refusal(&there, &["is entryUUID at the leader, but uid"]).await;
    });
}

#[test]
fn one_bucket_is_refused_in_both_directions_and_force_passes() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        reconfigure(&there, |it| it.allow_signature_v2 = true).await;
        for leader in [&here, &there] {
            let one = |force| RoleChange {
                bucket: Some("bucket".to_owned()),
                force,
                ..RoleChange::default()
            };
            let why = switch_with(leader, one(false)).await.unwrap_err();
            assert!(why.contains("--allow-signature-v2"), "{why}");
            switch_with(leader, one(true)).await.unwrap();
        }
    });
}

#[test]
fn a_default_key_that_the_follower_lacks_stops_a_switch() {
    use ringfort_admin_api::kms::{CreateKmsKey, KmsSource, PostKmsKey};
    on_sites(false, async |here, there| {
        let create = async |site: &Site| {
            let body = CreateKmsKey {
                name: "payroll".to_owned(),
                source: Some(KmsSource::BuiltIn),
            };
            let admin = site.cluster.admin(0);
            admin.call(PostKmsKey { body }).await.unwrap();
        };
        pair(&here, &there).await;
        create(&here).await;
        for site in [&here, &there] {
            reconfigure(site, |it| {
                (it.protections).set(Protections::DEFAULT_ENCRYPTION, "aws:kms:payroll");
            })
            .await;
        }
        expect_refusal(&here, &["at the follower", "payroll"]).await;
        create(&there).await;
        pass_seconds(5).await;
        switch(&here, false).await.unwrap();
    });
}

#[test]
fn a_full_disk_at_any_node_of_the_follower_stops_a_switch() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        let last = there.cluster.machines.last().unwrap();
        last.lock().leave_free(0);
        pass_seconds(10).await;
        expect_refusal(&here, &["a disk is full", "ringfort doctor"]).await;
        last.lock().make_room();
        pass_seconds(10).await;
        switch(&here, false).await.unwrap();
    });
}

#[test]
fn lost_bodies_of_every_kind_are_sent_again_without_a_command() {
    on_sites(false, async |here, there| {
        let (medium, large) = ("m".repeat(200_000), "l".repeat(1_200_000));
        let older = here.send("PUT /bucket/older", &medium).await;
        here.send("PUT /bucket/older", "newer").await;
        here.send("PUT /bucket/large", &large).await;
        here.send("PUT /bucket/locked", &medium).await;
        let forever = retention("COMPLIANCE", 2080);
        here.send("PUT /bucket/locked?retention", &forever).await;
        here.send_with("PUT /bucket/sealed", &SSE_C, &medium).await;
        let sse = [("x-amz-server-side-encryption", "AES256")];
        here.send_with("PUT /bucket/encrypted", &sse, &medium).await;
        here.upload("parts", &[&medium]).await;
        pair(&here, &there).await;
        let before = there.history().await;

        here.wire.cut();
        lose_body(&there, "locked", None).await;
        accept_losses(&there).await;
        lose_body(&there, "older", Some(&older)).await;
        for key in ["large", "sealed", "encrypted", "parts"] {
            lose_body(&there, key, None).await;
        }
        assert_eq!(damaged(&there).await, 5);
        here.wire.mend();
        pass_seconds(320).await;
        assert_eq!(damaged(&there).await, 0);
        assert!(!there.gateway().damage().summary().await.has_accepted);
        assert_eq!(there.history().await, before);

        // Garbage collection must know the new chunks.
        pass_seconds(600).await;
        switch(&here, false).await.unwrap();
        assert_eq!(there.history().await, before);
    });
}

#[test]
fn a_lost_body_is_neither_confirmed_nor_switched_to() {
    on_sites(false, async |here, there| {
        let body = "x".repeat(200_000);
        here.send("PUT /bucket/key", &body).await;
        pair(&here, &there).await;
        here.wire
            .misbehave(|line| match line.starts_with("POST /bucket/key") {
                true => Fate::Dropped,
                false => Fate::Answered,
            });
        lose_body(&there, "key", None).await;
        assert!(!is_confirmed(&here).await);
        expect_refusal(&here, &["cannot read", "damage check", "show --wait"]).await;

        here.wire.mend();
        assert!(is_confirmed(&here).await);
        assert_eq!(there.read("key").await, body);
        switch(&here, false).await.unwrap();
    });
}

#[test]
fn a_suspected_loss_is_not_confirmed_and_only_force_passes_it() {
    use ringfort_types::damage::{FoundBy, Suspicion};
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/key", &"x".repeat(200_000)).await;
        pair(&here, &there).await;
        assert!(is_confirmed(&here).await);

        let (gateway, key) = (there.gateway(), ObjectKey::parse("key").unwrap());
        let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
        let object = gateway.objects().object(&System, &bucket, &key);
        let version = object.find(None, false).await.unwrap().head.version;
        // The follower's check of the body cannot end, so the suspicion stays.
        let network = &there.cluster.world.network;
        for kind in ["VerifyChunk", "FetchChunk", "FindPieces"] {
            network.lose_answers(kind);
        }
        let suspicion = Suspicion::of_version(bucket.reference.id, &key, version, FoundBy::Read);
        gateway.coordinator().suspect_damage(suspicion);
        pass_seconds(60).await;
        assert_eq!(damaged(&there).await, 1);
        assert!(!is_confirmed(&here).await);
        switch(&here, false).await.unwrap_err();
        switch(&here, true).await.unwrap();
    });
}

#[test]
fn a_body_that_both_sites_have_lost_stops_a_switch_until_the_follower_accepts_that() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/key", &"x".repeat(200_000)).await;
        pair(&here, &there).await;
        for site in [&here, &there] {
            lose_body(site, "key", None).await;
        }
        assert!(!is_confirmed(&here).await);
        expect_refusal(&here, &["ringfort damage list"]).await;
        accept_losses(&there).await;
        switch(&here, false).await.unwrap();
    });
}

#[test]
fn a_lost_body_is_not_confirmed_outside_a_pair_either() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/key", &"x".repeat(200_000)).await;
        here.replicate(rule()).await;
        assert!(is_confirmed(&here).await);
        lose_body(&there, "key", None).await;
        assert!(!is_confirmed(&here).await);
        accept_losses(&there).await;
        assert!(is_confirmed(&here).await);
    });
}

#[test]
fn a_kept_copy_whose_body_is_lost_needs_no_saving_once_that_is_accepted() {
    on_sites(false, async |here, there| {
        let version_id = here.send("PUT /bucket/key", &"x".repeat(200_000)).await;
        pair(&here, &there).await;
        erase(&here, "key", &version_id).await;
        lose_body(&there, "key", None).await;
        expect_refusal(&here, &["ringfort damage accept", "--erased --fetch"]).await;

        let request = UnsentRead {
            key: "key".to_owned(),
            version_id,
            offset: 0,
        };
        let read = async || there.replicator().read_unsent("bucket", &request).await;
        read().await.unwrap_err();
        accept_losses(&there).await;
        assert_eq!(read().await.unwrap(), None);
        assert_eq!(unsent(&there, true).await.unwrap(), ["key"]);
        switch(&here, false).await.unwrap();
    });
}

#[test]
fn damage_in_an_excluded_bucket_stops_no_switch() {
    on_sites(false, async |here, there| {
        here.send("PUT /shared", "").await;
        there.send("PUT /bucket", "").await;
        there.send("PUT /bucket/key", &"x".repeat(200_000)).await;
        let mut request = invite(&there, false).await;
        let mut options = request.options.over(SiteOptions::default()).unwrap();
        options.exclude = vec!["bucket".to_owned()];
        request.options = options.into();
        here.gateway().sites().add(&request).await.unwrap();
        here.gateway().sites().sync().await.unwrap();
        lose_body(&there, "key", None).await;
        assert_eq!(damaged(&there).await, 1);
        switch(&here, false).await.unwrap();
    });
}

#[test]
fn a_follower_without_a_free_byte_refuses_with_a_step() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        there.cluster.leave_free(0);
        pass_seconds(10).await;
        // The follower cannot record the revision that this change gives the leader.
        here.send("PUT /bucket/key", "x").await;
        pass_seconds(5).await;
        expect_refusal(&here, &["disks are full", "ringfort doctor"]).await;
        (there.cluster.machines.iter()).for_each(|it| it.lock().make_room());
        pass_seconds(10).await;
        settle(&here).await;
        switch(&here, false).await.unwrap();
    });
}
