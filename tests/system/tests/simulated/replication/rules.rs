//! Rules through S3's API.

use super::*;
use ringfort_catalog::DefinitionKind as _;

const PUT: &str = "PUT /bucket?replication";
const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

fn document(filter: &str, arn: &str) -> String {
    format!(
        "<ReplicationConfiguration><Role>arn:aws:iam::1:role/other</Role><Rule><Priority>1</Priority><Status>Enabled</Status>\
         <Filter>{filter}</Filter><DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>\
         <Destination><Bucket>{arn}</Bucket></Destination></Rule></ReplicationConfiguration>"
    )
}

#[test]
fn a_rule_needs_a_destination_that_can_take_everything() {
    on_sites(false, async |here, there| {
        there.send("PUT /unversioned", "").await;
        there.send("PUT /unlocked", "").await;
        there.send("PUT /unlocked?versioning", VERSIONING).await;
        for (arn, why) in [
            ("arn:ringfort:s3:unknown::bucket", "no remote named"),
            ("arn:aws:s3:::absent", "must exist"),
            ("arn:aws:s3:::unversioned", "versioning enabled"),
            ("arn:aws:s3:::unlocked", "Object Lock"),
        ] {
            let answer = here.ask(PUT, &[], &document("", arn)).await;
            assert_eq!(answer.code(), "InvalidRequest");
            assert!(String::from_utf8_lossy(&answer.body).contains(why), "{arn}");
        }
        let answer = here.ask("GET /bucket?replication", &[], "").await;
        assert_eq!(answer.code(), "ReplicationConfigurationNotFoundError");
    });
}

#[test]
fn a_destination_whose_lock_cannot_be_read_does_not_pass_for_locked() {
    for is_plain in [false, true] {
        on_sites(is_plain, async move |here, there| {
            let lock = [("x-amz-bucket-object-lock-enabled", "true")];
            there.send_with("PUT /bucket", &lock, "").await;
            there.send("PUT /unlocked", "").await;
            there.send("PUT /unlocked?versioning", VERSIONING).await;
            let put = async |arn: &str| {
                here.wire.once("object-lock", Fate::Refused);
                here.ask(PUT, &[], &document("", arn)).await.status()
            };
            assert_eq!(put("arn:aws:s3:::unlocked").await, 400);
            // Only another Ringfort tells it in another way.
            assert_eq!(put("arn:aws:s3:::bucket").await.is_success(), !is_plain);

            here.wire.mend();
            here.replicator().add_rule("bucket", &rule()).await.unwrap();
            here.wire.once("object-lock", Fate::Refused);
            here.replicator().add_rule("bucket", &rule()).await.unwrap();
        });
    }
}

#[test]
fn a_remote_serves_only_the_accounts_that_it_is_offered_to() {
    on_sites(false, async |here, _| {
        let key = ringfort_catalog::NewKey {
            id: None,
            secret: None,
            name: String::new(),
            role: ringfort_catalog::Role::Admin,
            buckets: None,
            owner: Some("tenant".to_owned()),
        };
        here.gateway().catalog().create_key(key).await.unwrap();
        here.define_remote("tenant", false).await;
        let refused = here.replicator().add_rule("bucket", &rule()).await;
        assert!(refused.unwrap_err().to_string().contains("is offered"));
    });
}

#[test]
fn only_an_operator_lets_two_accounts_write_into_one_copy() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        there.send("PUT /free", "").await;
        there.send("PUT /free?versioning", VERSIONING).await;
        let (gateway, replicator) = (here.gateway(), here.replicator());
        let catalog = gateway.catalog();
        let key = ringfort_catalog::NewKey {
            owner: Some("tenant".to_owned()),
            ..ringfort_catalog::NewKey::drawn(ringfort_catalog::Role::Admin)
        };
        catalog.create_key(key).await.unwrap();
        let name = ringfort_s3::names::BucketName::parse("rented").unwrap();
        let sharing = ringfort_catalog::Sharing::new(Default::default(), "tenant");
        let created = catalog.create_bucket_with_policy(&name, "tenant", &sharing, None);
        created.await.unwrap();
        let bucket = async || catalog.require_bucket("rented").await.unwrap();
        let enabled = ringfort_s3::versioning::Versioning::Enabled;
        catalog
            .set_versioning(&*bucket().await, enabled)
            .await
            .unwrap();
        for remote in ["other", "alias"] {
            let request = AddRemote {
                definition: RemoteDefinition {
                    endpoint: "http://other.test".to_owned(),
                    access_key: "RFSIMULATION".to_owned(),
                    secret_key: "a-secret-that-all-may-know".to_owned(),
                    ..RemoteDefinition::default()
                },
                accounts: Some(None),
                replace: true,
            };
            replicator.add_remote(remote, request).await.unwrap();
        }
        let put = async |destination: &str| {
            let document = document("", &format!("arn:ringfort:s3:{destination}"));
            let rules = ringfort_s3::xml::replication::read_replication(document.as_bytes());
            replicator.put_rules(&bucket().await, rules.unwrap()).await
        };
        let assert_refused = async || {
            for destination in ["other::bucket", "alias::bucket"] {
                let refusal = put(destination).await.unwrap_err().to_string();
                assert!(refusal.contains("Another account"), "{refusal}");
            }
        };
        assert_refused().await;
        let enabled = document("", "arn:ringfort:s3:other::bucket");
        here.send(PUT, &enabled.replace("Enabled", "Disabled"))
            .await;
        assert_refused().await;
        here.send(PUT, &enabled).await;
        here.act(LinkAction::Remove).await;
        assert_refused().await;

        // A stored link whose writer has no record.
        there.send("PUT /old", "").await;
        there.send("PUT /old?versioning", VERSIONING).await;
        let old = document("", "arn:ringfort:s3:other::old");
        let old = ringfort_s3::xml::replication::read_replication(old.as_bytes()).unwrap();
        let source = catalog.require_bucket("bucket").await.unwrap();
        catalog.set_replication(&source, Some(&old)).await.unwrap();
        here.send("DELETE /bucket?replication", "").await;
        let refusal = put("other::old").await.unwrap_err().to_string();
        assert!(refusal.contains("Another account"), "{refusal}");

        // A disabled rule reserves nothing.
        let idle = document("", "arn:ringfort:s3:other::free");
        here.send(PUT, &idle.replace("Enabled", "Disabled")).await;
        here.send("DELETE /bucket?replication", "").await;
        put("other::free").await.unwrap();
        let shared = AddReplication {
            target: "other/bucket".to_owned(),
            ..rule()
        };
        replicator.add_rule("rented", &shared).await.unwrap();
        let rules = bucket().await.settings.replication.clone().unwrap();
        let again = replicator
            .put_rules(&bucket().await, Arc::unwrap_or_clone(rules))
            .await;
        again.unwrap();
        // From now on, both may set their rules, but not for the same keys.
        put("alias::bucket").await.unwrap();
        let refused = here.ask(PUT, &[], &enabled).await;
        let why = String::from_utf8_lossy(&refused.body);
        assert!(why.contains("bucket of another account"), "{why}");

        // Rules that an earlier release has stored stay changeable, but neither copy is confirmed.
        let stored = ringfort_s3::xml::replication::read_replication(enabled.as_bytes()).unwrap();
        let source = catalog.require_bucket("bucket").await.unwrap();
        let set = catalog.set_replication(&source, Some(&stored));
        set.await.unwrap();
        let narrower = document("<Prefix>a/</Prefix>", "arn:ringfort:s3:other::bucket");
        for rules in [&enabled, &narrower] {
            here.send(PUT, rules).await;
        }
        let links = replicator.links().await.unwrap();
        assert_eq!(links.len(), 2);
        assert!(links.iter().all(|it| it.summary.contains("SHARED")));
    });
}

#[test]
fn only_what_a_rule_selects_is_sent() {
    on_sites(false, async |here, there| {
        let lock = [("x-amz-bucket-object-lock-enabled", "true")];
        there.send_with("PUT /bucket", &lock, "").await;
        let tagged = [("x-amz-tagging", "a=b")];
        here.send_with("PUT /bucket/in/old", &tagged, "").await;
        pass_seconds(1).await;
        let filter = "<And><Prefix>in/</Prefix><Tag><Key>a</Key><Value>b</Value></Tag></And>";
        here.send(PUT, &document(filter, "arn:aws:s3:::bucket"))
            .await;
        here.send_with("PUT /bucket/in/new", &tagged, "x").await;
        here.send("DELETE /bucket/in/new", "").await;
        here.send_with("PUT /bucket/out", &tagged, "").await;
        here.send("PUT /bucket/in/untagged", "").await;
        here.catch_up().await;
        assert_eq!(here.header("out", STATUS).await, "");
        assert_eq!(here.differences().await, []);
        assert!(here.replicator().remove_definition("other").await.is_err());

        here.send("DELETE /bucket?replication", "").await;
        here.send_with("PUT /bucket/in/late", &tagged, "").await;
        pass_seconds(10).await;
        assert_eq!(there.history().await.len(), 1);
        assert_eq!(there.read("in/new").await, "x");
        here.replicator().remove_definition("other").await.unwrap();
    });
}

#[test]
fn a_legal_hold_of_the_destination_stays() {
    for is_plain in [false, true] {
        on_sites(is_plain, async |here, there| {
            here.send("PUT /bucket/key", "x").await;
            here.send("PUT /bucket/key?legal-hold", NO_HOLD).await;
            here.replicate(rule()).await;
            there.send("PUT /bucket/key?legal-hold", HOLD).await;
            here.send("PUT /bucket/key?tagging", TAGS).await;
            here.catch_up().await;
            assert_eq!(there.header("key", "x-amz-tagging-count").await, "1");
            let hold = there.header("key", "x-amz-object-lock-legal-hold").await;
            assert_eq!(hold, "ON");
        });
    }
}

#[test]
fn a_version_that_is_selected_late_does_not_become_current() {
    on_sites(true, async |here, there| {
        let old = here.send("PUT /bucket/key", "old").await;
        pass_seconds(1).await;
        let new_only = AddReplication {
            skip_existing: true,
            ..rule()
        };
        here.replicate(new_only).await;
        here.send("PUT /bucket/key", "new").await;
        here.catch_up().await;
        here.replicate(rule()).await;
        assert_eq!(there.read("key").await, "new");
        assert_eq!(
            here.header(&format!("key?versionId={old}"), STATUS).await,
            ""
        );
        assert_eq!(here.differences().await, []);
    });
}

#[test]
fn a_rule_can_be_added_to_a_document_of_the_first_version() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        let first = "<ReplicationConfiguration><Role>other</Role><Rule><Prefix>a</Prefix><Status>Enabled</Status>\
            <Destination><Bucket>arn:aws:s3:::bucket</Bucket></Destination></Rule></ReplicationConfiguration>";
        here.send(PUT, first).await;
        let prefix = "b".to_owned();
        here.replicate(AddReplication { prefix, ..rule() }).await;
        for line in [
            "PUT /bucket/a",
            "DELETE /bucket/a",
            "PUT /bucket/b",
            "PUT /bucket/c",
        ] {
            here.send(line, "").await;
        }
        here.catch_up().await;
        assert_eq!(there.history().await, here.history().await[..3]);
    });
}
