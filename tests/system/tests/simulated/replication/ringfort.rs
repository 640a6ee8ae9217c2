//! Between two Ringforts.

use super::*;

#[test]
fn the_copy_has_the_same_history() {
    on_sites(false, async |here, there| {
        here.fill("existing/").await;
        here.replicate(rule()).await;
        assert_eq!(there.history().await, here.history().await);

        here.fill("").await;
        for body in [String::new(), "small".to_owned(), "x".repeat(300_000)] {
            here.send_with("PUT /bucket/sealed", &SSE_C, &body).await;
        }
        let part = "x".repeat(5 << 20);
        here.upload("large", &[&part, "last"]).await;
        here.upload("sealed-parts", &[&part, "last"]).await;
        here.catch_up().await;
        here.relabel().await;
        here.catch_up().await;
        assert_eq!(there.history().await, here.history().await);
        assert_eq!(here.differences().await, []);
        for key in ["versions", "sealed"] {
            assert_eq!(here.header(key, STATUS).await, "COMPLETED");
            assert_eq!(there.header(key, STATUS).await, "REPLICA");
        }
    });
}

#[test]
fn deleting_a_version_is_replicated_only_on_request() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        let mut ids = Vec::new();
        for key in ["kept", "gone", "held"] {
            ids.push(here.send(&format!("PUT /bucket/{key}"), key).await);
        }
        here.catch_up().await;
        here.send(&format!("DELETE /bucket/kept?versionId={}", ids[0]), "")
            .await;
        here.catch_up().await;

        let deleting = AddReplication {
            version_deletes: true,
            ..rule()
        };
        let refused = here.replicator().add_rule("bucket", &deleting).await;
        assert!(refused.unwrap_err().to_string().contains("--allow"));
        here.define_remote("root", true).await;
        here.replicate(deleting).await;
        let until = retention("GOVERNANCE", 2080);
        there.send("PUT /bucket/held?retention", &until).await;
        for (key, id) in [("gone", &ids[1]), ("held", &ids[2])] {
            here.send(&format!("DELETE /bucket/{key}?versionId={id}"), "")
                .await;
        }
        here.until(|it| it.parked_keys == 1).await;
        pass_seconds(10).await;
        for (key, left) in [("kept", "kept"), ("gone", "NoSuchKey"), ("held", "held")] {
            assert_eq!(there.read(key).await, left);
        }
    });
}

#[test]
fn a_retention_at_the_destination_is_never_weakened() {
    on_sites(false, async |here, there| {
        const UNTIL: &str = "x-amz-object-lock-retain-until-date";
        here.send("PUT /bucket/key", "x").await;
        let (long, short) = (retention("GOVERNANCE", 2080), retention("GOVERNANCE", 2040));
        here.send("PUT /bucket/key?retention", &long).await;
        here.replicate(rule()).await;
        let bypass = [("x-amz-bypass-governance-retention", "true")];
        here.send_with("PUT /bucket/key?retention", &bypass, &short)
            .await;
        here.catch_up().await;
        assert!(there.header("key", UNTIL).await.starts_with("2080"));
    });
}

#[test]
fn two_ways_agree_and_fall_silent() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/both", "first").await;
        here.replicate(rule()).await;
        there.replicate(rule()).await;
        here.wire.cut();
        there.wire.cut();
        here.send("PUT /bucket/both", "earlier").await;
        here.send("PUT /bucket/here", "x").await;
        pass_seconds(20).await;
        there.send("PUT /bucket/both", "later").await;
        there.send("PUT /bucket/there", "x").await;
        here.wire.mend();
        there.wire.mend();
        let settle = async || {
            for site in [&here, &there, &here, &there] {
                site.catch_up().await;
            }
        };
        settle().await;
        there.send("PUT /bucket/here?tagging", TAGS).await;
        settle().await;

        for site in [&here, &there] {
            assert_eq!(site.read("both").await, "later");
            site.wire.requests.lock().clear();
        }
        let (mut ours, mut theirs) = (here.history().await, there.history().await);
        ours.sort();
        theirs.sort();
        assert_eq!(ours, theirs);
        pass_seconds(20).await;
        for site in [&here, &there] {
            let requests = site.wire.requests.lock();
            assert!(requests.iter().all(|it| is_routine(it)), "{requests:?}");
        }
    });
}

#[test]
fn a_replica_triggers_nothing() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        there.replicate(rule()).await;
        there.wire.requests.lock().clear();
        here.send("PUT /bucket/key", "x").await;
        here.catch_up().await;
        here.send("PUT /bucket/key?tagging", TAGS).await;
        here.catch_up().await;
        there.catch_up().await;
        let requests = there.wire.requests.lock();
        // No version or label goes back, and no key is surveyed.
        assert!(requests.iter().all(|it| is_routine(it)), "{requests:?}");
    });
}

/// Checks and the exchange of roles go on while nothing changes.
fn is_routine(request: &str) -> bool {
    // The digest of the message `Checkup(false)`, which asks for the destination's damage.
    let checkup = "=ListReplicas&length=2&digest=928d2f9f582b4423";
    request.starts_with("GET") || request.contains("=ExchangeRoles") || request.contains(checkup)
}

#[test]
fn a_replica_is_not_sent_back_to_where_it_was_deleted() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        there.replicate(rule()).await;
        there.wire.cut();
        let id = here.send("PUT /bucket/key", "x").await;
        here.catch_up().await;
        there.send("PUT /bucket/key?tagging", TAGS).await;
        here.send(&format!("DELETE /bucket/key?versionId={id}"), "")
            .await;
        there.wire.mend();
        there.catch_up().await;
        assert_eq!(here.read("key").await, "NoSuchKey");
    });
}

#[test]
fn a_lost_bucket_is_filled_again_from_its_copy() {
    on_sites(false, async |here, there| {
        let first = here.send("PUT /bucket/key", "before").await;
        here.replicate(rule()).await;
        there.replicate(rule()).await;
        here.send(&format!("DELETE /bucket/key?versionId={first}"), "")
            .await;
        here.send("DELETE /bucket", "").await;
        there.send("PUT /bucket/key", "meanwhile").await;
        there.until(|it| it.error.is_some()).await;

        there.replicate(rule()).await;
        assert_eq!(there.history().await.len(), 2);
        assert_eq!(here.history().await, there.history().await);
        here.replicate(rule()).await;
        here.send("PUT /bucket/key", "after").await;
        here.catch_up().await;
        assert_eq!(there.history().await.len(), 3);
        assert_eq!(here.history().await, there.history().await);
    });
}

#[test]
fn replicas_get_the_default_retention() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        here.wire.cut();
        here.send("PUT /bucket/both", "earlier").await;
        let soon = ringfort_s3::time::iso8601(here.now_ms() + 10_000);
        let briefly = [
            ("x-amz-object-lock-mode", "COMPLIANCE"),
            ("x-amz-object-lock-retain-until-date", soon.as_str()),
        ];
        here.send_with("PUT /bucket/ended", &briefly, "x").await;
        pass_seconds(20).await;
        let hold = [("x-amz-object-lock-legal-hold", "ON")];
        there.send_with("PUT /bucket/both", &hold, "later").await;
        let default = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
            <Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
        there.send("PUT /bucket?object-lock", default).await;
        here.wire.mend();
        here.catch_up().await;
        assert_eq!(there.read("both").await, "later");
        assert_eq!(there.header("both", hold[0].0).await, "ON");
        assert_eq!(there.header("ended", briefly[0].0).await, "GOVERNANCE");
    });
}

#[test]
fn a_destination_whose_clock_is_ahead_weakens_no_retention() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        let default = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
            <Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
        there.send("PUT /bucket?object-lock", default).await;
        there.cluster.set_clocks(600_000);
        let soon = ringfort_s3::time::iso8601(here.now_ms() + 300_000);
        let lock = [
            ("x-amz-object-lock-mode", "COMPLIANCE"),
            ("x-amz-object-lock-retain-until-date", soon.as_str()),
        ];
        here.send_with("PUT /bucket/key", &lock, "x").await;
        here.catch_up().await;
        assert_eq!(there.header("key", lock[0].0).await, "COMPLIANCE");
    });
}

#[test]
fn a_snapshot_at_the_destination_outlasts_a_replicated_deletion() {
    on_sites(false, async |here, there| {
        here.define_remote("root", true).await;
        let id = here.send("PUT /bucket/key", "kept").await;
        here.replicate(AddReplication {
            version_deletes: true,
            ..rule()
        })
        .await;
        let gateway = there.gateway();
        let (catalog, bucket) = (
            gateway.catalog(),
            gateway.catalog().require_bucket("bucket").await.unwrap(),
        );
        catalog
            .create_snapshot(&bucket, "one", false, None)
            .await
            .unwrap();
        here.send(&format!("DELETE /bucket/key?versionId={id}"), "")
            .await;
        crate::tiers::until("the deletion", async || {
            there.read("key").await == "NoSuchKey"
        })
        .await;
        let read = there
            .send_with("GET /bucket--one-s3alias/key", &[], "")
            .await;
        assert_eq!(read.body, "kept");
    });
}

#[test]
fn a_hold_arrives_although_a_late_first_try_has_stored_its_version() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        here.catch_up().await;
        let is_try = |line: &str| line.contains("=ReplicateObject");
        let mut has_tried = false;
        here.wire.misbehave(move |line| match has_tried {
            true => Fate::Dropped,
            false if is_try(line) => {
                has_tried = true;
                Fate::Held
            }
            false => Fate::Answered,
        });
        here.send("PUT /bucket/key", "x").await;
        pass_seconds(10).await;
        here.send("PUT /bucket/key?legal-hold", HOLD).await;
        pass_seconds(30).await;

        // The first try arrives after the link has listed the key again, and before the second.
        here.wire.requests.lock().clear();
        let delay = Fate::Delayed(Duration::from_secs(2));
        here.wire.once("=ReplicateObject", delay);
        while !here.wire.requests.lock().iter().any(|it| is_try(it)) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(here.wire.release().await, [200]);
        here.catch_up().await;
        let hold = there.header("key", "x-amz-object-lock-legal-hold").await;
        assert_eq!(hold, "ON");
    });
}
