//! The status stays true, whatever fails.

use super::*;
use crate::leases::{LongStep, skew_clocks};
use ringfort_admin_api::replication::LinkState;
use ringfort_control::recover::RecoveryOptions;

#[test]
fn the_time_in_the_status_is_never_too_late() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        let mut acknowledged = Vec::new();
        for round in 0..40 {
            match round {
                5 => here.wire.cut(),
                15 => here.wire.once("=ReplicateObject", Fate::Unanswered),
                22 => here.restart_gateways().await,
                30 => there.restart_gateways().await,
                _ => {}
            }
            let id = here.send(&format!("PUT /bucket/{}", round % 3), "x").await;
            acknowledged.push((here.now_ms(), id));
            pass_seconds(2).await;
            let arrived_ms = here.link().await.arrived_before_ms.unwrap();
            let listing = there.send_with("GET /bucket?versions", &[], "").await;
            let listing = String::from_utf8_lossy(&listing.body);
            for (at_ms, id) in &acknowledged {
                assert!(*at_ms >= arrived_ms || listing.contains(id), "{round}");
            }
            if round == 14 {
                assert_eq!(here.header("2", STATUS).await, "PENDING");
                assert!(here.now_ms() - arrived_ms > 15_000);
            }
        }
        here.catch_up().await;
        assert_eq!(there.history().await, here.history().await);
    });
}

#[test]
fn an_event_waits_in_the_feed_while_the_link_is_down() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        here.wire.cut();
        // With a recent answer from the destination, the run would begin, and leave the key to the background.
        pass_seconds(5).await;
        here.send("PUT /bucket/key", "x").await;
        let written_ms = here.now_ms();
        pass_seconds(40).await;
        let link = here.link().await;
        assert_eq!(link.state, LinkState::Failing);
        assert!(link.next_unsent.is_some(), "{link:?}");
        assert!(link.arrived_before_ms <= Some(written_ms), "{link:?}");
        here.wire.mend();
        here.catch_up().await;
        assert_eq!(there.read("key").await, "x");
    });
}

#[test]
fn a_delayed_request_changes_nothing() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        here.wire.once("=ReplicateObject", Fate::Held);
        here.send("PUT /bucket/key", "old").await;
        here.send("PUT /bucket/key", "new").await;
        here.catch_up().await;
        assert_eq!(here.wire.release().await, [412]);
        assert_eq!(there.history().await, here.history().await);
    });
}

#[test]
fn a_failing_key_is_queued_and_holds_up_only_the_time() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        here.wire.misbehave(|line| {
            match line.contains("/bad?") && line.contains("=ReplicateObject") {
                true => Fate::Refused,
                false => Fate::Answered,
            }
        });
        here.send("PUT /bucket/bad", "one").await;
        let written_ms = here.now_ms();
        here.until(|it| it.parked_keys == 1).await;
        assert_eq!(here.header("bad", STATUS).await, "FAILED");
        here.restart_gateways().await;
        here.send("PUT /bucket/bad", "two").await;
        here.send("PUT /bucket/good", "x").await;
        pass_seconds(30).await;
        assert_eq!(there.read("good").await, "x");
        assert_eq!(here.retry_queue().await[0].0, "bad");
        assert!(here.link().await.arrived_before_ms <= Some(written_ms));
        let missing = [("bad".to_owned(), DifferenceKind::Missing)];
        assert_eq!(here.differences().await, missing);

        here.wire.mend();
        here.act(LinkAction::Retry).await;
        here.catch_up().await;
        assert_eq!(here.retry_queue().await, []);
        assert_eq!(there.history().await, here.history().await);
    });
}

#[test]
fn a_recovery_pauses_the_link_until_an_operator_resumes_it() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/before", "x").await;
        here.replicate(rule()).await;
        pass_seconds(5).await;
        let mut wanted = RecoveryOptions::default();
        for machine in &here.cluster.machines[..2] {
            machine.lock().crash(true);
            wanted.nodes.extend([machine.lock().id]);
        }
        let recoverer = {
            let survivor = here.cluster.machines[2].lock();
            Arc::clone(&survivor.running.as_ref().unwrap().recoverer)
        };
        recoverer.carry_out(&wanted).await.unwrap();
        pass_seconds(30).await;
        let gateway = here.gateway();
        gateway.catalog().raise_generations(false).await.unwrap();

        here.send("PUT /bucket/after", "x").await;
        here.act(LinkAction::Resync).await;
        pass_seconds(30).await;
        let link = here.link().await;
        assert_eq!(
            (link.state, link.arrived_before_ms),
            (LinkState::Paused, None)
        );
        assert_eq!(there.read("after").await, "NoSuchKey");
        here.act(LinkAction::Resume).await;
        here.catch_up().await;
        assert_eq!(there.history().await, here.history().await);
    });
}

#[test]
fn a_comparison_follows_the_copy() {
    on_sites(false, async |here, there| {
        let id = here.send("PUT /bucket/key", "x").await;
        here.replicate(rule()).await;
        // The check that follows the copy would find it too.
        pass_seconds(15).await;
        // Like a write that the copy has not seen, this has no event here.
        there
            .send(&format!("DELETE /bucket/key?versionId={id}"), "")
            .await;
        pass_seconds(90).await;
        assert_eq!(there.read("key").await, "x");
    });
}

#[test]
fn delayed_labels_change_nothing() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/key", "x").await;
        here.send("PUT /bucket/key?legal-hold", HOLD).await;
        here.replicate(rule()).await;
        here.wire.once("=ReplicateLabels", Fate::Held);
        for hold in [NO_HOLD, HOLD] {
            here.send("PUT /bucket/key?legal-hold", hold).await;
            here.catch_up().await;
            assert_eq!(there.history().await, here.history().await);
        }
        assert_eq!(here.wire.release().await, [200]);
        assert_eq!(there.history().await, here.history().await);
    });
}

#[test]
fn lifecycle_rules_wait_until_a_version_has_arrived() {
    on_sites(false, async |here, there| {
        here.expire(NONCURRENT).await;
        here.replicate(rule()).await;
        here.wire.cut();
        here.send("PUT /bucket/key", "old").await;
        here.send("PUT /bucket/key", "new").await;
        pass_seconds(30).await;
        here.wire.mend();
        here.catch_up().await;
        pass_seconds(30).await;
        assert_eq!(there.history().await.len(), 2);
        assert_eq!(here.history().await.len(), 1);
    });
}

#[test]
fn a_marker_arrives_although_lifecycle_rules_have_removed_it() {
    for is_plain in [false, true] {
        on_sites(is_plain, async |here, there| {
            let markers = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>";
            here.expire(&format!("{NONCURRENT}{markers}")).await;
            here.send("PUT /bucket/key", "x").await;
            here.replicate(rule()).await;
            here.wire.cut();
            here.send("DELETE /bucket/key", "").await;
            pass_seconds(45).await;
            assert_eq!(here.history().await, [""; 0]);
            here.wire.mend();
            here.catch_up().await;
            assert_eq!(there.read("key").await, "NoSuchKey");
        });
    }
}

#[test]
fn labels_that_have_arrived_without_an_answer_can_be_taken_back() {
    for (is_plain, line) in [(false, "=ReplicateLabels"), (true, "PUT /bucket/key?")] {
        on_sites(is_plain, async move |here, there| {
            here.send("PUT /bucket/key", "x").await;
            here.replicate(rule()).await;
            let mut is_cut = false;
            here.wire.misbehave(move |sent| {
                if is_cut {
                    return Fate::Dropped;
                }
                is_cut = sent.contains(line);
                if is_cut {
                    Fate::Unanswered
                } else {
                    Fate::Answered
                }
            });
            here.send("PUT /bucket/key?tagging", TAGS).await;
            here.until(|it| it.error.is_some()).await;
            assert_eq!(there.header("key", "x-amz-tagging-count").await, "1");
            here.send("DELETE /bucket/key?tagging", "").await;
            here.wire.mend();
            here.catch_up().await;
            assert_eq!(there.contents(&[]).await, here.contents(&[]).await);
        });
    }
}

#[test]
fn a_retry_during_a_copy_sends_the_older_versions_first() {
    on_sites(false, async |here, there| {
        let old = here.send("PUT /bucket/key", "old").await;
        here.replicate(rule()).await;
        here.wire.once("=ReplicateObject", Fate::Refused);
        here.send("PUT /bucket/key", "new").await;
        here.until(|it| it.parked_keys == 1).await;
        here.wire.cut();
        there
            .send(&format!("DELETE /bucket/key?versionId={old}"), "")
            .await;
        here.act(LinkAction::Resync).await;
        here.act(LinkAction::Retry).await;
        here.wire.mend();
        here.catch_up().await;
        assert_eq!(there.history().await, here.history().await);
    });
}

/// A run leaves a slow key to the background, whether an event or the copy has named it.
fn check_long_transfer(is_new: bool) {
    on_sites(false, async move |here, there| {
        // An operator could not set so low a bandwidth.
        here.limit_bandwidth(2_000).await;
        if is_new {
            here.replicate(rule()).await;
        }
        skew_clocks(&here.cluster);
        let body = "x".repeat(80_000);
        here.send("PUT /bucket/slow", &body).await;
        if !is_new {
            here.replicator().add_rule("bucket", &rule()).await.unwrap();
        }
        let step = LongStep {
            cluster: &here.cluster,
            job: "replication",
            item: "transfers",
            lease: Duration::from_secs(15),
        };
        step.check(async || there.read("slow").await == body).await;
    });
}

#[test]
fn a_long_step_ends_despite_clocks_and_a_kill() {
    check_long_transfer(false);
    check_long_transfer(true);
}

/// Lets a request reach only the first of three replicas, and stops that node.
async fn leave_on_one_replica(site: &Site, line: &str, body: &str) {
    let (network, machines) = (&site.cluster.world.network, &site.cluster.machines);
    network.delay("Accept", Duration::from_millis(200));
    let reach_one_replica = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let gateway = site.cluster.gateways.0[1].lock().id();
        for machine in &machines[1..] {
            network.cut(gateway, machine.lock().id);
        }
        pass_seconds(1).await;
    };
    tokio::select! {
        answer = site.ask(line, &[], body) => panic!("{answer:?}"),
        () = reach_one_replica => {}
    }
    machines[0].lock().crash(false);
    site.restart_gateways().await;
    network.mend();
    pass_seconds(3).await;
}

/// A write from before the link has no event. If only one replica has it, the first copy misses it too, and the key's next change
/// makes it part of the history.
#[test]
fn a_write_that_the_first_copy_has_missed_arrives_with_the_next() {
    on_sites(true, async |here, there| {
        let machines = &here.cluster.machines;
        here.send("PUT /bucket/other", "one").await;
        leave_on_one_replica(&here, "PUT /bucket/key", "two").await;
        here.replicate(rule()).await;
        assert_eq!(there.read("key").await, "NoSuchKey");
        machines[1].lock().crash(false);
        machines[0].lock().start().unwrap();
        here.send("PUT /bucket/key", "three").await;
        machines[1].lock().start().unwrap();
        here.catch_up().await;
        let versions = here.contents(&["ETag"]).await;
        assert_eq!(versions.len(), 3);
        assert_eq!(there.contents(&["ETag"]).await, versions);
    });
}

/// A check overlooks a marker that hides nothing, as it would overlook an object on another page.
#[test]
fn a_wait_covers_a_write_that_the_first_copy_has_missed() {
    for (line, bytes) in [("DELETE /bucket/key", 0), ("PUT /bucket/key", 3)] {
        on_sites(false, async move |here, there| {
            let machines = &here.cluster.machines;
            here.define_remote("root", true).await;
            leave_on_one_replica(&here, line, &"x".repeat(bytes)).await;
            here.replicate(rule()).await;
            pass_seconds(10).await;
            assert!(here.wait().await, "a node is down");
            assert_eq!(there.history().await.len(), 0);

            machines[1].lock().crash(false);
            machines[0].lock().start().unwrap();
            here.read("key").await;
            machines[1].lock().start().unwrap();
            pass_seconds(5).await;
            let history = here.history().await;
            assert_eq!(history.len(), 1);
            // So slowly that the key moves to the transfer queue.
            let slowly = Fate::Delayed(Duration::from_secs(4));
            here.wire
                .misbehave(move |line| match line.contains("=Replicate") {
                    true => slowly,
                    false => Fate::Answered,
                });
            assert!(here.wait().await);
            assert_eq!(there.history().await, history);
        });
    }
}

#[test]
fn a_change_of_the_bucket_is_no_failure_of_its_link() {
    on_sites(false, async |here, there| {
        here.replicate(rule()).await;
        let slowly = Fate::Delayed(Duration::from_millis(500));
        here.wire.misbehave(move |_| slowly);
        here.send("PUT /bucket/key", "x").await;
        // A copy lists the bucket after its first request, so a snapshot in between interrupts it.
        here.act(LinkAction::Resync).await;
        for round in 0..30 {
            if round % 2 == 0 {
                let gateway = here.gateway();
                let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
                let name = format!("s{round}");
                let taken = gateway
                    .catalog()
                    .create_snapshot(&bucket, &name, false, None);
                taken.await.unwrap();
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
            assert_eq!(here.link().await.error, None);
        }
        here.catch_up().await;
        assert_eq!(there.history().await, here.history().await);
    });
}

/// The erasure has no event either, so nothing would remove the marker at the destination.
#[test]
fn an_erasure_from_before_the_link_cannot_remove_what_the_copy_has_sent() {
    on_sites(false, async |here, there| {
        let machines = &here.cluster.machines;
        here.define_remote("root", true).await;
        here.send("DELETE /bucket/key", "").await;
        let marker = here.send("DELETE /bucket/key", "").await;
        leave_on_one_replica(&here, &format!("DELETE /bucket/key?versionId={marker}"), "").await;
        let mut rule = rule();
        rule.version_deletes = true;
        here.replicate(rule).await;
        assert_eq!(there.history().await.len(), 2);

        machines[1].lock().crash(false);
        machines[0].lock().start().unwrap();
        here.send("PUT /bucket/key", "new").await;
        machines[1].lock().start().unwrap();
        here.catch_up().await;
        assert_eq!(there.history().await, here.history().await);
    });
}

#[test]
fn a_first_copy_rescues_small_objects_from_full_disks() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/key", "small").await;
        here.cluster.leave_free(Settings::calm().reserve_bytes);
        // A disk learns that it is full when it grows.
        let body = "x".repeat(50_000);
        for number in 0.. {
            let answer = here
                .ask(&format!("PUT /bucket/other{number}"), &[], &body)
                .await;
            if !answer.head.status.is_success() {
                break;
            }
            assert!(number < 1_000, "{answer:?}");
            pass_seconds(1).await;
        }
        here.replicator().add_rule("bucket", &rule()).await.unwrap();
        pass_seconds(20).await;
        assert_eq!(there.read("key").await, "small");
    });
}
