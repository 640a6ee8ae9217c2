//! Clients write at the destination too, and nobody has run a command for that.

use super::*;
use ringfort_objects::System;
use ringfort_objects::history::{ForeignVersion, Insertion, Merge, ReplicationState};
use ringfort_ring::ballot::Ballot;
use ringfort_s3::names::VersionId;
use ringfort_types::id::ObjectKey;

const LOCK_HOLD: &str = "x-amz-object-lock-legal-hold";

fn tags(value: &str) -> String {
    TAGS.replace("b c", value)
}

impl Site {
    /// The ids of a key's versions and markers, oldest first.
    async fn ids(&self, key: &str) -> Vec<String> {
        let line = format!("GET /bucket?prefix={key}&versions");
        let listing = Element::parse(&self.send_with(&line, &[], "").await.body).unwrap();
        let entries = listing
            .children
            .iter()
            .rev()
            .filter(|it| it.text_of("Key") == key);
        entries
            .map(|it| it.text_of("VersionId").to_owned())
            .collect()
    }

    async fn delete_version(&self, key: &str, id: &str) {
        self.send(&format!("DELETE /bucket/{key}?versionId={id}"), "")
            .await;
    }

    async fn has_tag(&self, key: &str, value: &str) -> bool {
        let answer = self
            .send_with(&format!("GET /bucket/{key}?tagging"), &[], "")
            .await;
        String::from_utf8_lossy(&answer.body).contains(value)
    }

    async fn resync(&self) {
        self.act(LinkAction::Resync).await;
        self.catch_up().await;
    }
}

async fn settle(here: &Site, there: &Site) {
    for site in [here, there, here] {
        site.catch_up().await;
    }
}

/// The first site's clock is ahead, so the dates alone would put its writes on top.
#[test]
fn late_versions_go_below_and_are_never_current() {
    on_sites(false, async |here, there| {
        here.cluster.set_clocks(600_000);
        here.replicate(rule()).await;
        here.wire.cut();
        let large = "x".repeat(300_000);
        let mut ids = vec![here.send("PUT /bucket/key", "small").await];
        ids.push(here.send("DELETE /bucket/key", "").await);
        ids.push(here.send("PUT /bucket/key", &large).await);
        pass_seconds(10).await;
        for body in ["newer", "newest"] {
            ids.push(there.send("PUT /bucket/key", body).await);
        }
        here.wire
            .misbehave(|line| match line.contains("=ReplicateDeleteMarker") {
                true => Fate::Held,
                false => Fate::Answered,
            });
        here.until(|it| it.parked_keys == 1).await;
        assert_eq!(there.read("key").await, "newest");
        here.wire.mend();
        here.catch_up().await;
        assert!(here.wire.release().await.iter().all(|it| *it == 412));
        assert_eq!(there.ids("key").await, ids);

        for (id, shown) in
            ids.iter()
                .rev()
                .zip(["newer", &large, "NoSuchKey", "small", "NoSuchKey"])
        {
            there.delete_version("key", id).await;
            assert!(there.read("key").await == shown);
        }
        here.act(LinkAction::Remove).await;
        there.send("DELETE /bucket", "").await;
    });
}

/// The second insertion reserves an id, and only then finds that the key has this version.
#[test]
fn an_abandoned_insertion_never_counts_and_takes_no_version_along() {
    on_sites(false, async |here, _| {
        let (current, gateway) = (here.send("PUT /bucket/key", "x").await, here.gateway());
        let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
        let key = ObjectKey::parse("key").unwrap();
        let history = gateway.objects().history(&bucket, &key);
        let above = history.newest_versions(1).await.unwrap()[0].position;
        let object = gateway.objects().object(&System, &bucket, &key);
        let marker = |id: &str, below: Option<Ballot>| ForeignVersion {
            id: VersionId::parse(id).unwrap(),
            modified_ms: 0,
            after: None,
            merge: Some(Box::new(Merge {
                insertion: Some(Insertion {
                    below,
                    above,
                    after: below,
                }),
                ..Merge::default()
            })),
        };
        let first = object.receive_marker(&marker("one", None)).await.unwrap();
        let (again, next) = (marker("one", Some(first)), marker("two", Some(first)));
        assert!(object.receive_marker(&again).await.is_err());
        assert_eq!(here.ids("key").await, ["one", current.as_str()]);
        object.receive_marker(&next).await.unwrap();
        assert_eq!(here.ids("key").await, ["one", "two", current.as_str()]);
    });
}

#[test]
fn failing_back_sends_a_site_nothing_of_its_own() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        for key in ["undeleted", "expired"] {
            here.send(&format!("PUT /bucket/{key}"), "good").await;
        }
        let marker = here.send("DELETE /bucket/undeleted", "").await;
        let purged = here.send("PUT /bucket/purged", "x").await;
        here.catch_up().await;
        here.delete_version("undeleted", &marker).await;
        here.delete_version("purged", &purged).await;
        there
            .expire("<Expiration><Days>1</Days></Expiration>")
            .await;
        pass_seconds(20).await;
        assert_eq!(there.read("expired").await, "NoSuchKey");
        there.send("DELETE /bucket?lifecycle", "").await;
        assert!(here.differences().await.iter().all(|it| it.0 != "expired"));

        let before = here.history().await;
        there.replicate(rule()).await;
        assert_eq!(here.history().await, before);
        assert!(there.wait().await);
    });
}

#[test]
fn what_a_client_deletes_for_good_there_returns_only_on_request() {
    for is_plain in [false, true] {
        on_sites(is_plain, async |here, there| {
            for key in ["purged", "undeleted"] {
                here.send(&format!("PUT /bucket/{key}"), key).await;
            }
            here.send("DELETE /bucket/undeleted", "").await;
            here.replicate(rule()).await;
            for key in ["purged", "undeleted"] {
                there
                    .delete_version(key, there.ids(key).await.last().unwrap())
                    .await;
            }
            // A comparison follows the copy.
            pass_seconds(90).await;
            assert!(!here.wait().await);
            assert_eq!(there.read("purged").await, "NoSuchKey");
            assert_eq!(there.read("undeleted").await, "undeleted");
            here.resync().await;
            assert_eq!(there.contents(&[]).await, here.contents(&[]).await);
        });
    }
}

#[test]
fn labels_end_equal_and_a_hold_in_doubt_stays() {
    on_sites(false, async |here, there| {
        here.send_with("PUT /bucket/key", &[(LOCK_HOLD, "ON")], "x")
            .await;
        here.replicate(rule()).await;
        there.replicate(rule()).await;
        here.wire.cut();
        there.wire.cut();
        here.send("PUT /bucket/key?tagging", &tags("older")).await;
        here.send("PUT /bucket/key?retention", &retention("COMPLIANCE", 2070))
            .await;
        there.send("PUT /bucket/key?legal-hold", HOLD).await;
        pass_seconds(5).await;
        there.send("PUT /bucket/key?tagging", &tags("newer")).await;
        there
            .send("PUT /bucket/key?retention", &retention("GOVERNANCE", 2060))
            .await;
        here.send("PUT /bucket/key?legal-hold", NO_HOLD).await;
        for site in [&here, &there] {
            site.wire.mend();
            site.catch_up().await;
        }
        settle(&here, &there).await;
        assert_eq!(here.history().await, there.history().await);
        assert!(here.has_tag("key", "newer").await);
        assert_eq!(here.header("key", LOCK_HOLD).await, "ON");
        assert_eq!(
            here.header("key", "x-amz-object-lock-mode").await,
            "COMPLIANCE"
        );
        assert_eq!(here.header("key", STATUS).await, "COMPLETED");

        here.send("PUT /bucket/key?legal-hold", NO_HOLD).await;
        here.catch_up().await;
        assert_eq!(there.header("key", LOCK_HOLD).await, "OFF");
    });
}

#[test]
fn a_longer_and_a_stricter_retention_are_never_combined() {
    const RETAIN: &str = "PUT /bucket/key?retention";
    for is_plain in [false, true] {
        on_sites(is_plain, async |here, there| {
            let bypass = [("x-amz-bypass-governance-retention", "true")];
            let strict = retention("COMPLIANCE", 2070);
            here.send("PUT /bucket/key", "x").await;
            here.send(RETAIN, &retention("GOVERNANCE", 2080)).await;
            here.replicate(rule()).await;
            let before = there.read("key?retention").await;

            here.send_with(RETAIN, &bypass, &strict).await;
            here.until(|it| it.parked_keys == 1).await;
            assert_eq!(there.read("key?retention").await, before);

            there.send_with(RETAIN, &bypass, &strict).await;
            here.act(LinkAction::Retry).await;
            here.catch_up().await;
        });
    }
}

/// The second site replicates into another bucket of the first, which makes that the third site.
#[test]
fn a_chain_sends_replicas_on() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        let target = "other/third".to_owned();
        there.replicate(AddReplication { target, ..rule() }).await;
        here.send("PUT /bucket/key", "x").await;
        settle(&here, &there).await;
        here.send("PUT /bucket/key?tagging", TAGS).await;
        settle(&here, &there).await;
        let third = here.send_with("HEAD /third/key", &[], "").await;
        assert_eq!(third.header("x-amz-tagging-count"), Some("1"));
        here.send("DELETE /bucket/key", "").await;
        settle(&here, &there).await;
        assert_eq!(
            here.ask("GET /third/key", &[], "").await.code(),
            "NoSuchKey"
        );
    });
}

#[test]
fn a_key_that_a_client_has_written_at_another_store_is_paused() {
    on_sites(true, async |here, there| {
        for key in ["changed", "deleted", "tagged"] {
            here.send(&format!("PUT /bucket/{key}"), "first").await;
        }
        here.replicate(rule()).await;
        here.wire.cut();
        here.send("DELETE /bucket/changed", "").await;
        for key in ["deleted", "new", "other"] {
            here.send(&format!("PUT /bucket/{key}"), "older").await;
        }
        here.send("PUT /bucket/tagged?tagging", &tags("older"))
            .await;
        pass_seconds(5).await;
        there.send("PUT /bucket/changed", "newer").await;
        there.send("PUT /bucket/new", "newer").await;
        let marker = there.send("DELETE /bucket/deleted", "").await;
        there
            .send("PUT /bucket/tagged?tagging", &tags("newer"))
            .await;
        here.wire.mend();
        here.until(|it| it.parked_keys == 4).await;
        here.act(LinkAction::Resync).await;
        pass_seconds(15).await;
        for (key, shown) in [
            ("changed", "newer"),
            ("deleted", "NoSuchKey"),
            ("new", "newer"),
            ("other", "older"),
        ] {
            assert_eq!(there.read(key).await, shown);
        }
        assert!(there.has_tag("tagged", "newer").await);
        assert!(
            here.retry_queue()
                .await
                .iter()
                .all(|it| it.1.contains("a client has"))
        );

        there.delete_version("deleted", &marker).await;
        here.send("PUT /bucket/tagged?tagging", &tags("newer"))
            .await;
        assert_eq!(here.accept().await, ["changed", "new"]);
        assert!(here.wait().await);
        assert_eq!(there.read("changed").await, "newer");
        assert_eq!(there.read("deleted").await, "older");
        here.send("PUT /bucket/new", "newest").await;
        here.catch_up().await;
        assert_eq!(there.read("new").await, "newest");
    });
}

#[test]
fn another_store_follows_deletions_for_good_without_a_pause() {
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        let mut ids = Vec::new();
        for (line, body) in [
            ("PUT /bucket/key", "one"),
            ("PUT /bucket/key", "two"),
            ("DELETE /bucket/key", ""),
        ] {
            ids.push(here.send(line, body).await);
        }
        here.catch_up().await;
        for (id, shown) in ids.iter().rev().zip(["two", "one", "NoSuchKey"]) {
            here.delete_version("key", id).await;
            here.catch_up().await;
            assert_eq!(there.read("key").await, shown);
        }
        here.send("PUT /bucket/key", "again").await;
        here.catch_up().await;
        assert_eq!(there.read("key").await, "again");
    });
}

#[test]
fn a_version_whose_answer_was_lost_still_records_its_site() {
    on_sites(false, async |here, _| {
        // A key's first version would be sent again without a survey.
        here.send("PUT /bucket/key", "first").await;
        here.replicate(rule()).await;
        here.wire
            .misbehave(|line| match line.contains("=ReplicateObject") {
                true => Fate::Unanswered,
                false => Fate::Answered,
            });
        here.send("PUT /bucket/key", "x").await;
        here.catch_up().await;
        let gateway = here.gateway();
        let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
        let key = ObjectKey::parse("key").unwrap();
        let object = gateway.objects().object(&System, &bucket, &key);
        let found = object.find(None, false).await.unwrap();
        let deliveries = ReplicationState::of(&found.head.extensions).deliveries;
        assert!(deliveries[0].version_id.is_some(), "{deliveries:?}");
    });
}

#[test]
fn labels_that_change_between_two_tries_of_a_version_arrive() {
    for (label, body) in [("tagging", TAGS), ("legal-hold", HOLD)] {
        on_sites(false, async move |here, there| {
            here.replicate(rule()).await;
            here.catch_up().await;
            let put = async || drop(here.send("PUT /bucket/key", "x").await);
            land_unrecorded((&here, &there), "=ReplicateObject", put).await;
            here.send(&format!("PUT /bucket/key?{label}"), body).await;
            here.wire.mend();
            here.catch_up().await;
            let get = format!("GET /bucket/key?{label}");
            let ours = here.ask(&get, &[], "").await;
            assert_eq!(there.ask(&get, &[], "").await.body, ours.body);
        });
    }
}
