//! To a store that speaks only S3.

use super::*;
use ringfort_objects::history::{CopyCursor, destination_id};
use ringfort_s3::replication::ReplicationDestination;

#[test]
fn the_copy_has_the_same_versions_in_the_same_order() {
    on_sites(true, async |here, there| {
        here.fill("existing/").await;
        here.replicate(rule()).await;
        here.fill("").await;
        here.send("PUT /bucket//a//b", "path").await;
        here.upload("large", &[&"x".repeat(5 << 20), "last"]).await;
        here.catch_up().await;
        here.relabel().await;
        here.catch_up().await;
        assert_eq!(there.contents(&[]).await, here.contents(&[]).await);
        let etag = here.header("large", "etag").await;
        assert_eq!(there.header("large", "etag").await, etag);
        assert_eq!(here.header("versions", STATUS).await, "COMPLETED");

        here.act(LinkAction::Resync).await;
        here.catch_up().await;
        assert_eq!(there.contents(&[]).await, here.contents(&[]).await);
        assert_eq!(here.differences().await, []);
    });
}

#[test]
fn a_clock_that_is_ahead_costs_no_copy_its_retention() {
    const UNTIL: &str = "x-amz-object-lock-retain-until-date";
    on_sites(true, async |here, there| {
        here.wire.date_by(there.cluster.client_clock.environment(0));
        here.send("PUT /bucket/sent", "x").await;
        here.replicate(rule()).await;
        here.wire.cut();
        here.send("PUT /bucket/unsent", "x").await;
        for key in ["sent", "unsent"] {
            let line = format!("PUT /bucket/{key}?retention");
            here.send(&line, &retention("COMPLIANCE", 2028)).await;
        }
        here.cluster.set_clocks(400 * 86_400_000);
        here.wire.mend();
        here.catch_up().await;
        for key in ["sent", "unsent"] {
            assert_eq!(there.header(key, UNTIL).await, "2028-01-01T00:00:00.000Z");
        }
    });
}

#[test]
fn a_lost_answer_does_not_double_a_version() {
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        for line in ["PUT /bucket/key", "DELETE /bucket/key"] {
            here.wire.once(line, Fate::Unanswered);
            here.send(line, "").await;
            here.catch_up().await;
            assert_eq!(there.contents(&[]).await, here.contents(&[]).await);
        }
    });
}

#[test]
fn a_copy_with_another_etag_is_recognised_after_a_lost_answer() {
    on_sites(true, async |here, there| {
        for gateway in &here.cluster.gateways.0 {
            gateway.lock().config.part_bytes_min = 1;
        }
        here.restart_gateways().await;
        here.replicate(rule()).await;
        here.send("PUT /bucket/key", "first").await;
        here.catch_up().await;
        here.wire.once("PUT /bucket/key", Fate::Unanswered);
        // S3 would refuse these parts, so they go in one request.
        here.upload("key", &["small ", "parts"]).await;
        here.catch_up().await;
        assert_eq!(there.read("key").await, "small parts");
        assert_eq!(there.history().await.len(), 2);
    });
}

#[test]
fn an_unrecorded_copy_of_a_deleted_version_is_covered() {
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        here.send("PUT /bucket/unrecorded", "old").await;
        here.send("PUT /bucket/recorded", "old").await;
        let recorded = here.send("PUT /bucket/recorded", "new").await;
        here.catch_up().await;
        here.wire.cut();
        let unrecorded = here.send("PUT /bucket/unrecorded", "new").await;
        for (key, id) in [("unrecorded", unrecorded), ("recorded", recorded)] {
            there.send(&format!("PUT /bucket/{key}"), "new").await;
            here.send(&format!("DELETE /bucket/{key}?versionId={id}"), "")
                .await;
        }
        here.wire.mend();
        pass_seconds(120).await;
        assert_eq!(there.read("unrecorded").await, "old");
        // The link has recorded its own copy, so a client has written this one.
        assert_eq!(there.read("recorded").await, "new");
    });
}

async fn erase(here: &Site, version_id: &str) {
    here.send(&format!("DELETE /bucket/key?versionId={version_id}"), "")
        .await;
}

/// Leaves a key as it may be stored: with copies, but without a cursor.
async fn forget_cursor(here: &Site, key: &str) {
    let (gateway, key) = (here.gateway(), ObjectKey::parse(key).unwrap());
    let bucket = gateway.catalog().require_bucket("bucket").await.unwrap();
    let empty = CopyCursor {
        destination: destination_id(&ReplicationDestination::parse("other/bucket").unwrap()),
        ..CopyCursor::default()
    };
    let object = gateway.objects().object(&System, &bucket, &key);
    let cursor = async || CopyCursor::of(&object.state().await.unwrap(), empty.destination);
    assert!(cursor().await.top.is_some());
    let stored = object.record_replication(None, |_| (), Some(&empty));
    stored.await.unwrap();
    assert!(cursor().await.top.is_none());
}

async fn assert_next_write_arrives(here: &Site, there: &Site) {
    here.send("PUT /bucket/key", "next").await;
    here.wire.mend();
    here.catch_up().await;
    assert_eq!(there.read("key").await, "next");
}

#[test]
fn an_unrecorded_second_copy_does_not_pause_its_key() {
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        here.send("PUT /bucket/key", "old").await;
        let erased = here.send("PUT /bucket/key", "erased").await;
        here.catch_up().await;
        land_unrecorded((&here, &there), "PUT", async || erase(&here, &erased).await).await;
        assert_eq!(there.read("key").await, "old");
        assert_next_write_arrives(&here, &there).await;
    });
}

#[test]
fn an_unrecorded_second_copy_gets_the_current_hold() {
    // The hold of the first copy, of the second, and in the end.
    let holds = [
        ("OFF", "OFF", "ON"),
        ("OFF", "ON", "OFF"),
        ("ON", "OFF", "ON"),
    ];
    for (first, sent, last) in holds {
        on_sites(true, async move |here, there| {
            here.replicate(rule()).await;
            let header = [("x-amz-object-lock-legal-hold", first)];
            here.send_with("PUT /bucket/key", &header, "old").await;
            let old = here.header("key", "x-amz-version-id").await;
            let line = format!("PUT /bucket/key?legal-hold&versionId={old}");
            let hold = async |status| here.send(&line, &HOLD.replace("ON", status)).await;
            let erased = here.send("PUT /bucket/key", "erased").await;
            here.catch_up().await;
            here.wire.cut();
            erase(&here, &erased).await;
            hold(sent).await;
            land_unrecorded((&here, &there), "PUT", async || ()).await;
            assert_eq!(there.read("key").await, "old");

            hold(last).await;
            here.wire.mend();
            here.catch_up().await;
            let found = there.header("key", "x-amz-object-lock-legal-hold").await;
            assert_eq!(found, last);
        });
    }
}

#[test]
fn an_unrecorded_copy_with_another_etag_does_not_pause_its_key() {
    // Parts that S3 would refuse go in one request. After many breaks, a long body goes in small parts.
    for (request, bytes) in [("PUT", 5), ("POST /bucket/key?uploadId", 3 << 20)] {
        on_sites(true, async move |here, there| {
            for gateway in &here.cluster.gateways.0 {
                gateway.lock().config.part_bytes_min = 1;
            }
            here.restart_gateways().await;
            here.replicate(rule()).await;
            for _ in 0..8 {
                here.wire.once("PUT /bucket/key", Fate::Dropped);
                here.send("PUT /bucket/key", "old").await;
                here.catch_up().await;
            }
            let part = "x".repeat(bytes);
            let upload = async || here.upload("key", &[&part, &part, &part]).await;
            land_unrecorded((&here, &there), request, upload).await;
            let etag = here.header("key", "etag").await;
            let copy = there.header("key", "etag").await;
            assert_ne!(copy, etag);
            assert_eq!(copy.contains('-'), request != "PUT");
            erase(&here, &here.header("key", "x-amz-version-id").await).await;
            assert_next_write_arrives(&here, &there).await;
        });
    }
}

#[test]
fn a_marker_above_a_purged_version_does_not_pause_a_key_without_a_cursor() {
    for (has_older, is_marker_erased) in [(true, false), (true, true), (false, true)] {
        on_sites(true, async move |here, there| {
            here.replicate(rule()).await;
            if has_older {
                here.send("PUT /bucket/key", "old").await;
            }
            let erased = here.send("PUT /bucket/key", "erased").await;
            let marker = here.send("DELETE /bucket/key", "").await;
            here.catch_up().await;
            here.wire.cut();
            forget_cursor(&here, "key").await;
            erase(&here, &erased).await;
            if is_marker_erased {
                erase(&here, &marker).await;
            }
            assert_next_write_arrives(&here, &there).await;
        });
    }
}

#[test]
fn an_erasure_leaves_a_clients_marker_alone_although_the_key_has_no_cursor() {
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        here.send("PUT /bucket/key", "old").await;
        let erased = here.send("PUT /bucket/key", "erased").await;
        here.catch_up().await;
        pass_seconds(90).await;
        here.wire.cut();
        forget_cursor(&here, "key").await;
        there.send("DELETE /bucket/key", "").await;
        let unsent = here.send("PUT /bucket/key", "unsent").await;
        erase(&here, &erased).await;
        erase(&here, &unsent).await;
        here.wire.mend();
        pass_seconds(120).await;
        assert_eq!(there.read("key").await, "NoSuchKey");
    });
}

#[test]
fn an_expired_version_does_not_pause_a_key_without_a_cursor() {
    on_sites(true, async |here, there| {
        here.expire(NONCURRENT).await;
        here.replicate(rule()).await;
        let hold = [("x-amz-object-lock-legal-hold", "ON")];
        here.send_with("PUT /bucket/key", &hold, "kept").await;
        here.send("PUT /bucket/key", "expired").await;
        here.catch_up().await;
        here.wire.cut();
        forget_cursor(&here, "key").await;
        here.send("PUT /bucket/key", "new").await;
        pass_seconds(45).await;
        assert_eq!(here.history().await.len(), 2);

        here.wire.mend();
        here.catch_up().await;
        assert_eq!(there.read("key").await, "new");
    });
}

#[test]
fn an_expiry_leaves_a_clients_restore_alone_although_the_key_has_no_cursor() {
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        here.send("PUT /bucket/key", "restored").await;
        here.send("PUT /bucket/key", "new").await;
        here.catch_up().await;
        // The comparison that follows the copy would find the restore too.
        pass_seconds(90).await;
        forget_cursor(&here, "key").await;
        there.send("PUT /bucket/key", "restored").await;
        here.expire(NONCURRENT).await;
        pass_seconds(45).await;
        assert_eq!(here.history().await.len(), 1);
        assert_eq!(there.read("key").await, "restored");
    });
}

#[test]
fn tags_arrive_although_their_first_change_has_recorded_no_earlier_tags() {
    on_sites(true, async |here, there| {
        const TAG: &str = "PUT /bucket/key?tagging";
        let tags = |value: &str| TAGS.replace("b c", value);
        here.replicate(rule()).await;
        here.send("PUT /bucket/key", "x").await;
        here.send(TAG, &tags("sent")).await;
        here.catch_up().await;
        here.wire.cut();
        let before = vec![("a".to_owned(), "before".to_owned())];
        here.edit_stored("key", |it| ringfort_types::labels::set_tags(it, &before))
            .await;
        here.edit_stored("key", |it| {
            it.set_bytes(ringfort_types::form::ExtensionTag::EARLIER_TAGS, None)
        })
        .await;
        here.send(TAG, &tags("after")).await;
        here.send(TAG, &tags("last")).await;
        here.wire.mend();
        here.catch_up().await;
        assert_eq!(there.contents(&[]).await, here.contents(&[]).await);

        // From now on, a client's tags stay.
        there.send(TAG, &tags("theirs")).await;
        here.send(TAG, &tags("ours")).await;
        here.until(|it| it.parked_keys == 1).await;
    });
}

#[test]
fn an_erased_kms_version_does_not_pause_its_key() {
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        here.send("PUT /bucket/key", "old").await;
        here.send_with("PUT /bucket/key", &KMS, "erased").await;
        here.catch_up().await;
        assert_eq!(there.read("key").await, "erased");
        erase(&here, &here.header("key", "x-amz-version-id").await).await;
        assert_next_write_arrives(&here, &there).await;
    });
}

const KMS: [(&str, &str); 1] = [("x-amz-server-side-encryption", "aws:kms")];

/// Waits until the link has sent `ours`, and checks that it has paused `theirs` under the client's write.
async fn assert_only_ours_arrives(here: &Site, there: &Site) {
    here.wire.mend();
    pass_seconds(90).await;
    assert_eq!(there.read("ours").await, "new");
    assert_eq!(there.read("theirs").await, "not");
    let queue = here.retry_queue().await;
    assert!(
        matches!(&queue[..], [(key, error)] if key == "theirs" && error.contains("paused")),
        "{queue:?}"
    );
}

#[test]
fn a_key_that_was_just_erased_still_knows_its_copy() {
    on_sites(true, async |here, there| {
        // The copies are dated after the writes that follow, and have other ETags.
        there.cluster.set_clocks(30_000);
        here.replicate(rule()).await;
        for key in ["ours", "theirs"] {
            let line = format!("PUT /bucket/{key}");
            here.send_with(&line, &KMS, "old").await;
        }
        here.catch_up().await;
        here.wire.cut();
        for key in ["ours", "theirs"] {
            let id = here.header(key, "x-amz-version-id").await;
            here.send(&format!("DELETE /bucket/{key}?versionId={id}"), "")
                .await;
            here.send(&format!("PUT /bucket/{key}"), "new").await;
        }
        there.send_with("PUT /bucket/theirs", &KMS, "not").await;
        pass_seconds(60).await;
        assert_only_ours_arrives(&here, &there).await;
    });
}

#[test]
fn an_unrecorded_encrypted_copy_is_told_by_its_contents() {
    for has_cursors in [true, false] {
        on_sites(true, async move |here, there| {
            here.replicate(rule()).await;
            here.send("PUT /bucket/ours", "old").await;
            here.send("PUT /bucket/theirs", "old").await;
            here.catch_up().await;
            let write = async || drop(here.send_with("PUT /bucket/ours", &KMS, "new").await);
            land_unrecorded((&here, &there), "PUT", write).await;
            here.send_with("PUT /bucket/theirs", &KMS, "new").await;
            there.send_with("PUT /bucket/theirs", &KMS, "not").await;
            if !has_cursors {
                forget_cursor(&here, "ours").await;
                forget_cursor(&here, "theirs").await;
            }
            assert_only_ours_arrives(&here, &there).await;
            assert_eq!(there.history().await.len(), 4);
        });
    }
}

#[test]
fn an_unrecorded_plaintext_copy_of_an_encrypted_version_is_covered() {
    const SSE: &str = "x-amz-server-side-encryption";
    on_sites(true, async |here, there| {
        here.send("PUT /bucket/key", "old").await;
        here.replicate(rule()).await;
        here.wire.cut();
        // As if the link had sent the version before a rewrite encrypted it.
        here.send_with("PUT /bucket/key", &[(SSE, "AES256")], "new")
            .await;
        there.send("PUT /bucket/key", "new").await;
        here.wire.mend();
        here.catch_up().await;
        assert_eq!(there.header("key", SSE).await, "AES256");
    });
}

#[test]
fn an_unrecorded_copy_loses_only_the_hold_that_it_got_from_here() {
    const HELD: &str = "x-amz-object-lock-legal-hold";
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        here.wire.misbehave(|line| match line.starts_with("PUT") {
            true => Fate::Held,
            false => Fate::Answered,
        });
        for (key, hold) in [("ours", "ON"), ("theirs", "OFF")] {
            here.send_with(&format!("PUT /bucket/{key}"), &[(HELD, hold)], "x")
                .await;
        }
        pass_seconds(3).await;
        here.wire.cut();
        here.wire.release().await;
        here.send("PUT /bucket/ours?legal-hold", NO_HOLD).await;
        there.send("PUT /bucket/theirs?legal-hold", HOLD).await;
        here.wire.mend();
        here.catch_up().await;
        assert_eq!(there.header("ours", HELD).await, "OFF");
        assert_eq!(there.header("theirs", HELD).await, "ON");
    });
}

#[test]
fn a_write_that_lands_late_is_put_right() {
    on_sites(true, async |here, there| {
        here.wire.refuse_conditions();
        here.replicate(rule()).await;
        // The comparison that follows the copy would find it too.
        pass_seconds(90).await;
        here.wire.once("PUT /bucket/key", Fate::Held);
        here.send("PUT /bucket/key", "old").await;
        here.send("PUT /bucket/key", "new").await;
        here.catch_up().await;
        assert_eq!(here.wire.release().await, [200]);
        let stale = [("key".to_owned(), DifferenceKind::Current)];
        assert_eq!(here.differences().await, stale);
        pass_seconds(320).await;
        assert_eq!(there.read("key").await, "new");
    });
}

#[test]
fn a_store_with_conditions_refuses_a_write_that_lands_late() {
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        here.wire.once("PUT /bucket/key", Fate::Held);
        here.send("PUT /bucket/key", "old").await;
        here.catch_up().await;
        there.send("PUT /bucket/key", "theirs").await;
        assert_eq!(here.wire.release().await, [412]);
    });
}

#[test]
fn an_object_with_a_customer_key_is_reported() {
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        let put = here.send_with("PUT /bucket/sealed", &SSE_C, "x").await;
        here.until(|it| it.parked_keys == 1).await;
        assert!(here.retry_queue().await[0].1.contains("SSE-C"));
        assert_eq!(here.header("sealed", STATUS).await, "FAILED");
        assert_eq!(there.read("sealed").await, "NoSuchKey");

        let id = put.header("x-amz-version-id").unwrap();
        here.send(&format!("DELETE /bucket/sealed?versionId={id}"), "")
            .await;
        here.catch_up().await;
    });
}

#[test]
fn a_store_that_does_not_encrypt_keeps_no_plaintext() {
    on_sites(true, async |here, there| {
        here.replicate(rule()).await;
        here.wire.misbehave(|_| Fate::Unencrypted);
        let sse = [("x-amz-server-side-encryption", "AES256")];
        here.send_with("PUT /bucket/key", &sse, "secret").await;
        here.until(|it| it.parked_keys == 1).await;
        assert_eq!(here.header("key", STATUS).await, "FAILED");
        assert_eq!(there.history().await, [""; 0]);
    });
}

#[test]
fn a_remote_with_another_address_gets_a_new_copy() {
    on_sites(true, async |here, there| {
        here.send("PUT /bucket/key", "x").await;
        here.replicate(rule()).await;
        // The comparison that follows the copy would find it too.
        pass_seconds(90).await;
        let id = there.header("key", "x-amz-version-id").await;
        there
            .send(&format!("DELETE /bucket/key?versionId={id}"), "")
            .await;
        here.define_remote_at("http://new.test", "root", false)
            .await;
        here.catch_up().await;
        assert_eq!(there.read("key").await, "x");
    });
}
