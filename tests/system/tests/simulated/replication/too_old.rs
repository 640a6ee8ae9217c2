//! A site below feature level 6. No such cluster can run here, so the wire changes what a current one says.

use super::mirror::{invite, pair, settle};
use super::*;
use http::HeaderValue;
use ringfort_admin_api::health::GetDiagnosis;
use ringfort_admin_api::replication::{LinkProblem, LinkState};
use ringfort_admin_api::site::AddSite;
use ringfort_catalog::{NewKey, Role, SITE_KEY_ID, site_key_secret};
use ringfort_objects::history::ReplicaLabels;
use ringfort_remote::{ObjectRef, Payload};
use ringfort_s3::replication::{CAPABILITIES_HEADER, INCARNATION_HEADER, ReplicaOperation};
use ringfort_types::extensions::encode;

const LEVEL_5: Option<&str> = Some("merge,roles,pieces,mirror");
const OLD_DESTINATION: &str = "the other site is too old";
const OLD_SENDER: &str = "The sending site is too old";
/// How a greeting's answer ends from level 6 on: with an outcome that wants one item.
const WANTS_PEOPLE: &[u8] = b"\x01\x00\x01\x18people and linked groups\x00\x00";

/// Until [`upgrade`], `there` answers `here` with these capabilities, and greets it as a site without people does.
async fn make_old(here: &Site, there: &Site, capabilities: Option<&'static str>) {
    let secret = there.gateway().catalog().site_secret().await.unwrap();
    let environment = there.cluster.client_clock.environment(0);
    here.wire.edit_answers(move |request, answer| {
        if answer.headers_mut().remove(CAPABILITIES_HEADER).is_some()
            && let Some(names) = capabilities
        {
            let names = HeaderValue::from_static(names);
            answer.headers_mut().insert(CAPABILITIES_HEADER, names);
        }
        let context = [&b"answer"[..], blake3::hash(request).as_bytes()].concat();
        if let Some(secret) = &secret
            && let Some(opened) = secret.open(&context, answer.body())
            && let Some(standing) = opened.strip_suffix(WANTS_PEOPLE)
        {
            let without_outcome = [standing, &[0]].concat();
            *answer.body_mut() = secret.seal(&context, &without_outcome, &environment).into();
            answer.headers_mut().remove("content-length");
        }
    });
    // A link takes an answer for a second.
    pass_seconds(2).await;
}

fn upgrade(here: &Site) {
    here.wire.edit_answers(|_, _| ());
}

async fn expect_pause(here: &Site) {
    let link = here.until(|it| it.state == LinkState::Paused).await;
    assert_eq!(link.problems()[0], LinkProblem::SiteTooOld);
    assert!(link.error.unwrap().contains(OLD_DESTINATION));
    assert!(is_reported(here).await);
}

async fn is_reported(here: &Site) -> bool {
    let diagnosis = here.cluster.admin(0).call(GetDiagnosis {}).await.unwrap();
    let mut findings = diagnosis.findings.iter();
    findings.any(|it| it.code == "replication-site-too-old")
}

#[test]
fn a_link_pauses_and_sends_what_was_queued_after_the_upgrade() {
    on_sites(false, async |here, there| {
        here.define_remote("root", true).await;
        let erased = here.send("PUT /bucket/erased", "x").await;
        let deleting = AddReplication {
            version_deletes: true,
            ..rule()
        };
        here.replicate(deleting).await;
        here.wire.misbehave(|line| match line.contains("/parked") {
            true => Fate::Refused,
            false => Fate::Answered,
        });
        here.send("PUT /bucket/parked", "x").await;
        here.until(|it| it.parked_keys == 1).await;

        make_old(&here, &there, LEVEL_5).await;
        here.wire.mend();
        here.wire.requests.lock().clear();
        let before = there.history().await;
        here.fill("").await;
        here.send(&format!("DELETE /bucket/erased?versionId={erased}"), "")
            .await;
        expect_pause(&here).await;
        here.restart_gateways().await;
        here.act(LinkAction::Retry).await;
        pass_seconds(60).await;
        expect_pause(&here).await;
        assert_eq!(there.history().await, before);
        let requests = here.wire.requests.lock().clone();
        assert!(
            requests.iter().all(|it| it.contains("?versioning")),
            "{requests:?}"
        );

        upgrade(&here);
        here.catch_up().await;
        assert_eq!(there.history().await, here.history().await);
        assert_eq!(there.read("erased").await, "NoSuchKey");
        assert_eq!(here.link().await.problems(), []);
        assert!(!is_reported(&here).await);
    });
}

#[test]
fn an_idle_link_pauses_at_its_next_check() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        pass_seconds(90).await;
        make_old(&here, &there, None).await;
        expect_pause(&here).await;
        upgrade(&here);
        here.until(|it| it.state == LinkState::Following).await;
    });
}

#[test]
fn a_new_link_is_refused() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/key", "x").await;
        let expect_refusal = async || {
            let refused = here.replicator().add_rule("bucket", &rule()).await;
            assert!(refused.unwrap_err().to_string().contains(OLD_DESTINATION));
            assert_eq!(here.replicator().links().await.unwrap(), []);
        };
        for capabilities in [None, Some("merge,roles,pieces"), LEVEL_5] {
            make_old(&here, &there, capabilities).await;
            expect_refusal().await;
        }
        // The first releases tell only their name.
        here.wire.edit_answers(|_, answer| {
            answer.headers_mut().remove(CAPABILITIES_HEADER);
            answer.headers_mut().remove(INCARNATION_HEADER);
        });
        expect_refusal().await;
        assert_eq!(there.history().await, [""; 0]);

        upgrade(&here);
        here.replicate(rule()).await;
        assert_eq!(there.history().await, here.history().await);
    });
}

#[test]
fn a_new_pair_is_refused() {
    on_sites(false, async |here, there| {
        let (request, gateway): (AddSite, _) = (invite(&there, false).await, here.gateway());
        make_old(&here, &there, LEVEL_5).await;
        let refused = gateway.sites().add(&request).await;
        assert!(refused.unwrap_err().to_string().contains(OLD_DESTINATION));
        assert!(gateway.sites().status().await.unwrap().site.is_none());
        upgrade(&here);
        gateway.sites().add(&request).await.unwrap();
    });
}

#[test]
fn a_leader_waits_for_the_upgrade_of_its_follower() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        make_old(&here, &there, LEVEL_5).await;
        let (leader, follower) = (here.gateway(), there.gateway());
        let key = leader.catalog().create_key(NewKey::drawn(Role::ReadWrite));
        let key = key.await.unwrap().id;
        here.send("PUT /bucket/key", "x").await;
        expect_pause(&here).await;
        let refused = leader.sites().sync().await;
        assert!(refused.unwrap_err().to_string().contains(OLD_DESTINATION));
        assert!(follower.catalog().access_key(&key).await.unwrap().is_none());
        assert_eq!(there.read("key").await, "NoSuchKey");

        upgrade(&here);
        here.catch_up().await;
        assert!(follower.catalog().access_key(&key).await.unwrap().is_some());
        assert_eq!(there.read("key").await, "x");
    });
}

#[test]
fn a_follower_refuses_a_leader_that_answers_as_too_old() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        make_old(&there, &here, LEVEL_5).await;
        pass_seconds(10).await;
        here.send("PUT /bucket/key", "x").await;
        let refused = here.gateway().sites().sync().await;
        assert!(refused.unwrap_err().to_string().contains(OLD_SENDER));
        pass_seconds(60).await;
        assert_eq!(there.read("key").await, "NoSuchKey");

        upgrade(&there);
        pass_seconds(10).await;
        settle(&here).await;
        assert_eq!(there.read("key").await, "x");
    });
}

#[test]
fn a_sender_of_an_older_release_is_refused_until_its_upgrade() {
    on_sites(false, async |here, there| {
        let send_as = |agent: &'static str| {
            here.wire.edit_requests(move |request| {
                let agent = HeaderValue::from_static(agent);
                request.headers_mut().insert("user-agent", agent);
            });
        };
        here.replicate(rule()).await;
        send_as("ringfort/0.5.0");
        here.send("PUT /bucket/key", "x").await;
        here.until(|it| it.parked_keys == 1).await;
        assert!(here.retry_queue().await[0].1.contains(OLD_SENDER));
        assert_eq!(there.history().await, [""; 0]);

        send_as("ringfort/0.6.0");
        here.catch_up().await;
        assert_eq!(there.history().await, here.history().await);
    });
}

#[test]
fn the_messages_of_lower_levels_are_refused() {
    use ReplicaOperation::{Labels, Marker, Remove};
    on_sites(false, async |here, there| {
        let id = here.send("PUT /bucket/key", "x").await;
        pair(&here, &there).await;
        let before = there.history().await;
        let secret = here.gateway().catalog().site_secret().await.unwrap();
        let remote = RemoteDefinition {
            access_key: SITE_KEY_ID.to_owned(),
            secret_key: site_key_secret(&secret.unwrap()),
            ..remote_at("http://follower.test")
        };
        let store = here.replicator().connect(&remote).unwrap();
        let object = ObjectRef {
            bucket: "bucket",
            key: "key",
            version_id: None,
        };
        // Each begins with the number of its variant.
        for (operation, message) in [
            (Marker, encode(&(2_u8, &id, 1_u64, None::<()>))),
            (
                Labels,
                encode(&(
                    3_u8,
                    &id,
                    0_u64,
                    ReplicaLabels::of(&Extensions::new()),
                    true,
                )),
            ),
            (Remove, encode(&(4_u8, &id, None::<()>))),
        ] {
            let (length, digest) = (message.len().to_string(), blake3::hash(&message).to_hex());
            let query = [
                ("ringfort-replica", operation.name()),
                ("length", length.as_str()),
                ("digest", digest.as_str()),
            ];
            let refused = store
                .post_object(object, &query, Payload::of(message))
                .await;
            let why = refused.unwrap_err().to_string();
            assert!(why.contains(OLD_SENDER), "{why}");
        }
        assert_eq!(there.history().await, before);
    });
}
