//! A site that was rolled back is noticed, and gets its data back.

use super::*;
use ringfort_replication::Gate as _;
use ringfort_types::id::ObjectKey;

#[test]
fn a_rolled_back_leader_gets_its_own_writes_back() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/tagged", "old").await;
        pair(&here, &there).await;
        let machines = || here.cluster.machines.iter();
        let images: Vec<_> = machines().map(|it| it.lock().image().unwrap()).collect();
        here.send("PUT /bucket/new", "new").await;
        settle(&here).await;
        for (machine, image) in machines().zip(images) {
            machine.lock().restore(image).unwrap();
        }
        here.restart_gateways().await;
        pass_seconds(15).await;
        assert!(
            unsent(&there, true)
                .await
                .unwrap_err()
                .contains("rolled back")
        );

        promote(&there).await;
        here.gateway().sites().remove().await.unwrap();
        pair(&there, &here).await;
        assert_eq!(here.read("new").await, "new");
    });
}

/// The reference's steps for keeping a rolled-back leader.
#[test]
fn the_follower_lists_what_a_rolled_back_leader_has_lost() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/tagged", "old").await;
        pair(&here, &there).await;
        let machines = || here.cluster.machines.iter();
        let images: Vec<_> = machines().map(|it| it.lock().image().unwrap()).collect();
        here.send("PUT /bucket/new", "new").await;
        settle(&here).await;
        for (machine, image) in machines().zip(images) {
            machine.lock().restore(image).unwrap();
        }
        here.restart_gateways().await;
        pass_seconds(15).await;
        for site in [&here, &there] {
            site.gateway().sites().remove().await.unwrap();
        }
        pair(&here, &there).await;
        let mut lost = list_unsent(&there, false, None).await.unwrap();
        lost.extend(list_unsent(&there, true, None).await.unwrap());
        assert_eq!(Vec::from_iter(lost.iter().map(|it| &it.key)), ["new"]);
    });
}

#[test]
fn a_rolled_back_follower_gets_later_labels_again() {
    on_sites(false, async |here, there| {
        here.send("PUT /bucket/tagged", "old").await;
        pair(&here, &there).await;
        let machines = || there.cluster.machines.iter();
        let images: Vec<_> = machines().map(|it| it.lock().image().unwrap()).collect();
        here.send("PUT /bucket/tagged?tagging", TAGS).await;
        here.send("PUT /bucket/new", "new").await;
        settle(&here).await;
        for (machine, image) in machines().zip(images) {
            machine.lock().restore(image).unwrap();
        }
        there.restart_gateways().await;
        pass_seconds(15).await;
        there.gateway().sites().remove().await.unwrap();
        pair(&here, &there).await;
        assert_eq!(here.history().await, there.history().await);
    });
}

/// Only the gate tells a request the follower's revision.
#[test]
fn labels_and_erasures_pass_the_gate_like_versions() {
    on_sites(false, async |here, there| {
        let old = here.send("PUT /bucket/key", "old").await;
        here.send("PUT /bucket/key", "new").await;
        pair_with(&here, &there, true).await;
        here.wire.requests.lock().clear();
        here.send("PUT /bucket/key?tagging", TAGS).await;
        erase(&here, "key", &old).await;
        here.catch_up().await;
        let mut changes = here.wire.requests.lock().clone();
        changes.retain(|it| it.contains("/bucket/key") && !it.contains("ListReplicas"));
        let have_passed = changes.iter().all(|it| it.contains("site-revision"));
        assert!(changes.len() >= 2 && have_passed, "{changes:?}");
    });
}

/// Rolls `lost` back to before a write, so many seconds after that has reached the follower.
async fn lose_a_write((leader, follower): (&Site, &Site), lost: &Site, seconds: u64) {
    leader.send("PUT /bucket/key", "old").await;
    pass_seconds(12).await;
    // So that no comparison is due for a while.
    leader.gateway().sites().sync().await.unwrap();
    let machines = || lost.cluster.machines.iter();
    let images: Vec<_> = machines().map(|it| it.lock().image().unwrap()).collect();
    leader.send("PUT /bucket/key", "new").await;
    while leader.header("key", STATUS).await != "COMPLETED" {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    pass_seconds(seconds).await;
    leader.wire.cut();
    follower.wire.cut();
    for (machine, image) in machines().zip(images) {
        machine.lock().restore(image).unwrap();
    }
    lost.restart_gateways().await;
    pass_seconds(10).await;
}

#[test]
fn a_short_rollback_of_the_leader_is_noticed() {
    on_sites(false, async |here, there| {
        pair_with(&here, &there, true).await;
        lose_a_write((&here, &there), &here, 0).await;
        here.wire.mend();
        // A new write must not cover up the loss.
        let refusal = here.gateway().sites().announce().await.unwrap_err();
        assert!(refusal.contains("rolled back"), "{refusal}");
        let moved = here.gateway().sites().move_aside("bucket").await;
        assert!(moved.unwrap_err().to_string().contains("rolled back"));
        there.wire.mend();
        let refusal = unsent(&there, true).await.unwrap_err();
        assert!(refusal.contains("rolled back"), "{refusal}");

        // Nor may lifecycle rules go by what the leader lacks.
        let bucket = there
            .gateway()
            .catalog()
            .require_bucket("bucket")
            .await
            .unwrap();
        let keys = [ObjectKey::parse("key").unwrap()].into();
        assert!(
            there
                .replicator()
                .absent_at_leader(&bucket, keys)
                .await
                .is_err()
        );
        pass_seconds(15).await;
        assert_eq!(
            [here.read("key").await, there.read("key").await],
            ["old", "new"]
        );
    });
}

#[test]
fn a_short_rollback_of_the_follower_is_noticed() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        lose_a_write((&here, &there), &there, 7).await;
        here.wire.mend();
        let refusal = here.gateway().sites().check_peer().await.unwrap_err();
        assert!(refusal.contains("rolled back"), "{refusal}");
    });
}

#[test]
fn what_a_promoted_site_may_have_lost_is_discarded_only_once_it_is_saved() {
    on_sites(false, async |here, there| {
        pair(&here, &there).await;
        lose_a_write((&here, &there), &there, 0).await;
        promote(&there).await;
        here.wire.mend();
        there.wire.mend();
        pass_seconds(12).await;
        let request = UnsentRequest {
            discard: true,
            erased: true,
            ..UnsentRequest::default()
        };
        let refusal = here.replicator().unsent_page("bucket", &request).await;
        assert!(refusal.is_err_and(|it| it.to_string().contains("--fetch")));
        assert_eq!(here.read("key").await, "new");
        let request = UnsentRequest {
            is_saved: true,
            ..request
        };
        here.replicator()
            .unsent_page("bucket", &request)
            .await
            .unwrap();
        assert_eq!(here.read("key").await, "old");
    });
}
