//! Publishers that die, pause and race.

use super::*;
use ringfort_feed::{Gap, OUTBOX_MAX, WatchError};
use ringfort_jobs::{Interrupted, LeaseHolder, LeaseTerms};
use ringfort_wire::environment::WallClock as _;

#[test]
fn a_tombstone_keeps_its_event_through_collection_and_restarts() {
    on_store(Versioning::Unversioned, async |store| {
        let put = store.send(0, Method::PUT, "k").await;
        pass_ms(1_000).await;
        store.stop_gateways();
        let writer = Writer::new(&store.cluster, 5);
        writer.hold(is_for_log);
        let deleted = writer.delete("k").await.unwrap();
        pass_ms(60_000).await;
        for machine in &store.cluster.machines {
            let engine = machine
                .lock()
                .running
                .as_ref()
                .unwrap()
                .node
                .engines()
                .remove(0);
            engine.checkpoint().await.unwrap();
            drop(engine);
            machine.lock().crash(true);
            machine.lock().start().unwrap();
        }
        store.start_gateways();
        pass_ms(20_000).await;
        assert_eq!(store.log().await, [put, deleted]);
        assert_eq!(store.state("k").await.outbox(), []);
    });
}

#[test]
fn a_write_that_is_never_chosen_has_no_event() {
    on_store(Versioning::Enabled, async |store| {
        let writer = Writer::new(&store.cluster, 5);
        // A publisher that has not found the end of its log yet would read the outbox again anyway.
        let earlier = writer.delete("earlier").await.unwrap();
        pass_ms(500).await;
        writer.hold(|it| matches!(it, Request::Accept(_)) && !is_for_log(it));
        assert_eq!(writer.delete("k").await, None);
        assert_eq!(store.log().await, [earlier]);
    });
}

#[test]
fn a_gateway_with_an_old_bucket_records_events_at_once() {
    on_store(Versioning::Enabled, async |store| {
        store.change_feed(|feed| feed.is_enabled = false).await;
        store.send(1, Method::PUT, "before").await;
        assert_eq!(store.state("before").await.outbox(), []);
        let mut watch = store.watch(Start::Now).await;
        let put = store.send(1, Method::PUT, "after").await;
        assert_eq!(named(&drain(&mut watch).await), [put]);
    });
}

/// It pauses either just before its append, or before it has found the end of the log.
#[test]
fn a_paused_publisher_does_not_reorder_a_key() {
    for pause in [is_append, is_for_log] {
        on_store(Versioning::Enabled, async move |store| {
            let paused = Writer::new(&store.cluster, 5);
            paused.hold(pause);
            let mut expected = vec![paused.delete("k").await.unwrap()];
            for key in ["k"].into_iter().chain(["other"; 12]) {
                pass_ms(100).await;
                expected.push(store.send(0, Method::PUT, key).await);
            }
            paused.release();
            pass_ms(5_000).await;
            assert_eq!(store.log().await, expected);
        });
    }
}

#[test]
fn a_writer_clears_its_own_outbox_without_a_prepare() {
    on_store(Versioning::Enabled, async |store| {
        store.stop_gateways();
        let writer = Writer::new(&store.cluster, 5);
        let deleted = writer.delete("k").await.unwrap();
        writer.hold(|it| matches!(it, Request::Prepare(_)) && !is_for_log(it));
        let mut expected = store.state("k").await;
        assert_eq!(expected.outbox().len(), 1);
        expected.set_outbox(&Vec::new());
        pass_ms(500).await;
        assert_eq!(store.state("k").await, expected);
        assert_eq!(store.log().await, [deleted]);
    });
}

#[test]
fn a_late_clear_keeps_newer_events_and_the_records_of_retries() {
    on_store(Versioning::Enabled, async |store| {
        store.stop_gateways();
        let (late, silent) = (
            Writer::new(&store.cluster, 5),
            Writer::new(&store.cluster, 6),
        );
        late.delete("k").await.unwrap();
        late.hold(|it| matches!(it, Request::Prepare(_) | Request::Accept(_)) && !is_for_log(it));
        pass_ms(500).await;
        silent.hold(is_for_log);
        silent.delete("k").await.unwrap();
        let before = store.state("k").await;
        late.release();
        pass_ms(1_000).await;
        let after = store.state("k").await;
        assert_eq!(before.outbox().len(), 2);
        assert_eq!(after.outbox(), before.outbox()[1..]);
        assert_eq!(after.operations, before.operations);
    });
}

#[test]
fn a_batch_in_a_trimmed_place_does_not_count() {
    on_store(Versioning::Enabled, async |store| {
        store.stop_gateways();
        let (paused, mut behind) = (
            Writer::new(&store.cluster, 5),
            store.watch(Start::Now).await,
        );
        paused.hold(is_append);
        let late = paused.delete("k").await.unwrap();
        pass_ms(200).await;
        store.observer.delete("other").await.unwrap();
        pass_ms(500).await;
        let log = store
            .observer
            .catalog
            .feed_log(store.bucket().await.reference.id);
        let terms = LeaseTerms::lasting(Duration::from_secs(1));
        let holder = LeaseHolder::new(store.observer.catalog.coordinator().environment(), terms);
        let now_ms = store.cluster.client_clock.now_ms();
        let ahead = log.trim(3_600_000, now_ms + 7_200_000, &holder).await;
        assert_eq!(ahead, Err(Interrupted::Superseded));
        assert_eq!(
            log.first().await,
            Ok(0),
            "a clock that is ahead has trimmed it"
        );
        log.trim(1, now_ms, &holder).await.unwrap();
        paused.release();
        pass_ms(1_000).await;
        assert_eq!(store.log().await, [late]);
        for known in 0..=2 {
            let (first, end) = log.bounds(known).await.unwrap();
            assert_eq!((first, end.batch), (1, 2), "searching from {known}");
        }
        assert_eq!(
            behind.next(Duration::ZERO).await,
            Err(WatchError::Gap(Gap::Expired))
        );
    });
}

#[test]
fn a_full_outbox_is_published_before_the_next_write() {
    on_store(Versioning::Enabled, async |store| {
        store.stop_gateways();
        let (silent, mut expected) = (Writer::new(&store.cluster, 5), Vec::new());
        silent.hold(is_for_log);
        for _ in 0..OUTBOX_MAX {
            expected.push(silent.delete("k").await.unwrap());
        }
        assert_eq!(silent.delete("k").await, None);
        expected.push(store.observer.delete("k").await.unwrap());
        assert_eq!(store.log().await, expected);
    });
}

#[test]
fn a_writer_drops_the_events_that_it_has_published() {
    on_store(Versioning::Enabled, async |store| {
        store.observer.delete("k").await.unwrap();
        // Published, but not cleared yet.
        pass_ms(80).await;
        store.observer.delete("k").await.unwrap();
        assert_eq!(store.state("k").await.outbox().len(), 1);
    });
}

#[test]
fn full_disks_take_deletions_and_their_events() {
    on_store(Versioning::Unversioned, async |store| {
        let put = store.send(0, Method::PUT, "k").await;
        pass_ms(1_000).await;
        store.cluster.leave_free(250_000);
        pass_ms(10_000).await;
        let deleted = store.send(0, Method::DELETE, "k").await;
        for machine in &store.cluster.machines {
            assert!(machine.lock().running.as_ref().unwrap().node.engines()[0].is_full());
        }
        assert_eq!(store.log().await, [put, deleted]);
    });
}

#[test]
fn a_watched_feed_ends_with_its_watch_and_its_cursors_say_so() {
    on_store(Versioning::Enabled, async |store| {
        store.change_feed(|feed| feed.is_enabled = false).await;
        let feeds = store.gateway(0).objects().feeds().clone();
        let cursor = feeds.watch(&name(), Start::Now).await.unwrap().cursor();
        let put = store.send(1, Method::PUT, "k").await;
        assert_eq!(
            named(&drain(&mut store.watch(Start::At(cursor)).await).await),
            [put]
        );
        store.jump_ms(11 * 60_000);
        pass_ms(5_000).await;
        assert!(!store.bucket().await.has_feed());
        store.change_feed(|feed| feed.is_enabled = true).await;
        let resumed = feeds.watch(&name(), Start::At(cursor)).await;
        assert_eq!(resumed.err(), Some(WatchError::TurnedOff));
    });
}
